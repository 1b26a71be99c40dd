//! Tests of the whiteboard under reordering, forgery, checkpoints and data from earlier versions.

use rockpool_base::Rng;

use super::*;
use crate::common::test_seeds::for_each_seed;
use crate::entry::{Snapshot, Span, Stroke};

const ADMIN: u8 = 1;
const NOW_MS: u64 = 9_000;

fn directory_with_admin() -> Directory {
    let mut directory = directory(&[2, 3]);
    directory.put(Member { standing: MembershipStatus::Member(Role::Admin), ..member(ADMIN, None) });
    directory
}

fn sample_stroke(n: u64) -> Stroke {
    Stroke::new(n as u32, 8, vec![n as i32, -7, 0, -900, n as i32, 255]).unwrap()
}

fn visible_strokes(log: &MessageLog, directory: &Directory) -> BTreeMap<EntryId, Stroke> {
    let board = log.board(directory);
    let shown = board.devices().flat_map(|device| board.shown(EntryRange::whole(device)));
    board.read(shown).filter_map(|(id, stroke)| Some((id, stroke?))).collect()
}

fn deliver(log: &mut MessageLog, directory: &Directory, entry: &StoredEntry) {
    log.insert(directory, StoredEntry::from_wire(POOL, entry.to_wire()).unwrap(), NOW_MS);
}

/// Three members sharing a board, with instant delivery of entries.
struct Session {
    logs: [MessageLog; 3],
    people: Directory,
    entries: Vec<Arc<StoredEntry>>,
}

impl Session {
    fn new() -> Session {
        Session { logs: [1, 2, 3].map(empty_log), people: directory_with_admin(), entries: Vec::new() }
    }

    fn write(&mut self, n: u8, body: Body) -> EntryId {
        let wall_ms = 1_000 + self.entries.len() as u64;
        let entry = self.logs[usize::from(n) - 1].append(&keys(n), &self.people, wall_ms, body);
        self.logs.iter_mut().for_each(|log| deliver(log, &self.people, &entry));
        self.entries.push(entry.clone());
        entry.id
    }

    fn erase(&mut self, n: u8, ids: &BTreeSet<EntryId>) {
        self.write(n, Body::Erasure(self.logs[0].spans_covering(ids)));
    }
}

/// Generates random board entries, and the expected board from a model that has no spans or snapshots.
fn random_session(rng: &mut Rng) -> (Session, BTreeMap<EntryId, Stroke>) {
    let (mut session, mut model) = (Session::new(), BTreeMap::<EntryId, Stroke>::new());
    for step in 0..70 {
        let n = 1 + rng.below(3) as u8;
        let log = &mut session.logs[usize::from(n) - 1];
        let me = log.local_device_id();
        match rng.below(20) {
            0..3 => {
                let ids: BTreeSet<_> = model.keys().copied().filter(|_| rng.permille(250)).collect();
                session.erase(n, &ids);
                model.retain(|id, _| !(ids.contains(id) && (n == ADMIN || id.device == me)));
            }
            3..7 => {
                let own = log.unerased_strokes(EntryRange::whole(me)).skip(rng.below(4) as usize);
                let own: Vec<_> = own.take(rng.below(9) as usize).collect();
                let body = log.build_board_snapshot(&own).map_or(text("hm"), Body::Snapshot);
                session.write(n, body);
            }
            7 => {
                let first_kept = rng.below(log.chain_length(me) + 1);
                log.keep_from = first_kept;
                for body in log.erasures_to_rewrite(&session.people, first_kept).into_iter().chain([text("room")]) {
                    session.write(n, body);
                }
            }
            _ => drop(model.insert(session.write(n, Body::Stroke(sample_stroke(step))), sample_stroke(step))),
        }
    }
    (session, model)
}

#[test]
fn any_order_and_repetition_gives_the_same_board() {
    for_each_seed("any_order_and_repetition_gives_the_same_board", 0..16, |seed| {
        let mut rng = Rng::new(seed, "board");
        let (Session { logs, people, entries }, model) = random_session(&mut rng);
        logs.iter().for_each(|log| assert_eq!(visible_strokes(log, &people), model));
        let (mut disk, mut screen) = (Memory::default(), BTreeMap::new());
        let mut log = open_log(9, &disk);
        // Deliver some entries, a few without their bodies; then restart; then deliver all.
        for is_last in [false, true] {
            let mut coming: Vec<_> = entries.iter().chain(&entries).filter(|_| is_last || rng.permille(750)).collect();
            while !coming.is_empty() {
                let entry = coming.swap_remove(rng.below(coming.len() as u64) as usize);
                let stripped = (!is_last && rng.permille(200)).then(|| entry.without_body());
                deliver(&mut log, &people, stripped.as_ref().unwrap_or(entry));
                // A client that redraws only the reported changes ends up with the full board.
                let now = visible_strokes(&log, &people);
                for stretch in log.take_board_changes() {
                    screen.retain(|id, _| !stretch.ids().contains(id));
                    screen.extend(now.range(stretch.ids()).map(|(id, stroke)| (*id, stroke.clone())));
                }
                assert_eq!(screen, now);
            }
            if is_last {
                // Redeliver, as sync would, the entries beyond each chain's end, including those that a checkpoint
                // overtook.
                for entry in &entries {
                    if entry.id.counter > log.chain_length(entry.id.device) {
                        deliver(&mut log, &people, entry);
                    }
                }
                assert_eq!(visible_strokes(&log, &people), model);
            }
            write_pending_batch(&mut log, &mut disk);
            log = open_log(9, &disk);
            screen = visible_strokes(&log, &people);
        }
        assert_eq!((screen, ids(&log), log.devices_missing_bodies().count()), (model, ids(&logs[0]), 0));
        for entry in log.in_order().filter_map(|id| log.entry(id)) {
            if matches!(entry.kind, Kind::Stroke | Kind::Snapshot) {
                assert_eq!(entry.is_dropped(), log.strokes.strokes_held_by(entry.id).is_none(), "{entry:?}");
            }
        }
    });
}

#[test]
fn cannot_replace_or_pre_erase_another_devices_strokes() {
    let mut session = Session::new();
    let first = session.write(2, Body::Stroke(sample_stroke(1)));
    let ahead = Span { stretch: EntryRange { last: 2, ..first.into() }, seen: 7 };
    session.write(ADMIN, Body::Erasure(vec![ahead, Span { stretch: EntryRange::whole(first.device), seen: 0 }]));
    let second = session.write(2, Body::Stroke(sample_stroke(2)));
    let header = Header { spans: session.logs[0].spans_covering(&[first, second].into()), ..Header::default() };
    let forged =
        StoredEntry::write(&keys(3), POOL, 1, header, Body::Snapshot(Snapshot([(1, sample_stroke(666))].into())));
    deliver(&mut session.logs[0], &session.people, &forged);
    assert_eq!(session.logs[0].kind(forged.id), Some(Kind::Snapshot));
    assert_eq!(
        visible_strokes(&session.logs[0], &session.people),
        [(first, sample_stroke(1)), (second, sample_stroke(2))].into()
    );
}

#[test]
fn board_changes_after_leaving_have_no_effect() {
    let mut session = Session::new();
    let drawn = [1, 2].map(|n| session.write(2, Body::Stroke(sample_stroke(n))));
    session.erase(2, &[drawn[0]].into());
    session.write(2, Body::Snapshot(Snapshot([(2, sample_stroke(666))].into())));
    session.write(2, Body::Stroke(sample_stroke(667)));
    let (Session { mut people, entries, .. }, mut log) = (session, empty_log(9));
    people.put(Member { standing: MembershipStatus::Former { since_ms: 1_001 }, ..member(2, None) });
    log.update_late_entries(&people, true);
    entries.iter().for_each(|entry| deliver(&mut log, &people, entry));
    assert_eq!(visible_strokes(&log, &people), [(drawn[0], sample_stroke(1)), (drawn[1], sample_stroke(2))].into());
}

#[test]
fn admin_erasure_holds_where_the_end_of_a_departed_chain_is_missing() {
    let mut session = Session::new();
    let drawn = [1, 2, 3].map(|n| session.write(2, Body::Stroke(sample_stroke(n))));
    session.erase(ADMIN, &drawn.into());
    let (Session { mut people, entries, .. }, mut log) = (session, empty_log(9));
    entries.iter().filter(|entry| entry.id != drawn[2]).for_each(|entry| deliver(&mut log, &people, entry));
    people.put(member(2, Some(1_001)));
    assert_eq!(log.unerased_stroke_count(), 2);
    assert_eq!(visible_strokes(&log, &people), BTreeMap::new());
}

#[test]
fn retains_only_newest_erasures_under_flood() {
    let mut session = Session::new();
    let [early, late] = [1, 2].map(|n| session.write(2, Body::Stroke(sample_stroke(n))));
    session.erase(ADMIN, &[early].into());
    let idle = vec![Span { stretch: EntryRange::whole(early.device), seen: 0 }; limits::ERASURE_SPANS_MAX];
    let floods = super::super::stroke_index::FOREIGN_SPANS_MAX / idle.len();
    for _ in 0..floods {
        session.write(ADMIN, Body::Erasure(idle.clone()));
    }
    session.erase(ADMIN, &[late].into());
    for log in &session.logs {
        assert_eq!(log.strokes.erasures.len(), floods);
        assert_eq!(visible_strokes(log, &session.people), [(early, sample_stroke(1))].into());
    }
}

#[test]
fn board_stored_by_earlier_version_is_shown_and_compacted() {
    let (Session { people, entries, .. }, model) = random_session(&mut Rng::new(1, "earlier"));
    let mut disk = Memory::default();
    let mut earlier = LogStorage::new(POOL, disk.view());
    for entry in entries {
        let mut unread = (*entry).clone();
        unread.kind = Kind::Later;
        earlier.put_entry(Arc::new(unread));
    }
    disk.write(earlier.take_batch().unwrap().1);
    let log = open_log(9, &disk);
    assert_eq!(visible_strokes(&log, &people), model);
    assert!(log.in_order().any(|id| log.entry(id).unwrap().is_dropped()));
}

#[test]
fn largest_board_entries_fit_and_over_limit_strokes_are_hidden() {
    let far = limits::BOARD_REACH_MAX;
    let zigzag = [far, far, 0, -far, -far, 255].repeat(limits::STROKE_POINTS_MAX / 2);
    let mut session = Session::new();
    let drawn = [0; 3].map(|_| session.write(1, Body::Stroke(Stroke::new(0, 1, zigzag.clone()).unwrap())));
    session.write(1, Body::Snapshot(session.logs[0].build_board_snapshot(&drawn).unwrap()));
    let widest = Span { stretch: EntryRange { first: u64::MAX, ..EntryRange::whole(drawn[0].device) }, seen: 1 };
    session.write(1, Body::Erasure(vec![widest; limits::ERASURE_SPANS_MAX]));
    assert_eq!(visible_strokes(&session.logs[1], &session.people).len(), 3);
    for steps in [vec![], vec![1, 2], vec![0, 0, 256], vec![9, 0, 0, i32::MAX, 0, 0], vec![0; zigzag.len() + 3]] {
        let body = [vec![0; 16], wire::Stroke { colour: 0, width: 1, steps }.encode_to_vec()].concat();
        let entry =
            StoredEntry::from_wire(POOL, modify_and_re_sign(1, &session.entries[0], body.into(), |_| {})).unwrap();
        assert!(matches!(entry.body, Body::Unfit(_)), "{entry:?}");
    }
}
