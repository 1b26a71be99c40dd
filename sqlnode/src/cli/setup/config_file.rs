//! Changes settings in the configuration file, keeping the operator's own lines, and can put everything back.

use std::fs::{self, Metadata};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown};
use std::path::{Path, PathBuf};

use rockpool_cluster::config::{NodeConfig, Sources, StartConfig, read_text_file};
use rockpool_cluster::error::StartError;
use rockpool_cluster::identity::{read_small_file, write_atomically};

use super::plan::Change;
use super::service::Service;

pub(super) struct ConfigFile {
    data: PathBuf,
    /// The value of the node's `--config`.
    named: Option<PathBuf>,
    file: Original,
    /// Flags of earlier starts, which would override the file.
    remembered: Original,
}

/// A file as it was before.
struct Original {
    path: PathBuf,
    contents: Option<(Vec<u8>, Metadata)>,
}

impl ConfigFile {
    /// Returns the file, and the settings that the node has now.
    pub(super) fn open(service: &Service) -> Result<(ConfigFile, NodeConfig), StartError> {
        let (data, named) = (service.data().to_owned(), service.config_file().map(Path::to_owned));
        let start = load(&data, named.as_deref(), &[])?;
        let (file, remembered) = start.files();
        let (file, remembered) =
            (Original::read(&fs::canonicalize(&file).unwrap_or(file))?, Original::read(remembered)?);
        Ok((ConfigFile { data, named, file, remembered }, start.config))
    }

    /// Applies and validates the changes. Returns whether the node must be restarted for them.
    pub(super) fn change(&mut self, changes: &[Change]) -> Result<bool, StartError> {
        let path = &self.file.path;
        let before = if path.exists() {
            read_text_file(path).map_err(StartError::io("read", path))?
        } else {
            Default::default()
        };
        let (after, remembered) = (edit(&before, changes), read_small_file(&self.remembered.path)?);
        let is_edited = after.trim() != before.trim();
        if is_edited {
            self.file.write(after.as_bytes())?;
        }
        let start =
            load(&self.data, self.named.as_deref(), &Vec::from_iter(changes.iter().map(|(key, _)| (*key).to_owned())))?;
        if self.remembered.contents.is_some() {
            start.save().and_then(|()| self.remembered.restore_owner())?;
        }
        Ok(is_edited || remembered != read_small_file(&self.remembered.path)?)
    }

    /// Returns whether a setting had a value before this run.
    pub(super) fn had_set(&self, key: &'static str) -> bool {
        let mut texts = [&self.file, &self.remembered]
            .into_iter()
            .flat_map(|it| &it.contents)
            .map(|it| String::from_utf8_lossy(&it.0));
        texts.any(|text| edit(&text, &[(key, None)]) != edit(&text, &[]))
    }

    pub(super) fn restore(&self) -> Result<(), StartError> {
        self.file.restore().and_then(|()| self.remembered.restore())
    }
}

fn load(data: &Path, file: Option<&Path>, forget: &[String]) -> Result<StartConfig, StartError> {
    let environment = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    StartConfig::load(&Sources {
        flags: &[("data", data.display().to_string())],
        environment: &environment,
        file,
        forget,
    })
}

impl Original {
    fn read(path: &Path) -> Result<Original, StartError> {
        let contents = path.exists().then(|| Ok((fs::read(path)?, fs::metadata(path)?))).transpose();
        Ok(Original { path: path.to_owned(), contents: contents.map_err(StartError::io("read", path))? })
    }

    fn write(&self, bytes: &[u8]) -> Result<(), StartError> {
        write_atomically(&self.path, bytes, 0o600)?;
        if let Some((_, before)) = self.contents.as_ref().filter(|(_, before)| before.mode() & 0o777 != 0o600) {
            fs::set_permissions(&self.path, fs::Permissions::from_mode(before.mode()))
                .map_err(StartError::io("write", &self.path))?;
        }
        self.restore_owner()
    }

    /// Gives a file that root has replaced back to the node's user.
    fn restore_owner(&self) -> Result<(), StartError> {
        let Some((_, before)) = self.contents.as_ref().filter(|_| rustix::process::geteuid().is_root()) else {
            return Ok(());
        };
        lchown(&self.path, Some(before.uid()), Some(before.gid())).map_err(StartError::io("write", &self.path))
    }

    fn restore(&self) -> Result<(), StartError> {
        match (&self.contents, fs::read(&self.path).ok()) {
            (Some((before, _)), now) if now.as_ref() != Some(before) => self.write(before),
            (None, Some(_)) => fs::remove_file(&self.path).map_err(StartError::io("delete", &self.path)),
            _ => Ok(()),
        }
    }
}

/// Sets each key in its own line, or below its commented-out example, or at the end. A removed one is commented out.
pub(super) fn edit(text: &str, changes: &[Change]) -> String {
    let mut lines = Vec::from_iter(text.trim_end().lines().map(str::to_owned));
    for (key, value) in changes {
        let value_in = |line: &str| line.parse::<toml::Table>().ok()?.remove(*key);
        let active = lines.iter().position(|line| value_in(line).is_some());
        let example = lines.iter().rposition(|line| line.strip_prefix('#').and_then(value_in).is_some());
        match (active, value.clone().map(toml::Value::from)) {
            (Some(at), value) if value_in(&lines[at]) == value => {}
            (Some(at), Some(value)) if lines[at].contains('#') => {
                lines[at].insert(0, '#');
                lines.insert(at + 1, format!("{key} = {value}"));
            }
            (Some(at), Some(value)) => lines[at] = format!("{key} = {value}"),
            (Some(at), None) => lines[at].insert(0, '#'),
            (None, Some(value)) => lines.insert(example.map_or(lines.len(), |at| at + 1), format!("{key} = {value}")),
            (None, None) => {}
        }
    }
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_lines_and_comments_stay() {
        let set = |key, value: &str| (key, Some(value.to_owned()));
        let text = "# mine\n#web = \"x\"\n'web_url'='a' # why\nacme = 'b'\nrelay = 'off'";
        assert_eq!(edit("relay = 'off' # why", &[set("relay", "on")]), "#relay = 'off' # why\nrelay = \"on\"\n");
        assert_eq!(
            edit(text, &[set("web", "w"), set("web_url", "a"), ("acme", None), set("relay", "on"), set("stun", "s")]),
            "# mine\n#web = \"x\"\nweb = \"w\"\n'web_url'='a' # why\n#acme = 'b'\nrelay = \"on\"\nstun = \"s\"\n"
        );
    }
}
