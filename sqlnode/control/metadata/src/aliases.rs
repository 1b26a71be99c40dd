//! Former names of public items, retained so that code written against earlier releases still compiles.

use std::time::Duration;

use crate::coordinators::Coordinators;
use crate::database::{Refusal, RefusalKind};
use crate::services::{PasswordlessSettings, Services};

pub(crate) mod coordinators {
    pub use crate::coordinators::Coordinators as Rooms;
}

pub(crate) mod guests {
    pub use crate::meta::guests::remove_expired as see_off;
}

pub(crate) mod ice {
    pub use crate::ice::CREDENTIAL_TTL as CREDENTIAL_FOR;
}

pub(crate) mod invites {
    pub use crate::meta::invites::{
        VerifiedInvite as Shown, must_postdate_departure as must_be_new_to, revoke_unauthorized as end_unwarranted,
    };
}

pub(crate) mod leases {
    pub use crate::meta::leases::{
        heartbeat as move_on, held_leases as held, last_heartbeat_us as last_beat_us, release_all as depart,
    };
}

pub(crate) mod ledgers {
    pub use crate::meta::ledgers::LedgerCache as Ledgers;
}

pub(crate) mod meta {
    pub use crate::meta::stored_messages as kept;
}

pub(crate) mod presence {
    pub use crate::meta::presence::{
        CurrentPresence as Present, EndedPresence as Withdrawn, OpenedPresence as Opened,
        OverlappingPresence as Meanwhile, PreviousPresence as Before,
    };
}

pub(crate) mod reports {
    pub use crate::meta::reports::OpenReport as Open;
}

pub(crate) mod secrets {
    pub use crate::meta::secrets::constant_time_eq as same;
}

pub(crate) mod services {
    pub use crate::services::PasswordlessSettings as Entrances;
}

pub(crate) mod sessions {
    pub use crate::meta::sessions::{
        ACCESS_TOKEN_TTL_US as ACCESS_US, REFRESH_TOKEN_TTL_US as REFRESH_US, RefreshOutcome as Refreshed,
    };
}

impl Refusal {
    #[doc(hidden)]
    pub fn for_now(kind: RefusalKind, text: impl Into<String>, retry_after: Duration) -> Self {
        Self::temporary(kind, text, retry_after)
    }
}

impl Services {
    #[doc(hidden)]
    pub fn rooms(&self) -> &Coordinators {
        self.coordinators()
    }

    #[doc(hidden)]
    pub fn with_entrances(self, settings: PasswordlessSettings) -> Self {
        self.with_passwordless(settings)
    }
}
