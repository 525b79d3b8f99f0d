//! Provides the TCP and Unix domain sockets that peers communicate over.

pub(crate) mod route;
pub(crate) mod url;

use std::io;
use std::time::Duration;

use net::socket::{Socket, Stream, bind_unix, listen_tcp};

use crate::socket::url::{PeerUrl, Target};

/// Binds a socket for `url` and returns it along with the bound address as a string.
pub(crate) async fn bind(url: &PeerUrl) -> io::Result<(Socket, String)> {
    match &url.target {
        Target::Port(port) => {
            let (listener, address) = listen_tcp((url.host.as_str(), *port)).await?;
            Ok((Socket::Tcp(listener), address.to_string()))
        }
        Target::Path(path) => Ok((Socket::Unix(bind_unix(path)?), path.display().to_string())),
    }
}

/// Tells the kernel to close a TCP connection if sent data goes unacknowledged for `limit`.
#[cfg(target_os = "linux")]
pub(crate) fn set_user_timeout(stream: &Stream, limit: Duration) {
    if let Stream::Left(stream) = stream
        && let Err(error) = socket2::SockRef::from(stream).set_tcp_user_timeout(Some(limit))
    {
        tracing::debug!(%error, "failed to set TCP_USER_TIMEOUT");
    }
}

/// Does nothing, because this socket option only exists on Linux. Elsewhere, pings and watchdogs
/// detect a dropped flow, although more slowly.
#[cfg(not(target_os = "linux"))]
pub(crate) fn set_user_timeout(_stream: &Stream, _limit: Duration) {}
