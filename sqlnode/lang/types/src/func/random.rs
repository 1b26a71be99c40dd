//! `random` and `setseed`. A seed selects PostgreSQL's generator, xoroshiro128**, so that both give the same numbers.
//! Nothing but `random` draws from it.

use super::arguments::{float_arg, invalid_parameter_error};
use super::entry::{Call, Entry};
use crate::datum::Value;
use crate::error::Result;

const FRACTION_BITS: u32 = 52;

/// Returns the `nth` number of SplitMix64.
fn split_mix(seed: u64, nth: u64) -> u64 {
    let bits = seed.wrapping_add(nth.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

fn set_seed(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let given = float_arg(&a[0]);
    if !(-1.0..=1.0).contains(&given) {
        return Err(invalid_parameter_error(format!("setseed parameter {given} is out of allowed range [-1,1]")));
    }
    let seed = (given * ((1u64 << FRACTION_BITS) - 1) as f64) as i64 as u64;
    call.context.settings.set_random_state([split_mix(seed, 1), split_mix(seed, 2)])?;
    Ok(Value::text(""))
}

pub(super) fn random(_: &[Value], call: &Call<'_>) -> Result<Value> {
    let bits = if let Some([first, second]) = call.context.settings.random_state() {
        let mixed = first ^ second;
        call.context
            .settings
            .set_random_state([first.rotate_left(24) ^ mixed ^ (mixed << 16), mixed.rotate_left(37)])?;
        first.wrapping_mul(5).rotate_left(7).wrapping_mul(9)
    } else {
        let mut bytes = [0; 8];
        call.context.random.fill(&mut bytes);
        u64::from_be_bytes(bytes)
    };
    Ok(Value::Float8((bits >> (64 - FRACTION_BITS)) as f64 / (1u64 << FRACTION_BITS) as f64))
}

pub(super) const VERSION_7_FUNCTIONS: &[Entry] = &[Entry::scalar("setseed", "float8", "void", set_seed).volatile()];
