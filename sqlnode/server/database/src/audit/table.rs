//! The table `system.audit_log`. Each category is a ring of consecutively numbered rows.

use rockpool_proto::NodeId;
use rockpool_proto::cluster::v1::AuditRecord;
use rockpool_sql::Value;

use super::record::{Category, Record};
use crate::database::{DbError, Tx, count, time};

/// The version of the meaning of a row's columns.
const FORMAT: i16 = 1;

fn records_retained(category: Category) -> i64 {
    match category {
        Category::Admin | Category::Schema | Category::User => 50_000,
        Category::Login => 10_000,
    }
}

/// Appends records, and deletes the oldest beyond each category's limit.
pub(super) fn append(tx: &mut Tx<'_>, node: NodeId, records: &[Record]) -> Result<(), DbError> {
    for category in Category::ALL.into_iter().filter(|it| records.iter().any(|record| record.category == *it)) {
        let name = Value::text(category.name());
        let last = "SELECT number FROM system.audit_log WHERE category = $1 ORDER BY number DESC LIMIT 1";
        let mut number = tx.query_opt(last, std::slice::from_ref(&name))?.map_or(Ok(0), |row| row.int(0))?;
        for record in records.iter().filter(|record| record.category == category) {
            number = number.saturating_add(1);
            let mut row = vec![name.clone(), Value::Int8(number), time(record.at_us), count(node.0)];
            row.extend([&record.actor, &record.source, &record.action, &record.subject].map(Value::text));
            row.extend([Value::text(record.outcome.name()), Value::text(&record.detail), Value::Int2(FORMAT)]);
            tx.execute(
                "INSERT INTO system.audit_log
                     (category, number, at, node, actor, source, action, subject, outcome, detail, format)
                 VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)",
                &row,
            )?;
        }
        let newest_expired = Value::Int8(number.saturating_sub(records_retained(category)));
        tx.execute("DELETE FROM system.audit_log WHERE category = $1 AND number <= $2", &[name, newest_expired])?;
    }
    Ok(())
}

/// Returns the newest `limit` records of these categories that are not older than `since_us`, oldest first.
pub(super) fn read(
    tx: &mut Tx<'_>,
    categories: &[Category],
    since_us: i64,
    limit: u32,
) -> Result<Vec<AuditRecord>, DbError> {
    let mut records = Vec::new();
    for category in categories {
        let rows = tx.query(
            "SELECT at, node, actor, source, action, subject, outcome, detail FROM system.audit_log
             WHERE category = $1 AND at >= $2 ORDER BY number DESC LIMIT $3",
            &[Value::text(category.name()), time(since_us), Value::Int8(limit.into())],
        )?;
        for row in rows.iter().rev() {
            records.push(AuditRecord {
                at_us: row.time_us(0)?,
                node: row.count(1)?,
                category: category.name().to_owned(),
                actor: row.text(2)?.to_owned(),
                source: row.text(3)?.to_owned(),
                action: row.text(4)?.to_owned(),
                subject: row.text(5)?.to_owned(),
                outcome: row.text(6)?.to_owned(),
                detail: row.text(7)?.to_owned(),
            });
        }
    }
    records.sort_by_key(|record| record.at_us);
    Ok(records.split_off(records.len().saturating_sub(limit as usize)))
}
