//! The document of a configuration. The member renders it once for each combination of releases.
//! A response copies that text, and adds its own revision.

use std::collections::BTreeMap;
use std::sync::Arc;

use configuration::layers::Selection;
use model::{Identity, Revision};
use serde::Serialize;
use utoipa::ToSchema;

use crate::config::cache::Key;
use crate::config::item::{ItemDocument, Plain, View};
use crate::config::layers::name_of;
use crate::config::releases::layered::Effective;
use crate::config::set::set_url;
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
    /// The release of the environment's own layer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) version: Option<u64>,
    /// The requested label; absent for a pinned version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) label: Option<String>,
    /// The items of all layers as plain JSON.
    #[serde(flatten)]
    pub(crate) plain: Plain,
    /// With `view=full`: the layers, lowest first, and the release of each.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) layers: Option<Vec<LayerDocument>>,
    /// With `view=full`: the items with their metadata.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) items: Option<BTreeMap<String, LayeredItem>>,
    /// Position in the history of the configuration. `…/events?cursor=…` sends all later changes.
    pub(crate) cursor: String,
    /// Store revision of this response.
    pub(crate) revision: i64,
}

/// A layer.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub(crate) struct LayerDocument {
    /// Its environment.
    pub(crate) env: String,
    /// Its release; absent if the layer has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) version: Option<u64>,
}

/// An item of a configuration.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub(crate) struct LayeredItem {
    /// The item.
    #[serde(flatten)]
    pub(crate) item: ItemDocument,
    /// The environment of the layer that has the item.
    pub(crate) layer: String,
}

/// The JSON of `effective` at `revision`: a [`ConfigDocument`], or its values alone. `reveals`:
/// secrets appear in the clear.
pub(crate) async fn document_json(
    rest: &Rest,
    caller: &Identity,
    selection: &Selection,
    (view, reveals): (View, bool),
    effective: &Effective,
    revision: Revision,
) -> Result<String, Problem> {
    // The last fields of the document, which differ between responses.
    let ending = match view {
        View::Values => String::new(),
        View::Document | View::Full => {
            let cursor = rest.cursor(revision);
            format!(r#""cursor":"{cursor}","revision":{}}}"#, revision.get())
        }
    };
    let render = || {
        let document = ConfigDocument::of(rest, selection, (view, reveals), effective, revision)?;
        let json = match view {
            View::Values => serde_json::to_string(&document.plain.values),
            View::Document | View::Full => serde_json::to_string(&document),
        };
        let json = json.expect("the keys of all documents are strings");
        let start = json.strip_suffix(&ending).expect("these fields come last");
        Ok((start.to_owned(), start.len()))
    };
    let variant = (selection.version, view, reveals, &effective.ids);
    let key = Key::Document(format!("{} {variant:?}", name_of(selection)));
    let make = || rest.render(caller, effective.size(), render);
    let start: Arc<String> = rest
        .configs
        .cache
        .get_or_make(caller.tenant(), key, make)
        .await?;
    Ok([start.as_str(), &ending].concat())
}

impl ConfigDocument {
    fn of(
        rest: &Rest,
        selection: &Selection,
        (view, reveals): (View, bool),
        effective: &Effective,
        revision: Revision,
    ) -> Result<Self, Problem> {
        effective.check_memory()?;
        let mut plain = Plain::default();
        let mut items = BTreeMap::new();
        for (key, (layer, item)) in effective.items() {
            let set = &selection.layers[layer];
            let item = rest.shown(set, key, item, reveals)?;
            plain.add(key, &item);
            if view == View::Full {
                items.insert(
                    key.to_owned(),
                    LayeredItem {
                        item,
                        layer: set.env.clone(),
                    },
                );
            }
        }
        let set = selection.set();
        let is_full = view == View::Full;
        Ok(Self {
            app: set.app.clone(),
            env: set.env.clone(),
            namespace: set.namespace.as_str().to_owned(),
            resource: set_url(set),
            version: effective.ids[selection.own].version,
            label: selection.version.is_none().then(|| selection.label.clone()),
            plain,
            layers: is_full.then(|| layers(selection, &effective.versions())),
            items: is_full.then_some(items),
            cursor: rest.cursor(revision).to_string(),
            revision: revision.get(),
        })
    }
}

/// The layers of a configuration at these versions.
pub(crate) fn layers(selection: &Selection, versions: &[Option<u64>]) -> Vec<LayerDocument> {
    let layers = selection.layers.iter().zip(versions);
    layers
        .map(|(set, version)| LayerDocument {
            env: set.env.clone(),
            version: *version,
        })
        .collect()
}
