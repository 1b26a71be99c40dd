//! The faults injected into a cluster, and how they are healed.

use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;
use rockpool_base::Rng;
use rustix::process::Signal;

use crate::host::{HEALTHY_FSYNC_MICROS, Host, Knob};
use crate::proxy::{LinkFaults, Proxy};
use crate::system::System;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Fault {
    /// kill -9; unsynced data stays unsynced
    Kill,
    /// SIGSTOP, later SIGCONT
    Pause,
    /// A two-way partition between some nodes and the others
    Partition,
    /// A one-way partition: some nodes cannot send, or cannot receive
    OneWay,
    /// A partition in which one node still reaches both sides
    Bridge,
    /// Up to 400 ms of latency, different in each direction
    Delay,
    /// Connections are reset with bytes in flight
    Reset,
    /// Some nodes are killed and lose all or part of their unsynced data
    PowerLoss,
    /// All nodes lose power at the same moment
    Blackout,
    /// Writes fail with ENOSPC
    FullDisk,
    /// A sync takes up to 1.5 s
    SlowDisk,
    /// The wall clock is set wrong by seconds or by weeks, either way, and stays so
    ClockJump,
    /// One node loses its disk; it is removed, and an empty node joins in its place
    Replace,
}

impl Fault {
    pub(crate) fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }
}

/// A cluster under fault injection: the nodes' emulated hosts and the network proxy between them.
pub(crate) struct FaultyCluster {
    pub hosts: Vec<Host>,
    pub proxy: Proxy,
    /// Allows torn writes: a power loss may keep part of the unsynced data.
    pub torn_writes: bool,
    /// Number of file changes that power losses have undone.
    pub undone: usize,
    /// The node whose disk is lost, until it is replaced.
    pub lost: Option<usize>,
}

impl FaultyCluster {
    /// Picks the nodes that a fault hits: usually a minority, so that the rest keep serving, and usually including the
    /// leader.
    fn pick_target_nodes(&self, leader: Option<usize>, rng: &mut Rng) -> Vec<usize> {
        let mut nodes: Vec<_> = (0..self.hosts.len()).collect();
        let aim = leader.filter(|_| rng.permille(500));
        nodes.sort_by_cached_key(|node| (Some(*node) != aim, rng.next_u64()));
        let most = if rng.permille(150) { nodes.len() - 1 } else { nodes.len() / 2 };
        nodes.truncate(1 + rng.below(most as u64) as usize);
        nodes
    }

    /// Injects a fault, and returns a description for the fault log.
    pub(crate) fn inject(&mut self, fault: Fault, leader: Option<usize>, rng: &mut Rng) -> Result<String> {
        let all = 0..self.hosts.len();
        let victims = match fault {
            Fault::Blackout => all.clone().collect(),
            // Only one disk at a time, since two may hold the only copies of a write.
            Fault::Replace => vec![self.lost.unwrap_or_else(|| self.pick_target_nodes(leader, rng)[0])],
            _ => self.pick_target_nodes(leader, rng),
        };
        let hit = |node| victims.contains(&node);
        let mut detail = String::new();
        let mut set_knob = |knob, value, unit| {
            detail = format!("{value} {unit}");
            victims.iter().try_for_each(|node| self.hosts[*node].set_fault_setting(knob, value))
        };
        let either = rng.permille(500);
        match fault {
            Fault::Kill => victims.iter().try_for_each(|node| self.hosts[*node].kill())?,
            Fault::Pause => victims.iter().try_for_each(|node| self.hosts[*node].signal(Signal::STOP))?,
            Fault::Partition => self.proxy.update_link_faults(|from, to, link| link.cut |= hit(from) != hit(to)),
            Fault::OneWay => {
                self.proxy.update_link_faults(|from, to, link| link.cut |= hit(from) == either && hit(to) != either);
                detail = if either { "not heard" } else { "deaf" }.into();
            }
            Fault::Bridge => {
                let bridge = all.clone().find(|node| !hit(*node)).unwrap_or_default();
                self.proxy.update_link_faults(|from, to, link| {
                    link.cut |= hit(from) != hit(to) && from != bridge && to != bridge
                });
                detail = format!("over node{}", bridge + 1);
            }
            Fault::Delay => self.proxy.update_link_faults(|from, to, link| {
                if hit(from) || hit(to) {
                    link.delay = Duration::from_millis(rng.between(1, if either { 40 } else { 400 }));
                }
            }),
            Fault::Reset => {
                self.proxy.update_link_faults(|from, to, link| {
                    link.delay += Duration::from_millis(10) * u32::from(hit(from) || hit(to))
                });
                sleep(Duration::from_millis(50));
                self.proxy.update_link_faults(|from, to, link| link.resets += u64::from(hit(from) || hit(to)));
            }
            Fault::PowerLoss | Fault::Blackout => {
                // Slows syncs first, so that the power loss is likely to interrupt one.
                set_knob(Knob::SyncMicros, if either { 20_000 } else { 300_000 }, "µs a sync")?;
                sleep(Duration::from_millis(rng.between(50, 200)));
                victims.iter().try_for_each(|node| self.hosts[*node].signal(Signal::STOP))?;
                for node in &victims {
                    let torn_writes = self.torn_writes && rng.permille(600);
                    let undone = self.hosts[*node].lose_power(torn_writes.then_some(&mut *rng))?;
                    detail += &format!(", {undone} undone{}", if torn_writes { " (torn)" } else { "" });
                    self.undone += undone;
                }
            }
            Fault::FullDisk if either => set_knob(Knob::Full, 1, "(nothing grows)")?,
            Fault::FullDisk => set_knob(Knob::Full, 2, "(nothing is written)")?,
            Fault::SlowDisk => set_knob(Knob::SyncMicros, 1_500_000 >> rng.below(7), "µs a sync")?,
            Fault::ClockJump => set_knob(Knob::ClockSeconds, (if either { 1 } else { -1 }) << rng.below(22), "s")?,
            Fault::Replace => {
                self.hosts[victims[0]].lose_disk()?;
                self.lost = Some(victims[0]);
            }
        }
        let name = |node: &usize| format!("node{}{}", node + 1, if Some(*node) == leader { " (leader)" } else { "" });
        Ok(format!("{} of {} {detail}", fault.name(), victims.iter().map(name).collect::<Vec<_>>().join(", ")))
    }

    /// Heals all faults except clock jumps. The network heals last, so a resumed node briefly serves clients while
    /// still isolated.
    pub(crate) fn heal(&mut self, system: &dyn System) -> Result<()> {
        for (node, host) in self.hosts.iter_mut().enumerate() {
            host.set_fault_setting(Knob::Full, 0)?;
            host.set_fault_setting(Knob::SyncMicros, HEALTHY_FSYNC_MICROS)?;
            if host.is_up() {
                host.signal(Signal::CONT)?;
            } else if self.lost != Some(node) {
                host.start(system.command(node)?)?;
            }
        }
        sleep(Duration::from_millis(20));
        self.proxy.update_link_faults(|_, _, link| *link = LinkFaults { resets: link.resets, ..LinkFaults::default() });
        self.lost.take().map_or(Ok(()), |node| system.replace(node, &mut self.hosts))
    }
}
