//! Supplies the etcd API's part of [`admit`]: the checks on a call's metadata and on this member's
//! role, and who may call each method.

use std::pin::Pin;

use http::request::Parts;
use http::{HeaderMap, HeaderName};
use node::{LeaderTimeout, Unavailable};
use server::audit::Entry;
use server::calls::CallRecord;
use server::error::status;
use server::frame::check_encoding;
use server::methods::Method;
use server::{Api, Call, Callers, NotAdmitted, admit};
use tonic::{Code, Status};

use crate::grpc::conditions;
use crate::grpc::leader::RequiredLeader;
use crate::grpc::service_context::ServiceContext;

/// Indicates that the client would rather get an immediate error than wait when there's no leader.
const REQUIRE_LEADER: HeaderName = HeaderName::from_static("hasleader");

const CLIENT_VERSION: HeaderName = HeaderName::from_static("client-api-version");

/// Reads a call's only request. It's a trait object so that admission is compiled once, rather than
/// for each method.
pub(super) type Receive<'a> = Pin<&'a mut (dyn Future<Output = Result<Received, Status>> + Send)>;

/// What admission needs to know about a request message.
#[derive(Default)]
pub(super) struct Received {
    pub(super) entry: Entry,
    /// Whether the request is a read that's allowed to be stale.
    pub(super) is_serializable: bool,
}

/// A call that has been admitted.
pub(super) struct Admitted {
    pub(super) record: CallRecord,
    pub(super) entry: Entry,
    pub(super) leader: RequiredLeader,
}

/// The checks for one call.
pub(super) struct Checks<'a> {
    context: &'a ServiceContext,
    head: &'a Parts,
    metadata: &'a HeaderMap,
    receive: Receive<'a>,
    /// The call's place in the metrics and the audit log, once its request has been read.
    begun: Option<Admitted>,
}

impl<'a> Checks<'a> {
    pub(super) fn new(
        context: &'a ServiceContext,
        head: &'a Parts,
        metadata: &'a HeaderMap,
        receive: Receive<'a>,
    ) -> Self {
        Self {
            context,
            head,
            metadata,
            receive,
            begun: None,
        }
    }

    /// Admits `call`, and records the outcome if it's rejected. The result is only `None` for a
    /// method that isn't in the table.
    pub(super) async fn admit(mut self, call: &mut Call) -> Result<Option<Admitted>, NotAdmitted> {
        match (admit(call, &mut self).await, self.begun) {
            (Ok(()), begun) => Ok(begun),
            (Err(rejection), None) => Err(rejection),
            (Err(rejection), Some(Admitted { record, entry, .. })) => {
                let status = rejection.into_status(call.account());
                entry.end_call(Err(&status));
                record.end(status.code());
                Err(status.into())
            }
        }
    }

    /// Rejects a call that this member can't serve in its current role. As in etcd, a learner only
    /// serves serializable reads and a few maintenance calls.
    ///
    /// If the client requires a leader, a stream waits for one and closes when it's lost.
    async fn check_role(
        &mut self,
        method: Method,
        is_serializable: bool,
    ) -> Result<RequiredLeader, Status> {
        let handle = self.context.handle();
        let requires_leader = is_set(self.metadata, REQUIRE_LEADER.as_str());
        if requires_leader && method.is_unary() && handle.status().leader.is_none() {
            return Err(status(Unavailable::NoLeader));
        }
        if !is_serializable && !method.is_allowed_on_learner() && handle.cluster().is_learner() {
            let message = "etcdserver: rpc not supported for learner";
            return Err(Status::new(Code::FailedPrecondition, message));
        }
        if !requires_leader || method.is_unary() {
            return Ok(RequiredLeader::NotRequired);
        }
        let leader_timeout = match method {
            Method::LeaseKeepAlive => LeaderTimeout::Keepalive,
            _ => LeaderTimeout::Stream,
        };
        let leader = RequiredLeader::awaited(handle.clone(), leader_timeout);
        // Box this so that it doesn't bloat the futures of unary calls.
        Box::pin(
            self.context
                .unless_stopping(async { leader.await.map_err(status) }),
        )
        .await
    }
}

impl Api for Checks<'_> {
    type Error = NotAdmitted;

    fn head(&self) -> &Parts {
        self.head
    }

    fn metadata(&self) -> &HeaderMap {
        self.metadata
    }

    async fn check_request(&mut self, call: &Call) -> Result<(), NotAdmitted> {
        check_encoding(self.metadata)?;
        conditions::check(self.metadata)?;
        let Some(method) = call.method() else {
            return Ok(());
        };
        let received = self.receive.as_mut().await?;
        self.begun = Some(Admitted {
            record: self
                .context
                .begin_record(method, client_version(self.metadata)),
            entry: received.entry,
            leader: RequiredLeader::NotRequired,
        });
        check_client_version(self.metadata)?;
        let leader = self.check_role(method, received.is_serializable).await?;
        if let Some(begun) = &mut self.begun {
            begun.leader = leader;
        }
        Ok(())
    }

    async fn check_permission(&mut self, call: &Call) -> Result<(), NotAdmitted> {
        // A stream of requests checks the permissions for each one.
        let Some(method) = call.method().filter(|method| !method.has_request_stream()) else {
            return Ok(());
        };
        let (auth, caller) = (self.context.handle().auth(), call.identity());
        let permitted = match method.callers() {
            Callers::Admins => {
                auth.with_catch_up(caller, || auth.permit_root(caller))
                    .await
            }
            Callers::Users => auth.permit_user(caller),
            Callers::Everybody => Ok(()),
            Callers::Readers
            | Callers::Participants
            | Callers::Writers
            | Callers::Publishers
            | Callers::Owners => auth.permit_login(caller),
        };
        Ok(permitted.map_err(status)?)
    }
}

/// Returns whether the metadata entry `name` is exactly `true`.
pub(super) fn is_set(metadata: &HeaderMap, name: &str) -> bool {
    metadata.get(name).is_some_and(|value| value == "true")
}

/// Returns the client's version, provided that it's ASCII.
fn client_version(metadata: &HeaderMap) -> Option<&str> {
    metadata.get(CLIENT_VERSION)?.to_str().ok()
}

/// Checks that the client's version is valid UTF-8, as etcd does. Metadata can contain any byte
/// from 32 up.
fn check_client_version(metadata: &HeaderMap) -> Result<(), Status> {
    match metadata.get(CLIENT_VERSION) {
        Some(version) if std::str::from_utf8(version.as_bytes()).is_err() => Err(Status::new(
            Code::InvalidArgument,
            "etcdserver: invalid client api version",
        )),
        Some(_) | None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn metadata(name: &'static str, value: &[u8]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(
            name,
            HeaderValue::from_bytes(value).expect("a value of a header"),
        );
        headers
    }

    #[test]
    fn client_version_must_be_valid_utf8() {
        assert!(check_client_version(&HeaderMap::new()).is_ok());
        for text in [&b"3.6"[..], "3.6-\u{e4}".as_bytes()] {
            assert!(check_client_version(&metadata("client-api-version", text)).is_ok());
        }
        let status = check_client_version(&metadata("client-api-version", b"3.6\xff"))
            .expect_err("not UTF-8");
        assert_eq!(status.code(), Code::InvalidArgument);
        assert_eq!(status.message(), "etcdserver: invalid client api version");
    }

    #[test]
    fn hasleader_metadata_must_be_exactly_true() {
        assert!(is_set(&metadata("hasleader", b"true"), "hasleader"));
        assert!(!is_set(&metadata("hasleader", b"True"), "hasleader"));
        assert!(!is_set(&HeaderMap::new(), "hasleader"));
    }
}
