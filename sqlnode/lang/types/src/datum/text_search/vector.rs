//! The type `tsvector`: sorted lexemes, each with its positions in a document.
//!
//! ```text
//!   vector  :=  size u32, count u32, { entry }         the size is PostgreSQL's, by which it orders vectors first
//!   entry   :=  lacks positions u8, lexeme, 00, !count u16, { !(position * 4 + weight) u16 }
//! ```

use std::collections::BTreeMap;

use super::scanner::{Scanner, check_sizes, quote, take_array, take_terminated};
use crate::error::Result;

pub(crate) const POSITION_MAX: u16 = 16_383;
const POSITIONS_PER_LEXEME_MAX: usize = 256;
const HEADER_BYTES: usize = 8;
/// The names of the weights 0 to 3.
const WEIGHT_LETTERS: [char; 4] = ['D', 'C', 'B', 'A'];

pub(crate) fn weight_by_letter(letter: char) -> Option<u8> {
    WEIGHT_LETTERS.iter().position(|known| known.eq_ignore_ascii_case(&letter)).map(|weight| weight as u8)
}

#[derive(Clone, Copy)]
pub(crate) struct Position {
    pub(crate) at: u16,
    pub(crate) weight: u8,
}

impl Position {
    pub(crate) fn clamped(at: usize, weight: u8) -> Position {
        Position { at: at.min(POSITION_MAX.into()) as u16, weight }
    }

    pub(crate) fn weight_letter(self) -> char {
        WEIGHT_LETTERS[usize::from(self.weight)]
    }
}

/// An entry of an encoded vector.
#[derive(Clone, Copy)]
pub(crate) struct Lexeme<'a> {
    pub(crate) text: &'a str,
    positions: &'a [[u8; 2]],
}

impl Lexeme<'_> {
    pub(crate) fn has_positions(self) -> bool {
        !self.positions.is_empty()
    }

    pub(crate) fn positions(self) -> impl ExactSizeIterator<Item = Position> {
        let packed = self.positions.iter().map(|bytes| !u16::from_be_bytes(*bytes));
        packed.map(|bits| Position { at: bits >> 2, weight: bits as u8 & 3 })
    }
}

pub(crate) fn lexemes(vector: &[u8]) -> impl Iterator<Item = Lexeme<'_>> {
    let mut rest = vector.get(HEADER_BYTES..).unwrap_or_default();
    std::iter::from_fn(move || {
        rest.split_off_first()?;
        let text = std::str::from_utf8(take_terminated(&mut rest)?).ok()?;
        let count = usize::from(!u16::from_be_bytes(take_array(&mut rest)?));
        Some(Lexeme { text, positions: rest.split_off(..2 * count)?.as_chunks().0 })
    })
}

/// Collects lexemes and positions in any order.
#[derive(Default)]
pub(crate) struct VectorBuilder {
    entries: BTreeMap<String, Vec<Position>>,
    content_bytes: usize,
}

impl VectorBuilder {
    /// Adds a lexeme. A position that occurs twice keeps its greater weight.
    pub(crate) fn add(&mut self, lexeme: &str, positions: impl IntoIterator<Item = Position>) -> Result<()> {
        let known = self.entries.entry(lexeme.to_owned()).or_insert_with(|| {
            self.content_bytes += lexeme.len();
            Vec::new()
        });
        let before = known.len();
        for position in positions {
            match known.binary_search_by_key(&position.at, |other| other.at) {
                Ok(at) => known[at].weight = known[at].weight.max(position.weight),
                Err(at) => known.insert(at, position),
            }
            known.truncate(POSITIONS_PER_LEXEME_MAX);
        }
        self.content_bytes += 2 * (known.len() - before);
        check_sizes(lexeme, self.content_bytes, "tsvector")
    }

    /// Like [`finish`](Self::finish), for a parsed document, in which a lexeme keeps one position fewer.
    pub(crate) fn finish_document(mut self) -> Vec<u8> {
        self.entries.values_mut().for_each(|positions| positions.truncate(POSITIONS_PER_LEXEME_MAX - 1));
        self.finish()
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        let size = self.entries.iter().fold(4 * self.entries.len(), |size, (text, positions)| match positions.len() {
            0 => size + text.len(),
            count => (size + text.len()).next_multiple_of(2) + 2 + 2 * count,
        });
        let mut out = [size, self.entries.len()].map(|number| (number as u32).to_be_bytes()).concat();
        for (text, positions) in self.entries {
            out.push(positions.is_empty().into());
            out.extend(text.bytes().chain([0]).chain((!(positions.len() as u16)).to_be_bytes()));
            out.extend(positions.iter().flat_map(|it| (!(it.at << 2 | u16::from(it.weight))).to_be_bytes()));
        }
        out
    }
}

pub(crate) fn parse(text: &str) -> Result<Vec<u8>> {
    let (mut scanner, mut vector) = (Scanner::new(text, "tsvector"), VectorBuilder::default());
    while scanner.has_more() {
        let (lexeme, mut positions) = (scanner.lexeme("")?, Vec::new());
        while scanner.eat(if positions.is_empty() { ':' } else { ',' }) {
            let at = scanner.number()?;
            let weight = scanner.next_as(|c| weight_by_letter(if c == '*' { 'A' } else { c }));
            if at == 0 || scanner.rest.starts_with(|c: char| c != ',' && !c.is_whitespace()) {
                return Err(scanner.error());
            }
            positions.push(Position::clamped(at, weight.unwrap_or(0)));
        }
        vector.add(&lexeme, positions)?;
    }
    Ok(vector.finish())
}

pub(crate) fn print(vector: &[u8]) -> String {
    let entry = |lexeme: Lexeme<'_>| {
        let mut text = quote(lexeme.text);
        for (number, position) in lexeme.positions().enumerate() {
            text.push(if number == 0 { ':' } else { ',' });
            text.push_str(&position.at.to_string());
            text.extend((position.weight > 0).then(|| position.weight_letter()));
        }
        text
    };
    lexemes(vector).map(entry).collect::<Vec<_>>().join(" ")
}
