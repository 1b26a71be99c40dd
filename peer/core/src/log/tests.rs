//! Tests of the message log under forgery, reordering and crashes.

mod board;
mod bounds;
mod late_entries;
mod order;

use bytes::Bytes;
use prost::Message as _;
use rockpool_proto::AccountId;
use rockpool_proto::peer::v1 as wire;

use super::chain::EARLY_ENTRIES_MAX;
use super::*;
use crate::common::record::memory::Memory;
use crate::entry::FileOffer;
use crate::entry::{Audience, EntryError, HybridTime, LastEntry, Text};
use crate::roster::{Member, MemberDevice, MembershipStatus, Role};
use rockpool_proto::limits;
use rockpool_trust::identity::SigningContext;

const POOL: PoolId = PoolId([1; 16]);

fn keys(n: u8) -> DeviceKeys {
    DeviceKeys::from_secret(&[n; 32])
}

fn entry_id_of(n: u8, counter: u64) -> EntryId {
    EntryId { device: keys(n).device_id(), counter }
}

fn member(n: u8, revoked_at_ms: Option<u64>) -> Member {
    let device = MemberDevice {
        key: keys(n).public().clone(),
        name: String::new(),
        device_type: Default::default(),
        exchange_key: None,
        revoked_at_ms,
        suspended: false,
    };
    Member {
        account: AccountId([n; 16]),
        login_name: String::new(),
        display_name: String::new(),
        standing: MembershipStatus::Member(Role::Member),
        since_change: 0,
        reads_from_ms: 0,
        retention: None,
        devices: vec![device],
    }
}

fn directory(devices: &[u8]) -> Directory {
    let mut directory = Directory::default();
    devices.iter().for_each(|n| directory.put(member(*n, None)));
    directory
}

fn open_log(n: u8, disk: &Memory) -> MessageLog {
    MessageLog::open(POOL, keys(n).device_id(), disk.view(), &directory(&[1, 2, 3]), 0)
}

fn empty_log(n: u8) -> MessageLog {
    open_log(n, &Memory::default())
}

/// Writes the log's pending batch to the store.
fn write_pending_batch(log: &mut MessageLog, disk: &mut Memory) {
    if let Some((number, records)) = log.take_batch() {
        disk.write(records);
        log.handle_written(number);
        log.set_durable(u64::MAX);
    }
}

/// Builds a chain of `length` text entries by device `n`.
fn text_chain(n: u8, length: u64) -> Vec<StoredEntry> {
    let (mut log, directory) = (empty_log(n), directory(&[n]));
    (0..length).map(|at| (*log.append(&keys(n), &directory, 1000 + at, text(&format!("{n}.{at}")))).clone()).collect()
}

fn text(text: &str) -> Body {
    Body::Text(text.into())
}

fn signed_entry(n: u8, counter: u64, previous: Option<EntryHash>, ms: u64, body: Body) -> StoredEntry {
    let header = Header { previous, time: HybridTime { ms, counter: 0 }, wall_ms: ms, ..Header::default() };
    StoredEntry::write(&keys(n), POOL, counter, header, body)
}

/// Returns a copy of `entry` with a modified header, signed by device `n`.
fn modify_and_re_sign(
    n: u8,
    entry: &StoredEntry,
    body: Bytes,
    change: impl FnOnce(&mut wire::EntryHeader),
) -> wire::Entry {
    let mut header = wire::EntryHeader::decode(entry.to_wire().header).unwrap();
    header.body_hash = Bytes::copy_from_slice(&blake3::derive_key("rockpool 2026 entry body v1", &body));
    change(&mut header);
    let header = Bytes::from(header.encode_to_vec());
    let signature = Bytes::copy_from_slice(&keys(n).sign(SigningContext::LogEntry, &[&header]));
    wire::Entry { header, signature, body }
}

fn ids(log: &MessageLog) -> Vec<EntryId> {
    log.in_order().collect()
}

#[test]
fn altered_and_forged_entries_are_refused() {
    let directory = directory(&[1, 2]);
    let mut log = empty_log(2);
    let honest = text_chain(1, 1).remove(0);
    let bytes = honest.to_wire().encode_to_vec();
    for at in 0..bytes.len() {
        let mut altered = bytes.clone();
        altered[at] ^= 1;
        let Ok(entry) = wire::Entry::decode(Bytes::from(altered)) else { continue };
        if let Ok(entry) = StoredEntry::from_wire(POOL, entry) {
            let result = log.insert(&directory, entry, 5_000);
            // An entry whose body was stripped is still authentic, so it may be accepted.
            let is_stripped = log.missing_body_range(honest.id.device, 0).is_some();
            assert!(
                is_stripped || !matches!(result, InsertOutcome::Entries(_) | InsertOutcome::Equivocation(_)),
                "byte {at}: {result:?}"
            );
            if is_stripped {
                log = empty_log(2);
            }
        }
    }
    // An entry signed by one device in the name of another.
    let forged = modify_and_re_sign(1, &honest, honest.to_wire().body, |header| {
        header.device_id = Bytes::copy_from_slice(keys(2).device_id().as_bytes());
    });
    let forged = StoredEntry::from_wire(POOL, forged).unwrap();
    assert!(matches!(log.insert(&directory, forged, 5_000), InsertOutcome::Forged));
    // An entry with a validly signed header but a different body.
    let other = wire::Entry { body: text_chain(2, 1)[0].to_wire().body, ..honest.to_wire() };
    assert_eq!(StoredEntry::from_wire(POOL, other), Err(EntryError::WrongBody));
    assert!(matches!(log.insert(&directory, honest.clone(), 5_000), InsertOutcome::Entries(_)));
    assert_eq!(StoredEntry::from_wire(PoolId([2; 16]), honest.to_wire()), Err(EntryError::OtherPool));
}

/// If a later version raises a limit, its larger entries must not stop this version from syncing their chains.
#[test]
fn over_limit_entry_is_stored_and_forwarded_without_breaking_chain() {
    let directory = directory(&[1]);
    let most = limits::MESSAGE_TEXT_CHARS_MAX;
    let longest = signed_entry(1, 1, None, 1_000, text(&"ä".repeat(most)));
    let too_long = signed_entry(1, 2, Some(longest.hash()), 1_001, text(&"ä".repeat(most + 1)));
    let next = signed_entry(1, 3, Some(too_long.hash()), 1_002, text("next"));
    let mut log = empty_log(9);
    for entry in [&longest, &too_long, &next] {
        let entry = StoredEntry::from_wire(POOL, entry.to_wire()).unwrap();
        assert!(matches!(log.insert(&directory, entry, 5_000), InsertOutcome::Entries(_)));
    }
    assert_eq!(log.entry(too_long.id).unwrap().body, Body::Unfit("its text is too long"));
    assert_eq!(log.read_entry_page(longest.id.device, 2, 2)[0].to_wire(), too_long.to_wire());
    assert_eq!(log.entry(next.id).unwrap().body, text("next"));
}

#[test]
fn largest_entry_fits_in_frame_and_larger_one_is_refused() {
    let entry = text_chain(1, 1).remove(0);
    let sized = |header: usize, body: usize| {
        let wire = modify_and_re_sign(1, &entry, vec![7; body].into(), |fields| {
            fields.audience = Some(wire::Audience::default());
            // Each device id adds 18 bytes to the header.
            fields.audience.as_mut().unwrap().device_ids = vec![Bytes::from_static(&[1; 16]); header / 18];
        });
        StoredEntry::from_wire(POOL, wire)
    };
    let largest = sized(limits::ENTRY_HEADER_BYTES_MAX - 200, limits::ENTRY_BODY_BYTES_MAX).unwrap();
    assert!(largest.wire_bytes() > 58 * 1024 && largest.wire_bytes() < crate::network::frame::ENTRIES_FRAME_BYTES_MAX);
    assert!(matches!(sized(100, limits::ENTRY_BODY_BYTES_MAX + 1), Err(EntryError::TooLong(_))));
    assert!(matches!(sized(limits::ENTRY_HEADER_BYTES_MAX, 100), Err(EntryError::TooLong(_))));
}

#[test]
fn reply_mentions_audience_and_epoch_round_trip() {
    let body = Text { text: "yes".into(), reply_to: Some(entry_id_of(2, 7)), tagged: vec![AccountId([3; 16])] };
    let header = Header { group_epoch: 4, ..Header::default() };
    let entry = StoredEntry::write(&keys(1), POOL, 1, header.clone(), Body::Text(body));
    assert_eq!(StoredEntry::from_wire(POOL, entry.to_wire()), Ok(entry));
    // Only later versions can read an entry with a restricted audience.
    let audience = Audience { accounts: vec![AccountId([3; 16])], devices: vec![keys(2).device_id()] };
    let entry = StoredEntry::write(&keys(1), POOL, 1, Header { audience: audience.clone(), ..header }, text("psst"));
    let read = StoredEntry::from_wire(POOL, entry.to_wire()).unwrap();
    assert_eq!((read.header.audience, read.body), (audience, Body::Later));
}

#[test]
fn entries_of_unknown_authors_are_accepted_only_once_they_are_members() {
    let mut log = empty_log(1);
    let entry = text_chain(2, 1).remove(0);
    assert!(matches!(log.insert(&directory(&[1]), entry.clone(), 5_000), InsertOutcome::UnknownAuthor));
    assert!(matches!(log.insert(&directory(&[2]), entry, 5_000), InsertOutcome::Entries(_)));
}

#[test]
fn fork_is_stored_as_evidence_and_second_branch_is_refused() {
    let directory = directory(&[1]);
    let (mut log, mut disk) = (empty_log(9), Memory::default());
    let first = signed_entry(1, 1, None, 10, text("first"));
    let second = signed_entry(1, 1, None, 10, text("second"));
    let follows_second = signed_entry(1, 2, Some(second.hash()), 20, text("third"));
    let id = first.id;
    assert!(matches!(log.insert(&directory, first.clone(), 0), InsertOutcome::Entries(_)));
    assert!(matches!(log.insert(&directory, second.clone(), 0), InsertOutcome::Equivocation(found) if found == id));
    assert!(
        matches!(log.insert(&directory, follows_second.clone(), 0), InsertOutcome::Equivocation(found) if found == id)
    );
    assert!(matches!(log.insert(&directory, first.clone(), 0), InsertOutcome::Known));
    assert_eq!(ids(&log), [id]);
    // One proof of the fork is stored, and survives a restart.
    write_pending_batch(&mut log, &mut disk);
    let log = open_log(9, &disk);
    let fork = log.fork(id.device).unwrap();
    assert_eq!((&fork.first, &fork.second), (&first.without_body(), &second.without_body()));
    assert!(fork.is_valid_proof(keys(1).public()) && !fork.is_valid_proof(keys(2).public()));
    // A successor of a different entry also proves a fork; an honest successor does not.
    assert!(Fork::new(&first, &follows_second).is_valid_proof(keys(1).public()));
    let honest = signed_entry(1, 2, Some(first.hash()), 20, text("third"));
    assert!(!Fork::new(&first, &honest).is_valid_proof(keys(1).public()));
    assert!(!Fork::new(&first, &first).is_valid_proof(keys(1).public()));
}

#[test]
fn a_clock_that_goes_back_along_a_chain_is_refused() {
    let directory = directory(&[1]);
    let mut log = empty_log(9);
    let first = signed_entry(1, 1, None, 10, text("first"));
    let back = signed_entry(1, 2, Some(first.hash()), 9, text("back"));
    assert!(matches!(log.insert(&directory, first, 0), InsertOutcome::Entries(_)));
    assert!(matches!(log.insert(&directory, back, 0), InsertOutcome::Refused(_)));
}

#[test]
fn out_of_order_buffer_is_bounded() {
    let directory = directory(&[1]);
    let mut log = empty_log(9);
    let entries = text_chain(1, EARLY_ENTRIES_MAX as u64 + 50);
    for entry in entries.iter().skip(1) {
        assert!(matches!(log.insert(&directory, entry.clone(), 0), InsertOutcome::Early));
    }
    let InsertOutcome::Entries(entered) = log.insert(&directory, entries[0].clone(), 0) else {
        panic!("the first entry must be accepted")
    };
    assert_eq!(entered.len(), EARLY_ENTRIES_MAX);
}

#[test]
fn own_entries_are_advertised_only_once_durable() {
    let (me, directory) = (keys(1).device_id(), directory(&[1]));
    let mut log = empty_log(1);
    log.append(&keys(1), &directory, 10, text("a"));
    log.append(&keys(1), &directory, 10, text("b"));
    let given = |log: &MessageLog, first| log.read_entry_page(me, first, u64::MAX).len();
    assert_eq!((log.have_of(me), log.have().count(), given(&log, 1)), (0, 0, 0));
    log.set_durable(1);
    assert_eq!((log.have_of(me), given(&log, 1), given(&log, 2)), (1, 1, 0));
}

#[test]
fn entries_are_read_back_from_disk() {
    let directory = directory(&[1, 2]);
    let (mut disk, entries) = (Memory::default(), text_chain(1, 700));
    let mut log = open_log(2, &disk);
    let offer = offer(3);
    for entry in &entries {
        log.insert(&directory, entry.clone(), 0);
    }
    let own = log.append(&keys(2), &directory, 9_000, Body::FileOffer(offer.clone()));
    let waiting: Vec<_> = log.in_order().map(|id| log.entry(id).unwrap()).collect();
    write_pending_batch(&mut log, &mut disk);
    for log in [log, open_log(2, &disk)] {
        assert_eq!(log.in_order().map(|id| log.entry(id).unwrap()).collect::<Vec<_>>(), waiting);
        assert_eq!(log.offers(&directory), [(own.id, &offer)]);
        assert_eq!((log.have_of(own.id.device), log.count(Kind::Text)), (1, 700));
        // Consecutive pages leave no gap.
        let (mut next, mut read) = (1, Vec::new());
        while next <= 650 {
            let page = log.read_entry_page(entries[0].id.device, next, 650);
            assert!(!page.is_empty());
            next += page.len() as u64;
            read.extend(page.iter().map(|entry| (**entry).clone()));
        }
        assert!(read == entries[..650]);
    }
}

#[test]
fn store_with_gap_restores_only_contiguous_prefix() {
    let mut disk = Memory::default();
    let mut log = open_log(1, &disk);
    for n in 0..6 {
        log.append(&keys(1), &directory(&[1]), n, text("x"));
    }
    let (_, mut records) = log.take_batch().unwrap();
    let hole = |record: &Record| record.key.ends_with(&4u64.to_be_bytes());
    records.retain(|record| !hole(record));
    disk.write(records.clone());
    assert_eq!(open_log(1, &disk).have_of(keys(1).device_id()), 3);
    // Without its first entry, the whole chain is discarded.
    records
        .iter_mut()
        .filter(|record| record.key.ends_with(&1u64.to_be_bytes()))
        .for_each(|record| record.value = None);
    disk.write(records);
    assert_eq!((open_log(1, &disk).have().count(), open_log(1, &disk).in_order().count()), (0, 0));
}

#[test]
fn retracted_body_is_deleted_from_disk_and_not_sent() {
    let directory = directory(&[1, 2]);
    let (mut disk, secret) = (Memory::default(), "a secret of some length");
    let mut log = open_log(2, &disk);
    let said = signed_entry(1, 1, None, 10, text(secret));
    let retract = signed_entry(1, 2, Some(said.hash()), 20, Body::Retract(said.id));
    let next = signed_entry(1, 3, Some(retract.hash()), 30, text("next"));
    log.insert(&directory, said.clone(), 0);
    write_pending_batch(&mut log, &mut disk);
    assert!(disk.contains_bytes(secret.as_bytes()));
    log.insert(&directory, retract.clone(), 0);
    write_pending_batch(&mut log, &mut disk);
    assert!(!disk.contains_bytes(secret.as_bytes()));
    log.insert(&directory, next.clone(), 0);
    assert_eq!(log.devices_missing_bodies().count(), 0);
    // A newcomer gets only the header, and the chain verifies. A late copy with the body changes nothing.
    let mut newcomer = empty_log(3);
    for entry in log.read_entry_page(said.id.device, 1, 3) {
        let entry = StoredEntry::from_wire(POOL, entry.to_wire()).unwrap();
        assert!(matches!(newcomer.insert(&directory, entry, 0), InsertOutcome::Entries(_)));
    }
    for log in [&mut log, &mut newcomer] {
        assert!(matches!(log.insert(&directory, said.clone(), 0), InsertOutcome::Known));
        let entry = log.entry(said.id).unwrap();
        assert_eq!((&entry.body, entry.kind, log.chain_length(said.id.device)), (&Body::Dropped, Kind::Text, 3));
        assert!(log.is_retracted(&directory, said.id) && log.devices_missing_bodies().count() == 0);
    }
    // A retraction that arrives first has no effect if it comes from another account.
    let mut late = empty_log(3);
    let by_other_device = signed_entry(2, 1, None, 5, Body::Retract(said.id));
    assert!(matches!(late.insert(&directory, by_other_device, 0), InsertOutcome::Entries(_)));
    late.insert(&directory, said.clone(), 0);
    assert!(!late.entry(said.id).unwrap().is_dropped(), "another account may not retract the entry");
}

#[test]
fn relay_cannot_censor_author_by_stripping_bodies() {
    let directory = directory(&[1, 2]);
    let (mut disk, entries) = (Memory::default(), text_chain(1, 3));
    let mut log = open_log(2, &disk);
    let device = entries[0].id.device;
    for entry in &entries {
        assert!(matches!(log.insert(&directory, entry.without_body(), 0), InsertOutcome::Entries(_)));
    }
    assert_eq!(
        (log.devices_missing_bodies().collect::<Vec<_>>(), log.missing_body_range(device, 1)),
        (vec![device], Some((2, 3)))
    );
    // After a restart, another device supplies the missing body.
    write_pending_batch(&mut log, &mut disk);
    let mut log = open_log(2, &disk);
    assert!(
        matches!(log.insert(&directory, entries[1].clone(), 0), InsertOutcome::Entries(entered) if entered.len() == 1)
    );
    assert_eq!(log.entry(entries[1].id).unwrap().body, entries[1].body);
    assert_eq!(log.missing_body_range(device, 1), Some((3, 3)));
    assert!(matches!(log.insert(&directory, entries[1].clone(), 0), InsertOutcome::Known));
    // A retraction without its body is refused.
    let act = signed_entry(2, 1, None, 5, Body::Retract(entry_id_of(2, 9)));
    assert!(matches!(log.insert(&directory, act.without_body(), 0), InsertOutcome::Refused(_)));
}

#[test]
fn checkpoint_removes_earlier_entries_locally_and_for_newcomers() {
    let directory = directory(&[1, 2, 3]);
    let mut entries = text_chain(1, 5);
    let device = entries[0].id.device;
    let header = Header {
        previous: Some(entries[4].hash()),
        time: HybridTime { ms: 9_000, counter: 0 },
        first_kept: 4,
        ..Header::default()
    };
    entries.push(StoredEntry::write(&keys(1), POOL, 6, header, text("from 4 on")));
    entries.push(signed_entry(1, 7, Some(entries[5].hash()), 9_001, text("on")));
    let mut disk = Memory::default();
    let mut log = open_log(2, &disk);
    log.quota.archive_bytes = 0;
    entries.iter().for_each(|entry| drop(log.insert(&directory, entry.clone(), 0)));
    let kept = [entry_id_of(1, 4), entry_id_of(1, 5), entry_id_of(1, 6), entry_id_of(1, 7)];
    write_pending_batch(&mut log, &mut disk);
    for log in [&log, &open_log(2, &disk)] {
        assert_eq!((ids(log).as_slice(), log.have_of(device)), (kept.as_slice(), 7));
        assert!(log.entry(entry_id_of(1, 3)).is_none());
    }
    assert!(!disk.contains_bytes(b"1.2") && disk.contains_bytes(b"1.3"));
    // Test a device with no entries, and one offline since the second entry. Neither skips entries without the author's
    // checkpoint.
    for known in [0, 2] {
        let mut disk = Memory::default();
        let mut newcomer = open_log(3, &disk);
        entries[..known].iter().for_each(|entry| drop(newcomer.insert(&directory, entry.clone(), 0)));
        let page = log.read_entry_page(device, known as u64 + 1, 7);
        assert!(matches!(newcomer.insert(&directory, (*page[1]).clone(), 0), InsertOutcome::Early));
        for entry in page {
            newcomer.insert_or_skip(&directory, StoredEntry::from_wire(POOL, entry.to_wire()).unwrap(), 0, true);
        }
        let shown = Vec::from_iter(entries[..known].iter().map(|it| it.id).chain(kept));
        assert_eq!((ids(&newcomer), newcomer.devices_missing_bodies().count()), (shown.clone(), 0));
        assert!(matches!(newcomer.insert(&directory, entries[0].clone(), 0), InsertOutcome::Known));
        write_pending_batch(&mut newcomer, &mut disk);
        let mut reopened = open_log(3, &disk);
        assert_eq!((ids(&reopened), reopened.stored_bytes(device)), (shown, newcomer.stored_bytes(device)));
        assert_eq!(reopened.read_entry_page(device, 1, 7), log.read_entry_page(device, 1, 7));

        // What precedes the gap still obeys retractions, and the limit of the archive.
        let retraction = signed_entry(1, 8, Some(entries[6].hash()), 9_002, Body::Retract(entry_id_of(1, 1)));
        reopened.insert(&directory, retraction, 0);
        assert_eq!([1, 2].map(|it| reopened.has_body(entry_id_of(1, it))), [false, known > 0]);
        reopened.quota.archive_bytes = 0;
        reopened.trim_archive(&directory, device);
        write_pending_batch(&mut reopened, &mut disk);
        assert_eq!(ids(&open_log(3, &disk))[..4], kept);
    }
}

#[test]
fn own_entries_behind_a_lost_one_return_with_it() {
    let (directory, mut disk) = (directory(&[1]), Memory::default());
    let mut log = open_log(1, &disk);
    let entries = ["a", "b", "c"].map(|it| log.append(&keys(1), &directory, 5_000, text(it)));
    log.disk.remove_entries(keys(1).device_id(), 2, 2);
    write_pending_batch(&mut log, &mut disk);
    let mut reopened = open_log(1, &disk);
    reopened.insert(&directory, (*entries[1]).clone(), 5_000);
    assert_eq!(ids(&reopened), ids(&log));
}

#[test]
fn unknown_entry_kinds_are_stored_and_forwarded_unchanged() {
    let directory = directory(&[1]);
    let entry = modify_and_re_sign(
        1,
        &text_chain(1, 1)[0],
        Bytes::from_static(b"a salt of 16 byt and something new"),
        |header| {
            header.kind = 77;
        },
    );
    // Add field 200, which this version does not know, to the header.
    let mut header = entry.header.to_vec();
    header.extend_from_slice(&[0xc2, 0x0c, 3, b'n', b'e', b'w']);
    let header = Bytes::from(header);
    let signature = Bytes::copy_from_slice(&keys(1).sign(SigningContext::LogEntry, &[&header]));
    let sent = wire::Entry { header, signature, ..entry };
    let entry = StoredEntry::from_wire(POOL, sent.clone()).unwrap();
    let id = entry.id;
    let (mut log, mut disk) = (empty_log(9), Memory::default());
    assert!(matches!(log.insert(&directory, entry, 0), InsertOutcome::Entries(_)));
    write_pending_batch(&mut log, &mut disk);
    let kept = open_log(9, &disk).entry(id).unwrap();
    assert_eq!((&kept.body, kept.to_wire()), (&Body::Later, sent));
}

fn offer(n: u64) -> FileOffer {
    FileOffer {
        manifest_root: crate::transfer::Root([1; 32]),
        manifest_bytes: 1,
        name: n.to_string(),
        size_bytes: 1,
        file_count: 1,
        preview: None,
    }
}
