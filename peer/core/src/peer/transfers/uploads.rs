//! Outgoing file data: paces it under the user's rate limit, and records which devices fetch which content.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use rockpool_proto::DeviceId;

use crate::common::time::Time;
use crate::transfer::rate_limit::RateLimit;
use crate::transfer::{BulkFrame, Root};

/// How long after the last data sent to it a device still counts as fetching.
const FETCHING_TIMEOUT: Duration = Duration::from_secs(10);
/// How many of the downloads that a device has announced are remembered.
const ANNOUNCED_DOWNLOADS_MAX: usize = 256;

/// One device's download of content that this device serves, as observed since the pool was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Upload {
    pub device: DeviceId,
    pub state: UploadState,
    /// The bytes that this device has sent, including proofs. Other seeders may have sent more.
    pub sent_bytes: u64,
    /// Whether the device fetches for others, and keeps nothing.
    pub is_relay: bool,
    /// Whether the device is done, but has only the files that it picked. Never known for a whispered offer.
    pub is_partial: bool,
}

/// The state of an [`Upload`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum UploadState {
    Fetching,
    /// The device has stopped or left, and has not reported that it is done.
    Interrupted,
    /// The device has all the files that it wants.
    Done,
}

#[derive(Debug, Default)]
struct Receiver {
    sent_bytes: u64,
    last_active: Time,
    is_done: bool,
    is_relay: bool,
    is_partial: bool,
}

/// The frames that wait for the rate limit, and the receivers of each served root.
#[derive(Debug, Default)]
pub(super) struct Uploads {
    pub(super) limit: RateLimit,
    /// Each device's waiting frames. They count as unsent in the seeder, which bounds them. A tunnel's have no root.
    queues: BTreeMap<DeviceId, VecDeque<(Option<Root>, Bytes)>>,
    /// The device that got the latest frame.
    turn: Option<DeviceId>,
    receivers: BTreeMap<Root, BTreeMap<DeviceId, Receiver>>,
    /// The roots that each device has said it downloads, oldest first, whether or not they are served.
    announced_downloads: BTreeMap<DeviceId, VecDeque<Root>>,
}

impl Uploads {
    pub(super) fn enqueue(&mut self, device: DeviceId, root: Option<Root>, frames: Vec<Bytes>) {
        if !frames.is_empty() {
            self.queues.entry(device).or_default().extend(frames.into_iter().map(|frame| (root, frame)));
        }
    }

    /// Returns the next frames that may be sent. Under a limit, devices take turns frame by frame, so that none of
    /// them times out.
    pub(super) fn poll_frames(&mut self, now: Time) -> Option<(DeviceId, Vec<Bytes>)> {
        self.limit.handle_timeout(now);
        let later = self.queues.keys().filter(|device| Some(**device) > self.turn);
        let device = *later.chain(self.queues.keys()).next()?;
        if !self.limit.admits(now) {
            return None;
        }
        self.turn = Some(device);
        let queue = self.queues.get_mut(&device)?;
        let count = if self.limit.is_limited() { 1 } else { queue.len() };
        let mut frames = Vec::with_capacity(count);
        for (root, frame) in queue.drain(..count) {
            self.limit.charge(now, frame.len() as u64);
            if let Some(receiver) = root.and_then(|root| self.receivers.get_mut(&root)?.get_mut(&device)) {
                (receiver.sent_bytes, receiver.last_active) = (receiver.sent_bytes + frame.len() as u64, now);
            }
            frames.push(frame);
        }
        self.queues.retain(|_, queue| !queue.is_empty());
        Some((device, frames))
    }

    /// Drops the waiting frames of a cancelled request, and returns their size.
    pub(super) fn cancel(&mut self, device: DeviceId, request: u32) -> u64 {
        let Some(queue) = self.queues.get_mut(&device) else { return 0 };
        let mut bytes = 0;
        queue.retain(|(_, frame)| {
            let is_cancelled = request_of(frame) == Some(request);
            bytes += if is_cancelled { frame.len() as u64 } else { 0 };
            !is_cancelled
        });
        self.queues.retain(|_, queue| !queue.is_empty());
        bytes
    }

    pub(super) fn drop_device(&mut self, device: DeviceId) {
        self.queues.remove(&device);
    }

    pub(super) fn record_announced_download(&mut self, device: DeviceId, root: Root) {
        let roots = self.announced_downloads.entry(device).or_default();
        roots.retain(|known| *known != root);
        if roots.len() == ANNOUNCED_DOWNLOADS_MAX {
            roots.pop_front();
        }
        roots.push_back(root);
        if let Some(receiver) = self.receivers.get_mut(&root).and_then(|all| all.get_mut(&device)) {
            receiver.is_relay = false;
        }
    }

    /// `would_announce` says that the device announces its own downloads of such content. If it has not, it is a relay.
    pub(super) fn record_request(&mut self, now: Time, device: DeviceId, root: Root, would_announce: bool) {
        let has_announced = self.announced_downloads.get(&device).is_some_and(|roots| roots.contains(&root));
        let receiver = self.receivers.entry(root).or_default().entry(device).or_default();
        if std::mem::take(&mut receiver.is_done) {
            receiver.sent_bytes = 0;
        }
        (receiver.is_relay, receiver.is_partial) = (would_announce && !has_announced, false);
        receiver.last_active = now;
    }

    pub(super) fn record_done(&mut self, device: DeviceId, root: Root, is_partial: bool) {
        let receiver = self.receivers.entry(root).or_default().entry(device).or_default();
        (receiver.is_done, receiver.is_relay, receiver.is_partial) = (true, false, is_partial);
    }

    pub(super) fn forget(&mut self, root: Root) {
        self.receivers.remove(&root);
    }

    pub(super) fn list(&self, now: Time, is_linked: impl Fn(DeviceId) -> bool) -> Vec<(Root, Upload)> {
        let all = self.receivers.iter().flat_map(|(root, all)| all.iter().map(move |it| (*root, it)));
        let upload = |(root, (device, receiver)): (Root, (&DeviceId, &Receiver))| {
            let state = match is_linked(*device) && now.since(receiver.last_active) < FETCHING_TIMEOUT {
                _ if receiver.is_done => UploadState::Done,
                true => UploadState::Fetching,
                false => UploadState::Interrupted,
            };
            let Receiver { sent_bytes, is_relay, is_partial, .. } = *receiver;
            (root, Upload { device: *device, state, sent_bytes, is_relay, is_partial })
        };
        all.map(upload).collect()
    }
}

fn request_of(frame: &Bytes) -> Option<u32> {
    match BulkFrame::decode(frame.clone()).ok()? {
        BulkFrame::Proof { request, .. }
        | BulkFrame::Data { request, .. }
        | BulkFrame::Zeros { request, .. }
        | BulkFrame::Small { request, .. } => Some(request),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU64;

    use super::*;

    const ROOT: Root = Root([1; 32]);
    const DEVICES: [DeviceId; 2] = [DeviceId([1; 16]), DeviceId([2; 16])];

    #[test]
    fn limited_devices_take_turns_and_cancelled_frames_are_not_sent() {
        let (mut uploads, mut now) = (Uploads::default(), Time(0));
        uploads.limit.set_rate(now, NonZeroU64::new(16));
        // A ZEROS frame of one group, which is only a header.
        let frame = |request: u8| Bytes::from(vec![6, 0, 0, 1, 0, 0, 0, request, 0, 0, 0, 0, 0, 0, 0, 0]);
        DEVICES.iter().for_each(|device| uploads.enqueue(*device, Some(ROOT), vec![frame(1), frame(2), frame(3)]));
        assert_eq!(uploads.cancel(DEVICES[0], 2), 16);
        let mut sent = Vec::new();
        loop {
            while let Some((device, frames)) = uploads.poll_frames(now) {
                sent.push((now.0 / 1_000_000, device.0[0], request_of(&frames[0]).unwrap()));
            }
            let Some(next) = uploads.limit.poll_timeout() else { break };
            now = next;
        }
        assert_eq!(sent, [(0, 1, 1), (1, 2, 1), (2, 1, 3), (3, 2, 2), (4, 2, 3)]);
    }

    #[test]
    fn receiver_is_fetching_until_it_is_done_silent_or_gone() {
        let mut uploads = Uploads::default();
        uploads.record_request(Time(0), DEVICES[0], ROOT, false);
        let state = |uploads: &Uploads, now, is_linked| uploads.list(now, |_| is_linked)[0].1.state;
        assert_eq!(state(&uploads, Time(1), true), UploadState::Fetching);
        assert_eq!(state(&uploads, Time(1), false), UploadState::Interrupted);
        assert_eq!(state(&uploads, Time(0).after(FETCHING_TIMEOUT), true), UploadState::Interrupted);
        uploads.record_done(DEVICES[0], ROOT, false);
        assert_eq!(state(&uploads, Time(1), false), UploadState::Done);
    }

    #[test]
    fn device_that_requests_without_announcing_a_download_is_a_relay() {
        let mut uploads = Uploads::default();
        let relays = |it: &Uploads| Vec::from_iter(it.list(Time(1), |_| true).iter().map(|(_, it)| it.is_relay));
        uploads.record_announced_download(DEVICES[0], ROOT);
        // The offer is paused and resumed, and the download is not announced again.
        uploads.forget(ROOT);
        DEVICES.iter().for_each(|device| uploads.record_request(Time(0), *device, ROOT, true));
        assert_eq!(relays(&uploads), [false, true]);
        uploads.record_announced_download(DEVICES[1], ROOT);
        assert_eq!(relays(&uploads), [false, false]);
    }
}
