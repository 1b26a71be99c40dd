//! Types that carry their definition: enums, domains, composite types, ranges and multiranges.
//!
//! Their values reuse the representations of other types, so comparing, hashing and storing them needs no type.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, LazyLock};

use super::{BaseType, EnumLabels, Record, Type, TypeCategory, Value, quote_identifier};
use crate::context::PG_CATALOG;

/// One version of a type's definition. All versions of a type are equal.
pub struct DerivedType {
    pub oid: u32,
    pub array_oid: u32,
    pub schema: String,
    pub name: String,
    pub kind: TypeKind,
    // These summarize the nested types, which would take exponential time to walk.
    depth: usize,
    has_domain: bool,
    has_json: bool,
    contained: BTreeSet<u32>,
}

#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum TypeKind {
    /// Values are the sort keys of their labels, as [`Value::Bytea`].
    Enum(EnumLabels),
    /// Values are those of this type. The constraints are in the catalog, and the executor checks them.
    Domain(Type),
    /// Values are [`Value::Record`].
    Composite(CompositeFields),
    /// A range of this type.
    Range(Type),
    /// A set of ranges of this range type.
    Multirange(Type),
    /// A built-in type whose values are [`Value::Bytea`].
    Base(BaseType),
    /// A reference that has yet to be looked up in the catalog: by OID, or by name if that is 0.
    Unresolved,
}

/// The fields of a composite type, without dropped ones.
#[derive(Clone, Debug)]
pub struct CompositeFields {
    names: Arc<[String]>,
    types: Vec<Type>,
}

impl FromIterator<(String, Type)> for CompositeFields {
    fn from_iter<I: IntoIterator<Item = (String, Type)>>(fields: I) -> Self {
        let (names, types): (Vec<_>, _) = fields.into_iter().unzip();
        CompositeFields { names: names.into(), types }
    }
}

impl CompositeFields {
    pub fn names(&self) -> &[String] {
        &self.names
    }

    pub fn types(&self) -> &[Type] {
        &self.types
    }

    /// Builds a value from its first fields. The others are NULL.
    pub fn value(&self, values: impl IntoIterator<Item = Value>) -> Value {
        let fields = self.types.iter().cloned().zip(values.into_iter().chain(std::iter::repeat(Value::Null))).collect();
        Value::Record(Arc::new(Record { fields, names: Some(self.names.clone()) }))
    }
}

/// Each built-in range type, followed by its multirange type.
pub(super) static RANGE_TYPES: LazyLock<[[Type; 2]; 6]> = LazyLock::new(|| {
    let types = [
        ("int4", Type::Int4, 3904, (4451, 6150)),
        ("num", Type::Numeric(None), 3906, (4532, 6151)),
        ("ts", Type::Timestamp(None), 3908, (4533, 6152)),
        ("tstz", Type::Timestamptz(None), 3910, (4534, 6153)),
        ("date", Type::Date, 3912, (4535, 6155)),
        ("int8", Type::Int8, 3926, (4536, 6157)),
    ];
    types.map(|(prefix, subtype, oid, multi)| {
        let range = Type::derive((oid, oid + 1), PG_CATALOG, &format!("{prefix}range"), TypeKind::Range(subtype));
        [range.clone(), Type::derive(multi, PG_CATALOG, &format!("{prefix}multirange"), TypeKind::Multirange(range))]
    })
});

impl Type {
    /// Defines a type, given its own OID and that of its array type.
    pub fn derive((oid, array_oid): (u32, u32), schema: &str, name: &str, kind: TypeKind) -> Type {
        let parts = match &kind {
            TypeKind::Domain(base) => std::slice::from_ref(base),
            TypeKind::Composite(fields) => fields.types(),
            _ => &[],
        };
        let inner = parts.iter().filter_map(Type::user_defined).flat_map(|part| &part.contained);
        Type::Derived(Arc::new(DerivedType {
            oid,
            array_oid,
            schema: schema.to_owned(),
            name: name.to_owned(),
            depth: 1 + parts.iter().map(Type::nesting_depth).max().unwrap_or(0),
            has_domain: matches!(kind, TypeKind::Domain(_)) || parts.iter().any(Type::has_domain),
            has_json: parts.iter().any(Type::has_json),
            contained: inner.copied().chain([oid]).collect(),
            kind,
        }))
    }

    /// Refers to a user-defined type, or an array of one, where there is no catalog to look it up in.
    pub fn unresolved_oid(oid: u32) -> Type {
        Type::derive((oid, 0), "", "", TypeKind::Unresolved)
    }

    /// Like [`Type::unresolved_oid`], for a name as SQL writes it.
    pub fn unresolved_name(name: &str) -> Type {
        Type::derive((0, 0), "", name, TypeKind::Unresolved)
    }

    #[inline]
    pub fn kind(&self) -> Option<&TypeKind> {
        match self {
            Type::Derived(derived) => Some(&derived.kind),
            _ => None,
        }
    }

    /// Returns the definition of this type or of its elements, unless that is built in.
    #[inline]
    pub fn user_defined(&self) -> Option<&DerivedType> {
        match self.element().unwrap_or(self) {
            Type::Derived(derived) if derived.schema != PG_CATALOG => Some(derived),
            _ => None,
        }
    }

    /// Returns the type that a domain is finally based on. Any other type is returned as it is.
    #[inline]
    pub fn without_domain(&self) -> &Type {
        let mut ty = self;
        while let Some(TypeKind::Domain(base)) = ty.kind() {
            ty = base;
        }
        ty
    }

    #[inline]
    pub fn is_domain(&self) -> bool {
        matches!(self.kind(), Some(TypeKind::Domain(_)))
    }

    /// True for a domain, and for a type that has one among its elements or fields at any depth.
    #[inline]
    pub fn has_domain(&self) -> bool {
        self.user_defined().is_some_and(|derived| derived.has_domain)
    }

    /// Like [`Type::has_domain`], for `json` and `jsonb`.
    pub(crate) fn has_json(&self) -> bool {
        matches!(self.element().unwrap_or(self), Type::Json | Type::Jsonb)
            || self.user_defined().is_some_and(|it| it.has_json)
    }

    /// True if this is the user-defined type with that OID, or is built from it.
    pub fn contains_type(&self, oid: u32) -> bool {
        self.user_defined().is_some_and(|derived| derived.contained.contains(&oid))
    }

    /// Returns how many user-defined types are nested in each other in this type.
    pub fn nesting_depth(&self) -> usize {
        self.user_defined().map_or(0, |derived| derived.depth)
    }

    /// Returns the fields of a composite type, or of a domain over one.
    pub fn fields(&self) -> Option<&CompositeFields> {
        match self.without_domain().kind()? {
            TypeKind::Composite(fields) => Some(fields),
            _ => None,
        }
    }

    pub fn enum_labels(&self) -> Option<&EnumLabels> {
        match self.kind()? {
            TypeKind::Enum(labels) => Some(labels),
            _ => None,
        }
    }

    /// Returns the type of the bounds of a range or multirange type.
    pub fn range_subtype(&self) -> Option<&Type> {
        match self.kind()? {
            TypeKind::Range(subtype) => Some(subtype),
            TypeKind::Multirange(range) => range.range_subtype(),
            _ => None,
        }
    }

    /// Returns the range and multirange type whose bounds have this type.
    pub fn range_types(&self) -> Option<&'static [Type; 2]> {
        RANGE_TYPES.iter().find(|[range, _]| range.range_subtype() == Some(self))
    }

    /// Returns a name that means this type under any search path.
    pub fn qualified_name(&self) -> String {
        let Some(derived) = self.user_defined() else { return self.to_string() };
        let suffix = if self.element().is_some() { "[]" } else { "" };
        format!("{}.{}{suffix}", quote_identifier(&derived.schema), quote_identifier(&derived.name))
    }
}

impl DerivedType {
    fn identity(&self) -> (u32, &str) {
        (self.oid, if self.oid == 0 { &self.name } else { "" })
    }

    pub(super) fn length(&self) -> i16 {
        match &self.kind {
            TypeKind::Enum(_) => 4,
            TypeKind::Base(base) => base.length(),
            TypeKind::Domain(base) => base.length(),
            _ => -1,
        }
    }

    pub(super) fn category(&self) -> TypeCategory {
        match &self.kind {
            TypeKind::Enum(_) => TypeCategory::User,
            TypeKind::Base(base) => base.category(),
            TypeKind::Domain(base) => base.category(),
            _ => TypeCategory::Pseudo,
        }
    }
}

impl PartialEq for DerivedType {
    fn eq(&self, other: &Self) -> bool {
        self.identity() == other.identity()
    }
}

impl Eq for DerivedType {}

impl PartialOrd for DerivedType {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for DerivedType {
    fn cmp(&self, other: &Self) -> Ordering {
        self.identity().cmp(&other.identity())
    }
}

impl Hash for DerivedType {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.identity().hash(state);
    }
}

impl fmt::Debug for DerivedType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self} ({})", self.oid)
    }
}

/// Formats the name as the default search path would show it.
impl fmt::Display for DerivedType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.schema != "public" && !self.schema.starts_with("pg_") {
            write!(f, "{}.", quote_identifier(&self.schema))?;
        }
        f.write_str(&quote_identifier(&self.name))
    }
}
