//! Sampled tracing, exported to an OpenTelemetry collector by OTLP over gRPC.
//!
//! ```text
//!   Tracer::sample ──> Span ── child ──> Span       each is sent when it is dropped
//!                        └──> a bounded queue ──> one task ──> the collector
//! ```
//!
//! Nothing waits for the collector: spans that overflow the queue or fail to export are counted and dropped. Without a
//! collector there is no queue and no task, and requesting a span costs one comparison.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use crate::log_target;
use opentelemetry::trace::{SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceId, TraceState};
use opentelemetry::{InstrumentationScope, KeyValue, Value};
use opentelemetry_otlp::{SpanExporter, WithExportConfig, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{SpanData, SpanExporter as _};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Capacity of the queue of spans awaiting export.
const QUEUE_SPANS_MAX: usize = 4_096;
/// Maximum spans per export call.
const BATCH_SPANS_MAX: usize = 512;
/// How long spans accumulate after an export that failed or was not a full batch.
const EXPORT_BATCH_DELAY: Duration = Duration::from_millis(500);
/// Timeout for one export call.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a stopping node tries to export the remaining spans.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);
/// Step of the sampling sequence: 2^64 divided by the golden ratio. Its multiples are evenly spread, and do not fall
/// into step with periodic workloads.
const SAMPLING_SEQUENCE_STEP: u64 = 0x9e37_79b9_7f4a_7c15;
const SERVICE_NAME: &str = "rockpool-node";

tokio::task_local! {
    /// The span of the call that the current task is serving.
    static CURRENT_SPAN: SpanParent;
}

/// Starts sampled traces. The default tracer is disabled.
#[derive(Clone, Default)]
pub struct Tracer(Option<Arc<Shared>>);

struct Shared {
    queue: mpsc::Sender<SpanData>,
    /// The sampling threshold: work is traced if its value in the sampling sequence is lower.
    threshold: u64,
    draw: AtomicU64,
    dropped: AtomicU64,
}

impl Tracer {
    /// Creates a tracer that samples this `share` of all work, and the task that exports to `endpoint` until `stop`.
    pub fn start(
        endpoint: &str,
        share: f64,
        cluster: String,
        node: String,
        stop: CancellationToken,
    ) -> Result<(Tracer, impl Future<Output = ()> + use<>), String> {
        let endpoint =
            tonic::transport::Endpoint::from_shared(endpoint.to_owned()).map_err(|error| error.to_string())?;
        let channel = endpoint.connect_with_connector_lazy(rockpool_os::Connector(EXPORT_TIMEOUT));
        let exporter = SpanExporter::builder().with_tonic().with_channel(channel).with_timeout(EXPORT_TIMEOUT);
        let mut exporter = exporter.build().map_err(|error| error.to_string())?;
        let resource = Resource::builder().with_service_name(SERVICE_NAME).with_attributes([
            KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
            KeyValue::new("service.namespace", cluster),
            KeyValue::new("service.instance.id", node),
        ]);
        exporter.set_resource(&resource.build());
        let (queue, spans) = mpsc::channel(QUEUE_SPANS_MAX);
        let threshold = (share * u64::MAX as f64) as u64;
        let shared = Arc::new(Shared { queue, threshold, draw: 0.into(), dropped: 0.into() });
        Ok((Tracer(Some(Arc::clone(&shared))), run_export_loop(exporter, spans, shared, stop)))
    }

    /// Starts the root span of a trace, if this work is sampled.
    pub fn start_sampled_trace(&self) -> Option<Span> {
        let shared = self.0.as_ref()?;
        if shared.draw.fetch_add(SAMPLING_SEQUENCE_STEP, Ordering::Relaxed) >= shared.threshold {
            return None;
        }
        let trace = TraceId::from_bytes(random_bytes()?);
        SpanParent { shared: Arc::clone(shared), trace, span: SpanId::INVALID }.start_child_span("", SpanKind::Server)
    }

    /// Returns the number of spans that never reached the collector.
    pub(crate) fn dropped_span_count(&self) -> u64 {
        self.0.as_ref().map_or(0, |shared| shared.dropped.load(Ordering::Relaxed))
    }
}

fn random_bytes<const N: usize>() -> Option<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).ok().map(|()| bytes)
}

async fn run_export_loop(
    exporter: SpanExporter,
    mut spans: mpsc::Receiver<SpanData>,
    shared: Arc<Shared>,
    stop: CancellationToken,
) {
    let sending = async {
        let mut failing = false;
        loop {
            let mut batch = Vec::new();
            let count = tokio::select! {
                biased;
                count = spans.recv_many(&mut batch, BATCH_SPANS_MAX) => count,
                () = stop.cancelled() => return,
            };
            let sent = match timeout(EXPORT_TIMEOUT, exporter.export(batch)).await {
                Ok(sent) => sent.map_err(|error| error.to_string()),
                Err(_) => Err("it does not answer".to_owned()),
            };
            match (&sent, std::mem::replace(&mut failing, sent.is_err())) {
                (Err(error), false) => {
                    tracing::warn!(target: log_target!(), %error, "traces are dropped until the --otlp collector accepts them")
                }
                (Ok(()), true) => tracing::info!(target: log_target!(), "the collector accepts traces again"),
                _ => {}
            }
            if failing {
                shared.dropped.fetch_add(count as u64, Ordering::Relaxed);
            }
            if failing || count < BATCH_SPANS_MAX {
                stop.run_until_cancelled(sleep(EXPORT_BATCH_DELAY)).await;
            }
        }
    };
    let overdue = async {
        stop.cancelled().await;
        sleep(SHUTDOWN_TIMEOUT).await;
    };
    tokio::select! {
        () = sending => {}
        () = overdue => {}
    }
}

/// The trace context that a span passes to its children.
#[derive(Clone)]
struct SpanParent {
    shared: Arc<Shared>,
    trace: TraceId,
    span: SpanId,
}

impl SpanParent {
    fn start_child_span(&self, name: &'static str, kind: SpanKind) -> Option<Span> {
        Some(Span(Box::new(SpanState {
            own: SpanParent { span: SpanId::from_bytes(random_bytes()?), ..self.clone() },
            parent: self.span,
            kind,
            name: name.into(),
            began: SystemTime::now(),
            attributes: Vec::new(),
            status: Status::Unset,
        })))
    }
}

/// A trace span, which ends when it is dropped. It is boxed so that `Option<Span>` takes one word.
pub struct Span(Box<SpanState>);

struct SpanState {
    own: SpanParent,
    parent: SpanId,
    kind: SpanKind,
    name: Cow<'static, str>,
    began: SystemTime,
    attributes: Vec<KeyValue>,
    status: Status,
}

impl Span {
    /// Starts a child span.
    pub fn child(&self, name: &'static str) -> Option<Span> {
        self.0.own.start_child_span(name, SpanKind::Internal)
    }

    /// Starts a child of the span that the current task runs [`within`](Span::within), if there is one.
    pub(crate) fn child_of_current(name: &'static str) -> Option<Span> {
        CURRENT_SPAN.try_with(|current| current.start_child_span(name, SpanKind::Internal)).ok()?
    }

    pub fn in_scope<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT_SPAN.scope(self.0.own.clone(), work)
    }

    pub fn set_name(&mut self, name: String) {
        self.0.name = name.into();
    }

    pub fn set_attribute(&mut self, key: &'static str, value: impl Into<Value>) {
        self.0.attributes.push(KeyValue::new(key, value));
    }

    /// Marks the span as failed with an error code. Messages are never recorded, because they quote user data.
    pub fn mark_failed(&mut self, code: &str) {
        self.set_attribute("error.type", code.to_owned());
        self.0.status = Status::error(code.to_owned());
    }
}

impl Drop for SpanState {
    fn drop(&mut self) {
        let SpanParent { shared, trace, span } = &self.own;
        let data = SpanData {
            span_context: SpanContext::new(*trace, *span, TraceFlags::SAMPLED, false, TraceState::NONE),
            parent_span_id: self.parent,
            parent_span_is_remote: false,
            span_kind: self.kind.clone(),
            name: std::mem::take(&mut self.name),
            start_time: self.began,
            end_time: SystemTime::now().max(self.began),
            attributes: std::mem::take(&mut self.attributes),
            dropped_attributes_count: 0,
            events: Default::default(),
            links: Default::default(),
            status: std::mem::take(&mut self.status),
            instrumentation_scope: InstrumentationScope::builder(SERVICE_NAME).build(),
        };
        if shared.queue.try_send(data).is_err() {
            shared.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn samples_configured_share_and_drops_spans_over_queue_limit() {
        assert!(Tracer::default().start_sampled_trace().is_none());
        for (share, expected) in [(0.0, 0), (0.01, 100), (1.0, 10_000)] {
            let started = Tracer::start("http://127.0.0.1:1", share, "c".into(), "n1".into(), CancellationToken::new());
            let (tracer, _never_run) = started.unwrap();
            let sampled = (0..10_000).filter_map(|_| tracer.start_sampled_trace()).count();
            assert!(sampled.abs_diff(expected) <= expected / 20, "{sampled} at {share}");
            assert_eq!(tracer.dropped_span_count(), sampled.saturating_sub(QUEUE_SPANS_MAX) as u64);
        }
    }
}
