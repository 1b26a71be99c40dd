use std::collections::BTreeMap;
use std::iter::from_fn;

use rockpool_base::{Now, Time};
use rockpool_proto::{ChangeNumber, LeaseEpoch, NodeId, PoolId};

use super::*;

const POOL: PoolId = PoolId([7; 16]);

fn owner(node: u64, incarnation: u8) -> Owner {
    Owner { node: NodeId(node), incarnation: Incarnation([incarnation; 16]) }
}

fn now_at_ms(ms: u64) -> Now {
    Now { time: Time(ms * 1_000), wall_ms: 0 }
}

#[test]
fn lease_and_heartbeat_determine_the_owner() {
    let (me, other) = (owner(1, 1), owner(2, 1));
    let lease = |owner| Some(Lease { owner, epoch: LeaseEpoch(4) });
    let taken = |epoch, succeeds| LeaseOutcome::Taken { lease_epoch: LeaseEpoch(epoch), succeeds };
    let beat = Heartbeat { owner: other, beat: 9 };
    let here = Some(LeaseEpoch(4));
    for (hosted, lease, beat, stopped, expected) in [
        (None, None, None, None, taken(1, false)),
        (None, lease(None), None, None, taken(5, false)),
        (here, lease(Some(me)), None, None, LeaseOutcome::Here),
        // The lease was written but the coordinator never started, or it was closed because the lease might have
        // expired.
        (None, lease(Some(me)), None, None, taken(5, true)),
        (Some(LeaseEpoch(3)), lease(Some(me)), None, None, taken(5, true)),
        // The node has restarted since it acquired the lease.
        (here, lease(Some(owner(1, 2))), None, None, taken(5, true)),
        (here, lease(Some(other)), Some(beat), None, LeaseOutcome::There(beat)),
        (None, lease(Some(other)), None, None, taken(5, true)),
        (None, lease(Some(other)), Some(beat), Some(beat), taken(5, true)),
        // The heartbeat has advanced since it was observed to stall.
        (None, lease(Some(other)), Some(beat), Some(Heartbeat { beat: 8, ..beat }), LeaseOutcome::There(beat)),
    ] {
        assert_eq!(claim(me, hosted, lease, beat, stopped), expected, "{hosted:?} {lease:?} {beat:?} {stopped:?}");
    }
}

#[test]
fn owner_is_presumed_dead_when_its_heartbeat_stalls() {
    let beat = |beat| Heartbeat { owner: owner(2, 1), beat };
    let mut monitor = HeartbeatMonitor::default();
    assert!(!monitor.is_gone(now_at_ms(0).time, beat(1), ConnectFailure::Silent));
    assert!(!monitor.is_gone(now_at_ms(1_199).time, beat(1), ConnectFailure::Silent));
    assert!(!monitor.is_gone(now_at_ms(1_300).time, beat(2), ConnectFailure::Silent), "the heartbeat advanced");
    assert!(monitor.is_gone(now_at_ms(2_500).time, beat(2), ConnectFailure::Silent));
    assert!(
        monitor.is_gone(now_at_ms(2_600).time, beat(3), ConnectFailure::Gone),
        "an exited process is dead regardless of its heartbeat"
    );
}

fn outputs_after_input(manager: &mut LeaseManager, now: Now, input: Input) -> Vec<Output> {
    manager.handle_input(now, input);
    from_fn(|| manager.poll_output()).collect()
}

fn lease_held_input(epoch: u64, change: u64) -> Input {
    let held = HeldLease { lease_epoch: LeaseEpoch(epoch), change_number: ChangeNumber(change) };
    Input::Beaten(Some(BTreeMap::from([(POOL, held)])))
}

#[test]
fn sends_heartbeats_and_closes_coordinators_with_lost_leases() {
    let mut manager = LeaseManager::default();
    let opened = Input::Opened { pool: POOL, lease_epoch: LeaseEpoch(2) };
    assert_eq!(outputs_after_input(&mut manager, now_at_ms(0), opened), []);
    assert_eq!(outputs_after_input(&mut manager, now_at_ms(0), Input::Timeout), [Output::Beat]);
    assert_eq!(
        outputs_after_input(&mut manager, now_at_ms(20), lease_held_input(2, 5)),
        [Output::Refresh { pool: POOL }]
    );
    let told = Input::Told { pool: POOL, lease_epoch: LeaseEpoch(2), change_number: ChangeNumber(5) };
    assert_eq!(outputs_after_input(&mut manager, now_at_ms(30), told), []);
    assert_eq!((manager.delivered_change(POOL), manager.poll_timeout()), (ChangeNumber(5), Some(now_at_ms(400).time)));
    assert_eq!(outputs_after_input(&mut manager, now_at_ms(400), Input::Timeout), [Output::Beat]);
    assert_eq!(outputs_after_input(&mut manager, now_at_ms(410), lease_held_input(2, 5)), []);
    assert_eq!(outputs_after_input(&mut manager, now_at_ms(800), Input::Timeout), [Output::Beat]);
    let close = Output::Close { pool: POOL, lease_epoch: LeaseEpoch(2) };
    assert_eq!(
        outputs_after_input(&mut manager, now_at_ms(810), lease_held_input(3, 5)),
        [close],
        "another node acquired the lease"
    );
    assert_eq!(manager.poll_timeout(), None, "no lease is left to renew");
}

#[test]
fn coordinator_opened_during_a_heartbeat_survives_its_reply() {
    let mut manager = LeaseManager::default();
    let other = PoolId([8; 16]);
    outputs_after_input(&mut manager, now_at_ms(0), Input::Opened { pool: POOL, lease_epoch: LeaseEpoch(2) });
    assert_eq!(outputs_after_input(&mut manager, now_at_ms(0), Input::Timeout), [Output::Beat]);
    outputs_after_input(&mut manager, now_at_ms(5), Input::Opened { pool: other, lease_epoch: LeaseEpoch(1) });
    assert_eq!(outputs_after_input(&mut manager, now_at_ms(10), lease_held_input(2, 0)), []);
    outputs_after_input(&mut manager, now_at_ms(400), Input::Timeout);
    let close = Output::Close { pool: other, lease_epoch: LeaseEpoch(1) };
    assert_eq!(outputs_after_input(&mut manager, now_at_ms(410), lease_held_input(2, 0)), [close]);
}

#[test]
fn closes_all_coordinators_when_heartbeats_fail() {
    let mut manager = LeaseManager::default();
    outputs_after_input(&mut manager, now_at_ms(0), Input::Opened { pool: POOL, lease_epoch: LeaseEpoch(2) });
    outputs_after_input(&mut manager, now_at_ms(0), Input::Timeout);
    outputs_after_input(&mut manager, now_at_ms(900), lease_held_input(2, 0));
    assert_eq!(outputs_after_input(&mut manager, now_at_ms(900), Input::Timeout), [Output::Beat]);
    assert_eq!(outputs_after_input(&mut manager, now_at_ms(4_000), Input::Beaten(None)), []);
    // The lease expires relative to the start of the last successful heartbeat, not to its reply.
    let close = Output::Close { pool: POOL, lease_epoch: LeaseEpoch(2) };
    assert_eq!(outputs_after_input(&mut manager, now_at_ms(5_000), Input::Timeout), [Output::Beat, close]);
    assert_eq!(outputs_after_input(&mut manager, now_at_ms(5_100), lease_held_input(2, 0)), []);
    assert_eq!(manager.poll_timeout(), None);
    let (pool, lease_epoch) = (POOL, LeaseEpoch(2));
    assert_eq!(
        outputs_after_input(&mut manager, now_at_ms(5_200), Input::Over { pool, lease_epoch, vacated: false }),
        []
    );
    let over = Input::Over { pool, lease_epoch, vacated: true };
    assert_eq!(outputs_after_input(&mut manager, now_at_ms(5_300), over), [Output::Release { pool, lease_epoch }]);
}

#[test]
fn heartbeats_read_new_and_marked_pools_and_a_few_others_in_turn() {
    let pools: Vec<PoolId> = (0..300u128).map(|number| PoolId(number.to_be_bytes())).collect();
    let held = |change| Some(HeldLease { lease_epoch: LeaseEpoch(2), change_number: ChangeNumber(change) });
    let mut manager = LeaseManager::default();
    for pool in &pools {
        outputs_after_input(&mut manager, now_at_ms(0), Input::Opened { pool: *pool, lease_epoch: LeaseEpoch(2) });
    }
    let mut ms = 0;
    // Returns the pools that the manager wants read, and its outputs for a reply that also has the marked ones.
    let mut beat = |manager: &mut LeaseManager, marked: &[(PoolId, Option<HeldLease>)]| {
        assert_eq!(outputs_after_input(manager, now_at_ms(ms), Input::Timeout), [Output::Beat]);
        let wanted = manager.next_pools_to_read();
        let leases = wanted.iter().map(|pool| (*pool, held(0))).chain(marked.iter().copied()).collect();
        manager.handle_partial_reply(now_at_ms(ms), &leases);
        ms += 400;
        (wanted, from_fn(|| manager.poll_output()).collect::<Vec<_>>())
    };
    assert_eq!(beat(&mut manager, &[]).0[..300], pools[..]);
    let audited: Vec<PoolId> = (0..150).flat_map(|_| beat(&mut manager, &[]).0).collect();
    assert_eq!(audited, [&pools[2..], &pools[..2]].concat(), "each pool once a minute");

    let (changed, lost, lease_epoch) = (pools[200], pools[201], LeaseEpoch(2));
    let (refresh, close) = (Output::Refresh { pool: changed }, Output::Close { pool: lost, lease_epoch });
    assert_eq!(beat(&mut manager, &[(changed, held(5)), (lost, None)]).1, [refresh, close]);
    assert_eq!(beat(&mut manager, &[]).1, [refresh], "until the coordinator has the change");
    manager.handle_input(now_at_ms(0), Input::Told { pool: changed, lease_epoch, change_number: ChangeNumber(5) });
    assert_eq!(beat(&mut manager, &[]).1, []);
}

#[test]
fn requests_for_written_heartbeats_are_merged_and_never_served_early() {
    let mut manager = LeaseManager::default();
    manager.handle_input(now_at_ms(0), Input::Opened { pool: POOL, lease_epoch: LeaseEpoch(1) });
    for second in [60, 61, 65, 66] {
        manager.request_write(now_at_ms(second * 1_000).time);
    }
    let written: Vec<_> = (0..200).filter(|second| manager.take_due_write(now_at_ms(second * 1_000).time)).collect();
    assert_eq!(written, [65, 71]);
}
