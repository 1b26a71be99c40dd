//! The functions that belong to `LISTEN` and `NOTIFY`.

use super::entry::{Call, Entry, Rows};
use crate::datum::Value;
use crate::error::Result;

fn notify(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let [channel, payload] = [&a[0], &a[1]].map(|text| text.as_str().unwrap_or_default());
    call.context.settings.notify(channel, payload).map(|()| Value::text(""))
}

fn listening_channels(_: &[Value], call: &Call<'_>) -> Result<Rows> {
    Ok(Box::new(call.context.settings.channels().into_iter().map(|channel| Ok(Value::text(&channel)))))
}

pub(super) const VERSION_7_FUNCTIONS: &[Entry] = &[
    Entry::scalar("pg_notify", "text text", "void", notify).volatile().non_strict(),
    Entry::set_returning("pg_listening_channels", "", "text", listening_channels).volatile(),
];
