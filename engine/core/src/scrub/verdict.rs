//! What follows from the voters' fingerprints of a slice.

use crate::codec::{Digest, Slice, Summary};
use bytes::Bytes;
use rockpool_proto::NodeId;
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// This is what the slice holds.
    Agreed(Digest),
    /// Look at less, up to this key: different pairs may be damaged on different nodes.
    Narrow(Bytes),
    /// Those who were not heard could decide it.
    TooFew,
    /// It is one pair, and most voters have it damaged. Those who have not are of one mind.
    MostDamaged,
    /// It is one pair, and sound copies differ without a majority.
    Split,
}

/// Weighs what was heard of a group's `voters`.
pub(super) fn weigh(slice: &Slice, voters: usize, heard: &BTreeMap<NodeId, Summary>) -> Verdict {
    let inside = |key: &&Bytes| slice.start < **key && **key < slice.end;
    if let Some(end) = heard.values().map(|summary| &summary.end).filter(inside).min() {
        return Verdict::Narrow(end.clone());
    }
    let sound: Vec<Digest> = heard.values().filter_map(|summary| summary.digest).collect();
    let (all, one_mind) = (heard.len() == voters, sound.windows(2).all(|two| two[0] == two[1]));
    // Half are enough when the other half know that they are damaged.
    let needed = if all && one_mind { voters.div_ceil(2) } else { voters / 2 + 1 };
    if let Some(digest) = sound.iter().find(|digest| sound.iter().filter(|other| other == digest).count() >= needed) {
        return Verdict::Agreed(*digest);
    }
    match heard.values().filter_map(|summary| summary.middle.as_ref()).filter(inside).min() {
        Some(middle) if all || heard.len() > needed => Verdict::Narrow(middle.clone()),
        _ if !all => Verdict::TooFew,
        _ if one_mind => Verdict::MostDamaged,
        _ => Verdict::Split,
    }
}
