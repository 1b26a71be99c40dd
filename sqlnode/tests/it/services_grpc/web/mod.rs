//! Tests of the gRPC services through a complete node's browser listener. ACME needs a CA, and is tested by `make
//! acme`.

mod browser;

use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{SinkExt, StreamExt};
use rockpool_proto::limits::SIGNAL_BYTES_MAX;
use rockpool_proto::meta::v1::{self as wire, from_cluster, to_cluster};
use rockpool_sqlnode::node::Node;
use tokio::io::AsyncWriteExt;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::CloseFrame;
use tonic::Code;

use super::support::DEADLINE;
use crate::cluster::start;
use browser::{Browser, GRPC_WEB_HEADER, SITE_HOST_NAME};

async fn start_web_node(folder: &Path, flags: &[(&'static str, String)]) -> Result<(Node, Browser), String> {
    let flags = [flags, &[("web", "127.0.0.1:0".to_owned())]].concat();
    let node = start(&folder.join("data"), &flags).await.map_err(|error| error.to_string())?;
    let browser = Browser { port: node.web_url().unwrap().port, from: 1, trusts: None, bearer: "Bearer 00".into() };
    Ok((node, browser))
}

#[tokio::test(flavor = "multi_thread")]
async fn browser_listener_serves_only_device_services_to_its_own_origin() {
    let folder = tempfile::tempdir().unwrap();
    let (node, browser) = start_web_node(folder.path(), &[]).await.unwrap();
    let page = browser.http_request("/", &[], b"").await;
    assert_eq!(page.body(), rockpool_pages::TAB.serve("/", &Default::default()).body());
    let cluster = browser.http_request("/cluster.json", &[], b"").await;
    assert!(cluster.headers().contains_key("content-security-policy"));
    let expected =
        serde_json::json!({ "address": node.addresses().grpc, "fingerprint": node.fingerprint().to_string() });
    assert_eq!(cluster.body(), &expected.to_string());
    let described: wire::DescribeReply = browser.call("ClusterInfo/Describe", wire::DescribeRequest {}).await.unwrap();
    assert_eq!(described.web_url, format!("http://127.0.0.1:{}/", browser.port));

    for service in [
        "engine.v1.Transport/Deliver",
        "cluster.v1.Membership/Join",
        "cluster.v1.Backups/Read",
        "cluster.v1.Rooms/Attach",
    ] {
        assert_eq!(
            browser.http_request(&format!("/rockpool.{service}"), &[GRPC_WEB_HEADER], &[0; 5]).await.status(),
            405,
            "{service}"
        );
        assert_eq!(browser.call::<()>(&format!("Auth/../rockpool.{service}"), ()).await, Err(Code::Unimplemented));
    }
    let describe = "/rockpool.meta.v1.ClusterInfo/Describe";
    for (header, status) in [
        (("origin", "http://localhost"), 200),
        (("origin", "http://localhost:8000"), 403),
        (("origin", "https://other.example"), 403),
        (("origin", "null"), 403),
        (("host", "[::1]:9000"), 200),
        (("host", "localhost.other.example"), 421),
    ] {
        let answer = browser.http_request(describe, &[GRPC_WEB_HEADER, header], &[0; 5]).await;
        assert_eq!(answer.status(), status, "{header:?}");
        assert!(!answer.headers().contains_key("access-control-allow-origin"));
    }
    assert_eq!(browser.http_request("/attach", &[("origin", "https://other.example")], b"").await.status(), 403);
    let too_long = browser.http_request(describe, &[GRPC_WEB_HEADER], &[0, 0, 16, 0, 0]).await;
    assert_eq!(tonic::Status::from_header_map(too_long.headers()).unwrap().code(), Code::OutOfRange);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tabs_signal_over_websockets_and_only_clean_close_frees_seat() {
    let folder = tempfile::tempdir().unwrap();
    let (node, mut ann) = start_web_node(folder.path(), &[("sign_ups_per_hour", "1".into())]).await.unwrap();
    let mut bob = ann.clone();
    let ann_id = ann.sign_up("ann").await.unwrap();
    let pool = ann.make_pool().await;
    assert_eq!(bob.open_signalling_socket(&pool).await.err(), Some(Code::Unauthenticated));
    assert_eq!(bob.sign_up("bob").await, Err(Code::ResourceExhausted));
    bob.from = 2;
    let bob_id = bob.sign_up("bob").await.expect("the sign-up limit is per address");
    assert!(matches!(bob.open_signalling_socket(&pool).await, Err(Code::PermissionDenied | Code::NotFound)));
    let invite = wire::InviteRequest { pool_id: pool.clone(), ..Default::default() };
    let wire::InviteReply { invite, .. } = ann.call("Pools/Invite", invite).await.unwrap();
    bob.call::<()>("Pools/Join", wire::JoinRequest { invite }).await.unwrap();

    let (mut anns, mut bobs) =
        (ann.open_signalling_socket(&pool).await.unwrap(), bob.open_signalling_socket(&pool).await.unwrap());
    let payloads = [SIGNAL_BYTES_MAX, 1, 2, 3].map(|bytes| Bytes::from(vec![7; bytes]));
    for payload in payloads.clone() {
        bobs.send(to_cluster::Kind::Signal(wire::Signal {
            to_device_id: ann_id.clone(),
            payload,
            ..Default::default()
        }))
        .await;
    }
    for payload in payloads {
        assert!(matches!(anns.next().await, Ok(from_cluster::Kind::Signal(signal)) if signal.payload == payload));
    }
    // Sends only the header of a 1 MiB WebSocket frame, which must be rejected without waiting for the body.
    bobs.stream.get_mut().write_all(&[0x82, 0xff, 0, 0, 0, 0, 0, 16, 0, 0, 1, 2, 3, 4]).await.unwrap();
    assert_eq!(bobs.next().await, Err(Code::Unavailable));

    let close = |code: u16| Message::Close(Some(CloseFrame { code: code.into(), reason: "".into() }));
    for (last, status, seated) in [
        (Message::text("end"), Some(Code::Ok), false),
        (Message::text("bye"), Some(Code::InvalidArgument), true),
        (close(1000), None, false),
        (close(4000), None, true),
        (close(1001), None, false),
        (Message::binary(vec![0xff]), Some(Code::Internal), true),
    ] {
        let mut bobs = bob.open_signalling_socket(&pool).await.unwrap();
        bobs.stream.send(last.clone()).await.unwrap();
        if let Some(status) = status {
            assert_eq!(bobs.next().await, Err(status), "{last:?}");
        }
        while let Some(Ok(_)) = bobs.stream.next().await {}
        // A message that crosses the close frame ends the socket before the seat is freed. A broken stream's lasts 3 s.
        let deadline = tokio::time::Instant::now() + std::time::Duration::from_secs(2);
        while !seated && anns.roster_contains(&bob_id).await && tokio::time::Instant::now() < deadline {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
        assert_eq!(anns.roster_contains(&bob_id).await, seated, "{last:?}");
    }

    let told = async move {
        assert!(matches!(anns.next().await, Ok(from_cluster::Kind::Ended(_))));
        assert_eq!(anns.next().await, Err(Code::Ok));
    };
    tokio::join!(node.stop(), told);
}

#[tokio::test(flavor = "multi_thread")]
async fn certificate_reloads_without_restart_or_dropping_streams() {
    let folder = tempfile::tempdir().unwrap();
    let [old, new] = [(); 2].map(|()| rcgen::generate_simple_self_signed([SITE_HOST_NAME.to_owned()]).unwrap());
    let flags = ["web_cert", "web_key"].map(|key| (key, folder.path().join(key).display().to_string()));
    let write = |name, pem: String| std::fs::write(folder.path().join(name), pem).unwrap();
    assert!(start_web_node(folder.path(), &flags).await.err().unwrap().contains("can't read"));
    write("web_cert", old.cert.pem());
    write("web_key", new.signing_key.serialize_pem());
    assert!(start_web_node(folder.path(), &flags).await.err().unwrap().contains("the key is not that of"));
    write("web_key", old.signing_key.serialize_pem());
    let (node, mut browser) = start_web_node(folder.path(), &flags).await.unwrap();
    browser.trusts = Some(old.cert.der().clone());
    assert!(browser.http_request("/", &[], b"").await.headers().contains_key("strict-transport-security"));
    assert!(browser.connect(b"acme-tls/1").await.is_err(), "there is no challenge to answer");
    let id = browser.sign_up("ann").await.unwrap();
    let mut socket = browser.open_signalling_socket(&browser.make_pool().await).await.unwrap();

    browser.trusts = Some(new.cert.der().clone());
    assert!(browser.connect(b"h2").await.is_err());
    write("web_cert", new.cert.pem());
    write("web_key", new.signing_key.serialize_pem());
    let deadline = Instant::now() + DEADLINE;
    while browser.connect(b"h2").await.is_err() {
        assert!(Instant::now() < deadline, "the certificate was not reloaded");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert!(socket.roster_contains(&id).await);
    drop(socket);
    node.stop().await;
}
