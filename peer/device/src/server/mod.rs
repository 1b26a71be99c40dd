//! The API server for the web page. It works whether or not a pool is open.
//!
//! ```text
//!                  .--> api::Request   passed to the open pool, in arrival order
//!   page --> serve ---> account        sign-up, login, devices                 \  each in its
//!                  '--> pools          pools, members, invites, settings       /  own task
//! ```
//!
//! The protocol is that of [`crate::api`], plus the requests in `account`, `pools`, `people` and `security`, whose replies
//! are in `reply`.
//!
//! [`Host`] abstracts the differences between the native program and a tab. The page's TypeScript types are generated
//! from all of these by the test in `typescript`.
//!
//! An aborted account or pool request runs to completion, and only its replies are dropped. Cancelling it at an `await`
//! could lose a single-use refresh token or a new account's key. The two requests that wait for user input stop
//! waiting.

mod account;
pub mod diagnostics;
pub mod http;
mod people;
mod pools;
mod reply;
mod request_context;
mod security;
#[cfg(test)]
mod typescript;

use std::sync::Arc;

use n0_future::task::spawn;
use rockpool_proto::PoolId;
use rockpool_proto::meta::v1::DeviceType;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::{Semaphore, mpsc};

use crate::api::queries::{Answer, Query};
use crate::api::{ApiError, ErrorCode, LINE_BYTES_MAX};
use crate::client::Cluster;
use crate::home::Home;
use crate::pool::Call;
use crate::pool::lines::{self, ParsedLine};
use reply::ServerReplyBody;
use request_context::{Approval, RequestContext};

#[doc(hidden)]
pub use crate::aliases::server::*;

/// The limit on one page's concurrent account and pool requests, including aborted ones.
const CONCURRENT_REQUESTS_MAX: usize = 64;

/// Platform-specific information about a device.
pub struct DeviceInfo {
    /// The device type. A tab is `Browser`.
    pub kind: DeviceType,
    /// The suggested device name.
    pub device_name: String,
    /// The default folder for downloads.
    pub downloads_folder: String,
    /// The folder for images that are downloaded only for preview.
    pub previews_folder: String,
}

/// The platform that the API server runs on: the native program or a tab.
#[async_trait::async_trait]
pub trait Host: Send + Sync {
    fn home(&self) -> &Home;
    fn about(&self) -> DeviceInfo;
    /// Returns a client for the cluster configured in the home.
    fn cluster(&self) -> Result<Cluster, ApiError>;
    /// Configures the home to use the cluster at a `rockpool://` address.
    async fn add_server(&self, address: &str) -> Result<(), ApiError>;
    /// Opens a pool, after closing any other.
    async fn open(&self, pool: PoolId, name: &str) -> Result<(), ApiError>;
    /// Passes a call to the open pool, or fails it with `Unavailable`.
    async fn call(&self, call: Call);
    /// Puts a query to the open pool.
    #[doc(hidden)]
    async fn query(&self, _: Query) -> Result<Answer, ApiError> {
        Err(ApiError::new(ErrorCode::Invalid, "this host answers no queries"))
    }
    /// Runs diagnostics on the device and its network. Returns a serialized [`diagnostics::Report`], or in a tab
    /// [`diagnostics::TabMeasurements`].
    async fn doctor(&self) -> Result<Value, ApiError>;
}

#[derive(Deserialize)]
#[serde(untagged)]
enum ServerRequest {
    Account(account::Request),
    Pools(pools::Request),
    People(people::Request),
    Security(security::Request),
    Query(Query),
}

/// Serves the API requests of one web page until its request or reply channel closes.
pub async fn serve(host: Arc<dyn Host>, mut requests: mpsc::Receiver<String>, replies: mpsc::Sender<String>) {
    let (mut reader, mut answers) = lines::connection();
    let (permits, approval) = (Arc::new(Semaphore::new(CONCURRENT_REQUESTS_MAX)), Approval::default());
    let read = async {
        while let Some(line) = requests.recv().await.filter(|line| line.len() <= LINE_BYTES_MAX) {
            match reader.parse_line(line.as_bytes()).await {
                ParsedLine::Call(call) => host.call(call).await,
                ParsedLine::Abort => {}
                ParsedLine::Other { id, caller, refusal } => {
                    match (serde_json::from_str(&line), permits.clone().try_acquire_owned()) {
                        (Err(_), _) => caller.answer(Err(refusal)),
                        (_, Err(_)) => {
                            caller.answer(Err(ApiError::new(
                                ErrorCode::Limit,
                                "too many requests are in progress. Try again",
                            )));
                        }
                        (Ok(request), Ok(one)) => {
                            let (host, replies, approval) = (host.clone(), replies.clone(), approval.clone());
                            spawn(async move {
                                dispatch_request(RequestContext { host, id, caller, replies, approval }, request).await;
                                drop(one);
                            });
                        }
                    }
                }
            }
        }
    };
    let write = async {
        while let Some(line) = answers.next().await {
            if replies.send(line).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = read => {}
        () = write => {}
    }
}

async fn dispatch_request(context: RequestContext, request: ServerRequest) {
    let answer = match request {
        ServerRequest::Account(request) => Box::pin(account::handle_request(&context, request)).await,
        ServerRequest::Pools(request) => Box::pin(pools::answer(&context, request)).await,
        ServerRequest::People(request) => Box::pin(people::handle_request(&context, request)).await,
        ServerRequest::Security(request) => Box::pin(security::handle_request(&context, request)).await,
        ServerRequest::Query(query) => context.host.query(query).await.map(reply::ServerReply::Answer),
    };
    context.send_line(answer.map_or_else(ServerReplyBody::Error, ServerReplyBody::Ok)).await;
}
