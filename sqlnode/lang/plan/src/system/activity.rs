//! The `pg_stat_activity` view. As in PostgreSQL, every role sees that a session exists, but only its own role and
//! superusers see what it does.

use rockpool_catalog::Catalog;
use rockpool_catalog::access::membership::{MONITORING_ROLES, inherited_roles};
use rockpool_catalog::session::Row;
use rockpool_types::{BackendInfo, EvalContext, Result, Type, UNIX_OFFSET_MICROS, Value};

use super::TableDefinition;
use super::roles::role_oid;
use super::row::{int4, nullable_text, oid, text};

pub(super) const ROWS: &[TableDefinition] = &[
    ("pg_stat_activity", pg_stat_activity),
    ("pg_cursors", pg_cursors),
    ("pg_prepared_statements", pg_prepared_statements),
];

fn pg_prepared_statements(_: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let rows = context.catalog.prepared_statements().into_iter().map(|it| {
        let types = Value::array(Type::Regtype, it.parameter_types.into_iter().map(oid).collect());
        let prepared = Value::Timestamptz(it.prepared_us - UNIX_OFFSET_MICROS);
        // The uses of generic and custom plans are not counted.
        vec![
            text(it.name),
            text(it.statement),
            prepared,
            types,
            Value::Bool(it.from_sql),
            Value::Int8(0),
            Value::Int8(0),
        ]
    });
    Ok(rows.collect())
}

fn pg_cursors(_: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let rows = context.catalog.cursors().into_iter().map(|cursor| {
        let mut row = vec![Value::text(cursor.name), Value::text(cursor.statement)];
        row.extend([cursor.hold, cursor.binary, cursor.scroll].map(Value::Bool));
        row.push(Value::Timestamptz(cursor.declared_us - UNIX_OFFSET_MICROS));
        row
    });
    Ok(rows.collect())
}

fn pg_stat_activity(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let sessions = match context.backends() {
        Some(backends) => backends.list()?,
        None => vec![own_session(catalog, context)],
    };
    let readers = context.restricted_roles()?;
    let mut limits: Vec<_> = readers.iter().map(|reader| inherited_roles(&catalog.access, reader)).collect();
    limits.retain(|roles| !MONITORING_ROLES.iter().any(|role| roles.contains(role)));
    let is_visible = |session: &BackendInfo| limits.iter().all(|roles| roles.contains(session.role.as_str()));
    Ok(sessions.iter().map(|session| row(session, is_visible(session), catalog)).collect())
}

/// Describes the only session that there is outside a server.
fn own_session(catalog: &Catalog, context: &EvalContext<'_>) -> BackendInfo {
    let mut own = BackendInfo::default();
    own.pid = context.backend_pid;
    own.database = catalog.database.id;
    own.role = context.session_user.to_owned();
    own.application = context.settings.get("application_name").unwrap_or_default();
    own.connected_us = context.transaction_time + UNIX_OFFSET_MICROS;
    own.transaction_since_us = Some(own.connected_us);
    own.state_since_us = context.statement_time + UNIX_OFFSET_MICROS;
    own.statement_since_us = Some(own.state_since_us);
    own.state = "active".to_owned();
    own
}

fn row(session: &BackendInfo, visible: bool, catalog: &Catalog) -> Row {
    let time = |us: Option<i64>| us.map_or(Value::Null, |us| Value::Timestamptz(us.saturating_sub(UNIX_OFFSET_MICROS)));
    let mut row = vec![
        oid(session.database.0),
        nullable_text(catalog.databases.by_id.get(&session.database).map(|database| &database.name)),
        int4(session.pid),
        Value::Null,
        oid(role_oid(&session.role)),
        text(&session.role),
        text(&session.application),
    ];
    let details = [
        nullable_text(session.client.map(|client| client.ip().to_canonical().to_string())),
        Value::Null,
        session.client.map_or(Value::Null, |client| int4(client.port().into())),
        time(Some(session.connected_us)),
        time(session.transaction_since_us),
        time(session.statement_since_us),
        time(Some(session.state_since_us)),
        nullable_text(session.wait_event.as_ref().map(|(kind, _)| kind)),
        nullable_text(session.wait_event.as_ref().map(|(_, name)| name)),
        text(&session.state),
    ];
    row.extend(details.map(|value| if visible { value } else { Value::Null }));
    // `backend_xid`, `backend_xmin` and `query_id` have no counterpart.
    row.extend(std::iter::repeat_n(Value::Null, 3));
    row.push(text(if visible { &session.statement } else { "<insufficient privilege>" }));
    row.push(nullable_text(visible.then_some("client backend")));
    row
}
