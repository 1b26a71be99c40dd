//! `start --join-folder`: joins a cluster without a token, by reading a member's data folder on the same machine.
//!
//! This lets a Compose file form a cluster unattended. It grants no new access: anyone who can read a member's folder
//! can run `rockpool-node token` on it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, value_parser};
use rockpool_cluster::config::{Config, TokenSource};
use rockpool_cluster::error::{ConfigError, StartError};
use rockpool_cluster::identity::{JoinToken, read_identity};
use tokio::time::{Instant, sleep};

use super::folder::KnownNodes;

/// How long to wait for a member that is started at the same time.
const MEMBER_WAIT_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Lifetime of the join token. It is short, so that a node that is refused and keeps restarting does not exhaust the
/// cluster's limit of unused tokens.
const TOKEN_TTL: Duration = Duration::from_secs(60);

pub(super) fn args() -> [Arg; 2] {
    let folder = Arg::new("join-folder").long("join-folder").value_name("DIR").value_parser(value_parser!(PathBuf));
    let bootstrap = Arg::new("bootstrap").long("bootstrap").action(ArgAction::SetTrue).requires("join-folder");
    [
        folder.action(ArgAction::Append).help(
            "A member's data folder on this machine (read only): an empty node joins that cluster without a token. Repeatable",
        ),
        bootstrap.help("Create a new cluster if no --join-folder belongs to a node yet. Give it to one node only"),
    ]
}

/// The values of `--join-folder` and `--bootstrap`.
pub(super) struct JoinFolders {
    folders: Vec<PathBuf>,
    bootstrap: bool,
}

impl JoinFolders {
    pub(super) fn from_matches(matches: &ArgMatches) -> JoinFolders {
        let folders = matches.get_many::<PathBuf>("join-folder").into_iter().flatten().cloned().collect();
        JoinFolders { folders, bootstrap: matches.get_flag("bootstrap") }
    }

    /// Returns `config`, with a member's address and a token added if this node has yet to join.
    pub(super) async fn add_join_settings(&self, mut config: Config) -> Result<Config, StartError> {
        if self.folders.is_empty() {
            return Ok(config);
        }
        if config.join.is_some() {
            let text = "--join and --join-folder are two ways to join: choose one";
            return Err(ConfigError::Combination(text.to_owned()).into());
        }
        if read_identity(&config.data)?.is_some() {
            return Ok(config);
        }
        // A folder that can't be read may be a member's, so it must not lead to a second cluster.
        if self.bootstrap && self.folders.iter().all(|folder| matches!(read_identity(folder), Ok(None))) {
            return Ok(config);
        }
        let (address, token) = self.wait_for_token().await?;
        (config.join, config.token) = (Some(address), Some(TokenSource::Given(token)));
        Ok(config)
    }

    async fn wait_for_token(&self) -> Result<(String, JoinToken), StartError> {
        let deadline = Instant::now() + MEMBER_WAIT_TIMEOUT;
        let mut logged = String::new();
        loop {
            let mut reasons = Vec::new();
            for folder in &self.folders {
                match request_join_token(folder).await {
                    Ok(found) => return Ok(found),
                    Err(error) => reasons.push(error.to_string()),
                }
            }
            let reasons = reasons.join("; ");
            if Instant::now() >= deadline {
                return Err(StartError::Unreachable(format!("no --join-folder leads to a running cluster: {reasons}")));
            }
            if reasons != logged {
                tracing::info!("waiting for a member to join through: {reasons}");
                logged = reasons;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Returns a new join token and the address of the folder's node, which issued it and so is known to be up.
async fn request_join_token(folder: &Path) -> Result<(String, JoinToken), StartError> {
    if read_identity(folder)?.is_none() {
        return Err(StartError::Unreachable(format!("{} belongs to no node yet", folder.display())));
    }
    let nodes = KnownNodes::read(folder)?;
    let (text, _) = nodes.local_node_client()?.create_token(Some(TOKEN_TTL)).await?;
    let token = text.parse().map_err(|_| StartError::Refused("the member sent a malformed token".to_owned()))?;
    Ok((nodes.own_addresses().grpc.clone(), token))
}

#[cfg(test)]
mod tests {
    use super::super::ready;
    use super::*;
    use crate::node::Node;

    fn config(folder: &Path) -> Config {
        let any_port = |key| (key, "127.0.0.1:0".to_owned());
        let flags = [("data", folder.display().to_string()), any_port("grpc"), any_port("pg"), any_port("http")];
        Config::gather(&flags, |_| None, None).unwrap()
    }

    async fn start(own: &Path, other: &Path, bootstrap: bool) -> Node {
        let join = JoinFolders { folders: vec![other.to_owned()], bootstrap };
        let node = Node::start(join.add_join_settings(config(own)).await.unwrap()).await.unwrap();
        node.ready().await.unwrap();
        node
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn nodes_started_together_form_one_cluster_and_bootstrap_never_makes_a_second() {
        let parent = tempfile::tempdir().unwrap();
        let [one, two, three] = ["one", "two", "three"].map(|name| parent.path().join(name));
        let (second, first) = tokio::join!(start(&two, &one, false), start(&one, &two, true));
        let third = start(&three, &two, true).await;
        assert_eq!(second.identity().cluster_id, first.identity().cluster_id);
        assert_eq!(third.identity().cluster_id, first.identity().cluster_id);

        ready::check_node_ready(&three).await.unwrap();
        third.stop().await;
        assert_eq!(
            ready::check_node_ready(&three).await.unwrap_err().exit_code(),
            4,
            "other members don't answer for it"
        );
        second.stop().await;
        first.stop().await;

        // A member restarts without waiting for the others, which may be waiting for it.
        let join = JoinFolders { folders: vec![one], bootstrap: false };
        assert_eq!(join.add_join_settings(config(&two)).await.unwrap().join, None);
    }
}
