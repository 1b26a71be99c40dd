//! What a store may know of its keys to find them faster. `codec/key.rs` has their layout.

/// Bytes at the start of a key that say its group, generation and kind. Keys of one kind tend to be written in order.
pub const KIND_BYTES: usize = 17;

/// What all versions of a key share: the stored key without its timestamp. Any other stored key is its own stem.
///
/// Stores keep filters over stems on disk, so what this answers for a key must never change.
pub fn stem(key: &[u8]) -> &[u8] {
    match key.split_last_chunk::<8>() {
        Some((stem @ [.., 0, 0], _)) if stem.get(KIND_BYTES - 1) == Some(&b'd') => stem,
        _ => key,
    }
}

/// After all versions of the key that `version` is one of, and before those of the next key.
pub fn after_stem(version: &[u8]) -> Vec<u8> {
    [stem(version), &[0xff; 9]].concat()
}
