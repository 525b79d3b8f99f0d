//! Authentication of clients for all APIs: certificates, tokens of users, access tokens, and
//! logins; and the permissions of operations.

mod access_tokens;
pub(crate) mod caller;
pub(crate) mod callers;
mod credentials;
pub(crate) mod logins;
mod scope;
mod service_tokens;
mod token_grant;

pub use access_tokens::AccessTokens;
pub use caller::{ClientCertificate, Secured};
pub use callers::Callers;
pub use credentials::Credentials;
pub use scope::{ScopeKind, allows_everything, service_scopes};
pub use token_grant::TokenGrant;
