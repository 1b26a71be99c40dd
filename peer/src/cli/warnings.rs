//! Shows the warnings that nobody has read, and why the last open pool ended.

use rockpool_device::home::StoredWarning;

use super::print;
use crate::api::{ApiError, ErrorCode, Remedy};
use crate::home::{Ending, HomeFolder};

/// Takes the stored warnings. A failure to read them is printed, so that it does not fail the command.
pub(super) fn take(home: &HomeFolder) -> Vec<StoredWarning> {
    home.take_warnings().unwrap_or_else(|error| {
        print::warn(error.message);
        Vec::new()
    })
}

pub(super) fn format(stored: &StoredWarning) -> String {
    let (at, pool) = (print::format_local_time(stored.at_ms), print::sanitize_line(&stored.pool));
    format!("! {at} in {pool}: {}", print::sanitize_line(&stored.warning.text))
}

/// Adds the reason and the unread warnings to the error that no pool is open. Other errors are returned unchanged.
pub(super) fn explain_closed_pool(home: &HomeFolder, mut error: ApiError) -> ApiError {
    if error.code != ErrorCode::Unavailable || error.remedy != Some(Remedy::OpenPool) {
        return error;
    }
    if let Some(ending) = home.ending() {
        error.message += &format!("\n{}", describe(&ending));
        if ending.reason.is_some() && !ending.read {
            home.set_ending(Some(&Ending::new(&ending.pool, ending.at_ms, ending.reason.as_deref(), true)));
        }
    }
    if home.revoked_device().is_ok_and(|it| it.is_some()) {
        error.message += "\nThis device was revoked, so it can't log in or open a pool. `history --pool POOL` works";
    }
    take(home).iter().for_each(|warning| error.message += &format!("\n{}", format(warning)));
    error
}

fn describe(ending: &Ending) -> String {
    let (at, pool) = (print::format_local_time(ending.at_ms), print::sanitize_line(&ending.pool));
    match &ending.reason {
        Some(reason) => format!("{pool} was closed at {at}: {}", print::sanitize_line(reason)),
        None => format!(
            "{pool} was opened at {at} and never closed: its process was killed or crashed, or the machine stopped"
        ),
    }
}
