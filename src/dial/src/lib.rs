//! What the SDK and the etcd client share: endpoints, connections with TLS, credentials, and a
//! clock. The protocols on a connection belong to these clients, so the SDK builds without gRPC.

mod error;
mod url;

mod credentials;
mod dial;
mod machine;

pub use credentials::{BoxError, Credentials, Token};
pub use dial::{Dial, Pipe, Tls};
pub use error::ConfigError;
pub use machine::{host_name, sleep_until_uptime, timeout_at_uptime, uptime};
pub use url::reject_credentials;
