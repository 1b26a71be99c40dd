//! What arrives, and in which order: integrity under faults, partial reliability, flow control and scheduling.

use std::collections::BTreeMap;
use std::time::Duration;

use rockpool_base::Rng;
use rockpool_sctp::{CloseReason, Config, Event, Message, Received, Reliability, SendError, SendOptions};

use crate::sim::{Link, MS, SECOND, Sim, events, message, received};

/// The options of streams 0 to 5.
const OPTIONS: [SendOptions; 6] = [
    SendOptions { unordered: false, reliability: Reliability::Reliable },
    SendOptions { unordered: false, reliability: Reliability::Reliable },
    SendOptions { unordered: true, reliability: Reliability::Reliable },
    SendOptions { unordered: false, reliability: Reliability::MaxRetransmits(1) },
    SendOptions { unordered: true, reliability: Reliability::MaxRetransmits(0) },
    SendOptions { unordered: false, reliability: Reliability::Lifetime(Duration::from_millis(150)) },
];

/// Returns a message of random size and stream, with its number as the protocol identifier.
fn random_message(number: u32, rng: &mut Rng) -> Message {
    let most = *rng.pick(&[8, 1500, 1500, 5000, 40_000]).unwrap();
    let salt = rng.next_u64() as usize;
    let payload: Vec<u8> = (0..rng.between(1, most) as usize).map(|at| ((at + salt % 999) % 251) as u8).collect();
    Message { stream: rng.below(6) as u16, ppid: number, payload: payload.into() }
}

fn check_delivery(sent: &[Message], got: &[Received]) {
    let mut numbers = BTreeMap::<u16, Vec<u32>>::new();
    for item in got {
        let Received::Message(message) = item else { panic!("{item:?}") };
        assert!(*message == sent[message.ppid as usize], "message {} is damaged", message.ppid);
        numbers.entry(message.stream).or_default().push(message.ppid);
    }
    for (stream, options) in (0..).zip(OPTIONS) {
        let mut numbers = numbers.remove(&stream).unwrap_or_default();
        if options.unordered {
            numbers.sort_unstable();
        }
        assert!(numbers.is_sorted_by(|a, b| a < b), "stream {stream} has {numbers:?}");
        if options.reliability == Reliability::Reliable {
            assert_eq!(numbers.len(), sent.iter().filter(|message| message.stream == stream).count());
        }
    }
}

#[test]
fn messages_survive_loss_reordering_duplication_and_corruption() {
    let seeds = if std::env::var_os("ROCKPOOL_ALL_CASES").is_some() { 300 } else { 60 };
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut rng = Rng::new(seed, "plan");
        let disguised = seed % 3 == 0;
        let link = Link {
            loss_permille: *rng.pick(&[0, 10, 100, 250]).unwrap(),
            late: (rng.below(200), rng.below(50 * MS)),
            duplicate_permille: rng.below(50),
            corrupt_permille: if disguised { 0 } else { rng.below(30) },
            ..Link::new(rng.between(1, 200), rng.between(1, 120))
        };
        let mut config = Config::default();
        config.zero_checksum = disguised;
        config.max_receive_message_bytes = 40_000;
        config.receive_window_bytes = *rng.pick(&[0, 1 << 20]).unwrap();
        let mut sim = Sim::with_config(seed, link, config);
        if disguised {
            sim.disguise();
        }
        sim.connect_both();
        let (mut sent, mut got) = ([vec![], vec![]], [vec![], vec![]]);
        sim.run_until(1200 * SECOND, |sim| {
            let now = sim.time();
            if rng.permille(2) {
                sim.link.mtu = rng.between(1280, 1500) as usize;
            }
            for side in 0..2 {
                let end = if side == 0 { &mut sim.a } else { &mut sim.b };
                if rng.permille(900) {
                    continue;
                }
                for _ in 0..rng.below(12).min(200 - sent[side].len() as u64) {
                    let message = random_message(sent[side].len() as u32, &mut rng);
                    end.send(now, message.clone(), OPTIONS[usize::from(message.stream)]).unwrap();
                    sent[side].push(message);
                }
                got[1 - side].extend(received(end));
                sim.wake(side);
            }
            let is_done = |stats: rockpool_sctp::Stats| stats.unsent_bytes + stats.unacked_bytes == 0;
            sent.iter().all(|sent| sent.len() == 200) && is_done(sim.a.stats()) && is_done(sim.b.stats())
        });
        sim.a.shutdown(sim.time());
        sim.run_until(300 * SECOND, |sim| {
            got[0].extend(received(&mut sim.b));
            got[1].extend(received(&mut sim.a));
            sim.a.is_closed() && sim.b.is_closed()
        });
        for end in [&mut sim.a, &mut sim.b] {
            assert_eq!(events(end), [Event::Connected, Event::Closed(CloseReason::Shutdown)]);
        }
        (0..2).for_each(|side| check_delivery(&sent[side], &got[side]));
        assert_eq!((sim.a.stats().receive_buffer_bytes, sim.b.stats().receive_buffer_bytes), (0, 0));
    }
}

#[test]
fn stream_sequence_numbers_wrap() {
    const COUNT: u32 = 200_000;
    let mut sim = Sim::connecting(1, Link::lossy(100, 50, 20));
    (0..COUNT).for_each(|number| sim.send(message(0, number.to_be_bytes().to_vec()), SendOptions::default()));
    let mut next = 0_u32;
    sim.run_until(30 * SECOND, |sim| {
        for item in received(&mut sim.b) {
            assert_eq!(item, Received::Message(message(0, next.to_be_bytes().to_vec())));
            next += 1;
        }
        next == COUNT
    });
}

/// Returns an idle association whose link drops the next `count` packets with data from `a`.
fn dropping(mut count: u32) -> Sim {
    let mut sim = Sim::connecting(1, Link::new(100, 40));
    sim.run_for(SECOND, |_| {});
    sim.filter = Box::new(move |side, packet| {
        let drop = side == 0 && packet[12] == 0 && count > 0;
        count -= u32::from(drop);
        !drop
    });
    sim
}

#[test]
fn a_lost_last_message_is_repaired_by_a_probe() {
    let mut sim = dropping(1);
    sim.send(message(0, "hello"), SendOptions::default());
    sim.run_until(150 * MS, |sim| sim.b.poll_receive().is_some());
    assert_eq!((sim.a.stats().tail_loss_probes, sim.a.stats().retransmission_timeouts), (1, 0));
}

#[test]
fn a_loss_delays_only_its_own_stream() {
    let mut sim = dropping(1);
    let messages = [message(0, vec![0; 1160]), message(0, "second"), message(1, vec![1; 3000]), message(1, "other")];
    for message in &messages {
        sim.send(message.clone(), SendOptions::default());
        sim.run_for(2 * MS, |_| {});
    }
    sim.run_for(25 * MS, |_| {});
    let expected = messages.map(Received::Message);
    assert_eq!(received(&mut sim.b), expected[2..]);
    sim.run_for(100 * MS, |_| {});
    assert_eq!(received(&mut sim.b), expected[..2]);
}

#[test]
fn an_abandoned_message_is_not_resent_and_does_not_block_its_stream() {
    for reliability in [Reliability::MaxRetransmits(0), Reliability::Lifetime(Duration::from_millis(20))] {
        let mut sim = dropping(1);
        sim.send(message(0, vec![0; 200_000]), SendOptions { unordered: false, reliability });
        sim.send(message(0, "next"), SendOptions::default());
        sim.run_for(SECOND, |_| {});
        assert_eq!(received(&mut sim.b), [Received::Message(message(0, "next"))]);
        let stats = sim.a.stats();
        assert_eq!((stats.messages_abandoned, stats.bytes_retransmitted, stats.unacked_bytes), (1, 0, 0));
        assert_eq!(sim.b.stats().receive_buffer_bytes, 0);
    }
}

#[test]
fn a_reader_that_stalls_closes_the_window_and_loses_nothing() {
    let mut sim = Sim::connecting(1, Link::new(100, 20));
    sim.b.set_receive_window(2 << 20);
    (0..100).for_each(|_| sim.send(message(0, vec![0; 60_000]), SendOptions::default()));
    sim.run_for(300 * SECOND, |sim| assert!(sim.b.stats().receive_buffer_bytes <= (2 << 20) / 8 * 9));
    assert!(sim.a.is_established() && sim.a.stats().peer_window_bytes < 1500);
    let mut count = 0;
    sim.run_until(SECOND, |sim| {
        count += received(&mut sim.b).len();
        sim.wake(1);
        count == 100
    });
}

#[test]
fn only_a_peer_that_paces_gets_the_large_window() {
    for (disguised, window) in [(false, Config::default().receive_window_bytes), (true, 1 << 20)] {
        let mut sim = Sim::connecting(1, Link::new(100, 20));
        if disguised {
            sim.disguise();
        }
        sim.run_for(SECOND, |_| {});
        assert_eq!(sim.a.stats().peer_window_bytes, window);
        assert_eq!(sim.a.poll_timeout(), None, "an idle association needs no timer");
    }
}

#[test]
fn streams_share_the_link_by_their_priorities() {
    let mut sim = Sim::connecting(1, Link::new(20, 20));
    sim.a.set_priority(1, 1024);
    (0..2000).for_each(|index| sim.send(message(index % 2, vec![0; 4000]), SendOptions::default()));
    sim.run_for(SECOND, |_| {});
    let sent = [0, 1].map(|stream| 4e6 - sim.a.stream_unsent_bytes(stream) as f64);
    assert!((3.8..4.2).contains(&(sent[1] / sent[0])), "{sent:?}");
}

#[test]
fn send_names_what_is_wrong() {
    let mut config = Config::default();
    (config.streams, config.max_send_message_bytes, config.send_buffer_bytes) = (4, 100, 150);
    let mut sim = Sim::with_config(1, Link::new(100, 20), config);
    sim.a.reset_stream(1);
    let send = |sim: &mut Sim, stream, len| sim.a.send(sim.time(), message(stream, vec![0; len]), OPTIONS[0]);
    assert_eq!(send(&mut sim, 0, 0), Err(SendError::Empty));
    assert_eq!(send(&mut sim, 0, 101), Err(SendError::TooLarge { max_bytes: 100 }));
    assert_eq!(send(&mut sim, 4, 1), Err(SendError::InvalidStream));
    assert_eq!(send(&mut sim, 1, 1), Err(SendError::Resetting));
    assert_eq!(send(&mut sim, 0, 100), Ok(()));
    assert_eq!(send(&mut sim, 0, 100), Err(SendError::BufferFull));
    sim.a.abort();
    assert_eq!(send(&mut sim, 0, 1), Err(SendError::Closed));
}
