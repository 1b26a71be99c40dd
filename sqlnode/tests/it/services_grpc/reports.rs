//! Tests of abuse reports, strikes and suspensions.

use rockpool_metadata::administration::change_account;
use rockpool_proto::cluster::v1::subject_change_request::Change;
use rockpool_proto::limits::REPORT_OPEN_MS;
use rockpool_proto::meta::v1::{self as wire, reports_client::ReportsClient};
use rockpool_trust::{DeviceKeys, Misbehaviour, Report};
use tonic::Code;

use super::support::{Cluster, Login, Node, PASSWORD, TestDevice};

fn report_request(pool: &[u8], by: &Login, accused: &Login, cheat: Misbehaviour) -> wire::FileReportRequest {
    let (keys, accused) =
        (DeviceKeys::from_secret(by.keys.key.as_bytes()), accused.device_id()[..].try_into().unwrap());
    wire::FileReportRequest {
        report: Some(Report::write(&keys, pool.try_into().unwrap(), accused, cheat, 0, Vec::new()).to_wire()),
    }
}

/// Files a report, and returns the strike count and whether the device is suspended.
async fn file_report(node: &Node, caller: &Login, report: wire::FileReportRequest) -> Result<(u32, bool), Code> {
    let filed = ReportsClient::new(node.channel.clone())
        .file(caller.authorized(report))
        .await
        .map_err(|no| no.code())?
        .into_inner();
    Ok((filed.strikes, filed.suspended_until_us > 0))
}

async fn sign_up_four_users(node: &Node) -> [Login; 4] {
    [node.sign_up("ann").await, node.sign_up("bob").await, node.sign_up("cid").await, node.sign_up("eve").await]
}

#[tokio::test(flavor = "multi_thread")]
async fn third_report_suspends_device_and_strikes_expire() {
    let (cluster, node) = Cluster::with_single_node().await;
    let [ann, bob, cid, eve] = &sign_up_four_users(&node).await;
    let phone = &node.login("ann", PASSWORD, &TestDevice::new("phone")).await.unwrap();
    let (pool, other) = (node.create_pool(ann, &[bob, cid, eve]).await, node.create_pool(ann, &[eve]).await);
    let flood = |by| report_request(&pool, by, eve, Misbehaviour::Flood);
    assert_eq!(
        file_report(&node, ann, flood(bob)).await,
        Err(Code::InvalidArgument),
        "the report is signed by another device"
    );
    assert_eq!(
        file_report(&node, ann, report_request(&pool, ann, eve, Misbehaviour::Fork)).await,
        Err(Code::InvalidArgument),
        "no proof"
    );
    assert_eq!(
        file_report(&node, bob, report_request(&other, bob, eve, Misbehaviour::Flood)).await,
        Err(Code::PermissionDenied)
    );
    for (by, cheat) in [
        (ann, Misbehaviour::Flood),
        (phone, Misbehaviour::Flood),
        (phone, Misbehaviour::Swallowed),
        (ann, Misbehaviour::WrongBytes),
    ] {
        assert_eq!(file_report(&node, by, report_request(&pool, by, eve, cheat)).await, Ok((1, false)));
    }
    assert_eq!(file_report(&node, bob, flood(bob)).await, Ok((2, false)));
    let (mut watching, mut stream) =
        (ann.open_stream(&node, &pool).await.unwrap(), eve.open_stream(&node, &pool).await.unwrap());
    assert_eq!(file_report(&node, cid, flood(cid)).await, Ok((3, true)));
    assert_eq!(eve.open_stream(&node, &pool).await.err().unwrap().code(), Code::PermissionDenied);
    stream.until_ended().await;
    watching.read_until("the news", |_, it| (it.members.last()?.devices[0].suspended_until_us > 0).then_some(())).await;
    assert_eq!(
        file_report(&node, eve, report_request(&pool, eve, ann, Misbehaviour::Flood)).await,
        Err(Code::PermissionDenied)
    );
    eve.open_stream(&node, &other).await.expect("the suspension applies to one pool only");

    cluster.clock.shift_by_us(REPORT_OPEN_MS.cast_signed() * 1_000);
    node.login("eve", PASSWORD, &eve.keys).await.unwrap().open_stream(&node, &pool).await.expect("a day later");
    let again = node.login("bob", PASSWORD, &bob.keys).await.unwrap();
    assert_eq!(file_report(&node, &again, flood(bob)).await, Ok((1, false)));
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_reports_are_counted_exactly_once() {
    let cluster = Cluster::new().await;
    let nodes = [cluster.start(1).await, cluster.start(2).await];
    let [ann, bob, cid, eve] = &sign_up_four_users(&nodes[0]).await;
    let pool = nodes[0].create_pool(ann, &[bob, cid, eve]).await;
    let mut client = ReportsClient::new(nodes[0].channel.clone());
    for reporters in [&[ann, bob, cid][..], &[ann, bob], &[cid, bob, ann]] {
        let calls = reporters.iter().flat_map(|by| {
            nodes.each_ref().map(|node| file_report(node, by, report_request(&pool, by, eve, Misbehaviour::Flood)))
        });
        let most = futures::future::try_join_all(calls).await.unwrap().into_iter().max();
        assert_eq!(most, Some((reporters.len() as u32, reporters.len() == 3)));
        assert_eq!(eve.open_stream(&nodes[1], &pool).await.is_err(), reporters.len() == 3);
        let listed =
            client.list(eve.authorized(wire::ListReportsRequest { pool_id: pool.clone().into() })).await.unwrap();
        assert_eq!(listed.into_inner().reports.len(), reporters.len());
        let dismiss = wire::DismissReportsRequest { pool_id: pool.clone().into(), device_id: eve.device_id().into() };
        assert_eq!(client.dismiss(eve.authorized(dismiss.clone())).await.unwrap_err().code(), Code::PermissionDenied);
        client.dismiss(ann.authorized(dismiss)).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_reports_of_a_suspended_account_do_not_count() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let [ann, bob, cid, eve] = &sign_up_four_users(&node).await;
    let pool = node.create_pool(ann, &[bob, cid, eve]).await;
    for by in [ann, bob, cid] {
        file_report(&node, by, report_request(&pool, by, eve, Misbehaviour::Flood)).await.unwrap();
    }
    change_account(&node.database, "cid", &Change::Suspend(String::new())).await.unwrap();
    let mut stream = eve.open_stream(&node, &pool).await.expect("two strikes are left");
    change_account(&node.database, "cid", &Change::Resume(Default::default())).await.unwrap();
    stream.until_ended().await;
    assert_eq!(eve.open_stream(&node, &pool).await.err().unwrap().code(), Code::PermissionDenied);
}
