//! Represents users and roles the way etcd stores them.

use bytes::Bytes;
use proto::authpb;
pub use proto::authpb::permission::Type as EtcdAccess;

use crate::BoltError;

/// etcd's authentication settings, users, and roles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EtcdAuth {
    /// Whether etcd enforces permissions.
    pub is_enabled: bool,
    /// etcd's auth revision.
    pub revision: u64,
    /// All of the users.
    pub users: Vec<EtcdUser>,
    /// All of the roles.
    pub roles: Vec<EtcdRole>,
}

/// An etcd user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdUser {
    /// The user's name.
    pub name: String,
    /// The bcrypt hash of the password, or `None` if the user can only authenticate with a
    /// certificate.
    pub password: Option<Bytes>,
    /// The names of the user's roles.
    pub roles: Vec<String>,
}

/// An etcd role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdRole {
    /// The role's name.
    pub name: String,
    /// The permissions that the role grants.
    pub permissions: Vec<EtcdPermission>,
}

/// A permission to access a range of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdPermission {
    /// The kind of access that's allowed.
    pub access: EtcdAccess,
    /// The start of the range.
    pub key: Bytes,
    /// The end of the range, with the same meaning as in etcd requests.
    pub range_end: Bytes,
}

impl TryFrom<authpb::User> for EtcdUser {
    type Error = BoltError;

    fn try_from(user: authpb::User) -> Result<Self, BoltError> {
        let authpb::User {
            name,
            password,
            roles,
            options,
        } = user;
        let has_password = !options.is_some_and(|options| options.no_password);
        Ok(Self {
            name: text(name)?,
            password: has_password.then_some(password),
            roles,
        })
    }
}

impl TryFrom<authpb::Role> for EtcdRole {
    type Error = BoltError;

    fn try_from(role: authpb::Role) -> Result<Self, BoltError> {
        let permissions = role
            .key_permission
            .into_iter()
            .map(EtcdPermission::try_from)
            .collect::<Result<_, _>>()?;
        Ok(Self {
            name: text(role.name)?,
            permissions,
        })
    }
}

impl TryFrom<authpb::Permission> for EtcdPermission {
    type Error = BoltError;

    fn try_from(permission: authpb::Permission) -> Result<Self, BoltError> {
        let authpb::Permission {
            perm_type,
            key,
            range_end,
        } = permission;
        let access = EtcdAccess::try_from(perm_type)
            .map_err(|_| BoltError::Corrupt("invalid permission type"))?;
        Ok(Self {
            access,
            key,
            range_end,
        })
    }
}

impl From<EtcdUser> for authpb::User {
    fn from(user: EtcdUser) -> Self {
        let no_password = user.password.is_none();
        Self {
            name: user.name.into(),
            password: user.password.unwrap_or_default(),
            roles: user.roles,
            options: Some(authpb::UserAddOptions { no_password }),
        }
    }
}

impl From<EtcdRole> for authpb::Role {
    fn from(role: EtcdRole) -> Self {
        let permission = |granted: EtcdPermission| authpb::Permission {
            perm_type: granted.access.into(),
            key: granted.key,
            range_end: granted.range_end,
        };
        Self {
            name: role.name.into(),
            key_permission: role.permissions.into_iter().map(permission).collect(),
        }
    }
}

fn text(name: Bytes) -> Result<String, BoltError> {
    String::from_utf8(name.into())
        .map_err(|_| BoltError::Corrupt("user or role name is not valid UTF-8"))
}
