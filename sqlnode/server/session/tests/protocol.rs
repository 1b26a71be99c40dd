//! Golden tests of SQL sessions on an in-memory store, driven by scripts of protocol messages.
//!
//! Each line holds messages that arrive together, separated by ` / `; `-` is the empty name. The expected output lists
//! the replies and, in brackets, the session's requests to its driver.
//!
//! | message | | message | |
//! |---|---|---|---|
//! | `query SQL` | Query | `sync`, `flush`, `bye` | Sync, Flush, Terminate |
//! | `parse NAME SQL` | Parse | `data TEXT`, `done`, `fail WHY` | CopyData, CopyDone, CopyFail |
//! | `bind PORTAL STATEMENT VALUE...` | Bind | `call` | FunctionCall |
//! | `execute PORTAL [ROWS]` | Execute | `lose N` | the next N commits conflict |
//! | `describe` or `close`, `statement` or `portal`, NAME | | `wait SECONDS` | the client is idle for this long |

use std::collections::VecDeque;
use std::error::Error;
use std::path::Path;
use std::time::Duration;

use bytes::{BufMut, BytesMut};
use rockpool_base::Time;
use rockpool_proto::limits::PG_PREPARED_MAX;
use rockpool_session::{
    Bind, BufferedRows, Frontend, Input, Now, Output, Reply, RowDestination, Settings, SqlSession, StatementResult,
    Target,
};
use rockpool_sql::{
    Caches, Column, CommandTag, MemoryBudget, Row, Savepoint, SqlError, SqlState, Store, execute, prepare,
    replan_if_stale,
};
use rockpool_stores::MemoryStore;
use rockpool_types::{TextContext, encode_text};

struct Driver {
    session: SqlSession,
    store: MemoryStore,
    caches: Caches,
    time: Time,
    messages: VecDeque<Frontend>,
    transcript: Vec<String>,
    /// The length of the transcript when the current statement started.
    statement_start: usize,
    /// The number of upcoming commits that will fail with a conflict.
    conflicts_left: u32,
    /// Makes the next staleness check report a stale snapshot.
    stale: bool,
    copied: Vec<u8>,
}

impl Driver {
    fn new() -> Driver {
        let settings = [("idle_in_transaction_session_timeout".to_owned(), "10s".to_owned())];
        let settings = Settings::with_initial(settings).unwrap();
        let mut driver = Driver {
            session: SqlSession::new("ann", false, "rockpool", settings, [7; 32]),
            store: MemoryStore::new(),
            caches: Caches::new(),
            time: Time::default(),
            messages: VecDeque::new(),
            transcript: Vec::new(),
            statement_start: 0,
            conflicts_left: 0,
            stale: false,
            copied: Vec::new(),
        };
        driver.drain_outputs();
        driver.transcript.clear();
        driver
    }

    fn feed_input(&mut self, input: Input) {
        self.session.handle_input(Now { time: self.time, wall_us: 1_700_000_000_000_000 }, input);
    }

    fn log_request(&mut self, what: &str) {
        self.transcript.push(format!("[{what}]"));
    }

    /// Executes all of the session's pending outputs.
    fn drain_outputs(&mut self) {
        while let Some(output) = self.session.poll_output() {
            if let Some(answer) = self.execute_output(output) {
                assert!(self.session.poll_output().is_none(), "no output follows one that needs a response");
                self.feed_input(answer);
            }
        }
    }

    fn execute_output(&mut self, output: Output) -> Option<Input> {
        match output {
            Output::Reply(reply) => self.transcript.extend(format_reply(reply)),
            Output::Start { .. } => self.statement_start = self.transcript.len(),
            Output::Flush | Output::Stop | Output::Finished { .. } => {}
            Output::LookAhead => {
                return Some(Input::SyncFollows(matches!(self.messages.front(), Some(Frontend::Sync))));
            }
            Output::Confirm => return Some(Input::Confirmed(Ok(!std::mem::take(&mut self.stale)))),
            Output::Begin | Output::BeginLocal => {
                self.log_request("begin");
                return Some(Input::Began(Ok(())));
            }
            Output::Prepare { statement, hints } => {
                let info = self.session.info();
                return Some(Input::Prepared(prepare(&statement, &self.store, info, &self.caches, &hints)));
            }
            Output::Run => return Some(Input::Ran(self.run_current_statement())),
            Output::Fetch { rows, formats, describe } => {
                let columns = rows.query().columns().unwrap_or_default();
                if describe {
                    self.transcript.push(format_column_names(columns));
                }
                let binary = if formats.contains(&rockpool_session::Format::Binary) { " (binary)" } else { "" };
                self.transcript.extend(rows.rows().map(|row| format_row(row, columns) + binary));
                return Some(Input::Ran(StatementResult::done(Ok(CommandTag::Fetch(rows.count() as u64)))));
            }
            Output::Unsay => self.transcript.truncate(self.statement_start),
            Output::Again(pause) => {
                assert_eq!(pause.is_zero(), self.session.current_statement().unwrap().tentative);
                self.store.rollback_to(Savepoint(0));
                self.time = self.time.after(pause);
                self.log_request("again");
                return Some(Input::Resumed(Ok(())));
            }
            Output::CopyIn(_) => {
                self.transcript.push("CopyInResponse".to_owned());
                return Some(Input::Copied(Ok(())));
            }
            Output::CopyData(data) => {
                let wrong = SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, "a bad row");
                self.copied.extend(&data);
                return Some(Input::Copied(if data.starts_with(b"bad") { Err(wrong) } else { Ok(()) }));
            }
            Output::CopyEnd => {
                let rows = std::mem::take(&mut self.copied).split(|byte| *byte == b',').count();
                return Some(Input::Ran(StatementResult::done(Ok(CommandTag::Copy(rows as u64)))));
            }
            Output::CopyOut(_) => return Some(Input::Ran(StatementResult::done(Ok(CommandTag::Copy(0))))),
            Output::Role(_) => return Some(Input::Ran(StatementResult::done(Ok(CommandTag::Command("CREATE ROLE"))))),
            Output::Commit => {
                self.log_request("commit");
                if self.conflicts_left > 0 {
                    self.conflicts_left -= 1;
                    self.store.rollback_to(Savepoint(0));
                    let lost = SqlError::new(SqlState::SERIALIZATION_FAILURE, "simulated conflict");
                    return Some(Input::Committed(Err(lost)));
                }
                self.store.commit();
                return Some(Input::Committed(Ok(())));
            }
            Output::Rollback => {
                self.store.rollback_to(Savepoint(0));
                self.log_request("rollback");
            }
            Output::BlockFailed => {}
            Output::Mark(_) => return Some(Input::Marked(Ok(self.store.savepoint()))),
            Output::RollbackTo(_, writes) => self.store.rollback_to(writes),
            Output::Release(_) | Output::Unlock => {}
            Output::Close(why) => {
                self.transcript.push(why.map_or("[close]".to_owned(), |why| format!("[close: {why}]")))
            }
        }
        None
    }

    fn run_current_statement(&mut self) -> StatementResult {
        let run = self.session.current_statement().expect("there is a current statement");
        let info = self.session.info();
        let prepared = match run.prepared {
            Some(prepared) => replan_if_stale(prepared, &self.store, info, &self.caches),
            None => prepare(run.statement, &self.store, info, &self.caches, &[]),
        };
        let prepared = match prepared {
            Ok(prepared) => prepared,
            Err(error) => return StatementResult::done(Err(error)),
        };
        let mut rows: Vec<Row> = Vec::new();
        let done = execute(&prepared, run.params, &mut self.store, info, &mut rows);
        let columns = prepared.columns().unwrap_or_default();
        let texts = rows.iter().map(|row| format_row(row, columns));
        let kept = match run.rows {
            RowDestination::Client => {
                self.transcript.extend(texts);
                BufferedRows::Nothing
            }
            RowDestination::Portal { .. } => {
                let mut waiting = BytesMut::new();
                for row in texts {
                    waiting.put_u8(b'D');
                    waiting.put_i32(4 + row.len() as i32);
                    waiting.put_slice(row.as_bytes());
                }
                BufferedRows::Encoded(waiting)
            }
            RowDestination::Cursor { .. } => BufferedRows::Rows(prepared, rows),
        };
        StatementResult {
            kept,
            wrote: matches!(done, Ok(CommandTag::Insert(1..) | CommandTag::Update(1..))),
            ..StatementResult::done(done)
        }
    }

    fn run_script_line(&mut self, line: &str) -> Vec<String> {
        for part in line.split(" / ") {
            let (word, rest) = part.trim().split_once(' ').unwrap_or((part.trim(), ""));
            match (word, rest.parse()) {
                ("behind", _) => self.stale = true,
                ("lose", Ok(count)) => self.conflicts_left = count,
                ("wait", Ok(seconds)) => {
                    self.time = self.time.after(Duration::from_secs(u64::from(seconds)));
                    if self.session.poll_timeout().is_some_and(|deadline| deadline <= self.time) {
                        self.feed_input(Input::TimedOut);
                    }
                }
                _ => self.messages.push_back(parse_frontend_message(word, rest)),
            }
        }
        self.drain_outputs();
        while let Some(message) = self.messages.pop_front() {
            self.feed_input(Input::Client(message));
            self.drain_outputs();
        }
        self.statement_start = 0;
        std::mem::take(&mut self.transcript)
    }
}

fn parse_name_arg(word: &str) -> String {
    if word == "-" { String::new() } else { word.to_owned() }
}

fn parse_frontend_message(word: &str, rest: &str) -> Frontend {
    let (first, second) = rest.split_once(' ').unwrap_or((rest, ""));
    let target = || match first {
        "statement" => Target::Statement,
        "portal" => Target::Portal,
        other => panic!("{other} can't be described or closed"),
    };
    match word {
        "query" => Frontend::Query(rest.to_owned()),
        "parse" => Frontend::Parse { name: parse_name_arg(first), sql: second.to_owned(), types: vec![] },
        "bind" => {
            let mut words = second.split(' ').map(parse_name_arg);
            let statement = words.next().unwrap_or_default();
            let params = words.map(|value| Some(value.into())).collect();
            Frontend::Bind(Bind { portal: parse_name_arg(first), statement, params, ..Bind::default() })
        }
        "execute" => Frontend::Execute { portal: parse_name_arg(first), rows_max: second.parse().unwrap_or(0) },
        "describe" => Frontend::Describe(target(), parse_name_arg(second)),
        "close" => Frontend::Close(target(), parse_name_arg(second)),
        "sync" => Frontend::Sync,
        "flush" => Frontend::Flush,
        "bye" => Frontend::Terminate,
        "data" => Frontend::CopyData(rest.to_owned().into()),
        "done" => Frontend::CopyDone,
        "fail" => Frontend::CopyFail(rest.to_owned()),
        "call" => Frontend::FunctionCall,
        other => panic!("unknown message: {other}"),
    }
}

fn format_reply(reply: Reply) -> Vec<String> {
    let line = match reply {
        Reply::Rows(mut rows) => {
            let mut lines = Vec::new();
            while !rows.is_empty() {
                let length = u32::from_be_bytes(rows[1..5].try_into().unwrap()) as usize;
                let row = rows.split_to(1 + length);
                lines.push(String::from_utf8(row[5..].to_vec()).unwrap());
            }
            return lines;
        }
        Reply::Params(statement) => format!("Params {:?}", statement.params()),
        Reply::Columns(columns, _) => format_column_names(&columns.list()),
        Reply::Texts(texts) => texts.join(" | "),
        Reply::Complete(tag) => format!("Complete {tag}"),
        Reply::Notice(notice) => format!("{} {}", notice.level.name(), notice.message),
        Reply::Error(error) => format!("Error {}", error.state),
        Reply::Setting(setting) => format!("Setting {}={}", setting.name, setting.value),
        other => format!("{other:?}"),
    };
    vec![line]
}

fn format_column_names(columns: &[Column]) -> String {
    let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
    format!("Columns {}", names.join(", "))
}

fn format_row(row: &Row, columns: &[Column]) -> String {
    let texts = row.iter().zip(columns).map(|(value, column)| encode_text(value, &column.ty, &TextContext::utc()));
    texts.collect::<Vec<_>>().join(" | ")
}

impl goldenscript::Runner for Driver {
    type Command = goldenscript::Command;

    fn run(&mut self, command: &goldenscript::Command, _: &goldenscript::Context) -> Result<String, Box<dyn Error>> {
        Ok(self.run_script_line(&command.name).join("\n"))
    }
}

#[test]
fn protocol_scripts_match_golden_output() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts");
    let mut paths: Vec<_> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    assert!(!paths.is_empty());
    for path in paths {
        println!("{}", path.display());
        goldenscript::run(&mut Driver::new(), path).unwrap();
    }
}

#[test]
fn unnamed_statement_and_portal_are_replaceable_at_the_limit() {
    let mut driver = Driver::new();
    for number in 1..PG_PREPARED_MAX {
        assert_eq!(driver.run_script_line(&format!("parse s{number} / bind p{number} s{number}")), ["Parsed", "Bound"]);
    }
    for _ in 0..2 {
        assert_eq!(driver.run_script_line("parse - / bind - -"), ["Parsed", "Bound"]);
    }
    assert_eq!(driver.run_script_line("parse more / sync"), ["Error 54000", "[rollback]", "Ready(Idle)"]);
}

#[test]
fn session_memory_shares_one_limit_and_is_released() {
    let mut driver = Driver::new();
    let account = MemoryBudget::of_node(2_000_000).of_session(1_000_000);
    driver.session.info_mut().limits.memory = account.clone();
    let long = "x".repeat(200_000);
    let refused = |line: Vec<String>| line.iter().any(|transcript| transcript == "Error 53200");

    // Portal parameters count against the session's memory limit until the transaction ends.
    driver.run_script_line("query BEGIN");
    driver.run_script_line("parse echo SELECT $1::text");
    let with_statement = account.bytes();
    assert!(!refused(driver.run_script_line(&format!("bind one echo {long}"))));
    assert!(account.bytes() >= with_statement + long.len());
    let more: Vec<_> =
        (0..8).map(|number| refused(driver.run_script_line(&format!("bind p{number} echo {long}")))).collect();
    assert!(more.contains(&true), "{more:?}");
    driver.run_script_line("sync");
    driver.run_script_line("query ROLLBACK");
    assert_eq!(account.bytes(), with_statement);

    // Prepared statements count against the session's memory limit.
    let more: Vec<_> =
        (0..8).map(|at| refused(driver.run_script_line(&format!("parse s{at} SELECT '{long}' / sync")))).collect();
    assert!(more.contains(&true), "{more:?}");
    driver.run_script_line("query DEALLOCATE ALL");

    // Statement names count against the session's memory limit.
    let more: Vec<_> =
        (0..8).map(|at| refused(driver.run_script_line(&format!("parse {at}{long} SELECT 1 / sync")))).collect();
    assert!(more.contains(&true), "{more:?}");
    driver.run_script_line("query DISCARD ALL");
    assert_eq!(account.bytes(), 0);
}

#[test]
fn json_is_stored_as_a_tree_until_the_cluster_has_version_6() {
    let mut driver = Driver::new();
    driver.run_script_line("query CREATE TABLE t (id int PRIMARY KEY, j json)");
    for version in [5, 6] {
        driver.session.info().set_cluster_version(version);
        let sql = format!("INSERT INTO t VALUES ({version}, $1), (-{version}, json_build_object('b', 1, 'a', 2))");
        driver.run_script_line(&format!("parse - {sql} / bind - - [1,2] / execute - / sync"));
    }
    let rows = driver.run_script_line("query SELECT j FROM t ORDER BY id");
    assert_eq!(rows[1..5], [r#"{"b" : 1, "a" : 2}"#, r#"{"a": 2, "b": 1}"#, "[1, 2]", "[1,2]"]);
}

#[test]
fn parameters_are_read_in_the_client_encoding_and_date_style() {
    let mut driver = Driver::new();
    driver.run_script_line("query SET client_encoding = latin1; SET datestyle = dmy");
    driver.run_script_line("parse s SELECT ascii($1), ascii(($2::text[])[1]), $3::date");
    let array = [&[1, 0, 25, 1, 1, 1].map(i32::to_be_bytes).concat()[..], b"\xfc"].concat();
    let params = [b"\xe9".to_vec(), array, b"01/02/2003".to_vec()].map(|bytes| Some(bytes.into())).into();
    let bind = Bind { statement: "s".to_owned(), params, param_formats: vec![0, 1, 0], ..Bind::default() };
    driver.messages.push_back(Frontend::Bind(bind));
    assert_eq!(driver.run_script_line("execute - / sync")[..2], ["Bound", "233 | 252 | 2003-02-01"]);
}

#[test]
fn discard_forgets_temporary_tables() {
    let mut driver = Driver::new();
    for what in ["TEMP", "ALL"] {
        assert!(
            driver
                .run_script_line("query CREATE TEMP TABLE t (a int); SELECT * FROM t")
                .contains(&"Complete SELECT 0".into())
        );
        driver.run_script_line(&format!("query DISCARD {what}"));
        assert!(driver.run_script_line("query SELECT * FROM t").contains(&"Error 42P01".to_owned()), "{what}");
    }
}
