//! Sorts the queries of a WITH RECURSIVE topologically, since each may refer to later ones.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use rockpool_parser::name::{case_fold_ident, name_parts};
use rockpool_types::{Result, SqlError};
use sqlparser::ast::{self, Visit, Visitor};

use super::CTE_BINDINGS_MAX;

/// The unqualified names in a query's FROM clauses, and those that its own WITH clauses define.
#[derive(Default)]
struct Names {
    read: BTreeSet<String>,
    defined: BTreeSet<String>,
}

impl Visitor for Names {
    type Break = ();

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
        self.defined
            .extend(query.with.iter().flat_map(|with| &with.cte_tables).map(|cte| case_fold_ident(&cte.alias.name)));
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &ast::TableFactor) -> ControlFlow<()> {
        if let ast::TableFactor::Table { name, args: None, .. } = factor {
            self.read.extend(name_parts(name).into_iter().filter(|parts| parts.len() == 1).flatten());
        }
        ControlFlow::Continue(())
    }
}

pub(super) fn in_dependency_order(with: &ast::With) -> Result<Vec<&ast::Cte>> {
    let ctes = &with.cte_tables;
    if !with.recursive || !(2..=CTE_BINDINGS_MAX).contains(&ctes.len()) {
        return Ok(ctes.iter().collect());
    }
    let positions: BTreeMap<String, usize> = ctes.iter().map(|cte| case_fold_ident(&cte.alias.name)).zip(0..).collect();
    let mut waiting: Vec<(usize, BTreeSet<usize>)> = Vec::new();
    for (at, cte) in ctes.iter().enumerate() {
        let mut names = Names::default();
        let _ = cte.query.visit(&mut names);
        let read = names.read.difference(&names.defined).filter_map(|name| positions.get(name).copied());
        waiting.push((at, read.filter(|other| *other != at).collect()));
    }
    let mut sorted = Vec::new();
    while let Some(ready) = waiting.iter().position(|(_, needs)| needs.is_empty()) {
        let (at, _) = waiting.remove(ready);
        for (_, needs) in &mut waiting {
            needs.remove(&at);
        }
        sorted.push(&ctes[at]);
    }
    if waiting.is_empty() { Ok(sorted) } else { Err(SqlError::unsupported("mutual recursion between WITH queries")) }
}
