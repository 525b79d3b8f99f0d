//! Serves a configuration set's schema and checks who may edit it.
//!
//! The schema is stored in each release, and `configuration::schema` checks the release against it.

use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use configuration::set::ConfigSet;
use coordination::config::release;
use model::{KeyRange, PermissionKind};
use recipes::config::part;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::config::set::{SetParams, SetPath};
use crate::problem::documents::RequiredScope;
use crate::problem::{Kind, Problem};
use crate::request::caller::Caller;
use crate::request::query::{Positive, Query};
use crate::state::Rest;

const SCHEMA_JSON: &str = "application/schema+json";

/// The query parameter that selects which release's schema to return.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct SchemaParams {
    /// The version of the release whose schema you want. Defaults to the live release
    #[param(value_type = Option<i64>)]
    version: Option<Positive>,
}

/// Get a configuration's schema. Returns the JSON Schema of the live release, or of the release
/// specified by `version`.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/schema",
    operation_id = "getConfigSchema",
    tag = "configuration",
    params(
        SetParams,
        SchemaParams,
    ),
    responses(
        (
            status = 200,
            description = "The JSON Schema",
            body = serde_json::Value,
            content_type = "application/schema+json"
        ),
        (status = 404, description = "`config-not-found`: no schema was found"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    SetPath(set): SetPath,
    Query(params): Query<SchemaParams>,
) -> Result<Response, Problem> {
    let missing = || Problem::new(Kind::ConfigNotFound, "schema not found");
    let version = match params.version {
        Some(version) => version.unsigned(),
        None => release::live(&rest.coordinator, &caller, &set)
            .await?
            .ok_or_else(missing)?,
    };
    let release = release::content(&rest.coordinator, &caller, &set, version).await?;
    let schema = release.schema.clone().ok_or_else(missing)?;
    Ok(([(CONTENT_TYPE, SCHEMA_JSON)], schema).into_response())
}

/// Checks that the caller may edit the schema.
///
/// Call this before doing anything else, because validating a schema takes time away from other
/// clients.
pub(crate) async fn permit_edit(
    rest: &Rest,
    caller: &Caller,
    set: &ConfigSet,
) -> Result<(), Problem> {
    // The schema doesn't have its own key, so we check the permission on a key that every release
    // writes.
    let own = KeyRange::Single(set.key(part::LATEST));
    let auth = rest.handle().auth();
    let permit = || auth.permit_some(caller, PermissionKind::Schema, &own);
    let Err(denied) = auth.with_catch_up(caller, permit).await else {
        return Ok(());
    };
    Err(name_scope(Problem::from_write_error(denied), caller, set))
}

/// Reports that the access token is missing the `config:schema` scope. Otherwise, the scope would
/// be derived from the request path, which gives `config:publish` for a release.
pub(crate) fn name_scope(mut problem: Problem, caller: &Caller, set: &ConfigSet) -> Problem {
    if problem.kind() == Kind::PermissionDenied && caller.grant.is_some() {
        let keys = String::from_utf8_lossy(&set.prefix()).into_owned();
        problem.extensions_mut().missing =
            Some(RequiredScope::new("config:schema".to_owned(), keys));
    }
    problem
}
