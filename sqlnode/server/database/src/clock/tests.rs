//! Plays the judge, the recorder and the timeline through seeded histories, and compares them with the true times.

use rockpool_base::{Now, Rng, Time};
use rockpool_proto::NodeId;
use rockpool_runtime::Timestamp;

use super::{ClockJudge, ClockRecord, Recorder, Sample, Timeline};

const SEEDS: u64 = 150;
const EPOCH_SECONDS: i64 = 1_800_000_000;
/// The smallest error that the manual promises to notice.
const NOTICED_SECONDS: i64 = 3;

#[derive(Default)]
struct Host {
    error_seconds: i64,
    record: Option<ClockRecord>,
    process: Option<Process>,
}

struct Process {
    judge: ClockJudge,
    recorder: Recorder,
    age_seconds: i64,
    /// The errors of the voters' clocks, as the engine has accepted them.
    accepted: [Option<i64>; 3],
    stepped_seconds: i64,
}

/// The truth about one commit.
#[derive(Clone, Copy, Debug)]
struct Commit {
    second: i64,
    timestamp: Timestamp,
    /// The error that most hosts share.
    error_seconds: i64,
    /// The error of the engines, which follow a step late.
    dating_error_seconds: i64,
    /// The cluster's downtime so far.
    down_seconds: i64,
    /// Counts the leaders that did not watch the clocks before.
    run: usize,
    is_doubted: bool,
    /// True if the running hosts with a right clock are a majority.
    is_healthy: bool,
    running: usize,
}

#[derive(Default)]
struct World {
    hosts: Vec<Host>,
    leader: usize,
    run: usize,
    second: i64,
    down_seconds: i64,
    timeline: Timeline,
    commits: Vec<Commit>,
}

fn clock_at(second: i64, error_ms: i64) -> Now {
    let wall_ms = ((EPOCH_SECONDS + second) * 1_000 + error_ms).unsigned_abs();
    Now { time: Time(second.unsigned_abs() * 1_000_000), wall_ms }
}

fn draw_seconds(rng: &mut Rng) -> i64 {
    let least = *rng.pick(&[3, 3, 15, 15, 50, 600, 5_000, 40_000_000]).unwrap();
    rng.between(least, 2 * least).cast_signed()
}

impl World {
    /// The first of three hosts has errors of its own. Either all hosts share others too, or the last is down at times.
    fn play(seed: u64, hosts: usize, shares_errors: bool) -> World {
        let mut rng = Rng::new(seed, "clocks");
        let mut world = World { hosts: (0..hosts).map(|_| Host::default()).collect(), ..World::default() };
        for left in (0..if seed.is_multiple_of(25) { 60 } else { rng.between(3, 9) }).rev() {
            let error = draw_seconds(&mut rng) * rng.pick(&[-1, 0, 0, 1]).unwrap();
            if shares_errors && (left == 0 || rng.permille(600)) {
                world.hosts.iter_mut().for_each(|host| host.error_seconds = if left == 0 { 0 } else { error });
            } else if hosts > 1 {
                world.hosts[0].error_seconds = error;
                world.hosts[rng.below(3) as usize].process.take_if(|_| rng.permille(500));
            }
            if rng.permille(600) {
                let down_seconds = if rng.permille(700) { 1 } else { draw_seconds(&mut rng) };
                world.hosts.iter_mut().for_each(|host| host.process = None);
                world.second += down_seconds;
                world.down_seconds += down_seconds;
            }
            let running = if hosts > 1 && !shares_errors && rng.permille(400) { 2 } else { hosts };
            world.hosts[running..].iter_mut().for_each(|host| host.process = None);
            world.leader = rng.below(running as u64) as usize;
            for _ in 0..if rng.permille(200) { 320 } else { rng.between(12, 40) } {
                world.tick(running);
                if rng.permille(30) {
                    world.leader = rng.below(running as u64) as usize;
                }
            }
        }
        world
    }

    /// Starts a host's node if needed, and returns the error of the clock that its engine reports.
    fn run_engine(&mut self, at: usize) -> i64 {
        let host = &mut self.hosts[at];
        let process = host.process.get_or_insert_with(|| Process {
            judge: ClockJudge::new(clock_at(self.second, host.error_seconds * 1_000), host.record),
            recorder: Recorder::default(),
            age_seconds: 0,
            accepted: [None; 3],
            stepped_seconds: 0,
        });
        let own = process.accepted[at].filter(|_| process.stepped_seconds < 300).unwrap_or(host.error_seconds);
        process.stepped_seconds = if own == host.error_seconds { 0 } else { process.stepped_seconds + 1 };
        own
    }

    /// Runs the first hosts for a second, in which the leader commits once.
    fn tick(&mut self, running: usize) {
        self.second += 1;
        let (second, last_commit) = (self.second, self.commits.last().map_or(Timestamp::ZERO, |it| it.timestamp));
        let reported: Vec<_> = (0..running).map(|at| Some(self.run_engine(at))).collect();
        let errors: Vec<_> = self.hosts.iter().map(|host| host.error_seconds).collect();
        let has_leapt = Vec::from_iter(self.hosts.iter().map(|host| {
            host.process
                .as_ref()
                .is_some_and(|it| it.judge.verdict(clock_at(second, host.error_seconds * 1_000)).has_leapt())
        }));
        for (at, host) in self.hosts.iter_mut().enumerate() {
            let Some(process) = &mut host.process else { continue };
            let now = clock_at(second, errors[at] * 1_000);
            if process.age_seconds % 5 == 0 {
                let others: Vec<_> = (0..errors.len()).filter(|it| *it != at).map(|it| NodeId(it as u64)).collect();
                for node in others.iter().filter(|node| node.0 < running as u64) {
                    process.judge.handle_reading(
                        now,
                        *node,
                        clock_at(second, errors[node.0 as usize] * 1_000).wall_ms,
                        has_leapt[node.0 as usize],
                    );
                }
                process.judge.check(now, &others);
                host.record = Some(process.judge.record(now));
            }
            self.run += usize::from(at == self.leader && process.age_seconds == 0);
            process.age_seconds += 1;
            process.accepted[..running].copy_from_slice(&reported);
            let mut known: Vec<_> = process.accepted.into_iter().flatten().collect();
            known.sort_unstable();
            let median_ms = known[(known.len() - 1) / 2] * 1_000;
            let clock = clock_at(second, (errors[at] * 1_000).clamp(median_ms - 500, median_ms + 500));
            let sample = Sample::new(&process.judge, now, clock, last_commit, at == self.leader);
            if let Some(timeline) = process.recorder.handle_sample(sample, &self.timeline) {
                self.timeline = timeline;
                process.recorder.handle_stored();
            }
            if at == self.leader {
                self.commits.push(Commit {
                    second,
                    timestamp: last_commit.advance(clock.wall_ms + self.timeline.lead_ms()),
                    error_seconds: errors[errors.len() - 1],
                    down_seconds: self.down_seconds,
                    is_doubted: sample.is_doubted,
                    dating_error_seconds: median_ms / 1_000,
                    run: self.run,
                    running,
                    is_healthy: (0..running).filter(|at| errors[*at] == 0 && reported[*at] == Some(0)).count()
                        > errors.len() / 2,
                });
            }
        }
    }

    /// Returns true if most clocks were wrong at a commit, and no right clock gave evidence of it.
    fn is_hidden(&self, wrong: &Commit) -> bool {
        let exposes = |right: &Commit| {
            let down_seconds = right.down_seconds - wrong.down_seconds;
            // The time from the last commit to the next start looks like downtime too.
            let setback_seconds = wrong.dating_error_seconds * (right.second - wrong.second).signum()
                - down_seconds.abs()
                - 2 * right.run.abs_diff(wrong.run) as i64;
            let is_heard = !right.is_doubted || wrong.dating_error_seconds.abs() < 3_600;
            right.error_seconds == 0 && is_heard && (right.run == wrong.run || setback_seconds >= NOTICED_SECONDS)
        };
        wrong.dating_error_seconds != 0 && !self.commits.iter().any(exposes)
    }

    /// Checks that a true time is right, refused or beyond evidence. Returns true if it resolves.
    fn check(&self, seed: u64, second: i64) -> bool {
        let Some(resolved) = self.timeline.resolve(clock_at(second, 0).wall_ms) else { return false };
        let (included, left_out) = self.commits.split_at(self.commits.partition_point(|it| it.timestamp <= resolved));
        let (last, next) = (included.last(), left_out.first());
        let is_right = last.is_none_or(|it| it.second < second + NOTICED_SECONDS)
            && next.is_none_or(|it| it.second > second - NOTICED_SECONDS);
        assert!(
            is_right || last.into_iter().chain(next).any(|it| self.is_hidden(it)),
            "seed {seed}: second {second} resolves between {last:?} and {next:?} by {:?}",
            self.timeline
        );
        true
    }
}

#[test]
fn a_time_is_right_or_refused_wherever_a_wrong_clock_left_evidence() {
    for seed in 0..SEEDS {
        let world = World::play(seed, if seed.is_multiple_of(3) { 3 } else { 1 }, true);
        for commit in world.commits.iter().step_by(world.commits.len() / 30) {
            for shift in [0, -10, commit.error_seconds] {
                world.check(seed, commit.second + shift);
            }
        }
    }
}

#[test]
fn one_wrong_clock_makes_no_time_wrong_and_costs_none_while_it_is_outvoted() {
    for seed in 0..SEEDS {
        let world = World::play(seed, if seed.is_multiple_of(3) { 1 } else { 3 }, false);
        for (at, commit) in world.commits.iter().enumerate().step_by(world.commits.len() / 30) {
            // Readings are seconds old, and long histories lose their oldest periods.
            let mut near = world.commits.iter().take(at + 3).skip(at.saturating_sub(10));
            let is_healthy =
                near.all(|it| it.is_healthy && it.running == commit.running) && world.commits.len() - at < 400;
            let resolves = world.check(seed, commit.second);
            assert!(resolves || !is_healthy, "seed {seed}: {commit:?} is refused by {:?}", world.timeline);
        }
    }
}
