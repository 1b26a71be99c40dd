//! The engine's configuration.

use crate::transport::TransportOptions;
use rockpool_engine::scrub::ScrubSettings;
use rockpool_engine::{Config, NodeId, NodeLimits, StagingLimits, StartMode, Timing};
use rockpool_os::memory::budgeted;
use rockpool_rocks::StateOptions;
use std::path::PathBuf;
use std::time::Duration;

/// The settings for opening an engine.
#[derive(Clone, Debug)]
pub struct EngineOptions {
    /// The data folder, created if missing. Only one process may use it.
    pub data_dir: PathBuf,
    pub node: NodeId,
    /// If true, an empty folder starts a new single-node cluster. Otherwise the node waits to be added to an existing
    /// one. Ignored if the folder holds state.
    pub bootstrap: bool,
    /// How nodes reach each other.
    pub transport: TransportOptions,
    /// Memory settings of the state store.
    pub state: StateOptions,
    /// The scrub's schedule and rate limits.
    pub scrub: ScrubSettings,
    pub limits: NodeLimits,
    pub timing: Timing,
    /// The memory and disk space for large transactions.
    pub staging: StagingLimits,
    /// The limit on requests queued for the node thread, beyond which new ones are rejected.
    pub requests_max: usize,
    /// How long overwritten versions remain readable.
    pub keep_versions: Duration,
}

impl EngineOptions {
    /// Returns the production defaults for the memory that this process has.
    pub fn new(data_dir: PathBuf, node: NodeId) -> Self {
        EngineOptions {
            data_dir,
            node,
            bootstrap: false,
            transport: TransportOptions::default(),
            state: budgeted_state(),
            scrub: ScrubSettings::default(),
            limits: budgeted_limits(),
            timing: Timing::default(),
            staging: StagingLimits::default(),
            requests_max: 10_000,
            keep_versions: Duration::from_secs(600),
        }
    }

    pub(crate) fn to_node_config(&self, seed: u64) -> Config {
        let start = if self.bootstrap { StartMode::Bootstrap } else { StartMode::Join };
        let mut config = Config::new(self.node, start, seed);
        config.limits = self.limits;
        config.timing = self.timing;
        config
    }
}

fn budgeted_state() -> StateOptions {
    let StateOptions { block_cache_bytes, write_buffer_bytes } = StateOptions::default();
    StateOptions { block_cache_bytes: budgeted(block_cache_bytes), write_buffer_bytes: budgeted(write_buffer_bytes) }
}

/// `log_bytes_max` stays as it is. A follower must have room for all that a larger leader leaves uncommitted, or it
/// could never take the entry that commits it.
fn budgeted_limits() -> NodeLimits {
    let full = NodeLimits::default();
    NodeLimits {
        log_keep_bytes: budgeted(full.log_keep_bytes),
        log_flush_bytes: budgeted(full.log_flush_bytes),
        uncommitted_bytes_max: budgeted(full.uncommitted_bytes_max as usize) as u64,
        window_commits_max: budgeted(full.window_commits_max),
        window_bytes_max: budgeted(full.window_bytes_max),
        requests_bytes_max: budgeted(full.requests_bytes_max),
        ..full
    }
}
