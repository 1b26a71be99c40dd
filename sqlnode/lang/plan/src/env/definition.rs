//! Renders indexes, constraints and expressions as SQL, for `pg_get_indexdef()` and similar functions.

use rockpool_catalog::{Catalog, Deferral, Index, ReferentialAction, StoredExpr, Table, read_node_tree};
use rockpool_types::{TextContext, quote_identifier};

use crate::plan::{Deparser, Expr, decode_expr_tree, decode_stored_expr, deparse, unbound_sql_text};

/// Renders definitions for one session, whose search path and time zone affect the output.
pub struct Definitions<'a> {
    pub catalog: &'a Catalog,
    pub text: TextContext<'a>,
}

pub(super) fn render_column_list(table: &Table, positions: &[usize]) -> String {
    positions.iter().map(|&at| quote_identifier(&table.columns[at].name)).collect::<Vec<_>>().join(", ")
}

/// Appends an index column's collation, operator class and sort order to its text.
fn render_key_column(mut text: String, index: &Index, at: usize, context: &TextContext<'_>) -> String {
    let Some(form) = index.forms.get(at) else { return text };
    if let Some(name) = form.collation.and_then(|id| context.catalog.collation_name(id)) {
        text.extend([" COLLATE ", &name]);
    }
    if let Some(class) = &form.class {
        text.push(' ');
        text.push_str(class);
    }
    match (form.descending, form.nulls_first) {
        (true, true) => text.push_str(" DESC"),
        (true, false) => text.push_str(" DESC NULLS LAST"),
        (false, true) => text.push_str(" NULLS FIRST"),
        (false, false) => {}
    }
    text
}

fn render_include_clause(table: &Table, index: &Index) -> String {
    match index.included.is_empty() {
        true => String::new(),
        false => format!(" INCLUDE ({})", render_column_list(table, &index.included)),
    }
}

fn render_parameters(index: &Index) -> String {
    let render = |(name, value): &(String, String)| match quote_identifier(value) == *value {
        true => format!("{name}={value}"),
        false => format!("{name}='{value}'"),
    };
    let parameters: Vec<String> = index.tuning.parameters.iter().map(render).collect();
    if parameters.is_empty() { String::new() } else { format!(" WITH ({})", parameters.join(", ")) }
}

fn nulls_sql(index: &Index) -> &'static str {
    if index.nulls_not_distinct { " NULLS NOT DISTINCT" } else { "" }
}

fn validity_sql(valid: bool) -> &'static str {
    if valid { "" } else { " NOT VALID" }
}

fn deferral_sql(deferral: Deferral) -> &'static str {
    match deferral {
        Deferral::Never => "",
        Deferral::Immediate => " DEFERRABLE",
        Deferral::Deferred => " DEFERRABLE INITIALLY DEFERRED",
    }
}

fn referential_action_sql(action: ReferentialAction) -> &'static str {
    match action {
        ReferentialAction::NoAction => "",
        ReferentialAction::Restrict => "RESTRICT",
        ReferentialAction::Cascade => "CASCADE",
        ReferentialAction::SetNull => "SET NULL",
        ReferentialAction::SetDefault => "SET DEFAULT",
    }
}

impl Definitions<'_> {
    /// Renders a stored expression as SQL. One that can't be decoded is rendered as a comment with the error.
    pub fn render_expression(&self, stored: &StoredExpr, table: Option<&Table>, pretty: bool) -> String {
        match decode_stored_expr(stored, table) {
            Ok(expr) => deparse(&expr, &Deparser { pretty, table, text: self.text }),
            Err(error) => unbound_sql_text(stored.serialized_tree()).unwrap_or_else(|| format!("/* {error} */")),
        }
    }

    /// Renders a `pg_node_tree` value as SQL, for `pg_get_expr()`.
    pub fn render_node_tree(&self, tree: &str, table: u32, pretty: bool) -> Option<String> {
        if tree == rockpool_catalog::BOUND_NODE_TREE {
            return self.render_partition_bound(table);
        }
        // The expressions of a domain come with 0 or the OID of `pg_type`.
        let table = if table < rockpool_catalog::FIRST_USER_OID {
            None
        } else {
            Some(self.catalog.table_by_id(table)?.as_ref())
        };
        let tree = read_node_tree(tree)?;
        let Ok(expr) = decode_expr_tree(&tree, table, &|oid| self.catalog.type_by_oid(oid)) else {
            return unbound_sql_text(&tree);
        };
        Some(deparse(&expr, &Deparser { pretty, table, text: self.text }))
    }

    /// Renders an index's key column or expression. Only a function call may stand without parentheses.
    fn render_key(&self, table: &Table, column: usize, pretty: bool) -> String {
        let column = &table.columns[column];
        let Some(stored) = column.indexed_expression() else { return quote_identifier(&column.name) };
        self.render_key_expression(stored, table, pretty)
    }

    pub(super) fn render_key_expression(&self, stored: &StoredExpr, table: &Table, pretty: bool) -> String {
        let text = self.render_expression(stored, Some(table), pretty);
        let is_call = matches!(decode_stored_expr(stored, Some(table)), Ok(Expr::Call { .. } | Expr::Coalesce(..)))
            && self.render_expression(stored, Some(table), false).starts_with(|c: char| c.is_ascii_alphabetic());
        if is_call { text } else { format!("({text})") }
    }

    /// Renders an index as `CREATE INDEX ...`, or only the name of one column if `column` (1-based) is given.
    pub fn render_index(&self, oid: u32, column: i32, pretty: bool) -> Option<String> {
        let mut tables = self.catalog.tables();
        let (table, index) =
            tables.find_map(|table| Some((table, table.indexes.iter().find(|index| index.id == oid)?)))?;
        let key = |at: usize| self.render_key(table, index.columns[at], pretty);
        if column > 0 {
            let at = usize::try_from(column - 1).ok()?;
            return match at < index.columns.len() {
                true => Some(key(at)),
                false => {
                    index.included.get(at - index.columns.len()).map(|&at| quote_identifier(&table.columns[at].name))
                }
            };
        }
        let keys: Vec<String> =
            (0..index.columns.len()).map(|at| render_key_column(key(at), index, at, &self.text)).collect();
        let schema = match pretty && self.text.catalog.relation_is_visible(table.id) == Some(true) {
            true => String::new(),
            false => format!("{}.", quote_identifier(&table.schema)),
        };
        let only = if self.catalog.partitions.is_partitioned(table.id) { "ONLY " } else { "" };
        let mut text = format!(
            "CREATE {}INDEX {} ON {only}{schema}{} USING {} ({}){}{}",
            if index.unique { "UNIQUE " } else { "" },
            quote_identifier(&index.name),
            quote_identifier(&table.name),
            if index.is_inverted() { "gin" } else { index.tuning.method.as_deref().unwrap_or("btree") },
            keys.join(", "),
            render_include_clause(table, index),
            nulls_sql(index)
        );
        text.push_str(&render_parameters(index));
        if let Some(predicate) = &index.predicate {
            text.push_str(&format!(" WHERE {}", self.render_expression(predicate, Some(table), pretty)));
        }
        Some(text)
    }

    fn render_exclusion(&self, table: &Table, index: &Index, pretty: bool) -> String {
        let operators = index.forms.iter().filter_map(|form| form.exclusion.as_deref());
        let method = index.tuning.method.as_deref().unwrap_or("btree");
        let element =
            |(at, operator): (&usize, &str)| format!("{} WITH {operator}", self.render_key(table, *at, pretty));
        let elements: Vec<String> = index.columns.iter().zip(operators).map(element).collect();
        let mut text =
            format!("EXCLUDE USING {method} ({}){}", elements.join(", "), render_include_clause(table, index));
        text.extend(
            index.predicate.iter().map(|it| format!(" WHERE ({})", self.render_expression(it, Some(table), pretty))),
        );
        text
    }

    /// Renders a constraint as SQL, such as `PRIMARY KEY (...)` or `CHECK (...)`.
    pub fn render_constraint(&self, oid: u32, pretty: bool) -> Option<String> {
        let mut of_domains = self.catalog.user_types().filter_map(|entry| entry.as_domain()).flat_map(|it| &it.checks);
        if let Some(check) = of_domains.find(|check| check.id == oid) {
            let condition = self.render_expression(&check.condition, None, pretty);
            return Some(format!("CHECK ({condition}){}", validity_sql(check.valid)));
        }
        self.catalog.tables().find_map(|table| {
            if let Some(index) = table.indexes.iter().find(|index| index.id == oid && index.constraint) {
                if index.is_exclusion() {
                    return Some(self.render_exclusion(table, index, pretty));
                }
                let noun = if index.primary { "PRIMARY KEY" } else { "UNIQUE" };
                let (keys, included) = (render_column_list(table, &index.columns), render_include_clause(table, index));
                return Some(format!("{noun}{} ({keys}){included}{}", nulls_sql(index), deferral_sql(index.deferral)));
            }
            if let Some(check) = table.checks.iter().find(|check| check.id == oid) {
                return Some(format!(
                    "CHECK ({}){}{}",
                    self.render_expression(&check.condition, Some(table), pretty),
                    if check.no_inherit { " NO INHERIT" } else { "" },
                    validity_sql(check.valid)
                ));
            }
            let key = table.foreign_keys.iter().find(|key| key.id == oid)?;
            let parent = self.catalog.table_by_id(key.parent)?;
            let name = self.text.catalog.relation_name(parent.id).unwrap_or_else(|| quote_identifier(&parent.name));
            let mut text = format!(
                "FOREIGN KEY ({}) REFERENCES {name}({})",
                render_column_list(table, &key.columns),
                render_column_list(parent, &key.parent_columns)
            );
            text.extend(key.match_full.then_some(" MATCH FULL"));
            for (event, what) in [("UPDATE", key.on_update), ("DELETE", key.on_delete)] {
                if what != ReferentialAction::NoAction {
                    text.push_str(&format!(" ON {event} {}", referential_action_sql(what)));
                }
            }
            if !key.set_on_delete.is_empty() {
                text.push_str(&format!(" ({})", render_column_list(table, &key.set_on_delete)));
            }
            text.extend([deferral_sql(key.deferral), validity_sql(key.valid)]);
            Some(text)
        })
    }
}
