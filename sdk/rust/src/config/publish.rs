//! Publishes configuration releases.

use futures::future::BoxFuture;
use http::Method;
use serde_json::{Value, json};

use super::release::path_of;
use crate::client::Quorate;
use crate::error::Result;
use crate::protocol::request::Request;

impl Quorate {
    /// Publishes a new release by applying `changes`, a JSON object, to the live configuration. A
    /// null value deletes the item. Returns the new version.
    ///
    /// Check floats with [`f64::is_finite`] first: `json!` turns NaN and infinity into null before
    /// this method sees them.
    ///
    /// Pass durations as strings like `"45s"`, because serde would serialize a `Duration` as an
    /// object, which other SDKs don't recognize as a duration.
    ///
    /// Fails with [`Error::Problem`](crate::Error::Problem) if the release violates the schema.
    pub fn publish(&self, name: &str, changes: Value) -> Publish {
        Publish {
            client: self.clone(),
            name: name.to_owned(),
            body: json!({ "changes": changes }),
        }
    }
}

/// A pending call to [`Quorate::publish`].
#[derive(Debug)]
#[must_use = "this call does nothing unless you `.await` it"]
pub struct Publish {
    client: Quorate,
    name: String,
    body: Value,
}

impl Publish {
    /// Sets a human-readable description of the release.
    pub fn message(mut self, text: &str) -> Self {
        self.body["message"] = text.into();
        self
    }

    /// Sends the release to canaries first, and rolls it back if clients fail.
    ///
    /// `plan` is the REST API's `rollout` object, such as
    /// `{"canaries": ["shop-canary-*"], "bake": "5m"}`. If any canary doesn't match a connected
    /// client, the call fails with `no-clients` and nothing is published.
    pub fn rollout(mut self, plan: Value) -> Self {
        self.body["rollout"] = plan;
        self
    }

    /// Stores `key`, which must be one of the changes, as a secret. Call this once for each secret.
    pub fn secret(mut self, key: &str) -> Self {
        match &mut self.body["secret"] {
            Value::Array(keys) => keys.push(key.into()),
            unset => *unset = json!([key]),
        }
        self
    }

    /// Lets a key become secret with a value that an earlier release shows. By default, that fails
    /// with `secret-exposed`.
    pub fn allow_exposed(mut self) -> Self {
        self.body["allow_exposed"] = true.into();
        self
    }
}

impl IntoFuture for Publish {
    type Output = Result<u64>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let request =
                Request::new(Method::POST, path_of(&self.name)? + "/releases").json(&self.body);
            self.client.context.call(request).await?.field("version")
        })
    }
}
