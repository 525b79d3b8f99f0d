//! Sockets between members: TCP or Unix domain sockets.

pub(crate) mod url;

use std::io;

use net::socket::{Socket, Stream, bind_unix};
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio_util::either::Either;

use crate::socket::url::{PeerUrl, Target};

/// Binds the address of a URL. Also returns the bound address as text.
pub(crate) async fn bind(url: &PeerUrl) -> io::Result<(Socket, String)> {
    match &url.target {
        Target::Port(port) => {
            let listener = TcpListener::bind((url.host.as_str(), *port)).await?;
            let address = listener.local_addr()?.to_string();
            Ok((Socket::Tcp(listener), address))
        }
        Target::Path(path) => Ok((Socket::Unix(bind_unix(path)?), path.display().to_string())),
    }
}

/// Connects to the address of a URL.
pub(crate) async fn connect(url: &PeerUrl) -> io::Result<Stream> {
    match &url.target {
        Target::Port(port) => without_delay(TcpStream::connect((url.host.as_str(), *port)).await?),
        Target::Path(path) => UnixStream::connect(path).await.map(Either::Right),
    }
}

/// Turns off Nagle's algorithm, which holds small messages back until the last one is acknowledged.
fn without_delay(stream: TcpStream) -> io::Result<Stream> {
    stream.set_nodelay(true)?;
    Ok(Either::Left(stream))
}
