//! Console login tests: authentication, permissions and session lifetime.

use futures::future::join_all;
use serde_json::json;

use super::{api_request, connect_sql, http_request, log_in, root_password, start};

const ROUTES_FOR_ALL_ROLES: [&str; 3] = ["GET /api/overview", "GET /api/statements", "GET /api/sessions"];
const SUPERUSER_ROUTES: [&str; 5] = [
    "GET /api/history?seconds=60",
    "GET /api/tables",
    "POST /api/tokens",
    "DELETE /api/members/1",
    "DELETE /api/sessions/1000001",
];

#[tokio::test(flavor = "multi_thread")]
async fn console_session_follows_current_role_privileges() {
    let folder = tempfile::tempdir().unwrap();
    let node = start(folder.path(), &[]).await;
    let root = connect_sql(&node, "root", &root_password(&node)).await.unwrap();
    let run = async |sql: &str| root.batch_execute(sql).await.unwrap();
    run("CREATE ROLE ann PASSWORD 'hush'").await;
    for request in ROUTES_FOR_ALL_ROLES.iter().chain(&SUPERUSER_ROUTES) {
        assert_eq!(api_request(&node, "made-up", request).await, Err(401), "{request}");
    }
    let ticket = log_in(&node, "ann", "hush").await.unwrap();
    for request in SUPERUSER_ROUTES {
        assert_eq!(api_request(&node, &ticket, request).await, Err(403), "{request}");
    }
    for headers in ["Host: rebound.example", "Host: localhost\r\nOrigin: http://localhost:8000"] {
        let login = r#"{"role":"ann","password":"hush"}"#;
        assert_eq!(http_request(&node, "POST /api/login", headers, login).await.0, 403, "{headers}");
    }
    assert_eq!(http_request(&node, "GET /", "Host: node.example", "").await.0, 303);

    // The simple and extended protocols, successes and failures all count towards one normalized statement.
    let ann = connect_sql(&node, "ann", "hush").await.unwrap();
    ann.batch_execute("SELECT 6 / 2").await.unwrap();
    ann.query("select 8/$1", &[&4]).await.unwrap();
    ann.query("select 8/$1", &[&0]).await.unwrap_err();
    let own = api_request(&node, &ticket, "GET /api/statements").await.unwrap();
    assert_eq!(own["count"], 1);
    assert_eq!(
        json!(["text", "calls", "failures", "rows"].map(|it| &own["rows"][0][it])),
        json!(["SELECT ? / ?", 3, 1, 2])
    );
    assert_eq!(api_request(&node, &ticket, "GET /api/sessions").await.unwrap()["sessions"]["count"], 1);
    assert!(api_request(&node, &ticket, "GET /api/overview").await.unwrap()["cluster"].is_null());

    run("ALTER ROLE ann SUPERUSER").await;
    let all = api_request(&node, &ticket, "GET /api/statements").await.unwrap().to_string();
    assert!(all.contains("CREATE ROLE") && !all.contains("hush"), "{all}");
    run("ALTER ROLE ann NOSUPERUSER").await;
    assert_eq!(api_request(&node, &ticket, "POST /api/tokens").await, Err(403));
    api_request(&node, &ticket, "DELETE /api/login").await.unwrap();
    assert_eq!(api_request(&node, &ticket, "GET /api/overview").await, Err(401));
    for change in [
        "ALTER ROLE ann PASSWORD 'hush'",
        "ALTER ROLE ann NOLOGIN",
        "ALTER ROLE ann CONNECTION LIMIT 0",
        "DROP ROLE ann",
    ] {
        run("ALTER ROLE ann LOGIN CONNECTION LIMIT 5").await;
        let ticket = log_in(&node, "ann", "hush").await.unwrap();
        run(change).await;
        assert_eq!(api_request(&node, &ticket, "GET /api/overview").await, Err(401), "{change}");
    }

    // Failed logins at the SQL port also count against the console's login throttle. Failures reveal no role names, and
    // do not lock out a role that logged in before.
    let (known, unknown) = tokio::join!(log_in(&node, "root", "guess"), log_in(&node, "nobody", "guess"));
    assert_eq!((known.clone().unwrap_err().0, known), (401, unknown));
    join_all((0..25).map(|_| connect_sql(&node, "nobody", "guess"))).await;
    let late = join_all((0..5).map(|_| log_in(&node, "nobody", "guess"))).await;
    assert!(late.iter().any(|answer| matches!(answer, Err((429, _)))), "{late:?}");
    log_in(&node, "root", &root_password(&node)).await.unwrap();
    node.stop().await;
}
