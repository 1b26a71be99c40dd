//! The wall clock and the randomness of an open pool, which a simulation replaces.

use std::sync::Arc;

use n0_future::time::SystemTime;

use crate::api::ApiError;
use crate::home::random;

/// Returns the time in milliseconds since 1970 UTC.
pub(super) type WallClock = Arc<dyn Fn() -> u64 + Send + Sync + std::panic::RefUnwindSafe>;

#[doc(hidden)]
pub struct Environment {
    pub wall_clock: WallClock,
    /// The secret from which the peer derives all its random values. It must never be used twice.
    pub seed: [u8; 32],
}

impl Environment {
    pub fn of_system() -> Result<Environment, ApiError> {
        Ok(Environment { wall_clock: Arc::new(system_time_ms), seed: random()? })
    }
}

pub(super) fn system_time_ms() -> u64 {
    let wall = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(wall.as_millis()).unwrap_or(u64::MAX)
}
