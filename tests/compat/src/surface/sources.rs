//! Extracts the gRPC schema, make targets and the device program's environment variables from a source tree.

use super::settings::mentioned_env_vars;
use super::{Kind, Surface};
use anyhow::{Context, Result, bail};
use std::fs;
use std::path::Path;

pub(super) fn read_source_surface(root: &Path) -> Result<Surface> {
    let mut surface = Surface::default();
    for schema in read_files_with_extension(&root.join("proto/proto"), "proto")? {
        schema_items(&schema)?.into_iter().for_each(|item| surface.insert(Kind::Grpc, item));
    }
    for target in make_targets(&fs::read_to_string(root.join("Makefile"))?) {
        surface.insert(Kind::MakeTargets, target.to_owned());
    }
    // The man page lists the variables whether or not anything reads them.
    let man_page = fs::read_to_string(root.join("peer/src/cli/manual.rs")).ok();
    let mut sources = read_files_with_extension(&root.join("peer/src"), "rs")?;
    sources.retain(|code| Some(code) != man_page.as_ref());
    if root.join("peer/link/src").exists() {
        sources.extend(read_files_with_extension(&root.join("peer/link/src"), "rs")?);
    }
    for code in sources {
        // Counts only string literals that are exactly the variable's name, as passed to `env::var` or clap.
        for variable in mentioned_env_vars(&code).filter(|variable| code.contains(&format!("\"{variable}\""))) {
            surface.insert(Kind::Environment, format!("rockpool {variable}"));
        }
    }
    Ok(surface)
}

/// Returns the contents of all files with this extension below `folder`.
fn read_files_with_extension(folder: &Path, extension: &str) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| format!("reading {}", folder.display()))? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(read_files_with_extension(&path, extension)?);
        } else if path.extension().is_some_and(|own| own == extension) {
            found.push(fs::read_to_string(path)?);
        }
    }
    Ok(found)
}

fn make_targets(makefile: &str) -> impl Iterator<Item = &str> {
    let rules = makefile.lines().filter(|line| line.starts_with(|c: char| c.is_ascii_lowercase()));
    let targets = rules.filter_map(|line| line.split_once(':')).filter(|(names, rest)| {
        // Skips variable assignments such as `name := value` and `name = a:b`.
        !rest.starts_with('=') && !names.contains('=')
    });
    targets.flat_map(|(names, _)| names.split_whitespace())
}

/// Lists each message, enum, service, field, enum value and method of a `.proto` file.
fn schema_items(schema: &str) -> Result<Vec<String>> {
    let code: Vec<&str> = schema.lines().map(|line| line.split("//").next().unwrap_or_default()).collect();
    let code = code.join(" ").replace('(', " ( ").replace(')', " ) ").replace('=', " = ");
    // Name scopes: the package, then the enclosing blocks. A `oneof` or method body adds nothing to the name.
    let mut scopes: Vec<String> = Vec::new();
    let mut items = Vec::new();
    for statement in code.split_inclusive([';', '{', '}']) {
        let without_options = statement.split(['[', ';', '{', '}']).next().unwrap_or_default();
        let words: Vec<&str> = without_options.split_whitespace().collect();
        let scope = scopes.last().cloned().unwrap_or_default();
        let mut inner = scope.clone();
        match words[..] {
            [] | ["syntax" | "import" | "option" | "reserved", ..] | ["oneof", _] => {}
            ["package", name] => scopes.push(name.to_owned()),
            [kind @ ("message" | "enum" | "service"), name] => {
                inner = format!("{scope}.{name}");
                items.push(format!("{inner} {kind}"));
            }
            ["rpc", name, ref signature @ ..] => items.push(format!("{scope}.{name} rpc {}", signature.join(" "))),
            [name, "=", number] => items.push(format!("{scope}.{name} = {number}")),
            [ref kind @ .., name, "=", number] => items.push(format!("{scope}.{name} = {number} {}", kind.join(" "))),
            _ => bail!("cannot read this part of a schema: {statement}"),
        }
        if statement.ends_with('{') {
            scopes.push(inner);
        } else if statement.ends_with('}') {
            scopes.pop();
        }
    }
    Ok(items)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proto_schema_items_include_field_numbers_and_types() -> Result<()> {
        let schema = "syntax = \"proto3\"; package p; // a comment; {
            service S { rpc Watch(stream M) returns (M); }
            message M { reserved 2; enum E { E_NONE = 0; } oneof body { E e = 1 [deprecated = true]; } repeated bytes b = 3; }";
        let expected = [
            "p.S service",
            "p.S.Watch rpc ( stream M ) returns ( M )",
            "p.M message",
            "p.M.E enum",
            "p.M.E.E_NONE = 0",
            "p.M.e = 1 E",
            "p.M.b = 3 repeated bytes",
        ];
        assert_eq!(schema_items(schema)?, expected);
        Ok(())
    }

    #[test]
    fn make_target_parser_ignores_variables_and_recipes() {
        let makefile = ".PHONY: gone\nname := a\nbuild old-name: setup ## Text\n\techo a: b\n";
        assert_eq!(make_targets(makefile).collect::<Vec<_>>(), ["build", "old-name"]);
    }
}
