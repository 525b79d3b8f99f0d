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
use model::{Event, EventKind, Identity, KeyRange, KeyValue, Revision};
use recipes::config::{Rollout, Scope, Step, number};
use sha2::{Digest, Sha256};

use crate::config::draft::read_together;
use crate::config::set::{BASE, ConfigSet, LIVE, check_client, check_name, parse_version};
use crate::problem::Problem;
use crate::request::query::Query;
use crate::state::Rest;

/// Maximum number of layers.
const LAYERS_MAX: usize = 8;

/// Maximum number of labels of a client.
const LABELS_MAX: usize = 64;

/// Longest name or value of a client's label, in bytes.
const LABEL_BYTES_MAX: usize = 256;

/// Longest rollout that can select a client, in bytes. Each stream parses each change of a rollout,
/// and an active one is never longer.
const ACTIVE_ROLLOUT_BYTES_MAX: usize = 64 * 1024;

/// The configuration that a client requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Selection {
    /// The layers, lowest first. One of them is the set itself.
    pub(crate) layers: Vec<ConfigSet>,
    /// Index of the set itself in `layers`.
    pub(crate) own: usize,
    pub(crate) label: String,
    /// Pinned version of the set's own layer.
    pub(crate) version: Option<u64>,
    pub(crate) client: Option<Client>,
}

/// The client's identity in rollouts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Client {
    pub(crate) name: String,
    pub(crate) labels: BTreeMap<String, String>,
}

impl Selection {
    /// Reads the parameters of a request.
    pub(crate) fn of(set: ConfigSet, query: &mut Query) -> Result<Self, Problem> {
        let cluster = query.text("cluster")?;
        let layers = match (query.text("layers")?, cluster) {
            (Some(_), Some(_)) => {
                return Err(Problem::invalid("give either \"layers\" or \"cluster\""));
            }
            (Some(listed), None) => listed
                .split(',')
                .map(|env| set.of_env(env))
                .collect::<Result<Vec<_>, _>>()?,
            (None, cluster) => default_layers(&set, cluster.as_deref())?,
        };
        if layers.len() > LAYERS_MAX {
            return Err(Problem::invalid(format!(
                "a configuration has at most {LAYERS_MAX} layers"
            )));
        }
        let own = layers.iter().position(|layer| *layer == set);
        let own = own
            .ok_or_else(|| Problem::invalid("the environment itself must be one of its layers"))?;
        if (1..layers.len()).any(|at| layers[..at].contains(&layers[at])) {
            return Err(Problem::invalid("a layer is listed twice"));
        }
        let label = query.text("label")?;
        let version = query
            .text("version")?
            .map(|text| parse_version(&text))
            .transpose()?;
        if label.is_some() && version.is_some() {
            return Err(Problem::invalid("give either \"label\" or \"version\""));
        }
        let label = label.unwrap_or_else(|| LIVE.to_owned());
        check_name("a label", &label)?;
        Ok(Self {
            layers,
            own,
            label,
            version,
            client: Client::of(query)?,
        })
    }

    /// The set itself.
    pub(crate) fn set(&self) -> &ConfigSet {
        &self.layers[self.own]
    }

    /// The keys that decide a layer's release: its labels and its rollout.
    pub(crate) fn range_of(&self, layer: usize) -> KeyRange {
        let set = &self.layers[layer];
        KeyRange::from_wire(set.key("labels/"), set.key("rollout\0"))
    }

    /// The layer of a key, and the key's name in that set.
    fn place<'k>(&self, key: &'k [u8]) -> Option<(usize, &'k str)> {
        let parts = self.layers.iter().enumerate();
        parts.into_iter().find_map(|(place, set)| {
            let part = key.strip_prefix(set.prefix().as_ref())?;
            Some((place, std::str::from_utf8(part).ok()?))
        })
    }

    /// The parts of each layer that decide its release.
    fn pointers(&self) -> [String; 3] {
        [
            format!("labels/{}", self.label),
            format!("labels/{LIVE}"),
            "rollout".to_owned(),
        ]
    }

    /// The keys within [`Selection::range_of`] that affect this configuration.
    pub(crate) fn pointer_keys(&self) -> BTreeSet<Bytes> {
        let parts = self.pointers();
        self.layers
            .iter()
            .flat_map(|set| parts.each_ref().map(|part| set.key(part)))
            .collect()
    }
}

fn default_layers(set: &ConfigSet, cluster: Option<&str>) -> Result<Vec<ConfigSet>, Problem> {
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

impl Client {
    /// Reads parameters `client` and `client_labels`.
    pub(crate) fn of(query: &mut Query) -> Result<Option<Self>, Problem> {
        let labels = query
            .text("client_labels")?
            .map(|text| parse_labels(&text))
            .transpose()?;
        let Some(name) = query.text("client")? else {
            return match labels {
                None => Ok(None),
                Some(_) => Err(Problem::invalid(
                    "client_labels has no meaning without client",
                )),
            };
        };
        check_client(&name)?;
        Ok(Some(Self {
            name,
            labels: labels.unwrap_or_default(),
        }))
    }

    /// Whether one of these steps selects this client.
    pub(crate) fn is_selected(&self, set: &ConfigSet, steps: &[Step]) -> bool {
        let position = position_of(set, &self.name);
        steps
            .iter()
            .any(|step| self.is_within(&step.scope, position))
    }

    /// Whether a step with this scope selects this client, whose position is `position`.
    pub(crate) fn is_within(&self, scope: &Scope, position: u64) -> bool {
        match scope {
            Scope::Percent(percent) => position < u64::from(*percent) * 100,
            Scope::Selector(wanted) => wanted
                .iter()
                .all(|(name, value)| self.labels.get(name) == Some(value)),
        }
    }
}

/// `name:value,name:value`.
pub(crate) fn parse_labels(text: &str) -> Result<BTreeMap<String, String>, Problem> {
    let mut labels = BTreeMap::new();
    for pair in text.split(',').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair
            .split_once(':')
            .ok_or_else(|| Problem::invalid("labels are name:value,name:value"))?;
        labels.insert(name.to_owned(), value.to_owned());
    }
    check_labels(&labels)?;
    Ok(labels)
}

/// Checks the labels of a client.
pub(crate) fn check_labels(labels: &BTreeMap<String, String>) -> Result<(), Problem> {
    let is_text = |text: &str| text.len() <= LABEL_BYTES_MAX && !text.chars().any(char::is_control);
    let all_fit = labels
        .iter()
        .all(|(name, value)| !name.is_empty() && is_text(name) && is_text(value));
    if all_fit && labels.len() <= LABELS_MAX {
        return Ok(());
    }
    Err(Problem::invalid(format!(
        "there are at most {LABELS_MAX} labels, of names and values of at most {LABEL_BYTES_MAX} bytes without control characters"
    )))
}

/// The client's position among ten thousand. It is the same for every release of a set, so a larger
/// percentage includes all clients of a smaller one. It differs between sets, so that the first
/// clients are not always the same.
pub(crate) fn position_of(set: &ConfigSet, client: &str) -> u64 {
    let digest = Sha256::new()
        .chain_update(set.prefix())
        .chain_update(client)
        .finalize();
    digest
        .iter()
        .take(8)
        .fold(0_u64, |number, byte| number << 8 | u64::from(*byte))
        % 10_000
}

/// The releases to which the labels and the rollout of each layer lead one client. A change has
/// only some of them.
///
/// A rollout can be large, and a stream keeps its pointers for long. So they have only numbers.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Pointers(BTreeMap<(usize, Pointer), Option<u64>>);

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
    /// Reads them at revision `at`, and returns the revision. Zero is the newest.
    pub(crate) async fn read(
        rest: &Rest,
        caller: &Identity,
        selection: &Selection,
        at: Revision,
    ) -> Result<(Revision, Self), Problem> {
        let mut pointers = Self::default();
        let mut seen = at;
        for (place, set) in selection.layers.iter().enumerate() {
            let parts = selection.pointers();
            let keys = parts.each_ref().map(|part| KeyRange::Single(set.key(part)));
            // Reads all layers at the revision of the first read.
            let (revision, found) = read_together(rest, caller, keys, seen).await?;
            if seen == Revision::ZERO {
                seen = revision;
            }
            for (part, kvs) in parts.iter().zip(found) {
                pointers.set(
                    selection,
                    place,
                    part,
                    kvs.first().map(|kv: &KeyValue| kv.value.as_ref()),
                );
            }
        }
        Ok((seen, pointers))
    }

    /// Applies an event.
    pub(crate) fn follow(&mut self, selection: &Selection, event: &Event) {
        if let Some((place, part)) = selection.place(&event.kv.key) {
            self.set(
                selection,
                place,
                part,
                (event.kind == EventKind::Put).then_some(&*event.kv.value),
            );
        }
    }

    /// Applies a later change.
    pub(crate) fn apply(&mut self, change: Self) {
        self.0.extend(change.0);
    }

    /// The release of each layer.
    pub(crate) fn versions(&self, selection: &Selection) -> Vec<Option<u64>> {
        let version = |place: usize| {
            let of = |pointer| self.0.get(&(place, pointer)).copied().flatten();
            match of(Pointer::Label) {
                _ if place == selection.own && selection.version.is_some() => selection.version,
                None if place != selection.own => of(Pointer::RolloutToLive).or(of(Pointer::Live)),
                named => of(Pointer::RolloutToLabel).or(named),
            }
        };
        (0..selection.layers.len()).map(version).collect()
    }

    fn set(&mut self, selection: &Selection, place: usize, part: &str, value: Option<&[u8]>) {
        let mut set = |pointer, version| _ = self.0.insert((place, pointer), version);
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
                            .is_selected(&selection.layers[place], rollout.steps_begun())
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
