//! Anti-entropy synchronization of the message log: devices compare chain heads and request what they lack.
//!
//! ```text
//!   link up, and every 20 s:   Have{ann: 4, bob: 2, ...}     both ways
//!   the side behind requests:  EntriesRequest{ann, 3..4}  ->  Entries{ann 3, ann 4}     one frame per request
//!   a new entry:               its author pushes it over every link; neighbours forward it around missing links
//!   after catching up:         Have for those chains, shortly after, to the other links, which may lack them too
//! ```
//!
//! Only missing entries are sent, in pages smaller than a frame. An absent author's entries come from any device that
//! has them, with pages requested round-robin. Missing bodies are requested again, from one link after another. Nothing
//! is requested while the disk is behind, or for an author who exceeds the rate limit.
//!
//! Of a chain that is far behind, the newest entries are requested first (`recent`).
//!
//! A claimed head that yields no entries is forgotten until it is claimed again, so a liar costs one request per claim.
//! A device that lies about our own chain is not believed again. Entries claimed by a device that left before sending
//! them count as known to be missing.
//!
//! A neighbour is sent our own entries only after its copy of our chain has been compared with ours (`own_chain`).
//! Where authors are not linked to everybody, neighbours also compare their last shared entry of each present author, since
//! two branches of equal length look alike in a `Have`.

mod recovery;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use rockpool_proto::DeviceId;

use crate::common::time::Time;
use crate::entry::{EntryId, Format, StoredEntry};
use crate::log::MessageLog;
use crate::log::own_chain::OwnChainCheck;
use crate::network::frame::{Frame, HEADS_PER_FRAME_MAX};
use crate::roster::Directory;

const SEND_HEADS_EVERY: Duration = Duration::from_secs(20);
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to batch the announcements that tell neighbours about entries that we fetched while catching up.
const ANNOUNCE_BATCH_DELAY: Duration = Duration::from_millis(300);
/// The most requests in flight on one link.
const REQUESTS_PER_LINK_MAX: usize = 4;
/// The most deferred requests of one link: its pages, and those that compare chains.
const DEFERRED_REQUESTS_MAX: usize = 2 * REQUESTS_PER_LINK_MAX;
/// A skipped part of a chain is never fetched, so one lost reply must not cause that.
const FAILURES_BEFORE_SKIP: u32 = 3;
/// The most entries requested at once. The reply holds as many as fit in a frame.
const ENTRIES_PER_REQUEST: u64 = 512;

#[derive(Debug)]
struct NeighbourState {
    /// The chain heads that the neighbour has claimed.
    has: BTreeMap<DeviceId, u64>,
    /// Per author, the counter up to which this neighbour was asked for missing bodies.
    asked_bodies: BTreeMap<DeviceId, u64>,
    /// Per author, the first late entry that this neighbour was last asked to confirm.
    asked_late: BTreeMap<DeviceId, u64>,
    /// Per author, the first recent entry that this neighbour was last asked for.
    asked_recent: BTreeMap<DeviceId, u64>,
    /// Per author, the length of our copy that this neighbour has failed to continue, and how often.
    failures: BTreeMap<DeviceId, (u64, u32)>,
    /// The length of our own chain when the neighbour last sent only entries beyond a gap in it.
    own_gap_at: Option<u64>,
    send_heads_at: Time,
    /// Whether the neighbour has sent its chain heads.
    compared: bool,
    own_chain: OwnChainCheck,
    /// The neighbour's request for our own entries, which waits for the comparison of our chain.
    held_request: Option<(u64, u64)>,
    /// The neighbour's requests, by author, that arrived while no entries could be sent.
    deferred_requests: BTreeMap<DeviceId, (u64, u64)>,
    /// Whether an entry of ours was not pushed because of that comparison.
    missed_push: bool,
    /// When comparing other devices' chains begins. Short-lived links are spared it.
    compares_from: Time,
    /// Per author, the last entry that was compared or has crossed this link.
    agreed: BTreeMap<DeviceId, u64>,
    /// The authors whose last shared entry is yet to be requested.
    to_compare: BTreeSet<DeviceId>,
}

#[derive(Debug)]
struct PendingRequest {
    from: DeviceId,
    until: Time,
    purpose: Purpose,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    Entries,
    /// Missing bodies, from this counter on.
    Bodies(u64),
    Comparison,
    Recent,
}

#[derive(Debug, Default)]
pub(crate) struct LogSync {
    neighbours: BTreeMap<DeviceId, NeighbourState>,
    /// The request in flight for each author's chain.
    asked: BTreeMap<DeviceId, PendingRequest>,
    /// Per author, the neighbour that was last asked for its entries. The next page is requested from another
    /// neighbour, if possible.
    asked_last: BTreeMap<DeviceId, DeviceId>,
    /// Rate-limited authors, and until when their entries are not requested.
    rate_limited: BTreeMap<DeviceId, Time>,
    /// Per author, the highest counter claimed by a neighbour that left before sending the entries.
    missed: BTreeMap<DeviceId, u64>,
    /// Neighbours that claimed to have more of our own chain, but did not deliver it.
    distrusted: BTreeSet<DeviceId>,
    announce: BTreeSet<DeviceId>,
    announce_at: Option<Time>,
    frames: VecDeque<(DeviceId, Frame)>,
    /// Linked devices to which format-1 entries are neither advertised nor sent.
    without_format_1: BTreeSet<DeviceId>,
}

impl LogSync {
    pub(crate) fn poll_frame(&mut self) -> Option<(DeviceId, Frame)> {
        self.frames.pop_front()
    }

    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        let asked = self.asked.values().map(|asked| asked.until).chain(self.rate_limited.values().copied());
        let asked = asked.chain(self.neighbours.values().filter_map(|neighbour| neighbour.own_chain.poll_timeout()));
        self.neighbours.values().map(|neighbour| neighbour.send_heads_at).chain(asked).chain(self.announce_at).min()
    }

    /// Returns whether `device` has sent its chain heads.
    pub(crate) fn has_received_heads(&self, device: DeviceId) -> bool {
        self.neighbours.get(&device).is_some_and(|neighbour| neighbour.compared)
    }

    /// Returns whether `device`'s copy of our own chain has been compared with ours.
    pub(crate) fn has_compared_own_chain(&self, device: DeviceId) -> bool {
        self.neighbours.get(&device).is_some_and(|neighbour| neighbour.own_chain.is_done())
    }

    /// Returns whether any linked device has sent its chain heads.
    pub(crate) fn has_received_any_heads(&self) -> bool {
        self.neighbours.values().any(|neighbour| neighbour.compared)
    }

    /// Returns the highest counter of `author` that any linked device claims to have.
    fn highest_claimed_counter(&self, author: DeviceId) -> u64 {
        self.neighbours.values().filter_map(|neighbour| neighbour.has.get(&author)).copied().max().unwrap_or(0)
    }

    /// Returns how much of an author's chain a neighbour claims to have.
    pub(crate) fn claimed_by(&self, neighbour: DeviceId, author: DeviceId) -> u64 {
        self.neighbours.get(&neighbour).and_then(|it| it.has.get(&author)).copied().unwrap_or(0)
    }

    /// Returns whether a neighbour has sent its chain heads, and no entries are on their way.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.has_received_any_heads() && self.asked.is_empty()
    }

    /// Returns whether `from` was asked to continue a chain, and is the last that may have what follows `length`.
    pub(crate) fn is_last_resort(&self, now: Time, from: DeviceId, author: DeviceId, length: u64) -> bool {
        let is_asked = self.asked.get(&author).is_some_and(|it| it.from == from && it.purpose == Purpose::Entries);
        is_asked
            && self.neighbours.iter().all(|(device, it)| match *device == from {
                // Links to the others may still be coming up.
                true => it.compares_from <= now,
                false if !it.compared => it.compares_from <= now,
                false => match it.failures.get(&author).filter(|(at, _)| *at == length) {
                    Some((_, count)) => *count >= FAILURES_BEFORE_SKIP,
                    None => it.has.get(&author).is_none_or(|has| *has <= length),
                },
            })
    }

    pub(crate) fn is_fetching(&self) -> bool {
        !self.asked.is_empty()
    }

    /// Returns whether a credible neighbour has entries of our own chain that we lack.
    pub(crate) fn has_unrecovered_own_entries(&self, me: DeviceId, log: &MessageLog) -> bool {
        let length = log.chain_length(me);
        self.neighbours.iter().any(|(device, NeighbourState { has, own_chain, .. })| {
            let claims_more = has.get(&me).is_some_and(|has| *has > length) || own_chain.may_find_entries(length);
            claims_more && !self.distrusted.contains(device)
        })
    }

    /// Returns whether a neighbour's copy of our chain was compared with ours, and none has entries that we lack.
    pub(crate) fn has_verified_own_chain(&self, log: &MessageLog) -> bool {
        self.neighbours.values().any(|neighbour| neighbour.compared && neighbour.own_chain.is_done())
            && !self.has_found_own_fork()
            && !self.has_unrecovered_own_entries(log.local_device_id(), log)
    }

    /// Tells the neighbours shortly of these authors' entries, if they may lack some.
    pub(crate) fn announce_chains(&mut self, now: Time, authors: impl IntoIterator<Item = DeviceId>) {
        for author in authors {
            self.announce.insert(author);
            self.announce_at.get_or_insert(now.after(ANNOUNCE_BATCH_DELAY));
        }
    }

    /// Counts the entries of `author` that are known to exist but have not arrived.
    pub(crate) fn missing_entry_count(&self, author: DeviceId, log: &MessageLog) -> u64 {
        if log.forked_at(author).is_some() {
            // Entries on the other branch of a fork will never be accepted.
            return 0;
        }
        let missed = self.missed.get(&author).copied().unwrap_or(0);
        self.highest_claimed_counter(author)
            .max(missed)
            .max(log.highest_seen_counter(author))
            .saturating_sub(log.chain_length(author))
    }

    /// Call before [`LogSync::link_up`] for a device that can't or may not read format-1 entries.
    pub(crate) fn withhold_format_1(&mut self, device: DeviceId) {
        self.without_format_1.insert(device);
    }

    /// Returns the counter of the first entry of `author`'s chain that `to` may be sent.
    fn first_counter_for(&self, to: DeviceId, author: DeviceId, log: &MessageLog) -> u64 {
        if self.without_format_1.contains(&to) { log.legacy_format_end(author) + 1 } else { 1 }
    }

    /// Returns the chain head to advertise to `to`, or 0 if it may be sent none of the entries.
    pub(crate) fn advertised_head_for(&self, to: DeviceId, author: DeviceId, log: &MessageLog) -> u64 {
        let have = log.have_of(author);
        if have < self.first_counter_for(to, author, log) { 0 } else { have }
    }

    pub(crate) fn link_up(&mut self, now: Time, device: DeviceId, log: &MessageLog) {
        let neighbour = NeighbourState {
            has: BTreeMap::new(),
            asked_bodies: BTreeMap::new(),
            asked_late: BTreeMap::new(),
            asked_recent: BTreeMap::new(),
            failures: BTreeMap::new(),
            own_gap_at: None,
            send_heads_at: now.after(SEND_HEADS_EVERY),
            compared: false,
            own_chain: OwnChainCheck::new(now),
            held_request: None,
            deferred_requests: BTreeMap::new(),
            missed_push: false,
            compares_from: now.after(SEND_HEADS_EVERY / 2),
            agreed: BTreeMap::new(),
            to_compare: BTreeSet::new(),
        };
        self.neighbours.insert(device, neighbour);
        self.send_chain_heads(device, log);
    }

    pub(crate) fn link_down(&mut self, now: Time, device: DeviceId, log: &MessageLog) {
        for (author, has) in self.neighbours.remove(&device).map(|neighbour| neighbour.has).unwrap_or_default() {
            if has > log.chain_length(author) {
                let missed = self.missed.entry(author).or_default();
                *missed = (*missed).max(has);
            }
        }
        self.asked.retain(|_, asked| asked.from != device);
        self.without_format_1.remove(&device);
        self.request_missing(now, log);
    }

    fn send_chain_heads(&mut self, to: DeviceId, log: &MessageLog) {
        let mut heads: Vec<_> =
            log.have().filter(|(author, _)| self.advertised_head_for(to, *author, log) > 0).collect();
        // List the neighbour's own chain first: a device that lost its store must find out before it writes.
        heads.sort_by_key(|(author, _)| (*author != to, *author));
        if heads.is_empty() {
            self.frames.push_back((to, Frame::Have(Vec::new())));
        }
        for heads in heads.chunks(HEADS_PER_FRAME_MAX) {
            self.frames.push_back((to, Frame::Have(heads.to_vec())));
        }
    }

    pub(crate) fn handle_chain_heads(
        &mut self,
        now: Time,
        from: DeviceId,
        heads: Vec<(DeviceId, u64)>,
        log: &MessageLog,
        directory: &Directory,
    ) {
        let Some(neighbour) = self.neighbours.get_mut(&from) else { return };
        neighbour.compared = true;
        // An author knows its own chain's length best. A higher claim by a departed device may have been a lie.
        if let (Some((_, own)), Some(missed)) =
            (heads.iter().find(|(author, _)| *author == from), self.missed.get_mut(&from))
        {
            *missed = (*missed).min(*own);
        }
        // Ignore the chain heads of unknown authors, which also bounds the size of the neighbour's table of heads.
        let me = log.local_device_id();
        let claimed = heads.iter().find(|(author, _)| *author == me).map_or(0, |(_, counter)| *counter);
        let counts = |author| directory.device(author).is_some() && (author != me || neighbour.own_chain.is_done());
        neighbour.has.extend(heads.into_iter().filter(|(author, _)| counts(*author)));
        self.check_own_chain(from, log, |check| check.handle_head(now, claimed, log));
        self.request_missing(now, log);
    }

    /// Answers a request for entries with one frame. Entries older than the history that the requester may read are
    /// sent without their bodies.
    pub(crate) fn handle_request(
        &mut self,
        from: DeviceId,
        author: DeviceId,
        (first, last): (u64, u64),
        log: &MessageLog,
        directory: &Directory,
    ) {
        if let Some(neighbour) = self.neighbours.get_mut(&from).filter(|_| author == log.local_device_id())
            && neighbour.compared
            && !neighbour.own_chain.is_done()
        {
            neighbour.held_request = Some((first, last));
            return;
        }
        let start = self.first_counter_for(from, author, log);
        // If format-1 entries are withheld from the requester, send the first entry after them, even if it was not
        // requested. That entry tells the requester where its copy of the chain starts.
        let (first, last) = if start > first.max(1) { (start, last.max(start)) } else { (first, last) };
        let entries = log.read_page_for(directory, from, author, first, last);
        let (frame, _) = Frame::pack_entries(entries.iter().map(Arc::as_ref), Some(author));
        self.frames.push_back((from, frame));
    }

    /// Keeps a request for [`LogSync::serve_held_requests`], unless the neighbour has too many waiting.
    pub(crate) fn defer_request(&mut self, from: DeviceId, author: DeviceId, counters: (u64, u64)) {
        let Some(NeighbourState { deferred_requests, .. }) = self.neighbours.get_mut(&from) else { return };
        if deferred_requests.len() < DEFERRED_REQUESTS_MAX {
            deferred_requests.insert(author, counters);
        }
    }

    /// Updates sync state after an Entries frame. `last` is the frame's highest counter, and `entered` holds the newly
    /// inserted entries.
    pub(crate) fn handle_entries(
        &mut self,
        now: Time,
        from: DeviceId,
        answers: Option<DeviceId>,
        last: u64,
        entered: &[Arc<StoredEntry>],
        log: &MessageLog,
    ) {
        for entry in entered {
            let author = entry.id.device;
            if let Some(neighbour) = self.neighbours.get_mut(&from) {
                let has = neighbour.has.entry(author).or_default();
                *has = (*has).max(entry.id.counter);
                neighbour.agreed.insert(author, entry.id.counter);
            }
            if author != from {
                self.announce.insert(author);
                self.announce_at.get_or_insert(now.after(ANNOUNCE_BATCH_DELAY));
            }
        }
        if let Some(author) = answers
            && self.asked.get(&author).is_some_and(|asked| asked.from == from)
            && let Some(asked) = self.asked.remove(&author)
        {
            match asked.purpose {
                Purpose::Entries if self.rate_limited.contains_key(&author) => {}
                Purpose::Entries if !entered.iter().any(|entry| entry.id.device == author) => {
                    self.forget_claimed_head(from, author, log)
                }
                // The reply may have been cut off at the frame size limit, so allow the remaining bodies to be
                // requested again.
                Purpose::Bodies(first) if last > 0 => {
                    let neighbour = self.neighbours.get_mut(&from);
                    if let Some(up_to) = neighbour.and_then(|neighbour| neighbour.asked_bodies.get_mut(&author)) {
                        *up_to = last.clamp(first, first.max(*up_to));
                    }
                }
                _ => {}
            }
        }
        self.request_missing(now, log);
    }

    /// Sends our chain heads to a device that may have missed pushed entries.
    pub(crate) fn resend_heads(&mut self, device: DeviceId, log: &MessageLog) {
        if self.neighbours.contains_key(&device) {
            self.send_chain_heads(device, log);
        }
    }

    /// Records that `from` has an entry that we cannot insert yet, so that the missing range is requested.
    pub(crate) fn handle_out_of_order_entry(&mut self, from: DeviceId, id: EntryId) {
        if let Some(neighbour) = self.neighbours.get_mut(&from) {
            let has = neighbour.has.entry(id.device).or_default();
            *has = (*has).max(id.counter);
        }
    }

    /// Requests a chain again after a branch of it was discarded, from the neighbour that has the other branch.
    pub(crate) fn handle_discarded_branch(&mut self, from: DeviceId, replacement: EntryId) {
        self.asked.remove(&replacement.device);
        for (_, neighbour) in self.neighbours.iter_mut().filter(|(device, _)| **device != from) {
            neighbour.has.remove(&replacement.device);
        }
        self.handle_out_of_order_entry(from, replacement);
    }

    /// Suspends requests for `author`'s entries until the given time.
    pub(crate) fn pause_author(&mut self, author: DeviceId, until: Time) {
        self.rate_limited.insert(author, until);
    }

    fn forget_claimed_head(&mut self, from: DeviceId, author: DeviceId, log: &MessageLog) {
        if author == log.local_device_id() {
            self.distrusted.insert(from);
        }
        if let Some(neighbour) = self.neighbours.get_mut(&from)
            && let Some(has) = neighbour.has.get_mut(&author)
        {
            *has = (*has).min(log.chain_length(author));
            let earlier = neighbour.failures.get(&author).filter(|(at, _)| *at == log.chain_length(author));
            neighbour
                .failures
                .insert(author, (log.chain_length(author), earlier.map_or(1, |(_, count)| count.saturating_add(1))));
        }
    }

    /// Pushes entries to these devices unrequested: our newly durable ones, or new ones being relayed.
    pub(crate) fn push_entries(&mut self, to: &[DeviceId], entries: &[Arc<StoredEntry>], me: DeviceId) {
        for device in to {
            if let Some(neighbour) = self.neighbours.get_mut(device) {
                if !neighbour.own_chain.is_done() && entries.iter().any(|entry| entry.id.device == me) {
                    neighbour.missed_push = true;
                    continue;
                }
                for id in entries.iter().map(|entry| entry.id) {
                    // The device now has this entry, so it needs no announcement of it.
                    let has = neighbour.has.entry(id.device).or_default();
                    *has = (*has).max(id.counter);
                    neighbour.agreed.insert(id.device, id.counter);
                }
            }
            let withholds = self.without_format_1.contains(device);
            let sent: Vec<_> = entries.iter().filter(|entry| !withholds || entry.format != Format::One).collect();
            let mut left = &sent[..];
            while !left.is_empty() {
                let (frame, count) = Frame::pack_entries(left.iter().copied().map(Arc::as_ref), None);
                if count == 0 {
                    break; // An entry is always smaller than a frame.
                }
                self.frames.push_back((*device, frame));
                left = &left[count..];
            }
        }
    }

    /// Resends our chain heads to all neighbours after a membership change, since claims about unknown authors were
    /// ignored.
    pub(crate) fn resend_all_heads(&mut self, now: Time, log: &MessageLog) {
        for device in self.neighbours.keys().copied().collect::<Vec<_>>() {
            self.send_chain_heads(device, log);
        }
        self.request_missing(now, log);
    }

    /// Requests missing entries, from one neighbour per author.
    pub(crate) fn request_missing(&mut self, now: Time, log: &MessageLog) {
        if log.is_disk_behind() {
            return;
        }
        let mut free_slots: BTreeMap<DeviceId, usize> =
            self.neighbours.keys().map(|neighbour| (*neighbour, REQUESTS_PER_LINK_MAX)).collect();
        for asked in self.asked.values() {
            free_slots.entry(asked.from).and_modify(|free_slots| *free_slots = free_slots.saturating_sub(1));
        }
        let lacking = |(author, has): (&DeviceId, &u64)| (*has > log.chain_length(*author)).then_some(*author);
        let authors: BTreeSet<DeviceId> =
            self.neighbours.values().flat_map(|neighbour| neighbour.has.iter().filter_map(lacking)).collect();
        // Departed devices come last: their entries would show as late until the vouches in other chains arrive.
        let (departed, present): (Vec<_>, Vec<_>) = authors.into_iter().partition(|it| log.has_departed(*it));
        let has_present = present.iter().any(|it| !self.rate_limited.contains_key(it) && log.forked_at(*it).is_none());
        for author in present.into_iter().chain(departed.into_iter().filter(|_| !has_present)) {
            if self.asked.contains_key(&author) || self.rate_limited.contains_key(&author) {
                continue;
            }
            let length = log.chain_length(author);
            let has = |neighbour: &NeighbourState| neighbour.has.get(&author).copied().filter(|has| *has > length);
            let able = |(device, neighbour): (&DeviceId, &NeighbourState)| {
                Some((*device, has(neighbour)?)).filter(|_| free_slots[device] > 0)
            };
            let last = self.asked_last.get(&author).copied();
            let after = self.neighbours.iter().filter(|(device, _)| Some(**device) > last);
            let Some((device, has)) = after.chain(self.neighbours.iter()).find_map(able) else { continue };
            free_slots.entry(device).and_modify(|free_slots| *free_slots -= 1);
            self.asked_last.insert(author, device);
            let recent = log.first_missing_recent(author, has).filter(|first| {
                self.neighbours.get_mut(&device).is_some_and(|it| it.asked_recent.insert(author, *first) < Some(*first))
            });
            let (purpose, first_counter) =
                recent.map_or((Purpose::Entries, length + 1), |first| (Purpose::Recent, first));
            self.asked.insert(author, PendingRequest { from: device, until: now.after(REPLY_TIMEOUT), purpose });
            let last_counter = has.min(first_counter.saturating_add(ENTRIES_PER_REQUEST - 1));
            let frame = Frame::EntriesRequest { device: author, first_counter, last_counter };
            self.frames.push_back((device, frame));
        }
        self.request_missing_bodies(now, log, &mut free_slots);
        self.request_confirmations(now, log, &mut free_slots);
        self.request_comparisons(now, log, &free_slots);
    }

    /// Requests our late entries from a neighbour that has vouched for another branch. Those that it has too are timely.
    fn request_confirmations(&mut self, now: Time, log: &MessageLog, free_slots: &mut BTreeMap<DeviceId, usize>) {
        for (&from, neighbour) in &mut self.neighbours {
            for (device, first_counter, last) in log.late_ranges_vouched_by(from) {
                if free_slots[&from] == 0
                    || self.asked.contains_key(&device)
                    || neighbour.asked_late.insert(device, first_counter) == Some(first_counter)
                {
                    continue;
                }
                free_slots.entry(from).and_modify(|free_slots| *free_slots -= 1);
                let (until, last_counter) = (now.after(REPLY_TIMEOUT), last.min(first_counter + ENTRIES_PER_REQUEST));
                self.asked.insert(device, PendingRequest { from, until, purpose: Purpose::Comparison });
                self.frames.push_back((from, Frame::EntriesRequest { device, first_counter, last_counter }));
            }
        }
    }

    /// Plans to compare these authors' chains with a neighbour's copies.
    pub(crate) fn compare_chains(&mut self, now: Time, with: DeviceId, authors: impl Iterator<Item = DeviceId>) {
        if let Some(neighbour) = self.neighbours.get_mut(&with).filter(|it| it.compares_from <= now) {
            neighbour.to_compare.extend(authors);
        }
    }

    /// Requests one entry that we have from each idle link. Inserting the reply reveals a fork.
    fn request_comparisons(&mut self, now: Time, log: &MessageLog, free_slots: &BTreeMap<DeviceId, usize>) {
        for (&from, neighbour) in self.neighbours.iter_mut().filter(|it| free_slots[it.0] == REQUESTS_PER_LINK_MAX) {
            let due =
                neighbour.to_compare.extract_if(.., |author| !self.asked.contains_key(author)).find_map(|author| {
                    let counter = log.chain_length(author).min(*neighbour.has.get(&author)?);
                    (counter > 0 && neighbour.agreed.insert(author, counter) != Some(counter))
                        .then_some((author, counter))
                });
            let Some((device, counter)) = due else { continue };
            self.asked
                .insert(device, PendingRequest { from, until: now.after(REPLY_TIMEOUT), purpose: Purpose::Comparison });
            self.frames
                .push_back((from, Frame::EntriesRequest { device, first_counter: counter, last_counter: counter }));
        }
    }

    /// Requests missing bodies once their chain is complete, since the chain itself retracts most of them. Each
    /// neighbour is asked once.
    fn request_missing_bodies(&mut self, now: Time, log: &MessageLog, free_slots: &mut BTreeMap<DeviceId, usize>) {
        for author in log.devices_missing_bodies() {
            if self.asked.contains_key(&author) || self.rate_limited.contains_key(&author) {
                continue;
            }
            let lacks = |(device, neighbour): (&DeviceId, &mut NeighbourState)| {
                let asked = neighbour.asked_bodies.entry(author).or_default();
                let (first, last) = log.body_range_to_request(*device, author, *asked)?;
                let last = last.min(first.saturating_add(ENTRIES_PER_REQUEST));
                let able = neighbour.has.get(&author).is_some_and(|has| *has >= first) && free_slots[device] > 0;
                able.then(|| {
                    *asked = last;
                    (*device, first, last)
                })
            };
            let Some((device, first_counter, last_counter)) = self.neighbours.iter_mut().find_map(lacks) else {
                continue;
            };
            free_slots.entry(device).and_modify(|free_slots| *free_slots -= 1);
            self.asked.insert(
                author,
                PendingRequest {
                    from: device,
                    until: now.after(REPLY_TIMEOUT),
                    purpose: Purpose::Bodies(first_counter),
                },
            );
            self.frames.push_back((device, Frame::EntriesRequest { device: author, first_counter, last_counter }));
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Time, log: &MessageLog) {
        let late = self.asked.iter().filter(|(_, asked)| asked.until <= now);
        let late: Vec<_> = late.map(|(author, asked)| (*author, asked.from, asked.purpose)).collect();
        for (author, from, purpose) in late {
            self.asked.remove(&author);
            if matches!(purpose, Purpose::Entries | Purpose::Recent) {
                self.forget_claimed_head(from, author, log);
            }
        }
        self.rate_limited.retain(|_, until| *until > now);
        if self.announce_at.is_some_and(|at| at <= now) {
            self.announce_at = None;
            let authors = std::mem::take(&mut self.announce);
            for (device, neighbour) in &self.neighbours {
                let lacks = |author: &&DeviceId| {
                    neighbour.has.get(author).copied().unwrap_or(0) < self.advertised_head_for(*device, **author, log)
                };
                let heads: Vec<_> =
                    authors.iter().filter(lacks).map(|author| (*author, log.have_of(*author))).collect();
                for heads in heads.chunks(HEADS_PER_FRAME_MAX) {
                    self.frames.push_back((*device, Frame::Have(heads.to_vec())));
                }
            }
        }
        for device in self.neighbours.keys().copied().collect::<Vec<_>>() {
            let neighbour = self.neighbours.get_mut(&device).expect("the key comes from this map");
            let is_late = neighbour.own_chain.poll_timeout().is_some_and(|until| until <= now);
            if is_late && neighbour.own_chain.may_find_entries(log.chain_length(log.local_device_id())) {
                self.distrusted.insert(device);
            }
            if neighbour.send_heads_at <= now {
                neighbour.send_heads_at = now.after(SEND_HEADS_EVERY);
                self.send_chain_heads(device, log);
            }
            if is_late {
                self.check_own_chain(device, log, OwnChainCheck::give_up);
            }
        }
        self.request_missing(now, log);
    }
}

#[cfg(test)]
mod tests;
