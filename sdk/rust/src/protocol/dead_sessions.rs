//! Deletes the sessions of processes that have provably died, so that nobody has to wait for those
//! sessions to expire. A failure here never fails a call, and is left to the next scan.

use std::convert::Infallible;
use std::fs;
use std::future::pending;
use std::sync::Weak;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::iter;
use http::Method;
use tokio::time::{sleep, timeout};

use super::context::Context;
use super::session::{Session, is_absent, session_request};
use super::session_dir::SessionDir;
use super::socket::Refusing;
use crate::error::{Error, Problem};

const SCAN_INTERVAL: Duration = Duration::from_millis(500);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// The interval grows to this while scans achieve nothing, as when we can't open a session.
const IDLE_INTERVAL_MAX: Duration = Duration::from_secs(8);
/// How many deletions can be in flight. Each one needs its own connection.
const DELETIONS_MAX: usize = 8;

/// Asks for a scan whenever a socket looks dead, so that a process with no work of its own still
/// frees its predecessor's locks.
pub(super) async fn watch_while_idle(context: Weak<Context>) {
    let mut delay = IDLE_INTERVAL;
    while let Some(context) = context.upgrade()
        && let Some(dir) = context.transport.session_dir()
    {
        let is_clean = !dir.find_refusing().await.is_ok_and(|it| !it.is_empty());
        if is_clean {
            delay = IDLE_INTERVAL;
        } else {
            // We need a session to learn which cluster and namespace the sockets must match.
            context.shared_session().blocked.notify_one();
        }
        drop(context);
        sleep(delay).await;
        if !is_clean {
            delay = IDLE_INTERVAL_MAX.min(delay * 2);
        }
    }
}

impl Session {
    /// Scans the session directory and unblocks this session's users. It then scans again whenever
    /// a lock is held by someone else.
    pub(super) async fn close_dead_sessions(&self, dir: &SessionDir, scope: &str) -> Infallible {
        let scans = async {
            self.scan(dir, scope).await;
            self.ready.cancel();
            loop {
                if !self.ledger.lock().has_waiters() {
                    self.blocked.notified().await;
                }
                self.scan(dir, scope).await;
                sleep(SCAN_INTERVAL).await;
            }
        };
        // A call that's running out of time goes ahead without the first scan.
        let hurry = async {
            self.skip_backoff.notified().await;
            self.ready.cancel();
            pending().await
        };
        tokio::select! {
            never = scans => never,
            never = hurry => never,
        }
    }

    async fn scan(&self, dir: &SessionDir, scope: &str) {
        let _permit = dir.scanning.acquire().await;
        let dead = match dir.find_dead(scope).await {
            Ok(dead) => dead,
            Err(error) => return tracing::debug!(%error, "failed to scan the session directory"),
        };
        let deletions =
            iter(dead).for_each_concurrent(DELETIONS_MAX, |socket| self.delete_dead(dir, socket));
        let _ = timeout(self.transport.options.timeout, deletions).await;
    }

    async fn delete_dead(&self, dir: &SessionDir, socket: Refusing) {
        let id = &socket.id;
        let request = session_request(id, Method::DELETE, "").query("lost", "true");
        match self.transport.send(request).await {
            Ok(_) => tracing::info!(session = id, "closed the session of a dead process"),
            Err(error) if is_absent(&error) => {}
            Err(Error::Problem(error @ Problem { status: 403, .. })) => {
                tracing::warn!(
                    session = id,
                    %error,
                    "not allowed to close the session of a dead process; leaving it to expire"
                );
                return dir.ignore(socket);
            }
            Err(error) => {
                let message = "failed to close the session of a dead process";
                return tracing::debug!(session = id, %error, message);
            }
        }
        // Another process may have removed the socket first.
        let _ = fs::remove_file(socket.path);
    }
}
