//! Generates the page's TypeScript types from the API's Rust types, and checks that the committed file is current.

use std::collections::BTreeMap;
use std::path::Path;

use ts_rs::{Config, TS, TypeVisitor};

use super::diagnostics::{Report, TabFindings};
use super::http::{EnterReply, ServedFile, UploadLine, UploadRequest};
use super::reply::ServerReplyLine;
use super::{account, people, pools, security};
use crate::api::{ControlLine, ReplyLine, Request};

const HEADER: &str = "\
// Generated from the Rust types of the same names in peer/device/src, which document them. Do not edit.
// To update: UPDATE_GOLDENFILES=1 cargo test -p rockpool-device typescript
";

/// The declarations of the visited types and of all types that they use, by name.
struct Declarations {
    config: Config,
    by_name: BTreeMap<String, String>,
}

impl TypeVisitor for Declarations {
    fn visit<T: TS + 'static + ?Sized>(&mut self) {
        // Only derived types have an output path and a declaration.
        if T::output_path().is_none() {
            return;
        }
        let (name, declaration) = (T::ident(&self.config), T::decl(&self.config));
        match self.by_name.insert(name.clone(), declaration.clone()) {
            Some(earlier) => assert_eq!(earlier, declaration, "two types are named {name}"),
            None => T::visit_dependencies(self),
        }
    }
}

/// Removes a declaration's comments, and puts each member of a top-level union on its own line, for readable diffs.
fn format(declaration: &str) -> String {
    let code: String = declaration.split("/**").map(|part| part.split_once("*/").map_or(part, |it| it.1)).collect();
    let code = code.split_whitespace().collect::<Vec<_>>().join(" ").replace(", }", " }");
    let (head, body) = code.split_once(" = ").expect("a declaration has a name and a type");
    let (mut members, mut depth) = (vec![String::new()], 0);
    for character in body.chars() {
        depth += i32::from("{(<".contains(character)) - i32::from("})>".contains(character));
        match character {
            '|' if depth == 0 => members.push(String::new()),
            _ => members.last_mut().expect("it starts with one").push(character),
        }
    }
    match &members[..] {
        [only] => format!("export {head} = {only}\n"),
        _ => {
            format!("export {head} ={}\n", members.iter().map(|it| format!("\n  | {}", it.trim())).collect::<String>())
        }
    }
}

#[test]
fn generated_file_is_current() {
    let mut all = Declarations { config: Config::new().with_large_int("number"), by_name: BTreeMap::new() };
    all.visit::<Request>();
    all.visit::<crate::api::queries::Query>();
    all.visit::<ControlLine>();
    all.visit::<ReplyLine>();
    all.visit::<account::Request>();
    all.visit::<pools::Request>();
    all.visit::<people::Request>();
    all.visit::<security::Request>();
    all.visit::<ServerReplyLine>();
    all.visit::<Report>();
    all.visit::<TabFindings>();
    all.visit::<EnterReply>();
    all.visit::<UploadRequest>();
    all.visit::<UploadLine>();
    all.visit::<ServedFile>();
    let declarations: Vec<String> = all.by_name.values().map(|declaration| format(declaration)).collect();
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../page/api/generated.ts");
    rockpool_cli::assert_current(&path, &format!("{HEADER}\n{}", declarations.join("\n")));
}
