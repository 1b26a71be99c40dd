//! The peer as a sans-IO state machine. It uses no socket, thread, file, clock or global randomness, and builds for
//! wasm32.
//!
//! One [`Peer`] is one device's presence in one pool. A driver feeds it inputs and carries out its outputs:
//!
//! ```text
//!   loop {
//!       peer.handle_input(now, input);
//!       while let Some(output) = peer.poll_output() { carry out }
//!       wait for the next event, until peer.poll_timeout() at the latest, which is Input::Timeout
//!   }
//! ```
//!
//! | module | responsibility |
//! |---|---|
//! | `peer` | [`Peer`], which routes inputs, and the parts that decide |
//! | `api` | inputs, outputs, events, and calls to the cluster |
//! | [`entry`], `log` | signed log entries; the message log, its order, and its synchronization |
//! | [`roster`], `ledger` | members and present devices; membership by the members' own signatures, and message keys |
//! | `network` | link setup ([`signal`], [`negotiation`]), topology ([`overlay`]) and routing ([`router`], [`packet`]) |
//! | [`transfer`] | a file offer's [`manifest`], download scheduling, seeding, and verification of every byte |
//! | [`downloads`] | the life cycle of downloads: a state machine of its own, beside the peer |
//! | [`live`] | real-time broadcast of audio and pictures from one device to all |
//! | `common` | durable state ([`record`]), randomness, and the validation of names ([`names`], [`confusables`]) |
//! | `compat` | support for data, devices and pools of earlier releases |
//!
//! The crate knows nothing of WebRTC libraries, runtimes, stores or terminals. Reads are plain calls on [`Peer`], which
//! loads messages from the [`View`] that it was created with.

mod aliases;
mod api;
mod common;
mod compat;
pub mod downloads;
pub mod entry;
mod ledger;
pub mod live;
mod log;
#[doc(hidden)]
pub mod mentions;
mod network;
mod peer;
pub mod roster;
pub mod transfer;

pub use common::{confusables, names, patterns, record};
// For the fuzz targets; not a stable interface.
#[doc(hidden)]
pub use network::lan_datagram;
pub use network::{negotiation, overlay, packet, router, signal};
pub use transfer::manifest;

pub use aliases::*;
pub use api::call::{Call, CallError, CallHashes, CallId, CallReply};
#[doc(hidden)]
pub use api::delivery::LostCopies;
pub use api::delivery::{Delivery, DeliveryState};
pub use api::event::{Event, MailboxNotice, Warning};
pub use api::input::{BoardCommand, Command, CommandId, Input, LiveCommand, TransferCommand, WhisperContent};
pub use api::output::{Output, Refusal, Reply};
#[doc(hidden)]
pub use api::parcels::{MailedState, ParcelCall, ParcelReply};
pub use api::range_job::RangeJob;
pub use api::stored_messages::{
    Notice, NoticeReason, Quota, SavedMessage, StoredMessageCall, StoredMessageCommand, StoredMessageError,
    StoredMessageReply, StoredNotice,
};
pub use common::names::FileName;
pub use common::record::{Record, Table, View};
pub use common::rng::Seed;
pub use common::time::{Now, Time};
#[doc(hidden)]
pub use entry::WithdrawalCause;
#[doc(hidden)]
pub use entry::handover::{Setting, Settings};
pub use entry::{Body, EntryId, FileOffer, Kind, OrderKey, Removal, StoredEntry, Text};
pub use entry::{Edit, EntryRange, OfferPreview, PreviewError, Reaction, Recipient, Stroke, Whisper};
pub use identity::{DeviceKeys, DevicePublicKey};
pub use ledger::{MLS_STATE_RECORD, Secrets};
pub use log::absence::Absence;
pub use log::{Board, Fork, Ignore, Message, MessageLog, WhisperInfo};
pub use network::capabilities::{Capabilities, Features};
pub use network::negotiation::{ChannelId, ConnectionId, LinkCommand};
pub use network::signal::{Candidate, Fingerprint, Purpose};
#[doc(hidden)]
pub use peer::Detour;
#[doc(hidden)]
pub use peer::pipes;
pub use peer::{Config, Peer, RestoredState, Upload, UploadState};
pub use rockpool_trust::identity;
pub use roster::{
    DeviceType, Directory, ExchangeKey, Member, MemberDevice, MembershipStatus, Retention, Role, Roster, RosterChange,
    RosterNode,
};
pub use transfer::manifest::{Item, ItemKind, Manifest, ManifestError};
pub use transfer::{
    DownloadFailure, DownloadId, DownloadJournal, FileCommand, Outboard, OutboardBuilder, ReadFailure, ReadPiece,
    ReadRange, Root, StoreFailure, StorePiece, StoreRange, Ticket, encode_range, verify_piece,
};
