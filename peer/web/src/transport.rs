//! The transport to the node that served the page: gRPC-web for calls, and a WebSocket for each bidirectional
//! stream.

use futures::StreamExt as _;
use futures::stream::BoxStream;
use js_sys::Uint8Array;
use prost::Message;
use rockpool_device::client::{Channel, Incoming, IncomingPipe, Transport};
use rockpool_proto::internal::meta::v1::PipeMessage;
use rockpool_proto::meta::v1::ToCluster;
use send_wrapper::SendWrapper;
use tokio::sync::mpsc;
use tonic::body::Body;
use tonic::{Code, Request, Status};
use tower::ServiceExt as _;
use wasm_bindgen::JsCast as _;
use wasm_bindgen_futures::spawn_local;

use crate::browser::{Browser, Socket};

const CLUSTER_UNREACHABLE_MESSAGE: &str = "the cluster can't be reached. Talking and transfers on direct links go on; logging in, joining \
    and inviting wait until it is back";

pub(crate) struct WebTransport {
    pub(crate) browser: SendWrapper<Browser>,
    pub(crate) origin: String,
}

#[async_trait::async_trait]
impl Transport for WebTransport {
    /// Ignores the address: a page has one origin, and DNS decides which node serves it.
    async fn connect(&self, _: &str) -> Result<Channel, String> {
        let client = tonic_web_wasm_client::Client::new(self.origin.clone());
        Ok(Channel::new(tower::service_fn(move |request: http::Request<Body>| {
            let call = client.clone().oneshot(request);
            SendWrapper::new(async {
                Ok(call.await.map_err(|_| Status::unavailable(CLUSTER_UNREACHABLE_MESSAGE))?.map(Body::new))
            })
        })))
    }

    async fn attach(&self, _: Channel, outgoing: Request<mpsc::Receiver<ToCluster>>) -> Result<Incoming, Status> {
        SendWrapper::new(async { open_stream(self.browser.socket("/attach"), outgoing).await }).await
    }

    async fn pipe(&self, _: Channel, outgoing: Request<mpsc::Receiver<PipeMessage>>) -> Result<IncomingPipe, Status> {
        SendWrapper::new(async { open_stream(self.browser.socket("/pipe"), outgoing).await }).await
    }
}

async fn open_stream<Up: Message + 'static, Down: Message + Default + 'static>(
    socket: Socket,
    outgoing: Request<mpsc::Receiver<Up>>,
) -> Result<BoxStream<'static, Result<Down, Status>>, Status> {
    socket.send(outgoing.metadata().get("authorization").and_then(|it| it.to_str().ok()).unwrap_or_default().into());
    let (reader, mut outgoing) = (Reader(socket.clone()), outgoing.into_inner());
    spawn_local(async move {
        while let Some(message) = outgoing.recv().await {
            socket.send(Uint8Array::from(&message.encode_to_vec()[..]).into());
        }
        socket.send("end".into());
    });
    // The node's first WebSocket message is a status that reports whether it accepted the stream.
    reader.next::<Down>().await?;
    let incoming =
        futures::stream::try_unfold(reader, |reader| async { Ok(reader.next().await?.map(|it| (it, reader))) });
    Ok(SendWrapper::new(incoming).boxed())
}

/// The receiving half of a stream. Dropping it closes the socket.
struct Reader(Socket);

#[derive(serde::Deserialize)]
struct StreamStatus {
    code: i32,
    message: String,
}

impl Reader {
    /// Returns the next message from the cluster, or `None` for an OK status.
    async fn next<Down: Message + Default>(&self) -> Result<Option<Down>, Status> {
        let message = self.0.next().await;
        if let Some(bytes) = message.dyn_ref::<Uint8Array>() {
            return Down::decode(&bytes.to_vec()[..]).map(Some).map_err(|error| Status::internal(error.to_string()));
        }
        match message.as_string().and_then(|text| serde_json::from_str(&text).ok()) {
            Some(StreamStatus { code: 0, .. }) => Ok(None),
            Some(StreamStatus { code, message }) => Err(Status::new(Code::from(code), message)),
            None => Err(Status::unavailable(CLUSTER_UNREACHABLE_MESSAGE)),
        }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.0.close();
    }
}
