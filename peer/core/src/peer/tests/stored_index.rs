//! The log opens from its stored index exactly as from its entries.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::conversation::*;
use super::world::{Source, World};
use crate::log::MessageLog;
use crate::*;

#[derive(Debug)]
struct WatchedView {
    inner: Arc<dyn View>,
    damages_index: bool,
    reads: AtomicUsize,
}

impl View for WatchedView {
    fn scan(&self, table: Table, from: &[u8], take: &mut dyn FnMut(&[u8], &[u8]) -> bool) {
        self.inner.scan(table, from, &mut |key, value| {
            self.reads.fetch_add(usize::from(matches!(table, Table::Entries | Table::Bodies)), Ordering::Relaxed);
            take(key, &value[usize::from(self.damages_index && key.starts_with(b"index/"))..])
        });
    }
}

/// Returns the numbers of records that are read with the index and without.
fn open_both_ways(world: &World, node: usize) -> [usize; 2] {
    let [with, without] = [false, true].map(|damages_index| {
        let view = Arc::new(WatchedView { inner: world.nodes[node].disk.view(), damages_index, reads: 0.into() });
        let peer = world.peer(node);
        let mut log = MessageLog::open(peer.local.pool, peer.local.id, view.clone(), peer.directory(), world.wall_ms());
        log.restore_conversation(peer.directory(), Some(world.nodes[node].secrets().exchange));
        (log.describe_indexes(), view.reads.load(Ordering::Relaxed))
    });
    assert!(with.0 == without.0, "node {node}");
    [with.1, without.1]
}

#[test]
fn index_spares_most_reads_and_follows_retractions_and_later_keys() {
    let (mut world, mut said) = (start_pool(3), Vec::new());
    for round in 0..64 {
        let text = write_unchecked_entry(&mut world, ANN, Body::Text("hello".into()));
        run_command(&mut world, ANN, edit(text, "hello again")).unwrap();
        run_command(&mut world, BOB, react(text, "👍", false)).unwrap();
        said.extend([
            text,
            whisper_to_bob(&mut world, secret_text()),
            world.offer_files(ANN, Source::new(&[("a", vec![round])])),
        ]);
    }
    for id in said.iter().step_by(31) {
        run_command(&mut world, ANN, Command::Retract(*id)).unwrap();
    }
    // The phone indexes the whispers before anybody has handed their key over.
    [ANN, BOB].into_iter().for_each(|node| world.kill(node));
    start(&mut world, BOBS_PHONE);
    open_both_ways(&world, BOBS_PHONE);
    assert!(world.peer(BOBS_PHONE).log().kind(said[1]).is_some() && world.peer(BOBS_PHONE).message(said[1]).is_none());
    [ANN, BOB].into_iter().for_each(|node| start(&mut world, node));
    assert!(world.peer(BOBS_PHONE).message(said[1]).is_some());
    for node in [ANN, BOB, EVE, BOBS_PHONE] {
        let [with, without] = open_both_ways(&world, node);
        assert!(with < 40 && without > 600, "node {node} reads {with} records, or else {without}");
    }
    // An earlier release discards a branch, and knows nothing of pages.
    let keys = (100..999_u64).map(|counter| [&said[0].device.0[..], &counter.to_be_bytes()].concat());
    world.nodes[EVE].disk.write(keys.map(|key| Record { table: Table::Entries, key, value: None }).collect());
    open_both_ways(&world, EVE);
}
