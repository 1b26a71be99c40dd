//! Translates a pattern for the `regex` crate, which finds the start of a match in ASCII text much faster. Where a
//! match starts does not depend on which match is preferred.

use std::fmt::Write;

use regex::{Regex, RegexBuilder};

use super::program::Program;
use super::syntax::{Constraint, Node};

/// Maximum states of a pattern to translate. Compiling it cannot be cancelled.
const STATES_MAX: usize = 2_000;
/// Maximum size of the compiled translation.
const REGEX_BYTES_MAX: usize = 1 << 20;

/// Returns an equivalent pattern for ASCII text, unless the pattern is large or has features that the crate lacks.
pub(super) fn translate(root: &Node, program: &Program) -> Option<Regex> {
    let mut source = String::new();
    (program.states.len() <= STATES_MAX).then(|| write_node(root, program, &mut source))??;
    RegexBuilder::new(&source).size_limit(REGEX_BYTES_MAX).build().ok()
}

fn write_node(node: &Node, program: &Program, out: &mut String) -> Option<()> {
    match node {
        Node::Atom(atom) => {
            // A class cannot be empty, so one without ASCII members gets another character.
            let mut members = (0..128u8).filter(|byte| program.matches(*atom, char::from(*byte))).peekable();
            out.push_str(if members.peek().is_none() { "[é" } else { "[" });
            members.try_for_each(|byte| write!(out, "\\x{byte:02x}")).ok()?;
            out.push(']');
        }
        Node::Constraint(constraint) => out.push_str(match constraint {
            Constraint::TextStart => r"\A",
            Constraint::TextEnd => r"\z",
            Constraint::LineStart => "(?m:^)",
            Constraint::LineEnd => "(?m:$)",
            Constraint::WordStart => r"\b{start}",
            Constraint::WordEnd => r"\b{end}",
            Constraint::WordBoundary => r"\b",
            Constraint::NoWordBoundary => r"\B",
            Constraint::Lookaround(_) => return None,
        }),
        Node::BackReference(_) => return None,
        Node::Group(number) => write_node(program.tables.groups[number - 1].as_ref()?, program, out)?,
        Node::Sequence(nodes) => nodes.iter().try_for_each(|node| write_node(node, program, out))?,
        Node::Alternatives(nodes) => {
            for (at, node) in nodes.iter().enumerate() {
                out.push_str(if at == 0 { "(?:" } else { "|" });
                write_node(node, program, out)?;
            }
            out.push(')');
        }
        Node::Repetition(repetition) if repetition.most == Some(0) => {}
        Node::Repetition(repetition) => {
            out.push_str("(?:");
            write_node(&repetition.body, program, out)?;
            let most = repetition.most.map(|most| most.to_string()).unwrap_or_default();
            write!(out, "){{{},{most}}}", repetition.least).ok()?;
        }
    }
    Some(())
}
