//! Determines the session for a claim, candidacy, or group member.
//!
//! A PUT names an existing session, whereas a POST opens a new one in the same step.

use coordination::session::{self, SessionRequest as OwnerSession};
use recipes::names::{Namespace, SessionId};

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

/// Declares a PUT body and a matching POST body, which adds the fields for a new session.
macro_rules! bodies {
    (
        $(#[$($of_put:tt)*])* $put:ident,
        $(#[$($of_post:tt)*])* $post:ident,
        { $($(#[$($of_field:tt)*])* $field:ident: $type:ty,)* }
    ) => {
        #[derive(Debug, Default, serde::Deserialize, utoipa::ToSchema)]
        #[serde(deny_unknown_fields)]
        $(#[$($of_put)*])*
        pub(crate) struct $put {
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
                (session, $put { $($field,)* })
            }
        }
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
