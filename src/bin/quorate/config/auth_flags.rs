//! Defines the authentication flags. Whether authentication is enabled isn't a flag, since that's
//! cluster-wide state.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use node::{AuthConfig, BcryptCost, TokenKind};
use server::AccessTokens;

/// The default for `--auth-token-ttl`. As in etcd, zero also selects the default.
const TOKEN_TTL_SECONDS: u64 = 300;

/// Flags that configure authentication.
#[derive(Clone, Debug, Args)]
pub(crate) struct AuthFlags {
    /// Path to a file containing the initial root password. If authentication has never been
    /// enabled on the cluster, the member sets this password for the root user and enables
    /// authentication before serving clients
    #[arg(long, env = "QUORATE_INITIAL_ROOT_PASSWORD_FILE", value_name = "FILE")]
    pub(super) initial_root_password_file: Option<PathBuf>,
    /// Serve remote clients while authentication is disabled, and allow a peer port that doesn't
    /// verify other members. Anyone who can reach such a port can read and change all data
    #[arg(long, env = "QUORATE_ALLOW_UNAUTHENTICATED")]
    pub(super) allow_unauthenticated: bool,
    /// Type of token to issue at login: simple or jwt. For JWTs, use the form
    /// jwt,sign-method=METHOD,pub-key=FILE,priv-key=FILE,ttl=5m
    #[arg(long, env = "ETCD_AUTH_TOKEN", default_value = "simple")]
    auth_token: TokenKind,
    /// How long a simple login token can go unused before it expires, in seconds
    #[arg(long, env = "ETCD_AUTH_TOKEN_TTL", default_value_t = TOKEN_TTL_SECONDS)]
    auth_token_ttl: u64,
    /// bcrypt cost factor for hashing passwords, from 4 to 31. Each increment doubles the work
    #[arg(long, env = "ETCD_BCRYPT_COST", default_value = "10")]
    bcrypt_cost: BcryptCost,
    /// Path to a file listing the external issuers whose access tokens are accepted. The file is
    /// reloaded when it changes. See docs/security/oidc.md
    #[arg(long, env = "QUORATE_JWT_ISSUERS")]
    jwt_issuers: Option<PathBuf>,
}

impl AuthFlags {
    /// Loads the external issuers whose access tokens we accept.
    pub(crate) fn access_tokens(&self) -> Result<AccessTokens> {
        self.jwt_issuers
            .as_deref()
            .map(AccessTokens::from_file)
            .transpose()
            .map(Option::unwrap_or_default)
            .context("--jwt-issuers")
    }

    pub(crate) fn auth(&self) -> AuthConfig {
        AuthConfig {
            tokens: self.auth_token.clone(),
            simple_ttl: Duration::from_secs(match self.auth_token_ttl {
                0 => TOKEN_TTL_SECONDS,
                seconds => seconds,
            }),
            bcrypt_cost: self.bcrypt_cost,
        }
    }
}
