//! Looks up user-defined types, and resolves the references to them when the catalog is loaded.
//!
//! Entries store only a type's OID, so a change to a type rewrites no other entry. A table or view is also a composite
//! type, with the relation's own OID. The OID of its array type is the complement of that.

use std::collections::BTreeMap;
use std::sync::Arc;

use rockpool_types::codec::decode_value;
use rockpool_types::{EnumLabels, Result, SqlError, SqlState, Type, TypeKind, Value, name_parts};

use super::temporary::resolve_schema_name;
use super::user_type::{Domain, TypeDefinition, UserType};
use super::{Catalog, Relation, StoredExpr, Table, TableColumn};

/// Maximum number of domains, composite types and enums that are nested in each other.
pub(super) const TYPE_DEPTH_MAX: usize = 12;

#[derive(Clone, Debug, Default)]
pub(super) struct Types {
    entries: BTreeMap<u32, Arc<UserType>>,
    names: BTreeMap<(String, String), u32>,
    /// All user-defined types, and the row types that a table or another type refers to.
    pub(super) resolved: BTreeMap<u32, Type>,
}

/// True for a reference to a type that does not exist. Within DROP ... CASCADE, these mark what must go next.
pub fn is_dangling(ty: &Type) -> bool {
    matches!(ty.kind(), Some(TypeKind::Unresolved))
}

fn composite(columns: &[TableColumn], mut link: impl FnMut(&Type) -> Type) -> TypeKind {
    let visible = columns.iter().filter(|column| !column.dropped && !column.hidden);
    TypeKind::Composite(visible.map(|column| (column.name.clone(), link(&column.ty))).collect())
}

fn row_type(table: &Table, link: impl FnMut(&Type) -> Type) -> Type {
    Type::derive((table.id, !table.id), &table.schema, &table.name, composite(&table.columns, link))
}

fn entry_type(entry: &UserType, mut link: impl FnMut(&Type) -> Type) -> Type {
    let kind = match &entry.definition {
        TypeDefinition::Enum(labels) => {
            TypeKind::Enum(EnumLabels::new(labels.iter().map(|it| (&it.label[..], &it.key[..]))))
        }
        TypeDefinition::Domain(domain) => TypeKind::Domain(link(&domain.base)),
        TypeDefinition::Composite(attributes) => composite(attributes, link),
    };
    Type::derive((entry.id, entry.id.wrapping_add(1)), &entry.schema, &entry.name, kind)
}

/// Finds a type or an array type, given a lookup that knows no arrays.
fn with_arrays(oid: u32, mut find: impl FnMut(u32) -> Option<Type>) -> Option<Type> {
    find(oid).or_else(|| {
        [!oid, oid.wrapping_sub(1)].into_iter().filter_map(find).find(|it| it.array_oid() == oid).map(Type::array_of)
    })
}

struct Resolver<'a> {
    entries: BTreeMap<u32, &'a UserType>,
    tables: BTreeMap<u32, &'a Table>,
    resolved: BTreeMap<u32, Type>,
}

impl Resolver<'_> {
    fn link(&mut self, ty: &Type, depth: usize) -> Type {
        // Only a damaged catalog is deeper.
        let wanted = is_dangling(ty) && depth <= 2 * TYPE_DEPTH_MAX;
        wanted.then(|| with_arrays(ty.oid(), |oid| self.build(oid, depth + 1))).flatten().unwrap_or_else(|| ty.clone())
    }

    fn build(&mut self, oid: u32, depth: usize) -> Option<Type> {
        let ty = match (self.resolved.get(&oid), self.entries.get(&oid).copied(), self.tables.get(&oid).copied()) {
            (Some(known), ..) => return Some(known.clone()),
            (None, Some(entry), _) => entry_type(entry, |ty| self.link(ty, depth)),
            (None, None, table) => row_type(table?, |ty| self.link(ty, depth)),
        };
        self.resolved.insert(oid, ty.clone());
        Some(ty)
    }
}

impl Types {
    /// Builds the types, and replaces the references to them in their entries and in the tables.
    pub(super) fn resolve(entries: Vec<UserType>, tables: &mut [Table]) -> Result<Types> {
        let mut resolver = Resolver {
            entries: entries.iter().map(|entry| (entry.id, entry)).collect(),
            tables: tables.iter().map(|table| (table.id, table)).collect(),
            resolved: BTreeMap::new(),
        };
        for entry in &entries {
            resolver.build(entry.id, 0);
        }
        let in_domains = entries.iter().flat_map(UserType::expressions).flat_map(StoredExpr::user_types);
        for ty in tables.iter().flat_map(Table::user_types).chain(in_domains) {
            resolver.link(ty, 0);
        }
        let mut types = Types { resolved: resolver.resolved, ..Types::default() };
        if !types.resolved.is_empty() {
            tables.iter_mut().try_for_each(|table| types.link_table(table))?;
        }
        for mut entry in entries {
            types.link_entry(&mut entry);
            types.names.insert((entry.schema.clone(), entry.name.clone()), entry.id);
            types.entries.insert(entry.id, Arc::new(entry));
        }
        Ok(types)
    }

    fn link(&self, ty: &mut Type) {
        if is_dangling(ty)
            && let Some(found) = with_arrays(ty.oid(), |oid| self.resolved.get(&oid).cloned())
        {
            *ty = found;
        }
    }

    fn link_expressions<'e>(&self, expressions: impl IntoIterator<Item = &'e mut StoredExpr>) {
        expressions.into_iter().flat_map(StoredExpr::user_types_mut).for_each(|ty| self.link(ty));
    }

    fn link_entry(&self, entry: &mut UserType) {
        match &mut entry.definition {
            TypeDefinition::Enum(_) => {}
            TypeDefinition::Domain(domain) => {
                self.link(&mut domain.base);
                self.link_expressions(
                    domain.checks.iter_mut().map(|check| &mut check.condition).chain(&mut domain.default),
                );
            }
            TypeDefinition::Composite(attributes) => attributes.iter_mut().for_each(|it| self.link(&mut it.ty)),
        }
    }

    fn link_table(&self, table: &mut Table) -> Result<()> {
        for column in table.columns.iter_mut().filter(|column| !column.dropped) {
            self.link(&mut column.ty);
            if let Value::Bytea(undecoded) = &column.missing
                && column.ty.user_defined().is_some()
            {
                column.missing = decode_value(undecoded, &column.ty)?;
            }
            self.link_expressions(column.default.iter_mut().chain(&mut column.generated));
        }
        self.link_expressions(table.checks.iter_mut().map(|check| &mut check.condition));
        self.link_expressions(table.indexes.iter_mut().flat_map(|index| &mut index.predicate));
        let Some(job) = table.job.as_mut().map(Arc::make_mut) else { return Ok(()) };
        self.link_expressions(job.conversions.iter_mut().map(|conversion| &mut conversion.value));
        job.conversions
            .iter_mut()
            .map(|it| &mut it.input)
            .chain([&mut job.target])
            .try_for_each(|it| self.link_table(it))
    }
}

impl Table {
    /// Returns the user-defined types of the columns and in the expressions, including those of a running job.
    pub fn user_types(&self) -> Vec<&Type> {
        let columns = self.columns.iter().filter(|column| !column.dropped);
        let conversions = self.job.iter().flat_map(|job| &job.conversions);
        let expressions = columns
            .clone()
            .flat_map(|column| column.default.iter().chain(&column.generated))
            .chain(self.checks.iter().map(|check| &check.condition))
            .chain(self.indexes.iter().flat_map(|index| &index.predicate))
            .chain(conversions.clone().map(|conversion| &conversion.value));
        let of_job =
            conversions.map(|it| &it.input).chain(self.job.iter().map(|job| &job.target)).flat_map(Table::user_types);
        let own = columns.map(|column| &column.ty).filter(|ty| ty.user_defined().is_some());
        own.chain(expressions.flat_map(StoredExpr::user_types)).chain(of_job).collect()
    }

    /// The cluster's own tables have no row type, since a column of it would keep them from being migrated.
    pub fn has_row_type(&self) -> bool {
        !matches!(self.schema.as_str(), "meta" | "system")
    }
}

impl Catalog {
    /// Returns the enums, domains and composite types, ordered by OID.
    pub fn user_types(&self) -> impl Iterator<Item = &UserType> {
        self.types.entries.values().map(Arc::as_ref)
    }

    pub fn user_type(&self, oid: u32) -> Option<&UserType> {
        self.types.entries.get(&oid).map(Arc::as_ref)
    }

    pub fn user_type_named(&self, schema: &str, name: &str) -> Option<&UserType> {
        self.user_type(*self.types.names.get(&(schema.to_owned(), name.to_owned()))?)
    }

    pub fn domain(&self, ty: &Type) -> Option<&Domain> {
        if ty.is_domain() { self.user_type(ty.oid())?.as_domain() } else { None }
    }

    /// Looks up a user-defined type, a row type, or an array of one.
    pub fn type_by_oid(&self, oid: u32) -> Option<Type> {
        let of_table = |oid| self.table_by_id(oid).filter(|it| it.has_row_type()).map(|it| row_type(it, Type::clone));
        with_arrays(oid, |oid| self.types.resolved.get(&oid).cloned().or_else(|| of_table(oid)))
    }

    fn type_in_schema(&self, schema: &str, name: &str) -> Option<Type> {
        match self.relation(schema, name) {
            Some(Relation::Table(table) | Relation::View(table)) => self.type_by_oid(table.id),
            _ => self.type_by_oid(self.user_type_named(schema, name)?.id),
        }
    }

    /// Looks up a type that is not built in, using the search path if the name is unqualified.
    pub fn resolve_type(&self, parts: &[String], search_path: &[String]) -> Option<Type> {
        let find = |schema: &str, name: &str| {
            let array = || self.type_in_schema(schema, name.strip_prefix('_')?).map(Type::array_of);
            self.type_in_schema(schema, name).or_else(array)
        };
        match parts {
            [name] => search_path.iter().find_map(|schema| find(schema, name)),
            [schema, name] | [_, schema, name] => find(resolve_schema_name(schema, search_path).ok()?, name),
            _ => None,
        }
    }

    /// Like [`resolve_type`](Self::resolve_type), for a name as SQL writes it, such as `app."Mood"[]`.
    pub fn resolve_written_type(&self, text: &str, search_path: &[String]) -> Option<Type> {
        let element = text.trim_end().trim_end_matches("[]");
        let parts: Vec<String> = name_parts(element)?.into_iter().map(|(part, _)| part).collect();
        self.resolve_type(&parts, search_path)
            .map(|ty| if element == text.trim_end() { ty } else { Type::array_of(ty) })
    }

    /// Returns the present definition of a type that is unresolved, or that comes from an earlier catalog.
    pub fn current_type(&self, ty: &Type, search_path: &[String]) -> Result<Type> {
        let missing = |what: String| SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type {what} does not exist"));
        match ty.user_defined() {
            None => Ok(ty.clone()),
            Some(named) if named.oid == 0 => self
                .resolve_written_type(&named.name, search_path)
                .ok_or_else(|| missing(format!("\"{}\"", named.name))),
            Some(_) => self.type_by_oid(ty.oid()).ok_or_else(|| missing(format!("with OID {}", ty.oid()))),
        }
    }
}
