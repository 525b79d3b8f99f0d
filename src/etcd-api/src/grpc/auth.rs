//! Implements the Auth service, which enables and disables authentication, logs users in, and
//! manages users and roles.
//!
//! Permission decisions are made in `node` and `state`.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use model::{Access, AuthCommand, Identity, KeyRange, Permission, Rejection};
use node::{Error, Limit, LoginPriority, Unavailable};
use proto::authpb;
use proto::authpb::permission::Type;
use proto::etcdserverpb as pb;
use server::audit::{AuditedRequest, AuditedResponse};
use server::error::status;
use server::methods::Method;
use server::{Login, LoginFrom};
use tokio::time::sleep;
use tonic::{Code, Request, Status};

use crate::grpc::service_context::{GrpcResult, ServiceContext, is_local_login};

/// How long we wait before responding to a login when the queue is full. The Go client retries
/// within 100 ms, so the server has to provide the backoff.
const FULL_QUEUE_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Auth {
    context: ServiceContext,
}

impl Auth {
    pub(crate) fn new(context: ServiceContext) -> Self {
        Self { context }
    }

    pub(super) async fn auth_enable(
        &self,
        request: Request<pb::AuthEnableRequest>,
    ) -> GrpcResult<pb::AuthEnableResponse> {
        self.change(
            Method::AuthEnable,
            request,
            |_| AuthCommand::Enable,
            |header| pb::AuthEnableResponse { header },
        )
        .await
    }

    pub(super) async fn auth_disable(
        &self,
        request: Request<pb::AuthDisableRequest>,
    ) -> GrpcResult<pb::AuthDisableResponse> {
        let disable = async |caller, _| {
            self.check_remote_clients().await?;
            let header = self.execute(caller, AuthCommand::Disable).await?;
            Ok(pb::AuthDisableResponse { header })
        };
        self.context
            .respond(Method::AuthDisable, request, disable)
            .await
    }

    pub(super) async fn auth_status(
        &self,
        request: Request<pb::AuthStatusRequest>,
    ) -> GrpcResult<pb::AuthStatusResponse> {
        let result = self
            .context
            .respond(Method::AuthStatus, request, async |caller, _| {
                let auth = self
                    .context
                    .handle()
                    .auth()
                    .all(&caller)
                    .await
                    .map_err(status)?;
                let enabled = auth.is_enabled();
                let auth_revision = auth.revision();
                Ok(pb::AuthStatusResponse {
                    header: self.header(),
                    enabled,
                    auth_revision,
                })
            });
        result.await
    }

    /// Logs a user in. This call doesn't require an access token.
    pub(super) async fn authenticate(
        &self,
        request: Request<pb::AuthenticateRequest>,
    ) -> GrpcResult<pb::AuthenticateResponse> {
        let call = self.context.unary(Method::Authenticate, &request);
        let response = async {
            self.context.admit(request.metadata())?;
            let begun = self.context.begin_login(&request, &request.get_ref().name);
            let begun = self.context.unless_stopping(begun.map(Ok)).await;
            let login = match begun.unwrap_or(Err(Unavailable::Stopped)) {
                Ok(login) => login,
                Err(cause) => return Err(login_failure(cause.into()).await),
            };
            let priority = login.as_ref().map_or(LoginPriority::High, Login::priority);
            let is_local = is_local_login(request.metadata());
            let from = request.extensions().get::<LoginFrom>().copied();
            let pb::AuthenticateRequest { name, password } = request.into_inner();
            let auth = self.context.handle().auth();
            let authenticated = if is_local {
                auth.authenticate_locally(name.clone(), password, priority)
                    .await
            } else {
                auth.authenticate(name.clone(), password, priority).await
            };
            if let Some(from) = from {
                self.context
                    .password_rate()
                    .record(from, &name, &authenticated);
            }
            let (revision, token) = match authenticated {
                Ok(granted) => granted,
                Err(error) => return Err(login_failure(error).await),
            };
            login.into_iter().for_each(Login::succeed);
            Ok(pb::AuthenticateResponse {
                header: Some(self.context.header(revision)),
                token,
            })
        };
        call.respond(response.await)
    }

    pub(super) async fn user_add(
        &self,
        request: Request<pb::AuthUserAddRequest>,
    ) -> GrpcResult<pb::AuthUserAddResponse> {
        let result = self
            .context
            .respond(Method::UserAdd, request, async |caller, request| {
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
                    .execute(caller, AuthCommand::UserAdd { name, password })
                    .await?;
                Ok(pb::AuthUserAddResponse { header })
            });
        result.await
    }

    pub(super) async fn user_get(
        &self,
        request: Request<pb::AuthUserGetRequest>,
    ) -> GrpcResult<pb::AuthUserGetResponse> {
        let result = self
            .context
            .respond(Method::UserGet, request, async |caller, request| {
                let roles = self
                    .context
                    .handle()
                    .auth()
                    .user_roles(&caller, &request.name)
                    .await
                    .map_err(status)?;
                Ok(pb::AuthUserGetResponse {
                    header: self.header(),
                    roles,
                })
            });
        result.await
    }

    pub(super) async fn user_list(
        &self,
        request: Request<pb::AuthUserListRequest>,
    ) -> GrpcResult<pb::AuthUserListResponse> {
        let result = self
            .context
            .respond(Method::UserList, request, async |caller, _| {
                let auth = self
                    .context
                    .handle()
                    .auth()
                    .all(&caller)
                    .await
                    .map_err(status)?;
                Ok(pb::AuthUserListResponse {
                    header: self.header(),
                    users: auth.users().map(str::to_owned).collect(),
                })
            });
        result.await
    }

    pub(super) async fn user_delete(
        &self,
        request: Request<pb::AuthUserDeleteRequest>,
    ) -> GrpcResult<pb::AuthUserDeleteResponse> {
        let command =
            |request: pb::AuthUserDeleteRequest| AuthCommand::UserDelete { name: request.name };
        self.change(Method::UserDelete, request, command, |header| {
            pb::AuthUserDeleteResponse { header }
        })
        .await
    }

    pub(super) async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> GrpcResult<pb::AuthUserChangePasswordResponse> {
        let result = self.context.respond(
            Method::UserChangePassword,
            request,
            async |caller, request| {
                let password = self
                    .hash(request.password, &request.hashed_password)
                    .await?;
                let header = self
                    .execute(
                        caller,
                        AuthCommand::UserChangePassword {
                            name: request.name,
                            password,
                        },
                    )
                    .await?;
                Ok(pb::AuthUserChangePasswordResponse { header })
            },
        );
        result.await
    }

    pub(super) async fn user_grant_role(
        &self,
        request: Request<pb::AuthUserGrantRoleRequest>,
    ) -> GrpcResult<pb::AuthUserGrantRoleResponse> {
        let command =
            |pb::AuthUserGrantRoleRequest { user, role }| AuthCommand::UserGrantRole { user, role };
        self.change(Method::UserGrantRole, request, command, |header| {
            pb::AuthUserGrantRoleResponse { header }
        })
        .await
    }

    pub(super) async fn user_revoke_role(
        &self,
        request: Request<pb::AuthUserRevokeRoleRequest>,
    ) -> GrpcResult<pb::AuthUserRevokeRoleResponse> {
        let command = |pb::AuthUserRevokeRoleRequest { name, role }| AuthCommand::UserRevokeRole {
            user: name,
            role,
        };
        self.change(Method::UserRevokeRole, request, command, |header| {
            pb::AuthUserRevokeRoleResponse { header }
        })
        .await
    }

    pub(super) async fn role_add(
        &self,
        request: Request<pb::AuthRoleAddRequest>,
    ) -> GrpcResult<pb::AuthRoleAddResponse> {
        let command = |request: pb::AuthRoleAddRequest| AuthCommand::RoleAdd { name: request.name };
        self.change(Method::RoleAdd, request, command, |header| {
            pb::AuthRoleAddResponse { header }
        })
        .await
    }

    pub(super) async fn role_get(
        &self,
        request: Request<pb::AuthRoleGetRequest>,
    ) -> GrpcResult<pb::AuthRoleGetResponse> {
        let result = self
            .context
            .respond(Method::RoleGet, request, async |caller, request| {
                let permissions = self
                    .context
                    .handle()
                    .auth()
                    .role_permissions(&caller, &request.role)
                    .await
                    .map_err(status)?;
                Ok(pb::AuthRoleGetResponse {
                    header: self.header(),
                    perm: permissions.into_iter().map(to_wire).collect(),
                })
            });
        result.await
    }

    pub(super) async fn role_list(
        &self,
        request: Request<pb::AuthRoleListRequest>,
    ) -> GrpcResult<pb::AuthRoleListResponse> {
        let result = self
            .context
            .respond(Method::RoleList, request, async |caller, _| {
                let auth = self
                    .context
                    .handle()
                    .auth()
                    .all(&caller)
                    .await
                    .map_err(status)?;
                Ok(pb::AuthRoleListResponse {
                    header: self.header(),
                    roles: auth.roles().map(str::to_owned).collect(),
                })
            });
        result.await
    }

    pub(super) async fn role_delete(
        &self,
        request: Request<pb::AuthRoleDeleteRequest>,
    ) -> GrpcResult<pb::AuthRoleDeleteResponse> {
        let command =
            |request: pb::AuthRoleDeleteRequest| AuthCommand::RoleDelete { name: request.role };
        self.change(Method::RoleDelete, request, command, |header| {
            pb::AuthRoleDeleteResponse { header }
        })
        .await
    }

    pub(super) async fn role_grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> GrpcResult<pb::AuthRoleGrantPermissionResponse> {
        let result = self.context.respond(
            Method::RoleGrantPermission,
            request,
            async |caller, request| {
                let permission = from_wire(request.perm).map_err(status)?;
                let command = AuthCommand::RoleGrantPermission {
                    role: request.name,
                    permission,
                };
                Ok(pb::AuthRoleGrantPermissionResponse {
                    header: self.execute(caller, command).await?,
                })
            },
        );
        result.await
    }

    pub(super) async fn role_revoke_permission(
        &self,
        request: Request<pb::AuthRoleRevokePermissionRequest>,
    ) -> GrpcResult<pb::AuthRoleRevokePermissionResponse> {
        let command = |pb::AuthRoleRevokePermissionRequest {
                           role,
                           key,
                           range_end,
                       }| {
            AuthCommand::RoleRevokePermission {
                role,
                range: KeyRange::from_wire(key, range_end),
            }
        };
        self.change(Method::RoleRevokePermission, request, command, |header| {
            pb::AuthRoleRevokePermissionResponse { header }
        })
        .await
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
        caller: Identity,
        command: AuthCommand,
    ) -> Result<Option<pb::ResponseHeader>, Status> {
        let revision = self
            .context
            .handle()
            .auth()
            .change(caller, command)
            .await
            .map_err(status)?;
        Ok(Some(self.context.header(revision)))
    }

    /// Passes the request to `command`, runs the resulting command, and responds with just a
    /// header.
    async fn change<T: AuditedRequest, A: AuditedResponse>(
        &self,
        method: Method,
        request: Request<T>,
        command: impl FnOnce(T) -> AuthCommand,
        response: impl FnOnce(Option<pb::ResponseHeader>) -> A,
    ) -> GrpcResult<A> {
        let change =
            async |caller, request| self.execute(caller, command(request)).await.map(response);
        self.context.respond(method, request, change).await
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
