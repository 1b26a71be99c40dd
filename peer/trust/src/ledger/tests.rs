//! Ledger tests. The cluster signs every forged commit here too, to show that a receipt proves only ordering.

mod parcels;

use rockpool_base::Rng;
use rockpool_proto::limits::PROPOSAL_OPEN_MS;

use super::*;
use crate::{AccountKeys, DeviceKeys, InviteKey, Motion, Rekey, Sequencer};

/// Returns a test person's account id. The same number seeds their account key and first device.
fn id(who: u8) -> AccountId {
    AccountId([who; 16])
}

fn account(who: u8, key: u8) -> AccountKeys {
    AccountKeys::new(id(who), &[key; 32])
}

fn device(number: u8) -> DeviceKeys {
    DeviceKeys::from_secret(&[number; 32])
}

fn remove_action(who: u8) -> Action {
    Action::Remove { account: id(who), since_ms: None }
}

fn rekey_action(dropped: &[u8]) -> Action {
    let dropped = dropped.iter().map(|number| device(*number).device_id()).collect();
    Action::Rekey(Rekey {
        mls_commit: Some("mls".into()),
        dropped,
        group_info_hash: blake3::hash(&[]).into(),
        key_check: [0; 32],
    })
}

struct Pool {
    ledger: Ledger,
    sequencer: Sequencer,
    commits: Vec<Commit>,
    now_ms: u64,
}

impl Pool {
    fn empty() -> Pool {
        let ledger = Ledger::new(account(1, 1).public().pool_id([7; 3]));
        Pool { ledger, sequencer: Sequencer::new(&[99; 32]), commits: Vec::new(), now_ms: 1_000 }
    }

    /// Creates a pool of persons 1 to `count`, owned by the first.
    fn with_members(count: u8) -> Pool {
        let mut pool = Pool::empty();
        pool.found_pool(1).unwrap();
        for who in 2..=count {
            let invite = pool.invite(1, 1);
            pool.join(who, who, &invite).unwrap();
        }
        pool
    }

    fn found_pool(&mut self, who: u8) -> Result<Vec<LedgerChange>, RuleViolation> {
        let (sequencer_key, key) = (self.sequencer.key(), account(who, who).public());
        self.submit_action(
            who,
            Action::Found { pool_name: "reef".into(), sequencer_key, key, login_name: format!("p{who}") },
        )
    }

    /// Signs and submits an action, skipping the author's own authorization check.
    fn sign_and_submit(
        &mut self,
        device: &DeviceKeys,
        account: &AccountKeys,
        act: Action,
    ) -> Result<Vec<LedgerChange>, RuleViolation> {
        let commit = Commit::sign_action(
            self.ledger.pool,
            self.ledger.last_epoch_and_hash(),
            self.now_ms,
            Author { device, account },
            true,
            act,
        )?;
        let before = self.ledger.clone();
        let ordered = self.sequencer.order(&mut self.ledger, &commit, &[], self.now_ms);
        let (commit, changes) =
            ordered.inspect_err(|_| assert_eq!(self.ledger, before, "a rejected commit changes nothing"))?;
        self.commits.push(commit);
        Ok(changes)
    }

    fn submit_action(&mut self, who: u8, act: Action) -> Result<Vec<LedgerChange>, RuleViolation> {
        self.sign_and_submit(&device(who), &account(who, who), act)
    }

    fn invite(&mut self, by: u8, uses: u32) -> InviteKey {
        let invite = InviteKey::new(InviteId([self.commits.len() as u8; 16]), &[5; 16]);
        self.submit_action(by, invite.offer(uses, self.now_ms + 500)).unwrap();
        invite
    }

    fn join(&mut self, who: u8, key: u8, invite: &InviteKey) -> Result<Vec<LedgerChange>, RuleViolation> {
        let account = account(who, key);
        self.sign_and_submit(&device(key), &account, invite.accept(self.ledger.pool, &account, Some(format!("p{who}"))))
    }

    fn propose(&mut self, by: u8, motion: Motion) -> Epoch {
        self.submit_action(by, Action::Propose(motion)).unwrap();
        self.ledger.epoch()
    }
}

#[test]
fn cluster_cannot_forge_pools_members_devices_or_keys() {
    assert_eq!(Pool::empty().found_pool(9), Err(RuleViolation::NotAMember));
    let mut pool = Pool::with_members(2);
    assert_eq!(pool.found_pool(1), Err(RuleViolation::NotAMember));
    let guessed = InviteKey::new(InviteId([pool.commits.len() as u8; 16]), &[6; 16]);
    let invite = pool.invite(1, 9);
    assert_eq!(pool.join(9, 9, &guessed), Err(RuleViolation::NoInvite));
    assert_eq!(pool.submit_action(9, rekey_action(&[])), Err(RuleViolation::NotAMember));
    assert_eq!(pool.sign_and_submit(&device(9), &account(2, 9), rekey_action(&[])), Err(RuleViolation::Forged));
    assert_eq!(pool.sign_and_submit(&device(2), &account(1, 2), remove_action(2)), Err(RuleViolation::NotAMember));
    assert_eq!(pool.join(2, 9, &invite), Err(RuleViolation::AlreadyMember));

    // The cluster intercepts a join proof and replays it with its own device or key.
    let mut seen = invite.accept(pool.ledger.pool, &account(3, 3), Some("p3".into()));
    assert_eq!(pool.sign_and_submit(&device(9), &account(3, 9), seen.clone()), Err(RuleViolation::Forged));
    if let Action::Join { key, .. } = &mut seen {
        *key = account(3, 9).public();
    }
    assert_eq!(pool.sign_and_submit(&device(9), &account(3, 9), seen), Err(RuleViolation::NoInvite));

    pool.sign_and_submit(&device(9), &account(2, 2), rekey_action(&[])).unwrap();
    assert!(pool.ledger.admits(device(9).device_id()));
}

#[test]
fn rejects_altered_or_skipped_commits() {
    let pool = Pool::with_members(2);
    let mut ledger = Pool::empty().ledger;
    ledger.append(&pool.commits[0]).unwrap();
    assert_eq!(ledger.append(&pool.commits[2]), Err(RuleViolation::OutOfPlace));
    ledger.append(&pool.commits[1]).unwrap();
    for at in 0..pool.commits[2].encode().len() {
        let mut bytes = pool.commits[2].encode();
        bytes[at] ^= 1;
        assert!(Commit::decode(&bytes).and_then(|commit| ledger.append(&commit)).is_err(), "byte {at}");
    }
    ledger.append(&pool.commits[2]).unwrap();
    assert_eq!(ledger, pool.ledger);
}

#[test]
fn rejects_used_expired_revoked_and_orphaned_invites() {
    let mut pool = Pool::with_members(2);
    let ended_id = InviteId([pool.commits.len() as u8; 16]);
    let [ended, used, orphaned, old] = [1, 1, 2, 1].map(|by| pool.invite(by, 1));
    assert_eq!(pool.submit_action(2, Action::EndInvite(ended_id)), Err(RuleViolation::RoleTooLow));
    pool.submit_action(1, Action::EndInvite(ended_id)).unwrap();
    pool.join(3, 3, &used).unwrap();
    pool.submit_action(1, remove_action(2)).unwrap();
    for invite in [ended, used, orphaned] {
        assert_eq!(pool.join(4, 4, &invite), Err(RuleViolation::NoInvite));
    }
    assert_eq!(pool.join(2, 2, &old), Err(RuleViolation::NoInvite), "a removed member needs a newer invite");
    pool.now_ms += 500;
    assert_eq!(pool.join(4, 4, &old), Err(RuleViolation::NoInvite));
}

#[test]
fn key_is_unsafe_until_removed_devices_leave_the_mls_group() {
    let mut pool = Pool::with_members(3);
    pool.submit_action(2, rekey_action(&[])).unwrap();
    assert!(pool.ledger.is_message_key_safe());
    pool.submit_action(1, remove_action(2)).unwrap();
    assert_eq!(pool.submit_action(2, rekey_action(&[])), Err(RuleViolation::NotAMember));
    pool.submit_action(1, rekey_action(&[])).unwrap();
    assert!(!pool.ledger.is_message_key_safe());
    pool.submit_action(1, rekey_action(&[2])).unwrap();
    assert!(pool.ledger.is_message_key_safe());

    // Revoking a device without an MLS leaf also makes the key stale, since it may have been sent the key.
    pool.sign_and_submit(&device(33), &account(3, 3), Action::Revoke(device(3).device_id())).unwrap();
    assert!(!pool.ledger.is_message_key_safe());
    assert_eq!(pool.submit_action(3, rekey_action(&[])), Err(RuleViolation::Revoked));
}

#[test]
fn new_member_gets_earlier_keys_only_if_history_is_shared() {
    let mut pool = Pool::with_members(1);
    pool.submit_action(1, Action::SetRules(Rules { shares_history: false, ..Rules::default() })).unwrap();
    pool.submit_action(1, rekey_action(&[])).unwrap();
    let (earlier, invite) = (pool.ledger.epoch(), pool.invite(1, 1));
    pool.join(2, 2, &invite).unwrap();
    assert!(!pool.ledger.may_read(device(2).device_id(), earlier) && !pool.ledger.is_message_key_safe());
    assert_eq!(pool.submit_action(2, Action::SetRules(Rules::default())), Err(RuleViolation::RoleTooLow));
    pool.submit_action(1, Action::SetRules(Rules::default())).unwrap();
    assert!(pool.ledger.may_read(device(2).device_id(), earlier));
}

#[test]
fn rejoining_with_a_new_key_is_reported_and_revokes_old_devices() {
    let mut pool = Pool::with_members(2);
    pool.submit_action(1, remove_action(2)).unwrap();
    let invite = pool.invite(1, 1);
    assert_eq!(pool.join(2, 9, &invite), Ok(vec![LedgerChange::Joined(id(2)), LedgerChange::KeyChanged(id(2))]));
    assert!(!pool.ledger.admits(device(2).device_id()));
}

#[test]
fn majority_can_ban_and_pardon_the_owner() {
    let mut pool = Pool::with_members(3);
    assert_eq!(pool.submit_action(2, remove_action(1)), Err(RuleViolation::NotAbove));
    assert_eq!(pool.submit_action(1, remove_action(1)), Err(RuleViolation::LastOwner));
    let late = pool.propose(2, Motion::Ban(id(1)));
    pool.now_ms += PROPOSAL_OPEN_MS;
    assert_eq!(pool.submit_action(3, Action::Vote(late, true)), Err(RuleViolation::NoSuchProposal));
    let ban = pool.propose(2, Motion::Ban(id(1)));
    assert_eq!(
        pool.sign_and_submit(&device(22), &account(2, 2), Action::Vote(ban, true)),
        Err(RuleViolation::VotedAlready)
    );
    let changes = pool.submit_action(3, Action::Vote(ban, true)).unwrap();
    assert_eq!(
        changes,
        [LedgerChange::Proposal(ban), LedgerChange::Role(id(2), Role::Owner), LedgerChange::Left(id(1))]
    );
    let invite = pool.invite(2, 1);
    assert_eq!(pool.join(1, 1, &invite), Err(RuleViolation::Banned));
    let pardon = pool.propose(2, Motion::Pardon(id(1)));
    pool.submit_action(3, Action::Vote(pardon, true)).unwrap();
    pool.join(1, 1, &invite).unwrap();
}

#[test]
fn proposal_needs_a_majority_of_the_original_members() {
    let mut outcomes = [0, 0];
    for seed in 0..80 {
        let mut rng = Rng::new(seed, "votes");
        let members = rng.between(2, 6) as u8;
        let (mut pool, entry) =
            (Pool::with_members(members), EntryPin { device: DeviceId([1; 16]), counter: 1, hash: [0; 32] });
        let proposal = pool.propose(1, Motion::Retract(entry));
        // The eligible voters who have not voted yet, and the number of yes votes.
        let (mut silent, mut yes): (BTreeSet<u8>, u8) = ((2..=members).collect(), 1);
        for _ in 0..25 {
            let who = rng.between(2, 9) as u8;
            match rng.below(6) {
                0 => drop((silent.remove(&who), pool.submit_action(who, remove_action(who)))),
                1 | 2 => {
                    let invite = pool.invite(1, 1);
                    drop(pool.join(who, who, &invite));
                }
                answer => {
                    yes += u8::from(silent.remove(&who) && answer > 3);
                    drop(pool.submit_action(who, Action::Vote(proposal, answer > 3)));
                }
            }
            assert_eq!(pool.ledger.retracted().contains(&entry), 2 * yes > members, "seed {seed}");
        }
        outcomes[usize::from(2 * yes > members)] += 1;
    }
    assert!(outcomes.iter().all(|count| *count > 10), "{outcomes:?}");
}

#[test]
fn full_ledger_accepts_a_removal_and_the_following_rekey() {
    let mut pool = Pool::with_members(3);
    pool.submit_action(3, rekey_action(&[])).unwrap();
    pool.ledger.bytes = rockpool_proto::limits::LEDGER_BYTES_MAX;
    assert_eq!(pool.submit_action(3, rekey_action(&[])), Err(RuleViolation::Full));
    pool.submit_action(1, remove_action(3)).unwrap();
    pool.submit_action(2, rekey_action(&[3])).unwrap();
    assert!(pool.ledger.is_message_key_safe());
}

/// Signs a rename whose extension is `fields`, without the author's own checks, and submits it.
fn submit_rename(pool: &mut Pool, who: u8, fields: &[u8]) {
    let author = Author { device: &device(who), account: &account(who, who) };
    let commit = pool.ledger.draft(author, pool.now_ms, renames::RENAME_ACTION).unwrap();
    let commit = commit.extended(author, fields).unwrap();
    pool.sequencer.order(&mut pool.ledger, &commit, &[], pool.now_ms).unwrap();
}

#[test]
fn owner_renames_the_pool_with_an_action_that_earlier_releases_know() {
    let mut pool = Pool::with_members(2);
    let draft = |pool: &Pool, who: u8, name: &str| {
        pool.ledger.draft_rename(Author { device: &device(who), account: &account(who, who) }, pool.now_ms, name)
    };
    assert_eq!(draft(&pool, 2, "mine"), Err(RuleViolation::RoleTooLow));
    assert_eq!(draft(&pool, 1, "reef"), Err(RuleViolation::NothingToDo));
    assert_eq!(draft(&pool, 1, ""), Err(RuleViolation::Malformed));
    for name in ["lagoon", "bay"] {
        let commit = draft(&pool, 1, name).unwrap();
        assert!(matches!(commit.act(), Action::Invite { uses: 0, .. }));
        pool.sequencer.order(&mut pool.ledger, &commit, &[], pool.now_ms).unwrap();
        assert_eq!((pool.ledger.name(), pool.ledger.current_name()), ("reef", name));
    }
    assert_eq!(["reef", "lagoon", "bay", "mine"].map(|name| pool.ledger.has_had_name(name)), [true, true, true, false]);
    assert!(pool.ledger.invites.is_empty());
}

#[test]
fn invalid_rename_is_accepted_as_earlier_releases_do_and_ignored() {
    let mut pool = Pool::with_members(2);
    let named = |name: &[u8]| [&[0xc2, 0x07, name.len() as u8][..], name].concat();
    submit_rename(&mut pool, 2, &named(b"mine"));
    let as_number = vec![0xc0, 0x07, 1];
    for fields in [named(b"\xff"), named(b"a\nb"), named(&[b'a'; 51]), named(b""), as_number] {
        submit_rename(&mut pool, 1, &fields);
    }
    assert_eq!(pool.ledger.current_name(), "reef");
    submit_rename(&mut pool, 1, &named(b"bay"));
    assert_eq!(pool.ledger.current_name(), "bay");
}

/// Earlier releases decode only a `CommitContent`, and apply its action by the rules for any invite.
#[test]
fn rename_leaves_earlier_releases_with_the_same_ledger_but_for_its_head() {
    use prost::Message as _;
    use rockpool_proto::peer::v1::CommitContent;

    let mut pool = Pool::with_members(2);
    let (before, author) = (pool.ledger.clone(), Author { device: &device(1), account: &account(1, 1) });
    let plain = before.draft(author, pool.now_ms, renames::RENAME_ACTION).unwrap();
    let rename = before.draft_rename(author, pool.now_ms, "bay").unwrap();
    let known_fields = CommitContent::decode(rename.wire.content.clone()).unwrap();
    assert_eq!(known_fields.encode_to_vec(), plain.wire.content.to_vec());

    let mut earlier = before.clone();
    pool.sequencer.order(&mut earlier, &plain, &[], pool.now_ms).unwrap();
    let (_, changes) = pool.sequencer.order(&mut pool.ledger, &rename, &[], pool.now_ms).unwrap();
    assert!(changes.is_empty(), "{changes:?}");
    assert_eq!((earlier.current_name(), pool.ledger.current_name()), ("reef", "bay"));
    for after in [earlier, pool.ledger.clone()] {
        let (heads, bytes) = (before.heads.clone(), before.bytes);
        let mut rest = Ledger { heads, bytes, renames: Vec::new(), ..after };
        rest.person_mut(id(1)).bytes = before.people[&id(1)].bytes;
        assert_eq!(rest, before);
    }
    let invite = pool.invite(1, 1);
    pool.join(3, 3, &invite).unwrap();
}
