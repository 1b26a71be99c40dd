//! What a table declares in order to tune PostgreSQL. It is recorded, and changes neither storage nor plans.

use rockpool_types::Result;

use super::{Reader, Writer};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tuning {
    pub unlogged: bool,
    /// The code in `pg_class.relreplident`, unless it is the default.
    pub replica_identity: Option<u8>,
    /// The names and values of storage parameters, in the order in which they were set.
    pub parameters: Vec<(String, String)>,
    pub statistics: Vec<StatisticsObject>,
}

/// The result of CREATE STATISTICS.
#[derive(Clone, Debug, PartialEq)]
pub struct StatisticsObject {
    /// The OID of the object's schema, which need not be its table's.
    pub schema: u32,
    pub name: String,
    /// The positions of the columns that it reads. Dropping one drops the object.
    pub columns: Vec<usize>,
}

impl Tuning {
    pub(super) fn write(&self, w: &mut Writer) {
        w.write_bool(self.unlogged);
        w.write_optional(self.replica_identity.as_ref(), |w, code| w.write_byte(*code));
        write_parameters(w, &self.parameters);
        w.write_count(self.statistics.len());
        for object in &self.statistics {
            w.write_u32(object.schema);
            w.write_text(&object.name);
            w.write_column_positions(&object.columns);
        }
    }

    pub(super) fn read(r: &mut Reader<'_>) -> Result<Tuning> {
        Ok(Tuning {
            unlogged: r.read_bool()?,
            replica_identity: r.read_optional(Reader::read_byte)?,
            parameters: read_parameters(r)?,
            statistics: r.read_list(|r| {
                Ok(StatisticsObject {
                    schema: r.read_u32()?,
                    name: r.read_text()?,
                    columns: r.read_column_positions()?,
                })
            })?,
        })
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct IndexTuning {
    /// The declared method, if a btree takes its place.
    pub method: Option<String>,
    pub parameters: Vec<(String, String)>,
    pub is_clustered: bool,
    pub is_replica_identity: bool,
}

impl IndexTuning {
    pub(super) fn write(&self, w: &mut Writer) {
        w.write_optional(self.method.as_ref(), |w, method| w.write_text(method));
        write_parameters(w, &self.parameters);
        w.write_bool(self.is_clustered);
        w.write_bool(self.is_replica_identity);
    }

    pub(super) fn read(r: &mut Reader<'_>) -> Result<IndexTuning> {
        Ok(IndexTuning {
            method: r.read_optional(Reader::read_text)?,
            parameters: read_parameters(r)?,
            is_clustered: r.read_bool()?,
            is_replica_identity: r.read_bool()?,
        })
    }
}

fn write_parameters(w: &mut Writer, parameters: &[(String, String)]) {
    w.write_count(parameters.len());
    parameters.iter().flat_map(|(name, value)| [name, value]).for_each(|text| w.write_text(text));
}

fn read_parameters(r: &mut Reader<'_>) -> Result<Vec<(String, String)>> {
    r.read_list(|r| Ok((r.read_text()?, r.read_text()?)))
}
