//! Builds the lines of the audit log. A line is started when a request arrives, and written when
//! the response is ready.

use std::ops::Not;

use bytes::Bytes;
use model::Rejection;
use recipes::names::Namespace;
use serde::Serialize;
use tonic::{Code, Status};

use super::log::now;
use super::objects::{AuditedRequest, Category, Object, Objects, shown};
use super::request_origin::SharedOrigin;
use crate::methods::Method;
use crate::request_ids::RequestId;

/// A pending line of the audit log. The entry is empty if the audit log is disabled.
///
/// If the entry is dropped before it's finished, the line records that the client didn't wait for
/// the response.
#[derive(Debug, Default)]
#[must_use = "the line is written with the response"]
pub struct Entry(Option<Box<Draft>>);

#[derive(Debug)]
struct Draft {
    trail: SharedOrigin,
    action: Action,
    objects: Objects,
    category: Category,
}

#[derive(Debug)]
enum Action {
    Call(Method),
    Http(http::Method, Details),
}

/// The details of a REST request beyond its method and path.
#[derive(Debug, Default, Serialize)]
pub struct Details {
    /// The response's `Request-Id`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request_id: Option<RequestId>,
    /// The OpenAPI operation ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<&'static str>,
    /// Whether the request asked for secrets in plaintext.
    #[serde(skip_serializing_if = "Not::not")]
    pub reveals_secrets: bool,
    /// Whether the request published a release that makes a key non-secret.
    #[serde(skip_serializing_if = "Not::not")]
    pub ends_secrecy: bool,
    /// Whether the request overrides another client.
    #[serde(skip_serializing_if = "Not::not")]
    pub force: bool,
    /// The reason that the caller gave for forcing the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub force_reason: Option<String>,
    /// If the request created a token, this is the token's record, without the token itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created_token: Option<serde_json::Value>,
}

/// How an audited request turned out.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The request succeeded.
    Done,
    /// The caller wasn't authenticated or lacked a permission.
    Denied(String),
    /// The request failed for the given reason.
    Failed(String),
    /// The client didn't wait for the response. The request may still have succeeded.
    Canceled,
}

#[derive(Serialize)]
struct LogLine<'a> {
    time: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    token_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    certificate: Option<&'a str>,
    address: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    proxy: Option<String>,
    via: &'static str,
    action: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    trace_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    client_request_id: Option<&'a str>,
    #[serde(flatten)]
    details: Option<&'a Details>,
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace: Option<&'a str>,
    #[serde(skip_serializing_if = "<[Object]>::is_empty")]
    on: &'a [Object],
    #[serde(skip_serializing_if = "is_zero")]
    and_more: usize,
    result: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    token_refusal: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<i64>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "required by serde")]
fn is_zero(number: &usize) -> bool {
    *number == 0
}

impl Entry {
    /// Starts an entry for a gRPC call.
    pub fn from_call(
        trail: Option<SharedOrigin>,
        method: Method,
        request: &impl AuditedRequest,
    ) -> Self {
        let Some(trail) = trail else {
            return Self(None);
        };
        let mut objects = Objects::default();
        let mut category = request.describe(&mut objects);
        if category == Category::Routine && objects.has_sensitive() {
            category = Category::Change;
        }
        Self(Some(Box::new(Draft {
            trail,
            action: Action::Call(method),
            objects,
            category,
        })))
    }

    /// Starts an entry for a REST request.
    pub fn from_http(
        trail: SharedOrigin,
        method: http::Method,
        path: impl Into<Bytes>,
        category: Category,
        details: Details,
    ) -> Self {
        let mut objects = Objects::default();
        objects.add::<Bytes>("path", &path.into());
        Self(Some(Box::new(Draft {
            trail,
            action: Action::Http(method, details),
            objects,
            category,
        })))
    }

    /// Returns the details so that the response can add to them. Only REST entries have details.
    pub fn details_mut(&mut self) -> Option<&mut Details> {
        match &mut self.0.as_mut()?.action {
            Action::Call(_) => None,
            Action::Http(_, details) => Some(details),
        }
    }

    /// Writes the line for a gRPC call, given its response's revision. A stream's line is written
    /// when it starts or is rejected.
    pub fn end_call(self, result: Result<Option<i64>, &Status>) {
        if self.0.is_some() {
            match result {
                Ok(revision) => self.end(&Outcome::Done, revision),
                Err(status) => self.end(&Outcome::from_status(status), None),
            }
        }
    }

    /// Writes the line with the given outcome.
    pub fn end(mut self, outcome: &Outcome, revision: Option<i64>) {
        if let Some(draft) = self.0.take() {
            draft.end(outcome, revision);
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        if let Some(draft) = self.0.take() {
            draft.end(&Outcome::Canceled, None);
        }
    }
}

impl Draft {
    /// Writes the line, unless it's outside the log's scope or over the limit on anonymous lines.
    fn end(mut self, outcome: &Outcome, revision: Option<i64>) {
        let origin = &*self.trail.origin;
        if !origin.audit.scope.includes(self.category) && !matches!(outcome, Outcome::Denied(_)) {
            return;
        }
        let is_anonymous = self.is_anonymous(outcome);
        if is_anonymous {
            if !origin.audit.log.admit_anonymous(origin.network) {
                return;
            }
            self.omit_texts_of_client();
        }
        let client_request_id = self.trail.origin.ids.request_id.as_deref();
        self.write(
            outcome,
            revision,
            client_request_id.filter(|_| !is_anonymous),
        );
    }

    /// Returns whether a client without valid credentials could have produced this line.
    fn is_anonymous(&self, outcome: &Outcome) -> bool {
        let origin = &*self.trail.origin;
        let lacks_user = origin.user.get().is_none() || origin.token_refusal.lock().is_some();
        match outcome {
            // Successful changes must always be logged, including a login, which doesn't have a
            // user yet.
            Outcome::Done if self.category != Category::Read => false,
            Outcome::Denied(_) => lacks_user,
            Outcome::Done | Outcome::Failed(_) | Outcome::Canceled => {
                lacks_user && origin.needs_authentication
            }
        }
    }

    /// Removes the text that the client supplied, to keep the line short. For a login, we keep the
    /// user name, since it shows whose password is under attack.
    fn omit_texts_of_client(&mut self) {
        match &mut self.action {
            Action::Call(Method::Authenticate) => return,
            Action::Call(_) => {}
            Action::Http(_, details) => details.force_reason = None,
        }
        self.objects = Objects::default();
    }

    fn write(&self, outcome: &Outcome, revision: Option<i64>, client_request_id: Option<&str>) {
        let origin = &*self.trail.origin;
        let token_refusal = origin.token_refusal.lock().clone();
        let (result, reason) = match outcome {
            Outcome::Done => ("ok", None),
            Outcome::Denied(reason) => ("denied", Some(&**reason)),
            Outcome::Failed(reason) => ("failed", Some(&**reason)),
            Outcome::Canceled => ("canceled", None),
        };
        let (address, proxy) = match origin.forwarded_for {
            Some(client) => (client.to_string(), Some(origin.peer.to_string())),
            None => (origin.peer.to_string(), None),
        };
        let line = LogLine {
            time: now(),
            user: origin.user.get().map(String::as_str),
            token_id: origin.token_id.get().map(ToString::to_string),
            certificate: origin.certificate.as_deref(),
            address,
            proxy,
            via: match self.action {
                Action::Http(..) => "rest",
                Action::Call(_) if origin.is_translated => "json",
                Action::Call(_) => "grpc",
            },
            action: match &self.action {
                Action::Call(method) => method.to_string(),
                // An HTTP method can be any token, of any length.
                Action::Http(method, _) => shown(method.as_str().as_bytes()),
            },
            trace_id: origin.ids.trace_id.as_ref().map(ToString::to_string),
            client_request_id,
            details: match &self.action {
                Action::Call(_) => None,
                Action::Http(_, details) => Some(details),
            },
            namespace: origin.namespace.get().map(Namespace::as_str),
            on: &self.objects.named,
            and_more: self.objects.more,
            result,
            reason,
            token_refusal: token_refusal.as_deref(),
            revision,
        };
        let mut line = serde_json::to_vec(&line).expect("texts and numbers are always JSON");
        line.push(b'\n');
        origin.audit.log.add(&line);
    }
}

impl Outcome {
    fn from_status(status: &Status) -> Self {
        let says = |rejection: Rejection| status.message() == rejection.to_string();
        let reason = status.message().to_owned();
        match status.code() {
            Code::PermissionDenied | Code::Unauthenticated => Self::Denied(reason),
            Code::InvalidArgument
                if says(Rejection::UserNameEmpty) || says(Rejection::AuthFailed) =>
            {
                Self::Denied(reason)
            }
            _ => Self::Failed(reason),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outcome_distinguishes_access_denied_from_other_failures() {
        let of = |rejection: Rejection| Outcome::from_status(&crate::error::status(rejection));
        for rejection in [
            Rejection::PermissionDenied,
            Rejection::InvalidAuthToken,
            Rejection::UserNameEmpty,
            Rejection::AuthFailed,
        ] {
            assert_eq!(of(rejection), Outcome::Denied(rejection.to_string()));
        }
        for rejection in [
            Rejection::EmptyKey,
            Rejection::UserNotFound,
            Rejection::NoSpace,
        ] {
            assert_eq!(of(rejection), Outcome::Failed(rejection.to_string()));
        }
    }
}
