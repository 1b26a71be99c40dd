//! Who is logged in at this node's console. Tickets are in memory only, and are found by their hashes, so that the time of a
//! look-up tells nothing of them.

use std::collections::BTreeMap;

/// A ticket that was not shown for so long is over.
const IDLE_US: i64 = 30 * 60 * 1_000_000;
/// And any after so long.
const LIFE_US: i64 = 12 * 60 * 60 * 1_000_000;
/// Tickets of one role: its next login ends the one that was shown longest ago.
const OF_ROLE_MAX: usize = 16;
/// The same for all roles together.
const TICKETS_MAX: usize = 1_024;

struct Issued<T> {
    role: String,
    proof: T,
    at_us: i64,
    shown_us: i64,
}

/// Tickets, each with a role and what that has proved.
pub(super) struct Tickets<T>(BTreeMap<[u8; 32], Issued<T>>);

fn key(ticket: &str) -> [u8; 32] {
    blake3::hash(ticket.as_bytes()).into()
}

impl<T: Clone> Tickets<T> {
    pub(super) fn new() -> Self {
        Tickets(BTreeMap::new())
    }

    pub(super) fn issue(&mut self, now_us: i64, ticket: &str, role: &str, proof: T) {
        let role_is_full = self.0.values().filter(|issued| issued.role == role).count() >= OF_ROLE_MAX;
        if role_is_full || self.0.len() >= TICKETS_MAX {
            let rivals = self.0.iter().filter(|(_, issued)| !role_is_full || issued.role == role);
            let oldest = rivals.min_by_key(|(_, issued)| issued.shown_us).map(|(key, _)| *key);
            oldest.and_then(|oldest| self.0.remove(&oldest));
        }
        self.0.insert(key(ticket), Issued { role: role.to_owned(), proof, at_us: now_us, shown_us: now_us });
    }

    /// Whose it is, if it still counts.
    pub(super) fn show(&mut self, now_us: i64, ticket: &str) -> Option<(String, T)> {
        let issued = self.0.get_mut(&key(ticket))?;
        if now_us - issued.shown_us >= IDLE_US || now_us - issued.at_us >= LIFE_US {
            self.end(ticket);
            return None;
        }
        issued.shown_us = now_us;
        Some((issued.role.clone(), issued.proof.clone()))
    }

    pub(super) fn end(&mut self, ticket: &str) {
        self.0.remove(&key(ticket));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tickets_end_when_idle_or_old_and_a_role_crowds_out_only_itself() {
        let mut tickets = Tickets::new();
        tickets.issue(0, "used", "root", ());
        tickets.issue(0, "left", "root", ());
        (0..2 * TICKETS_MAX).for_each(|number| tickets.issue(1, &number.to_string(), "ann", ()));
        assert_eq!(tickets.0.len(), 2 + OF_ROLE_MAX);
        assert!(tickets.show(IDLE_US, "left").is_none());
        assert!((0..LIFE_US).step_by(IDLE_US as usize / 2).all(|now| tickets.show(now, "used").is_some()));
        assert!(tickets.show(LIFE_US, "used").is_none());
        (0..TICKETS_MAX).for_each(|number| tickets.issue(2, &format!("t{number}"), &number.to_string(), ()));
        assert_eq!(tickets.0.len(), TICKETS_MAX);
    }
}
