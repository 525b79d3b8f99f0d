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
use std::sync::Arc;

use bytes::Bytes;
use model::{Event, EventKind, KeyRange};
use recipes::config::{Item, LIVE, Rollout, Step, number};
use recipes::json_memory;

use crate::error::Error;
use crate::item::Items;
use crate::rollout::Client;
use crate::set::{ConfigSet, check_name};

/// The environment below all others of an application.
const BASE: &str = "base";

/// Maximum number of layers.
const LAYERS_MAX: usize = 8;

/// Longest rollout that can select a client, in bytes. Each read parses the rollout, and an
/// active one is never longer.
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
    pub fn pointers(&self) -> Vec<String> {
        let mut parts = vec![format!("labels/{}", self.label), "rollout".to_owned()];
        if self.label != LIVE {
            parts.push(format!("labels/{LIVE}"));
        }
        parts
    }

    /// The keys within [`Selection::range_of`] that affect this configuration.
    pub fn pointer_keys(&self) -> BTreeSet<Bytes> {
        let parts = self.pointers();
        self.layers
            .iter()
            .flat_map(|set| parts.iter().map(|part| set.key(part)))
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

/// The releases to which the labels and the rollout of each layer lead. A change has only some of
/// them. They are the same for all clients with the same layers and the same label.
#[derive(Clone, Debug, Default)]
pub struct Pointers {
    labels: BTreeMap<(usize, Label), Option<u64>>,
    rollouts: BTreeMap<usize, Option<Arc<ActiveRollout>>>,
}

/// A label that can decide the release of a layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Label {
    /// The label that the client follows.
    Followed,
    /// The label `live`, if the client follows another one.
    Live,
}

/// The part of a rollout that selects clients. It lacks the counters, which each report changes.
#[derive(Debug)]
struct ActiveRollout {
    label: String,
    version: u64,
    steps_begun: Vec<Step>,
    /// Estimated memory in bytes.
    memory: usize,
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
        self.labels.extend(change.labels);
        self.rollouts.extend(change.rollouts);
    }

    /// Whether applying `change` would make no difference.
    pub fn includes(&self, change: &Self) -> bool {
        let mut labels = change.labels.iter();
        let mut rollouts = change.rollouts.iter();
        labels.all(|(label, version)| self.labels.get(label) == Some(version))
            && rollouts.all(|(layer, rollout)| self.rollouts.get(layer) == Some(rollout))
    }

    /// Estimates the memory of the rollouts in bytes. The rest is small.
    pub fn memory(&self) -> usize {
        let rollouts = self.rollouts.values().flatten();
        rollouts.map(|rollout| rollout.memory).sum()
    }

    /// The version of the release of each layer, lowest layer first.
    pub fn versions(&self, selection: &Selection) -> Vec<Option<u64>> {
        let version = |layer: usize| {
            let of = |label| self.labels.get(&(layer, label)).copied().flatten();
            let rolled_out_to = |label: &str| {
                let client = selection.client.as_ref()?;
                let rollout = self.rollouts.get(&layer)?.as_ref()?;
                let is_reached = rollout.label == label
                    && client.is_selected(&selection.layers[layer], &rollout.steps_begun);
                is_reached.then_some(rollout.version)
            };
            match of(Label::Followed) {
                _ if layer == selection.own && selection.version.is_some() => selection.version,
                None if layer != selection.own => rolled_out_to(LIVE).or(of(Label::Live)),
                named => rolled_out_to(&selection.label).or(named),
            }
        };
        (0..selection.layers.len()).map(version).collect()
    }

    /// Records the stored value of one of the [`Selection::pointers`] of a layer. `None` means that
    /// the key does not exist.
    pub fn set(&mut self, selection: &Selection, layer: usize, part: &str, value: Option<&[u8]>) {
        let mut set = |label| _ = self.labels.insert((layer, label), value.and_then(number));
        match part.strip_prefix("labels/") {
            Some(label) if label == selection.label => set(Label::Followed),
            Some(LIVE) => set(Label::Live),
            None if part == "rollout" => {
                let rollout = value.and_then(ActiveRollout::parse);
                self.rollouts.insert(layer, rollout.map(Arc::new));
            }
            Some(_) | None => {}
        }
    }
}

impl ActiveRollout {
    /// Parses a stored rollout. `None` if it can select no client.
    fn parse(value: &[u8]) -> Option<Self> {
        if value.len() > ACTIVE_ROLLOUT_BYTES_MAX {
            return None;
        }
        let rollout = Rollout::parse(value).filter(|rollout| !rollout.steps_begun().is_empty())?;
        Some(Self {
            steps_begun: rollout.steps_begun().to_vec(),
            label: rollout.label,
            version: rollout.version,
            memory: json_memory(value),
        })
    }
}

/// Ignores the estimate of the memory, which depends on the counters.
impl PartialEq for ActiveRollout {
    fn eq(&self, other: &Self) -> bool {
        self.label == other.label
            && self.version == other.version
            && self.steps_begun == other.steps_begun
    }
}

#[cfg(test)]
mod tests;
