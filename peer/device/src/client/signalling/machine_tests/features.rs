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
