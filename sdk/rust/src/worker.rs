//! Background work that runs the program's functions, and its drain.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use dial::BoxError;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::client::{DRAIN, Quorate};
use crate::error::{Error, Result};
use crate::protocol::context::IN_HANDLER;
use crate::protocol::time::RELEASE_WAIT;

/// Handles a queue, a schedule or an election. After a drop, it continues until the client closes.
#[derive(Debug)]
pub struct Worker {
    signals: Signals,
    task: JoinHandle<()>,
}

#[derive(Clone, Debug)]
pub(crate) struct Signals {
    /// Ends the intake.
    pub(crate) stop: CancellationToken,
    /// Drops the running handlers.
    pub(crate) abort: CancellationToken,
}

impl Worker {
    pub(crate) fn spawn<F>(client: &Quorate, run: impl FnOnce(Signals) -> F) -> Result<Self>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let context = &client.context;
        context.check_open()?;
        let signals = Signals {
            stop: context.closing.child_token(),
            abort: context.drain_ended.child_token(),
        };
        let task = context.workers.spawn(run(signals.clone()));
        Ok(Self { signals, task })
    }

    /// Takes no more work, and waits up to 30 seconds for the running handlers.
    /// [`Self::stop_within`] takes another limit.
    pub async fn stop(self) {
        self.stop_within(DRAIN).await;
    }

    /// Takes no more work, and waits up to `drain` for the running handlers. Then it drops them,
    /// and gives their messages back.
    pub async fn stop_within(mut self, drain: Duration) {
        self.signals.stop.cancel();
        if timeout(drain, &mut self.task).await.is_err() {
            self.signals.abort.cancel();
            let _ = timeout(RELEASE_WAIT, self.task).await;
        }
    }
}

type Outcome = BoxFuture<'static, Result<(), BoxError>>;

/// A function of the program.
pub(crate) struct Handler<T>(Box<dyn Fn(T) -> Outcome + Send + Sync>);

impl<T> Handler<T> {
    pub(crate) fn new<F>(function: impl Fn(T) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        Self(Box::new(move |input| Box::pin(function(input))))
    }

    /// Turns a panic into an error. Otherwise one bad message would end each replica's worker.
    pub(crate) async fn call(&self, input: T) -> Result<()> {
        let call = IN_HANDLER.scope((), async { (self.0)(input).await });
        AssertUnwindSafe(call)
            .catch_unwind()
            .await
            .unwrap_or_else(|_| Err("it panicked".into()))
            .map_err(|error| Error::Handler(error.to_string()))
    }
}
