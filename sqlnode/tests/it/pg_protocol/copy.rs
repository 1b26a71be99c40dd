//! COPY from and to the client, in both protocols.

use futures::{SinkExt, TryStreamExt};
use tokio_postgres::{Client, SimpleQueryMessage};

use super::support::{Server, sqlstate_of};

async fn copy_in(client: &Client, sql: &str, pieces: &[&[u8]]) -> Result<u64, tokio_postgres::Error> {
    let sink = client.copy_in(sql).await?;
    let mut sink = std::pin::pin!(sink);
    for piece in pieces {
        sink.send(::bytes::Bytes::copy_from_slice(piece)).await?;
    }
    sink.finish().await
}

async fn copy_out(client: &Client, sql: &str) -> Result<String, tokio_postgres::Error> {
    let pieces: Vec<::bytes::Bytes> = client.copy_out(sql).await?.try_collect().await?;
    Ok(String::from_utf8(pieces.concat()).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_copied_in_and_out() {
    let server = Server::start().await;
    let client = server.connect().await;
    client
        .batch_execute("CREATE TABLE t (id int PRIMARY KEY, name varchar(5), at timestamptz, note text DEFAULT 'none')")
        .await
        .unwrap();
    let pieces: [&[u8]; 3] =
        [b"1\tann\t2024-01-02 03:04:05+0", b"0\tx\\ty\n2\t\\N\t\\N\t\\N\n", b"3\tb\\\\b\t\\N\t\n\\.\n"];
    assert_eq!(copy_in(&client, "COPY t FROM STDIN", &pieces).await.unwrap(), 3);
    let text = copy_out(&client, "COPY t TO STDOUT").await.unwrap();
    assert_eq!(text, "1\tann\t2024-01-02 03:04:05+00\tx\\ty\n2\t\\N\t\\N\t\\N\n3\tb\\\\b\t\\N\t\n");
    assert_eq!(
        copy_in(&client, "COPY t (name, id) FROM STDIN WITH (FORMAT csv, HEADER)", &[b"name,id\n\"a,b\",4\n,5"])
            .await
            .unwrap(),
        2
    );
    let query = "COPY (SELECT id, name, note FROM t WHERE id > 3) TO STDOUT (FORMAT csv, HEADER)";
    assert_eq!(copy_out(&client, query).await.unwrap(), "id,name,note\n4,\"a,b\",none\n5,,none\n");
    // A large COPY spans several internal INSERTs, and each row evaluates its own default.
    client.batch_execute("CREATE TABLE many (id uuid DEFAULT gen_random_uuid(), n int UNIQUE)").await.unwrap();
    let lines: String = (0..2_000).map(|n| format!("{n}\n")).collect();
    let pieces: Vec<&[u8]> = lines.as_bytes().chunks(700).collect();
    assert_eq!(copy_in(&client, "COPY many (n) FROM STDIN", &pieces).await.unwrap(), 2_000);
    let row = client.query_one("SELECT count(DISTINCT id), sum(n) FROM many", &[]).await.unwrap();
    assert_eq!((row.get::<_, i64>(0), row.get::<_, i64>(1)), (2_000, 1_999_000));
    assert_eq!(copy_out(&client, "COPY many (n) TO STDOUT").await.unwrap().lines().count(), 2_000);
    // COPY in a transaction sees its earlier writes. COPY also runs in the simple protocol.
    client.batch_execute("BEGIN; DELETE FROM many WHERE n > 0").await.unwrap();
    assert_eq!(copy_out(&client, "COPY many (n) TO STDOUT").await.unwrap(), "0\n");
    client.batch_execute("ROLLBACK").await.unwrap();
    assert!(
        client.simple_query("COPY t (id) TO STDOUT; SELECT 1").await.is_err(),
        "tokio-postgres rejects COPY here, but stays usable"
    );
    let messages = client.simple_query("SELECT 1").await.unwrap();
    assert!(messages.iter().any(|message| matches!(message, SimpleQueryMessage::Row(_))));
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_resumes_after_allocating_sequence_values() {
    let server = Server::start().await;
    let client = server.connect().await;
    client.batch_execute("CREATE TABLE t (id serial PRIMARY KEY, n int); CREATE SEQUENCE s").await.unwrap();
    let lines: String = (1..=700).map(|n| format!("{n}\n")).collect();
    assert_eq!(copy_in(&client, "COPY t (n) FROM STDIN", &[lines.as_bytes()]).await.unwrap(), 700);
    assert_eq!(copy_out(&client, "COPY (SELECT n FROM t ORDER BY id) TO STDOUT").await.unwrap(), lines);
    assert_eq!(copy_out(&client, "COPY (SELECT nextval('s') FROM t) TO STDOUT").await.unwrap(), lines);
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_copy_rolls_back_and_keeps_connection_usable() {
    let server = Server::start().await;
    let client = server.connect().await;
    client.batch_execute("CREATE TABLE t (id int PRIMARY KEY, name varchar(5))").await.unwrap();
    let wrong: [(&[u8], &str); 6] = [
        (b"1\tann\nx\tbob\n", "22P02"),
        (b"1\tann\n2\n", "22P04"),
        (b"1\tann\n2\tbob\tmore\n", "22P04"),
        (b"1\tann\n2\ttoolong\n", "22001"),
        (b"1\tann\n1\tbob\n", "23505"),
        (b"1\tann\n\xff\t\n", "22021"),
    ];
    for (data, state) in wrong {
        let failed = copy_in(&client, "COPY t FROM STDIN", &[data, b"9\tafter\n"]).await;
        assert_eq!(sqlstate_of(failed), state, "{:?}", String::from_utf8_lossy(data));
        let row = client.query_one("SELECT count(*) FROM t", &[]).await.unwrap();
        assert_eq!(row.get::<_, i64>(0), 0);
    }
    // A client that abandons a COPY leaves no rows.
    {
        let sink = client.copy_in::<_, ::bytes::Bytes>("COPY t FROM STDIN").await.unwrap();
        let mut sink = std::pin::pin!(sink);
        sink.send(::bytes::Bytes::from_static(b"1\tann\n")).await.unwrap();
    }
    assert_eq!(client.query_one("SELECT count(*) FROM t", &[]).await.unwrap().get::<_, i64>(0), 0);
    for refused in ["COPY t FROM '/etc/passwd'", "COPY t TO PROGRAM 'cat'"] {
        assert_eq!(sqlstate_of(client.batch_execute(refused).await), "0A000");
    }
    assert_eq!(sqlstate_of(copy_out(&client, "COPY nowhere TO STDOUT").await), "42P01");
    assert_eq!(sqlstate_of(copy_out(&client, "COPY (SELECT 1 / 0) TO STDOUT").await), "22012");
    assert_eq!(
        sqlstate_of(client.batch_execute("COPY (SELECT verifier FROM system.nowhere) TO STDOUT").await),
        "42P01"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_copied_in_and_out_in_the_binary_format() {
    use tokio_postgres::binary_copy::{BinaryCopyInWriter, BinaryCopyOutStream};
    use tokio_postgres::types::Type;
    let server = Server::start().await;
    let client = server.connect().await;
    client.batch_execute("CREATE TABLE t (id int8 PRIMARY KEY, name varchar(5), depth float8)").await.unwrap();
    let types = [Type::INT8, Type::VARCHAR, Type::FLOAT8];
    let rows = [(1i64, Some("ann"), Some(0.5f64)), (2, None, None), (3, Some(""), Some(f64::INFINITY))];
    let sink = client.copy_in("COPY t FROM STDIN BINARY").await.unwrap();
    let mut writer = std::pin::pin!(BinaryCopyInWriter::new(sink, &types));
    for (id, name, depth) in &rows {
        writer.as_mut().write(&[id, name, depth]).await.unwrap();
    }
    assert_eq!(writer.as_mut().finish().await.unwrap(), 3);
    let stream = client.copy_out("COPY (SELECT * FROM t ORDER BY id) TO STDOUT (FORMAT binary)").await.unwrap();
    let read: Vec<_> = BinaryCopyOutStream::new(stream, &types).try_collect().await.unwrap();
    assert_eq!(read.len(), 3);
    for (row, (id, name, depth)) in read.iter().zip(&rows) {
        assert_eq!((row.get::<i64>(0), row.get::<Option<&str>>(1), row.get::<Option<f64>>(2)), (*id, *name, *depth));
    }
    let broken = copy_in(&client, "COPY t FROM STDIN BINARY", &[b"4\tann\t0.5\n, which is text"]).await;
    assert_eq!(sqlstate_of(broken), "22P04");
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_keys_and_after_triggers_see_all_copied_rows() {
    let server = Server::start().await;
    let client = server.connect().await;
    let setup = "CREATE TABLE t (id int PRIMARY KEY, parent int REFERENCES t); CREATE TABLE seen (id serial, last int)";
    let trigger = "TRUNCATE t; CREATE FUNCTION look() RETURNS trigger LANGUAGE plpgsql
                   AS 'BEGIN INSERT INTO seen (last) SELECT max(id) FROM t; RETURN NULL; END';
                   CREATE TRIGGER look AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION look()";
    let rows = Vec::from_iter((1..=300).map(|id| format!("{id}\t300\n"))).concat();
    for change in [setup, trigger] {
        client.batch_execute(change).await.unwrap();
        client.batch_execute("BEGIN").await.unwrap();
        assert_eq!(sqlstate_of(copy_in(&client, "COPY t FROM STDIN", &[b"0\t301\n", rows.as_bytes()]).await), "23503");
        client.batch_execute("ROLLBACK").await.unwrap();
        assert_eq!(copy_in(&client, "COPY t FROM STDIN", &[rows.as_bytes()]).await.unwrap(), 300);
    }
    assert_eq!(copy_out(&client, "COPY (SELECT count(*), min(last) FROM seen) TO STDOUT").await.unwrap(), "300\t300\n");
}
