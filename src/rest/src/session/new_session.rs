//! Determines the session for a claim, candidacy, or group member.
//!
//! A POST opens a new session in the same step. A PUT names an existing session, or a claim that has
//! a session to itself.

use coordination::session::{self, RepeatedSession, SessionRequest as OwnerSession};
use model::{Identity, LeaseId, Revision};
use recipes::names::{Namespace, SessionId};
use recipes::session::Session;

use crate::problem::Problem;
use crate::session::not_found;
use crate::session::settings::SessionRequest;
use crate::state::Rest;

/// The body of a POST that also opens a session.
pub(crate) trait OpensSession {
    /// The body of the corresponding PUT.
    type Put;

    /// Splits the body into the session's settings and everything else.
    fn split(self) -> (SessionRequest, Self::Put);
}

/// The body of a PUT that may open a session for its claim.
pub(crate) trait MayOpenSession {
    /// Removes the session's settings from the body.
    fn take_session(&mut self) -> SessionRequest;
}

/// Declares a PUT body and a matching POST body, which adds the fields for a new session. If the
/// names of those fields follow the PUT body's, it accepts them too.
macro_rules! bodies {
    (
        $(#[$($of_put:tt)*])* $put:ident $(with $ttl:ident $name:ident $labels:ident)?,
        $(#[$($of_post:tt)*])* $post:ident,
        { $($(#[$($of_field:tt)*])* $field:ident: $type:ty,)* }
    ) => {
        #[derive(Debug, Default, serde::Deserialize, utoipa::ToSchema)]
        #[serde(deny_unknown_fields)]
        $(#[$($of_put)*])*
        pub(crate) struct $put {
            $(
                /// How long your claim lasts unless you repeat this request, from `1ms` to `8760h`.
                /// Rounded up to whole seconds, with a minimum of 1.5 times the cluster's election
                /// timeout. Required, except that a shared session has a TTL of its own.
                pub(crate) $ttl: Option<rest_model::ApiDuration>,
                /// A name that tells people who you are, up to 256 bytes. Not allowed with a shared
                /// session.
                pub(crate) $name: Option<String>,
                /// Up to 64 key-value labels. Each key and value can be up to 256 bytes. Not allowed
                /// with a shared session.
                pub(crate) $labels: Option<std::collections::BTreeMap<String, String>>,
            )?
            $($(#[$($of_field)*])* pub(crate) $field: $type,)*
        }

        #[derive(Debug, Default, serde::Deserialize, utoipa::ToSchema)]
        #[serde(deny_unknown_fields)]
        $(#[$($of_post)*])*
        pub(crate) struct $post {
            /// How long the session lasts without a keepalive, from `1ms` to `8760h`. Rounded up to
            /// whole seconds, with a minimum of 1.5 times the cluster's election timeout.
            #[schema(value_type = rest_model::ApiDuration)]
            pub(crate) ttl: Option<rest_model::ApiDuration>,
            /// A human-readable name for the session, up to 256 bytes.
            pub(crate) name: Option<String>,
            /// Up to 64 key-value labels to attach to the session. Each key and value can be up to
            /// 256 bytes.
            pub(crate) labels: Option<std::collections::BTreeMap<String, String>>,
            $($(#[$($of_field)*])* pub(crate) $field: $type,)*
        }

        impl $crate::session::new_session::OpensSession for $post {
            type Put = $put;

            fn split(self) -> ($crate::session::settings::SessionRequest, $put) {
                let Self { ttl, name, labels, $($field,)* } = self;
                let session = $crate::session::settings::SessionRequest { ttl, name, labels };
                (session, $put { $($ttl: None, $name: None, $labels: None,)? $($field,)* })
            }
        }

        $(
            impl $crate::session::new_session::MayOpenSession for $put {
                fn take_session(&mut self) -> $crate::session::settings::SessionRequest {
                    $crate::session::settings::SessionRequest {
                        ttl: self.$ttl.take(),
                        name: self.$name.take(),
                        labels: self.$labels.take(),
                    }
                }
            }
        )?
    };
}
pub(crate) use bodies;

impl SessionRequest {
    /// Describes a session that's opened together with a claim and closed when the claim ends. The
    /// TTL is required because only the client knows how long its work takes.
    pub(crate) fn with_claim(self, namespace: &Namespace) -> Result<OwnerSession, Problem> {
        if self.ttl.is_none() {
            return Err(Problem::invalid(
                "`ttl` is required; set it to how long the session and its claim should last \
                 without a keepalive, such as \"60s\"",
            ));
        }
        let (ttl, record) = self.check()?;
        Ok(OwnerSession::New {
            ttl,
            record_prefix: namespace.session_records(),
            record: record.write(),
        })
    }

    /// Describes the session of a claim whose client repeats its request. `held_with` is the fencing
    /// token in `If-Match`.
    pub(crate) fn repeated(
        self,
        namespace: &Namespace,
        lease: LeaseId,
        held_with: Option<Revision>,
    ) -> Result<OwnerSession, Problem> {
        if self.ttl.is_none() && held_with.is_none() {
            return Err(Problem::invalid(
                "`ttl` is required; send a body such as {\"ttl\":\"30s\",\"wait\":\"10s\"}, and repeat \
                 the request every `keepalive_interval_ms` to keep the claim",
            ));
        }
        let (ttl, record) = self.check()?;
        Ok(OwnerSession::Repeated(RepeatedSession {
            lease,
            ttl,
            record_prefix: namespace.session_records(),
            record: record.write(),
            held_with,
        }))
    }
}

/// Renews the session `found` if a request meant to open `proposed`, but an earlier attempt had
/// opened that one. Returns `false` if it has ended.
pub(crate) async fn renew_if_retried(
    rest: &Rest,
    caller: &Identity,
    proposed: &Session,
    found: LeaseId,
) -> Result<bool, Problem> {
    if proposed.lease() == found {
        return Ok(true);
    }
    let renewed = session::renew_for_retry(&rest.coordinator, caller, found).await;
    renewed.map_err(Problem::from_write_error)
}

/// Looks up a session that's already open in `namespace`. This never opens a new one.
pub(crate) async fn open_session(
    rest: &Rest,
    namespace: &Namespace,
    id: SessionId,
) -> Result<OwnerSession, Problem> {
    let record = namespace.session_record(id);
    if session::is_open(&rest.coordinator, id.lease(), &record)
        .await
        .map_err(Problem::from_read_error)?
    {
        return Ok(OwnerSession::Existing(id.lease()));
    }
    Err(not_found(id))
}
