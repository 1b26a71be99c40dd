//! Reads the options of EXPLAIN.

use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::ast;

/// The options of EXPLAIN that have an effect.
#[derive(Clone, Copy, Debug)]
pub struct ExplainOptions {
    pub analyze: bool,
    /// True if ANALYZE reports the execution time.
    pub summary: bool,
    pub json: bool,
}

/// Checks the options of EXPLAIN. `analyze` is the keyword outside parentheses.
pub fn explain_options(options: &[ast::UtilityOption], analyze: bool) -> Result<ExplainOptions> {
    let mut chosen = ExplainOptions { analyze, summary: true, json: false };
    for option in options {
        let name = option.name.value.to_lowercase();
        let value =
            option.arg.as_ref().map_or("on".to_string(), |arg| arg.to_string().trim_matches('\'').to_lowercase());
        let message = match (name.as_str(), value.as_str()) {
            ("format", "text" | "json") => {
                chosen.json = value == "json";
                continue;
            }
            ("format", _) => return Err(SqlError::unsupported(format!("EXPLAIN in the format {value}"))),
            (name, _)
                if !["analyze", "verbose", "costs", "settings", "buffers", "wal", "timing", "summary"]
                    .contains(&name) =>
            {
                format!("unrecognized EXPLAIN option \"{name}\"")
            }
            (name, "on" | "true" | "1" | "off" | "false" | "0") => {
                let is_on = matches!(value.as_str(), "on" | "true" | "1");
                match name {
                    "analyze" => chosen.analyze = is_on,
                    "summary" => chosen.summary = is_on,
                    _ => {}
                }
                continue;
            }
            _ => format!("{name} requires a Boolean value"),
        };
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    Ok(chosen)
}
