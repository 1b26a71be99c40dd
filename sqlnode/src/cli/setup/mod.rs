//! `rockpool-node setup`: from a few answers to a node that a phone can join.
//!
//! ```text
//!   questions ──> plan ──> config_file ──> service ──> checks ──┬──> backups ──> summary
//!                                                               └──> a failure puts the earlier settings back
//! ```

mod backups;
mod checks;
mod config_file;
mod members;
mod plan;
mod questions;
mod service;
mod summary;

use std::io::Write;
use std::time::Duration;

pub(super) use checks::check_site;
use clap::ArgMatches;
use config_file::ConfigFile;
use plan::{Machine, Plan, Site};
pub(super) use questions::command;
use rockpool_cluster::config::NodeConfig;
use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::read_identity;
pub(super) use service::SERVICE_DATA;
use service::Service;
use tokio::signal::unix::{SignalKind, signal};

use super::folder::KnownNodes;
use super::{block_on, hosting, print_stdout};

/// What kept the new settings from working, such as a full disk, may hold up the earlier ones too.
const ROLLBACK_TIMEOUT: Duration = Duration::from_secs(45);
const NEW_CA_WARNING: &str = "The CA is new, so no phone trusts it yet. To keep an earlier one for this address, copy its \
                              tls/lan-ca-*.pem into this data folder, and run setup again.";
const ADMITTED_ADVICE: &str = "This node was admitted, but setup failed. Correct the cause below, and run setup again without \
                               --join. If a member's own --advertise was wrong, correct that, stop this node, move its \
                               data folder away, and join with a new token.";

pub(super) fn run(matches: &ArgMatches) -> Result<(), StartError> {
    let mut service = Service::find(matches.get_one("folder"))?;
    let _lock = service.lock()?;
    service.check_environment()?;
    let (mut file, current) = ConfigFile::open(&service)?;
    let is_new = read_identity(service.data())?.is_none();
    let machine = Machine::examine(service.may_bind_low_ports());
    let has_other_members = KnownNodes::read(service.data()).is_ok_and(|nodes| nodes.members().len() > 1);
    let plan = Plan { has_other_members, ..questions::make_plan(matches, &current, &machine, is_new)? };
    block_on(async {
        checks::check_name(&plan, &current).await?;
        let (was_running, backup_to) = (service.is_running(), backups::prepare(&plan, &mut service)?);
        let may_have_new_ca = plan.makes_lan_authority(&current) || checks::check_lan_authority(&current).is_err();
        let applied = tokio::select! {
            biased;
            () = interrupted() => Err(StartError::Unfinished("interrupted".to_owned())),
            applied = apply(&plan, &current, &machine, &mut file, &mut service) => applied,
        };
        let (nodes, mut warnings) = match applied {
            Ok(applied) => applied,
            Err(error) => {
                if is_new && plan.join.is_some() && keep_if_joined(&mut service).await? {
                    progress(ADMITTED_ADVICE);
                } else {
                    roll_back(&file, &mut service, was_running).await?;
                }
                return Err(error);
            }
        };
        service.enable()?;
        let backups = backups::schedule(&plan, backup_to, may_have_new_ca, &service, &nodes).await;
        let backups_line = backups.as_deref().unwrap_or("FAILED: see below");
        warnings.extend(plan.warning(&current).into_iter().chain(service.warning()));
        print_stdout(&summary::text(&plan, &service, &nodes, backups_line, &warnings).await?)?;
        backups.map(drop)
    })
}

/// Starts the node with the plan's settings, and checks it. Returns it with the checks' warnings.
async fn apply(
    plan: &Plan,
    current: &NodeConfig,
    machine: &Machine,
    file: &mut ConfigFile,
    service: &mut Service,
) -> Result<(KnownNodes, Vec<String>), StartError> {
    // Sign-up closes before the node becomes reachable, if it can run as it is. A killed setup could otherwise leave it open.
    if plan.join.is_none()
        && Site::of(current).is_none()
        && (checks::is_serving(service.data()).await || start_privately(plan, file, service).await.is_ok())
    {
        let _ = require_invites(&KnownNodes::read(service.data())?).await;
    }
    let (was_reachable, makes_ca) = (checks::is_reachable_now(plan, current).await, plan.makes_lan_authority(current));
    let has_changed = file.change(&plan.settings(current, machine))? || checks::check_lan_authority(current).is_err();
    if has_changed || service.needs_restart() || !checks::is_serving(service.data()).await {
        checks::check_disk(service.data()).await?;
        progress("Starting the node…");
        service.restart(plan.join.as_ref()).await?;
    }
    let nodes = KnownNodes::read(service.data())?;
    if plan.join.is_none()
        && let Err(error) = require_invites(&nodes).await
    {
        return members::check_inbound(service.data()).await.and(Err(error));
    }
    // Also without --join, which an interrupted join is finished without.
    if plan.relay.is_none()
        && nodes.members().len() > 1
        && !file.had_set("relay")
        && members::any_relays(&nodes).await?
        && file.change(&[("relay", Some("on".to_owned()))])?
    {
        checks::check_disk(service.data()).await?;
        service.restart(None).await?;
    }
    let mut warnings = checks::check_node(plan, &nodes, was_reachable).await?;
    if !plan.skips_check && (plan.advertise.is_some() || plan.join.is_some()) {
        warnings.extend(members::check_address(&nodes).await?);
    } else if !plan.skips_check {
        warnings.extend(members::check_inbound(service.data()).await.err().map(|error| format!("{error}.")));
    }
    warnings.extend(checks::check_disk(service.data()).await.err().map(|error| format!("{error}.")));
    warnings.extend(checks::health_warnings(&nodes).await?);
    if makes_ca && hosting::overview(&nodes).await?.has_accounts {
        warnings.push(NEW_CA_WARNING.to_owned());
    }
    if let Some(email) = &plan.email {
        hosting::change_policy(&nodes, &[("push_contact", email)]).await?;
    } else if let Some(contact) = plan.push_contact() {
        set_policy(&nodes, ("push_contact", &contact), "").await?;
        // A contact that is the site's address follows that address.
        if let Some(earlier) = Site::of(current).map(|site| site.url.to_string()).filter(|it| *it != contact)
            && hosting::change_policy(&nodes, &[])
                .await?
                .iter()
                .any(|it| it.name == "push_contact" && it.value == earlier)
        {
            hosting::change_policy(&nodes, &[("push_contact", &contact)]).await?;
        }
    }
    Ok((nodes, warnings))
}

/// Starts the node without its web port, to which a proxy may lead already.
async fn start_privately(plan: &Plan, file: &mut ConfigFile, service: &mut Service) -> Result<(), StartError> {
    if plan.site.is_some() {
        file.change(&[("web", Some("off".to_owned()))])?;
    }
    service.restart(None).await
}

async fn require_invites(nodes: &KnownNodes) -> Result<(), StartError> {
    set_policy(nodes, ("sign_ups", "invited"), "open").await
}

/// Changes an entry of the policy, unless the operator has chosen a value or it differs from `untouched`.
async fn set_policy(nodes: &KnownNodes, change: (&str, &str), untouched: &str) -> Result<(), StartError> {
    if hosting::change_policy(nodes, &[])
        .await?
        .iter()
        .any(|it| it.name == change.0 && it.is_default && it.value == untouched)
    {
        hosting::change_policy(nodes, &[change]).await?;
        progress(&format!("The cluster's policy now has {}={}.", change.0, change.1));
    }
    Ok(())
}

/// Returns whether the node has joined. The other members then count on it, so it must go on.
async fn keep_if_joined(service: &mut Service) -> Result<bool, StartError> {
    if read_identity(service.data())?.is_none() {
        service.stop().await?;
        if read_identity(service.data())?.is_none() {
            return Ok(false);
        }
        service.restart(None).await?;
    }
    service.enable().map(|()| true)
}

async fn roll_back(file: &ConfigFile, service: &mut Service, was_running: bool) -> Result<(), StartError> {
    // The node goes first, since it stores its settings while it starts.
    if service.was_restarted() {
        service.stop().await?;
    }
    file.restore()?;
    if was_running && service.was_restarted() {
        progress("Setup failed. Starting the node with its earlier settings…");
        tokio::select! {
            biased;
            started = tokio::time::timeout(ROLLBACK_TIMEOUT, service.restart(None)) => match started {
                Ok(Ok(())) => {}
                Ok(Err(error)) => progress(&format!("That failed too: {error}")),
                Err(_) => progress("It runs, but is not ready yet."),
            },
            () = interrupted() => {}
        }
    } else {
        progress("Setup failed, and the node's settings are as they were.");
    }
    Ok(())
}

async fn interrupted() {
    let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
    let mut signals = Vec::from_iter(kinds.into_iter().filter_map(|kind| signal(kind).ok()));
    std::future::poll_fn(|cx| match signals.iter_mut().any(|signal| signal.poll_recv(cx).is_ready()) {
        true => std::task::Poll::Ready(()),
        false => std::task::Poll::Pending,
    })
    .await
}

fn progress(text: &str) {
    let _ = writeln!(std::io::stderr(), "{text}");
}
