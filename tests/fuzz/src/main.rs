//! libFuzzer around the target that `FUZZ_TARGET` names; without it, the targets are listed. The seeds are written into the
//! folder `FUZZ_SEEDS` first. `scripts/fuzz` builds and runs this.

#![no_main]

use std::path::Path;
use std::sync::LazyLock;
use std::{env, fs, process};

use libfuzzer_sys::{fuzz_mutator, fuzz_target, fuzzer_mutate};
use rockpool_base::Stream;
use rockpool_fuzz::{TARGETS, Target, mutate};

/// Bytes by which one mutation may lengthen a field.
const GROWTH_BYTES: usize = 64;

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = env::var("FUZZ_TARGET").unwrap_or_default();
    TARGETS.iter().find(|target| target.name == name).unwrap_or_else(|| {
        TARGETS.iter().for_each(|target| println!("{}", target.name));
        process::exit(if name.is_empty() { 0 } else { 2 })
    })
});

fn write_seeds() {
    let target = *TARGET;
    let Some(folder) = env::var_os("FUZZ_SEEDS") else { return };
    for (number, seed) in (target.seeds)().iter().enumerate() {
        fs::write(Path::new(&folder).join(format!("seed-{number}")), seed).expect("FUZZ_SEEDS can be written to");
    }
}

fuzz_target!(init: write_seeds(), |input: &[u8]| {
    (TARGET.run)(input);
});

fuzz_mutator!(|data: &mut [u8], size: usize, size_max: usize, seed: u32| {
    let mutated = mutate(&data[..size], &mut Stream::new(seed.into(), "mutation"), &|bytes, _| {
        let (size, room) = (bytes.len(), bytes.len() + GROWTH_BYTES);
        bytes.resize(room, 0);
        let size = fuzzer_mutate(bytes, size, room);
        bytes.truncate(size);
    });
    let size = mutated.len().min(size_max);
    data[..size].copy_from_slice(&mutated[..size]);
    size
});
