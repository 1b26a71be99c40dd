//! The files that the seeders offer. They are the same for every seed, so that they are hashed only once.

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use rockpool_peer_core::{
    FileName, Item, ItemKind, Manifest, Outboard, OutboardBuilder, ReadFailure, ReadRange, Root, encode_range,
};

/// The paths and sizes of each offer's files. Downloads are written in blocks of 1 MiB, so only a larger file can be partial.
const OFFERS: [&[(&str, usize)]; 4] = [
    &[("film", 3_300_000)],
    &[("album/cover", 70_000), ("album/empty", 0), ("album/notes", 900), ("album/song", 2_200_000)],
    &[("left", 1_100_000), ("right", 20_000)],
    &[("note", 11)],
];

pub(super) static CONTENTS: LazyLock<[Content; 4]> = LazyLock::new(|| OFFERS.map(Content::new));

/// The files of one offer.
pub(crate) struct Content {
    pub(crate) manifest: Arc<Manifest>,
    /// The bytes and the hash tree of each file, in manifest order.
    files: Vec<(Vec<u8>, Outboard)>,
}

impl Content {
    pub(crate) fn new(listed: &[(&str, usize)]) -> Content {
        let (mut items, mut files) = (Vec::new(), Vec::new());
        for (path, size) in listed {
            let mut bytes = vec![0; *size];
            blake3::Hasher::new().update(path.as_bytes()).finalize_xof().fill(&mut bytes);
            let mut builder = OutboardBuilder::new();
            builder.update(&bytes);
            let kind = ItemKind::File { size_bytes: *size as u64, root: Root::of(&bytes), zero_bytes: 0, mode: 0o644 };
            items.push(Item { path: path.split('/').map(FileName::from).collect(), kind });
            files.push((bytes, builder.finish()));
        }
        let manifest = Manifest::new(items.clone()).expect("the paths are valid");
        assert_eq!(manifest.items(), items, "the files are listed in manifest order");
        Content { manifest: Arc::new(manifest), files }
    }

    pub(crate) fn of(root: Root) -> &'static Content {
        CONTENTS.iter().find(|content| content.root() == root).expect("only known content is offered")
    }

    pub(crate) fn root(&self) -> Root {
        self.manifest.root()
    }

    /// Returns the manifest positions and sizes of the files.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = (u32, u64)> {
        (0..).zip(self.files.iter().map(|(bytes, _)| bytes.len() as u64))
    }

    pub(crate) fn bytes(&self, position: u32) -> &[u8] {
        &self.files[position as usize].0
    }

    /// Reads a range as a seeder does.
    pub(crate) fn read(&self, range: &ReadRange) -> Result<Vec<Bytes>, ReadFailure> {
        encode_range(
            range,
            |file| Some(&self.files[file as usize].1),
            |file, offset, buffer| {
                buffer.copy_from_slice(&self.bytes(file)[offset as usize..][..buffer.len()]);
                Ok(())
            },
        )
    }
}
