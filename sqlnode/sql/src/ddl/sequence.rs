//! Executes CREATE SEQUENCE and ALTER SEQUENCE.

use rockpool_types::{Result, SqlError, SqlState, Type};
use sqlparser::ast::{self, SequenceOptions};

use super::{Ddl, validate_new_identifier};
use crate::catalog::{Relation, Sequence, write_sequence_epoch};
use crate::name::name_parts;
use crate::parse::{AlterSequence, SequenceChange};
use crate::sequences::write_last_value;

/// The sequence options in a statement. `Some(None)` for a bound means `NO MINVALUE` or `NO MAXVALUE`.
#[derive(Default)]
struct ParsedSequenceOptions {
    increment: Option<i64>,
    min: Option<Option<i64>>,
    max: Option<Option<i64>>,
    start: Option<i64>,
    cycle: Option<bool>,
}

impl ParsedSequenceOptions {
    fn from_ast(options: &[SequenceOptions]) -> Result<ParsedSequenceOptions> {
        let (mut given, mut cache) = (ParsedSequenceOptions::default(), None);
        for option in options {
            match option {
                SequenceOptions::IncrementBy(by, _) => set_once(&mut given.increment, parse_integer(by)?)?,
                SequenceOptions::MinValue(value) => {
                    set_once(&mut given.min, value.as_ref().map(parse_integer).transpose()?)?
                }
                SequenceOptions::MaxValue(value) => {
                    set_once(&mut given.max, value.as_ref().map(parse_integer).transpose()?)?
                }
                SequenceOptions::StartWith(value, _) => set_once(&mut given.start, parse_integer(value)?)?,
                SequenceOptions::Cycle(no) => set_once(&mut given.cycle, !no)?,
                // CACHE is validated but ignored, because this crate's caller decides how many sequence values to
                // reserve at once.
                SequenceOptions::Cache(count) => set_once(&mut cache, parse_integer(count)?)?,
            }
        }
        if let Some(count) = cache.filter(|count| *count < 1) {
            return Err(invalid_parameter_error(format!("CACHE ({count}) must be greater than zero")));
        }
        Ok(given)
    }
}

fn set_once<T>(place: &mut Option<T>, value: T) -> Result<()> {
    match place.replace(value) {
        None => Ok(()),
        Some(_) => Err(SqlError::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options")),
    }
}

fn parse_integer(expr: &ast::Expr) -> Result<i64> {
    let text = expr.to_string();
    text.parse().map_err(|_| match text.trim_start_matches(['-', '+']).bytes().all(|byte| byte.is_ascii_digit()) {
        true => {
            let message = format!("value \"{text}\" is out of range for type bigint");
            SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message)
        }
        false => {
            let message = format!("invalid input syntax for type bigint: \"{text}\"");
            SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
        }
    })
}

fn invalid_parameter_error(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Returns the minimum and maximum of an integer type.
fn type_range(ty: &Type) -> Result<(i64, i64)> {
    match ty {
        Type::Int2 => Ok((i64::from(i16::MIN), i64::from(i16::MAX))),
        Type::Int4 => Ok((i64::from(i32::MIN), i64::from(i32::MAX))),
        Type::Int8 => Ok((i64::MIN, i64::MAX)),
        _ => Err(invalid_parameter_error("sequence type must be smallint, integer, or bigint".to_string())),
    }
}

/// Infers a sequence's data type from its bounds. Custom bounds give `bigint`.
fn infer_type(sequence: &Sequence) -> Type {
    let (least, greatest) = (sequence.min, sequence.max);
    let is = |ty: &Type| {
        type_range(ty).is_ok_and(|(low, high)| if sequence.increment > 0 { greatest == high } else { least == low })
    };
    [Type::Int2, Type::Int4].into_iter().find(is).unwrap_or(Type::Int8)
}

fn validate_sequence(sequence: &Sequence, ty: &Type) -> Result<()> {
    let (least, greatest) = type_range(ty)?;
    let Sequence { increment, min, max, start, .. } = sequence;
    for (bound, value) in [("MAXVALUE", max), ("MINVALUE", min)] {
        if !(least..=greatest).contains(value) {
            return Err(invalid_parameter_error(format!(
                "{bound} ({value}) is out of range for sequence data type {ty}"
            )));
        }
    }
    if *increment == 0 {
        return Err(invalid_parameter_error("INCREMENT must not be zero".to_string()));
    }
    if min >= max {
        return Err(invalid_parameter_error(format!("MINVALUE ({min}) must be less than MAXVALUE ({max})")));
    }
    if start < min {
        return Err(invalid_parameter_error(format!("START value ({start}) cannot be less than MINVALUE ({min})")));
    }
    if start > max {
        return Err(invalid_parameter_error(format!("START value ({start}) cannot be greater than MAXVALUE ({max})")));
    }
    Ok(())
}

impl Ddl<'_> {
    pub(super) fn create_sequence(
        &mut self,
        name: &ast::ObjectName,
        if_not_exists: bool,
        ty: Option<&ast::DataType>,
        options: &[SequenceOptions],
        owned_by: Option<&ast::ObjectName>,
    ) -> Result<&'static str> {
        if let Some((schema, name)) = self.resolve_new_relation_name(name, if_not_exists)? {
            let ty = ty.map_or(Ok(Type::Int8), crate::bind::bind_type)?;
            let mut sequence = self.build_sequence(schema, name, &ty, options)?;
            sequence.owned_by = owned_by.map(|column| self.resolve_owned_by(&sequence, column)).transpose()?;
            self.writer.put_sequence(&sequence, self.runtime.random_nonce())?;
        }
        Ok("CREATE SEQUENCE")
    }

    /// Builds a sequence from its options, with defaults taken from the range of its type.
    pub(super) fn build_sequence(
        &mut self,
        schema: String,
        name: String,
        ty: &Type,
        options: &[SequenceOptions],
    ) -> Result<Sequence> {
        let (least, greatest) = type_range(ty)?;
        let given = ParsedSequenceOptions::from_ast(options)?;
        let increment = given.increment.unwrap_or(1);
        let up = increment >= 0;
        let min = given.min.flatten().unwrap_or(if up { 1 } else { least });
        let max = given.max.flatten().unwrap_or(if up { greatest } else { -1 });
        let start = given.start.unwrap_or(if up { min } else { max });
        let cycle = given.cycle.unwrap_or(false);
        let id = self.writer.allocate_oid();
        let (cache, owner) = (1, self.runtime.session.user.clone());
        let sequence = Sequence {
            id,
            schema,
            name,
            increment,
            min,
            max,
            start,
            cycle,
            owned_by: None,
            ty: ty.clone(),
            cache,
            owner,
        };
        validate_sequence(&sequence, ty)?;
        Ok(sequence)
    }

    pub(super) fn alter_sequence(&mut self, alter: &AlterSequence) -> Result<&'static str> {
        let shown = name_parts(&alter.name)?.join(".");
        let mut sequence = match self.find_relation(&alter.name)? {
            Some(Relation::Sequence(sequence)) => sequence.as_ref().clone(),
            None if alter.if_exists => {
                self.notice_does_not_exist("relation", &shown);
                return Ok("ALTER SEQUENCE");
            }
            Some(_) => {
                let message = format!("\"{shown}\" is not a sequence");
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(self.name_position(&alter.name)));
            }
            None => {
                let message = format!("relation \"{shown}\" does not exist");
                return Err(SqlError::new(SqlState::UNDEFINED_TABLE, message).at(self.name_position(&alter.name)));
            }
        };
        let SequenceChange::Options { options, data_type, owned_by, restart } = &alter.change else {
            return self.rename_sequence(sequence, &alter.change);
        };
        let before = infer_type(&sequence);
        let ty = data_type.as_ref().map_or(Ok(before.clone()), crate::bind::bind_type)?;
        let ((old_least, old_greatest), (least, greatest)) = (type_range(&before)?, type_range(&ty)?);
        let given = ParsedSequenceOptions::from_ast(options)?;
        sequence.increment = given.increment.unwrap_or(sequence.increment);
        let up = sequence.increment >= 0;
        // When the sequence's type changes, a minimum or maximum at the old type's limit moves to the new type's limit.
        let retyped = data_type.is_some();
        sequence.max = match given.max {
            Some(value) => value.unwrap_or(if up { greatest } else { -1 }),
            None if retyped && sequence.max == old_greatest => greatest,
            None => sequence.max,
        };
        sequence.min = match given.min {
            Some(value) => value.unwrap_or(if up { 1 } else { least }),
            None if retyped && sequence.min == old_least => least,
            None => sequence.min,
        };
        sequence.start = given.start.unwrap_or(sequence.start);
        sequence.cycle = given.cycle.unwrap_or(sequence.cycle);
        validate_sequence(&sequence, if retyped { &ty } else { &Type::Int8 })?;
        match owned_by {
            None => {}
            Some(None) => sequence.owned_by = None,
            Some(Some(column)) => sequence.owned_by = Some(self.resolve_owned_by(&sequence, column)?),
        }
        self.writer.put_sequence(&sequence, self.runtime.random_nonce())?;
        if let Some(from) = restart {
            let next = from.as_ref().map_or(Ok(sequence.start), parse_integer)?;
            for (wrong, bound, than, value) in [
                (next < sequence.min, "MINVALUE", "less", sequence.min),
                (next > sequence.max, "MAXVALUE", "greater", sequence.max),
            ] {
                if wrong {
                    return Err(invalid_parameter_error(format!(
                        "RESTART value ({next}) cannot be {than} than {bound} ({value})"
                    )));
                }
            }
            let store = self.writer.store();
            write_last_value(store, sequence.id, next.saturating_sub(sequence.increment))?;
            write_sequence_epoch(store, sequence.id, self.runtime.random_nonce())?;
        }
        Ok("ALTER SEQUENCE")
    }

    fn rename_sequence(&mut self, mut sequence: Sequence, change: &SequenceChange) -> Result<&'static str> {
        if let SequenceChange::Rename(name) = change {
            let name = validate_new_identifier(name)?;
            if self.catalog.relation(&sequence.schema, &name).is_some() {
                let message = format!("relation \"{name}\" already exists");
                return Err(SqlError::new(SqlState::DUPLICATE_TABLE, message));
            }
            sequence.name = name;
            self.writer.put_sequence(&sequence, self.runtime.random_nonce())?;
        }
        Ok("ALTER SEQUENCE")
    }

    /// Resolves `OWNED BY table.column` to a table OID and column position.
    fn resolve_owned_by(&self, sequence: &Sequence, column: &ast::ObjectName) -> Result<(u32, usize)> {
        let mut table = column.clone();
        let last = table.0.pop().and_then(|part| part.as_ident().cloned());
        let Some(last) = last.filter(|_| !table.0.is_empty()) else {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "invalid OWNED BY option")
                .with_hint("Specify OWNED BY table.column or OWNED BY NONE."));
        };
        let table = self.table_for_update(&table)?;
        if table.schema != sequence.schema {
            let message = "sequence must be in same schema as table it is linked to";
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        let at = table
            .column_or_error(&crate::name::case_fold_ident(&last))
            .map_err(|error| error.at(self.name_position(column)))?;
        Ok((table.id, at))
    }
}
