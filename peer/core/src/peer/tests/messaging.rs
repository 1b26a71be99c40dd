//! Tests that messages have the same order on every device, despite link, cluster and process failures.

use super::world::{POOL, Source, World};
use crate::*;

pub(super) fn linked_world(seed: u64, owners: &[u8]) -> World {
    let mut world = World::new(seed, owners);
    for node in 0..owners.len() {
        world.start(node);
    }
    world.run_until(60_000_000, World::all_linked);
    world
}

/// Returns whether all running devices show the same `count` texts.
pub(super) fn all_show_same_texts(world: &World, count: usize) -> bool {
    let running = (0..world.nodes.len()).filter(|node| world.nodes[*node].peer.is_some());
    let texts: Vec<_> = running.map(|node| world.visible_texts(node)).collect();
    texts.iter().all(|shown| shown.len() == count && *shown == texts[0])
}

#[test]
fn two_devices_link_and_exchange_messages() {
    let mut world = linked_world(1, &[1, 2]);
    world.send_text(0, "hello");
    world.run_until(5_000_000, |world| all_show_same_texts(world, 1));
    world.send_text(1, "hello yourself");
    world.run_until(5_000_000, |world| all_show_same_texts(world, 2));
    assert_eq!(world.visible_texts(0), ["hello", "hello yourself"]);
    assert!(world.warnings(0).is_empty() && world.warnings(1).is_empty(), "{:?}", world.warnings(0));
}

#[test]
fn a_conversation_is_in_the_same_order_everywhere() {
    for seed in 0..8 {
        let mut world = linked_world(seed, &[1, 1, 2, 3]);
        for n in 0..40 {
            let node = world.random_below(4) as usize;
            world.send_text(node, &format!("{n}"));
            let pause = world.random_below(60_000);
            world.run_for(pause);
        }
        world.run_until(60_000_000, |world| all_show_same_texts(world, 40));
    }
}

#[test]
fn links_come_up_though_signals_get_lost() {
    for seed in 0..6 {
        let mut world = World::new(seed, &[1, 2, 3]);
        world.signal_loss = 0.3;
        (0..3).for_each(|node| world.start(node));
        world.run_until(600_000_000, World::all_linked);
    }
}

#[test]
fn messaging_continues_without_cluster() {
    let mut world = linked_world(3, &[1, 2, 3]);
    world.stop_cluster();
    world.run_for(60_000_000);
    world.send_text(2, "is anybody there?");
    world.run_until(5_000_000, |world| all_show_same_texts(world, 1));
    // The cluster's return closes no links.
    let downs = |world: &World| {
        world.nodes.iter().flat_map(|node| &node.events).filter(|event| matches!(event, Event::LinkDown(_))).count()
    };
    world.start_cluster();
    world.run_for(60_000_000);
    assert_eq!(downs(&world), 0);
    world.send_text(0, "yes");
    world.run_until(5_000_000, |world| all_show_same_texts(world, 2));
}

#[test]
fn offline_device_catches_up_from_third_device() {
    let mut world = linked_world(4, &[1, 2, 3]);
    world.kill(2);
    for n in 0..300 {
        world.send_text(0, &format!("while away {n}"));
        world.run_for(2_000);
    }
    world.run_until(60_000_000, |world| all_show_same_texts(world, 300));
    // The author leaves. The returning device gets the messages from the one that stayed.
    world.kill(0);
    world.start(2);
    world.run_until(60_000_000, |world| all_show_same_texts(world, 300));
}

#[test]
fn messages_are_relayed_around_broken_link() {
    let mut world = linked_world(5, &[1, 2, 3]);
    world.cut_links(0, 1);
    world.send_text(0, "the long way");
    world.run_until(30_000_000, |world| all_show_same_texts(world, 1));
    world.heal_network();
    world.run_until(120_000_000, World::all_linked);
}

#[test]
fn crash_loses_no_acknowledged_message_and_reuses_no_counter() {
    for seed in 0..20 {
        let mut world = linked_world(100 + seed, &[1, 2, 3]);
        let mut commands = Vec::new();
        for n in 0..60 {
            let node = world.random_below(3) as usize;
            if world.nodes[node].peer.is_some() {
                commands.push((node, n, world.submit_command(node, Command::Say(format!("{n}").into()))));
            }
            let pause = world.random_below(40_000);
            world.run_for(pause);
            match world.random_below(10) {
                0 if world.nodes[node].peer.is_some() => world.kill(node),
                1 | 2 => {
                    let down: Vec<_> = (0..3).filter(|node| world.nodes[*node].peer.is_none()).collect();
                    down.into_iter().for_each(|node| world.start(node));
                }
                _ => {}
            }
        }
        for node in 0..3 {
            if world.nodes[node].peer.is_none() {
                world.start(node);
            }
        }
        world.run_until(200_000_000, World::all_linked);
        world.run_until(120_000_000, |world| all_show_same_texts(world, world.visible_texts(0).len()));
        let texts = world.visible_texts(0);
        for (node, n, command) in commands {
            if let Some(Ok(Reply::Appended(_))) = world.nodes[node].replies.get(&command) {
                assert!(texts.contains(&n.to_string()), "seed {seed}: acknowledged message {n} was lost");
            }
        }
        for node in 0..3 {
            let forks = world.warnings(node).into_iter().filter(|warning| matches!(warning, Warning::Equivocation(_)));
            assert_eq!(forks.count(), 0, "seed {seed}");
        }
    }
}

#[test]
fn device_with_lost_store_recovers_own_chain_before_writing() {
    let mut world = linked_world(6, &[1, 2, 3]);
    for n in 0..5 {
        world.send_text(0, &format!("before {n}"));
    }
    world.run_until(10_000_000, |world| all_show_same_texts(world, 5));
    let (kept, lost) = (Source::new(&[("kept", vec![7; 100])]), Source::new(&[("lost", vec![8; 100])]));
    let lost_root = lost.manifest.root();
    let (kept, _) = (world.offer_files(0, kept), world.offer_files(0, lost));
    world.run_until(10_000_000, |world| (world.peer(1).offers().len() == 2) != (world.peer(2).offers().len() == 2));
    // Only one of the other devices has the end of device 0's chain.
    world.kill(0);
    world.nodes[0].disk = Default::default();
    world.nodes[0].sources.remove(&lost_root);
    world.start(0);
    world.send_text(0, "after");
    world.run_until(120_000_000, |world| all_show_same_texts(world, 6));
    assert_eq!(world.visible_texts(1).last().unwrap(), "after");
    let id = world.nodes[0].id;
    assert!(world.peer(1).log().entry(EntryId { device: id, counter: 8 }).is_some());
    // Recovered offers are served again, and stay open even if their source is gone.
    assert_eq!(world.peer(1).offers().len(), 2);
    let download = world.start_download(1, kept);
    world.run_until(10_000_000, |world| world.is_download_complete(1, download));
}

#[test]
fn clock_skew_preserves_causal_order() {
    for off_ms in [3_600_000, -3_600_000, 24 * 3_600_000, -24 * 3_600_000] {
        let mut world = World::new(7, &[1, 2, 3]);
        world.nodes[1].clock_off_ms = off_ms;
        (0..3).for_each(|node| world.start(node));
        world.run_until(60_000_000, World::all_linked);
        for n in 0..9 {
            world.send_text(n % 3, &format!("{n}"));
            world.run_until(10_000_000, |world| all_show_same_texts(world, n + 1));
        }
        // Each message was written after seeing the previous one, so it must sort after it.
        assert_eq!(world.visible_texts(0), (0..9).map(|n| n.to_string()).collect::<Vec<_>>());
        assert!(world.warnings(0).iter().any(|warning| matches!(warning, Warning::ClockSkew { .. })));
    }
}

#[test]
fn far_future_clock_does_not_pin_messages_to_end_of_history() {
    let mut world = World::new(26, &[1, 2, 3]);
    world.nodes[2].clock_off_ms = 73 * 365 * 24 * 3_600_000;
    (0..3).for_each(|node| world.start(node));
    world.run_until(60_000_000, World::all_linked);
    world.send_text(0, "lunch?");
    world.run_until(10_000_000, |world| all_show_same_texts(world, 1));
    (0..20).for_each(|_| world.send_text(2, "BUY"));
    world.run_until(10_000_000, |world| world.visible_texts(0).len() == 21 && world.visible_texts(1).len() == 21);
    world.send_text(0, "the meeting moved");
    world.run_until(10_000_000, |world| world.visible_texts(1).len() == 22);
    for node in [0, 1] {
        let texts = world.visible_texts(node);
        assert_eq!((texts[0].as_str(), texts[21].as_str()), ("lunch?", "the meeting moved"));
    }
}

#[test]
fn retraction_applies_to_copies_that_arrive_later() {
    let mut world = linked_world(8, &[1, 1, 2, 3]);
    world.kill(3);
    world.send_text(0, "oops");
    world.run_until(10_000_000, |world| all_show_same_texts(world, 1));
    let target = EntryId { device: world.nodes[0].id, counter: 1 };
    // Another account may not retract the message; another device of the same account may.
    let refused = world.submit_command(2, Command::Retract(target));
    assert_eq!(world.nodes[2].replies[&refused], Err(Refusal::NotYours));
    world.submit_command(1, Command::Retract(target));
    world.run_until(10_000_000, |world| all_show_same_texts(world, 0));
    world.start(3);
    world.run_until(60_000_000, |world| world.peer(3).log().entry(target).is_some());
    world.run_for(5_000_000);
    assert_eq!(world.visible_texts(3), [""; 0]);
}

#[test]
fn retracted_text_is_deleted_from_every_disk() {
    let secret = "nobody should have read this";
    let mut world = linked_world(19, &[1, 2, 3]);
    world.kill(2);
    world.send_text(0, secret);
    world.run_until(10_000_000, |world| all_show_same_texts(world, 1));
    world.run_for(1_000_000);
    assert!(world.nodes[1].disk.contains_bytes(secret.as_bytes()));
    let target = EntryId { device: world.nodes[0].id, counter: 1 };
    world.submit_command(0, Command::Retract(target));
    world.run_until(10_000_000, |world| all_show_same_texts(world, 0));
    world.start(2);
    world.run_until(60_000_000, |world| world.peer(2).log().entry(target).is_some());
    world.run_for(30_000_000);
    for node in 0..3 {
        assert!(!world.nodes[node].disk.contains_bytes(secret.as_bytes()), "device {node} has it");
        assert!(world.peer(node).log().entry(target).unwrap().is_dropped());
    }
    // A retraction cannot be retracted.
    let again = world.submit_command(0, Command::Retract(EntryId { counter: 2, ..target }));
    assert_eq!(world.nodes[0].replies[&again], Err(Refusal::NotFound("message")));
}

/// Known pitfall: a relay censors messages by stripping their bodies.
#[test]
fn body_stripped_by_relay_is_fetched_again() {
    let mut world = linked_world(20, &[1, 2, 3]);
    world.cut_links(0, 1);
    world.run_for(1_000_000);
    world.send_text(1, "listen");
    let said = EntryId { device: world.nodes[1].id, counter: 1 };
    world.run_until(10_000_000, |world| world.peer(2).log().entry(said).is_some());
    let entries = vec![world.peer(2).log().entry(said).unwrap().without_body().to_wire()];
    let connection = world.connection(0, world.nodes[2].id, Purpose::Control).unwrap();
    let message = crate::network::frame::Frame::Entries { entries, answers: None }.encode(world.nodes[2].id);
    world.deliver_input(0, Input::Frame(connection, ChannelId::Reliable, message));
    assert!(world.peer(0).log().entry(said).unwrap().is_dropped());
    world.run_until(10_000_000, |world| all_show_same_texts(world, 1));
}

#[test]
fn over_limit_entries_are_hidden_and_reported_once() {
    let mut world = linked_world(21, &[1, 2, 3]);
    let keys = DeviceKeys::from_secret(&world.nodes[1].keys);
    let mut previous = None;
    let entries = (1..=3).map(|counter| {
        let text = if counter == 3 { "short".into() } else { "long".repeat(5_000) };
        let time = entry::HybridTime { ms: 1_800_000_000_000 + counter, counter: 0 };
        let header = entry::Header { previous, time, ..Default::default() };
        let entry = StoredEntry::write(&keys, POOL, counter, header, Body::Text(text.into()));
        previous = Some(entry.hash());
        entry.to_wire()
    });
    let entries = entries.collect();
    let connection = world.connection(0, world.nodes[1].id, Purpose::Control).unwrap();
    let message = crate::network::frame::Frame::Entries { entries, answers: None }.encode(world.nodes[1].id);
    world.deliver_input(0, Input::Frame(connection, ChannelId::Reliable, message));
    assert_eq!(world.visible_texts(0), ["short"]);
    let reason = "its text is too long";
    assert_eq!(world.warnings(0), [&Warning::Unfit { device: world.nodes[1].id, reason }]);
    // Other devices still get the whole chain at the next sync.
    world.run_until(60_000_000, |world| world.peer(2).log().have_of(world.nodes[1].id) == 3);
}

/// A device whose store was rolled back recovers its missing entries before it writes any, even the automatic
/// withdrawal of a file offer.
#[test]
fn an_old_copy_of_a_store_is_brought_up_to_date_before_it_writes() {
    let mut world = linked_world(16, &[1, 2, 3]);
    let source = Source::new(&[("a", vec![7; 100])]);
    let offer = world.offer_files(0, source);
    let old = world.nodes[0].disk.copy_after_batches(usize::MAX);
    for n in 0..5 {
        world.send_text(0, &format!("later {n}"));
    }
    world.run_until(10_000_000, |world| all_show_same_texts(world, 5));
    world.kill(0);
    world.nodes[0].disk = old;
    world.nodes[0].sources.clear();
    world.start(0);
    world.run_until(60_000_000, |world| all_show_same_texts(world, 5));
    world.send_text(0, "and on");
    world.run_until(10_000_000, |world| all_show_same_texts(world, 6));
    assert_eq!(world.peer(1).log().entry(EntryId { counter: 7, ..offer }).unwrap().body, Body::Text("and on".into()));
    assert!(world.warnings(0).is_empty());
}

#[test]
fn gap_is_shown_until_filled_even_after_its_source_left() {
    let mut world = linked_world(17, &[1, 2, 3]);
    world.send_text(1, "first");
    world.run_until(10_000_000, |world| all_show_same_texts(world, 1));
    world.cut_links(0, 1);
    world.cut_links(0, 2);
    world.run_for(1_000_000);
    for n in 0..3 {
        world.send_text(1, &format!("missed {n}"));
    }
    world.run_until(10_000_000, |world| world.visible_texts(2).len() == 4);
    assert_eq!(world.peer(0).missing_entries(), 0, "no device has sent its chain heads yet");
    // The third device is linked just long enough to send its chain heads.
    world.heal_network();
    world.cut.insert((0, 1));
    world.run_until(60_000_000, |world| world.peer(0).missing_entries() == 3);
    world.kill(2);
    world.run_for(30_000_000);
    let author = world.nodes[1].id;
    assert_eq!((world.peer(0).missing_of(author), world.visible_texts(0).len()), (3, 1));
    world.send_text(0, "later");
    world.send_text(0, "later still");
    world.run_for(1_000_000);
    let gaps = |world: &World| {
        let peer = world.peer(0);
        peer.history(None, 100).iter().map(|entry| peer.has_gap_before(entry)).collect::<Vec<_>>()
    };
    assert_eq!(gaps(&world), [false, true, false]);
    world.heal_network();
    world.run_until(120_000_000, |world| world.visible_texts(0).len() == 6);
    assert_eq!((gaps(&world), world.peer(0).missing_entries()), (vec![false; 6], 0));
}

/// A device gets a "may have missed" flag exactly if it was present while we were offline. The flag stays until that
/// device has sent its chain heads.
#[test]
fn missed_messages_warning_lasts_until_the_other_device_sends_chain_heads() {
    let mut world = linked_world(19, &[1, 2, 3]);
    world.run_until(5_000_000, |world| (0..3).all(|node| world.peer(node).maybe_missed_from().is_empty()));
    // A cluster outage alone sets no "may have missed" flag, since the links stayed up.
    world.stop_cluster();
    world.run_for(1_000_000);
    world.start_cluster();
    assert!((0..3).all(|node| world.peer(node).maybe_missed_from().is_empty()));

    world.kill(0);
    world.run_for(5_000_000);
    world.send_text(2, "to nobody but the second");
    world.run_until(10_000_000, |world| world.visible_texts(1).len() == 1);
    // Wait until the message is on the second device's disk.
    world.run_for(1_000_000);
    world.kill(1);
    world.run_for(5_000_000);
    world.kill(2);
    // The first device returns alone. Both others may have written something.
    world.start(0);
    let (second, third) = (world.nodes[1].id, world.nodes[2].id);
    assert_eq!(world.peer(0).maybe_missed_from().len(), 2);
    assert_eq!(world.peer(0).missing_entries(), 0, "counters cannot reveal this gap");
    let told = |world: &World| {
        let news = world.nodes[0].events.iter();
        news.filter_map(|event| if let Event::MayHaveMissed(devices) = event { Some(devices.clone()) } else { None })
            .collect::<Vec<_>>()
    };
    world.run_for(9_000_000);
    assert_eq!(told(&world).len(), 0, "no warning during the grace period");
    world.run_for(2_000_000);
    assert_eq!(told(&world)[0].len(), 2);
    world.start(1);
    world.run_until(60_000_000, |world| world.visible_texts(0).len() == 1);
    assert_eq!(world.peer(0).maybe_missed_from().iter().collect::<Vec<_>>(), [&third]);
    assert_eq!(told(&world)[1], [third]);
    // Once the third device has sent its chain heads too, no "may have missed" flag remains.
    world.start(2);
    world.run_until(60_000_000, |world| world.peer(0).maybe_missed_from().is_empty());
    assert_eq!(told(&world)[2..], [vec![]]);
    assert!(world.peer(1).maybe_missed_from().iter().all(|device| *device != second));
}

/// A device that lies about the length of our chain and then stays silent delays our first message by one request.
/// Later messages are not delayed.
#[test]
fn false_claim_about_own_chain_delays_writing_only_once() {
    let mut world = linked_world(18, &[1, 2, 3, 4, 5]);
    let me = world.nodes[0].id;
    let liars: Vec<_> = (2..5).map(|node| world.nodes[node].id).collect();
    // The liars' links stay up, but they never reply.
    (2..5).for_each(|node| world.nodes[node].peer = None);
    let lie = |world: &mut World, liar: usize| {
        let connection = world.connection(0, liars[liar], Purpose::Control).unwrap();
        let have = crate::network::frame::Frame::Have(vec![(me, u64::MAX)]).encode(liars[liar]);
        world.deliver_input(0, Input::Frame(connection, ChannelId::Reliable, have));
    };
    lie(&mut world, 0);
    lie(&mut world, 1);
    world.send_text(0, "first");
    for _ in 0..5 {
        world.run_for(2_100_000);
        lie(&mut world, 0);
        lie(&mut world, 1);
    }
    assert!(all_show_same_texts(&world, 1));
    lie(&mut world, 2);
    world.send_text(0, "second");
    world.run_until(1_000_000, |world| all_show_same_texts(world, 2));
}

#[test]
fn leaving_sends_goodbye_and_closes_links() {
    let mut world = linked_world(11, &[1, 2]);
    let left = world.submit_command(1, Command::Leave);
    assert_eq!(world.nodes[1].replies[&left], Ok(Reply::Done));
    world.run_until(5_000_000, |world| world.peer(0).linked().count() == 0);
    let say = world.submit_command(1, Command::Say("x".into()));
    assert_eq!(world.nodes[1].replies[&say], Err(Refusal::Left));
}

/// Known pitfall: a man-in-the-middle attack through discovery or signalling (LocalSend CVE-2025-54792).
#[test]
fn detects_man_in_the_middle_by_certificate_fingerprint() {
    let mut world = World::new(12, &[1, 2]);
    world.nodes[1].intercepted = Some(99);
    world.start(0);
    world.start(1);
    world.run_for(120_000_000);
    assert_eq!(world.peer(0).linked().count(), 0);
    assert!(world.warnings(0).contains(&&Warning::FingerprintMismatch(world.nodes[1].id)));
}

#[test]
fn too_long_and_empty_messages_are_refused() {
    let mut world = linked_world(13, &[1, 2]);
    for text in [String::new(), "x".repeat(5_001)] {
        let command = world.submit_command(0, Command::Say(text.into()));
        assert!(matches!(world.nodes[0].replies[&command], Err(Refusal::TextLength { .. })));
    }
    world.send_text(0, &"🎉".repeat(5_000));
    world.run_until(10_000_000, |world| all_show_same_texts(world, 1));
}

#[test]
fn a_third_device_joins_late_and_gets_everything() {
    let mut world = World::new(14, &[1, 2, 3]);
    world.start(0);
    world.start(1);
    world.run_until(60_000_000, World::all_linked);
    for n in 0..50 {
        world.send_text(n % 2, &"long ".repeat(900));
    }
    world.run_until(30_000_000, |world| all_show_same_texts(world, 50));
    world.start(2);
    world.run_until(60_000_000, |world| all_show_same_texts(world, 50));
    assert_eq!(world.peer(2).missing_entries(), 0);
}

/// A member's flood of large messages must not fill the other devices' disks within seconds.
#[test]
fn flooding_member_is_rate_limited_without_delaying_others() {
    let mut world = linked_world(24, &[1, 2, 3]);
    let peer = world.nodes[0].peer.as_mut().unwrap();
    peer.replication.set_entry_rate(rockpool_base::Rate::per_second(100_000, 10_000));
    for _ in 0..60 {
        world.send_text(2, &"spam".repeat(1_250));
    }
    world.run_until(10_000_000, |world| world.visible_texts(1).len() == 60);
    world.run_for(1_000_000);
    assert!((20..25).contains(&world.visible_texts(0).len()), "{}", world.visible_texts(0).len());
    world.send_text(1, "now to something else");
    world.run_until(1_000_000, |world| world.visible_texts(0).iter().any(|text| text.starts_with("now")));
    assert!(world.visible_texts(0).len() < 30);
    // Eventually all devices have the same messages.
    world.run_until(40_000_000, |world| all_show_same_texts(world, 61));
}

/// A runaway client is stopped by its storage quota, and users are warned once.
#[test]
fn entries_over_storage_quota_are_refused_and_reported_once() {
    let mut world = linked_world(25, &[1, 2, 3]);
    for node in [0, 1] {
        let quota = &mut world.nodes[node].peer.as_mut().unwrap().log.quota;
        quota.device_bytes = 100_000;
    }
    for _ in 0..60 {
        world.send_text(2, &"spam".repeat(1_250));
    }
    world.run_for(60_000_000);
    world.send_text(1, "enough");
    world.run_for(60_000_000);
    let flooder = world.nodes[2].id;
    for node in [0, 1] {
        assert!(world.peer(node).log.quota_bytes_used(flooder) <= 100_000);
        assert_eq!(world.visible_texts(node).len(), 18);
        assert_eq!(world.warnings(node), [&Warning::Full(flooder)]);
    }
}

#[test]
fn a_device_that_slept_for_an_hour_has_caught_up_within_ten_seconds() {
    // Either end of a link may be the one that offers.
    for sleeper in 0..2 {
        let mut world = linked_world(8, &[1, 1]);
        world.run_for(5_000_000);
        // The sleeping device keeps its state, and is not told that its links are gone.
        let asleep = world.nodes[sleeper].peer.take();
        world.kill(sleeper);
        for minute in 0..60 {
            world.send_text(1 - sleeper, &format!("minute {minute}"));
            world.run_for(60_000_000);
        }
        world.nodes[sleeper].peer = asleep;
        world.nodes[sleeper].woken = None;
        world.deliver_input(sleeper, Input::Timeout);
        world.deliver_input(sleeper, Input::Detached);
        world.attach_to_cluster(sleeper);
        world.run_until(10_000_000, |world| all_show_same_texts(world, 60));
    }
}
