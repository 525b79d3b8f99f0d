//! Manages the deadlines, sessions, and shutdown phases that all of a client's calls share.

use std::collections::HashMap;
use std::fmt::{self, Debug, Display};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use futures::stream::{iter, try_unfold};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::dead_sessions::watch_while_idle;
use super::event::Event;
use super::gates::Gates;
use super::options::Options;
use super::request::{Request, Response};
use super::session::{Session, SessionUse};
use super::stream::{Subscription, Updates};
use super::time::{DEADLINE, Limit};
use super::transport::Transport;
use crate::error::{Error, Result};

tokio::task_local! {
    /// Set while a handler or leader function is running. Shutdown lets those functions finish, so
    /// it mustn't interrupt their waits.
    pub(crate) static IN_HANDLER: ();
}

pub(crate) struct Context {
    pub(crate) transport: Arc<Transport>,
    /// Canceled when shutdown starts.
    pub(crate) closing: CancellationToken,
    /// Canceled at the end of the drain period.
    pub(crate) drain_ended: CancellationToken,
    /// The tasks that the drain waits for. There's one for each worker and one for each claim. A
    /// claim's task exits once the claim has been released.
    pub(crate) tasks: TaskTracker,
    /// Holds a token for each configuration until its final report has been sent.
    pub(crate) last_reports: TaskTracker,
    pub(super) gates: Gates,
    /// The limit that this client last declared for each semaphore.
    pub(crate) declared_limits: Mutex<HashMap<String, u32>>,
    /// The session used for all claims, deliveries, and configuration reports.
    shared_session: Mutex<Option<Arc<Session>>>,
    /// The sessions that may not have been deleted yet.
    sessions: Mutex<Vec<Arc<Session>>>,
    /// Refers to this context until we've started watching the session directory.
    unwatched: Mutex<Option<Weak<Self>>>,
}

impl Context {
    pub(crate) fn new(options: Options) -> Result<Arc<Self>> {
        let closing = CancellationToken::new();
        let transport = Arc::new(Transport::new(options, closing.clone())?);
        let context = Arc::new_cyclic(|this| Self {
            unwatched: Mutex::new(Some(this.clone())),
            transport,
            closing,
            drain_ended: CancellationToken::new(),
            tasks: TaskTracker::new(),
            last_reports: TaskTracker::new(),
            gates: Gates::default(),
            declared_limits: Mutex::default(),
            shared_session: Mutex::default(),
            sessions: Mutex::default(),
        });
        context.watch_session_dir();
        Ok(context)
    }

    /// Starts looking for dead processes. A client that was built outside a runtime has to wait for
    /// its first call.
    fn watch_session_dir(&self) {
        if self.transport.session_dir().is_some()
            && let Ok(runtime) = Handle::try_current()
            && let Some(this) = self.unwatched.lock().take()
        {
            let watch = watch_while_idle(this);
            runtime.spawn(self.closing.clone().run_until_cancelled_owned(watch));
        }
    }

    pub(crate) fn options(&self) -> &Options {
        &self.transport.options
    }

    pub(crate) fn report(&self, task: &dyn Display, error: &Error) {
        self.options().diagnostics.report(task, error);
    }

    pub(crate) fn check_open(&self) -> Result<()> {
        if self.closing.is_cancelled() {
            Err(Error::Closed)
        } else {
            Ok(())
        }
    }

    /// Sends a request, giving up after the client's timeout.
    pub(crate) async fn call(&self, request: Request) -> Result<Response> {
        let is_write = !request.method.is_safe();
        let effects = request.effects.clone();
        let time = self.options().timeout.saturating_add(request.poll);
        let mut result = self.within(time, self.transport.send(request)).await;
        if let Err(Error::Unavailable {
            reason,
            outcome_unknown,
        }) = &mut result
        {
            *outcome_unknown = is_write && effects.load(Ordering::SeqCst) > 0;
            // The last failure may be a refused connection, which on its own would be harmless.
            if *outcome_unknown {
                reason.push_str("; the request may have taken effect");
            }
        }
        result
    }

    /// Runs `steps` with a single deadline that covers all of them.
    pub(crate) async fn within<T>(
        &self,
        time: Duration,
        steps: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        self.watch_session_dir();
        let began = Instant::now();
        let route = self.transport.endpoints.for_requests();
        let deadline = Limit::after(time.min(Limit::of_call().remaining()));
        tokio::select! {
            biased;
            () = self.drain_ended.cancelled() => return Err(Error::Closed),
            result = DEADLINE.scope(deadline, steps) => return result,
            () = sleep(time) => {}
        }
        // Treat hitting the deadline as if the endpoint had timed out. Otherwise, a call whose
        // deadline comes before its first attempt times out would never move away from a paused
        // member.
        self.transport.note_deadline(&route);
        Err(self.transport.unavailable(began))
    }

    /// Runs a call that waits for other clients.
    pub(crate) async fn waiting<T>(
        &self,
        limit: Limit,
        steps: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        let call = self.within(limit.call_time(), steps);
        self.end_of_waits()
            .run_until_cancelled(call)
            .await
            .ok_or(Error::Closed)?
    }

    /// Returns the cancellation token that makes the current task's waits fail with
    /// [`Error::Closed`].
    fn end_of_waits(&self) -> &CancellationToken {
        IN_HANDLER
            .try_with(|()| &self.drain_ended)
            .unwrap_or(&self.closing)
    }

    /// Subscribes to an event stream.
    ///
    /// A watch splits a large event into several `part` events followed by a final one. `decode`
    /// receives all of them together.
    pub(crate) fn watch_stream<T: Send + 'static>(
        self: &Arc<Self>,
        request: Request,
        mut decode: impl FnMut(Vec<Event>) -> Result<Vec<T>> + Send + 'static,
    ) -> Updates<T> {
        self.subscribe(request)
            .map(move |events| decode(events?))
            .map_ok(|items| iter(items).map(Ok))
            .try_flatten()
            .boxed()
    }

    fn subscribe(self: &Arc<Self>, request: Request) -> Updates<Vec<Event>> {
        self.watch_session_dir();
        let start = (self.clone(), Subscription::new(request));
        Box::pin(try_unfold(
            start,
            |(context, mut subscription)| async move {
                let next = Box::pin(subscription.next(&context.transport));
                let events = context
                    .end_of_waits()
                    .run_until_cancelled(next)
                    .await
                    .ok_or(Error::Closed)??;
                Ok(Some((events, (context, subscription))))
            },
        ))
    }

    pub(crate) fn shared_session(&self) -> SessionUse {
        let mut shared = self.shared_session.lock();
        // Check the session's deadline before counting this call as one of its users. Otherwise,
        // we'd back off just because an idle session missed its deadline while the process was
        // frozen.
        if let Some(session) = shared.as_ref().filter(|it| it.check().is_ok()) {
            let mut ledger = session.ledger.lock();
            // The idle timeout takes the same lock, so it can't close the session after this check
            // but before we register the new use.
            if session.ending.check().is_ok() {
                return SessionUse::new(session, &mut ledger);
            }
        }
        let session = self.open(Session::new(self.transport.clone()));
        *shared = Some(Arc::clone(&session));
        session
    }

    /// Opens a session for a single group member.
    ///
    /// Deleting the session removes that group member for good, since a delayed request can't
    /// register it again without the session.
    pub(crate) fn dedicated_session(&self) -> SessionUse {
        let mut session = Session::new(self.transport.clone());
        session.is_dedicated = true;
        self.open(session)
    }

    fn open(&self, session: Session) -> SessionUse {
        self.watch_session_dir();
        let session = Arc::new(session);
        let first_use = SessionUse::new(&session, &mut session.ledger.lock());
        let mut sessions = self.sessions.lock();
        sessions.retain(|session| !session.closed.is_cancelled());
        sessions.push(session.clone());
        tokio::spawn(session.run(self.drain_ended.clone()));
        first_use
    }

    pub(crate) async fn close(&self, drain: Duration) {
        self.closing.cancel();
        self.tasks.close();
        let _ = timeout(drain, self.tasks.wait()).await;
        self.last_reports.close();
        self.last_reports.wait().await;
        self.drain_ended.cancel();
        let sessions = self.sessions.lock().clone();
        join_all(sessions.iter().map(|session| session.close())).await;
    }
}

impl Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context")
            .field("endpoints", &self.options().endpoints)
            .finish_non_exhaustive()
    }
}
