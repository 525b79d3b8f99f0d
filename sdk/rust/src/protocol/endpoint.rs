//! Manages the connections to an endpoint, which is one of the addresses that a name resolves to.
//!
//! We use HTTP/1.1 because with HTTP/2, a single hung connection would stall every request.

use std::fmt::{self, Display};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use dial::{Dial, Pipe};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::task::yield_now;

use super::decision::Kind;
use super::name::{Address, Name};
use super::reconnects::Reconnects;
use super::request::Request;

pub(super) const SHORT_REQUESTS_MAX: usize = 64;
/// How long a connection can sit idle and still be reused. Firewalls silently drop connections that
/// have been idle for a long time.
const IDLE_MAX: Duration = Duration::from_secs(50);
/// If a handshake runs for at least this long before the peer closes the connection, we assume that
/// the peer is shedding load.
///
/// An overloaded member closes the connection once the handshake has been queued for a second,
/// whereas a proxy with no backend closes it sooner.
const SHEDDING_MIN: Duration = Duration::from_millis(500);
pub(super) const SHED: ErrorKind = ErrorKind::ResourceBusy;

pub(super) struct Connection {
    pub(super) sender: http1::SendRequest<Full<Bytes>>,
    /// Whether the connection came from the pool, in which case a proxy may have closed it for
    /// being idle.
    pub(super) is_reused: bool,
}

impl Connection {
    /// Sends one attempt. If any bytes were written, we assume that it may have taken effect.
    pub(super) async fn send(
        &mut self,
        attempt: http::Request<Full<Bytes>>,
        request: &Request,
    ) -> hyper::Result<http::Response<Incoming>> {
        if request.kind == Kind::Unrepeatable {
            // Let the runtime poll its sockets, so that hyper notices in time if the peer has
            // closed this connection. If the runtime only runs during calls, it won't have seen the
            // close yet.
            yield_now().await;
        }
        request.count_effects(1);
        let result = self.sender.try_send_request(attempt).await;
        result.map_err(|error| {
            if error.message().is_some() {
                request.count_effects(-1);
            }
            error.into_error()
        })
    }
}

pub(crate) struct Endpoint {
    pub(super) name: Arc<Name>,
    /// The primary address, followed by any IPv6 fallback. This is empty until a lookup succeeds.
    addresses: Mutex<Vec<Arc<Address>>>,
    idle: Mutex<Vec<(Connection, Instant)>>,
}

impl Endpoint {
    pub(super) fn new(name: Arc<Name>) -> Arc<Self> {
        Arc::new(Self {
            name,
            addresses: Mutex::default(),
            idle: Mutex::default(),
        })
    }

    pub(super) fn address(&self) -> Option<SocketAddr> {
        self.addresses.lock().first().map(|address| address.socket)
    }

    pub(super) fn set_addresses(&self, sockets: &[SocketAddr]) {
        let mut addresses = self.addresses.lock();
        if !addresses.iter().map(|address| &address.socket).eq(sockets) {
            *addresses = sockets.iter().copied().map(Address::new).collect();
        }
    }

    pub(super) async fn take_idle(&self) -> Option<Connection> {
        loop {
            let (mut connection, since) = self.idle.lock().pop()?;
            if since.elapsed() < IDLE_MAX && connection.sender.ready().await.is_ok() {
                return Some(connection);
            }
        }
    }

    pub(super) fn keep(&self, mut connection: Connection) {
        connection.is_reused = true;
        let mut idle = self.idle.lock();
        if idle.len() < SHORT_REQUESTS_MAX {
            idle.push((connection, Instant::now()));
        }
    }

    pub(super) fn close_idle(&self) {
        self.idle.lock().clear();
    }

    /// Opens a new connection. If the member drops the handshake to shed load, the error has the
    /// kind [`SHED`].
    pub(super) async fn dial(&self, reconnects: &Reconnects) -> io::Result<Connection> {
        let addresses = self.addresses.lock().clone();
        let mut dials = addresses.iter().map(|address| self.name.dial_at(address));
        let first = dials.next().unwrap_or_else(|| self.name.dial.clone());
        let mut result = self.set_up(first, reconnects).await;
        if result.as_ref().is_err_and(is_unreachable)
            && let Some(fallback) = dials.next()
        {
            result = self.set_up(fallback, reconnects).await;
        }
        let (sender, driver) = http1::handshake(TokioIo::new(result?))
            .await
            .map_err(io::Error::other)?;
        tokio::spawn(driver);
        Ok(Connection {
            sender,
            is_reused: false,
        })
    }

    async fn set_up(&self, dial: Dial, reconnects: &Reconnects) -> io::Result<Box<dyn Pipe>> {
        let began = Instant::now();
        let result = Box::pin(dial.connect()).await;
        let time = began.elapsed();
        match &result {
            Ok(_) => reconnects.note_setup(time),
            Err(error) if self.name.tls.is_some() && is_closed_by_peer(error) => {
                reconnects.note_closed_handshake(time);
                if time >= SHEDDING_MIN {
                    let reason = "the member is too busy to complete the TLS handshake";
                    return Err(io::Error::new(SHED, reason));
                }
            }
            Err(_) => {}
        }
        result
    }
}

impl Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.address() {
            Some(address) => write!(f, "{} ({})", self.name.url, address.ip()),
            None => f.write_str(&self.name.url),
        }
    }
}

fn is_unreachable(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::ConnectionRefused
            | ErrorKind::HostUnreachable
            | ErrorKind::NetworkUnreachable
            | ErrorKind::AddrNotAvailable
    )
}

fn is_closed_by_peer(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::UnexpectedEof
            | ErrorKind::ConnectionReset
            | ErrorKind::ConnectionAborted
            | ErrorKind::BrokenPipe
    )
}
