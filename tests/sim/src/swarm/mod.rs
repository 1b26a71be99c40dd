//! Swarm runs: a pool of 27 real peers that download one offer from each other and through each other.
//!
//! ```text
//!   world     the event loop, the model disks and the safety checks
//!   speed     measurements on healthy networks
//! ```
//!
//! Some devices cannot link, some run an old release, and others cheat, stall, crash or leave. The cheaters and stallers
//! stay to the end of the first phase, by which every download that honest devices connect to a whole copy must have
//! finished. Then they leave and the crashed devices return, and the same must hold again. No honest device is ever
//! blamed.

mod speed;
mod world;

use std::sync::LazyLock;

use rockpool_base::Rng;
use rockpool_proto::limits::RELAYS_PER_ROUTE_MAX;

pub use self::speed::report;
use self::world::{AUTHOR, World};
use crate::downloads::conditions::{Conditions, Conduct, Rate};
use crate::downloads::content::Content;
use crate::downloads::network::Network;
use crate::run::{Outcome, Settings, catch_failure};
use crate::trace::Trace;
use crate::world::Failure;

const DEVICES: usize = 27;
/// The simulated time in which downloads start and faults happen.
const FAULT_PHASE_US: u64 = 30_000_000;
/// The simulated time in which every download that can finish must do so. It allows for several stalls in a row.
const FINISH_US: u64 = 300_000_000;
/// The time in which the overlay's links follow a change of the roster.
const RELINK_US: u64 = 10_000_000;

static CONTENT: LazyLock<Content> = LazyLock::new(|| {
    let notes: Vec<String> = (0..300).map(|number| format!("notes/{number:03}")).collect();
    let mut files = vec![("empty", 0), ("film", 6_400_000)];
    files.extend(notes.iter().zip(1..).map(|(path, number)| (path.as_str(), 37 * number)));
    files.push(("song", 1_100_000));
    Content::new(&files)
});

#[derive(Clone, Copy, Debug)]
enum Event {
    Get,
    Become(Conduct),
    Crash,
    Start,
}

/// Runs one seed. Each finished download counts as a transaction.
pub(crate) fn run(seed: u64, settings: Settings) -> Outcome {
    let mut rng = Rng::new(seed, "swarm");
    let mut network = Network::with(seed, draw_conditions(&mut rng));
    let old_permille = [0, 0, 150][rng.below(3) as usize];
    (0..DEVICES).filter(|_| rng.permille(old_permille)).for_each(|device| network.set_conduct(device, Conduct::Old));
    let mut world = match World::new(network, &CONTENT, [], settings.print) {
        Ok(world) => world,
        Err(failure) => return Outcome::new(seed, Some(failure), &Trace::new(false), 0),
    };
    let failure = catch_failure(|| play(&mut world, &mut rng));
    let finished = world.devices.iter().filter(|device| device.is_wanted && device.complete_at.is_some()).count();
    Outcome::new(seed, failure, &world.trace, finished)
}

fn draw_conditions(rng: &mut Rng) -> Conditions {
    let uplinks = (0..DEVICES).map(|_| rng.between(300_000, 3_000_000)).collect();
    let (overlay_only, cut_permille) = (rng.permille(600), [0, 50, 150][rng.below(3) as usize]);
    let pairs = (0..DEVICES).flat_map(|high| (0..high).map(move |low| (low, high)));
    let cut = pairs.filter(|_| rng.permille(cut_permille)).collect();
    Conditions {
        devices: DEVICES,
        latency_us: rng.between(2_000, 60_000),
        rate: Rate::PerDevice(uplinks),
        overlay_only,
        cut,
    }
}

/// Draws the events of the fault phase, in order of time.
fn draw_events(world: &World<'_>, rng: &mut Rng) -> Vec<(u64, usize, Event)> {
    let mut one_of = |values: [u64; 3]| values[rng.below(3) as usize];
    let (get_permille, fault_permille) = (one_of([150, 400, 900]), one_of([100, 250, 400]));
    let mut events = Vec::new();
    for device in 0..DEVICES {
        let mut at = || rng.below(FAULT_PHASE_US);
        let (get_at, fault_at, later) = (at() / 4, at(), at());
        if device != AUTHOR && rng.permille(get_permille) {
            events.push((get_at, device, Event::Get));
        }
        let may_misbehave = device != AUTHOR && world.network.conduct(device) == Conduct::Honest;
        match rng.permille(fault_permille).then(|| rng.below(4)) {
            Some(0) if may_misbehave => events.push((fault_at / 2, device, Event::Become(Conduct::Cheats))),
            Some(1) if may_misbehave => events.push((fault_at / 2, device, Event::Become(Conduct::Stalls))),
            Some(2) => events.push((fault_at, device, Event::Crash)),
            Some(_) => {
                events.push((fault_at.min(later), device, Event::Crash));
                events.push((fault_at.max(later) + 1, device, Event::Start));
            }
            None => {}
        }
    }
    events.sort_by_key(|(at, ..)| *at);
    events
}

fn play(world: &mut World<'_>, rng: &mut Rng) -> Result<(), Failure> {
    let began = world.network.now;
    for (at_us, device, event) in draw_events(world, rng) {
        world.run_for(began.plus_us(at_us).since_us(world.network.now), |_| false)?;
        world.trace.append_line(world.network.now, device, format_args!("{event:?}"));
        match event {
            // A device that cut links keep from the offer cannot ask for it.
            Event::Get if !world.knows_offer(device) => {}
            Event::Get => world.get(device),
            Event::Become(conduct) => world.set_conduct(device, conduct),
            Event::Crash => world.crash(device),
            Event::Start => world.start(device),
        }
    }
    finish(world, "beside cheaters and stallers")?;
    for device in 0..DEVICES {
        match (world.network.peer(device).is_some(), world.network.conduct(device)) {
            (true, Conduct::Cheats | Conduct::Stalls) => world.crash(device),
            (false, Conduct::Honest | Conduct::Old) => world.start(device),
            _ => {}
        }
    }
    finish(world, "among honest devices")
}

/// Runs until every download within reach of a whole copy has finished.
fn finish(world: &mut World<'_>, phase: &str) -> Result<(), Failure> {
    let deadline = world.network.now.plus_us(FINISH_US);
    loop {
        world.run_for(RELINK_US, |_| false)?;
        let reach = world.within_reach();
        let is_in_reach = |device: &usize| reach.get(device).is_some_and(|links| *links <= RELAYS_PER_ROUTE_MAX + 1);
        let waiting: Vec<usize> = world.unfinished().filter(is_in_reach).collect();
        if waiting.is_empty() {
            return Ok(());
        } else if world.network.now >= deadline {
            return Err(format!("devices {waiting:?} do not finish {phase}, in {:?}", world.conditions()));
        }
    }
}
