//! The trees of partitioned tables.
//!
//! Every member of a tree is an ordinary table in the catalog, and only the leaves have rows. Members have the same
//! column names, but not necessarily the same positions.
//!
//! ```text
//!   01 24 <table id>                the key of a partitioned table
//!   01 25 <table id>                the parent and the bound of a partition
//!   01 26 <index or foreign key>    the parent's index or foreign key of which this one is a part
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;

use rockpool_types::{Result, SqlError, Store};

use super::codec::{read_expression, write_expression};
use super::partition_bounds::{PartitionBound, PartitionKeyPart, PartitionStrategy, Partitioning, RangeEnd};
use super::{Catalog, CatalogWriter, ForeignKey, Index, Reader, Table, Writer};

const KEY_TAG: u8 = 0x24;
const BOUND_TAG: u8 = 0x25;
const LINK_TAG: u8 = 0x26;
/// Maximum number of levels in a tree, including its root.
pub const PARTITION_LEVELS_MAX: usize = 16;
/// The value of `pg_class.relpartbound`, for which `pg_get_expr` prints the relation's bound.
pub const BOUND_NODE_TREE: &str = "{PARTITIONBOUNDSPEC}";

#[derive(Clone, Debug, Default)]
pub struct Partitions {
    keys: BTreeMap<u32, Partitioning>,
    bounds: BTreeMap<u32, PartitionBound>,
    /// The parent of each partition, and of each index and foreign key that is inherited.
    parents: BTreeMap<u32, u32>,
}

fn entry_key(tag: u8, id: u32) -> Vec<u8> {
    [&[1, tag][..], &id.to_be_bytes()].concat()
}

fn damaged_error() -> SqlError {
    SqlError::corrupted("the definition of a partition is damaged")
}

impl Partitions {
    pub(super) fn read(store: &dyn Store, catalog: &Catalog) -> Result<Partitions> {
        let mut all = Partitions::default();
        for pair in store.peek_scan(&[1, KEY_TAG], &[1, LINK_TAG + 1])? {
            let (key, bytes) = pair?;
            let id = u32::from_be_bytes(key[2..].try_into().map_err(|_| damaged_error())?);
            let mut r = Reader::new(&bytes)?;
            if key[1] == KEY_TAG {
                all.keys.insert(id, read_key(&mut r, catalog.table_by_id(id).ok_or_else(damaged_error)?)?);
                continue;
            }
            let parent = r.read_u32()?;
            if key[1] == BOUND_TAG {
                let partitioning = all.keys.get_mut(&parent).ok_or_else(damaged_error)?;
                let bound = read_bound(&mut r, partitioning)?;
                partitioning.add(id, &bound);
                all.bounds.insert(id, bound);
            }
            all.parents.insert(id, parent);
        }
        match all.parents.keys().all(|id| all.lineage(*id).nth(PARTITION_LEVELS_MAX).is_none()) {
            true => Ok(all),
            false => Err(damaged_error()),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    pub fn partitioning(&self, table: u32) -> Option<&Partitioning> {
        self.keys.get(&table)
    }

    pub fn is_partitioned(&self, table: u32) -> bool {
        self.keys.contains_key(&table)
    }

    /// Returns true for a partitioned table or a partition.
    pub fn is_member(&self, table: u32) -> bool {
        self.is_partitioned(table) || self.bounds.contains_key(&table)
    }

    pub fn bound(&self, table: u32) -> Option<&PartitionBound> {
        self.bounds.get(&table)
    }

    /// Returns the parent of a table, index or foreign key.
    pub fn parent(&self, id: u32) -> Option<u32> {
        self.parents.get(&id).copied()
    }

    /// Returns a table, index or foreign key, followed by its ancestors.
    pub fn lineage(&self, id: u32) -> impl Iterator<Item = u32> {
        std::iter::successors(Some(id), |id| self.parent(*id))
    }

    /// Returns the indexes and foreign keys of partitions that are parts of the given ones.
    pub fn parts_of(&self, ids: &[u32]) -> Vec<u32> {
        self.parents.keys().copied().filter(|id| self.lineage(*id).any(|above| ids.contains(&above))).collect()
    }

    /// Returns the position of a partition's index that is part of an ancestor's index.
    pub fn inherited_index(&self, partition: &Table, index: u32) -> Option<usize> {
        partition.indexes.iter().position(|own| self.lineage(own.id).any(|id| id == index))
    }
}

fn read_key(r: &mut Reader<'_>, table: &Table) -> Result<Partitioning> {
    let code = r.read_byte()?;
    let strategy = PartitionStrategy::ALL.into_iter().find(|it| it.code() == code).ok_or_else(damaged_error)?;
    let key = r.read_list(|r| {
        let (expr, computed_type) = (read_expression(r)?, r.read_optional(Reader::read_type)?);
        let (column, ty) = match (computed_type, expr.referenced_columns()) {
            (_, columns) if columns.iter().any(|at| *at >= table.columns.len()) => return Err(damaged_error()),
            (Some(ty), _) => (None, ty),
            (None, [at]) => (Some(*at), table.columns[*at].ty.clone()),
            (None, _) => return Err(damaged_error()),
        };
        // DROP ... CASCADE reads the catalog again after it has removed the type.
        if super::types::is_dangling(&ty) {
            return Err(SqlError::unsupported(format!("dropping the type of the partition key of \"{}\"", table.name)));
        }
        Ok(PartitionKeyPart { expr, column, ty })
    })?;
    if key.is_empty() { Err(damaged_error()) } else { Ok(Partitioning::new(strategy, key)) }
}

fn read_bound(r: &mut Reader<'_>, parent: &Partitioning) -> Result<PartitionBound> {
    let read_ends = |r: &mut Reader<'_>| -> Result<Vec<RangeEnd>> {
        let end = |part: &PartitionKeyPart| match r.read_byte()? {
            b'<' => Ok(RangeEnd::Min),
            b'>' => Ok(RangeEnd::Max),
            _ => r.read_value(&part.ty).map(RangeEnd::At),
        };
        parent.key.iter().map(end).collect()
    };
    Ok(match parent.strategy {
        _ if r.is_at_end() => PartitionBound::Default,
        PartitionStrategy::Range => PartitionBound::Range(read_ends(r)?, read_ends(r)?),
        PartitionStrategy::List => PartitionBound::List(r.read_list(|r| r.read_value(&parent.key[0].ty))?),
        PartitionStrategy::Hash => PartitionBound::Hash { modulus: r.read_u32()?, remainder: r.read_u32()? },
    })
}

fn write_bound(w: &mut Writer, bound: &PartitionBound) -> Result<()> {
    match bound {
        PartitionBound::Range(from, to) => {
            for end in from.iter().chain(to) {
                match end {
                    RangeEnd::Min => w.write_byte(b'<'),
                    RangeEnd::Max => w.write_byte(b'>'),
                    RangeEnd::At(value) => {
                        w.write_byte(b'=');
                        w.write_value(value)?;
                    }
                }
            }
        }
        PartitionBound::List(values) => {
            w.write_count(values.len());
            values.iter().try_for_each(|value| w.write_value(value))?;
        }
        PartitionBound::Hash { modulus, remainder } => {
            [*modulus, *remainder].into_iter().for_each(|it| w.write_u32(it))
        }
        PartitionBound::Default => {}
    }
    Ok(())
}

impl Table {
    /// Returns the indexes other than the one on hidden row ids.
    pub fn declared_indexes(&self) -> &[Index] {
        &self.indexes[usize::from(!self.primary_index().constraint)..]
    }
}

impl Catalog {
    pub fn parent_table(&self, partition: u32) -> Option<&Arc<Table>> {
        self.table_by_id(self.partitions.parent(partition)?)
    }

    /// Returns a table's own partitions, in the order of their bounds.
    pub fn partitions_of(&self, table: u32) -> Vec<&Arc<Table>> {
        let ids = self.partitions.partitioning(table).map(Partitioning::partitions);
        ids.into_iter().flatten().filter_map(|id| self.table_by_id(id)).collect()
    }

    /// Returns a table and its partitions at all levels, parents first.
    pub fn partition_tree(&self, table: u32) -> Vec<&Arc<Table>> {
        let (mut tree, mut next) = (Vec::from_iter(self.table_by_id(table)), 0);
        while let Some(member) = tree.get(next) {
            tree.extend(self.partitions_of(member.id));
            next += 1;
        }
        tree
    }

    /// Adds to some tables all their partitions.
    pub fn with_partitions(&self, tables: &[Table]) -> Vec<Table> {
        let mut seen: std::collections::BTreeSet<u32> = tables.iter().map(|table| table.id).collect();
        let below = tables.iter().flat_map(|table| self.partition_tree(table.id)).filter(|it| seen.insert(it.id));
        tables.iter().chain(below.map(Arc::as_ref)).cloned().collect()
    }

    /// Returns the positions in a table of the columns that decide which leaf a row belongs to.
    pub fn routing_columns(&self, table: &Table) -> Vec<usize> {
        let mut columns = std::collections::BTreeSet::new();
        for member in self.partition_tree(table.id) {
            let read = self.partitions.partitioning(member.id).into_iter().flat_map(Partitioning::columns);
            columns.extend(read.filter_map(|at| table.column_position(&member.columns[at].name)));
        }
        columns.into_iter().collect()
    }

    /// Returns the foreign keys that reference a table or one of its ancestors, with the tables that declare them.
    pub fn foreign_keys_to_rows(&self, table: u32) -> impl Iterator<Item = (&Arc<Table>, &ForeignKey)> {
        self.partitions.lineage(table).flat_map(|id| self.referencing_foreign_keys(id))
    }

    /// Returns false for an index of a partitioned table that some partition lacks, as after `CREATE INDEX ON ONLY`.
    pub fn is_complete_index(&self, table: u32, index: u32) -> bool {
        self.partition_tree(table).iter().skip(1).all(|member| self.partitions.inherited_index(member, index).is_some())
    }

    /// Returns a table as plans may use it: without its incomplete indexes.
    pub fn with_complete_indexes(&self, table: Arc<Table>) -> Arc<Table> {
        let is_complete = |index: &Index| self.is_complete_index(table.id, index.id);
        if !self.partitions.is_partitioned(table.id) || table.declared_indexes().iter().all(is_complete) {
            return table;
        }
        let mut usable = Table::clone(&table);
        usable.indexes.retain(|index| index.id == table.primary_index().id || is_complete(index));
        // The column of row ids, which an incomplete primary key has replaced, identifies the rows again.
        if table.has_primary_key()
            && !is_complete(table.primary_index())
            && let Some(at) =
                table.columns.iter().rposition(|it| it.hidden && it.dropped && it.ty == rockpool_types::Type::Int8)
        {
            (usable.indexes[0].columns, usable.indexes[0].constraint, usable.columns[at].dropped) =
                (vec![at], false, false);
        }
        for (at, column) in usable.columns.iter_mut().enumerate() {
            if column.hidden && usable.indexes.iter().all(|index| !index.columns.contains(&at)) {
                (column.generated, column.dropped) = (None, true);
            }
        }
        Arc::new(usable)
    }
}

impl CatalogWriter<'_> {
    pub fn put_partition_key(&mut self, table: u32, partitioning: &Partitioning) -> Result<()> {
        let mut w = Writer::new();
        w.write_byte(partitioning.strategy.code());
        w.write_count(partitioning.key.len());
        for part in &partitioning.key {
            write_expression(&mut w, &part.expr);
            w.write_optional(part.column.is_none().then_some(&part.ty), Writer::write_type);
        }
        Ok(self.store().put(entry_key(KEY_TAG, table), w.finish())?)
    }

    pub fn put_partition_bound(&mut self, table: u32, parent: u32, bound: &PartitionBound) -> Result<()> {
        let mut w = Writer::new();
        w.write_u32(parent);
        write_bound(&mut w, bound)?;
        Ok(self.store().put(entry_key(BOUND_TAG, table), w.finish())?)
    }

    /// Makes an index or foreign key a part of its parent table's.
    pub fn link(&mut self, id: u32, parent: u32) -> Result<()> {
        let mut w = Writer::new();
        w.write_u32(parent);
        Ok(self.store().put(entry_key(LINK_TAG, id), w.finish())?)
    }

    /// Returns the parent of an index or foreign key, with this statement's changes.
    pub fn linked_parent(&mut self, id: u32) -> Result<Option<u32>> {
        self.store().get(&entry_key(LINK_TAG, id))?.map(|bytes| Reader::new(&bytes)?.read_u32()).transpose()
    }

    /// Separates a table, index or foreign key from its parent, if it has one.
    pub fn unlink(&mut self, id: u32) -> Result<()> {
        self.delete_partition_entries(&[BOUND_TAG, LINK_TAG], id)
    }

    pub(super) fn move_link(&mut self, old: u32, new: u32) -> Result<()> {
        let Some(parent) = self.linked_parent(old)? else { return Ok(()) };
        self.unlink(old)?;
        self.link(new, parent)
    }

    pub(super) fn drop_partition_entries(&mut self, id: u32) -> Result<()> {
        self.delete_partition_entries(&[KEY_TAG, BOUND_TAG, LINK_TAG], id)
    }

    fn delete_partition_entries(&mut self, tags: &[u8], id: u32) -> Result<()> {
        for key in tags.iter().map(|tag| entry_key(*tag, id)) {
            if self.store().peek(&key)?.is_some() {
                self.store().delete(key)?;
            }
        }
        Ok(())
    }
}
