//! Converts the lines of EXPLAIN to JSON, with PostgreSQL's keys where they apply.

/// Returns a JSON string literal.
fn quote(text: &str) -> String {
    let escape = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        '\0'..' ' => format!("\\u{:04x}", u32::from(c)),
        _ => c.to_string(),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}

/// Returns the members of one operator's object, without its inputs.
fn members(line: &str) -> String {
    let actual = line.rsplit_once(" (actual rows=").and_then(|(text, counts)| {
        let (rows, loops) = counts.strip_suffix(')')?.split_once(" loops=")?;
        Some((text, rows.parse::<u64>().ok()?, loops.parse::<u64>().ok()?))
    });
    let text = actual.map_or(line, |(text, ..)| text);
    let end = [":", " on ", " by ", " (", " ["].into_iter().filter_map(|it| text.find(it)).min().unwrap_or(text.len());
    let counts = actual.map(|(_, rows, loops)| format!(r#", "Actual Rows": {rows}, "Actual Loops": {loops}"#));
    format!(r#""Node Type": {}, "Description": {}{}"#, quote(&text[..end]), quote(text), counts.unwrap_or_default())
}

/// Returns an array with one element for each part of the statement. Operators nest as their lines are indented.
pub fn explain_as_json(lines: &[String], elapsed_ms: Option<f64>) -> String {
    let depth = |line: &String| (line.len() - line.trim_start().len()) / 2;
    let time = elapsed_ms.map(|ms| format!(r#", "Execution Time": {ms:.3}"#)).unwrap_or_default();
    let part = |lines: &[String]| {
        let mut json = String::new();
        for (at, line) in lines.iter().enumerate() {
            let next = lines.get(at + 1).map_or(0, depth);
            json.extend(["{", &members(line.trim_start())]);
            match depth(line).checked_sub(next) {
                None => json.push_str(r#", "Plans": ["#),
                Some(closed) => json.extend(["}", &"]}".repeat(closed), if next > 0 { ", " } else { "" }]),
            }
        }
        format!(r#"{{"Plan": {json}{time}}}"#)
    };
    format!("[{}]", lines.chunk_by(|_, line| depth(line) > 0).map(part).collect::<Vec<_>>().join(", "))
}
