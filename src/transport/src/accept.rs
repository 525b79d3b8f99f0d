//! Accepts connections on one socket of the peer port until the member stops.
//!
//! It owns the tasks of the connections and awaits them. No error of `accept` ends the loop, and a
//! stop takes a bounded time. At the limit, a new connection replaces the oldest one that has not
//! finished its handshake. So callers without credentials cannot keep members out.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use tls::Acceptor;
use tokio::task::{AbortHandle, JoinError, JoinSet};
use tokio::time::{sleep, timeout};

use crate::connection_server::ConnectionServer;
use crate::socket::{Socket, Stream};

/// Maximum number of open connections of all sockets. Each member opens three.
const CONNECTIONS_MAX: usize = 1024;

/// The connections use at most one in this many of the files that the process may open.
const FILES_PART: usize = 8;

/// Pause after an error of `accept`, for example when the process has no free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Time that calls in progress have after the stop signal.
const STOP_DEADLINE: Duration = Duration::from_millis(500);

/// The limit of connections of all sockets.
pub(crate) fn connections_max() -> usize {
    let files = getrlimit(Resource::Nofile)
        .current
        .and_then(|files| usize::try_from(files).ok());
    files.map_or(CONNECTIONS_MAX, |files| {
        CONNECTIONS_MAX.min(files / FILES_PART)
    })
}

/// Serves up to `limit` connections to `socket` until the stop signal. Calls in progress then have
/// [`STOP_DEADLINE`] to end.
pub(crate) async fn accept_all(
    socket: Socket,
    tls: Option<Acceptor>,
    server: ConnectionServer,
    limit: usize,
) {
    let mut tasks = JoinSet::new();
    // The connections that have not finished their handshake, oldest first.
    let mut opening: VecDeque<(AbortHandle, Weak<()>)> = VecDeque::new();
    loop {
        tokio::select! {
            biased;
            () = server.stopping.cancelled() => break,
            Some(ended) = tasks.join_next(), if !tasks.is_empty() => report(ended),
            accepted = accept(&socket) => {
                opening.retain(|(_, handshake)| handshake.strong_count() > 0);
                if tasks.len() >= limit {
                    let Some((oldest, _)) = opening.pop_front() else {
                        tracing::warn!("a peer's connection was refused: connection limit reached");
                        continue;
                    };
                    oldest.abort();
                    // A task closes its socket when it ends.
                    tasks.join_next().await.into_iter().for_each(report);
                }
                let handshake = Arc::new(());
                let watched = Arc::downgrade(&handshake);
                opening.push_back((tasks.spawn(server.clone().serve(accepted, tls.clone(), handshake)), watched));
            }
        }
    }
    drop(socket);
    let all = async {
        while let Some(ended) = tasks.join_next().await {
            report(ended);
        }
    };
    if timeout(STOP_DEADLINE, all).await.is_err() {
        tasks.shutdown().await;
    }
}

/// Returns the next connection.
///
/// # Cancel safety
///
/// No connection is lost when the call is dropped.
async fn accept(socket: &Socket) -> (Stream, Option<SocketAddr>) {
    loop {
        match socket.accept().await {
            Ok(accepted) => return accepted,
            Err(error) if concerns_one_connection(&error) => {}
            Err(error) => {
                tracing::warn!(%error, "cannot accept connections of peers; trying again");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Whether the caller closed its connection before it was accepted. Such an error does not concern
/// the next connection.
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
        tracing::error!(%error, "the task of a peer's connection panicked");
    }
}
