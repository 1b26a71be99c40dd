//! Encodes and decodes the catalog's tables, sequences and schemas.

use std::sync::Arc;

use rockpool_types::{Result, SqlError, Type};

use super::inverted::{INVERTED_CLASSES, InvertedClassInfo};
use super::{
    CATALOG_FORMAT_VERSION, Check, ColumnConversion, DEFAULT_OWNER, Deferral, EXTENDED_TABLE_FORMAT, ForeignKey,
    Identity, Index, IndexColumnOptions, JobSession, OnCommit, Reader, ReferentialAction, Schema, Sequence, StoredExpr,
    Table, TableColumn, TableJob, Tuning, VERSION_6_TABLE_FORMAT, VERSION_7_TABLE_FORMAT, View, Writer,
};

/// Separates the relations that an expression refers to from its user-defined types. No object has this OID.
const TYPES_FOLLOW: u32 = u32::MAX;
/// Set in the byte of a foreign key's deferral, from cluster version 7.
const MATCH_FULL_FLAG: u8 = 0x80;

pub fn write_expression(w: &mut Writer, expression: &StoredExpr) {
    w.write_column_positions(expression.referenced_columns());
    let mut oids = expression.referenced_relations().to_vec();
    if !expression.user_types().is_empty() {
        oids.extend([TYPES_FOLLOW].into_iter().chain(expression.user_types().iter().map(Type::oid)));
    }
    w.write_count(oids.len());
    oids.into_iter().for_each(|oid| w.write_u32(oid));
    w.write_bytes(expression.serialized_tree());
}

pub(super) fn read_expression(r: &mut Reader<'_>) -> Result<StoredExpr> {
    let (columns, mut oids) = (r.read_column_positions()?, r.read_list(Reader::read_u32)?);
    let types = oids.split_off(oids.iter().rposition(|oid| *oid == TYPES_FOLLOW).unwrap_or(oids.len()));
    let types = types
        .into_iter()
        .skip(1)
        .map(|oid| r.types.and_then(|find| find(oid)).unwrap_or_else(|| Type::unresolved_oid(oid)))
        .collect();
    Ok(StoredExpr::new(columns, oids, r.read_bytes()?.to_vec()).with_user_types(types))
}

fn encode_referential_action(action: ReferentialAction) -> u8 {
    match action {
        ReferentialAction::NoAction => b'a',
        ReferentialAction::Restrict => b'r',
        ReferentialAction::Cascade => b'c',
        ReferentialAction::SetNull => b'n',
        ReferentialAction::SetDefault => b'd',
    }
}

fn read_referential_action(r: &mut Reader<'_>) -> Result<ReferentialAction> {
    Ok(match r.read_byte()? {
        b'a' => ReferentialAction::NoAction,
        b'r' => ReferentialAction::Restrict,
        b'c' => ReferentialAction::Cascade,
        b'n' => ReferentialAction::SetNull,
        b'd' => ReferentialAction::SetDefault,
        other => return Err(SqlError::corrupted(format!("unknown referential action {other}"))),
    })
}

fn encode_deferral(deferral: Deferral) -> u8 {
    match deferral {
        Deferral::Never => 0,
        Deferral::Immediate => 1,
        Deferral::Deferred => 2,
    }
}

fn decode_deferral(byte: u8) -> Result<Deferral> {
    Ok(match byte {
        0 => Deferral::Never,
        1 => Deferral::Immediate,
        2 => Deferral::Deferred,
        other => return Err(SqlError::corrupted(format!("unknown deferral {other}"))),
    })
}

fn read_column_options(r: &mut Reader<'_>) -> Result<IndexColumnOptions> {
    Ok(IndexColumnOptions {
        class: r.read_optional(Reader::read_text)?,
        descending: r.read_bool()?,
        nulls_first: r.read_bool()?,
        ..IndexColumnOptions::default()
    })
}

pub(super) fn encode_table(table: &Table) -> Result<Vec<u8>> {
    let format = match () {
        () if table.version_7_feature().is_some() => VERSION_7_TABLE_FORMAT,
        () if table.version_6_feature().is_some() => VERSION_6_TABLE_FORMAT,
        () if table.job.is_some() || table.columns.iter().any(|column| !column.missing.is_null()) => {
            EXTENDED_TABLE_FORMAT
        }
        () => CATALOG_FORMAT_VERSION,
    };
    let mut w = Writer::with_format(format);
    w.write_u32(table.id);
    w.write_text(&table.schema);
    w.write_text(&table.name);
    w.write_text(&table.owner);
    w.write_count(table.columns.len());
    for column in &table.columns {
        w.write_text(&column.name);
        w.write_type(&column.ty);
        let identity = match column.identity {
            None => 0,
            Some(Identity::Always) => 1,
            Some(Identity::ByDefault) => 2,
        };
        for byte in [u8::from(column.not_null), u8::from(column.dropped), u8::from(column.hidden), identity] {
            w.write_byte(byte);
        }
        w.write_optional(column.default.as_ref(), write_expression);
    }
    w.write_count(table.indexes.len());
    for index in &table.indexes {
        w.write_u32(index.id);
        w.write_text(&index.name);
        w.write_column_positions(&index.columns);
        for flag in [index.unique, index.primary, index.constraint] {
            w.write_byte(u8::from(flag));
        }
        w.write_optional(index.predicate.as_ref(), write_expression);
        w.write_count(index.forms.len());
        for form in &index.forms {
            w.write_optional(form.class.as_ref(), |w, class| w.write_text(class));
            w.write_byte(u8::from(form.descending));
            w.write_byte(u8::from(form.nulls_first));
        }
        w.write_column_positions(&index.included);
        w.write_byte(encode_deferral(index.deferral));
    }
    w.write_count(table.foreign_keys.len());
    for key in &table.foreign_keys {
        w.write_u32(key.id);
        w.write_text(&key.name);
        w.write_column_positions(&key.columns);
        w.write_u32(key.parent);
        w.write_column_positions(&key.parent_columns);
        w.write_byte(encode_referential_action(key.on_delete));
        w.write_byte(encode_referential_action(key.on_update));
        w.write_byte(encode_deferral(key.deferral) | if key.match_full { MATCH_FULL_FLAG } else { 0 });
    }
    w.write_count(table.checks.len());
    for check in &table.checks {
        w.write_u32(check.id);
        w.write_text(&check.name);
        write_expression(&mut w, &check.condition);
    }
    if format >= EXTENDED_TABLE_FORMAT {
        table.columns.iter().try_for_each(|column| w.write_value(&column.missing))?;
        w.write_bool(table.job.is_some());
        table.job.iter().try_for_each(|job| write_job(&mut w, job))?;
    }
    if format >= VERSION_6_TABLE_FORMAT {
        write_version_6_fields(&mut w, table);
    }
    if format >= VERSION_7_TABLE_FORMAT {
        write_version_7_fields(&mut w, table);
    }
    Ok(w.finish())
}

fn write_version_6_fields(w: &mut Writer, table: &Table) {
    table.indexes.iter().for_each(|index| w.write_bool(index.nulls_not_distinct));
    table.foreign_keys.iter().for_each(|key| w.write_bool(key.valid));
    table.checks.iter().for_each(|check| w.write_bool(check.valid));
    w.write_optional(table.view.as_deref(), |w, view| view.write(w));
    w.write_byte(match table.on_commit {
        OnCommit::PreserveRows => 0,
        OnCommit::DeleteRows => 1,
        OnCommit::Drop => 2,
    });
    table.columns.iter().for_each(|column| w.write_optional(column.generated.as_ref(), write_expression));
}

fn read_version_6_fields(r: &mut Reader<'_>, table: &mut Table) -> Result<()> {
    let indexes = table.indexes.iter_mut().map(|index| &mut index.nulls_not_distinct);
    let keys = table.foreign_keys.iter_mut().map(|key| &mut key.valid);
    for flag in indexes.chain(keys).chain(table.checks.iter_mut().map(|check| &mut check.valid)) {
        *flag = r.read_bool()?;
    }
    table.view = r.read_optional(View::read)?.map(Arc::new);
    table.on_commit = match r.read_byte()? {
        0 => OnCommit::PreserveRows,
        1 => OnCommit::DeleteRows,
        2 => OnCommit::Drop,
        other => return Err(SqlError::corrupted(format!("unknown commit action {other}"))),
    };
    for column in &mut table.columns {
        column.generated = r.read_optional(read_expression)?;
    }
    Ok(())
}

fn write_version_7_fields(w: &mut Writer, table: &Table) {
    table.columns.iter().for_each(|column| w.write_optional(column.collation.as_ref(), |w, id| w.write_u32(*id)));
    if let Some(view) = &table.view {
        w.write_count(view.collations.len());
        for (written, id) in &view.collations {
            w.write_count(written.len());
            written.iter().for_each(|part| w.write_text(part));
            w.write_u32(*id);
        }
    }
    for form in table.indexes.iter().flat_map(|index| &index.forms) {
        w.write_optional(InvertedClassInfo::of(form), |w, info| w.write_u32(info.oid));
        w.write_optional(form.collation.as_ref(), |w, id| w.write_u32(*id));
        w.write_optional(form.exclusion.as_ref(), |w, operator| w.write_text(operator));
    }
    w.write_count(table.parents.len());
    table.parents.iter().for_each(|id| w.write_u32(*id));
    table.columns.iter().flat_map(|column| [column.is_local, column.read_only]).for_each(|flag| w.write_bool(flag));
    table.checks.iter().flat_map(|check| [check.is_local, check.no_inherit]).for_each(|flag| w.write_bool(flag));
    table.foreign_keys.iter().for_each(|key| w.write_column_positions(&key.set_on_delete));
    w.write_optional(table.of_type.as_ref(), |w, id| w.write_u32(*id));
    table.tuning.write(w);
    table.indexes.iter().for_each(|index| index.tuning.write(w));
}

fn read_version_7_fields(r: &mut Reader<'_>, table: &mut Table) -> Result<()> {
    for column in &mut table.columns {
        column.collation = r.read_optional(Reader::read_u32)?;
    }
    if let Some(view) = &mut table.view {
        Arc::make_mut(view).collations.extend(r.read_list(|r| Ok((r.read_list(Reader::read_text)?, r.read_u32()?)))?);
    }
    for form in table.indexes.iter_mut().flat_map(|index| &mut index.forms) {
        form.inverted = r.read_optional(|r| {
            let oid = r.read_u32()?;
            let known = INVERTED_CLASSES.iter().find(|info| info.oid == oid);
            known.map(|info| info.class).ok_or_else(|| SqlError::corrupted(format!("unknown operator class {oid}")))
        })?;
        form.collation = r.read_optional(Reader::read_u32)?;
        form.exclusion = r.read_optional(Reader::read_text)?;
    }
    table.parents = r.read_list(Reader::read_u32)?;
    let of_checks = table.checks.iter_mut().flat_map(|check| [&mut check.is_local, &mut check.no_inherit]);
    for flag in
        table.columns.iter_mut().flat_map(|column| [&mut column.is_local, &mut column.read_only]).chain(of_checks)
    {
        *flag = r.read_bool()?;
    }
    for key in &mut table.foreign_keys {
        key.set_on_delete = r.read_column_positions()?;
    }
    table.of_type = r.read_optional(Reader::read_u32)?;
    table.tuning = Tuning::read(r)?;
    for index in &mut table.indexes {
        index.tuning = super::IndexTuning::read(r)?;
    }
    Ok(())
}

fn write_job(w: &mut Writer, job: &TableJob) -> Result<()> {
    w.write_u32(job.id);
    w.write_bytes(&encode_table(&job.target)?);
    w.write_count(job.conversions.len());
    for conversion in &job.conversions {
        w.write_count(conversion.column);
        write_expression(w, &conversion.value);
        w.write_bytes(&encode_table(&conversion.input)?);
    }
    w.write_count(job.new_foreign_keys.len());
    job.new_foreign_keys.iter().for_each(|&id| w.write_u32(id));
    w.write_count(job.renumbered.len());
    job.renumbered.iter().flat_map(|&(old, new)| [old, new]).for_each(|id| w.write_u32(id));
    w.write_count(job.new_sequences.len());
    for &(id, column) in &job.new_sequences {
        w.write_u32(id);
        w.write_count(column);
    }
    let session = &job.session;
    w.write_text(&session.user);
    w.write_i64(session.time_us);
    w.write_count(session.search_path.len());
    session.search_path.iter().for_each(|schema| w.write_text(schema));
    w.write_count(session.settings.len());
    session.settings.iter().flat_map(|(name, value)| [name, value]).for_each(|text| w.write_text(text));
    Ok(())
}

fn read_job(r: &mut Reader<'_>, table: &Table) -> Result<TableJob> {
    let definition = |r: &mut Reader<'_>| decode_table_entry(r.read_bytes()?, false);
    let job = TableJob {
        id: r.read_u32()?,
        target: definition(r)?,
        conversions: r.read_list(|r| {
            Ok(ColumnConversion { column: r.read_count()?, value: read_expression(r)?, input: definition(r)? })
        })?,
        new_foreign_keys: r.read_list(Reader::read_u32)?,
        renumbered: r.read_list(|r| Ok((r.read_u32()?, r.read_u32()?)))?,
        new_sequences: r.read_list(|r| Ok((r.read_u32()?, r.read_count()?)))?,
        session: JobSession {
            user: r.read_text()?,
            time_us: r.read_i64()?,
            search_path: r.read_list(Reader::read_text)?,
            settings: r.read_list(|r| Ok((r.read_text()?, r.read_text()?)))?.into_iter().collect(),
        },
    };
    let width = job.target.columns.len();
    let fits = |conversion: &ColumnConversion| conversion.column < width && conversion.input.columns.len() <= width;
    if width < table.columns.len() || !job.conversions.iter().all(fits) {
        return Err(SqlError::corrupted(format!("job {} in the catalog refers to columns that do not exist", job.id)));
    }
    Ok(job)
}

pub(super) fn decode_table(bytes: &[u8]) -> Result<Table> {
    decode_table_entry(bytes, true)
}

/// Decodes a table. The definitions inside a job have no job of their own, which bounds the recursion.
fn decode_table_entry(bytes: &[u8], may_have_job: bool) -> Result<Table> {
    let (mut r, format) = match bytes.split_first() {
        Some((&format @ (EXTENDED_TABLE_FORMAT..=VERSION_7_TABLE_FORMAT), fields)) => {
            (Reader::after_format_byte(fields), format)
        }
        _ => (Reader::new(bytes)?, CATALOG_FORMAT_VERSION),
    };
    let (id, schema, name, owner) = (r.read_u32()?, r.read_text()?, r.read_text()?, r.read_text()?);
    let columns = r.read_list(|r| {
        let (name, ty) = (r.read_text()?, r.read_type()?);
        let (not_null, dropped, hidden) = (r.read_bool()?, r.read_bool()?, r.read_bool()?);
        let identity = match r.read_byte()? {
            1 => Some(Identity::Always),
            2 => Some(Identity::ByDefault),
            _ => None,
        };
        let default = r.read_optional(read_expression)?;
        Ok(TableColumn { not_null, default, identity, dropped, hidden, ..TableColumn::new(name, ty) })
    })?;
    let indexes = r.read_list(|r| {
        let (id, name, columns) = (r.read_u32()?, r.read_text()?, r.read_column_positions()?);
        let (unique, primary, constraint) = (r.read_bool()?, r.read_bool()?, r.read_bool()?);
        let predicate = r.read_optional(read_expression)?;
        let (forms, included) = (r.read_list(read_column_options)?, r.read_column_positions()?);
        let deferral = decode_deferral(r.read_byte()?)?;
        Ok(Index {
            id,
            name,
            columns,
            unique,
            primary,
            constraint,
            predicate,
            forms,
            included,
            deferral,
            ..Index::default()
        })
    })?;
    let foreign_keys = r.read_list(|r| {
        let (id, name, columns, parent, parent_columns) =
            (r.read_u32()?, r.read_text()?, r.read_column_positions()?, r.read_u32()?, r.read_column_positions()?);
        let (on_delete, on_update) = (read_referential_action(r)?, read_referential_action(r)?);
        let flags = r.read_byte()?;
        let (deferral, match_full) = (decode_deferral(flags & !MATCH_FULL_FLAG)?, flags & MATCH_FULL_FLAG != 0);
        Ok(ForeignKey {
            id,
            match_full,
            set_on_delete: vec![],
            name,
            columns,
            parent,
            parent_columns,
            on_delete,
            on_update,
            deferral,
            valid: true,
        })
    })?;
    let checks = r.read_list(|r| Ok(Check::new(r.read_u32()?, r.read_text()?, read_expression(r)?, true)))?;
    let mut table = Table {
        id,
        schema,
        name,
        columns,
        indexes,
        foreign_keys,
        checks,
        owner,
        job: None,
        view: None,
        on_commit: OnCommit::PreserveRows,
        parents: vec![],
        of_type: None,
        tuning: Tuning::default(),
    };
    if format >= EXTENDED_TABLE_FORMAT {
        for column in &mut table.columns {
            column.missing = r.read_value(&column.ty)?;
        }
        if r.read_bool()? && may_have_job {
            table.job = Some(Arc::new(read_job(&mut r, &table)?));
        }
    }
    if format >= VERSION_6_TABLE_FORMAT {
        read_version_6_fields(&mut r, &mut table)?;
    }
    if format >= VERSION_7_TABLE_FORMAT {
        read_version_7_fields(&mut r, &mut table)?;
    }
    let in_range = |positions: &[usize]| positions.iter().all(|&position| position < table.columns.len());
    let sound = !table.indexes.is_empty()
        && table.indexes.iter().all(|index| in_range(&index.columns) && in_range(&index.included))
        && table.foreign_keys.iter().all(|key| in_range(&key.columns) && in_range(&key.set_on_delete));
    if !sound {
        return Err(SqlError::corrupted(format!("table {id} in the catalog refers to columns that it does not have")));
    }
    Ok(table)
}

pub(super) fn encode_sequence(sequence: &Sequence) -> Vec<u8> {
    let mut w = Writer::new();
    w.write_u32(sequence.id);
    w.write_text(&sequence.schema);
    w.write_text(&sequence.name);
    for number in [sequence.increment, sequence.min, sequence.max, sequence.start] {
        w.write_i64(number);
    }
    w.write_byte(u8::from(sequence.cycle));
    w.write_byte(u8::from(sequence.owned_by.is_some()));
    if let Some((table, column)) = sequence.owned_by {
        w.write_u32(table);
        w.write_count(column);
    }
    // Earlier releases ignore the remaining fields, and don't write them.
    w.write_type(&sequence.ty);
    w.write_i64(sequence.cache);
    w.write_text(&sequence.owner);
    w.finish()
}

pub(super) fn decode_sequence(bytes: &[u8]) -> Result<Sequence> {
    let mut r = Reader::new(bytes)?;
    let (id, schema, name) = (r.read_u32()?, r.read_text()?, r.read_text()?);
    let (increment, min, max, start, cycle) =
        (r.read_i64()?, r.read_i64()?, r.read_i64()?, r.read_i64()?, r.read_bool()?);
    let owned_by = if r.read_bool()? { Some((r.read_u32()?, r.read_count()?)) } else { None };
    let (ty, cache, owner) = match r.is_at_end() {
        true => (sequence_type_from_bounds([min, max]), 1, DEFAULT_OWNER.to_owned()),
        false => (r.read_type()?, r.read_i64()?, r.read_text()?),
    };
    Ok(Sequence { id, schema, name, increment, min, max, start, cycle, owned_by, ty, cache, owner })
}

/// Infers the type of a sequence that was stored without one: the type whose range holds both bounds and ends at one.
fn sequence_type_from_bounds(bounds: [i64; 2]) -> Type {
    let fits = |low: i64, high: i64| {
        bounds.iter().all(|bound| (low..=high).contains(bound)) && (bounds[0] == low || bounds[1] == high)
    };
    match () {
        () if fits(i16::MIN.into(), i16::MAX.into()) => Type::Int2,
        () if fits(i32::MIN.into(), i32::MAX.into()) => Type::Int4,
        () => Type::Int8,
    }
}

pub(super) fn encode_schema(schema: &Schema) -> Vec<u8> {
    let mut w = Writer::new();
    w.write_u32(schema.id);
    w.write_text(&schema.name);
    // Earlier releases ignore the owner, and don't write it.
    w.write_text(&schema.owner);
    w.finish()
}

pub(super) fn decode_schema(bytes: &[u8]) -> Result<Schema> {
    let mut r = Reader::new(bytes)?;
    let (id, name) = (r.read_u32()?, r.read_text()?);
    Ok(Schema { id, name, owner: if r.is_at_end() { DEFAULT_OWNER.to_owned() } else { r.read_text()? } })
}
