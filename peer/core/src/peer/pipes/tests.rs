use rockpool_proto::DeviceId;

use super::*;

const ID: ConnectionId = ConnectionId { device: DeviceId([1; 16]), purpose: Purpose::Control, generation: 1 };

/// One device, with the records on their way to it.
struct End {
    pipes: Pipes,
    open: Option<PipeId>,
    inbox: VecDeque<Bytes>,
    inputs: Vec<Input>,
}

struct Pair {
    ends: [End; 2],
    now: Time,
}

impl Pair {
    /// Exchanges an offer and an answer. The second device may be one that knows no pipes.
    fn new(seed: u8, second_allows: bool) -> Pair {
        let end = |side: u8| End {
            pipes: Pipes::new(&Seed::new([seed ^ side; 32])),
            open: None,
            inbox: [].into(),
            inputs: vec![],
        };
        let mut pair = Pair { ends: [end(0), end(128)], now: Time(0) };
        pair.ends[0].pipes.set_allowed(true);
        pair.ends[1].pipes.set_allowed(second_allows);
        pair.negotiate();
        pair
    }

    fn negotiate(&mut self) {
        let sdp = self.describe(0, LinkCommand::CreateOffer { connection: ID, ice_restart: false });
        let sdp = self.describe(1, LinkCommand::AcceptOffer { connection: ID, sdp });
        self.ends[0].pipes.handle_command(self.now, LinkCommand::AcceptAnswer { connection: ID, sdp });
    }

    fn piped(seed: u8) -> Pair {
        let mut pair = Pair::new(seed, true);
        pair.wait(PATIENCE);
        pair.settle();
        pair
    }

    fn describe(&mut self, side: usize, command: LinkCommand) -> String {
        self.ends[side].pipes.handle_command(self.now, command);
        let sdp = format!("v=0\r\na=fingerprint:sha-256 {}\r\n", vec![format!("0{side}"); 32].join(":"));
        match self.ends[side].pipes.filter_input(self.now, Input::LocalDescription { connection: ID, sdp }) {
            Some(Input::LocalDescription { sdp, .. }) => sdp,
            other => panic!("{other:?}"),
        }
    }

    fn drain(&mut self, side: usize) {
        while let Some(output) = self.ends[side].pipes.poll_output() {
            match output {
                PipeOutput::Peer(input) => self.ends[side].inputs.push(*input),
                PipeOutput::Open(pipe) => {
                    self.ends[side].open = Some(pipe);
                    if self.ends[1 - side].open == Some(pipe) {
                        self.ends.iter_mut().for_each(|end| end.inbox.push_back(Bytes::new()));
                    }
                }
                PipeOutput::Write(_, record) => {
                    assert!(record.len() <= 32 * 1024 && !record.windows(32).any(|run| run == [run[0]; 32]));
                    self.ends[1 - side].inbox.push_back(record);
                }
                PipeOutput::Close(_) => self.ends[side].open = None,
                PipeOutput::Link(_) | PipeOutput::Send(..) | PipeOutput::Carrying(_) => {}
            }
        }
    }

    fn deliver(&mut self, side: usize) -> bool {
        self.drain(1 - side);
        let end = &mut self.ends[side];
        let Some((pipe, record)) = end.open.zip(end.inbox.pop_front()) else { return false };
        end.pipes.handle_event(self.now, pipe, PipeEvent::Data(record));
        self.drain(side);
        true
    }

    fn settle(&mut self) {
        while self.deliver(0) | self.deliver(1) {}
    }

    fn wait(&mut self, time: Duration) {
        self.now = self.now.after(time);
        for side in 0..2 {
            self.ends[side].pipes.filter_input(self.now, Input::Timeout);
            self.drain(side);
        }
    }

    fn is_closed(&self, side: usize) -> bool {
        self.ends[side].inputs.iter().any(|input| matches!(input, Input::Closed(_)))
    }

    fn received(&self, side: usize) -> Vec<Bytes> {
        let frame =
            |input: &Input| if let Input::Frame(_, ChannelId::Reliable, it) = input { Some(it.clone()) } else { None };
        self.ends[side].inputs.iter().filter_map(frame).collect()
    }
}

#[test]
fn frames_arrive_in_order_or_the_connection_closes_whatever_the_cluster_does() {
    let mut closed = 0;
    for seed in 0..24 {
        let (mut pair, mut rng) = (Pair::piped(seed), Seed::new([seed; 32]).derive_rng("test"));
        let (mut sent, mut is_tampered) = ([vec![], vec![]], false);
        for _ in 0..80 {
            let [side, step, size] = rng.random_bytes().map(usize::from);
            let (side, frame) = (side % 2, Bytes::from(vec![step as u8; 1 + size * size]));
            match step {
                0..100 => {
                    sent[side].push(frame.clone());
                    pair.ends[side].pipes.send(ID, ChannelId::Reliable, vec![frame]);
                }
                100..120 => pair.ends[side].pipes.send(ID, ChannelId::Unreliable, vec![frame]),
                // A second fault could undo the first.
                120 | 121 if is_tampered => {}
                120 => is_tampered = pair.ends[side].inbox.pop_front().is_some(),
                121 if let Some(record) = pair.ends[size % 2].inbox.front().cloned() => {
                    pair.ends[side].inbox.push_front(record);
                    is_tampered = true;
                }
                _ => drop(pair.deliver(side)),
            }
        }
        pair.wait(KEEPALIVE_INTERVAL);
        pair.settle();
        assert_eq!(pair.is_closed(0) || pair.is_closed(1), is_tampered, "seed {seed}");
        closed += usize::from(is_tampered);
        for (side, sent) in sent.iter().enumerate() {
            let received = pair.received(1 - side);
            assert!(sent.starts_with(&received) && (is_tampered || *sent == received), "seed {seed}");
        }
    }
    assert!((1..24).contains(&closed));
}

#[test]
fn server_is_not_involved_while_webrtc_may_work_or_without_both_ends() {
    let connected = || Input::Connected { connection: ID, remote: Fingerprint([1; 32]) };
    let mut direct = Pair::new(0, true);
    direct.wait(PATIENCE / 2);
    assert!(direct.ends[0].open.is_none() && direct.ends[0].pipes.filter_input(direct.now, connected()).is_some());
    let mut older = Pair::new(0, false);
    for pair in [&mut direct, &mut older] {
        pair.wait(PATIENCE);
        assert!(pair.ends[0].open.is_none() && !pair.is_closed(0));
    }
    let mut late = Pair::new(0, true);
    late.wait(PATIENCE);
    late.ends[0].pipes.filter_input(late.now, connected());
    late.settle();
    assert!(late.ends[1].pipes.filter_input(late.now, connected()).is_some(), "both stay with WebRTC");
}

#[test]
fn webrtc_gets_longer_only_if_both_ends_have_reached_a_turn_server() {
    let (mut pair, candidate) = (Pair::new(0, true), "candidate:1 1 udp 1 240.0.0.1 16384 typ relay".to_owned());
    let candidate = Some(Candidate { candidate, sdp_mid: "0".into(), sdp_mline_index: 0 });
    for end in &mut pair.ends {
        end.pipes.handle_command(pair.now, LinkCommand::AddCandidate { connection: ID, candidate: candidate.clone() });
    }
    pair.ends[0].pipes.filter_input(pair.now, Input::LocalCandidate { connection: ID, candidate: candidate.clone() });
    pair.wait(PATIENCE);
    assert!(pair.ends[0].open.is_none() && pair.ends[1].open.is_some());
    pair.wait(MORE_PATIENCE);
    assert!(pair.ends[0].open.is_some());
}

#[test]
fn failure_of_webrtc_is_held_back_until_the_pipe_fails_too() {
    let mut pair = Pair::new(0, true);
    assert!(pair.ends[0].pipes.filter_input(pair.now, Input::Closed(ID)).is_none());
    pair.wait(PATIENCE);
    for side in 0..2 {
        let end = &mut pair.ends[side];
        end.pipes.handle_event(pair.now, end.open.unwrap(), PipeEvent::Refused);
        pair.drain(side);
    }
    assert_eq!((pair.is_closed(0), pair.is_closed(1)), (true, false));
}

#[test]
fn clusters_refusal_ends_with_the_pools() {
    let mut pair = Pair::new(0, true);
    pair.wait(PATIENCE);
    for end in &mut pair.ends {
        end.pipes.handle_event(pair.now, end.open.unwrap(), PipeEvent::Refused);
        end.pipes.handle_command(pair.now, LinkCommand::Close(ID));
        end.pipes.set_allowed(false);
        end.pipes.set_allowed(true);
    }
    pair.negotiate();
    pair.wait(PATIENCE);
    assert!(pair.ends.iter().all(|end| end.open.is_some()));
}

#[test]
fn pipe_outlives_idleness_and_a_restart_but_not_silence_or_a_refusal() {
    let mut pair = Pair::piped(0);
    assert!(matches!(pair.ends[0].inputs[0], Input::Connected { remote: Fingerprint([1, ..]), .. }));
    pair.ends[0].pipes.handle_command(pair.now, LinkCommand::CreateOffer { connection: ID, ice_restart: true });
    for _ in 0..10 {
        pair.wait(KEEPALIVE_INTERVAL);
        pair.settle();
    }
    assert!(matches!(pair.ends[0].inputs[3..], [Input::LocalDescription { .. }]));
    pair.ends[0].pipes.set_allowed(false);
    pair.wait(KEEPALIVE_INTERVAL);
    assert_eq!((pair.is_closed(0), pair.is_closed(1)), (true, false));
    pair.wait(SILENCE_TIMEOUT);
    assert!(pair.is_closed(1));
}
