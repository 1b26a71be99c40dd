//! A seeded random number generator (SplitMix64) with labelled streams.
//!
//! Each component creates its own stream under a label. An extra draw in one component then changes nothing in another,
//! and a seed stays comparable between versions of a program. The numbers suit simulation, jitter and load generation.
//! Never use them for secrets: a few draws reveal the state.

/// A generator whose output depends only on its seed and label.
#[derive(Clone, Debug)]
pub struct Rng {
    state: u64,
}

/// The counter's increment: 2^64 divided by the golden ratio, which visits every 64-bit number.
const GOLDEN_RATIO_INCREMENT: u64 = 0x9e37_79b9_7f4a_7c15;

impl Rng {
    /// Creates the stream called `label` for a seed.
    pub fn new(seed: u64, label: &str) -> Rng {
        Rng { state: label.bytes().fold(mix(seed, label.len() as u64), |state, byte| mix(state, u64::from(byte))) }
    }

    /// Draws a uniformly distributed number.
    pub fn next_u64(&mut self) -> u64 {
        let drawn = mix(self.state, 0);
        self.state = self.state.wrapping_add(GOLDEN_RATIO_INCREMENT);
        drawn
    }

    /// A number in `0..bound`; zero for a bound of zero.
    pub fn below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// A number in `from..=to`; `from` if the range is empty.
    pub fn between(&mut self, from: u64, to: u64) -> u64 {
        from + self.below(to.saturating_sub(from).saturating_add(1))
    }

    /// Returns true with a probability of `parts` in a thousand.
    pub fn permille(&mut self, parts: u64) -> bool {
        self.below(1000) < parts
    }

    /// Picks a random element, or `None` from an empty slice.
    pub fn pick<'a, T>(&mut self, from: &'a [T]) -> Option<&'a T> {
        let at = self.below(from.len() as u64) as usize;
        from.get(at)
    }
}

/// Hashes two numbers into one: each input bit changes about half of the output bits. Use it for values that must look
/// random but depend only on their arguments.
pub fn mix(a: u64, b: u64) -> u64 {
    let mut z = a.wrapping_add(b.wrapping_add(1).wrapping_mul(GOLDEN_RATIO_INCREMENT));
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_outputs(seed: u64, label: &str) -> Vec<u64> {
        let mut stream = Rng::new(seed, label);
        (0..8).map(|_| stream.next_u64()).collect()
    }

    #[test]
    fn streams_repeat_and_are_independent() {
        assert_eq!(first_outputs(7, "network"), first_outputs(7, "network"));
        let all: std::collections::BTreeSet<u64> = [
            first_outputs(7, "network"),
            first_outputs(8, "network"),
            first_outputs(7, "disk"),
            first_outputs(7, ""),
            first_outputs(7, "\0"),
        ]
        .concat()
        .into_iter()
        .collect();
        assert_eq!(all.len(), 40);
    }

    #[test]
    fn draws_are_uniform_within_their_range() {
        let mut stream = Rng::new(7, "range");
        let mut counts = [0; 10];
        (0..10_000).for_each(|_| counts[stream.below(10) as usize] += 1);
        assert!(counts.iter().all(|count| (880..1_120).contains(count)), "{counts:?}");
        assert_eq!((stream.below(0), stream.between(5, 5), stream.between(5, 4)), (0, 5, 5));
        assert!((0..100).all(|_| (3..=6).contains(&stream.between(3, 6))));
        assert!(stream.between(0, u64::MAX) != stream.between(0, u64::MAX));
        assert_eq!((stream.pick(&[9]), stream.pick::<u8>(&[])), (Some(&9), None));
        assert!(stream.permille(1000) && !stream.permille(0));
    }
}
