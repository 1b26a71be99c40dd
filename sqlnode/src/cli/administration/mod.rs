//! `rockpool-node accounts` and `rockpool-node pools`.

mod arguments;
mod text;

use std::io::{IsTerminal, Write};

use clap::ArgMatches;
use rockpool_admin::administration::json;
use rockpool_cluster::error::{ConfigError, Origin, StartError};
use rockpool_database::database::{Environment, SystemEnvironment};
use rockpool_proto::cluster::v1::administration_client::AdministrationClient;
use rockpool_proto::cluster::v1::{self as wire, subject_change_request::Change};
use serde_json::Value;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::folder::KnownNodes;
use super::{block_on, data_folder, print_stdout};
pub(super) use arguments::{Kind, commands};

pub(super) fn run(kind: Kind, matches: &ArgMatches) -> Result<(), StartError> {
    let (action, matches) = matches.subcommand().expect("clap requires a subcommand");
    let cluster = Cluster { nodes: KnownNodes::read(&data_folder(matches))?, kind };
    let text = |id: &str| matches.get_one::<String>(id).cloned().unwrap_or_default();
    let nothing = wire::NoArguments {};
    let value = block_on(async {
        match action {
            "list" => cluster.list(arguments::list_request(matches)).await,
            "show" => cluster.show(text("subject")).await,
            "suspend" => cluster.change(text("subject"), Change::Suspend(text("reason"))).await,
            "resume" => cluster.change(text("subject"), Change::Resume(nothing)).await,
            "end-sessions" => cluster.change(text("subject"), Change::EndSessions(nothing)).await,
            "set-quota" => cluster.change(text("subject"), arguments::quota_changes(kind, matches)).await,
            "delete" => cluster.delete(text("subject"), matches.get_flag("yes")).await,
            _ => unreachable!("clap refuses other subcommands"),
        }
    })?;
    let now_us = SystemEnvironment.now_us();
    print_stdout(&match (matches.get_flag("json"), action) {
        (true, _) => format!("{value:#}\n"),
        (false, "list") => text::page(kind, &value, now_us),
        (false, "show") => text::details(kind, &value, now_us),
        (false, _) => text::outcome(kind, action, &value),
    })
}

/// The cluster's accounts or pools, through any node that answers. Replies are converted to JSON.
struct Cluster {
    nodes: KnownNodes,
    kind: Kind,
}

impl Cluster {
    /// Fetches one page. A node returns a short page after it has examined many rows, so this may take several calls.
    async fn list(&self, mut request: wire::SubjectListRequest) -> Result<Value, StartError> {
        let mut rows = Vec::new();
        loop {
            let asked = &request;
            let mut page = match self.kind {
                Kind::Account => {
                    json::account_page(&self.call(|mut it| async move { it.list_accounts(asked.clone()).await }).await?)
                }
                Kind::Pool => {
                    json::pool_page(&self.call(|mut it| async move { it.list_pools(asked.clone()).await }).await?)
                }
            };
            let found = page[self.kind.plural()].as_array().cloned().unwrap_or_default();
            request.limit = request.limit.saturating_sub(found.len() as u32);
            rows.extend(found);
            match page["next"].as_str() {
                Some(next) if request.limit > 0 => request.after = next.to_owned(),
                _ => {
                    page[self.kind.plural()] = rows.into();
                    return Ok(page);
                }
            }
        }
    }

    async fn show(&self, subject: String) -> Result<Value, StartError> {
        let request = &wire::SubjectRequest { subject };
        Ok(match self.kind {
            Kind::Account => {
                json::account_details(&self.call(|mut it| async move { it.show_account(request.clone()).await }).await?)
            }
            Kind::Pool => {
                json::pool_details(&self.call(|mut it| async move { it.show_pool(request.clone()).await }).await?)
            }
        })
    }

    async fn change(&self, subject: String, change: Change) -> Result<Value, StartError> {
        let request = &wire::SubjectChangeRequest { subject, change: Some(change) };
        Ok(match self.kind {
            Kind::Account => json::account_details(
                &self.call(|mut it| async move { it.change_account(request.clone()).await }).await?,
            ),
            Kind::Pool => {
                json::pool_details(&self.call(|mut it| async move { it.change_pool(request.clone()).await }).await?)
            }
        })
    }

    /// Deletes by id, so that the subject that the operator confirms is the one that is deleted.
    async fn delete(&self, subject: String, is_confirmed: bool) -> Result<Value, StartError> {
        let details = self.show(subject).await?;
        let id = text::string(&details["id"]);
        if !is_confirmed {
            confirm(&text::deletion_warning(self.kind, &details), &id[..id.len().min(8)])?;
        }
        self.change(id, Change::Delete(wire::NoArguments {})).await
    }

    async fn call<T, F>(&self, call: impl Fn(AdministrationClient<Channel>) -> F) -> Result<T, StartError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let call = &call;
        let attempt = self.nodes.call_any_node(|client| async move {
            let reply = call(AdministrationClient::new(client.clone().into_channel())).await;
            reply.map(Response::into_inner).map_err(|status| match status.code() {
                // Another node may already run this release.
                Code::Unimplemented => {
                    StartError::Undecided("a node of an earlier release lacks this command; upgrade it".to_owned())
                }
                _ => client.to_operator_error(&status),
            })
        });
        attempt.await
    }
}

/// Prints a warning, and succeeds if the operator types `word` on the terminal.
fn confirm(warning: &str, word: &str) -> Result<(), StartError> {
    let refuse = |reason: String| ConfigError::Syntax { origin: Origin::Flag("delete".to_owned()), reason }.into();
    let _ = writeln!(std::io::stderr(), "{warning}");
    if !std::io::stdin().is_terminal() {
        return Err(refuse("there is no terminal to ask on, so nothing was deleted; add --yes".to_owned()));
    }
    let _ = write!(std::io::stderr(), "Type {word} to delete it: ");
    let mut answer = String::new();
    // A failed read leaves the answer empty, which deletes nothing.
    let _ = std::io::stdin().read_line(&mut answer);
    match answer.trim() == word {
        true => Ok(()),
        false => Err(refuse(format!("that is not {word}, so nothing was deleted"))),
    }
}
