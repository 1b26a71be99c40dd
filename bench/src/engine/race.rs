//! Systems take turns at a load. Those that are compared run right after each other, in an order that each round reverses;
//! the others stay up meanwhile, at rest.

use super::etcd::Etcd;
use super::pgbench;
use super::plot::{self, Bar};
use super::postgres::Postgres;
use super::results::{Goal, Results, Row, Series};
use super::settings::Settings;
use crate::load::{self, Run};
use crate::report::{ms, number, spread};
use crate::server::Place;
use crate::sql::{self, Load};
use crate::usage::Usage;
use anyhow::Result;
use rockpool_e2e::{Cluster, Process};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;

/// Who is asked.
#[derive(Clone, Copy)]
pub(super) enum Target<'a> {
    /// The node that leads when the run begins.
    Leader(&'a Cluster),
    /// One that does not.
    Follower(&'a Cluster),
    /// All nodes alike.
    Spread(&'a Cluster),
    /// The primary.
    Postgres(&'a Postgres),
    /// The leader. Whatever the others' work, etcd's is puts.
    Etcd(&'a Etcd),
}

impl Target<'_> {
    fn name(self) -> String {
        match self {
            Target::Leader(_) => "at the leader".into(),
            Target::Follower(_) => "at a follower".into(),
            Target::Spread(cluster) => format!("over {} nodes", cluster.nodes.len()),
            Target::Postgres(postgres) if postgres.processes.len() == 1 => "PostgreSQL alone".into(),
            Target::Postgres(_) => "PostgreSQL quorum".into(),
            Target::Etcd(_) => "etcd".into(),
        }
    }

    fn who(self) -> String {
        match self {
            Target::Postgres(_) | Target::Etcd(_) => self.name(),
            _ => format!("Rockpool {}", self.name()),
        }
    }

    /// Where its SQL connections go.
    pub(super) fn places(self) -> Result<Vec<Place>> {
        Ok(match self {
            Target::Leader(cluster) => vec![Place::of(&cluster.nodes[cluster.leader()?])],
            Target::Follower(cluster) => vec![Place::of(&cluster.nodes[(cluster.leader()? + 1) % cluster.nodes.len()])],
            Target::Spread(cluster) => cluster.nodes.iter().map(Place::of).collect(),
            Target::Postgres(postgres) => vec![postgres.place.clone()],
            Target::Etcd(_) => Vec::new(),
        })
    }

    /// The processes of the whole system.
    pub(super) fn pids(self) -> Vec<u32> {
        match self {
            Target::Leader(cluster) | Target::Follower(cluster) | Target::Spread(cluster) => {
                cluster.nodes.iter().flat_map(|node| &node.process).map(Process::pid).collect()
            }
            Target::Postgres(Postgres { processes, .. }) | Target::Etcd(Etcd { processes, .. }) => {
                processes.iter().map(Process::pid).collect()
            }
        }
    }
}

/// What each connection does.
#[derive(Clone, Copy)]
pub(super) enum Work {
    /// One statement.
    Sql(Load),
    /// pgbench's transaction, at this isolation level.
    Tpcb(&'static str),
}

/// What ours are held against.
pub(super) struct Yardstick<'a> {
    /// What the goal calls it.
    pub name: &'static str,
    /// It, if it runs.
    pub target: Option<Target<'a>>,
    /// How many times its rate ours should be, if there is a goal.
    pub least: Option<f64>,
}

/// One load, and all who run it.
pub(super) struct Heat<'a> {
    /// The load's name.
    pub what: String,
    /// What each connection does.
    pub work: Work,
    /// How many there are.
    pub connections: usize,
    /// Each of these is held against each of `rivals`.
    pub ours: Vec<Target<'a>>,
    /// The highest of their goals is marked in the plot.
    pub rivals: Vec<Yardstick<'a>>,
}

impl Heat<'_> {
    fn targets(&self) -> Vec<Target<'_>> {
        self.ours.iter().copied().chain(self.rivals.iter().filter_map(|rival| rival.target)).collect()
    }

    fn title(&self) -> String {
        format!("{}, {} connection{}", self.what, self.connections, if self.connections == 1 { "" } else { "s" })
    }
}

/// What a part works with.
pub(super) struct Stage<'a> {
    /// The part's name.
    pub name: &'a str,
    /// Its own folder.
    pub folder: &'a Path,
    /// What was asked for.
    pub settings: &'a Settings,
    /// Where its findings go.
    pub results: &'a mut Results,
}

impl Stage<'_> {
    /// Runs all rounds of all heats, and notes figures, goals and a plot. Who fails is out of that heat, without a figure.
    pub(super) async fn race(&mut self, title: &str, heats: &[Heat<'_>]) -> Result<()> {
        // What setting up has left to do is not the first runner's to pay.
        Usage::at_rest(&heats.iter().flat_map(Heat::targets).flat_map(Target::pids).collect::<Vec<_>>()).await;
        rustix::fs::syncfs(std::fs::File::open(self.folder)?)?;
        let (next_id, rounds) = (Arc::new(AtomicI64::new(sql::SELECT_ROWS)), self.settings.rounds);
        let mut lanes: Vec<Vec<(Target, Vec<Run>)>> =
            heats.iter().map(|heat| heat.targets().into_iter().map(|target| (target, Vec::new())).collect()).collect();
        for round in 0..rounds {
            for (heat, lanes) in heats.iter().zip(&mut lanes) {
                for at in load::order(round, lanes.len()) {
                    let (target, runs) = &mut lanes[at];
                    if round > 0 && runs.is_empty() {
                        continue;
                    }
                    let what = format!("{}, {}", heat.title(), target.who());
                    match self.run(heat, *target, &next_id).await {
                        Ok(run) => {
                            eprintln!("  round {} of {rounds}: {what}: {}/s", round + 1, number(run.rate));
                            runs.push(run);
                        }
                        Err(error) => {
                            self.results.fail(&what, &error);
                            runs.clear();
                        }
                    }
                }
            }
        }
        let mut bars = Vec::new();
        for (heat, lanes) in heats.iter().zip(lanes) {
            let series = lanes.iter().map(|(target, runs)| Series::of(&heat.title(), &target.who(), runs));
            self.judge(heat, series.collect::<Result<_>>()?, &mut bars);
        }
        self.results.plots.push((self.name.to_owned(), plot::bars(title, &bars)));
        Ok(())
    }

    async fn run(&self, heat: &Heat<'_>, target: Target<'_>, next_id: &Arc<AtomicI64>) -> Result<Run> {
        let (count, time, places, pids) = (heat.connections, self.settings.time(), target.places()?, target.pids());
        match (target, heat.work) {
            (Target::Etcd(etcd), _) => load::closed_loop(etcd.connections(count, next_id).await?, time, &pids).await,
            (_, Work::Sql(load)) => {
                load::closed_loop(sql::connections(&places, load, count, next_id).await?, time, &pids).await
            }
            (_, Work::Tpcb(level)) => pgbench::run(self.folder, &places, count, level, time, &pids).await,
        }
    }

    /// Holds a heat's `series`, one for each of its targets, against its goals.
    fn judge(&mut self, heat: &Heat, series: Vec<Series>, bars: &mut Vec<Bar>) {
        let mut of_rivals = series[heat.ours.len()..].iter();
        let mut mark = None;
        for rival in &heat.rivals {
            let theirs = rival.target.and_then(|_| of_rivals.next()).map_or(&[][..], |series| &series.rates);
            let Some(least) = rival.least else { continue };
            mark = mark.into_iter().chain((!theirs.is_empty()).then(|| least * spread(theirs).1)).reduce(f64::max);
            self.results.rows.extend(heat.ours.iter().zip(&series).map(|(target, ours)| Row {
                what: format!("{} {}", heat.title(), target.name()),
                unit: "/s",
                ours: ours.rates.clone(),
                goal: Goal::Times { least, rival: rival.name.into(), theirs: theirs.to_vec() },
                failed: ours.failed,
            }));
        }
        for (at, series) in series.into_iter().enumerate().filter(|(_, series)| !series.rates.is_empty()) {
            let [rate, p50, p99] =
                [spread(&series.rates).1, ms(&series.times, 0.5), ms(&series.times, 0.99)].map(number);
            let note = match series.failed {
                0 => format!("{rate}/s; p50 {p50} ms, p99 {p99} ms"),
                failed => format!("{rate}/s; {failed} failed"),
            };
            let (label, values, stressed) = (series.who.clone(), series.rates.clone(), at < heat.ours.len());
            bars.push(Bar { group: heat.title(), label, values, goal: mark.filter(|_| stressed), note, stressed });
            self.results.series.push(series);
        }
    }
}
