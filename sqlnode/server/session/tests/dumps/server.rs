//! A PostgreSQL server for tests: sessions on an in-memory store, behind a loopback socket and without authentication.
//!
//! It speaks the simple protocol, which is all that PostgreSQL's own programs use. Transactions run one at a time.

use std::io::{self, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use rockpool_session::{
    BufferedRows, Columns, Format, Frontend, Input, Now, Output, Reply, RowDestination, Settings, SqlSession,
    StatementResult, TransactionStatus, decode,
};
use rockpool_sql::{
    Caches, Column, CommandTag, CopyReader, CopyStatement, DatabaseInfo, Prepared, RoleAction, RoleChange,
    RoleStatement, Row, Savepoint, SchemaChangeMode, SessionInfo, SqlError, Store, Type, Value, check_deferred,
    execute, parse, prepare, set_schema_change_mode,
};
use rockpool_stores::MemoryStore;
use rockpool_types::{DatabaseId, DatabaseStore, encode_text};

/// The codes of the requests for TLS and GSSAPI encryption, which may precede the startup message.
const ENCRYPTION_REQUESTS: [u32; 2] = [80_877_103, 80_877_104];
/// Unoptimized builds need much stack for the catalog queries of `pg_dump`.
const STACK_BYTES: usize = 32 << 20;

#[derive(Default)]
struct Shared {
    store: Mutex<MemoryStore>,
    caches: Caches,
    sessions: AtomicU8,
}

/// Starts a server with an empty database, and returns its port. It runs until the process ends.
#[allow(clippy::disallowed_methods, reason = "real client programs need a server with threads")]
pub(crate) fn start() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (port, shared) = (listener.local_addr().unwrap().port(), Arc::<Shared>::default());
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let shared = Arc::clone(&shared);
            std::thread::Builder::new().stack_size(STACK_BYTES).spawn(move || serve(stream, &shared)).unwrap();
        }
    });
    port
}

/// Reads a length and the bytes that it covers.
fn read_body(reader: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    reader.read_exact(&mut length)?;
    let mut body = vec![0; u32::from_be_bytes(length) as usize - 4];
    reader.read_exact(&mut body).map(|()| body)
}

fn serve(mut stream: TcpStream, shared: &Shared) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream.try_clone()?);
    let [user, database] = loop {
        match read_startup(&mut reader)? {
            Some(names) => break names,
            None => stream.write_all(b"N")?,
        }
    };
    let seed = [shared.sessions.fetch_add(1, Ordering::Relaxed); 32];
    let session = SqlSession::new(&user, user == "root", &database, Settings::with_initial([]).unwrap(), seed);
    set_schema_change_mode(session.info(), SchemaChangeMode::Transactional);
    let database = match database.as_str() {
        // Needs no store, which another session may hold.
        "rockpool" => DatabaseId::MAIN,
        _ => DatabaseInfo::for_session(session.info(), &*shared.store.lock().unwrap(), &shared.caches).unwrap().id,
    };
    let mut connection =
        Connection { session, shared, database, store: None, stream, unsent: Vec::new(), copying: None, clock_us: 0 };
    connection.send(b'R', &[0; 4]);
    let ended = connection.run(&mut reader);
    connection.rollback();
    ended
}

/// Reads a startup message, and returns its user and database. Returns `None` for a request for encryption.
fn read_startup(reader: &mut impl Read) -> io::Result<Option<[String; 2]>> {
    let body = read_body(reader)?;
    let (code, parameters) = body.split_first_chunk().unwrap();
    let value = |name: &str| {
        String::from_utf8_lossy(parameters).split('\0').skip_while(|it| *it != name).nth(1).unwrap().to_owned()
    };
    Ok((!ENCRYPTION_REQUESTS.contains(&u32::from_be_bytes(*code))).then(|| ["user", "database"].map(value)))
}

struct Connection<'a> {
    session: SqlSession,
    shared: &'a Shared,
    database: DatabaseId,
    /// The store, while a transaction is open.
    store: Option<MutexGuard<'a, MemoryStore>>,
    stream: TcpStream,
    /// The replies since the last flush, or since the start of the statement.
    unsent: Vec<u8>,
    copying: Option<(Box<CopyStatement>, CopyReader)>,
    clock_us: i64,
}

fn terminated(text: &str) -> Vec<u8> {
    [text.as_bytes(), &[0]].concat()
}

impl Connection<'_> {
    fn run(&mut self, reader: &mut impl Read) -> io::Result<()> {
        loop {
            while let Some(output) = self.session.poll_output() {
                self.perform(output).into_iter().for_each(|input| self.feed(input));
            }
            self.flush();
            let mut tag = [0];
            reader.read_exact(&mut tag)?;
            let body = read_body(reader)?;
            self.feed(Input::Client(match &tag {
                b"Q" => Frontend::Query(String::from_utf8_lossy(&body[..body.len() - 1]).into_owned()),
                b"d" => Frontend::CopyData(body.into()),
                b"c" => Frontend::CopyDone,
                _ => return Ok(()),
            }));
        }
    }

    fn feed(&mut self, input: Input) {
        self.clock_us += 1;
        self.session.handle_input(Now { wall_us: 1_700_000_000_000_000 + self.clock_us, ..Now::default() }, input);
    }

    /// A lost client is noticed at the next read.
    fn flush(&mut self) {
        let _ = self.stream.write_all(&std::mem::take(&mut self.unsent));
    }

    fn send(&mut self, tag: u8, body: &[u8]) {
        self.unsent.extend([&[tag][..], &(body.len() as u32 + 4).to_be_bytes(), body].concat());
    }

    fn send_report(&mut self, tag: u8, severity: &str, state: &str, message: &str) {
        self.send(tag, format!("S{severity}\0C{state}\0M{message}\0\0").as_bytes());
    }

    fn send_columns(&mut self, columns: &[Column]) {
        let mut body = (columns.len() as u16).to_be_bytes().to_vec();
        for column in columns {
            body.extend(
                [&terminated(&column.name)[..], &[0; 6], &column.ty.oid().to_be_bytes(), &[255; 6], &[0; 2]].concat(),
            );
        }
        self.send(b'T', &body);
    }

    fn send_row(&mut self, fields: &[Option<String>]) {
        let mut body = (fields.len() as u16).to_be_bytes().to_vec();
        for field in fields {
            body.extend(field.as_ref().map_or(-1, |text| text.len() as i32).to_be_bytes());
            body.extend(field.iter().flat_map(|text| text.bytes()));
        }
        self.send(b'D', &body);
    }

    fn send_reply(&mut self, reply: Reply) {
        match reply {
            Reply::Columns(Columns::Of(query), _) => self.send_columns(query.columns().unwrap_or_default()),
            Reply::Columns(Columns::Texts(names), _) => {
                let column = |name| Column { name, ty: Type::Text, table_oid: 0, column_number: 0 };
                self.send_columns(&names.into_iter().map(column).collect::<Vec<_>>());
            }
            Reply::Texts(texts) => self.send_row(&texts.into_iter().map(Some).collect::<Vec<_>>()),
            Reply::Empty => self.send(b'I', &[]),
            Reply::Complete(tag) => self.send(b'C', &terminated(&tag.to_string())),
            Reply::Notice(notice) => self.send_report(b'N', "NOTICE", "00000", &notice.message),
            Reply::Error(error) => self.send_report(b'E', "ERROR", &error.state.to_string(), &error.message),
            Reply::Setting(setting) => {
                self.send(b'S', &[terminated(setting.name), terminated(&setting.value)].concat())
            }
            Reply::Ready(TransactionStatus::Idle) => self.send(b'Z', b"I"),
            Reply::Ready(TransactionStatus::Failed) => self.send(b'Z', b"E"),
            Reply::Ready(_) => self.send(b'Z', b"T"),
            other => panic!("the simple protocol has no {other:?}"),
        }
    }

    fn perform(&mut self, output: Output) -> Option<Input> {
        let ran = |done| Some(Input::Ran(StatementResult::done(done)));
        match output {
            Output::Reply(reply) => self.send_reply(reply),
            Output::Begin | Output::BeginLocal => {
                self.rollback();
                self.store = Some(self.shared.store.lock().unwrap());
                return Some(Input::Began(Ok(())));
            }
            Output::Prepare { statement, hints } => {
                let (store, info) =
                    (&DatabaseStore::read_only(self.store.as_deref()?, self.database), self.session.info());
                return Some(Input::Prepared(prepare(&statement, store, info, &self.shared.caches, &hints)));
            }
            Output::Start { .. } | Output::Flush => self.flush(),
            Output::Unsay => self.unsent.clear(),
            Output::Confirm => return Some(Input::Confirmed(Ok(true))),
            Output::Run => {
                return Some(Input::Ran(self.run_statement().unwrap_or_else(|it| StatementResult::done(Err(it)))));
            }
            Output::Fetch { rows, .. } => {
                self.send_result(rows.query(), rows.rows());
                return ran(Ok(CommandTag::Fetch(rows.count() as u64)));
            }
            Output::Role(role) => return ran(self.change_role(&role)),
            Output::CopyOut(copy) => return ran(self.copy_out(&copy)),
            Output::CopyIn(copy) => {
                self.send(b'G', &[0; 3]);
                let reader = CopyReader::new(copy.format());
                self.copying = Some((copy, reader));
                return Some(Input::Copied(Ok(())));
            }
            Output::CopyData(data) => return Some(Input::Copied(self.copying.as_mut()?.1.push(&data))),
            Output::CopyEnd => return ran(self.copy_in()),
            Output::Commit => return Some(Input::Committed(self.commit())),
            Output::Rollback => self.rollback(),
            Output::Mark(_) => return Some(Input::Marked(Ok(self.store.as_mut()?.savepoint()))),
            Output::RollbackTo(_, savepoint) => self.store.as_mut()?.rollback_to(savepoint),
            _ => {}
        }
        None
    }

    /// Runs a role statement as a node does, but without passwords. The test must have created `system.roles`.
    fn change_role(&mut self, role: &RoleStatement) -> Result<CommandTag, SqlError> {
        self.commit()?;
        let (store, caches) = (&mut *self.shared.store.lock().unwrap(), &self.shared.caches);
        self.session.refresh_time_and_seed();
        let (statement, info) = (self.session.current_statement().unwrap().statement, self.session.info());
        let (change, node) = (RoleChange::check(statement, store, info, caches)?, SessionInfo::new("root", "rockpool"));
        let [login, superuser] =
            [role.login, role.superuser].map(|flag| flag.map_or("NULL".to_owned(), |on| on.to_string()));
        for name in &role.names {
            let sql = match role.action {
                RoleAction::Create => format!("INSERT INTO system.roles VALUES ('{name}', {login}, {superuser})"),
                RoleAction::Alter => format!(
                    "UPDATE system.roles SET superuser = coalesce({superuser}, superuser) WHERE name = '{name}'"
                ),
                RoleAction::Drop => format!("DELETE FROM system.roles WHERE name = '{name}'"),
            };
            let prepared = prepare(&parse(&sql)?[0], store, &node, caches, &[])?;
            execute(&prepared, &[], store, &node, &mut Vec::new())?;
        }
        change.apply(store, info, caches)?;
        store.commit();
        Ok(CommandTag::Command("ROLE"))
    }

    fn rollback(&mut self) {
        self.store.take().into_iter().for_each(|mut store| store.rollback_to(Savepoint(0)));
    }

    fn commit(&mut self) -> Result<(), SqlError> {
        let (Some(store), info) = (self.store.as_deref_mut(), self.session.info()) else { return Ok(()) };
        let own = &mut DatabaseStore::new(store, self.database);
        let checked = rockpool_sql::run_deferred_triggers(own, info, &self.shared.caches)
            .and_then(|()| check_deferred(own, info, &self.shared.caches));
        if checked.is_ok() {
            store.commit();
        }
        self.rollback();
        checked
    }

    fn prepare(&self, sql: &str) -> Result<Arc<Prepared>, SqlError> {
        prepare(
            &parse(sql)?[0],
            &DatabaseStore::read_only(self.store.as_deref().unwrap(), self.database),
            self.session.info(),
            &self.shared.caches,
            &[],
        )
    }

    fn execute(&mut self, prepared: &Prepared, params: &[Value]) -> Result<(CommandTag, Vec<Row>), SqlError> {
        let mut rows = Vec::new();
        let tag = execute(
            prepared,
            params,
            &mut DatabaseStore::new(self.store.as_deref_mut().unwrap(), self.database),
            self.session.info(),
            &mut rows,
        )?;
        Ok((tag, rows))
    }

    fn run_statement(&mut self) -> Result<StatementResult, SqlError> {
        let (run, store) = (
            self.session.current_statement().unwrap(),
            &DatabaseStore::read_only(self.store.as_deref().unwrap(), self.database),
        );
        let fresh = || prepare(run.statement, store, self.session.info(), &self.shared.caches, &[]);
        let prepared = run.prepared.map_or_else(fresh, |it| {
            rockpool_sql::replan_if_stale(it, store, self.session.info(), &self.shared.caches)
        })?;
        let (params, destination) = (run.params.to_vec(), run.rows);
        let (tag, rows) = self.execute(&prepared, &params)?;
        let mut result = StatementResult::done(Ok(tag));
        match destination {
            RowDestination::Cursor { .. } => result.kept = BufferedRows::Rows(prepared, rows),
            _ => self.send_result(&prepared, rows.iter()),
        }
        Ok(result)
    }

    fn format_row(&self, prepared: &Prepared, row: &Row) -> Vec<Option<String>> {
        let names = prepared.names(self.session.info());
        let (context, columns) = (self.session.text_context(&*names), prepared.columns().unwrap_or_default());
        row.iter()
            .zip(columns)
            .map(|(value, it)| (!value.is_null()).then(|| encode_text(value, &it.ty, &context)))
            .collect()
    }

    fn send_result<'r>(&mut self, prepared: &Prepared, rows: impl Iterator<Item = &'r Row>) {
        prepared.columns().into_iter().for_each(|columns| self.send_columns(columns));
        for row in rows {
            self.send_row(&self.format_row(prepared, row));
        }
    }

    fn copy_out(&mut self, copy: &CopyStatement) -> Result<CommandTag, SqlError> {
        let prepared = self.prepare(&copy.select_sql())?;
        let (tag, rows) = self.execute(&prepared, &[])?;
        self.send(b'H', &[0; 3]);
        for row in &rows {
            let (fields, mut line) = (self.format_row(&prepared, row), Vec::new());
            let fields: Vec<Option<&[u8]>> = fields.iter().map(|field| field.as_deref().map(str::as_bytes)).collect();
            copy.format().write_row(&fields, &mut line);
            self.send(b'd', &line);
        }
        self.send(b'c', &[]);
        Ok(CommandTag::Copy(tag.rows()))
    }

    /// Inserts all rows that the client has sent, with one statement.
    fn copy_in(&mut self) -> Result<CommandTag, SqlError> {
        let (copy, mut reader) = self.copying.take().unwrap();
        let rows = std::iter::from_fn(|| reader.next_row(true).transpose()).collect::<Result<Vec<_>, _>>()?;
        let Some(first) = rows.first() else { return Ok(CommandTag::Copy(0)) };
        let insert = self.prepare(&copy.insert_sql(rows.len(), first.len()))?;
        let params = {
            let names = insert.names(self.session.info());
            let context = self.session.text_context(&*names);
            let fields = rows.iter().flatten().zip(insert.params());
            let values = fields
                .map(|(field, ty)| field.as_ref().map_or(Ok(Value::Null), |it| decode(it, ty, Format::Text, &context)));
            values.collect::<Result<Vec<_>, _>>()?
        };
        Ok(CommandTag::Copy(self.execute(&insert, &params)?.0.rows()))
    }
}
