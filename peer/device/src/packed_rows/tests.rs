use std::cell::Cell;
use std::ops::Range;

use super::*;

type Row = (Vec<u8>, Option<Bytes>);

#[derive(Default)]
struct File {
    written: RefCell<Vec<u8>>,
    synced: RefCell<Vec<u8>>,
    is_full: Cell<bool>,
}

impl BlockFile for &File {
    fn size(&self) -> Result<u64, ApiError> {
        Ok(self.written.borrow().len() as u64)
    }

    fn read(&self, extent: Range<u64>) -> Result<Vec<u8>, ApiError> {
        Ok(self.written.borrow().get(extent.start as usize..extent.end as usize).unwrap_or_default().into())
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), ApiError> {
        let (mut all, end) = (self.written.borrow_mut(), offset as usize + bytes.len());
        match end > all.len() {
            true if self.is_full.get() => return Err(ApiError::new(ErrorCode::Disk, "full")),
            true => all.resize(end, 0),
            false => {}
        }
        all[offset as usize..end].copy_from_slice(bytes);
        Ok(())
    }

    fn sync(&self) -> Result<(), ApiError> {
        self.synced.replace(self.written.borrow().clone());
        Ok(())
    }
}

fn key(table: &str, device: u8, counter: u16) -> Vec<u8> {
    [table.as_bytes(), &[0], &[device; DeviceId::LENGTH], &counter.to_be_bytes()].concat()
}

fn commit(database: &mut Changes, changes: &Changes) {
    database.extend(changes.clone());
    database.retain(|_, value| value.is_some());
}

fn list(rows: &PackedRows<&File>, from: &[u8], limit: usize) -> Result<Vec<Row>, ApiError> {
    let mut found = Vec::new();
    rows.scan(&[], from, &mut |key, value| {
        found.push((key.to_vec(), Some(Bytes::copy_from_slice(value))));
        found.len() < limit
    })?;
    Ok(found)
}

#[test]
fn reads_match_a_map_across_crashes_and_full_disks() {
    for seed in 0..20 {
        let mut stream = blake3::Hasher::new().update(&[seed]).finalize_xof();
        let mut below = |end: u8| {
            let mut byte = [0];
            stream.fill(&mut byte);
            byte[0] % end
        };
        let (file, mut database, mut model) = (File::default(), Changes::new(), Changes::new());
        let mut rows = PackedRows::open(&file, Changes::new()).unwrap();
        for step in 0..300 {
            let (table, device, first) = (["entries", "bodies", "kept"][usize::from(below(3))], below(2), below(60));
            let counters = first..first + below(12);
            let value = |counter| Bytes::from(format!("<{step:03}.{counter:02}>"));
            let changes = Changes::from_iter(
                counters.map(|it| (key(table, device, it.into()), (below(4) > 0).then(|| value(it)))),
            );
            file.is_full.set(below(8) == 0);
            let (crashes, transaction) = (below(10) == 0, rows.prepare(changes.clone()).unwrap());
            if !crashes || below(2) == 0 {
                commit(&mut database, &transaction);
                commit(&mut model, &changes);
            }
            if crashes {
                file.written.replace(file.synced.borrow().clone());
                rows = PackedRows::open(&file, database.clone()).unwrap();
            } else {
                rows.apply(transaction).unwrap();
            }
            let (from, limit) = (key(table, device, below(60).into()), 1 + usize::from(below(99)));
            let expected = model.range(from.clone()..).take(limit).map(|it| (it.0.clone(), it.1.clone()));
            assert_eq!(list(&rows, &from, limit).unwrap(), Vec::from_iter(expected), "seed {seed}, step {step}");
        }
        commit(&mut database, &rows.prepare(Changes::new()).unwrap());
        let rows = PackedRows::open(&file, database).unwrap();
        assert_eq!(list(&rows, &[], usize::MAX).unwrap(), Vec::from_iter(model.clone()));
        let written = file.written.borrow();
        let values = Vec::from_iter(written.windows(8).filter(|it| [it[0], it[4], it[7]] == *b"<.>"));
        assert!(values.len() > 100, "seed {seed}");
        assert!(values.iter().all(|it| model.values().flatten().any(|value| value == it)), "a deleted value is left");
    }
}

#[test]
fn an_earlier_history_leaves_memory_step_by_step_and_damage_is_reported() {
    let (file, all) =
        (File::default(), Changes::from_iter((0..1_000).map(|it| (key("entries", 1, it), Some("x".into())))));
    let mut rows = PackedRows::open(&file, all.clone()).unwrap();
    for loose in [488, 0] {
        let transaction = rows.prepare(Changes::new()).unwrap();
        rows.apply(transaction).unwrap();
        assert_eq!(rows.loose.len(), loose);
    }
    assert_eq!(list(&rows, &[], usize::MAX).unwrap(), Vec::from_iter(all));
    file.written.borrow_mut()[20] ^= 1;
    assert_eq!(list(&rows, &[], 1).unwrap_err().code, ErrorCode::Damaged);
}
