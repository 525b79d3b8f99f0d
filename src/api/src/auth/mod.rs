//! Authentication of clients for all APIs: certificates, tokens of users, access tokens of external
//! issuers, and logins; and the permissions of operations.

mod access_tokens;
pub(crate) mod caller;
pub(crate) mod callers;
mod credentials;
pub(crate) mod logins;
mod scope;
mod token_grant;

pub use access_tokens::AccessTokens;
pub use caller::{ClientCertificate, Secured};
pub use callers::Callers;
pub use credentials::Credentials;
pub use scope::ScopeKind;
pub use token_grant::TokenGrant;
