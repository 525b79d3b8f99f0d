//! Authenticates clients for all APIs, using certificates, user tokens, access tokens, and logins.

mod access_tokens;
pub(crate) mod client_info;
mod credentials;
pub(crate) mod logins;
mod permissions;
mod scope;
pub(crate) mod service_tokens;
mod token_grant;

pub use access_tokens::AccessTokens;
pub use credentials::Credentials;
pub use logins::{Login, LoginFrom, Logins, PasswordRate};
pub use permissions::check_permissions;
pub use scope::{ScopeKind, allows_everything};
pub use token_grant::TokenGrant;
