//! Checker tests with hand-written histories. The transaction `0-9 a=12 b+3 ?` ran from time 0 to 9, read `[1, 2]` from
//! key `a`, appended 3 to key `b`, and has an unknown outcome (`!` means aborted).

use super::*;

fn parse_list(word: &str) -> (Key, Vec<Element>) {
    (Key::from(word.as_bytes()[0] - b'a'), word.bytes().skip(2).map(|digit| Element::from(digit - b'0')).collect())
}

fn parse_lists(text: &str) -> Lists {
    text.split_whitespace().map(parse_list).collect()
}

fn parse_transaction(text: &str) -> Transaction {
    let step = |text: &str| match parse_list(text) {
        (key, list) if text.contains('+') => Step::Append(key, list[0]),
        (key, list) => Step::Read(key, list),
    };
    let outcome = match text.chars().last() {
        Some('?') => Outcome::Unknown,
        Some('!') => Outcome::Refused,
        _ => Outcome::Done,
    };
    let steps = text[3..].trim_end_matches(['?', '!']).split_whitespace().map(step).collect();
    let (began, ended) = (text.as_bytes()[0].into(), text.as_bytes()[2].into());
    Transaction { node: 0, what: "test", began, ended, steps, outcome, error_text: String::new() }
}

fn check_history_text(history: &str, end: &str) -> Result<(), &'static str> {
    let history: Vec<_> = history.split("; ").map(parse_transaction).collect();
    Checker::default().check_round(&history, 0, parse_lists(end)).map_err(|anomaly| anomaly.kind)
}

#[test]
fn checker_detects_each_anomaly() {
    for (name, history, end, kind) in [
        ("lost", "0-1 a+1; 2-3 a+2", "a=2", "lost write"),
        ("doubled", "0-1 a+1 ?", "a=11", "doubled write"),
        ("refused, yet there", "0-1 a+1 !", "a=1", "aborted write"),
        ("dirty read", "0-9 a+1 !; 0-9 a=1", "", "aborted write"),
        ("wrong key", "0-1 a+1", "a=1 b=1", "write from nowhere"),
        ("half", "0-1 a+1 b+2 ?", "a=1", "torn transaction"),
        ("swapped", "0-1 a+1 a+2", "a=21", "torn transaction"),
        ("own write", "0-1 a+1 a=", "a=1", "own write unseen"),
        ("own future", "0-1 a=1 a+1", "a=1", "replay differs"),
        ("seen, then gone", "0-1 a+1 ?; 2-3 a=1", "", "read of what never lasted"),
        ("split brain", "0-9 a+1; 0-9 a+2; 0-9 a=2", "a=12", "read of what never lasted"),
        ("write cycle", "0-9 a+1 b+2; 0-9 a+3 b+4", "a=13 b=42", "not serializable"),
        ("intermediate read", "0-9 a+1 a+2; 0-9 a=1", "a=12", "not serializable"),
        ("circular flow", "0-9 a+1 b=2; 0-9 b+2 a=1", "a=1 b=2", "not serializable"),
        ("lost update", "0-9 a= a+1; 0-9 a= a+2", "a=12", "not serializable"),
        ("read skew, though refused", "0-9 a+1 b+2; 0-9 a= b=2 !", "a=1 b=2", "not serializable"),
        ("write skew on phantoms", "0-9 a= b= a+1; 0-9 a= b= b+2", "a=1 b=2", "not serializable"),
        ("long fork", "0-9 a+1; 0-9 b+2; 0-9 a=1 b=; 0-9 a= b=2", "a=1 b=2", "not serializable"),
        ("stale read", "0-1 a+1; 0-2 b=; 3-4 a=", "a=1", "against real time"),
        ("reads go back", "0-1 a+1 ?; 2-3 a=1; 4-5 a=", "a=1", "against real time"),
        ("future read", "0-1 a=1; 2-3 a+1 ?", "a=1", "against real time"),
        ("causal reverse", "1-2 a+1; 3-4 b+2; 0-9 a= b=2", "a=1 b=2", "against real time"),
    ] {
        assert_eq!(check_history_text(history, end), Err(kind), "{name}");
    }
}

#[test]
fn checker_accepts_valid_histories() {
    for (name, history, end) in [
        ("serial", "0-1 a= a+1 a=1 a+2; 2-3 a=12 b+3", "a=12 b=3"),
        ("at the same time", "0-5 a+1; 1-2 a+2; 3-4 a=2; 5-6 a=2", "a=21"),
        ("unknown, never", "0-1 a+1 a=1 ?; 2-3 a+2", "a=2"),
        ("unknown, long after", "0-1 a+1 ?; 2-3 a=; 4-5 a+2", "a=21"),
        ("the loser of a conflict", "0-9 a= a+1 a=1 !; 0-9 a= a+2", "a=2"),
    ] {
        assert_eq!(check_history_text(history, end), Ok(()), "{name}");
    }
}

#[test]
fn earlier_keys_may_change_only_by_writes_with_unknown_outcome() {
    for (end, fine) in [("a=1", true), ("a=12", true), ("", false), ("a=122", false), ("a=13", false), ("a=21", false)]
    {
        let mut checker = Checker::default();
        checker
            .check_round(&["0-1 a+1", "2-3 a+2 ?", "4-5 a+3 !"].map(parse_transaction), 0, parse_lists("a=1"))
            .unwrap();
        assert_eq!(checker.check_round(&[], 1, parse_lists(end)).is_ok(), fine, "{end}");
    }
}

#[test]
fn node_states_may_differ_only_by_later_appends() {
    let verdict = |states: [&str; 3]| states_agree(&states.map(|state| (0, parse_lists(state)))).ok();
    assert_eq!(verdict(["a=1", "a=1", "a=1"]), Some(true));
    assert_eq!(verdict(["a=1", "a=12", "a=12"]), Some(false));
    assert_eq!(verdict(["a=1", "a=1 b=2", "a=1"]), None);
}
