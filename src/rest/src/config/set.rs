//! Builds the URLs of configuration sets, and provides extractors for the paths to a set and its
//! parts.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use configuration::set::{ConfigSet, check_client, check_item, parse_version};
use recipes::names::namespace_url;
use utoipa::IntoParams;

use crate::problem::Problem;
use crate::request::path::Params;
use crate::state::Rest;

/// Describes a configuration set's path parameters in the OpenAPI document.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
#[expect(dead_code, reason = "only used in the OpenAPI document")]
pub(crate) struct SetParams {
    /// The application name
    #[param(example = "shop")]
    app: String,
    /// The environment name
    #[param(example = "prod")]
    env: String,
}

/// Extracts `…/configs/{app}/{env}`.
pub(crate) struct SetPath(pub(crate) ConfigSet);

/// Extracts `…/evaluate/flags/{key}`. The key is the rest of the path, so it may contain slashes.
pub(crate) struct ItemPath {
    pub(crate) set: ConfigSet,
    pub(crate) key: String,
}

/// Extracts `…/configs/{app}/{env}/releases/{version}`.
pub(crate) struct ReleasePath {
    pub(crate) set: ConfigSet,
    pub(crate) version: u64,
}

/// Extracts `…/configs/{app}/{env}/clients/{client}`.
pub(crate) struct ClientPath {
    pub(crate) set: ConfigSet,
    pub(crate) client: String,
}

pub(crate) fn set_url(set: &ConfigSet) -> String {
    format!(
        "{}/configs/{}/{}",
        namespace_url(&set.namespace),
        set.app,
        set.env
    )
}

pub(crate) fn set_of(params: &Params<'_>) -> Result<ConfigSet, Problem> {
    Ok(ConfigSet::parse(
        params.namespace()?,
        params.part("app"),
        params.part("env"),
    )?)
}

impl FromRequestParts<Rest> for SetPath {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        set_of(&Params::of(rest)?).map(Self)
    }
}

impl FromRequestParts<Rest> for ItemPath {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let params = Params::of(rest)?;
        let key = params.part("key");
        check_item(key)?;
        Ok(Self {
            set: set_of(&params)?,
            key: key.to_owned(),
        })
    }
}

impl FromRequestParts<Rest> for ReleasePath {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let params = Params::of(rest)?;
        Ok(Self {
            set: set_of(&params)?,
            version: parse_version(params.part("version"))?,
        })
    }
}

impl FromRequestParts<Rest> for ClientPath {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let params = Params::of(rest)?;
        let client = params.part("client");
        check_client(client)?;
        Ok(Self {
            set: set_of(&params)?,
            client: client.to_owned(),
        })
    }
}
