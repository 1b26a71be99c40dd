//! `rockpool-node doctor`: checks this node's host and network, and says what to fix.

use std::path::PathBuf;
use std::time::SystemTime;

use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use rockpool_admin::doctor::{
    Finding, Level, check_access, check_certificates, check_host, check_ice_servers, check_members,
};
use rockpool_cluster::config::{NodeConfig, Sources, StartConfig};
use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::is_stateless;

use super::folder::KnownNodes;
use super::{block_on, print_stdout};

pub(super) fn command(data: Arg) -> Command {
    let config = Arg::new("config").long("config").value_name("FILE").value_parser(value_parser!(PathBuf));
    Command::new("doctor")
        .about("Check clocks, backups, disk latency, limits, DNS, certificates, STUN and TURN")
        .after_help(
            "It uses the settings of the node's last start. Exits with 1 if it finds a problem, and 0 for warnings.",
        )
        .arg(data)
        .arg(config.help("Check with the settings in this file instead"))
        .arg(Arg::new("json").long("json").action(ArgAction::SetTrue).help("Print JSON instead of a table"))
}

pub(super) fn run(matches: &ArgMatches) -> Result<(), StartError> {
    let config = load_config(matches)?;
    let nodes = KnownNodes::read(&config.data)?;
    let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let now_s = i64::try_from(since_1970.as_secs()).unwrap_or_default();
    let own = &nodes.own_addresses().grpc;
    let mut findings = check_host(&config);
    findings.extend(check_certificates(&config, nodes.tls(), own, now_s));
    findings.extend(block_on(async {
        let (members, overview) = (nodes.members(), super::hosting::overview(&nodes).await.ok());
        let (members, ice, site) = tokio::join!(
            check_members(&members, nodes.tls(), is_stateless(&config.data)),
            check_ice_servers(&config, overview.as_ref(), now_s * 1_000_000),
            async { if overview.is_some() { super::setup::check_site(&config, &nodes).await } else { None } }
        );
        Ok([members, ice, Vec::from_iter(site), overview.as_ref().map(check_access).unwrap_or_default()].concat())
    })?);
    findings.sort_by_key(|finding| finding.check);
    findings.dedup_by(|next, first| next.detail == first.detail);

    match matches.get_flag("json") {
        true => print_stdout(&format!("{:#}\n", serde_json::json!({ "findings": findings })))?,
        false => print_stdout(&findings.iter().map(format_finding).collect::<String>())?,
    }
    match findings.iter().filter(|finding| finding.level == Level::Problem).count() {
        0 => Ok(()),
        1 => Err(StartError::Unfinished("found a problem".to_owned())),
        count => Err(StartError::Unfinished(format!("found {count} problems"))),
    }
}

fn load_config(matches: &ArgMatches) -> Result<NodeConfig, StartError> {
    let is_given = matches.value_source("data") == Some(clap::parser::ValueSource::CommandLine);
    let data = matches.get_one::<PathBuf>("data").filter(|_| is_given);
    let flags = Vec::from_iter(data.map(|folder| ("data", folder.display().to_string())));
    let environment = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let file = matches.get_one::<PathBuf>("config").map(PathBuf::as_path);
    Ok(StartConfig::load(&Sources { flags: &flags, environment: &environment, file, forget: &[] })?.config)
}

fn format_finding(Finding { check, level, detail, advice }: &Finding) -> String {
    let level = match level {
        Level::Ok => "ok",
        Level::Warning => "warning",
        Level::Problem => "PROBLEM",
    };
    let advice = advice.map(|advice| format!("{:23}{advice}.\n", "")).unwrap_or_default();
    format!("{level:9}{check:14}{detail}\n{advice}")
}
