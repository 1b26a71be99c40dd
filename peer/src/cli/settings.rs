//! `pool settings`: what a pool's owners decide. All but retention stands in the ledger.

use clap::{Args, ValueEnum};
use rockpool_proto::PoolId;
use rockpool_proto::meta::v1::{self as meta, History, PoolSettings, Retention};
use rockpool_trust::{Act, Role, Rules, has_ledger};
use serde_json::{Value, json};

use super::age::Keep;
use super::confirm::confirm;
use super::known_pools::{find, id_bytes};
use super::{Context, print};
use crate::api::{ApiError, ErrorCode};
use crate::client::Cluster;

// `pool settings`.
#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  rockpool pool settings reef\n  rockpool pool settings reef --inviters admins --guests yes\n  rockpool pool settings reef --history since-joining --keep 30d"
)]
pub(super) struct SettingsArgs {
    /// The pool's name, or its id or an unambiguous beginning of it
    pool: String,
    /// Who may make invites; those of others end
    #[arg(long, value_enum)]
    inviters: Option<Who>,
    /// Who may announce without a vote
    #[arg(long, value_enum)]
    announcers: Option<Who>,
    /// Whether an invite lets people in who have no account, for a while
    #[arg(long, value_name = "yes|no", value_parser = clap::builder::BoolishValueParser::new(), hide_possible_values = true)]
    guests: Option<bool>,
    /// What those who join from now on may read; "all" holds for everybody who is there, too
    #[arg(long, value_enum)]
    history: Option<HistoryWord>,
    /// When every device erases a message: 12h, 30d, or "forever". What was said before this was switched on stays
    #[arg(long, value_name = "AGE")]
    keep: Option<Keep>,
    /// Don't ask before a shorter time erases messages
    #[arg(long, short)]
    yes: bool,
}

/// Who may do something, as it is typed.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Who {
    /// Owners alone
    Owner,
    /// Admins and owners
    Admins,
    /// Every member
    Everybody,
}

/// What newcomers may read, as it is typed.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum HistoryWord {
    /// All that is kept of the past
    All,
    /// What is said after they joined
    SinceJoining,
}

/// What somebody is told who joins, or asks.
pub(super) fn what_newcomers_read(history: History) -> &'static str {
    match history {
        History::SinceJoining => "Who joins reads what is said from then on, and nothing from before.",
        History::All | History::Unspecified => "Who joins reads all that is kept of the past.",
    }
}

impl Who {
    /// The lowest role, as the ledger and the cluster have it.
    fn roles(self) -> (Role, meta::Role) {
        match self {
            Who::Owner => (Role::Owner, meta::Role::Owner),
            Who::Admins => (Role::Admin, meta::Role::Admin),
            Who::Everybody => (Role::Member, meta::Role::Member),
        }
    }
}

fn who_word(lowest: Role) -> &'static str {
    match lowest {
        Role::Owner => "owner",
        Role::Admin => "admins",
        Role::Member => "everybody",
    }
}

/// What holds in a pool.
pub(super) struct Settings {
    rules: Rules,
    keep: Keep,
}

impl Settings {
    pub(super) async fn of(cluster: &Cluster, id: PoolId) -> Result<Settings, ApiError> {
        let pool = cluster.pools().await?.into_iter().find(|pool| pool.pool_id == id.0[..]);
        let (told, mut rules) =
            (pool.and_then(|pool| pool.settings).unwrap_or_default(), cluster.ledger(id).await?.rules());
        if !has_ledger(id) {
            let mut roles = Who::value_variants().iter().map(|who| who.roles());
            rules.invites_from = roles.find(|(_, role)| *role == told.invites_from()).map_or(Role::Member, |it| it.0);
            rules.shares_history = told.history() != History::SinceJoining;
        }
        Ok(Settings { rules, keep: Keep::of_pool(&told) })
    }

    fn history(&self) -> (&'static str, History) {
        if self.rules.shares_history { ("all", History::All) } else { ("since-joining", History::SinceJoining) }
    }

    pub(super) fn json(&self) -> Value {
        json!({
            "inviters": who_word(self.rules.invites_from),
            "announcers": who_word(self.rules.announces_from),
            "guests": self.rules.admits_guests,
            "history": self.history().0,
            "keep_seconds": self.keep.0,
        })
    }

    pub(super) fn say(&self) {
        say!("invite    {}", who_word(self.rules.invites_from));
        say!("announce  {}", who_word(self.rules.announces_from));
        say!("guests    {}", if self.rules.admits_guests { "yes" } else { "no" });
        say!("history   {}. {}", self.history().0, what_newcomers_read(self.history().1));
        say!("kept      {}", self.keep);
    }
}

pub(super) async fn run(context: &Context, cluster: &Cluster, args: SettingsArgs) -> Result<(), ApiError> {
    let SettingsArgs { pool, inviters, announcers, guests, history, keep, yes } = args;
    let known = find(context, cluster, &pool).await?;
    let id = PoolId(id_bytes(&known)?);
    if !has_ledger(id) && (announcers.is_some() || guests.is_some()) {
        let text = "a pool of an earlier version has no guests and no announcements. Make a new pool for that";
        return Err(ApiError::new(ErrorCode::Invalid, text));
    }
    if let Some(keep @ Keep(Some(seconds))) = keep
        && Settings::of(cluster, id).await?.keep.0.is_some_and(|before| seconds < before)
    {
        let name = print::clean(&known.name);
        confirm(
            context,
            &format!("Keep the messages of {name} only {keep}, and erase older ones on every device?"),
            yes,
        )?;
    }
    let history = history.map(|history| match history {
        HistoryWord::All => History::All,
        HistoryWord::SinceJoining => History::SinceJoining,
    });
    let changed = |rules: Rules| Rules {
        invites_from: inviters.map_or(rules.invites_from, |who| who.roles().0),
        announces_from: announcers.map_or(rules.announces_from, |who| who.roles().0),
        shares_history: history.map_or(rules.shares_history, |history| history == History::All),
        admits_guests: guests.unwrap_or(rules.admits_guests),
    };
    cluster
        .act_by(id, &|ledger, _| Some(changed(ledger.rules())).filter(|to| *to != ledger.rules()).map(Act::SetRules))
        .await?;
    let wanted = PoolSettings {
        invites_from: inviters.map(|who| who.roles().1).unwrap_or_default().into(),
        history: history.unwrap_or_default().into(),
        retention: keep.map(|keep| Retention { keep_seconds: keep.0.unwrap_or_default(), since_us: 0 }),
    };
    if wanted != PoolSettings::default() {
        cluster.change_pool(&id.0, wanted).await?;
    }
    let settings = Settings::of(cluster, id).await?;
    context.print(&settings.json(), |_| settings.say());
    Ok(())
}
