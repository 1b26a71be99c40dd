//! Seed selection for randomized tests: a few by default, or any range given by `ROCKPOOL_SEEDS=FROM..TO`.

/// Runs `test` for each seed; a failure names its seed.
#[allow(clippy::disallowed_methods)] // The variable configures the test, not the state machine.
pub(crate) fn for_each_seed(name: &str, short: std::ops::Range<u64>, test: impl Fn(u64)) {
    let asked = std::env::var("ROCKPOOL_SEEDS").ok().map(|text| {
        let (from, to) = text.split_once("..").expect("ROCKPOOL_SEEDS=FROM..TO");
        from.parse().expect("a number")..to.parse().expect("a number")
    });
    let many = asked.is_some();
    let stride = if many || std::env::var_os("ROCKPOOL_ALL_CASES").is_some() { 1 } else { 5 };
    for seed in asked.unwrap_or(short).step_by(stride) {
        if many && seed.is_multiple_of(100) {
            eprintln!("seed {seed}");
        }
        let hint = RerunHint(name, seed);
        test(seed);
        std::mem::forget(hint);
    }
}

/// A guard that prints how to rerun a seed when its test panics.
struct RerunHint<'a>(&'a str, u64);

impl Drop for RerunHint<'_> {
    fn drop(&mut self) {
        let RerunHint(name, seed) = self;
        eprintln!("seed {seed} fails: ROCKPOOL_SEEDS={seed}..{} cargo test -p rockpool-peer-core {name}", *seed + 1);
    }
}
