//! Routes what the cluster reports: the roster, the members and replies to calls.

use rockpool_proto::PresenceEpoch;

use crate::api::call::{CallError, CallId, CallReply};
use crate::api::event::Event;
use crate::api::input::Command;
use crate::log::absence::Absence;
use crate::peer::connections::Connections;
use crate::peer::replication::Replication;
use crate::peer::whiteboard::Whiteboard;
use crate::peer::{Peer, retention};
use crate::roster::{Member, Roster};

impl Peer {
    pub(in crate::peer) fn handle_attached(
        &mut self,
        epoch: PresenceEpoch,
        roster: Roster,
        members: Vec<Member>,
        absence: Option<Absence>,
    ) {
        let now = self.now.time;
        self.connections.signalling.handle_attached(epoch);
        self.stored_messages.handle_cluster_connected();
        self.mailbox.poll_now(now);
        self.parcels.poll_now(now);
        if self.membership.attach(now) {
            self.outbox.event(Event::ClusterReachable(true));
        }
        self.membership.put_members(now, members, &self.log);
        self.replication.handle_absence(now, self.local.id, absence);
        self.connections.topology.handle_coordinator_change(now, self.membership.roster(), &roster);
        self.membership.set_roster(roster);
        self.handle_roster_change();
        self.handle_member_change();
        self.with_replication(Replication::clear_flags_via_neighbours);
        self.connections.negotiation.set_cluster(self.now, self.membership.is_online());
    }

    pub(in crate::peer) fn handle_roster_change(&mut self) {
        self.delivery.handle_route_change();
        self.mailbox.poll_soon(self.now.time);
        self.presence.invalidate();
        self.membership.check_for_unadmitted(self.now.time);
        self.with_connections(Connections::handle_roster_change);
        self.with_transfers(|transfers, ctx| transfers.downloads.forget_absent_seeders(ctx));
    }

    pub(in crate::peer) fn handle_members(&mut self, members: Vec<Member>) {
        self.membership.put_members(self.now.time, members, &self.log);
        self.handle_member_change();
    }

    /// Lets every part that depends on the member directory catch up with it.
    pub(super) fn handle_member_change(&mut self) {
        self.apply_removals();
        self.connections.drop_excluded(&self.membership, &self.links);
        self.apply_moderation();
        retention::apply_pool_rules(&self.membership, &mut self.log, &mut self.outbox);
        self.with_whiteboard(Whiteboard::handle_member_change);
        self.with_replication(Replication::handle_member_change);
        self.presence.report_members(self.membership.directory(), &mut self.outbox);
        // The wanted links depend on the members as well as on the roster.
        self.handle_roster_change();
    }

    /// Applies removals and vouches, and reports the effects of the entries that are no longer late.
    pub(in crate::peer) fn apply_removals(&mut self) {
        self.witness.invalidate();
        self.person.invalidate();
        let released = self.membership.apply_removals(&mut self.log).into_iter();
        let controls = released.filter(|id| self.log.kind(*id).is_some_and(|kind| kind.is_control_entry()));
        let entries = Vec::from_iter(controls.filter_map(|id| self.log.entry(id)));
        entries.iter().for_each(|entry| self.handle_readable_entry(entry));
        self.with_transfers(|transfers, ctx| transfers.handle_entries(ctx, &entries));
    }

    /// Offers a call's result to each part that makes calls. Call ids are unique, so at most one takes it.
    pub(in crate::peer) fn handle_call_reply(&mut self, id: CallId, result: &Result<CallReply, CallError>) {
        let now = self.now.time;
        if let Some((call, reply)) = self.with_ledger(|ledger, _, outbox| ledger.accept_reply(outbox, id, result)) {
            if let Some(reply) = reply {
                self.clock_check.handle_cluster_time(self.now, reply.now_ms);
                self.log.compare_clocks(self.now.wall_ms, reply.now_ms);
            }
            let reply = reply.filter(|reply| self.apply_commits(&reply.commits));
            self.with_ledger(|ledger, ctx, outbox| ledger.finish_call(ctx, outbox, call, reply));
        }
        if let Some((command, announcement)) = self.stored_messages.handle_reply(now, &mut self.outbox, id, result) {
            self.handle_command(command, Command::Act(announcement));
        }
        if let Some(reply) = self.with_mailbox(|mailbox, ctx| mailbox.accept_reply(ctx, id, result)) {
            self.apply_commit_effects();
            let entries = self.with_mailbox(|mailbox, ctx| mailbox.finish_call(ctx, reply));
            self.parcels.invalidate();
            self.release_vouched(&entries);
            if self.mailbox.take_has_left_news() {
                self.connections.notes.announce_news();
            }
            if let Some(progress) = self.mailbox.take_progress() {
                self.delivery.handle_mailbox(progress);
            }
            entries.iter().for_each(|entry| self.handle_readable_entry(entry));
            self.with_transfers(|transfers, ctx| transfers.handle_entries(ctx, &entries));
        }
        self.with_broadcasting(|broadcasting, ctx| broadcasting.handle_reply(ctx, id, result));
        self.membership.authority_mut().handle_removal_reply(now, id, result);
        self.reports.handle_reply(now, &mut self.outbox, id, result);
        if self.replication.unknown_authors.is_waiting_for(id) {
            if let Ok(CallReply::Members(members)) = result {
                self.handle_members(members.clone());
            }
            self.replication.unknown_authors.finish_request(now, result);
        }
    }
}
