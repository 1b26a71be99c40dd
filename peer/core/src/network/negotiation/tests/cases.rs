//! Test scenarios for the two simulated negotiation state machines.

use super::*;

#[test]
fn links_with_one_offer_per_connection() {
    for offers in 0..2 {
        let mut net = linked_network(1, offers);
        net.run_for(60 * SECOND_US);
        assert_eq!(net.offers_made, 2);
        assert!(net.is_linked());
    }
}

/// A killed process notifies nobody and stays in the roster. The other side learns that its connections are dead when
/// the process returns, long before ICE would notice.
#[test]
fn restarted_process_relinks_within_two_seconds() {
    for_each_seed("restarted_process_relinks_within_two_seconds", 0..20, |seed| {
        for (victim, offers) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
            let mut net = linked_network(seed, offers);
            net.kill(victim);
            net.run_for(700_000);
            net.start_endpoint(victim);
            let took = net.run_until_linked(20 * SECOND_US);
            assert!(took < 2 * SECOND_US, "victim {victim}, offers {offers}: {took} us");
        }
    });
}

#[test]
fn both_offering_at_once_ends_with_one_connection() {
    for_each_seed("both_offering_at_once", 0..50, |seed| {
        let mut net = Net::new(seed, 0);
        net.start_endpoint(0);
        // Give the second endpoint a conflicting roster, so that both endpoints make an offer.
        net.offers = 1;
        net.start_endpoint(1);
        net.run_until_linked(20 * SECOND_US);
        net.offers = 0;
        net.run_for(60 * SECOND_US);
        assert!(net.is_linked());
    });
}

#[test]
fn ice_restart_recovers_lost_path_without_new_connections() {
    for_each_seed("ice_restart_recovers_lost_path_without_new_connections", 0..20, |seed| {
        for told in [false, true] {
            let mut net = linked_network(seed, (seed % 2) as usize);
            let before: Vec<_> = net.ends.iter().map(|end| end.up.clone()).collect();
            net.cut_path(true);
            net.run_for(SECOND_US);
            net.restore_path();
            if told {
                let now = net.now_of(0);
                net.ends[0].negotiation.handle_network_changed(now);
                net.execute_actions(0);
            }
            let took = net.run_until_linked(30 * SECOND_US);
            assert!(took < if told { SECOND_US } else { 9 * SECOND_US }, "{took} us");
            net.run_for(60 * SECOND_US);
            assert!(net.is_linked());
            assert_eq!(net.ends.iter().map(|end| end.up.clone()).collect::<Vec<_>>(), before, "the same connections");
        }
    });
}

#[test]
fn connections_survive_path_outage_without_cluster() {
    let mut net = linked_network(1, 0);
    net.stop_cluster();
    let before: Vec<_> = net.ends.iter().map(|end| end.up.clone()).collect();
    net.cut_path(false);
    net.run_for(14 * SECOND_US);
    net.restore_path();
    net.run_for(60 * SECOND_US);
    assert!(net.is_linked());
    assert_eq!(net.ends.iter().map(|end| end.up.clone()).collect::<Vec<_>>(), before);
}

/// An earlier release closes its sockets for a restart, and then could not answer.
#[test]
fn without_the_cluster_a_link_carries_its_own_restart_if_both_sides_can() {
    for (changed, features, round) in [(0, Features::SUPPORTED, 1), (1, Features::SUPPORTED, 1), (0, Features(0), 0)] {
        let mut net = Net { features, ..Net::new(1, 0) };
        (0..2).for_each(|n| net.start_endpoint(n));
        net.run_until_linked(5 * SECOND_US);
        net.stop_cluster();
        let now = net.now_of(changed);
        net.ends[changed].negotiation.handle_network_changed(now);
        net.execute_actions(changed);
        net.run_for(60 * SECOND_US);
        let control = &net.ends[0].negotiation.sessions[&(device(1), Purpose::Control)];
        assert!(net.is_linked() && control.described && control.round == round, "{net:?}");
    }
}

/// The WebRTC library may report nothing when a path recovers by itself, so a received message must be enough.
#[test]
fn received_message_cancels_pending_ice_restart() {
    let mut net = linked_network(1, 0);
    let connection = *net.ends[0].up.first().unwrap();
    let now = net.now_of(0);
    net.ends[0].negotiation.handle_disconnected(now, connection);
    net.ends[0].negotiation.handle_alive(connection);
    net.run_for(60 * SECOND_US);
    assert_eq!(net.offers_made, 2, "no restart");
}

#[test]
fn random_faults_end_with_both_sides_connected() {
    for_each_seed("random_faults_end_with_both_sides_connected", 0..400, |seed| {
        let mut net = Net::new(seed, (seed % 2) as usize);
        net.loss = [0.0, 0.05, 0.3][(seed / 2 % 3) as usize];
        for n in 0..2 {
            let day = 24 * 3_600_000;
            net.ends[n].clock_off_ms = [0, day, -day][net.rng.random_range(0..3)];
        }
        net.start_endpoint(0);
        net.start_endpoint(1);
        for _ in 0..net.rng.random_range(1..12u32) {
            let pause = net.rng.random_range(1_000..20 * SECOND_US);
            net.run_for(pause);
            let n = net.rng.random_range(0..2);
            match net.rng.random_range(0..9u32) {
                0 | 1 => {
                    net.kill(n);
                    let away = net.rng.random_range(1_000..3 * SECOND_US);
                    net.run_for(away);
                    net.start_endpoint(n);
                }
                2 => {
                    let is_new_path = net.rng.random_bool(0.5);
                    net.cut_path(is_new_path);
                    let away = net.rng.random_range(1_000..20 * SECOND_US);
                    net.run_for(away);
                    net.restore_path();
                }
                3 => {
                    net.stop_cluster();
                    let away = net.rng.random_range(1_000..20 * SECOND_US);
                    net.run_for(away);
                    net.start_cluster();
                }
                4 => {
                    let now = net.now_of(n);
                    net.ends[n].negotiation.handle_network_changed(now);
                    net.execute_actions(n);
                }
                // The stream to the cluster breaks and reconnects; the process keeps running.
                5 => net.attach_to_cluster(n),
                // One connection fails at one end.
                6 => {
                    if let Some(connection) = net.ends[n].wires.keys().next().copied() {
                        let now = net.now_of(n);
                        net.ends[n].negotiation.handle_closed(now, connection);
                        net.execute_actions(n);
                    }
                }
                // The roster's order changes, so the offering and answering roles swap.
                7 => {
                    net.offers = 1 - net.offers;
                    net.attach_to_cluster(n);
                }
                _ => {
                    let off_ms = net.rng.random_range(-5_000..5_000);
                    net.ends[n].clock_off_ms += off_ms;
                }
            }
        }
        net.loss = 0.0;
        if !net.cluster {
            net.start_cluster();
        }
        // Finally, reconnect both endpoints to the cluster so that their rosters agree.
        (0..2).for_each(|n| net.attach_to_cluster(n));
        net.run_until_linked(60 * SECOND_US);
        net.run_for(30 * SECOND_US);
        let offers = net.offers_made;
        net.run_for(60 * SECOND_US);
        assert!(net.is_linked());
        assert_eq!(net.offers_made, offers, "no more offers once connected");
    });
}
