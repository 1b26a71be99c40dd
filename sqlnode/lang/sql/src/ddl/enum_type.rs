//! Defines and changes the labels of enum types.

use std::collections::BTreeSet;

use rockpool_catalog::{EnumLabel, NAME_BYTES_MAX, TypeDefinition};
use rockpool_parser::{EnumChange, tokenize};
use rockpool_types::{EnumLabels, Result, SqlError, SqlState};
use sqlparser::tokenizer::Token;

use super::Ddl;

const LABELS_MAX: usize = 10_000;

fn check_label(label: &str) -> Result<()> {
    if label.len() <= NAME_BYTES_MAX {
        return Ok(());
    }
    Err(SqlError::new(SqlState::INVALID_NAME, format!("invalid enum label \"{label}\""))
        .with_detail(format!("A label has at most {NAME_BYTES_MAX} bytes.")))
}

fn label_position(labels: &[EnumLabel], label: &str) -> Result<usize> {
    let missing =
        || SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("\"{label}\" is not an existing enum label"));
    labels.iter().position(|it| it.label == label).ok_or_else(missing)
}

fn duplicate_error(state: SqlState, label: &str) -> SqlError {
    SqlError::new(state, format!("enum label \"{label}\" already exists"))
}

/// Returns the `enumsortorder` for a new label at a position. If no float is left there, the labels are renumbered.
fn sort_order_at(labels: &mut [EnumLabel], at: usize) -> f32 {
    match (labels[..at].last().map(|it| it.sort_order), labels.get(at).map(|it| it.sort_order)) {
        (before, None) => before.unwrap_or(0.0) + 1.0,
        (None, Some(after)) => after - 1.0,
        (Some(before), Some(after)) if ![before, after].contains(&before.midpoint(after)) => before.midpoint(after),
        _ => {
            labels.iter_mut().zip(1u16..).for_each(|(label, number)| label.sort_order = number.into());
            at as f32 + 0.5
        }
    }
}

impl Ddl<'_> {
    pub(super) fn define_enum(&mut self, given: &[String]) -> Result<TypeDefinition> {
        let (mut labels, mut seen) = (Vec::new(), BTreeSet::new());
        for (at, label) in given.iter().enumerate() {
            if !seen.insert(label) {
                return Err(duplicate_error(SqlState::UNIQUE_VIOLATION, label));
            }
            self.insert_label(&mut labels, at, label)?;
        }
        Ok(TypeDefinition::Enum(labels))
    }

    pub(super) fn change_enum(&mut self, id: u32, labels: &mut Vec<EnumLabel>, change: &EnumChange) -> Result<()> {
        let exists = |label: &str| labels.iter().any(|it| it.label == label);
        match change {
            EnumChange::Add { label, if_not_exists: true, .. } if exists(label) => {
                self.send_notice(
                    SqlState::DUPLICATE_OBJECT,
                    format!("enum label \"{label}\" already exists, skipping"),
                );
                Ok(())
            }
            EnumChange::Add { label, .. } if exists(label) => Err(duplicate_error(SqlState::DUPLICATE_OBJECT, label)),
            EnumChange::Add { label, beside, .. } => {
                let at = match beside {
                    Some((neighbour, after)) => label_position(labels, neighbour)? + usize::from(*after),
                    None => labels.len(),
                };
                self.insert_label(labels, at, label)
            }
            EnumChange::Rename(old, new) => {
                check_label(new)?;
                let at = label_position(labels, old)?;
                if exists(new) {
                    return Err(duplicate_error(SqlState::DUPLICATE_OBJECT, new));
                }
                labels[at].label.clone_from(new);
                self.reject_label_in_views(id, old)
            }
        }
    }

    fn insert_label(&mut self, labels: &mut Vec<EnumLabel>, at: usize, label: &str) -> Result<()> {
        check_label(label)?;
        if labels.len() >= LABELS_MAX {
            return Err(SqlError::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("an enum can have at most {LABELS_MAX} labels"),
            ));
        }
        let key =
            EnumLabels::key_between(labels[..at].last().map(|it| &it.key[..]), labels.get(at).map(|it| &it.key[..]));
        let sort_order = sort_order_at(labels, at);
        labels.insert(at, EnumLabel { id: self.writer.allocate_oid(), label: label.to_owned(), key, sort_order });
        Ok(())
    }

    /// Views, unquoted bodies and some policies are stored as text, in which a renamed label would lose its meaning.
    fn reject_label_in_views(&self, id: u32, label: &str) -> Result<()> {
        // Within an array or a row, the label may have quotes and backslashes added.
        let plain = |text: &str| text.replace(['"', '\\'], "");
        let holds = |text: &str| text == label || (text.contains(['{', '(']) && plain(text).contains(&plain(label)));
        let mentions = |token: &Token| match token {
            Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) | Token::UnicodeStringLiteral(text) => {
                holds(text)
            }
            Token::DollarQuotedString(quoted) => holds(&quoted.value),
            _ => false,
        };
        for ((kind, name), view) in self.catalog.stored_queries() {
            let mut types = view.type_sources().filter_map(|source| self.catalog.type_by_oid(source.id));
            if types.any(|ty| ty.contains_type(id)) && tokenize(&view.query)?.iter().any(|(token, _)| mentions(token)) {
                return Err(SqlError::unsupported(format!("renaming an enum label that {kind} \"{name}\" mentions"))
                    .with_hint("Drop it, rename the label and create it again, in one transaction."));
            }
        }
        Ok(())
    }
}
