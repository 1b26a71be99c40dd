//! Checks that the console, `/metrics`, the dashboard and the alert rules use the same metrics.

use std::collections::BTreeSet;
use std::path::Path;

use rockpool_proto::cluster::v1::BackupRequest;
use rockpool_proto::cluster::v1::backups_client::BackupsClient;
use rockpool_sqlnode::node::Node;

use super::{api_request, call_unauthenticated, connect_sql, fetch_metrics, log_in, poll_until, root_password, start};
use crate::cluster::{self, client, create_join_token, join_flags, same_port_flags, wait_for_voters};

/// Returns the metric names that occur in a text.
fn metric_names_in(text: &str) -> BTreeSet<&str> {
    // Rust's imports name crates.
    let lines = text.lines().filter(|line| !line.starts_with("use "));
    let words = lines.flat_map(|line| line.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_'));
    words.filter(|word| word.starts_with("rockpool_")).collect()
}

fn read_source_text(path: impl AsRef<Path>) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    match path.read_dir() {
        Ok(files) => files.map(|file| read_source_text(file.unwrap().path())).collect(),
        Err(_) => std::fs::read_to_string(path).unwrap(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn console_figures_match_metrics_and_survive_restart_without_quorum() {
    let [one, two] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let first = start(one.path(), &[]).await;
    let second = start(two.path(), &join_flags(&first, &create_join_token(one.path(), &first).await)).await;
    wait_for_voters(one.path(), &first, 2).await;
    let password = root_password(&first);
    let root = connect_sql(&first, "root", &password).await.unwrap();
    root.batch_execute("SELECT pg_advisory_lock(7) AS telltale; SELECT 1 / 0").await.unwrap_err();
    call_unauthenticated(&first).await;
    let mut backups = BackupsClient::new(client(one.path(), &first.addresses().grpc).into_channel());
    let mut parts = backups.read(BackupRequest {}).await.unwrap().into_inner();
    while parts.message().await.unwrap().is_some() {}

    let ticket = log_in(&first, "root", &password).await.unwrap();
    // Polls for the metrics, because the console's survey of the cluster omits members that do not reply in time.
    let surveyed = [r#"rockpool_member_up{node="2"}"#, r#"rockpool_sql_locks_held{kind="advisory"}"#];
    let (figures, text) = poll_until("a whole survey, the census and the backup", async || {
        let figures = api_request(&first, &ticket, "GET /api/overview").await.unwrap()["cluster"]["figures"].take();
        let text = fetch_metrics(&first).await;
        let is_whole = surveyed.iter().all(|it| figures[it] == 1.0 && text.contains(&format!("\n{it} 1")));
        let is_all = figures["rockpool_pools"] == 0.0 && figures["rockpool_backup_last_size_bytes"].is_number();
        (is_whole && is_all).then_some((figures, text))
    })
    .await;
    assert!(!text.contains("telltale"));
    for series in figures.as_object().unwrap().keys() {
        assert!(text.contains(&format!("\n{series} ")), "{series} is not in /metrics");
    }
    for series in [r#"rockpool_sql_sessions{state="idle"}"#, r#"rockpool_device_calls_total{code="Unauthenticated"}"#] {
        assert_eq!(figures[series], 1.0, "{series} in\n{text}");
    }
    let mut served: BTreeSet<_> =
        text.lines().filter(|line| !line.starts_with('#')).flat_map(metric_names_in).collect();
    // Only nodes that serve browsers over TLS export the certificate expiry metric.
    served.insert("rockpool_web_certificate_expiry_timestamp_seconds");
    for path in ["console", "server/admin/src/console/history.rs", "../docs/grafana.json", "../docs/alerts.yml"] {
        let text = read_source_text(path);
        assert!(metric_names_in(&text).len() > 10, "{path}");
        assert_eq!(
            &metric_names_in(&text) - &served,
            BTreeSet::new(),
            "{path} uses metrics that the node does not export"
        );
    }
    read_source_text("../docs/grafana.json").parse::<serde_json::Value>().unwrap();
    let explained = read_source_text("../docs/reference/metrics.md");
    for family in text.lines().filter_map(|line| line.strip_prefix("# TYPE rockpool_")?.split(' ').next()) {
        assert!(explained.contains(&format!("`{family}")), "{family} is not in docs/reference/metrics.md");
    }

    let ports = same_port_flags(&first);
    first.stop().await;
    second.stop().await;
    assert!(one.path().join("history").metadata().unwrap().len() > 0);
    let alone = Node::start(cluster::config(one.path(), &ports)).await.unwrap();
    assert_eq!(api_request(&alone, &ticket, "GET /api/overview").await, Err(401));
    let ticket = log_in(&alone, "root", &password).await.unwrap();
    let (overview, change) = tokio::join!(
        api_request(&alone, &ticket, "GET /api/overview"),
        api_request(&alone, &ticket, "POST /api/tokens")
    );
    let overview = overview.unwrap();
    assert!(overview["not_ready"].is_string(), "{overview}");
    assert_eq!(overview["cluster"]["members"][1]["role"], "unreachable");
    assert_eq!(
        overview["cluster"]["figures"]["rockpool_backup_last_size_bytes"],
        figures["rockpool_backup_last_size_bytes"]
    );
    assert_eq!(change, Err(503));
    alone.stop().await;
}
