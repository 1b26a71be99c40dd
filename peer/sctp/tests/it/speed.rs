//! Throughput, delay and fairness in virtual time. `--nocapture` prints the figures.

use bytes::Bytes;
use rockpool_sctp::{Config, Received, Reliability, SendOptions};

use crate::sim::{Cubic, Link, MS, SECOND, Sim, message, received};

static BLOCK: [u8; 64 << 10] = [7; 64 << 10];

/// What a transfer achieved over some time.
struct Run {
    mbit: f64,
    retransmitted_percent: f64,
    /// The one-way delays of chat messages, in ascending order.
    chat_ms: Vec<u64>,
}

/// Sends bulk data from `a` for `seconds`, and a chat message every 20 ms on another stream.
fn transfer(sim: &mut Sim, seconds: u64) -> Run {
    sim.run_until(10 * SECOND, |sim| sim.a.is_established());
    sim.a.set_priority(0, 1024);
    let before = (sim.a.stats(), sim.b.stats());
    let (mut chat_ms, mut chat_at) = (Vec::new(), sim.now);
    sim.run_for(seconds * SECOND, |sim| {
        while sim.a.unsent_bytes() < 2 << 20 {
            sim.a.send(sim.time(), message(1, Bytes::from_static(&BLOCK)), SendOptions::default()).unwrap();
        }
        if sim.now >= chat_at {
            chat_at += 20 * MS;
            sim.send(message(0, sim.now.to_be_bytes().to_vec()), SendOptions::default());
        }
        while let Some(Received::Message(message)) = sim.b.poll_receive() {
            if let Ok(sent_at) = message.payload[..].try_into() {
                chat_ms.push((sim.now - u64::from_be_bytes(sent_at)) / MS);
            }
        }
    });
    chat_ms.sort_unstable();
    let (a, b) = (sim.a.stats(), sim.b.stats());
    Run {
        mbit: (b.bytes_received - before.1.bytes_received) as f64 * 8.0 / (seconds * SECOND) as f64,
        retransmitted_percent: 100.0 * (a.bytes_retransmitted - before.0.bytes_retransmitted) as f64
            / (a.bytes_sent - before.0.bytes_sent) as f64,
        chat_ms,
    }
}

impl Run {
    fn chat_percentile(&self, percent: usize) -> u64 {
        self.chat_ms[self.chat_ms.len() * percent / 100]
    }

    fn report(self, name: &str) -> Self {
        let (p50, p99) = (self.chat_percentile(50), self.chat_percentile(99));
        let Self { mbit, retransmitted_percent, .. } = self;
        println!("{name:44} {mbit:6.1} Mbit/s {retransmitted_percent:5.1} % resent, chat p50 {p50} p99 {p99} ms");
        self
    }
}

/// Checks rows of a name, a link, the least Mbit/s over the first `seconds`, and the most percent retransmitted.
fn check(seconds: u64, start: impl Fn(Link) -> Sim, rows: &[(&str, Link, f64, f64)]) {
    let failed = rows.iter().filter(|(name, link, mbit, percent)| {
        let run = transfer(&mut start(*link), seconds).report(name);
        run.mbit < *mbit || run.retransmitted_percent > *percent
    });
    assert_eq!(failed.map(|row| row.0).collect::<Vec<_>>(), [""; 0]);
}

fn own(link: Link) -> Sim {
    Sim::connecting(1, link)
}

#[test]
fn fills_clean_links() {
    let rows = [
        ("100 Mbit/s, 2 ms", Link::new(100, 2), 90.0, 1.0),
        ("100 Mbit/s, 30 ms", Link::new(100, 30), 89.0, 1.0),
        ("100 Mbit/s, 100 ms", Link::new(100, 100), 83.0, 2.0),
        ("100 Mbit/s, 100 ms, queue of 10 ms", Link { queue: 10 * MS, ..Link::new(100, 100) }, 78.0, 6.0),
        ("1 Mbit/s, 200 ms", Link::new(1, 200), 0.8, 8.0),
    ];
    check(10, own, &rows);
}

#[test]
fn random_loss_costs_little_more_than_the_lost_packets() {
    let rows = [
        ("100 Mbit/s, 30 ms, 0.1 % loss", Link::lossy(100, 30, 1), 88.0, 1.5),
        ("100 Mbit/s, 30 ms, 1 % loss", Link::lossy(100, 30, 10), 87.0, 2.5),
        ("100 Mbit/s, 100 ms, 1 % loss", Link::lossy(100, 100, 10), 80.0, 3.5),
        ("20 Mbit/s, 30 ms, 10 % loss", Link::lossy(20, 30, 100), 10.0, 14.0),
        ("100 Mbit/s, 30 ms, 5 % loss", Link::lossy(100, 30, 50), 78.0, 7.0),
    ];
    check(10, own, &rows);
}

#[test]
fn jitter_reordering_and_ack_bursts_are_not_taken_for_congestion() {
    let link = Link::new(100, 30);
    let rows = [
        ("jitter of 4 ms", Link { jitter: 4 * MS, ..link }, 88.0, 1.0),
        ("0.5 % come 3 ms late", Link { late: (5, 3 * MS), ..link }, 88.0, 1.0),
        ("5 % come 20 ms late", Link { late: (50, 20 * MS), ..link }, 85.0, 1.5),
        ("delivered every 20 ms", Link { aggregation: 20 * MS, queue: 60 * MS, ..Link::new(100, 10) }, 85.0, 2.0),
        ("jitter of 10 ms, 0.1 % loss", Link { jitter: 10 * MS, ..Link::lossy(100, 30, 1) }, 85.0, 4.0),
        (
            "jitter of 30 ms, 0.2 % loss, 20 Mbit/s",
            Link { jitter: 30 * MS, queue: 200 * MS, ..Link::lossy(20, 20, 2) },
            15.0,
            3.0,
        ),
        ("jitter of 20 ms, 1 % loss", Link { jitter: 20 * MS, ..Link::lossy(100, 30, 10) }, 85.0, 5.0),
    ];
    check(10, own, &rows);
}

#[test]
fn fills_a_gigabit_link_of_100_ms() {
    for (name, loss, least) in [("1 Gbit/s, 100 ms", 0, 880.0), ("1 Gbit/s, 100 ms, 1 % loss", 10, 800.0)] {
        let mut sim = own(Link::lossy(1000, 100, loss));
        transfer(&mut sim, 2);
        assert!(transfer(&mut sim, 4).report(name).mbit > least);
    }
}

#[test]
fn keeps_its_rate_towards_a_receiver_that_reports_20_gaps() {
    let browser = |link| {
        let mut config = Config::default();
        config.unpaced_receive_window_bytes = 5 << 20;
        let mut sim = Sim::with_config(1, link, config);
        sim.disguise();
        sim.connect_both();
        sim
    };
    let rows = [
        ("20 gaps: 100 ms", Link::new(100, 100), 78.0, 3.0),
        ("20 gaps: 30 ms, 1 % loss", Link::lossy(100, 30, 10), 85.0, 2.5),
        ("20 gaps: 100 ms, 1 % loss", Link::lossy(100, 100, 10), 72.0, 4.0),
        ("20 gaps: 100 ms, queue of 10 ms", Link { queue: 10 * MS, ..Link::new(100, 100) }, 72.0, 6.0),
    ];
    check(10, browser, &rows);
}

#[test]
fn leaves_a_deep_buffer_almost_empty() {
    let run = transfer(&mut own(Link { queue: 600 * MS, ..Link::new(20, 60) }), 30).report("20 Mbit/s, 60 ms, deep");
    assert!(run.mbit > 18.0 && run.chat_percentile(50) < 70 && run.chat_percentile(99) < 120);
}

#[test]
fn shares_a_link_with_cubic() {
    let links = [(100, 30, 30), (100, 30, 15), (50, 100, 100), (20, 30, 200), (20, 60, 600), (100, 2, 10)];
    let unfair = links.into_iter().filter(|&(mbit, rtt, queue)| {
        let mut sim = own(Link { queue: queue * MS, ..Link::new(mbit, rtt) });
        transfer(&mut sim, 2);
        sim.cubic = Some(Cubic::new());
        let ours = transfer(&mut sim, 40).mbit;
        let theirs = sim.cubic.unwrap().delivered_bytes as f64 * 8.0 / 40e6;
        let share = 100.0 * theirs / (ours + theirs);
        println!("{mbit} Mbit/s, {rtt} ms, queue of {queue} ms: Cubic gets {share:.0} %");
        !(25.0..75.0).contains(&share)
    });
    assert_eq!(unfair.collect::<Vec<_>>(), []);
}

#[test]
fn backs_off_at_a_policer() {
    let mut sim = own(Link { policer: Some((10.0, 500e3)), ..Link::new(100, 30) });
    transfer(&mut sim, 2);
    let run = transfer(&mut sim, 20).report("policed to 10 Mbit/s");
    assert!(run.mbit > 8.0 && run.retransmitted_percent < 10.0);
}

#[test]
fn follows_changes_of_rate_and_delay() {
    let mut sim = own(Link::new(100, 30));
    transfer(&mut sim, 3);
    for (name, link, settle, least) in [
        ("down to 10 Mbit/s", Link::new(10, 30), 2, 8.5),
        ("up to 100 Mbit/s", Link::new(100, 30), 2, 88.0),
        ("from 30 to 150 ms", Link::new(100, 150), 15, 85.0),
    ] {
        sim.link = link;
        transfer(&mut sim, settle);
        let run = transfer(&mut sim, 3).report(name);
        assert!(run.mbit > least && run.retransmitted_percent < 3.0);
    }
}

#[test]
fn a_quiet_time_does_not_lower_the_rate() {
    let mut sim = own(Link::new(100, 30));
    transfer(&mut sim, 2);
    for _ in 0..150 {
        sim.send(message(2, "hello"), SendOptions::default());
        sim.run_for(100 * MS, |sim| while sim.b.poll_receive().is_some() {});
    }
    assert!(transfer(&mut sim, 1).report("after 15 s of chat").mbit > 80.0);
}

#[test]
fn resumes_soon_after_an_outage() {
    let mut sim = own(Link::new(100, 30));
    transfer(&mut sim, 2);
    sim.link.loss_permille = 1000;
    transfer(&mut sim, 20);
    sim.link.loss_permille = 0;
    transfer(&mut sim, 3);
    assert!(transfer(&mut sim, 2).report("3 s after an outage").mbit > 85.0);
}

#[test]
fn packets_follow_the_path_mtu_up_and_down() {
    for disguised in [false, true] {
        let mut sim = own(Link::new(20, 30));
        if disguised {
            sim.disguise();
        }
        transfer(&mut sim, 1);
        assert_eq!((sim.a.stats().packet_bytes, sim.a.stats().peer_paces), (1432, !disguised));
        // Chunks that were cut for the old size are in flight now.
        sim.link.mtu = 1400;
        transfer(&mut sim, 8);
        assert!((1335 - 20..=1335).contains(&sim.a.stats().packet_bytes), "{:?}", sim.a.stats());
        assert!(transfer(&mut sim, 2).mbit > 17.0);

        sim.link.mtu = 1280;
        sim.a.set_max_packet_bytes(0);
        sim.a.handle_path_change(sim.time());
        assert!(transfer(&mut sim, 3).mbit > 15.0);
        assert_eq!(sim.a.stats().packet_bytes, 1188);
    }
}

#[test]
fn paths_below_the_base_size_are_filled() {
    for (mtu, disguised) in [(1250, false), (1200, true), (900, false), (576, false), (576, true)] {
        let mut sim = own(Link { mtu, ..Link::lossy(10, 30, 5) });
        if disguised {
            sim.disguise();
        }
        assert!(transfer(&mut sim, 3).mbit > 1.0, "{mtu}: {:?}", sim.a.stats());
        transfer(&mut sim, 5);
        assert!(transfer(&mut sim, 2).report(&format!("MTU of {mtu}")).mbit > 7.0);
        assert!((mtu - 85..=mtu - 65).contains(&sim.a.stats().packet_bytes), "{mtu}: {:?}", sim.a.stats());
    }
}

#[test]
fn message_that_barely_fits_does_not_size_later_chunks() {
    for bytes in (860..=904).step_by(4) {
        let mut sim = own(Link { mtu: 1000, ..Link::new(10, 30) });
        sim.disguise();
        sim.run_for(SECOND, |_| {});
        sim.send(message(0, &BLOCK[..bytes]), SendOptions::default());
        sim.run_for(5 * SECOND, |_| {});
        assert_eq!(received(&mut sim.b).len(), 1, "{bytes}");
        transfer(&mut sim, 8);
        assert!(transfer(&mut sim, 1).mbit > 5.0, "{bytes}: {:?}", sim.a.stats());
    }
}

#[test]
fn single_messages_find_a_black_hole_even_if_they_are_never_retransmitted() {
    for reliability in [Reliability::Reliable, Reliability::MaxRetransmits(0)] {
        let mut sim = own(Link { mtu: 1000, ..Link::new(10, 30) });
        sim.run_for(SECOND, |_| {});
        for _ in 0..20 {
            sim.send(message(0, &BLOCK[..1300]), SendOptions { unordered: true, reliability });
            sim.run_for(100 * MS, |_| {});
        }
        assert!(received(&mut sim.b).len() >= 15, "{reliability:?}: {:?}", sim.a.stats());
    }
}

/// Another stack takes no chunk in parts, so its association ends and leaves the rest to a new one.
#[test]
fn a_fall_far_below_the_base_size_never_stalls_a_transfer() {
    for disguised in [false, true] {
        let mut sim = own(Link::new(10, 30));
        if disguised {
            sim.disguise();
        }
        transfer(&mut sim, 1);
        sim.link.mtu = 700;
        sim.run_for(15 * SECOND, |sim| drop(received(&mut sim.b)));
        assert_eq!((sim.a.unsent_bytes(), sim.b.is_closed()), (0, disguised));
    }
}
