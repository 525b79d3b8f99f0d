//! Defines how configuration items appear in requests and responses.
//!
//! Items are plain JSON, and their metadata is only included on request.

use axum::http::Uri;
use configuration::Error;
use configuration::item::{ItemValue, Items, is_json};
use configuration::secret::{Vault, is_sealed};
use configuration::set::ConfigSet;
use model::{Identity, KeyRange, PermissionKind, Rejection};
use recipes::config::{Item, part};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::{IntoParams, ToSchema};

use crate::problem::Problem;
use crate::problem::documents::RequiredScope;
use crate::request::query;
use crate::request::value::Encoding;
use crate::state::Rest;

/// The level of detail in a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum View {
    /// A document that contains the values as plain JSON.
    #[serde(skip)]
    Document,
    /// Just the values, as plain JSON. This view has its own operation because the response type is
    /// different.
    #[serde(skip)]
    Values,
    /// A document that also includes each item's metadata.
    Full,
}

/// A configuration item and its metadata.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub(crate) struct ItemDocument {
    /// The item's value. Omitted if the item is a hidden secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>, examples("50"))]
    pub(crate) value: Option<Value>,
    /// How `value` is encoded in this response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) encoding: Option<Encoding>,
    /// The media type that the item was published with.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("text/plain"))]
    pub(crate) content_type: Option<String>,
    /// Whether the item is a secret. Secrets are encrypted at rest.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) secret: bool,
    /// The type of a hidden secret that isn't a string or a file: `boolean`, `number`, `array`, or
    /// `object`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("number"))]
    pub(crate) secret_type: Option<&'static str>,
}

/// A configuration's values, as plain JSON.
#[derive(Clone, Debug, Default, PartialEq, Serialize, ToSchema)]
pub(crate) struct Plain {
    /// An object that maps item keys to values.
    #[schema(value_type = serde_json::Map<String, Value>)]
    pub(crate) values: Map<String, Value>,
    /// The keys of any secrets whose values were left out of this response.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) secrets: Vec<String>,
}

/// The query parameter that controls how much detail a response includes.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ViewParams {
    /// Set to `full` to include `items`, which contains each item's metadata
    #[param(value_type = Option<String>)]
    view: Option<View>,
}

/// The query parameter that controls whether secrets are revealed.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct SecretsParams {
    /// Set to `reveal` to return secrets in plaintext. Defaults to `hide`
    #[param(value_type = Option<String>)]
    secrets: Option<Secrets>,
}

#[derive(PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Secrets {
    Hide,
    Reveal,
}

impl ViewParams {
    pub(crate) fn view(&self) -> View {
        self.view.unwrap_or(View::Document)
    }
}

impl SecretsParams {
    /// Returns whether `uri` asks for secrets in plaintext.
    pub(crate) fn is_reveal_in(uri: &Uri) -> bool {
        query::peek(uri).is_some_and(|params: Self| params.secrets == Some(Secrets::Reveal))
    }

    /// Returns whether the request asks for secrets in plaintext. Fails if it does and the caller
    /// isn't allowed to read `set`'s secrets.
    pub(crate) async fn reveals(
        &self,
        rest: &Rest,
        caller: &Identity,
        set: &ConfigSet,
    ) -> Result<bool, Problem> {
        let reveals = self.secrets == Some(Secrets::Reveal);
        if reveals {
            permit_secrets(rest, caller, set).await?;
        }
        Ok(reveals)
    }
}

impl Plain {
    /// Converts `items` to plain JSON, hiding all secrets.
    pub(crate) fn new(items: &Items) -> Self {
        let mut plain = Self::default();
        items
            .iter()
            .for_each(|(key, item)| plain.add(key, &document(item)));
        plain
    }

    pub(crate) fn add(&mut self, key: &str, shown: &ItemDocument) {
        match &shown.value {
            Some(value) => _ = self.values.insert(key.to_owned(), value.clone()),
            None => self.secrets.push(key.to_owned()),
        }
    }
}

/// Checks that the caller may read `set`'s secrets.
///
/// The permission can be revoked in the middle of a wait or a stream, so call this for every
/// response and every event.
pub(crate) async fn permit_secrets(
    rest: &Rest,
    caller: &Identity,
    set: &ConfigSet,
) -> Result<(), Problem> {
    let auth = rest.handle().auth();
    let keys = KeyRange::prefix(set.prefix());
    let check = || {
        auth.current()
            .current_permissions(caller)?
            .may(PermissionKind::Reveal, &keys)
    };
    // We box this because idle streams hold on to the entire future.
    let Err(denied) = Box::pin(auth.with_catch_up(caller, check)).await else {
        return Ok(());
    };
    let mut problem = Problem::from_read_error(denied);
    if denied == Rejection::PermissionDenied {
        let keys = match caller.grant {
            Some(_) => set.prefix(),
            None => set.key(part::SECRETS),
        };
        let keys = String::from_utf8_lossy(&keys).into_owned();
        problem.extensions_mut().missing =
            Some(RequiredScope::new("config:secrets".to_owned(), keys));
    }
    Err(problem)
}

/// Describes an item and its metadata, leaving out the value if it's a secret.
pub(crate) fn document(item: &Item) -> ItemDocument {
    let content_type = item.content_type.clone();
    if is_sealed(&item.value) {
        return ItemDocument {
            value: None,
            encoding: None,
            content_type,
            secret: true,
            secret_type: None,
        };
    }
    let value = ItemValue::new(item);
    let encoding = match value {
        ItemValue::Json(_) => Encoding::Json,
        ItemValue::Text(_) => Encoding::Utf8,
        ItemValue::Binary(_) => Encoding::Base64,
    };
    ItemDocument {
        value: Some(value.into_plain()),
        encoding: Some(encoding),
        content_type,
        secret: false,
        secret_type: None,
    }
}

/// Like [`document`], but also gives a secret's type, which editors need in order to check a new
/// value.
pub(crate) fn with_metadata(
    vault: &Vault,
    set: &ConfigSet,
    key: &str,
    item: &Item,
) -> ItemDocument {
    let mut document = document(item);
    if document.secret
        && is_json(item)
        && let Ok(opened) = vault.open(set, key, item)
    {
        document.secret_type = match opened.value.first() {
            Some(b't' | b'f') => Some("boolean"),
            Some(b'-' | b'0'..=b'9') => Some("number"),
            Some(b'[') => Some("array"),
            Some(b'{') => Some("object"),
            _ => None,
        };
    }
    document
}

/// Describes an item, including its value in plaintext if it's a secret.
pub(crate) fn revealed(
    vault: &Vault,
    set: &ConfigSet,
    key: &str,
    item: &Item,
) -> Result<ItemDocument, Error> {
    Ok(ItemDocument {
        secret: is_sealed(&item.value),
        ..document(&vault.open(set, key, item)?)
    })
}

#[cfg(test)]
mod tests {
    use configuration::item::plain_item;
    use serde_json::json;

    use super::*;

    #[test]
    fn plain_view_lists_secrets_without_their_values() {
        let secret = plain_item(&json!("quorate-secret-1:x"));
        let items = Items::from([
            ("password".to_owned(), secret),
            ("user".to_owned(), plain_item(&json!("ann"))),
        ]);
        let expected = json!({"values": {"user": "ann"}, "secrets": ["password"]});
        assert_eq!(serde_json::to_value(Plain::new(&items)).unwrap(), expected);
    }
}
