//! The stored progress of a schema job, from which any node resumes it.
//!
//! Every transaction of a job rewrites this record, so two of them never both commit. The record is apart from the
//! table's entry, which writes to the table depend on, and it outlives the job to report its outcome.

use rockpool_types::codec::prefix_end;
use rockpool_types::{Result, Settings, SqlError, SqlState, Store};

use super::JobSession;
use super::bytes::{Reader, Writer};

const KEY_PREFIX: [u8; 2] = [1, 7];
/// The number of ended jobs whose records are kept.
const ENDED_JOBS_MAX: usize = 64;
/// The maximum stored length of each text of a job's error, which may quote a value.
const ERROR_TEXT_CHARS_MAX: usize = 2_000;

#[derive(Clone, Debug, PartialEq)]
pub enum JobPhase {
    /// The rows from this primary key on remain to be processed.
    Scanning(Vec<u8>),
    /// All rows are processed, and the table's definition remains to be replaced.
    Publishing,
    Ended(Result<()>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct JobProgress {
    pub id: u32,
    /// The OID of the job's table.
    pub table: u32,
    /// The command tag of the statement that started the job.
    pub command: String,
    pub user: String,
    pub backend_pid: i32,
    /// The start time, in microseconds since the Unix epoch.
    pub started_us: i64,
    /// The token of the runner that committed last. The others only watch, to avoid conflicts.
    pub runner: u64,
    /// The number of rows processed.
    pub rows: i64,
    pub phase: JobPhase,
}

fn key(id: u32) -> Vec<u8> {
    [&KEY_PREFIX[..], &id.to_be_bytes()].concat()
}

impl JobProgress {
    pub fn read(store: &dyn Store, id: u32) -> Result<Option<JobProgress>> {
        store.get(&key(id))?.map(|bytes| JobProgress::decode(&bytes)).transpose()
    }

    /// Reads all records, oldest first, without adding them to the read set.
    pub fn list(store: &dyn Store) -> Result<Vec<JobProgress>> {
        store.peek_scan(&KEY_PREFIX, &prefix_end(&KEY_PREFIX))?.map(|pair| JobProgress::decode(&pair?.1)).collect()
    }

    /// Deletes the oldest records of ended jobs beyond the limit.
    pub fn prune(store: &mut dyn Store) -> Result<()> {
        let ended = JobProgress::list(store)?.into_iter().filter(|job| matches!(job.phase, JobPhase::Ended(_)));
        ended.rev().skip(ENDED_JOBS_MAX).try_for_each(|job| Ok(store.delete(key(job.id))?))
    }

    pub fn write(&self, store: &mut dyn Store) -> Result<()> {
        let mut w = Writer::new();
        [self.id, self.table, self.backend_pid as u32].into_iter().for_each(|number| w.write_u32(number));
        [self.started_us, self.runner as i64, self.rows].into_iter().for_each(|number| w.write_i64(number));
        w.write_text(&self.command);
        w.write_text(&self.user);
        match &self.phase {
            JobPhase::Scanning(from) => {
                w.write_byte(0);
                w.write_bytes(from);
            }
            JobPhase::Publishing => w.write_byte(1),
            JobPhase::Ended(outcome) => {
                w.write_byte(2);
                w.write_optional(outcome.as_ref().err(), write_error);
            }
        }
        Ok(store.put(key(self.id), w.finish())?)
    }

    fn decode(bytes: &[u8]) -> Result<JobProgress> {
        let mut r = Reader::new(bytes)?;
        let (id, table, backend_pid) = (r.read_u32()?, r.read_u32()?, r.read_u32()? as i32);
        let (started_us, runner, rows) = (r.read_i64()?, r.read_i64()? as u64, r.read_i64()?);
        let (command, user) = (r.read_text()?, r.read_text()?);
        let phase = match r.read_byte()? {
            0 => JobPhase::Scanning(r.read_bytes()?.to_vec()),
            1 => JobPhase::Publishing,
            2 => JobPhase::Ended(r.read_optional(read_error)?.map_or(Ok(()), Err)),
            other => return Err(SqlError::corrupted(format!("schema job {id} has the unknown phase {other}"))),
        };
        Ok(JobProgress { id, table, command, user, backend_pid, started_us, runner, rows, phase })
    }
}

fn write_error(w: &mut Writer, error: &SqlError) {
    let write_text =
        |w: &mut Writer, text: &String| w.write_text(&text.chars().take(ERROR_TEXT_CHARS_MAX).collect::<String>());
    w.write_text(error.state.as_str());
    write_text(w, &error.message);
    for field in [&error.detail, &error.hint, &error.schema, &error.table, &error.column, &error.constraint] {
        w.write_optional(field.as_ref(), write_text);
    }
}

fn read_error(r: &mut Reader<'_>) -> Result<SqlError> {
    let state = SqlState::from_code(&r.read_text()?).ok_or_else(|| SqlError::corrupted("a job's error is damaged"))?;
    let mut error = SqlError::new(state, r.read_text()?);
    let fields = &mut *error;
    for field in [
        &mut fields.detail,
        &mut fields.hint,
        &mut fields.schema,
        &mut fields.table,
        &mut fields.column,
        &mut fields.constraint,
    ] {
        *field = r.read_optional(Reader::read_text)?;
    }
    Ok(error)
}

impl Settings for JobSession {
    fn get(&self, name: &str) -> Option<String> {
        self.settings.get(name).cloned()
    }

    fn all(&self) -> Vec<(String, String)> {
        self.settings.clone().into_iter().collect()
    }

    fn set(&self, _: &str, _: &str, _: bool) -> Result<String> {
        Err(SqlError::unsupported("changing a setting in an online schema change"))
    }
}
