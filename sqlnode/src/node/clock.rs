//! Drives `rockpool_database::clock`: reads the members' clocks, keeps the judge's record in the data folder, and stores
//! the timeline.

use std::convert::Infallible;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use rockpool_cluster::identity::{read_small_file, write_atomically};
use rockpool_database::clock::{ClockRecord, NodeClock, Recorder, Sample};
use rockpool_database::database::{DbError, write_timeline};
use rockpool_proto::operations::v1::Empty;
use rockpool_proto::operations::v1::operations_client::OperationsClient;
use rockpool_runtime::{Engine, NodeId, Role, VERSION_8};
use tokio::time::{sleep, timeout};

use super::NodeContext;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// It bounds the error of a reading.
const READING_TIMEOUT: Duration = Duration::from_secs(2);
const SAVE_INTERVAL: Duration = Duration::from_secs(600);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
const FIRST_SAMPLE_RETRY_DELAY: Duration = Duration::from_millis(50);

pub(super) fn open(folder: &Path) -> Arc<NodeClock> {
    let text = read_small_file(&folder.join(ClockRecord::FILE)).map_err(|error| error.to_string());
    let record =
        text.and_then(|text| text.map(|it| serde_json::from_str(&it)).transpose().map_err(|it| it.to_string()));
    Arc::new(NodeClock::new(record.unwrap_or_else(|error| {
        tracing::warn!(error, "{} can't be read, so the clock counts as having leapt", ClockRecord::FILE);
        Some(ClockRecord::default())
    })))
}

pub(super) async fn run(context: Arc<NodeContext>) {
    let both = async { tokio::join!(biased; judge_forever(&context), record_timeline(&context)) };
    context.stopping.run_until_cancelled(both).await;
    context.dated.cancel();
}

/// Asks the other members for their time, and judges this host's clock.
pub(super) async fn check(context: &NodeContext) {
    let mut others: Vec<NodeId> = context.table.all().iter().map(|member| member.node_id).collect();
    others.retain(|node| *node != context.identity.node_id);
    join_all(others.iter().map(|node| read_member(context, *node))).await;
    context.clock.with_judge(|judge, now| judge.check(now, &others));
}

async fn read_member(context: &NodeContext, node: NodeId) {
    let Some(client) = context.table.client(node) else { return };
    let mut client = OperationsClient::new(client.into_channel());
    let asked = Instant::now();
    // A process that was paused finds the reply before it notices the timeout.
    if let Ok(Ok(reply)) = timeout(READING_TIMEOUT, client.clock(Empty {})).await
        && asked.elapsed() < READING_TIMEOUT
    {
        context.clock.with_judge(|judge, now| {
            judge.handle_reading(now, node, reply.get_ref().wall_ms, reply.get_ref().has_leapt)
        });
    }
}

async fn judge_forever(context: &NodeContext) -> Infallible {
    let (mut doubt, mut saved) = (None, None::<Instant>);
    let mut is_unsaved = context.clock.is_unsaved.subscribe();
    loop {
        check(context).await;
        let is_awaited = *is_unsaved.borrow();
        let verdict = context.clock.verdict();
        if is_awaited || verdict.doubt != doubt || saved.is_none_or(|at| at.elapsed() >= SAVE_INTERVAL) {
            match verdict.warning() {
                Some(warning) => tracing::warn!("{warning}; see `rockpool-node doctor`"),
                None if doubt.is_some() => tracing::info!("the node trusts its clock again"),
                None => {}
            }
            save_record(context).await;
            (doubt, saved) = (verdict.doubt, Some(Instant::now()));
        }
        if is_awaited {
            context.clock.is_unsaved.send_replace(false);
        }
        let _ = timeout(CHECK_INTERVAL, is_unsaved.wait_for(|it| *it)).await;
    }
}

async fn save_record(context: &NodeContext) {
    let text = serde_json::json!(context.clock.with_judge(|judge, now| judge.record(now))).to_string();
    let path = context.folder.join(ClockRecord::FILE);
    let save = move || if overwrite(&path, &text) { Ok(()) } else { write_atomically(&path, text.as_bytes(), 0o600) };
    if let Ok(Err(error)) = tokio::task::spawn_blocking(save).await {
        tracing::warn!(%error, "the time is not recorded, so the next start may doubt its clock");
    }
}

/// Overwrites a record of the same length, and returns whether it did. Within one sector that is atomic too, and it writes
/// far fewer pages than a new file does.
fn overwrite(path: &Path, text: &str) -> bool {
    let write = |file: File| file.write_all_at(text.as_bytes(), 0).and_then(|()| file.sync_data());
    path.symlink_metadata().is_ok_and(|found| found.is_file() && found.len() == text.len() as u64)
        && File::options().write(true).open(path).and_then(write).is_ok()
}

async fn record_timeline(context: &NodeContext) {
    let Some(engine) = &context.engine else { return context.dated.cancel() };
    let mut recorder = Recorder::default();
    loop {
        let sampled = take_sample(context, engine, &mut recorder).await;
        if !sampled.as_ref().is_err_and(DbError::is_retryable) {
            context.dated.cancel();
        }
        if let Err(error) = sampled {
            tracing::debug!(%error, "the timeline can't be brought up to date now");
        }
        sleep(if context.dated.is_cancelled() { SAMPLE_INTERVAL } else { FIRST_SAMPLE_RETRY_DELAY }).await;
    }
}

async fn take_sample(context: &NodeContext, engine: &Engine, recorder: &mut Recorder) -> Result<(), DbError> {
    let database = context.database.with_reserve();
    let last_commit = database.begin().await?.read_timestamp();
    if recorder.is_new() {
        engine.set_timestamp_lead(database.timeline()?.lead_ms());
        check(context).await;
    }
    let (stored, clock) = (database.timeline()?, engine.commit_clock());
    let records = engine.status().groups.iter().any(|it| it.role == Role::Leader && it.version >= Some(VERSION_8));
    let sample = context.clock.with_judge(|judge, now| Sample::new(judge, now, clock, last_commit, records));
    let changed = recorder.handle_sample(sample, &stored);
    engine.set_timestamp_lead(changed.as_ref().unwrap_or(&stored).lead_ms());
    let Some(timeline) = changed else { return Ok(()) };
    database.transaction(|tx| write_timeline(tx, &timeline)).await?;
    recorder.handle_stored();
    if timeline.lead_ms() > stored.lead_ms() {
        tracing::warn!(lead_ms = timeline.lead_ms(), "the clock was set back, so commit timestamps run ahead of it");
    }
    Ok(())
}
