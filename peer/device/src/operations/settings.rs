//! Pool settings, which owners control. All except retention are stored in the ledger.

use rockpool_proto::PoolId;
use rockpool_proto::meta::v1::{self as meta, History, PoolSettings, Retention};
use rockpool_trust::{Action, Role, Rules};
use serde::{Deserialize, Deserializer, Serialize};

use super::pools::RoleName;
use crate::api::{ApiError, ErrorCode, Remedy};
use crate::client::Cluster;

#[doc(hidden)]
pub use crate::aliases::operations_settings::*;

/// The roles that are granted a permission.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[serde(rename_all = "lowercase")]
pub enum AllowedRoles {
    /// Owners only
    Owner,
    /// Admins and owners
    Admins,
    /// Every member
    Everybody,
}

/// How much history new members may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[serde(rename_all = "kebab-case")]
pub enum HistoryAccess {
    /// All stored history
    All,
    /// Only messages sent after they joined
    SinceJoining,
}

/// A pool's current settings.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Settings {
    /// The roles that may create invites.
    pub inviters: AllowedRoles,
    /// The roles that may pin announcements without a vote.
    pub announcers: AllowedRoles,
    /// Whether guests may join.
    pub guests: bool,
    /// How much history new members may read.
    pub history: HistoryAccess,
    /// The age at which every device deletes messages, or `None` for no limit.
    pub keep_seconds: Option<u64>,
    /// Whether the cluster holds encrypted messages for absent devices. [`switch`](super::mailbox::switch) changes it.
    pub mailbox: bool,
}

/// A partial update of [`Settings`].
#[derive(Clone, Copy, Debug, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[cfg_attr(test, ts(optional_fields))]
pub struct SettingsChange {
    pub inviters: Option<AllowedRoles>,
    pub announcers: Option<AllowedRoles>,
    pub guests: Option<bool>,
    pub history: Option<HistoryAccess>,
    #[serde(default, deserialize_with = "deserialize_present")]
    pub keep_seconds: Option<Option<u64>>,
}

/// Deserializes a field so that `null` differs from an absent field.
fn deserialize_present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<u64>>, D::Error> {
    Option::deserialize(from).map(Some)
}

impl AllowedRoles {
    /// Returns the lowest permitted role, in the ledger's and the cluster's representations.
    fn minimum_role(self) -> (Role, meta::Role) {
        match self {
            AllowedRoles::Owner => RoleName::Owner.roles(),
            AllowedRoles::Admins => RoleName::Admin.roles(),
            AllowedRoles::Everybody => RoleName::Member.roles(),
        }
    }

    fn from_lowest_role(is_lowest: impl Fn((Role, meta::Role)) -> bool) -> AllowedRoles {
        [AllowedRoles::Owner, AllowedRoles::Admins]
            .into_iter()
            .find(|who| is_lowest(who.minimum_role()))
            .unwrap_or(AllowedRoles::Everybody)
    }
}

impl From<HistoryAccess> for History {
    fn from(word: HistoryAccess) -> History {
        match word {
            HistoryAccess::All => History::All,
            HistoryAccess::SinceJoining => History::SinceJoining,
        }
    }
}

impl Settings {
    /// Fetches a pool's current settings.
    pub async fn of(cluster: &Cluster, id: PoolId) -> Result<Settings, ApiError> {
        let pool = cluster.pools().await?.into_iter().find(|pool| pool.pool_id == id.0[..]);
        let (told, ledger) = (pool.and_then(|pool| pool.settings).unwrap_or_default(), cluster.ledger(id).await?);
        let rules = ledger.rules();
        let (inviters, shares_history) = match cluster.home().has_ledger(id)? {
            true => (AllowedRoles::from_lowest_role(|(role, _)| role == rules.invites_from), rules.shares_history),
            false => (
                AllowedRoles::from_lowest_role(|(_, role)| role == told.invites_from()),
                told.history() != History::SinceJoining,
            ),
        };
        Ok(Settings {
            inviters,
            announcers: AllowedRoles::from_lowest_role(|(role, _)| role == rules.announces_from),
            guests: rules.admits_guests,
            history: if shares_history { HistoryAccess::All } else { HistoryAccess::SinceJoining },
            keep_seconds: told.retention.map(|retention| retention.keep_seconds),
            mailbox: ledger.mailbox_since().is_some(),
        })
    }
}

impl SettingsChange {
    /// Applies the change to the ledger and to the cluster's tables.
    pub async fn make(self, cluster: &Cluster, id: PoolId) -> Result<(), ApiError> {
        let SettingsChange { inviters, announcers, guests, history, keep_seconds } = self;
        if (announcers.is_some() || guests.is_some()) && !cluster.has_ledger(id).await? {
            let text = "a pool of an earlier version has no guests and no announcements";
            let advice = ". Its owner can change that: rockpool pool upgrade POOL";
            return Err(ApiError::new(ErrorCode::Invalid, text).with_remedy(Remedy::UpgradePool, advice));
        }
        let changed = |rules: Rules| Rules {
            invites_from: inviters.map_or(rules.invites_from, |who| who.minimum_role().0),
            announces_from: announcers.map_or(rules.announces_from, |who| who.minimum_role().0),
            shares_history: history.map_or(rules.shares_history, |history| history == HistoryAccess::All),
            admits_guests: guests.unwrap_or(rules.admits_guests),
        };
        cluster
            .act_by(id, &|ledger, _| {
                Some(changed(ledger.rules())).filter(|to| *to != ledger.rules()).map(Action::SetRules)
            })
            .await?;
        let wanted = PoolSettings {
            invites_from: inviters.map(|who| who.minimum_role().1).unwrap_or_default().into(),
            history: history.map(History::from).unwrap_or_default().into(),
            retention: keep_seconds.map(|keep| Retention { keep_seconds: keep.unwrap_or_default(), since_us: 0 }),
        };
        if wanted != PoolSettings::default() {
            cluster.change_pool(&id.0, wanted).await?;
        }
        Ok(())
    }
}
