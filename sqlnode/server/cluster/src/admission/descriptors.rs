//! Divides the process's file descriptor limit, first to the store and then among the listeners.

use rustix::process::{Resource, getrlimit};

use super::ConnectionLimits;

/// Descriptors reserved for the store and this node's outgoing connections, if the limit allows.
const RESERVED_DESCRIPTORS_MAX: usize = 1_536;
/// Maximum connections to the HTTP port. Each serves one request.
const HTTP_CONNECTIONS_MAX: usize = 64;
/// Bounds on the limit for pending connections (no request yet), which are allowed in addition to admitted ones.
const PENDING_CONNECTIONS_RANGE: std::ops::RangeInclusive<usize> = 32..=1_024;
/// Maximum device connections per node.
const DEVICE_CONNECTIONS_MAX: usize = 60_000;

/// The connection limits of each listener, derived from the file descriptor limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DescriptorBudget {
    /// Limits for connections from devices.
    pub grpc: ConnectionLimits,
    /// Maximum admitted SQL connections.
    pub sql_connections_max: usize,
    /// Limits for the HTTP port (metrics, health checks and the console).
    pub http: ConnectionLimits,
}

impl ConnectionLimits {
    /// Creates limits for this many admitted connections, with a proportional number of pending ones (no request yet).
    pub fn of(admitted: usize, admitted_per_address: usize) -> ConnectionLimits {
        ConnectionLimits {
            pending: (admitted / 4).clamp(*PENDING_CONNECTIONS_RANGE.start(), *PENDING_CONNECTIONS_RANGE.end()),
            admitted,
            admitted_per_address,
        }
    }

    /// Returns the total file descriptors that these limits allow.
    fn total_descriptors(self) -> usize {
        self.pending + self.admitted
    }

    /// Returns the most admitted connections that fit into this many file descriptors, leaving some for connections
    /// that have made no request yet.
    fn admitted_limit_for_descriptors(descriptors: usize) -> usize {
        let with_some_pending = (descriptors / 5 * 4).max(descriptors.saturating_sub(*PENDING_CONNECTIONS_RANGE.end()));
        with_some_pending.min(descriptors.saturating_sub(*PENDING_CONNECTIONS_RANGE.start())).max(1)
    }
}

impl DescriptorBudget {
    /// Computes the limits from this process's current limit on open files.
    pub fn of_process(sql_connections_max: usize) -> DescriptorBudget {
        let limit = getrlimit(Resource::Nofile).current.and_then(|limit| usize::try_from(limit).ok());
        DescriptorBudget::of(limit.unwrap_or(usize::MAX), sql_connections_max)
    }

    /// Divides `descriptors`. The store gets half, up to its maximum need. SQL clients get their configured limit, but
    /// no more than half of the rest.
    pub fn of(descriptors: usize, sql_connections_max: usize) -> DescriptorBudget {
        let reserved = RESERVED_DESCRIPTORS_MAX.min(descriptors / 2);
        let http = HTTP_CONNECTIONS_MAX.min(descriptors / 16).max(1);
        let left = descriptors - reserved - http.min(descriptors - reserved);
        let sql_connections_max = sql_connections_max.min(ConnectionLimits::admitted_limit_for_descriptors(left / 2));
        let sql = ConnectionLimits::of(sql_connections_max, sql_connections_max).total_descriptors();
        let devices =
            ConnectionLimits::admitted_limit_for_descriptors(left.saturating_sub(sql)).min(DEVICE_CONNECTIONS_MAX);
        DescriptorBudget {
            grpc: ConnectionLimits::of(devices, devices.div_ceil(2)),
            sql_connections_max,
            http: ConnectionLimits { pending: http, admitted: http, admitted_per_address: http },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn store_descriptors_are_reserved_at_any_limit() {
        for descriptors in [256, 400, 1_024, 4_096, 65_536, 1 << 20, usize::MAX] {
            for wanted in [1, 512, 100_000] {
                let budget = DescriptorBudget::of(descriptors, wanted);
                let sql = ConnectionLimits::of(budget.sql_connections_max, budget.sql_connections_max);
                let taken = budget.grpc.total_descriptors() + sql.total_descriptors() + budget.http.pending;
                let reserved = descriptors - taken;
                assert!(
                    reserved >= RESERVED_DESCRIPTORS_MAX.min(descriptors / 2),
                    "{descriptors}, {wanted}: {budget:?}"
                );
                assert!(budget.grpc.admitted >= descriptors.min(65_536) / 16, "{descriptors}, {wanted}: {budget:?}");
            }
        }
        assert_eq!(
            DescriptorBudget::of(65_536, 512).sql_connections_max,
            512,
            "the configured limit, if descriptors suffice"
        );
    }
}
