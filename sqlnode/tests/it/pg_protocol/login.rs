//! SQL authentication tests: TLS, SCRAM and roles.

use rockpool_sqlnode::pg::PgOptions;
use tokio_postgres::NoTls;
use tokio_postgres::config::SslMode;

use std::sync::Arc;

use rockpool_proto::NodeId;

use super::support::{Server, eventually, options, sqlstate_of};
use crate::store::Store;

#[tokio::test(flavor = "multi_thread")]
async fn root_logs_in_with_tls_and_scram_and_gets_server_version() {
    let server = Server::start().await;
    let client = server.connect().await;
    let row = client.query_one("SELECT current_user, current_database()", &[]).await.unwrap();
    assert_eq!((row.get::<_, &str>(0), row.get::<_, &str>(1)), ("root", "rockpool"));
    let shown = client.simple_query("SHOW server_version").await.unwrap();
    let version = shown.iter().find_map(|message| match message {
        tokio_postgres::SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    });
    assert!(version.is_some_and(|version| version.starts_with("15.0 (Rockpool ")));
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_passwords_unknown_roles_and_other_databases_are_refused() {
    let server = Server::start().await;
    assert_eq!(sqlstate_of(server.connect_with(server.config().password("wrong")).await.map(drop)), "28P01");
    assert_eq!(sqlstate_of(server.connect_with(server.config().user("nobody")).await.map(drop)), "28P01");
    assert_eq!(sqlstate_of(server.connect_with(server.config().dbname("elsewhere")).await.map(drop)), "3D000");
    let options = server.config().options("-c no_such_setting=1").to_owned();
    assert_eq!(sqlstate_of(server.connect_with(&options).await.map(drop)), "42704");
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_connections_are_refused_unless_allowed_on_loopback() {
    let server = Server::start().await;
    let mut config = server.config();
    config.ssl_mode(SslMode::Disable);
    assert_eq!(sqlstate_of(config.connect(NoTls).await.map(drop)), "28000");
    let allowed = PgOptions { plaintext: rockpool_sqlnode::config::PlaintextPolicy::Loopback, ..options() };
    let server = Server::start_with(allowed).await;
    let mut config = server.config();
    config.ssl_mode(SslMode::Disable);
    let (client, connection) = config.connect(NoTls).await.unwrap();
    tokio::spawn(connection);
    assert_eq!(client.query_one("SELECT 1", &[]).await.unwrap().get::<_, i32>(0), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_superusers_create_alter_and_drop_roles() {
    let server = Server::start().await;
    let root = server.connect().await;
    root.batch_execute("CREATE ROLE ann LOGIN PASSWORD 'first'").await.unwrap();
    let mut config = server.config();
    config.user("ann").password("first");
    let ann = server.connect_with(&config).await.unwrap();
    assert_eq!(sqlstate_of(ann.batch_execute("CREATE ROLE eve LOGIN PASSWORD 'x'").await), "42501");
    ann.batch_execute("ALTER ROLE ann PASSWORD 'second'").await.unwrap();
    assert_eq!(sqlstate_of(server.connect_with(&config).await.map(drop)), "28P01");
    config.password("second");
    server.connect_with(&config).await.unwrap();
    root.batch_execute("ALTER ROLE ann NOLOGIN").await.unwrap();
    assert_eq!(sqlstate_of(server.connect_with(&config).await.map(drop)), "28P01");
    root.batch_execute("DROP ROLE ann").await.unwrap();
    assert_eq!(sqlstate_of(root.batch_execute("DROP ROLE ann").await), "42704");
    root.batch_execute("DROP ROLE IF EXISTS ann").await.unwrap();
    assert_eq!(sqlstate_of(root.batch_execute("DROP ROLE root").await), "55006");
    assert_eq!(sqlstate_of(root.batch_execute("CREATE ROLE root").await), "42710");
}

/// Connects as a role whose password equals its name.
async fn connect_as_role(server: &Server, role: &str) -> Result<tokio_postgres::Client, tokio_postgres::Error> {
    server.connect_with(server.config().user(role).password(role)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn dropping_or_disabling_role_ends_its_sessions_on_every_node() {
    let store = Arc::new(Store::start(1).await);
    let first = Server::start_on(&store, 1, options()).await;
    let second = Server::start_on(&store, 1, PgOptions { node: NodeId(2), ..options() }).await;
    let root = first.connect().await;
    root.batch_execute("CREATE TABLE t (a int PRIMARY KEY)").await.unwrap();
    let gone = [("ann", "DROP ROLE ann"), ("bob", "ALTER ROLE bob NOLOGIN"), ("eve", "DROP ROLE eve")];
    for (number, (role, end)) in gone.into_iter().enumerate() {
        root.batch_execute(&format!("CREATE ROLE {role} LOGIN PASSWORD '{role}'")).await.unwrap();
        let (busy, idle) =
            (connect_as_role(&second, role).await.unwrap(), connect_as_role(&second, role).await.unwrap());
        let open = connect_as_role(&second, role).await.unwrap();
        busy.batch_execute("SELECT count(*) FROM t").await.unwrap();
        open.batch_execute(&format!("BEGIN; INSERT INTO t VALUES ({number})")).await.unwrap();
        root.batch_execute(end).await.unwrap();
        if role == "eve" {
            root.batch_execute("CREATE ROLE eve LOGIN PASSWORD 'eve'").await.unwrap();
        }
        let refused = busy.query("SELECT count(*) FROM t", &[]).await.unwrap_err();
        assert!(refused.is_closed() || refused.code().is_some_and(|code| code.code() == "57P01"), "{refused}");
        assert!(open.batch_execute("COMMIT").await.is_err(), "{role}'s open transaction committed");
        eventually("the end of the idle session", async || idle.is_closed()).await;
    }
    assert_eq!(root.query("SELECT * FROM t", &[]).await.unwrap().len(), 0);
    connect_as_role(&second, "eve").await.unwrap().batch_execute("SELECT 1").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn role_connection_limit_and_default_settings_apply() {
    let server = Server::start().await;
    let root = server.connect().await;
    root.batch_execute("CREATE ROLE ann LOGIN PASSWORD 'ann' CONNECTION LIMIT 1").await.unwrap();
    root.batch_execute("ALTER ROLE ann SET statement_timeout = '80ms'").await.unwrap();
    assert_eq!(sqlstate_of(root.batch_execute("ALTER ROLE ann SET statement_timeout = 'soon'").await), "22023");
    let ann = connect_as_role(&server, "ann").await.unwrap();
    assert_eq!(sqlstate_of(connect_as_role(&server, "ann").await.map(drop)), "53300");
    let slow = "SELECT count(*) FROM generate_series(1, 100000000)";
    assert_eq!(sqlstate_of(ann.batch_execute(slow).await), "57014");
    let shown = "SELECT rolconnlimit, rolconfig FROM pg_roles WHERE rolname = 'ann'";
    let row = root.query_one(shown, &[]).await.unwrap();
    assert_eq!((row.get::<_, i32>(0), row.get::<_, Vec<String>>(1)), (1, vec!["statement_timeout=80ms".to_owned()]));

    // A role may change its own settings, but not its limits.
    assert_eq!(sqlstate_of(ann.batch_execute("ALTER ROLE ann CONNECTION LIMIT 5").await), "42501");
    ann.batch_execute("ALTER ROLE ann SET search_path = mine").await.unwrap();
    root.batch_execute("ALTER ROLE ann CONNECTION LIMIT -1; ALTER ROLE ann RESET statement_timeout").await.unwrap();
    let row = root.query_one(shown, &[]).await.unwrap();
    assert_eq!((row.get::<_, i32>(0), row.get::<_, Vec<String>>(1)), (-1, vec!["search_path=mine".to_owned()]));
    let another = connect_as_role(&server, "ann").await.unwrap();
    assert_eq!(another.query_one("SHOW search_path", &[]).await.unwrap().get::<_, &str>(0), "mine");
}

#[tokio::test(flavor = "multi_thread")]
async fn role_cannot_lift_its_statement_time_quota() {
    let server = Server::start().await;
    let root = server.connect().await;
    root.batch_execute("CREATE ROLE ann LOGIN PASSWORD 'ann'").await.unwrap();
    let ann = connect_as_role(&server, "ann").await.unwrap();
    root.batch_execute("ALTER ROLE ann SET quota.statement_time = '80ms'").await.unwrap();
    assert_eq!(sqlstate_of(root.batch_execute("ALTER ROLE ann SET quota.statements = 0").await), "22023");
    assert_eq!(sqlstate_of(root.batch_execute("ALTER ROLE ann SET quota.time = 1").await), "42704");
    for lift in ["SET quota.statement_time = 0", "RESET Quota.Statement_Time", "SET \"quota.statement_time=\" = 0"] {
        assert_eq!(sqlstate_of(ann.batch_execute(&format!("ALTER ROLE ann {lift}")).await), "42501", "{lift}");
    }
    ann.batch_execute("ALTER ROLE ann RESET ALL").await.unwrap();
    let ann = connect_as_role(&server, "ann").await.unwrap();
    ann.batch_execute("SET statement_timeout = 0; SET quota.statement_time = 0").await.unwrap();
    assert_eq!(sqlstate_of(ann.batch_execute("SELECT count(*) FROM generate_series(1, 100000000)").await), "57014");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sessions_of_a_role_share_its_quotas_of_memory_and_statements() {
    let server = Server::start().await;
    let root = server.connect().await;
    root.batch_execute("CREATE ROLE ann LOGIN PASSWORD 'ann'").await.unwrap();
    for quota in ["quota.memory = '64MB'", "quota.statements = 1"] {
        root.batch_execute(&format!("ALTER ROLE ann SET {quota}")).await.unwrap();
    }
    let (one, two) = (connect_as_role(&server, "ann").await.unwrap(), connect_as_role(&server, "ann").await.unwrap());
    let hoard = "DECLARE c CURSOR WITH HOLD FOR SELECT repeat('x', 100000 + n) FROM generate_series(1, 380) n";
    one.batch_execute(hoard).await.unwrap();
    assert_eq!(sqlstate_of(two.batch_execute(hoard).await), "53200");
    root.batch_execute(hoard).await.unwrap();

    root.batch_execute("SELECT pg_advisory_lock(1)").await.unwrap();
    let waiting = tokio::spawn(async move { one.batch_execute("SELECT pg_advisory_lock(1)").await });
    two.batch_execute("SET statement_timeout = '1s'").await.unwrap();
    eventually("a statement blocked by the quota", async || two.batch_execute("SELECT 1").await.is_err()).await;
    root.batch_execute("SELECT pg_advisory_unlock(1)").await.unwrap();
    waiting.await.unwrap().unwrap();
    two.batch_execute("RESET statement_timeout; SELECT 1").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn only_superusers_access_system_and_meta_tables() {
    let server = Server::start().await;
    let root = server.connect().await;
    root.batch_execute(
        "CREATE TABLE meta.accounts (account_id int PRIMARY KEY);
         CREATE TABLE meta.sessions (access_hash int PRIMARY KEY);
         CREATE TABLE public.own (a int PRIMARY KEY, b text)",
    )
    .await
    .unwrap();
    root.batch_execute("CREATE ROLE ann LOGIN PASSWORD 'first'").await.unwrap();
    let mut config = server.config();
    config.user("ann").password("first");
    let ann = server.connect_with(&config).await.unwrap();

    let refused = [
        "UPDATE system.roles SET superuser = true WHERE name = 'ann'",
        "INSERT INTO system.roles SELECT * FROM system.roles ON CONFLICT (name) DO UPDATE SET superuser = true",
        "DELETE FROM system.roles",
        "SELECT verifier FROM system.roles",
        "SELECT (SELECT max(verifier) FROM system.roles)",
        "SELECT 1 FROM own WHERE EXISTS (SELECT 1 FROM own JOIN system.roles ON b = verifier)",
        "WITH r AS (SELECT * FROM system.roles), s AS (SELECT * FROM r) SELECT * FROM s, s t",
        "INSERT INTO own SELECT 1, verifier FROM system.roles",
        "UPDATE own SET b = verifier FROM system.roles",
        "UPDATE own SET b = (SELECT max(verifier) FROM system.roles)",
        "DELETE FROM own USING system.roles WHERE b = verifier RETURNING verifier",
        "SELECT 1 UNION ALL SELECT count(*)::int FROM system.join_tokens",
        "SELECT * FROM rockpool.system.roles",
        "SELECT * FROM meta.sessions",
        "SELECT * FROM meta.accounts",
        "SELECT count(*) FROM own WHERE a IN (SELECT account_id FROM meta.accounts)",
        "INSERT INTO meta.accounts VALUES (1)",
        "TRUNCATE system.roles",
        "DROP TABLE system.roles",
        "DROP SCHEMA meta CASCADE",
        "DROP SCHEMA system CASCADE",
        "ALTER TABLE system.roles DROP COLUMN verifier",
        "ALTER TABLE own ADD COLUMN c int REFERENCES meta.accounts (account_id)",
        "CREATE TABLE other (c int REFERENCES meta.accounts (account_id))",
        "CREATE TABLE other (c int, FOREIGN KEY (c) REFERENCES meta.accounts (account_id))",
        "CREATE INDEX slow ON meta.accounts (account_id)",
        "DROP INDEX meta.accounts_pkey",
        "ALTER INDEX meta.accounts_pkey RENAME TO other",
        "CREATE TABLE system.mine (a int)",
        "CREATE SEQUENCE meta.mine",
        "EXPLAIN SELECT * FROM system.roles",
    ];
    for sql in refused {
        // Tries each forbidden statement in the simple and the extended protocol. A later step tries a plan that root
        // has put in the cache.
        assert_eq!(sqlstate_of(ann.batch_execute(sql).await), "42501", "{sql}");
        assert_eq!(sqlstate_of(ann.query(sql, &[]).await), "42501", "{sql}");
    }
    root.query("SELECT verifier FROM system.roles", &[]).await.unwrap();
    let error = ann.simple_query("SELECT verifier FROM system.roles").await.unwrap_err();
    let error = error.as_db_error().unwrap();
    assert_eq!(error.message(), "permission denied for table system.roles");
    assert!(error.hint().is_some());

    // Permissions are checked again when a name in a prepared statement resolves to another table.
    ann.batch_execute("CREATE TABLE roles (name text, superuser bool)").await.unwrap();
    ann.batch_execute("SET search_path = public, system").await.unwrap();
    let update = ann.prepare("UPDATE roles SET superuser = true WHERE name = 'ann'").await.unwrap();
    let drop = ann.prepare("DROP TABLE roles").await.unwrap();
    ann.execute(&update, &[]).await.unwrap();
    ann.batch_execute("SET search_path = system").await.unwrap();
    assert_eq!(sqlstate_of(ann.execute(&drop, &[]).await), "42501");
    ann.batch_execute("SET search_path = public, system; DROP TABLE public.roles").await.unwrap();
    assert_eq!(sqlstate_of(ann.execute(&update, &[]).await), "42501");

    // Other tables are accessible, and revoking SUPERUSER takes effect at once.
    ann.batch_execute("INSERT INTO own VALUES (1, 'x'); SELECT * FROM pg_tables").await.unwrap();
    root.batch_execute("ALTER ROLE ann SUPERUSER").await.unwrap();
    ann.query("SELECT verifier FROM system.roles", &[]).await.unwrap();
    root.batch_execute("ALTER ROLE ann NOSUPERUSER").await.unwrap();
    assert_eq!(sqlstate_of(ann.query("SELECT verifier FROM system.roles", &[]).await), "42501");
}

#[tokio::test(flavor = "multi_thread")]
async fn login_supports_scram_channel_binding() {
    let server = Server::start().await;
    let mut config = server.config();
    config.channel_binding(tokio_postgres::config::ChannelBinding::Require);
    server.connect_with(&config).await.unwrap().batch_execute("SELECT 1").await.unwrap();
    config.channel_binding(tokio_postgres::config::ChannelBinding::Disable);
    server.connect_with(&config).await.unwrap().batch_execute("SELECT 1").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn non_ascii_passwords_authenticate() {
    let server = Server::start().await;
    let root = server.connect().await;
    // Passwords that clients change by SASLprep normalization before hashing.
    for (index, password) in ["p\u{bd}x", "zähe\u{a0}Ülme", "\u{fb01}sh…"].iter().enumerate() {
        root.batch_execute(&format!("CREATE ROLE r{index} LOGIN PASSWORD '{password}'")).await.unwrap();
        server.connect_with(server.config().user(format!("r{index}")).password(password)).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_password_is_delayed_without_delaying_correct_login() {
    let server = Server::start().await;
    let began = std::time::Instant::now();
    let mut wrong = server.config();
    wrong.password("wrong");
    let wrong = server.connect_with(&wrong);
    let right = async {
        server.connect().await;
        began.elapsed()
    };
    let (refused, right) = tokio::join!(wrong, right);
    assert_eq!(sqlstate_of(refused.map(drop)), "28P01");
    assert!(began.elapsed() >= std::time::Duration::from_secs(1) && right < began.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn parallel_password_guesses_are_throttled_but_known_role_connects() {
    // Raises the connection limit, because pending logins get only a quarter of the slots. With fewer slots, later
    // attempts would evict earlier ones.
    let server = Server::start_with(PgOptions { connections_max: 500, ..options() }).await;
    server.connect().await;
    let mut eve = server.config();
    eve.user("eve").password("wrong");
    let guesses = (0..100).map(|_| async { server.connect_with(&eve).await.map(drop).unwrap_err() });
    let refused = futures::future::join_all(guesses).await;
    let refused: Vec<_> =
        refused.iter().map(|error| error.as_db_error().unwrap_or_else(|| panic!("{error:?}"))).collect();
    let tried = refused.iter().filter(|error| error.code().code() == "28P01").count();
    // The throttle lets about 20 password guesses through, and a few more on a slow machine.
    assert!((20..40).contains(&tried), "{tried}");
    let slowed = refused.iter().filter(|error| error.code().code() == "28000").collect::<Vec<_>>();
    assert_eq!(slowed.len(), 100 - tried);
    assert!(slowed[0].message().starts_with("too many wrong passwords; try again in "), "{}", slowed[0]);
    let pool = futures::future::join_all((0..60).map(|_| server.connect())).await;
    assert_eq!(pool.len(), 60, "root logged in before, so it is not throttled");
}

#[tokio::test(flavor = "multi_thread")]
async fn is_superuser_setting_matches_role() {
    let server = Server::start().await;
    let root = server.connect().await;
    root.batch_execute("CREATE ROLE ann LOGIN PASSWORD 'first'").await.unwrap();
    let ann = server.connect_with(server.config().user("ann").password("first")).await.unwrap();
    for (client, told) in [(&root, "on"), (&ann, "off")] {
        let shown = client.simple_query("SHOW is_superuser").await.unwrap();
        let value = shown.iter().find_map(|message| match message {
            tokio_postgres::SimpleQueryMessage::Row(row) => row.get(0),
            _ => None,
        });
        assert_eq!(value, Some(told));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn accepts_connection_pool_reset_statements() {
    let server = Server::start().await;
    let client = server.connect().await;
    // The statements with which asyncpg resets a pooled connection. Its startup packet also puts the encoding in
    // quotes.
    client.batch_execute("SELECT pg_advisory_unlock_all(); CLOSE ALL; UNLISTEN *; RESET ALL").await.unwrap();
    client.batch_execute("SET client_encoding = '''utf-8'''").await.unwrap();
    client.batch_execute("DISCARD ALL").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_or_unreadable_password_is_refused() {
    let server = Server::start().await;
    let root = server.connect().await;
    for (sql, refusal) in [
        ("CREATE ROLE ann LOGIN PASSWORD 'x' VALID UNTIL '2001-01-01'", Some("28P01")),
        ("ALTER ROLE ann PASSWORD 'x'", Some("28P01")),
        ("ALTER ROLE ann VALID UNTIL '12999-01-01'", None),
        ("ALTER ROLE ann VALID UNTIL '-infinity'", Some("28P01")),
        ("ALTER ROLE ann VALID UNTIL 'infinity'", None),
        ("UPDATE system.roles SET verifier = 'damaged' WHERE name = 'ann'", Some("XX000")),
    ] {
        root.batch_execute(sql).await.unwrap();
        let login = server.connect_with(server.config().user("ann").password("x")).await;
        assert_eq!(login.is_err().then(|| sqlstate_of(login)).as_deref(), refusal, "{sql}");
    }
    server.connect().await;
}
