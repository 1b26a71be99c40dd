//! The flags of `setup`, and the questions that take the place of those that are missing.

use std::io::{IsTerminal, Write};
use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Command, value_parser};
use rockpool_backup::backup::usage_error;
use rockpool_cluster::config::{NodeConfig, TokenSource, WebUrl};
use rockpool_cluster::error::StartError;
use rockpool_database::address::{host_and_port, is_loopback, parse_host};

use super::plan::{Case, Join, Machine, Plan, Site};

const AFTER_HELP: &str = "\
Examples:
  sudo rockpool-node setup
  sudo rockpool-node setup --public pools.example.org --agree-terms --relay on
  sudo rockpool-node setup --lan --relay on
  sudo rockpool-node setup --proxy https://pools.example.org --relay off
  sudo rockpool-node setup --join node1.example.org --advertise node2.example.org --token-file -

It asks for what the flags leave open. Then it writes the settings, starts the node, makes sign-up invite-only, checks the \
result, schedules backups, and prints an invite. Run it again to change an answer; if that fails, the earlier settings return.";

const CASES: &str = "\
How will people reach this machine?
  1  From the internet, by its name or its address
  2  Only on this home or office network
  3  Through a reverse proxy or a tunnel, such as nginx or Caddy";
const JOIN_CASE: &str = "\n  4  It is one more node of a cluster";
const RELAY: &str = "\
Some devices can't reach each other directly, as on many mobile networks. This machine can pass their
traffic on. It can't read it, members see when it does, and a pool can refuse it.
Relay for such devices?";
const TERMS: &str =
    "The certificate comes from Let's Encrypt. Do you agree to its terms (https://letsencrypt.org/repository/)?";

/// The port for a user who may not bind 443.
const UNPRIVILEGED_PORT: u16 = 8443;

pub(in crate::cli) fn command() -> Command {
    let flag = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    let switch =
        |name: &'static str, help: &'static str| Arg::new(name).long(name).action(ArgAction::SetTrue).help(help);
    Command::new("setup")
        .about("Set up a node that phones can join: address, certificate, relay, backups and the first invite")
        .after_help(AFTER_HELP)
        .args([
            flag(
                "public",
                "HOST",
                "The public name or IP address, whose port 443 leads here; the certificate comes by ACME",
            ),
            flag("lan", "HOST", "Serve only the local network, with a CA of its own [default: this machine's address]")
                .num_args(0..=1),
            flag("proxy", "URL", "The https:// address of the reverse proxy or tunnel in front of this node"),
            flag("relay", "on|off", "Whether to pass encrypted traffic between devices that can't reach each other")
                .value_parser(["on", "off"])
                .hide_possible_values(true),
            switch("agree-terms", "Agree to the terms of the ACME authority"),
            flag("email", "ADDRESS", "Your contact address for the ACME authority and for push services"),
            flag(
                "backup-to",
                "DIR|off",
                "A folder or s3://BUCKET/PREFIX for backups [default: a folder on this machine]",
            ),
            flag("join", "ADDR", "Join the cluster of the member at this HOST or HOST:PORT"),
            flag("token-file", "FILE", "File with the join token from `rockpool-node token` [default: standard input]")
                .requires("join"),
            flag("advertise", "HOST", "Open port 7400 for other nodes, which reach this one at HOST"),
            flag("listen", "ADDR", "Where to listen, if a port is mapped or the proxy is on another host")
                .value_parser(value_parser!(SocketAddr)),
            flag("trusted-proxies", "NETWORKS", "The addresses of the proxy [default: this machine]"),
            flag(
                "acme",
                "AUTHORITY",
                "letsencrypt-staging, or the URL of another ACME directory [default: letsencrypt]",
            ),
            flag("acme-ca", "FILE", "Root certificate to trust for that directory"),
            switch("skip-check", "Do not test the address, as when this machine can't reach its own proxy"),
            flag("data", "DIR", "Run the node in this folder, and not as the system's service")
                .id("folder")
                .env("ROCKPOOL_DATA")
                .value_parser(value_parser!(PathBuf)),
        ])
        .group(ArgGroup::new("case").args(["public", "lan", "proxy"]))
}

pub(super) fn make_plan(
    matches: &ArgMatches,
    current: &NodeConfig,
    machine: &Machine,
    is_new: bool,
) -> Result<Plan, StartError> {
    let text = |name| matches.get_one::<String>(name).cloned();
    let absolute = |path: String| std::path::absolute(&path).map_or(path, |path| path.display().to_string());
    let before = Site::of(current);
    let mut plan = Plan {
        site: site_from_flags(matches, before.as_ref(), machine)?,
        join: None,
        relay: text("relay").map(|it| it == "on"),
        advertise: text("advertise"),
        listen: matches.get_one("listen").copied(),
        trusted_proxies: text("trusted-proxies"),
        acme: text("acme"),
        acme_ca: text("acme-ca").map(absolute),
        email: text("email"),
        backup_to: text("backup-to").map(|to| if to == "off" || to.contains("://") { to } else { absolute(to) }),
        skips_check: matches.get_flag("skip-check"),
        has_other_members: false,
    };
    if plan.email.as_ref().is_some_and(|it| !it.contains('@')) {
        return Err(usage_error("--email must be an e-mail address"));
    }
    let mut member = text("join").map(|text| parse_member(&text)).transpose().map_err(usage_error)?;
    let is_given = |id: &clap::Id| {
        id != "folder" && matches.value_source(id.as_str()) == Some(clap::parser::ValueSource::CommandLine)
    };
    let asks_all = std::io::stdin().is_terminal() && !matches.ids().any(is_given);
    let is_set_up = before.is_some() || (!is_new && current.is_public());
    if asks_all || (plan.site.is_none() && member.is_none() && !is_set_up) {
        plan.site = ask_for_site(before.as_ref(), machine, is_new)?;
        if plan.site.is_none() {
            member = Some(ask("The address of a member", None, "--join", parse_member)?);
        }
    }
    plan.site = plan.site.or(before.clone());
    if let Some(member) = member {
        if !is_new {
            let text =
                "this node belongs to a cluster already. Leave out --join, or stop it and move its data folder away";
            return Err(StartError::Foreign(text.to_owned()));
        }
        if plan.advertise.is_none() && current.advertise.is_none() {
            let own = machine.own.map(|ip| ip.to_string());
            plan.advertise = Some(ask(
                "The name or address at which the members reach this machine",
                own,
                "--advertise HOST",
                parse_host,
            )?);
        }
        let token = TokenSource::File(text("token-file").unwrap_or_else(|| "-".to_owned()).into()).read()?;
        plan.join = Some(Join { member, token });
    } else if plan.relay.is_none() && (asks_all || !is_set_up) {
        plan.relay = Some(ask_yes(RELAY, !is_set_up || current.access.relay, "--relay on or --relay off")?);
    }
    let has_agreed = current.web.acme_agree_terms || matches.get_flag("agree-terms");
    if plan.uses_acme(current) && !has_agreed && !ask_yes(TERMS, false, "--agree-terms")? {
        return Err(usage_error(
            "without that there is no certificate. Use --lan, or --proxy with a certificate of your own",
        ));
    }
    Ok(plan)
}

fn site_from_flags(matches: &ArgMatches, before: Option<&Site>, machine: &Machine) -> Result<Option<Site>, StartError> {
    let cases = [("public", Case::Public), ("lan", Case::Lan), ("proxy", Case::Proxy)];
    let Some((flag, case)) = cases.into_iter().find(|(flag, _)| matches.contains_id(flag)) else { return Ok(None) };
    let given = matches.get_one::<String>(flag).cloned().or_else(|| suggestion(case, before, machine));
    let given =
        given.ok_or_else(|| usage_error("this machine has no default route; give its address with --lan HOST"))?;
    parse_site(case, &given, machine).map(Some).map_err(|why| usage_error(format!("--{flag}: {why}")))
}

/// Asks for the case and the address. Returns `None` for one more node.
fn ask_for_site(before: Option<&Site>, machine: &Machine, may_join: bool) -> Result<Option<Site>, StartError> {
    let question = format!("{CASES}{}\nYour choice", if may_join { JOIN_CASE } else { "" });
    let default = before.map(|site| (site.case as u8 + 1).to_string());
    let chosen = ask(&question, default, "--public HOST, --lan, --proxy URL or --join ADDR", |text| match text {
        "1" => Ok(Some((Case::Public, "Its public name, such as pools.example.org, or its public IP address"))),
        "2" => Ok(Some((Case::Lan, "Its name or address on this network, which must not change"))),
        "3" => Ok(Some((Case::Proxy, "The address at the proxy, such as https://pools.example.org"))),
        "4" if may_join => Ok(None),
        _ => Err("type one of the numbers".to_owned()),
    })?;
    chosen
        .map(|(case, question)| {
            ask(question, suggestion(case, before, machine), "", |text| parse_site(case, text, machine))
        })
        .transpose()
}

fn suggestion(case: Case, before: Option<&Site>, machine: &Machine) -> Option<String> {
    let own = machine.own.filter(|_| case == Case::Lan).map(|ip| ip.to_string());
    before.filter(|site| site.case == case).map(|site| site.url.to_string()).or(own)
}

/// Reads a host, `HOST:PORT` or URL.
fn parse_site(case: Case, text: &str, machine: &Machine) -> Result<Site, String> {
    let text = rockpool_text::trim(text).to_ascii_lowercase();
    let bare = text.strip_prefix("https://").unwrap_or(&text).trim_end_matches(['/', '.']);
    let authority = if bare.parse::<std::net::Ipv6Addr>().is_ok() { format!("[{bare}]") } else { bare.to_owned() };
    let mut url: WebUrl = format!("https://{authority}").parse().map_err(|_| {
        "a name or an IP address is expected, such as pools.example.org: in ASCII, without a path, and for HTTPS"
            .to_owned()
    })?;
    if case == Case::Lan && !machine.may_bind_low_ports && url.address() != authority {
        url.port = UNPRIVILEGED_PORT;
    }
    match case {
        _ if url.port == 0 => Err("the port can't be 0".to_owned()),
        Case::Public if is_loopback(&url.host) => Err(format!("only this machine can reach {}", url.host)),
        _ => Ok(Site { case, url }),
    }
}

fn parse_member(text: &str) -> Result<String, String> {
    host_and_port(text)
        .or_else(|error| parse_host(text).map(|host| rockpool_cluster::config::join_port(&host, 7400)).or(Err(error)))
}

fn ask_yes(question: &str, default: bool, flag: &str) -> Result<bool, StartError> {
    ask(question, Some(if default { "yes" } else { "no" }.to_owned()), flag, |text| match &*text.to_lowercase() {
        "y" | "yes" | "on" => Ok(true),
        "n" | "no" | "off" => Ok(false),
        _ => Err("type yes or no".to_owned()),
    })
}

/// Asks until the answer is valid. Without a terminal it names the `flag` instead.
fn ask<T>(
    question: &str,
    default: Option<String>,
    flag: &str,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<T, StartError> {
    if !std::io::stdin().is_terminal() {
        return Err(usage_error(format!("there is no terminal to ask on; add {flag}")));
    }
    loop {
        let shown = default.as_ref().map(|default| format!(" [{default}]")).unwrap_or_default();
        let _ = write!(std::io::stderr(), "\n{question}{shown}: ");
        let mut line = String::new();
        if std::io::stdin().read_line(&mut line).unwrap_or_default() == 0 {
            return Err(usage_error("no answer was given, and nothing is changed"));
        }
        match parse(
            Some(rockpool_text::trim(&line)).filter(|it| !it.is_empty()).or(default.as_deref()).unwrap_or_default(),
        ) {
            Ok(answer) => return Ok(answer),
            Err(why) => super::progress(&format!("That won't do: {why}.")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_is_read_as_people_type_it() {
        let machine = Machine { any: [0; 4].into(), own: None, may_bind_low_ports: false };
        let read = |case, text| parse_site(case, text, &machine).ok().map(|site| site.url.to_string());
        for typed in ["pools.example", " HTTPS://Pools.Example/ ", "pools.example.", "\u{feff}pools.example:443"] {
            assert_eq!(read(Case::Public, typed).unwrap(), "https://pools.example/");
        }
        assert_eq!(read(Case::Lan, "fd00::5").unwrap(), "https://[fd00::5]:8443/");
        for wrong in ["", "http://a.example", "a.example/app", "a b", "localhost", "a\"\nrelay = 'on'"] {
            assert_eq!(read(Case::Public, wrong), None, "{wrong}");
        }
    }
}
