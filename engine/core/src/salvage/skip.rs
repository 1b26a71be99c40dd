//! Finds the end of an unreadable key range by exponential search.
//!
//! A store does not say which keys a corrupt block held, but a scan that starts after the block succeeds. The search
//! treats a key's first bytes as one big-endian number.

/// The number of leading key bytes that the search distinguishes.
const PRECISION_BYTES: usize = 128;

type Number = [u8; PRECISION_BYTES];

/// Adds 2 to the power of `bit`. Returns `None` on overflow.
fn add_bit(mut number: Number, bit: usize) -> Option<Number> {
    let last = (PRECISION_BYTES - 1).checked_sub(bit / 8)?;
    let mut carry = 1 << (bit % 8);
    for byte in number[..=last].iter_mut().rev() {
        let overflowed;
        (*byte, overflowed) = byte.overflowing_add(carry);
        if !overflowed {
            return Some(number);
        }
        carry = 1;
    }
    None
}

/// Returns the key after `start` at which scans stop failing, or `None` if they fail up to the last key.
pub(super) fn next_readable_key(start: &[u8], scan_fails_at: impl Fn(&[u8]) -> bool) -> Option<Vec<u8>> {
    let mut unreadable = [0; PRECISION_BYTES];
    let shared = start.len().min(PRECISION_BYTES);
    unreadable[..shared].copy_from_slice(&start[..shared]);
    let mut advance = |bit| {
        let further = add_bit(unreadable, bit).filter(|further| scan_fails_at(further));
        further.map(|further| unreadable = further).is_some()
    };
    let mut bits = 0;
    while advance(bits) {
        bits += 1;
    }
    for bit in (0..bits).rev() {
        advance(bit);
    }
    let mut key = add_bit(unreadable, 0)?.to_vec();
    while key.pop_if(|byte| *byte == 0).is_some() {}
    Some(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_ends_just_after_the_unreadable_range() {
        for (start, end) in
            [(&b""[..], &b"a"[..]), (b"row 17", b"row 95"), (b"a\xff\xff", b"b\0\x01"), (&[7; 300], &[8])]
        {
            assert_eq!(next_readable_key(start, |key| key < end).as_deref(), Some(end));
        }
        assert_eq!(next_readable_key(b"a", |_| true), None);
        assert!(next_readable_key(&[7; 300], |_| false).unwrap() > vec![7; 300], "the search always advances");
    }
}
