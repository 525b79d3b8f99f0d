//! Configuration sets: their names, keys and URLs, and the extractors for paths that name a part of
//! a set.
//!
//! ```text
//! /<namespace>/config/<app>/<env>/…        see `recipes::config` for the rest
//! ```

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use bytes::Bytes;
use model::KeyRange;
pub(crate) use recipes::config::LIVE;
use recipes::names::Namespace;
use utoipa::IntoParams;

use crate::problem::Problem;
use crate::request::path::Params;
use crate::request::url::{self, escape_in_path};

/// Longest name of an application, an environment or a label, in bytes.
const NAME_BYTES_MAX: usize = 63;

/// Longest name of an item or a client, in bytes.
const KEY_BYTES_MAX: usize = 512;

/// The environment below all others of an application.
pub(crate) const BASE: &str = "base";

/// The configuration of an application in an environment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConfigSet {
    pub(crate) namespace: Namespace,
    pub(crate) app: String,
    pub(crate) env: String,
}

impl ConfigSet {
    /// The set with these names.
    pub(crate) fn parse(namespace: Namespace, app: &str, env: &str) -> Result<Self, Problem> {
        check_namespace(&namespace)?;
        check_name("an application", app)?;
        check_name("an environment", env)?;
        Ok(Self {
            namespace,
            app: app.to_owned(),
            env: env.to_owned(),
        })
    }

    /// The set of another environment of the application.
    pub(crate) fn of_env(&self, env: &str) -> Result<Self, Problem> {
        Self::parse(self.namespace.clone(), &self.app, env)
    }

    /// The prefix of all its keys.
    pub(crate) fn prefix(&self) -> Bytes {
        format!("{}{}/{}/", all_sets(&self.namespace), self.app, self.env).into()
    }

    /// The key of one of its parts.
    pub(crate) fn key(&self, part: &str) -> Bytes {
        [self.prefix().as_ref(), part.as_bytes()].concat().into()
    }

    /// All keys of one of its folders.
    pub(crate) fn folder(&self, folder: &str) -> KeyRange {
        KeyRange::prefix(self.key(folder))
    }

    /// Its URL path.
    pub(crate) fn url(&self) -> String {
        format!(
            "{}/configs/{}/{}",
            url::of_namespace(&self.namespace),
            self.app,
            self.env
        )
    }

    /// The URL path of an item in its draft.
    pub(crate) fn item_url(&self, key: &str) -> String {
        let parts: Vec<String> = key
            .split('/')
            .map(|part| escape_in_path(part).to_string())
            .collect();
        format!("{}/draft/{}", self.url(), parts.join("/"))
    }
}

/// Refuses namespace `-`, which has etcd's own keys and no sets.
pub(crate) fn check_namespace(namespace: &Namespace) -> Result<(), Problem> {
    if namespace.is_verbatim() {
        return Err(Problem::invalid("namespace \"-\" holds no configuration"));
    }
    Ok(())
}

/// The prefix of all sets of a namespace.
pub(crate) fn all_sets(namespace: &Namespace) -> String {
    format!("/{}/config/", namespace.as_str())
}

/// Splits a key below [`all_sets`] into application, environment and part.
pub(crate) fn parts_of(rest: &str) -> Option<(&str, &str, &str)> {
    let (app, rest) = rest.split_once('/')?;
    let (env, part) = rest.split_once('/')?;
    Some((app, env, part))
}

/// Checks the name of an application, an environment or a label: letters, digits, `.`, `_` and `-`,
/// beginning with a letter or digit.
pub(crate) fn check_name(what: &str, name: &str) -> Result<(), Problem> {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    let starts_well = name
        .bytes()
        .next()
        .is_some_and(|byte| byte.is_ascii_alphanumeric());
    if starts_well && name.len() <= NAME_BYTES_MAX && name.bytes().all(is_word) {
        return Ok(());
    }
    Err(Problem::invalid(format!(
        "{what} has a name of 1 to {NAME_BYTES_MAX} letters, digits, '.', '_' or '-', and begins with a letter or a digit"
    )))
}

/// Checks the key of an item: parts between slashes, none of them empty, `.` or `..`.
pub(crate) fn check_item(key: &str) -> Result<(), Problem> {
    let parts_fit = key
        .split('/')
        .all(|part| !part.is_empty() && part != "." && part != "..");
    if parts_fit && key.len() <= KEY_BYTES_MAX && !key.chars().any(char::is_control) {
        return Ok(());
    }
    Err(Problem::invalid(format!(
        "an item's key has 1 to {KEY_BYTES_MAX} bytes and no control characters; no part between slashes is empty, '.' or '..'"
    )))
}

/// The path parameters of a set, for the descriptions of operations.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
#[expect(dead_code, reason = "it is only described")]
pub(crate) struct SetParams {
    /// The application
    #[param(example = "shop")]
    app: String,
    /// The environment
    #[param(example = "prod")]
    env: String,
}

/// Path of a set: `…/configs/{app}/{env}`.
pub(crate) struct SetPath(pub(crate) ConfigSet);

/// Path of an item or a flag: `…/configs/{app}/{env}/draft/{key}`. The key is the rest of the path,
/// slashes included.
pub(crate) struct ItemPath {
    pub(crate) set: ConfigSet,
    pub(crate) key: String,
}

/// Path of a release: `…/configs/{app}/{env}/releases/{version}`.
pub(crate) struct ReleasePath {
    pub(crate) set: ConfigSet,
    pub(crate) version: u64,
}

/// Path of a label: `…/configs/{app}/{env}/labels/{label}`.
pub(crate) struct LabelPath {
    pub(crate) set: ConfigSet,
    pub(crate) label: String,
}

/// Path of a client: `…/configs/{app}/{env}/clients/{client}`.
pub(crate) struct ClientPath {
    pub(crate) set: ConfigSet,
    pub(crate) client: String,
}

/// The set of a path.
pub(crate) fn set_of(params: &Params) -> Result<ConfigSet, Problem> {
    ConfigSet::parse(params.namespace()?, params.part("app"), params.part("env"))
}

/// Parses the number of a release.
pub(crate) fn parse_version(text: &str) -> Result<u64, Problem> {
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let version = is_number.then(|| text.parse::<u64>().ok()).flatten();
    let version = version.filter(|version| (1..=i64::MAX.unsigned_abs()).contains(version));
    version.ok_or_else(|| Problem::invalid("a release's version is a whole number above 0"))
}

/// Checks the name of a client.
pub(crate) fn check_client(client: &str) -> Result<(), Problem> {
    check_item(client)?;
    if client.contains('/') {
        Err(Problem::invalid("a client's name holds no slash"))
    } else {
        Ok(())
    }
}

impl<S: Send + Sync> FromRequestParts<S> for SetPath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        set_of(&Params::of(parts, state).await?).map(Self)
    }
}

impl<S: Send + Sync> FromRequestParts<S> for ItemPath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let params = Params::of(parts, state).await?;
        let key = params.part("key");
        check_item(key)?;
        Ok(Self {
            set: set_of(&params)?,
            key: key.to_owned(),
        })
    }
}

impl<S: Send + Sync> FromRequestParts<S> for ReleasePath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let params = Params::of(parts, state).await?;
        Ok(Self {
            set: set_of(&params)?,
            version: parse_version(params.part("version"))?,
        })
    }
}

impl<S: Send + Sync> FromRequestParts<S> for LabelPath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let params = Params::of(parts, state).await?;
        let label = params.part("label");
        check_name("a label", label)?;
        Ok(Self {
            set: set_of(&params)?,
            label: label.to_owned(),
        })
    }
}

impl<S: Send + Sync> FromRequestParts<S> for ClientPath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let params = Params::of(parts, state).await?;
        let client = params.part("client");
        check_client(client)?;
        Ok(Self {
            set: set_of(&params)?,
            client: client.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(app: &str, env: &str) -> Result<ConfigSet, Problem> {
        ConfigSet::parse(Namespace::default(), app, env)
    }

    #[test]
    fn a_set_is_a_folder_of_its_namespace() {
        let set = set("shop", "prod").unwrap();
        assert_eq!(set.prefix(), "/default/config/shop/prod/");
        assert_eq!(set.key("items/a"), "/default/config/shop/prod/items/a");
        assert_eq!(set.url(), "/v1/configs/shop/prod");
        assert_eq!(
            set.item_url("pool/max size"),
            "/v1/configs/shop/prod/draft/pool/max%20size"
        );
        assert_eq!(
            parts_of("shop/prod/items/a/b"),
            Some(("shop", "prod", "items/a/b"))
        );
        assert_eq!(parts_of("shop/prod"), None);
    }

    #[test]
    fn names_are_bounded() {
        for name in ["", "-a", "a/b", "ü", "a b", &"x".repeat(64)] {
            assert!(
                set(name, "prod").is_err() && set("shop", name).is_err(),
                "{name:?}"
            );
        }
        assert!(ConfigSet::parse(Namespace::parse("-").unwrap(), "shop", "prod").is_err());
        for key in [
            "",
            "/",
            "a//b",
            "a/",
            "a/../b",
            ".",
            "a\nb",
            &"x".repeat(513),
        ] {
            assert!(check_item(key).is_err(), "{key:?}");
        }
        assert!(check_item("pool.size").is_ok() && check_item("größe/a b").is_ok());
        assert!(check_client("web-1").is_ok() && check_client("a/b").is_err());
        for version in ["", "0", "-1", "+1", "x", "9223372036854775808"] {
            assert!(parse_version(version).is_err(), "{version:?}");
        }
    }
}
