//! The calls of devices are counted, timed and traced, up to the head of their answer. Nothing says who called, or with what.

use std::sync::Arc;
use std::time::Instant;

use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use tonic::Code;
use tonic::service::Routes;

use crate::metrics::Metrics;

/// How the paths of the devices' services begin.
const OF_DEVICES: &str = "/rockpool.meta.";

/// The same routes, watched.
pub(crate) fn watched(routes: Routes, metrics: Arc<Metrics>) -> Routes {
    routes.into_axum_router().layer(from_fn_with_state(metrics, watch)).into()
}

async fn watch(State(metrics): State<Arc<Metrics>>, request: Request, next: Next) -> Response {
    if !request.uri().path().starts_with(OF_DEVICES) {
        return next.run(request).await;
    }
    let began = Instant::now();
    let response = match metrics.tracer().sample() {
        None => next.run(request).await,
        Some(mut span) => {
            let method = request.uri().path()[1..].to_owned();
            // Until it has turned out to be one of ours, a method's name is a stranger's text.
            span.name("grpc".to_owned());
            span.set("rpc.system.name", "grpc");
            let response = span.within(next.run(request)).await;
            let code = code_of(&response);
            if code != Code::Unimplemented {
                span.set("rpc.method", method.clone());
                span.name(method);
            }
            if code != Code::Ok {
                span.fail(&format!("{code:?}"));
            }
            response
        }
    };
    metrics.call_answered(code_of(&response), began.elapsed());
    response
}

/// A refusal has its code in the head; a success has it at the end.
fn code_of(response: &Response) -> Code {
    response.headers().get("grpc-status").map_or(Code::Ok, |code| Code::from_bytes(code.as_bytes()))
}
