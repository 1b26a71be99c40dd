//! Renders a view's query for `pg_get_viewdef()`.
//!
//! The result is the text that the user wrote, edited so that it means the same under today's catalog and the reader's
//! search path. A dump recreates the view from it.

mod body;
mod calls;

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};

use rockpool_catalog::{Catalog, Table, View, ViewSource};
use rockpool_types::{CatalogLookup, Result, quote_identifier};
use sqlparser::ast::{self, Ident, JoinConstraint, JoinOperator, SelectItem, TableFactor, Visit, Visitor};
use sqlparser::tokenizer::Token;

pub use self::{body::render_body, calls::record_call_sites};
use super::{Source, parse_one, tokenize};
use crate::name::{array_element, case_fold_ident, name_parts};

/// A range of bytes with the text that replaces it.
type Edit = (Range<usize>, String);

/// Applies edits to a text. One that overlaps an earlier one is skipped.
pub fn replace_ranges(text: &str, mut edits: Vec<Edit>) -> String {
    edits.sort_by_key(|(range, _)| (range.start, range.end));
    let (mut result, mut done) = (String::new(), 0);
    for (range, replacement) in &edits {
        if let Some(kept) = text.get(done..range.start) {
            result.extend([kept, replacement]);
            done = range.end;
        }
    }
    result + text.get(done..).unwrap_or_default()
}

pub fn is_keyword(token: &Token, words: &[&str]) -> bool {
    matches!(token, Token::Word(word)
        if word.quote_style.is_none() && words.iter().any(|wanted| word.value.eq_ignore_ascii_case(wanted)))
}

fn quoted_list<'n>(names: impl Iterator<Item = &'n String>) -> String {
    names.map(|name| quote_identifier(name)).collect::<Vec<_>>().join(", ")
}

/// Returns `name`, or `name AS label` if the two differ.
fn labelled(name: &str, label: &str) -> String {
    match name == label {
        true => quote_identifier(name),
        false => format!("{} AS {}", quote_identifier(name), quote_identifier(label)),
    }
}

/// The parts of a query that depend on the names of relations.
#[derive(Default)]
struct Mentions {
    relations: Vec<(ast::ObjectName, Option<ast::TableAlias>)>,
    /// Column names that start with a schema and a table.
    qualified_columns: Vec<Vec<Ident>>,
    /// True if `*` or NATURAL makes the meaning depend on which columns a table has.
    has_implicit_columns: bool,
    /// True if the next select list is that of EXISTS, which ignores it.
    is_in_exists: bool,
    /// The WITH queries of each enclosing query, and how many of them are in scope.
    scopes: Vec<(Vec<String>, usize)>,
    cte_names: BTreeSet<String>,
    types: Vec<ast::DataType>,
    calls: Vec<ast::ObjectName>,
    collations: Vec<ast::ObjectName>,
    /// The names of the columns and functions that a result column or a FROM item is named after.
    labels: Vec<Ident>,
}

impl Mentions {
    fn add_labels(&mut self, items: &[SelectItem]) {
        self.labels.extend(items.iter().filter_map(|item| match item {
            SelectItem::UnnamedExpr(ast::Expr::Identifier(name)) => Some(name.clone()),
            SelectItem::UnnamedExpr(ast::Expr::CompoundIdentifier(parts)) => parts.last().cloned(),
            SelectItem::UnnamedExpr(ast::Expr::Function(call)) if call.over.is_none() && call.filter.is_none() => {
                call.name.0.last()?.as_ident().cloned()
            }
            _ => None,
        }));
    }
}

impl Visitor for Mentions {
    type Break = ();

    fn pre_visit_statement(&mut self, statement: &ast::Statement) -> ControlFlow<()> {
        if let ast::Statement::Insert(ast::Insert { returning: Some(items), .. })
        | ast::Statement::Update(ast::Update { returning: Some(items), .. })
        | ast::Statement::Delete(ast::Delete { returning: Some(items), .. }) = statement
        {
            self.add_labels(items);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
        let ctes = query.with.iter().flat_map(|with| &with.cte_tables);
        let names: Vec<String> = ctes.map(|cte| case_fold_ident(&cte.alias.name)).collect();
        let in_scope = if query.with.as_ref().is_some_and(|with| with.recursive) { names.len() } else { 0 };
        self.cte_names.extend(names.iter().cloned());
        self.scopes.push((names, in_scope));
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &ast::Query) -> ControlFlow<()> {
        self.scopes.pop();
        // A query's WITH queries are visited first and in order, so each one that ends comes into scope.
        self.scopes.last_mut().into_iter().for_each(|(_, in_scope)| *in_scope += 1);
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &ast::Select) -> ControlFlow<()> {
        use JoinOperator::{FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
        let is_natural = |join: &ast::Join| {
            matches!(&join.join_operator,
                Join(on) | Inner(on) | Left(on) | LeftOuter(on) | Right(on) | RightOuter(on) | FullOuter(on)
                    if *on == JoinConstraint::Natural)
        };
        let is_star = |item: &SelectItem| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..));
        self.add_labels(&select.projection);
        let is_ignored = std::mem::take(&mut self.is_in_exists) && select.distinct.is_none();
        self.has_implicit_columns |= (!is_ignored && select.projection.iter().any(is_star))
            || select.from.iter().flat_map(|item| &item.joins).any(is_natural);
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, args: Some(_), .. } | TableFactor::Function { name, .. } = factor {
            self.calls.push(name.clone());
        }
        if let TableFactor::Table { alias: Some(alias), .. } | TableFactor::Function { alias: Some(alias), .. } = factor
        {
            self.types.extend(alias.columns.iter().filter_map(|column| column.data_type.clone()));
        }
        if let TableFactor::Table { name, alias: None, args: Some(_), with_ordinality: false, .. } = factor {
            self.labels.extend(name.0.last().and_then(|part| part.as_ident()).cloned());
        }
        if let TableFactor::Table { name, alias, args: None, .. } = factor {
            let parts = name_parts(name).unwrap_or_default();
            let mut ctes = self.scopes.iter().flat_map(|(names, in_scope)| names.iter().take(*in_scope));
            if !ctes.any(|cte| parts == std::slice::from_ref(cte)) {
                self.relations.push((name.clone(), alias.clone()));
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &ast::Expr) -> ControlFlow<()> {
        if let ast::Expr::Function(function) = expr {
            self.calls.push(function.name.clone());
        }
        if let ast::Expr::Cast { data_type, .. } | ast::Expr::TypedString(ast::TypedString { data_type, .. }) = expr {
            self.types.push(data_type.clone());
        }
        if let ast::Expr::Exists { subquery, .. } = expr {
            self.is_in_exists = subquery.with.is_none() && matches!(*subquery.body, ast::SetExpr::Select(_));
        }
        if let ast::Expr::Collate { collation, .. } = expr {
            self.collations.push(collation.clone());
        }
        if let ast::Expr::CompoundIdentifier(parts) = expr
            && parts.len() > 2
        {
            self.qualified_columns.push(parts.clone());
        }
        ControlFlow::Continue(())
    }
}

struct Renderer<'a> {
    catalog: &'a Catalog,
    lookup: &'a dyn CatalogLookup,
    view: &'a View,
    source: &'a Source,
    tokens: Vec<(Token, Range<usize>)>,
    mentions: Mentions,
    edits: Vec<Edit>,
    /// The positions of the opening parentheses in `tokens`.
    parentheses: Vec<usize>,
    /// True if names have their schema whatever the search path is.
    qualifies: bool,
}

pub fn render_view(catalog: &Catalog, table: &Table, view: &View, lookup: &dyn CatalogLookup) -> Result<String> {
    let text = catalog.view_query(view);
    let (statement, mut mentions) = (parse_one(&text)?, Mentions::default());
    let query = statement.as_query()?;
    let _ = query.visit(&mut mentions);
    let mut renderer = Renderer { mentions, ..Renderer::new(catalog, lookup, view, statement.source())? };
    let names: Vec<String> = table.visible_columns().map(|(_, column)| column.name.clone()).collect();
    let has_names = renderer.edit_select_list(query, &names) || names == view.names;
    renderer.edit_mentions();
    renderer.edit_row_calls(&renderer.mentions.labels.iter().map(|name| renderer.range_of(name).end).collect());
    for at in (2..renderer.tokens.len()).filter(|_| catalog.routines.has_operators_or_casts()) {
        renderer.edit_operator(at);
    }
    let text = replace_ranges(&text, renderer.edits);
    Ok(match has_names {
        true => format!(" {text};"),
        false => {
            format!(" SELECT {0} FROM ({text}) {1}({0});", quoted_list(names.iter()), quote_identifier(&table.name))
        }
    })
}

impl<'a> Renderer<'a> {
    fn new(catalog: &'a Catalog, lookup: &'a dyn CatalogLookup, view: &'a View, source: &'a Source) -> Result<Self> {
        let (tokens, mentions) = (tokenize(source.text())?, Mentions::default());
        let parentheses = (0..tokens.len()).filter(|at| tokens[*at].0 == Token::LParen).collect();
        Ok(Renderer { catalog, lookup, view, source, tokens, mentions, edits: vec![], parentheses, qualifies: false })
    }

    fn edit_mentions(&mut self) {
        for (name, alias) in std::mem::take(&mut self.mentions.relations) {
            self.edit_relation(&name, alias.as_ref());
        }
        for name in std::mem::take(&mut self.mentions.calls) {
            self.edit_call(&name);
        }
        let mut seen = BTreeSet::new();
        for ty in std::mem::take(&mut self.mentions.types) {
            let has_place = matches!(array_element(&ty).unwrap_or(&ty), ast::DataType::Custom(..));
            if !has_place && !seen.insert(crate::name::written_type_name(&ty)) {
                continue;
            }
            self.edit_type(&ty);
        }
        for name in std::mem::take(&mut self.mentions.collations) {
            self.edit_collation(&name);
        }
    }

    /// Returns the position of the first token that starts at this byte or later.
    fn token_at(&self, offset: usize) -> usize {
        self.tokens.partition_point(|(_, range)| range.start < offset)
    }

    fn range_of(&self, ident: &Ident) -> Range<usize> {
        self.source.byte_offset(ident.span.start)..self.source.byte_offset(ident.span.end)
    }

    fn source_named(&self, name: &ast::ObjectName) -> Option<&'a ViewSource> {
        let parts = name_parts(name).ok()?;
        self.view.sources.iter().find(|source| source.written == parts)
    }

    /// Returns the ranges of the items in the select list of a plain SELECT with a FROM clause.
    fn select_list_ranges(&self) -> Vec<Range<usize>> {
        let (mut ranges, mut depth, mut first) = (Vec::new(), 0usize, 1);
        for (at, (token, _)) in self.tokens.iter().enumerate().skip(2) {
            let before = &self.tokens[at - 1];
            match before.0 {
                Token::LParen | Token::LBracket => depth += 1,
                Token::RParen | Token::RBracket => depth = depth.saturating_sub(1),
                _ => {}
            }
            let ends_list = is_keyword(token, &["FROM"]) && !is_keyword(&before.0, &["DISTINCT", "AS"]);
            if depth == 0 && (ends_list || *token == Token::Comma) {
                ranges.push(self.tokens[first].1.start..before.1.end);
                first = at + 1;
                if ends_list {
                    break;
                }
            }
        }
        ranges
    }

    /// Gives the select list of a simple view the view's column names, and returns true if that was possible. A
    /// subquery around the text would do so for any view, but could not be updated.
    fn edit_select_list(&mut self, query: &ast::Query, names: &[String]) -> bool {
        let ast::SetExpr::Select(select) = query.body.as_ref() else { return false };
        let ungrouped = matches!(&select.group_by, ast::GroupByExpr::Expressions(list, _) if list.is_empty());
        let ranges = self.select_list_ranges();
        // ORDER BY and GROUP BY may refer to the names that would be replaced.
        let names_are_free = names == self.view.names || (ungrouped && query.order_by.is_none());
        if query.with.is_some()
            || select.distinct.is_some()
            || !names_are_free
            || ranges.len() != select.projection.len()
        {
            return false;
        }
        let (mut edits, mut labels) = (Vec::new(), names.iter().zip(&self.view.names));
        for (item, range) in select.projection.iter().zip(ranges) {
            let place = match item {
                SelectItem::UnnamedExpr(_) => (range.end..range.end, " AS "),
                SelectItem::ExprWithAlias { alias, .. } => (self.range_of(alias), ""),
                SelectItem::Wildcard(_) if self.mentions.relations.len() == 1 && is_one_table(&select.from) => {
                    let count = self.source_named(&self.mentions.relations[0].0).map(|source| source.columns.len());
                    let Some(count) = count else { return false };
                    let items = labels.by_ref().take(count).map(|(label, name)| labelled(name, label));
                    edits.push((range, items.collect::<Vec<_>>().join(", ")));
                    continue;
                }
                _ => return false,
            };
            if let Some((label, _)) = labels.next().filter(|(label, name)| label != name) {
                edits.push((place.0, format!("{}{}", place.1, quote_identifier(label))));
            }
        }
        if self.mentions.relations.len() == 1 && is_one_table(&select.from) {
            self.mentions.has_implicit_columns = false;
        }
        self.edits.extend(edits);
        true
    }

    /// Qualifies a token with its present schema, if it names a user-defined operator.
    fn edit_operator(&mut self, at: usize) -> Option<()> {
        let [(earlier, qualifier), (before, _), (token, range)] = &self.tokens[at - 2..=at] else { return None };
        let (written, start) = match (earlier, before) {
            (Token::Word(schema), Token::Period) => {
                let schema =
                    if schema.quote_style.is_some() { schema.value.clone() } else { schema.value.to_lowercase() };
                (vec![schema, token.to_string()], qualifier.start)
            }
            _ => (vec![token.to_string()], range.start),
        };
        let operator = self
            .catalog
            .routines
            .by_id(self.view.routines_named(&written).next()?)
            .filter(|it| !it.kind.is_callable())?;
        let name = format!("{}.{token}", quote_identifier(&operator.schema));
        let edit = match before {
            Token::Period | Token::LParen => (start..range.end, name),
            _ => (self.tokens[at - 1].1.end..range.end, format!(" OPERATOR({name})")),
        };
        self.edits.push(edit);
        Some(())
    }

    /// Replaces the name of a user-defined type or row type with its present one.
    fn edit_type(&mut self, ty: &ast::DataType) -> Option<()> {
        let parts = crate::name::written_type_name(ty);
        let source = self.view.type_sources().find(|source| source.written[1..] == parts)?;
        let present = if self.qualifies {
            self.catalog.qualified_name_by_id(source.id)?
        } else {
            self.lookup.user_type_name(source.id)?
        };
        if let ast::DataType::Custom(name, _) = array_element(ty).unwrap_or(ty) {
            let range = self.range_of(name.0.first()?.as_ident()?).start..self.range_of(name.0.last()?.as_ident()?).end;
            self.edits.push((range, present));
            return Some(());
        }
        // A name that the parser has as a keyword comes without its place.
        let mut in_cast = Vec::new();
        for ((before, _), (token, range)) in self.tokens.iter().zip(&self.tokens[1..]) {
            let is_type =
                *before == Token::DoubleColon || (is_keyword(before, &["AS"]) && in_cast.last() == Some(&true));
            match token {
                Token::LParen => in_cast.push(is_keyword(before, &["CAST"])),
                Token::RParen => _ = in_cast.pop(),
                _ if is_type && is_keyword(token, &[&parts[0]]) => self.edits.push((range.clone(), present.clone())),
                _ => {}
            }
        }
        Some(())
    }

    fn edit_collation(&mut self, name: &ast::ObjectName) -> Option<()> {
        let current = self.lookup.collation_name(*self.view.collations.get(&name_parts(name).ok()?)?)?;
        let range = self.range_of(name.0.first()?.as_ident()?).start..self.range_of(name.0.last()?.as_ident()?).end;
        self.edits.push((range, current));
        Some(())
    }

    /// Replaces a relation's name with its present one, and hides later changes to it behind an alias.
    fn edit_relation(&mut self, name: &ast::ObjectName, alias: Option<&ast::TableAlias>) -> Option<()> {
        let source = self.source_named(name)?;
        let (first, last) = (name.0.first()?.as_ident()?, name.0.last()?.as_ident()?);
        let ((schema, current), written) = (self.catalog.name_by_id(source.id)?, case_fold_ident(last));
        let mut text = match self.qualifies || self.mentions.cte_names.contains(current) {
            true => format!("{}.{}", quote_identifier(schema), quote_identifier(current)),
            false => self.lookup.relation_name(source.id)?,
        };
        let mut column_list = String::new();
        let table = self.catalog.table_by_id(source.id);
        let columns = table.map_or_else(Vec::new, |table| table.visible_columns().collect());
        let old_name = |at: usize| source.columns.iter().find(|(position, _)| *position == at).map(|(_, name)| name);
        let changed = table.is_some()
            && !columns.iter().map(|(at, it)| (*at, &it.name)).eq(source.columns.iter().map(|(at, name)| (*at, name)));
        let needs_subquery =
            changed && (self.mentions.has_implicit_columns || alias.is_some_and(|it| !it.columns.is_empty()));
        let before = self.tokens[..self.token_at(self.range_of(first).start)].last().cloned();
        let keyword = |word| before.clone().filter(|(token, _)| is_keyword(token, &[word])).map(|(_, range)| range);
        if needs_subquery {
            if let Some(range) = keyword("ONLY") {
                self.edits.push((range, String::new()));
                text.insert_str(0, "ONLY ");
            }
            let item = |(at, old): &(usize, String)| match columns.iter().find(|(position, _)| position == at) {
                Some((_, column)) => labelled(&column.name, old),
                None => format!("NULL AS {}", quote_identifier(old)),
            };
            text = format!("(SELECT {} FROM {text})", source.columns.iter().map(item).collect::<Vec<_>>().join(", "));
        } else if changed {
            let label =
                |(at, name): (usize, &String)| old_name(at).cloned().unwrap_or_else(|| self.unused_name(name, source));
            let labels: Vec<String> = columns.iter().map(|(at, column)| label((*at, &column.name))).collect();
            if !labels.iter().eq(columns.iter().map(|(_, column)| &column.name)) {
                column_list = format!("({})", quoted_list(labels.iter()));
            }
        }
        match alias {
            Some(alias) => {
                self.edits.push((self.range_of(&alias.name).end..self.range_of(&alias.name).end, column_list))
            }
            None if needs_subquery || current != written || !column_list.is_empty() => {
                text.push_str(&format!(" {}{column_list}", quote_identifier(&written)));
                self.remove_schema_of_columns(&written, None);
            }
            None => self.remove_schema_of_columns(&written, Some(schema)),
        }
        // `TABLE name` takes neither a subquery nor an alias.
        if let Some(range) = keyword("TABLE").filter(|_| changed || current != written) {
            self.edits.push((range, "SELECT * FROM".to_owned()));
        }
        self.edits.push((self.range_of(first).start..self.range_of(last).end, text));
        Some(())
    }

    /// Returns a name for a column that is newer than the view, which nothing in the query can refer to.
    fn unused_name(&self, name: &str, source: &ViewSource) -> String {
        let is_used = |name: &str| {
            let is_name =
                |token: &Token| matches!(token, Token::Word(word) if word.value.to_lowercase() == name.to_lowercase());
            self.tokens.iter().any(|(token, _)| is_name(token)) || source.columns.iter().any(|(_, old)| old == name)
        };
        let mut candidates = std::iter::once(name.to_owned()).chain((1..).map(|number| format!("{name}_{number}")));
        candidates.find(|name| !is_used(name)).unwrap_or_default()
    }

    /// Shortens `schema.table.column` to `table.column`, unless the schema is the one to `keep`.
    fn remove_schema_of_columns(&mut self, table: &str, keep: Option<&str>) {
        for parts in &self.mentions.qualified_columns {
            if let [.., schema, name, _] = parts.as_slice()
                && case_fold_ident(name) == table
                && keep != Some(case_fold_ident(schema).as_str())
            {
                self.edits.push((self.range_of(&parts[0]).start..self.range_of(name).start, String::new()));
            }
        }
    }
}

fn is_one_table(from: &[ast::TableWithJoins]) -> bool {
    matches!(from, [ast::TableWithJoins { relation: TableFactor::Table { args: None, .. }, joins }] if joins.is_empty())
}
