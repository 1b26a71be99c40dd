//! Tests of shared drawing, late joiners, and what compaction leaves on disk.

use std::ops::Range;
use std::time::Duration;

use super::world::World;
use crate::*;

const MINUTE_US: u64 = 60_000_000;

/// Creates a pool of three that node 0 owns, with the last node not yet started.
fn two_of_three_started() -> World {
    let mut world = World::new(48, &[1, 2, 3]);
    world.owner = Some(0);
    (0..2).for_each(|node| world.start(node));
    world.run_until(MINUTE_US, World::all_linked);
    world
}

pub(super) fn draw_strokes(world: &mut World, node: usize, colours: Range<u32>) {
    for colour in colours {
        world.submit_command(node, Command::Board(BoardCommand::Draw(Stroke::new(colour, 8, vec![1, 2, 3]).unwrap())));
    }
    world.run_for(MINUTE_US / 3);
}

fn run_command(world: &mut World, node: usize, command: BoardCommand) -> Result<Reply, Refusal> {
    let id = world.submit_command(node, Command::Board(command));
    world.run_for(MINUTE_US / 3);
    world.nodes[node].replies[&id].clone()
}

/// Returns the colours of the visible strokes, from bottom to top.
pub(super) fn visible_colours(world: &World, node: usize) -> Vec<u32> {
    let board = world.peer(node).board();
    let mut ids: Vec<_> = board.devices().flat_map(|device| board.shown(EntryRange::whole(device))).collect();
    ids.sort_by_key(|id| world.peer(node).log().place(*id));
    board.read(ids.into_iter()).map(|(_, stroke)| stroke.unwrap().colour()).collect()
}

/// Returns the number of strokes in each stored body that holds any.
fn stored_stroke_counts(world: &World, node: usize) -> Vec<usize> {
    let log = world.peer(node).log();
    let held = |id| match &log.entry(id)?.body {
        Body::Stroke(_) => Some(1),
        Body::Snapshot(snapshot) => Some(snapshot.0.len()),
        _ => None,
    };
    let (held, mut records): (Vec<_>, _) = (log.in_order().filter_map(held).collect(), 0);
    world.nodes[node].disk.view().scan(Table::Bodies, &[], &mut |_, _| {
        records += 1;
        true
    });
    assert!(records <= held.len() + log.count(Kind::Erasure));
    held
}

#[test]
fn late_joiner_gets_same_board_and_snapshots_free_old_bodies() {
    let mut world = two_of_three_started();
    draw_strokes(&mut world, 1, 0..100);
    draw_strokes(&mut world, 0, 100..102);
    assert_eq!(stored_stroke_counts(&world, 0), [100, 1, 1]);
    let [owners, members] = [0, 1].map(|node| EntryId { device: world.nodes[node].id, counter: 1 });
    assert_eq!(run_command(&mut world, 1, BoardCommand::Erase([owners].into())), Err(Refusal::NotYourStroke));
    assert_eq!(run_command(&mut world, 1, BoardCommand::Clear { everybody: true }), Err(Refusal::NotYourStroke));
    // Erase more spans than fit in one entry.
    let even = (1..100).step_by(2).map(|counter| EntryId { counter, ..members });
    run_command(&mut world, 0, BoardCommand::Erase(even.collect())).unwrap();

    world.kill(1);
    world.start(2);
    world.run_for(MINUTE_US);
    for node in [0, 2] {
        assert_eq!(visible_colours(&world, node), Vec::from_iter((1..100).step_by(2).chain(100..102)));
        assert_eq!(
            (stored_stroke_counts(&world, node), world.peer(node).log().devices_missing_bodies().count()),
            (vec![1, 1, 50], 0)
        );
        assert!(
            !world.nodes[node].events.iter().any(|event| matches!(event, Event::Entry(_))),
            "board entries must not cause chat events"
        );
    }

    // Cleared strokes are hidden at once, and freed when their author returns. The author's new strokes stay.
    run_command(&mut world, 0, BoardCommand::Clear { everybody: true }).unwrap();
    assert_eq!((visible_colours(&world, 2), stored_stroke_counts(&world, 2)), (vec![], vec![50]));
    world.start(1);
    draw_strokes(&mut world, 1, 7..8);
    world.run_for(MINUTE_US);
    (0..3).for_each(|node| {
        assert_eq!((visible_colours(&world, node), stored_stroke_counts(&world, node)), (vec![7], vec![1]))
    });
}

#[test]
fn board_snapshot_respects_history_visibility_and_retention() {
    let mut world = two_of_three_started();
    draw_strokes(&mut world, 0, 0..40);
    world.newcomer = Some((2, world.wall_ms()));
    let newcomer = world.members().pop().unwrap();
    (0..2).for_each(|node| world.deliver_input(node, Input::MemberChanged(newcomer.clone())));
    world.start(2);
    draw_strokes(&mut world, 0, 40..80);
    world.run_for(5 * MINUTE_US);
    draw_strokes(&mut world, 0, 80..120);
    assert_eq!(visible_colours(&world, 1), Vec::from_iter(0..120));
    assert_eq!((visible_colours(&world, 2), stored_stroke_counts(&world, 2)), (Vec::from_iter(40..120), vec![80]));

    world.submit_command(1, Command::Keep(Some(Duration::from_secs(120))));
    assert_eq!(visible_colours(&world, 1), Vec::from_iter(80..120));
    world.run_for(3 * MINUTE_US);
    assert_eq!((visible_colours(&world, 1), stored_stroke_counts(&world, 1)), (vec![], vec![]));
}
