//! Everything that can happen to a [`Peer`](crate::Peer).

use std::time::Duration;

use bytes::Bytes;
use rockpool_proto::{AccountId, DeviceId};
use rockpool_trust::{Act, Commit};

use crate::absence::Absence;
use crate::call::{CallError, CallId, CallReply};
use crate::entry::{Edit, EntryId, Reaction, Recipient, Stroke, Text};
use crate::kept::KeptCommand;
use crate::live::{Frame, Programme};
use crate::manifest::Manifest;
use crate::negotiation::{ChannelId, ConnectionId};
use crate::roster::{Member, Roster, RosterChange};
use crate::signal::{Candidate, Fingerprint};
use crate::transfer::{DownloadId, DownloadJournal, ReadFailure, Root, StoreFailure, Ticket};

/// Chosen by the driver; comes back with the command's [`Output::Reply`](crate::Output::Reply).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CommandId(pub u64);

/// What a person asks for.
#[derive(Clone, Debug)]
pub enum Command {
    /// Say something to the pool. Answered with [`Reply::Appended`](crate::Reply::Appended).
    Say(Text),
    /// Say or offer something to one person or device. Answered with `Appended`.
    Whisper {
        /// Who may read it, besides this account's devices.
        to: Recipient,
        /// A text or files.
        what: Whispered,
    },
    /// Change the words of a message of one's own account. Answered with `Appended`.
    Edit(Edit),
    /// Put a sign on a message, or take it off. Answered with `Appended`.
    React(Reaction),
    /// Change the board. Answered with `Appended`, or with `Done` if there is nothing to erase.
    Board(BoardCommand),
    /// Offer files. The driver has hashed them already and can read each by its position in the manifest.
    /// Answered with `Appended`: the entry's id is the file offer's id.
    Offer {
        /// What is offered.
        manifest: Manifest,
        /// A name for people: the file, or the folder, or the first of several.
        name: String,
    },
    /// Take back an own file offer, because its owner wishes so or because its source is gone or changed.
    Withdraw(EntryId),
    /// Take back a message of one's own account.
    Retract(EntryId),
    /// Put a member out of the pool, where the cluster can't be asked: by an entry. The cluster is told when it is back.
    Remove(AccountId),
    /// Write a commit into the pool's ledger; needs the cluster. Answered with [`Reply::Committed`](crate::Reply::Committed).
    Act(Act),
    /// Drop the words of messages on this device once they are so old; `None`: keep them as long as the pool does.
    Keep(Option<Duration>),
    /// About saved messages, notices and announcements.
    Kept(KeptCommand),
    /// Download a file offer. Answered with [`Reply::Download`](crate::Reply::Download) at once; the rest are events.
    Get {
        /// The entry that offers the files.
        offer: EntryId,
        /// What an earlier run has verified and stored already.
        journal: Option<DownloadJournal>,
    },
    /// Stop asking for a download's ranges; what has come is kept.
    Pause(DownloadId),
    /// Go on with a paused download.
    Resume(DownloadId),
    /// Let other downloads give way to this one whenever it can go on, until it is complete. It need not have begun.
    Prefer {
        /// The content.
        root: Root,
        /// `false` makes it one among the others again.
        first: bool,
    },
    /// Give a download up.
    Cancel(DownloadId),
    /// Serve a finished download no longer.
    Unseed(Root),
    /// About this device's broadcast.
    Live(LiveCommand),
    /// Leave the pool: says goodbye on all links and closes them.
    Leave,
}

/// What a speaker asks for. Each is answered with [`Reply::Done`](crate::Reply::Done).
#[derive(Clone, Debug)]
pub enum LiveCommand {
    /// Begin; needs the cluster.
    Start {
        /// What listeners are told.
        programme: Programme,
        /// The most to upload, all copies together.
        bits_per_second: u64,
    },
    /// The next frame.
    Send(Frame),
    /// End, and give the lease back.
    Stop,
}

/// What can be whispered anew.
#[derive(Clone, Debug)]
pub enum Whispered {
    /// A message.
    Text(Text),
    /// Files that the driver has hashed, as for an offer to the pool.
    Files {
        /// What is offered.
        manifest: Manifest,
        /// A name for people.
        name: String,
    },
}

/// One thing that happened.
#[derive(Clone, Debug)]
pub enum Input {
    /// A person's command.
    Command(CommandId, Command),

    /// The cluster has taken our stream (`Welcome`). Comes again after each reconnection.
    Attached {
        /// Of this device, from now on.
        presence_epoch: u64,
        /// Who is present.
        roster: Roster,
        /// All members, with all devices, revoked ones too.
        members: Vec<Member>,
        /// Who was in the pool while this device was not. `None` if the cluster could not find out.
        absence: Option<Absence>,
    },
    /// The stream is gone. Nothing stops but joining.
    Detached,
    /// A change of the roster.
    RosterChanged(RosterChange),
    /// A member or a device of one is new or changed.
    MemberChanged(Member),
    /// Commits that another program of this device has seen, in order: the cluster can't keep those from the machine.
    Commits(Vec<Commit>),
    /// A signal relayed by the cluster: an encoded `SignedSignal`.
    Signal {
        /// Who sent it, as the cluster says; must agree with the signature.
        from: DeviceId,
        /// Encoded `SignedSignal`.
        payload: Bytes,
    },

    /// What became of an [`Output::Call`](crate::Output::Call).
    Called(CallId, Result<CallReply, CallError>),

    /// The local description that [`LinkCommand`](crate::LinkCommand) `CreateOffer` or `AcceptOffer` asked for, set
    /// as the connection's local description.
    LocalDescription {
        /// The connection that made the description.
        connection: ConnectionId,
        /// Text of the offer or answer.
        sdp: String,
    },
    /// The connection could not be made, or a description or candidate was refused by the WebRTC library.
    ConnectionError {
        /// The connection that failed.
        connection: ConnectionId,
        /// For people and logs.
        reason: String,
    },
    /// A local candidate to send to the other side; `None` when there are no more.
    LocalCandidate {
        /// The connection that found the candidate.
        connection: ConnectionId,
        /// A local ICE candidate; `None` after the last.
        candidate: Option<Candidate>,
    },
    /// DTLS is up. `remote` is the SHA-256 of the certificate that the other side really used.
    Connected {
        /// The connection that is now established.
        connection: ConnectionId,
        /// Compared with the signed description; a difference closes the connection.
        remote: Fingerprint,
    },
    /// ICE lost the path and may find it again.
    Disconnected(ConnectionId),
    /// The connection is dead, by failure or by the other side's closing.
    Closed(ConnectionId),
    /// A data channel of the connection is open for sending. Channels that no [`ChannelId`] names are the driver's to
    /// close; they end nothing.
    ChannelOpen(ConnectionId, ChannelId),
    /// A message came on a data channel.
    Frame(ConnectionId, ChannelId, Bytes),
    /// Bytes of earlier [`Output::Send`](crate::Output::Send)s were taken over by the channel's send buffer, which is
    /// below its mark: this is the back-pressure. Every byte that was sent must be reported once, also what an unreliable
    /// channel had no room for.
    Sent(ConnectionId, ChannelId, u64),
    /// Addresses of this device changed: restart ICE everywhere.
    NetworkChanged,

    /// All records up to this sequence number are durable.
    Persisted(u64),

    /// A seeder's range was read and encoded with [`encode_range`](crate::encode_range), or couldn't be.
    RangeRead(Ticket, Result<Vec<Bytes>, ReadFailure>),
    /// A downloader's groups were checked with [`verify_piece`](crate::verify_piece) and written.
    RangeStored(Ticket, Result<(), StoreFailure>),
    /// The download's folder and `.part` files are ready.
    DownloadPrepared(DownloadId, Result<(), String>),
    /// These items are complete, synced and under their names, or can't be.
    FilesFinished {
        /// The download that the files belong to.
        download: DownloadId,
        /// Positions in the manifest, as they were given.
        items: Vec<u32>,
        /// What went wrong, for people.
        result: Result<(), String>,
    },

    /// Nothing happened, but [`Peer::poll_timeout`](crate::Peer::poll_timeout) has come.
    Timeout,
}

/// What somebody does to the pool's board.
#[derive(Clone, Debug)]
pub enum BoardCommand {
    /// The pen has lifted.
    Draw(Stroke),
    /// Erase strokes of one's own account; an owner or an admin, anybody's.
    Erase(std::collections::BTreeSet<EntryId>),
    /// Erase all strokes of one's own account that are known here.
    Clear {
        /// And those of all others.
        everybody: bool,
    },
}
