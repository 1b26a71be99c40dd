//! Tests of the devices that a new coordinator awaits.

use super::*;

/// Returns a coordinator that has taken over a pool in which devices 1 to 5 were present, under epoch 4.
fn taken_over() -> Harness {
    let mut harness = Harness { coordinator: Coordinator::new(START, LeaseEpoch(3), true), ..Harness::new(false) };
    harness.input_at(START, Input::Facts(present(&[1, 2, 3, 4, 5])));
    harness
}

fn present(numbers: &[u8]) -> PoolSnapshot<u8> {
    let presence = (1..=5).map(|number| (device(number), presence_record(4, numbers.contains(&number)))).collect();
    PoolSnapshot { presence, ..snapshot(30) }
}

fn claim(seat: u32) -> Option<SeatClaim> {
    Address::from_slots(&[1], seat).map(|address| SeatClaim { address, join_number: 1, lease_epoch: LeaseEpoch(2) })
}

fn awaited(harness: &Harness) -> Vec<u8> {
    harness.coordinator.awaited().map(|(device, _)| device.0[0]).collect()
}

fn whole_rosters(harness: &Harness, connection: u64) -> usize {
    harness.sent.iter().filter(|(to, message)| *to == connection && matches!(message, Message::Roster(_))).count()
}

#[test]
fn device_is_awaited_until_it_returns_or_its_presence_ends() {
    let mut harness = taken_over();
    harness.attach(1, 1, 4, claim(0));
    assert_eq!(awaited(&harness), [2, 3, 4, 5]);
    harness.attach(2, 2, 5, claim(1));
    assert_eq!((awaited(&harness), whole_rosters(&harness, 1)), (vec![3, 4, 5], 0));

    let evict = |epoch| Input::Evict {
        device: device(3),
        presence_epoch_max: PresenceEpoch(epoch),
        reason: EndReason::Revoked,
    };
    harness.input_at(START, evict(3));
    assert_eq!(awaited(&harness), [3, 4, 5], "the eviction is of an earlier presence");
    harness.input_at(START, evict(4));
    assert_eq!((awaited(&harness), whole_rosters(&harness, 1)), (vec![4, 5], 1));
    harness.input_at(START, Input::Facts(present(&[1, 2, 5])));
    assert_eq!((awaited(&harness), whole_rosters(&harness, 1)), (vec![5], 2));

    harness.input_at(time_after_start(SILENCE_TIMEOUT / 2), Input::Ping { connection: ConnectionId(1), nonce: 1 });
    harness.advance_to(time_after_start(SILENCE_TIMEOUT));
    assert_eq!((awaited(&harness), whole_rosters(&harness, 1)), (vec![], 3));
}

#[test]
fn nobody_is_awaited_before_a_device_claims_a_seat() {
    let mut harness = taken_over();
    harness.attach(1, 1, 5, None);
    assert_eq!(awaited(&harness), [0; 0]);
    harness.attach(2, 2, 4, claim(1));
    assert_eq!((awaited(&harness), whole_rosters(&harness, 1)), (vec![3, 4, 5], 1));
}

#[test]
fn keepalives_hold_a_seat_and_a_presence_that_timed_out_cannot_resume() {
    let mut harness = taken_over();
    harness.attach(1, 1, 4, claim(0));
    harness.attach(2, 2, 4, claim(1));
    let later = time_after_start(SILENCE_TIMEOUT / 2);
    harness.coordinator.handle_keepalive(later, device(1), PresenceEpoch(4));
    harness.coordinator.handle_keepalive(later, device(2), PresenceEpoch(3));
    harness.advance_to(time_after_start(SILENCE_TIMEOUT));
    assert_eq!((harness.end_reason(1), harness.end_reason(2)), (None, Some(EndReason::Moved)));
    // Device 2 fell silent, and device 3 never returned. The database still has both as present.
    harness.input_at(START, Input::Facts(present(&[1, 2, 3])));
    for number in [2, 3] {
        let connection = 10 + u64::from(number);
        harness.attach(connection, number, 4, None);
        assert_eq!(harness.end_reason(connection), Some(EndReason::Expired));
    }
}

#[test]
fn overload_holds_seats_until_devices_had_time_to_retry_but_not_for_ever() {
    for (overloaded_at, deadline) in [(1, 37), (50, 60)] {
        let mut harness = taken_over();
        harness.attach(1, 1, 4, claim(0));
        harness.coordinator.handle_overload(time_after_start(Duration::from_secs(overloaded_at)).time);
        harness.advance_to(time_after_start(Duration::from_secs(deadline - 1)));
        assert_eq!((awaited(&harness).len(), harness.departed.len()), (4, 0));
        harness.advance_to(time_after_start(Duration::from_secs(deadline)));
        assert_eq!(harness.departed.len(), 5);
    }
}

#[test]
fn empty_coordinator_outlives_a_deadline_that_overload_has_moved() {
    let mut harness = taken_over();
    harness.coordinator.handle_overload(START.time);
    harness.run_until_shutdown(START);
    assert_eq!(harness.departed.len(), 5);
}
