//! Lists the reasons why [`admit`](crate::admit) rejects a request, and renders them for gRPC and
//! for plain HTTP. The REST API renders most of them as problems instead.

use admission::Limit;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::header::RETRY_AFTER;
use jwt::issuers::TokenRejection;
use model::Rejection;
use node::Unavailable;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use crate::connection::account::Account;
use crate::error::status;
use crate::json_errors::refusal;
use crate::namespace_header::RejectedNamespace;
use crate::protected_mode::UNTRUSTED;
use crate::rates::RateExceeded;

/// Why a request wasn't admitted.
#[derive(Debug)]
pub enum NotAdmitted {
    /// The client's memory account is full.
    NoMemory,
    /// The request has more headers than its memory covers.
    TooManyHeaders,
    /// Protected mode keeps this client out, for the reason in [`UNTRUSTED`].
    Untrusted,
    /// The member needs a leader to judge the request, and doesn't have one.
    NoLeader,
    /// The `Host` header names this host, which isn't allowed.
    Host(String),
    /// A web page that isn't allowed to send the request did so. This holds the explanation.
    Page(&'static str),
    /// The address or the user has exceeded its rate.
    Rate(RateExceeded),
    /// The `Quorate-Namespace` header is invalid.
    Namespace(RejectedNamespace),
    /// The access token was rejected, or this member can't verify it.
    Token(TokenRejection),
    /// The login token was rejected.
    Login(Rejection),
    /// This limit leaves no connection for a stream or a wait.
    StaysOpen(Limit),
    /// One of the etcd API's own checks failed.
    Etcd(Status),
}

impl NotAdmitted {
    /// Renders the rejection as a gRPC status, and reports any limit to `account`.
    pub fn into_status(self, account: &Account) -> Status {
        account.reported(match self {
            Self::NoMemory => status(Limit::ClientMemory),
            Self::TooManyHeaders => Status::invalid_argument("too many request headers"),
            Self::Untrusted => Status::permission_denied(UNTRUSTED),
            Self::NoLeader => not_executed(status(Unavailable::NoLeader)),
            Self::Host(host) => Status::permission_denied(wrong_host(&host)),
            Self::Page(reason) => Status::permission_denied(reason),
            Self::Rate(exceeded) => exceeded.into(),
            Self::Namespace(RejectedNamespace(reason)) => Status::invalid_argument(reason),
            Self::Token(rejection @ TokenRejection::KeysUnavailable) => {
                let message = format!("failed to verify the access token: {rejection}");
                not_executed(Status::unavailable(message))
            }
            Self::Token(_) => status(Rejection::InvalidAuthToken),
            Self::Login(rejection) => status(rejection),
            // This is the only code after which etcd clients reopen their watches.
            Self::StaysOpen(limit) => {
                let rejected = status(limit);
                let metadata = rejected.metadata().clone();
                let message = rejected.message();
                not_executed(Status::with_metadata(Code::Unavailable, message, metadata))
            }
            Self::Etcd(status) => status,
        })
    }

    /// Renders the rejection as an HTTP response, and reports any limit to `account`.
    pub fn into_response(self, account: &Account) -> Response {
        match self {
            Self::NoMemory => {
                let rejection = account.report(Limit::ClientMemory);
                let text = format!("{}\n", rejection.detail);
                let headers = (rejection.headers(), [(RETRY_AFTER, "1")]);
                (StatusCode::TOO_MANY_REQUESTS, headers, text).into_response()
            }
            Self::TooManyHeaders => StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE.into_response(),
            Self::Host(host) => {
                (StatusCode::MISDIRECTED_REQUEST, wrong_host(&host) + "\n").into_response()
            }
            other => refusal(&other.into_status(account)),
        }
    }

    /// Renders the rejection as the response to a gRPC call.
    pub(crate) fn into_grpc(self, account: &Account) -> Response<tonic::body::Body> {
        match self {
            Self::TooManyHeaders => self
                .into_response(account)
                .map(|_| tonic::body::Body::empty()),
            other => other.into_status(account).into_http(),
        }
    }
}

impl From<RateExceeded> for NotAdmitted {
    fn from(exceeded: RateExceeded) -> Self {
        Self::Rate(exceeded)
    }
}

impl From<Status> for NotAdmitted {
    fn from(status: Status) -> Self {
        Self::Etcd(status)
    }
}

fn wrong_host(host: &str) -> String {
    format!("host {host:?} is not allowed; add it to --host-whitelist or connect over TLS")
}

/// Tells the client that the request is safe to retry on another member, even if it's a write.
/// `Unavailable` alone doesn't say whether the request was executed.
fn not_executed(mut status: Status) -> Status {
    let value = MetadataValue::from_static("true");
    status.metadata_mut().insert(proto::NOT_EXECUTED, value);
    status
}
