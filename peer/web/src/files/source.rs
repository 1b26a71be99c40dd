//! The files that a tab can serve: dropped files, which are read in place, and finished downloads.

use std::cell::{OnceCell, RefCell};
use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;
use n0_future::time::{Duration, Instant};
use rockpool_device::api::{ApiError, ErrorCode, Event};
use rockpool_device::pool::Caller;
use rockpool_peer_core::manifest::format_path;
use rockpool_peer_core::transfer::{GROUP_BYTES, range_bytes};
use rockpool_peer_core::{
    FileName, Item, ItemKind, Manifest, Outboard, OutboardBuilder, ReadFailure, ReadPiece, ReadRange, encode_range,
};

use super::pack::PackLayout;
use crate::browser::{Blob, Browser, Picked};

/// Bytes hashed before yielding to other tasks, which takes a few milliseconds.
const HASHED_AT_ONCE_BYTES: usize = 2 << 20;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
/// The default file and folder modes, since browsers provide none. They match the usual umask, so an offer's root hash
/// equals the one that the CLI computes.
const FILE_MODE: u32 = 0o644;
const FOLDER_MODE: u32 = 0o755;

/// The files of one manifest.
pub(crate) struct Source {
    pub(super) manifest: Arc<Manifest>,
    files: SourceFiles,
    outboards: RefCell<HashMap<u32, Outboard>>,
}

enum SourceFiles {
    Dropped(HashMap<u32, Blob>),
    /// A pack with its name. It is opened on first use, since a tab may have thousands.
    Packed(PackLayout, String, OnceCell<Blob>),
}

impl Source {
    pub(super) fn from_pack(layout: PackLayout, name: String) -> Source {
        Source {
            manifest: layout.manifest.clone(),
            files: SourceFiles::Packed(layout, name, OnceCell::new()),
            outboards: RefCell::default(),
        }
    }

    /// Returns a file's data and group hashes, if the browser still has their pack in full length.
    async fn packed(&self, browser: &Browser, file: u32) -> Option<(Blob, Blob)> {
        let SourceFiles::Packed(layout, name, pack) = &self.files else { return None };
        if pack.get().is_none() {
            let _ = pack.set(browser.file(name).await.ok().filter(|it| layout.matches_pack_size(it))?);
        }
        layout.data_and_hash_slices(pack.get()?, file)
    }

    /// Hashes dropped files, stopping if `caller` disconnects.
    pub(super) async fn from_dropped_files(
        browser: &Browser,
        picked: Vec<Picked>,
        caller: &Caller,
    ) -> Result<Source, ApiError> {
        let invalid = |why: String| ApiError::new(ErrorCode::Invalid, format!("this cannot be offered: {why}"));
        let sizes = picked.iter().filter_map(|it| Some(it.file()?.size() as u64));
        let (total_bytes, total_files) = (sizes.clone().sum(), sizes.count() as u64);
        let (mut items, mut hashed, mut done_bytes, mut due) = (Vec::new(), HashMap::new(), 0, Instant::now());
        for one in picked {
            let path: Vec<FileName> = one.path().iter().map(|name| name.as_str().into()).collect();
            let Some(file) = one.file() else {
                items.push(Item { path, kind: ItemKind::Folder { mode: FOLDER_MODE } });
                continue;
            };
            let mut builder = OutboardBuilder::new();
            for at in (0..file.size() as u64).step_by(HASHED_AT_ONCE_BYTES) {
                let bytes = browser.read_blob(file.byte_range(at, HASHED_AT_ONCE_BYTES as u64)).await;
                let bytes =
                    bytes.map_err(|_| invalid(format!("{} has changed, or may not be read", format_path(&path))))?;
                if caller.is_gone() {
                    return Err(ApiError::new(ErrorCode::Cancelled, "stopped"));
                }
                builder.update(&bytes);
                done_bytes += bytes.len() as u64;
                if Instant::now() >= due {
                    due = Instant::now() + PROGRESS_INTERVAL;
                    caller.event(Event::Hashing {
                        done_bytes,
                        total_bytes,
                        done_files: hashed.len() as u64,
                        total_files,
                    });
                }
            }
            let outboard = builder.finish();
            let (size_bytes, root, zero_bytes) = (outboard.size_bytes(), outboard.root(), outboard.zero_bytes());
            items.push(Item {
                path: path.clone(),
                kind: ItemKind::File { size_bytes, root, zero_bytes, mode: FILE_MODE },
            });
            hashed.insert(path, (file, outboard));
        }
        let manifest = Arc::new(Manifest::new(items).map_err(|error| invalid(error.to_string()))?);
        let placed = (0..).zip(manifest.items()).filter_map(|(at, item)| Some((at, hashed.remove(&item.path)?)));
        let (files, outboards) = placed.map(|(at, (file, outboard))| ((at, file), (at, outboard))).unzip();
        Ok(Source { manifest, files: SourceFiles::Dropped(files), outboards: RefCell::new(outboards) })
    }

    /// Returns the contents of the file at a manifest position.
    pub(super) async fn file(&self, browser: &Browser, file: u32) -> Option<Blob> {
        match &self.files {
            SourceFiles::Dropped(files) => files.get(&file).cloned(),
            SourceFiles::Packed(..) => self.packed(browser, file).await.map(|(bytes, _)| bytes),
        }
    }

    /// Returns the group hashes of a dropped file.
    pub(super) fn group_hashes(&self, file: u32) -> Option<Bytes> {
        self.outboards.borrow().get(&file).map(|outboard| outboard.group_hashes().clone())
    }

    /// Reads a requested range and encodes it as frames. Browsers refuse to read a file that changed after it was
    /// dropped.
    pub(super) async fn read_range_as_frames(
        &self,
        browser: &Browser,
        range: &ReadRange,
    ) -> Result<Vec<Bytes>, ReadFailure> {
        let reads = range
            .pieces
            .iter()
            .map(async |piece| self.read_piece(browser, piece).await.ok_or(ReadFailure::SourceChanged));
        let fetched = try_join_all(reads).await?;
        let outboards = self.outboards.borrow();
        encode_range(
            range,
            |file| outboards.get(&file),
            |file, offset, buffer| {
                let found = range.pieces.iter().zip(&fetched).filter(|(piece, _)| piece.file == file).find_map(
                    |(piece, bytes)| {
                        let within = offset.checked_sub(piece.range.first * GROUP_BYTES as u64)?;
                        bytes.get(usize::try_from(within).ok()?..)?.get(..buffer.len())
                    },
                );
                buffer.copy_from_slice(found.ok_or(ReadFailure::SourceChanged)?);
                Ok(())
            },
        )
    }

    async fn read_piece(
        &self,
        browser: &Browser,
        &ReadPiece { file, range, size_bytes, root }: &ReadPiece,
    ) -> Option<Vec<u8>> {
        let lacks_outboard = size_bytes > GROUP_BYTES as u64 && !self.outboards.borrow().contains_key(&file);
        if lacks_outboard {
            let hashes = browser.read_blob(self.packed(browser, file).await?.1).await.ok()?;
            self.outboards.borrow_mut().insert(file, Outboard::new(size_bytes, root, hashes.into()).ok()?);
        }
        browser
            .read_blob(
                self.file(browser, file)
                    .await?
                    .byte_range(range.first * GROUP_BYTES as u64, range_bytes(range, size_bytes)),
            )
            .await
            .ok()
    }
}
