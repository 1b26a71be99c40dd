//! Tests that a long history is fetched from whichever devices have it.

use super::world::World;
use crate::*;

/// `make history` runs this with 100,000 messages.
#[test]
#[allow(clippy::disallowed_methods)] // The variable configures the test, not the state machine.
fn a_late_device_gets_a_long_history_although_one_source_leaves() {
    let count: u64 = std::env::var("ROCKPOOL_HISTORY").map_or(4_000, |count| count.parse().expect("a number"));
    let mut world = World::new(11, &[1, 2, 3]);
    let (author, limit_us) = (world.nodes[0].id, 3_600_000_000);
    let has = move |node, count| move |world: &World| world.peer(node).log().chain_length(author) >= count;
    world.start(0);
    let said: Vec<String> = (0..count).map(|number| format!("message {number}")).collect();
    for some in said.chunks(100) {
        some.iter().for_each(|text| world.send_text(0, text));
        world.run_for(100_000);
    }
    world.start(1);
    world.run_until(limit_us, has(1, count));

    let (began_us, before) = (world.now_us, [0, 1].map(|node| world.nodes[node].sent_bytes));
    // Keep the links to the two sources slow until both are up. Otherwise the first link alone would deliver all of a
    // short history.
    let delay_us = std::mem::replace(&mut world.delay_us, 1_000_000);
    world.start(2);
    // What was written before is not held up by the limit on floods.
    world.nodes[2].peer.as_mut().unwrap().replication.set_entry_rate(rockpool_base::Rate::per_second(1_000, 1));
    world.run_until(limit_us, World::all_linked);
    world.run_for(1_000_000);
    world.delay_us = delay_us;
    world.run_until(limit_us, has(2, count / 2));
    let sent = [0, 1].map(|node| world.nodes[node].sent_bytes - before[node]);
    assert!(sent.iter().all(|bytes| 10 * bytes > sent[0] + sent[1]), "both sources must have sent a share: {sent:?}");
    assert!(!has(2, count)(&world));
    let newest = |world: &mut World| {
        let read = |peer: &Peer| Some(peer.message(peer.log().before(None).next()?)?.text.text);
        world.nodes[2].peer.as_mut().unwrap().read_recent(read).flatten()
    };
    assert_eq!(newest(&mut world).as_ref(), said.last());
    world.kill(0);
    world.run_until(limit_us, has(2, count));
    assert_eq!(newest(&mut world), None);
    println!("{count} messages in {} simulated seconds", (world.now_us - began_us) / 1_000_000);

    assert!(world.visible_texts(2) == said, "all are there, in order");
    let told = world.nodes[2].events.iter().filter_map(|event| match event {
        Event::Entry(entry) => Some(entry.id.counter),
        _ => None,
    });
    assert!(told.eq(1..=count), "each message must be reported once");
    assert_eq!((world.peer(2).missing_entries(), world.warnings(2)), (0, Vec::new()));

    // A store without an index gets one although nobody writes.
    let pages = |world: &World| {
        let mut pages = Vec::new();
        world.nodes[2].disk.view().scan(Table::Kept, &[], &mut |key, _| {
            pages.extend(key.starts_with(b"index/").then(|| Record {
                table: Table::Kept,
                key: key.into(),
                value: None,
            }));
            true
        });
        pages
    };
    [1, 2].into_iter().for_each(|node| world.kill(node));
    let all = pages(&world);
    world.nodes[2].disk.write(all.clone());
    world.start(2);
    world.run_for(10_000_000);
    assert!(all.len() as u64 > count / 40 && pages(&world).len() + 32 >= all.len());
}

#[test]
fn a_newcomer_skips_the_archive_only_if_no_linked_device_has_it() {
    for is_archive_online in [true, false] {
        let mut world = World::new(12, &[1, 2, 3]);
        for (node, archive_bytes) in [(0, 0), (1, 1 << 20)] {
            world.start(node);
            world.nodes[node].peer.as_mut().unwrap().log.quota =
                log::LogQuota { device_bytes: 40_000, account_bytes: 80_000, archive_bytes };
        }
        world.run_until(60_000_000, World::all_linked);
        for _ in 0..200 {
            world.send_text(0, "hello");
            world.run_for(100_000);
        }
        let kept = [0, 1].map(|node| world.visible_texts(node).len());
        assert!(kept[0] < 100 && kept[1] == 200, "{kept:?}");
        assert_eq!(
            [0, 1].map(|node| world.nodes[node].peer.as_mut().unwrap().poll_shortened_chain().is_some()),
            [true, false]
        );
        world.kill(1);
        world.start(2);
        world.run_for(3_000_000);
        if is_archive_online {
            world.start(1);
        }
        world.run_for(60_000_000);
        assert_eq!(world.visible_texts(2).len(), kept[usize::from(is_archive_online)]);
    }
}
