//! Defines problems, the format of every error that the REST API returns.
//!
//! Problems are sent as `application/problem+json` (RFC 9457), and the names of their kinds never
//! change. A handler returns a [`Problem`], and the envelope middleware serializes it, since only
//! the middleware has the request ID.
//!
//! The fields that are specific to certain kinds all live in [`ProblemExtensions`], so there's just
//! one type and one schema. `from_error.rs` maps the member's errors to kinds.

pub(crate) mod documents;
mod from_configuration;
pub(crate) mod from_error;
pub(crate) mod pages;

use std::convert::Infallible;
use std::time::Duration;

use axum::response::{IntoResponse, Response};
use model::{Rejection, Revision};
use recipes::names::InvalidName;
pub(crate) use rest_model::Kind;
use rest_model::{ApiDuration, Holder, Violation};
use serde::Serialize;
use server::{Account, Allowance, RateExceeded};
use utoipa::ToSchema;

use crate::problem::documents::RequiredScope;

pub(crate) const CONTENT_TYPE: &str = "application/problem+json";

#[derive(Clone, Debug)]
pub(crate) struct Problem(Box<Content>);

#[derive(Clone, Debug)]
struct Content {
    kind: Kind,
    detail: String,
    retry_after: Option<Duration>,
    /// The limit that was exhausted, for the `RateLimit` headers.
    allowance: Option<Allowance>,
    revision: Option<Revision>,
    /// Whether `detail` already states the cause of a denial.
    names_cause: bool,
    /// The index of the `If-Lock` condition that failed.
    broken_guard: Option<usize>,
    /// The limit that caused the problem, until it has been reported.
    limit: Option<node::Limit>,
    extensions: ProblemExtensions,
}

/// Additional fields that are only present for certain problem types.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
pub(crate) struct ProblemExtensions {
    /// Set to `unknown` if the write may have been applied or may still be applied later. Retry it
    /// only if the operation's retry rule (`x-retry`) allows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) outcome: Option<&'static str>,
    /// The current lock holder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) holder: Option<Holder>,
    /// The name of the limit that the request exceeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("write-work"))]
    pub(crate) limit: Option<&'static str>,
    /// Why storage is full: `quota` or `disk`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cause: Option<&'static str>,
    /// The fencing token of the current lock holder or election leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) current_token: Option<i64>,
    /// The key's current `mod_revision`, or 0 if the key doesn't exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) current_revision: Option<i64>,
    /// The current release version, or 0 if there are no releases.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) current_version: Option<u64>,
    /// The revision at which the barrier was created. To keep waiting for the same barrier, send
    /// this value with your next GET request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) create_revision: Option<i64>,
    /// The number of parties required to open the barrier.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) count: Option<u64>,
    /// The number of parties that have arrived so far.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) arrived: Option<u64>,
    /// The names of up to 100 parties that have arrived.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) arrived_parties: Option<Vec<String>>,
    /// The names of up to 100 parties that took part in the previous round but haven't arrived in
    /// this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) missing_parties: Option<Vec<String>>,
    /// The last round that this party arrived in, or 0 if it has never arrived.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) latest_round: Option<u64>,
    /// The schema violations or feature flag errors that were found.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) errors: Option<Vec<Violation>>,
    /// The keys of the secrets that caused the problem.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) keys: Option<Vec<String>>,
    /// The names of the quotas that were exceeded. This field is defined by the IETF `RateLimit`
    /// headers draft.
    #[serde(rename = "violated-policies", skip_serializing_if = "Option::is_none")]
    pub(crate) violated_policies: Option<Vec<&'static str>>,
    /// The permission that the access token is missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) missing: Option<RequiredScope>,
    /// The line of the request body where the error was found, starting at 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) line: Option<usize>,
    /// The column of the request body where the error was found, starting at 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) column: Option<usize>,
}

/// An error response in the RFC 9457 problem details format.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Problem)]
pub(crate) struct ProblemDocument {
    /// A relative URL that identifies the problem type and links to its documentation.
    #[schema(examples("/problems/lock-held"))]
    pub(crate) r#type: String,
    /// A short, human-readable summary of the problem type.
    #[schema(examples("Lock already held"))]
    pub(crate) title: &'static str,
    /// The HTTP status code.
    #[schema(examples(409))]
    pub(crate) status: u16,
    /// A human-readable explanation of what went wrong with this request.
    pub(crate) detail: String,
    /// The machine-readable problem code, which is the last segment of `type`.
    #[schema(examples("lock-held"))]
    pub(crate) code: &'static str,
    /// The request ID, also returned in the `Request-Id` header.
    pub(crate) request_id: String,
    /// The store revision at the time of the response.
    pub(crate) revision: i64,
    /// Whether the error is temporary, meaning that clients can retry the request automatically.
    pub(crate) retryable: bool,
    /// How long to wait before retrying.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) retry_after: Option<ApiDuration>,
    /// Additional fields specific to this problem type.
    #[serde(flatten)]
    pub(crate) extensions: ProblemExtensions,
}

impl Problem {
    /// Creates a problem. `detail` describes this particular occurrence.
    pub(crate) fn new(kind: Kind, detail: impl Into<String>) -> Self {
        let detail = detail.into();
        let extensions = ProblemExtensions::default();
        Self(Box::new(Content {
            kind,
            detail,
            retry_after: None,
            allowance: None,
            revision: None,
            names_cause: false,
            broken_guard: None,
            limit: None,
            extensions,
        }))
    }

    /// Creates a denial with a specific cause, for cases where naming the required scope wouldn't
    /// explain it.
    pub(crate) fn denied_because(cause: impl std::fmt::Display) -> Self {
        let mut problem = Self::new(
            Kind::PermissionDenied,
            format!("{}; {cause}", Rejection::PermissionDenied),
        );
        problem.0.names_cause = true;
        problem
    }

    /// Returns whether the request was denied because the caller is missing a permission.
    pub(crate) fn lacks_permission(&self) -> bool {
        self.0.kind == Kind::PermissionDenied && !self.0.names_cause
    }

    pub(crate) fn invalid(detail: impl Into<String>) -> Self {
        Self::new(Kind::InvalidRequest, detail)
    }

    pub(crate) fn invalid_field(field: &str, reason: impl std::fmt::Display) -> Self {
        Self::invalid(format!("invalid field {field}: {reason}"))
    }

    /// Sets how long the client should wait before retrying.
    pub(crate) fn retry_after(mut self, delay: Duration) -> Self {
        self.0.retry_after = Some(delay);
        self
    }

    /// Records the rate limit or quota that was exhausted, and sets a retry delay.
    pub(crate) fn used_up(mut self, allowance: Allowance) -> Self {
        self.0.allowance = Some(allowance);
        self.0.extensions.violated_policies = Some(vec![allowance.policy]);
        self.retry_after(Allowance::RETRY_AFTER)
    }

    /// Names the limit that caused the request to be rejected.
    pub(crate) fn by_limit(mut self, limit: node::Limit) -> Self {
        self.0.limit = Some(limit);
        self.0.extensions.limit = Some(limit.info().name);
        self
    }

    /// Appends a clause to `detail`.
    pub(crate) fn with_note(mut self, note: impl std::fmt::Display) -> Self {
        self.0.detail = format!("{}; {note}", self.0.detail);
        self
    }

    /// Records the revision at which the member observed the problem.
    pub(crate) fn seen_at(mut self, revision: Revision) -> Self {
        self.0.revision = Some(revision);
        self
    }

    pub(crate) fn with(mut self, extensions: ProblemExtensions) -> Self {
        self.0.extensions = extensions;
        self
    }

    pub(crate) fn kind(&self) -> Kind {
        self.0.kind
    }

    pub(crate) fn detail(&self) -> &str {
        &self.0.detail
    }

    /// Reports the limit behind the problem, if any, and describes it in `detail`. Call this on every
    /// problem that goes to the client.
    pub(crate) fn report_limit(&mut self, account: &Account) {
        if let Some(limit) = self.0.limit.take() {
            self.0.detail = format!("{}; {}", self.0.detail, account.report(limit));
        }
    }

    /// If the write failed because of a guard, names that guard's lock or election. `paths` has an
    /// entry for every `If-Lock` condition.
    pub(crate) fn name_broken_guard(&mut self, paths: &[String]) {
        if let Some(path) = self.0.broken_guard.and_then(|index| paths.get(index)) {
            self.0.detail = format!(
                "{path} is not held with the fencing token in If-Lock; nothing was written by \
                 this attempt"
            );
        }
    }

    /// Returns the fields that are specific to this kind of problem.
    pub(crate) fn extensions_mut(&mut self) -> &mut ProblemExtensions {
        &mut self.0.extensions
    }

    /// Returns the store revision associated with the problem, if one is relevant.
    pub(crate) fn revision(&self) -> Option<Revision> {
        self.0.revision
    }

    /// Returns how long to wait before retrying, if that's known.
    pub(crate) fn delay(&self) -> Option<Duration> {
        self.0.retry_after
    }

    /// Converts the problem to its document. `revision` is only used if the problem doesn't have
    /// its own.
    pub(crate) fn into_document(self, request_id: String, revision: Revision) -> ProblemDocument {
        let Content {
            kind,
            detail,
            retry_after,
            revision: seen_at,
            extensions,
            ..
        } = *self.0;
        ProblemDocument {
            r#type: kind.type_uri(),
            title: kind.title(),
            status: kind.status().as_u16(),
            detail,
            code: kind.slug(),
            request_id,
            revision: seen_at.unwrap_or(revision).get(),
            retryable: kind.is_retryable(retry_after.is_some()),
            retry_after: retry_after.map(ApiDuration::from),
            extensions,
        }
    }
}

impl From<InvalidName> for Problem {
    fn from(reason: InvalidName) -> Self {
        Self::invalid(reason.to_string())
    }
}

impl From<RateExceeded> for Problem {
    fn from(exceeded: RateExceeded) -> Self {
        Self::new(Kind::TooManyRequests, "rate limit exceeded")
            .used_up(exceeded.allowance)
            .by_limit(exceeded.limit)
    }
}

impl From<Infallible> for Problem {
    fn from(never: Infallible) -> Self {
        match never {}
    }
}

impl IntoResponse for Problem {
    /// Returns a response without a body. The envelope middleware writes the body later.
    fn into_response(self) -> Response {
        let mut response = self.kind().status().into_response();
        Allowance::write_headers(self.0.allowance.as_slice(), response.headers_mut());
        response.extensions_mut().insert(self);
        response
    }
}
