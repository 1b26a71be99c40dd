//! `ts_headline`: an excerpt of a document in which the words of a query are marked.

use std::collections::BTreeSet;
use std::ops::Range;

use super::dictionary::Analyzer;
use super::excerpt::Excerpts;
use super::matching::{Occurrences, Window, is_match};
use super::token::{Kind, Token};
use crate::context::TextContext;
use crate::datum::json::write_string;
use crate::datum::json_text::{RawJson, json_source};
use crate::datum::text_search::query::{Query, Term};
use crate::datum::text_search::vector::Position;
use crate::datum::{Type, Value, decode_text};
use crate::error::{Result, SqlError, SqlState};
use crate::func::arguments::{bytes_arg, check_result_size, int_arg, invalid_parameter_error, text_arg};
use crate::func::entry::{Call, Entry};

struct Options {
    min_words: usize,
    max_words: usize,
    short_word_bytes: usize,
    max_fragments: usize,
    highlights_all: bool,
    start: String,
    stop: String,
    delimiter: String,
}

fn is_separator(c: char) -> bool {
    c == ',' || c.is_whitespace()
}

/// Splits `name = value` off a list. Within quotes, a quote is doubled.
fn split_option(list: &str) -> Option<(&str, String, &str)> {
    let (name, rest) = list.split_once('=')?;
    let (name, rest) = (name.trim_end().trim_matches('"'), rest.trim_start());
    let first = rest.chars().next()?;
    let mut rest = &rest[first.len_utf8()..];
    if first != '"' && first != '\'' {
        let (value, rest) = rest.split_once(is_separator).unwrap_or((rest, ""));
        return Some((name, format!("{first}{value}"), rest));
    }
    let mut value = String::new();
    loop {
        let (part, after) = rest.split_once(first)?;
        value.push_str(part);
        let Some(more) = after.strip_prefix(first) else { return Some((name, value, after)) };
        value.push(first);
        rest = more;
    }
}

impl Options {
    fn parse(list: &str) -> Result<Options> {
        let [start, stop, delimiter] = ["<b>", "</b>", " ... "].map(str::to_owned);
        let mut options = Options {
            min_words: 15,
            max_words: 35,
            short_word_bytes: 3,
            max_fragments: 0,
            highlights_all: false,
            start,
            stop,
            delimiter,
        };
        let mut rest = list.trim_start_matches(is_separator);
        while !rest.is_empty() {
            let invalid =
                || SqlError::new(SqlState::SYNTAX_ERROR, format!("invalid parameter list format: \"{list}\""));
            let (name, value, after) = split_option(rest).ok_or_else(invalid)?;
            options.set(name, value)?;
            rest = after.trim_start_matches(is_separator);
        }
        if !options.highlights_all && !(1..options.max_words).contains(&options.min_words) {
            return Err(invalid_parameter_error("MinWords must be positive and less than MaxWords"));
        }
        Ok(options)
    }

    fn set(&mut self, name: &str, value: String) -> Result<()> {
        let number = || {
            let number = int_arg(&decode_text(&value, &Type::Int4, &TextContext::utc())?);
            usize::try_from(number).map_err(|_| invalid_parameter_error(format!("{name} must not be negative")))
        };
        match name.to_ascii_lowercase().as_str() {
            "minwords" => self.min_words = number()?,
            "maxwords" => self.max_words = number()?,
            "shortword" => self.short_word_bytes = number()?,
            "maxfragments" => self.max_fragments = number()?,
            "highlightall" => {
                self.highlights_all = matches!(&*value.to_ascii_lowercase(), "1" | "on" | "true" | "t" | "yes" | "y")
            }
            "startsel" => self.start = value,
            "stopsel" => self.stop = value,
            "fragmentdelimiter" => self.delimiter = value,
            _ => return Err(invalid_parameter_error(format!("unrecognized headline parameter: \"{name}\""))),
        }
        Ok(())
    }
}

struct Highlighter<'a> {
    analyzer: Analyzer<'a>,
    query: Option<&'a Query>,
    terms: BTreeSet<&'a Term>,
    options: Options,
}

impl Highlighter<'_> {
    fn headline(&self, text: &str) -> Result<String> {
        let (mut tokens, mut occurrences) = (Vec::new(), Occurrences::default());
        for word in self.analyzer.words(text) {
            let (word, mut is_hit) = (word?, false);
            for term in self.terms.iter().filter(|term| word.lexeme.as_ref().is_some_and(|it| term.accepts_text(it))) {
                occurrences.add(term, tokens.len(), Position::clamped(word.position, 0).at)?;
                is_hit = true;
            }
            tokens.push((word.token, is_hit));
            check_result_size(size_of_val(tokens.as_slice()))?;
        }
        let Options { min_words, max_words, short_word_bytes, .. } = self.options;
        let excerpts =
            Excerpts { tokens: &tokens, min_words, max_words, short_word_bytes, context: self.analyzer.context };
        let mut shown = match self.options.max_fragments {
            0 if self.options.highlights_all => std::iter::once(0..tokens.len()).collect(),
            0 => excerpts.best(&self.covers(&tokens, &occurrences)?)?,
            count => excerpts.fragments(&self.covers(&tokens, &occurrences)?, count)?,
        };
        if shown.is_empty() {
            shown.push(excerpts.beginning());
        }
        self.render(&tokens, &shown)
    }

    /// Returns the shortest cover that starts at each hit, unless it is far longer than what can be shown.
    fn covers(&self, tokens: &[(Token<'_>, bool)], occurrences: &Occurrences<'_>) -> Result<Vec<Range<usize>>> {
        let Some(query) = self.query else { return Ok(Vec::new()) };
        let tokens_max =
            self.options.max_words.max(10).saturating_mul(10).saturating_mul(self.options.max_fragments.max(1));
        let (hits, mut covers) = ((0..tokens.len()).filter(|at| tokens[*at].1).collect::<Vec<_>>(), Vec::new());
        for (number, &first) in hits.iter().enumerate() {
            for &last in hits[number..].iter().take_while(|last| **last - first < tokens_max) {
                if is_match(query, &Window(occurrences, first..=last), self.analyzer.context)? {
                    covers.push(first..last + 1);
                    break;
                }
            }
        }
        Ok(covers)
    }

    fn render(&self, tokens: &[(Token<'_>, bool)], shown: &[Range<usize>]) -> Result<String> {
        let (options, mut out) = (&self.options, String::new());
        for (number, range) in shown.iter().enumerate() {
            if number > 0 && shown[number - 1].end < range.start {
                out.push_str(&options.delimiter);
            }
            for (token, is_hit) in &tokens[range.clone()] {
                match token.kind {
                    kind if kind.is_compound() => {}
                    Kind::Tag if !options.highlights_all => out.push(' '),
                    _ if *is_hit => out.extend([options.start.as_str(), token.text, &options.stop]),
                    _ => out.push_str(token.text),
                }
                check_result_size(out.len())?;
            }
        }
        Ok(out)
    }

    /// Writes a JSON document with a headline in place of each string value.
    fn write_json(&self, json: RawJson<'_>, out: &mut String) -> Result<()> {
        if let Some(members) = json.members() {
            out.push('{');
            for (at, (key, value)) in members.enumerate() {
                out.extend((at > 0).then_some(','));
                write_string(out, &key.unquoted()?);
                out.push(':');
                self.write_json(value, out)?;
            }
            out.push('}');
        } else if let Some(elements) = json.elements() {
            out.push('[');
            for (at, element) in elements.enumerate() {
                out.extend((at > 0).then_some(','));
                self.write_json(element, out)?;
            }
            out.push(']');
        } else if json.type_name() == "string" {
            write_string(out, &self.headline(&json.unquoted()?)?);
        } else {
            out.push_str(json.text());
        }
        check_result_size(out.len())
    }
}

fn headline(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (analyzer, a) = Analyzer::of_call(a, call)?;
    let (query, options) = (Query::decode(bytes_arg(&a[1])), Options::parse(a.get(2).map_or("", text_arg))?);
    let terms = query.iter().flat_map(Query::terms).collect();
    let highlighter = Highlighter { analyzer, query: query.as_ref(), terms, options };
    if *call.result == Type::Text {
        return highlighter.headline(text_arg(&a[0])).map(Value::text);
    }
    let mut json = String::new();
    highlighter.write_json(RawJson::new(&json_source(&a[0])), &mut json)?;
    decode_text(&json, call.result, &call.context.text())
}

pub(in crate::func) const VERSION_7_FUNCTIONS: &[Entry] = &[
    Entry::scalar("ts_headline", "regconfig text tsquery", "text", headline),
    Entry::scalar("ts_headline", "text tsquery", "text", headline).stable(),
    Entry::scalar("ts_headline", "regconfig text tsquery text", "text", headline),
    Entry::scalar("ts_headline", "text tsquery text", "text", headline).stable(),
    Entry::scalar("ts_headline", "regconfig json tsquery", "json", headline),
    Entry::scalar("ts_headline", "json tsquery", "json", headline).stable(),
    Entry::scalar("ts_headline", "regconfig json tsquery text", "json", headline),
    Entry::scalar("ts_headline", "json tsquery text", "json", headline).stable(),
    Entry::scalar("ts_headline", "regconfig jsonb tsquery", "jsonb", headline),
    Entry::scalar("ts_headline", "jsonb tsquery", "jsonb", headline).stable(),
    Entry::scalar("ts_headline", "regconfig jsonb tsquery text", "jsonb", headline),
    Entry::scalar("ts_headline", "jsonb tsquery text", "jsonb", headline).stable(),
];
