//! Runs a fixed scenario against a release, and records its JSON output, exit statuses, routes and metrics.
//!
//! Step names appear in the recorded snapshots: add steps, but do not rename or remove any.

mod commands;
mod exits;
mod http;
mod node;
mod socket;

use crate::fixture::write::populate;
use crate::surface::Surface;
use crate::test_env::TestEnv;
use anyhow::Result;

pub(crate) fn run() -> Result<Surface> {
    let folder = tempfile::tempdir()?;
    let mut env = TestEnv::start(folder.path())?;
    let mut pool = populate(&env)?;
    socket::exercise_socket_requests(&env, &pool)?;
    http::exercise_device_web_routes(&env, &pool)?;
    exits::device_exit_statuses(&env, &pool)?;
    commands::run(&env, &mut pool)?;
    node::run(&env)?;
    commands::record_events_and_close(&env, pool)?;
    env.stop_node()?;
    exits::record_offline_statuses(&env)?;
    Ok(env.seen.into_inner())
}
