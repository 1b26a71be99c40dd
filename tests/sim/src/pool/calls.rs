//! Calls of devices to the cluster. Each is answered once: by a node, or at its deadline. A request may be late and an answer
//! may get lost, so a device that hears "unavailable" doesn't know what was done, or will be.

use super::process::Whom;
use super::tables::{Answer, Statement};
use super::world::{Later, World};
use crate::trace::mark;
use crate::world::Failure;
use rockpool_engine::Time;
use rockpool_peer_core::{Call, CallError, CallId, CallReply, Input};
use std::collections::BTreeMap;

/// When a device gives a call up.
const DEADLINE_US: u64 = 5_000_000;
/// A call that takes longer shows a cluster in trouble.
const PROMPT_US: u64 = 1_000_000;
/// The longest way between a device and a node.
const WAY_US_MAX: u64 = 40_000;
/// How late a request may arrive whose connection broke.
const STRAY_US_MAX: u64 = 600_000;

/// Who waits for a call.
#[derive(Clone, Copy)]
pub(super) enum Caller {
    /// A device's peer, in one of its lives.
    Peer(u64, CallId),
    /// The command line, for an errand.
    Errand(usize),
}

/// Calls that are under way, and how earlier ones went.
#[derive(Default)]
pub(super) struct Calls {
    /// By number: of which device, and since when.
    open: BTreeMap<u64, (usize, Caller, Time)>,
    last: u64,
    /// By device: when the last call ended that failed or was slow.
    troubled_at: BTreeMap<usize, Time>,
}

impl Calls {
    /// Whether all calls of a device were answered promptly for so long.
    pub(super) fn were_prompt(&self, device: usize, now: Time, for_us: u64) -> bool {
        self.troubled_at.get(&device).is_none_or(|at| now.since_us(*at) > for_us)
            && self.open.values().all(|(by, _, since)| *by != device || now.since_us(*since) <= PROMPT_US)
    }
}

impl World {
    pub(super) fn call(&mut self, device: usize, pool: u64, caller: Caller, call: Call) {
        self.calls.last += 1;
        let number = self.calls.last;
        self.calls.open.insert(number, (device, caller, self.now()));
        let breaks = self.draw.permille(self.signal_loss_permille / 2);
        if breaks {
            self.cluster.trace.mark(mark::ANSWER_LOST);
        }
        let (way_us_max, deadline_us) = if breaks { (STRAY_US_MAX, WAY_US_MAX) } else { (WAY_US_MAX, DEADLINE_US) };
        let way_us = self.draw.between(500, way_us_max);
        self.after(way_us, Later::Request(number, Statement::Call { pool, device, call, mutant: self.mutant }));
        self.after(deadline_us, Later::Response(number, Err(CallError::Unavailable)));
    }

    pub(super) fn request(&mut self, number: u64, statement: Statement) {
        let running: Vec<_> = self.processes.keys().copied().collect();
        match self.draw.pick(&running).copied() {
            Some(node) => self.transact(node, statement, Whom::Caller(number)),
            None => self.after(WAY_US_MAX, Later::Response(number, Err(CallError::Unavailable))),
        }
    }

    /// A node has done what it could. The chronicle sees each commit before any device does.
    pub(super) fn respond(
        &mut self,
        number: u64,
        statement: &Statement,
        answer: Option<Answer>,
    ) -> Result<(), Failure> {
        let result = match answer {
            Some(Answer::Called(result)) => result,
            Some(Answer::Forbidden) => Err(CallError::Refused("no member".into())),
            _ => Err(CallError::Unavailable),
        };
        if let (Statement::Call { pool, call: Call::Ledger(request), .. }, Ok(CallReply::Ledger(reply))) =
            (statement, &result)
        {
            if request.commit.as_ref().is_some_and(|own| reply.commits.iter().all(|it| it.hash() != own.hash())) {
                self.cluster.trace.mark(mark::EPOCH_LOST);
            }
            let chronicle = &mut self.chronicles[*pool as usize];
            reply
                .commits
                .iter()
                .try_for_each(|commit| chronicle.note(commit, &self.people, &mut self.cluster.trace))?;
        }
        let way_us = self.draw.between(500, WAY_US_MAX);
        self.after(way_us, Later::Response(number, result));
        Ok(())
    }

    pub(super) fn response(&mut self, number: u64, result: Result<CallReply, CallError>) -> Result<(), Failure> {
        let Some((device, caller, since)) = self.calls.open.remove(&number) else { return Ok(()) };
        if result.is_err() || self.now().since_us(since) > PROMPT_US {
            self.calls.troubled_at.insert(device, self.now());
        }
        match caller {
            Caller::Peer(life, id) if self.devices[device].life == life => {
                self.device_input(device, Input::Called(id, result))
            }
            Caller::Peer(..) => Ok(()),
            Caller::Errand(errand) => self.errand_answered(errand, result),
        }
    }
}
