//! Client encodings, text that is not UTF-8, and the `replication` parameter.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::support::{Server, message, sqlstate_of};

#[tokio::test(flavor = "multi_thread")]
async fn sql_ascii_passes_utf8_through() {
    let server = Server::start().await;
    let client = server.connect().await;
    client.batch_execute("SET client_encoding = 'sql_ascii'").await.unwrap();
    let row = client.query_one("SELECT pg_client_encoding()::text, upper('é')", &[]).await.unwrap();
    assert_eq!((row.get(0), row.get(1)), ("SQL_ASCII", "É"));
    assert_eq!(sqlstate_of(client.batch_execute("SET client_encoding = 'SJIS'").await), "22023");
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_utf8_fails_the_statement_and_keeps_the_connection() {
    let server = Server::start().await;
    let mut raw = server.raw_login().await;
    let (sync, invalid_query) = (message(b'S', b""), message(b'Q', b"SELECT '\xe9'\0"));
    let parse = |sql: &[u8]| message(b'P', &[b"\0", sql, b"\0\0\0"].concat());
    let bind_invalid = message(b'B', b"\0\0\0\0\0\x01\0\0\0\x01\xff\0\0");
    for (messages, expected) in [
        (vec![invalid_query.clone()], "E(22021)Z"),
        (vec![parse(b"SELECT '\xff'"), parse(b"SELECT '\xfe'"), parse(b"SELECT 1"), sync.clone()], "E(22021)Z"),
        (vec![message(b'D', b"S\xc3\0"), sync.clone()], "E(22021)Z"),
        (vec![parse(b"SELECT $1::text"), bind_invalid, sync], "1E(22021)Z"),
        (vec![message(b'Q', b"CREATE TABLE t (a text)\0")], "CZ"),
        (vec![message(b'Q', b"COPY t FROM STDIN\0"), message(b'f', b"\xff\0")], "GE(57014)Z"),
        (vec![message(b'Q', b"BEGIN\0")], "CZ"),
        (vec![invalid_query], "E(22021)Z"),
        (vec![message(b'Q', b"SELECT 1\0")], "E(25P02)Z"),
    ] {
        raw.send(&messages).await;
        assert_eq!(raw.read_until_ready().await, expected, "{messages:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replication_may_be_turned_off_in_any_spelling() {
    let server = Server::start().await;
    for (value, answer) in [("off", b'R'), ("No", b'R'), ("0", b'R'), ("f", b'R'), ("on", b'E'), ("database", b'E')] {
        let packet = format!("\0\x03\0\0user\0root\0replication\0{value}\0\0");
        let mut stream = server.connect_raw_tls().await;
        stream.write_all(&[&(packet.len() as u32 + 4).to_be_bytes(), packet.as_bytes()].concat()).await.unwrap();
        let first = tokio::time::timeout(std::time::Duration::from_secs(60), stream.read_u8()).await.unwrap();
        assert_eq!(first.unwrap(), answer, "replication={value}");
    }
}
