//! Records what the names in a `RETURN` or `BEGIN ATOMIC` body mean, beyond what is recorded for a view.

use std::borrow::Cow;
use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rockpool_catalog::{NameSite, NameSites, PinnedBody, SiteKind, Table, ViewSource};
use rockpool_parser::name::case_fold_ident;

use rockpool_types::{Result, Type};
use sqlparser::ast::{self, SelectItem, SelectItemQualifiedWildcardKind};
use sqlparser::tokenizer::Span;

use crate::bind::target::Target;
use crate::bind::{Binder, ScopeColumn, ScopeTable};

/// A body as part of a plan's key. It may be long, so it is compared by address first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedBody(pub Arc<PinnedBody>);

impl Ord for SharedBody {
    fn cmp(&self, other: &Self) -> Ordering {
        if Arc::ptr_eq(&self.0, &other.0) { Ordering::Equal } else { self.0.cmp(&other.0) }
    }
}

impl PartialOrd for SharedBody {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[derive(Default)]
pub(super) struct BodyNotes {
    /// The types whose labels or fields the text relies on, with the positions of those fields.
    types: BTreeMap<Type, BTreeSet<usize>>,
    sites: NameSites,
}

fn span_of(name: &ast::ObjectName) -> Span {
    Span::union_iter(name.0.iter().filter_map(|part| Some(part.as_ident()?.span)))
}

fn column_site(table: &ScopeTable, column: &ScopeColumn) -> NameSite {
    let (object, number) = column.source.filter(|_| table.is_target).unwrap_or_default();
    // The keys of ON CONFLICT take no qualifier.
    let qualifier = table.name.clone().filter(|_| !table.is_target || table.relation.is_some()).unwrap_or_default();
    NameSite { qualifier, ..NameSite::new(SiteKind::Column, &column.name, object, number as u32) }
}

impl Binder<'_> {
    /// Binds a statement of a body, and adds what its names mean to `pinned`.
    pub fn pin_statement(&mut self, statement: &ast::Statement, pinned: &mut PinnedBody) -> Result<()> {
        self.routines.notes = Some(RefCell::default());
        let (_, sources) = self.collect_sources(|binder| binder.bind_rows_statement(statement))?;
        let BodyNotes { types, sites } = self.routines.notes.take().unwrap_or_default().into_inner();
        let types = types
            .into_iter()
            .map(|(ty, used)| ViewSource { used: Vec::from_iter(used), ..ViewSource::of_type(&[], &ty) });
        for source in sources.into_iter().chain(types) {
            match pinned.view.sources.iter_mut().find(|it| it.id == source.id && it.written == source.written) {
                Some(known) => {
                    known.used.extend(source.used);
                    known.used.sort_unstable();
                    known.used.dedup();
                }
                None => pinned.view.sources.push(source),
            }
        }
        pinned.view.collations.append(&mut self.collations.named);
        pinned.sites.extend(sites);
        Ok(())
    }

    fn body_notes(&self) -> Option<&RefCell<BodyNotes>> {
        self.routines.notes.as_ref().filter(|_| !self.views.is_expanding())
    }

    /// Notes that the text relies on one field of a type, or else on all its fields or labels.
    pub(in crate::bind) fn note_type_use(&self, ty: &Type, field: Option<&str>) {
        let Some(notes) = self.body_notes() else { return };
        let ty = ty.without_domain().element().unwrap_or(ty).without_domain();
        if ty.user_defined().is_some() {
            let names = ty.fields().into_iter().flat_map(|fields| fields.names()).enumerate();
            let used = names.filter(|(_, name)| field.is_none_or(|field| field == *name)).map(|(at, _)| at);
            notes.borrow_mut().types.entry(ty.clone()).or_default().extend(used);
        }
    }

    fn note_sites<S: IntoIterator<Item = NameSite>>(&self, span: Span, sites: impl FnOnce() -> S) {
        if let Some(notes) = self.body_notes().filter(|_| span != Span::empty()) {
            let range = (self.source.byte_offset(span.start), self.source.byte_offset(span.end));
            notes.borrow_mut().sites.entry(range).or_insert_with(|| sites().into_iter().collect());
        }
    }

    pub(in crate::bind) fn note_target(&self, name: &ast::ObjectName, alias: Option<&str>, entry: &ScopeTable) {
        self.note_sites(span_of(name), || {
            let site = NameSite::new(SiteKind::Target, entry.name.as_ref()?, entry.relation?, 0);
            Some(NameSite { qualifier: alias.unwrap_or_default().to_owned(), ..site })
        });
    }

    /// Notes a column that is named in SET, or in the list of INSERT or ON CONFLICT.
    pub(in crate::bind) fn note_target_column(&self, name: Option<&ast::Ident>, target: &Target) {
        let Some(name) = name else { return };
        self.note_sites(name.span, || {
            let name = case_fold_ident(name);
            let column = target.entry.columns.iter().find(|column| column.name == name)?;
            Some(NameSite { qualifier: String::new(), ..column_site(&target.entry, column) })
        });
    }

    /// Notes a name that was bound as a column, if the target of a change is in scope.
    pub(in crate::bind) fn note_column(&self, parts: &[ast::Ident], names: &[String]) {
        let Some((name, qualifiers)) = names.split_last().filter(|_| self.notes_near_target()) else { return };
        self.note_sites(Span::union_iter(parts.iter().map(|part| part.span)), || {
            let tables = self.scopes.iter().rev().flat_map(|scope| &scope.tables);
            tables.filter(|table| qualifiers.is_empty() || table.name.as_ref() == qualifiers.last()).find_map(|table| {
                let column = table.columns.iter().find(|it| it.name == *name && (it.bare || !qualifiers.is_empty()))?;
                Some(column_site(table, column))
            })
        });
    }

    fn notes_near_target(&self) -> bool {
        self.body_notes().is_some() && self.scopes.iter().flat_map(|scope| &scope.tables).any(|table| table.is_target)
    }

    /// Notes a name that is no column, if it is that of a parameter or of one of its fields.
    pub(in crate::bind) fn note_parameter(&self, parts: &[ast::Ident], names: &[String]) {
        let Some(variables) = self.body_notes().and(self.variables()) else { return };
        let known = variables.names.iter().zip(&variables.shapes).filter(|(it, _)| names.starts_with(&it.parts));
        let Some((name, shape)) = known.max_by_key(|(it, _)| it.parts.len()) else { return };
        if let Some(field) = names.get(name.parts.len()) {
            self.note_type_use(&shape.ty, Some(field));
        }
        let kind = match names {
            _ if name.parts.len() > 1 => SiteKind::OwnName,
            [_] if self.notes_near_target() => SiteKind::Parameter,
            _ => return,
        };
        self.note_sites(parts[0].span, || [NameSite::new(kind, &names[0], 0, name.slot as u32 + 1)]);
    }

    /// Notes the columns of an item of RETURNING, if it is a `*`.
    pub(in crate::bind) fn note_returned_star(&self, item: &SelectItem) {
        match item {
            SelectItem::Wildcard(star) => self.note_sites(star.wildcard_token.0.span, || {
                let tables = self.scopes.last().into_iter().flat_map(|scope| &scope.tables);
                tables.flat_map(|table| table.columns.iter().filter(|it| it.bare).map(|it| column_site(table, it)))
            }),
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), star) => {
                let table = self.find_star_table(name).into_iter().filter(|table| table.is_target);
                let sites = || table.flat_map(|table| table.columns.iter().map(|it| column_site(table, it)));
                self.note_sites(span_of(name).union(&star.wildcard_token.0.span), sites);
            }
            _ => {}
        }
    }

    pub(in crate::bind) fn note_arbiters(&self, target: &ast::ObjectName, table: &Table, indexes: &[usize]) {
        let (end, site) =
            (span_of(target).end, |at: &usize| NameSite::new(SiteKind::Arbiter, "", table.id, table.indexes[*at].id));
        self.note_sites(Span::new(end, end), || indexes.iter().map(site));
    }

    /// Returns the position of the index that ON CONSTRAINT names. In a body, that is the one which it named at first.
    pub(in crate::bind) fn find_arbiter_constraint(
        &self,
        written: &ast::ObjectName,
        name: &str,
        table: &Table,
    ) -> Option<usize> {
        let mut sites = self.views.body().into_iter().flat_map(|body| body.sites.values().flatten());
        let pinned = sites.find(|it| it.kind == SiteKind::Constraint && it.object == table.id && it.name == name);
        let at = pinned
            .and_then(|site| table.indexes.iter().position(|index| index.constraint && index.id == site.number))
            .or_else(|| table.indexes.iter().position(|index| index.constraint && index.name == name))?;
        self.note_sites(span_of(written), || {
            [NameSite::new(SiteKind::Constraint, name, table.id, table.indexes[at].id)]
        });
        Some(at)
    }

    /// Returns a target's table with the names that the expressions in the keys of ON CONFLICT know.
    pub(in crate::bind) fn table_as_written<'t>(&self, target: &'t Target) -> Cow<'t, Table> {
        let mut table = Cow::Borrowed(target.table().as_ref());
        let mut sources = self.views.pinned().into_iter().flat_map(|view| &view.sources);
        if let Some(source) = sources.find(|it| it.id == table.id && !it.is_type()) {
            let table = table.to_mut();
            table.name = source.written.last().cloned().unwrap_or_default();
            for (at, column) in table.columns.iter_mut().enumerate() {
                column.name = source.columns.iter().find(|it| it.0 == at).map(|it| it.1.clone()).unwrap_or_default();
            }
        }
        table
    }
}
