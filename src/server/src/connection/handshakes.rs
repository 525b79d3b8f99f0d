//! Schedules TLS handshakes with clients.
//!
//! When a member fails, all of its clients arrive at the same time, and each handshake costs about
//! a millisecond of CPU time. A plain queue would grow until clients started timing out. The member
//! would then waste its time on abandoned connections while the clients retried with new ones. We
//! prevent this in three ways:
//!
//! - If the client has already closed the connection, we drop it before doing any cryptography.
//! - Like CoDel (RFC 8289), we serve a burst in full but shed a standing queue. Once the queue has
//!   been long for a whole handshake deadline, we reject any `ClientHello` that has been queued for
//!   more than a second.
//! - Handshakes that have already started continue in a second queue, so they never wait behind a
//!   `ClientHello`.
//!
//! Time spent on the network never counts as queue time, so clients on slow links can still
//! connect. Time spent in the first queue never counts toward the deadline, so we don't start a
//! handshake only to close it.
//!
//! See <https://www.rfc-editor.org/rfc/rfc8289>.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use admission::LogThrottle;
use net::socket::Stream;
use parking_lot::Mutex;
use tokio::io::Interest;
use tokio::time::{Instant, timeout};

use crate::connection::protocol_sniff::reject_plain;
use crate::wake_queue::{Task, WakeQueue};

/// A queue up to this length counts as short, and never rejects anything. If a short queue is slow,
/// that must be because the member was paused, not because it's overloaded, so rejecting handshakes
/// would save almost nothing.
const SHORT_QUEUE_MAX: usize = 64;

/// How long a `ClientHello` may wait in a standing queue. This leaves the rest of the client's
/// timeout (usually at least three seconds) for the handshake and the request.
const OVERLOAD_WAIT_MAX: Duration = Duration::from_secs(1);

/// Throttles the warning, since an overloaded member rejects thousands of handshakes.
static WARNINGS: LogThrottle = LogThrottle::new(Duration::from_secs(10));

/// The handshake queues shared by all client ports. They keep handshakes from delaying Raft and
/// keepalives.
#[derive(Debug)]
pub(super) struct Handshakes {
    deadline: Duration,
    /// Handshakes that we haven't started working on, although their first bytes have arrived.
    hellos: Arc<WakeQueue>,
    /// The later steps of handshakes that have already started.
    begun: Arc<WakeQueue>,
    backlog: Mutex<Backlog>,
}

/// Tracks the length of the hello queue.
#[derive(Debug, Default)]
struct Backlog {
    length: usize,
    /// When the length rose above [`SHORT_QUEUE_MAX`]. This is only set for as long as it stays
    /// above that level.
    long_since: Option<Instant>,
}

/// A guard that counts one hello in the backlog until it's dropped.
struct Waiting<'a>(&'a Mutex<Backlog>);

impl Handshakes {
    /// Creates queues that give each client `deadline` to complete its handshake.
    pub(super) fn new(deadline: Duration) -> Self {
        Self {
            deadline,
            hellos: Arc::default(),
            begun: Arc::default(),
            backlog: Mutex::default(),
        }
    }

    /// Runs `handshake` once the client's first bytes have made it through the queue.
    ///
    /// # Errors
    ///
    /// Returns an error and closes the connection if the client disconnects, is too slow, or sends
    /// plain HTTP, if the member is overloaded, or if `handshake` fails.
    pub(super) async fn run<T, F>(
        &self,
        task: &Task,
        mut stream: Stream,
        handshake: impl FnOnce(Stream) -> F,
    ) -> io::Result<T>
    where
        F: Future<Output = io::Result<T>>,
    {
        let accepted_at = Instant::now();
        timeout(self.deadline, first_bytes(&mut stream)).await??;
        let time_left = self.deadline.saturating_sub(accepted_at.elapsed());
        self.wait_in_queue(task).await?;
        // The client may have timed out while it was queued, so check again before doing any
        // cryptography.
        ensure_open(&stream).await?;
        // Joining only affects later wakeups. The first step of the handshake runs in this poll,
        // under the hello's permit, and the remaining steps go through the second queue.
        task.join(Arc::clone(&self.begun));
        let finished = timeout(time_left, Box::pin(handshake(stream))).await;
        task.leave();
        finished?
    }

    /// Waits for this hello's turn, and returns an error if it has to be rejected.
    async fn wait_in_queue(&self, task: &Task) -> io::Result<()> {
        let queued_at = Instant::now();
        let _waiting = Waiting::new(&self.backlog);
        task.wait_for_permit(&self.hellos).await;
        let long_since = self.backlog.lock().long_since;
        let is_overloaded = long_since.is_some_and(|since| since.elapsed() >= self.deadline);
        if !is_overloaded || queued_at.elapsed() <= OVERLOAD_WAIT_MAX {
            return Ok(());
        }
        if let Some(left_out) = WARNINGS.admit() {
            tracing::warn!(
                left_out,
                "too many TLS handshakes; rejected one that had been queued for over a second"
            );
        }
        Err(ErrorKind::ConnectionRefused.into())
    }
}

impl<'a> Waiting<'a> {
    fn new(backlog: &'a Mutex<Backlog>) -> Self {
        let mut counted = backlog.lock();
        counted.length += 1;
        if counted.length == SHORT_QUEUE_MAX + 1 {
            counted.long_since = Some(Instant::now());
        }
        Self(backlog)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let mut backlog = self.0.lock();
        backlog.length -= 1;
        if backlog.length == SHORT_QUEUE_MAX {
            backlog.long_since = None;
        }
    }
}

/// Waits for the client's first bytes and checks that it's still connected.
///
/// After a member has been paused, the kernel holds thousands of connections whose clients are
/// gone. This filters them out before they enter the queue.
async fn first_bytes(stream: &mut Stream) -> io::Result<()> {
    if let Stream::Left(tcp) = &mut *stream {
        reject_plain(tcp).await?;
    }
    ensure_open(stream).await
}

/// Waits until the stream is readable. Fails if the client has closed its side, since it then can't
/// complete a handshake.
///
/// We check readiness instead of reading, because a read would return all of the client's earlier
/// bytes before it reported the close.
async fn ensure_open(stream: &Stream) -> io::Result<()> {
    let ready = match stream {
        Stream::Left(tcp) => tcp.ready(Interest::READABLE).await?,
        Stream::Right(unix) => unix.ready(Interest::READABLE).await?,
    };
    if ready.is_read_closed() {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::FutureExt;
    use futures::future::try_join_all;
    use tokio::io::AsyncWriteExt;
    use tokio::net::UnixStream;
    use tokio::task::{JoinHandle, yield_now};
    use tokio::time::advance;

    use super::*;

    const DEADLINE: Duration = Duration::from_secs(5);

    /// A deadline that's long enough to outlast any stall when a test uses the real clock.
    const NO_DEADLINE: Duration = Duration::from_secs(3600);

    /// Queues `count` hellos, each of which takes `cost` on the paused clock. Each task returns
    /// whether its hello was served.
    fn hellos(handshakes: &Arc<Handshakes>, count: usize, cost: Duration) -> Vec<JoinHandle<bool>> {
        let start = |_| {
            let handshakes = Arc::clone(handshakes);
            let task = Task::default();
            tokio::spawn(task.clone().run(async move {
                let is_served = handshakes.wait_in_queue(&task).await.is_ok();
                if is_served {
                    // The first poll is enough to advance the clock.
                    _ = advance(cost).now_or_never();
                }
                is_served
            }))
        };
        (0..count).map(start).collect()
    }

    async fn served(hellos: Vec<JoinHandle<bool>>) -> usize {
        let outcomes = try_join_all(hellos).await.unwrap();
        outcomes.into_iter().filter(|is_served| *is_served).count()
    }

    async fn until_queued(handshakes: &Handshakes) {
        while handshakes.backlog.lock().length == 0 {
            yield_now().await;
        }
    }

    /// Returns both ends of a connection, the client's and the member's. The client has already
    /// sent the first byte of a hello.
    async fn connection() -> (UnixStream, Stream) {
        let (mut client, member) = UnixStream::pair().unwrap();
        client.write_all(&[22]).await.unwrap();
        (client, Stream::Right(member))
    }

    #[tokio::test(start_paused = true)]
    async fn handshake_burst_within_deadline_is_fully_served() {
        let handshakes = Arc::new(Handshakes::new(DEADLINE));
        for _ in 0..3 {
            let burst = hellos(&handshakes, 490, Duration::from_millis(10));
            assert_eq!(served(burst).await, 490);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_member_still_serves_short_handshake_queue() {
        let handshakes = Arc::new(Handshakes::new(DEADLINE));
        let few = hellos(&handshakes, SHORT_QUEUE_MAX, DEADLINE);
        assert_eq!(served(few).await, SHORT_QUEUE_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn persistent_backlog_drops_old_hellos_and_serves_new_ones() {
        let handshakes = Arc::new(Handshakes::new(DEADLINE));
        let cost = Duration::from_millis(10);
        let began_at = Instant::now();
        let old = hellos(&handshakes, 2000, cost);
        while began_at.elapsed() < DEADLINE {
            yield_now().await;
        }
        let new = hellos(&handshakes, 90, cost);
        assert_eq!((served(old).await, served(new).await), (500, 90));
    }

    #[tokio::test]
    async fn handshake_is_skipped_when_queued_client_disconnects() {
        let handshakes = Arc::new(Handshakes::new(NO_DEADLINE));
        let (client, stream) = connection().await;
        let task = Task::default();
        let run = handshakes.run(&task, stream, |_| async { Ok(()) });
        // This runs in the same task, so the client disconnects before the hello is polled again.
        let leave = async {
            until_queued(&handshakes).await;
            drop(client);
        };
        let (outcome, ()) = futures::future::join(run, leave).await;
        assert_eq!(outcome.unwrap_err().kind(), ErrorKind::UnexpectedEof);
    }

    #[tokio::test]
    async fn handshake_in_progress_runs_ahead_of_queued_hellos() {
        const HELLOS: usize = 1000;
        let handshakes = Arc::new(Handshakes::new(NO_DEADLINE));
        let (_client, stream) = connection().await;
        let others = Arc::<AtomicUsize>::default();
        let task = Task::default();
        let spawned = tokio::spawn(task.clone().run(async move {
            let handshake = async {
                for _ in 0..HELLOS {
                    let (handshakes, others) = (Arc::clone(&handshakes), Arc::clone(&others));
                    let task = Task::default();
                    tokio::spawn(task.clone().run(async move {
                        handshakes.wait_in_queue(&task).await.unwrap();
                        others.fetch_add(1, Ordering::Relaxed);
                    }));
                }
                while others.load(Ordering::Relaxed) == 0 {
                    yield_now().await;
                }
                // Take one more step now that all the other hellos are queued.
                yield_now().await;
                Ok(handshakes.backlog.lock().length)
            };
            handshakes.run(&task, stream, |_| handshake).await.unwrap()
        }));
        assert!(spawned.await.unwrap() > 0);
    }
}
