//! Simulated RPCs from devices to the cluster. Each completes once, with a node's reply or at its deadline. Requests
//! may be delayed and replies lost, so "unavailable" means that the call may have run, or may yet.

use super::process::ResultRecipient;
use super::tables::{Statement, TxnResult};
use super::world::{PoolEvent, World};
use crate::trace::mark;
use crate::world::Failure;
use rockpool_engine::Time;
use rockpool_peer_core::{Call, CallError, CallId, CallReply, Input, StoredMessageReply};
use std::collections::BTreeMap;

/// The timeout of a device's RPC.
const RPC_TIMEOUT_US: u64 = 5_000_000;
/// The latency above which an RPC indicates an unhealthy cluster.
const SLOW_CALL_US: u64 = 1_000_000;
/// The maximum one-way delay between a device and a node.
const ONE_WAY_DELAY_US_MAX: u64 = 40_000;
/// The maximum delay of a request whose connection broke.
const LATE_REQUEST_US_MAX: u64 = 600_000;

/// The originator of an RPC.
#[derive(Clone, Copy)]
pub(super) enum Caller {
    /// A device's peer, with its incarnation.
    Peer(u64, CallId),
    /// A CLI command, by index.
    CliCommand(usize),
}

/// The RPCs in flight, and the recent health of each device's calls.
#[derive(Default)]
pub(super) struct Calls {
    /// RPCs in flight by number: the device, the originator and the start time.
    open: BTreeMap<u64, (usize, Caller, Time)>,
    last: u64,
    /// When each device's last failed or slow RPC ended.
    troubled_at: BTreeMap<usize, Time>,
}

impl Calls {
    /// Returns whether all of a device's RPCs in the last `for_us` succeeded promptly.
    pub(super) fn all_succeeded_promptly(&self, device: usize, now: Time, for_us: u64) -> bool {
        self.troubled_at.get(&device).is_none_or(|at| now.since_us(*at) > for_us)
            && self.open.values().all(|(by, _, since)| *by != device || now.since_us(*since) <= SLOW_CALL_US)
    }
}

impl World {
    pub(super) fn start_rpc(&mut self, device: usize, pool: u64, caller: Caller, call: Call) {
        self.calls.last += 1;
        let number = self.calls.last;
        self.calls.open.insert(number, (device, caller, self.now()));
        let breaks = self.rng.permille(self.signal_loss_permille / 2);
        if breaks {
            self.cluster.trace.count_coverage(mark::ANSWER_LOST);
        }
        let (way_us_max, deadline_us) =
            if breaks { (LATE_REQUEST_US_MAX, ONE_WAY_DELAY_US_MAX) } else { (ONE_WAY_DELAY_US_MAX, RPC_TIMEOUT_US) };
        let way_us = self.rng.between(500, way_us_max);
        self.schedule_after(
            way_us,
            PoolEvent::Request(number, Statement::Call { pool, device, call, mutant: self.mutant }),
        );
        self.schedule_after(deadline_us, PoolEvent::Response(number, Err(CallError::Unavailable)));
    }

    pub(super) fn run_rpc_on_node(&mut self, number: u64, statement: Statement) {
        self.checks.marks.note_request(&statement);
        let running: Vec<_> = self.processes.keys().copied().collect();
        match self.rng.pick(&running).copied() {
            Some(node) => self.start_transaction(node, statement, ResultRecipient::Caller(number)),
            None => self.schedule_after(ONE_WAY_DELAY_US_MAX, PoolEvent::Response(number, Err(CallError::Unavailable))),
        }
    }

    /// Sends a node's reply to an RPC. The ledger model sees each commit before any device does.
    pub(super) fn send_rpc_response(
        &mut self,
        number: u64,
        statement: &Statement,
        answer: Option<TxnResult>,
    ) -> Result<(), Failure> {
        let result = match answer {
            Some(TxnResult::Called(result)) => result,
            Some(TxnResult::Forbidden) => Err(CallError::Refused("no member".into())),
            _ => Err(CallError::Unavailable),
        };
        if let Ok(CallReply::Kept(StoredMessageReply::Mailbox(reply))) = &result {
            self.checks.marks.note_mailbox_reply(statement, reply);
        }
        if let (Statement::Call { pool, call: Call::Ledger(request), .. }, Ok(CallReply::Ledger(reply))) =
            (statement, &result)
        {
            if request.commit.as_ref().is_some_and(|own| reply.commits.iter().all(|it| it.hash() != own.hash())) {
                self.cluster.trace.count_coverage(mark::EPOCH_LOST);
            }
            let ledger_model = &mut self.ledger_models[*pool as usize];
            reply
                .commits
                .iter()
                .try_for_each(|commit| ledger_model.apply_commit(commit, &self.people, &mut self.cluster.trace))?;
        }
        let way_us = self.rng.between(500, ONE_WAY_DELAY_US_MAX);
        self.schedule_after(way_us, PoolEvent::Response(number, result));
        Ok(())
    }

    pub(super) fn handle_rpc_response(
        &mut self,
        number: u64,
        result: Result<CallReply, CallError>,
    ) -> Result<(), Failure> {
        let Some((device, caller, since)) = self.calls.open.remove(&number) else { return Ok(()) };
        if result.is_err() || self.now().since_us(since) > SLOW_CALL_US {
            self.calls.troubled_at.insert(device, self.now());
        }
        match caller {
            Caller::Peer(incarnation, id) if self.devices[device].incarnation == incarnation => {
                self.device_input(device, Input::Called(id, result))
            }
            Caller::Peer(..) => Ok(()),
            Caller::CliCommand(cli_command) => self.handle_cli_reply(cli_command, result),
        }
    }
}
