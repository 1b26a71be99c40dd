use std::collections::BTreeSet;

use rockpool_device::api::Request;

use crate::history::{Act, History, Talk};
use crate::{Simulated, Trace, play, run};

const READING_REQUESTS: &str = "status search history receipts undelivered mailbox_busy activity whispers whisper_threads \
    thumbnails offers contents list_files past_offers uploads transfer_settings downloads preferred held map people \
    proposals subscribe";
/// A broadcast leaves nothing behind, and has a simulation of its own. The worlds send `close` themselves.
const EXCUSED_REQUESTS: &str = "live close";

#[test]
fn every_request_is_drawn_or_excused() {
    let history = "1; bob0 Say 0; ann0 Whisper 0; bob0 Reply 0; bob0 Edit 0; ann0 React 0; ann0 Read 0; ann0 Read 60; \
        bob0 Retract 0; ann0 Say 0; ann0 Vote 0; ann0 Trifle 0; ann0 Trifle 1; ann0 Trifle 62; ann0 Trifle 3; ann0 Trifle 4; \
        ann0 Trifle 6; ann0 Trifle 8; ann0 Send 61; bob0 Get 18; ann0 Send 82; bob0 Replace 0; bob0 DropDownload 60; \
        bob0 DropDownload 60; ann0 Send 102; ann0 Withdraw 0; ann0 SendWhisper 0; ann0 Close 0; bob0 Get 0; \
        bob0 DropDownload 0; bob0 Accept 0; bob0 Accept 110; bob0 Mirror 0; bob0 Block 0; ann0 Outage 0; bob0 Remove 0";
    let (trace, failure) = run(&history.parse().unwrap(), false, true);
    assert_eq!(failure, None);
    let listed = [READING_REQUESTS, EXCUSED_REQUESTS].into_iter().flat_map(str::split_whitespace);
    let covered = BTreeSet::from_iter(listed.chain(trace.requests.keys().map(String::as_str)));
    // The error for an unknown kind names all others.
    let error = serde_json::from_str::<Request>(r#"{"kind":"?"}"#).unwrap_err().to_string();
    assert_eq!(BTreeSet::from_iter(error.split('`').skip(3).step_by(2)), covered);
}

#[test]
fn histories_that_once_failed_pass() {
    let paragraphs = include_str!("../regressions.txt").split("\n\n").skip(1);
    let failures = Vec::from_iter(paragraphs.filter_map(|paragraph| {
        let (what, history) = paragraph.split_once('\n').unwrap();
        run(&history.parse().unwrap(), false, false).1.map(|failure| format!("{what}: {failure}"))
    }));
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn history_shrinks_to_the_steps_that_matter_and_reads_back() {
    let says_twice = |it: &History| it.steps.iter().filter(|step| step.act == Act::Talk(Talk::Say)).count() >= 2;
    let history = History::draw(1, 200);
    assert_eq!(history.to_string().parse::<History>().unwrap(), history);
    assert_eq!(history.shrink(says_twice).steps.len(), 2);
}

#[test]
fn later_setting_wins_over_one_from_a_fast_clock() {
    // Trifle 61 turns read marks off, and 1 on.
    let history = "1; ann0 Say 0; ann1 Say 0; ann1 Close 0; ann0 WrongClock 0; ann0 Trifle 61; ann0 Trifle 1; ann0 Close 0; ann1 Trifle 61";
    let folder = tempfile::tempdir().unwrap();
    let root = &folder.path().canonicalize().unwrap();
    Simulated::with(root, 1, |world| play(world, root, &history.parse().unwrap(), &mut Trace::default())).unwrap();
    let home = rockpool_peer::home::HomeFolder::open(Some(&crate::world::folder_of(root, 0).join("home"))).unwrap();
    assert!(!home.privacy().unwrap().read_marks);
}
