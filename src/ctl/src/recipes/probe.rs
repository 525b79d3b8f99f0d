//! Serves the HTTP health endpoint for `elect --probe`, which load balancers use to route traffic
//! to the election leader.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::ready;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use net::socket::listen_tcp;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, yield_now};
use tokio::time::{sleep, timeout};

use crate::exit::Exit;
use crate::recipes::role::Role;

/// Limits open connections so that we always have file descriptors left for keepalives. At the
/// limit, we evict the oldest connection, so idle connections can't hold up a health check.
const CONNECTIONS_MAX: usize = 128;

/// The maximum lifetime of a connection. Each connection serves a single request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(2);

const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(super) struct Probe(pub(super) watch::Receiver<Role>);

impl Probe {
    /// Starts serving `/leader` on `address` for as long as the process runs.
    pub(super) async fn listen(self, address: &str) -> Result<(), Exit> {
        if address.starts_with(':') {
            return Err(Exit::bad_args(format!(
                "--probe must include a host; use 127.0.0.1{address}, or 0.0.0.0{address} to \
                 listen on all interfaces"
            )));
        }
        let failed = |error| {
            Exit::failed(format!(
                "failed to listen on --probe address {address}: {error}"
            ))
        };
        let (listener, bound) = listen_tcp(address).await.map_err(failed)?;
        eprintln!("serving http://{bound}/leader");
        tokio::spawn(self.accept(listener));
        Ok(())
    }

    async fn accept(self, listener: TcpListener) {
        let mut open = VecDeque::<JoinHandle<()>>::new();
        loop {
            let Ok((connection, _)) = listener.accept().await else {
                sleep(ACCEPT_BACKOFF).await;
                continue;
            };
            open.retain(|task| !task.is_finished());
            if open.len() == CONNECTIONS_MAX
                && let Some(oldest) = open.pop_front()
            {
                oldest.abort();
            }
            open.push_back(tokio::spawn(self.clone().serve(connection)));
            // Without this yield, a burst of new connections could evict a connection whose request
            // has already arrived.
            yield_now().await;
        }
    }

    async fn serve(self, connection: TcpStream) {
        let service = service_fn(move |request: Request<Incoming>| {
            ready(Ok::<_, Infallible>(self.respond(request.uri().path())))
        });
        let served = http1::Builder::new()
            .keep_alive(false)
            .half_close(true)
            .serve_connection(TokioIo::new(connection), service);
        // Health checkers often reset the connection, so we ignore errors.
        let _ = timeout(CONNECTION_TIMEOUT, served).await;
    }

    /// Responds to a request for `path`. Any HTTP method is allowed, since HAProxy sends `OPTIONS`
    /// by default.
    fn respond(&self, path: &str) -> Response<String> {
        let (status, text) = match self.0.borrow().grant() {
            _ if path != "/leader" => (StatusCode::NOT_FOUND, "not found; try /leader".to_owned()),
            Some(grant) => (StatusCode::OK, grant.token().to_string()),
            None => (StatusCode::SERVICE_UNAVAILABLE, "not the leader".to_owned()),
        };
        let mut response = Response::new(text + "\n");
        *response.status_mut() = status;
        response
    }
}
