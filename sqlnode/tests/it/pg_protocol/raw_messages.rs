//! Malformed PostgreSQL protocol input: each connection is closed cleanly, and the listener keeps serving.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::support::{Server, message};

/// Sends raw bytes and returns everything that the server sends until it closes the connection.
async fn send_raw(server: &Server, bytes: &[u8]) -> Vec<u8> {
    let mut socket = TcpStream::connect(server.address).await.unwrap();
    // Write errors are ignored: the server may close the connection early.
    let _ = socket.write_all(bytes).await;
    let _ = socket.shutdown().await;
    read_until_closed(&mut socket).await
}

async fn read_until_closed(stream: &mut (impl AsyncReadExt + Unpin)) -> Vec<u8> {
    let mut answer = Vec::new();
    let read = tokio::time::timeout(Duration::from_secs(10), stream.read_to_end(&mut answer)).await;
    read.expect("the connection is closed in time").ok();
    answer
}

fn startup_packet(parameters: &[u8]) -> Vec<u8> {
    let mut packet = ((8 + parameters.len()) as u32).to_be_bytes().to_vec();
    packet.extend(b"\0\x03\0\0");
    packet.extend(parameters);
    packet
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_startup_packets_are_answered_or_closed() {
    let server = Server::start().await;
    let mut truncated = startup_packet(b"user\0root\0\0");
    truncated.truncate(12);
    let packets: [&[u8]; 9] = [
        b"",
        b"\0",
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
        b"\0\0\0\x04",
        b"\xff\xff\xff\xff\0\x03\0\0",
        b"\0\0\0\x08\0\x02\0\0",
        b"\0\0\0\x10\x04\xd2\x16\x2e\0\0\0\x01abcd",
        &truncated,
    ];
    for packet in packets {
        let answer = send_raw(&server, packet).await;
        assert!(answer.is_empty() || answer[0] == b'E', "{packet:?} was answered {answer:?}");
    }
    for parameters in [&b"user\0root"[..], b"user\0\xff\xfe\0\0", b"\0", b"database\0rockpool\0\0"] {
        let mut stream = server.connect_raw_tls().await;
        stream.write_all(&startup_packet(parameters)).await.unwrap();
        let answer = read_until_closed(&mut stream).await;
        assert!(answer.is_empty() || answer[0] == b'E', "{parameters:?} was answered {answer:?}");
    }
    server.connect().await.batch_execute("SELECT 1").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_plaintext_injected_after_ssl_request() {
    let server = Server::start().await;
    let mut bytes = b"\0\0\0\x08\x04\xd2\x16\x2f".to_vec();
    bytes.extend(startup_packet(b"user\0root\0\0"));
    assert_eq!(send_raw(&server, &bytes).await, b"");
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_non_scram_password_message() {
    let server = Server::start().await;
    for message in [
        &b"p\0\0\0\x08abc\0"[..],
        b"p\0\0\0\x04",
        b"p\0\0\0\x16SCRAM-SHA-256\0\x7f\xff\xff\xff",
        b"Q\0\0\0\x0dSELECT 1\0",
    ] {
        let mut stream = server.connect_raw_tls().await;
        stream.write_all(&startup_packet(b"user\0root\0database\0rockpool\0\0")).await.unwrap();
        let mut asked = [0; 43];
        stream.read_exact(&mut asked).await.unwrap();
        assert_eq!(&asked, b"R\0\0\0\x2a\0\0\0\x0aSCRAM-SHA-256-PLUS\0SCRAM-SHA-256\0\0");
        stream.write_all(message).await.unwrap();
        let answer = read_until_closed(&mut stream).await;
        assert!(answer.starts_with(b"E"), "{message:?} was answered {answer:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn random_bytes_close_only_their_own_connection() {
    let server = Server::start().await;
    let watcher = server.connect().await;
    let mut state = 0x9e37_79b9_7f4a_7c15u64;
    for round in 0..60 {
        let bytes: Vec<u8> = (0..1 + round * 7)
            .map(|_| {
                state ^= state << 13;
                state ^= state >> 7;
                state ^= state << 17;
                state as u8
            })
            .collect();
        if round % 2 == 0 {
            send_raw(&server, &bytes).await;
        } else {
            let mut stream = server.connect_raw_tls().await;
            let _ = stream.write_all(&bytes).await;
            let _ = stream.shutdown().await;
            read_until_closed(&mut stream).await;
        }
    }
    watcher.batch_execute("SELECT 1").await.unwrap();
}

/// Builds Parse, Bind (with text parameters of the given types), Execute and Sync messages.
fn extended_query(sql: &str, types: &[u32], parameters: &[&str]) -> Vec<Vec<u8>> {
    let mut parse = [b"\0", sql.as_bytes(), b"\0", &(types.len() as u16).to_be_bytes()].concat();
    types.iter().for_each(|oid| parse.extend(oid.to_be_bytes()));
    let mut bind = b"\0\0\0\0".to_vec();
    bind.extend((parameters.len() as u16).to_be_bytes());
    for parameter in parameters {
        bind.extend((parameter.len() as u32).to_be_bytes());
        bind.extend(parameter.as_bytes());
    }
    bind.extend(b"\0\0");
    vec![message(b'P', &parse), message(b'B', &bind), message(b'E', b"\0\0\0\0\0"), message(b'S', b"")]
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_messages_are_followed_by_ready_for_query() {
    let server = Server::start().await;
    let mut raw = server.raw_login().await;
    // A FunctionCall message is not followed by a Sync.
    raw.send(&[message(b'F', b"\0\0\0\x01\0\0\0\0\0\0")]).await;
    assert_eq!(raw.read_until_ready().await, "E(0A000)Z");
    raw.send(&[message(b'Q', b"COPY nowhere FROM STDIN\0")]).await;
    let refused = raw.read_until_ready().await;
    assert!(refused.starts_with("E(") && refused.ends_with(")Z"), "{refused}");
    // COPY data that was already in flight is ignored.
    raw.send(&[message(b'd', b"1\n"), message(b'c', b""), message(b'Q', b"\0")]).await;
    assert_eq!(raw.read_until_ready().await, "IZ");
}

#[tokio::test(flavor = "multi_thread")]
async fn regclass_parameters_resolve_catalog_names() {
    const REGCLASS_OID: u32 = 2205;
    let server = Server::start().await;
    let mut raw = server.raw_login().await;
    raw.send(&[message(b'Q', b"CREATE TABLE t (a int)\0")]).await;
    assert_eq!(raw.read_until_ready().await, "CZ");
    for name in ["t", "public.t", "pg_catalog.pg_class"] {
        raw.send(&extended_query("SELECT $1", &[REGCLASS_OID], &[name])).await;
        assert_eq!(raw.read_until_ready().await, "12DCZ", "{name}");
    }
    raw.send(&extended_query("SELECT $1", &[REGCLASS_OID], &["nowhere"])).await;
    assert_eq!(raw.read_until_ready().await, "1E(42P01)Z");
}

#[tokio::test(flavor = "multi_thread")]
async fn writing_portal_cannot_be_executed_twice() {
    let server = Server::start().await;
    let mut raw = server.raw_login().await;
    raw.send(&[message(b'Q', b"CREATE TABLE t (a int)\0")]).await;
    assert_eq!(raw.read_until_ready().await, "CZ");
    let mut twice = extended_query("INSERT INTO t VALUES (1)", &[], &[]);
    twice.insert(3, message(b'E', b"\0\0\0\0\0"));
    raw.send(&twice).await;
    assert_eq!(raw.read_until_ready().await, "12CE(55000)Z");
}

#[tokio::test(flavor = "multi_thread")]
async fn decoding_a_parameter_times_out() {
    let server = Server::start().await;
    let mut client = server.raw_login().await;
    let numbers = format!("{{{}1}}", "1e130000,".repeat(1_000));
    let messages = extended_query("SELECT $1::numeric[] IS NULL", &[], &[&numbers]);
    // A named statement sets the timeout, so that it does not cover the other's planning.
    let set = [
        message(b'P', b"s\0SET statement_timeout = 1\0\0\0"),
        message(b'B', b"\0s\0\0\0\0\0\0\0"),
        messages[2].clone(),
    ];
    client.send(&[&messages[..1], &set, &messages[1..]].concat()).await;
    assert_eq!(client.read_until_ready().await, "112CE(57014)Z");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancellation_between_statements_fails_only_its_own_pipeline() {
    let server = Server::start().await;
    let (root, mut client) = (server.connect().await, server.raw_login().await);
    let cancel = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE pid <> pg_backend_pid()";
    let create = extended_query("CREATE TABLE t ()", &[], &[]);
    for rest in [extended_query("COMMIT", &[], &[]), vec![message(b'S', b"")]] {
        client.send(&create[..3]).await;
        while client.receive().await.0 != b'C' {}
        root.batch_execute(cancel).await.unwrap();
        client.send(&rest).await;
        assert_eq!(client.read_until_ready().await.trim_start_matches(['1', '2']), "E(57014)Z");
    }
    root.batch_execute(cancel).await.unwrap();
    client.send(&create).await;
    assert_eq!(client.read_until_ready().await, "12CZ");
}
