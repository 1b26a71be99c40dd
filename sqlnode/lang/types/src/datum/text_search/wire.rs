//! The binary wire formats of `tsvector` and `tsquery`.

use super::query::{Item, NODES_MAX, NOT_CODE, PHRASE_CODE, Query, QueryBuilder, Term, too_complex_error};
use super::scanner::{take_array, take_terminated};
use super::vector::{POSITION_MAX, Position, VectorBuilder, lexemes};
use crate::datum::Encoding;
use crate::error::{Result, SqlError, SqlState};

const TERM_TAG: u8 = 1;
const OPERATOR_TAG: u8 = 2;
/// A position's weight is in its two highest bits.
const WEIGHT_SHIFT: u32 = 14;

fn malformed_error() -> SqlError {
    SqlError::new(SqlState::INVALID_BINARY_REPRESENTATION, "incorrect binary data format for a text search value")
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N]> {
    take_array(bytes).ok_or_else(malformed_error)
}

fn take_lexeme(bytes: &mut &[u8], encoding: Encoding) -> Result<String> {
    Ok(encoding
        .decode(take_terminated(bytes).filter(|text| !text.is_empty()).ok_or_else(malformed_error)?)?
        .into_owned())
}

pub(crate) fn write_vector(vector: &[u8], encoding: Encoding, out: &mut Vec<u8>) -> Result<()> {
    out.extend((lexemes(vector).count() as u32).to_be_bytes());
    for lexeme in lexemes(vector) {
        out.extend(encoding.encode(lexeme.text.to_owned())?.into_iter().chain([0]));
        out.extend((lexeme.positions().len() as u16).to_be_bytes());
        out.extend(lexeme.positions().flat_map(|it| (u16::from(it.weight) << WEIGHT_SHIFT | it.at).to_be_bytes()));
    }
    Ok(())
}

pub(crate) fn read_vector(bytes: &mut &[u8], encoding: Encoding) -> Result<Vec<u8>> {
    let mut vector = VectorBuilder::default();
    for _ in 0..u32::from_be_bytes(take(bytes)?) {
        let (lexeme, mut positions) = (take_lexeme(bytes, encoding)?, Vec::new());
        for _ in 0..u16::from_be_bytes(take(bytes)?) {
            let bits = u16::from_be_bytes(take(bytes)?);
            let at = Some(bits & POSITION_MAX).filter(|at| *at > 0).ok_or_else(malformed_error)?;
            positions.push(Position { at, weight: (bits >> WEIGHT_SHIFT) as u8 });
        }
        vector.add(&lexeme, positions)?;
    }
    Ok(vector.finish())
}

pub(crate) fn write_query(query: &[u8], encoding: Encoding, out: &mut Vec<u8>) -> Result<()> {
    let query = Query::decode(query);
    out.extend((query.iter().flat_map(Query::nodes).count() as u32).to_be_bytes());
    for node in query.iter().flat_map(Query::nodes) {
        match node {
            Query::Term(term) => {
                out.extend([TERM_TAG, term.weights, term.is_prefix.into()]);
                out.extend(encoding.encode(term.text.clone())?.into_iter().chain([0]));
            }
            Query::Not(_) => out.extend([OPERATOR_TAG, NOT_CODE]),
            Query::Binary(operator, ..) => {
                let (code, distance) = operator.code();
                out.extend([OPERATOR_TAG, code]);
                if code == PHRASE_CODE {
                    out.extend(distance.to_be_bytes());
                }
            }
        }
    }
    Ok(())
}

pub(crate) fn read_query(bytes: &mut &[u8], encoding: Encoding) -> Result<Vec<u8>> {
    let count = u32::from_be_bytes(take(bytes)?) as usize;
    if count > NODES_MAX {
        return Err(too_complex_error());
    }
    let item = |_| match take(bytes)? {
        [TERM_TAG, weights @ 0..16] => {
            let is_prefix = take::<1>(bytes)? != [0];
            Ok(Item::Term(Term { text: take_lexeme(bytes, encoding)?, weights, is_prefix }))
        }
        [OPERATOR_TAG, code] => {
            let distance = if code == PHRASE_CODE { u16::from_be_bytes(take(bytes)?) } else { 0 };
            Item::by_code(code, distance).ok_or_else(malformed_error)
        }
        _ => Err(malformed_error()),
    };
    let (items, mut query) = ((0..count).map(item).collect::<Result<Vec<Item>>>()?, QueryBuilder::default());
    items.into_iter().rev().try_for_each(|item| query.push(item))?;
    query.finish()
}
