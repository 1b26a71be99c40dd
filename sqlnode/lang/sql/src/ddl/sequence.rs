//! Executes CREATE SEQUENCE and ALTER SEQUENCE.

use rockpool_catalog::sequences::{read_position, write_position};
use rockpool_catalog::{Sequence, Table, write_sequence_epoch};
use rockpool_parser::SequenceOption;
use rockpool_types::{Result, SqlError, SqlState, Type};
use sqlparser::ast::{self, SequenceOptions};

use super::Ddl;

/// The sequence options in a statement. `Some(None)` for a bound means `NO MINVALUE` or `NO MAXVALUE`.
#[derive(Default)]
struct ParsedSequenceOptions {
    increment: Option<i64>,
    min: Option<Option<i64>>,
    max: Option<Option<i64>>,
    start: Option<i64>,
    cycle: Option<bool>,
    cache: Option<i64>,
}

impl ParsedSequenceOptions {
    fn from_ast(options: &[SequenceOptions]) -> Result<ParsedSequenceOptions> {
        let mut given = ParsedSequenceOptions::default();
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
                // CACHE is only recorded, because this crate's caller decides how many values to reserve at once.
                SequenceOptions::Cache(count) => set_once(&mut given.cache, parse_integer(count)?)?,
            }
        }
        if let Some(count) = given.cache.filter(|count| *count < 1) {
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

/// Returns the options of an identity's new sequence, whose type and owner come from its column.
pub(super) fn plain_options(options: &[SequenceOption]) -> Result<Vec<SequenceOptions>> {
    let plain = |option: &SequenceOption| match option {
        SequenceOption::Plain(option) => Ok(option.clone()),
        _ => Err(SqlError::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options")),
    };
    options.iter().map(plain).collect()
}

pub(super) fn require_same_schema(schema: &str, table: &Table) -> Result<()> {
    if table.schema == schema {
        return Ok(());
    }
    let message = "sequence must be in same schema as table it is linked to";
    Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
}

/// Applies options to a sequence. If its type changes, a bound at the old type's limit moves to the new type's.
fn apply_options(sequence: &mut Sequence, ty: Type, given: &ParsedSequenceOptions) -> Result<()> {
    let ((old_least, old_greatest), (least, greatest)) = (type_range(&sequence.ty)?, type_range(&ty)?);
    sequence.increment = given.increment.unwrap_or(sequence.increment);
    let up = sequence.increment >= 0;
    sequence.max = match given.max {
        Some(value) => value.unwrap_or(if up { greatest } else { -1 }),
        None if sequence.max == old_greatest => greatest,
        None => sequence.max,
    };
    sequence.min = match given.min {
        Some(value) => value.unwrap_or(if up { 1 } else { least }),
        None if sequence.min == old_least => least,
        None => sequence.min,
    };
    sequence.start = given.start.unwrap_or(sequence.start);
    sequence.cycle = given.cycle.unwrap_or(sequence.cycle);
    sequence.cache = given.cache.unwrap_or(sequence.cache);
    sequence.ty = ty;
    validate_sequence(sequence)
}

fn check_within_bounds(option: &str, value: i64, sequence: &Sequence) -> Result<()> {
    let (than, bound) = match () {
        () if value < sequence.min => ("less than MINVALUE", sequence.min),
        () if value > sequence.max => ("greater than MAXVALUE", sequence.max),
        () => return Ok(()),
    };
    Err(invalid_parameter_error(format!("{option} value ({value}) cannot be {than} ({bound})")))
}

fn validate_sequence(sequence: &Sequence) -> Result<()> {
    let Sequence { increment, min, max, start, ty, .. } = sequence;
    let (least, greatest) = type_range(ty)?;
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
    check_within_bounds("START", *start, sequence)
}

impl Ddl<'_> {
    pub(super) fn create_sequence(
        &mut self,
        (schema, name): (String, String),
        ty: Option<&ast::DataType>,
        options: &[SequenceOptions],
        owned_by: Option<&ast::ObjectName>,
    ) -> Result<()> {
        let ty = ty.map_or(Ok(Type::Int8), rockpool_binder::bind_type)?;
        let mut sequence = self.build_sequence(schema, name, &ty, options)?;
        sequence.owned_by = owned_by.map(|column| self.resolve_owned_by(&sequence, column)).transpose()?;
        self.writer.put_sequence(&sequence, self.runtime.random_nonce())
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
        let (cache, owner) = (given.cache.unwrap_or(1), self.runtime.session.user.clone());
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
        validate_sequence(&sequence)?;
        Ok(sequence)
    }

    /// Applies the options of ALTER SEQUENCE. The caller stores the changed definition.
    pub(super) fn change_sequence(&mut self, sequence: &mut Sequence, options: &[SequenceOption]) -> Result<()> {
        let (mut plain, mut ty, mut owned_by, mut restart) = (Vec::new(), None, None, None);
        for option in options {
            match option {
                SequenceOption::Plain(option) => plain.push(option.clone()),
                SequenceOption::Type(given) => set_once(&mut ty, rockpool_binder::bind_type(given)?)?,
                SequenceOption::OwnedBy(column) => set_once(&mut owned_by, column)?,
                SequenceOption::Restart(from) => set_once(&mut restart, from.as_ref().map(parse_integer).transpose()?)?,
            }
        }
        let before = sequence.clone();
        apply_options(sequence, ty.unwrap_or_else(|| before.ty.clone()), &ParsedSequenceOptions::from_ast(&plain)?)?;
        if let Some(column) = owned_by {
            if self.identity_column_of(sequence).is_some() {
                let message = "cannot change ownership of identity sequence";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            sequence.owned_by = column.as_ref().map(|column| self.resolve_owned_by(sequence, column)).transpose()?;
        }
        self.reposition_sequence(&before, sequence, restart.map(|from| from.unwrap_or(sequence.start)))
    }

    /// Changes the type of a sequence, whose definition the caller stores.
    pub(super) fn retype_sequence(&mut self, sequence: &mut Sequence, ty: Type) -> Result<()> {
        let before = sequence.clone();
        apply_options(sequence, ty, &ParsedSequenceOptions::default())?;
        self.reposition_sequence(&before, sequence, None)
    }

    /// Sets where a changed sequence goes on. Reserved values stay valid unless different ones would now follow.
    fn reposition_sequence(&mut self, before: &Sequence, sequence: &Sequence, restart: Option<i64>) -> Result<()> {
        let course = |it: &Sequence| (it.increment, it.min, it.max, it.cycle);
        let store = self.writer.store();
        let (value, called) = restart.map_or_else(|| read_position(store, before), |next| Ok((next, false)))?;
        check_within_bounds("RESTART", value, sequence)?;
        let moves = restart.is_some() || course(before) != course(sequence);
        if !called && (moves || before.start != sequence.start) {
            match value == sequence.start {
                // No bigint may precede the start.
                true => store.delete(rockpool_catalog::sequence_value_key(sequence.id))?,
                false => write_position(store, sequence.id, value.saturating_sub(sequence.increment), false)?,
            }
        }
        if moves { write_sequence_epoch(store, sequence.id, self.runtime.random_nonce()) } else { Ok(()) }
    }

    /// Returns the names of the table and the identity column that a sequence belongs to.
    pub(super) fn identity_column_of(&self, sequence: &Sequence) -> Option<(&str, &str)> {
        let (table, at) = sequence.owned_by?;
        let table = self.catalog.table_by_id(table)?;
        let is_used = self.identity_sequence(table, at).is_some_and(|used| used.id == sequence.id);
        is_used.then(|| (table.name.as_str(), table.columns[at].name.as_str()))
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
        require_same_schema(&sequence.schema, &table)?;
        let at = table
            .column_or_error(&rockpool_parser::name::case_fold_ident(&last))
            .map_err(|error| error.at(self.name_position(column)))?;
        Ok((table.id, at))
    }
}
