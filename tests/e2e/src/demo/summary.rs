//! The demo's final summary of checks and figures.

use std::time::Duration;

/// The build that the figures come from. The demo runs the programs that were built with it.
const BUILD: &str = if cfg!(debug_assertions) {
    "quick, mostly unoptimised (full speed: make demo PROFILE=release)"
} else {
    "optimised"
};

/// The demo's check results and measured figures.
#[derive(Debug, Default)]
pub(crate) struct Summary {
    checks: Vec<(bool, String)>,
    figures: Vec<(String, String)>,
}

impl Summary {
    /// Records whether a check passed.
    pub(crate) fn record_check(&mut self, holds: bool, what: impl Into<String>) {
        self.checks.push((holds, what.into()));
    }

    /// Records a measured figure.
    pub(crate) fn record_figure(&mut self, what: &str, value: impl Into<String>) {
        self.figures.push((what.to_string(), value.into()));
    }

    /// Prints the summary, and returns whether every check passed.
    pub(crate) fn print(&self) -> bool {
        println!("\n── Summary ─────────────────────────────────────────────────────────");
        println!("  {:<34} {BUILD}", "build");
        for (what, value) in &self.figures {
            println!("  {what:<34} {value}");
        }
        println!();
        for (holds, what) in &self.checks {
            println!("  {} {what}", if *holds { "✓" } else { "✗" });
        }
        let failed = self.checks.iter().filter(|(holds, _)| !holds).count();
        match failed {
            0 => println!("\n  All {} checks hold.", self.checks.len()),
            failed => println!("\n  {failed} of {} checks do not hold.", self.checks.len()),
        }
        failed == 0 && !self.checks.is_empty()
    }
}

/// Formats a duration in seconds.
pub(crate) fn format_seconds(duration: Duration) -> String {
    format!("{:.2} s", duration.as_secs_f64())
}
