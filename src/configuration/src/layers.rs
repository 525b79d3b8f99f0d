//! Selects the releases of a client: one for each layer.
//!
//! - The layers of `{app}/{env}` are, lowest first, the sets `{app}/base`, `{app}/{env}` and, for a
//!   client of a cluster, `{app}/{env}.{cluster}`. A client can list other environments instead.
//! - Each layer has one release, or none. The set's own layer has the pinned version, or else the
//!   release of the label. Any other layer has the release of the same label, or else that of
//!   `live`.
//! - During a rollout to the label, a client of a step that has begun gets the new release. All
//!   other clients keep the label's release.
//! - An item replaces the whole item of the same key in lower layers.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use model::{Event, EventKind, KeyRange};
use recipes::config::{Item, LIVE, Rollout, number};

use crate::error::Error;
use crate::item::Items;
use crate::rollout::Client;
use crate::set::{ConfigSet, check_name};

/// The environment below all others of an application.
const BASE: &str = "base";

/// Maximum number of layers.
const LAYERS_MAX: usize = 8;

/// Longest rollout that can select a client, in bytes. Each stream parses each change of a rollout,
/// and an active one is never longer.
const ACTIVE_ROLLOUT_BYTES_MAX: usize = 64 * 1024;

/// The configuration that a client requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    /// The layers, lowest first. One of them is the set itself.
    pub layers: Vec<ConfigSet>,
    /// Index of the set itself in `layers`.
    pub own: usize,
    /// The label that the client follows.
    pub label: String,
    /// Pinned version of the set's own layer.
    pub version: Option<u64>,
    /// The client, if it takes part in rollouts.
    pub client: Option<Client>,
}

/// A client's choices for a [`Selection`]. The default selects the live releases of `base` and of
/// the set itself.
#[derive(Debug, Default)]
pub struct SelectionOptions {
    /// The environments of the layers, lowest first: at most 8, each once, with the set's own.
    pub layers: Option<Vec<String>>,
    /// Puts the environment `{env}.{cluster}` on top. Excludes `layers`.
    pub cluster: Option<String>,
    /// The label to follow instead of `live`.
    pub label: Option<String>,
    /// Pins the release of the set's own layer. Excludes `label`.
    pub version: Option<u64>,
    /// The client, if it takes part in rollouts.
    pub client: Option<Client>,
}

impl Selection {
    /// Selects the layers of `set`.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] states the broken rule. The client must correct the options.
    pub fn new(set: &ConfigSet, options: SelectionOptions) -> Result<Self, Error> {
        let layers = match (options.layers, options.cluster) {
            (Some(_), Some(_)) => {
                return Err(Error::invalid("give either \"layers\" or \"cluster\""));
            }
            (Some(listed), None) => listed
                .iter()
                .map(|env| set.of_env(env))
                .collect::<Result<Vec<_>, _>>()?,
            (None, cluster) => default_layers(set, cluster.as_deref())?,
        };
        if layers.len() > LAYERS_MAX {
            return Err(Error::invalid(format!(
                "a configuration has at most {LAYERS_MAX} layers"
            )));
        }
        let own = layers
            .iter()
            .position(|layer| layer == set)
            .ok_or_else(|| Error::invalid("the environment itself must be one of its layers"))?;
        if (1..layers.len()).any(|at| layers[..at].contains(&layers[at])) {
            return Err(Error::invalid("a layer is listed twice"));
        }
        if options.label.is_some() && options.version.is_some() {
            return Err(Error::invalid("give either \"label\" or \"version\""));
        }
        let label = options.label.unwrap_or_else(|| LIVE.to_owned());
        check_name("a label", &label)?;
        Ok(Self {
            layers,
            own,
            label,
            version: options.version,
            client: options.client,
        })
    }

    /// The set itself.
    pub fn set(&self) -> &ConfigSet {
        &self.layers[self.own]
    }

    /// The keys that decide a layer's release: its labels and its rollout.
    pub fn range_of(&self, layer: usize) -> KeyRange {
        let set = &self.layers[layer];
        KeyRange::from_wire(set.key("labels/"), set.key("rollout\0"))
    }

    /// The layer of a key, and the key's name in that set.
    fn locate<'k>(&self, key: &'k [u8]) -> Option<(usize, &'k str)> {
        let parts = self.layers.iter().enumerate();
        parts.into_iter().find_map(|(layer, set)| {
            let part = key.strip_prefix(set.prefix().as_ref())?;
            Some((layer, std::str::from_utf8(part).ok()?))
        })
    }

    /// The parts of each layer that decide its release.
    pub fn pointers(&self) -> [String; 3] {
        [
            format!("labels/{}", self.label),
            format!("labels/{LIVE}"),
            "rollout".to_owned(),
        ]
    }

    /// The keys within [`Selection::range_of`] that affect this configuration.
    pub fn pointer_keys(&self) -> BTreeSet<Bytes> {
        let parts = self.pointers();
        self.layers
            .iter()
            .flat_map(|set| parts.each_ref().map(|part| set.key(part)))
            .collect()
    }
}

/// Merges the items of layers, which come lowest first. `None` is a layer without a release.
/// Returns each item with the index of its layer.
pub fn merge<'a>(
    layers: impl IntoIterator<Item = Option<&'a Items>>,
) -> BTreeMap<&'a str, (usize, &'a Item)> {
    let mut merged = BTreeMap::new();
    for (layer, items) in layers.into_iter().enumerate() {
        for (key, item) in items.into_iter().flatten() {
            merged.insert(key.as_str(), (layer, item));
        }
    }
    merged
}

fn default_layers(set: &ConfigSet, cluster: Option<&str>) -> Result<Vec<ConfigSet>, Error> {
    let mut layers = Vec::new();
    if set.env != BASE {
        layers.push(set.of_env(BASE)?);
    }
    layers.push(set.clone());
    if let Some(cluster) = cluster {
        layers.push(set.of_env(&format!("{}.{cluster}", set.env))?);
    }
    Ok(layers)
}

/// The releases to which the labels and the rollout of each layer lead one client. A change has
/// only some of them.
///
/// A rollout can be large, and a stream keeps its pointers for long. So they have only numbers.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Pointers(BTreeMap<(usize, Pointer), Option<u64>>);

/// A way to a release of a layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Pointer {
    /// The label that the client follows.
    Label,
    /// The label `live`, if the client follows another one.
    Live,
    /// A rollout to the client's label that has reached the client.
    RolloutToLabel,
    /// A rollout to `live` that has reached the client.
    RolloutToLive,
}

impl Pointers {
    /// Applies a watch event. Ignores keys that do not affect `selection`.
    pub fn follow(&mut self, selection: &Selection, event: &Event) {
        if let Some((layer, part)) = selection.locate(&event.kv.key) {
            self.set(
                selection,
                layer,
                part,
                (event.kind == EventKind::Put).then_some(&*event.kv.value),
            );
        }
    }

    /// Applies a later change.
    pub fn apply(&mut self, change: Self) {
        self.0.extend(change.0);
    }

    /// The version of the release of each layer, lowest layer first.
    pub fn versions(&self, selection: &Selection) -> Vec<Option<u64>> {
        let version = |layer: usize| {
            let of = |pointer| self.0.get(&(layer, pointer)).copied().flatten();
            match of(Pointer::Label) {
                _ if layer == selection.own && selection.version.is_some() => selection.version,
                None if layer != selection.own => of(Pointer::RolloutToLive).or(of(Pointer::Live)),
                named => of(Pointer::RolloutToLabel).or(named),
            }
        };
        (0..selection.layers.len()).map(version).collect()
    }

    /// Records the stored value of one of the [`Selection::pointers`] of a layer. `None` means that
    /// the key does not exist.
    pub fn set(&mut self, selection: &Selection, layer: usize, part: &str, value: Option<&[u8]>) {
        let mut set = |pointer, version| _ = self.0.insert((layer, pointer), version);
        match part.strip_prefix("labels/") {
            Some(label) if label == selection.label => set(Pointer::Label, value.and_then(number)),
            Some(LIVE) => set(Pointer::Live, value.and_then(number)),
            None if part == "rollout" => {
                let value = value.filter(|value| value.len() <= ACTIVE_ROLLOUT_BYTES_MAX);
                let rollout = selection
                    .client
                    .as_ref()
                    .zip(value)
                    .and_then(|(client, value)| {
                        let rollout = Rollout::parse(value)?;
                        client
                            .is_selected(&selection.layers[layer], rollout.steps_begun())
                            .then_some(rollout)
                    });
                let to = |label: &str| rollout.as_ref().filter(|rollout| rollout.label == label);
                set(
                    Pointer::RolloutToLabel,
                    to(&selection.label).map(|rollout| rollout.version),
                );
                set(
                    Pointer::RolloutToLive,
                    to(LIVE).map(|rollout| rollout.version),
                );
            }
            Some(_) | None => {}
        }
    }
}

#[cfg(test)]
mod tests;
