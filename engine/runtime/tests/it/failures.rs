//! Tests for invalid folders, logs and peers, and the errors they produce.

use crate::common::{Authority, Cluster, DEADLINE, put};
use rockpool_proto::engine::v1 as wire;
use rockpool_proto::engine::v1::transport_client::TransportClient;
use rockpool_runtime::{Engine, EngineError, EngineOptions, ErrorClass, NodeId, TlsOptions};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, TcpStream};
use tonic::Code;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity, Server};

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_in_use_is_refused_and_free_after_a_stop() {
    let mut cluster = Cluster::start(1).await;
    let options = EngineOptions { bootstrap: true, ..EngineOptions::new(cluster.folder(NodeId(1)), NodeId(1)) };
    let error = Engine::open(options.clone()).await.err().expect("the folder is locked");
    assert!(matches!(error, EngineError::InUse(_)), "{error}");
    assert_eq!(error.class(), ErrorClass::Fatal);
    cluster.node_mut(NodeId(1)).stop().await;
    Engine::open(options).await.unwrap().shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn error_names_folder_that_cannot_be_created() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("a file");
    std::fs::write(&file, "not a folder").unwrap();
    let error = Engine::open(EngineOptions::new(file.join("data"), NodeId(1))).await.err().expect("no folder");
    assert!(error.to_string().contains("a file"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_log_fails_startup_with_clear_error() {
    let mut cluster = Cluster::start(1).await;
    for number in 0..20 {
        put(cluster.nodes[0].engine(), &format!("key {number}"), "a value to be found again").await;
    }
    cluster.node_mut(NodeId(1)).kill().await;
    let options = EngineOptions { bootstrap: true, ..EngineOptions::new(cluster.folder(NodeId(1)), NodeId(1)) };
    // The killed engine's threads hold the folder until they have closed its files.
    let lock = std::fs::File::open(options.data_dir.join("engine.lock")).unwrap();
    tokio::task::spawn_blocking(move || lock.lock()).await.unwrap().unwrap();
    // Damage the last entry. The node would drop an earlier one, since closing the state has flushed it.
    let mut damaged = false;
    for file in std::fs::read_dir(cluster.folder(NodeId(1)).join("log")).unwrap() {
        let path = file.unwrap().path();
        let mut bytes = std::fs::read(&path).unwrap();
        if path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("LOG")) {
            continue;
        }
        if let Some(at) = bytes.windows(6).position(|window| window == b"key 19") {
            bytes[at] ^= 1;
            std::fs::write(&path, bytes).unwrap();
            damaged = true;
        }
    }
    assert!(damaged);
    let error = Engine::open(options).await.err().expect("damaged data must not be served");
    assert!(matches!(error, EngineError::Damaged { .. }) && error.to_string().contains("damaged"), "{error}");
    assert_eq!(error.class(), ErrorClass::Fatal);
}

/// A node that votes with a lost, rolled-back or foreign Raft log could elect a leader that lacks acknowledged writes.
#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_is_lost_rolled_back_or_another_nodes_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    let open = |name| Engine::open(EngineOptions { bootstrap: true, ..EngineOptions::new(path(name), NodeId(1)) });
    for (name, copy) in [("other", "foreign"), ("own", "first run"), ("own", "second run")] {
        let engine = open(name).await.unwrap();
        put(&engine, "key", "before the copy").await;
        std::fs::create_dir(path(copy)).unwrap();
        for file in std::fs::read_dir(path(name).join("log")).unwrap().map(Result::unwrap) {
            std::fs::copy(file.path(), path(copy).join(file.file_name())).unwrap();
        }
        put(&engine, "key", "after it").await;
        // Beginning a transaction waits until the last write is applied.
        engine.begin().await.unwrap();
        engine.shutdown().await;
    }
    std::fs::create_dir(path("empty")).unwrap();
    std::fs::rename(path("own/log"), path("right")).unwrap();
    for (log, text) in
        [("empty", "is gone"), ("foreign", "another node"), ("first run", "last start"), ("second run", "lacks entry")]
    {
        std::fs::rename(path(log), path("own/log")).unwrap();
        let error = open("own").await.err().expect("a log without acknowledged entries is rejected");
        assert!(error.to_string().contains(text), "{log}: {error}");
        std::fs::remove_dir_all(path("own/log")).unwrap();
    }
    std::fs::rename(path("right"), path("own/log")).unwrap();
    open("own").await.expect("the failed starts changed nothing").shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_address_is_rejected_and_names_the_node() {
    let cluster = Cluster::start(1).await;
    let peers = BTreeMap::from([(NodeId(2), "not an address".to_owned())]);
    let error = cluster.nodes[0].engine().set_peers(&peers).unwrap_err();
    assert!(matches!(error, EngineError::Address { node: NodeId(2), .. }), "{error}");
}

/// Calls the gRPC transport service and returns the status code.
async fn call_transport_service(
    address: SocketAddr,
    authority_pem: &str,
    identity: Option<&TlsOptions>,
    hello: wire::Hello,
) -> Code {
    let mut tls =
        ClientTlsConfig::new().ca_certificate(Certificate::from_pem(authority_pem)).domain_name("rockpool.internal");
    if let Some(identity) = identity {
        tls = tls.identity(Identity::from_pem(&identity.certificate_pem, &identity.key_pem));
    }
    let endpoint = Endpoint::from_shared(format!("https://{address}")).unwrap().tls_config(tls).unwrap();
    let Ok(channel) = endpoint.connect().await else { return Code::Unavailable };
    let frame = wire::Frame { hello: Some(hello), messages: vec![b"rubbish".as_slice().into()] };
    let frames = tokio_stream::iter([frame]);
    let answer = tokio::time::timeout(DEADLINE, TransportClient::new(channel).deliver(frames)).await.unwrap();
    answer.map_or_else(|status| status.code(), |_| Code::Ok)
}

/// A node without a certificate could not authenticate its callers.
#[tokio::test(flavor = "multi_thread")]
async fn node_without_certificate_neither_dials_nor_accepts_nodes() {
    let folder = tempfile::tempdir().unwrap();
    let options = EngineOptions { bootstrap: true, ..EngineOptions::new(folder.path().join("1"), NodeId(1)) };
    let engine = Engine::open(options).await.unwrap();
    let error = engine.set_peers(&BTreeMap::from([(NodeId(2), "127.0.0.1:1".to_owned())])).unwrap_err();
    assert!(matches!(error, EngineError::Address { node: NodeId(2), .. }), "{error}");

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let server = Server::builder().add_service(engine.grpc_service());
    let serving = tokio::spawn(server.serve_with_incoming(tokio_stream::wrappers::TcpListenerStream::new(listener)));
    let hello = wire::Hello { from: 2, to: 1, class: wire::Class::Urgent as i32 };
    let frames = tokio_stream::iter([wire::Frame { hello: Some(hello), messages: Vec::new() }]);
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{address}")).unwrap();
    let mut client = TransportClient::new(endpoint.connect().await.unwrap());
    assert_eq!(client.deliver(frames).await.unwrap_err().code(), Code::FailedPrecondition);
    serving.abort();
    engine.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_nodes_of_the_cluster_may_send_and_only_as_themselves() {
    let mut cluster = Cluster::start(1).await;
    cluster.go_back_to_grpc().await;
    let address = cluster.nodes[0].address;
    let hello = |from, to| wire::Hello { from, to, class: wire::Class::Urgent as i32 };
    let two = cluster.authority.issue(NodeId(2));
    let ca = two.authority_pem.clone();
    assert_eq!(call_transport_service(address, &ca, None, hello(2, 1)).await, Code::Unauthenticated);
    assert_eq!(call_transport_service(address, &ca, Some(&two), hello(3, 1)).await, Code::PermissionDenied);
    assert_eq!(call_transport_service(address, &ca, Some(&two), hello(2, 3)).await, Code::FailedPrecondition);
    // A malformed message from an authenticated node is dropped without effect.
    assert_eq!(call_transport_service(address, &ca, Some(&two), hello(2, 1)).await, Code::Ok);
    let foreign = Authority::new().issue(NodeId(2));
    let refused = call_transport_service(address, &ca, Some(&foreign), hello(2, 1)).await;
    // With a certificate from another CA, the TLS handshake fails. The gRPC status code depends on how far the client
    // had got.
    let broken = [Code::Unavailable, Code::Unknown, Code::Unauthenticated, Code::Cancelled, Code::Internal];
    assert!(broken.contains(&refused), "{refused:?}");
    put(cluster.nodes[0].engine(), "key", "value").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reconnects_after_handshake_timeout() {
    let cluster = Cluster::start(1).await;
    // Simulate a frozen node: the kernel accepts connections, but nothing reads them.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    cluster.nodes[0].engine().add_node(NodeId(2), address).await.unwrap();
    cluster
        .wait_for(NodeId(1), "the call was given up", |status| {
            let error = status.peers.get(&NodeId(2)).and_then(|peer| peer.last_error.as_ref());
            error.is_some_and(|error| error.contains("handshake"))
        })
        .await;
    drop(listener.accept().await.unwrap());
    tokio::time::timeout(DEADLINE, listener.accept()).await.expect("it is called again").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn reconnects_with_backoff_when_connections_are_rejected() {
    let cluster = Cluster::start(1).await;
    // Forward the connections to the wrong node, so that each one is rejected.
    let other = cluster.nodes[0].address;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    cluster.nodes[0].engine().add_node(NodeId(2), address).await.unwrap();
    let begun = Instant::now();
    for _ in 0..8 {
        let (mut caller, _) = tokio::time::timeout(DEADLINE, listener.accept()).await.unwrap().unwrap();
        let mut called = TcpStream::connect(other).await.unwrap();
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut caller, &mut called).await });
    }
    // Without backoff, eight connection attempts would take milliseconds. The bound is loose because of jitter.
    assert!(begun.elapsed() > Duration::from_secs(1), "eight calls in {:?}", begun.elapsed());
}
