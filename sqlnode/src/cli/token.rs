//! `rockpool-node token`: prints a single-use join token.

use std::io::Write;

use clap::ArgMatches;
use rockpool_cluster::cluster::TOKEN_TTL_MAX;
use rockpool_cluster::error::{ConfigError, Origin, StartError};
use rockpool_session::duration_up_to;

use super::folder::KnownNodes;
use super::{block_on, data_folder, print_stdout};

/// Prints only the token on stdout, so that it can be captured. Instructions go to stderr.
pub(super) fn run(matches: &ArgMatches) -> Result<(), StartError> {
    let ttl = match matches.get_one::<String>("ttl") {
        None => None,
        Some(text) => {
            let ttl = duration_up_to(text, TOKEN_TTL_MAX, "the maximum is seven days");
            let ttl = ttl.and_then(|ttl| match ttl.as_secs() {
                0 => Err("the minimum is one second".to_owned()),
                _ => Ok(ttl),
            });
            Some(ttl.map_err(|reason| ConfigError::BadValue {
                origin: Origin::Flag("--ttl".to_owned()),
                key: "ttl",
                value: text.clone(),
                reason,
            })?)
        }
    };
    let nodes = KnownNodes::read(&data_folder(matches))?;
    let (token, _) = block_on(nodes.call_any_node(|client| async move { client.create_token(ttl).await }))?;
    print_stdout(&format!("{token}\n"))?;
    let next = "One more node may join with it, once. Start that one with: --join HOST:PORT --token-file -   and paste it there";
    let _ = writeln!(std::io::stderr(), "{next}");
    Ok(())
}
