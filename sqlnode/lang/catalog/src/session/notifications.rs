//! `LISTEN` and `NOTIFY` as writes of their transaction, so that savepoints, reruns and rollbacks undo them.
//!
//! ```text
//!   04 00 <pid> <number> <database> 00 <channel> 00 <payload>     a notification: the key is deleted, never stored
//!   04 01 <pid>                                                   the session's next channels, removed before commit
//! ```
//!
//! Listeners read the deletions from the store's history, and garbage collection removes them like any tombstone.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use rockpool_types::{Result, SqlError, SqlState, Store};

use super::{MemoryReservation, SessionInfo, lock_session_state};

const NOTIFICATION_PREFIX: [u8; 2] = [4, 0];
const CHANNELS_PREFIX: [u8; 2] = [4, 1];
/// PostgreSQL's limits.
const CHANNEL_BYTES_MAX: usize = 63;
const PAYLOAD_BYTES_MAX: usize = 7_999;
/// The memory of a pending notification besides its key.
const PENDING_OVERHEAD_BYTES: usize = 80;
/// The most channels that one session listens on.
const CHANNELS_MAX: usize = 1_000;

/// A message that `NOTIFY` or `pg_notify` sent.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Notification {
    /// The process id of the sender's session.
    pub pid: i32,
    pub database: String,
    pub channel: String,
    pub payload: String,
}

impl Notification {
    /// Returns the range of the keys of all notifications.
    pub fn key_range() -> Range<Vec<u8>> {
        NOTIFICATION_PREFIX.to_vec()..CHANNELS_PREFIX.to_vec()
    }

    /// Decodes a key that a commit deleted. Within a commit, keys sort in the order in which they were sent.
    pub fn from_key(key: &[u8]) -> Option<Notification> {
        let (pid, rest) = key.strip_prefix(&NOTIFICATION_PREFIX)?.split_first_chunk()?;
        let mut texts = str::from_utf8(rest.get(size_of::<u64>()..)?).ok()?.splitn(3, '\0').map(str::to_owned);
        let pid = i32::from_be_bytes(*pid);
        Some(Notification { pid, database: texts.next()?, channel: texts.next()?, payload: texts.next()? })
    }
}

#[derive(Clone, Debug, Default)]
pub struct NotificationState {
    /// The number of notifications that the session has sent.
    sent: u64,
    /// The keys of the running statement's notifications, with their memory. Expressions can't write to the store.
    pending: Vec<(Vec<u8>, Arc<MemoryReservation>)>,
    /// The channels that the session listens on, as of its last commit.
    channels: BTreeSet<String>,
    /// True if the transaction may have changed the channels.
    may_have_changed: bool,
}

/// A parsed `LISTEN`, `UNLISTEN` or `NOTIFY`.
#[derive(Clone, Debug)]
pub enum ChannelCommand {
    Listen(String),
    /// `None` stands for all channels.
    Unlisten(Option<String>),
    Notify {
        channel: String,
        payload: String,
    },
}

impl ChannelCommand {
    pub fn tag(&self) -> &'static str {
        match self {
            ChannelCommand::Listen(_) => "LISTEN",
            ChannelCommand::Unlisten(_) => "UNLISTEN",
            ChannelCommand::Notify { .. } => "NOTIFY",
        }
    }

    pub fn run(&self, store: &mut dyn Store, session: &SessionInfo) -> Result<()> {
        match self {
            ChannelCommand::Notify { channel, payload } => session.notify(channel, payload),
            ChannelCommand::Listen(channel) => {
                check_channel(channel)?;
                session.change_channels(store, |channels| channels.insert(channel.clone()))
            }
            ChannelCommand::Unlisten(Some(channel)) => session.change_channels(store, |all| all.remove(channel)),
            ChannelCommand::Unlisten(None) => session.change_channels(store, |all| !std::mem::take(all).is_empty()),
        }
    }
}

fn check_channel(channel: &str) -> Result<()> {
    let message = match channel.len() {
        0 => "channel name cannot be empty",
        1..=CHANNEL_BYTES_MAX if !channel.contains('\0') => return Ok(()),
        1..=CHANNEL_BYTES_MAX => "channel name cannot contain a zero byte",
        _ => "channel name too long",
    };
    Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
}

impl SessionInfo {
    /// Returns the channels that the session listens on.
    pub fn channels(&self) -> BTreeSet<String> {
        lock_session_state(&self.state).notifications.channels.clone()
    }

    /// Replaces the session's channels, after the commit that changed them.
    pub fn set_channels(&self, channels: BTreeSet<String>) {
        lock_session_state(&self.state).notifications.channels = channels;
    }

    /// Returns the session's next channels, if its transaction has changed them. Call this before every commit.
    pub fn take_changed_channels(&self, store: &mut dyn Store) -> Result<Option<BTreeSet<String>>> {
        let changed = self.changed_channels(store)?;
        lock_session_state(&self.state).notifications.may_have_changed = false;
        if changed.is_some() {
            store.delete(self.channels_key())?;
        }
        Ok(changed)
    }

    /// Adds a notification to those of the running statement.
    pub fn notify(&self, channel: &str, payload: &str) -> Result<()> {
        check_channel(channel)?;
        if payload.len() > PAYLOAD_BYTES_MAX {
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "payload string too long")
                .with_detail(format!("A payload has at most {PAYLOAD_BYTES_MAX} bytes.")));
        }
        if payload.contains('\0') {
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "payload cannot contain a zero byte"));
        }
        let mut state = lock_session_state(&self.state);
        state.notifications.sent += 1;
        let (pid, number) = (self.backend_pid.to_be_bytes(), state.notifications.sent.to_be_bytes());
        let texts = [self.database.as_str(), channel, payload].join("\0");
        let key = [&NOTIFICATION_PREFIX[..], &pid, &number, texts.as_bytes()].concat();
        let memory = self.limits.memory.hold(key.len() + PENDING_OVERHEAD_BYTES)?;
        state.notifications.pending.push((key, Arc::new(memory)));
        Ok(())
    }

    pub fn count_pending_notifications(&self) -> usize {
        lock_session_state(&self.state).notifications.pending.len()
    }

    pub fn truncate_pending_notifications(&self, count: usize) {
        lock_session_state(&self.state).notifications.pending.truncate(count);
    }

    /// Writes the notifications of a statement that has ended with `result`, or drops them if it has failed.
    pub fn flush_notifications<T>(&self, store: &mut dyn Store, result: Result<T>) -> Result<T> {
        let pending = std::mem::take(&mut lock_session_state(&self.state).notifications.pending);
        let done = result?;
        pending.into_iter().try_for_each(|(key, _)| store.delete(key))?;
        Ok(done)
    }

    /// `change` returns whether it changed anything. Pools send `UNLISTEN *` all the time, and that must not write.
    fn change_channels(&self, store: &mut dyn Store, change: impl FnOnce(&mut BTreeSet<String>) -> bool) -> Result<()> {
        let mut channels = self.changed_channels(store)?.unwrap_or_else(|| self.channels());
        if !change(&mut channels) {
            return Ok(());
        }
        if channels.len() > CHANNELS_MAX {
            let message = format!("a session can listen on at most {CHANNELS_MAX} channels");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        lock_session_state(&self.state).notifications.may_have_changed = true;
        Ok(store.put(self.channels_key(), Vec::from_iter(channels).join("\0").into_bytes())?)
    }

    fn changed_channels(&self, store: &dyn Store) -> Result<Option<BTreeSet<String>>> {
        if !lock_session_state(&self.state).notifications.may_have_changed {
            return Ok(None);
        }
        let decode =
            |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).split_terminator('\0').map(str::to_owned).collect();
        Ok(store.peek(&self.channels_key())?.map(decode))
    }

    fn channels_key(&self) -> Vec<u8> {
        [&CHANNELS_PREFIX[..], &self.backend_pid.to_be_bytes()].concat()
    }
}
