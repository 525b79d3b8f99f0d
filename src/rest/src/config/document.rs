//! The document of a configuration. The member renders it once for each release.
//! A response copies that text, and adds its own revision.

use std::collections::BTreeMap;

use configuration::Error;
use configuration::selection::Selection;
use coordination::config;
use coordination::config::HeldRelease;
use model::{Identity, Revision};
use serde::Serialize;
use utoipa::ToSchema;

use crate::config::item::{ItemDocument, Plain, View, permit_secrets, shown};
use crate::config::set::{LIVE, set_url};
use crate::problem::Problem;
use crate::state::Rest;

/// A configuration as its client gets it.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "app": "shop",
    "env": "prod",
    "namespace": "default",
    "resource": "/v1/configs/shop/prod",
    "version": 42,
    "label": "live",
    "values": {"colour": "red", "pool.size": 50},
    "cursor": "cdf818194e3a8c32.18471",
    "revision": 18471
}))]
pub(crate) struct ConfigDocument {
    /// The application.
    pub(crate) app: String,
    /// The environment.
    pub(crate) env: String,
    /// The namespace.
    pub(crate) namespace: String,
    /// Its path.
    pub(crate) resource: String,
    /// The release; absent in a stream before the first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) version: Option<u64>,
    /// `live`; absent for a pinned version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) label: Option<&'static str>,
    /// The items as plain JSON.
    #[serde(flatten)]
    pub(crate) plain: Plain,
    /// With `view=full`: the items with their metadata.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) items: Option<BTreeMap<String, ItemDocument>>,
    /// Position in the history of the configuration. `…/events?cursor=…` sends all later changes.
    pub(crate) cursor: String,
    /// Store revision of this response.
    pub(crate) revision: i64,
}

/// The JSON of `release` at `revision`: a [`ConfigDocument`], or its values alone. `reveals`:
/// secrets appear in the clear.
pub(crate) async fn document_json(
    rest: &Rest,
    caller: &Identity,
    selection: &Selection,
    (view, reveals): (View, bool),
    release: &HeldRelease,
    revision: Revision,
) -> Result<String, Problem> {
    if reveals {
        permit_secrets(rest, caller, &selection.set).await?;
    }
    // The last fields of the document, which differ between responses.
    let ending = match view {
        View::Values => String::new(),
        View::Document | View::Full => {
            let cursor = rest.cursor(revision);
            format!(r#""cursor":"{cursor}","revision":{}}}"#, revision.get())
        }
    };
    let render = || {
        let document = ConfigDocument::new(rest, selection, (view, reveals), release, revision)?;
        let json = match view {
            View::Values => serde_json::to_string(&document.plain.values),
            View::Document | View::Full => serde_json::to_string(&document),
        };
        let json = json.expect("the keys of all documents are strings");
        let start = json.strip_suffix(&ending).expect("these fields come last");
        Ok(start.to_owned())
    };
    let variant = format!("{:?}", (selection.version, view, reveals));
    let set = &selection.set;
    let start = config::document(&rest.coordinator, caller, set, release, &variant, render).await?;
    Ok([start.as_str(), &ending].concat())
}

impl ConfigDocument {
    fn new(
        rest: &Rest,
        selection: &Selection,
        (view, reveals): (View, bool),
        release: &HeldRelease,
        revision: Revision,
    ) -> Result<Self, Error> {
        let set = &selection.set;
        let vault = reveals.then_some(&rest.config_settings.vault);
        let mut plain = Plain::default();
        let mut items = (view == View::Full).then(BTreeMap::new);
        for (key, item) in release.items()? {
            let item = shown(vault, set, key, item)?;
            plain.add(key, &item);
            if let Some(items) = &mut items {
                items.insert(key.clone(), item);
            }
        }
        Ok(Self {
            app: set.app.clone(),
            env: set.env.clone(),
            namespace: set.namespace.as_str().to_owned(),
            resource: set_url(set),
            version: release.id.version,
            label: selection.version.is_none().then_some(LIVE),
            plain,
            items,
            cursor: rest.cursor(revision).to_string(),
            revision: revision.get(),
        })
    }
}
