//! Reads the options of EXPLAIN.

use rockpool_types::{Result, SqlError, SqlState};
use sqlparser::ast;

/// Checks the options of EXPLAIN, and returns true if they turn ANALYZE on. The others have no effect.
pub fn has_analyze_option(options: &[ast::UtilityOption]) -> Result<bool> {
    let mut analyze = false;
    for option in options {
        let name = option.name.value.to_lowercase();
        let value =
            option.arg.as_ref().map_or("on".to_string(), |arg| arg.to_string().trim_matches('\'').to_lowercase());
        let message = match (name.as_str(), value.as_str()) {
            ("format", "text") => continue,
            ("format", _) => return Err(SqlError::unsupported(format!("EXPLAIN in the format {value}"))),
            (name, _)
                if !["analyze", "verbose", "costs", "settings", "buffers", "wal", "timing", "summary"]
                    .contains(&name) =>
            {
                format!("unrecognized EXPLAIN option \"{name}\"")
            }
            (name, "on" | "true" | "1" | "off" | "false" | "0") => {
                if name == "analyze" {
                    analyze = matches!(value.as_str(), "on" | "true" | "1");
                }
                continue;
            }
            _ => format!("{name} requires a Boolean value"),
        };
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    Ok(analyze)
}
