//! `ts_rank` and `ts_rank_cd`. Each step has the precision that it has in PostgreSQL, so that ranks agree in every digit.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::matching::{Occurrences, Window, entries_for, is_match};
use crate::context::EvalContext;
use crate::datum::text_search::query::{Operator, Query, Term};
use crate::datum::text_search::vector::{Lexeme, POSITION_MAX, Position, lexemes};
use crate::datum::{Array, Value};
use crate::error::{Result, SqlError, SqlState};
use crate::func::arguments::{bytes_arg, check_result_size, int_arg, invalid_parameter_error};
use crate::func::entry::{Call, Entry};

const DEFAULT_WEIGHTS: [f32; 4] = [0.1, 0.2, 0.4, 1.0];
/// The sum of `1 / n²`, which a lexeme's score approaches with more occurrences.
const INVERSE_SQUARES_SUM: f64 = 1.644_934_066_85;

// The bits of the argument `normalization`, named after what they divide the rank by.
const BY_LOG_LENGTH: i64 = 1;
const BY_LENGTH: i64 = 2;
const BY_COVER_DISTANCE: i64 = 4;
const BY_LEXEMES: i64 = 8;
const BY_LOG_LEXEMES: i64 = 16;
const BY_ITSELF_PLUS_ONE: i64 = 32;

struct Ranker<'a> {
    weights: [f32; 4],
    vector: Vec<Lexeme<'a>>,
    query: Query,
    normalization: i64,
    context: &'a EvalContext<'a>,
}

fn read_weights(array: &Array) -> Result<[f32; 4]> {
    if !matches!(array.dimensions[..], [(4.., _)]) {
        let message = "array of weights must have one dimension and four elements";
        return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
    }
    let mut weights = DEFAULT_WEIGHTS;
    for (weight, given) in weights.iter_mut().zip(&array.values) {
        match *given {
            Value::Float4(given) if given > 1.0 => return Err(invalid_parameter_error("weight out of range")),
            Value::Float4(given) if given >= 0.0 => *weight = given,
            Value::Null => return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "a weight must not be null")),
            _ => {}
        }
    }
    Ok(weights)
}

/// Returns a lexeme's positions. One without any counts as the document's last word.
fn positions_or_last(lexeme: Lexeme<'_>) -> impl Iterator<Item = Position> {
    lexeme.positions().chain((!lexeme.has_positions()).then_some(Position { at: POSITION_MAX, weight: 0 }))
}

fn closeness(distance: u16) -> f32 {
    match distance {
        1..=100 => (1.0 / (1.005 + 0.05 * (f64::from(distance) / 1.5 - 2.0).exp())) as f32,
        _ => 1e-30,
    }
}

impl<'a> Ranker<'a> {
    fn run(a: &'a [Value], call: &Call<'a>, rank: fn(&Self) -> Result<f32>) -> Result<Value> {
        let (weights, a) = match a {
            [Value::Array(weights), rest @ ..] => (read_weights(weights)?, rest),
            _ => (DEFAULT_WEIGHTS, a),
        };
        let (vector, normalization) = (lexemes(bytes_arg(&a[0])).collect::<Vec<_>>(), a.get(2).map_or(0, int_arg));
        let query = Query::decode(bytes_arg(&a[1])).filter(|_| !vector.is_empty());
        let ranker = query.map(|query| Ranker { weights, vector, query, normalization, context: call.context });
        ranker.as_ref().map_or(Ok(0.0), rank).map(Value::Float4)
    }

    fn weight(&self, position: Position) -> f32 {
        self.weights[usize::from(position.weight)]
    }

    fn divisors(&self, log: fn(f64) -> f64, cover_distance: f64) -> impl Iterator<Item = f64> {
        let length = self.vector.iter().map(|lexeme| lexeme.positions().len().max(1)).sum::<usize>() as f64;
        let count = self.vector.len() as f64;
        let all = [
            (BY_LOG_LENGTH, log(length + 1.0)),
            (BY_LENGTH, length),
            (BY_COVER_DISTANCE, cover_distance),
            (BY_LEXEMES, count),
            (BY_LOG_LEXEMES, (count + 1.0).log2()),
        ];
        all.into_iter().filter(|(bit, _)| self.normalization & bit != 0).map(|(_, divisor)| divisor)
    }

    fn standard(&self) -> Result<f32> {
        let mut terms: Vec<&Term> = self.query.terms().collect();
        terms.sort_by(|a, b| a.text.cmp(&b.text));
        terms.dedup_by(|a, b| a.text == b.text);
        let rank = match self.query {
            Query::Binary(Operator::And | Operator::Phrase(_), ..) if terms.len() > 1 => self.by_proximity(&terms)?,
            _ => self.by_frequency(&terms)?,
        };
        let rank = self.divisors(f64::log2, 1.0).fold(rank, |rank, divisor| (f64::from(rank) / divisor) as f32);
        Ok(if self.normalization & BY_ITSELF_PLUS_ONE != 0 { rank / (rank + 1.0) } else { rank })
    }

    /// Sums the weights of each lexeme's occurrences. The n-th counts `1 / n²`, but the heaviest counts in full.
    fn by_frequency(&self, terms: &[&Term]) -> Result<f32> {
        let mut rank = 0f32;
        for lexeme in terms.iter().flat_map(|term| entries_for(&self.vector, term)) {
            self.context.check_cancel()?;
            let (mut sum, mut heaviest, mut heaviest_share) = (0f32, 0f32, 0f32);
            for (at, weight) in positions_or_last(lexeme).map(|position| self.weight(position)).enumerate() {
                let share = weight / (at + 1).pow(2) as f32;
                sum += share;
                if weight > heaviest {
                    (heaviest, heaviest_share) = (weight, share);
                }
            }
            rank = (f64::from(rank) + f64::from(heaviest + sum - heaviest_share) / INVERSE_SQUARES_SUM) as f32;
        }
        Ok(rank / terms.len() as f32)
    }

    /// Scores each pair of occurrences of different terms, and combines the scores like independent probabilities.
    fn by_proximity(&self, terms: &[&Term]) -> Result<f32> {
        let (mut rank, mut earlier) = (None::<f32>, Vec::<Lexeme<'_>>::new());
        for term in terms {
            for (own, other) in
                entries_for(&self.vector, term).flat_map(|own| earlier.iter().map(move |other| (own, *other)))
            {
                self.context.check_cancel()?;
                let pairs = positions_or_last(own).flat_map(|a| positions_or_last(other).map(move |b| (a, b)));
                for (a, b) in pairs.filter(|(a, b)| a.at != b.at || !own.has_positions() || !other.has_positions()) {
                    let score = (self.weight(a) * self.weight(b) * closeness(a.at.abs_diff(b.at))).sqrt();
                    rank = Some(
                        rank.map_or(score, |rank| (1.0 - (1.0 - f64::from(rank)) * (1.0 - f64::from(score))) as f32),
                    );
                }
            }
            earlier.extend(entries_for(&self.vector, term).last());
        }
        Ok(rank.unwrap_or(1e-20))
    }

    /// Returns the positions of the words that match any term, in order, and which terms they match.
    fn matching_words(&self) -> Result<(Vec<Position>, Occurrences<'_>)> {
        let mut found = Vec::new();
        for term in self.query.terms().collect::<BTreeSet<_>>() {
            self.context.check_cancel()?;
            for lexeme in entries_for(&self.vector, term) {
                let positions = lexeme.positions().filter(|it| term.accepts_weight(it.weight));
                found.extend(positions.map(|it| ((it.at, it.weight, lexeme.text), term)));
            }
            check_result_size(size_of_val(found.as_slice()))?;
        }
        found.sort_by_key(|(word, _)| *word);
        let (mut words, mut occurrences) = (Vec::new(), Occurrences::default());
        for same in found.chunk_by(|a, b| a.0 == b.0) {
            let (at, weight, _) = same[0].0;
            same.iter().try_for_each(|(_, term)| occurrences.add(term, words.len(), at))?;
            words.push(Position { at, weight });
        }
        Ok((words, occurrences))
    }

    fn first_match(
        &self,
        occurrences: &Occurrences<'_>,
        ranges: impl Iterator<Item = RangeInclusive<usize>>,
    ) -> Result<Option<(usize, usize)>> {
        for range in ranges {
            if is_match(&self.query, &Window(occurrences, range.clone()), self.context)? {
                return Ok(Some(range.into_inner()));
            }
        }
        Ok(None)
    }

    /// Ranks by cover density (Clarke, Cormack and Tudhope). A cover is a minimal run of words that matches.
    fn by_cover_density(&self) -> Result<f32> {
        let (words, occurrences) = self.matching_words()?;
        let (mut rank, mut centres, mut from) = (0.0, Vec::new(), 0);
        while let Some((_, last)) = self.first_match(&occurrences, (from..words.len()).map(move |last| from..=last))?
            && let Some((first, _)) = self.first_match(&occurrences, (from..=last).rev().map(|first| first..=last))?
        {
            let cover = &words[first..=last];
            let mean_weight =
                cover.len() as f64 / cover.iter().map(|it| 1.0 / f64::from(self.weight(*it))).sum::<f64>();
            let other_words = usize::from(words[last].at - words[first].at).checked_sub(last - first);
            rank += mean_weight / (1 + other_words.unwrap_or((last - first) / 2)) as f64;
            centres.push(f64::from(words[first].at + words[last].at) / 2.0);
            from = first + 1;
        }
        let inverse_gaps: f64 =
            centres.windows(2).filter(|two| two[1] > two[0]).map(|two| 1.0 / (two[1] - two[0])).sum();
        let distance = if inverse_gaps > 0.0 { centres.len() as f64 / inverse_gaps } else { 1.0 };
        let rank = self.divisors(f64::ln, distance).fold(rank, |rank, divisor| rank / divisor);
        Ok((if self.normalization & BY_ITSELF_PLUS_ONE != 0 { rank / (rank + 1.0) } else { rank }) as f32)
    }
}

fn rank(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ranker::run(a, call, Ranker::standard)
}

fn rank_by_covers(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ranker::run(a, call, Ranker::by_cover_density)
}

pub(in crate::func) const VERSION_7_FUNCTIONS: &[Entry] = &[
    Entry::scalar("ts_rank", "tsvector tsquery", "float4", rank),
    Entry::scalar("ts_rank", "tsvector tsquery int4", "float4", rank),
    Entry::scalar("ts_rank", "float4[] tsvector tsquery", "float4", rank),
    Entry::scalar("ts_rank", "float4[] tsvector tsquery int4", "float4", rank),
    Entry::scalar("ts_rank_cd", "tsvector tsquery", "float4", rank_by_covers),
    Entry::scalar("ts_rank_cd", "tsvector tsquery int4", "float4", rank_by_covers),
    Entry::scalar("ts_rank_cd", "float4[] tsvector tsquery", "float4", rank_by_covers),
    Entry::scalar("ts_rank_cd", "float4[] tsvector tsquery int4", "float4", rank_by_covers),
];
