//! The durable records of delivery marks, in [`Table::Kept`]. Each value is a format byte and a protobuf message.
//!
//! | key | value |
//! |---|---|
//! | `delivery/since` | the length of our chain before marks were first tracked |
//! | `delivery/c`, reader | `DeliveryRecord`: what the reader has confirmed of our chain |
//! | `delivery/m` | `MailboxDeliveryRecord`: what the mailbox has done with our chain |
//! | `delivery/r`, author | `ReceiptContent`: what our user has read of the author's chain |
//! | `delivery/h`, author, reader | `DeliveryReceipt`: a receipt that we carry |

use prost::Message;
use rockpool_proto::DeviceId;

use crate::common::record::{Record, Table, View};

pub(super) const TRACKED_SINCE: &[u8] = b"delivery/since";
pub(super) const CONFIRMED: &[u8] = b"delivery/c";
pub(super) const MAILED: &[u8] = b"delivery/m";
pub(super) const READ: &[u8] = b"delivery/r";
pub(super) const CARRIED: &[u8] = b"delivery/h";

const FORMAT: u8 = 1;

/// Returns the record that stores `value`, or deletes it.
pub(super) fn record(prefix: &[u8], devices: &[DeviceId], value: Option<&impl Message>) -> Record {
    let key = prefix.iter().copied().chain(devices.iter().flat_map(|device| device.0)).collect();
    Record { table: Table::Kept, key, value: value.map(|it| [vec![FORMAT], it.encode_to_vec()].concat().into()) }
}

/// Loads the records with this prefix, each with the rest of its key. Those of another format are skipped, since
/// receipts bring their content back.
pub(super) fn load<T: Message + Default>(view: &dyn View, prefix: &[u8]) -> Vec<(Vec<u8>, T)> {
    let mut found = Vec::new();
    view.scan(Table::Kept, prefix, &mut |key, value| {
        let Some(rest) = key.strip_prefix(prefix) else { return false };
        found.extend(value.strip_prefix(&[FORMAT]).and_then(|it| T::decode(it).ok()).map(|it| (rest.to_vec(), it)));
        true
    });
    found
}
