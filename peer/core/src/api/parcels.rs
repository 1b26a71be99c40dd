//! The calls for the mailbox's parcels, and what a sender is told of its files there.

use rockpool_proto::internal::meta::v1::{ParcelPart, ParcelsReply, ParcelsRequest};

/// A call of the cluster's `Parcels` service. Each gets exactly one result.
#[derive(Clone, Debug)]
pub enum ParcelCall {
    Exchange(Box<ParcelsRequest>),
    Put(ParcelPart),
    Get(ParcelPart),
}

#[derive(Clone, Debug)]
pub enum ParcelReply {
    Exchange(ParcelsReply),
    Part(ParcelPart),
}

/// How far the files of one of this device's offers have come on their way into the mailbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MailedState {
    Uploading,
    Held,
    TooLarge,
    /// The files have changed or are missing.
    Unreadable,
    /// The quota of the account or the pool is used up.
    Full,
    ClusterFull,
    /// The cluster has no working store for files.
    NoStore,
}
