//! Tests of file transfer: verification, several seeders, crashes and malicious seeders.

use super::world::{POOL, Source, World};
use crate::common::test_seeds::for_each_seed;
use crate::transfer::GROUP_BYTES;
use crate::*;

pub(super) fn content(size: usize, seed: u8) -> Vec<u8> {
    let mut bytes = vec![0; size];
    blake3::Hasher::new().update(&[seed]).finalize_xof().fill(&mut bytes);
    bytes
}

pub(super) fn linked_world(seed: u64, owners: &[u8]) -> World {
    let mut world = World::new(seed, owners);
    (0..owners.len()).for_each(|node| world.start(node));
    world.run_until(60_000_000, World::all_linked);
    world
}

pub(super) fn has_offer(world: &World, node: usize, offer: EntryId) -> bool {
    world.peer(node).log().entry(offer).is_some()
}

fn assert_download_matches(world: &World, node: usize, download: DownloadId, source: &Source) {
    let landing = &world.nodes[node].downloads[&download];
    for (index, content) in source.contents.iter().enumerate() {
        assert!(landing.parts[&(index as u32)] == *content, "file {index} differs");
        assert!(landing.finished.contains(&(index as u32)));
    }
}

/// Offers `source` on device 0, downloads it on device 1, and compares the bytes.
fn transfer_and_verify(world: &mut World, source: Source) {
    let offer = world.offer_files(0, source.clone());
    world.run_until(10_000_000, |world| has_offer(world, 1, offer));
    let download = world.start_download(1, offer);
    world.run_until(300_000_000, |world| world.is_download_complete(1, download));
    assert_download_matches(world, 1, download, &source);
    assert!(world.warnings(1).is_empty(), "{:?}", world.warnings(1));
}

/// Guards against known pitfalls at size boundaries: chunk numbering, empty files and short last chunks.
#[test]
fn transfers_files_of_boundary_sizes() {
    let sizes = include_str!("../../../tests/data/awkward-sizes.txt").lines().map(|size| size.parse().unwrap());
    let files: Vec<(String, Vec<u8>)> =
        sizes.enumerate().map(|(n, size)| (format!("size {size}"), content(size, n as u8))).collect();
    let files: Vec<(&str, Vec<u8>)> = files.iter().map(|(name, bytes)| (name.as_str(), bytes.clone())).collect();
    transfer_and_verify(&mut linked_world(1, &[1, 2]), Source::new(&files));
    for (name, bytes) in files {
        transfer_and_verify(&mut linked_world(2, &[1, 2]), Source::new(&[(name, bytes)]));
    }
}

#[test]
fn zero_ranges_are_sent_without_data() {
    let group = GROUP_BYTES;
    let mut sparse = vec![0; 300 * group + 5];
    sparse[70 * group..75 * group].copy_from_slice(&content(5 * group, 1));
    sparse[200 * group + 9] = 1;
    let mut ends = content(10 * group, 2);
    ends[..7 * group].fill(0);
    let files = [("sparse", sparse), ("nothing", vec![0; 129 * group + 1]), ("ends", ends), ("small", vec![0; 100])];
    transfer_and_verify(&mut linked_world(6, &[1, 2]), Source::new(&files));

    let frames = |source: &Source, range| source.read(&read_request_for(source, range)).unwrap();
    let source = Source::new(&[("f", files[0].1.clone())]);
    let first = frames(&source, crate::transfer::GroupRange { first: 0, count: 64 });
    assert_eq!(first.len(), 2, "a proof and one frame of zeros");
    assert!(first.iter().map(|frame| frame.len()).sum::<usize>() < 4_000);
}

fn read_request_for(source: &Source, range: crate::transfer::GroupRange) -> ReadRange {
    let (size_bytes, root) = source.manifest.file(0).unwrap();
    let piece = ReadPiece { file: 0, size_bytes, root, range };
    ReadRange { manifest_root: source.manifest.root(), request: 1, pieces: vec![piece] }
}

#[test]
fn many_small_files_arrive_in_few_requests() {
    let names: Vec<String> = (0..3_000).map(|n| format!("dir {}/file {n}", n % 37)).collect();
    let files: Vec<(&str, Vec<u8>)> =
        names.iter().enumerate().map(|(n, name)| (name.as_str(), content(n % 700, n as u8))).collect();
    let mut world = linked_world(3, &[1, 2]);
    let before = world.now_us;
    transfer_and_verify(&mut world, Source::new(&files));
    assert!(world.now_us - before < 10_000_000, "{} us", world.now_us - before);
}

#[test]
fn several_seeders_share_the_work() {
    let source = Source::new(&[("big", content(24 << 20, 1))]);
    let mut world = linked_world(4, &[1, 2, 3]);
    let offer = world.offer_files(0, source.clone());
    world.run_until(10_000_000, |world| has_offer(world, 1, offer) && has_offer(world, 2, offer));
    let first = world.start_download(1, offer);
    world.run_until(100_000_000, |world| world.is_download_complete(1, first));
    let before = (world.nodes[0].sent_bytes, world.nodes[1].sent_bytes);
    // Wait until both bulk channels have completed their handshake.
    world.run_for(2_000_000);
    let second = world.start_download(2, offer);
    world.run_until(100_000_000, |world| world.is_download_complete(2, second));
    assert_download_matches(&world, 2, second, &source);
    let (by_origin, by_other) = (world.nodes[0].sent_bytes - before.0, world.nodes[1].sent_bytes - before.1);
    assert!(by_origin > 4 << 20 && by_other > 4 << 20, "{by_origin} and {by_other}");
}

/// Known pitfall: a corrupted copy is accepted and then seeded further.
#[test]
fn seeder_of_wrong_bytes_is_banned_and_download_finishes_from_another() {
    for small in [false, true] {
        let size = if small { 500 } else { 9 << 20 };
        let source = Source::new(&[("a", content(size, 1)), ("b", content(size, 2))]);
        let mut world = linked_world(5, &[1, 2, 3]);
        let offer = world.offer_files(0, source.clone());
        world.run_until(10_000_000, |world| has_offer(world, 1, offer) && has_offer(world, 2, offer));
        let honest = world.start_download(1, offer);
        world.run_until(100_000_000, |world| world.is_download_complete(1, honest));
        // From now on the original seeder sends wrong bytes.
        world.nodes[0].sources.values_mut().for_each(|source| source.lies = true);
        let download = world.start_download(2, offer);
        world.run_until(200_000_000, |world| world.is_download_complete(2, download));
        assert_download_matches(&world, 2, download, &source);
        let origin = world.nodes[0].id;
        let blamed: Vec<_> = world
            .warnings(2)
            .into_iter()
            .filter_map(|warning| match warning {
                Warning::WrongBytes { device, .. } => Some(*device),
                _ => None,
            })
            .collect();
        assert!(blamed.iter().all(|device| *device == origin), "only the liar is blamed");
        if !small {
            assert_eq!(blamed.len(), 1);
        }
    }
}

#[test]
fn a_download_waits_while_the_only_seeder_lies() {
    let mut world = linked_world(6, &[1, 2]);
    let mut source = Source::new(&[("a", content(100_000, 1))]);
    source.lies = true;
    let offer = world.offer_files(0, source);
    world.run_until(10_000_000, |world| has_offer(world, 1, offer));
    let download = world.start_download(1, offer);
    let blamed = |warning: &&Warning| matches!(warning, Warning::WrongBytes { .. });
    world.run_until(60_000_000, |world| world.warnings(1).iter().any(blamed));
    world.run_for(60_000_000);
    assert!(matches!(world.nodes[1].events[..], [.., Event::DownloadWaiting(_), Event::Reported { .. }]));
    assert!(!world.is_download_complete(1, download));
    assert!(world.nodes[1].downloads[&download].finished.is_empty());
}

#[test]
fn losing_a_seeder_moves_its_work_to_another() {
    let source = Source::new(&[("big", content(40 << 20, 1))]);
    let mut world = linked_world(7, &[1, 2, 3]);
    let offer = world.offer_files(0, source.clone());
    world.run_until(10_000_000, |world| has_offer(world, 1, offer) && has_offer(world, 2, offer));
    let first = world.start_download(1, offer);
    world.run_until(100_000_000, |world| world.is_download_complete(1, first));
    let download = world.start_download(2, offer);
    world.run_until(100_000_000, |world| {
        world.nodes[2].downloads.get(&download).is_some_and(|landing| landing.stored_bytes > 8 << 20)
    });
    world.kill(0);
    world.run_until(100_000_000, |world| world.is_download_complete(2, download));
    assert_download_matches(&world, 2, download, &source);
}

#[test]
fn a_download_resumes_after_a_crash_of_either_side() {
    for victim in [0, 1] {
        let source = Source::new(&[("big", content(150 << 20, 1)), ("small", content(10, 2)), ("empty", Vec::new())]);
        let mut world = linked_world(8, &[1, 2]);
        let offer = world.offer_files(0, source.clone());
        world.run_until(10_000_000, |world| has_offer(world, 1, offer));
        let download = world.start_download(1, offer);
        world.run_until(100_000_000, |world| {
            world.nodes[1].downloads.get(&download).is_some_and(|landing| landing.stored_bytes > 100 << 20)
        });
        world.kill(victim);
        world.run_for(1_000_000);
        world.start(victim);
        let download = match victim {
            0 => download,
            _ => world.start_download(1, offer),
        };
        world.run_until(300_000_000, |world| world.is_download_complete(1, download));
        assert_download_matches(&world, 1, download, &source);
        let stored = world.nodes[1].downloads[&download].stored_bytes;
        let size = 150 << 20;
        match victim {
            0 => assert!(stored <= size + 20, "no data may be downloaded twice: {stored}"),
            _ => assert!(stored < size - (60 << 20), "ranges in the journal must not be downloaded again: {stored}"),
        }
    }
}

#[test]
fn download_pauses_and_resumes() {
    let source = Source::new(&[("big", content(30 << 20, 1))]);
    let mut world = linked_world(9, &[1, 2]);
    let offer = world.offer_files(0, source.clone());
    world.run_until(10_000_000, |world| has_offer(world, 1, offer));
    let download = world.start_download(1, offer);
    world.run_until(100_000_000, |world| {
        world.nodes[1].downloads.get(&download).is_some_and(|landing| landing.stored_bytes > 4 << 20)
    });
    world.submit_command(1, Command::Pause(download));
    world.run_for(5_000_000);
    let stored = world.nodes[1].downloads[&download].stored_bytes;
    world.run_for(30_000_000);
    assert_eq!(world.nodes[1].downloads[&download].stored_bytes, stored);
    world.submit_command(1, Command::Resume(download));
    world.run_until(100_000_000, |world| world.is_download_complete(1, download));
    assert_download_matches(&world, 1, download, &source);
}

#[test]
fn cancel_discards_partial_files_but_full_disk_keeps_them() {
    let source = Source::new(&[("big", content(10 << 20, 1))]);
    let mut world = linked_world(10, &[1, 2]);
    let offer = world.offer_files(0, source.clone());
    world.run_until(10_000_000, |world| has_offer(world, 1, offer));
    let cancelled = world.start_download(1, offer);
    world.run_until(100_000_000, |world| world.nodes[1].downloads.contains_key(&cancelled));
    world.submit_command(1, Command::Cancel(cancelled));
    assert!(!world.nodes[1].downloads.contains_key(&cancelled));
    world.run_for(5_000_000);

    world.nodes[1].disk_full_after = Some(5 << 20);
    let full = world.start_download(1, offer);
    world.run_until(100_000_000, |world| {
        let failed = |event: &Event| matches!(event, Event::DownloadFailed { reason: DownloadFailure::Disk(_), .. });
        world.nodes[1].events.iter().any(failed)
    });
    assert!(!world.is_download_complete(1, full));
    // Once there is free space, the download resumes where it stopped.
    world.nodes[1].disk_full_after = None;
    world.run_for(5_000_000);
    let again = world.start_download(1, offer);
    world.run_until(100_000_000, |world| world.is_download_complete(1, again));
    assert_download_matches(&world, 1, again, &source);
    assert!(world.nodes[1].downloads[&again].stored_bytes < 8 << 20);
}

/// Known pitfall: the source changes while it is sent (iroh#844, syncthing#1780, croc#221).
#[test]
fn a_source_that_changes_is_noticed_withdrawn_and_never_sent() {
    let source = Source::new(&[("big", content(30 << 20, 1))]);
    let mut world = linked_world(11, &[1, 2]);
    let offer = world.offer_files(0, source.clone());
    world.run_until(10_000_000, |world| has_offer(world, 1, offer));
    world.start_download(1, offer);
    world.run_until(100_000_000, |world| {
        world.nodes[1].downloads.values().any(|landing| landing.stored_bytes > 4 << 20)
    });
    let changed = &mut world.nodes[0].sources.get_mut(&source.manifest.root()).unwrap().contents[0];
    changed.iter_mut().for_each(|byte| *byte ^= 0xff);
    world.run_until(100_000_000, |world| world.peer(1).offers().is_empty());
    world.run_for(1_000_000);
    assert!(world.warnings(0).contains(&&Warning::OwnSourceChanged { offer }));
    let warned = |warning: &&Warning| matches!(warning, Warning::SourceChanged { .. });
    assert!(world.warnings(1).iter().any(warned), "{:?}", world.warnings(1));
    assert!(!world.warnings(1).iter().any(|warning| matches!(warning, Warning::WrongBytes { .. })));
}

#[test]
fn a_withdrawn_offer_is_refused_and_ends_downloads() {
    let source = Source::new(&[("big", content(60 << 20, 1))]);
    let mut world = linked_world(12, &[1, 2]);
    let offer = world.offer_files(0, source);
    world.run_until(10_000_000, |world| has_offer(world, 1, offer));
    let stranger = world.submit_command(1, Command::Withdraw(offer));
    assert_eq!(world.nodes[1].replies[&stranger], Err(Refusal::NotYours));
    world.start_download(1, offer);
    world.run_for(200_000);
    world.submit_command(0, Command::Withdraw(offer));
    world.run_until(60_000_000, |world| {
        let failed = |event: &Event| matches!(event, Event::DownloadFailed { reason: DownloadFailure::Withdrawn, .. });
        world.nodes[1].events.iter().any(failed)
    });
    assert!(world.peer(1).offers().is_empty());
    let late = world.submit_command(1, Command::Get { offer, journal: None });
    assert_eq!(world.nodes[1].replies[&late], Err(Refusal::Withdrawn));
}

#[test]
fn offers_survive_a_restart_even_without_a_source() {
    let (kept, lost) = (Source::new(&[("kept", content(100, 1))]), Source::new(&[("lost", content(100, 2))]));
    let lost_root = lost.manifest.root();
    let mut world = linked_world(13, &[1, 2]);
    let (kept, lost) = (world.offer_files(0, kept), world.offer_files(0, lost));
    world.run_until(10_000_000, |world| has_offer(world, 1, lost));
    world.kill(0);
    world.nodes[0].sources.remove(&lost_root);
    world.start(0);
    world.run_for(60_000_000);
    assert!(has_offer(&world, 1, lost) && !world.peer(0).serves_offer(lost));
    let download = world.start_download(1, kept);
    world.run_until(60_000_000, |world| world.is_download_complete(1, download));
}

#[test]
fn transfers_go_on_without_the_cluster() {
    let mut world = linked_world(14, &[1, 2]);
    world.stop_cluster();
    transfer_and_verify(&mut world, Source::new(&[("big", content(12 << 20, 1))]));
}

/// Users decide by the size in the offer, so the manifest must match it.
#[test]
fn offer_with_wrong_size_is_refused_before_anything_is_written() {
    let source = Source::new(&[("huge", content(100_000, 1))]);
    let mut world = World::new(15, &[1, 2]);
    let keys = DeviceKeys::from_secret(&world.nodes[0].keys);
    let (manifest_root, manifest_bytes) = (source.manifest.root(), source.manifest.encoded().len() as u64);
    let offer =
        FileOffer { manifest_root, manifest_bytes, name: "tiny".into(), size_bytes: 10, file_count: 1, preview: None };
    let time = entry::HybridTime { ms: 1_800_000_000_000, counter: 0 };
    let header = entry::Header { time, ..Default::default() };
    let entry = StoredEntry::write(&keys, POOL, 1, header, Body::FileOffer(offer));
    let id = entry.id;
    world.replace_store_with_entry(0, entry);
    world.nodes[0].offers.push((id, manifest_root));
    world.nodes[0].sources.insert(manifest_root, source);
    (0..2).for_each(|node| world.start(node));
    world.run_until(60_000_000, |world| has_offer(world, 1, id));
    world.start_download(1, id);
    world.run_until(60_000_000, |world| {
        let refused = |event: &Event| {
            let Event::DownloadFailed { reason: DownloadFailure::BadManifest(error), .. } = event else { return false };
            *error == ManifestError::NotAsOffered { files: 1, bytes: 100_000 }
        };
        world.nodes[1].events.iter().any(refused)
    });
    assert!(world.nodes[1].downloads.is_empty());
}

/// A link's two connections are independent. So when `Bulk` is ready at only one end, a request that this end sends
/// over `Control` can arrive before `Bulk` is ready at the other.
#[test]
fn request_sent_before_bulk_channel_is_ready_is_served_afterwards() {
    for_each_seed("request_sent_before_bulk_channel_is_ready_is_served_afterwards", 0..10, |seed| {
        let mut world = World::new(seed, &[1, 2]);
        (world.delay_us, world.bulk_delay_us) = (2_000, Some(800_000));
        (0..2).for_each(|node| world.start(node));
        let sources: Vec<Source> = (0..3).map(|n| Source::new(&[("big", content(6 << 20, n))])).collect();
        world.run_until(60_000_000, World::all_linked);
        let offers: Vec<EntryId> = sources.iter().map(|source| world.offer_files(0, source.clone())).collect();
        world.run_until(10_000_000, |world| offers.iter().all(|offer| has_offer(world, 1, *offer)));
        let downloads: Vec<DownloadId> = offers.iter().map(|offer| world.start_download(1, *offer)).collect();
        let before = world.now_us;
        world.run_until(100_000_000, |world| downloads.iter().all(|download| world.is_download_complete(1, *download)));
        for (download, source) in downloads.iter().zip(&sources) {
            assert_download_matches(&world, 1, *download, source);
        }
        assert!(world.now_us - before < 12_000_000, "nothing waits for a deadline: {} us", world.now_us - before);
    });
}

#[test]
fn withdrawn_offer_finishes_from_another_seeder_despite_link_failure() {
    let source = Source::new(&[("big", content(40 << 20, 1))]);
    let mut world = linked_world(16, &[1, 2, 3]);
    let offer = world.offer_files(0, source.clone());
    world.run_until(10_000_000, |world| has_offer(world, 1, offer) && has_offer(world, 2, offer));
    let first = world.start_download(1, offer);
    world.run_until(100_000_000, |world| world.is_download_complete(1, first));
    let download = world.start_download(2, offer);
    world.run_until(100_000_000, |world| {
        world.nodes[2].downloads.get(&download).is_some_and(|landing| landing.stored_bytes > 4 << 20)
    });
    world.submit_command(0, Command::Withdraw(offer));
    world.cut_links(1, 2);
    world.run_for(3_000_000);
    assert!(!world.is_download_complete(2, download));
    world.heal_network();
    world.run_until(100_000_000, |world| world.is_download_complete(2, download));
    assert_download_matches(&world, 2, download, &source);
    // A new download of the withdrawn offer is refused rather than left waiting.
    world.kill(2);
    world.nodes[2].parts.clear();
    world.start(2);
    world.run_until(60_000_000, World::all_linked);
    let late = world.submit_command(2, Command::Get { offer, journal: None });
    assert_eq!(world.nodes[2].replies[&late], Err(Refusal::Withdrawn));
}

#[test]
fn download_of_an_offer_that_has_just_ended_uses_an_open_one_of_the_same_content() {
    let mut world = linked_world(3, &[1, 2]);
    let source = Source::new(&[("form", content(100, 1))]);
    let [_, second] = [0, 0].map(|node| world.offer_files(node, source.clone()));
    world.submit_command(0, Command::Withdraw(second));
    world.run_for(5_000_000);
    let download = world.start_download(1, second);
    world.run_until(10_000_000, |world| world.is_download_complete(1, download));
    assert_download_matches(&world, 1, download, &source);
}
