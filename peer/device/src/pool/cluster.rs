//! Converts cluster events and RPC replies into state machine inputs.

use rockpool_peer_core::{Absence, CallError, CallId, CallReply, Input, Member, Roster, RosterChange};
use rockpool_proto::DeviceId;
use rockpool_proto::meta::v1::{self as meta, ended::Reason, from_cluster};

use super::open::{OpenPool, Work};
use super::port::ClusterReply;
use crate::api::{ApiError, ErrorCode, Event, Remedy};
use crate::client::ClusterEvent;

impl OpenPool {
    /// Handles a change of this device's addresses, or a wake from sleep.
    pub fn network_changed(&mut self) {
        self.uplink.handle_network_changed();
        self.input(Input::NetworkChanged);
    }

    pub(super) fn handle_cluster_reply(&mut self, id: CallId, answer: Result<ClusterReply, CallError>) {
        let reply = answer.map(|answer| match answer {
            ClusterReply::Kept(reply) => CallReply::Kept(reply),
            ClusterReply::Members(members) => CallReply::Members(self.store_and_parse_members(&members)),
            ClusterReply::Ledger(reply) => {
                self.machine.peer.set_doubted_lead_ms(self.uplink.port.doubted_lead_ms());
                CallReply::Ledger(reply)
            }
            ClusterReply::Held(lease) => CallReply::Held(lease),
            ClusterReply::Released => CallReply::Released,
            ClusterReply::Reported => CallReply::Reported,
            ClusterReply::Removed => CallReply::Removed,
        });
        self.input(Input::Called(id, reply));
    }

    pub(super) fn handle_upgrade_check(&mut self, is_stored: bool) {
        let is_followed = is_stored && self.reload_from_home().is_ok() && self.machine.peer.ledger().is_some();
        if let Some(warning) = self.upgrade.finish_check(is_followed) {
            tracing::warn!("{warning}");
            self.clients.warn_or_buffer(warning.into());
        }
    }

    /// Stores the pool's members for the next time it is opened, and returns those that parse.
    fn store_and_parse_members(&mut self, members: &[meta::Member]) -> Vec<Member> {
        self.work.push_back(Work::Members(members.to_vec()));
        let members: Vec<Member> = members.iter().filter_map(|member| Member::from_wire(member).ok()).collect();
        self.warn_of_new_own_devices(&members);
        members
    }

    pub(super) fn handle_cluster_event(&mut self, event: ClusterEvent) {
        let was_connected = self.machine.peer.is_attached();
        match event {
            // On an abandoned branch, new links would spread the proof of the fork.
            ClusterEvent::Up(_) if self.close_if_branch_changed() => {}
            ClusterEvent::Up(welcome) => {
                self.set_ice_servers(welcome.ice_servers);
                let members = self.store_and_parse_members(&welcome.members);
                match welcome.roster.as_ref().map(Roster::from_wire) {
                    Some(Ok(roster)) => {
                        let presence_epoch = welcome.presence_epoch;
                        let absence = welcome.absence.as_ref().map(Absence::from_wire);
                        // The recovery check ends this.
                        self.machine.peer.set_cluster_may_be_behind(true);
                        self.input(Input::Attached { presence_epoch, roster, members, absence });
                    }
                    _ => tracing::warn!("the cluster's welcome has no valid roster"),
                }
                if self.uplink.take_recent_change() {
                    self.input(Input::NetworkChanged);
                }
                self.start_recovery_check();
                self.publish_reachability(was_connected, "the cluster is reachable");
            }
            ClusterEvent::Message(from_cluster::Kind::Roster(event)) => match RosterChange::from_wire(&event) {
                Ok(change) => self.input(Input::RosterChanged(change)),
                Err(error) => tracing::warn!(%error, "invalid roster change from the cluster"),
            },
            ClusterEvent::Message(from_cluster::Kind::Member(member)) => {
                self.work.push_back(Work::Members(vec![member.clone()]));
                match Member::from_wire(&member) {
                    Ok(member) => {
                        self.warn_of_new_own_devices(std::slice::from_ref(&member));
                        self.input(Input::MemberChanged(member));
                    }
                    Err(error) => tracing::warn!(%error, "invalid member update from the cluster"),
                }
            }
            ClusterEvent::Message(from_cluster::Kind::IceServers(told)) => {
                self.set_ice_servers(told.servers);
            }
            ClusterEvent::Message(from_cluster::Kind::Signal(signal)) => {
                match DeviceId::try_from(signal.from_device_id.as_ref()) {
                    Ok(from) => self.input(Input::Signal { from, payload: signal.payload }),
                    Err(error) => tracing::warn!(%error, "invalid sender id in a signal"),
                }
            }
            ClusterEvent::Message(_) => {}
            ClusterEvent::Lost { text } => {
                self.input(Input::Detached);
                self.handle_cluster_lost(&text);
                self.publish_reachability(was_connected, &text);
            }
            ClusterEvent::Ended { reason, text } => {
                let name = match reason {
                    Reason::Fenced => "fenced",
                    Reason::Revoked => "revoked",
                    Reason::Left => "left",
                    _ => "expired",
                };
                let error = ApiError::new(ErrorCode::Denied, text.clone());
                let error = match reason {
                    Reason::Fenced | Reason::Left => error,
                    Reason::Revoked => error.with_cause("this device was revoked", Remedy::NewDevice),
                    _ => error.with_cause("the cluster closed the pool on this device", Remedy::OpenPool),
                };
                self.begin_close(name, &text, Err(error));
            }
        }
    }

    /// Notifies subscribers if the cluster's reachability changed.
    fn publish_reachability(&mut self, was_connected: bool, text: &str) {
        let connected = self.machine.peer.is_attached();
        if connected != was_connected {
            self.clients.publish(Event::Cluster { connected, text: text.to_owned() });
        }
    }
}
