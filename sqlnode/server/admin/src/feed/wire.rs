//! Converts the feed's events and errors to their gRPC form.

use rockpool_proto::cluster::v1 as wire;
use rockpool_proto::cluster::v1::feed_event::Change;
use rockpool_sql::{SqlError, SqlState, StoredColumn, StoredRow, StoredTable};
use rockpool_sqlstore::{FeedChange, FeedEvent};
use tonic::Status;

pub(super) fn feed_status(error: SqlError) -> Status {
    let message = &error.message;
    if error.state == SqlState::SNAPSHOT_TOO_OLD {
        Status::out_of_range(format!("{message}; start again with a snapshot, and see --keep-versions"))
    } else if error.state == SqlState::INVALID_PARAMETER_VALUE {
        Status::invalid_argument(message)
    } else if error.state == SqlState::DATA_CORRUPTED {
        Status::data_loss(message)
    } else {
        Status::unavailable(message)
    }
}

pub(super) fn event_to_wire(event: FeedEvent) -> wire::FeedEvent {
    let FeedEvent { cursor, table, change, .. } = event;
    let change = match change {
        FeedChange::Defined { reset } => Change::Defined(wire::FeedTableDefined {
            columns: table.columns().iter().map(column_to_wire).collect(),
            key: table.key_columns().to_vec(),
            reset,
        }),
        FeedChange::Dropped => Change::Dropped(wire::FeedTableDropped {}),
        FeedChange::Row { before, after } => Change::Row(row_change_to_wire(&table, before, after)),
    };
    wire::FeedEvent {
        cursor: cursor.to_string(),
        timestamp: cursor.timestamp().0,
        table: table.full_name().to_owned(),
        change: Some(change),
    }
}

fn column_to_wire(column: &StoredColumn) -> wire::FeedColumn {
    let StoredColumn { number, name, type_name, fill, .. } = column.clone();
    wire::FeedColumn { number, name, type_name, fill }
}

fn row_change_to_wire(
    table: &StoredTable,
    before: Option<StoredRow>,
    after: Option<StoredRow>,
) -> wire::FeedRowChanged {
    let key = after.as_ref().or(before.as_ref()).map(|row| named(table.key_columns().iter(), row.key.clone()));
    let whole = |row: StoredRow| named(table.columns().iter().map(|column| &column.name), row.values);
    wire::FeedRowChanged { key, before: before.map(whole), after: after.map(whole) }
}

fn named<'a>(names: impl Iterator<Item = &'a String>, values: Vec<Option<String>>) -> wire::FeedRow {
    let values = names.zip(values).map(|(name, text)| wire::FeedValue { column: name.clone(), text });
    wire::FeedRow { values: values.collect() }
}
