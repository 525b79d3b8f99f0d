//! Listens for connections on TCP and Unix sockets.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::FileTypeExt;
use std::path::Path;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::{
    TcpListener, TcpSocket, TcpStream, ToSocketAddrs, UnixListener, UnixStream, lookup_host,
};
use tokio_util::either::Either;

/// How long to wait after failing to accept a connection. Errors like "too many open files" will
/// persist until the process closes a file.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// The listen backlog for [`listen_tcp`].
const BACKLOG: u32 = 1024;

/// These settings keep idle connections alive through a NAT, and drop a connection after 165
/// seconds if the remote host has vanished. The idle time comes from etcd
/// (`client/pkg/transport/keepalive_listener.go`), and the other values come from Go.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(30))
    .with_interval(Duration::from_secs(15))
    .with_retries(9);

/// A connection over either TCP or a Unix socket.
pub type Stream = Either<TcpStream, UnixStream>;

/// A listening socket.
#[derive(Debug)]
pub enum Socket {
    /// A listener on a TCP port.
    Tcp(TcpListener),
    /// A listener on a Unix domain socket.
    Unix(UnixListener),
}

impl From<TcpListener> for Socket {
    fn from(listener: TcpListener) -> Self {
        Self::Tcp(listener)
    }
}

impl Socket {
    /// Waits for the next connection. The remote address is only returned for TCP, and an IPv4
    /// client has an IPv4 address even if the socket also accepts IPv6.
    ///
    /// If the socket reports an error, we log a warning and try again.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe. Dropping the future won't lose a connection.
    pub async fn accept(&self) -> (Stream, Option<SocketAddr>) {
        loop {
            match self.try_accept().await {
                Ok(accepted) => return accepted,
                Err(error) if concerns_one_connection(&error) => {}
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a connection; retrying");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    async fn try_accept(&self) -> io::Result<(Stream, Option<SocketAddr>)> {
        match self {
            Self::Tcp(listener) => {
                let (stream, address) = listener.accept().await?;
                // Nagle's algorithm would delay small responses by up to 40 ms. These calls only
                // fail if the client has already disconnected.
                stream
                    .set_nodelay(true)
                    .and_then(|()| SockRef::from(&stream).set_tcp_keepalive(&KEEPALIVE))
                    .map_err(|_| ErrorKind::ConnectionAborted)?;
                Ok((Either::Left(stream), Some(canonical(address))))
            }
            Self::Unix(listener) => Ok((Either::Right(listener.accept().await?.0), None)),
        }
    }
}

/// Listens on the first of `host`'s addresses that [`bind_tcp`] can bind, and returns the listener
/// along with that address.
///
/// # Errors
///
/// Returns an error if the name can't be resolved, or else the error for its last address.
pub async fn listen_tcp(host: impl ToSocketAddrs) -> io::Result<(TcpListener, SocketAddr)> {
    let mut failure = io::Error::new(ErrorKind::InvalidInput, "the host has no addresses");
    for address in lookup_host(host).await? {
        match bind_tcp(address).and_then(|(socket, bound)| Ok((socket.listen(BACKLOG)?, bound))) {
            Ok(listening) => return Ok(listening),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Binds a TCP socket without listening on it. Also returns `address`, with the port filled in if
/// the kernel chose it.
///
/// As in etcd, `0.0.0.0` and `::` both cover IPv4 and IPv6, or just IPv4 on a host without IPv6.
///
/// # Errors
///
/// Returns an error if the address is in use, isn't local, or requires privileges.
pub fn bind_tcp(mut address: SocketAddr) -> io::Result<(TcpSocket, SocketAddr)> {
    let socket = if address.ip().is_unspecified() {
        bind_wildcard(address.port(), dual_stack_socket())?
    } else if address.is_ipv4() {
        bind(TcpSocket::new_v4()?, address)?
    } else {
        bind(TcpSocket::new_v6()?, address)?
    };
    address.set_port(socket.local_addr()?.port());
    Ok((socket, address))
}

/// Binds a Unix socket at `path`, replacing any stale socket file left behind by a dead process.
///
/// # Errors
///
/// Returns `AddrInUse` if a process is still serving the socket, or if `path` is another kind of
/// file. Any other error means that the directory is missing or isn't writable, so choose a
/// different path.
pub fn bind_unix(path: &Path) -> io::Result<UnixListener> {
    let is_socket = path
        .symlink_metadata()
        .is_ok_and(|found| found.file_type().is_socket());
    if is_socket && std::os::unix::net::UnixStream::connect(path).is_err() {
        std::fs::remove_file(path)?;
    }
    UnixListener::bind(path)
}

/// Converts an IPv4-mapped address, which is how a dual-stack socket reports IPv4, back to IPv4.
pub(crate) fn canonical(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(address.ip().to_canonical());
    address
}

fn bind_wildcard(port: u16, dual_stack: io::Result<TcpSocket>) -> io::Result<TcpSocket> {
    match dual_stack.and_then(|socket| bind(socket, (Ipv6Addr::UNSPECIFIED, port).into())) {
        // If the port is taken, falling back would send our IPv6 clients to another process.
        Err(error) if error.kind() != ErrorKind::AddrInUse => {
            tracing::debug!(%error, port, "IPv6 is unavailable; listening only on IPv4");
            bind(TcpSocket::new_v4()?, (Ipv4Addr::UNSPECIFIED, port).into())
        }
        bound => bound,
    }
}

fn dual_stack_socket() -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v6()?;
    // The default depends on the host's settings.
    SockRef::from(&socket).set_only_v6(false)?;
    Ok(socket)
}

fn bind(socket: TcpSocket, address: SocketAddr) -> io::Result<TcpSocket> {
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// Returns whether the error just means that a client disconnected before we accepted it, which
/// doesn't affect later connections.
fn concerns_one_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::ConnectionRefused | ErrorKind::ConnectionAborted | ErrorKind::ConnectionReset
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_falls_back_to_ipv4_on_host_without_ipv6() {
        let socket = bind_wildcard(0, Err(ErrorKind::Unsupported.into())).unwrap();
        assert_eq!(socket.local_addr().unwrap().ip(), Ipv4Addr::UNSPECIFIED);
    }

    #[test]
    fn wildcard_does_not_fall_back_when_port_is_taken() {
        let error = bind_wildcard(0, Err(ErrorKind::AddrInUse.into())).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::AddrInUse);
    }

    #[tokio::test]
    async fn ipv4_client_of_dual_stack_socket_has_ipv4_address() {
        let Ok(socket) = dual_stack_socket() else {
            eprintln!("skipped: this host doesn't support IPv6");
            return;
        };
        let loopback = (Ipv4Addr::LOCALHOST.to_ipv6_mapped(), 0).into();
        let listener = bind(socket, loopback).unwrap().listen(1).unwrap();
        let local = listener.local_addr().unwrap();
        let client = TcpStream::connect((Ipv4Addr::LOCALHOST, local.port()))
            .await
            .unwrap();
        let (_stream, peer) = Socket::from(listener).accept().await;
        assert_eq!(peer, Some(client.local_addr().unwrap()));
        #[cfg(target_os = "linux")]
        assert!(crate::send_queue::SendQueue::new(local, peer.unwrap()).is_some());
    }
}
