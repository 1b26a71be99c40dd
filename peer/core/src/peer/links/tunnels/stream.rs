//! An open tunnel or pipe: messages as a sequence of encrypted records, under a window that the other end's acknowledgements move.
//!
//! Records are numbered implicitly, so one that was lost, repeated or reordered fails to decrypt.

use std::collections::VecDeque;

use bytes::Bytes;
use rockpool_proto::limits::PEER_FRAME_BYTES_MAX;
use rockpool_seal::Key;

use crate::network::signal::Purpose;

/// The most unacknowledged bytes, and so the most that a tunnel makes its carrier hold.
const WINDOW_BYTES: u64 = 2 << 20;
/// The most bytes that wait for the window: twice what a seeder reads ahead.
const QUEUED_BYTES_MAX: usize = 16 << 20;
/// Leaves room for the encryption within the 32 KiB that a pipe takes.
const RECORD_BYTES_MAX: usize = 32 * 1024 - 64;

// The first byte of a record.
const PART: u8 = 0;
const END_OF_PLAIN: u8 = 1;
const END_OF_COUNTED: u8 = 2;
const ACKNOWLEDGEMENT: u8 = 3;

/// The two kinds of message in a stream. The sender is told how many bytes of the second have gone out.
pub(in crate::peer) trait MessageKind: Copy + PartialEq {
    const PLAIN: Self;
    const COUNTED: Self;
}

impl MessageKind for Purpose {
    const PLAIN: Self = Purpose::Control;
    const COUNTED: Self = Purpose::Bulk;
}

/// The stream cannot continue.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::peer) struct Broken;

#[derive(Debug)]
pub(in crate::peer) struct Stream<K> {
    key: Key,
    is_opener: bool,
    queue: VecDeque<(K, Bytes)>,
    queued_bytes: usize,
    sent_records: u64,
    /// The sizes of the unacknowledged records, without acknowledgements.
    in_flight: VecDeque<u64>,
    in_flight_bytes: u64,
    received_records: u64,
    owed_acknowledgements: u64,
    partial: Vec<u8>,
}

impl<K: MessageKind> Stream<K> {
    pub(in crate::peer) fn new(key: Key, is_opener: bool) -> Self {
        Stream {
            key,
            is_opener,
            queue: VecDeque::new(),
            queued_bytes: 0,
            sent_records: 0,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            received_records: 0,
            owed_acknowledgements: 0,
            partial: Vec::new(),
        }
    }

    /// Queues a message. Fails if the other end keeps requesting without reading.
    pub(in crate::peer) fn push(&mut self, purpose: K, message: Bytes) -> Result<(), Broken> {
        self.queued_bytes += message.len();
        self.queue.push_back((purpose, message));
        if self.queued_bytes > QUEUED_BYTES_MAX { Err(Broken) } else { Ok(()) }
    }

    /// Returns whether a new message would wait behind more than a frame.
    pub(in crate::peer) fn is_backed_up(&self) -> bool {
        self.in_flight_bytes > PEER_FRAME_BYTES_MAX as u64
    }

    /// Returns the next record to send, and how many bytes of counted messages it holds.
    pub(in crate::peer) fn poll_record(&mut self) -> Option<(Bytes, u64)> {
        if self.owed_acknowledgements > 0 {
            self.owed_acknowledgements -= 1;
            return Some((self.seal(ACKNOWLEDGEMENT, &[]), 0));
        }
        let (purpose, rest) = self.queue.front_mut().filter(|_| self.in_flight_bytes < WINDOW_BYTES)?;
        let (purpose, part) = (*purpose, rest.split_to(rest.len().min(RECORD_BYTES_MAX)));
        let kind = match purpose {
            _ if !rest.is_empty() => PART,
            _ if purpose == K::PLAIN => END_OF_PLAIN,
            _ => END_OF_COUNTED,
        };
        if kind != PART {
            self.queue.pop_front();
        }
        let record = self.seal(kind, &part);
        self.queued_bytes -= part.len();
        self.in_flight.push_back(record.len() as u64);
        self.in_flight_bytes += record.len() as u64;
        Some((record, if purpose == K::COUNTED { part.len() as u64 } else { 0 }))
    }

    /// Decrypts the next record, and returns the message that it completes.
    pub(in crate::peer) fn receive(&mut self, record: &[u8]) -> Result<Option<(K, Bytes)>, Broken> {
        let plain = self.key.open(&position(!self.is_opener, self.received_records), record).ok_or(Broken)?;
        self.received_records += 1;
        let (&kind, part) = plain.split_first().ok_or(Broken)?;
        let purpose = match kind {
            ACKNOWLEDGEMENT => {
                self.in_flight_bytes -= self.in_flight.pop_front().ok_or(Broken)?;
                return Ok(None);
            }
            _ if self.partial.len() + part.len() > PEER_FRAME_BYTES_MAX => return Err(Broken),
            PART => None,
            END_OF_PLAIN => Some(K::PLAIN),
            END_OF_COUNTED => Some(K::COUNTED),
            _ => return Err(Broken),
        };
        self.owed_acknowledgements += 1;
        self.partial.extend(part);
        Ok(purpose.map(|purpose| (purpose, std::mem::take(&mut self.partial).into())))
    }

    fn seal(&mut self, kind: u8, part: &[u8]) -> Bytes {
        let position = position(self.is_opener, self.sent_records);
        self.sent_records += 1;
        self.key.seal(position, &position, &[&[kind], part].concat()).into()
    }
}

/// Returns a record's nonce, which is also its associated data.
fn position(is_from_opener: bool, number: u64) -> [u8; 16] {
    ((u128::from(is_from_opener) << 64) | u128::from(number)).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ends() -> [Stream<Purpose>; 2] {
        [true, false].map(|is_opener| Stream::new(Key::new([1; 32]), is_opener))
    }

    fn records(stream: &mut Stream<Purpose>) -> Vec<Bytes> {
        std::iter::from_fn(|| stream.poll_record()).map(|(record, _)| record).collect()
    }

    #[test]
    fn largest_messages_cross_whole_and_wait_for_the_window() {
        let ([mut ann, mut bob], message) = (ends(), Bytes::from(vec![7; PEER_FRAME_BYTES_MAX]));
        (0..40).for_each(|_| ann.push(Purpose::Bulk, message.clone()).unwrap());
        for count in [32, 8] {
            let received = Vec::from_iter(records(&mut ann).iter().filter_map(|it| bob.receive(it).unwrap()));
            assert!(received.len().abs_diff(count) <= 1 && received.iter().all(|it| it.1 == message));
            records(&mut bob).iter().for_each(|it| assert_eq!(ann.receive(it), Ok(None)));
        }
        assert_eq!((ann.queued_bytes, ann.in_flight_bytes), (0, 0));
        assert_eq!((0..300).try_for_each(|_| ann.push(Purpose::Control, message.clone())), Err(Broken));
    }

    #[test]
    fn record_that_is_reflected_early_or_repeated_is_refused() {
        let [mut ann, mut bob] = ends();
        ["one", "two"].into_iter().for_each(|text| ann.push(Purpose::Control, text.into()).unwrap());
        let sent = records(&mut ann);
        assert_eq!((ann.receive(&sent[0]), bob.receive(&sent[1])), (Err(Broken), Err(Broken)));
        assert_eq!(bob.receive(&sent[0]), Ok(Some((Purpose::Control, "one".into()))));
        assert_eq!(bob.receive(&sent[0]), Err(Broken));
    }
}
