//! Captions, thumbnails and reactions of file offers.

use std::time::Duration;

use bytes::Bytes;

use super::world::{Source, World};
use crate::*;

const MINUTE_US: u64 = 60_000_000;

fn start_pool() -> World {
    let mut world = World::new(31, &[1, 2, 3]);
    (0..2).for_each(|node| world.start(node));
    world.run_until(MINUTE_US, World::all_linked);
    world
}

fn preview() -> OfferPreview {
    OfferPreview::new("low tide".into(), vec![("a.jpg".into(), Bytes::from_static(b"\xff\xd8\xffpixels"))]).unwrap()
}

fn run(world: &mut World, node: usize, command: Command) -> Result<Reply, Refusal> {
    let command = world.submit_command(node, command);
    world.run_for(MINUTE_US / 6);
    world.nodes[node].replies[&command].clone()
}

fn offer_photo(world: &mut World) -> EntryId {
    let source = Source::new(&[("a.jpg", vec![7; 100])]);
    let manifest = (*source.manifest).clone();
    world.nodes[0].sources.insert(manifest.root(), source);
    let command = Command::OfferWithPreview { manifest, name: "a.jpg".into(), to: None, preview: Box::new(preview()) };
    let Ok(Reply::Appended(id)) = run(world, 0, command) else { panic!("the offer was refused") };
    id
}

fn is_on_disk(world: &World, node: usize) -> bool {
    let mut found = false;
    for table in [Table::Entries, Table::Bodies] {
        world.nodes[node].disk.view().scan(table, &[], &mut |_, value| {
            found |= value.windows(6).any(|it| it == b"pixels");
            true
        });
    }
    found
}

#[test]
fn offer_takes_reactions_and_edits_and_retraction_erases_its_preview() {
    let mut world = start_pool();
    let target = offer_photo(&mut world);
    assert_eq!(world.peer(1).log().offer_preview(world.peer(1).directory(), target), Some(preview()));
    assert!(is_on_disk(&world, 1));

    run(&mut world, 1, Command::React(Reaction { target, sign: "🦀".into(), removed: false })).unwrap();
    run(&mut world, 0, Command::Edit(Edit { target, text: "high tide".into() })).unwrap();
    let shown = world.peer(0).offer_as_message(target).unwrap();
    assert_eq!((shown.text.text.as_str(), shown.reactions.len()), ("high tide", 1));

    let blocked = [(world.nodes[1].account, Ignore::Blocked)].into();
    run(&mut world, 0, Command::Ignore(blocked)).unwrap();
    assert_eq!(world.peer(0).offer_as_message(target).unwrap().reactions, []);

    run(&mut world, 0, Command::Retract(target)).unwrap();
    assert!(!is_on_disk(&world, 0) && !is_on_disk(&world, 1));
}

#[test]
fn offer_with_a_preview_outlives_a_restart() {
    let mut world = start_pool();
    let photo = offer_photo(&mut world);
    for node in 0..2 {
        world.kill(node);
        world.start(node);
    }
    world.run_until(MINUTE_US, World::all_linked);
    for node in 0..2 {
        let peer = world.peer(node);
        assert_eq!(Vec::from_iter(peer.offers().into_iter().map(|(id, _)| id)), [photo]);
        assert_eq!(peer.log().offer_preview(peer.directory(), photo), Some(preview()));
    }
}

#[test]
fn retention_ends_an_offer_with_a_preview_but_not_a_plain_one() {
    let mut world = start_pool();
    let photo = offer_photo(&mut world);
    let plain = world.offer_files(0, Source::new(&[("b", vec![1; 9])]));
    world.run_for(MINUTE_US);
    let keep = || Command::Keep(Some(Duration::from_secs(30)));
    // The third device gets the offer only after it has expired there.
    world.start(2);
    [2, 1, 0].into_iter().for_each(|node| drop(run(&mut world, node, keep())));
    for node in 0..3 {
        let peer = world.peer(node);
        assert_eq!(Vec::from_iter(peer.offers().into_iter().map(|(id, _)| id)), [plain]);
        assert!(peer.log().is_withdrawn(peer.directory(), photo) && !is_on_disk(&world, node));
    }
    assert!(world.nodes[0].events.iter().any(|event| matches!(event, Event::OfferWithdrawn(id) if *id == photo)));
}
