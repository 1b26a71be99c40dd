//! Schema migrations for the metadata tables, in plain SQL that can be inspected with `psql`.
//!
//! Each entry of `MIGRATIONS` runs once, in order, and records a row in `meta.migrations` in the same transaction.
//! Nodes may start together: their transactions conflict, and the later one finds nothing to do. Entries are only ever
//! appended. `system.settings` holds cluster-wide values.
//!
//! These migrations run before the services open. A change that reads or writes a table's existing rows, or that needs a
//! cluster version, belongs in [`background_migrations`](super::background_migrations) instead.

use rockpool_types::Value;

use super::compat::backfill;
use crate::database::{Backend, DbError, Tx, time};
use crate::log_targets;

/// Statements that create the schemas, the migration log and the cluster's settings table.
const BOOTSTRAP_STATEMENTS: [&str; 4] = [
    "CREATE SCHEMA IF NOT EXISTS system",
    "CREATE SCHEMA IF NOT EXISTS meta",
    "CREATE TABLE IF NOT EXISTS system.settings (
        name text PRIMARY KEY,
        value bytea NOT NULL,
        changed_at timestamptz NOT NULL
    )",
    "CREATE TABLE IF NOT EXISTS meta.migrations (
        version integer PRIMARY KEY,
        title text NOT NULL,
        applied_at timestamptz NOT NULL
    )",
];

struct Migration {
    title: &'static str,
    statements: &'static [&'static str],
}

const MIGRATIONS: &[Migration] = &[
    Migration {
        title: "accounts, credentials, devices and login sessions",
        statements: &[
            "CREATE TABLE meta.accounts (
                account_id uuid PRIMARY KEY,
                login_name text NOT NULL,
                login_key text NOT NULL UNIQUE,
                display_name text NOT NULL,
                created_at timestamptz NOT NULL
            )",
            "CREATE TABLE meta.credentials (
                account_id uuid PRIMARY KEY REFERENCES meta.accounts (account_id),
                algorithm text NOT NULL,
                memory_kib integer NOT NULL,
                passes integer NOT NULL,
                salt bytea NOT NULL,
                hash bytea NOT NULL,
                changed_at timestamptz NOT NULL
            )",
            "CREATE TABLE meta.devices (
                device_id uuid PRIMARY KEY,
                account_id uuid NOT NULL REFERENCES meta.accounts (account_id),
                name text NOT NULL,
                kind text NOT NULL,
                signing_key bytea NOT NULL,
                exchange_key bytea NOT NULL,
                created_at timestamptz NOT NULL,
                revoked_at timestamptz,
                last_seen_at timestamptz
            )",
            "CREATE INDEX devices_by_account ON meta.devices (account_id)",
            // One row per login: its tokens rotate, but the session stays. Only hashes of tokens are stored.
            "CREATE TABLE meta.sessions (
                session_id uuid PRIMARY KEY,
                account_id uuid NOT NULL REFERENCES meta.accounts (account_id),
                device_id uuid NOT NULL REFERENCES meta.devices (device_id),
                access_hash bytea NOT NULL UNIQUE,
                access_expires_at timestamptz NOT NULL,
                refresh_hash bytea NOT NULL UNIQUE,
                refresh_expires_at timestamptz NOT NULL,
                created_at timestamptz NOT NULL,
                ended_at timestamptz,
                end_reason text
            )",
            "CREATE INDEX sessions_by_device ON meta.sessions (device_id)",
            // Refresh tokens that were already exchanged. Reuse of one indicates theft.
            "CREATE TABLE meta.spent_refresh_tokens (
                refresh_hash bytea PRIMARY KEY,
                session_id uuid NOT NULL REFERENCES meta.sessions (session_id),
                spent_at timestamptz NOT NULL
            )",
            "CREATE INDEX spent_refresh_tokens_by_session ON meta.spent_refresh_tokens (session_id, spent_at)",
            "CREATE TABLE meta.login_attempts (
                subject text PRIMARY KEY,
                failures integer NOT NULL,
                last_failure_at timestamptz NOT NULL,
                blocked_until timestamptz NOT NULL
            )",
            "CREATE INDEX login_attempts_by_time ON meta.login_attempts (last_failure_at)",
        ],
    },
    Migration {
        title: "pools, members and invites",
        statements: &[
            "CREATE TABLE meta.pools (
                pool_id uuid PRIMARY KEY,
                name text NOT NULL,
                created_by uuid NOT NULL REFERENCES meta.accounts (account_id),
                created_at timestamptz NOT NULL,
                change_number bigint NOT NULL
            )",
            "CREATE TABLE meta.members (
                pool_id uuid NOT NULL REFERENCES meta.pools (pool_id),
                account_id uuid NOT NULL REFERENCES meta.accounts (account_id),
                role text NOT NULL,
                joined_at timestamptz NOT NULL,
                PRIMARY KEY (pool_id, account_id)
            )",
            "CREATE INDEX members_by_account ON meta.members (account_id)",
            "CREATE TABLE meta.invites (
                invite_id uuid PRIMARY KEY,
                pool_id uuid NOT NULL REFERENCES meta.pools (pool_id),
                secret_hash bytea NOT NULL,
                created_by uuid NOT NULL REFERENCES meta.accounts (account_id),
                created_at timestamptz NOT NULL,
                expires_at timestamptz NOT NULL,
                uses_allowed integer NOT NULL,
                uses_left integer NOT NULL
            )",
            "CREATE INDEX invites_by_pool ON meta.invites (pool_id)",
        ],
    },
    Migration {
        title: "presence and the coordinators of pools",
        statements: &[
            // `meta.presence` has one row for each device that was ever in a pool; `pool_id` is NULL while it is in
            // none.
            "CREATE TABLE meta.presence (
                device_id uuid PRIMARY KEY REFERENCES meta.devices (device_id),
                account_id uuid NOT NULL,
                pool_id uuid,
                presence_epoch bigint NOT NULL,
                session_id uuid NOT NULL,
                node_id bigint NOT NULL,
                since timestamptz NOT NULL
            )",
            "CREATE INDEX presence_by_pool ON meta.presence (pool_id)",
            "CREATE INDEX presence_by_account ON meta.presence (account_id)",
            "CREATE TABLE meta.presence_intervals (
                device_id uuid NOT NULL REFERENCES meta.devices (device_id),
                presence_epoch bigint NOT NULL,
                account_id uuid NOT NULL,
                pool_id uuid NOT NULL REFERENCES meta.pools (pool_id),
                joined_at timestamptz NOT NULL,
                left_at timestamptz,
                PRIMARY KEY (device_id, presence_epoch)
            )",
            "CREATE INDEX presence_intervals_by_pool ON meta.presence_intervals (pool_id, joined_at)",
            // A node that owns pools increments its heartbeat (`beat`). If that stalls, other nodes may take them over.
            "CREATE TABLE meta.coordinators (
                node_id bigint PRIMARY KEY,
                incarnation uuid NOT NULL,
                beat bigint NOT NULL,
                beat_at timestamptz NOT NULL
            )",
            "CREATE TABLE meta.coordinator_leases (
                pool_id uuid PRIMARY KEY REFERENCES meta.pools (pool_id),
                node_id bigint,
                incarnation uuid,
                lease_epoch bigint NOT NULL,
                acquired_at timestamptz NOT NULL
            )",
            "CREATE INDEX coordinator_leases_by_node ON meta.coordinator_leases (node_id)",
        ],
    },
    Migration {
        title: "refresh tokens whose answer may have been lost, and when a device was last heard",
        statements: &[
            // `unconfirmed_hash` identifies the last exchanged refresh token, until one of the tokens issued for it is
            // used.
            "ALTER TABLE meta.sessions ADD COLUMN unconfirmed_hash bytea",
            // The device was certainly present until `heard_at`; `left_at` is when its departure was noticed.
            "ALTER TABLE meta.presence_intervals ADD COLUMN heard_at timestamptz",
            "CREATE INDEX presence_intervals_by_end ON meta.presence_intervals (pool_id, left_at)",
        ],
    },
    Migration {
        title: "former members, whose keys are kept",
        statements: &[
            // `since_change` is the pool's change number when the account joined.
            "ALTER TABLE meta.members ADD COLUMN since_change bigint NOT NULL DEFAULT 0",
            // Former members have their own table, so that they do not slow down counting or finding current ones.
            "CREATE TABLE meta.former_members (
                pool_id uuid NOT NULL REFERENCES meta.pools (pool_id),
                account_id uuid NOT NULL REFERENCES meta.accounts (account_id),
                joined_at timestamptz NOT NULL,
                left_at timestamptz NOT NULL,
                since_change bigint NOT NULL,
                PRIMARY KEY (pool_id, account_id)
            )",
            "CREATE INDEX former_members_by_change ON meta.former_members (pool_id, since_change)",
        ],
    },
    Migration {
        title: "exchange keys as records that their devices signed",
        statements: &[
            // Rows of `meta.exchange_keys` are never changed or deleted: a new key is a new row.
            "CREATE TABLE meta.exchange_keys (
                device_id uuid NOT NULL REFERENCES meta.devices (device_id),
                number bigint NOT NULL,
                exchange_key bytea NOT NULL,
                signature bytea NOT NULL,
                created_at timestamptz NOT NULL,
                PRIMARY KEY (device_id, number)
            )",
            // `key_number` is the number of the device's newest exchange key. Keys from before this migration were
            // signed for one login only, so they have no record.
            "ALTER TABLE meta.devices ADD COLUMN key_number bigint",
            "ALTER TABLE meta.devices ALTER COLUMN exchange_key DROP NOT NULL",
        ],
    },
    Migration {
        title: "accounts of several kinds, which may end",
        statements: &[
            "ALTER TABLE meta.accounts ADD COLUMN kind text NOT NULL DEFAULT 'person'",
            "ALTER TABLE meta.accounts ADD COLUMN expires_at timestamptz",
        ],
    },
    Migration {
        title: "from where people log in",
        statements: &[
            // `network` is the IPv4 address or IPv6 /64 from which the client logged in.
            "ALTER TABLE meta.sessions ADD COLUMN network text",
            "CREATE INDEX sessions_by_account ON meta.sessions (account_id, network)",
        ],
    },
    Migration {
        title: "who may invite to a pool, and what newcomers may read",
        statements: &[
            // The lowest role that may invite.
            "ALTER TABLE meta.pools ADD COLUMN invites_from text NOT NULL DEFAULT 'member'",
            "ALTER TABLE meta.pools ADD COLUMN history text NOT NULL DEFAULT 'all'",
            // A NULL `reads_from` means that the member may read the pool's whole history.
            "ALTER TABLE meta.members ADD COLUMN reads_from timestamptz",
        ],
    },
    Migration {
        title: "how long devices keep a pool's messages",
        statements: &[
            // If `keep_seconds` and `keep_since` are NULL, messages are retained forever.
            "ALTER TABLE meta.pools ADD COLUMN keep_seconds int8",
            "ALTER TABLE meta.pools ADD COLUMN keep_since timestamptz",
        ],
    },
    Migration {
        title: "what has expired is found by its age",
        statements: &[
            "CREATE INDEX spent_refresh_tokens_by_age ON meta.spent_refresh_tokens (spent_at)",
            "CREATE INDEX sessions_by_age ON meta.sessions (refresh_expires_at)",
            "CREATE INDEX presence_intervals_by_age ON meta.presence_intervals (left_at)",
        ],
    },
    Migration {
        title: "the ledgers of pools",
        statements: &[
            "CREATE TABLE meta.commits (
                pool_id uuid NOT NULL,
                epoch bigint NOT NULL,
                signed bytea NOT NULL,
                PRIMARY KEY (pool_id, epoch)
            )",
            // The GroupInfo of the newest epoch of each pool's MLS group. It holds only public keys.
            "CREATE TABLE meta.group_infos (
                pool_id uuid PRIMARY KEY,
                group_info bytea NOT NULL
            )",
        ],
    },
    Migration {
        title: "ways in without a password: links, recovery keys, guests, passkeys",
        statements: &[
            "CREATE TABLE meta.links (
                slot bytea PRIMARY KEY,
                token_hash bytea NOT NULL,
                network text NOT NULL,
                expires_at timestamptz NOT NULL,
                steps bigint NOT NULL,
                commitment bytea NOT NULL,
                message bytea NOT NULL,
                sponsor uuid,
                granted uuid
            )",
            "CREATE INDEX links_by_age ON meta.links (expires_at)",
            "CREATE INDEX links_by_network ON meta.links (network, expires_at)",
            "CREATE INDEX links_by_sponsor ON meta.links (sponsor)",
            // `account_key` and `recovery_key` are public keys.
            "CREATE TABLE meta.account_keys (
                account_id uuid PRIMARY KEY REFERENCES meta.accounts (account_id),
                account_key bytea NOT NULL,
                recovery_key bytea NOT NULL UNIQUE,
                sealed_secret bytea NOT NULL,
                changed_at timestamptz NOT NULL
            )",
            "CREATE TABLE meta.guests (
                account_id uuid PRIMARY KEY REFERENCES meta.accounts (account_id),
                expires_at timestamptz NOT NULL
            )",
            "CREATE INDEX guests_by_age ON meta.guests (expires_at)",
            "CREATE TABLE meta.passkeys (
                id_hash bytea PRIMARY KEY,
                credential_id bytea NOT NULL,
                account_id uuid NOT NULL REFERENCES meta.accounts (account_id),
                name text NOT NULL,
                algorithm integer NOT NULL,
                public_key bytea NOT NULL,
                counter bigint NOT NULL,
                created_at timestamptz NOT NULL,
                used_at timestamptz
            )",
            "CREATE INDEX passkeys_by_account ON meta.passkeys (account_id)",
            "CREATE TABLE meta.spent_challenges (challenge bytea PRIMARY KEY, spent_at timestamptz NOT NULL)",
            "CREATE INDEX spent_challenges_by_age ON meta.spent_challenges (spent_at)",
        ],
    },
    Migration {
        title: "reports of devices that cheat",
        statements: &[
            // In an abuse report, `device_id` is the reported device and `account_id` the reporter.
            "CREATE TABLE meta.reports (
                pool_id uuid NOT NULL REFERENCES meta.pools (pool_id),
                device_id uuid NOT NULL,
                account_id uuid NOT NULL,
                cheat text NOT NULL,
                filed_at timestamptz NOT NULL,
                content bytea NOT NULL,
                signature bytea NOT NULL,
                PRIMARY KEY (pool_id, device_id, account_id, cheat)
            )",
            "CREATE INDEX reports_by_reporter ON meta.reports (pool_id, account_id)",
            "CREATE INDEX reports_by_age ON meta.reports (filed_at)",
            "CREATE TABLE meta.suspensions (
                pool_id uuid NOT NULL REFERENCES meta.pools (pool_id),
                device_id uuid NOT NULL,
                ends_at timestamptz NOT NULL,
                PRIMARY KEY (pool_id, device_id)
            )",
            "CREATE INDEX suspensions_by_age ON meta.suspensions (ends_at)",
        ],
    },
    Migration {
        title: "saved messages, notices and announcements",
        statements: &[
            "ALTER TABLE meta.members ADD COLUMN muted boolean NOT NULL DEFAULT false",
            // No foreign key on `pool_id`: saved messages outlive their pool.
            "CREATE TABLE meta.saved (
                account_id uuid NOT NULL REFERENCES meta.accounts (account_id),
                pool_id uuid NOT NULL,
                device_id uuid NOT NULL,
                counter bigint NOT NULL,
                bytes bigint NOT NULL,
                sealed bytea NOT NULL,
                PRIMARY KEY (account_id, pool_id, device_id, counter)
            )",
            "CREATE INDEX saved_by_message ON meta.saved (pool_id, device_id, counter)",
            // A deposit is a log entry that its author uploaded for other members. Once announced, it belongs to the
            // pool: `left_by` and `left_at` are NULL, and it does not expire.
            "CREATE TABLE meta.deposits (
                pool_id uuid NOT NULL REFERENCES meta.pools (pool_id) ON DELETE CASCADE,
                device_id uuid NOT NULL,
                counter bigint NOT NULL,
                entry bytea NOT NULL,
                left_by uuid,
                left_at timestamptz,
                announced_epoch bigint,
                PRIMARY KEY (pool_id, device_id, counter)
            )",
            "CREATE INDEX deposits_by_author ON meta.deposits (left_by, left_at)",
            "CREATE INDEX deposits_by_age ON meta.deposits (left_at)",
            "CREATE INDEX deposits_by_epoch ON meta.deposits (pool_id, announced_epoch)",
            // In `meta.readers`, a row with `notified_at` is a notice of a message to a member. A row without it marks
            // an announcement as read.
            "CREATE TABLE meta.readers (
                pool_id uuid NOT NULL,
                device_id uuid NOT NULL,
                counter bigint NOT NULL,
                account_id uuid NOT NULL,
                notified_at timestamptz,
                has_read boolean NOT NULL,
                PRIMARY KEY (pool_id, device_id, counter, account_id),
                FOREIGN KEY (pool_id, device_id, counter) REFERENCES meta.deposits ON DELETE CASCADE,
                FOREIGN KEY (pool_id, account_id) REFERENCES meta.members ON DELETE CASCADE
            )",
            "CREATE INDEX readers_by_member ON meta.readers (pool_id, account_id, notified_at)",
            "CREATE TABLE meta.retractions (
                pool_id uuid NOT NULL REFERENCES meta.pools (pool_id) ON DELETE CASCADE,
                device_id uuid NOT NULL,
                counter bigint NOT NULL,
                retracted_at timestamptz NOT NULL,
                PRIMARY KEY (pool_id, device_id, counter)
            )",
            "CREATE INDEX retractions_by_age ON meta.retractions (retracted_at)",
        ],
    },
    Migration {
        title: "the lease on a pool's broadcast",
        statements: &[
            // `ends_at` is NULL once the broadcast lease has been released.
            "CREATE TABLE meta.broadcasts (
                pool_id uuid PRIMARY KEY REFERENCES meta.pools (pool_id) ON DELETE CASCADE,
                device_id uuid NOT NULL,
                broadcast_id bigint NOT NULL,
                began_at timestamptz NOT NULL,
                ends_at timestamptz
            )",
        ],
    },
    Migration {
        title: "exchange keys of devices that run the first release",
        // Restores `exchange_key`, which one release dropped in migration 6.
        statements: &["ALTER TABLE meta.devices ADD COLUMN IF NOT EXISTS exchange_key bytea"],
    },
];

/// `CREATE … IF NOT EXISTS` statements for tables that earlier releases can ignore, one list for each module.
///
/// They are no migrations, because a release refuses a folder with a migration that it does not know, which would
/// prevent a rollback.
const ADDITIONAL_TABLES: &[&[&str]] = &[
    super::restrictions::TABLES,
    super::policy::TABLES,
    super::sign_up_rule::TABLES,
    super::sign_up_invites::TABLES,
    super::unlinked_devices::TABLES,
    super::secret_generations::TABLES,
    super::passkeys::TABLES,
    super::pictures::TABLES,
    super::pool_changes::TABLES,
    super::pool_names::TABLES,
    super::restore::TABLES,
    super::retractions::TABLES,
    super::held_retractions::TABLES,
    super::account_wait::TABLES,
    super::invites::TABLES,
    super::pinned_authorities::TABLES,
    super::audit::AUDIT_TABLES,
    super::mailbox::TABLES,
    super::mailbox_usage::TABLES,
    super::parcels::TABLES,
    super::push_subscriptions::TABLES,
];

/// The metadata schema version that this program creates. It refuses a data folder with a higher one.
pub const VERSION: usize = MIGRATIONS.len();

/// Applies any pending migrations to the metadata tables.
pub async fn migrate(database: &dyn Backend) -> Result<(), DbError> {
    database
        .transaction(|tx| {
            for statement in BOOTSTRAP_STATEMENTS {
                tx.execute_script(statement)?;
            }
            Ok(())
        })
        .await?;
    let mut is_new = false;
    for (index, migration) in MIGRATIONS.iter().enumerate() {
        let version = i32::try_from(index + 1).expect("the number of migrations fits an i32");
        let applied = database.transaction(|tx| apply_migration(tx, version, migration)).await?;
        is_new |= applied && index == 0;
        if applied && !is_new {
            tracing::info!(
                target: log_targets::SCHEMA, version, title = migration.title,
                "the metadata tables were changed"
            );
        }
    }
    let additional = || ADDITIONAL_TABLES.iter().copied().flatten();
    database.transaction(|tx| additional().try_for_each(|sql| tx.execute_script(sql).map(drop))).await?;
    backfill::finish(database).await
}

fn apply_migration(tx: &mut Tx<'_>, version: i32, migration: &Migration) -> Result<bool, DbError> {
    let known = "SELECT version FROM meta.migrations WHERE version = $1";
    if tx.query_opt(known, &[Value::Int4(version)])?.is_some() {
        return Ok(false);
    }
    for statement in migration.statements {
        backfill::execute_migration(tx, version, statement)?;
    }
    let now = time(tx.now_us());
    tx.execute(
        "INSERT INTO meta.migrations (version, title, applied_at) VALUES ($1, $2, $3)",
        &[Value::Int4(version), Value::text(migration.title), now],
    )?;
    Ok(true)
}

/// Returns a named secret that all nodes share, generating it on first use.
pub async fn cluster_secret(database: &dyn Backend, name: &'static str) -> Result<[u8; 32], DbError> {
    let fresh: [u8; 32] = database.environment().random();
    database
        .transaction(|tx| {
            let known = tx.query_opt("SELECT value FROM system.settings WHERE name = $1", &[Value::text(name)])?;
            if let Some(row) = known {
                return row.array(0);
            }
            let now = time(tx.now_us());
            tx.execute(
                "INSERT INTO system.settings (name, value, changed_at) VALUES ($1, $2, $3)",
                &[Value::text(name), Value::bytes(fresh), now],
            )?;
            Ok(fresh)
        })
        .await
}
