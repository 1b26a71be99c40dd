//! Extracts the imports between a crate's top-level modules, and checks them against the layering in architecture.toml.
//!
//! No parser is needed: an import is a path that starts with `crate::`, or with enough `super::` to reach the crate
//! root. A name re-exported by the root counts as its defining module. Test code and `aliases.rs` are ignored.

use anyhow::{Context, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Source files by their path within `src/`.
pub(crate) type Sources = BTreeMap<String, String>;

/// Reads a crate's source files.
pub(crate) fn read_crate_sources(folder: &Path) -> Result<Sources> {
    let (mut found, mut open) = (Sources::new(), vec![folder.to_path_buf()]);
    while let Some(next) = open.pop() {
        for entry in std::fs::read_dir(&next).with_context(|| next.display().to_string())? {
            let path = entry?.path();
            if path.is_dir() {
                open.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let name = path.strip_prefix(folder)?.to_string_lossy().replace('\\', "/");
                found.insert(name, std::fs::read_to_string(&path)?);
            }
        }
    }
    Ok(found)
}

/// Returns a file's module path, which is empty for the crate root.
fn module_path(file: &str) -> Vec<&str> {
    let mut path: Vec<&str> = file.trim_end_matches(".rs").split('/').collect();
    if matches!(path.as_slice(), ["lib" | "main"] | [.., "mod"]) {
        path.pop();
    }
    path
}

/// Splits Rust source into words, `::` and single characters, skipping comments and the trailing test module.
pub(crate) fn tokenize_rust(text: &str) -> Vec<&str> {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let mut tokens = Vec::new();
    let mut lines = text.lines().peekable();
    while let Some(line) = lines.next() {
        if line == "#[cfg(test)]" && lines.peek().is_some_and(|next| next.starts_with("mod ") && next.ends_with('{')) {
            break;
        }
        let mut rest = line.split("//").next().unwrap_or_default();
        while let Some(first) = rest.chars().next() {
            let length = match first {
                c if is_word(c) => rest.find(|c| !is_word(c)).unwrap_or(rest.len()),
                ':' if rest.starts_with("::") => 2,
                c => c.len_utf8(),
            };
            let (token, after) = rest.split_at(length);
            if !first.is_whitespace() {
                tokens.push(token);
            }
            rest = after;
        }
    }
    tokens
}

/// Returns the first segment of the path at the start of `tokens`, or of each path in a braced group.
fn first_segments<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    if tokens.first() != Some(&"{") {
        return tokens.first().copied().into_iter().collect();
    }
    let (mut depth, mut first_segments) = (0, vec![]);
    for pair in tokens.windows(2) {
        match pair[0] {
            "{" => depth += 1,
            "}" => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            break;
        }
        if depth == 1 && matches!(pair[0], "{" | ",") {
            first_segments.push(pair[1]);
        }
    }
    first_segments
}

/// A crate's top-level modules and the imports between them.
#[derive(Debug, Default)]
pub(crate) struct Imports {
    modules: BTreeSet<String>,
    /// Pairs of a file and a top-level module that it imports.
    by: BTreeSet<(String, String)>,
}

impl Imports {
    pub(crate) fn from_sources(sources: &Sources) -> Imports {
        let mut found = Imports::default();
        let (mut exported, mut ignored) = (BTreeMap::new(), BTreeSet::from([vec!["aliases"]]));
        for (file, text) in sources {
            let path = module_path(file);
            found.modules.extend(path.first().map(|module| module.to_string()));
            let lines: Vec<&str> = text.lines().collect();
            for pair in lines.windows(2).filter(|pair| pair[0] == "#[cfg(test)]") {
                let module = pair[1].trim_start_matches("pub(crate) ").strip_prefix("mod ");
                if let Some(name) = module.and_then(|rest| rest.strip_suffix(';')) {
                    ignored.insert([path.as_slice(), &[name]].concat());
                }
            }
            if path.is_empty() {
                for statement in tokenize_rust(text).split(|token| *token == ";") {
                    if let Some([_, module, "::", names @ ..]) =
                        statement.iter().position(|token| *token == "use").map(|at| &statement[at..])
                    {
                        let names = names.iter().filter(|name| name.starts_with(char::is_alphabetic));
                        exported.extend(names.map(|name| (*name, *module)));
                    }
                }
            }
        }
        found.modules.retain(|module| !ignored.contains([module.as_str()].as_slice()));
        for (file, text) in sources {
            let path = module_path(file);
            let is_ignored = ignored.iter().any(|module| path.starts_with(module));
            let Some(own) = path.first().filter(|_| !is_ignored) else { continue };
            let tokens = tokenize_rust(text);
            for at in 0..tokens.len() {
                let supers = tokens[at..].chunks(2).take_while(|pair| *pair == ["super", "::"]).count();
                let begun = at >= 2 && tokens[at - 2..at] == ["super", "::"];
                let behind = match tokens[at..] {
                    ["crate", "::", ..] => at + 2,
                    _ if supers == path.len() && !begun => at + 2 * supers,
                    _ => continue,
                };
                for head in first_segments(&tokens[behind..]) {
                    let module = if found.modules.contains(head) { Some(&head) } else { exported.get(head) };
                    if let Some(module) = module.filter(|module| *module != own && found.modules.contains(**module)) {
                        found.by.insert((file.clone(), module.to_string()));
                    }
                }
            }
        }
        found
    }

    fn imported_by(&self, module: &str) -> impl Iterator<Item = &str> {
        self.by.iter().filter(move |(file, _)| module_path(file)[0] == module).map(|(_, imported)| imported.as_str())
    }
}

/// The layering of a crate's modules, written `a, b < c`. A module may import lower layers, but not its own layer.
#[derive(Debug)]
pub(crate) struct Layering<'a> {
    layers: Vec<BTreeSet<&'a str>>,
    /// Imports that are allowed despite the layering, written `file > module`.
    exceptions: BTreeSet<(&'a str, &'a str)>,
}

impl<'a> Layering<'a> {
    /// Parses the layering, and the exceptions in backticks with their reasons.
    pub(crate) fn parse(order: &'a str, exceptions: &'a str) -> Layering<'a> {
        let layers = order.split('<').map(|layer| layer.split(',').map(str::trim).collect()).collect();
        let quoted = exceptions.split('`').skip(1).step_by(2);
        Layering { layers, exceptions: quoted.filter_map(|text| text.split_once(" > ")).collect() }
    }

    fn layer_index_of(&self, module: &str) -> Option<usize> {
        self.layers.iter().position(|layer| layer.contains(module))
    }

    /// Returns one message for each mismatch between the documented layering and the code.
    pub(crate) fn violations(&self, found: &Imports) -> Vec<String> {
        let mut violations = Vec::new();
        let listed: BTreeSet<String> = self.layers.iter().flatten().map(|module| module.to_string()).collect();
        for module in listed.symmetric_difference(&found.modules) {
            violations.push(format!("{module} is in the layers or in the code, but not in both"));
        }
        for (file, module) in &found.by {
            let allowed = self.layer_index_of(module) < self.layer_index_of(module_path(file)[0]);
            if allowed == self.exceptions.contains(&(file.as_str(), module.as_str())) {
                violations.push(match allowed {
                    true => format!("{file} may import {module} anyway: remove the exception"),
                    false => format!("{file} must not import {module}"),
                });
            }
        }
        for (file, module) in &self.exceptions {
            if !found.by.contains(&(file.to_string(), module.to_string())) {
                violations.push(format!("{file} does not import {module}: remove the exception"));
            }
        }
        for pair in self.layers.windows(2) {
            for module in
                pair[1].iter().filter(|module| !found.imported_by(module).any(|other| pair[0].contains(other)))
            {
                violations.push(format!("{module} imports nothing from the layer below: move it to a lower layer"));
            }
        }
        violations
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violations(order: &str, exceptions: &str, sources: &[(&str, &str)]) -> Vec<String> {
        let sources = sources.iter().map(|(file, text)| (file.to_string(), text.to_string())).collect();
        Layering::parse(order, exceptions).violations(&Imports::from_sources(&sources))
    }

    const PLAN_SOURCE_FILE: (&str, &str) = ("plan.rs", "pub struct Plan;");
    const BIND_SOURCE_FILE: (&str, &str) = ("bind/mod.rs", "use crate::plan::Plan;");

    #[test]
    fn imports_from_lower_layers_are_allowed() {
        let exec = ("exec/run.rs", "use crate::{\n    plan::{Plan, bind},\n};\n// use crate::bind;");
        assert_eq!(violations("plan < bind, exec", "", &[PLAN_SOURCE_FILE, BIND_SOURCE_FILE, exec]), [""; 0]);
    }

    #[test]
    fn detects_layering_violation_in_any_import_syntax() {
        let exported = ("lib.rs", "mod bind;\npub use bind::{Binder, Scope};");
        for text in [
            "use crate::plan::Plan;\nuse crate::bind::Binder;",
            "use crate::{plan::Plan, bind::Binder};",
            "use super::super::{bind, plan};",
            "use crate::plan::Plan;\nfn run() { crate::Binder::new() }",
        ] {
            let found = violations(
                "plan < bind, exec",
                "",
                &[exported, PLAN_SOURCE_FILE, BIND_SOURCE_FILE, ("exec/run.rs", text)],
            );
            assert_eq!(found, ["exec/run.rs must not import bind"], "{text}");
        }
    }

    #[test]
    fn import_cycle_violates_every_layering() {
        let cycle = [("plan.rs", "use crate::bind::Binder;"), BIND_SOURCE_FILE];
        assert_eq!(violations("plan < bind", "", &cycle), ["plan.rs must not import bind"]);
        assert_eq!(violations("bind < plan", "", &cycle), ["bind/mod.rs must not import plan"]);
        assert_eq!(violations("plan < bind", "`plan.rs > bind`: a reason", &cycle), [""; 0]);
    }

    #[test]
    fn reports_stale_layers_and_exceptions() {
        assert_eq!(violations("plan < bind", "`plan.rs > bind`", &[PLAN_SOURCE_FILE, BIND_SOURCE_FILE]).len(), 1);
        assert_eq!(violations("plan < bind", "`bind/mod.rs > plan`", &[PLAN_SOURCE_FILE, BIND_SOURCE_FILE]).len(), 1);
        assert_eq!(violations("plan < bind < exec", "", &[PLAN_SOURCE_FILE, BIND_SOURCE_FILE]).len(), 2);
        let exec = ("exec.rs", "use crate::plan::Plan;");
        let found = violations("plan < bind < exec", "", &[PLAN_SOURCE_FILE, BIND_SOURCE_FILE, exec]);
        assert_eq!(found, ["exec imports nothing from the layer below: move it to a lower layer"]);
    }

    #[test]
    fn aliases_are_exempt_from_layering() {
        let (plan, aliases) =
            (("plan.rs", "pub use crate::aliases::plan::*;"), ("aliases.rs", "use crate::bind::Binder;"));
        assert_eq!(violations("plan < bind", "", &[plan, aliases, BIND_SOURCE_FILE]), [""; 0]);
    }

    #[test]
    fn test_code_is_exempt_from_layering() {
        let plan =
            ("plan/mod.rs", "#[cfg(test)]\nmod model;\n\n#[cfg(test)]\nmod tests {\n    use crate::bind::Binder;\n}");
        assert_eq!(
            violations("plan < bind", "", &[plan, ("plan/model.rs", "use crate::bind::Binder;"), BIND_SOURCE_FILE]),
            [""; 0]
        );
    }
}
