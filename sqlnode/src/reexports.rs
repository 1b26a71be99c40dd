//! The released items of the node's internal crates, at their public paths. Each is named, so that nothing else becomes public.

/// Connection limits.
pub mod admission {
    pub use rockpool_cluster::admission::{ConnectionLimits, DescriptorBudget};

    #[doc(hidden)]
    pub use crate::aliases::admission::*;
}

/// Joining, members and status.
pub mod cluster {
    pub use rockpool_cluster::cluster::{
        Addresses, AdminService, ExternalStoreReport, JoinResult, LocalNode, MemberList, MemberTable, Members,
        MembershipService, NodeClient, NodeReport, NodeStatus, ReplicaReport, ReplicaRole, ServedBackup, StatusReport,
        Upgrade, join, prepare_database, read_members, require_node,
    };

    #[doc(hidden)]
    pub use crate::aliases::cluster::*;
}

/// Flags, environment and the configuration file.
pub mod config {
    pub use rockpool_cluster::config::{
        Config, DEFAULT_WEB_ADDRESS, PlaintextPolicy, SETTINGS, Setting, TokenSource, WebAddress, WebConfig, WebUrl,
        log_filter,
    };

    #[doc(hidden)]
    pub use crate::aliases::config::*;
}

/// Transactions over the engine or an external store.
pub mod database {
    pub use rockpool_database::database::{
        Database, DbError, Durability, Environment, Refusal, RefusalKind, Row, StoreConfig, StoreUrl,
        SystemEnvironment, Transaction, Tx, count, time, uuid,
    };
}

/// Errors of startup and of commands.
pub mod error {
    pub use rockpool_cluster::error::{ConfigError, Origin, StartError};
}

/// The data folder, the CA and keys.
pub mod identity {
    pub use rockpool_cluster::identity::{
        Authority, ClusterId, DataFolder, Fingerprint, INTERNAL_NAME, Identity, IdentityRecord, JoinToken, NodeKey,
        NodeTls, RootPassword, StoreState, TokenError, generate_password, read_pgpass, write_pgpass,
    };
}

/// The gRPC and HTTP listeners.
pub mod listen {
    pub use rockpool_cluster::listen::{GrpcServer, LateRoutes, Probe, ReadyState, bind, serve_http};
}

/// Cluster-wide advisory locks.
pub mod locks {
    pub use rockpool_database::locks::LockTimes;
}

/// Prometheus metrics.
pub mod metrics {
    pub use rockpool_database::metrics::{Metrics, ReplicaGauges};
}

/// PostgreSQL's wire protocol.
pub mod pg {
    pub use rockpool_pgwire::pg::{PgOptions, PgSecrets, PgServer};
}

/// SQL roles and passwords.
pub mod roles {
    pub use rockpool_database::roles::{DATABASE, ROOT, Verifier};
}
