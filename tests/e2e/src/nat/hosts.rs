//! Checks hosts with many addresses, with a new address, and with a small MTU.

use crate::in_parallel;
use crate::pairings::add_user_pairs;
use anyhow::{Context, Result, ensure};
use rockpool_e2e::lab::Router::*;
use rockpool_e2e::lab::{Lab, LinkedPair};
use rockpool_e2e::wait_until;
use std::time::Duration;

/// Long enough for both connections to select a path and release the others.
const SETTLE_TIME: Duration = Duration::from_secs(8);
const DATAGRAMS_MAX: u64 = 1_000;

pub(crate) fn check_addresses(lab: &mut Lab) -> Result<()> {
    let many = check_many_addresses(lab);
    check_new_address(lab).and(many)
}

fn check_many_addresses(lab: &mut Lab) -> Result<()> {
    println!("| routers | addresses | seconds to link | datagrams from one device | allocations kept |");
    println!("|---|--:|--:|--:|--:|");
    let cases = [(PortRestricted, 20, 0), (Symmetric, 1, 4), (Symmetric, 20, 4), (UdpBlocked, 20, 4)];
    for (case, (router, addresses, allocations_max)) in cases.into_iter().enumerate() {
        let users = [lab.add_user(&format!("ann{case}"), router)?, lab.add_user(&format!("bob{case}"), router)?];
        for (side, user) in users.iter().enumerate() {
            let add = |number| format!("ip address add 10.{side}.{number}.1/24 dev eth0\n");
            user.site.machine.run(&String::from_iter((1..addresses).map(add)))?;
        }
        let before = lab.coturn_allocations()?;
        let mut linked = LinkedPair::begin(&users[0].device, &users[1].device)?;
        std::thread::sleep(SETTLE_TIME);
        let (sent, kept) = (users[1].site.datagrams_sent()?, lab.coturn_allocations()?.saturating_sub(before));
        println!("| {} | {addresses} | {:.1} | {sent} | {kept} |", router.name(), linked.time_to_link.as_secs_f64());
        ensure!(sent <= DATAGRAMS_MAX && kept <= allocations_max, "too many datagrams or allocations");
        linked.transfer_file(256 << 10)?;
        linked.end()?;
        wait_until("the release of all allocations", SETTLE_TIME, || {
            lab.coturn_allocations().ok().filter(|it| *it == 0)
        })?;
    }
    Ok(())
}

/// One device loses the cluster, and then one gains an address. Their link must carry the restart.
fn check_new_address(lab: &mut Lab) -> Result<()> {
    let cases = [(PortRestricted, 0, 1), (PortRestricted, 1, 0), (Symmetric, 1, 1), (Ipv6Only, 0, 1)];
    let users = add_user_pairs(lab, &cases.map(|(router, ..)| [router; 2]))?;
    in_parallel(users.iter().zip(cases), |(users, case @ (router, cut_off, changed))| {
        let mut linked = LinkedPair::begin(&users[0].device, &users[1].device)?;
        let first = linked.path(0)?;
        users[cut_off].site.drop_packets("meta l4proto tcp")?;
        let address = if router == Ipv6Only { "fd00::7/64 nodad" } else { "172.17.0.1/16" };
        users[changed].site.machine.run(&format!("ip address add {address} dev eth0"))?;
        for round in 0..10 {
            std::thread::sleep(Duration::from_secs(2));
            linked.talk(&format!("round {round}")).with_context(|| format!("after a new address: {case:?}"))?;
        }
        linked.transfer_file(256 << 10)?;
        ensure!(linked.path(0)? != first, "{case:?}: the restart found no new path");
        ensure!(linked.open[0].seen().all(|event| event["event"] != "unlinked"), "{case:?}: the link was lost");
        Ok(())
    })
    .map(drop)
}

pub(crate) fn check_small_mtus(lab: &mut Lab) -> Result<()> {
    let cases = [
        (PortRestricted, 1200, false),
        (PortRestricted, 1200, true),
        (PortRestricted, 576, true),
        (Symmetric, 900, false),
        (Symmetric, 576, true),
    ];
    let users = add_user_pairs(lab, &cases.map(|(router, ..)| [router; 2]))?;
    println!("| routers | MTU | larger packets | route |\n|---|--:|---|---|");
    in_parallel(users.iter().zip(cases), |([host, guest], case @ (router, mtu, is_silent))| {
        if is_silent {
            lab.add_black_hole(&host.site, mtu)?;
        } else {
            host.site.machine.run(&format!("ip link set eth0 mtu {mtu}"))?;
        }
        let mut linked = LinkedPair::begin(&host.device, &guest.device)?;
        let path = linked.path(0)?;
        // Without the cluster, nothing can take another way.
        host.site.drop_packets("meta l4proto tcp")?;
        linked.talk(&"long ".repeat(600)).ok().with_context(|| format!("{case:?}: a long message is lost"))?;
        linked.transfer_file(2 << 20)?;
        let (fate, route) =
            (if is_silent { "vanish" } else { "are refused" }, path["way"].as_str().unwrap_or_default());
        println!("| {} | {mtu} | {fate} | {route} |", router.name());
        Ok(())
    })
    .map(drop)
}
