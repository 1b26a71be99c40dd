//! How long messages are kept: as it is typed and shown, and a device's own rule.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use rockpool_proto::PoolId;
use rockpool_proto::limits::RETENTION_SECONDS_MAX;
use rockpool_proto::meta::v1::PoolSettings;
use serde_json::json;

use super::confirm::confirm;
use super::local::Local;
use super::pools::{duration, id_bytes};
use super::{Context, print};
use crate::api::{ApiError, Request};
use crate::home::KnownPool;

const DAY_SECONDS: u64 = 86_400;

/// For how many seconds messages are kept; none: for ever.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Keep(pub(super) Option<u64>);

impl Keep {
    pub(super) fn of_pool(settings: &PoolSettings) -> Keep {
        Keep(settings.retention.map(|retention| retention.keep_seconds))
    }
}

impl FromStr for Keep {
    type Err = String;

    fn from_str(text: &str) -> Result<Keep, String> {
        if text == "forever" {
            return Ok(Keep(None));
        }
        match duration(text).map_err(|why| format!("{why}; or \"forever\""))?.as_secs() {
            seconds @ ..=RETENTION_SECONDS_MAX => Ok(Keep(Some(seconds))),
            _ => Err(format!("it is {}d at most, or \"forever\"", RETENTION_SECONDS_MAX / DAY_SECONDS)),
        }
    }
}

/// What follows "kept".
impl fmt::Display for Keep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(seconds) = self.0 else { return f.write_str("forever") };
        let mut units = [(DAY_SECONDS, "day"), (3_600, "hour"), (60, "minute")].into_iter();
        let (each, unit) = units.find(|(each, _)| seconds.is_multiple_of(*each)).unwrap_or((1, "second"));
        write!(f, "for {} {unit}{}", seconds / each, if seconds == each { "" } else { "s" })
    }
}

/// `pool keep`.
pub(super) async fn keep_here(context: &Context, pool: &KnownPool, keep: Keep, yes: bool) -> Result<(), ApiError> {
    let name = print::clean(&pool.name);
    if keep.0.is_some() {
        confirm(context, &format!("Keep the messages of {name} on this device {keep}, and erase older ones?"), yes)?;
    }
    context.home.save_retention(PoolId(id_bytes(pool)?), keep.0.map(Duration::from_secs))?;
    if let Some(mut local) = Local::try_connect(&context.home).await? {
        local.ask(Request::Reload, drop).await?;
    }
    context.print(&json!({ "keep_here_seconds": keep.0 }), |_| match keep.0 {
        Some(_) => say!("This device keeps the messages of {name} {keep}"),
        None => say!("This device keeps the messages of {name} as long as the pool does"),
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_are_read_with_a_unit_and_shown_in_the_largest() {
        let shown = ["forever", "24h", "90m", "61s"].map(|text| text.parse::<Keep>().unwrap().to_string());
        assert_eq!(shown, ["forever", "for 1 day", "for 90 minutes", "for 61 seconds"]);
        for wrong in ["", "0d", "30", "-1d", "3651d"] {
            assert!(wrong.parse::<Keep>().is_err(), "{wrong}");
        }
    }
}
