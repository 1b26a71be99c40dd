//! Restores a device's store from an old copy, lets it write while it is alone, and checks that nothing is lost.
//!
//! The test runs after the pool has converged, since the other checks assume that a message's id never changes.

use super::checks::PLAINTEXT_MARKER;
use super::delivery::message_text;
use super::disk::Disk;
use super::world::World;
use crate::trace::mark;
use crate::world::Failure;
use rockpool_peer_core::{Command, CommandId, Event, Input, Peer, Warning};

/// How long the restored device is alone, which covers its waits for chain heads and for a key.
const ALONE_US: u64 = 25_000_000;
const CONVERGENCE_TIMEOUT_US: u64 = 150_000_000;

impl World {
    /// Copies each device's store of the first pool.
    pub(super) fn back_up_devices(&self) -> Vec<Disk> {
        self.devices
            .iter()
            .map(|it| it.pool_states.get(&0).map(|state| state.disk.copy()).unwrap_or_default())
            .collect()
    }

    /// Rolls one device of the first pool back to its backup, or wipes its store.
    pub(super) fn run_rollback_test(&mut self, mut backups: Vec<Disk>) -> Result<(), Failure> {
        self.run_until(self.now().plus_us(1_000_000), |_| false)?;
        let present = Vec::from_iter(self.present_devices(0));
        let Some(restored) = self.rng.pick(&present).copied().filter(|_| present.len() > 1) else { return Ok(()) };
        let others = self.peers(0).filter(|(device, _)| *device != restored);
        let mut expected: Vec<_> = others.map(|(device, peer)| (device, texts(peer))).collect();
        self.checks.is_rolling_back = true;
        for device in &present {
            self.kill_device(*device, true);
            // The workload restarts every stopped device that is not lost.
            self.devices[*device].lost = *device != restored;
        }
        let disk = if self.rng.permille(300) { Disk::default() } else { backups.swap_remove(restored) };
        let former = std::mem::replace(&mut self.devices[restored].pool_states.entry(0).or_default().disk, disk);
        self.checks.marks.former_disks.insert(restored, former);
        self.trace_line(format_args!("d{restored}"), format_args!("is rolled back"));
        self.start_device(restored)?;
        self.run_until(self.now().plus_us(ALONE_US), |_| false)?;

        for number in 0..self.rng.between(1, 6) {
            let text = format!("{PLAINTEXT_MARKER}restored-{number}");
            expected.iter_mut().for_each(|(_, texts)| texts.push(text.clone()));
            self.last_command += 1;
            self.device_input(restored, Input::Command(CommandId(self.last_command), Command::Say(text.into())))?;
        }
        self.run_until(self.now().plus_us(ALONE_US), |_| false)?;
        for device in &present {
            self.devices[*device].lost = false;
            self.start_device(*device)?;
        }
        expected.iter_mut().for_each(|(_, texts)| texts.sort());
        let describe_difference = |world: &World| {
            let shown = |device: usize| world.devices[device].real_peer().map(texts).unwrap_or_default();
            world.describe_unconverged().or_else(|| {
                let (device, texts) = expected.iter().find(|(device, texts)| shown(*device) != *texts)?;
                Some(format!("d{device} shows {:?} instead of {texts:?}", shown(*device)))
            })
        };
        self.run_until(self.now().plus_us(CONVERGENCE_TIMEOUT_US), |world| describe_difference(world).is_none())?;
        present.iter().try_for_each(|device| self.check_all_marks(*device))?;
        describe_difference(self).map_or(Ok(()), |what| Err(format!("after the rollback of d{restored}, {what}")))
    }

    /// Checks an event during the rollback test. All others have the old branch, so none of them may see a fork.
    pub(super) fn check_event_after_rollback(&mut self, device: usize, event: &Event) -> Result<(), Failure> {
        match event {
            Event::Warning(Warning::OwnChainForked(_)) => self.cluster.trace.count_coverage(mark::BRANCH_REPLACED),
            Event::Warning(warning @ Warning::Equivocation(_)) => return Err(format!("d{device} warns: {warning}")),
            _ => {}
        }
        Ok(())
    }
}

/// Returns the texts of a device's public messages, sorted.
fn texts(peer: &Peer) -> Vec<String> {
    let history = peer.history(None, usize::MAX);
    let mut texts: Vec<_> = history.iter().filter_map(|entry| message_text(&entry.body).map(str::to_owned)).collect();
    texts.sort();
    texts
}
