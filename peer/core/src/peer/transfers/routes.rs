//! The search for relays: an expanding ring of requests, answered with path-vector routes.
//!
//! ```text
//!   dan --RelayRequest{2}--> cid --RelayRequest{1}--> bob === ann, a seeder
//!   dan <--RelayRoute[bob, ann]-- cid <--RelayRoute[ann]-- bob
//! ```
//!
//! A request is a lease: the asker repeats it for as long as it needs the route. A device ignores a route that leads
//! through itself, so routes have no loops. Relays use the links that they have, and open none.

use std::collections::BTreeMap;
use std::time::Duration;

use rockpool_proto::DeviceId;
use rockpool_proto::limits::RELAYS_PER_ROUTE_MAX;

use super::context::TransferContext;
use crate::common::time::Time;
use crate::entry::EntryId;
use crate::network::frame::Frame;

/// How often a download repeats its request for relays.
pub(super) const RELAY_REQUEST_EVERY: Duration = Duration::from_secs(2);
/// How long a request for relays is valid.
pub(super) const RELAY_LEASE: Duration = Duration::from_secs(10);
/// The least interval between requests for one offer, unless the later one reaches further.
const RELAY_REQUEST_INTERVAL_MIN: Duration = Duration::from_millis(1_500);

/// The offers for which this device has asked for relays, as a downloader or as a relay, and the routes that it got.
#[derive(Debug, Default)]
pub(super) struct RelayRoutes(BTreeMap<EntryId, Sought>);

#[derive(Debug, Default)]
struct Sought {
    asked_at: Time,
    relays_max: u32,
    /// The linked relays, each with the devices behind it.
    routes: BTreeMap<DeviceId, Vec<DeviceId>>,
}

impl RelayRoutes {
    pub(super) fn of(&self, offer: EntryId) -> impl Iterator<Item = (&DeviceId, &Vec<DeviceId>)> {
        self.0.get(&offer).into_iter().flat_map(|sought| &sought.routes)
    }

    /// Returns how many relays the last request for an offer allowed, unless it has expired.
    pub(super) fn relays_max(&self, offer: EntryId) -> Option<u32> {
        self.0.get(&offer).map(|sought| sought.relays_max)
    }

    /// Asks the linked devices for routes of at most `relays_max` relays.
    pub(super) fn ask(&mut self, ctx: &mut TransferContext<'_>, offer: EntryId, relays_max: u32) {
        let (sought, relays_max) = (self.0.entry(offer).or_default(), relays_max.min(RELAYS_PER_ROUTE_MAX as u32));
        if relays_max > sought.relays_max || sought.asked_at.after(RELAY_REQUEST_INTERVAL_MIN) <= ctx.now {
            (sought.asked_at, sought.relays_max) = (ctx.now, relays_max);
            for device in ctx.sharing_devices() {
                ctx.sender.send(device, Frame::RelayRequest { offer, relays_max });
            }
        }
    }

    /// Records a relay's route, or its withdrawal. Returns whether anything changed.
    pub(super) fn handle_route(&mut self, me: DeviceId, from: DeviceId, offer: EntryId, path: Vec<DeviceId>) -> bool {
        let Some(sought) = self.0.get_mut(&offer) else { return false };
        match path.is_empty() || path.contains(&me) {
            true => sought.routes.remove(&from).is_some(),
            false => sought.routes.insert(from, path.clone()) != Some(path),
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.0.values().map(|sought| sought.asked_at.after(RELAY_LEASE)).min()
    }

    /// Forgets the routes whose lease or link has ended. Returns whether any lease has.
    pub(super) fn expire(&mut self, ctx: &TransferContext<'_>) -> bool {
        let before = self.0.len();
        self.0.retain(|_, sought| {
            sought.routes.retain(|relay, _| ctx.shares_ranges(*relay));
            sought.asked_at.after(RELAY_LEASE) > ctx.now
        });
        self.0.len() < before
    }
}
