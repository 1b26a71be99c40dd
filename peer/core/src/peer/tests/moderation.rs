//! Moderators' retractions, and the switch that permits them.

use rockpool_trust::{Action, RuleViolation};

use super::world::World;
use crate::*;

const OWNER: usize = 0;
const ADMIN: usize = 1;
const MEMBER: usize = 2;
const ABSENT: usize = 3;
const QUIESCE_TIME_US: u64 = 20_000_000;

fn start_pool() -> World {
    let mut world = World::with_ledger(31, &[1, 2, 3, 4]);
    for node in 0..4 {
        world.start(node);
        world.run_for(QUIESCE_TIME_US);
    }
    let promotion = Action::SetRole(world.nodes[ADMIN].account, Role::Admin);
    run(&mut world, OWNER, Command::Act(promotion)).unwrap();
    world
}

fn run(world: &mut World, node: usize, command: Command) -> Result<Reply, Refusal> {
    let command = world.submit_command(node, command);
    world.run_for(QUIESCE_TIME_US);
    world.nodes[node].replies[&command].clone()
}

fn append(world: &mut World, node: usize, command: Command) -> EntryId {
    let Ok(Reply::Appended(id)) = run(world, node, command) else { panic!("nothing was appended") };
    id
}

fn write_unchecked(world: &mut World, node: usize, body: Body) {
    world.nodes[node].peer.as_mut().unwrap().write_queue.push(None, body).unwrap();
    world.deliver_input(node, Input::Timeout);
    world.run_for(QUIESCE_TIME_US);
}

fn holders(world: &World, id: EntryId) -> usize {
    world.running_nodes().into_iter().filter(|node| !world.peer(*node).log().entry(id).unwrap().is_dropped()).count()
}

#[test]
fn admin_deletes_spam_everywhere_once_an_owner_allows_it() {
    let mut world = start_pool();
    let spam = append(&mut world, MEMBER, Command::Say("spam".into()));
    world.kill(ABSENT);
    assert_eq!(run(&mut world, ADMIN, Command::Retract(spam)).err(), Some(Refusal::NotYours));
    let refusal = run(&mut world, ADMIN, Command::SetModeration(true)).err();
    assert_eq!(refusal, Some(RuleViolation::RoleTooLow.into()));

    append(&mut world, OWNER, Command::SetModeration(true));
    append(&mut world, ADMIN, Command::Retract(spam));
    world.kill(MEMBER);
    [ABSENT, MEMBER].into_iter().for_each(|node| world.start(node));
    world.run_for(QUIESCE_TIME_US);
    assert_eq!(holders(&world, spam), 0);
    assert!(world.nodes[ABSENT].events.iter().any(|event| matches!(event, Event::Retracted(id) if *id == spam)));
    assert!((0..4).all(|node| world.peer(node).log().is_retracted(world.peer(node).directory(), spam)));

    append(&mut world, OWNER, Command::SetModeration(false));
    let more = append(&mut world, MEMBER, Command::Say("more".into()));
    write_unchecked(&mut world, ADMIN, Body::Retract(more));
    assert_eq!(holders(&world, more), 4);
    let owner = world.peer(OWNER);
    assert_eq!([spam, more].map(|id| owner.log().was_deleted_by_moderator(owner.directory(), id)), [true, false]);
}

#[test]
fn retraction_that_arrives_before_the_switch_applies_with_it() {
    let mut world = start_pool();
    let spam = append(&mut world, MEMBER, Command::Say("spam".into()));
    write_unchecked(&mut world, ADMIN, Body::Retract(spam));
    write_unchecked(&mut world, ADMIN, Body::Moderation(true));
    assert_eq!(holders(&world, spam), 4, "only an owner's switch counts");
    append(&mut world, OWNER, Command::SetModeration(true));
    assert_eq!(holders(&world, spam), 0);
}

#[test]
fn whispers_and_equal_or_higher_roles_are_exempt() {
    let mut world = start_pool();
    append(&mut world, OWNER, Command::SetModeration(true));
    let to = Recipient::Person(world.nodes[ABSENT].account);
    let whisper = append(&mut world, MEMBER, Command::Whisper { to, what: WhisperContent::Text("hush".into()) });
    let owners = append(&mut world, OWNER, Command::Say("rules".into()));
    let members = append(&mut world, ABSENT, Command::Say("hello".into()));
    for (by, target) in [(OWNER, whisper), (ADMIN, owners), (MEMBER, members)] {
        assert_eq!(run(&mut world, by, Command::Retract(target)).err(), Some(Refusal::NotYours));
        write_unchecked(&mut world, by, Body::Retract(target));
        assert_eq!(holders(&world, target), 4);
    }
}
