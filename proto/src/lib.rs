//! Rockpool's wire schemas, the types generated from them, ids, counters and limits.
//!
//! ```text
//!   proto/rockpool/engine/v1    between nodes and in the Raft log            -> engine
//!   proto/rockpool/cluster/v1   joining a cluster, and calls between nodes   -> sqlnode
//!   proto/rockpool/meta/v1      between a device and the cluster             -> sqlnode, peer
//!   proto/rockpool/peer/v1      between devices; the cluster never reads it  -> peer-core
//! ```
//!
//! This crate holds no domain rules: a message's meaning is decided where it is handled. Fields are added, never
//! renumbered. State machines use their own types, converted from these in a `convert.rs` or by `from_wire`.
//!
//! Without the feature `rpc` there are only messages, which is all that state machines need and all that builds for
//! wasm32.

#[cfg(feature = "calls")]
mod codec;
mod compat;
mod id;
pub mod limits;
pub mod stun;

pub use id::{
    AccountId, ChangeNumber, ClusterVersion, DeviceId, Epoch, GroupId, IdError, LeaseEpoch, LogIndex, NodeId, PoolId,
    PresenceEpoch, Term,
};

/// Messages between nodes, and entries of the Raft log.
pub mod engine {
    #[allow(clippy::large_enum_variant)]
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/rockpool.engine.v1.rs"));
    }
}

/// Messages for joining a cluster, and other calls between nodes.
pub mod cluster {
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/rockpool.cluster.v1.rs"));
    }
}

/// Checks of a node's safeguards, and an operator's ways out.
#[doc(hidden)]
pub mod operations {
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/rockpool.operations.v1.rs"));
    }
}

/// Messages between a device and the cluster.
pub mod meta {
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/rockpool.meta.v1.rs"));

        // prost does not derive `Eq` for messages with lists of messages. These hold no floats.
        impl Eq for MailboxRequest {}
        impl Eq for MailboxReply {}
    }
}

/// Messages between devices.
pub mod peer {
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/rockpool.peer.v1.rs"));
    }
}

/// The live schemas of the packages that have grown since their Rust types were released. Unchanged items are re-exports.
#[doc(hidden)]
pub mod internal {
    pub mod meta {
        pub mod v1 {
            pub use crate::meta::v1::*;
            include!(concat!(env!("OUT_DIR"), "/internal/rockpool.meta.v1.rs"));
        }
    }

    pub mod peer {
        pub mod v1 {
            pub use crate::peer::v1::*;
            include!(concat!(env!("OUT_DIR"), "/internal/rockpool.peer.v1.rs"));
        }
    }

    /// Converts between the released and the live type of one message. Fields that `To` lacks are dropped.
    pub fn convert<To: prost::Message + Default>(from: &impl prost::Message) -> To {
        To::decode(from.encode_to_vec().as_slice()).expect("fields are only added to a message")
    }
}
