//! Tests of entries whose device was revoked or whose author left.

use super::*;

#[test]
fn unwitnessed_entries_are_late_by_date_after_leaving_and_always_after_a_revocation() {
    let former = Member { standing: MembershipStatus::Former { since_ms: 1_001 }, ..member(1, None) };
    for (member, expected) in [(member(1, Some(1_001)), [true; 3]), (former, [false, false, true])] {
        let (mut directory, mut log) = (Directory::default(), empty_log(9));
        directory.put(member);
        log.update_late_entries(&directory, true);
        text_chain(1, 3).into_iter().for_each(|entry| drop(log.insert(&directory, entry, 0)));
        assert_eq!(Vec::from_iter(ids(&log).into_iter().map(|id| log.is_late(id))), expected);
    }
}

#[test]
fn backdated_retraction_that_arrived_in_an_outage_is_undone() {
    let (mut disk, mut directory) = (Memory::default(), directory(&[1]));
    let mut log = open_log(9, &disk);
    log.update_late_entries(&directory, false);
    let said = signed_entry(1, 1, None, 1_000, text("said"));
    let late = signed_entry(1, 2, Some(said.hash()), 1_001, Body::Retract(said.id));
    log.insert(&directory, said.clone(), 1_000);
    log.insert(&directory, late.clone(), 9_000);
    assert!(log.is_retracted(&directory, said.id));
    write_pending_batch(&mut log, &mut disk);

    let mut log = open_log(9, &disk);
    directory.put(member(1, Some(5_000)));
    log.update_late_entries(&directory, true);

    write_pending_batch(&mut log, &mut disk);
    let log = open_log(9, &disk);
    assert!(log.is_late(late.id) && !log.is_late(said.id) && !log.entry(said.id).unwrap().is_dropped());
}

#[test]
fn text_that_was_retracted_in_an_outage_leaves_the_disk_when_the_cluster_answers() {
    let (mut disk, directory) = (Memory::default(), directory(&[1]));
    let (mut log, said) = (open_log(9, &disk), signed_entry(1, 1, None, 1_000, text("said")));
    log.update_late_entries(&directory, false);
    log.insert(&directory, said.clone(), 1_000);
    log.insert(&directory, signed_entry(1, 2, Some(said.hash()), 1_001, Body::Retract(said.id)), 1_001);
    for is_attached in [false, true] {
        log.update_late_entries(&directory, is_attached);
        write_pending_batch(&mut log, &mut disk);
        assert!(log.entry(said.id).unwrap().is_dropped());
        assert_eq!(open_log(9, &disk).take_set_aside(said.id).is_none(), is_attached);
    }
}

#[test]
fn late_checkpoint_deletes_nothing() {
    let (mut log, mut directory, honest) = (empty_log(9), directory(&[1]), text_chain(1, 2));
    honest.iter().for_each(|entry| drop(log.insert(&directory, entry.clone(), 0)));
    directory.put(member(1, Some(5_000)));
    log.update_late_entries(&directory, true);
    let header = Header { previous: Some(honest[1].hash()), first_kept: 9, ..honest[1].header.clone() };
    let checkpoint = StoredEntry::write(&keys(1), POOL, 9, header, Body::Later);
    assert!(matches!(log.insert(&directory, checkpoint, 0), InsertOutcome::TooLate));
    assert_eq!(ids(&log).len(), 2);
}

#[test]
fn highest_vouch_that_is_not_late_decides_in_any_order() {
    let (mut owner, mut directory) = (member(1, Some(9_000)), directory(&[3]));
    owner.devices.extend(member(2, None).devices.into_iter().chain(member(4, Some(9_000)).devices));
    directory.put(owner);
    let chain = text_chain(1, 3);
    let vouch = |by, last: &StoredEntry| {
        let last = LastEntry { device: last.id.device, counter: last.id.counter, hash: Some(last.hash()) };
        signed_entry(by, 1, None, 8_000, Body::Vouch(vec![last]))
    };
    // The owner knows too little, and the thief has a second device.
    let vouches = vec![vouch(2, &chain[0]), vouch(3, &chain[1]), vouch(4, &chain[2])];
    for order in [[&chain, &vouches], [&vouches, &chain]] {
        let mut log = empty_log(9);
        log.update_late_entries(&directory, true);
        for entry in order.into_iter().flatten() {
            assert!(matches!(log.insert(&directory, entry.clone(), 0), InsertOutcome::Entries(_)));
            log.update_late_entries(&directory, true);
        }
        assert_eq!(Vec::from_iter(chain.iter().map(|it| log.is_late(it.id))), [false, false, true]);
    }
}

#[test]
fn vouch_for_another_branch_releases_nothing() {
    let (mut directory, genuine) = (directory(&[3]), text_chain(1, 4));
    directory.put(member(1, Some(9_000)));
    let forged = signed_entry(1, 2, Some(genuine[0].hash()), 1_001, Body::Retract(genuine[0].id));
    for last in &genuine[1..] {
        let last = LastEntry { device: last.id.device, counter: last.id.counter, hash: Some(last.hash()) };
        let (vouch, mut log) = (signed_entry(3, 1, None, 8_000, Body::Vouch(vec![last])), empty_log(9));
        log.update_late_entries(&directory, true);
        for entry in [&vouch, &genuine[0], &forged] {
            assert!(matches!(log.insert(&directory, entry.clone(), 0), InsertOutcome::Entries(_)));
            log.update_late_entries(&directory, true);
        }
        assert!(log.is_late(forged.id) && !log.is_retracted(&directory, genuine[0].id));
        assert_eq!(log.disputed_entries().next(), (last.counter == 2).then_some(forged.id));
    }
}

fn set_cluster_time(log: &mut MessageLog, ms: u64) {
    log.clock_doubt = ClockDoubt { cluster_ms: Some(ms), has_ledger: true, ..ClockDoubt::default() };
}

#[test]
fn mark_goes_by_the_clusters_time_of_arrival_whatever_the_devices_clocks_say() {
    for (dated_ms, own_ms, restarts) in [(600_000, 1_990, false), (10, 10, false), (10, 900_000, false), (10, 10, true)]
    {
        let (mut disk, mut directory) = (Memory::default(), directory(&[1]));
        let mut log = open_log(9, &disk);
        let before = signed_entry(1, 1, None, dated_ms, text("before"));
        let after = signed_entry(1, 2, Some(before.hash()), dated_ms + 1, text("after"));
        for (entry, cluster_ms) in [(&before, 1_990), (&after, 2_010)] {
            set_cluster_time(&mut log, cluster_ms);
            log.insert(&directory, entry.clone(), own_ms);
        }
        if restarts {
            log.update_late_entries(&directory, false);
            write_pending_batch(&mut log, &mut disk);
            log = open_log(9, &disk);
        }
        directory.put(member(1, Some(2_000)));
        log.update_late_entries(&directory, true);
        assert_eq!([before.id, after.id].map(|id| log.author_mark(&directory, id)), ["", " [revoked device]"]);
    }
}

#[test]
fn backdated_revocation_makes_only_recent_entries_late() {
    let (mut directory, mut log, entry) = (directory(&[1]), empty_log(9), text_chain(1, 1).remove(0));
    set_cluster_time(&mut log, 1_000);
    log.insert(&directory, entry.clone(), 1_000);
    set_cluster_time(&mut log, 3_600_000);
    directory.put(member(1, Some(1)));
    log.update_late_entries(&directory, true);
    assert_eq!(log.author_mark(&directory, entry.id), "");
}

#[test]
fn readers_fast_clock_undoes_no_timely_retraction_in_an_outage() {
    // The second clock is corrected before the restart.
    for lead_ms in [120_000, 0] {
        let (mut disk, mut directory) = (Memory::default(), directory(&[1]));
        let mut log = open_log(9, &disk);
        log.compare_clocks(120_500, 500);
        write_pending_batch(&mut log, &mut disk);

        let mut log = open_log(9, &disk);
        log.update_late_entries(&directory, false);
        let said = signed_entry(1, 1, None, 1_000, text("said"));
        let retraction = signed_entry(1, 2, Some(said.hash()), 1_001, Body::Retract(said.id));
        let late = signed_entry(1, 3, Some(retraction.hash()), 1_002, text("late"));
        for (entry, true_ms) in [(&said, 1_000), (&retraction, 2_000), (&late, 9_000)] {
            log.insert(&directory, entry.clone(), true_ms + lead_ms);
        }
        directory.put(member(1, Some(5_000)));
        log.update_late_entries(&directory, true);
        assert!(log.entry(said.id).unwrap().is_dropped() && log.is_late(late.id));
    }
}

#[test]
fn mailbox_confirms_an_entry_only_while_its_cluster_knows_of_the_revocation() {
    let (mut directory, mut log, entry) = (Directory::default(), empty_log(9), text_chain(1, 1).remove(0));
    set_cluster_time(&mut log, 1_000);
    directory.put(member(1, Some(500)));
    log.update_late_entries(&directory, true);
    for (revoked_at_ms, mark) in [(None, " [revoked device]"), (Some(500), "")] {
        directory.put(member(1, revoked_at_ms));
        log.trust_mailed_entry(&directory, &entry);
        log.insert(&directory, entry.clone(), 1_000);
        assert_eq!(log.update_late_entries(&directory, false).contains(&entry.id), mark.is_empty());
        assert_eq!(log.author_mark(&directory, entry.id), mark);
    }
}
