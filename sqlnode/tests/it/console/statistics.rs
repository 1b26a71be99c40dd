//! The console's tables, addresses, and statistics of all nodes.

use rockpool_proto::cluster::v1::node_statistics_client::NodeStatisticsClient;
use rockpool_proto::cluster::v1::{ResourceUsageRequest, StatementTotalsRequest};
use serde_json::{Value, json};
use tonic::Code;

use super::{anonymous_channel, api_request, connect_sql, log_in, poll_until, root_password, start};
use crate::cluster::{create_join_token, join_flags, wait_for_voters};

fn row_with<'a>(list: &'a Value, key: &str, value: &str) -> Option<&'a Value> {
    list["rows"].as_array().unwrap().iter().find(|row| row[key] == value)
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_and_resources_of_all_nodes_are_shown_and_a_lost_node_is_named() {
    let [one, two] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let first = start(one.path(), &[]).await;
    let second = start(two.path(), &join_flags(&first, &create_join_token(one.path(), &first).await)).await;
    wait_for_voters(one.path(), &first, 2).await;
    let sql = connect_sql(&first, "root", &root_password(&first)).await.unwrap();
    sql.batch_execute("CREATE ROLE ann PASSWORD 'hush'").await.unwrap();
    let elsewhere = connect_sql(&second, "root", &root_password(&first)).await.unwrap();
    elsewhere.batch_execute("SELECT 1 AS of_root").await.unwrap();
    for node in [&first, &second] {
        connect_sql(node, "ann", "hush").await.unwrap().batch_execute("SELECT 6 / 2").await.unwrap();
    }
    let root = log_in(&first, "root", &root_password(&first)).await.unwrap();
    let ann = log_in(&first, "ann", "hush").await.unwrap();
    let statements = async |ticket: &str, missing: Value| {
        poll_until("the statements", async || {
            let list = api_request(&first, ticket, "GET /api/statements?scope=cluster").await.unwrap();
            (list["missing"] == missing).then_some(list)
        })
        .await
    };

    let all = statements(&root, json!([])).await;
    assert!(row_with(&all, "text", "SELECT ? AS of_root").is_some(), "{all}");
    assert!(row_with(&all, "role", "").is_some(), "the nodes' own statements are not in {all}");
    let own = statements(&ann, json!([])).await;
    assert_eq!(json!([own["count"], own["rows"][0]["calls"]]), json!([1, 2]), "{own}");
    assert_eq!(api_request(&first, &ann, "GET /api/statements").await.unwrap()["rows"][0]["calls"], 1);
    assert_eq!(api_request(&first, &ann, "GET /api/statements?scope=world").await, Err(400));

    let positive = [
        r#"rockpool_member_cpu_used_cores{node="2"}"#,
        r#"rockpool_member_memory_bytes{node="1"}"#,
        r#"rockpool_member_memory_bytes{node="2"}"#,
        "rockpool_sql_service_statements_total",
        "rockpool_sql_service_statement_seconds_total",
    ];
    poll_until("the resource use of both nodes", async || {
        let figures = api_request(&first, &root, "GET /api/overview").await.unwrap()["cluster"]["figures"].take();
        positive.iter().all(|series| figures[series].as_f64() > Some(0.0)).then_some(())
    })
    .await;

    let mut anonymous = NodeStatisticsClient::new(anonymous_channel(&second));
    assert_eq!(anonymous.statements(StatementTotalsRequest {}).await.unwrap_err().code(), Code::Unauthenticated);
    assert_eq!(anonymous.resources(ResourceUsageRequest {}).await.unwrap_err().code(), Code::Unauthenticated);

    second.stop().await;
    let rest = statements(&ann, json!([{ "id": 2, "reason": "unreachable" }])).await;
    assert_eq!(rest["rows"][0]["calls"], 1);
    assert!(api_request(&first, &root, "GET /api/tables").await.is_ok(), "tables need no majority");
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_have_sizes_and_users_have_an_address() {
    let folder = tempfile::tempdir().unwrap();
    let node = start(folder.path(), &[("stun", "127.0.0.1:0".to_owned())]).await;
    let sql = connect_sql(&node, "root", &root_password(&node)).await.unwrap();
    for statement in [
        "CREATE TABLE small (id int PRIMARY KEY, word text)",
        "CREATE TABLE \"<i>'empty\" (id int PRIMARY KEY)",
        "CREATE TABLE large (id int PRIMARY KEY, word text)",
        "INSERT INTO small VALUES (1, repeat('x', 1000))",
        "INSERT INTO large SELECT n, repeat(md5(n::text), 30) FROM generate_series(1, 500) n",
        // A read waits until this replica has applied the writes.
        "SELECT count(*) FROM large",
    ] {
        sql.batch_execute(statement).await.unwrap();
    }
    let root = log_in(&node, "root", &root_password(&node)).await.unwrap();
    let tables = api_request(&node, &root, "GET /api/tables").await.unwrap();
    let bytes = |name: &str| row_with(&tables, "name", name).unwrap()["bytes"].as_u64().unwrap();
    assert_eq!(bytes("<i>'empty"), 0);
    assert!((1_000..2_000).contains(&bytes("small")), "{tables}");
    // Nothing is flushed yet, and the estimate stops reading after 64 KiB.
    assert!((65_536..70_000).contains(&bytes("large")), "{tables}");
    assert_eq!(tables["rows"][0]["name"], "large");
    assert_eq!(row_with(&tables, "name", "accounts").unwrap()["schema"], "meta");
    assert!(row_with(&tables, "name", "pg_class").is_none());

    let access = api_request(&node, &root, "GET /api/overview").await.unwrap()["cluster"]["user_access"].take();
    assert_eq!(access["address"], format!("rockpool://{}/#{}", node.addresses().grpc, node.fingerprint()));
    assert_eq!(json!([access["stun"], access["turn"]]), json!([true, false]));
    node.stop().await;
}
