//! Panels and seats by name, and the way from one panel to another.
//!
//! The questions about the way need no roster: the tree's shape follows from the paths alone. `S` sends a broadcast, `P`
//! has just received it, and [`Path::outward`] says which panels `P` passes it to:
//!
//! ```text
//!   P is S               the other panels of its cluster, and both panels below
//!   P is an ancestor     the other panels of its cluster
//!   P is anything else   both panels below
//! ```
//!
//! So each panel is entered from exactly one other.

use std::fmt;

use rockpool_proto::limits::OVERLAY_PATH_SLOTS_MAX;

/// Seats in a panel.
pub const SEATS: u8 = 3;

/// The slot in which a panel sits in the cluster below it.
const CONNECTOR: u8 = 2;

/// Slots from the centre to a panel. Never empty. A panel comes right before the panels below it in order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Path {
    /// Zero behind the last slot, so that the derived order is that of the slots.
    slots: [u8; OVERLAY_PATH_SLOTS_MAX],
    level: u8,
}

impl Path {
    /// The three panels of the centre.
    pub fn centre() -> [Path; 3] {
        [0, 1, 2].map(|slot| {
            let mut slots = [0; OVERLAY_PATH_SLOTS_MAX];
            slots[0] = slot;
            Path { slots, level: 1 }
        })
    }

    /// A path from outside; none when it is not one.
    pub fn from_slots(slots: &[u8]) -> Option<Path> {
        let (first, rest) = slots.split_first()?;
        let well_formed = *first < 3 && rest.iter().all(|slot| *slot < 2) && slots.len() <= OVERLAY_PATH_SLOTS_MAX;
        let mut padded = [0; OVERLAY_PATH_SLOTS_MAX];
        padded.get_mut(..slots.len())?.copy_from_slice(slots);
        well_formed.then_some(Path { slots: padded, level: slots.len() as u8 })
    }

    /// The slots from the centre.
    pub fn slots(&self) -> &[u8] {
        &self.slots[..self.level()]
    }

    /// Depth, 1 for the centre.
    pub fn level(&self) -> usize {
        usize::from(self.level)
    }

    /// The panel from which this one hangs; none for a centre panel.
    pub fn parent(&self) -> Option<Path> {
        (self.level > 1).then(|| self.cut(self.level() - 1))
    }

    /// The two panels that hang from this one; none on the deepest level allowed.
    pub fn children(&self) -> Option<[Path; 2]> {
        let level = self.level();
        (level < OVERLAY_PATH_SLOTS_MAX).then(|| {
            [0, 1].map(|slot| {
                let mut slots = self.slots;
                slots[level] = slot;
                Path { slots, level: self.level + 1 }
            })
        })
    }

    /// Whether `above` is this panel or one from which it hangs, however far up.
    pub fn starts_with(&self, above: &Path) -> bool {
        self.slots().starts_with(above.slots())
    }

    /// The other two panels of this panel's own cluster.
    pub fn cluster_mates(&self) -> [Path; 2] {
        let slot = self.own_slot();
        match self.parent() {
            None => {
                let centre = Path::centre();
                [1, 2].map(|step| centre[usize::from((slot + step) % 3)])
            }
            Some(parent) => {
                let mut sibling = *self;
                sibling.slots[self.level() - 1] = 1 - slot;
                [sibling, parent]
            }
        }
    }

    /// Every panel that touches this one: its cluster's and the two below.
    pub fn neighbours(&self) -> impl Iterator<Item = Path> + use<> {
        self.cluster_mates().into_iter().chain(self.children().into_iter().flatten())
    }

    /// The slots of this panel and of `other` in the cluster that they share; none when they do not touch.
    pub fn slots_beside(&self, other: &Path) -> Option<(u8, u8)> {
        if self.parent() == other.parent() {
            (self != other).then(|| (self.own_slot(), other.own_slot()))
        } else if other.parent().as_ref() == Some(self) {
            Some((CONNECTOR, other.own_slot()))
        } else {
            (self.parent().as_ref() == Some(other)).then(|| (self.own_slot(), CONNECTOR))
        }
    }

    /// The next panel on the way to `destination`; none when this is it.
    pub fn next(&self, destination: &Path) -> Option<Path> {
        let common = self.common_slots(destination);
        if self == destination {
            None
        } else if common + 1 >= self.level() && common < destination.level() {
            // Down, or straight across the cluster.
            Some(destination.cut(common + 1))
        } else {
            self.parent()
        }
    }

    /// The panels to which this one passes a broadcast that began in `source`.
    pub fn outward(&self, source: &Path) -> impl Iterator<Item = Path> + use<> {
        let across = source.starts_with(self).then(|| self.cluster_mates());
        let below = if self == source || across.is_none() { self.children() } else { None };
        across.into_iter().flatten().chain(below.into_iter().flatten())
    }

    fn common_slots(&self, other: &Path) -> usize {
        self.slots().iter().zip(other.slots()).take_while(|(here, there)| here == there).count()
    }

    fn own_slot(&self) -> u8 {
        self.slots[self.level() - 1]
    }

    /// The first slots of this path, at least one.
    fn cut(&self, level: usize) -> Path {
        let mut slots = self.slots;
        slots[level..].fill(0);
        Path { slots, level: level as u8 }
    }
}

impl fmt::Debug for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.slots())
    }
}

/// One seat of one panel, unique in a pool.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address {
    path: Path,
    /// Below [`SEATS`].
    seat: u8,
}

impl Address {
    /// An address from outside; none when it is not one.
    pub fn from_slots(slots: &[u8], seat: u32) -> Option<Address> {
        let seat = u8::try_from(seat).ok().filter(|seat| *seat < SEATS)?;
        Some(Address { path: Path::from_slots(slots)?, seat })
    }

    /// The seat that comes `step` seats after `seat` in a panel; after the last comes the first.
    pub(crate) fn of(path: Path, seat: u8, step: u8) -> Address {
        Address { path, seat: (seat % SEATS + step % SEATS) % SEATS }
    }

    /// The path of the panel that holds the seat.
    pub fn path(&self) -> Path {
        self.path
    }

    /// 0, 1 or 2.
    pub fn seat(&self) -> u8 {
        self.seat
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {}", self.path, self.seat)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    /// All panels of the first `levels` levels.
    fn panels(levels: usize) -> Vec<Path> {
        let mut all = Path::centre().to_vec();
        let mut from = 0;
        for _ in 1..levels {
            let below: Vec<Path> = all[from..].iter().filter_map(Path::children).flatten().collect();
            from = all.len();
            all.extend(below);
        }
        all
    }

    #[test]
    fn paths_from_outside_are_checked() {
        for bad in [&[][..], &[3], &[0, 2], &[255, 0], &[0; 17]] {
            assert_eq!(Path::from_slots(bad), None, "{bad:?}");
        }
        let deepest = Path::from_slots(&[1; 16]).expect("sixteen slots are allowed");
        assert_eq!(deepest.children(), None);
        assert_eq!(Path::from_slots(&[2, 1, 0, 1]).map(|path| path.slots().to_vec()), Some(vec![2, 1, 0, 1]));
        assert_eq!(Address::from_slots(&[2], 3), None);
        assert_eq!(Address::from_slots(&[2], 256), None);
    }

    #[test]
    fn paths_are_ordered_like_their_slots() {
        let all = panels(5);
        for one in &all {
            for other in &all {
                assert_eq!(one.cmp(other), one.slots().cmp(other.slots()), "{one:?} {other:?}");
            }
        }
    }

    #[test]
    fn touching_is_mutual_and_both_name_the_same_slots() {
        let all = panels(4);
        for one in &all {
            let neighbours: BTreeSet<Path> = one.neighbours().collect();
            assert_eq!(neighbours.len(), 4, "{one:?}");
            for other in &all {
                let slots = one.slots_beside(other);
                assert_eq!(slots.is_some(), neighbours.contains(other), "{one:?} {other:?}");
                assert_eq!(slots, other.slots_beside(one).map(|(there, here)| (here, there)));
                assert!(
                    slots.is_none_or(|(here, there)| here != there && here + there < 4),
                    "three slots, all different"
                );
            }
        }
    }

    #[test]
    fn every_way_is_as_long_as_it_must_be() {
        let all = panels(5);
        for from in &all {
            // How far everything is, by walking from neighbour to neighbour.
            let (mut shortest, mut edge) = (BTreeMap::from([(*from, 0)]), vec![*from]);
            while let Some(nearest) = edge.first() {
                let steps = shortest[nearest] + 1;
                let beyond: BTreeSet<Path> = edge.iter().flat_map(Path::neighbours).collect();
                edge = beyond.into_iter().filter(|it| it.level() <= 5 && !shortest.contains_key(it)).collect();
                shortest.extend(edge.iter().map(|it| (*it, steps)));
            }
            for to in &all {
                let way = std::iter::successors(Some(*from), |here| here.next(to));
                let way: Vec<Path> = way.take(shortest[to] + 2).collect();
                assert_eq!((way.len(), way.last()), (shortest[to] + 1, Some(to)), "{from:?} {to:?}");
                let touches = |step: &[Path]| step[0].slots_beside(&step[1]).is_some();
                assert!(way.windows(2).all(touches), "{from:?} {to:?}: {way:?}");
            }
        }
    }

    #[test]
    fn a_broadcast_enters_every_panel_from_exactly_one_other() {
        let all = panels(5);
        for source in &all {
            let mut entered = BTreeSet::from([*source]);
            let mut edge = vec![*source];
            while let Some(panel) = edge.pop() {
                for next in panel.outward(source).filter(|next| next.level() <= 5) {
                    assert!(panel.slots_beside(&next).is_some());
                    assert!(entered.insert(next), "{source:?}: {next:?} is entered twice");
                    edge.push(next);
                }
            }
            assert_eq!(entered.len(), all.len());
        }
    }
}
