//! Sender-initiated load balancing of devices over the nodes.
//!
//! Each node compares its number of devices with the others' once a second. One that is above the mean redirects a part
//! of its excess to those that have clearly fewer. No node is in charge, and stale numbers do no harm, because each
//! round moves only a fraction.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use rockpool_base::Time;
use rockpool_proto::NodeId;

/// Two nodes are balanced if they differ by at most this many devices, or by a tenth of the mean.
pub const DIFFERENCE_TOLERATED: usize = 32;
const TOLERANCE_DIVISOR: usize = 10;
/// A round moves a node's excess over the mean divided by this.
const EXCESS_DIVISOR: usize = 4;
/// A round moves at most a node's devices divided by this, since each move is a reconnect. A small node may move
/// [`MOVES_ALWAYS_ALLOWED`].
const DEVICES_DIVISOR: usize = 50;
const MOVES_ALWAYS_ALLOWED: usize = 8;
/// A node whose load is older than this is left out.
const LOAD_AGE_MAX: Duration = Duration::from_secs(3);

/// How busy a node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Load {
    /// The signalling streams that the node has accepted.
    pub devices: usize,
    /// False while the node stops, or while joins wait there. It then neither sends nor gets devices.
    pub is_available: bool,
}

/// Decides how many devices one node redirects, and to which nodes.
#[derive(Debug, Default)]
pub struct Balancer {
    others: BTreeMap<NodeId, (Time, Load)>,
}

impl Balancer {
    /// Records the load that another node has reported.
    pub fn record(&mut self, now: Time, node: NodeId, load: Load) {
        self.others.insert(node, (now, load));
    }

    /// Returns the moves of one round, as the number of devices for each node. Call it once a second.
    pub fn plan(&mut self, now: Time, own: Load) -> Vec<(NodeId, usize)> {
        self.others.retain(|_, (at, load)| load.is_available && now.since(*at) <= LOAD_AGE_MAX);
        if !own.is_available {
            return Vec::new();
        }
        let others = || self.others.iter().map(|(node, (_, load))| (*node, load.devices));
        let total = others().fold(own.devices, |total, (_, devices)| total.saturating_add(devices));
        let mean = total / (self.others.len() + 1);
        let tolerated = DIFFERENCE_TOLERATED.max(mean / TOLERANCE_DIVISOR);
        let mut deficits: Vec<(NodeId, usize)> = others()
            .filter(|(_, devices)| *devices < mean && own.devices.saturating_sub(*devices) > tolerated)
            .map(|(node, devices)| (node, mean - devices))
            .collect();
        deficits.sort_by_key(|(_, deficit)| Reverse(*deficit));
        let excess = own.devices.saturating_sub(mean);
        let budget = excess.div_ceil(EXCESS_DIVISOR).min(MOVES_ALWAYS_ALLOWED.max(own.devices / DEVICES_DIVISOR));
        if budget == 0 {
            return Vec::new();
        }
        let (all_deficits, mut left) = (deficits.iter().map(|(_, deficit)| deficit).sum::<usize>(), budget);
        let mut moves = Vec::new();
        for (node, deficit) in deficits {
            let share = (budget * deficit).div_ceil(all_deficits).min(left);
            left -= share;
            if share > 0 {
                moves.push((node, share));
            }
        }
        moves
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn available(devices: usize) -> Load {
        Load { devices, is_available: true }
    }

    /// Balances for a minute, by loads that are two rounds old. Returns the loads then, and the number of moves.
    fn balance(start: &[usize]) -> (Vec<usize>, usize) {
        let mut balancers: Vec<Balancer> = start.iter().map(|_| Balancer::default()).collect();
        let (mut history, mut moved) = (vec![start.to_vec(); 3], 0);
        for second in 0..60 {
            let (now, mut loads) = (Time(second as u64 * 1_000_000), history[second + 2].clone());
            for (own, balancer) in balancers.iter_mut().enumerate() {
                for (other, devices) in history[second].iter().enumerate().filter(|(other, _)| *other != own) {
                    balancer.record(now, NodeId(other as u64), available(*devices));
                }
                for (target, count) in balancer.plan(now, available(loads[own])) {
                    loads[own] -= count;
                    loads[target.0 as usize] += count;
                    moved += count;
                }
            }
            history.push(loads);
        }
        (history.pop().unwrap(), moved)
    }

    #[test]
    fn nodes_are_balanced_within_a_minute_by_few_moves() {
        let fifteenth = [vec![7_142; 14], vec![0]].concat();
        for start in
            [&[667, 667, 666, 0][..], &[33_333, 33_333, 33_334, 0], &[6_000, 0, 0], &[9_000, 3_000, 0], &fifteenth]
        {
            let (loads, moved) = balance(start);
            let mean = start.iter().sum::<usize>() / start.len();
            let needed: usize = start.iter().map(|devices| devices.saturating_sub(mean)).sum();
            assert!(loads.iter().all(|devices| devices.abs_diff(mean) <= mean / 5), "{start:?}: {loads:?}");
            assert!(moved <= needed * 13 / 10, "{start:?}: {moved} moves where {needed} suffice");
        }
    }

    #[test]
    fn small_differences_move_nobody() {
        for start in [&[32, 0, 0][..], &[10_400, 10_000, 9_600], &[5_000]] {
            assert_eq!(balance(start), (start.to_vec(), 0));
        }
    }

    #[test]
    fn busy_and_silent_nodes_take_no_part() {
        let busy = |devices| Load { devices, is_available: false };
        let plan = |own: Load, other: Load, age_us: u64| {
            let mut balancer = Balancer::default();
            balancer.record(Time(0), NodeId(2), other);
            balancer.plan(Time(age_us), own)
        };
        assert_eq!(plan(available(1_000), available(0), 3_000_000), [(NodeId(2), 20)]);
        assert_eq!(plan(available(1_000), available(0), 3_000_001), []);
        assert_eq!(plan(available(1_000), busy(0), 0), []);
        assert_eq!(plan(busy(1_000), available(0), 0), []);
        assert_eq!(plan(available(1_000), available(usize::MAX), 0), []);
    }
}
