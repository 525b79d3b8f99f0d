//! Accepts connections on a socket until the server stops, and then gives their requests time to
//! end.
//!
//! It owns and awaits the task of every connection. Guarantees: no error of `accept` ends the loop.
//! No connection above the limit is left waiting (`admission.rs`). The stop is bounded: connections
//! that have not ended by the drain deadline are closed.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::task::{JoinError, JoinSet};
use tokio::time::{sleep, timeout};

use crate::connection::Connections;
use crate::connection::admission::Admission;
use crate::draining::Draining;
use crate::socket::{Socket, Stream};
use crate::wake_queue::Queueable;

/// Pause after a lack of resources. An error such as "too many open files" persists until the
/// process closes a file.
const BACK_OFF: Duration = Duration::from_millis(50);

/// Serves `listener` until the server drains, and then for up to `drain_deadline`.
pub(crate) async fn serve(
    listener: Socket,
    connections: Connections,
    admission: Admission,
    mut draining: Draining,
    drain_deadline: Duration,
) {
    let mut tasks = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            () = draining.begun() => break,
            Some(ended) = tasks.join_next(), if !tasks.is_empty() => report(ended),
            (stream, address) = accept(&listener) => {
                let is_auth_on = connections.router.needs_authentication();
                let Ok(admitted) = admission.admit(address.ip(), is_auth_on).await else { continue };
                let activity = admitted.activity.clone();
                let connection = connections.clone();
                let served = async move { connection.serve(stream, address, &admitted).await };
                activity.is_served_by(tasks.spawn(Queueable::new(served)));
            }
        }
    }
    drop(listener);
    drain(tasks, &connections, drain_deadline).await;
}

/// Waits for the connections, which close by themselves, until the deadline.
async fn drain(mut tasks: JoinSet<()>, connections: &Connections, deadline: Duration) {
    let all = async {
        while let Some(ended) = tasks.join_next().await {
            report(ended);
        }
        connections.requests_ended().await;
    };
    if timeout(deadline, all).await.is_err() {
        tracing::warn!(
            connections = tasks.len(),
            "closed connections whose requests did not end in time"
        );
        tasks.shutdown().await;
    }
}

/// The next connection and its address.
///
/// # Cancel safety
///
/// No connection is lost when the future is dropped.
async fn accept(listener: &Socket) -> (Stream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) if concerns_one_connection(&error) => {}
            Err(error) => {
                tracing::warn!(%error, "cannot accept connections; trying again");
                sleep(BACK_OFF).await;
            }
        }
    }
}

/// Whether the peer disconnected before it was accepted. Such an error does not affect later
/// connections.
fn concerns_one_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionRefused
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
    )
}

fn report(ended: Result<(), JoinError>) {
    if let Err(error) = ended
        && error.is_panic()
    {
        tracing::error!(%error, "a connection's task panicked");
    }
}
