//! The settings for trusted issuers, which are listed in a YAML or JSON file.

use std::path::{Path, PathBuf};

use crate::{Algorithm, AlgorithmFamily};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use thiserror::Error;

use crate::issuers::fetch::Url;
use crate::issuers::rule::{Rule, null_as_empty};
use crate::service_token;

/// The maximum length of an issuer's name, which gets embedded in subject names.
const ISSUER_BYTES_MAX: usize = 256;

const ISSUERS_MAX: usize = 64;

/// The algorithms we accept unless an issuer's settings override them. They're all asymmetric and
/// have no known weaknesses.
const ALGORITHMS: [Algorithm; 4] = [
    Algorithm::ES256,
    Algorithm::EdDSA,
    Algorithm::RS256,
    Algorithm::PS256,
];

/// A trusted issuer and the policy for its tokens.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// The issuer's name, which must exactly match the `iss` claim in its tokens.
    pub issuer: String,
    /// The accepted values for `aud`, or for `client_id` if a token has no `aud`. This list must
    /// not be empty.
    pub audiences: Vec<String>,
    /// The accepted signature algorithms.
    #[serde(default = "default_algorithms")]
    pub algorithms: Vec<Algorithm>,
    /// A JWKS file containing the issuer's keys. It's reloaded whenever it changes.
    pub jwks_file: Option<PathBuf>,
    /// The URL to fetch the issuer's keys from. If neither a URL nor a file is set, we use OpenID
    /// Connect discovery.
    pub jwks_url: Option<String>,
    /// A PEM file with the CAs to trust when fetching keys. Defaults to the system roots.
    pub ca_file: Option<PathBuf>,
    /// Whether to accept tokens that aren't marked as access tokens, meaning that their `typ` isn't
    /// `at+jwt`.
    #[serde(default)]
    pub plain_jwt: bool,
    /// The namespaces that this issuer's tokens are restricted to. If the field is omitted, this is
    /// empty and all namespaces are allowed.
    ///
    /// A token that doesn't specify a namespace gets its permissions in the first namespace listed.
    #[serde(default, deserialize_with = "not_empty")]
    pub namespaces: Vec<String>,
    /// Whether rules and a token's `coord` claim may grant raw key prefixes. A raw prefix can reach
    /// any namespace, including those that aren't listed in `namespaces`.
    #[serde(default)]
    pub raw_keys: bool,
    /// Whether the `cluster:admin` scope is honored.
    #[serde(default)]
    pub cluster_admin: bool,
    /// The rules that grant permissions to this issuer's tokens.
    ///
    /// If this is set, we only accept tokens that match a rule, and a token's own `scope` and
    /// `coord` claims grant nothing. An empty list admits nobody.
    #[serde(default, deserialize_with = "null_as_empty")]
    pub rules: Option<Vec<Rule>>,
}

/// Rejects an empty list, which could mean either no namespaces or all of them.
fn not_empty<'de, D: Deserializer<'de>>(field: D) -> Result<Vec<String>, D::Error> {
    let namespaces = Vec::deserialize(field)?;
    if namespaces.is_empty() {
        return Err(D::Error::custom(
            "`namespaces` can't be empty; list at least one, or omit the field to allow all \
             namespaces",
        ));
    }
    Ok(namespaces)
}

/// An error in loading or validating the issuer settings.
#[derive(Debug, Error)]
pub enum SettingsError {
    /// The issuers file couldn't be read.
    #[error("failed to read {path}: {source}", path = path.display())]
    File {
        /// The path to the issuers file.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// The file doesn't contain a valid list of issuers.
    #[error("invalid issuers file {path}: {reason}", path = path.display())]
    Form {
        /// The path to the issuers file.
        path: PathBuf,
        /// What's wrong with the file.
        reason: String,
    },
    /// The settings for one issuer are invalid.
    #[error("issuer {issuer:?}: {reason}")]
    Issuer {
        /// The issuer's name.
        issuer: String,
        /// What's wrong with the issuer's settings.
        reason: String,
    },
}

impl Settings {
    /// Reads and validates an issuers file. Relative paths in the file are resolved against its
    /// directory.
    ///
    /// # Errors
    ///
    /// Returns a [`SettingsError`] that describes the problem and names the issuer it applies to,
    /// if any.
    pub fn read(path: &Path) -> Result<Vec<Self>, SettingsError> {
        let text = text::read(path).map_err(|source| SettingsError::File {
            path: path.to_owned(),
            source,
        })?;
        let form = |reason| SettingsError::Form {
            path: path.to_owned(),
            reason,
        };
        // We forbid merge keys because the merge is shallow. Adding a claim to a merged rule would
        // silently drop the rule's other claims.
        let options = serde_saphyr::options! { merge_keys: serde_saphyr::MergeKeyPolicy::Error };
        let mut issuers: Vec<Self> = serde_saphyr::from_str_with_options(&text, options)
            .map_err(|error| form(error.to_string()))?;
        if issuers.is_empty() || issuers.len() > ISSUERS_MAX {
            return Err(form(format!(
                "expected between 1 and {ISSUERS_MAX} issuers"
            )));
        }
        for (at, issuer) in issuers.iter().enumerate() {
            let is_twice = issuers[..at]
                .iter()
                .any(|other| other.issuer == issuer.issuer);
            let checked = if is_twice {
                Err("listed more than once; put all of its rules in one entry".to_owned())
            } else {
                issuer.check()
            };
            checked.map_err(|reason| SettingsError::Issuer {
                issuer: issuer.issuer.clone(),
                reason,
            })?;
            issuer.check_rules(Rule::check_patterns)?;
        }
        let dir = path.parent().unwrap_or(path);
        for issuer in &mut issuers {
            for file in issuer.jwks_file.iter_mut().chain(&mut issuer.ca_file) {
                *file = dir.join(&file);
            }
        }
        Ok(issuers)
    }

    /// Runs `check` on each of the issuer's rules.
    ///
    /// # Errors
    ///
    /// Returns the first failure, along with the issuer's name and the rule's number (counting from
    /// 1).
    pub fn check_rules(
        &self,
        check: impl Fn(&Rule) -> Result<(), String>,
    ) -> Result<(), SettingsError> {
        for (number, rule) in (1..).zip(self.rules.iter().flatten()) {
            check(rule).map_err(|reason| SettingsError::Issuer {
                issuer: self.issuer.clone(),
                reason: format!("rule {number}: {reason}"),
            })?;
        }
        Ok(())
    }

    /// Returns whether every token that was accepted under `former` keeps all of its permissions.
    /// If so, streams that use those tokens can stay open.
    ///
    /// Adding audiences, namespaces, or rules is fine, since onboarding a team may require all
    /// three.
    pub(crate) fn extends(&self, former: &Self) -> bool {
        let keeps_permissions = match (&self.rules, &former.rules) {
            // The issuer's limits only determine which rules are valid. They don't change what a
            // rule grants.
            (Some(new), Some(old)) => includes(new, old),
            (None, None) => {
                self.namespaces.first() == former.namespaces.first()
                    && includes(&self.namespaces, &former.namespaces)
                    && (self.raw_keys, self.cluster_admin)
                        == (former.raw_keys, former.cluster_admin)
            }
            (Some(_), None) | (None, Some(_)) => false,
        };
        keeps_permissions
            && includes(&self.audiences, &former.audiences)
            && (&self.algorithms, self.plain_jwt) == (&former.algorithms, former.plain_jwt)
            && self.has_key_source_of(former)
    }

    pub(crate) fn has_key_source_of(&self, other: &Self) -> bool {
        (&self.jwks_file, &self.jwks_url, &self.ca_file)
            == (&other.jwks_file, &other.jwks_url, &other.ca_file)
    }

    fn check(&self) -> Result<(), String> {
        if self.issuer.is_empty()
            || self.issuer.len() > ISSUER_BYTES_MAX
            || self.issuer.contains('#')
        {
            return Err(format!(
                "the name must be 1 to {ISSUER_BYTES_MAX} bytes long and can't contain '#'"
            ));
        }
        if self.issuer == service_token::ISSUER {
            return Err("this name is reserved for the cluster's own service tokens".to_owned());
        }
        if self.audiences.is_empty() || self.audiences.iter().any(String::is_empty) {
            return Err(
                "`audiences` must list at least one non-empty name that identifies this service \
                 in access tokens"
                    .to_owned(),
            );
        }
        if self.algorithms.is_empty() {
            return Err("`algorithms` can't be empty".to_owned());
        }
        if self
            .algorithms
            .iter()
            .any(|algorithm| algorithm.family() == AlgorithmFamily::Hmac)
        {
            return Err(
                "`algorithms` can't include shared-secret (HS*) algorithms; use a public-key \
                 algorithm"
                    .to_owned(),
            );
        }
        match (&self.jwks_file, &self.jwks_url) {
            (Some(_), Some(_)) => {
                Err("`jwks_file` and `jwks_url` can't be used together".to_owned())
            }
            (Some(_), None) if self.ca_file.is_some() => {
                Err("`ca_file` can't be used with `jwks_file`".to_owned())
            }
            (Some(_), None) => Ok(()),
            (None, Some(url)) => Url::parse(url)
                .map(drop)
                .map_err(|reason| format!("`jwks_url`: {reason}")),
            (None, None) => Url::parse(&self.issuer).map(drop).map_err(|reason| {
                format!(
                    "set `jwks_file` or `jwks_url`, since the issuer name can't be used for \
                     OIDC discovery: {reason}"
                )
            }),
        }
    }
}

fn includes<T: PartialEq>(all: &[T], some: &[T]) -> bool {
    some.iter().all(|item| all.contains(item))
}

fn default_algorithms() -> Vec<Algorithm> {
    ALGORITHMS.to_vec()
}
