//! Unicode normalization.

use unicode_normalization::UnicodeNormalization;

use super::arguments::{check_result_size, invalid_parameter_error, text_arg};
use super::entry::{Call, Entry};
use crate::datum::Value;
use crate::error::Result;

fn normalize(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (text, mut normal) = (text_arg(&a[0]), String::new());
    let push = |c: char| {
        normal.push(c);
        check_result_size(normal.len()).and_then(|()| call.context.check_cancel())
    };
    match a.get(1).map_or("NFC", text_arg).to_ascii_uppercase().as_str() {
        "NFC" => text.nfc().try_for_each(push)?,
        "NFD" => text.nfd().try_for_each(push)?,
        "NFKC" => text.nfkc().try_for_each(push)?,
        "NFKD" => text.nfkd().try_for_each(push)?,
        other => return Err(invalid_parameter_error(format!("invalid normalization form: {other}"))),
    }
    Ok(Value::text(normal))
}

fn is_normalized(a: &[Value], call: &Call<'_>) -> Result<Value> {
    Ok(Value::Bool(normalize(a, call)? == a[0]))
}

pub(super) const VERSION_7_FUNCTIONS: &[Entry] = &[
    Entry::scalar("normalize", "text", "text", normalize),
    Entry::scalar("normalize", "text text", "text", normalize),
    Entry::scalar("is_normalized", "text", "bool", is_normalized),
    Entry::scalar("is_normalized", "text text", "bool", is_normalized),
];
