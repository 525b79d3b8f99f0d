//! Accepts connections until the server shuts down, and then gives requests a grace period to
//! finish.
//!
//! The listener owns every connection's task and waits for all of them. It guarantees that:
//!
//! - An error from `accept` never stops the loop.
//! - A connection that's over the limit is never left waiting (see `admission.rs`).
//! - Shutdown takes bounded time, because any connections still open at the drain deadline are
//!   closed.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use net::socket::Socket;
use net::tasks::{join_all, log_panic};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::Instrument;

use crate::connection::Connections;
use crate::connection::admission::Admission;
use crate::draining::Draining;

/// Serves connections until draining begins, and then for up to `drain_deadline` longer.
pub(crate) async fn serve(
    listener: Socket,
    connections: Connections,
    admission: Admission,
    mut draining: Draining,
    drain_deadline: Duration,
) {
    let connections = Arc::new(connections);
    let mut tasks = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            () = draining.begun() => break,
            Some(ended) = tasks.join_next(), if !tasks.is_empty() => log_panic(ended),
            (stream, address) = listener.accept() => {
                // Treat clients on a Unix socket as if they came from the loopback address.
                let address = address.unwrap_or((Ipv4Addr::LOCALHOST, 0).into());
                let is_auth_on = connections.handle().auth().is_enabled();
                let Ok(admitted) = admission.admit(address.ip(), is_auth_on).await else {
                    continue
                };
                let (activity, task) = (admitted.activity.clone(), admitted.task.clone());
                let connection = Arc::clone(&connections);
                let served = async move { connection.serve(stream, address, &admitted).await };
                // A `WARN` span is enabled whenever warnings are, so every warning about a request
                // will identify its client.
                let served = served.instrument(tracing::warn_span!("client", %address));
                activity.set_task(tasks.spawn(task.run(served)));
            }
        }
    }
    // Close the socket first, so that new clients are rejected immediately and try another member.
    drop(listener);
    drain(tasks, &connections, drain_deadline).await;
}

/// Waits up to `deadline` for the connections to close on their own, and then closes any that
/// remain.
async fn drain(mut tasks: JoinSet<()>, connections: &Connections, deadline: Duration) {
    let mut all = async || {
        join_all(&mut tasks).await;
        connections.requests_ended().await;
    };
    // Without a quorum, writes won't finish. We leave a little time to report their unknown
    // outcome, which tells clients more than a closed connection would.
    let for_responses = deadline / 6;
    if timeout(deadline.saturating_sub(for_responses), all())
        .await
        .is_ok()
    {
        return;
    }
    connections.handle().cluster().interrupt_writes();
    if timeout(for_responses, all()).await.is_err() {
        tracing::warn!(
            connections = tasks.len(),
            "timed out waiting for requests to finish; closing the remaining connections"
        );
        tasks.shutdown().await;
    }
}
