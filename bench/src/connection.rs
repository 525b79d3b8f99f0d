//! Connections to a server: HTTP/2 for the gRPC clients of `proto` (`streams.rs`), HTTP/1.1 and
//! HTTP/2 for the REST API.
//!
//! All servers are measured through the same code, with TLS and with Nagle's algorithm off. A
//! broken connection is not opened again.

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
use tls::Connector;
use tokio::net::TcpStream;
use tower_service::Service;

use crate::certificate::Certificate;
use crate::sample::Failure;
use crate::streams::Streams;

/// Receive window of a stream and of a connection. It is so large that flow control never delays a
/// range of 100 keys, or events for 1,000 watchers.
const WINDOW_BYTES: u32 = 4 << 20;

/// A TLS connection to a member.
pub(crate) type Stream = tls::ClientStream<TcpStream>;

/// The protocol above TLS.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Protocol {
    /// HTTP/1.1.
    Http1,
    /// HTTP/2.
    Http2,
}

/// The address of a member, with the TLS settings and the token of a client.
#[derive(Clone)]
pub(crate) struct Endpoint {
    /// The address for clients.
    pub(crate) address: SocketAddr,
    http1: Connector,
    http2: Connector,
    token: Option<HeaderValue>,
}

impl Endpoint {
    /// Makes an endpoint without a token.
    ///
    /// # Errors
    /// The certificate cannot be read.
    pub(crate) fn new(address: SocketAddr, certificate: &Certificate) -> Result<Self, Failure> {
        Ok(Self {
            address,
            http1: certificate.connector(&["http/1.1"])?,
            http2: certificate.connector(&["h2"])?,
            token: None,
        })
    }

    /// Returns the same endpoint with this token.
    pub(crate) fn with_token(&self, token: Option<HeaderValue>) -> Self {
        Self {
            token,
            ..self.clone()
        }
    }

    /// Returns the value for the header `Authorization`.
    pub(crate) fn token(&self) -> Option<&str> {
        self.token.as_ref()?.to_str().ok()
    }

    /// Returns the URL, without a path.
    pub(crate) fn url(&self) -> String {
        format!("https://{}", self.address)
    }

    /// Opens a connection.
    ///
    /// # Errors
    /// Nothing listens there, or the handshake fails.
    pub(crate) async fn connect(&self, protocol: Protocol) -> std::io::Result<Stream> {
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        let connector = match protocol {
            Protocol::Http1 => &self.http1,
            Protocol::Http2 => &self.http2,
        };
        // The state of a handshake is large, and would be part of every caller's future.
        Box::pin(connector.connect(self.address.ip().into(), stream)).await
    }
}

/// An HTTP/2 connection for gRPC. Clones share it.
#[derive(Clone)]
pub(crate) struct Connection {
    streams: Streams,
    /// Token of the user. None: calls have no user.
    token: Option<HeaderValue>,
}

impl Connection {
    /// Connects to `endpoint`. The connection closes when the last clone is dropped.
    ///
    /// # Errors
    /// Nothing listens there, or it does not speak HTTP/2.
    pub(crate) async fn open(endpoint: &Endpoint) -> Result<Self, Failure> {
        let stream = endpoint.connect(Protocol::Http2).await?;
        Ok(Self {
            streams: Box::pin(Streams::open(stream, WINDOW_BYTES)).await?,
            token: endpoint.token.clone(),
        })
    }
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
    /// Opens `count` connections, at least one for each of `endpoints`, round-robin.
    ///
    /// # Errors
    /// An address has no listener, or does not speak HTTP/2. The caller fails the trial.
    pub(crate) async fn open(endpoints: &[Endpoint], count: usize) -> Result<Self, Failure> {
        let first = endpoints
            .first()
            .ok_or_else(|| Failure::broken("no endpoint"))?;
        // Servers only use the path.
        let origin = Uri::builder()
            .scheme("https")
            .authority(first.address.to_string())
            .path_and_query("/")
            .build()
            .map_err(|error| Failure::broken(error.to_string()))?;
        let mut all = Vec::new();
        for endpoint in endpoints.iter().cycle().take(count.max(endpoints.len())) {
            all.push(Connection::open(endpoint).await?);
        }
        Ok(Self { all, origin })
    }

    /// A KV client for the client with this number.
    pub(crate) fn kv(&self, client: usize) -> KvClient<Connection> {
        KvClient::with_origin(self.for_client(client), self.origin.clone())
    }

    /// A lease client for the client with this number.
    pub(crate) fn lease(&self, client: usize) -> LeaseClient<Connection> {
        LeaseClient::with_origin(self.for_client(client), self.origin.clone())
    }

    /// A watch client for the client with this number.
    pub(crate) fn watch(&self, client: usize) -> WatchClient<Connection> {
        WatchClient::with_origin(self.for_client(client), self.origin.clone())
    }

    /// A lock client for the client with this number.
    pub(crate) fn lock(&self, client: usize) -> LockClient<Connection> {
        LockClient::with_origin(self.for_client(client), self.origin.clone())
    }

    /// A client of the membership for the client with this number.
    pub(crate) fn cluster(&self, client: usize) -> ClusterClient<Connection> {
        ClusterClient::with_origin(self.for_client(client), self.origin.clone())
    }

    /// A client of users and roles for the client with this number.
    pub(crate) fn auth(&self, client: usize) -> AuthClient<Connection> {
        AuthClient::with_origin(self.for_client(client), self.origin.clone())
    }

    /// Returns the same connections with the token of a user.
    pub(crate) fn with_token(&self, token: &HeaderValue) -> Self {
        let all = self.all.iter().map(|connection| Connection {
            token: Some(token.clone()),
            ..connection.clone()
        });
        Self {
            all: all.collect(),
            origin: self.origin.clone(),
        }
    }

    /// A maintenance client for the client with this number.
    pub(crate) fn maintenance(&self, client: usize) -> MaintenanceClient<Connection> {
        MaintenanceClient::with_origin(self.for_client(client), self.origin.clone())
    }

    fn for_client(&self, client: usize) -> Connection {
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
    /// Connects to `endpoint`.
    ///
    /// # Errors
    /// Nothing listens there.
    pub(crate) async fn open(endpoint: &Endpoint) -> Result<Self, Failure> {
        let stream = Box::new(endpoint.connect(Protocol::Http1).await?);
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(async move { connection.await.unwrap_or(()) });
        let mut rest = Self {
            sender,
            host: endpoint.address.to_string(),
            headers: HeaderMap::new(),
        };
        if let Some(token) = endpoint.token() {
            rest.set_header(header::AUTHORIZATION, token)?;
        }
        Ok(rest)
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
    token: Option<HeaderValue>,
}

impl RestStreams {
    /// Connects to `endpoint`.
    ///
    /// # Errors
    /// Nothing listens there, or it does not speak HTTP/2.
    pub(crate) async fn open(endpoint: &Endpoint) -> Result<Self, Failure> {
        let stream = Box::new(endpoint.connect(Protocol::Http2).await?);
        let (sender, connection) = http2::Builder::new(TokioExecutor::new())
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .handshake(TokioIo::new(stream))
            .await?;
        tokio::spawn(async move { connection.await.unwrap_or(()) });
        Ok(Self {
            sender,
            origin: endpoint.url(),
            token: endpoint.token.clone(),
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
        if let Some(token) = &self.token {
            request = request.header(header::AUTHORIZATION, token);
        }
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
