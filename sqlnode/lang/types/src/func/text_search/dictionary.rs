//! Turns tokens into lexemes: lower case, stop words and stemming.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use super::token::{KINDS, Kind, Token};
use super::tokenizer::Tokenizer;
use crate::context::EvalContext;
use crate::datum::text_search::LEXEME_BYTES_MAX;
use crate::datum::text_search::configuration::SIMPLE;
use crate::datum::{TextSearchConfiguration, Value};
use crate::error::{Result, SqlError, SqlState};
use crate::func::entry::Call;
use crate::func::letters::lowercase_char;

/// Longer words are not stemmed. They belong to no language, and some stemmers recurse.
const STEMMED_BYTES_MAX: usize = 1_000;

static STOP_WORDS: LazyLock<BTreeMap<&str, BTreeSet<&str>>> = LazyLock::new(|| {
    let mut lists = BTreeMap::<&str, BTreeSet<&str>>::new();
    let lines = include_str!("stop_words").lines().filter(|line| !line.starts_with('#'));
    for (language, words) in lines.filter_map(|line| line.split_once(' ')) {
        lists.entry(language).or_default().extend(words.split(' '));
    }
    lists
});

pub(super) fn undefined_error(kind: &str, name: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("text search {kind} \"{name}\" does not exist"))
}

impl TextSearchConfiguration {
    /// Returns the id of each indexed kind of token, with the OID of its dictionary.
    pub fn mappings(&'static self) -> impl Iterator<Item = (i32, u32)> {
        KINDS.iter().filter_map(move |(kind, ..)| Some((kind.id(), self.dictionary_for(*kind)?.dictionary_oid)))
    }

    pub fn has_stop_words(&self) -> bool {
        STOP_WORDS.contains_key(self.name)
    }

    /// Returns the configuration whose own dictionary handles a kind of token.
    pub(super) fn dictionary_for(&'static self, kind: Kind) -> Option<&'static Self> {
        match kind {
            Kind::AsciiWord | Kind::AsciiPart | Kind::AsciiHyphenated if matches!(self.name, "hindi" | "russian") => {
                Self::all().find(|other| other.name == "english")
            }
            Kind::AsciiWord | Kind::AsciiPart | Kind::AsciiHyphenated | Kind::Word | Kind::Part | Kind::Hyphenated => {
                Some(self)
            }
            other => other.is_indexed().then_some(&SIMPLE),
        }
    }

    /// Returns a word's lexeme in this configuration's own dictionary, or `None` for a stop word.
    pub(super) fn lexeme(&self, word: &str) -> Option<String> {
        let word = if word.is_ascii() { word.to_ascii_lowercase() } else { word.chars().map(lowercase_char).collect() };
        if word.is_empty() || STOP_WORDS.get(self.name).is_some_and(|words| words.contains(word.as_str())) {
            return None;
        }
        let stem = self.stemmer().filter(|_| word.len() <= STEMMED_BYTES_MAX).map(|it| it.stem(&word).into_owned());
        Some(stem.filter(|stem| !stem.is_empty()).unwrap_or(word))
    }
}

/// A token with the number of indexed tokens up to it.
pub(super) struct Word<'a> {
    pub(super) token: Token<'a>,
    pub(super) position: usize,
    pub(super) lexeme: Option<String>,
}

#[derive(Clone, Copy)]
pub(super) struct Analyzer<'a> {
    pub(super) configuration: &'static TextSearchConfiguration,
    pub(super) context: &'a EvalContext<'a>,
}

impl<'a> Analyzer<'a> {
    /// Takes the configuration from the first argument or else from the session. Returns the other arguments too.
    pub(super) fn of_call<'v>(a: &'v [Value], call: &Call<'a>) -> Result<(Self, &'v [Value])> {
        let (configuration, rest) = match a {
            [Value::Oid(oid), rest @ ..] => {
                (TextSearchConfiguration::by_oid(*oid).ok_or_else(|| undefined_error("configuration", oid))?, rest)
            }
            _ => {
                let setting = call.context.settings.get("default_text_search_config");
                let name = setting.as_deref().unwrap_or(TextSearchConfiguration::DEFAULT);
                (TextSearchConfiguration::by_name(name).ok_or_else(|| undefined_error("configuration", name))?, a)
            }
        };
        Ok((Analyzer { configuration, context: call.context }, rest))
    }

    /// Returns the words of a text, except those too long for a lexeme.
    pub(super) fn words(self, text: &str) -> impl Iterator<Item = Result<Word<'_>>> {
        let mut position = 0;
        Tokenizer::new(text).filter(|token| token.text.len() <= LEXEME_BYTES_MAX).map(move |token| {
            self.context.check_cancel()?;
            let dictionary = self.configuration.dictionary_for(token.kind);
            position += usize::from(dictionary.is_some());
            Ok(Word { token, position, lexeme: dictionary.and_then(|dictionary| dictionary.lexeme(token.text)) })
        })
    }
}
