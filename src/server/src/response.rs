//! Waits for a request's response and hands its body to the connection, charging each frame to the
//! client's memory account.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use futures::future::BoxFuture;
use http::{Response, StatusCode};
use http_body::{Body, Frame, SizeHint};
use http_body_util::Either;
use node::Handle;
use prometheus_client::metrics::counter::Counter;
use tonic::Status;

use crate::apis::GrpcFuture;
use crate::connection::account::Account;
use crate::connection::activity::ActiveRequest;
use crate::connection::response_memory::Sending;
use crate::frame::Outbound;
use crate::limit_rejections::LimitRejection;
use crate::protected_mode::UNTRUSTED;
use crate::request_log::RequestLog;
use crate::traces::RequestSpan;
use crate::wake_queue::Task;

pub(crate) struct ResponseFuture {
    pub(crate) response: Pending,
    pub(crate) span: Option<RequestSpan>,
    pub(crate) log: Option<Box<RequestLog>>,
    pub(crate) active_request: Option<ActiveRequest>,
    pub(crate) while_authenticating: Option<Handle>,
    pub(crate) account: Account,
    pub(crate) task: Task,
}

pub(crate) enum Pending {
    Grpc { response: GrpcFuture, sent: Counter },
    Http(BoxFuture<'static, Result<Response<axum::body::Body>, Infallible>>),
}

impl Future for ResponseFuture {
    type Output = Result<Response<ResponseBody>, Infallible>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self {
            response, account, ..
        } = &mut *self;
        let response = match response {
            Pending::Grpc { response, sent } => {
                let response = ready!(response.as_mut().poll(cx));
                let response = response.unwrap_or_else(|rejection| rejection.into_grpc(account));
                Outbound::wrap(response, sent.clone()).map(Content::Left)
            }
            Pending::Http(response) => ready!(response.as_mut().poll(cx))?.map(Content::Right),
        };
        if let Some(mut log) = self.log.take() {
            log.record(&response);
        }
        let mut span = self.span.take();
        let active_request = self.active_request.take();
        if let Some(span) = &mut span {
            match response.body() {
                Content::Left(_) => span.ended(response.headers()),
                Content::Right(_) => span.record_response(&response),
            }
        }
        let account = self.account.clone();
        let response = response.map(|content| ResponseBody {
            content,
            next: None,
            is_over: false,
            span,
            _active_request: active_request,
            while_authenticating: self.while_authenticating.take(),
            account,
            task: self.task.clone(),
        });
        Poll::Ready(Ok(begun(response, cx)))
    }
}

/// Prefetches the body's first frame if it's ready, so that the connection can compute the length
/// of a short response. Later frames are only produced as the client reads them.
fn begun(mut response: Response<ResponseBody>, cx: &mut Context<'_>) -> Response<ResponseBody> {
    let body = response.body_mut();
    if body.is_end_stream() {
        return response;
    }
    let Poll::Ready(next) = body.poll_content(cx) else {
        return response;
    };
    let rejection = match &next {
        Some(Err(error)) => error.downcast_ref::<LimitRejection>().cloned(),
        _ => None,
    };
    body.is_over |= next.is_none();
    body.next = next;
    if let Some(rejection) = rejection {
        let text = Sending::new(&body.account, rejection.to_string().into(), None);
        body.next = Some(Ok(Frame::data(text)));
        // A 429 would imply that nothing was written.
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        *response.headers_mut() = rejection.headers();
    }
    response
}

type Error = Box<dyn std::error::Error + Send + Sync>;

pub(crate) struct ResponseBody {
    content: Content,
    /// The next frame, if it's already available.
    next: Option<Result<Frame<Sending>, Error>>,
    is_over: bool,
    /// The request's span, which ends with the response.
    span: Option<RequestSpan>,
    /// Keeps the request counted as active until the response is complete.
    _active_request: Option<ActiveRequest>,
    /// Set if the client is only being served because authentication is enabled. Its stream has to
    /// fail once that changes, since it would then have every permission.
    while_authenticating: Option<Handle>,
    account: Account,
    task: Task,
}

type Content = Either<Outbound<tonic::body::Body>, axum::body::Body>;

impl ResponseBody {
    pub(crate) const fn is_grpc(&self) -> bool {
        matches!(self.content, Content::Left(_))
    }

    /// Returns the payload for an empty frame.
    pub(crate) fn no_data(&self) -> Sending {
        Sending::new(&self.account, Bytes::new(), None)
    }

    fn poll_content(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Sending>, Error>>> {
        let Some(frame) = ready!(Pin::new(&mut self.content).poll_frame(cx)) else {
            return Poll::Ready(None);
        };
        if let Some(handle) = &self.while_authenticating
            && !handle.auth().is_enabled()
        {
            self.is_over = true;
            return Poll::Ready(Some(Err(UNTRUSTED.into())));
        }
        let counted = frame.map(|frame| {
            frame.map_data(|bytes| {
                self.account.sending(bytes).unwrap_or_else(|| {
                    self.is_over = true;
                    self.no_data()
                })
            })
        });
        Poll::Ready(Some(if self.is_over {
            rejection(&self.account, &self.content)
        } else {
            counted
        }))
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        // An HTTP/1 connection's task may serve a different user next.
        self.task.leave();
    }
}

/// Terminates a response because its memory account is full.
///
/// We use `Unavailable` because any write has already been applied, and watches can resume.
fn rejection(account: &Account, content: &Content) -> Result<Frame<Sending>, Error> {
    let rejection = account.report_dropped_response();
    match content {
        Content::Left(_) => {
            let mut trailers = rejection.headers();
            Status::unavailable(rejection.detail).add_header(&mut trailers)?;
            Ok(Frame::trailers(trailers))
        }
        Content::Right(_) => Err(rejection.into()),
    }
}

impl Body for ResponseBody {
    type Data = Sending;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Sending>, Error>>> {
        let frame = match self.next.take() {
            Some(next) => Some(next),
            None if self.is_over => None,
            None => ready!(self.poll_content(cx)),
        };
        if let Some(span) = &mut self.span
            && let Some(Ok(frame)) = &frame
            && let Some(trailers) = frame.trailers_ref()
        {
            span.ended(trailers);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.next.is_none() && (self.is_over || self.content.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        let rest = self.content.size_hint();
        let next = self
            .next
            .as_ref()
            .and_then(|next| next.as_ref().ok()?.data_ref());
        let Some(next) = next.map(|next| next.remaining() as u64) else {
            return rest;
        };
        let mut all = SizeHint::new();
        if let Some(upper) = rest.upper() {
            all.set_upper(upper + next);
        }
        all.set_lower(rest.lower() + next);
        all
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use http_body_util::BodyExt;

    use super::*;
    use crate::connection::account::tests as accounts;

    #[tokio::test]
    async fn memory_for_unread_responses_is_bounded() {
        let server = accounts::server();
        let response = |bytes: usize| {
            let content = Content::Right(vec![7; bytes].into());
            let account = accounts::request(&server, admission::Purpose::Requests);
            let body = ResponseBody {
                content,
                next: None,
                is_over: false,
                span: None,
                _active_request: None,
                while_authenticating: None,
                account,
                task: Task::default(),
            };
            begun(Response::new(body), &mut Context::from_waker(Waker::noop()))
        };
        let read = async |response: Response<ResponseBody>| {
            let length = response.body().size_hint().exact();
            let status = response.status();
            let body = response
                .into_body()
                .collect()
                .await
                .expect("a body")
                .to_bytes();
            assert_eq!(length, Some(body.len() as u64));
            status
        };
        // These fill the response budget, its reserve, and the request budget, in that order.
        let [first, _second, _third] = [2 << 20; 3].map(response);
        assert_eq!(
            read(response(20_000)).await,
            StatusCode::SERVICE_UNAVAILABLE
        );
        assert_eq!(read(response(10_000)).await, StatusCode::OK);
        assert_eq!(read(first).await, StatusCode::OK);
        assert_eq!(read(response(20_000)).await, StatusCode::OK);
        assert!(response(0).body().is_end_stream());
    }
}
