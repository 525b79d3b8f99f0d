//! Defines how configuration items appear in requests and responses.
//!
//! Items are plain JSON, and their metadata is only included on request.

use configuration::Error;
use configuration::item::{ItemValue, Items, is_json};
use configuration::secret::{Vault, is_sealed};
use configuration::set::ConfigSet;
use model::{Identity, KeyRange, PermissionKind, Rejection};
use recipes::config::{Item, part};
use rest_model::{Encoding, ItemDocument, Plain};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::problem::Problem;
use crate::problem::documents::RequiredScope;
use crate::request::query::Parameters;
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
    /// Returns whether `query` asks for secrets in plaintext.
    pub(crate) fn is_reveal_in(query: &Parameters) -> bool {
        query
            .peek()
            .is_some_and(|params: Self| params.secrets == Some(Secrets::Reveal))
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

/// Converts `items` to plain JSON, hiding all secrets.
pub(crate) fn plain_values(items: &Items) -> Plain {
    let mut plain = Plain::default();
    items
        .iter()
        .for_each(|(key, item)| plain.add(key, &document(item)));
    plain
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
    let content_type = item.content_type.as_deref().map(str::to_owned);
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
            Some(b't' | b'f') => Some("boolean".into()),
            Some(b'-' | b'0'..=b'9') => Some("number".into()),
            Some(b'[') => Some("array".into()),
            Some(b'{') => Some("object".into()),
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
        assert_eq!(
            serde_json::to_value(plain_values(&items)).unwrap(),
            expected
        );
    }
}
