//! Renders partition keys and bounds as SQL.

use rockpool_catalog::{PartitionBound, PartitionKeyPart, Partitioning, RangeEnd, Table};
use rockpool_types::{Type, Value, encode_text, quote_identifier};

use super::Definitions;
use crate::plan::{Deparser, Expr, deparse};

fn comma_separated(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}

/// Joins conditions with AND or OR.
fn joined(conditions: &[String], word: &str) -> String {
    match conditions {
        [only] => only.clone(),
        _ => format!("({})", conditions.join(&format!(" {word} "))),
    }
}

impl Definitions<'_> {
    pub fn render_key_part(&self, part: &PartitionKeyPart, table: &Table) -> String {
        match part.column {
            Some(at) => quote_identifier(&table.columns[at].name),
            None => self.render_key_expression(&part.expr, table, false),
        }
    }

    /// Renders what follows PARTITION BY.
    pub fn render_partition_key(&self, oid: u32) -> Option<String> {
        let (table, partitioning) = (self.catalog.table_by_id(oid)?, self.catalog.partitions.partitioning(oid)?);
        let element = |part| self.render_key_part(part, table);
        Some(format!(
            "{} ({})",
            partitioning.strategy.name().to_uppercase(),
            comma_separated(partitioning.key.iter().map(element))
        ))
    }

    pub(super) fn render_partition_bound(&self, oid: u32) -> Option<String> {
        let partitions = &self.catalog.partitions;
        let key = &partitions.partitioning(partitions.parent(oid)?)?.key;
        let ends = |ends: &[RangeEnd]| {
            comma_separated(ends.iter().zip(key).map(|(end, part)| match end {
                RangeEnd::Min => "MINVALUE".to_owned(),
                RangeEnd::At(value) => self.untyped_literal(value, &part.ty),
                RangeEnd::Max => "MAXVALUE".to_owned(),
            }))
        };
        Some(match partitions.bound(oid)? {
            PartitionBound::Range(from, to) => format!("FOR VALUES FROM ({}) TO ({})", ends(from), ends(to)),
            PartitionBound::List(values) => {
                format!(
                    "FOR VALUES IN ({})",
                    comma_separated(values.iter().map(|value| self.untyped_literal(value, &key[0].ty)))
                )
            }
            PartitionBound::Hash { modulus, remainder } => {
                format!("FOR VALUES WITH (modulus {modulus}, remainder {remainder})")
            }
            PartitionBound::Default => "DEFAULT".to_owned(),
        })
    }

    fn untyped_literal(&self, value: &Value, ty: &Type) -> String {
        let text = || encode_text(value, ty, &self.text);
        match value {
            Value::Null => "NULL".to_owned(),
            Value::Bool(truth) => truth.to_string(),
            Value::Int4(0..) if *ty == Type::Int4 => text(),
            Value::Numeric(number) if number.signum() >= 0 && number.scale() > 0 => text(),
            _ => format!("'{}'", text().replace('\'', "''")),
        }
    }

    fn typed_literal(&self, value: &Value, ty: &Type) -> String {
        deparse(&Expr::Constant(value.clone(), ty.clone()), &Deparser { pretty: false, table: None, text: self.text })
    }

    /// Renders the condition that the rows of a partition satisfy.
    pub fn render_partition_constraint(&self, oid: u32) -> Option<String> {
        let (partitions, mut all) = (&self.catalog.partitions, Vec::new());
        for id in partitions.lineage(oid) {
            let Some(parent) = self.catalog.parent_table(id) else { break };
            all.splice(0..0, self.bound_conditions(parent, partitions.partitioning(parent.id)?, partitions.bound(id)?));
        }
        (!all.is_empty()).then(|| joined(&all, "AND"))
    }

    fn bound_conditions(&self, parent: &Table, partitioning: &Partitioning, bound: &PartitionBound) -> Vec<String> {
        let named = |part: &PartitionKeyPart| (self.render_key_part(part, parent), part.ty.clone());
        let key: Vec<(String, Type)> = partitioning.key.iter().map(named).collect();
        let not_null = || key.iter().map(|(name, _)| format!("({name} IS NOT NULL)"));
        let negated = |conditions: Vec<String>| vec![format!("(NOT {})", joined(&conditions, "AND"))];
        let within = |from: &[RangeEnd], to: &[RangeEnd]| -> Vec<String> {
            self.range_condition(&key, from, '>').into_iter().chain(self.range_condition(&key, to, '<')).collect()
        };
        match bound {
            PartitionBound::Range(from, to) => not_null().chain(within(from, to)).collect(),
            PartitionBound::List(values) => self.list_conditions(&key[0], values.iter()),
            PartitionBound::Hash { modulus, remainder } => {
                let names = comma_separated(key.iter().map(|(name, _)| name.clone()));
                vec![format!("satisfies_hash_partition('{}'::oid, {modulus}, {remainder}, {names})", parent.id)]
            }
            PartitionBound::Default if !partitioning.values.is_empty() => {
                negated(self.list_conditions(&key[0], partitioning.values.keys()))
            }
            PartitionBound::Default if !partitioning.ranges.is_empty() => {
                let ranges = partitioning.ranges.iter().map(|(from, (to, _))| within(from, to));
                let ranges: Vec<String> =
                    ranges.filter(|range| !range.is_empty()).map(|range| joined(&range, "AND")).collect();
                negated(not_null().chain((!ranges.is_empty()).then(|| joined(&ranges, "OR"))).collect())
            }
            PartitionBound::Default => vec![],
        }
    }

    fn list_conditions<'v>(&self, (name, ty): &(String, Type), values: impl Iterator<Item = &'v Value>) -> Vec<String> {
        let (nulls, values): (Vec<&Value>, Vec<&Value>) = values.partition(|value| value.is_null());
        let literals = comma_separated(values.iter().map(|value| self.typed_literal(value, ty)));
        let test = match values.len() {
            0 => return vec![format!("({name} IS NULL)")],
            1 => format!("({name} = {literals})"),
            _ => format!("({name} = ANY (ARRAY[{literals}]))"),
        };
        if nulls.is_empty() {
            vec![format!("({name} IS NOT NULL)"), test]
        } else {
            vec![format!("(({name} IS NULL) OR {test})")]
        }
    }

    /// Spells out the comparison of a key with the lower (`>`) or upper (`<`) bound of a range.
    fn range_condition(&self, key: &[(String, Type)], ends: &[RangeEnd], sign: char) -> Option<String> {
        let (mut equal, mut arms) = (Vec::new(), Vec::new());
        for (at, (name, ty)) in key.iter().enumerate() {
            let RangeEnd::At(value) = &ends[at] else { break };
            let is_inclusive =
                matches!((sign, ends.get(at + 1)), ('>', None | Some(RangeEnd::Min)) | ('<', Some(RangeEnd::Max)));
            let value = self.typed_literal(value, ty);
            let beyond = format!("({name} {sign}{} {value})", if is_inclusive { "=" } else { "" });
            arms.push(joined(&[equal.as_slice(), &[beyond]].concat(), "AND"));
            equal.push(format!("({name} = {value})"));
        }
        (!arms.is_empty()).then(|| joined(&arms, "OR"))
    }
}
