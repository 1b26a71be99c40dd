//! A release's public interface (its *surface*): everything that a client program may rely on, as sorted lines of text.

mod help;
mod settings;
mod sources;

pub(crate) use help::accepts_command;

use anyhow::{Context, Result};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// A category of the public interface. Each is stored in its own file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Commands,
    Flags,
    Environment,
    Settings,
    ExitStatuses,
    Json,
    Routes,
    Grpc,
    Metrics,
    MakeTargets,
}

pub(crate) const FILE_NAMES_BY_KIND: [(Kind, &str); 10] = [
    (Kind::Commands, "commands.txt"),
    (Kind::Flags, "flags.txt"),
    (Kind::Environment, "environment.txt"),
    (Kind::Settings, "settings.txt"),
    (Kind::ExitStatuses, "exit-statuses.txt"),
    (Kind::Json, "json.txt"),
    (Kind::Routes, "routes.txt"),
    (Kind::Grpc, "grpc.txt"),
    (Kind::Metrics, "metrics.txt"),
    (Kind::MakeTargets, "make-targets.txt"),
];

/// The type of a JSON key that was null or depends on timing: only its presence is required.
const ANY_TYPE: &str = "any";
/// The outputs that list messages whose receipts have arrived.
const SETTLED_RECEIPTS: [&str; 5] =
    ["api history ", "api search ", "rockpool export ", "rockpool history ", "rockpool search "];
/// JSON keys whose content varies between runs: sometimes null or empty, or keyed by metric.
const TIMING_DEPENDENT_KEYS: [&str; 12] = [
    "backups",
    "bytes_per_second",
    "connecting",
    "figures",
    "last_seen_us",
    "lines",
    "links",
    "locks",
    "times",
    "unheard",
    "waiting",
    "why",
];

/// A release's public interface, as a set of text items per category.
#[derive(Clone, Debug, Default)]
pub struct Surface(BTreeMap<Kind, BTreeSet<String>>);

impl Surface {
    /// Collects the public interface from the binaries, and from the schema and Makefile in `sources`. Items hidden
    /// from `--help` cannot be listed, so those in `earlier` are probed one by one.
    pub fn observe(sources: &Path, earlier: &Surface) -> Result<Surface> {
        let mut surface = crate::tour::run()?;
        surface.extend(help::observe_cli_surface(earlier)?);
        surface.extend(settings::observe_settings_surface(earlier)?);
        surface.extend(sources::read_source_surface(sources)?);
        Ok(surface)
    }

    /// Reads the files that [`Surface::write`] wrote.
    pub fn read(folder: &Path) -> Result<Surface> {
        let mut surface = Surface::default();
        for (kind, name) in FILE_NAMES_BY_KIND {
            let path = folder.join(name);
            let text = fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
            text.lines().for_each(|line| surface.insert(kind, line.to_owned()));
        }
        Ok(surface)
    }

    /// Writes one file per category.
    pub fn write(&self, folder: &Path) -> Result<()> {
        fs::create_dir_all(folder)?;
        for (kind, name) in FILE_NAMES_BY_KIND {
            fs::write(folder.join(name), self.items(kind).flat_map(|item| [item, "\n"]).collect::<String>())?;
        }
        Ok(())
    }

    /// Returns the items of `release` that this interface lacks, each prefixed with its file name.
    pub fn missing(&self, release: &Surface) -> Vec<String> {
        let lacking = |(kind, name)| {
            release.items(kind).filter(move |item| !self.covers(kind, item)).map(move |item| format!("{name}: {item}"))
        };
        FILE_NAMES_BY_KIND.into_iter().flat_map(lacking).collect()
    }

    fn covers(&self, kind: Kind, item: &str) -> bool {
        let Some(items) = self.0.get(&kind) else { return false };
        match item.strip_suffix(ANY_TYPE).filter(|_| kind == Kind::Json) {
            Some(key) => items.range(key.to_owned()..).next().is_some_and(|own| own.starts_with(key)),
            None => items.contains(item),
        }
    }

    pub(crate) fn items(&self, kind: Kind) -> impl Iterator<Item = &str> {
        self.0.get(&kind).into_iter().flatten().map(String::as_str)
    }

    pub(crate) fn insert(&mut self, kind: Kind, item: String) {
        self.0.entry(kind).or_default().insert(item);
    }

    pub(crate) fn extend(&mut self, other: Surface) {
        for (kind, items) in other.0 {
            self.0.entry(kind).or_default().extend(items);
        }
    }

    /// Adds the path and type of everything in `value`, as in `rockpool history $[].text: string`.
    pub(crate) fn insert_json(&mut self, source: &str, value: &Value) {
        self.insert_json_at(&format!("{source} $"), value);
    }

    fn insert_json_at(&mut self, path: &str, value: &Value) {
        let name = match value {
            Value::Null => ANY_TYPE,
            Value::Bool(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            // The receipts of a message that was just sent may still be on their way. The history has older ones.
            Value::Array(_)
                if path.ends_with(".delivered_to") && !SETTLED_RECEIPTS.iter().any(|it| path.starts_with(it)) =>
            {
                "array"
            }
            Value::Array(items) => {
                items.iter().for_each(|item| self.insert_json_at(&format!("{path}[]"), item));
                "array"
            }
            Value::Object(object) => {
                for (key, value) in object {
                    let value = if TIMING_DEPENDENT_KEYS.contains(&key.as_str()) { &Value::Null } else { value };
                    self.insert_json_at(&format!("{path}.{key}"), value);
                }
                "object"
            }
        };
        self.insert(Kind::Json, format!("{path}: {name}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn surface_of_json(value: &Value) -> Surface {
        let mut surface = Surface::default();
        surface.insert_json("status", value);
        surface
    }

    #[test]
    fn a_json_key_may_be_added_but_not_removed_or_retyped() {
        let release = surface_of_json(&json!({ "rows": [{ "id": 1 }], "error": null }));
        let missing = |value| surface_of_json(&value).missing(&release);
        assert!(missing(json!({ "rows": [{ "id": 2, "new": true }], "error": "set" })).is_empty());
        assert_eq!(
            missing(json!({ "rows": [{ "id": "1" }], "error": null })),
            ["json.txt: status $.rows[].id: number"]
        );
        assert_eq!(missing(json!({ "rows": [{ "id": 1 }], "errors": null })), ["json.txt: status $.error: any"]);
    }
}
