//! The stored statistics of tables.
//!
//! ```text
//!   01 20 <table id> <time> <nonce>            summary
//!   01 21 <table id> <time> <nonce> <column>   distribution of a column
//! ```
//!
//! Statistics cause no conflicts: each analysis writes keys of its own, they are read outside the read set, and the catalog
//! version stays. A table's newest analysis counts, and a background task deletes the others.

use std::collections::BTreeMap;
use std::ops::Range;

use rockpool_types::codec::prefix_end;
use rockpool_types::{Result, Store, Type};

use super::bytes::{Reader, Writer};

const SUMMARY_KEY_TAG: u8 = 0x20;
const COLUMN_KEY_TAG: u8 = 0x21;
/// The key encoding of NULL.
const NULL_KEY: &[u8] = &[3];

/// What one analysis found out about a table as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableSummary {
    pub table: u32,
    /// The primary index that was read. TRUNCATE and rewrites replace it.
    pub primary_index: u32,
    /// Microseconds since the Unix epoch.
    pub time_us: i64,
    pub nonce: i64,
    pub rows: i64,
    pub bytes: i64,
    pub is_automatic: bool,
}

#[derive(Debug)]
pub struct TableStatistics {
    pub summary: TableSummary,
    /// The columns by position.
    pub columns: BTreeMap<usize, ColumnStatistics>,
}

/// The distribution of a column. Values are in their key encoding, so that they compare like the bounds of index scans.
#[derive(Debug)]
pub struct ColumnStatistics {
    pub type_oid: u32,
    pub average_bytes: u32,
    pub null_fraction: f64,
    pub distinct: f64,
    /// The most common values with their fractions of all rows, most common first.
    pub common: Vec<(Vec<u8>, f64)>,
    /// The bounds of an equi-depth histogram of the other values.
    pub bounds: Vec<Vec<u8>>,
}

impl TableSummary {
    /// Reads all stored summaries, by table and then from oldest to newest.
    pub fn read_all(store: &dyn Store) -> Result<Vec<TableSummary>> {
        store.peek_scan(&[1, SUMMARY_KEY_TAG], &[1, SUMMARY_KEY_TAG + 1])?.map(|pair| Self::decode(&pair?.1)).collect()
    }

    pub fn read_newest(store: &dyn Store) -> Result<BTreeMap<u32, TableSummary>> {
        Ok(Self::read_all(store)?.into_iter().map(|summary| (summary.table, summary)).collect())
    }

    pub fn read_columns(self, store: &dyn Store) -> Result<TableStatistics> {
        let prefix = self.key(COLUMN_KEY_TAG);
        let columns = store.peek_scan(&prefix, &prefix_end(&prefix))?.map(|pair| ColumnStatistics::decode(&pair?.1));
        Ok(TableStatistics { summary: self, columns: columns.collect::<Result<_>>()? })
    }

    pub fn delete(self, store: &mut dyn Store) -> Result<()> {
        for place in self.read_columns(store)?.columns.into_keys() {
            store.delete(self.column_key(place))?;
        }
        Ok(store.delete(self.key(SUMMARY_KEY_TAG))?)
    }

    fn key(&self, tag: u8) -> Vec<u8> {
        [&[1, tag][..], &self.table.to_be_bytes(), &self.time_us.to_be_bytes(), &self.nonce.to_be_bytes()].concat()
    }

    fn column_key(&self, place: usize) -> Vec<u8> {
        [&self.key(COLUMN_KEY_TAG)[..], &(place as u32).to_be_bytes()].concat()
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.write_u32(self.table);
        out.write_u32(self.primary_index);
        [self.time_us, self.nonce, self.rows, self.bytes].into_iter().for_each(|number| out.write_i64(number));
        out.write_bool(self.is_automatic);
        out.finish()
    }

    fn decode(bytes: &[u8]) -> Result<Self> {
        let mut reader = Reader::new(bytes)?;
        Ok(TableSummary {
            table: reader.read_u32()?,
            primary_index: reader.read_u32()?,
            time_us: reader.read_i64()?,
            nonce: reader.read_i64()?,
            rows: reader.read_i64()?,
            bytes: reader.read_i64()?,
            is_automatic: reader.read_bool()?,
        })
    }
}

impl TableStatistics {
    /// Returns a column's statistics, unless its type has changed since.
    pub fn column(&self, place: usize, ty: &Type) -> Option<&ColumnStatistics> {
        self.columns.get(&place).filter(|column| column.type_oid == ty.oid())
    }

    pub fn write(&self, store: &mut dyn Store) -> Result<()> {
        for (place, column) in &self.columns {
            store.put(self.summary.column_key(*place), column.encode(*place))?;
        }
        Ok(store.put(self.summary.key(SUMMARY_KEY_TAG), self.summary.encode())?)
    }
}

impl ColumnStatistics {
    /// Estimates the fraction of rows in a key range. With `is_point`, the range holds one value.
    pub fn fraction_in(&self, range: &Range<Vec<u8>>, is_point: bool) -> f64 {
        let has_null = range.start.as_slice() <= NULL_KEY && NULL_KEY < range.end.as_slice();
        let common = self.common.iter().filter(|(value, _)| range.contains(value)).map(|(_, fraction)| fraction);
        let listed = common.sum::<f64>() + if has_null { self.null_fraction } else { 0.0 };
        let others =
            (1.0 - self.null_fraction - self.common.iter().map(|(_, fraction)| fraction).sum::<f64>()).max(0.0);
        let one_value = 1.0 / (self.distinct - self.common.len() as f64).max(1.0);
        match is_point {
            true if has_null || listed > 0.0 => listed,
            true => others * one_value,
            false if self.bounds.len() < 2 => listed + others / 2.0,
            false => {
                listed + others * (self.fraction_below(&range.end) - self.fraction_below(&range.start)).max(one_value)
            }
        }
    }

    /// Returns the fraction of the histogram before a key, interpolating within its bucket.
    fn fraction_below(&self, key: &[u8]) -> f64 {
        let Some(bucket) = self.bounds.partition_point(|bound| bound.as_slice() < key).checked_sub(1) else {
            return 0.0;
        };
        let [low, high, ..] = &self.bounds[bucket..] else { return 1.0 };
        let shared = low.iter().zip(high).take_while(|(a, b)| a == b).count();
        let number =
            |key: &[u8]| key.iter().skip(shared).take(6).rev().fold(0.0, |low, byte| (f64::from(*byte) + low) / 256.0);
        let within = (number(key) - number(low)) / (number(high) - number(low)).max(f64::EPSILON);
        (bucket as f64 + within) / (self.bounds.len() - 1) as f64
    }

    fn encode(&self, place: usize) -> Vec<u8> {
        let mut out = Writer::new();
        out.write_count(place);
        out.write_u32(self.type_oid);
        out.write_u32(self.average_bytes);
        out.write_i64(self.null_fraction.to_bits() as i64);
        out.write_i64(self.distinct.to_bits() as i64);
        out.write_count(self.common.len());
        for (value, fraction) in &self.common {
            out.write_bytes(value);
            out.write_i64(fraction.to_bits() as i64);
        }
        out.write_count(self.bounds.len());
        self.bounds.iter().for_each(|bound| out.write_bytes(bound));
        out.finish()
    }

    fn decode(bytes: &[u8]) -> Result<(usize, Self)> {
        let float = |reader: &mut Reader<'_>| reader.read_i64().map(|bits| f64::from_bits(bits as u64));
        let mut reader = Reader::new(bytes)?;
        let place = reader.read_count()?;
        let column = ColumnStatistics {
            type_oid: reader.read_u32()?,
            average_bytes: reader.read_u32()?,
            null_fraction: float(&mut reader)?,
            distinct: float(&mut reader)?,
            common: reader.read_list(|reader| Ok((reader.read_bytes()?.to_vec(), float(reader)?)))?,
            bounds: reader.read_list(|reader| Ok(reader.read_bytes()?.to_vec()))?,
        };
        Ok((place, column))
    }
}
