//! Sends the response to one HTTP/2 request.
//!
//! Each request has a task that waits for the response and then sends it as the client's windows
//! allow. Resetting the stream ends the task, which cancels the request.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::SystemTime;

use bytes::Buf;
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use http::header::{CONTENT_LENGTH, DATE};
use http::{HeaderValue, Response};
use http_body::{Body, Frame};

use crate::connection::response_memory::Sending;
use crate::request_router::Routed;
use crate::response::ResponseBody;

/// A request's task. The variant says which part of the response is sent next.
pub(super) enum Responder {
    Head {
        response: Routed,
        reply: SendResponse<Sending>,
    },
    Body(BodySender),
}

pub(super) struct BodySender {
    body: ResponseBody,
    stream: SendStream<Sending>,
    /// Data that's waiting for room in the client's window.
    blocked: Option<Sending>,
}

impl Future for Responder {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if let Err(error) = ready!(self.poll_send(cx)) {
            tracing::debug!(%error, "failed to finish sending a response");
        }
        Poll::Ready(())
    }
}

impl Responder {
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
        let (response, reply) = match self {
            Self::Head { response, reply } => (response, reply),
            Self::Body(sender) => return sender.poll_send(cx),
        };
        let Poll::Ready(Ok(response)) = Pin::new(response).poll(cx) else {
            // There's no response yet, so watch for a reset, which ends the task and cancels the
            // handler.
            return reply.poll_reset(cx).map_ok(drop);
        };
        let (mut head, body) = response.into_parts();
        // Unlike hyper, h2 doesn't add `Date` (RFC 9110, section 6.6.1) or `Content-Length` for us.
        if !body.is_grpc()
            && let Ok(now) = HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now()))
        {
            head.headers.insert(DATE, now);
        }
        let is_empty = body.is_end_stream();
        if !is_empty && let Some(length) = body.size_hint().exact() {
            head.headers
                .entry(CONTENT_LENGTH)
                .or_insert_with(|| length.into());
        }
        let stream = reply.send_response(Response::from_parts(head, ()), is_empty)?;
        if is_empty {
            return Poll::Ready(Ok(()));
        }
        *self = Self::Body(BodySender {
            body,
            stream,
            blocked: None,
        });
        self.poll_send(cx)
    }
}

impl BodySender {
    /// Sends the body, fetching each frame before waiting for the window.
    ///
    /// The order matters because the body may be waiting for a permit that other clients need. If
    /// we stopped polling the body whenever the client wasn't reading, the body would acquire that
    /// permit and then sit on it.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
        loop {
            ready!(self.poll_window(cx))?;
            if let Some(data) = self.blocked.take() {
                let is_last = self.body.is_end_stream();
                self.stream.send_data(data, is_last)?;
                if is_last {
                    return Poll::Ready(Ok(()));
                }
            }
            let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) else {
                return self.stream.poll_reset(cx).map_ok(drop);
            };
            match frame.map(|frame| frame.map(Frame::into_data)) {
                Some(Ok(Ok(data))) => self.blocked = Some(data),
                Some(Ok(Err(trailers))) => {
                    let trailers = trailers.into_trailers().unwrap_or_default();
                    return Poll::Ready(self.stream.send_trailers(trailers));
                }
                Some(Err(error)) => {
                    tracing::debug!(%error, "failed to produce the response body; resetting the stream");
                    self.stream.send_reset(Reason::INTERNAL_ERROR);
                    return Poll::Ready(Ok(()));
                }
                None => return Poll::Ready(self.stream.send_data(self.body.no_data(), true)),
            }
        }
    }

    /// Waits until there's capacity for the first byte of the blocked data. h2 queues the rest.
    fn poll_window(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
        if self.blocked.as_ref().is_some_and(Buf::has_remaining) {
            self.stream.reserve_capacity(1);
            while self.stream.capacity() == 0 {
                let capacity = ready!(self.stream.poll_capacity(cx));
                capacity.unwrap_or_else(|| Err(Reason::STREAM_CLOSED.into()))?;
            }
        }
        Poll::Ready(Ok(()))
    }
}
