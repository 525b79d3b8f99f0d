//! Loads an issuer's keys from a file, from a configured URL, or from the URL in the issuer's
//! discovery document.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use serde::Deserialize;
use tls::{Client, Connector, Policy, Trust};

use crate::issuers::fetch::{DOCUMENT_BYTES_MAX, Url};
use crate::issuers::settings::Settings;

/// The OpenID Connect discovery path, which is appended to the issuer's name.
const DISCOVERY: &str = "/.well-known/openid-configuration";

#[derive(Debug)]
pub(crate) enum KeySource {
    File(PathBuf),
    Url {
        url: Url,
        connector: Connector,
    },
    Discovery {
        issuer: String,
        url: Url,
        connector: Connector,
    },
}

/// The fields that we use from a discovery document.
#[derive(Deserialize)]
struct Discovered {
    issuer: String,
    jwks_uri: String,
}

impl KeySource {
    /// Chooses the key source based on an issuer's settings.
    ///
    /// # Errors
    ///
    /// Returns a message that names the unusable setting.
    pub(crate) fn new(settings: &Settings) -> Result<Self, String> {
        if let Some(path) = &settings.jwks_file {
            return Ok(Self::File(path.clone()));
        }
        let trust = settings
            .ca_file
            .clone()
            .map_or(Trust::Machine, Trust::CaCertificates);
        let client = Client {
            identity: None,
            trust,
            policy: Policy::default(),
            protocols: &["http/1.1"],
        };
        let connector = Connector::new(client).map_err(|error| error.to_string())?;
        Ok(match &settings.jwks_url {
            Some(url) => Self::Url {
                url: Url::parse(url)?,
                connector,
            },
            None => {
                let url =
                    Url::parse(&(settings.issuer.trim_end_matches('/').to_owned() + DISCOVERY))?;
                Self::Discovery {
                    issuer: settings.issuer.clone(),
                    url,
                    connector,
                }
            }
        })
    }

    pub(crate) const fn refresh_after(&self) -> Duration {
        match self {
            Self::File(_) => Duration::from_secs(1),
            Self::Url { .. } | Self::Discovery { .. } => Duration::from_mins(5),
        }
    }

    /// Reads the issuer's JWKS document.
    ///
    /// # Errors
    ///
    /// Returns a message for the log if the keys can't be read. The caller should keep the previous
    /// keys.
    pub(crate) async fn read(&self) -> Result<Bytes, String> {
        match self {
            Self::File(path) => {
                let path = path.clone();
                let read = tokio::task::spawn_blocking(move || read_file(&path)).await;
                read.unwrap_or_else(|error| Err(error.to_string()))
            }
            Self::Url { url, connector } => url.fetch(connector).await,
            Self::Discovery {
                issuer,
                url,
                connector,
            } => {
                let document = url.fetch(connector).await?;
                let found: Discovered =
                    serde_json::from_slice(&document).map_err(|error| error.to_string())?;
                if found.issuer != *issuer {
                    return Err(format!(
                        "discovery document is for a different issuer, {:?}",
                        found.issuer
                    ));
                }
                Url::parse(&found.jwks_uri)?.fetch(connector).await
            }
        }
    }
}

fn read_file(path: &Path) -> Result<Bytes, String> {
    let file = File::open(path).map_err(|error| error.to_string())?;
    let mut document = Vec::new();
    let beyond = DOCUMENT_BYTES_MAX as u64 + 1;
    file.take(beyond)
        .read_to_end(&mut document)
        .map_err(|error| error.to_string())?;
    if document.len() > DOCUMENT_BYTES_MAX {
        return Err(format!("file is larger than {DOCUMENT_BYTES_MAX} bytes"));
    }
    let text = text::decode(&document).map_err(|error| error.to_string())?;
    Ok(text.into())
}

impl std::fmt::Display for KeySource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::File(path) => write!(f, "{}", path.display()),
            Self::Url { url, .. } | Self::Discovery { url, .. } => write!(f, "{url}"),
        }
    }
}
