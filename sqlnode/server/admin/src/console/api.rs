//! The console's JSON API. The login ticket is sent in `Authorization`, never in a cookie, which browsers would send to
//! every port of the host and attach to requests from other sites.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{DefaultBodyLimit, Path, Query, Request, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{delete, get, post};
use axum::{Extension, Json, Router};
use rockpool_backup::backup::ScheduleState;
use rockpool_cluster::cluster::NodeStatus;
use rockpool_cluster::listen::HttpClient;
use rockpool_database::audit::{Category, Outcome, Record};
use rockpool_database::log_target;
use rockpool_proto::NodeId;
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::{Code, Status};

use super::access::{Access, check_access};
use super::administration::{self, Action, Kind, ListQuery};
use super::login::{AccessKind, Operator};
use super::statements::sum_statements;
use super::statistics::Replies;
use super::tables::estimate_table_sizes;
use super::{Console, LIST_ROWS_MAX, user_access};
use crate::administration::Actor;

/// Maximum size of a request body: enough for the longest password with every byte escaped.
const BODY_BYTES_MAX: usize = 8 * 1024;

type Shared = State<Arc<Console>>;
type ApiResult = Result<Json<Value>, ApiError>;

/// A gRPC status, converted to an HTTP error response.
struct ApiError(Status);

impl From<Status> for ApiError {
    fn from(status: Status) -> Self {
        ApiError(status)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status = match self.0.code() {
            Code::InvalidArgument => StatusCode::BAD_REQUEST,
            Code::Unauthenticated => StatusCode::UNAUTHORIZED,
            Code::PermissionDenied => StatusCode::FORBIDDEN,
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::FailedPrecondition | Code::Aborted => StatusCode::CONFLICT,
            Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
            Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        (status, Json(json!({ "error": self.0.message() }))).into_response()
    }
}

impl Console {
    /// Returns the routes of the console's page and its API.
    pub fn router(self: Arc<Self>) -> Router {
        Router::new()
            .route("/api/overview", get(get_overview))
            .route("/api/history", get(get_metric_history))
            .route("/api/statements", get(list_statements))
            .route("/api/tables", get(list_tables))
            .route("/api/sessions", get(list_sessions_and_locks))
            .route("/api/sessions/{pid}", delete(end_session))
            .route("/api/administration/{kind}", get(list_accounts_or_pools))
            .route("/api/administration/{kind}/{subject}", get(show_account_or_pool).post(change_account_or_pool))
            .route("/api/policy", get(show_policy).post(change_policy))
            .route("/api/invites", post(create_invite))
            .route("/api/tokens", post(create_join_token))
            .route("/api/members/{node}", delete(remove_node))
            .route_layer(from_fn_with_state(Arc::clone(&self), authenticate))
            .route("/api/login", post(log_in).delete(log_out))
            .route("/", get(serve_static_file))
            .route("/{file}", get(serve_static_file))
            .route_layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
            .route_layer(from_fn(enforce_access_policy))
            .with_state(self)
    }
}

async fn enforce_access_policy(Extension(client): Extension<HttpClient>, request: Request, next: Next) -> Response {
    let refuse = |why: String| ApiError(Status::permission_denied(why)).into_response();
    let mut response = match check_access(client.from, client.secure, request.headers()) {
        Access::Granted => next.run(request).await,
        Access::NeedsTls(there) if request.uri().path() == "/" => Redirect::to(&there).into_response(),
        Access::NeedsTls(there) => refuse(format!("remote access to the console needs TLS: {there}")),
        Access::Foreign => refuse("cross-origin requests to the console are not allowed".to_owned()),
    };
    rockpool_pages::protect(response.headers_mut());
    response
}

fn bearer_ticket(headers: &HeaderMap) -> &str {
    let presented = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    presented.and_then(|value| value.strip_prefix("Bearer ")).unwrap_or_default()
}

/// Middleware that checks the login ticket. Any method other than GET is a change, which requires a superuser and
/// is recorded in the audit log.
async fn authenticate(
    State(console): Shared,
    Extension(client): Extension<HttpClient>,
    mut request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let purpose = if request.method() == Method::GET { AccessKind::Read } else { AccessKind::Write };
    let ticket = bearer_ticket(request.headers());
    let operator = console.logins.operator_for_ticket(&console.node, ticket, purpose).await?;
    client.slot.mark_authenticated();
    request.extensions_mut().insert(operator.clone());
    if purpose == AccessKind::Read {
        return Ok(next.run(request).await);
    }
    let category = if operator.superuser { Category::Admin } else { Category::User };
    let subject = format!("{} {}", request.method(), request.uri().path());
    let record =
        console.node.pg.audit_log().begin(Record::new(category, &operator.role, client.from, "console", subject));
    if let Err(refusal) = operator.must_be_superuser() {
        record.finish(Outcome::Denied, refusal.message());
        return Err(refusal.into());
    }
    let response = next.run(request).await;
    match response.status() {
        status if status.is_success() => record.finish_and_flush(Outcome::Ok, "").await,
        status @ StatusCode::SERVICE_UNAVAILABLE => record.finish(Outcome::Unknown, status.to_string()),
        status => record.finish(Outcome::Failed, status.to_string()),
    }
    Ok(response)
}

async fn serve_static_file(uri: Uri, headers: HeaderMap) -> Response {
    rockpool_pages::CONSOLE.serve(uri.path(), &headers).map(Body::from)
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Login {
    Password { role: String, password: String },
    Link { code: String },
}

async fn log_in(
    State(console): Shared,
    Extension(client): Extension<HttpClient>,
    Json(login): Json<Login>,
) -> ApiResult {
    let ticket = match login {
        Login::Password { role, password } => {
            console.logins.log_in(&console.node, client.from, &role, password.into()).await?
        }
        Login::Link { code } => console.logins.log_in_by_link(&console.node, client.from, &code).await?,
    };
    client.slot.mark_authenticated();
    Ok(Json(json!({ "ticket": ticket })))
}

async fn log_out(State(console): Shared, headers: HeaderMap) -> Json<Value> {
    console.logins.log_out(bearer_ticket(&headers));
    Json(json!({}))
}

async fn get_overview(State(console): Shared, Extension(operator): Extension<Operator>) -> Json<Value> {
    let ((snapshot, metric_values), user_access) =
        tokio::join!(console.refresh_gauges(), user_access::describe(&console.node.hosting));
    let cluster = operator.superuser.then(|| {
        let members: Vec<_> = snapshot.status.nodes.iter().map(member_json).collect();
        let backup_schedule = match &snapshot.backup_schedule {
            Ok(state) => state.as_ref().map(|state| state.to_console_json(console.node.now_us())),
            Err(error) => Some(ScheduleState::unreadable_console_json(error)),
        };
        let id = snapshot.status.cluster_id.to_string();
        json!({
            "id": id,
            "members": members,
            "figures": metric_values,
            "backup_schedule": backup_schedule,
            "external_store": console.node.database.external().map(|store| store.url().to_string()),
            "user_access": user_access,
            "data_folder": console.folder,
        })
    });
    Json(json!({
        "role": operator.role,
        "node": snapshot.status.answered_by.0,
        "now_us": console.node.now_us(),
        "not_ready": snapshot.not_ready,
        "cluster": cluster,
    }))
}

/// Returns a member's descriptive fields as JSON. Its numeric values are sent with the metrics.
fn member_json(status: &NodeStatus) -> Value {
    let report = status.report.as_ref();
    json!({
        "id": status.addresses.node_id.0,
        "role": status.role(),
        "grpc": status.addresses.grpc,
        "pg": status.addresses.pg,
        "http": status.addresses.http,
        "version": report.ok().map(|report| &report.version),
        "error": report.err(),
        "store_problem": status.external_store().and_then(|store| store.problem.as_ref()),
        "backups": report.map_or(&[][..], |report| &report.backups),
    })
}

#[derive(Deserialize)]
struct HistoryQuery {
    seconds: u32,
}

async fn get_metric_history(
    State(console): Shared,
    Extension(operator): Extension<Operator>,
    Query(query): Query<HistoryQuery>,
) -> ApiResult {
    operator.must_be_superuser()?;
    Ok(Json(json!(console.history.plots(console.node.now_us() / 1_000_000, query.seconds))))
}

/// Returns a list's total count and its first rows as JSON.
fn truncated_list<T: serde::Serialize>(rows: &[T]) -> Value {
    json!({ "count": rows.len(), "rows": rows[..rows.len().min(LIST_ROWS_MAX)] })
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Scope {
    #[default]
    Node,
    Cluster,
}

#[derive(Deserialize)]
struct StatementsQuery {
    #[serde(default)]
    scope: Scope,
}

/// Lists the statements that the operator may see, and the nodes whose statements are missing.
async fn list_statements(
    State(console): Shared,
    Extension(operator): Extension<Operator>,
    Query(query): Query<StatementsQuery>,
) -> Json<Value> {
    let statistics = &console.node.statistics;
    let others = match query.scope {
        Scope::Node => Arc::new(Replies::new()),
        Scope::Cluster => console.statements_of_others.get_or_refresh(statistics.statements_of_others()).await,
    };
    let local = statistics.local_statements();
    let all = local.iter().chain(others.values().filter_map(|reply| reply.as_ref().ok()).flatten());
    let mut list = truncated_list(&sum_statements(all, operator.visible_role_filter()));
    let missing = others.iter().filter_map(|(node, reply)| Some((node.0, reply.as_ref().err()?)));
    list["missing"] = missing.map(|(id, reason)| json!({ "id": id, "reason": reason })).collect();
    Json(list)
}

async fn list_tables(State(console): Shared, Extension(operator): Extension<Operator>) -> ApiResult {
    operator.must_be_superuser()?;
    let estimate = async { estimate_table_sizes(&console.node.database).await.map_err(|error| error.to_string()) };
    match &*console.table_sizes.get_or_refresh(estimate).await {
        Ok(sizes) => {
            let mut list = truncated_list(&sizes.largest_first);
            list["count"] = sizes.count.into();
            Ok(Json(list))
        }
        Err(why) => Err(Status::unavailable(format!("the tables can't be listed: {why}")).into()),
    }
}

/// Lists the sessions that the operator may see, and all locks, which `pg_locks` also shows to every role.
async fn list_sessions_and_locks(State(console): Shared, Extension(operator): Extension<Operator>) -> Json<Value> {
    let snapshot = console.snapshots.get_or_refresh(&console.node).await;
    let mut sessions = console.node.pg.sessions();
    sessions.retain(|session| operator.visible_role_filter().is_none_or(|role| role == session.role));
    sessions.sort_by_key(|session| (session.transaction_since_us.unwrap_or(i64::MAX), session.pid));
    let locks = snapshot.locks.as_deref().map(truncated_list);
    Json(json!({ "now_us": console.node.now_us(), "sessions": truncated_list(&sessions), "locks": locks }))
}

async fn end_session(
    State(console): Shared,
    Extension(operator): Extension<Operator>,
    Path(pid): Path<i32>,
) -> ApiResult {
    if !console.node.pg.terminate_session(pid) {
        return Err(Status::not_found(format!("there is no session {pid} at this node; it may have ended")).into());
    }
    tracing::info!(target: log_target!(), pid, role = operator.role, "a session was ended at the console");
    Ok(Json(json!({})))
}

async fn list_accounts_or_pools(
    State(console): Shared,
    Extension(operator): Extension<Operator>,
    Path(kind): Path<Kind>,
    Query(query): Query<ListQuery>,
) -> ApiResult {
    operator.must_be_superuser()?;
    Ok(Json(administration::list(&console.node.database, kind, query).await?))
}

async fn show_account_or_pool(
    State(console): Shared,
    Extension(operator): Extension<Operator>,
    Path((kind, subject)): Path<(Kind, String)>,
) -> ApiResult {
    operator.must_be_superuser()?;
    Ok(Json(administration::show(&console.node.database, kind, &subject).await?))
}

async fn change_account_or_pool(
    State(console): Shared,
    Extension(operator): Extension<Operator>,
    Extension(client): Extension<HttpClient>,
    Path(subject): Path<(Kind, String)>,
    Json(action): Json<Action>,
) -> ApiResult {
    let actor = Actor { name: operator.role, source: client.from.to_string() };
    Ok(Json(administration::change(&console.node.administration, actor, subject, action).await?))
}

async fn show_policy(State(console): Shared, Extension(operator): Extension<Operator>) -> ApiResult {
    operator.must_be_superuser()?;
    Ok(Json(user_access::change_policy(&console.node.hosting, BTreeMap::new()).await?))
}

async fn change_policy(State(console): Shared, Json(changes): Json<BTreeMap<String, Option<String>>>) -> ApiResult {
    Ok(Json(user_access::change_policy(&console.node.hosting, changes).await?))
}

async fn create_invite(State(console): Shared) -> ApiResult {
    Ok(Json(user_access::create_invite(&console.node.hosting).await?))
}

async fn create_join_token(State(console): Shared, Extension(operator): Extension<Operator>) -> ApiResult {
    let (token, expires_at_us) = console.node.admin.create_own_token().await?;
    tracing::info!(target: log_target!(), role = operator.role, "a join token was made at the console");
    Ok(Json(json!({ "token": token, "expires_at_us": expires_at_us })))
}

async fn remove_node(
    State(console): Shared,
    Extension(operator): Extension<Operator>,
    Path(node): Path<u64>,
) -> ApiResult {
    let node = NodeId(node);
    // Spawn the removal so that it finishes and is logged even if the browser disconnects.
    let removing = tokio::spawn(async move {
        let removed = console.node.admin.remove_member(node).await;
        removed.map(
            |_| tracing::info!(target: log_target!(), %node, role = operator.role, "a node was removed at the console"),
        )
    });
    removing.await.map_err(|_| Status::unavailable("this node is stopping"))??;
    Ok(Json(json!({})))
}
