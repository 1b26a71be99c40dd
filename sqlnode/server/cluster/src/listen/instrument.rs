//! Middleware that counts, times and traces devices' gRPC calls, up to the response headers. It records neither the
//! caller nor the arguments.

use std::sync::Arc;
use std::time::Instant;

use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use rockpool_database::metrics::Metrics;
use tonic::Code;
use tonic::service::Routes;

/// Path prefix of the gRPC services for devices.
const DEVICE_PATH_PREFIX: &str = "/rockpool.meta.";

/// Adds metrics and tracing to the routes.
pub fn with_instrumentation(routes: Routes, metrics: Arc<Metrics>) -> Routes {
    routes.into_axum_router().layer(from_fn_with_state(metrics, instrument_call)).into()
}

async fn instrument_call(State(metrics): State<Arc<Metrics>>, request: Request, next: Next) -> Response {
    if !request.uri().path().starts_with(DEVICE_PATH_PREFIX) {
        return next.run(request).await;
    }
    let began = Instant::now();
    let response = match metrics.tracer().start_sampled_trace() {
        None => next.run(request).await,
        Some(mut span) => {
            let method = request.uri().path()[1..].to_owned();
            // Give the span a generic name at first: the method name is untrusted input until it turns out to be
            // implemented.
            span.set_name("grpc".to_owned());
            span.set_attribute("rpc.system.name", "grpc");
            let response = span.in_scope(next.run(request)).await;
            let code = grpc_status_code(&response);
            if code != Code::Unimplemented {
                span.set_attribute("rpc.method", method.clone());
                span.set_name(method);
            }
            if code != Code::Ok {
                span.mark_failed(&format!("{code:?}"));
            }
            response
        }
    };
    metrics.record_call(grpc_status_code(&response), began.elapsed());
    response
}

/// Returns a response's gRPC status code. An error carries it in the headers, and a success only in the trailers.
fn grpc_status_code(response: &Response) -> Code {
    response.headers().get("grpc-status").map_or(Code::Ok, |code| Code::from_bytes(code.as_bytes()))
}
