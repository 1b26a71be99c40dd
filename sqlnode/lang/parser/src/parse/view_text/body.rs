//! Renders a `RETURN` or `BEGIN ATOMIC` body: as a view, except for parameters and the targets of changes.

use std::collections::BTreeSet;

use rockpool_catalog::{Catalog, NameSite, PinnedBody, SiteKind, View};
use rockpool_types::{CatalogLookup, Result, quote_identifier};
use sqlparser::ast::Visit;

use super::{Mentions, Renderer, replace_ranges};
use crate::{SyntaxTree, parse};

/// Returns the statements of a body whose routine is now called `routine_name`.
pub fn render_body(
    catalog: &Catalog,
    body: &PinnedBody,
    routine_name: &str,
    lookup: &dyn CatalogLookup,
) -> Result<String> {
    let (view, statements) = (&body.view, parse(&body.view.query)?);
    let Some(first) = statements.first() else { return Ok(String::new()) };
    let mut renderer = Renderer { qualifies: true, ..Renderer::new(catalog, lookup, view, first.source())? };
    let (starts, mut labels): (BTreeSet<_>, _) =
        (body.sites.keys().map(|(start, _)| *start).collect(), BTreeSet::new());
    for statement in &statements {
        let (SyntaxTree::Sql(tree), mut mentions) = (statement.tree(), Mentions::default()) else { continue };
        let _ = tree.visit(&mut mentions);
        let is_site = |first| starts.contains(&renderer.range_of(first).start);
        let sources =
            mentions.relations.iter().filter(|(name, _)| !name.0.iter().filter_map(|it| it.as_ident()).any(is_site));
        mentions.relations = sources.cloned().collect();
        labels.extend(mentions.labels.iter().map(|name| renderer.range_of(name).end));
        renderer.mentions = mentions;
        renderer.edit_mentions();
    }
    renderer.edit_row_calls(&labels);
    let new_names = new_column_names(catalog, view);
    for (&(start, end), sites) in body.sites.iter().filter(|(_, sites)| !sites.is_empty()) {
        let written = view.query.get(start..end).unwrap_or_default();
        let (is_star, has_schema) = (written.ends_with('*'), written.matches('.').count() > 1);
        let respell = |site: &NameSite| {
            let is_unclear = has_schema || new_names.contains(&site.name) || (is_star && !new_names.is_empty());
            let (text, label) = (respell_site(catalog, site, routine_name, is_unclear)?, quote_identifier(&site.name));
            let needs_label = (is_star || labels.contains(&end)) && !text.ends_with(&format!(".{label}"));
            Some(if needs_label { format!("{text} AS {label}") } else { text })
        };
        let items: Option<Vec<String>> = sites.iter().map(respell).collect();
        renderer
            .edits
            .extend(items.map(|items| (start..end, if is_star { " " } else { "" }.to_owned() + &items.join(", "))));
    }
    // The constants come last, since the sites are places in the stored text.
    let query = replace_ranges(&view.query, renderer.edits);
    Ok(catalog.view_query(&View { query, constants: view.constants.clone(), ..View::default() }))
}

/// Returns the names that columns have been given since the text was stored.
fn new_column_names<'c>(catalog: &'c Catalog, view: &View) -> BTreeSet<&'c String> {
    let mut names = BTreeSet::new();
    for source in view.sources.iter().filter(|source| !source.is_type()) {
        let columns = catalog.table_by_id(source.id).into_iter().flat_map(|table| table.visible_columns());
        names.extend(
            columns.filter(|(at, it)| !source.columns.contains(&(*at, it.name.clone()))).map(|(_, it)| &it.name),
        );
    }
    names
}

/// Returns `None` if the text can stay. `is_unclear` is true if it might now mean another column.
fn respell_site(catalog: &Catalog, site: &NameSite, routine_name: &str, is_unclear: bool) -> Option<String> {
    let (table, qualifier) = (catalog.table_by_id(site.object), quote_identifier(&site.qualifier));
    let if_renamed = |present: &str| (present != site.name).then(|| quote_identifier(present));
    match site.kind {
        SiteKind::Target if site.qualifier.is_empty() && table?.name != site.name => {
            Some(format!("{} AS {}", catalog.qualified_name_by_id(site.object)?, quote_identifier(&site.name)))
        }
        SiteKind::Target => catalog.qualified_name_by_id(site.object),
        SiteKind::Column => {
            let column = table.and_then(|table| table.columns.get((site.number as usize).checked_sub(1)?));
            let name =
                column.and_then(|it| if_renamed(&it.name)).or(is_unclear.then(|| quote_identifier(&site.name)))?;
            Some(if site.qualifier.is_empty() { name } else { format!("{qualifier}.{name}") })
        }
        SiteKind::Constraint => if_renamed(&table?.indexes.iter().find(|index| index.id == site.number)?.name),
        SiteKind::Parameter => is_unclear.then(|| format!("(${})", site.number)),
        SiteKind::OwnName => if_renamed(routine_name),
        SiteKind::Arbiter => None,
    }
}
