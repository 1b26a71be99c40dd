//! What a page asks of its device, whether or not a pool is open.
//!
//! ```text
//!                  .--> api::Request   the open pool, in the order in which they came
//!   page --> serve ---> account        signing up, logging in, devices         \  each in a task
//!                  '--> pools          pools, members, invites, settings       /  of its own
//! ```
//!
//! The lines are those of [`crate::api`]; `peer/page/api/desk.ts` lists the further ones. What differs between the program and a
//! tab is a [`Host`].
//!
//! A request of the desk's that is aborted is not dropped, only no longer heard: cut at any `await`, it could lose a refresh token
//! that works once, or the key of an account that has just been made. The two that wait for a person stop waiting.

mod account;
mod errand;
mod pools;

use std::sync::Arc;

use n0_future::task::spawn;
use rockpool_proto::PoolId;
use rockpool_proto::meta::v1::DeviceType;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{Semaphore, mpsc};

use crate::api::{ApiError, ErrorCode, LINE_BYTES_MAX};
use crate::client::Cluster;
use crate::home::Home;
use crate::pool::Call;
use crate::pool::lines::{self, Heard};
use errand::{Approval, Errand};

/// Requests of the desk's that one page has under way, aborted ones included.
const ERRANDS_MAX: usize = 64;

/// What a device says of itself.
pub struct About {
    /// `Browser` is a tab.
    pub kind: DeviceType,
    /// A name to suggest for it.
    pub device_name: String,
    /// Where downloads go.
    pub downloads_folder: String,
    /// Where pictures go that are only looked at.
    pub previews_folder: String,
}

/// Where a desk stands: in the program, or in a tab.
#[async_trait::async_trait]
pub trait Host: Send + Sync {
    /// The device's home.
    fn home(&self) -> &Home;
    /// What it is.
    fn about(&self) -> About;
    /// The client of the cluster that the home knows.
    fn cluster(&self) -> Result<Cluster, ApiError>;
    /// Makes the cluster at a `rockpool://` address the home's.
    async fn add_server(&self, address: &str) -> Result<(), ApiError>;
    /// Opens a pool, after closing any other.
    async fn open(&self, pool: PoolId, name: &str) -> Result<(), ApiError>;
    /// Hands a call to the open pool, or answers it `Unavailable`.
    async fn call(&self, call: Call);
    /// Whether the device and its network are fit.
    async fn doctor(&self) -> Result<Value, ApiError>;
}

#[derive(Deserialize)]
#[serde(untagged)]
enum DeskRequest {
    Account(account::Request),
    Pools(pools::Request),
}

/// Serves one page until it asks or listens no more.
pub async fn serve(host: Arc<dyn Host>, mut requests: mpsc::Receiver<String>, replies: mpsc::Sender<String>) {
    let (mut asking, mut answers) = lines::connection();
    let (errands, approval) = (Arc::new(Semaphore::new(ERRANDS_MAX)), Approval::default());
    let read = async {
        while let Some(line) = requests.recv().await.filter(|line| line.len() <= LINE_BYTES_MAX) {
            match asking.hear(line.as_bytes()).await {
                Heard::Call(call) => host.call(call).await,
                Heard::Abort => {}
                Heard::Other { id, caller, refusal } => {
                    match (serde_json::from_str(&line), errands.clone().try_acquire_owned()) {
                        (Err(_), _) => caller.answer(Err(refusal)),
                        (_, Err(_)) => {
                            caller.answer(Err(ApiError::new(ErrorCode::Limit, "too much is asked at once. Try again")));
                        }
                        (Ok(request), Ok(one)) => {
                            let (host, replies, approval) = (host.clone(), replies.clone(), approval.clone());
                            spawn(async move {
                                run(Errand { host, id, caller, replies, approval }, request).await;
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

async fn run(errand: Errand, request: DeskRequest) {
    let answer = match request {
        DeskRequest::Account(request) => Box::pin(account::answer(&errand, request)).await,
        DeskRequest::Pools(request) => Box::pin(pools::answer(&errand, request)).await,
    };
    match answer {
        Ok(Value::Null) => errand.say("ok", json!("done")).await,
        Ok(value) => errand.say("ok", json!({ "value": value })).await,
        Err(error) => errand.say("error", json!(error)).await,
    }
}
