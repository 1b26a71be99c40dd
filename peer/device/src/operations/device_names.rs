//! Tells apart the devices of an account that were suggested the same name.

use rockpool_proto::limits::DISPLAY_NAME_CHARS_MAX;
use rockpool_text::caseless;

use super::account::rename_device;
use crate::api::ApiError;
use crate::client::Cluster;
use crate::home::LoginSession;

/// After a login, numbers this device's name if it is the `suggested` one and an older device has it too. Returns the
/// session with the name that the device then has. A failure is only logged, since the login has succeeded.
pub async fn make_distinct(cluster: &Cluster, session: LoginSession, suggested: &str) -> LoginSession {
    if session.device_name != suggested {
        return session;
    }
    match rename_if_taken(cluster, &session).await {
        Ok(Some(device_name)) => LoginSession { device_name, ..session },
        Ok(None) => session,
        Err(error) => {
            tracing::warn!(%error, "could not check whether another device has this one's name");
            session
        }
    }
}

async fn rename_if_taken(cluster: &Cluster, session: &LoginSession) -> Result<Option<String>, ApiError> {
    let mut devices = cluster.devices().await?;
    devices.retain(|device| device.revoked_at_us == 0);
    let names = Vec::from_iter(devices.iter().map(|device| caseless(&device.name)));
    // The cluster lists the oldest first.
    let Some(own) = devices.iter().position(|device| hex::encode(&device.device_id) == session.device_id) else {
        return Ok(None);
    };
    if !names[..own].contains(&names[own]) {
        return Ok(None);
    }
    let name = numbered(&session.device_name, &names);
    Ok(Some(rename_device(cluster, &devices[own].device_id, &name).await?.name))
}

/// Returns the first of `name-2`, `name-3` and so on that is not among the case-folded names.
fn numbered(name: &str, taken: &[String]) -> String {
    let with_number = |number: usize| {
        let suffix = format!("-{number}");
        String::from_iter(name.chars().take(DISPLAY_NAME_CHARS_MAX - suffix.len()).chain(suffix.chars()))
    };
    (2..).map(with_number).find(|name| !taken.contains(&caseless(name))).expect("finitely many names are taken")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_is_free_and_fits() {
        let taken = ["chrome-linux", "Chrome-Linux-2"].map(caseless);
        assert_eq!(numbered("chrome-linux", &taken), "chrome-linux-3");
        assert_eq!(numbered(&"ä".repeat(50), &[]), "ä".repeat(48) + "-2");
    }
}
