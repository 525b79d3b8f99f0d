//! Logs, hooks and traces.

use std::fmt::Display;
use std::sync::Arc;

use opentelemetry::trace::{SpanKind, TraceContextExt, Tracer};
use opentelemetry::{Context, KeyValue, global};
use parking_lot::Mutex;

use super::request::Request;
use crate::error::Error;

pub(crate) type ErrorHook = Arc<dyn Fn(&Error) + Send + Sync>;

/// The state of the client's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum State {
    /// A member responds.
    Connected,
    /// An attempt has failed. Locks are still valid.
    Suspended,
    /// A session has ended, with all that it held.
    Lost,
}

#[derive(Default)]
pub(crate) struct Diagnostics {
    pub(crate) on_state: Option<Box<dyn Fn(State) + Send + Sync>>,
    pub(crate) on_error: Option<ErrorHook>,
    state: Mutex<Option<State>>,
}

impl Diagnostics {
    pub(crate) fn set_state(&self, state: State) {
        let Some(hook) = &self.on_state else { return };
        // The lock keeps the calls in order.
        let mut current = self.state.lock();
        if current.replace(state) != Some(state) {
            hook(state);
        }
    }

    pub(crate) fn report(&self, task: &dyn Display, error: &Error) {
        tracing::warn!(%task, %error, "background work failed");
        if let Some(hook) = &self.on_error {
            hook(error);
        }
    }
}

/// Continues the caller's trace, if it has one. The span ends with the returned context.
pub(crate) fn start_span(request: Request) -> (Request, Option<Context>) {
    if !Context::map_current(|current| current.span().span_context().is_valid()) {
        return (request, None);
    }
    let tracer = global::tracer("quorate");
    let path = request.path.split('?').next().unwrap_or_default();
    let span = tracer
        .span_builder(format!("quorate {}", request.method))
        .with_kind(SpanKind::Client)
        .with_attributes([
            KeyValue::new("http.request.method", request.method.to_string()),
            KeyValue::new("quorate.path", path.to_owned()),
        ])
        .start(&tracer);
    let context = Context::current_with_span(span);
    let ids = context.span().span_context().clone();
    let parent = format!(
        "00-{}-{}-{:02x}",
        ids.trace_id(),
        ids.span_id(),
        ids.trace_flags()
    );
    (request.header("traceparent", &parent), Some(context))
}
