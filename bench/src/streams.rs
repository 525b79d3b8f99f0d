//! gRPC transport for the clients of `proto`, directly on the streams of an HTTP/2 connection.
//!
//! The load generator shares the machine with the server, so calls must be cheap. So there is no
//! buffer, no reconnection and no task for each call, and calls that are ready together are written
//! together, as in Go clients. A broken connection is not opened again.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::client::{Builder, SendRequest};
use h2::{Reason, RecvStream, SendStream};
use http::{HeaderMap, Request, Response};
use hyper::body::{Body, Frame};
use net::cork::{CORKED_BYTES_MAX, cork};
use tokio::net::TcpStream;

/// An HTTP/2 connection. Clones share it.
#[derive(Clone)]
pub(crate) struct Streams(SendRequest<Bytes>);

impl Streams {
    /// Opens an HTTP/2 connection over `stream`. `window_bytes` is the receive window. The
    /// connection closes when the last clone is dropped.
    ///
    /// # Errors
    /// The stream broke.
    pub(crate) async fn open(
        stream: tls::ClientStream<TcpStream>,
        window_bytes: u32,
    ) -> Result<Self, h2::Error> {
        let (stream, cork) = cork(stream, CORKED_BYTES_MAX);
        let mut builder = Builder::new();
        builder
            .enable_push(false)
            .initial_window_size(window_bytes)
            .initial_connection_window_size(window_bytes);
        let (sender, connection) = builder.handshake(stream).await?;
        // If the connection fails, its calls return the error.
        tokio::spawn(cork.drive(connection));
        Ok(Self(sender))
    }
}

impl tower_service::Service<Request<tonic::body::Body>> for Streams {
    type Response = Response<ResponseMessages>;
    type Error = h2::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: Request<tonic::body::Body>) -> Self::Future {
        let (head, body) = request.into_parts();
        let sent = self.0.send_request(Request::from_parts(head, ()), false);
        Box::pin(async move {
            let (response, stream) = sent?;
            let mut request = RequestMessages {
                body,
                stream,
                unsent: None,
            };
            // A single message is sent at once. For a stream of messages, a task sends the others.
            if poll_fn(|context| Poll::Ready(request.poll_send(context).is_pending())).await {
                tokio::spawn(poll_fn(move |context| request.poll_send(context)));
            }
            Ok(response.await?.map(ResponseMessages))
        })
    }
}

/// Messages of the client in one call.
struct RequestMessages {
    body: tonic::body::Body,
    stream: SendStream<Bytes>,
    /// Last message so far. It is sent when it is known whether another one follows.
    unsent: Option<Bytes>,
}

impl RequestMessages {
    /// Sends all available messages. Ready after the last one. If the stream fails, the response
    /// returns the error.
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            let next = Pin::new(&mut self.body).poll_frame(context);
            let is_last = matches!(next, Poll::Ready(None));
            if let Some(data) = self.unsent.take().or_else(|| is_last.then(Bytes::new))
                && self.stream.send_data(data, is_last).is_err()
            {
                return Poll::Ready(());
            }
            match ready!(next) {
                Some(Ok(frame)) => self.unsent = frame.into_data().ok(),
                Some(Err(_)) => {
                    self.stream.send_reset(Reason::CANCEL);
                    return Poll::Ready(());
                }
                None => return Poll::Ready(()),
            }
        }
    }
}

/// Messages of the server in one call.
pub(crate) struct ResponseMessages(RecvStream);

impl Body for ResponseMessages {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        if let Some(data) = ready!(self.0.poll_data(context)) {
            let data = data?;
            self.0.flow_control().release_capacity(data.len())?;
            return Poll::Ready(Some(Ok(Frame::data(data))));
        }
        let trailers: Option<HeaderMap> = ready!(self.0.poll_trailers(context))?;
        Poll::Ready(trailers.map(|trailers| Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }
}
