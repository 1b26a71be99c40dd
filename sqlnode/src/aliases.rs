//! Former names of public items, retained so that code written against earlier releases still compiles.

#[doc(hidden)]
pub use rockpool_metadata::{coordinators, coordinators as rooms, ice, meta, services};

#[doc(hidden)]
pub use crate::admission as door;

pub(crate) mod admission {
    pub use rockpool_cluster::admission::{ConnectionLimits as Places, DescriptorBudget as Shares};
}

pub(crate) mod cluster {
    pub use rockpool_cluster::cluster::JoinResult as Joined;
}

pub(crate) mod config {
    pub use rockpool_cluster::config::{DEFAULT_WEB_ADDRESS as USUAL_WEB, PlaintextPolicy as Plaintext};
}

pub(crate) mod node {
    pub use crate::node::NodeState as Stage;
}
