//! The catalog entries of enums, domains and composite types.

use rockpool_types::{Result, SqlError, Store, Type};

use super::codec::{read_expression, write_expression};
use super::{Check, Reader, StoredExpr, TableColumn, Writer};

pub(super) const TYPE_KEY_TAG: u8 = 0x14;

#[derive(Clone, Debug)]
pub struct UserType {
    /// The type's OID. The next one is that of its array type.
    pub id: u32,
    pub schema: String,
    pub name: String,
    pub owner: String,
    pub definition: TypeDefinition,
}

#[derive(Clone, Debug)]
pub enum TypeDefinition {
    /// The labels in order.
    Enum(Vec<EnumLabel>),
    Domain(Domain),
    /// The attributes, including dropped ones. They have only a name and a type.
    Composite(Vec<TableColumn>),
}

#[derive(Clone, Debug)]
pub struct EnumLabel {
    /// The OID in `pg_enum`.
    pub id: u32,
    pub label: String,
    /// The stored value: see [`EnumLabels`](rockpool_types::EnumLabels).
    pub key: Vec<u8>,
    /// The number that `pg_enum` shows.
    pub sort_order: f32,
}

#[derive(Clone, Debug)]
pub struct Domain {
    pub base: Type,
    pub not_null: bool,
    /// An expression of the base type.
    pub default: Option<StoredExpr>,
    /// Ordered by name, which is the order in which they are checked.
    pub checks: Vec<Check>,
}

impl UserType {
    pub fn as_domain(&self) -> Option<&Domain> {
        match &self.definition {
            TypeDefinition::Domain(domain) => Some(domain),
            _ => None,
        }
    }

    pub fn attributes(&self) -> Option<&[TableColumn]> {
        match &self.definition {
            TypeDefinition::Composite(attributes) => Some(attributes),
            _ => None,
        }
    }

    /// Returns the types that a value is made of: a domain's base, or those of the attributes.
    pub fn parts(&self) -> impl Iterator<Item = &Type> {
        let attributes = self.attributes().unwrap_or_default().iter().filter(|it| !it.dropped);
        attributes.map(|attribute| &attribute.ty).chain(self.as_domain().map(|domain| &domain.base))
    }

    pub fn expressions(&self) -> impl Iterator<Item = &StoredExpr> {
        self.as_domain().into_iter().flat_map(|it| it.checks.iter().map(|check| &check.condition).chain(&it.default))
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut w = Writer::new();
        w.write_u32(self.id);
        [&self.schema, &self.name, &self.owner].into_iter().for_each(|text| w.write_text(text));
        match &self.definition {
            TypeDefinition::Enum(labels) => {
                w.write_byte(b'e');
                w.write_count(labels.len());
                for label in labels {
                    w.write_u32(label.id);
                    w.write_text(&label.label);
                    w.write_bytes(&label.key);
                    w.write_u32(label.sort_order.to_bits());
                }
            }
            TypeDefinition::Domain(domain) => {
                w.write_byte(b'd');
                w.write_type(&domain.base);
                w.write_bool(domain.not_null);
                w.write_optional(domain.default.as_ref(), write_expression);
                w.write_count(domain.checks.len());
                for check in &domain.checks {
                    w.write_u32(check.id);
                    w.write_text(&check.name);
                    write_expression(&mut w, &check.condition);
                    w.write_bool(check.valid);
                }
            }
            TypeDefinition::Composite(attributes) => {
                w.write_byte(b'c');
                w.write_count(attributes.len());
                for attribute in attributes {
                    w.write_bool(attribute.dropped);
                    w.write_text(&attribute.name);
                    w.write_type(&attribute.ty);
                }
            }
        }
        w.finish()
    }

    fn decode(bytes: &[u8]) -> Result<UserType> {
        let mut r = Reader::new(bytes)?;
        let (id, schema, name, owner) = (r.read_u32()?, r.read_text()?, r.read_text()?, r.read_text()?);
        let definition = match r.read_byte()? {
            b'e' => TypeDefinition::Enum(r.read_list(|r| {
                let (id, label, key) = (r.read_u32()?, r.read_text()?, r.read_bytes()?.to_vec());
                Ok(EnumLabel { id, label, key, sort_order: f32::from_bits(r.read_u32()?) })
            })?),
            b'd' => TypeDefinition::Domain(Domain {
                base: r.read_type()?,
                not_null: r.read_bool()?,
                default: r.read_optional(read_expression)?,
                checks: r.read_list(|r| {
                    let (id, name) = (r.read_u32()?, r.read_text()?);
                    Ok(Check::new(id, name, read_expression(r)?, r.read_bool()?))
                })?,
            }),
            b'c' => TypeDefinition::Composite(r.read_list(|r| {
                let dropped = r.read_bool()?;
                Ok(TableColumn { dropped, ..TableColumn::new(r.read_text()?, r.read_type()?) })
            })?),
            other => return Err(SqlError::corrupted(format!("unknown kind of type {other}"))),
        };
        Ok(UserType { id, schema, name, owner, definition })
    }

    /// Reads all entries. Their references to other user-defined types are unresolved.
    pub(super) fn read_all(store: &dyn Store) -> Result<Vec<UserType>> {
        store.peek_scan(&[1, TYPE_KEY_TAG], &[1, TYPE_KEY_TAG + 1])?.map(|pair| UserType::decode(&pair?.1)).collect()
    }
}
