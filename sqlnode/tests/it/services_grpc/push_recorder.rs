//! A push transport that sends nothing, and records the endpoints.

use std::time::Duration;

use rockpool_metadata::web_push::PushTransport;
use tokio::sync::{Mutex, mpsc};

const DEADLINE: Duration = Duration::from_secs(60);

pub(super) struct PushRecorder {
    sender: mpsc::UnboundedSender<String>,
    endpoints: Mutex<mpsc::UnboundedReceiver<String>>,
}

impl PushRecorder {
    pub(super) fn new() -> PushRecorder {
        let (sender, endpoints) = mpsc::unbounded_channel();
        PushRecorder { sender, endpoints: Mutex::new(endpoints) }
    }

    /// Waits for a push, and returns its endpoint.
    pub(super) async fn next(&self) -> String {
        tokio::time::timeout(DEADLINE, self.endpoints.lock().await.recv()).await.expect("no push was sent").unwrap()
    }
}

#[tonic::async_trait]
impl PushTransport for PushRecorder {
    async fn post(&self, endpoint: &str, _: &[(&'static str, String)]) -> Result<u16, String> {
        self.sender.send(endpoint.to_owned()).map(|()| 201).map_err(|error| error.to_string())
    }
}
