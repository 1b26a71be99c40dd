//! A copy-on-write view of the store's file: reads come from the file, and writes stay in memory.
//!
//! redb writes to a file even to check it, or to read it after a crash. Through this backend it can do both without
//! changing a byte of a file that may be damaged.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::io;
use std::ops::Range;

use parking_lot::Mutex;
use rockpool_os::file::PositionedIo;

const BLOCK_BYTES: u64 = 4096;

#[derive(Debug)]
pub(super) struct Overlay {
    file: File,
    changes: Mutex<Changes>,
}

#[derive(Debug)]
struct Changes {
    length: u64,
    /// The length of the part of the file that no truncation has hidden.
    file_length: u64,
    blocks: BTreeMap<u64, Vec<u8>>,
}

impl Overlay {
    pub(super) fn new(file: File) -> io::Result<Overlay> {
        let length = file.metadata()?.len();
        Ok(Overlay { file, changes: Mutex::new(Changes { length, file_length: length, blocks: BTreeMap::new() }) })
    }

    fn read_file(&self, file_length: u64, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let (stored, beyond) = out.split_at_mut(file_length.saturating_sub(offset).min(out.len() as u64) as usize);
        beyond.fill(0);
        self.file.read_exact_at(stored, offset)
    }
}

impl Drop for Overlay {
    fn drop(&mut self) {
        // Closing would not release a lock on the file while a forked child still holds the descriptor.
        let _ = self.file.unlock();
    }
}

impl redb::StorageBackend for Overlay {
    fn len(&self) -> io::Result<u64> {
        Ok(self.changes.lock().length)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let changes = self.changes.lock();
        if offset.saturating_add(out.len() as u64) > changes.length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.read_file(changes.file_length, offset, out)?;
        for (number, in_block, in_buffer) in blocks_of(offset, out.len()) {
            if let Some(block) = changes.blocks.get(&number) {
                out[in_buffer].copy_from_slice(&block[in_block]);
            }
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let mut changes = self.changes.lock();
        (changes.length, changes.file_length) = (length, changes.file_length.min(length));
        changes.blocks.split_off(&length.div_ceil(BLOCK_BYTES));
        if let Some(last) = changes.blocks.get_mut(&(length / BLOCK_BYTES)) {
            last[(length % BLOCK_BYTES) as usize..].fill(0);
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let Changes { length, file_length, blocks } = &mut *self.changes.lock();
        for (number, in_block, in_buffer) in blocks_of(offset, data.len()) {
            let block = match blocks.entry(number) {
                Entry::Occupied(block) => block.into_mut(),
                Entry::Vacant(vacant) => {
                    let mut block = vec![0; BLOCK_BYTES as usize];
                    self.read_file(*file_length, number * BLOCK_BYTES, &mut block)?;
                    vacant.insert(block)
                }
            };
            block[in_block].copy_from_slice(&data[in_buffer]);
        }
        *length = (*length).max(offset + data.len() as u64);
        Ok(())
    }
}

/// Splits a byte range into blocks: each block's number, and the range's part in that block and in the caller's buffer.
fn blocks_of(offset: u64, length: usize) -> impl Iterator<Item = (u64, Range<usize>, Range<usize>)> {
    let end = offset + length as u64;
    (offset / BLOCK_BYTES..end.div_ceil(BLOCK_BYTES)).map(move |number| {
        let start = number * BLOCK_BYTES;
        let (from, to) = (offset.max(start), end.min(start + BLOCK_BYTES));
        (number, (from - start) as usize..(to - start) as usize, (from - offset) as usize..(to - offset) as usize)
    })
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use redb::StorageBackend;

    use super::*;

    #[test]
    fn behaves_like_a_file_and_leaves_the_real_one_unchanged() {
        let (mut file, original) = (tempfile::tempfile().unwrap(), Vec::from_iter((0..10_000).map(|at| at as u8)));
        file.write_all(&original).unwrap();
        let (overlay, mut model) = (Overlay::new(file.try_clone().unwrap()).unwrap(), original.clone());
        for (offset, bytes, length) in
            [(4_000, 200, 10_000), (9_000, 900, 4_100), (0, 1, 13_000), (8_000, 5_000, 13_000)]
        {
            overlay.write(offset as u64, &vec![0xee; bytes]).unwrap();
            model[offset..offset + bytes].fill(0xee);
            overlay.set_len(length as u64).unwrap();
            model.resize(length, 0);
            let mut read = vec![1; length - 7];
            overlay.read(7, &mut read).unwrap();
            assert!(read == model[7..] && overlay.read(8, &mut read).is_err());
        }
        let mut unchanged = vec![0; file.metadata().unwrap().len() as usize];
        file.read_exact_at(&mut unchanged, 0).unwrap();
        assert!(unchanged == original);
    }
}
