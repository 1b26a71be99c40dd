//! The commands stored in Raft log entries, and their encoding.

use super::CodecError;
use super::commit::decode_txn_id;
use super::staging::{PublishCommand, StageRequest};
use crate::request::{Timestamp, TxnId};
use crate::version::VERSION_4;
use bytes::Bytes;
use prost::Message;
use rockpool_proto::ClusterVersion;
use rockpool_proto::engine::v1 as wire;

/// A transaction that passed validation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommitCommand {
    pub(crate) txn: TxnId,
    /// The commit timestamp.
    pub(crate) timestamp: Timestamp,
    pub(crate) read_timestamp: Timestamp,
    /// The write set in key order, as slices of the log entry. `None` deletes the key.
    pub(crate) writes: Vec<(Bytes, Option<Bytes>)>,
}

#[cfg(test)]
impl CommitCommand {
    pub(crate) fn new(
        txn: TxnId,
        timestamp: Timestamp,
        read_timestamp: Timestamp,
        writes: std::collections::BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    ) -> CommitCommand {
        let writes = writes.into_iter().map(|(key, value)| (key.into(), value.map(Bytes::from))).collect();
        CommitCommand { txn, timestamp, read_timestamp, writes }
    }
}

/// A deterministic state change that every replica applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Command {
    /// Applies a transaction's writes, unless it already has an outcome.
    Commit(CommitCommand),
    /// Aborts a transaction unless it has already committed.
    Resolve { txn: TxnId, read_timestamp: Timestamp },
    /// Advances the safe point for garbage collection.
    Collect { safe_point: Timestamp },
    /// Runs one bounded step of garbage collection, on data older than the safe point.
    CollectStep {
        /// The maximum number of versions and outcome records to examine.
        versions_max: u32,
    },
    /// Raises the cluster's version.
    Upgrade { version: ClusterVersion },
    /// Stores blocks of a large transaction's writes, invisibly.
    Stage(StageRequest),
    /// Commits a staged transaction.
    Publish(PublishCommand),
    /// Turns the next blocks of a published transaction into MVCC versions.
    Merge,
    /// Deletes every version in key ranges that are unused at the safe point.
    DropRanges(crate::request::RangeDrop),
}

impl Command {
    /// The first cluster version that has commits.
    pub(crate) const COMMITS_FROM: ClusterVersion = ClusterVersion(1);

    /// Returns the cluster version that introduced this command. Nodes in an older cluster may be unable to decode it.
    pub(crate) fn min_version(&self) -> ClusterVersion {
        match self {
            // Every build must be able to decode `Upgrade`, since that command tells it whether it supports the rest of
            // the log.
            Command::Upgrade { .. } => ClusterVersion(0),
            Command::Stage(_) | Command::Publish(_) | Command::Merge | Command::DropRanges(_) => VERSION_4,
            Command::Commit(_) | Command::Resolve { .. } | Command::Collect { .. } | Command::CollectStep { .. } => {
                Command::COMMITS_FROM
            }
        }
    }
}

/// The payload of one Raft log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogRecord {
    /// The commands, in the order in which they apply.
    pub(crate) commands: Vec<Command>,
}

impl LogRecord {
    pub(crate) fn encode(self) -> Bytes {
        let commands = self.commands.into_iter().map(to_wire).collect();
        wire::LogRecord { commands }.encode_to_vec().into()
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let record = wire::LogRecord::decode(bytes)?;
        Ok(LogRecord { commands: record.commands.into_iter().map(from_wire).collect::<Result<_, _>>()? })
    }
}

fn to_wire(command: Command) -> wire::Command {
    use wire::command::Kind;
    let kind = match command {
        Command::Commit(commit) => Kind::Commit(wire::CommitCommand {
            txn: Bytes::copy_from_slice(&commit.txn.0),
            timestamp: commit.timestamp.0,
            read_timestamp: commit.read_timestamp.0,
            writes: commit.writes.into_iter().map(|(key, value)| wire::Write { key, value }).collect(),
        }),
        Command::Resolve { txn, read_timestamp } => Kind::Resolve(wire::ResolveCommand {
            txn: Bytes::copy_from_slice(&txn.0),
            read_timestamp: read_timestamp.0,
        }),
        Command::Collect { safe_point } => Kind::Collect(wire::CollectRequest { safe_point: safe_point.0 }),
        Command::CollectStep { versions_max } => Kind::CollectStep(wire::CollectStep { versions_max }),
        Command::Upgrade { version } => Kind::Upgrade(wire::UpgradeRequest { version: version.0 }),
        Command::Stage(stage) => Kind::Stage(stage.into_wire()),
        Command::Publish(publish) => Kind::Publish(publish.into_wire()),
        Command::Merge => Kind::Merge(wire::Nothing {}),
        Command::DropRanges(ranges) => Kind::DropRanges(super::range_drop::to_wire(&ranges)),
    };
    wire::Command { kind: Some(kind) }
}

fn from_wire(command: wire::Command) -> Result<Command, CodecError> {
    use wire::command::Kind;
    match command.kind {
        Some(Kind::Commit(commit)) => Ok(Command::Commit(CommitCommand {
            txn: decode_txn_id(&commit.txn)?,
            timestamp: Timestamp(commit.timestamp),
            read_timestamp: Timestamp(commit.read_timestamp),
            writes: commit.writes.into_iter().map(|write| (write.key, write.value)).collect(),
        })),
        Some(Kind::Resolve(resolve)) => Ok(Command::Resolve {
            txn: decode_txn_id(&resolve.txn)?,
            read_timestamp: Timestamp(resolve.read_timestamp),
        }),
        Some(Kind::Collect(collect)) => Ok(Command::Collect { safe_point: Timestamp(collect.safe_point) }),
        Some(Kind::CollectStep(step)) => Ok(Command::CollectStep { versions_max: step.versions_max }),
        Some(Kind::Upgrade(upgrade)) => Ok(Command::Upgrade { version: ClusterVersion(upgrade.version) }),
        Some(Kind::Stage(stage)) => StageRequest::from_wire(stage).map(Command::Stage),
        Some(Kind::Publish(publish)) => PublishCommand::from_wire(publish).map(Command::Publish),
        Some(Kind::Merge(_)) => Ok(Command::Merge),
        Some(Kind::DropRanges(ranges)) => super::range_drop::from_wire(ranges).map(Command::DropRanges),
        None => Err(CodecError::new("a command of an unknown kind")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn log_records_round_trip() {
        let record = LogRecord {
            commands: vec![
                Command::Commit(CommitCommand::new(
                    TxnId([3; 16]),
                    Timestamp(9),
                    Timestamp(8),
                    [(b"a".to_vec(), Some(b"1".to_vec())), (b"b".to_vec(), None)].into(),
                )),
                Command::Resolve { txn: TxnId([4; 16]), read_timestamp: Timestamp(7) },
                Command::Collect { safe_point: Timestamp(5) },
                Command::CollectStep { versions_max: 100 },
                Command::Upgrade { version: ClusterVersion(2) },
            ],
        };
        assert_eq!(LogRecord::decode(record.clone().encode()), Ok(record));
    }

    proptest! {
        #[test]
        fn decoder_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
            let _ = LogRecord::decode(bytes.into());
        }
    }
}
