//! The users of a server under test.

use bytes::Bytes;
use http::HeaderValue;
use proto::authpb::{Permission, permission};
use proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, AuthenticateRequest,
};

use crate::connection::Connections;
use crate::sample::Failure;

/// Name of the administrator.
pub(crate) const ROOT: &str = "root";
/// Name of the user who sends the load.
pub(crate) const USER: &str = "bench";
/// Password of both users.
pub(crate) const PASSWORD: &str = "bench";

/// Adds the administrator, and a user who may read and write all keys from `/` on. No other
/// client sends requests meanwhile.
pub(crate) async fn add(connections: &Connections) -> Result<(), Failure> {
    let mut auth = connections.auth(0);
    for name in [ROOT, USER].map(str::to_owned) {
        auth.role_add(AuthRoleAddRequest { name: name.clone() })
            .await?;
        let user = AuthUserAddRequest {
            name: name.clone(),
            password: PASSWORD.to_owned(),
            ..Default::default()
        };
        auth.user_add(user).await?;
        auth.user_grant_role(AuthUserGrantRoleRequest {
            user: name.clone(),
            role: name,
        })
        .await?;
    }
    let perm = Permission {
        perm_type: permission::Type::Readwrite.into(),
        key: Bytes::from_static(b"/"),
        range_end: Bytes::from_static(&[0]),
    };
    auth.role_grant_permission(AuthRoleGrantPermissionRequest {
        name: USER.to_owned(),
        perm: Some(perm),
    })
    .await?;
    Ok(())
}

/// Logs a user in, and returns its token.
pub(crate) async fn log_in(connections: &Connections, name: &str) -> Result<HeaderValue, Failure> {
    let request = AuthenticateRequest {
        name: name.to_owned(),
        password: PASSWORD.to_owned(),
    };
    let response = connections.auth(0).authenticate(request).await?;
    HeaderValue::try_from(response.into_inner().token)
        .map_err(|error| Failure::broken(error.to_string()))
}
