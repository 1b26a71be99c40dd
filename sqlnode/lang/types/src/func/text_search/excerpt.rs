//! Chooses the parts of a document that `ts_headline` shows. A cover is a run of tokens that matches the query.

use std::cmp::Reverse;
use std::ops::Range;

use super::token::{Kind, Token};
use crate::context::EvalContext;
use crate::error::Result;
use crate::func::arguments::check_result_size;

/// A document's tokens, each with whether the query has it, and the limits of an excerpt.
pub(super) struct Excerpts<'a> {
    pub(super) tokens: &'a [(Token<'a>, bool)],
    pub(super) min_words: usize,
    pub(super) max_words: usize,
    pub(super) short_word_bytes: usize,
    pub(super) context: &'a EvalContext<'a>,
}

impl Excerpts<'_> {
    fn is_hit(&self, at: usize) -> bool {
        self.tokens[at].1
    }

    fn is_word(&self, at: usize) -> bool {
        let kind = self.tokens[at].0.kind;
        !kind.is_compound() && !matches!(kind, Kind::Blank | Kind::Tag)
    }

    fn is_good_end(&self, at: usize) -> bool {
        let Token { kind, text } = self.tokens[at].0;
        self.is_hit(at)
            || (self.is_word(at) && kind.is_indexed() && !kind.is_number() && text.len() > self.short_word_bytes)
    }

    fn words(&self, range: Range<usize>) -> usize {
        range.filter(|at| self.is_word(*at)).count()
    }

    fn hits(&self, range: Range<usize>) -> usize {
        range.filter(|at| self.is_hit(*at)).count()
    }

    /// Returns the tokens up to and including the given number of words.
    fn take_words(&self, tokens: impl Iterator<Item = usize>, mut words: usize) -> impl Iterator<Item = usize> {
        tokens.take_while(move |at| {
            let has_room = words > 0;
            words = words.saturating_sub(self.is_word(*at).into());
            has_room
        })
    }

    /// Returns the start of the document, which is shown if nothing matches.
    pub(super) fn beginning(&self) -> Range<usize> {
        0..self.take_words(0..self.tokens.len(), self.min_words).count()
    }

    /// Moves an end of an excerpt of `words` words along `tokens`, until it is long enough and ends well.
    fn extend(&self, tokens: impl Iterator<Item = usize>, mut words: usize) -> Option<usize> {
        let mut last = None;
        for at in tokens {
            (words, last) = (words + usize::from(self.is_word(at)), Some(at));
            if words >= self.max_words || (words >= self.min_words && self.is_good_end(at)) {
                break;
            }
        }
        last
    }

    fn around(&self, cover: &Range<usize>) -> Range<usize> {
        let start = cover.start;
        let mut end = start + self.take_words(cover.clone(), self.max_words).count();
        let mut words = self.words(start..end);
        if words >= self.max_words {
            for at in (start + 1..cover.end.min(end + 1)).rev().take_while(|at| !self.is_good_end(*at)) {
                if words <= self.min_words {
                    break;
                }
                (words, end) = (words - usize::from(self.is_word(at)), at);
            }
            return start..end;
        }
        if words < self.min_words {
            end = self.extend(end..self.tokens.len(), words).map_or(end, |last| last + 1);
            words = self.words(start..end);
        }
        if words < self.min_words { self.extend((0..start).rev(), words).unwrap_or(0)..end } else { start..end }
    }

    /// Returns the best single excerpt: one with a whole cover, then with the most hits, then with a good end.
    pub(super) fn best(&self, covers: &[Range<usize>]) -> Result<Vec<Range<usize>>> {
        let (mut best, mut best_score) = (Vec::new(), None);
        for cover in covers {
            self.context.check_cancel()?;
            let excerpt = self.around(cover);
            let score = Some((excerpt.end >= cover.end, self.hits(excerpt.clone()), self.is_good_end(excerpt.end - 1)));
            if score > best_score {
                (best, best_score) = (Vec::from([excerpt]), score);
            }
        }
        Ok(best)
    }

    /// Cuts the covers into pieces that fit an excerpt. Returns them with their numbers of words, best first.
    fn pieces(&self, covers: &[Range<usize>]) -> Result<Vec<(Range<usize>, usize)>> {
        let mut pieces = Vec::new();
        for cover in covers {
            let mut end = cover.start;
            while let Some(start) = (end..cover.end).find(|at| self.is_hit(*at)) {
                self.context.check_cancel()?;
                let limit = start + self.take_words(start..cover.end, self.max_words).count();
                let considered = cover.end.min(limit + 1);
                end = (start..considered).rfind(|at| self.is_hit(*at)).unwrap_or(start) + 1;
                let words = self.words(start..limit).saturating_sub(self.words(end..considered));
                pieces.push((Reverse(self.hits(start..limit)), words, start..end));
                check_result_size(size_of_val(pieces.as_slice()))?;
            }
        }
        pieces.sort_by_key(|(hits, words, _)| (*hits, *words));
        Ok(pieces.into_iter().map(|(_, words, range)| (range, words)).collect())
    }

    /// Returns up to `count` excerpts that do not overlap, in the document's order.
    pub(super) fn fragments(&self, covers: &[Range<usize>], count: usize) -> Result<Vec<Range<usize>>> {
        let (mut is_shown, mut chosen) = (vec![false; self.tokens.len()], Vec::new());
        for (piece, words) in self.pieces(covers)? {
            self.context.check_cancel()?;
            if chosen.len() == count || is_shown[piece.clone()].contains(&true) {
                continue;
            }
            let furthest = |tokens: &mut dyn Iterator<Item = usize>, room: usize| {
                self.take_words(tokens.take_while(|at| !is_shown[*at]), room).filter(|at| self.is_good_end(*at)).last()
            };
            let room = self.max_words.saturating_sub(words);
            let start = furthest(&mut (0..piece.start).rev(), room / 2).unwrap_or(piece.start);
            let last = furthest(&mut (piece.end..self.tokens.len()), room - self.words(start..piece.start));
            let fragment = start..last.map_or(piece.end, |last| last + 1);
            is_shown[fragment.clone()].fill(true);
            chosen.push(fragment);
        }
        chosen.sort_by_key(|fragment| fragment.start);
        Ok(chosen)
    }
}
