use super::*;
use LockStrength::{Claim, KeyShare, NoKeyUpdate, Share, Update};
use proptest::prelude::*;

fn owner(number: u64) -> LockOwnerId {
    LockOwnerId { node: NodeId(1), boot: 1, number }
}

fn request(step: u64, keep: u64, wants: &[(u8, LockStrength, LockWaitPolicy)]) -> LockRequest {
    let wants =
        wants.iter().map(|&(key, strength, if_locked)| RequestedLock { key: vec![key], strength, if_locked }).collect();
    LockRequest { owner: 0, step, keep, ticket: None, since: Timestamp::ZERO, label: 0, wants }
}

fn drain_finished_requests(table: &mut LockTable) -> Vec<(u64, Option<LockDenial>)> {
    let ended = std::iter::from_fn(|| table.next_finished_request(Term(1), |_, _| false));
    ended.map(|(owner, _, outcome)| (owner.number, outcome.err())).collect()
}

/// Requests one more lock, and returns the owners whose requests finish as a result.
fn request_lock(table: &mut LockTable, who: u64, key: u8, strength: LockStrength) -> Vec<(u64, Option<LockDenial>)> {
    let last = table.owners.get(&owner(who)).map_or(0, |account| account.step.number);
    table.step(owner(who), request(last + 1, last, &[(key, strength, LockWaitPolicy::Wait)]), 0).unwrap();
    drain_finished_requests(table)
}

#[test]
fn shared_locks_queue_behind_a_writer_but_upgrades_do_not() {
    let table = &mut LockTable::default();
    assert_eq!(request_lock(table, 1, 0, Share), [(1, None)]);
    for (who, strength) in [(2, Update), (3, Share), (4, KeyShare)] {
        assert_eq!(request_lock(table, who, 0, strength), []);
    }
    assert_eq!(request_lock(table, 1, 0, Update), [(1, None)]);
    table.end(owner(1));
    assert_eq!(drain_finished_requests(table), [(2, None)]);
    table.end(owner(2));
    assert_eq!(drain_finished_requests(table), [(3, None), (4, None)]);
}

#[test]
fn deadlock_fails_last_waiter_unless_queue_reordering_resolves_it() {
    let table = &mut LockTable::default();
    request_lock(table, 1, 0, Share);
    request_lock(table, 3, 1, Update);
    assert_eq!(request_lock(table, 2, 0, Update), []);
    assert_eq!(request_lock(table, 1, 1, Update), []);
    assert_eq!(request_lock(table, 3, 0, Share), [(3, None)]);
    assert_eq!(request_lock(table, 3, 0, Update), [(3, Some(LockDenial::Deadlock))]);
}

#[test]
fn late_duplicate_does_not_revive_expired_lock_ticket() {
    let (table, first) = (&mut LockTable::default(), request(1, 0, &[(0, Update, LockWaitPolicy::Wait)]));
    table.step(owner(1), first.clone(), 0).unwrap();
    let ticket = Some(table.next_finished_request(Term(1), |_, _| false).unwrap().2.unwrap().ticket);
    (0..=OWNER_TIMEOUT_TICKS).for_each(|_| table.tick());
    table.step(owner(1), first, 0).unwrap();
    assert_eq!(table.step(owner(1), LockRequest { ticket, ..request(2, 1, &[]) }, 0), Err(LockDenial::Lost));
}

#[test]
fn full_lock_table_rejects_until_locks_are_released() {
    let table = &mut LockTable::default();
    for key in 0..TABLE_BYTES_MAX / lock_size_bytes(&[0]) {
        assert_eq!(request_lock(table, 1, key as u8, Update), [(1, None)]);
    }
    assert_eq!(request_lock(table, 2, 255, Update), [(2, Some(LockDenial::Full))]);
    table.end(owner(1));
    assert_eq!(request_lock(table, 2, 255, Update), [(2, None)]);
}

#[test]
fn update_lock_reports_row_reference_newer_than_its_snapshot() {
    let table = &mut LockTable::default();
    request_lock(table, 1, 0, KeyShare);
    table.committed(owner(1), Timestamp(5));
    for (step, since, missed) in [(1, 4, true), (2, 5, false)] {
        let request = LockRequest { since: Timestamp(since), ..request(step, 0, &[(0, Update, LockWaitPolicy::Wait)]) };
        table.step(owner(2), request, 0).unwrap();
        assert_eq!(table.next_finished_request(Term(1), |_, _| false).unwrap().2.unwrap().waited, missed);
    }
}

#[test]
fn table_lock_blocks_the_staged_writes_of_others() {
    let (table, row) = (&mut LockTable::default(), |id: u8, row: u8| vec![3, 0, 0, 0, id, 0, 0, 0, 1, row]);
    let (key, strength) = Mode::Table { number: 4, is_explicit: true }.encode(&row(5, 0));
    let wants = vec![RequestedLock { key, strength, if_locked: LockWaitPolicy::Wait }];
    table.step(owner(1), LockRequest { wants, ..request(1, 0, &[]) }, 0).unwrap();
    for (first, last, is_blocked) in [(4, 4, false), (4, 5, true), (4, 6, true), (5, 5, true), (6, 6, false)] {
        let spans = [crate::request::Span { start: row(first, 1), end: row(last, 9) }];
        assert_eq!(table.blocks_spans(None, &spans), is_blocked, "{first} to {last}");
        assert!(!table.blocks_spans(Some(owner(1)), &spans));
    }
    table.end(owner(1));
    assert!(table.write_blocking.is_empty());
}

fn wants() -> impl Strategy<Value = Vec<(u8, LockStrength, LockWaitPolicy)>> {
    let strength = prop::sample::select(vec![Claim, KeyShare, Share, NoKeyUpdate, Update]);
    let if_locked =
        prop_oneof![6 => Just(LockWaitPolicy::Wait), 1 => Just(LockWaitPolicy::Skip), 1 => Just(LockWaitPolicy::Fail)];
    prop::collection::vec((0..4u8, strength, if_locked), 0..3)
}

proptest! {
    #[test]
    fn holders_never_conflict_and_every_wait_ends(steps in prop::collection::vec((0..6u64, 0..40u64, wants()), 0..50)) {
        let table = &mut LockTable::default();
        for (step, (who, roll, wants)) in (1u64..).zip(steps) {
            match roll {
                0..4 => table.end(owner(who)),
                4..8 => table.step(owner(who), request(step / 2, 0, &wants), 0).unwrap(),
                8..12 => table.step(owner(who), request(step, step / 2, &wants), 0).unwrap(),
                _ => table.step(owner(who), request(step, step - 1, &wants), 0).unwrap(),
            }
            for lock in table.locks.values() {
                for (one, its) in &lock.holders {
                    prop_assert!(lock.holders.iter().all(|(other, theirs)| one == other || !its.conflicts(*theirs)));
                }
                prop_assert!(lock.queue.iter().all(|&(waiter, strength)| lock.blockers(waiter, strength).next().is_some()));
            }
        }
        // Repeatedly ending every owner that is not waiting must empty the table.
        while let Some((&free, _)) = table.owners.iter().find(|(_, account)| account.step.wants.is_empty()) {
            table.end(free);
        }
        prop_assert_eq!((table.owners.len(), table.locks.len(), table.bytes), (0, 0, 0));
    }
}
