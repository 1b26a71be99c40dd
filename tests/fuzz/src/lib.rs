//! Fuzz targets for all code that parses input from unauthenticated clients, pool members and other nodes.
//!
//! A decoder must not panic, and the data that it accepts must not crash the code behind it. Each target is therefore a
//! production state machine or listener, fed through its untrusted input. The harness does what an attacker could: it
//! signs, logs in and computes checksums.
//!
//! ```text
//!   seeds (an honest run, recorded on each start) ─┐
//!   found/TARGET/* (past crashes) ─────────────────┴─> mutate ─> target ─> no panic, hang or unbounded memory
//! ```
//!
//! `make test` runs the seeds, the past crashes and a fixed sequence of mutations. `make fuzz` runs coverage-guided
//! libFuzzer. See `docs/internals/fuzzing.md`.

mod backup;
mod device;
mod engine;
mod formats;
mod lan;
mod link;
mod live;
mod node;
mod script;
mod sctp;
mod sql;
mod trust;
mod turn;

pub use script::mutate;

/// A fuzz target: one entry point for untrusted input.
pub struct Target {
    /// The name accepted by `make fuzz ONLY=`.
    pub name: &'static str,
    /// Runs one input, and panics on a bug. Returns whether the input was accepted as valid, so that a test can check
    /// that the seeds still pass validation.
    pub run: fn(&[u8]) -> bool,
    /// Generates the valid inputs of the initial corpus.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

macro_rules! targets {
    ($($name:ident: $run:path, $seeds:path;)*) => {
        /// All fuzz targets.
        pub const TARGETS: &[Target] = &[$(Target { name: stringify!($name), run: $run, seeds: $seeds }),*];

        #[cfg(test)]
        mod short {
            $(#[test]
            fn $name() {
                super::tests::smoke_test(stringify!($name));
            })*
        }
    };
}

targets! {
    pg_login: node::pg::fuzz_login, node::pg::login_seeds;
    pg_messages: node::pg::fuzz_session_messages, node::pg::message_seeds;
    grpc: node::grpc::fuzz_grpc_call, node::grpc::seeds;
    turn: turn::fuzz_packets, turn::seeds;
    sql: sql::fuzz_statements, sql::statement_seeds;
    values: sql::fuzz_parameter_values, sql::value_seeds;
    frames: device::fuzz_frames, device::frame_seeds;
    entries: device::fuzz_entries, device::entry_seeds;
    signals: device::fuzz_signals, device::signal_seeds;
    live: live::fuzz_packets, live::seeds;
    manifests: formats::fuzz_manifests, formats::manifest_seeds;
    sdp: formats::fuzz_sdp, formats::sdp_seeds;
    pasted: formats::fuzz_pasted_text, formats::pasted_seeds;
    pictures: formats::fuzz_pictures, formats::picture_seeds;
    lan: lan::fuzz_datagrams, lan::seeds;
    sctp: sctp::fuzz_packets, sctp::seeds;
    dtls_handshake: link::fuzz_handshake, link::handshake_seeds;
    dtls_records: link::fuzz_records, link::record_seeds;
    channels: link::fuzz_channels, link::channel_seeds;
    mdns: link::fuzz_mdns, link::mdns_seeds;
    commits: trust::fuzz_commits, trust::commit_seeds;
    mls: trust::fuzz_mls, trust::mls_seeds;
    node_messages: engine::fuzz_node_messages, engine::message_seeds;
    log_records: engine::fuzz_log_records, engine::log_record_seeds;
    node_backup: backup::fuzz_node_backup, backup::node_seeds;
    device_backup: backup::fuzz_device_backup, backup::device_seeds;
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::{fs, panic};

    use rockpool_base::Rng;

    use super::*;

    const SMOKE_TEST_MUTATIONS: usize = 500;

    /// Whether any thread has panicked. The panic hook sets this flag, because a network listener survives a panic in
    /// one of its tasks.
    static PANICKED: AtomicBool = AtomicBool::new(false);

    pub(super) fn smoke_test(name: &str) {
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            PANICKED.store(true, Ordering::SeqCst);
            before(info);
        }));
        let target = TARGETS.iter().find(|target| target.name == name).unwrap();
        let run = |input: &[u8]| {
            let valid = panic::catch_unwind(|| (target.run)(input));
            assert!(!PANICKED.load(Ordering::SeqCst), "{name} was given {}", input.escape_ascii());
            valid.unwrap()
        };
        let seeds = (target.seeds)();
        let valid = seeds.iter().filter(|seed| run(seed)).count();
        assert!(2 * valid > seeds.len(), "only {valid} of {} seeds are accepted", seeds.len());
        let found = Path::new(env!("CARGO_MANIFEST_DIR")).join("found").join(name);
        for file in fs::read_dir(found).into_iter().flatten() {
            run(&fs::read(file.unwrap().path()).unwrap());
        }
        let mut rng = Rng::new(1, name);
        for _ in 0..SMOKE_TEST_MUTATIONS {
            let seed = rng.pick(&seeds).unwrap();
            run(&mutate(seed, &mut rng, &|bytes, rng| {
                let at = rng.below(bytes.len() as u64 + 1) as usize;
                let end = bytes.len().min(at + rng.below(3) as usize);
                bytes.splice(at..end, [rng.below(256) as u8]);
            }));
        }
        node::stop();
    }
}
