//! The stored form of routines and triggers. An enum is stored as its position in a list, so the lists only grow.

use rockpool_types::func::Volatility;
use rockpool_types::{CastContext, Result, SqlError};

use super::pinned::{NameSite, PinnedBody, SiteKind};
use super::routine::{
    Aggregate, AggregateMode, Operator, Parallel, Parameter, ParameterMode, Routine, RoutineBody, RoutineKind,
    RoutineOptions, SupportFunction,
};
use super::trigger::{Trigger, TriggerEvent, TriggerMode, TriggerTiming};
use super::types::{PSEUDO_TYPES, RoutineType};
use crate::catalog::codec::{read_expression, write_expression};
use crate::catalog::{Deferral, Reader, View, Writer};

const KINDS: [RoutineKind; 5] =
    [RoutineKind::Function, RoutineKind::Procedure, RoutineKind::Aggregate, RoutineKind::Operator, RoutineKind::Cast];
const CAST_CONTEXTS: [CastContext; 3] = [CastContext::Implicit, CastContext::Assignment, CastContext::Explicit];
const PARAMETER_MODES: [ParameterMode; 5] =
    [ParameterMode::In, ParameterMode::Out, ParameterMode::InOut, ParameterMode::Variadic, ParameterMode::Table];
const SITE_KINDS: [SiteKind; 6] = [
    SiteKind::Target,
    SiteKind::Column,
    SiteKind::Constraint,
    SiteKind::Parameter,
    SiteKind::OwnName,
    SiteKind::Arbiter,
];
const VOLATILITIES: [Volatility; 3] = [Volatility::Immutable, Volatility::Stable, Volatility::Volatile];
const TRIGGER_MODES: [TriggerMode; 4] =
    [TriggerMode::Origin, TriggerMode::Disabled, TriggerMode::Replica, TriggerMode::Always];
const CONSTRAINTS: [Option<Deferral>; 4] =
    [None, Some(Deferral::Never), Some(Deferral::Immediate), Some(Deferral::Deferred)];

const TAG_SQL: u8 = 0;
const TAG_PLPGSQL: u8 = 1;
const TAG_STANDARD: u8 = 2;
const TAG_AGGREGATE: u8 = 3;
const TAG_OPERATOR: u8 = 4;
const TAG_CAST: u8 = 5;
/// Needs cluster version 8.
const TAG_PINNED: u8 = 6;

fn damaged_error() -> SqlError {
    SqlError::corrupted("a routine or trigger in the catalog is damaged")
}

fn write_choice<T: PartialEq>(w: &mut Writer, choices: &[T], choice: &T) {
    w.write_byte(choices.iter().position(|other| other == choice).map_or(u8::MAX, |at| at as u8));
}

fn read_choice<'c, T>(r: &mut Reader<'_>, choices: &'c [T]) -> Result<&'c T> {
    choices.get(usize::from(r.read_byte()?)).ok_or_else(damaged_error)
}

fn write_list<T>(w: &mut Writer, items: &[T], write: impl Fn(&mut Writer, &T)) {
    w.write_count(items.len());
    items.iter().for_each(|item| write(w, item));
}

fn write_type(w: &mut Writer, ty: &RoutineType) {
    w.write_optional(ty.as_sql(), Writer::write_type);
    if let RoutineType::Pseudo(pseudo) = ty {
        write_choice(w, &PSEUDO_TYPES, pseudo);
    }
}

fn read_type(r: &mut Reader<'_>) -> Result<RoutineType> {
    match r.read_optional(Reader::read_type)? {
        Some(ty) => Ok(RoutineType::Sql(ty)),
        None => read_choice(r, &PSEUDO_TYPES).map(RoutineType::Pseudo),
    }
}

fn write_support(w: &mut Writer, function: &SupportFunction) {
    w.write_bool(matches!(function, SupportFunction::BuiltIn(_)));
    match function {
        SupportFunction::BuiltIn(name) => w.write_text(name),
        SupportFunction::Routine(id) => w.write_u32(*id),
    }
}

fn read_support(r: &mut Reader<'_>) -> Result<SupportFunction> {
    if r.read_bool()? {
        r.read_text().map(SupportFunction::BuiltIn)
    } else {
        r.read_u32().map(SupportFunction::Routine)
    }
}

fn write_aggregate_mode(w: &mut Writer, mode: &AggregateMode) {
    write_type(w, &mode.state);
    w.write_optional(mode.initial.as_ref(), |w, text| w.write_text(text));
    write_support(w, &mode.transition);
    w.write_optional(mode.finish.as_ref(), write_support);
    w.write_bool(mode.finish_takes_inputs);
    w.write_byte(mode.finish_modifies);
    w.write_u32(mode.state_bytes);
}

fn read_aggregate_mode(r: &mut Reader<'_>) -> Result<AggregateMode> {
    Ok(AggregateMode {
        state: read_type(r)?,
        initial: r.read_optional(Reader::read_text)?,
        transition: read_support(r)?,
        finish: r.read_optional(read_support)?,
        finish_takes_inputs: r.read_bool()?,
        finish_modifies: r.read_byte()?,
        state_bytes: r.read_u32()?,
    })
}

fn write_pinned(w: &mut Writer, body: &PinnedBody) {
    w.write_text(&body.routine_name);
    w.write_bool(body.is_expression);
    body.view.write(w);
    w.write_count(body.view.collations.len());
    for (written, id) in &body.view.collations {
        write_list(w, written, |w, part| w.write_text(part));
        w.write_u32(*id);
    }
    w.write_count(body.sites.len());
    for ((start, end), sites) in &body.sites {
        [start, end].iter().for_each(|at| w.write_count(**at));
        write_list(w, sites, |w, site| {
            write_choice(w, &SITE_KINDS, &site.kind);
            [&site.qualifier, &site.name].iter().for_each(|text| w.write_text(text));
            [site.object, site.number].iter().for_each(|number| w.write_u32(*number));
        });
    }
}

fn read_pinned(r: &mut Reader<'_>) -> Result<PinnedBody> {
    let site = |r: &mut Reader<'_>| {
        Ok(NameSite {
            kind: *read_choice(r, &SITE_KINDS)?,
            qualifier: r.read_text()?,
            name: r.read_text()?,
            object: r.read_u32()?,
            number: r.read_u32()?,
        })
    };
    let (routine_name, is_expression, mut view) = (r.read_text()?, r.read_bool()?, View::read(r)?);
    view.collations.extend(r.read_list(|r| Ok((r.read_list(Reader::read_text)?, r.read_u32()?)))?);
    let sites = r.read_list(|r| Ok(((r.read_count()?, r.read_count()?), r.read_list(site)?)))?.into_iter().collect();
    Ok(PinnedBody { routine_name, is_expression, is_complete: true, view, sites })
}

fn write_body(w: &mut Writer, body: &RoutineBody) {
    match body {
        RoutineBody::Sql(text) | RoutineBody::Plpgsql(text) => {
            w.write_byte(if matches!(body, RoutineBody::Sql(_)) { TAG_SQL } else { TAG_PLPGSQL });
            w.write_text(text);
        }
        RoutineBody::Standard { is_expression, pieces } => {
            w.write_byte(TAG_STANDARD);
            w.write_bool(*is_expression);
            write_list(w, pieces, |w, (text, id)| {
                w.write_text(text);
                w.write_u32(*id);
            });
        }
        RoutineBody::Pinned(body) => {
            w.write_byte(TAG_PINNED);
            write_pinned(w, body);
        }
        RoutineBody::Aggregate(aggregate) => {
            w.write_byte(TAG_AGGREGATE);
            write_aggregate_mode(w, &aggregate.plain);
            w.write_optional(aggregate.moving.as_ref(), |w, (mode, inverse)| {
                write_aggregate_mode(w, mode);
                write_support(w, inverse);
            });
            w.write_optional(aggregate.combine.as_ref(), write_support);
        }
        RoutineBody::Operator(operator) => {
            w.write_byte(TAG_OPERATOR);
            write_support(w, &operator.function);
            for name in [&operator.commutator, &operator.negator] {
                w.write_optional(name.as_ref(), |w, name| w.write_text(name));
            }
            [operator.hashes, operator.merges].iter().for_each(|flag| w.write_bool(*flag));
        }
        RoutineBody::Cast(context, function) => {
            w.write_byte(TAG_CAST);
            write_choice(w, &CAST_CONTEXTS, context);
            w.write_optional(function.as_ref(), write_support);
        }
    }
}

fn read_body(r: &mut Reader<'_>) -> Result<RoutineBody> {
    Ok(match r.read_byte()? {
        TAG_SQL => RoutineBody::Sql(r.read_text()?),
        TAG_PLPGSQL => RoutineBody::Plpgsql(r.read_text()?),
        TAG_STANDARD => RoutineBody::Standard {
            is_expression: r.read_bool()?,
            pieces: r.read_list(|r| Ok((r.read_text()?, r.read_u32()?)))?,
        },
        TAG_PINNED => RoutineBody::Pinned(read_pinned(r)?.into()),
        TAG_AGGREGATE => RoutineBody::Aggregate(Box::new(Aggregate {
            plain: read_aggregate_mode(r)?,
            moving: r.read_optional(|r| Ok((read_aggregate_mode(r)?, read_support(r)?)))?,
            combine: r.read_optional(read_support)?,
        })),
        TAG_OPERATOR => RoutineBody::Operator(Operator {
            function: read_support(r)?,
            commutator: r.read_optional(Reader::read_text)?,
            negator: r.read_optional(Reader::read_text)?,
            hashes: r.read_bool()?,
            merges: r.read_bool()?,
        }),
        TAG_CAST => RoutineBody::Cast(*read_choice(r, &CAST_CONTEXTS)?, r.read_optional(read_support)?),
        _ => return Err(damaged_error()),
    })
}

pub(super) fn encode_routine(routine: &Routine) -> Vec<u8> {
    let (mut w, options) = (Writer::new(), &routine.options);
    w.write_u32(routine.id);
    [&routine.schema, &routine.name, &routine.owner].iter().for_each(|text| w.write_text(text));
    write_choice(&mut w, &KINDS, &routine.kind);
    write_list(&mut w, &routine.parameters, |w, parameter| {
        w.write_text(&parameter.name);
        write_choice(w, &PARAMETER_MODES, &parameter.mode);
        write_type(w, &parameter.ty);
        w.write_optional(parameter.default.as_ref(), write_expression);
    });
    write_type(&mut w, &routine.result);
    w.write_bool(routine.returns_set);
    write_body(&mut w, &routine.body);
    write_choice(&mut w, &VOLATILITIES, &options.volatility);
    [options.strict, options.security_definer, options.leakproof].iter().for_each(|flag| w.write_bool(*flag));
    write_list(&mut w, &options.settings, |w, (name, value)| [name, value].iter().for_each(|text| w.write_text(text)));
    write_choice(&mut w, &Parallel::ALL, &options.parallel);
    [options.cost, options.rows].iter().for_each(|number| w.write_u32(number.to_bits()));
    w.finish()
}

pub(super) fn read_routine(r: &mut Reader<'_>) -> Result<Routine> {
    let parameter = |r: &mut Reader<'_>| {
        Ok(Parameter {
            name: r.read_text()?,
            mode: *read_choice(r, &PARAMETER_MODES)?,
            ty: read_type(r)?,
            default: r.read_optional(read_expression)?,
        })
    };
    Ok(Routine {
        id: r.read_u32()?,
        schema: r.read_text()?,
        name: r.read_text()?,
        owner: r.read_text()?,
        kind: *read_choice(r, &KINDS)?,
        parameters: r.read_list(parameter)?,
        result: read_type(r)?,
        returns_set: r.read_bool()?,
        body: read_body(r)?,
        options: RoutineOptions {
            volatility: *read_choice(r, &VOLATILITIES)?,
            strict: r.read_bool()?,
            security_definer: r.read_bool()?,
            leakproof: r.read_bool()?,
            settings: r.read_list(|r| Ok((r.read_text()?, r.read_text()?)))?,
            parallel: *read_choice(r, &Parallel::ALL)?,
            cost: f32::from_bits(r.read_u32()?),
            rows: f32::from_bits(r.read_u32()?),
        },
        compiled: Default::default(),
    })
}

pub(super) fn encode_trigger(trigger: &Trigger) -> Vec<u8> {
    let mut w = Writer::new();
    [trigger.id, trigger.table, trigger.function, trigger.referenced_table].iter().for_each(|id| w.write_u32(*id));
    w.write_text(&trigger.name);
    write_choice(&mut w, &TriggerTiming::ALL, &trigger.timing);
    write_list(&mut w, &trigger.events, |w, event| write_choice(w, &TriggerEvent::ALL, event));
    w.write_column_positions(&trigger.columns);
    w.write_bool(trigger.per_row);
    w.write_optional(trigger.condition.as_ref(), write_expression);
    write_list(&mut w, &trigger.arguments, |w, text| w.write_text(text));
    write_choice(&mut w, &TRIGGER_MODES, &trigger.mode);
    write_list(&mut w, &trigger.partition_modes, |w, (table, mode)| {
        w.write_u32(*table);
        write_choice(w, &TRIGGER_MODES, mode);
    });
    for name in [&trigger.old_table, &trigger.new_table] {
        w.write_optional(name.as_ref(), |w, name| w.write_text(name));
    }
    write_choice(&mut w, &CONSTRAINTS, &trigger.constraint);
    w.finish()
}

pub(super) fn read_trigger(r: &mut Reader<'_>) -> Result<Trigger> {
    Ok(Trigger {
        id: r.read_u32()?,
        table: r.read_u32()?,
        function: r.read_u32()?,
        referenced_table: r.read_u32()?,
        name: r.read_text()?,
        timing: *read_choice(r, &TriggerTiming::ALL)?,
        events: r.read_list(|r| read_choice(r, &TriggerEvent::ALL).copied())?,
        columns: r.read_column_positions()?,
        per_row: r.read_bool()?,
        condition: r.read_optional(read_expression)?,
        arguments: r.read_list(Reader::read_text)?,
        mode: *read_choice(r, &TRIGGER_MODES)?,
        partition_modes: r.read_list(|r| Ok((r.read_u32()?, *read_choice(r, &TRIGGER_MODES)?)))?,
        old_table: r.read_optional(Reader::read_text)?,
        new_table: r.read_optional(Reader::read_text)?,
        constraint: *read_choice(r, &CONSTRAINTS)?,
    })
}
