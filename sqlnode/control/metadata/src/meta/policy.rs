//! The operator's policy: settings that hold for the whole cluster, and are part of its backups.

use rockpool_proto::limits::MAILBOXES_BYTES_PER_ACCOUNT_MAX;
use rockpool_proto::operations::v1::{PolicyChange, PolicyValue};
use rockpool_types::Value;

use super::restrictions::Quota;
use super::sign_up_rule;
use crate::database::{DbError, Refusal, RefusalKind, Tx};

pub(super) const TABLES: &[&str] =
    &["CREATE TABLE IF NOT EXISTS meta.policy (name text PRIMARY KEY, value text NOT NULL)"];

const SIZE_UNITS: [(&str, u64); 5] = [("TB", 1 << 40), ("GB", 1 << 30), ("MB", 1 << 20), ("kB", 1 << 10), ("B", 1)];
const CONTACT_BYTES_MAX: usize = 256;
/// The keepalives of one idle link take about 80 MB a day.
const RELAY_BYTES_MIN: u64 = 1 << 30;

/// One entry of the policy.
pub(crate) struct Entry {
    name: &'static str,
    meaning: &'static str,
    kind: Kind,
}

#[derive(Clone, Copy)]
enum Kind {
    SignUps,
    Contact,
    Count { most: u64 },
    Size { least: u64, default: u64, most: u64 },
}

pub(crate) const SIGN_UPS: Entry =
    Entry { name: "sign_ups", meaning: "Who may create an account: open, invited or closed", kind: Kind::SignUps };
pub(crate) const PUSH_CONTACT: Entry = Entry {
    name: "push_contact",
    meaning: "Where push services can reach you: an e-mail or https:// address",
    kind: Kind::Contact,
};
pub(crate) const MAILBOX_BYTES: Entry = Entry {
    name: "mailbox_bytes",
    meaning: "Space for an account's messages in all mailboxes",
    kind: Kind::Size { least: 0, default: MAILBOXES_BYTES_PER_ACCOUNT_MAX, most: MAILBOXES_BYTES_PER_ACCOUNT_MAX },
};
pub(crate) const RELAY_BYTES: Entry = Entry {
    name: "relay_bytes",
    meaning: "What an account may send through a node's relay in a day",
    kind: Kind::Size { least: RELAY_BYTES_MIN, default: 20 << 30, most: 1 << 50 },
};
pub(crate) const RELAY_NODE_BYTES: Entry = Entry {
    name: "relay_node_bytes",
    meaning: "What a node relays in a day, for all accounts",
    kind: Kind::Size { least: RELAY_BYTES_MIN, default: 100 << 30, most: 1 << 50 },
};

fn entries() -> impl Iterator<Item = Entry> {
    let quotas = [Quota::Devices, Quota::Pools, Quota::Members, Quota::SavedBytes].map(Entry::default_of);
    [SIGN_UPS, PUSH_CONTACT].into_iter().chain(quotas).chain([MAILBOX_BYTES, RELAY_BYTES, RELAY_NODE_BYTES])
}

impl Entry {
    /// Returns the entry for accounts and pools that have no quota of their own.
    pub(crate) fn default_of(quota: Quota) -> Entry {
        let most = quota.built_in_limit();
        let (meaning, kind) = match quota {
            Quota::Devices => ("Devices of an account", Kind::Count { most }),
            Quota::Pools => ("Pools of an account", Kind::Count { most }),
            Quota::Members => ("Members of a pool", Kind::Count { most }),
            Quota::SavedBytes => {
                ("Space for an account's saved messages", Kind::Size { least: 0, default: most, most })
            }
        };
        Entry { name: quota.name(), meaning, kind }
    }

    /// Returns the value that the operator has set.
    pub(crate) fn text(&self, tx: &mut Tx<'_>) -> Result<Option<String>, DbError> {
        let row = tx.query_opt("SELECT value FROM meta.policy WHERE name = $1", &[Value::text(self.name)])?;
        row.map(|row| row.text(0).map(str::to_owned)).transpose()
    }

    pub(crate) fn number(&self, tx: &mut Tx<'_>) -> Result<Option<u64>, DbError> {
        Ok(self.text(tx)?.as_deref().and_then(parse_size))
    }

    pub(crate) fn number_or_default(&self, tx: &mut Tx<'_>) -> Result<u64, DbError> {
        let (Kind::Count { most: default } | Kind::Size { default, .. }) = self.kind else {
            unreachable!("{} is not a number", self.name)
        };
        Ok(self.number(tx)?.unwrap_or(default))
    }
}

impl Kind {
    /// Returns a value in the form in which it is stored and shown, or what is expected instead.
    fn normalize(self, value: &str) -> Result<String, String> {
        match self {
            Kind::SignUps => {
                sign_up_rule::parse(value).map(|_| value.to_owned()).ok_or_else(|| "open, invited or closed".to_owned())
            }
            Kind::Contact => parse_contact(value).ok_or_else(|| "an e-mail or https:// address".to_owned()),
            Kind::Count { most } => {
                let count = value.parse::<u64>().ok().filter(|count| (1..=most).contains(count));
                count.map(|count| count.to_string()).ok_or_else(|| format!("a whole number from 1 to {most}"))
            }
            Kind::Size { least, most, .. } => {
                let size = parse_size(value).filter(|size| (least..=most).contains(size));
                size.map(format_size)
                    .ok_or_else(|| format!("a size from {} to {}", format_size(least), format_size(most)))
            }
        }
    }
}

/// Returns every entry with its value.
pub fn list(tx: &mut Tx<'_>) -> Result<Vec<PolicyValue>, DbError> {
    let describe = |entry: Entry| {
        let set = entry.text(tx)?;
        let default = match entry.kind {
            Kind::SignUps => sign_up_rule::name(sign_up_rule::strictest_of_nodes(tx)?).to_owned(),
            Kind::Contact => String::new(),
            Kind::Count { most } => most.to_string(),
            Kind::Size { default, .. } => format_size(default),
        };
        let (name, meaning) = (entry.name.to_owned(), entry.meaning.to_owned());
        Ok(PolicyValue { name, meaning, is_default: set.is_none(), value: set.unwrap_or(default) })
    };
    entries().map(describe).collect()
}

pub fn change(tx: &mut Tx<'_>, PolicyChange { name, value }: &PolicyChange) -> Result<(), DbError> {
    let invalid = |text: String| Refusal::new(RefusalKind::Invalid, text);
    let entry = entries().find(|entry| entry.name == name.replace('-', "_")).ok_or_else(|| {
        invalid(format!("the policy has no `{name}`, but: {}", Vec::from_iter(entries().map(|it| it.name)).join(", ")))
    })?;
    tx.execute("DELETE FROM meta.policy WHERE name = $1", &[Value::text(entry.name)])?;
    let Some(value) = value else { return Ok(()) };
    let value = entry.kind.normalize(rockpool_text::trim(value));
    let value = value.map_err(|expected| invalid(format!("{} must be {expected}", entry.name)))?;
    if entry.name == SIGN_UPS.name {
        sign_up_rule::forget_before_restore(tx)?;
    }
    let sql = "INSERT INTO meta.policy (name, value) VALUES ($1, $2)";
    tx.execute(sql, &[Value::text(entry.name), Value::text(&value)]).map(drop)
}

fn parse_contact(value: &str) -> Option<String> {
    if value.len() > CONTACT_BYTES_MAX || !value.bytes().all(|byte| byte.is_ascii_graphic()) {
        return None;
    }
    if let Some(host) = value.strip_prefix("https://") {
        return (!host.is_empty()).then(|| value.to_owned());
    }
    let (user, host) = value.strip_prefix("mailto:").unwrap_or(value).split_once('@')?;
    (!user.is_empty() && host.contains('.')).then(|| format!("mailto:{user}@{host}"))
}

fn parse_size(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    let unit = if unit.is_empty() { "B".to_owned() } else { unit.trim().replace('i', "") };
    let (_, factor) = SIZE_UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(&unit))?;
    number.parse::<u64>().ok()?.checked_mul(*factor)
}

fn format_size(bytes: u64) -> String {
    let unit = SIZE_UNITS.into_iter().find(|(_, factor)| bytes >= *factor && bytes.is_multiple_of(*factor));
    unit.map_or_else(|| "0".to_owned(), |(name, factor)| format!("{}{name}", bytes / factor))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_normalized_or_refused() {
        let size = |text| RELAY_BYTES.kind.normalize(text).ok();
        assert_eq!(["2048MB", "2 GiB", "2gb", "2147483648"].map(size), [(); 4].map(|()| Some("2GB".to_owned())));
        assert_eq!(["1MB", "-1", "1.5GB", "99999999999TB", "", "é"].map(size), [const { None }; 6]);
        assert_eq!(parse_contact("ann@example.org").unwrap(), "mailto:ann@example.org");
        assert_eq!(["ann", "https://", "a@b.c\nX: y", "http://a.b"].map(parse_contact), [const { None }; 4]);
    }
}
