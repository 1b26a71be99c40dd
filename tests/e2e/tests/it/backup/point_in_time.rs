//! The restore drill: under load, and across the loss of the leader, scheduled backups restore any moment exactly.
//!
//! At each moment the test takes a plain full backup, which shares no code with the capture of changes. A restore of
//! the scheduled backups to that timestamp must have the same fingerprint.

use super::support::{count_spans, expect, field, wait_until_backed_up};
use anyhow::Result;
use rockpool_e2e::{Cluster, sql};
use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;
use tokio_postgres::Client;

const MOMENTS: usize = 10;

/// Inserts, updates and deletes rows with an index until the connection is closed.
async fn write_forever(client: Client, writer: usize) {
    for step in 0_usize.. {
        let (slot, other) = (step * 7 % 31, step * step % 31);
        let transaction = format!(
            "DELETE FROM slots WHERE writer = {writer} AND slot = {other};
             INSERT INTO slots VALUES ({writer}, {slot}, {step}) ON CONFLICT (writer, slot) DO UPDATE SET step = {step}"
        );
        // A write may fail while the leader changes.
        if client.batch_execute(&transaction).await.is_err() && client.is_closed() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(30)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_random_moments_under_load_restore_to_their_fingerprints() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (root, mut cluster) = (folder.path(), Cluster::start(folder.path(), 3)?);
    let create =
        "CREATE TABLE slots (writer int, slot int, step int, PRIMARY KEY (writer, slot)); CREATE INDEX ON slots (step)";
    sql::connect(&cluster.nodes[0]).await?.batch_execute(create).await?;
    let mut writers = tokio::task::JoinSet::new();
    for (writer, node) in cluster.nodes.iter().enumerate() {
        writers.spawn(write_forever(sql::connect(node).await?, writer));
    }
    expect(root, "backup keygen key", 0, "key.pub")?;
    let (data, to) = (cluster.nodes[0].data.display().to_string(), root.join("scheduled"));
    let schedule = format!("backup schedule --data {data} --to {} --encrypt-to key.pub --every 1s", to.display());
    expect(root, &format!("{schedule} --full-every 8s --keep 1h"), 0, "are scheduled")?;
    wait_until_backed_up(&cluster.nodes[0])?;

    let (random, mut moments) = (RandomState::new(), Vec::new());
    for number in 0..MOMENTS {
        if number == MOMENTS / 2 {
            cluster.kill_leader()?;
            wait_until_backed_up(cluster.running().next().unwrap())?;
        }
        tokio::time::sleep(Duration::from_millis(200 + random.hash_one(number) % 1_000)).await;
        let data = cluster.running().next().unwrap().data.display();
        let said = expect(root, &format!("backup --data {data} --to moment{number}"), 0, "is written")?;
        moments.push((field(&said, "timestamp")?, field(&said, "fingerprint")?));
    }
    // The first wait may end with a full backup, which does not cover the time before it.
    for _ in 0..2 {
        wait_until_backed_up(cluster.running().next().unwrap())?;
    }
    drop((writers, cluster));

    let listing = expect(root, "backup verify scheduled --identity key", 0, "is whole")?;
    assert_eq!(count_spans(&listing), 1, "the new leader left a gap: {listing}");
    assert!(moments.iter().map(|(_, fingerprint)| fingerprint).collect::<BTreeSet<_>>().len() > MOMENTS / 2);
    for (number, (timestamp, fingerprint)) in moments.iter().enumerate() {
        let restore = format!("restore --from scheduled --identity key --at {timestamp} --data restored{number}");
        let said = expect(root, &restore, 0, "new cluster")?;
        assert_eq!(field(&said, "fingerprint")?, *fingerprint, "{restore}: {said}\n{listing}");
    }
    Ok(())
}
