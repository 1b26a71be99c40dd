//! Tests of the log's order under reordering and wrong clocks.

use super::*;

#[test]
fn any_order_of_arrival_gives_the_same_log() {
    let directory = directory(&[1, 2, 3]);
    let all: Vec<StoredEntry> = [1, 2, 3].into_iter().flat_map(|n| text_chain(n, 12)).collect();
    let mut expected = None;
    for step in [1, 5, 7, 11, 35] {
        let mut log = empty_log(9);
        for at in 0..all.len() {
            // Each step is coprime with 36, so it visits all 36 entries.
            log.insert(&directory, all[at * step % all.len()].clone(), 5_000);
        }
        assert_eq!(log.have().map(|(_, counter)| counter).collect::<Vec<_>>(), [12, 12, 12]);
        assert_eq!(*expected.get_or_insert_with(|| ids(&log)), ids(&log));
    }
}

#[test]
fn entry_from_the_future_expires_with_its_authors_next_one() {
    let (now, day) = (1_800_000_000_000, 86_400_000);
    let mut log = open_log(9, &Memory::default());
    log.set_retention(super::rules::RetentionScope::Pool, Some(crate::roster::Retention { since_ms: 0, keep_ms: day }));
    let future = signed_entry(1, 1, None, now + 365 * day, text("hello"));
    // The wall clock is corrected, but the hybrid one never goes back.
    let time = HybridTime { counter: 1, ..future.header.time };
    let header = Header { previous: Some(future.hash()), time, wall_ms: now, ..Header::default() };
    let (id, next) = (future.id, StoredEntry::write(&keys(1), POOL, 2, header, text("again")));
    for entry in [future, next] {
        assert!(matches!(log.insert(&directory(&[1]), entry, now), InsertOutcome::Entries(_)));
        log.delete_expired_bodies(now + day - 1);
        assert!(log.has_body(id));
    }
    log.delete_expired_bodies(now + day + 1);
    assert!(!log.has_body(id));
}

/// Messages from a device whose clock says 2099 must not stay at the end of everybody's history.
#[test]
fn entries_from_the_future_follow_their_authors_earlier_ones() {
    let (now, year) = (1_800_000_000_000, 31_536_000_000);
    let (disk, mut previous) = (Memory::default(), None);
    let mut log = open_log(9, &disk);
    for (counter, ms) in (1..).zip([now - 1, now, now + year, now + year + 1]) {
        let entry = signed_entry(1, counter, previous, ms, text("hello"));
        previous = Some(entry.hash());
        drop(log.insert(&directory(&[1]), entry, now));
    }
    assert_eq!(Vec::from_iter(log.in_order().map(|id| id.counter)), [1, 2, 3, 4]);
}

#[test]
fn future_timestamps_sort_the_same_regardless_of_arrival_time() {
    let (hour, now) = (3_600_000, 1_800_000_000_000);
    let directory = directory(&[1, 2]);
    let ahead_by = |hours: u64, counter, previous, heard: &StoredEntry| {
        let time = HybridTime { ms: now + hours * hour, counter: 0 };
        let header = Header { previous, time, wall_ms: time.ms, heard: heard.header.time, ..Header::default() };
        StoredEntry::write(&keys(2), POOL, counter, header, text("BUY"))
    };
    let first = signed_entry(1, 1, None, now, text("lunch at noon?"));
    let buy = ahead_by(40, 1, None, &first);
    let again = ahead_by(640_000, 2, Some(buy.hash()), &first);
    let next = signed_entry(1, 2, Some(first.hash()), now + hour, text("the meeting moved"));
    let all = [&first, &buy, &again, &next];
    // The entries arrive at different times: at once, just as the first future timestamp becomes plausible, and after
    // that.
    let expected = [first.id, buy.id, again.id, next.id];
    let later = [first.id, next.id, buy.id, again.id];
    for came in [now + hour, now + 13 * hour, now + 14 * hour, now + 20 * hour] {
        let mut disk = Memory::default();
        let mut log = open_log(9, &disk);
        all.iter().for_each(|entry| drop(log.insert(&directory, (*entry).clone(), came)));
        assert_eq!(ids(&log), if came < now + 14 * hour { expected } else { later }, "{}", (came - now) / hour);
        log.set_time(now + 30 * hour);
        assert_eq!(ids(&log), later);
        // A new message sorts after all the earlier entries, including the future-dated ones.
        let said = log.append(&keys(9), &directory, now + 30 * hour, text("spam"));
        assert_eq!(log.in_order().last(), Some(said.id));
        write_pending_batch(&mut log, &mut disk);
        let log = MessageLog::open(POOL, keys(9).device_id(), disk.view(), &directory, now + 30 * hour);
        assert_eq!(ids(&log)[..4], later);
        log.in_order().for_each(|id| assert!(log.place(id).is_some_and(|place| place.time.ms < now + 57 * hour)));
    }
}
