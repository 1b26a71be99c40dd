//! One block of rows in the block file.

use std::ops::Range;

use bytes::Bytes;
use prost::Message as _;

use crate::api::{ApiError, ErrorCode};

const ERASED_AT_ONCE_BYTES: usize = 1 << 20;

/// A file that can be used without waiting for an event loop.
pub trait BlockFile {
    fn size(&self) -> Result<u64, ApiError>;
    /// Returns fewer bytes if the file ends before.
    fn read(&self, extent: Range<u64>) -> Result<Vec<u8>, ApiError>;
    fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), ApiError>;
    fn sync(&self) -> Result<(), ApiError>;
}

#[derive(prost::Message)]
pub(super) struct Block {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) first_key: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub(super) offset: u64,
    #[prost(uint32, tag = "3")]
    length: u32,
    #[prost(bytes = "vec", tag = "4")]
    hash: Vec<u8>,
}

#[derive(prost::Message)]
pub(super) struct BlockRows {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub(super) keys: Vec<Bytes>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(super) values: Vec<Bytes>,
}

impl BlockRows {
    pub(super) fn iter_from(&self, from: &[u8]) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.keys.iter().zip(&self.values).skip(self.keys.partition_point(|key| key[..] < *from))
    }
}

impl Block {
    /// Writes rows into the first gap that has room, and shortens that.
    pub(super) fn write(file: &impl BlockFile, rows: &BlockRows, gaps: &mut [Range<u64>]) -> Result<Block, ApiError> {
        let encoded = rows.encode_to_vec();
        let gap = gaps.iter_mut().find(|gap| gap.end - gap.start >= encoded.len() as u64).ok_or_else(damaged)?;
        let hash = blake3::hash(&encoded).as_bytes().to_vec();
        let block = Block { first_key: rows.keys[0].to_vec(), offset: gap.start, length: encoded.len() as u32, hash };
        gap.start = block.extent().end;
        file.write(block.offset, &encoded).map(|()| block)
    }

    pub(super) fn read(&self, file: &impl BlockFile) -> Result<BlockRows, ApiError> {
        let intact = Some(file.read(self.extent())?).filter(|bytes| blake3::hash(bytes) == self.hash[..]);
        intact.and_then(|bytes| BlockRows::decode(Bytes::from(bytes)).ok()).ok_or_else(damaged)
    }

    pub(super) fn extent(&self) -> Range<u64> {
        self.offset..self.offset.saturating_add(self.length.into())
    }
}

/// Overwrites what may be deleted messages. After a failure, the next start tries again.
pub(super) fn erase(file: &impl BlockFile, extent: Range<u64>) {
    for start in extent.clone().step_by(ERASED_AT_ONCE_BYTES) {
        let Ok(bytes) = file.read(start..extent.end.min(start + ERASED_AT_ONCE_BYTES as u64)) else { return };
        let zeros = vec![0; bytes.len()];
        if bytes != zeros {
            let _ = file.write(start, &zeros);
        }
    }
}

pub(super) fn damaged() -> ApiError {
    let text = "a part of this tab's history is damaged. Open the pool again: it returns from the other devices";
    ApiError::new(ErrorCode::Damaged, text)
}
