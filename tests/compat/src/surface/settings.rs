//! Discovers the node's settings, as `rockpool.toml` keys and as environment variables.

use super::help::short_help;
use super::{Kind, Surface};
use anyhow::{Context, Result};
use rockpool_e2e::process::binary;
use std::collections::BTreeSet;
use std::process::Command;

const ENV_VAR_PREFIX: &str = "ROCKPOOL_";

pub(super) fn observe_settings_surface(earlier: &Surface) -> Result<Surface> {
    let mut surface = Surface::default();
    let help = short_help("rockpool-node start")?.context("rockpool-node has no command start")?;
    let documented: BTreeSet<&str> = mentioned_env_vars(&help).collect();
    let known = earlier.items(Kind::Environment).filter_map(|item| item.strip_prefix("rockpool-node "));
    let mut keys: BTreeSet<String> = earlier.items(Kind::Settings).map(str::to_owned).collect();
    for variable in documented.iter().copied().chain(known) {
        keys.insert(variable[ENV_VAR_PREFIX.len()..].to_lowercase());
        if documented.contains(variable) || reads_variable(variable)? {
            surface.insert(Kind::Environment, format!("rockpool-node {variable}"));
        }
    }
    for key in keys {
        if accepts_key(&key)? {
            surface.insert(Kind::Settings, key);
        }
    }
    Ok(surface)
}

/// Returns the `ROCKPOOL_` environment variables that a text mentions.
pub(super) fn mentioned_env_vars(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c: char| !c.is_ascii_uppercase() && !c.is_ascii_digit() && c != '_');
    words.filter(|word| word.starts_with(ENV_VAR_PREFIX) && word.len() > ENV_VAR_PREFIX.len())
}

/// Returns the error output of `rockpool-node start`. Its data folder cannot be created, so the node never runs.
fn start_error(configure: impl FnOnce(&mut Command) -> &mut Command) -> Result<String> {
    let mut command = Command::new(binary("rockpool-node")?);
    command.args(["start", "--data", "/dev/null/data"]);
    command.args(["--grpc", "127.0.0.1:0", "--pg", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
    Ok(String::from_utf8_lossy(&configure(&mut command).output()?.stderr).into_owned())
}

/// Probes a setting with a value of the wrong type: a known key gives a type error, an unknown key a name error.
fn accepts_key(key: &str) -> Result<bool> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, format!("{key} = []\n"))?;
    Ok(start_error(|command| command.arg("--config").arg(file.path()))?.contains("array"))
}

fn reads_variable(variable: &str) -> Result<bool> {
    Ok(start_error(|command| command.env(variable, "not a valid value"))?.contains(variable))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probes_distinguish_known_from_unknown_settings() -> Result<()> {
        assert!(accepts_key("pg_connections_max")? && !accepts_key("never")?);
        assert!(reads_variable("ROCKPOOL_PG_CONNECTIONS_MAX")? && !reads_variable("ROCKPOOL_NEVER")?);
        Ok(())
    }
}
