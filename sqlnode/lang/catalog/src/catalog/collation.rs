//! Collations: the built-in ones, and those of CREATE COLLATION, which are stored under `01 1c <oid>`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use rockpool_types::func::COLLATION_VERSION;
use rockpool_types::{Result, SqlError, SqlState, Store};

use super::{Catalog, CatalogWriter, DEFAULT_OWNER, Reader, Writer};

const COLLATION_KEY_TAG: u8 = 0x1c;
pub const DEFAULT_COLLATION_OID: u32 = 100;
const PG_CATALOG_OID: u32 = 11;
/// The OIDs of the first locale's collations in the styles `en_US`, `en_US.utf8` and `en-US-x-icu`.
const FIRST_LOCALE_OIDS: [u32; 3] = [7_000, 8_500, 12_342];

#[derive(Clone, Debug)]
pub struct Collation {
    pub id: u32,
    /// The schema's OID.
    pub schema: u32,
    pub name: String,
    pub owner: String,
    /// False for the provider `libc`, whose locales are ordered by ICU's data too.
    pub is_icu: bool,
    /// The locale as it was written.
    pub locale: String,
    /// The version of the data when the collation was created or refreshed.
    pub version: String,
}

static BUILT_IN: LazyLock<BTreeMap<u32, Collation>> = LazyLock::new(|| {
    let mut all = BTreeMap::new();
    let mut add = |id: u32, name: &str, is_icu: bool, locale: &str| {
        let [name, owner, locale, version] = [name, DEFAULT_OWNER, locale, COLLATION_VERSION].map(str::to_owned);
        all.insert(id, Collation { id, schema: PG_CATALOG_OID, name, owner, is_icu, locale, version });
    };
    for (id, name) in
        [(DEFAULT_COLLATION_OID, "default"), (950, "C"), (951, "POSIX"), (12_340, "ucs_basic"), (12_341, "C.utf8")]
    {
        add(id, name, false, if matches!(name, "default" | "C.utf8") { "C.utf8" } else { "C" });
    }
    for (at, tag) in (0..).zip(include_str!("locales").lines().skip(1).flat_map(str::split_whitespace)) {
        let [plain, encoded, icu] = FIRST_LOCALE_OIDS.map(|first| first + at);
        add(icu, &format!("{tag}-x-icu"), true, tag);
        let (language, region) = (tag.split('-').next().unwrap_or(tag), tag.rsplit('-').next().unwrap_or(tag));
        if region.len() == 2 && (tag.len() == language.len() + 3 || matches!(tag, "zh-Hans-CN" | "zh-Hant-TW")) {
            let locale = format!("{language}_{region}.utf8");
            add(plain, &format!("{language}_{region}"), false, &locale);
            add(encoded, &locale, false, &locale);
        }
    }
    all
});

fn key(id: u32) -> Vec<u8> {
    [1, COLLATION_KEY_TAG].into_iter().chain(id.to_be_bytes()).collect()
}

impl Collation {
    /// Returns the locale's BCP 47 tag, or `None` if text is ordered by its bytes.
    pub fn language_tag(&self) -> Option<String> {
        match self.locale.split('.').next()? {
            "C" | "POSIX" if !self.is_icu => None,
            "" | "root" => Some("und".to_owned()),
            name => Some(name.replace('_', "-")),
        }
    }

    /// Returns the locale that decides what letters are and how their case changes, unless it is the database's.
    pub fn letter_locale(&self) -> Option<String> {
        if self.is_icu {
            self.language_tag()
        } else {
            matches!(self.locale.as_str(), "C" | "POSIX").then(|| "C".to_owned())
        }
    }

    pub(super) fn read_all(store: &dyn Store) -> Result<BTreeMap<u32, Collation>> {
        let mut all = BTreeMap::new();
        for pair in store.peek_scan(&[1, COLLATION_KEY_TAG], &[1, COLLATION_KEY_TAG + 1])? {
            let (_, bytes) = pair?;
            let mut r = Reader::new(&bytes)?;
            let (id, schema, is_icu) = (r.read_u32()?, r.read_u32()?, r.read_bool()?);
            let (name, owner, locale, version) = (r.read_text()?, r.read_text()?, r.read_text()?, r.read_text()?);
            all.insert(id, Collation { id, schema, name, owner, is_icu, locale, version });
        }
        Ok(all)
    }
}

impl CatalogWriter<'_> {
    pub fn put_collation(&mut self, collation: &Collation) -> Result<()> {
        self.version_7_feature.get_or_insert("a collation");
        let mut w = Writer::new();
        w.write_u32(collation.id);
        w.write_u32(collation.schema);
        w.write_bool(collation.is_icu);
        [&collation.name, &collation.owner, &collation.locale, &collation.version]
            .into_iter()
            .for_each(|it| w.write_text(it));
        Ok(self.store().put(key(collation.id), w.finish())?)
    }

    pub fn drop_collation(&mut self, id: u32) -> Result<()> {
        self.drop_comments(id)?;
        Ok(self.store().delete(key(id))?)
    }
}

impl Catalog {
    pub fn all_collations(&self) -> impl Iterator<Item = &Collation> {
        BUILT_IN.values().chain(self.collations.values())
    }

    pub fn collation(&self, id: u32) -> Option<&Collation> {
        self.collations.get(&id).or_else(|| BUILT_IN.get(&id))
    }

    pub fn schema_of_collation(&self, collation: &Collation) -> &str {
        self.schemas().find(|schema| schema.id == collation.schema).map_or("", |schema| &schema.name)
    }

    pub fn collation_named(&self, schema: &str, name: &str) -> Option<&Collation> {
        match self.schema(schema)?.id {
            PG_CATALOG_OID => {
                // The systems that PostgreSQL runs on spell the encoding in both ways.
                let name = name.replace(".UTF-8", ".utf8");
                BUILT_IN.values().find(|it| it.name == name)
            }
            schema => self.collations.values().find(|it| it.schema == schema && it.name == name),
        }
    }

    pub fn resolve_collation(&self, parts: &[String], search_path: &[String]) -> Result<&Collation> {
        let found = match parts {
            [name] => search_path.iter().find_map(|schema| self.collation_named(schema, name)),
            [.., schema, name] => self.collation_named(schema, name),
            [] => None,
        };
        found.ok_or_else(|| {
            let message = format!("collation \"{}\" for encoding \"UTF8\" does not exist", parts.join("."));
            SqlError::new(SqlState::UNDEFINED_OBJECT, message)
        })
    }
}
