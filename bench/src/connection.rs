//! Connections to a server: HTTP/2 for the gRPC clients of `proto` (`streams.rs`), HTTP/1.1 and
//! HTTP/2 for the REST API.
//!
//! All servers are measured through the same code, with Nagle's algorithm off. A broken connection
//! is not opened again.

use std::net::SocketAddr;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri, header,
};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::v3lockpb::lock_client::LockClient;
use tokio::net::TcpStream;
use tower_service::Service;

use crate::sample::Failure;
use crate::streams::Streams;

/// Receive window of a stream and of a connection. It is so large that flow control never delays a
/// range of 100 keys, or events for 1,000 watchers.
const WINDOW_BYTES: u32 = 4 << 20;

/// An HTTP/2 connection for gRPC. Clones share it.
#[derive(Clone)]
pub(crate) struct Connection {
    streams: Streams,
    /// Token of the user. None: calls have no user.
    token: Option<HeaderValue>,
}

impl Connection {
    /// Connects to `address`. The connection closes when the last clone is dropped.
    ///
    /// # Errors
    /// Nothing listens there, or it does not speak HTTP/2.
    pub(crate) async fn open(address: SocketAddr) -> Result<Self, Failure> {
        Ok(Self {
            streams: Streams::open(connect(address).await?, WINDOW_BYTES).await?,
            token: None,
        })
    }
}

async fn connect(address: SocketAddr) -> std::io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

impl Service<Request<tonic::body::Body>> for Connection {
    type Response = <Streams as Service<Request<tonic::body::Body>>>::Response;
    type Error = <Streams as Service<Request<tonic::body::Body>>>::Error;
    type Future = <Streams as Service<Request<tonic::body::Body>>>::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.streams.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<tonic::body::Body>) -> Self::Future {
        if let Some(token) = &self.token {
            request.headers_mut().insert("token", token.clone());
        }
        self.streams.call(request)
    }
}

/// HTTP/2 connections that the clients of a scenario share.
pub(crate) struct Connections {
    all: Vec<Connection>,
    origin: Uri,
}

impl Connections {
    /// Opens `count` connections, at least one for each of `addresses`, round-robin.
    ///
    /// # Errors
    /// An address has no listener, or does not speak HTTP/2. The caller fails the trial.
    pub(crate) async fn open(addresses: &[SocketAddr], count: usize) -> Result<Self, Failure> {
        let first = addresses
            .first()
            .ok_or_else(|| Failure::broken("no address"))?;
        // Servers only use the path.
        let origin = Uri::builder()
            .scheme("http")
            .authority(first.to_string())
            .path_and_query("/")
            .build()
            .map_err(|error| Failure::broken(error.to_string()))?;
        let mut all = Vec::new();
        for address in addresses.iter().cycle().take(count.max(addresses.len())) {
            all.push(Connection::open(*address).await?);
        }
        Ok(Self { all, origin })
    }

    /// A KV client for the client with this number.
    pub(crate) fn kv(&self, client: usize) -> KvClient<Connection> {
        KvClient::with_origin(self.of(client), self.origin.clone())
    }

    /// A lease client for the client with this number.
    pub(crate) fn lease(&self, client: usize) -> LeaseClient<Connection> {
        LeaseClient::with_origin(self.of(client), self.origin.clone())
    }

    /// A watch client for the client with this number.
    pub(crate) fn watch(&self, client: usize) -> WatchClient<Connection> {
        WatchClient::with_origin(self.of(client), self.origin.clone())
    }

    /// A lock client for the client with this number.
    pub(crate) fn lock(&self, client: usize) -> LockClient<Connection> {
        LockClient::with_origin(self.of(client), self.origin.clone())
    }

    /// A client of the membership for the client with this number.
    pub(crate) fn cluster(&self, client: usize) -> ClusterClient<Connection> {
        ClusterClient::with_origin(self.of(client), self.origin.clone())
    }

    /// A client of users and roles for the client with this number.
    pub(crate) fn auth(&self, client: usize) -> AuthClient<Connection> {
        AuthClient::with_origin(self.of(client), self.origin.clone())
    }

    /// Returns the same connections with the token of a user.
    ///
    /// # Errors
    /// `token` has characters that a header cannot contain.
    pub(crate) fn with_token(&self, token: &str) -> Result<Self, Failure> {
        let token =
            HeaderValue::from_str(token).map_err(|error| Failure::broken(error.to_string()))?;
        let all = self.all.iter().map(|connection| Connection {
            token: Some(token.clone()),
            ..connection.clone()
        });
        Ok(Self {
            all: all.collect(),
            origin: self.origin.clone(),
        })
    }

    /// A maintenance client for the client with this number.
    pub(crate) fn maintenance(&self, client: usize) -> MaintenanceClient<Connection> {
        MaintenanceClient::with_origin(self.of(client), self.origin.clone())
    }

    fn of(&self, client: usize) -> Connection {
        self.all[client % self.all.len()].clone()
    }
}

/// HTTP/1.1 connection to the REST API, as simple HTTP clients use it.
pub(crate) struct Rest {
    sender: http1::SendRequest<Full<Bytes>>,
    host: String,
    headers: HeaderMap,
}

impl Rest {
    /// Connects to `address`.
    ///
    /// # Errors
    /// Nothing listens there.
    pub(crate) async fn open(address: SocketAddr) -> Result<Self, Failure> {
        let (sender, connection) = http1::handshake(TokioIo::new(connect(address).await?)).await?;
        tokio::spawn(async move { connection.await.unwrap_or(()) });
        Ok(Self {
            sender,
            host: address.to_string(),
            headers: HeaderMap::new(),
        })
    }

    /// Sets a header of all later requests.
    ///
    /// # Errors
    /// `value` has characters that a header cannot contain.
    pub(crate) fn set_header(&mut self, name: HeaderName, value: &str) -> Result<(), Failure> {
        let value =
            HeaderValue::from_str(value).map_err(|error| Failure::broken(error.to_string()))?;
        self.headers.insert(name, value);
        Ok(())
    }

    /// Sends a request with a JSON body (empty: none), and reads the whole response.
    ///
    /// # Errors
    /// The connection fails, or `path` or `if_match` is invalid.
    pub(crate) async fn call(
        &mut self,
        method: Method,
        path: &str,
        if_match: Option<&str>,
        body: Bytes,
    ) -> Result<(StatusCode, Bytes), Failure> {
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::HOST, &self.host);
        if !body.is_empty() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }
        if let Some(tag) = if_match {
            request = request.header(header::IF_MATCH, tag);
        }
        let request = request
            .body(Full::new(body))
            .map_err(|error| Failure::broken(error.to_string()))?;
        self.sender.ready().await?;
        let response = self.sender.send_request(request).await?;
        let status = response.status();
        Ok((status, response.into_body().collect().await?.to_bytes()))
    }
}

/// HTTP/2 connection to the REST API, for many requests at the same time. Clones share it.
#[derive(Clone)]
pub(crate) struct RestStreams {
    sender: http2::SendRequest<Full<Bytes>>,
    origin: String,
}

impl RestStreams {
    /// Connects to `address`.
    ///
    /// # Errors
    /// Nothing listens there, or it does not speak HTTP/2.
    pub(crate) async fn open(address: SocketAddr) -> Result<Self, Failure> {
        let (sender, connection) = http2::Builder::new(TokioExecutor::new())
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .handshake(TokioIo::new(connect(address).await?))
            .await?;
        tokio::spawn(async move { connection.await.unwrap_or(()) });
        Ok(Self {
            sender,
            origin: format!("http://{address}"),
        })
    }

    /// Sends a request with a JSON body (empty: none). The caller reads the body of the response.
    ///
    /// # Errors
    /// The connection fails, or `path` is invalid.
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Response<Incoming>, Failure> {
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.origin));
        if !body.is_empty() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        let request = request
            .body(Full::new(body))
            .map_err(|error| Failure::broken(error.to_string()))?;
        let mut sender = self.sender.clone();
        sender.ready().await?;
        Ok(sender.send_request(request).await?)
    }

    /// Sends a request as [`Self::send`] does, and reads the whole response.
    ///
    /// # Errors
    /// `path` is invalid, and nothing was sent. Or the connection fails, and a write may still
    /// commit.
    pub(crate) async fn call(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<(StatusCode, Bytes), Failure> {
        let response = self.send(method, path, body).await?;
        let status = response.status();
        Ok((status, response.into_body().collect().await?.to_bytes()))
    }
}
