//! Who may create an account at a node.
//!
//! The policy decides, and a node's `sign_ups` setting can only make it stricter there. Without a policy, a node that
//! lacks the setting takes the strictest of the others, so that adding or restoring a node does not open a closed cluster.

use rockpool_proto::NodeId;
use rockpool_types::Value;

use super::model::SignUpRule;
use super::{policy, restore};
use crate::database::{DbError, Tx, count, uuid};

/// The nodes' settings. A restored node has lost its own, so it must not take the backup's row for its own and delete it.
pub(super) const TABLES: &[&str] = &["CREATE TABLE IF NOT EXISTS meta.node_sign_ups (
        restore_id uuid NOT NULL,
        node_id bigint NOT NULL,
        who text NOT NULL,
        PRIMARY KEY (restore_id, node_id)
    )"];

const STRICTEST_FIRST: [SignUpRule; 3] = [SignUpRule::Closed, SignUpRule::Invited, SignUpRule::Open];

pub fn name(rule: SignUpRule) -> &'static str {
    match rule {
        SignUpRule::Closed => "closed",
        SignUpRule::Invited => "invited",
        SignUpRule::Open => "open",
    }
}

pub fn parse(text: &str) -> Option<SignUpRule> {
    STRICTEST_FIRST.into_iter().find(|rule| name(*rule) == text)
}

pub fn strictest(rules: &[SignUpRule]) -> SignUpRule {
    STRICTEST_FIRST.into_iter().find(|rule| rules.contains(rule)).unwrap_or(SignUpRule::Open)
}

/// Returns the rule at a node that has `setting`.
pub fn in_force(tx: &mut Tx<'_>, setting: Option<SignUpRule>) -> Result<SignUpRule, DbError> {
    match (policy::SIGN_UPS.text(tx)?.as_deref().map(parse_stored), setting) {
        (policy, Some(setting)) => Ok(strictest(&[policy.unwrap_or(setting), setting])),
        (Some(policy), None) => Ok(strictest(&[policy, strictest_before_restore(tx)?])),
        (None, None) => strictest_of_nodes(tx),
    }
}

fn strictest_before_restore(tx: &mut Tx<'_>) -> Result<SignUpRule, DbError> {
    let latest = uuid(&restore::latest_id(tx)?);
    let rows = tx.query("SELECT who FROM meta.node_sign_ups WHERE restore_id <> $1", &[latest])?;
    Ok(strictest(&rows.iter().map(|row| row.text(0).map(parse_stored)).collect::<Result<Vec<_>, _>>()?))
}

/// Forgets the settings that nodes had before a restore, since the operator has set the policy again.
pub(super) fn forget_before_restore(tx: &mut Tx<'_>) -> Result<(), DbError> {
    let latest = uuid(&restore::latest_id(tx)?);
    tx.execute("DELETE FROM meta.node_sign_ups WHERE restore_id <> $1", &[latest]).map(drop)
}

pub(super) fn strictest_of_nodes(tx: &mut Tx<'_>) -> Result<SignUpRule, DbError> {
    let rows = tx.query("SELECT who FROM meta.node_sign_ups", &[])?;
    Ok(strictest(&rows.iter().map(|row| row.text(0).map(parse_stored)).collect::<Result<Vec<_>, _>>()?))
}

fn parse_stored(text: &str) -> SignUpRule {
    parse(text).unwrap_or(SignUpRule::Closed)
}

/// Records a starting node's setting. It writes only if that has changed.
pub fn publish(tx: &mut Tx<'_>, node: NodeId, setting: Option<SignUpRule>) -> Result<(), DbError> {
    let row = [uuid(&restore::latest_id(tx)?), count(node.0), Value::text(setting.map_or("", name))];
    tx.execute("DELETE FROM meta.node_sign_ups WHERE restore_id = $1 AND node_id = $2 AND who <> $3", &row)?;
    if setting.is_some() {
        let sql =
            "INSERT INTO meta.node_sign_ups (restore_id, node_id, who) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING";
        tx.execute(sql, &row)?;
    }
    Ok(())
}
