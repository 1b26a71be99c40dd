//! The subcommands and flags of `accounts` and `pools`.

use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Command, value_parser};
use rockpool_proto::cluster::v1::{self as wire, subject_change_request::Change};
use rockpool_proto::limits::ADMINISTRATION_PAGE_ROWS_MAX;

const ACCOUNTS_EXAMPLES: &str = "\
Examples:
  rockpool-node accounts list --search ann
  rockpool-node accounts suspend ann --reason \"spam; write to ops@example.org\"
  rockpool-node accounts set-quota ann --pools 5 --devices default";

const POOLS_EXAMPLES: &str = "\
Examples:
  rockpool-node pools list --suspended
  rockpool-node pools show reef
  rockpool-node pools set-quota reef --members 20";

/// What a command administers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::cli) enum Kind {
    Account,
    Pool,
}

impl Kind {
    pub(super) fn noun(self) -> &'static str {
        match self {
            Kind::Account => "account",
            Kind::Pool => "pool",
        }
    }

    pub(super) fn plural(self) -> &'static str {
        match self {
            Kind::Account => "accounts",
            Kind::Pool => "pools",
        }
    }

    /// Returns each quota's name and help text.
    fn quotas(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Kind::Account => &[
                ("devices", "The most devices that are not revoked"),
                ("pools", "The most pools that the account belongs to"),
                ("saved_bytes", "The most bytes of saved messages"),
            ],
            Kind::Pool => &[("members", "The most members")],
        }
    }
}

pub(in crate::cli) fn commands(data: Arg) -> [Command; 2] {
    let end_sessions = subcommand(Kind::Account, "end-sessions", &data)
        .about("Log out all devices of an account; its password and passkeys still work");
    [
        command(Kind::Account, &data).after_help(ACCOUNTS_EXAMPLES).subcommand(end_sessions),
        command(Kind::Pool, &data).after_help(POOLS_EXAMPLES),
    ]
}

fn command(kind: Kind, data: &Arg) -> Command {
    let (plural, one) = (kind.plural(), if kind == Kind::Account { "an account" } else { "a pool" });
    let option = |name: &'static str, value: &'static str| Arg::new(name).long(name).value_name(value);
    let list = Command::new("list")
        .visible_alias("ls")
        .about(format!("List {plural}, one page at a time"))
        .arg(option("search", "TEXT").help("Only those with this text in a name, or at the start of the id"))
        .arg(flag("suspended").help("Only suspended ones"))
        .arg(
            option("limit", "NUMBER")
                .value_parser(value_parser!(u32).range(1..=i64::from(ADMINISTRATION_PAGE_ROWS_MAX)))
                .default_value("100")
                .help("The size of the page"),
        )
        .arg(option("after", "CURSOR").allow_hyphen_values(true).help("Continue with the cursor that a page ends with"))
        .args([data.clone(), json_flag()]);
    let quotas = kind.quotas().iter().map(|(name, help)| {
        let help = format!("{help}, or `default`");
        Arg::new(*name).long(name.replace('_', "-")).value_name("NUMBER").value_parser(parse_limit).help(help)
    });
    let any_quota = ArgGroup::new("quota").args(kind.quotas().iter().map(|(name, _)| *name));
    Command::new(plural)
        .about(format!("List, suspend, limit and delete {plural}"))
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommands([
            list,
            subcommand(kind, "show", data).about(format!("Show {one} in detail, with its quotas")),
            subcommand(kind, "suspend", data)
                .about(format!("Disconnect the devices of {one}, and refuse them until it is resumed"))
                .arg(option("reason", "TEXT").help("The reason that the devices show to their users")),
            subcommand(kind, "resume", data).about(format!("End the suspension of {one}")),
            subcommand(kind, "set-quota", data)
                .about(format!("Lower the limits of {one}; what it already has stays"))
                .args(quotas)
                .group(any_quota.required(true).multiple(true)),
            subcommand(kind, "delete", data)
                .about(format!("Delete {one} permanently, after asking"))
                .arg(flag("yes").help("Do not ask for confirmation")),
        ])
}

/// Starts a subcommand that acts on one account or pool.
fn subcommand(kind: Kind, name: &'static str, data: &Arg) -> Command {
    let subject = Arg::new("subject").value_name(kind.noun().to_uppercase()).required(true).help(match kind {
        Kind::Account => "The login name or the id",
        Kind::Pool => "The id, or the name if only one pool has it",
    });
    Command::new(name).args([subject, data.clone(), json_flag()])
}

fn flag(name: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue)
}

fn json_flag() -> Arg {
    flag("json").help("Print JSON instead of text")
}

fn parse_limit(text: &str) -> Result<Option<u64>, &'static str> {
    match text.trim() {
        "default" => Ok(None),
        number => number.parse().map(Some).map_err(|_| "give a whole number, or `default`"),
    }
}

pub(super) fn list_request(matches: &ArgMatches) -> wire::SubjectListRequest {
    let text = |id: &str| matches.get_one::<String>(id).cloned().unwrap_or_default();
    wire::SubjectListRequest {
        search: text("search"),
        suspended_only: matches.get_flag("suspended"),
        after: text("after"),
        limit: *matches.get_one("limit").expect("it has a default"),
    }
}

pub(super) fn quota_changes(kind: Kind, matches: &ArgMatches) -> Change {
    let given = kind.quotas().iter().filter_map(|(name, _)| {
        Some(wire::QuotaChange { name: (*name).to_owned(), limit: *matches.get_one::<Option<u64>>(name)? })
    });
    Change::SetQuotas(wire::QuotaChanges { changes: given.collect() })
}
