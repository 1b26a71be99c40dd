//! Measures transfers on healthy simulated networks. Links lose nothing and have no congestion control, so the figures
//! show what scheduling alone costs.

use std::collections::BTreeSet;

use super::world::World;
use crate::downloads::conditions::{Conditions, Rate};
use crate::downloads::content::Content;
use crate::downloads::network::Network;
use crate::say;
use crate::world::Failure;

const MEGABIT: u64 = 125_000;
const TIMEOUT_US: u64 = 1_000_000_000;

/// A network in which the first `seeders` devices have the content, and the last `receivers` ask for it at once.
#[derive(Clone, Copy)]
struct Scene {
    devices: usize,
    seeders: usize,
    receivers: usize,
    megabits: u64,
    round_trip_ms: u64,
    overlay_only: bool,
}

const PAIR: Scene =
    Scene { devices: 2, seeders: 1, receivers: 1, megabits: 20, round_trip_ms: 30, overlay_only: false };
const GIGABIT: Scene = Scene { megabits: 1_000, round_trip_ms: 100, ..PAIR };
const FOUR_SEEDERS: Scene = Scene { devices: 5, seeders: 4, ..PAIR };
const CROWD: Scene = Scene { devices: 27, receivers: 26, ..PAIR };
const SMALL_CROWD: Scene = Scene { receivers: 8, ..CROWD };
const RELAYED: Scene = Scene { receivers: 1, overlay_only: true, ..CROWD };

impl Scene {
    /// Returns the seconds from the requests until the last receiver has the content.
    fn seconds(self, seed: u64, content: &Content) -> Result<f64, Failure> {
        let conditions = Conditions {
            devices: self.devices,
            latency_us: self.round_trip_ms * 500,
            rate: Rate::PerDevice(vec![self.megabits * MEGABIT; self.devices]),
            overlay_only: self.overlay_only,
            cut: BTreeSet::new(),
        };
        let mut world = World::new(Network::with(seed, conditions), content, 1..self.seeders, false)?;
        // The downloads' random choices depend on when they start.
        world.run_for(seed, |_| false)?;
        let began = world.network.now;
        (self.devices - self.receivers..self.devices).for_each(|device| world.get(device));
        world.run_for(TIMEOUT_US, |world| world.unfinished().next().is_none())?;
        match world.unfinished().next() {
            Some(device) => Err(format!("device {device} does not finish")),
            None => Ok(world.network.now.since(began).as_secs_f64()),
        }
    }

    /// Returns the receiver's rate, as a fraction of the seeders' uplinks together.
    fn utilization(self, seed: u64, mebibytes: usize) -> Result<f64, Failure> {
        let capacity = (self.seeders as u64 * self.megabits * MEGABIT) as f64;
        Ok((mebibytes << 20) as f64 / self.seconds(seed, &film(mebibytes))? / capacity)
    }

    /// Returns the last receiver's time, as a multiple of a lone receiver's on a direct link.
    fn slowdown(self, seed: u64, mebibytes: usize) -> Result<f64, Failure> {
        let content = film(mebibytes);
        Ok(self.seconds(seed, &content)? / PAIR.seconds(seed, &content)?)
    }
}

fn film(mebibytes: usize) -> Content {
    Content::new(&[("film", mebibytes << 20)])
}

/// Prints the measurements as a table.
pub fn report(seed: u64) -> Result<(), String> {
    say!("| scene | MiB | result |\n|---|--:|--:|");
    for (name, scene, mebibytes) in [
        ("1 Gbit/s at 100 ms, of the link", GIGABIT, 1_024),
        ("4 seeders of 20 Mbit/s, of their sum", FOUR_SEEDERS, 32),
        ("4 seeders of 20 Mbit/s, of their sum", FOUR_SEEDERS, 128),
    ] {
        say!("| {name} | {mebibytes} | {:.2} |", scene.utilization(seed, mebibytes)?);
    }
    for (name, scene, mebibytes) in [
        ("last of 26 receivers", CROWD, 32),
        ("last of 26 receivers", CROWD, 128),
        ("last of 8 receivers among 27", SMALL_CROWD, 128),
        ("one receiver through relays", RELAYED, 128),
    ] {
        say!("| {name}, of a lone receiver's time | {mebibytes} | {:.2} |", scene.slowdown(seed, mebibytes)?);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn window_fills_a_gigabit_link_with_a_long_round_trip() {
        // The window needs a few round trips to grow, so compare two sizes.
        let [short, long] = [64, 192].map(|mebibytes| GIGABIT.seconds(1, &film(mebibytes)).unwrap());
        let utilization = (128 << 20) as f64 / (long - short) / (1_000 * MEGABIT) as f64;
        assert!(utilization > 0.95 && short < 1.5, "{utilization}, after {short} s");
    }

    #[test]
    fn rates_of_four_seeders_add_up() {
        let utilization = FOUR_SEEDERS.utilization(1, 32).unwrap();
        assert!(utilization > 0.9, "{utilization}");
    }

    #[test]
    fn twenty_six_receivers_share_the_upload() {
        let slowdown = CROWD.slowdown(1, 32).unwrap();
        assert!(slowdown < 2.5, "{slowdown}");
    }

    #[test]
    fn relays_keep_up_with_the_seeder() {
        let slowdown = RELAYED.slowdown(1, 48).unwrap();
        assert!(slowdown < 2.0, "{slowdown}");
    }
}
