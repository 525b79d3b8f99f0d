//! Applies changes to the auth store.
//!
//! Every check that could reject a command runs first, so the change itself can't fail.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use model::{AuthChange, AuthCommand, LogIndex, Permission, ROOT, Rejection};

use crate::metadata::MetadataTable;
use crate::metadata::auth::{Auth, Role, User};
use crate::metadata::auth_record::{
    DISABLED, ROLES, STORE, TOKENS, USERS, name_under, role_record, store_record, token_record,
    user_record,
};

impl Auth {
    pub(crate) fn check(&self, command: &AuthCommand) -> Result<(), Rejection> {
        command.check()?;
        match command {
            AuthCommand::Enable => self.check_root(),
            AuthCommand::Disable
            | AuthCommand::RevokeToken(_)
            | AuthCommand::ServiceTokenRevoke(_) => Ok(()),
            AuthCommand::Initialize { .. } if self.is_initialized() => Err(Rejection::UserExists),
            AuthCommand::Initialize { .. } => Ok(()),
            AuthCommand::UserAdd { name, .. } => self.check_new_user(name),
            AuthCommand::UserDelete { name } => {
                self.check_not_locked_out(name == ROOT)?;
                self.find_user(name).map(drop)
            }
            AuthCommand::UserChangePassword { name, .. } => self.find_user(name).map(drop),
            AuthCommand::UserGrantRole { user, role } => {
                self.find_user(user)?;
                // The root role is implicit and doesn't need a record.
                if role == ROOT {
                    Ok(())
                } else {
                    self.find_role(role).map(drop)
                }
            }
            AuthCommand::UserRevokeRole { user, role } => {
                self.check_not_locked_out(user == ROOT && role == ROOT)?;
                if self.find_user(user)?.has_role(role) {
                    Ok(())
                } else {
                    Err(Rejection::RoleNotGranted)
                }
            }
            AuthCommand::RoleAdd { name } => {
                if self.roles.contains_key(name) {
                    Err(Rejection::RoleExists)
                } else {
                    Ok(())
                }
            }
            AuthCommand::RoleDelete { name } => {
                self.check_not_locked_out(name == ROOT)?;
                self.find_role(name).map(drop)
            }
            AuthCommand::RoleGrantPermission { role, .. } => self.find_role(role).map(drop),
            AuthCommand::RoleRevokePermission { role, range } => {
                let key = (range.start().clone(), range.range_end());
                let is_granted = self.find_role(role)?.permissions.contains_key(&key);
                if is_granted {
                    Ok(())
                } else {
                    Err(Rejection::PermissionNotGranted)
                }
            }
            AuthCommand::GrantToken {
                user,
                auth_revision,
                ..
            } => self.check_token(user, *auth_revision),
            AuthCommand::ServiceTokenAdd(token) => match self.service_token(token.id()) {
                Some(_) => Err(Rejection::InvalidAuthManagement),
                None => Ok(()),
            },
        }
    }

    fn check_new_user(&self, name: &str) -> Result<(), Rejection> {
        if self.users.contains_key(name) {
            Err(Rejection::UserExists)
        } else {
            Ok(())
        }
    }

    fn check_root(&self) -> Result<(), Rejection> {
        if self.enabled {
            return Ok(());
        }
        match self.user(ROOT) {
            None => Err(Rejection::RootUserNotExist),
            Some(root) if !root.has_role(ROOT) => Err(Rejection::RootRoleNotGranted),
            Some(_) => Ok(()),
        }
    }

    /// While authentication is enabled, prevents the root user from being deleted or losing the
    /// root role.
    fn check_not_locked_out(&self, is_root_lost: bool) -> Result<(), Rejection> {
        if self.enabled && is_root_lost {
            Err(Rejection::InvalidAuthManagement)
        } else {
            Ok(())
        }
    }

    fn check_token(&self, user: &str, auth_revision: u64) -> Result<(), Rejection> {
        if !self.enabled {
            return Err(Rejection::AuthNotEnabled);
        }
        self.user(user).ok_or(Rejection::AuthFailed)?;
        if self.is_login_current(user, auth_revision) {
            Ok(())
        } else {
            Err(Rejection::AuthOldRevision)
        }
    }

    fn find_user(&self, name: &str) -> Result<&User, Rejection> {
        self.user(name).ok_or(Rejection::UserNotFound)
    }

    fn find_role(&self, name: &str) -> Result<&Role, Rejection> {
        self.role(name).ok_or(Rejection::RoleNotFound)
    }

    /// Executes a command, and returns the resulting change to tokens, if any.
    ///
    /// The command must already have passed [`Self::check`]. `index` is the index of its log entry.
    pub(crate) fn execute(
        &mut self,
        command: AuthCommand,
        index: LogIndex,
        metadata: &mut MetadataTable,
    ) -> Option<AuthChange> {
        let mut tokens = None;
        match command {
            AuthCommand::Enable => {
                self.enabled = true;
                self.write_store(metadata);
                return None;
            }
            AuthCommand::GrantToken {
                user,
                token,
                auth_revision,
            } => {
                return Some(AuthChange::TokenGranted {
                    user,
                    token,
                    index,
                    auth_revision,
                });
            }
            AuthCommand::RevokeToken(token) => return Some(AuthChange::TokenRevoked(token)),
            AuthCommand::Disable if !self.enabled => return None,
            AuthCommand::Disable => {
                self.enabled = false;
                self.was_disabled = true;
                metadata.set(Bytes::from_static(DISABLED), Bytes::new());
                tokens = Some(AuthChange::AllTokensRevoked);
            }
            AuthCommand::UserAdd { name, password } => {
                self.set_user(metadata, name, password, BTreeSet::new(), self.revision + 1);
            }
            AuthCommand::UserDelete { name } => {
                self.users.remove(&name);
                metadata.remove(&name_under(USERS, &name));
                tokens = Some(AuthChange::TokensRevoked { user: name });
            }
            AuthCommand::UserChangePassword { name, password } => {
                if let Some(user) = self.user(&name).cloned() {
                    let password = user.password.is_some().then_some(password);
                    self.set_user(
                        metadata,
                        name.clone(),
                        password,
                        user.roles,
                        self.revision + 1,
                    );
                }
                tokens = Some(AuthChange::TokensRevoked { user: name });
            }
            AuthCommand::UserGrantRole { user, role } => {
                if self.user(&user).is_some_and(|user| user.has_role(&role)) {
                    return None;
                }
                self.change_roles(metadata, &user, |roles| roles.insert(role));
            }
            AuthCommand::UserRevokeRole { user, role } => {
                self.change_roles(metadata, &user, |roles| roles.remove(&role));
            }
            AuthCommand::RoleAdd { name } => self.set_role(metadata, name, Role::default()),
            AuthCommand::RoleDelete { name } => self.delete_role(metadata, &name),
            AuthCommand::RoleGrantPermission {
                role,
                permission: Permission { access, range },
            } => {
                let mut changed = self.role(&role).cloned().unwrap_or_default();
                changed
                    .permissions
                    .insert((own(range.start()), own(&range.range_end())), access);
                self.set_role(metadata, role, changed);
            }
            AuthCommand::RoleRevokePermission { role, range } => {
                let mut changed = self.role(&role).cloned().unwrap_or_default();
                changed
                    .permissions
                    .remove(&(range.start().clone(), range.range_end()));
                self.set_role(metadata, role, changed);
            }
            AuthCommand::Initialize { password } => {
                let roles = BTreeSet::from([ROOT.to_owned()]);
                let since = self.revision + 1;
                self.set_user(metadata, ROOT.to_owned(), Some(password), roles, since);
                self.enabled = true;
            }
            AuthCommand::ServiceTokenAdd(token) => {
                let revision = self.revision + 1;
                let name = name_under(TOKENS, &token.id().to_string());
                metadata.set(name, token_record(revision, &token));
                Arc::make_mut(&mut self.service_tokens).insert(revision, *token);
            }
            AuthCommand::ServiceTokenRevoke(id) => {
                metadata.remove(&name_under(TOKENS, &id.to_string()));
                Arc::make_mut(&mut self.service_tokens).remove(id);
            }
        }
        self.revision += 1;
        self.write_store(metadata);
        tokens
    }

    fn write_store(&self, metadata: &mut MetadataTable) {
        metadata.set(
            Bytes::from_static(STORE),
            store_record(self.enabled, self.revision),
        );
    }

    fn set_user(
        &mut self,
        metadata: &mut MetadataTable,
        name: String,
        password: Option<Bytes>,
        roles: BTreeSet<String>,
        since: u64,
    ) {
        let added = self.user(&name).map_or(since, |user| user.added);
        let user = User {
            password: password.as_ref().map(own),
            roles,
            permissions: Arc::default(),
            added,
            since,
        };
        metadata.set(name_under(USERS, &name), user_record(&user));
        self.users.insert(name.clone(), Arc::new(user));
        self.refresh_permissions(|user, _| user == name);
    }

    fn change_roles(
        &mut self,
        metadata: &mut MetadataTable,
        name: &str,
        change: impl FnOnce(&mut BTreeSet<String>) -> bool,
    ) {
        if let Some(User {
            password,
            mut roles,
            since,
            ..
        }) = self.user(name).cloned()
        {
            change(&mut roles);
            self.set_user(metadata, name.to_owned(), password, roles, since);
        }
    }

    /// Stores a role and recomputes the permissions of every user who has it.
    fn set_role(&mut self, metadata: &mut MetadataTable, name: String, role: Role) {
        metadata.set(name_under(ROLES, &name), role_record(&role));
        self.roles.insert(name.clone(), Arc::new(role));
        self.refresh_permissions(|_, user| user.has_role(&name));
    }

    fn delete_role(&mut self, metadata: &mut MetadataTable, role: &str) {
        self.roles.remove(role);
        metadata.remove(&name_under(ROLES, role));
        let mut changed = BTreeSet::new();
        for (name, user) in &mut self.users {
            if user.has_role(role) {
                Arc::make_mut(user).roles.remove(role);
                metadata.set(name_under(USERS, name), user_record(user));
                changed.insert(name.clone());
            }
        }
        self.refresh_permissions(|name, _| changed.contains(name));
    }
}

/// Copies bytes that are a slice of a log entry.
fn own(bytes: &Bytes) -> Bytes {
    Bytes::copy_from_slice(bytes)
}
