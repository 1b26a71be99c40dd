//! Pack files: each download is stored as a single file in the origin private file system.
//!
//! ```text
//!   | item 0 | its group hashes | item 1 | its group hashes | ...
//! ```
//!
//! No sender-chosen name reaches the disk, ten thousand small files cost one sync, and a lack of quota is detected up
//! front. If the user has picked files, only those have space in the pack.

use std::cell::OnceCell;
use std::sync::Arc;

use rockpool_peer_core::transfer::{GROUP_BYTES, GroupHash, group_count};
use rockpool_peer_core::{Manifest, Outboard, OutboardBuilder, Root, StoreFailure, StoreRange, verify_piece};
use rockpool_proto::PoolId;
use wasm_bindgen::JsValue;

use super::contents::PackContents;
use crate::browser::{Blob, Browser, Handle, storage_error};

const HASH_BYTES: u64 = size_of::<GroupHash>() as u64;
/// The part of the site's storage quota that downloads leave free for messages.
const FREE_SPACE_RESERVE_BYTES: u64 = 16 << 20;

/// The size of one read when a file is copied from another pack.
const COPY_BYTES: u64 = 1 << 20;

pub(super) fn pack_name(pool: PoolId, root: Root) -> String {
    format!("{pool}-{root}")
}

/// The offset of each item in a pack file, and the file's total size.
pub(super) struct PackLayout {
    pub(super) manifest: Arc<Manifest>,
    starts: Vec<u64>,
    /// Whether the pack holds each item.
    held: Vec<bool>,
    end: u64,
}

impl PackLayout {
    /// Returns the layout of a pack that holds all items.
    pub(super) fn for_manifest(manifest: Arc<Manifest>) -> PackLayout {
        let (mut starts, mut end) = (Vec::new(), 0u64);
        for item in manifest.items() {
            starts.push(end);
            end = end.saturating_add(packed_bytes(item.size_bytes()));
        }
        PackLayout { held: vec![true; starts.len()], manifest, starts, end }
    }

    pub(super) fn new(manifest: Arc<Manifest>, contents: &PackContents) -> PackLayout {
        let mut layout = PackLayout::for_manifest(manifest);
        if let Some(positions) = contents.partial_order() {
            layout.held.fill(false);
            layout.end = 0;
            for at in positions.iter().map(|at| *at as usize) {
                let Some(item) = layout.manifest.items().get(at) else { continue };
                (layout.starts[at], layout.held[at]) = (layout.end, true);
                layout.end = layout.end.saturating_add(packed_bytes(item.size_bytes()));
            }
        }
        for at in contents.abandoned() {
            layout.held.get_mut(*at as usize).into_iter().for_each(|is_held| *is_held = false);
        }
        layout
    }

    pub(super) fn matches_pack_size(&self, pack: &Blob) -> bool {
        pack.size() == self.end as f64
    }

    /// Returns the slices of a pack that hold one file's data and its group hashes.
    pub(super) fn data_and_hash_slices(&self, pack: &Blob, file: u32) -> Option<(Blob, Blob)> {
        let (start, size) = self.start_and_size(file)?;
        Some((pack.byte_range(start, size), pack.byte_range(start + size, group_count(size) * HASH_BYTES)))
    }

    /// Returns the slice of a pack that holds both a file's data and its group hashes.
    pub(super) fn whole_slice(&self, pack: &Blob, file: u32) -> Option<Blob> {
        self.start_and_size(file).map(|(start, size)| pack.byte_range(start, packed_bytes(size)))
    }

    pub(super) fn lies_within(&self, pack: &Blob, file: u32) -> bool {
        let end = self.start_and_size(file).map(|(start, size)| start.saturating_add(packed_bytes(size)));
        end.is_some_and(|end| end as f64 <= pack.size())
    }

    /// Returns the number of files in the pack.
    pub(super) fn file_count(&self) -> usize {
        (0..self.starts.len() as u32).filter_map(|at| self.start_and_size(at)).count()
    }

    fn start_and_size(&self, file: u32) -> Option<(u64, u64)> {
        let (size, _) = self.manifest.file(file)?;
        self.held[file as usize].then(|| (self.starts[file as usize], size))
    }
}

fn packed_bytes(size_bytes: u64) -> u64 {
    size_bytes.saturating_add(group_count(size_bytes) * HASH_BYTES)
}

/// A pack file that is open for writing.
pub(super) struct Pack {
    pub(super) layout: PackLayout,
    handle: Handle,
    /// The error of a sync that failed. The system may report lost writes only once, so nothing succeeds afterwards.
    sync_failure: OnceCell<JsValue>,
}

impl Pack {
    pub(super) async fn open(browser: &Browser, name: &str, layout: PackLayout) -> Result<Pack, JsValue> {
        let pack = Pack { layout, handle: browser.open(name).await?, sync_failure: OnceCell::new() };
        if pack.handle.size()? != pack.layout.end as f64 {
            // Test for space by resizing, since browsers report fake quotas to prevent fingerprinting.
            pack.handle.resize(pack.layout.end.saturating_add(FREE_SPACE_RESERVE_BYTES) as f64)?;
            pack.handle.resize(pack.layout.end as f64)?;
        }
        Ok(pack)
    }

    pub(super) fn sync(&self) -> Result<(), JsValue> {
        self.check_no_sync_failed()?;
        self.handle.sync().map_err(|thrown| self.sync_failure.get_or_init(|| thrown).clone())
    }

    /// Writes at an offset from the start of an item, whose group hashes follow its data.
    pub(super) fn write_within_item(&self, item: u32, offset: u64, bytes: &[u8]) -> Result<(), JsValue> {
        self.handle.write((self.layout.starts[item as usize] + offset) as f64, bytes)
    }

    fn check_no_sync_failed(&self) -> Result<(), JsValue> {
        self.sync_failure.get().cloned().map_or(Ok(()), Err)
    }

    /// Fills a file from another pack's [slice](PackLayout::whole_slice). Returns `false` if that cannot be read, as
    /// when its download was just deleted.
    pub(super) async fn copy_from(&self, browser: &Browser, file: u32, slice: &Blob) -> Result<bool, JsValue> {
        let (start, size) = self.layout.start_and_size(file).expect("wanted files are in the pack");
        for at in (0..packed_bytes(size)).step_by(COPY_BYTES as usize) {
            match browser.read_blob(slice.byte_range(at, COPY_BYTES)).await {
                Ok(bytes) if bytes.len() as u64 == COPY_BYTES.min(packed_bytes(size) - at) => {
                    self.handle.write((start + at) as f64, &bytes)?;
                }
                _ => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Fills a file with as much of `source` as fits. Returns the source's hash tree, or `None` if it cannot be read.
    pub(super) async fn copy_and_hash(
        &self,
        browser: &Browser,
        file: u32,
        source: &Blob,
    ) -> Result<Option<Outboard>, JsValue> {
        let (start, size) = self.layout.start_and_size(file).expect("wanted files are in the pack");
        let mut builder = OutboardBuilder::new();
        for at in (0..source.size() as u64).step_by(COPY_BYTES as usize) {
            let Ok(bytes) = browser.read_blob(source.byte_range(at, COPY_BYTES)).await else { return Ok(None) };
            builder.update(&bytes);
            if at < size {
                self.handle.write((start + at) as f64, &bytes[..(size - at).min(bytes.len() as u64) as usize])?;
            }
        }
        let outboard = builder.finish();
        let hash_bytes = group_count(size.min(outboard.size_bytes())) * HASH_BYTES;
        self.handle.write((start + size) as f64, &outboard.group_hashes()[..hash_bytes as usize])?;
        Ok(Some(outboard))
    }

    /// Verifies chunk groups and writes them to the pack.
    pub(super) fn verify_and_store(&self, range: &StoreRange) -> Result<(), StoreFailure> {
        let write = |at: u64, bytes: &[u8]| {
            let written = self.check_no_sync_failed().and_then(|()| self.handle.write(at as f64, bytes));
            written.map_err(|thrown| StoreFailure::Disk(storage_error(thrown).message))
        };
        for piece in &range.pieces {
            let (start, size) = self.layout.start_and_size(piece.file).expect("requested files are in the pack");
            verify_piece(piece, size)?;
            write(start + size + piece.range.first * HASH_BYTES, piece.hashes.as_flattened())?;
            // Concatenate first: a call into JavaScript costs more than the copy.
            write(start + piece.range.first * GROUP_BYTES as u64, &piece.data.concat())?;
        }
        Ok(())
    }
}

impl Drop for Pack {
    fn drop(&mut self) {
        self.handle.close();
    }
}
