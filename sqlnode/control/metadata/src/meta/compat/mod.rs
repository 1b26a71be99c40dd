//! Support for the devices, pools and tables of earlier releases.
//!
//! ```text
//!   unsigned_keys      devices of the first release, which do not sign their exchange keys
//!   ledgerless_pools   pools without a ledger, and their upgrade
//!   backfill           migration of the first release's tables, in batches
//! ```

pub(super) mod backfill;
pub(crate) mod ledgerless_pools;
pub(crate) mod unsigned_keys;
