//! What the scrub does next.

use super::piece::{END, Piece, digest};
use super::report::{ScrubReport, ScrubStatus};
use super::task::{Done, ScrubDone, ScrubTask, Work};
use super::verdict::{Verdict, weigh};
use crate::codec::{Digest, Payloads, ScrubAnswer, ScrubMessage, StateKeys, StateMeta, Summary};
use crate::kv::StoreError;
use crate::status::GroupStatus;
use crate::version::VERSION_2;
use bytes::Bytes;
use rockpool_base::Time;
use rockpool_proto::NodeId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// After how long a question without an answer is sent again.
const RESEND_US: u64 = 1_000_000;
/// The same when a replica is only a little behind, or this one is.
const CATCH_UP_US: u64 = 50_000;
/// How long answers are waited for.
const PATIENCE_US: u64 = 10_000_000;
/// How often a slice is begun again because the others have moved on.
const TRIES_MAX: u32 = 100;
/// The pause after a pass before damage sets off another. It doubles with each failure in a row, up to 21 minutes.
const REST_US: u64 = 5_000_000;
const REST_DOUBLINGS_MAX: u32 = 8;

/// When and how fast a replica is scrubbed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubSettings {
    /// The first pass begins between this and twice this after the start.
    pub first_us: u64,
    /// From the end of a pass to the next.
    pub period_us: u64,
    /// What a pass reads at most, here and on each voter.
    pub bytes_per_second: u64,
    /// The same when somebody asked for it or damage was met.
    pub urgent_bytes_per_second: u64,
    /// How often the store is told to collect garbage.
    pub collect_us: u64,
}

impl Default for ScrubSettings {
    fn default() -> Self {
        ScrubSettings {
            first_us: 1_800_000_000,
            period_us: 86_400_000_000,
            bytes_per_second: 4 << 20,
            urgent_bytes_per_second: 128 << 20,
            collect_us: 30_000_000,
        }
    }
}

/// What the driver tells a [`Scrub`].
#[derive(Debug)]
pub enum ScrubInput {
    /// The time that [`Scrub::poll_timeout`] named has come. Harmless at any other time.
    Timeout,
    /// A whole pass, please: now, or after the one under way.
    Begin,
    /// A read met damage.
    Damage,
    /// From another node: an [`Output::Scrub`](crate::Output::Scrub).
    Message(NodeId, Bytes),
    /// A task has run.
    Done(ScrubDone),
}

/// What a [`Scrub`] asks of its driver.
#[derive(Debug)]
pub enum ScrubOutput {
    /// Have the worker run this, and hand back what comes of it.
    Run(ScrubTask),
    /// For another node, by way of [`Input::Scrub`](crate::Input::Scrub). May be lost.
    Send(NodeId, Bytes),
    /// A sentence for the log.
    Finding(String),
    /// The node has to stop, for this reason.
    Stop(String),
}

/// What the machine waits for.
enum Stage {
    /// The next pass.
    Idle,
    /// The time to read the next slice, which goes up to this key at most.
    Pause(Time, Bytes),
    Reading,
    Asking(Box<Round>),
    /// A write, after which the pass goes on with the next slice.
    Writing,
    /// The change to the new files.
    Finishing,
}

/// A question that is out.
struct Round {
    piece: Piece,
    voters: usize,
    heard: BTreeMap<NodeId, Summary>,
    awaited: BTreeSet<NodeId>,
    /// When pairs are asked for: what they must come to.
    fetch: Option<Digest>,
    resend: Time,
    deadline: Time,
}

/// The pass under way.
#[derive(Default)]
struct Pass {
    /// Where the next slice begins.
    cursor: Bytes,
    /// The ends of slices that were narrowed, the nearest last: their other parts come next.
    ends: Vec<Bytes>,
    /// When the rate allows the next slice.
    paced: Time,
    urgent: bool,
    tries: u32,
    /// The generation that is being written into new files.
    rebuild: Option<StateKeys>,
    /// Repairs that count once they are durable.
    repairs: u64,
    /// Who was silent before, and is waited for only when it matters.
    silent: BTreeSet<NodeId>,
}

/// The scrub of one replica. See the module's head.
pub struct Scrub {
    node: NodeId,
    settings: ScrubSettings,
    now: Time,
    stage: Stage,
    pass: Pass,
    /// The id of the last question.
    question: u64,
    next_pass: Time,
    next_collect: Time,
    /// Before this, damage sets off no pass.
    rested: Time,
    failures: u32,
    /// Since the last pass began: somebody asked for one; damage was met.
    asked: bool,
    alarmed: bool,
    status: ScrubStatus,
    outputs: VecDeque<ScrubOutput>,
}

impl Scrub {
    /// A scrub at rest. `seed` differs from start to start: it spreads first passes and tells old answers from new.
    pub fn new(node: NodeId, settings: ScrubSettings, seed: u64, now: Time) -> Scrub {
        Scrub {
            node,
            settings,
            now,
            stage: Stage::Idle,
            pass: Pass::default(),
            question: seed,
            next_pass: now.plus_us(settings.first_us).plus_us(seed % settings.first_us.max(1)),
            next_collect: now,
            rested: now,
            failures: 0,
            asked: false,
            alarmed: false,
            status: ScrubStatus::default(),
            outputs: VecDeque::new(),
        }
    }

    /// Whether a replica whose read failed so may go on and leave it to the scrub; otherwise it has to stop.
    pub fn can_repair(replica: &GroupStatus, error: &StoreError) -> bool {
        matches!(error, StoreError::Corrupt { .. }) && replica.voters.len() > 1 && replica.version >= Some(VERSION_2)
    }

    /// Takes an input.
    pub fn handle_input(&mut self, now: Time, input: ScrubInput) {
        self.now = self.now.max(now);
        match input {
            ScrubInput::Timeout => {}
            ScrubInput::Begin => self.asked = true,
            ScrubInput::Damage => (self.alarmed, self.status.damaged) = (true, true),
            ScrubInput::Message(from, bytes) => match ScrubMessage::decode(bytes) {
                Ok((id, ScrubMessage::Question { slice, fetch })) => {
                    self.run(Work::Answer { to: from, id, slice, fetch })
                }
                Ok((id, ScrubMessage::Answer(answer))) if id == self.question => self.answered(from, answer),
                Ok(_) => {}
                Err(error) => self.find(format!("dropped a message from {from}: {error}")),
            },
            ScrubInput::Done(done) => self.done(done),
        }
        self.advance();
    }

    /// The next thing to do.
    pub fn poll_output(&mut self) -> Option<ScrubOutput> {
        self.outputs.pop_front()
    }

    /// When to hand in [`ScrubInput::Timeout`]; none while a task is waited for.
    pub fn poll_timeout(&self) -> Option<Time> {
        match &self.stage {
            Stage::Idle => Some(self.pass_due().min(self.next_collect)),
            Stage::Pause(until, _) => Some(*until),
            Stage::Asking(round) => Some(round.resend.min(round.deadline)),
            Stage::Reading | Stage::Writing | Stage::Finishing => None,
        }
    }

    /// How it is doing.
    pub fn status(&self) -> &ScrubStatus {
        &self.status
    }

    fn run(&mut self, work: Work) {
        self.outputs.push_back(ScrubOutput::Run(ScrubTask(work)));
    }

    fn find(&mut self, finding: String) {
        if self.status.current.note(&finding) {
            self.outputs.push_back(ScrubOutput::Finding(finding));
        }
    }

    fn pass_due(&self) -> Time {
        match (self.asked, self.status.damaged) {
            (true, _) => self.now,
            (false, true) => self.rested,
            (false, false) => self.next_pass,
        }
    }

    /// Does what is due.
    fn advance(&mut self) {
        let between_slices = matches!(self.stage, Stage::Idle | Stage::Pause(..)) && self.pass.rebuild.is_none();
        if between_slices && self.next_collect <= self.now {
            self.next_collect = self.now.plus_us(self.settings.collect_us);
            self.run(Work::Collect);
        }
        match std::mem::replace(&mut self.stage, Stage::Reading) {
            Stage::Idle if self.pass_due() <= self.now => {
                self.pass = Pass { urgent: self.asked, ..Pass::default() };
                (self.asked, self.alarmed) = (false, false);
                self.status.current = ScrubReport { pass: self.status.current.pass + 1, ..ScrubReport::default() };
                self.run(Work::Read { start: Bytes::new(), end: END });
            }
            Stage::Pause(until, end) if until <= self.now => {
                self.run(Work::Read { start: self.pass.cursor.clone(), end })
            }
            Stage::Asking(round) => self.pursue(round),
            waiting => self.stage = waiting,
        }
    }

    fn done(&mut self, ScrubDone { done, files_damaged }: ScrubDone) {
        self.status.damaged |= files_damaged;
        match done {
            Done::Read(Ok(Some(read))) => self.slice_read(&read.0, read.1, files_damaged),
            Done::Read(Ok(None)) => self.end(Some("this node holds no state yet".to_owned())),
            Done::Written(Ok(())) => self.written(),
            Done::Read(Err(error)) | Done::Written(Err(error)) => match error {
                StoreError::Corrupt { what } => self.stop(format!(
                    "{what}. That can't be repaired in place: remove this node from the cluster, then let it join again \
                     with an empty folder"
                )),
                other => self.end(Some(other.to_string())),
            },
            Done::Answer { to, id, answer: Ok(answer) } => {
                self.status.damaged |= matches!(&answer, ScrubAnswer::Holds(Summary { digest: None, .. }, _));
                self.outputs.push_back(ScrubOutput::Send(to, ScrubMessage::Answer(answer).encode(id)));
            }
            Done::Answer { answer: Err(error), .. } | Done::Aside(Err(error)) => self.find(error.to_string()),
            Done::Aside(Ok(())) => {}
        }
    }

    fn slice_read(&mut self, meta: &StateMeta, piece: Piece, files_damaged: bool) {
        if meta.version < VERSION_2 {
            return self.end(Some(format!("the scrub needs cluster version {VERSION_2}: finish the upgrade first")));
        }
        self.status.damaged |= !piece.is_sound();
        if files_damaged && self.pass.rebuild != Some(piece.keys) {
            self.find("a file of the state is damaged: the state is written anew".to_owned());
            (self.pass.rebuild, self.pass.cursor) = (Some(piece.keys), Bytes::new());
            (self.status.current.pairs, self.status.current.bytes) = (0, 0);
            return self.write(Work::BeginRebuild(piece.keys));
        }
        let urgent = self.pass.urgent || self.asked || self.status.damaged;
        let rate = if urgent { self.settings.urgent_bytes_per_second } else { self.settings.bytes_per_second };
        self.pass.paced = self.now.plus_us(piece.bytes_read as u64 * 1_000_000 / rate.max(1));
        let mut awaited: BTreeSet<NodeId> = meta.membership.voters.iter().copied().collect();
        let voters = awaited.len();
        let heard = awaited.take(&self.node).map(|node| (node, piece.summary())).into_iter().collect();
        self.ask(piece, voters, heard, awaited, None);
    }

    fn ask(
        &mut self,
        piece: Piece,
        voters: usize,
        heard: BTreeMap<NodeId, Summary>,
        awaited: BTreeSet<NodeId>,
        fetch: Option<Digest>,
    ) {
        self.question = self.question.wrapping_add(1);
        let (resend, deadline) = (self.now, self.now.plus_us(PATIENCE_US));
        self.stage = Stage::Asking(Box::new(Round { piece, voters, heard, awaited, fetch, resend, deadline }));
    }

    fn answered(&mut self, from: NodeId, answer: ScrubAnswer) {
        let mut round = match std::mem::replace(&mut self.stage, Stage::Reading) {
            Stage::Asking(round) if round.awaited.contains(&from) => round,
            other => {
                self.stage = other;
                return;
            }
        };
        match (answer, round.fetch) {
            (ScrubAnswer::Behind, _) => round.resend = round.resend.min(self.now.plus_us(CATCH_UP_US)),
            (ScrubAnswer::Ahead, _) => return self.try_again(&round.piece),
            (ScrubAnswer::Holds(summary, _), None) => {
                round.awaited.remove(&from);
                round.heard.insert(from, summary);
            }
            (ScrubAnswer::Holds(summary, pairs), Some(agreed)) => {
                let slice = &round.piece.slice;
                let whole =
                    summary.end == slice.end && pairs.keys().all(|key| (&slice.start..&slice.end).contains(&key));
                return match whole && digest(&pairs, slice.safe_point) == agreed {
                    true => self.mend(&round.piece, from, &pairs),
                    false => self.try_again(&round.piece),
                };
            }
        }
        self.stage = Stage::Asking(round);
    }

    fn try_again(&mut self, piece: &Piece) {
        self.pass.tries += 1;
        self.stage = Stage::Pause(self.pass.paced.max(self.now.plus_us(CATCH_UP_US)), piece.slice.end.clone());
        if self.pass.tries > TRIES_MAX {
            self.end(Some("this node is too far behind the others to be compared with them".to_owned()));
        }
    }

    /// Decides a round if it can be decided, and else asks who has not answered.
    fn pursue(&mut self, mut round: Box<Round>) {
        let verdict = match round.fetch {
            None => weigh(&round.piece.slice, round.voters, &round.heard),
            Some(_) => Verdict::TooFew,
        };
        let enough = verdict != Verdict::TooFew && round.awaited.is_subset(&self.pass.silent);
        if enough || round.deadline <= self.now {
            return self.decide(*round, verdict);
        }
        if round.resend <= self.now {
            round.resend = self.now.plus_us(RESEND_US);
            let question = ScrubMessage::Question { slice: round.piece.slice.clone(), fetch: round.fetch.is_some() };
            let bytes = question.encode(self.question);
            self.outputs.extend(round.awaited.iter().map(|to| ScrubOutput::Send(*to, bytes.clone())));
        }
        self.stage = Stage::Asking(round);
    }

    fn decide(&mut self, Round { piece, voters, heard, awaited, .. }: Round, verdict: Verdict) {
        for node in awaited {
            self.pass.silent.insert(node);
            self.find(format!("{node} did not answer, or is behind, and was not compared with"));
        }
        let own = heard.get(&self.node).map_or_else(|| piece.summary().digest, |summary| summary.digest);
        match verdict {
            Verdict::Agreed(agreed) if own == Some(agreed) => {
                for (node, _) in heard.iter().filter(|(_, summary)| summary.digest != own) {
                    self.find(format!("{node} differs from the majority: its own scrub deals with that"));
                }
                self.keep(&piece);
            }
            Verdict::Agreed(agreed) => {
                self.status.damaged = true;
                let holders = heard.iter().filter(|(_, summary)| summary.digest == Some(agreed));
                let source = holders.map(|(node, _)| *node).take(1).collect();
                self.ask(piece, voters, heard, source, Some(agreed));
            }
            Verdict::Narrow(end) => {
                self.pass.ends.push(piece.slice.end);
                self.stage = Stage::Pause(self.pass.paced, end);
            }
            // Much work would be lost for one late answer.
            Verdict::TooFew if self.pass.rebuild.is_some() => self.try_again(&piece),
            Verdict::TooFew => self.end(Some(format!("too few replicas answer to vouch for {}", piece.name()))),
            Verdict::MostDamaged if own.is_some() => {
                self.find(format!("{} is damaged on a majority, and sound here: keep this folder", piece.name()));
                self.keep(&piece);
            }
            Verdict::MostDamaged | Verdict::Split => {
                let state = |(node, summary): (&NodeId, &Summary)| match summary.digest {
                    None => format!("{node}: damaged"),
                    Some(Digest { count: 0, .. }) => format!("{node}: missing"),
                    Some(Digest { checksum, .. }) => format!("{node}: a copy with the sum {checksum:08x}"),
                };
                self.lose(&piece.name(), &heard.iter().map(state).collect::<Vec<_>>().join(", "));
            }
        }
    }

    /// The slice stays as it is.
    fn keep(&mut self, piece: &Piece) {
        self.pass_over(piece, &piece.pairs);
        match self.pass.rebuild {
            Some(_) => self.write(Work::Copy(piece.copy(&piece.pairs))),
            None => self.next_slice(),
        }
    }

    /// The slice becomes what the majority has.
    fn mend(&mut self, piece: &Piece, from: NodeId, pairs: &Payloads) {
        let (batch, wrong) = match piece.mend(pairs) {
            Ok(mended) => mended,
            Err(name) => return self.lose(&name, "this node has it, and the majority does not"),
        };
        self.pass.repairs += wrong.len() as u64;
        wrong.into_iter().for_each(|what| self.find(format!("{what}: fetched from {from}")));
        self.pass_over(piece, pairs);
        self.write(if self.pass.rebuild.is_some() { Work::Copy(piece.copy(pairs)) } else { Work::Repair(batch) });
    }

    fn pass_over(&mut self, piece: &Piece, pairs: &Payloads) {
        self.status.current.pairs += pairs.len() as u64;
        self.status.current.bytes += piece.bytes_read as u64;
        (self.pass.cursor, self.pass.tries) = (piece.slice.end.clone(), 0);
    }

    fn write(&mut self, work: Work) {
        self.stage = Stage::Writing;
        self.run(work);
    }

    fn written(&mut self) {
        if matches!(self.stage, Stage::Finishing) {
            // Whoever met damage meanwhile read the old files.
            (self.pass.rebuild, self.alarmed) = (None, false);
            // Also where nothing had to be fetched: the operator is to hear of the disk.
            self.pass.repairs = self.pass.repairs.max(1);
        }
        if self.pass.rebuild.is_none() {
            self.status.current.repairs += self.pass.repairs;
            self.status.repairs += std::mem::take(&mut self.pass.repairs);
        }
        self.next_slice();
    }

    fn next_slice(&mut self) {
        if self.pass.cursor < END {
            self.stage = Stage::Pause(self.pass.paced, self.pass.ends.pop().unwrap_or(END));
        } else if self.pass.rebuild.is_some() {
            self.stage = Stage::Finishing;
            self.run(Work::FinishRebuild);
        } else {
            self.end(None);
        }
    }

    fn lose(&mut self, name: &str, copies: &str) {
        self.stop(format!(
            "{name} is lost: no majority of the replicas has it sound ({copies}). Keep all data folders, and restore a backup"
        ));
    }

    fn stop(&mut self, why: String) {
        self.outputs.push_back(ScrubOutput::Stop(why.clone()));
        self.end(Some(why));
    }

    fn end(&mut self, failure: Option<String>) {
        if self.pass.rebuild.take().is_some() {
            self.run(Work::DropRebuild);
        }
        self.failures = if failure.is_some() { (self.failures + 1).min(REST_DOUBLINGS_MAX) } else { 0 };
        self.rested = self.now.plus_us(REST_US << self.failures);
        self.next_pass =
            self.now.plus_us(if failure.is_some() { self.settings.first_us } else { self.settings.period_us });
        if failure.is_none() {
            self.status.passes += 1;
            self.status.damaged = self.alarmed;
        }
        self.status.current.failure = failure;
        self.status.ended = self.status.current.clone();
        self.stage = Stage::Idle;
    }
}
