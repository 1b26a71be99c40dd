//! The built-in text search configurations. Each has one dictionary of its own.

use pagefind_stem::{Algorithm, Stemmer};

use crate::context::PG_CATALOG;
use crate::datum::name_parts;

/// A text search configuration, with PostgreSQL 15's OIDs.
#[derive(Debug)]
pub struct TextSearchConfiguration {
    pub oid: u32,
    pub name: &'static str,
    pub dictionary_oid: u32,
    algorithm: Option<fn() -> Algorithm>,
}

const fn snowball(oid: u32, name: &'static str, algorithm: fn() -> Algorithm) -> TextSearchConfiguration {
    TextSearchConfiguration { oid, name, dictionary_oid: oid - 1, algorithm: Some(algorithm) }
}

pub(crate) const SIMPLE: TextSearchConfiguration =
    TextSearchConfiguration { oid: 3_748, name: "simple", dictionary_oid: 3_765, algorithm: None };

static CONFIGURATIONS: &[TextSearchConfiguration] = &[
    SIMPLE,
    snowball(13_152, "arabic", || Algorithm::Arabic),
    snowball(13_154, "armenian", || Algorithm::Armenian),
    snowball(13_156, "basque", || Algorithm::Basque),
    snowball(13_158, "catalan", || Algorithm::Catalan),
    snowball(13_160, "danish", || Algorithm::Danish),
    snowball(13_162, "dutch", || Algorithm::Dutch),
    snowball(13_164, "english", || Algorithm::English),
    snowball(13_166, "finnish", || Algorithm::Finnish),
    snowball(13_168, "french", || Algorithm::French),
    snowball(13_170, "german", || Algorithm::German),
    snowball(13_172, "greek", || Algorithm::Greek),
    snowball(13_174, "hindi", || Algorithm::Hindi),
    snowball(13_176, "hungarian", || Algorithm::Hungarian),
    snowball(13_178, "indonesian", || Algorithm::Indonesian),
    snowball(13_180, "irish", || Algorithm::Irish),
    snowball(13_182, "italian", || Algorithm::Italian),
    snowball(13_184, "lithuanian", || Algorithm::Lithuanian),
    snowball(13_188, "norwegian", || Algorithm::Norwegian),
    snowball(13_190, "portuguese", || Algorithm::Portuguese),
    snowball(13_192, "romanian", || Algorithm::Romanian),
    snowball(13_194, "russian", || Algorithm::Russian),
    snowball(13_196, "serbian", || Algorithm::Serbian),
    snowball(13_198, "spanish", || Algorithm::Spanish),
    snowball(13_200, "swedish", || Algorithm::Swedish),
    snowball(13_202, "tamil", || Algorithm::Tamil),
    snowball(13_204, "turkish", || Algorithm::Turkish),
    snowball(13_206, "yiddish", || Algorithm::Yiddish),
];

fn unqualified(written: &str) -> Option<String> {
    match name_parts(written)?.as_slice() {
        [(name, _)] => Some(name.clone()),
        [(schema, _), (name, _)] if schema == PG_CATALOG => Some(name.clone()),
        _ => None,
    }
}

impl TextSearchConfiguration {
    /// The initial value of the setting `default_text_search_config`.
    pub const DEFAULT: &'static str = "pg_catalog.english";

    pub fn all() -> impl Iterator<Item = &'static Self> {
        CONFIGURATIONS.iter()
    }

    /// Looks up a name that may be quoted or qualified.
    pub fn by_name(written: &str) -> Option<&'static Self> {
        unqualified(written).and_then(|name| Self::all().find(|it| it.name == name))
    }

    pub(crate) fn by_oid(oid: u32) -> Option<&'static Self> {
        Self::all().find(|it| it.oid == oid)
    }

    pub(crate) fn by_dictionary_name(written: &str) -> Option<&'static Self> {
        unqualified(written).and_then(|name| Self::all().find(|it| it.dictionary_name() == name))
    }

    pub(crate) fn by_dictionary_oid(oid: u32) -> Option<&'static Self> {
        Self::all().find(|it| it.dictionary_oid == oid)
    }

    pub fn has_stemmer(&self) -> bool {
        self.algorithm.is_some()
    }

    pub fn dictionary_name(&self) -> String {
        format!("{}{}", self.name, if self.has_stemmer() { "_stem" } else { "" })
    }

    pub(crate) fn stemmer(&self) -> Option<Stemmer> {
        self.algorithm.map(|algorithm| Stemmer::create(algorithm()))
    }
}
