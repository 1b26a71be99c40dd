//! Renders routines and triggers as SQL.

use rockpool_catalog::{
    Deferral, Parallel, Parameter, ParameterMode, Routine, RoutineBody, RoutineKind, RoutineOptions, Trigger,
    TriggerEvent, routine_type_name,
};
use rockpool_parser::view_text::render_body;
use rockpool_types::func::Volatility;
use rockpool_types::{CatalogLookup, RoutineText, quote_identifier};

use super::Definitions;
use super::definition::render_column_list;

fn quote_literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

fn join(items: impl Iterator<Item = String>, separator: &str) -> String {
    items.collect::<Vec<_>>().join(separator)
}

/// Returns `name(type,type)`.
pub fn routine_signature(routine: &Routine, name: &str, names: &dyn CatalogLookup) -> String {
    format!("{name}({})", join(routine.input_types().map(|ty| routine_type_name(ty, names)), ","))
}

/// Returns the lines between a routine's language and its body.
fn option_lines(routine: &Routine) -> Vec<String> {
    let (options, default) = (&routine.options, RoutineOptions::default());
    let words = [
        (options.volatility == Volatility::Immutable, "IMMUTABLE".to_owned()),
        (options.volatility == Volatility::Stable, "STABLE".to_owned()),
        (options.parallel != Parallel::Unsafe, format!("PARALLEL {}", options.parallel.name())),
        (options.strict, "STRICT".to_owned()),
        (options.security_definer, "SECURITY DEFINER".to_owned()),
        (options.leakproof, "LEAKPROOF".to_owned()),
        (options.cost != default.cost, format!("COST {}", options.cost)),
        (options.rows != default.rows, format!("ROWS {}", options.rows)),
    ];
    let words = join(words.into_iter().filter_map(|(applies, word)| applies.then_some(word)), " ");
    let settings = options.settings.iter().map(|(name, value)| match name.as_str() {
        "search_path" => format!(
            "SET {name} TO {}",
            join(value.split(',').map(|it| quote_literal(it.trim().trim_matches('"'))), ", ")
        ),
        _ => format!("SET {} TO {}", quote_identifier(name), quote_literal(value)),
    });
    Some(words).filter(|words| !words.is_empty()).into_iter().chain(settings).collect()
}

impl Definitions<'_> {
    pub fn render_routine_text(&self, oid: u32, part: RoutineText) -> Option<String> {
        let (routine, trigger) = (self.catalog.routines.by_id(oid), self.catalog.routines.trigger_by_id(oid));
        match part {
            RoutineText::Definition => self.render_routine(routine?),
            RoutineText::IdentityArguments => {
                routine.map(|it| self.render_parameters(it, false)).or_else(|| crate::system::function_arguments(oid))
            }
            RoutineText::LastArgumentPrefix => {
                (routine?.inputs().last()?.mode == ParameterMode::Variadic).then(|| "VARIADIC ".to_owned())
            }
            RoutineText::StandardBody => self.render_standard_body(routine?),
            RoutineText::Default(at) => {
                Some(self.render_expression(routine?.parameters.get(at)?.default.as_ref()?, None, false))
            }
            RoutineText::Trigger { pretty } => self
                .catalog
                .table_trigger_by_id(oid)
                .and_then(|it| self.render_trigger(it.definition, it.table, pretty)),
            RoutineText::SystemTable => Some(
                match routine?.kind {
                    RoutineKind::Operator => "pg_operator",
                    RoutineKind::Cast => "pg_cast",
                    _ => "pg_proc",
                }
                .to_owned(),
            ),
            RoutineText::TriggerCondition => self.render_trigger_condition(trigger?, false),
            RoutineText::TriggerAction => self.render_trigger_action(trigger?),
            _ => None,
        }
    }

    fn render_parameter(&self, parameter: &Parameter) -> String {
        let ty = routine_type_name(&parameter.ty, self.text.catalog);
        if parameter.name.is_empty() { ty } else { format!("{} {ty}", quote_identifier(&parameter.name)) }
    }

    pub fn render_parameters(&self, routine: &Routine, with_defaults: bool) -> String {
        let render = |parameter: &Parameter| {
            let mode = (parameter.mode != ParameterMode::In || routine.kind == RoutineKind::Procedure)
                .then(|| parameter.mode.name().to_owned());
            let default = parameter
                .default
                .iter()
                .filter(|_| with_defaults)
                .map(|it| format!("DEFAULT {}", self.render_expression(it, None, false)));
            join(mode.into_iter().chain([self.render_parameter(parameter)]).chain(default), " ")
        };
        join(routine.parameters.iter().filter(|it| it.mode != ParameterMode::Table).map(render), ", ")
    }

    pub fn render_result(&self, routine: &Routine) -> Option<String> {
        match routine.outputs().next().map(|output| output.mode) {
            _ if routine.kind == RoutineKind::Procedure => None,
            Some(ParameterMode::Table) => {
                Some(format!("TABLE({})", join(routine.outputs().map(|it| self.render_parameter(it)), ", ")))
            }
            _ => Some(format!(
                "{}{}",
                if routine.returns_set { "SETOF " } else { "" },
                routine_type_name(&routine.result, self.text.catalog)
            )),
        }
    }

    fn render_standard_body(&self, routine: &Routine) -> Option<String> {
        let body = self.catalog.unquoted_body(routine)?;
        let text = render_body(self.catalog, &body, &routine.name, self.text.catalog)
            .unwrap_or_else(|_| self.catalog.view_query(&body.view));
        Some(match text.strip_prefix("SELECT ").filter(|_| body.is_expression) {
            Some(value) => format!("RETURN {value}"),
            None => format!("BEGIN ATOMIC\n {text}\nEND"),
        })
    }

    fn render_routine(&self, routine: &Routine) -> Option<String> {
        let (kind, name) =
            (routine.kind.name(), format!("{}.{}", quote_identifier(&routine.schema), quote_identifier(&routine.name)));
        let body = match &routine.body {
            RoutineBody::Sql(source) | RoutineBody::Plpgsql(source) => {
                let taken = source
                    .split(&format!("${kind}"))
                    .skip(1)
                    .map(|rest| 1 + rest.len() - rest.trim_start_matches('x').len())
                    .max();
                format!("AS ${kind}{0}${source}${kind}{0}$", "x".repeat(taken.unwrap_or(0)))
            }
            _ => self.render_standard_body(routine)?,
        };
        let mut lines = vec![format!(
            "CREATE OR REPLACE {} {name}({})",
            kind.to_uppercase(),
            self.render_parameters(routine, true)
        )];
        lines.extend(self.render_result(routine).map(|result| format!("RETURNS {result}")));
        lines.push(format!("LANGUAGE {}", routine.language()));
        lines.extend(option_lines(routine));
        Some(format!("{}\n{body}\n", lines.join("\n ")))
    }

    fn render_trigger_condition(&self, trigger: &Trigger, pretty: bool) -> Option<String> {
        let table = self.catalog.table_by_id(trigger.table)?;
        let input = Trigger::condition_input(table, &self.catalog.trigger_row_type(table));
        Some(self.render_expression(trigger.condition.as_ref()?, Some(&input), pretty))
    }

    fn render_trigger_action(&self, trigger: &Trigger) -> Option<String> {
        let arguments = join(trigger.arguments.iter().map(|it| quote_literal(it)), ", ");
        Some(format!("EXECUTE FUNCTION {}({arguments})", self.text.catalog.function_name(trigger.function)?))
    }

    fn render_trigger(&self, trigger: &Trigger, holder: &rockpool_catalog::Table, pretty: bool) -> Option<String> {
        let (table, names) = (self.catalog.table_by_id(trigger.table)?, self.text.catalog);
        let events = trigger.events.iter().map(|event| match event {
            TriggerEvent::Update if !trigger.columns.is_empty() => {
                format!("UPDATE OF {}", render_column_list(table, &trigger.columns))
            }
            _ => event.name().to_owned(),
        });
        let on = if pretty {
            names.relation_name(holder.id)?
        } else {
            format!("{}.{}", quote_identifier(&holder.schema), quote_identifier(&holder.name))
        };
        let noun = if trigger.constraint.is_some() { "CONSTRAINT TRIGGER" } else { "TRIGGER" };
        let mut clauses = vec![format!(
            "CREATE {noun} {} {} {} ON {on}",
            quote_identifier(&trigger.name),
            trigger.timing.name(),
            join(events, " OR ")
        )];
        clauses.extend(names.relation_name(trigger.referenced_table).map(|name| format!("FROM {name}")));
        clauses.extend(trigger.constraint.map(|deferral| match deferral {
            Deferral::Never => "NOT DEFERRABLE INITIALLY IMMEDIATE".to_owned(),
            Deferral::Immediate => "DEFERRABLE INITIALLY IMMEDIATE".to_owned(),
            Deferral::Deferred => "DEFERRABLE INITIALLY DEFERRED".to_owned(),
        }));
        clauses.extend(trigger.has_transition_table().then(|| "REFERENCING".to_owned()));
        for (which, name) in [("OLD", &trigger.old_table), ("NEW", &trigger.new_table)] {
            clauses.extend(name.as_ref().map(|name| format!("{which} TABLE AS {}", quote_identifier(name))));
        }
        clauses.push(format!("FOR EACH {}", trigger.level_name()));
        clauses.extend(self.render_trigger_condition(trigger, pretty).map(|condition| format!("WHEN ({condition})")));
        clauses.push(self.render_trigger_action(trigger)?);
        Some(clauses.join(" "))
    }
}
