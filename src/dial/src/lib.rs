//! Provides the endpoint handling, TLS connections, credentials, and clock that the SDK and the
//! etcd client share.
//!
//! Each client implements its own wire protocol, so the SDK can be built without gRPC.

mod error;
mod url;

mod credentials;
mod dial;
mod machine;

pub use credentials::{BoxError, Credentials, Token};
pub use dial::{Dial, Pipe, Tls};
pub use error::ConfigError;
pub use machine::{host_name, sleep_until_uptime, timeout_at_uptime, uptime};
pub use url::{Url, for_credentials, reject_credentials};
