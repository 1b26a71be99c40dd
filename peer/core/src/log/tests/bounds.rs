//! Tests of quotas and extreme values.

use super::*;

#[test]
fn a_device_has_any_number_of_open_offers() {
    let directory = directory(&[1]);
    let mut log = empty_log(1);
    for n in 0..1_000 {
        log.append(&keys(1), &directory, n, Body::FileOffer(offer(n)));
    }
    let offers = log.offers(&directory);
    assert_eq!(offers.len(), 1_000);
    assert_eq!(offers.last().unwrap().1.name, "999");
}

#[test]
fn extreme_counters_and_timestamps_are_harmless() {
    let directory = directory(&[1, 2]);
    let mut log = empty_log(2);
    let first = signed_entry(1, 1, None, u64::MAX - 1, text("from the end of time"));
    let hash = first.hash();
    assert!(matches!(log.insert(&directory, first, 5_000), InsertOutcome::Entries(_)));
    for counter in [u64::MAX, u64::MAX - 1, 1 << 32, (1 << 32) + 1] {
        let far = signed_entry(1, counter, Some(hash), u64::MAX, text("far ahead"));
        assert!(matches!(log.insert(&directory, far, 5_000), InsertOutcome::Early));
    }
    assert_eq!((log.chain_length(keys(1).device_id()), log.highest_seen_counter(keys(1).device_id())), (1, 1));
    // Our own clock was not advanced.
    assert_eq!(log.append(&keys(2), &directory, 5_000, text("now")).header.time.ms, 5_000);
    assert_eq!(log.read_entry_page(keys(1).device_id(), u64::MAX, u64::MAX).len(), 0);
    // A checkpoint at the highest counters, where no further entry can follow.
    let end = u64::MAX - 1;
    let header = Header { previous: Some(hash), first_kept: end, ..Header::default() };
    let end = StoredEntry::write(&keys(1), POOL, end, header, text("the end"));
    log.insert_or_skip(&directory, end.clone(), 5_000, true);
    log.insert(&directory, end, 5_000);
    assert_eq!(ids(&log).iter().filter(|id| id.device == keys(1).device_id()).count(), 2);
}

#[test]
fn checkpoint_near_maximum_counter_does_not_panic() {
    for end in [u64::MAX, 1 << 62] {
        let header = Header { previous: Some(EntryHash([0; 32])), first_kept: end - 2, ..Header::default() };
        let sent = StoredEntry::write(&keys(1), POOL, end - 1, header, text("early")).to_wire();
        let inserted = StoredEntry::from_wire(POOL, sent)
            .map(|entry| empty_log(2).insert_or_skip(&directory(&[1, 2]), entry, 0, true));
        assert_eq!(matches!(inserted, Ok(InsertOutcome::Early)), end < u64::MAX);
    }
}

#[test]
fn retracting_nonexistent_entries_uses_bounded_memory() {
    let (mut log, directory, mut previous) = (empty_log(2), directory(&[1, 2]), None);
    log.quota.archive_bytes = 10_000;
    for counter in 1..3_000 {
        let time = HybridTime { ms: counter, counter: 0 };
        let header = Header { previous, time, first_kept: counter, ..Header::default() };
        let entry = StoredEntry::write(&keys(1), POOL, counter, header, Body::Retract(entry_id_of(3, counter)));
        previous = Some(entry.hash());
        assert!(matches!(log.insert(&directory, entry, 0), InsertOutcome::Entries(_)));
    }
    assert!(log.retractions.len() < 1_500, "{}", log.retractions.len());
}

/// Returns a directory in which devices 1 and 2 belong to one account.
fn single_account_directory() -> Directory {
    let mut both = member(1, None);
    both.devices.extend(member(2, None).devices);
    let mut directory = Directory::default();
    directory.put(both);
    directory
}

#[test]
fn enforces_device_and_account_storage_quotas() {
    let (directory, mut disk) = (single_account_directory(), Memory::default());
    let mut log = open_log(9, &disk);
    log.quota = LogQuota { device_bytes: 10_000, account_bytes: 15_000, archive_bytes: 0 };
    for n in [1, 2] {
        let entries = text_chain(n, 40);
        let taken = entries.iter().take_while(|entry| {
            let inserted = log.insert(&directory, (*entry).clone(), 0);
            assert!(matches!(inserted, InsertOutcome::Entries(_) | InsertOutcome::Full), "{inserted:?}");
            matches!(inserted, InsertOutcome::Entries(_))
        });
        assert!((3..20).contains(&taken.count()));
    }
    let bytes = [1, 2].map(|n| log.quota_bytes_used(keys(n).device_id()));
    assert!(bytes[0] > 9_000 && bytes[0] <= 10_000 && bytes[0] + bytes[1] <= 15_000, "{bytes:?}");
    // The quota usage is the same after reopening, which does not read the bodies.
    write_pending_batch(&mut log, &mut disk);
    assert_eq!([1, 2].map(|n| open_log(9, &disk).quota_bytes_used(keys(n).device_id())), bytes);
    // A retracted entry is charged only for its header.
    let (retract, said) = (Body::Retract(entry_id_of(1, 1)), log.entry(entry_id_of(1, 1)).unwrap());
    log.quota = LogQuota::default();
    let last = log.entry(entry_id_of(1, log.chain_length(said.id.device))).unwrap();
    let retract = signed_entry(1, last.id.counter + 1, Some(last.hash()), 9_000, retract);
    assert!(matches!(log.insert(&directory, retract, 0), InsertOutcome::Entries(_)));
    let counted = log.chains[&said.id.device].summary_at(1).unwrap().bytes;
    assert_eq!(counted, chain::quota_cost(said.without_body().wire_bytes()));
}

#[test]
fn honest_device_checkpoints_before_exceeding_its_quota() {
    let directory = single_account_directory();
    let quota = LogQuota { device_bytes: 40_000, account_bytes: 80_000, archive_bytes: 0 };
    let (mut mine, mut theirs) = (empty_log(1), empty_log(9));
    (mine.quota, theirs.quota) = (quota, quota);
    let other = text_chain(2, 1).remove(0);
    for log in [&mut mine, &mut theirs] {
        log.insert(&directory, other.clone(), 5_000);
    }
    let mut say = |body: Body| {
        for body in mine.checkpoint_if_near_quota(&directory).into_iter().chain([body]) {
            let entry = mine.append(&keys(1), &directory, 5_000, body);
            let inserted = theirs.insert(&directory, (*entry).clone(), 5_000);
            assert!(matches!(inserted, InsertOutcome::Entries(_)), "{inserted:?}");
        }
    };
    say(Body::Retract(other.id));
    (0..500).for_each(|n| say(text(&n.to_string())));
    for log in [&mine, &theirs] {
        let kept = ids(log).len();
        assert!((20..60).contains(&kept), "{kept}");
        assert!(log.entry(entry_id_of(1, 1)).is_none() && log.is_retracted(&directory, other.id));
    }
    assert_eq!(ids(&mine), ids(&theirs));
    // The retraction of another device's entry was rewritten after the checkpoint, so it also applies for a newcomer.
    let mut newcomer = empty_log(3);
    newcomer.insert(&directory, other.clone(), 5_000);
    let (device, mut next) = (keys(1).device_id(), 1);
    while next <= theirs.chain_length(device) {
        for entry in theirs.read_entry_page(device, next, u64::MAX) {
            newcomer.insert_or_skip(&directory, StoredEntry::from_wire(POOL, entry.to_wire()).unwrap(), 5_000, true);
        }
        next = newcomer.chain_length(device) + 1;
    }
    assert!(newcomer.is_retracted(&directory, other.id));
}

#[test]
fn history_outlasts_checkpoints_up_to_the_limit_of_the_archive() {
    let (directory, device, mut disk) = (directory(&[1, 2, 3]), keys(1).device_id(), Memory::default());
    let quota = LogQuota { device_bytes: 40_000, account_bytes: 80_000, archive_bytes: 500_000 };
    let (mut mine, mut of_earlier_release) = (open_log(1, &disk), empty_log(2));
    of_earlier_release.quota = LogQuota { archive_bytes: 0, ..quota };
    for kept in [500..=500, 550..=750] {
        let mut newcomer = empty_log(3);
        (mine.quota, newcomer.quota) = (quota, quota);
        for _ in 0..500 {
            assert!(mine.checkpoint_if_near_quota(&directory).is_empty());
            let entry = (*mine.append(&keys(1), &directory, 5_000, text("hello"))).clone();
            // A checkpoint that is pushed while the newcomer is far behind must not make it skip the archive.
            if entry.header.first_kept > 300 {
                assert!(matches!(newcomer.insert(&directory, entry.clone(), 5_000), InsertOutcome::Early));
            }
            assert!(matches!(of_earlier_release.insert(&directory, entry, 5_000), InsertOutcome::Entries(_)));
        }
        write_pending_batch(&mut mine, &mut disk);
        let charge = mine.quota_bytes_used(device);
        mine = open_log(1, &disk);
        assert_eq!([&mine, &of_earlier_release].map(|log| log.quota_bytes_used(device)), [charge; 2]);
        assert!(kept.contains(&ids(&mine).len()), "{}", ids(&mine).len());
        for _ in 0..20 {
            for entry in mine.read_entry_page(device, newcomer.chain_length(device) + 1, u64::MAX) {
                newcomer.insert_or_skip(
                    &directory,
                    StoredEntry::from_wire(POOL, entry.to_wire()).unwrap(),
                    5_000,
                    true,
                );
            }
        }
        assert_eq!(ids(&newcomer), ids(&mine));
    }
}

#[test]
fn entries_far_ahead_outlast_a_restart_but_not_their_retraction_or_expiry() {
    let (directory, mut disk, mut author) = (directory(&[1, 2]), Memory::default(), empty_log(1));
    let bodies = (1..=30).map(|n| text(&format!("text {n}."))).chain([Body::Retract(entry_id_of(1, 30))]);
    let chain = Vec::from_iter(bodies.map(|body| (*author.append(&keys(1), &directory, 1_000, body)).clone()));
    let mut log = open_log(2, &disk);
    log.thresholds = Thresholds::LOW;
    for at in [19, 28, 29] {
        log.insert(&directory, chain[at].clone(), 1_000);
    }
    write_pending_batch(&mut log, &mut disk);

    let mut log = open_log(2, &disk);
    let mut held = |log: &mut MessageLog, wall_ms| {
        log.sweep_recent(&directory, wall_ms);
        write_pending_batch(log, &mut disk);
        let excerpt = log.excerpt(&directory, wall_ms).unwrap();
        let shown = Vec::from_iter((1..=30).filter(|n| excerpt.has_body(entry_id_of(1, *n))));
        assert_eq!(shown, Vec::from_iter((1..=30).filter(|n| disk.contains_bytes(format!("text {n}.").as_bytes()))));
        shown
    };
    assert_eq!(held(&mut log, 1_000), [20, 29, 30]);
    log.insert(&directory, chain[30].clone(), 1_000);
    assert_eq!(held(&mut log, 1_000), [20, 29]);
    log.set_retention(RetentionScope::Device, Some(crate::roster::Retention { keep_ms: 1_000, since_ms: 0 }));
    assert!(held(&mut log, 100_000).is_empty());

    chain.into_iter().for_each(|entry| drop(log.insert(&directory, entry, 100_000)));
    write_pending_batch(&mut log, &mut disk);
    assert!(open_log(2, &disk).excerpt(&directory, 100_000).is_none());
}

#[test]
fn entry_far_ahead_shows_the_amendments_in_the_log() {
    let (directory, chain, [mut log, mut other]) = (directory(&[1, 2, 3]), text_chain(1, 20), [2, 3].map(empty_log));
    chain.iter().for_each(|entry| drop(other.insert(&directory, entry.clone(), 2_000)));
    let reaction = crate::Reaction { target: chain[19].id, sign: "+".into(), removed: false };
    let reaction = other.append(&keys(3), &directory, 2_000, Body::Reaction(reaction));
    log.thresholds = Thresholds::LOW;
    log.insert(&directory, chain[19].clone(), 2_000);
    log.insert(&directory, (*reaction).clone(), 2_000);
    log.index_conversation(&directory, &reaction);
    let shown = log.excerpt(&directory, 2_000).unwrap().message(&directory, &chain[19]).unwrap();
    assert_eq!(shown.reactions.len(), 1);
}
