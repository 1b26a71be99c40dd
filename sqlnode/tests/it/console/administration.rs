//! Tests of the console's API for accounts and pools.

use serde_json::{Value, json};

use super::{api_request, connect_sql, http_request, log_in, root_password, start};

#[tokio::test(flavor = "multi_thread")]
async fn only_superusers_see_and_change_accounts() {
    let folder = tempfile::tempdir().unwrap();
    let node = start(folder.path(), &[]).await;
    let setup = "INSERT INTO meta.accounts (account_id, login_name, login_key, display_name, created_at) \
                 VALUES (gen_random_uuid(), 'ann', 'ann', 'Ann', now())";
    let sql = connect_sql(&node, "root", &root_password(&node)).await.unwrap();
    sql.batch_execute(setup).await.unwrap();
    sql.batch_execute("CREATE ROLE app LOGIN PASSWORD 'a long password'").await.unwrap();
    let root = log_in(&node, "root", &root_password(&node)).await.unwrap();
    let app = log_in(&node, "app", "a long password").await.unwrap();
    let change = async |ticket: &str, action: Value| {
        let headers = format!("Host: localhost\r\nAuthorization: Bearer {ticket}");
        http_request(&node, "POST /api/administration/accounts/ann", &headers, &action.to_string()).await.0
    };
    for path in ["accounts", "accounts/ann", "pools"] {
        assert_eq!(api_request(&node, &app, &format!("GET /api/administration/{path}")).await, Err(403));
    }
    assert_eq!(change(&app, json!({ "action": "delete" })).await, 403);

    assert_eq!(change(&root, json!({ "action": "suspend", "reason": "two\nlines" })).await, 400);
    assert_eq!(change(&root, json!({ "action": "suspend", "reason": "spam", "quotas": {} })).await, 200);
    assert_eq!(change(&root, json!({ "action": "set_quotas", "quotas": { "pools": 2, "devices": null } })).await, 200);
    let page = api_request(&node, &root, "GET /api/administration/accounts?search=AN&suspended=true&after=").await;
    assert_eq!(page.unwrap()["accounts"][0]["suspension"]["reason"], "spam");
    assert_eq!(change(&root, json!({ "action": "resume", "reason": "", "quotas": {} })).await, 200);
    let ann = api_request(&node, &root, "GET /api/administration/accounts/ann").await.unwrap();
    assert!(ann["state"] == "active" && ann["quotas"]["pools"]["limit"] == 2, "{ann}");
    drop(sql);
    node.stop().await;
}
