//! A `RETURN` or `BEGIN ATOMIC` body, which keeps the meaning of its names as a view does.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rockpool_types::quote_identifier;

use super::routine::{Routine, RoutineBody};
use crate::catalog::{Catalog, View, ViewSource};

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PinnedBody {
    /// The name by which the text qualifies parameters.
    pub routine_name: String,
    /// True for `RETURN`, whose text is stored as a SELECT.
    pub is_expression: bool,
    /// False for a [`RoutineBody::Standard`], whose only sources are the routines that it calls.
    pub is_complete: bool,
    /// The statements, and what their names mean.
    pub view: View,
    pub sites: NameSites,
}

/// What the names at these ranges of bytes stand for. The target of a change takes no column aliases, so a dump must
/// respell the names around it one by one. Only a `*` stands for several.
pub type NameSites = BTreeMap<(usize, usize), Vec<NameSite>>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NameSite {
    pub kind: SiteKind,
    /// The alias of the relation, if one applies.
    pub qualifier: String,
    pub name: String,
    /// The OID of the target that the name belongs to. Otherwise 0.
    pub object: u32,
    /// The number of a column or parameter, or the OID of a constraint or index.
    pub number: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SiteKind {
    Target,
    Column,
    Constraint,
    Parameter,
    /// The routine's name before that of a parameter.
    OwnName,
    /// An index that ON CONFLICT relies on, which has no text.
    Arbiter,
}

impl NameSite {
    pub fn new(kind: SiteKind, name: &str, object: u32, number: u32) -> NameSite {
        NameSite { kind, qualifier: String::new(), name: name.to_owned(), object, number }
    }
}

impl Catalog {
    /// Returns the present name of a routine, relation or type, with its schema.
    pub fn qualified_name_by_id(&self, id: u32) -> Option<String> {
        match self.routines.by_id(id).map(|it| (&it.schema[..], &it.name[..])).or_else(|| self.name_by_id(id)) {
            Some((schema, name)) => Some(format!("{}.{}", quote_identifier(schema), quote_identifier(name))),
            None => self.type_by_oid(id).map(|ty| ty.qualified_name()),
        }
    }

    /// Returns a routine's unquoted body, in whichever form it is stored.
    pub fn unquoted_body(&self, routine: &Routine) -> Option<Arc<PinnedBody>> {
        let (is_expression, pieces) = match &routine.body {
            RoutineBody::Pinned(body) => return Some(Arc::clone(body)),
            RoutineBody::Standard { is_expression, pieces } => (*is_expression, pieces),
            _ => return None,
        };
        let mut view = View { query: if is_expression { "SELECT " } else { "" }.to_owned(), ..View::default() };
        let mut named = BTreeSet::new();
        for (text, id) in pieces {
            if let Some(constant) = self.current_constant(text, *id) {
                view.query.push_str(&constant);
                view.constants.push((constant, *id));
            } else {
                view.query.extend([text.clone(), self.qualified_name_by_id(*id).unwrap_or_default()]);
                named.insert(*id);
            }
        }
        let called = named.into_iter().filter_map(|id| self.routines.by_id(id));
        view.sources = called.map(|it| ViewSource::of_routine(&[it.schema.clone(), it.name.clone()], it.id)).collect();
        Some(Arc::new(PinnedBody { routine_name: routine.name.clone(), is_expression, view, ..PinnedBody::default() }))
    }

    pub fn pinned_bodies(&self) -> impl Iterator<Item = (&Routine, &View)> {
        self.routines.all().filter_map(|routine| match &routine.body {
            RoutineBody::Pinned(body) => Some((routine.as_ref(), &body.view)),
            _ => None,
        })
    }
}
