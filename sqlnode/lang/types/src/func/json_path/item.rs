//! The items that a path yields, and sequences of them within a memory limit.

use std::cell::Cell;

use super::datetime::DateTime;
use crate::datum::{Json, Numeric};
use crate::error::Result;
use crate::func::arguments::check_result_size;

pub(super) enum Item<'a> {
    Borrowed(&'a Json),
    Computed(Box<Json>),
    DateTime(Box<DateTime>),
}

impl Item<'_> {
    pub(super) fn computed(json: Json) -> Self {
        Item::Computed(Box::new(json))
    }

    pub(super) fn number(number: impl Into<Numeric>) -> Self {
        Item::computed(Json::Number(number.into()))
    }

    pub(super) fn json(&self) -> Option<&Json> {
        match self {
            Item::Borrowed(json) => Some(json),
            Item::Computed(json) => Some(json),
            Item::DateTime(_) => None,
        }
    }

    pub(super) fn as_number(&self) -> Option<&Numeric> {
        if let Json::Number(number) = self.json()? { Some(number) } else { None }
    }

    pub(super) fn as_str(&self) -> Option<&str> {
        if let Json::String(text) = self.json()? { Some(text) } else { None }
    }

    pub(super) fn into_json(self) -> Json {
        match self {
            Item::Borrowed(json) => json.clone(),
            Item::Computed(json) => *json,
            Item::DateTime(time) => Json::String(time.print()),
        }
    }

    pub(super) fn into_owned(self) -> Item<'static> {
        match self {
            Item::DateTime(time) => Item::DateTime(time),
            other => Item::computed(other.into_json()),
        }
    }

    pub(super) fn reborrow(&self) -> Item<'_> {
        match self {
            Item::Borrowed(json) => Item::Borrowed(json),
            Item::Computed(json) => Item::Borrowed(json),
            Item::DateTime(time) => Item::DateTime(time.clone()),
        }
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Item::Borrowed(_) => 0,
                Item::Computed(json) => json.memory_bytes(),
                Item::DateTime(_) => size_of::<DateTime>(),
            }
    }
}

/// A queue of items. All sequences of one evaluation together may be as large as one value.
pub(super) struct Sequence<'a> {
    pub(super) items: std::collections::VecDeque<Item<'a>>,
    own_bytes: usize,
    total_bytes: &'a Cell<usize>,
}

impl<'a> Sequence<'a> {
    pub(super) fn new(total_bytes: &'a Cell<usize>) -> Self {
        Sequence { items: Default::default(), own_bytes: 0, total_bytes }
    }

    pub(super) fn push(&mut self, item: Item<'a>) -> Result<()> {
        let bytes = item.memory_bytes();
        self.items.push_back(item);
        self.own_bytes += bytes;
        self.total_bytes.set(self.total_bytes.get() + bytes);
        check_result_size(self.total_bytes.get())
    }

    pub(super) fn push_all(&mut self, values: impl IntoIterator<Item = &'a Json>) -> Result<()> {
        values.into_iter().try_for_each(|json| self.push(Item::Borrowed(json)))
    }

    pub(super) fn single_number(&self) -> Option<&Numeric> {
        self.items.front().filter(|_| self.items.len() == 1)?.as_number()
    }
}

impl Drop for Sequence<'_> {
    fn drop(&mut self) {
        self.total_bytes.set(self.total_bytes.get() - self.own_bytes);
    }
}
