//! Tests of the features that a node may offer.

use super::*;

const RESUMES: u64 = meta::Feature::Resumes as u64;

fn offering(features: u64) -> meta::Welcome {
    meta::Welcome { features, roster: roster([seated(ME, 1)]), ..meta::Welcome::default() }
}

fn up(features: u64) -> Output {
    Output::Deliver(ClusterEvent::Up(offering(features)))
}

fn accept(features: u64) -> Output {
    Output::Accept(meta::Accept { features })
}

#[test]
fn resuming_is_accepted_once_for_each_stream_and_only_if_offered() {
    assert_eq!(Harness::connected().receive(Kind::Welcome(offering(1))), [up(1)]);
    let mut harness = Harness::connected();
    assert_eq!(harness.receive(Kind::Welcome(offering(u64::MAX))), [accept(RESUMES), up(u64::MAX)]);
    assert_eq!(harness.receive(Kind::Welcome(offering(RESUMES))), [up(RESUMES)], "the pool has a new coordinator");
    harness.input(Input::StreamClosed);
    harness.wait_out_backoff();
    harness.input(Input::Connected);
    assert_eq!(harness.receive(Kind::Welcome(offering(RESUMES))), [accept(RESUMES), up(RESUMES)]);
}

#[test]
fn resumable_stream_pings_every_four_seconds_and_breaks_after_eight() {
    let mut harness = Harness::connected();
    harness.receive(Kind::Welcome(offering(RESUMES)));
    assert_eq!(harness.run_until(6_000), [(2_000, ping(2)), (6_000, ping(3))]);
    harness.receive(pong());
    assert_eq!(harness.disconnect_time(20_000), Some(14_000));
}

/// Returns the least and the longest pause, in milliseconds, of a hundred devices that lose their stream in this way.
fn pause_range(lose: impl Fn(&mut Harness)) -> (u128, u128) {
    let pauses = (0..100).map(|seed| {
        let mut harness = Harness::seeded(seed);
        harness.input(Input::Connected);
        harness.receive(Kind::Welcome(offering(RESUMES)));
        lose(&mut harness);
        harness.wait_out_backoff().0.as_millis()
    });
    pauses.fold((u128::MAX, 0), |(least, longest), pause| (least.min(pause), longest.max(pause)))
}

fn pacing(reconnect_spread_ms: u32) -> Kind {
    Kind::Pacing(meta::Pacing { reconnect_spread_ms })
}

#[test]
fn reconnects_are_spread_as_the_node_asks_unless_it_fell_silent() {
    for (asked_ms, granted_ms) in [(3_000, 3_000), (u32::MAX, 6_000)] {
        let (least, longest) = pause_range(|harness| {
            assert_eq!(harness.receive(pacing(asked_ms)), []);
            harness.input(Input::StreamClosed);
        });
        assert!(least < granted_ms / 4 && (granted_ms * 3 / 4..=granted_ms).contains(&longest), "{least}, {longest}");
    }
    let (_, longest) = pause_range(|harness| {
        harness.receive(pacing(3_000));
        harness.run_until(8_000);
    });
    assert!(longest <= 100, "{longest}");
}

#[test]
fn device_of_a_large_node_backs_off_further_until_a_stream_is_stable() {
    let fail = |harness: &mut Harness| {
        harness.input(Input::ConnectFailed(ApiError::new(ErrorCode::Unavailable, "timed out")));
        harness.wait_out_backoff().0.as_millis()
    };
    let lose_stream = |harness: &mut Harness| {
        harness.input(Input::StreamClosed);
        harness.wait_out_backoff();
    };
    let mut harness = Harness::connected();
    harness.receive(Kind::Welcome(offering(RESUMES)));
    harness.receive(pacing(3_000));
    lose_stream(&mut harness);
    for longest in [6_000, 12_000, 24_000, 24_000] {
        let pause = fail(&mut harness);
        assert!((longest / 2..=longest).contains(&pause), "{pause} of {longest}");
    }
    harness.input(Input::Connected);
    harness.receive(Kind::Welcome(offering(RESUMES)));
    lose_stream(&mut harness);
    assert!(fail(&mut harness) >= 12_000, "a node that has lost its devices asks for no spread");

    let mut harness = Harness::connected();
    harness.receive(Kind::Welcome(offering(RESUMES)));
    harness.receive(pacing(3_000));
    for seconds in 1..=61 {
        harness.receive(pacing(0));
        harness.run_until(seconds * 1_000);
    }
    lose_stream(&mut harness);
    assert!(fail(&mut harness) <= 200);
}

#[test]
fn overloaded_node_is_retried_after_its_retry_time_with_jitter() {
    let (least, longest) = pause_range(|harness| {
        let mut status = Status::resource_exhausted("busy");
        status.metadata_mut().insert("retry-after-ms", "2000".parse().unwrap());
        assert_eq!(harness.input(Input::StreamFailed(status)), retry_at_current_node("busy"));
    });
    assert!((2_000..2_250).contains(&least) && (2_750..=3_000).contains(&longest), "{least}, {longest}");
}

const REDIRECTS: u64 = meta::Feature::Redirects as u64;

fn redirect() -> Kind {
    Kind::Redirect(meta::Redirect { address: "d:7400".into() })
}

/// Returns a machine that is connecting to the node that it was sent to.
fn redirected() -> Harness {
    let mut harness = Harness::connected();
    harness.machine.accept_redirects();
    assert_eq!(harness.receive(Kind::Welcome(offering(u64::MAX)))[0], accept(RESUMES | REDIRECTS));
    let open = meta::Open { pool_id: POOL.0.to_vec().into(), last_place: Some(place(1)), weak: Some(true) };
    assert_eq!(harness.receive(redirect()), [Output::Disconnect, Output::ConnectAt("d:7400".into(), open)]);
    harness
}

#[test]
fn redirect_is_followed_without_reporting_a_loss() {
    let mut harness = redirected();
    harness.input(Input::Connected);
    assert_eq!(harness.receive(Kind::Welcome(offering(u64::MAX))), [accept(RESUMES | REDIRECTS), up(u64::MAX)]);
}

#[test]
fn device_declines_redirects_after_one_has_failed() {
    let mut harness = redirected();
    let failed = Input::ConnectFailed(ApiError::new(ErrorCode::Unavailable, "down"));
    assert_eq!(harness.input(failed), retry_at_current_node("down"));
    assert_eq!(harness.wait_out_backoff().1, [connect(Some(1))]);
    harness.input(Input::Connected);
    assert_eq!(harness.receive(Kind::Welcome(offering(u64::MAX)))[0], accept(RESUMES));
    assert_eq!(harness.receive(redirect()), []);
}
