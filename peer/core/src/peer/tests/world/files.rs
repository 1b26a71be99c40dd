//! Simulated files, read, encoded, verified and written with the same functions that the real driver calls.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use rand::RngExt;

use super::{Node, World};
use crate::network::frame::Frame;
use crate::*;

/// The files of an offer, as the simulated driver holds them.
#[derive(Clone)]
pub(crate) struct Source {
    pub(crate) manifest: Arc<Manifest>,
    pub(crate) contents: Vec<Vec<u8>>,
    outboards: BTreeMap<u32, Outboard>,
    /// Whether to corrupt the file bytes that are sent, without the state machine knowing.
    pub(crate) lies: bool,
    pub(crate) missing_file: Option<u32>,
}

impl Source {
    pub(crate) fn new(files: &[(&str, Vec<u8>)]) -> Source {
        let item = |(path, content): &(&str, Vec<u8>)| Item {
            path: path.split('/').map(FileName::from).collect(),
            kind: ItemKind::File {
                size_bytes: content.len() as u64,
                root: Root::of(content),
                zero_bytes: 0,
                mode: 0o644,
            },
        };
        let manifest = Arc::new(Manifest::new(files.iter().map(item).collect()).unwrap());
        let by_path: BTreeMap<String, Vec<u8>> =
            files.iter().map(|(path, content)| (path.to_string(), content.clone())).collect();
        let contents: Vec<Vec<u8>> =
            manifest.items().iter().map(|item| by_path[&item.display_path()].clone()).collect();
        Source::from_contents(manifest, contents)
    }

    fn from_contents(manifest: Arc<Manifest>, contents: Vec<Vec<u8>>) -> Source {
        let outboard = |content: &Vec<u8>| {
            let mut builder = OutboardBuilder::new();
            builder.update(content);
            builder.finish()
        };
        let outboards = (0..).zip(contents.iter().map(outboard)).collect();
        Source { manifest, contents, outboards, lies: false, missing_file: None }
    }

    pub(crate) fn read(&self, range: &ReadRange) -> Result<Vec<Bytes>, ReadFailure> {
        let mut frames = encode_range(
            range,
            |file| self.outboards.get(&file),
            |file, offset, buffer| {
                if self.missing_file == Some(file) {
                    return Err(ReadFailure::Failed("missing".into()));
                }
                let content = &self.contents[file as usize];
                let offset = offset as usize;
                let end = offset + buffer.len();
                buffer.copy_from_slice(content.get(offset..end).ok_or(ReadFailure::SourceChanged)?);
                Ok(())
            },
        )?;
        if self.lies {
            // Flip a bit in the last byte of the last frame, which is file data.
            let last = frames.pop().expect("a range has a frame");
            let mut last = last.to_vec();
            *last.last_mut().expect("a frame has a byte") ^= 1;
            frames.push(last.into());
        }
        Ok(frames)
    }
}

/// The files of a download, as the simulated driver holds them.
#[derive(Default)]
pub(crate) struct DownloadFiles {
    pub(crate) manifest: Option<Arc<Manifest>>,
    pub(crate) parts: BTreeMap<u32, Vec<u8>>,
    pub(crate) finished: BTreeSet<u32>,
    pub(crate) journal: Option<DownloadJournal>,
    pub(crate) complete: bool,
    pub(crate) stored_bytes: u64,
}

impl World {
    pub(super) fn run_range_jobs(&mut self, node: usize) {
        while let Some(job) = self.nodes[node].peer.as_mut().and_then(Peer::poll_range_job) {
            let is_read = |files: &&DownloadFiles| files.manifest.as_ref().map(|it| it.root()) == job.download();
            let files = self.nodes[node].downloads.values().rfind(is_read);
            let input = job.run(|file, offset, buffer| {
                buffer.copy_from_slice(&files.ok_or("no download")?.parts[&file][offset as usize..][..buffer.len()]);
                Ok(())
            });
            self.schedule_input(1_000, node, input);
        }
    }

    pub(super) fn count_transfer_frames(&mut self, node: usize, connection: ConnectionId, frames: &[Bytes]) {
        let Some(to) = self.index_of(connection.device).filter(|_| connection.purpose == Purpose::Control) else {
            return;
        };
        for frame in frames {
            self.nodes[to].transfer_frames += match Frame::decode(frame.clone(), self.nodes[node].id) {
                Ok(Frame::Seeding { roots, .. }) => roots.len() as u64,
                Ok(Frame::SegmentsHeld { .. } | Frame::SegmentsAssigned { .. }) => 1,
                Ok(Frame::RelayRequest { .. } | Frame::RelayRoute { .. }) => 1,
                Ok(Frame::ManifestRequest { .. } | Frame::RangesRequest { .. }) => 1,
                _ => 0,
            };
        }
    }

    /// Executes a file command, as a driver would.
    pub(super) fn execute_file_command(&mut self, node: usize, command: FileCommand) {
        let delay = self.rng.random_range(100..5_000);
        let this = &mut self.nodes[node];
        let answer = match command {
            FileCommand::Read(ticket, range) => {
                let source = this.sources.get(&range.manifest_root);
                let result = source.map_or(Err(ReadFailure::SourceChanged), |source| source.read(&range));
                Input::RangeRead(ticket, result)
            }
            FileCommand::Prepare { download, manifest } => {
                let mut landing = this.parts.remove(&manifest.root()).unwrap_or_default();
                for (index, item) in manifest.items().iter().enumerate() {
                    let size = item.size_bytes() as usize;
                    landing.parts.entry(index as u32).or_insert_with(|| vec![0; size]);
                }
                landing.manifest = Some(manifest);
                this.downloads.insert(download, landing);
                Input::DownloadPrepared(download, Ok(()))
            }
            FileCommand::Store(ticket, range) => Input::RangeStored(ticket, this.store_range(&range)),
            FileCommand::Finish { download, items } => {
                this.downloads.get_mut(&download).expect("the download was prepared").finished.extend(&items);
                Input::FilesFinished { download, items, result: Ok(()) }
            }
            FileCommand::Checkpoint(download, journal) => {
                let landing = this.downloads.get_mut(&download).expect("the download was prepared");
                // Round-trip the journal through its disk encoding.
                landing.journal = Some(DownloadJournal::decode(journal.encode().into()).unwrap());
                let root = journal.manifest_root;
                let copy = DownloadFiles {
                    parts: landing.parts.clone(),
                    finished: landing.finished.clone(),
                    journal: landing.journal.clone(),
                    ..DownloadFiles::default()
                };
                this.parts.insert(root, copy);
                return;
            }
            FileCommand::Complete(download) => {
                let landing = this.downloads.get_mut(&download).expect("the download was prepared");
                landing.complete = true;
                let manifest = landing.manifest.clone().expect("the download was prepared");
                let contents = landing.parts.values().cloned().collect();
                this.sources.insert(manifest.root(), Source::from_contents(manifest, contents));
                return;
            }
            FileCommand::Discard(download) => {
                this.downloads.remove(&download);
                return;
            }
        };
        self.schedule_input(delay, node, answer);
    }
}

impl Node {
    fn store_range(&mut self, range: &StoreRange) -> Result<(), StoreFailure> {
        let landing = self.downloads.get_mut(&range.download).expect("the download was prepared");
        let manifest = landing.manifest.clone().expect("the download was prepared");
        for piece in &range.pieces {
            let (size_bytes, _) = manifest.file(piece.file).expect("a file");
            verify_piece(piece, size_bytes)?;
            let part = landing.parts.get_mut(&piece.file).expect("the download was prepared");
            let mut at = piece.range.first as usize * transfer::GROUP_BYTES;
            for data in &piece.data {
                if self.disk_full_after.is_some_and(|limit| landing.stored_bytes + data.len() as u64 > limit) {
                    return Err(StoreFailure::Disk("no space left on device".into()));
                }
                part[at..at + data.len()].copy_from_slice(data);
                at += data.len();
                landing.stored_bytes += data.len() as u64;
            }
        }
        Ok(())
    }
}
