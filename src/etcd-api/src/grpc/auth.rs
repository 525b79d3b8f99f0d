//! Implements the Auth service, which enables and disables authentication, logs users in, and
//! manages users and roles.
//!
//! Permission decisions are made in `node` and `state`.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use model::{Access, AuthCommand, KeyRange, Permission, Rejection};
use node::{Error, Limit, Unavailable};
use proto::authpb;
use proto::authpb::permission::Type;
use proto::etcdserverpb as pb;
use server::error::status;
use server::{Call, Logins, PasswordRate};
use tokio::time::sleep;
use tonic::{Code, Status};

use crate::grpc::service_context::ServiceContext;

/// How long we wait before responding to a login when the queue is full. The Go client retries
/// within 100 ms, so the server has to provide the backoff.
const FULL_QUEUE_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Auth {
    context: ServiceContext,
    password_rate: PasswordRate,
    logins: Logins,
    /// Logins that we verify locally, without the leader. They need separate permits because a
    /// normal login holds its permit while waiting for the leader. During an outage, that would
    /// block local logins.
    local_logins: Logins,
}

impl Auth {
    pub(crate) fn new(context: ServiceContext) -> Self {
        Self {
            context,
            password_rate: PasswordRate::default(),
            logins: Logins::default(),
            local_logins: Logins::default(),
        }
    }

    pub(super) async fn auth_enable(
        &self,
        call: &Call,
        _: pb::AuthEnableRequest,
    ) -> Result<pb::AuthEnableResponse, Status> {
        let header = self.execute(call, AuthCommand::Enable).await?;
        Ok(pb::AuthEnableResponse { header })
    }

    pub(super) async fn auth_disable(
        &self,
        call: &Call,
        _: pb::AuthDisableRequest,
    ) -> Result<pb::AuthDisableResponse, Status> {
        self.check_remote_clients().await?;
        let header = self.execute(call, AuthCommand::Disable).await?;
        Ok(pb::AuthDisableResponse { header })
    }

    pub(super) async fn auth_status(
        &self,
        call: &Call,
        _: pb::AuthStatusRequest,
    ) -> Result<pb::AuthStatusResponse, Status> {
        let auth = self
            .context
            .handle()
            .auth()
            .all(call.identity())
            .await
            .map_err(status)?;
        let enabled = auth.is_enabled();
        let auth_revision = auth.revision();
        Ok(pb::AuthStatusResponse {
            header: self.header(),
            enabled,
            auth_revision,
        })
    }

    /// Logs a user in. This call doesn't require an access token. If `is_local` is set, this member
    /// checks the password on its own, without the leader.
    pub(super) async fn authenticate(
        &self,
        call: &Call,
        request: pb::AuthenticateRequest,
        is_local: bool,
    ) -> Result<pb::AuthenticateResponse, Status> {
        let pb::AuthenticateRequest { name, password } = request;
        let from = call.login_from();
        let logins = if is_local {
            &self.local_logins
        } else {
            &self.logins
        };
        let begun = logins.begin(from, &name, &self.password_rate);
        let begun = self.context.unless_stopping(begun.map(Ok)).await;
        let login = match begun.unwrap_or(Err(Unavailable::Stopped)) {
            Ok(login) => login,
            Err(cause) => return Err(login_failure(cause.into()).await),
        };
        let auth = self.context.handle().auth();
        let authenticated = if is_local {
            auth.authenticate_locally(name.clone(), password, login.priority())
                .await
        } else {
            auth.authenticate(name.clone(), password, login.priority())
                .await
        };
        self.password_rate.record(from, &name, &authenticated);
        let (revision, token) = match authenticated {
            Ok(granted) => granted,
            Err(error) => return Err(login_failure(error).await),
        };
        login.succeed();
        Ok(pb::AuthenticateResponse {
            header: Some(self.context.header(revision)),
            token,
        })
    }

    pub(super) async fn user_add(
        &self,
        call: &Call,
        request: pb::AuthUserAddRequest,
    ) -> Result<pb::AuthUserAddResponse, Status> {
        let pb::AuthUserAddRequest {
            name,
            password,
            options,
            hashed_password,
        } = request;
        let has_password = !options.is_some_and(|options| options.no_password);
        let password = if has_password {
            Some(self.hash(password, &hashed_password).await?)
        } else {
            None
        };
        let header = self
            .execute(call, AuthCommand::UserAdd { name, password })
            .await?;
        Ok(pb::AuthUserAddResponse { header })
    }

    pub(super) async fn user_get(
        &self,
        call: &Call,
        request: pb::AuthUserGetRequest,
    ) -> Result<pb::AuthUserGetResponse, Status> {
        let roles = self
            .context
            .handle()
            .auth()
            .user_roles(call.identity(), &request.name)
            .await
            .map_err(status)?;
        Ok(pb::AuthUserGetResponse {
            header: self.header(),
            roles,
        })
    }

    pub(super) async fn user_list(
        &self,
        call: &Call,
        _: pb::AuthUserListRequest,
    ) -> Result<pb::AuthUserListResponse, Status> {
        let auth = self
            .context
            .handle()
            .auth()
            .all(call.identity())
            .await
            .map_err(status)?;
        Ok(pb::AuthUserListResponse {
            header: self.header(),
            users: auth.users().map(str::to_owned).collect(),
        })
    }

    pub(super) async fn user_delete(
        &self,
        call: &Call,
        request: pb::AuthUserDeleteRequest,
    ) -> Result<pb::AuthUserDeleteResponse, Status> {
        let command = AuthCommand::UserDelete { name: request.name };
        let header = self.execute(call, command).await?;
        Ok(pb::AuthUserDeleteResponse { header })
    }

    pub(super) async fn user_change_password(
        &self,
        call: &Call,
        request: pb::AuthUserChangePasswordRequest,
    ) -> Result<pb::AuthUserChangePasswordResponse, Status> {
        let password = self
            .hash(request.password, &request.hashed_password)
            .await?;
        let header = self
            .execute(
                call,
                AuthCommand::UserChangePassword {
                    name: request.name,
                    password,
                },
            )
            .await?;
        Ok(pb::AuthUserChangePasswordResponse { header })
    }

    pub(super) async fn user_grant_role(
        &self,
        call: &Call,
        request: pb::AuthUserGrantRoleRequest,
    ) -> Result<pb::AuthUserGrantRoleResponse, Status> {
        let command = AuthCommand::UserGrantRole {
            user: request.user,
            role: request.role,
        };
        let header = self.execute(call, command).await?;
        Ok(pb::AuthUserGrantRoleResponse { header })
    }

    pub(super) async fn user_revoke_role(
        &self,
        call: &Call,
        request: pb::AuthUserRevokeRoleRequest,
    ) -> Result<pb::AuthUserRevokeRoleResponse, Status> {
        let command = AuthCommand::UserRevokeRole {
            user: request.name,
            role: request.role,
        };
        let header = self.execute(call, command).await?;
        Ok(pb::AuthUserRevokeRoleResponse { header })
    }

    pub(super) async fn role_add(
        &self,
        call: &Call,
        request: pb::AuthRoleAddRequest,
    ) -> Result<pb::AuthRoleAddResponse, Status> {
        let command = AuthCommand::RoleAdd { name: request.name };
        let header = self.execute(call, command).await?;
        Ok(pb::AuthRoleAddResponse { header })
    }

    pub(super) async fn role_get(
        &self,
        call: &Call,
        request: pb::AuthRoleGetRequest,
    ) -> Result<pb::AuthRoleGetResponse, Status> {
        let permissions = self
            .context
            .handle()
            .auth()
            .role_permissions(call.identity(), &request.role)
            .await
            .map_err(status)?;
        Ok(pb::AuthRoleGetResponse {
            header: self.header(),
            perm: permissions.into_iter().map(to_wire).collect(),
        })
    }

    pub(super) async fn role_list(
        &self,
        call: &Call,
        _: pb::AuthRoleListRequest,
    ) -> Result<pb::AuthRoleListResponse, Status> {
        let auth = self
            .context
            .handle()
            .auth()
            .all(call.identity())
            .await
            .map_err(status)?;
        Ok(pb::AuthRoleListResponse {
            header: self.header(),
            roles: auth.roles().map(str::to_owned).collect(),
        })
    }

    pub(super) async fn role_delete(
        &self,
        call: &Call,
        request: pb::AuthRoleDeleteRequest,
    ) -> Result<pb::AuthRoleDeleteResponse, Status> {
        let command = AuthCommand::RoleDelete { name: request.role };
        let header = self.execute(call, command).await?;
        Ok(pb::AuthRoleDeleteResponse { header })
    }

    pub(super) async fn role_grant_permission(
        &self,
        call: &Call,
        request: pb::AuthRoleGrantPermissionRequest,
    ) -> Result<pb::AuthRoleGrantPermissionResponse, Status> {
        let permission = from_wire(request.perm).map_err(status)?;
        let command = AuthCommand::RoleGrantPermission {
            role: request.name,
            permission,
        };
        Ok(pb::AuthRoleGrantPermissionResponse {
            header: self.execute(call, command).await?,
        })
    }

    pub(super) async fn role_revoke_permission(
        &self,
        call: &Call,
        request: pb::AuthRoleRevokePermissionRequest,
    ) -> Result<pb::AuthRoleRevokePermissionResponse, Status> {
        let command = AuthCommand::RoleRevokePermission {
            role: request.role,
            range: KeyRange::from_wire(request.key, request.range_end),
        };
        let header = self.execute(call, command).await?;
        Ok(pb::AuthRoleRevokePermissionResponse { header })
    }

    fn header(&self) -> Option<pb::ResponseHeader> {
        Some(self.context.header_now())
    }

    /// Fails if disabling authentication would make a member reject its remote clients.
    async fn check_remote_clients(&self) -> Result<(), Status> {
        let handle = self.context.handle();
        // If this member is behind, authentication may be enabled without its knowledge.
        handle.confirm_reads().await.map_err(status)?;
        if !handle.auth().is_enabled() {
            return Ok(());
        }
        let names = handle.cluster().members_that_need_authentication().await;
        if names.is_empty() {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "disabling authentication would lock out the remote clients of {}; if you trust \
             everyone on the network, first restart each of these members with \
             QUORATE_ALLOW_UNAUTHENTICATED=true or with `allow-unauthenticated: true` in its \
             config file",
            names.join(", ")
        )))
    }

    async fn execute(
        &self,
        call: &Call,
        command: AuthCommand,
    ) -> Result<Option<pb::ResponseHeader>, Status> {
        let revision = self
            .context
            .handle()
            .auth()
            .change(call.identity().clone(), command)
            .await
            .map_err(status)?;
        Ok(Some(self.context.header(revision)))
    }

    /// Hashes a password. We reject a request that only supplies a hash, because the user would end
    /// up with an empty password.
    async fn hash(&self, password: String, hashed_password: &str) -> Result<Bytes, Status> {
        if password.is_empty() && !hashed_password.is_empty() {
            return Err(Status::invalid_argument(
                "hashedPassword is not supported; use the password field instead",
            ));
        }
        self.context
            .handle()
            .auth()
            .hash_password(password)
            .await
            .map_err(status)
    }
}

fn from_wire(permission: Option<authpb::Permission>) -> Result<Permission, Rejection> {
    let authpb::Permission {
        perm_type,
        key,
        range_end,
    } = permission.ok_or(Rejection::PermissionNotGiven)?;
    let access = match Type::try_from(perm_type).map_err(|_| Rejection::InvalidAuthManagement)? {
        Type::Read => Access::Read,
        Type::Write => Access::Write,
        Type::Readwrite => Access::ReadWrite,
    };
    Ok(Permission {
        access,
        range: KeyRange::from_wire(key, range_end),
    })
}

fn to_wire(permission: Permission) -> authpb::Permission {
    let access = match permission.access {
        Access::Read => Type::Read,
        Access::Write => Type::Write,
        Access::ReadWrite => Type::Readwrite,
    };
    let key = permission.range.start().clone();
    let range_end = permission.range.range_end();
    authpb::Permission {
        perm_type: access.into(),
        key,
        range_end,
    }
}

/// Returns the status for a failed login.
///
/// We deliberately avoid etcd's messages for a restart, a leader change, or a full queue. Those
/// messages would make the Go client abandon the watches it's trying to resume.
async fn login_failure(error: Error) -> Status {
    if let Error::Unavailable(cause @ (Unavailable::Stopped | Unavailable::LeaderChanged)) = error {
        return Status::unavailable(format!("login interrupted, try again: {cause}"));
    }
    if error.limit() != Some(Limit::Backlog) {
        return status(error);
    }
    let limit = status(error).metadata().clone();
    sleep(FULL_QUEUE_DELAY).await;
    Status::with_metadata(Code::Unavailable, "too many logins in progress", limit)
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn login_returns_unavailable_after_one_second_when_password_queue_is_full() {
        let begun = Instant::now();
        let full = login_failure(Unavailable::TooManyRequests.into()).await;
        assert_eq!(begun.elapsed().as_secs(), 1);
        assert_eq!(full.code(), Code::Unavailable);
        assert!(!full.message().contains("etcdserver"));
        assert_eq!(full.metadata().get("quorate-limit").unwrap(), "backlog");
    }

    #[tokio::test]
    async fn login_interrupted_by_restart_returns_retryable_error() {
        for cause in [Unavailable::Stopped, Unavailable::LeaderChanged] {
            let interrupted = login_failure(cause.into()).await;
            assert_eq!(interrupted.code(), Code::Unavailable);
            assert_ne!(interrupted.message(), status(cause).message());
        }
    }
}
