//! Sockets between members: TCP or Unix domain sockets.

pub(crate) mod url;

use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;

use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio_util::either::Either;

use crate::socket::url::{PeerUrl, Target};

/// A connection between two members.
pub(crate) type Stream = Either<TcpStream, UnixStream>;

/// A listening socket.
#[derive(Debug)]
pub(crate) enum Socket {
    Tcp(TcpListener),
    Unix(UnixListener),
}

impl Socket {
    /// Binds the address of a URL. Also returns the bound address as text.
    pub(crate) async fn bind(url: &PeerUrl) -> io::Result<(Self, String)> {
        match &url.target {
            Target::Port(port) => {
                let listener = TcpListener::bind((url.host.as_str(), *port)).await?;
                let address = listener.local_addr()?.to_string();
                Ok((Self::Tcp(listener), address))
            }
            Target::Path(path) => Ok((Self::Unix(bind_unix(path)?), path.display().to_string())),
        }
    }

    /// Returns the next connection, with the caller's address if it has one.
    ///
    /// # Cancel safety
    ///
    /// No connection is lost when the call is dropped.
    pub(crate) async fn accept(&self) -> io::Result<(Stream, Option<SocketAddr>)> {
        match self {
            Self::Tcp(listener) => {
                let (stream, address) = listener.accept().await?;
                Ok((without_delay(stream)?, Some(address)))
            }
            Self::Unix(listener) => Ok((Either::Right(listener.accept().await?.0), None)),
        }
    }
}

/// Connects to the address of a URL.
pub(crate) async fn connect(url: &PeerUrl) -> io::Result<Stream> {
    match &url.target {
        Target::Port(port) => without_delay(TcpStream::connect((url.host.as_str(), *port)).await?),
        Target::Path(path) => UnixStream::connect(path).await.map(Either::Right),
    }
}

/// Binds a Unix socket. Replaces the file of a socket whose process has ended.
///
/// # Errors
///
/// Those of the operating system. `AddrInUse` means that a process still serves the socket.
pub fn bind_unix(path: &Path) -> io::Result<UnixListener> {
    let is_socket = path
        .symlink_metadata()
        .is_ok_and(|found| found.file_type().is_socket());
    if is_socket && std::os::unix::net::UnixStream::connect(path).is_err() {
        std::fs::remove_file(path)?;
    }
    UnixListener::bind(path)
}

/// Turns off Nagle's algorithm, which holds small messages back until the last one is acknowledged.
fn without_delay(stream: TcpStream) -> io::Result<Stream> {
    stream.set_nodelay(true)?;
    Ok(Either::Left(stream))
}
