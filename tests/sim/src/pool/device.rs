//! A simulated device: its peer state machine and its persistent state. The driver here mirrors `peer/src/daemon`.

use super::calls::Caller;
use super::convert;
use super::disk::Disk;
use super::files::Files;
use super::mutant::Peer;
use super::people::pool_id;
use super::streams::{ToCluster, ToDevice};
use super::world::{PoolEvent, World};
use crate::host::WALL_START_MS;
use crate::trace::mark;
use crate::world::Failure;
use rockpool_directory::coordinator::{DisconnectKind, EndReason, Message, RosterEvent, SeatClaim};
use rockpool_engine::Time;
use rockpool_peer_core::{
    Call, CommandId, Config, DeviceKeys, DownloadId, EntryId, Event, Input, Member, Now, Output, Reply, RestoredState,
    Root, Seed, Warning,
};
use rockpool_trust::Commit;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The maximum latency of a device's disk write.
const WRITE_US_MAX: u64 = 30_000;
/// The interval between a device's pings.
const PING_EVERY_US: u64 = 5_000_000;
/// The idle timeout after which a device considers its stream dead.
const PONG_WITHIN_US: u64 = 12_000_000;

/// A device's persistent state for one pool.
#[derive(Default)]
pub(super) struct PoolState {
    pub(super) disk: Disk,
    members: Vec<Member>,
    offers: Vec<(EntryId, Root)>,
    /// The ledger commits that CLI commands have stored.
    pub(super) commits: Vec<Commit>,
    /// The ledger epochs whose group keys the device has ever held.
    pub(super) keys: BTreeSet<u64>,
    /// Other devices' offers that the user wants to download.
    pub(super) wants: BTreeSet<EntryId>,
}

pub(super) struct Device {
    pub(super) peer: Option<Peer>,
    /// A counter of starts and crashes. Events for an earlier incarnation are dropped.
    pub(super) incarnation: u64,
    /// The pool that the device is in, or will open when it starts.
    pub(super) pool: u64,
    pub(super) pool_states: BTreeMap<u64, PoolState>,
    pub(super) files: Files,
    /// This incarnation's downloads: the offer, and the download id once assigned.
    pub(super) getting: BTreeMap<CommandId, (EntryId, Option<DownloadId>)>,
    /// The device's signalling stream to the cluster.
    pub(super) stream: Option<u64>,
    claim: Option<SeatClaim>,
    event: Option<RosterEvent>,
    heard_at: Time,
    wakes: Option<Time>,
    writing_until: Time,
    pub(super) wall_off_ms: i64,
    /// The number of times that one of the device's links went down.
    pub(super) links_lost: u64,
    /// Whether the device is permanently gone.
    pub(super) lost: bool,
}

impl Device {
    pub(super) fn new(pool: u64, wall_off_ms: i64) -> Device {
        Device {
            peer: None,
            incarnation: 0,
            pool,
            pool_states: BTreeMap::new(),
            files: Files::default(),
            getting: BTreeMap::new(),
            stream: None,
            claim: None,
            event: None,
            heard_at: Time::default(),
            wakes: None,
            writing_until: Time::default(),
            wall_off_ms,
            links_lost: 0,
            lost: false,
        }
    }

    /// Returns the production peer, if the device is running.
    pub(super) fn real_peer(&self) -> Option<&rockpool_peer_core::Peer> {
        self.peer.as_ref().map(Peer::real_peer)
    }
}

impl World {
    pub(super) fn device_now(&self, device: usize) -> Now {
        let time = self.now();
        let wall_ms = WALL_START_MS + time.0 / 1000;
        Now { time, wall_ms: wall_ms.saturating_add_signed(self.devices[device].wall_off_ms) }
    }

    /// Returns the configuration and restored state for starting a device's peer in a pool.
    pub(super) fn load_device_state(&mut self, device: usize, pool: u64) -> (Config, RestoredState) {
        let it = &mut self.devices[device];
        let pool_state = it.pool_states.entry(pool).or_default();
        let offers = pool_state.offers.iter().filter_map(|(id, root)| Some((*id, it.files.manifest(*root)?))).collect();
        let view = Arc::new(pool_state.disk.clone());
        let restored = RestoredState { view, members: pool_state.members.clone(), offers, seeds: Vec::new() };
        let mut seed = [device as u8; 32];
        seed[..8].copy_from_slice(&it.incarnation.to_be_bytes());
        let config = Config {
            pool: pool_id(pool),
            keys: DeviceKeys::from_secret(&self.people.person(device).secret),
            seed: Seed::new(seed),
            secrets: self.has_ledgers.then(|| self.people.secrets(device)),
        };
        (config, restored)
    }

    /// Starts a device from its disk, in its current pool.
    pub(super) fn start_device(&mut self, device: usize) -> Result<(), Failure> {
        let (now, is_joining) = (self.device_now(device), self.is_joining(device));
        let it = &mut self.devices[device];
        if it.peer.is_some() || it.lost || is_joining {
            return Ok(());
        }
        it.incarnation += 1;
        it.wakes = None;
        it.writing_until = now.time;
        let (incarnation, pool) = (it.incarnation, it.pool);
        let (config, restored) = self.load_device_state(device, pool);
        self.devices[device].peer = Some(Peer::new(now, config, restored, self.mutant));
        self.trace_line(format_args!("d{device}"), format_args!("starts in pool {pool}"));
        self.drain_device_outputs(device)?;
        self.device_input(device, Input::Commits(self.devices[device].pool_states[&pool].commits.clone()))?;
        self.check_all_marks(device)?;
        self.schedule_after(1_000, PoolEvent::Connect(device, incarnation));
        Ok(())
    }

    /// Crashes a device. `stream_breaks` says whether the cluster notices its stream breaking.
    pub(super) fn kill_device(&mut self, device: usize, stream_breaks: bool) {
        let it = &mut self.devices[device];
        if it.peer.take().is_none() {
            return;
        }
        it.incarnation += 1;
        it.files.crash();
        it.getting.clear();
        let stream = it.stream.take();
        self.trace_line(format_args!("d{device}"), format_args!("dies"));
        self.checks.forget_shown_after(device, Time(self.now().0.saturating_sub(WRITE_US_MAX)));
        self.cluster.trace.count_coverage(mark::DEVICE_KILLED);
        self.break_crashed_device_links(device);
        if let Some(stream) = stream.filter(|_| stream_breaks) {
            self.send_to_coordinator(stream, ToCluster::Close(DisconnectKind::Broken));
        }
    }

    /// Moves a device to another pool. Its old stream stays open as a "ghost", as if a second process still ran there.
    pub(super) fn move_device(&mut self, device: usize, pool: u64) -> Result<(), Failure> {
        self.cluster.trace.count_coverage(mark::STALE_STREAM);
        self.kill_device(device, false);
        self.devices[device].pool = pool;
        self.devices[device].claim = None;
        self.start_device(device)
    }

    pub(super) fn connect_device(&mut self, device: usize) {
        let it = &self.devices[device];
        if it.peer.is_none() || it.stream.is_some() {
            return;
        }
        let (pool, claim, incarnation) = (it.pool, it.claim, it.incarnation);
        let Some(stream) = self.open_stream(device, pool, claim) else {
            return self.schedule_after(200_000, PoolEvent::Connect(device, incarnation));
        };
        let now = self.now();
        let it = &mut self.devices[device];
        it.stream = Some(stream);
        it.heard_at = now;
        self.schedule_after(PING_EVERY_US, PoolEvent::Ping(stream));
    }

    /// Sends a ping on a stream, including ghost streams, or closes it if it timed out.
    pub(super) fn ping_stream(&mut self, stream: u64) -> Result<(), Failure> {
        let now = self.now();
        let Some(device) = self.streams.get(&stream).map(|it| it.device) else { return Ok(()) };
        let it = &self.devices[device];
        if it.stream == Some(stream) && now.since_us(it.heard_at) > PONG_WITHIN_US {
            return self.close_stream_from_device(device, DisconnectKind::Broken);
        }
        self.send_to_coordinator(stream, ToCluster::Ping);
        self.schedule_after(PING_EVERY_US, PoolEvent::Ping(stream));
        Ok(())
    }

    /// Handles a message from the cluster on a device's stream.
    pub(super) fn handle_message_to_device(&mut self, stream: u64, message: ToDevice) -> Result<(), Failure> {
        let now = self.now();
        let Some(device) = self.streams.get(&stream).map(|it| it.device) else { return Ok(()) };
        let id = self.people.person(device).id;
        let is_own = self.devices[device].stream == Some(stream);
        let message = match message {
            ToDevice::Closed => {
                self.streams.remove(&stream);
                return if is_own { self.on_stream_ended(device, stream) } else { Ok(()) };
            }
            ToDevice::Message(message) => message,
        };
        if let Message::Ended(reason) = &message {
            self.trace_line(format_args!("d{device}"), format_args!("stream {stream} ended: {reason:?}"));
            if *reason == EndReason::Fenced {
                self.cluster.trace.count_coverage(mark::FENCED);
            }
        }
        if !is_own {
            return Ok(());
        }
        let it = &mut self.devices[device];
        it.heard_at = now;
        if let Some(claim) = convert::seat_claim_from(&message, id) {
            it.claim = Some(claim);
        }
        if let Some((event, follows)) = convert::roster_event_of(&message) {
            let before = it.event.replace(event);
            self.checks.check_roster_event_order(device, before.filter(|_| follows), event)?;
        }
        let members = match &message {
            Message::Welcome { members, .. } => members.clone(),
            Message::Member(card) | Message::FormerMember(card) => vec![card.clone()],
            _ => Vec::new(),
        };
        let pool_state = it.pool_states.entry(it.pool).or_default();
        for card in members {
            pool_state.members.retain(|member| member.account != card.account);
            pool_state.members.push(Arc::unwrap_or_clone(card));
        }
        match convert::to_peer_input(message) {
            Some(input) => self.device_input(device, input),
            None => Ok(()),
        }
    }

    /// Closes a device's stream from the device's side.
    pub(super) fn close_stream_from_device(&mut self, device: usize, ending: DisconnectKind) -> Result<(), Failure> {
        let Some(stream) = self.devices[device].stream else { return Ok(()) };
        self.send_to_coordinator(stream, ToCluster::Close(ending));
        self.on_stream_ended(device, stream)
    }

    /// Handles the end of a device's stream, and schedules a reconnect.
    fn on_stream_ended(&mut self, device: usize, stream: u64) -> Result<(), Failure> {
        let it = &mut self.devices[device];
        if it.stream != Some(stream) {
            return Ok(());
        }
        it.stream = None;
        let incarnation = it.incarnation;
        let pause = self.rng.between(50_000, 1_000_000);
        self.schedule_after(pause, PoolEvent::Connect(device, incarnation));
        self.device_input(device, Input::Detached)
    }

    // ---- The peer ----------------------------------------------------------------------------------------------------

    pub(super) fn device_input(&mut self, device: usize, input: Input) -> Result<(), Failure> {
        let now = self.device_now(device);
        if self.devices[device].peer.is_none() {
            return Ok(());
        }
        self.trace_input(device, &input);
        if let Some(peer) = &mut self.devices[device].peer {
            peer.handle_input(now, input);
        }
        if let Some(peer) = self.devices[device].real_peer() {
            self.checks.marks.note_witness(self.devices[device].pool, peer);
        }
        self.copy_commits_to_home(device);
        self.drain_device_outputs(device)
    }

    fn trace_input(&mut self, device: usize, input: &Input) {
        let what = match input {
            Input::Frame(_, _, bytes) | Input::Signal { payload: bytes, .. } => {
                self.cluster.trace.hash_bytes(bytes);
                format!("{} bytes", bytes.len())
            }
            Input::RangeRead(..) | Input::RangeStored(..) | Input::Called(..) => "an answer".into(),
            other => {
                let mut text = format!("{other:?}");
                text.truncate(text.floor_char_boundary(100));
                text
            }
        };
        self.trace_line(format_args!("d{device}"), format_args!("< {what}"));
    }

    fn drain_device_outputs(&mut self, device: usize) -> Result<(), Failure> {
        while let Some(output) = self.devices[device].peer.as_mut().and_then(Peer::poll_output) {
            self.execute_device_output(device, output)?;
        }
        let now = self.now();
        let it = &mut self.devices[device];
        let due = it.peer.as_ref().and_then(Peer::poll_timeout).map(|due| due.max(now.plus_us(1)));
        if let Some(due) = due.filter(|due| it.wakes.is_none_or(|wakes| *due < wakes)) {
            it.wakes = Some(due);
            let incarnation = it.incarnation;
            self.schedule_at(due, PoolEvent::Wake(device, incarnation));
        }
        Ok(())
    }

    pub(super) fn wake_device(&mut self, device: usize) -> Result<(), Failure> {
        self.devices[device].wakes = None;
        let now = self.now();
        let due = self.devices[device].peer.as_ref().and_then(Peer::poll_timeout);
        if due.is_some_and(|due| due <= now) {
            self.device_input(device, Input::Timeout)
        } else {
            self.drain_device_outputs(device)
        }
    }

    fn execute_device_output(&mut self, device: usize, output: Output) -> Result<(), Failure> {
        if let Output::Event(event) = &output {
            self.trace_line(format_args!("d{device}"), format_args!("> {event:?}"));
        }
        if let Output::Reply(command, answer) = &output {
            self.trace_line(format_args!("d{device}"), format_args!("> {command:?}: {answer:?}"));
            self.on_command_reply(*command, answer)?;
        }
        let now = self.now();
        let it = &mut self.devices[device];
        let (incarnation, pool) = (it.incarnation, it.pool);
        match output {
            Output::SendSignal { to, payload } => {
                // WebRTC signalling messages may get lost.
                if let Some(stream) = it.stream
                    && !self.rng.permille(self.signal_loss_permille)
                {
                    self.send_to_coordinator(stream, ToCluster::Signal(to, payload));
                }
            }
            Output::Call(call, Call::Report(report)) => self.submit_report(device, call, &report)?,
            Output::Call(id, call) => self.start_rpc(device, pool, Caller::Peer(incarnation, id), call),
            Output::Link(command) => self.execute_link_command(device, command),
            Output::Send(connection, channel, frames) => self.send_frames(device, connection, channel, frames),
            Output::Persist { sequence, records } => {
                self.check_key_entitlement(device, &records)?;
                let took = self.rng.between(500, WRITE_US_MAX);
                let it = &mut self.devices[device];
                it.writing_until = it.writing_until.max(now.plus_us(took));
                let at = it.writing_until;
                self.schedule_at(at, PoolEvent::Write { device, incarnation, sequence, records });
            }
            Output::Files(command) => {
                if let Some(answer) = it.files.execute(command) {
                    let took = self.rng.between(100, 5_000);
                    self.schedule_device_input(took, device, answer);
                }
            }
            Output::Reply(command, answer) => match answer {
                Ok(Reply::Appended(id)) => {
                    if let Some(root) = self.offering.remove(&command) {
                        self.devices[device].pool_states.entry(pool).or_default().offers.push((id, root));
                    }
                }
                Ok(Reply::Download(download)) => {
                    if let Some((_, name)) = it.getting.get_mut(&command) {
                        *name = Some(download);
                    }
                }
                _ => drop(it.getting.remove(&command)),
            },
            Output::Event(Event::Delivery(messages)) => self.check_marks(device, &messages)?,
            Output::Event(event) if self.checks.is_rolling_back => self.check_event_after_rollback(device, &event)?,
            Output::Event(event) => {
                match event {
                    Event::Entry(entry) => self.check_shown_entry(device, &entry, now)?,
                    // A message that was hidden because it seemed to be written after its author's removal may be shown
                    // again, if another device has evidence for it.
                    Event::Retracted(id) => drop(self.checks.shown.entry((pool, id)).or_default().remove(&device)),
                    Event::Notice(_, id) => self.check_reported_announcement(device, id)?,
                    Event::Ledger(_) => {
                        if let Some(ledger) = it.real_peer().and_then(|peer| peer.ledger()) {
                            self.ledger_models[pool as usize].check_votes(device, ledger)?;
                        }
                    }
                    Event::Warning(Warning::Unadmitted(_)) => self.cluster.trace.count_coverage(mark::UNADMITTED),
                    Event::DownloadFinished(_) => self.cluster.trace.count_coverage(mark::DOWNLOADED),
                    Event::DownloadFailed { download, .. } => {
                        self.devices[device].getting.retain(|_, (_, name)| *name != Some(download));
                    }
                    Event::LinkDown(_) => self.devices[device].links_lost += 1,
                    Event::Warning(_) if self.misbehaviour.has_misbehaviour_begun() => {}
                    // A simulated device returns commits that it has learnt from a neighbour only at its next attempt.
                    Event::Warning(Warning::Withheld(_)) if self.restores.has_begun() => {}
                    // A device that is revoked while requesting a group key never gets one, so its `LedgerStuck`
                    // warning is correct.
                    Event::Warning(Warning::LedgerStuck(_))
                        if self.ledger_models[pool as usize].out.contains_key(&device) => {}
                    // Warnings of misbehaviour or corruption fail the run, since all devices are honest and no disk is
                    // corrupt.
                    Event::Warning(
                        warning @ (Warning::Equivocation(_)
                        | Warning::OwnChainForked(_)
                        | Warning::LedgerForked(_)
                        | Warning::Withheld(_)
                        | Warning::LedgerStuck(_)
                        | Warning::Unfit { .. }
                        | Warning::FingerprintMismatch(_)
                        | Warning::WrongBytes { .. }),
                    ) => return Err(format!("d{device} warns: {warning}")),
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// Completes a write to a device's disk.
    pub(super) fn complete_disk_write(
        &mut self,
        device: usize,
        sequence: u64,
        records: Vec<rockpool_peer_core::Record>,
    ) -> Result<(), Failure> {
        let it = &mut self.devices[device];
        it.pool_states.entry(it.pool).or_default().disk.write(records);
        self.device_input(device, Input::Persisted(sequence))
    }

    pub(super) fn schedule_device_input(&mut self, delay_us: u64, device: usize, input: Input) {
        let incarnation = self.devices[device].incarnation;
        self.schedule_after(delay_us, PoolEvent::Device(device, incarnation, input));
    }
}
