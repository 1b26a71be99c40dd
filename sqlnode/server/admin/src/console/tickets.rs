//! Login tickets (session tokens) of this node's console. They are held in memory only and looked up by hash, so that
//! lookup timing reveals nothing about them.

use std::collections::BTreeMap;

/// Idle time after which a ticket expires.
const IDLE_TIMEOUT_US: i64 = 30 * 60 * 1_000_000;
/// Maximum lifetime of a ticket, even if it is in use.
const LIFETIME_US: i64 = 12 * 60 * 60 * 1_000_000;
/// Maximum tickets per role. A further login evicts the role's least recently used ticket.
const PER_ROLE_MAX: usize = 16;
/// Maximum tickets in total, also with least-recently-used eviction.
const TICKETS_MAX: usize = 1_024;

struct TicketEntry<T> {
    role: String,
    proof: T,
    at_us: i64,
    last_used_us: i64,
}

/// The issued tickets, each with its role and the credentials that it logged in with.
pub(super) struct Tickets<T>(BTreeMap<[u8; 32], TicketEntry<T>>);

fn ticket_hash(ticket: &str) -> [u8; 32] {
    blake3::hash(ticket.as_bytes()).into()
}

impl<T: Clone> Tickets<T> {
    pub(super) fn new() -> Self {
        Tickets(BTreeMap::new())
    }

    pub(super) fn issue(&mut self, now_us: i64, ticket: &str, role: &str, proof: T) {
        let role_is_full = self.0.values().filter(|issued| issued.role == role).count() >= PER_ROLE_MAX;
        if role_is_full || self.0.len() >= TICKETS_MAX {
            let rivals = self.0.iter().filter(|(_, issued)| !role_is_full || issued.role == role);
            let oldest = rivals.min_by_key(|(_, issued)| issued.last_used_us).map(|(key, _)| *key);
            oldest.and_then(|oldest| self.0.remove(&oldest));
        }
        self.0.insert(
            ticket_hash(ticket),
            TicketEntry { role: role.to_owned(), proof, at_us: now_us, last_used_us: now_us },
        );
    }

    /// Returns a ticket's role and credentials if it has not expired, and resets its idle timer.
    pub(super) fn validate(&mut self, now_us: i64, ticket: &str) -> Option<(String, T)> {
        let issued = self.0.get_mut(&ticket_hash(ticket))?;
        if now_us - issued.last_used_us >= IDLE_TIMEOUT_US || now_us - issued.at_us >= LIFETIME_US {
            self.revoke(ticket);
            return None;
        }
        issued.last_used_us = now_us;
        Some((issued.role.clone(), issued.proof.clone()))
    }

    pub(super) fn revoke(&mut self, ticket: &str) {
        self.0.remove(&ticket_hash(ticket));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tickets_expire_and_a_role_evicts_only_its_own() {
        let mut tickets = Tickets::new();
        tickets.issue(0, "used", "root", ());
        tickets.issue(0, "left", "root", ());
        (0..2 * TICKETS_MAX).for_each(|number| tickets.issue(1, &number.to_string(), "ann", ()));
        assert_eq!(tickets.0.len(), 2 + PER_ROLE_MAX);
        assert!(tickets.validate(IDLE_TIMEOUT_US, "left").is_none());
        assert!(
            (0..LIFETIME_US).step_by(IDLE_TIMEOUT_US as usize / 2).all(|now| tickets.validate(now, "used").is_some())
        );
        assert!(tickets.validate(LIFETIME_US, "used").is_none());
        (0..TICKETS_MAX).for_each(|number| tickets.issue(2, &format!("t{number}"), &number.to_string(), ()));
        assert_eq!(tickets.0.len(), TICKETS_MAX);
    }
}
