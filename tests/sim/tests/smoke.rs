//! Simulator smoke tests: a few seeds, each run twice, and the mutants that must be detected. `make simulate` runs
//! more.

use rockpool_sim::{Kind, Mutant, Settings, run};

/// Runs each seed twice, checking that it passes with identical traces. Returns the total number of transactions.
fn pass_and_repeat(kind: Kind, seeds: std::ops::RangeInclusive<u64>) -> usize {
    let settings = Settings { kind: Some(kind), ..Settings::default() };
    let mut transactions = 0;
    for seed in seeds {
        let first = run(seed, settings);
        assert_eq!(first.failure, None, "seed {seed}");
        transactions += first.transactions;
        let second = run(seed, settings);
        assert_eq!((first.trace_lines, first.trace_hash), (second.trace_lines, second.trace_hash), "seed {seed}");
    }
    transactions
}

#[test]
fn store_seeds_pass_deterministically() {
    // Check only the total, since a seed with slow disks and failing links may complete few transactions.
    let transactions = pass_and_repeat(Kind::Store, 1..=12);
    assert!(transactions > 3_000, "the seeds did next to nothing: {transactions} transactions");
}

#[test]
fn store_seeds_commit_staged_transactions_under_faults() {
    let mut missing = vec![
        "a staged transaction committed",
        "a fault was aimed at a transaction that was staging",
        "a fault was aimed at a merge of staged blocks",
        "a change feed scanned the state",
        "rare branch: two commits shared a log entry",
        "a change feed waited for the merge of a staged transaction",
        "rare branch: a publish was aborted because it wrote a contended key",
        "rare branch: a staged transaction moved to a newer snapshot before its publish",
    ];
    for seed in 13..=60 {
        let outcome = run(seed, Settings { kind: Some(Kind::Store), ..Settings::default() });
        assert_eq!(outcome.failure, None, "seed {seed}");
        missing.retain(|mark| outcome.marks.get(mark).is_none_or(|count| *count == 0));
        if missing.is_empty() {
            return;
        }
    }
    panic!("no seed reached {missing:?}");
}

#[test]
fn a_confirmed_read_may_be_answered_after_the_next_membership_change() {
    assert_eq!(run(1_798_516_322_014, Settings::default()).failure, None);
}

#[test]
fn pool_seeds_pass_deterministically() {
    let transactions = pass_and_repeat(Kind::Pool, 1..=6);
    assert!(transactions > 500, "the seeds did next to nothing: {transactions} transactions");
}

#[test]
fn sql_seeds_pass_deterministically() {
    let transactions = pass_and_repeat(Kind::Sql, 1..=8);
    assert!(transactions > 1_000, "the seeds did next to nothing: {transactions} transactions");
}

#[test]
fn sql_seeds_resume_a_change_feed_inside_a_commit() {
    let settings = Settings { kind: Some(Kind::Sql), ..Settings::default() };
    let mark = "a change feed was resumed inside a commit or a snapshot";
    assert!((1..=8).any(|seed| run(seed, settings).marks.get(mark).is_some_and(|count| *count > 0)));
}

#[test]
fn overlay_seeds_pass_deterministically() {
    pass_and_repeat(Kind::Overlay, 0..=39);
}

#[test]
fn download_seeds_pass_deterministically() {
    let requests = pass_and_repeat(Kind::Downloads, 1..=12);
    assert!(requests > 300, "the seeds did next to nothing: {requests} requests");
}

#[test]
fn swarm_seeds_pass_deterministically() {
    let downloads = pass_and_repeat(Kind::Swarm, 1..=3);
    assert!(downloads > 5, "the seeds did next to nothing: {downloads} downloads");
}

/// Returns whether some seed detects a mutant as a violation of the given property.
fn mutant_violates_property(mutant: Mutant, property: &str) -> bool {
    let settings = Settings { mutant: Some(mutant), ..Settings::default() };
    (1..=40).any(|seed| run(seed, settings).failure.is_some_and(|failure| failure.starts_with(property)))
}

#[test]
fn detects_a_promotion_in_the_overlay_that_skips_a_hole() {
    assert!(mutant_violates_property(Mutant::PromotionSkipsHole, "P2:"));
}

#[test]
fn detects_a_flood_in_the_overlay_that_stops_at_a_dead_device() {
    assert!(mutant_violates_property(Mutant::FloodStopsAtDead, "P8:"));
}

#[test]
fn different_seeds_are_different_runs() {
    let settings = Settings { kind: Some(Kind::Store), ..Settings::default() };
    assert_ne!(run(1, settings).trace_hash, run(3, settings).trace_hash);
}

/// Returns whether one of the first 40 seeds detects a mutant.
fn is_mutant_detected(mutant: Mutant) -> bool {
    is_detected_in(None, mutant)
}

/// Returns whether one of the first 40 seeds of the given kind detects a mutant.
fn is_detected_in(kind: Option<Kind>, mutant: Mutant) -> bool {
    let settings = Settings { mutant: Some(mutant), kind, ..Settings::default() };
    (1..=40).any(|seed| run(seed, settings).failure.is_some())
}

#[test]
fn detects_a_commit_check_that_ignores_reads() {
    assert!(is_mutant_detected(Mutant::SkipReads));
}

#[test]
fn detects_a_disk_that_lies_about_durability() {
    assert!(is_mutant_detected(Mutant::LyingDisk));
}

#[test]
fn detects_an_acknowledgement_before_the_commit() {
    assert!(is_mutant_detected(Mutant::AckEarly));
}

#[test]
fn detects_reads_that_do_not_ask_the_leader() {
    assert!(is_mutant_detected(Mutant::StaleReads));
}

#[test]
fn detects_records_that_an_earlier_build_can_not_read() {
    assert!(is_mutant_detected(Mutant::HastyRecords));
}

#[test]
fn detects_a_blind_retry_after_a_lost_reply() {
    assert!(is_mutant_detected(Mutant::RetryBlindly));
}

#[test]
fn sql_run_detects_a_commit_check_that_ignores_reads() {
    assert!(is_detected_in(Some(Kind::Sql), Mutant::SkipReads));
}

#[test]
fn sql_run_detects_an_acknowledgement_before_the_sync() {
    assert!(is_detected_in(Some(Kind::Sql), Mutant::AckEarly));
}

#[test]
fn detects_a_write_that_skips_an_index_being_built() {
    assert!(mutant_violates_property(Mutant::WriteSkipsNewIndex, "indexes match"));
}

#[test]
fn detects_a_dropped_table_reclaimed_before_the_safe_point() {
    assert!(mutant_violates_property(Mutant::DropBeforeSafePoint, "snapshots keep their rows"));
}

#[test]
fn detects_a_removed_node_stopping_while_needed_for_quorum() {
    assert!(is_mutant_detected(Mutant::RemovedAtOnce));
}

#[test]
fn detects_a_coordinator_running_after_losing_its_lease() {
    assert!(is_mutant_detected(Mutant::TwoOwners));
}

#[test]
fn detects_a_strike_counted_twice() {
    let settings = Settings { mutant: Some(Mutant::StrikeCountedTwice), ..Settings::default() };
    let failure = (1..=40).find_map(|seed| run(seed, settings).failure).expect("the mutant is detected");
    assert!(failure.contains("strikes were counted"), "{failure}");
}

#[test]
fn detects_presence_that_is_not_fenced() {
    assert!(is_mutant_detected(Mutant::PresenceUnfenced));
}

#[test]
fn detects_an_entry_acknowledged_before_it_is_durable() {
    assert!(is_mutant_detected(Mutant::ToldEarly));
}

#[test]
fn detects_accepted_messages_from_a_former_member() {
    assert!(is_mutant_detected(Mutant::FormerMemberHeard));
}

#[test]
fn detects_a_lost_roster_event() {
    assert!(is_mutant_detected(Mutant::RosterEventLost));
}

/// Asserts that the first seed to fail with a mutant has the expected failure message.
fn assert_detected_with(mutant: Mutant, message: &str) {
    let settings = Settings { mutant: Some(mutant), ..Settings::default() };
    let failure = (1..=40).find_map(|seed| run(seed, settings).failure);
    assert!(failure.as_ref().is_some_and(|failure| failure.contains(message)), "{failure:?}");
}

#[test]
fn detects_use_of_a_key_known_to_a_former_member() {
    assert_detected_with(Mutant::FormerEpochAccepted, "under a former member's epoch");
}

#[test]
fn detects_a_vote_counted_twice() {
    assert_detected_with(Mutant::VoteCountedTwice, "with the votes of");
}

#[test]
fn detects_a_delivery_confirmed_before_it_is_durable() {
    assert_detected_with(Mutant::DeliveredEarly, "which did not happen");
}

#[test]
fn detects_a_replayed_whisper_shown_twice() {
    assert_detected_with(Mutant::ReplayedWhisperShown, "shows this a second time");
}

#[test]
fn detects_a_saved_message_that_the_cluster_can_read() {
    assert_detected_with(Mutant::SavedInPlain, "the cluster can read words in saved/");
}

#[test]
fn detects_a_restore_that_readmits_a_removed_member() {
    assert_detected_with(Mutant::RestoreReadmitsRemoved, "a restore has readmitted");
}
