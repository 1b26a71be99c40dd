//! Tests of the transaction block state machine, driven by SQL text.

use rockpool_sql::{SqlState, parse};

use super::*;

fn session() -> TransactionBlock {
    TransactionBlock::new("ann", false, "rockpool", Settings::default())
}

fn plan(session: &mut TransactionBlock, sql: &str) -> Result<Step, SqlState> {
    let statement = parse(sql).map_err(|error| error.state)?.remove(0);
    session.plan_statement(statement.kind()).map_err(|error| error.state)
}

#[test]
fn explicit_transaction_runs_and_commits() {
    let mut session = session();
    assert_eq!(plan(&mut session, "BEGIN"), Ok(Step::Done("BEGIN")));
    assert_eq!(plan(&mut session, "SELECT 1"), Ok(Step::Query));
    assert_eq!(session.transaction_status(), TransactionStatus::Open);
    assert_eq!(plan(&mut session, "COMMIT"), Ok(Step::Commit));
    session.end_transaction(TransactionOutcome::Committed);
    assert_eq!(session.transaction_status(), TransactionStatus::Idle);
    assert!(session.take_notices().is_empty());
}

#[test]
fn aborted_transaction_accepts_only_commit_or_rollback() {
    let mut session = session();
    plan(&mut session, "BEGIN").unwrap();
    session.handle_failure();
    assert_eq!(plan(&mut session, "SELECT 1"), Err(SqlState::IN_FAILED_SQL_TRANSACTION));
    assert_eq!(plan(&mut session, "BEGIN"), Err(SqlState::IN_FAILED_SQL_TRANSACTION));
    assert_eq!(plan(&mut session, "COMMIT"), Ok(Step::Rollback { tag: "ROLLBACK" }));
    session.end_transaction(TransactionOutcome::RolledBack);
    assert_eq!(plan(&mut session, "SELECT 1"), Ok(Step::Query));
}

#[test]
fn implicit_transaction_ends_on_error_or_becomes_explicit_on_begin() {
    let mut session = session();
    plan(&mut session, "SELECT 1").unwrap();
    assert_eq!(session.transaction_status(), TransactionStatus::Implicit);
    session.handle_failure();
    assert_eq!(session.transaction_status(), TransactionStatus::Idle);
    plan(&mut session, "SELECT 1").unwrap();
    plan(&mut session, "BEGIN").unwrap();
    assert_eq!(session.transaction_status(), TransactionStatus::Open);
    plan(&mut session, "BEGIN").unwrap();
    assert_eq!(session.take_notices()[0].state, SqlState::ACTIVE_SQL_TRANSACTION);
}

#[test]
fn commit_and_rollback_warn_outside_a_transaction() {
    for sql in ["COMMIT", "ROLLBACK"] {
        let mut session = session();
        assert!(matches!(plan(&mut session, sql), Ok(Step::Done(_))));
        assert_eq!(session.take_notices()[0].state, SqlState::NO_ACTIVE_SQL_TRANSACTION);
    }
}

#[test]
fn rolls_back_to_nested_savepoints() {
    let mut session = session();
    assert_eq!(plan(&mut session, "SAVEPOINT a"), Err(SqlState::NO_ACTIVE_SQL_TRANSACTION));
    plan(&mut session, "BEGIN").unwrap();
    for (name, at) in [("a", 1), ("b", 2), ("a", 3)] {
        assert_eq!(plan(&mut session, &format!("SAVEPOINT {name}")), Ok(Step::Mark(name.to_owned())));
        session.record_savepoint(name.to_owned(), Savepoint(at)).unwrap();
    }
    session.handle_failure();
    assert_eq!(plan(&mut session, "ROLLBACK TO a"), Ok(Step::RollbackTo("a".to_owned(), Savepoint(3))));
    assert_eq!(session.transaction_status(), TransactionStatus::Open);
    assert_eq!(plan(&mut session, "RELEASE a"), Ok(Step::Release("a".to_owned())));
    assert_eq!(plan(&mut session, "ROLLBACK TO a"), Ok(Step::RollbackTo("a".to_owned(), Savepoint(1))));
    assert_eq!(plan(&mut session, "ROLLBACK TO b"), Err(SqlState::INVALID_SAVEPOINT_SPECIFICATION));
}

#[test]
fn settings_commit_and_roll_back_with_the_transaction() {
    let mut session = session();
    let show = |session: &mut TransactionBlock| match plan(session, "SHOW application_name") {
        Ok(Step::Show { value, .. }) => value,
        other => panic!("{other:?}"),
    };
    plan(&mut session, "SET application_name = 'one'").unwrap();
    plan(&mut session, "BEGIN").unwrap();
    plan(&mut session, "SET application_name = 'two'").unwrap();
    session.record_savepoint("s".to_owned(), Savepoint(0)).unwrap();
    plan(&mut session, "SET LOCAL application_name = 'three'").unwrap();
    assert_eq!(show(&mut session), "three");
    plan(&mut session, "ROLLBACK TO s").unwrap();
    assert_eq!(show(&mut session), "two");
    plan(&mut session, "SET LOCAL application_name = 'four'").unwrap();
    session.end_transaction(TransactionOutcome::Committed);
    assert_eq!(show(&mut session), "two");
    plan(&mut session, "BEGIN").unwrap();
    plan(&mut session, "SET application_name = 'five'").unwrap();
    session.end_transaction(TransactionOutcome::RolledBack);
    assert_eq!(show(&mut session), "two");
    plan(&mut session, "SET LOCAL application_name = 'six'").unwrap();
    assert_eq!(session.take_notices().len(), 1);
    assert_eq!(show(&mut session), "two");
}

#[test]
fn read_only_transaction_rejects_writes() {
    let mut session = session();
    plan(&mut session, "BEGIN READ ONLY").unwrap();
    assert_eq!(plan(&mut session, "SELECT 1"), Ok(Step::Query));
    assert_eq!(plan(&mut session, "DELETE FROM t"), Err(SqlState::READ_ONLY_SQL_TRANSACTION));
    assert_eq!(plan(&mut session, "CREATE TABLE t (a int)"), Err(SqlState::READ_ONLY_SQL_TRANSACTION));
    session.end_transaction(TransactionOutcome::RolledBack);
    assert_eq!(plan(&mut session, "DELETE FROM t"), Ok(Step::Query));
}

#[test]
fn commit_and_chain_opens_the_next_transaction() {
    let mut session = session();
    plan(&mut session, "BEGIN READ ONLY").unwrap();
    plan(&mut session, "COMMIT AND CHAIN").unwrap();
    session.end_transaction(TransactionOutcome::Committed);
    assert_eq!(session.transaction_status(), TransactionStatus::Open);
    assert_eq!(plan(&mut session, "DELETE FROM t"), Err(SqlState::READ_ONLY_SQL_TRANSACTION));
}

#[test]
fn validates_setting_names_and_values() {
    let mut session = session();
    assert_eq!(plan(&mut session, "SET no_such_thing = 1"), Err(SqlState::UNDEFINED_OBJECT));
    assert_eq!(plan(&mut session, "SHOW no_such_thing"), Err(SqlState::UNDEFINED_OBJECT));
    assert_eq!(plan(&mut session, "SET server_version = '1'"), Err(SqlState::CANT_CHANGE_RUNTIME_PARAM));
    assert_eq!(plan(&mut session, "SET client_encoding = 'SJIS'"), Err(SqlState::INVALID_PARAMETER_VALUE));
    assert_eq!(plan(&mut session, "SET statement_timeout = 'soon'"), Err(SqlState::INVALID_PARAMETER_VALUE));
    assert_eq!(plan(&mut session, "SET timezone = 'Mars/Phobos'"), Err(SqlState::INVALID_PARAMETER_VALUE));
    plan(&mut session, "SET timezone = 'Europe/Berlin'").unwrap();
    // asyncpg sends the encoding name with quotes in its startup packet.
    for name in ["utf-8", "UTF8", "unicode", "''utf-8''"] {
        plan(&mut session, &format!("SET client_encoding = '{name}'")).unwrap();
        assert!(matches!(plan(&mut session, "SHOW client_encoding"), Ok(Step::Show { value, .. }) if value == "UTF8"));
    }
    assert!(matches!(plan(&mut session, "SHOW is_superuser"), Ok(Step::Show { value, .. }) if value == "off"));
    // The settings are also visible to `current_setting()`.
    assert_eq!(session.session_info().settings["is_superuser"], "off");
    assert_eq!(session.session_info().settings["session_authorization"], "ann");
    plan(&mut session, "SET my.own = 'x'").unwrap();
    assert!(matches!(plan(&mut session, "SHOW my.own"), Ok(Step::Show { value, .. }) if value == "x"));
    plan(&mut session, "SET search_path = alpha, \"$user\", public").unwrap();
    assert_eq!(session.session_info().search_path, ["alpha", "$user", "public"]);
    plan(&mut session, "RESET ALL").unwrap();
    assert_eq!(session.session_info().search_path, ["$user", "public"]);
}

#[test]
fn command_tags_match_the_statement_keywords() {
    let mut session = session();
    assert_eq!(plan(&mut session, "START TRANSACTION READ WRITE NOT DEFERRABLE"), Ok(Step::Done("START TRANSACTION")));
    assert_eq!(plan(&mut session, "DISCARD SEQUENCES"), Ok(Step::Done("DISCARD SEQUENCES")));
    assert_eq!(plan(&mut session, "DISCARD PLANS"), Ok(Step::Done("DISCARD PLANS")));
    assert_eq!(plan(&mut session, "DISCARD TEMP"), Ok(Step::Done("DISCARD TEMP")));
    assert_eq!(plan(&mut session, "DISCARD ALL"), Err(SqlState::ACTIVE_SQL_TRANSACTION));
}

#[test]
fn and_chain_and_lock_table_require_a_transaction_block() {
    for sql in ["COMMIT AND CHAIN", "ROLLBACK AND CHAIN", "LOCK TABLE t"] {
        assert_eq!(plan(&mut session(), sql), Err(SqlState::NO_ACTIVE_SQL_TRANSACTION), "{sql}");
        let mut session = session();
        plan(&mut session, "BEGIN").unwrap();
        assert!(plan(&mut session, sql).is_ok(), "{sql}");
    }
    let mut session = session();
    assert_eq!(plan(&mut session, "SET CONSTRAINTS ALL IMMEDIATE"), Ok(Step::Done("SET CONSTRAINTS")));
    assert_eq!(session.take_notices()[0].state, SqlState::NO_ACTIVE_SQL_TRANSACTION);
    plan(&mut session, "BEGIN").unwrap();
    assert_eq!(plan(&mut session, "SET CONSTRAINTS ALL IMMEDIATE"), Ok(Step::Query));
}

#[test]
fn transaction_modes_are_fixed_by_the_first_query() {
    let mut session = session();
    plan(&mut session, "BEGIN READ ONLY").unwrap();
    assert!(session.session_info().read_only);
    plan(&mut session, "SET TRANSACTION READ WRITE").unwrap();
    assert!(!session.session_info().read_only);
    plan(&mut session, "SET TRANSACTION READ ONLY, DEFERRABLE").unwrap();
    assert_eq!(plan(&mut session, "SHOW transaction_deferrable").map(shown_value), Ok("on".to_owned()));
    plan(&mut session, "SELECT 1").unwrap();
    assert_eq!(plan(&mut session, "SET TRANSACTION READ WRITE"), Err(SqlState::ACTIVE_SQL_TRANSACTION));
    assert_eq!(plan(&mut session, "SET transaction_read_only = off"), Err(SqlState::ACTIVE_SQL_TRANSACTION));
    assert_eq!(plan(&mut session, "SET TRANSACTION NOT DEFERRABLE"), Err(SqlState::ACTIVE_SQL_TRANSACTION));
    assert_eq!(plan(&mut session, "SELECT 1 FROM pg_class FOR UPDATE"), Err(SqlState::READ_ONLY_SQL_TRANSACTION));
    plan(&mut session, "SET TRANSACTION READ ONLY").unwrap();
    assert_eq!(plan(&mut session, "COMMIT AND CHAIN"), Ok(Step::Commit));
    session.end_transaction(TransactionOutcome::Committed);
    assert!(session.session_info().read_only);
    plan(&mut session, "SET TRANSACTION READ WRITE").unwrap();
    plan(&mut session, "ROLLBACK").unwrap();
    session.end_transaction(TransactionOutcome::RolledBack);
    plan(&mut session, "SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY DEFERRABLE").unwrap();
    assert_eq!(plan(&mut session, "SHOW default_transaction_deferrable").map(shown_value), Ok("on".to_owned()));
    plan(&mut session, "BEGIN").unwrap();
    assert!(session.session_info().read_only);
    assert_eq!(plan(&mut session, "SHOW transaction_deferrable").map(shown_value), Ok("on".to_owned()));
}

#[test]
fn default_transaction_read_only_applies_to_new_transactions() {
    let startup = Settings::with_initial([("default_transaction_read_only".to_owned(), "on".to_owned())]).unwrap();
    let mut session = TransactionBlock::new("ann", false, "rockpool", startup);
    let told = |session: &TransactionBlock| {
        let reported = session.settings().reported().into_iter();
        reported.filter(|one| one.name == "default_transaction_read_only").map(|one| one.value).collect::<String>()
    };
    assert_eq!((told(&session).as_str(), session.session_info().read_only), ("on", true));
    plan(&mut session, "BEGIN").unwrap();
    plan(&mut session, "SET SESSION CHARACTERISTICS AS TRANSACTION READ WRITE").unwrap();
    assert_eq!((told(&session).as_str(), session.session_info().read_only), ("off", true));
    session.end_transaction(TransactionOutcome::RolledBack);
    assert_eq!((told(&session).as_str(), session.session_info().read_only), ("on", true));
    plan(&mut session, "SET default_transaction_read_only = off").unwrap();
    assert_eq!((told(&session).as_str(), session.session_info().read_only), ("off", false));
    // Connection poolers run `DISCARD ALL` before giving the session to another client.
    plan(&mut session, "DISCARD ALL").unwrap();
    assert_eq!((told(&session).as_str(), session.session_info().read_only), ("on", true));
}

fn shown_value(step: Step) -> String {
    match step {
        Step::Show { value, .. } => value,
        other => panic!("{other:?}"),
    }
}

#[test]
fn rejects_unsupported_setting_values() {
    let mut session = session();
    for sql in [
        "SET session_replication_role = standby",
        "SET intervalstyle = german",
        "SET timezone = 'Nowhere'",
        "SET array_nulls = off",
        "SET standard_conforming_strings = off",
    ] {
        assert_eq!(plan(&mut session, sql), Err(SqlState::INVALID_PARAMETER_VALUE), "{sql}");
    }
    for sql in ["SET datestyle = 'ISO, MDY'", "SET datestyle TO iso", "SET extra_float_digits = 3"] {
        assert!(plan(&mut session, sql).is_ok(), "{sql}");
    }
}

#[test]
fn shows_time_zones_like_postgresql() {
    let mut session = session();
    for (set, zone) in [
        ("SET TIME ZONE INTERVAL '+00:00' HOUR TO MINUTE", "<+00>-00"),
        ("SET TIME ZONE INTERVAL '-08:30' HOUR TO MINUTE", "<-08:30>+08:30"),
        ("SET TIME ZONE INTERVAL '3' HOUR", "<+03>-03"),
        ("SET TIME ZONE -7", "<-07>+07"),
        ("SET timezone = 'GMT-02:00'", "GMT-02:00"),
        ("SET timezone = 'europe/berlin'", "Europe/Berlin"),
    ] {
        plan(&mut session, set).unwrap();
        assert_eq!(plan(&mut session, "SHOW timezone").map(shown_value), Ok(zone.to_owned()), "{set}");
    }
    for sql in ["SET TIME ZONE INTERVAL '1 day'", "SET TIME ZONE INTERVAL '1 month'", "SET TIME ZONE 'MSK'"] {
        assert_eq!(plan(&mut session, sql), Err(SqlState::INVALID_PARAMETER_VALUE), "{sql}");
    }
}

#[test]
fn only_a_switch_to_another_role_needs_the_store() {
    let mut session = session();
    let user = plan(&mut session, "SHOW session_authorization").map(shown_value).unwrap();
    for sql in [
        "SET SESSION AUTHORIZATION DEFAULT",
        "RESET SESSION AUTHORIZATION",
        &format!("SET SESSION AUTHORIZATION {user}"),
    ] {
        assert!(matches!(plan(&mut session, sql), Ok(Step::Done("SET" | "RESET"))), "{sql}");
    }
    assert_eq!(plan(&mut session, "SET SESSION AUTHORIZATION somebody"), Ok(Step::Query));
}
