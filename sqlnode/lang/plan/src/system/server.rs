//! System tables for objects other than relations: schemas, types, roles, databases and settings.

use std::sync::LazyLock;

use rockpool_catalog::session::Row;
use rockpool_catalog::{Catalog, DEFAULT_OWNER, Database, PUBLIC_SCHEMA_OID, Schema};
use rockpool_types::{EvalContext, Result, Role, Type, Value, quote_identifier};

use super::TableDefinition;
use super::data::{self, data_lines, split_fields};
use super::operators::type_support_function_oid;
use super::row::{DEFAULT_TABLESPACE_OID, ROOT_ROLE_OID, boolean, char, collation_oid, int4, oid, text};

pub(super) const ROWS: &[TableDefinition] = &[
    ("pg_namespace", pg_namespace),
    ("pg_type", pg_type),
    ("pg_timezone_abbrevs", |_, context| rows_of_function("pg_timezone_abbrevs", context)),
    ("pg_timezone_names", |_, context| rows_of_function("pg_timezone_names", context)),
    ("pg_am", pg_am),
    ("pg_database", pg_database),
    ("pg_shdescription", pg_shdescription),
    ("pg_roles", pg_roles),
    ("pg_authid", pg_authid),
    ("pg_db_role_setting", pg_db_role_setting),
    ("pg_user", pg_user),
    ("pg_settings", settings_rows),
    ("pg_extension", super::extensions::pg_extension),
    ("pg_shadow", pg_shadow),
    ("pg_tablespace", pg_tablespace),
    ("pg_language", pg_language),
];

fn pg_namespace(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let owner_oid = super::roles::owner_oids(context)?;
    let row = |schema: &Schema| {
        let owner = owner_oid(&schema.owner);
        // These are PostgreSQL's initial privileges, for which `pg_dump` writes no GRANT or REVOKE.
        let name = quote_identifier(if owner == ROOT_ROLE_OID { DEFAULT_OWNER } else { &schema.owner });
        let privileges = match schema.id {
            PUBLIC_SCHEMA_OID => {
                Value::array(Type::Text, vec![text(format!("{name}=UC/{name}")), text(format!("=U/{name}"))])
            }
            _ => Value::Null,
        };
        vec![oid(schema.id), text(&schema.name), oid(owner), privileges]
    };
    Ok(catalog.schemas().map(row).collect())
}

/// A type's entry in PostgreSQL's `pg_type` data.
struct PgTypeEntry {
    words: [&'static str; 19],
}

impl PgTypeEntry {
    fn find_by_name(name: &str) -> Option<PgTypeEntry> {
        let mut all = data_lines(data::TYPES_DATA).map(|line| PgTypeEntry { words: split_fields(line, ' ') });
        all.find(|listed| listed.words[0] == name)
    }

    fn char_field(&self, at: usize) -> Value {
        char(self.words[at].chars().next().unwrap_or(' '))
    }

    /// Returns the OID of the function named in field `at`.
    fn function_oid_field(&self, at: usize) -> Value {
        oid(type_support_function_oid(self.words[at]))
    }
}

fn type_row(ty: &Type) -> Option<Row> {
    let array = matches!(ty, Type::Array(_));
    let element = match ty {
        Type::Array(element) => element.as_ref(),
        other => other,
    };
    let listed = PgTypeEntry::find_by_name(&element.internal_name())?;
    let fixed: &[&str] = &["array_in", "array_out", "array_recv", "array_send"];
    let function = |name: &str| oid(type_support_function_oid(name));
    let mut row = vec![
        oid(ty.oid()),
        text(ty.internal_name()),
        oid(11),
        oid(ROOT_ROLE_OID),
        Value::Int2(if array { -1 } else { listed.words[3].parse().unwrap_or(ty.length()) }),
        boolean(!array && listed.words[4] == "t"),
        if array { char('b') } else { listed.char_field(5) },
        if array { char('A') } else { listed.char_field(6) },
        boolean(!array && listed.words[7] == "t"),
        boolean(true),
        char(','),
        oid(0),
        if array { function("array_subscript_handler") } else { listed.function_oid_field(18) },
        oid(if array { element.oid() } else { ty.element().map_or(0, Type::oid) }),
        oid(ty.array_oid()),
    ];
    match array {
        true => row.extend(fixed.iter().map(|name| function(name))),
        false => row.extend((11..15).map(|at| listed.function_oid_field(at))),
    }
    row.extend([listed.function_oid_field(15), listed.function_oid_field(16)]);
    row.push(if array { function("array_typanalyze") } else { listed.function_oid_field(17) });
    let wide = listed.words[8] == "d";
    row.extend([
        if array { char(if wide { 'd' } else { 'i' }) } else { listed.char_field(8) },
        if array { char('x') } else { listed.char_field(9) },
        boolean(false),
        oid(0),
        int4(-1),
        int4(0),
        oid(collation_oid(ty)),
        Value::Null,
        Value::Null,
        Value::Null,
    ]);
    Some(row)
}

/// The constant rows of `pg_type`, cached because subqueries read them repeatedly.
static TYPE_ROWS: LazyLock<Vec<Row>> = LazyLock::new(|| {
    let arrays = Type::all().filter(|ty| ty.array_oid() != 0).map(Type::array_of);
    Type::all().chain(arrays).filter_map(|ty| type_row(&ty)).collect()
});

fn pg_type(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    Ok(TYPE_ROWS.iter().cloned().chain(super::user_types::type_rows(catalog, &TYPE_ROWS, context)?).collect())
}

fn rows_of_function(name: &str, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let fields = |zone: Value| match zone {
        Value::Record(record) => record.iter().map(|(_, value)| value.clone()).collect(),
        _ => Row::new(),
    };
    rockpool_types::func::resolve_function(name, &[])?.rows(&[], context)?.map(|zone| zone.map(fields)).collect()
}

fn pg_am(_: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |id, name: &str, handler: &str, kind| {
        vec![oid(id), text(name), oid(type_support_function_oid(handler)), char(kind)]
    };
    let mut rows = vec![
        row(super::row::HEAP_AM_OID, "heap", "heap_tableam_handler", 't'),
        row(super::row::GIN_AM_OID, "gin", "ginhandler", 'i'),
    ];
    let btrees = [(super::row::BTREE_AM_OID, "btree")].into_iter().chain(super::relations::REPLACED_METHODS);
    rows.extend(btrees.map(|(id, name)| row(id, name, "bthandler", 'i')));
    Ok(rows)
}

fn pg_database(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let owner_oid = super::roles::owner_oids(context)?;
    let row = |database: &Database| {
        vec![
            oid(database.id.0),
            text(&database.name),
            oid(owner_oid(&database.owner)),
            int4(6),
            char('c'),
            boolean(database.is_template),
            boolean(!database.refuses_connections),
            int4(database.connection_limit.map_or(-1, u32::cast_signed)),
            Value::Null,
            Value::Null,
            oid(DEFAULT_TABLESPACE_OID),
            text("C"),
            text("C"),
            Value::Null,
            Value::Null,
            Value::Null,
        ]
    };
    Ok(catalog.databases.by_id.values().map(row).collect())
}

fn pg_shdescription(catalog: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    const PG_DATABASE_OID: u32 = 1262;
    let row = |it: &Database| Some(vec![oid(it.id.0), oid(PG_DATABASE_OID), text(it.comment.as_ref()?)]);
    Ok(catalog.databases.by_id.values().filter_map(row).collect())
}

/// Returns a role's default settings as an array, or NULL if it has none.
fn role_settings(settings: &[String]) -> Value {
    match settings {
        [] => Value::Null,
        settings => Value::array(Type::Text, settings.iter().map(text).collect()),
    }
}

fn pg_roles(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let valid_until = super::roles::expiries(catalog, context)?;
    let row = |role: Role| {
        let (id, root, login, settings) = (role.oid, role.superuser, role.login, role_settings(&role.settings));
        vec![
            text(role.name),
            boolean(root),
            boolean(true),
            boolean(root),
            boolean(root),
            boolean(login),
            boolean(false),
            int4(role.connection_limit.unwrap_or(-1)),
            text("********"),
            valid_until(id),
            boolean(root),
            settings,
            oid(id),
        ]
    };
    Ok(context.catalog.try_roles(context.store)?.into_iter().map(row).collect())
}

fn pg_authid(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let valid_until = super::roles::expiries(catalog, context)?;
    let row = |role: Role| {
        let (id, name, root, login) = (role.oid, role.name, role.superuser, role.login);
        vec![
            oid(id),
            text(name),
            boolean(root),
            boolean(true),
            boolean(root),
            boolean(root),
            boolean(login),
            boolean(false),
            boolean(root),
            int4(role.connection_limit.unwrap_or(-1)),
            Value::Null,
            valid_until(id),
        ]
    };
    Ok(context.catalog.try_roles(context.store)?.into_iter().map(row).collect())
}

/// Lists the default settings of each role and of each database.
fn pg_db_role_setting(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let roles = context.catalog.try_roles(context.store)?.into_iter().filter(|role| !role.settings.is_empty());
    let of_databases = catalog.databases.by_id.values().filter(|it| !it.settings.is_empty()).map(|database| {
        let settings: Vec<_> = database.settings.iter().map(|(name, value)| format!("{name}={value}")).collect();
        vec![oid(database.id.0), oid(0), role_settings(&settings)]
    });
    Ok(roles.map(|role| vec![oid(0), oid(role.oid), role_settings(&role.settings)]).chain(of_databases).collect())
}

/// Returns the same rows as [`pg_user`], so passwords stay masked.
fn pg_shadow(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    pg_user(catalog, context)
}

fn pg_user(catalog: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let valid_until = super::roles::expiries(catalog, context)?;
    let row = |role: Role| {
        let (id, root, settings) = (role.oid, role.superuser, role_settings(&role.settings));
        vec![
            text(role.name),
            oid(id),
            boolean(root),
            boolean(root),
            boolean(false),
            boolean(root),
            text("********"),
            valid_until(id),
            settings,
        ]
    };
    Ok(context.catalog.try_roles(context.store)?.into_iter().filter(|role| role.login).map(row).collect())
}

/// Converts a setting's value, such as `8MB` or `5s`, to a number in the setting's base unit.
fn to_base_unit(shown: &str, unit: &str) -> Option<String> {
    let digits = shown.find(|c: char| !c.is_ascii_digit()).unwrap_or(shown.len());
    let (number, suffix) = shown.split_at(digits);
    let number: i64 = number.parse().ok()?;
    let size = |name: &str| {
        Some(match name {
            "B" => 1,
            "kB" => 1 << 10,
            "8kB" => 8 << 10,
            "MB" => 1 << 20,
            "GB" => 1i64 << 30,
            "TB" => 1i64 << 40,
            "ms" => 1,
            "s" => 1_000,
            "min" => 60_000,
            "h" => 3_600_000,
            "d" => 86_400_000,
            _ => return None,
        })
    };
    Some((number.checked_mul(size(suffix)?)? / size(unit)?).to_string())
}

/// Lists the session's settings, with PostgreSQL's metadata for each.
pub(super) fn settings_rows(_: &Catalog, context: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |(name, shown): (String, String)| {
        let line = data_lines(data::SETTINGS_DATA)
            .find(|line| line.split('|').next().is_some_and(|listed| listed.eq_ignore_ascii_case(&name)));
        let [listed, unit, category, scope, kind, least, most, choices] =
            line.map_or([""; 8], |line| split_fields(line, '|'));
        let or = |word: &str, other: &str| text(if word.is_empty() { other } else { word });
        let word = |word: &str| if word.is_empty() { Value::Null } else { text(word) };
        let value = to_base_unit(&shown, unit).unwrap_or(shown);
        let choices = match choices {
            "" => Value::Null,
            list => Value::array(Type::Text, list.split(',').map(text).collect()),
        };
        let mut row = vec![or(listed, &name), text(&value), word(unit), or(category, "Customized Options")];
        row.extend([text(""), Value::Null, or(scope, "user"), or(kind, "string"), text("session")]);
        row.extend([word(least), word(most), choices, text(&value), text(&value)]);
        row.extend([Value::Null, Value::Null, boolean(false)]);
        row
    };
    Ok(context.settings.all().into_iter().map(row).collect())
}

/// Lists PostgreSQL's keywords, for `pg_get_keywords()`.
pub(super) fn keywords_rows(_: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |line: &'static str| {
        let [word, category, bare] = split_fields(line, ' ');
        let meaning = match category {
            "U" => "unreserved",
            "C" => "unreserved (cannot be function or type name)",
            "T" => "reserved (can be function or type name)",
            _ => "reserved",
        };
        let label = if bare == "t" { "can be bare label" } else { "requires AS" };
        let category = char(category.chars().next().unwrap_or('R'));
        vec![text(word), category, boolean(bare == "t"), text(meaning), text(label)]
    };
    Ok(data_lines(data::KEYWORDS).map(row).collect())
}

fn pg_tablespace(_: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    Ok(vec![vec![oid(DEFAULT_TABLESPACE_OID), text("pg_default"), oid(ROOT_ROLE_OID), Value::Null, Value::Null]])
}

fn pg_language(_: &Catalog, _: &EvalContext<'_>) -> Result<Vec<Row>> {
    let row = |(id, name): (u32, &str)| {
        let mut row =
            vec![oid(id), text(name), oid(ROOT_ROLE_OID), boolean(name == "plpgsql"), boolean(name != "internal")];
        row.extend([oid(0), oid(0), oid(0), Value::Null]);
        row
    };
    Ok(super::routines::LANGUAGES.map(row).into())
}
