//! Golden scripts: SQL after `>`, and what it answers.
//!
//! Each line runs in a transaction of its own that commits. `[$1=value]`-like parameters are written as a comment at the
//! end, `-- $ 'a', 'b'`: their text forms, `null` for NULL. `UPDATE_GOLDENFILES=1 cargo test -p rockpool-sql` rewrites the
//! expected output; read the difference.
//!
//! Every script also runs with the optimizer off, and with each of its rules alone, where each statement must answer the
//! same rows, in any order.
//!
//! `tests/answers` holds what PostgreSQL 15 answered to expressions (UTC, collation C): statements after `>`, rows after
//! `=`, an SQLSTATE after `!`. They were recorded there and are not rewritten here.

use std::error::Error;
use std::path::{Path, PathBuf};

use rockpool_sql::{
    Caches, Column, Row, SessionInfo, SqlError, StatementKind, Store, Value, check_deferred, execute, forget_deferred,
    parse, prepare,
};
use rockpool_stores::MemoryStore;
use rockpool_types::{TextContext, decode_text, encode_text};

/// A store with one session.
struct Database {
    store: MemoryStore,
    session: SessionInfo,
    caches: Caches,
}

/// What a statement answered.
struct Answer {
    notices: Vec<String>,
    columns: Option<Vec<Column>>,
    /// As text, a line each.
    rows: Vec<String>,
    tag: String,
}

impl Database {
    fn new(optimizer: &str) -> Self {
        let mut session = SessionInfo::new("root", "rockpool");
        session.transaction_time_us = 1_700_000_000_000_000;
        session.statement_time_us = session.transaction_time_us;
        session.settings.insert("optimizer".to_string(), optimizer.to_string());
        Database { store: MemoryStore::new(), session, caches: Caches::new() }
    }

    /// Runs a line as one transaction.
    fn run(&mut self, line: &str) -> Result<Vec<Answer>, SqlError> {
        forget_deferred(&self.session);
        let before = self.store.savepoint();
        let ran = self.statements(line).and_then(|answers| {
            check_deferred(&self.store, &self.session, &self.caches)?;
            Ok(answers)
        });
        if ran.is_err() {
            self.store.rollback_to(before);
            self.take_notices();
        }
        self.store.commit();
        ran
    }

    fn take_notices(&mut self) -> Vec<String> {
        let notices = std::mem::take(&mut self.session.state.lock().unwrap().notices);
        notices.into_iter().map(|notice| notice.message).collect()
    }

    /// Obeys `set_config()`, as a session does.
    fn take_settings(&mut self) {
        let changed = std::mem::take(&mut self.session.state.lock().unwrap().changed_settings);
        for (name, value, _) in changed {
            if name == "search_path" {
                self.session.search_path = value.split(", ").map(str::to_string).collect();
            }
            self.session.settings.insert(name, value);
        }
    }

    fn statements(&mut self, line: &str) -> Result<Vec<Answer>, SqlError> {
        let (sql, params) = match line.split_once("-- $") {
            Some((sql, params)) => (sql, params.trim()),
            None => (line, ""),
        };
        let mut answers = Vec::new();
        for statement in parse(sql)? {
            self.session.statement_time_us += 1;
            self.session.random_seed[0] = self.session.random_seed[0].wrapping_add(1);
            let prepared = prepare(&statement, &self.store, &self.session, &self.caches, &[])?;
            let texts: Vec<&str> = if params.is_empty() { vec![] } else { params.split(',').map(str::trim).collect() };
            let mut values = Vec::new();
            for (text, ty) in texts.iter().zip(prepared.params()) {
                values.push(match *text {
                    "null" => Value::Null,
                    text => decode_text(text.trim_matches('\''), ty, &TextContext::utc())?,
                });
            }
            let mut rows: Vec<Row> = Vec::new();
            let tag = execute(&prepared, &values, &mut self.store, &self.session, &mut rows)?;
            let columns = prepared.columns().map(<[_]>::to_vec);
            let names = prepared.names(&self.session);
            let context = TextContext { catalog: &*names, ..TextContext::utc() };
            let rows = rows.iter().map(|row| show_row(row, columns.as_deref().unwrap_or_default(), &context)).collect();
            drop(names);
            answers.push(Answer { notices: self.take_notices(), columns, rows, tag: tag.to_string() });
            self.take_settings();
        }
        Ok(answers)
    }
}

fn show_row(row: &Row, columns: &[Column], context: &TextContext<'_>) -> String {
    let shown = row.iter().zip(columns).map(|(value, column)| match value {
        Value::Null => "NULL".to_string(),
        value => encode_text(value, &column.ty, context),
    });
    shown.collect::<Vec<_>>().join(" | ")
}

fn show_error(error: &SqlError) -> String {
    let mut text = format!("ERROR {}: {}", error.state, error.message);
    if let Some(position) = error.position {
        text.push_str(&format!(" [at {position}]"));
    }
    if let Some(detail) = &error.detail {
        text.push_str(&format!("\nDETAIL: {detail}"));
    }
    text
}

struct Runner(Database);

impl goldenscript::Runner for Runner {
    type Command = goldenscript::Command;

    fn run(
        &mut self,
        command: &goldenscript::Command,
        context: &goldenscript::Context,
    ) -> Result<String, Box<dyn Error>> {
        let mut lines = Vec::new();
        if context.tags.contains("params") {
            for statement in parse(&command.name)? {
                let db = &self.0;
                match prepare(&statement, &db.store, &db.session, &db.caches, &[]) {
                    Ok(prepared) => lines.extend(prepared.params().iter().map(ToString::to_string)),
                    Err(error) => lines.push(show_error(&error)),
                }
            }
            return Ok(lines.join("\n"));
        }
        if context.tags.contains("plan") {
            match self.0.run(&format!("EXPLAIN {}", command.name)) {
                Ok(answers) => lines.extend(answers.into_iter().flat_map(|answer| answer.rows)),
                Err(error) => return Ok(show_error(&error)),
            }
        }
        match self.0.run(&command.name) {
            Ok(answers) => {
                for answer in answers {
                    lines.extend(answer.notices.iter().map(|notice| format!("NOTICE: {notice}")));
                    if let Some(columns) = &answer.columns
                        && context.tags.contains("header")
                    {
                        let names = columns.iter().map(|column| format!("{} {}", column.name, column.ty));
                        lines.push(names.collect::<Vec<_>>().join(" | "));
                    }
                    lines.extend(answer.rows);
                    if !answer.tag.starts_with("SELECT") && answer.tag != "EXPLAIN" {
                        lines.push(answer.tag);
                    }
                }
            }
            Err(error) => lines.push(show_error(&error)),
        }
        Ok(lines.join("\n"))
    }
}

fn scripts() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts");
    let mut paths: Vec<PathBuf> =
        std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_file()).collect();
    paths.sort();
    paths
}

#[test]
fn scripts_answer_as_written() {
    let paths = scripts();
    assert!(!paths.is_empty());
    for path in paths {
        println!("{}", path.display());
        goldenscript::run(&mut Runner(Database::new("on")), path).unwrap();
    }
}

/// Rows or the SQLSTATE, as the files of answers have them.
fn recorded(result: Result<Vec<Answer>, SqlError>) -> Vec<String> {
    match result {
        Ok(answers) => answers
            .into_iter()
            .flat_map(|answer| answer.rows)
            .map(|row| format!("= {row}").trim_end().to_string())
            .collect(),
        Err(error) => vec![format!("! {}", error.state)],
    }
}

#[test]
fn expressions_answer_as_in_postgresql() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/answers");
    let mut different = Vec::new();
    let mut count = 0;
    for entry in std::fs::read_dir(folder).unwrap() {
        let text = std::fs::read_to_string(entry.unwrap().path()).unwrap();
        let mut db = Database::new("on");
        let mut lines = text.lines().peekable();
        while let Some(line) = lines.next() {
            let Some(sql) = line.strip_prefix("> ") else { continue };
            let mut expected = Vec::new();
            while let Some(answer) = lines.next_if(|line| line.starts_with(['=', '!'])) {
                expected.push(answer.trim_end().to_string());
            }
            count += 1;
            let answered = recorded(db.run(sql));
            if answered != expected {
                different.push(format!("{sql}\n  PostgreSQL: {expected:?}\n  here:       {answered:?}"));
            }
        }
    }
    assert!(count > 1_000, "only {count} answers were found");
    assert!(different.is_empty(), "{} of {count} differ:\n{}", different.len(), different.join("\n"));
}

#[test]
fn a_search_path_may_name_the_catalog_itself() {
    let mut db = Database::new("on");
    db.session.search_path = vec!["pg_catalog".to_string()];
    assert_eq!(
        recorded(db.run("select current_schemas(true), current_schemas(false)")),
        ["= {pg_catalog} | {pg_catalog}"]
    );
}

/// What a statement answered, in an order of its own; of errors only the code counts.
fn unordered(result: Result<Vec<Answer>, SqlError>) -> String {
    match result {
        Ok(answers) => {
            let mut rows: Vec<String> = answers.into_iter().flat_map(|answer| answer.rows).collect();
            rows.sort();
            rows.join("\n")
        }
        Err(error) => error.state.to_string(),
    }
}

#[test]
fn the_optimizer_changes_no_rows() {
    for path in scripts() {
        let text = std::fs::read_to_string(&path).unwrap();
        for rules in [
            "off",
            "fold",
            "push",
            "push,joins",
            "push,access",
            "push,access,order",
            "order",
            "prune",
            "push,minmax",
            "push,minmax,access",
        ] {
            let (mut all, mut some) = (Database::new("on"), Database::new(rules));
            let lines = text.lines().filter_map(|line| line.split_once("> ")).filter(|(tags, _)| !tags.contains(' '));
            for (_, line) in lines {
                // The catalog has thousands of columns, which nothing but hashing joins in bearable time.
                let large = ["pg_attribute", "pg_class", "information_schema"].iter().any(|name| line.contains(name));
                if large && line.starts_with("SELECT") && !rules.contains("joins") {
                    continue;
                }
                let explains = parse(line).is_ok_and(|list| list.iter().any(|s| *s.kind() == StatementKind::Explain));
                if !explains {
                    assert_eq!(
                        unordered(all.run(line)),
                        unordered(some.run(line)),
                        "{} {rules}: {line}",
                        path.display()
                    );
                }
            }
        }
    }
}

/// The only value of a result.
fn only(result: Result<Vec<Answer>, SqlError>) -> Result<String, SqlError> {
    Ok(result?.into_iter().flat_map(|answer| answer.rows).collect::<Vec<_>>().join("\n"))
}

#[test]
fn a_default_gives_what_its_expression_gives_and_so_does_its_text() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/answers");
    let mut db = Database::new("on");
    db.run("CREATE TABLE kept (id int PRIMARY KEY DEFAULT 1, value text)").unwrap();
    let (mut count, mut different) = (0, Vec::new());
    for entry in std::fs::read_dir(folder).unwrap() {
        let text = std::fs::read_to_string(entry.unwrap().path()).unwrap();
        for given in text.lines().filter_map(|line| line.strip_prefix("> select ")) {
            // Not all of them are lists of expressions over nothing, and not all of these may be a default.
            let Ok(wanted) = only(db.run(&format!("SELECT row({given})::text"))) else { continue };
            if db.run(&format!("ALTER TABLE kept ALTER value SET DEFAULT row({given})::text")).is_err() {
                continue;
            }
            count += 1;
            let kept = only(db.run("INSERT INTO kept DEFAULT VALUES RETURNING value; DELETE FROM kept"));
            let shown =
                only(db.run("SELECT column_default FROM information_schema.columns WHERE column_name = 'value'"));
            let shown = shown.unwrap();
            let again = db
                .run(&format!("ALTER TABLE kept ALTER value SET DEFAULT {shown}"))
                .and_then(|_| only(db.run("INSERT INTO kept DEFAULT VALUES RETURNING value; DELETE FROM kept")));
            if kept.as_ref() != Ok(&wanted) || again.as_ref() != Ok(&wanted) {
                different.push(format!("{given}\n  {shown}\n  {wanted}\n  {kept:?}\n  {again:?}"));
            }
        }
    }
    assert!(count > 500, "only {count} expressions were defaults");
    assert!(different.is_empty(), "{} of {count} differ:\n{}", different.len(), different.join("\n"));
}
