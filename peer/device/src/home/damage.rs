//! Detects missing and damaged files of a home, and says how to go on. Such a file is never replaced automatically.

use rockpool_trust::DeviceKeys;
use zeroize::Zeroizing;

use super::{DeviceSecret, Home};
use crate::api::{ApiError, ErrorCode};

/// What follows from moving a file away, by the end of its name.
const WITHOUT_FILE: [(&str, &str); 11] = [
    ("device.key", "and log in as a new device: rockpool login NAME"),
    ("account.key", "and fetch the key: rockpool device link   (or, with no other device left: rockpool recover)"),
    ("session.json", "and log in again: rockpool login NAME"),
    ("server.json", "and add the cluster again: rockpool server add ADDRESS"),
    ("contacts.json", "and verify your contacts again"),
    ("retention.json", "and set your limits again: rockpool pool keep"),
    ("privacy.json", "and set again: rockpool privacy"),
    ("transfers.json", "and set again: rockpool limit, rockpool accept"),
    ("lan.json", "and set it again: rockpool lan off"),
    ("/pools.json", "to fetch it from the cluster again"),
    (".commits", "to fetch it from the cluster again"),
];

impl Home {
    /// Returns this device's secret keys, if it has any.
    pub fn existing_device_secret(&self) -> Result<Option<DeviceSecret>, ApiError> {
        let Some(bytes) = self.files.read("device.key")?.map(Zeroizing::new) else { return Ok(None) };
        match bytes.as_chunks() {
            (&[signing, exchange], []) => Ok(Some(DeviceSecret { signing, exchange })),
            _ => Err(self.damaged_file_error("device.key")),
        }
    }

    /// Fails if the device's key is not the one that is logged in. A device must not sign anything with another.
    pub fn check_device_key(&self) -> Result<(), ApiError> {
        let Some(session) = self.session()? else { return Ok(()) };
        let problem = match self.existing_device_secret()? {
            Some(secret) if DeviceKeys::from_secret(&secret.signing).device_id().to_string() == session.device_id => {
                return Ok(());
            }
            Some(_) => "is not the key of the device that is logged in here",
            None => "is missing",
        };
        let (place, name) = (self.files.place("device.key"), session.login_name);
        let text =
            format!("{place} {problem}. Restore it from a backup, or log in as a new device: rockpool login {name}");
        Err(ApiError::new(ErrorCode::Disk, text))
    }

    pub(super) fn damaged_file_error(&self, name: &str) -> ApiError {
        let known = WITHOUT_FILE.iter().find(|(end, _)| format!("/{name}").ends_with(end));
        let (place, then) = (self.files.place(name), known.map_or("to start again", |(_, then)| then));
        ApiError::new(ErrorCode::Disk, format!("{place} is damaged. Restore it from a backup, or move it away {then}"))
    }
}
