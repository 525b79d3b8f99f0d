//! Finds the items that belong to a field, treating dotted keys and nested objects as equivalent.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use serde_json::{Map, Value};

use super::release::Release;

/// The reason why a release doesn't match the application's type.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub(super) struct Mismatch {
    reason: String,
    may_quote_value: bool,
}

/// Everything in a release that belongs to one field.
#[derive(Clone, Default)]
pub(super) struct Node<'a>(Vec<Entry<'a>>);

/// Determines where a map's keys end.
#[derive(Clone, Copy)]
pub(super) enum Layout {
    /// After one segment.
    Nested,
    /// At the end of the item's key.
    Flat,
    /// Just before one of these struct fields.
    Fields(&'static [&'static str]),
    /// Just before one of these enum variants, or else at the end of the item's key.
    Variants(&'static [&'static str]),
}

/// One way to divide an entry into a map key and a remainder.
type Reading<'a> = (&'a str, Entry<'a>);

/// An item in a release, or part of an item's value.
#[derive(Clone, Copy)]
struct Entry<'a> {
    item: &'a str,
    /// The part of the dotted key that hasn't been consumed yet. If it's empty, `value` is the
    /// field's own value.
    path: &'a str,
    /// The value, or `None` for a hidden secret.
    value: Option<&'a Value>,
    is_secret: bool,
}

/// The fields that a struct is looking for.
struct Wanted<'a> {
    /// The fields by normalized name. This merges `pool_size` with its alias `poolSize`, which
    /// would otherwise match the same item and make serde report a duplicate field.
    fields: BTreeMap<String, &'a str>,
    longest: usize,
}

impl<'a> Wanted<'a> {
    fn new(names: &[&'a str]) -> Self {
        let fields: BTreeMap<_, _> = names.iter().map(|name| (normalize(name), *name)).collect();
        let longest = fields.keys().map(String::len).max().unwrap_or(0);
        Self { fields, longest }
    }

    fn is_filled_by(&self, entry: Entry<'_>) -> bool {
        let mut is_filled = false;
        entry.visit_names("", self.longest, &mut |name, _| {
            is_filled |= self.fields.contains_key(name);
        });
        is_filled
    }
}

impl Mismatch {
    pub(super) fn new(reason: impl Display) -> Self {
        Self {
            reason: reason.to_string(),
            may_quote_value: false,
        }
    }

    pub(super) fn hidden(item: &str) -> Self {
        Self::new(format!(
            "{item} is a secret; reading it requires the `secrets` option and a reachable member \
             (secrets are never cached)"
        ))
    }
}

impl serde::de::Error for Mismatch {
    fn custom<T: Display>(reason: T) -> Self {
        Self {
            reason: reason.to_string(),
            may_quote_value: true,
        }
    }

    fn missing_field(field: &'static str) -> Self {
        Self::new(format!("{field} is missing from the release"))
    }
}

impl<'a> Node<'a> {
    pub(super) fn root(release: &'a Release) -> Self {
        let keys = release.values.keys().chain(&release.secrets);
        Self(keys.map(|key| Entry::new(release, key, key)).collect())
    }

    pub(super) fn item(release: &'a Release, key: &'a str) -> Self {
        Self(vec![Entry::new(release, key, "")])
    }

    /// Returns the node's value, or `None` if the value is spread over several keys.
    pub(super) fn single_value(&self) -> Result<Option<&'a Value>, Mismatch> {
        match self.0[..] {
            [entry] if entry.path.is_empty() => entry.revealed().map(Some),
            _ => Ok(None),
        }
    }

    /// Returns a node for `value`, which is a part of this node's single value.
    pub(super) fn element(&self, value: &'a Value) -> Self {
        Self(self.0.iter().map(|entry| entry.part(value)).collect())
    }

    /// Returns the values of the dotted keys below this node, except for hidden secrets.
    pub(super) fn dotted_values(&self) -> impl Iterator<Item = &'a Value> {
        let dotted = self.0.iter().filter(|entry| !entry.path.is_empty());
        dotted.filter_map(|entry| entry.value)
    }

    /// Returns the node's contents as map entries.
    pub(super) fn members(&self, layout: Layout) -> Result<BTreeMap<&'a str, Self>, Mismatch> {
        let all = self.readings()?;
        let chosen: Vec<_> = match layout {
            Layout::Nested => all
                .iter()
                .filter_map(|each| each.first().copied())
                .collect(),
            Layout::Flat => all.iter().filter_map(|each| each.last().copied()).collect(),
            Layout::Fields(fields) => choose_by_fields(&all, fields)?,
            Layout::Variants(variants) => {
                let is_next = |(_, rest): &&Reading<'a>| variants.contains(&rest.split().0);
                all.iter()
                    .filter_map(|each| each.iter().find(is_next).or(each.last()).copied())
                    .collect()
            }
        };
        let mut members = BTreeMap::<&str, Self>::new();
        for (key, rest) in chosen {
            members.entry(key).or_default().0.push(rest);
        }
        Ok(members)
    }

    /// Returns the struct fields that have any items, using one pass over the entries. Fails if the
    /// node is a value such as a number or a list, which can't populate a struct.
    pub(super) fn fields(&self, fields: &[&'a str]) -> Result<BTreeMap<&'a str, Self>, Mismatch> {
        let wanted = Wanted::new(fields);
        let mut found = BTreeMap::<&str, Vec<Entry<'a>>>::new();
        let mut hidden = BTreeMap::new();
        for entry in &self.0 {
            if entry.path.is_empty() {
                self.object(entry)?;
            }
            entry.visit_names("", wanted.longest, &mut |name, rest| {
                if let Some(field) = wanted.fields.get(name) {
                    found.entry(field).or_default().push(rest);
                }
                if rest.value.is_none() && rest.path.is_empty() {
                    hidden.insert(name.to_owned(), rest);
                }
            });
        }
        // We can't see inside a hidden secret, so `pool` may contain `pool_size`.
        for (name, field) in &wanted.fields {
            let mut prefixes = name.char_indices().map(|(end, _)| &name[..end]);
            if let Some(secret) = prefixes.find_map(|prefix| hidden.get(prefix)) {
                found.entry(field).or_insert_with(|| vec![*secret]);
            }
        }
        Ok(found
            .into_iter()
            .map(|(field, entries)| (field, Self::field(entries)))
            .collect())
    }

    fn field(mut found: Vec<Entry<'a>>) -> Self {
        // If a release has both `log = true` and `log.level`, the `log` field only gets `true`.
        // `log.level` belongs to another field, such as `log_level`.
        if found.iter().any(Entry::is_leaf) {
            found.retain(|entry| entry.path.is_empty());
        }
        Self(found)
    }

    /// Returns the message for `error`. If the deserializer's message involves a secret, we hide
    /// it, since errors are logged and reported.
    pub(super) fn redact(&self, error: Mismatch) -> String {
        if error.may_quote_value && self.0.iter().any(|entry| entry.is_secret) {
            return "invalid value (details hidden because they may contain a secret)".to_owned();
        }
        error.reason
    }

    /// Like [`Self::redact`], but also names the item if the node is a single value.
    pub(super) fn explain(&self, error: Mismatch) -> String {
        let reason = self.redact(error);
        match self.0[..] {
            [entry] if entry.is_leaf() && entry.value.is_some() => {
                let source = format!(" (item {})", entry.item);
                format!("{}{source}", reason.trim_end_matches(&source))
            }
            _ => reason,
        }
    }

    /// Lists the map members, each with its readings from the shortest key to the longest.
    fn readings(&self) -> Result<Vec<Vec<Reading<'a>>>, Mismatch> {
        let mut members = Vec::new();
        for entry in &self.0 {
            if !entry.path.is_empty() {
                members.push(entry.readings());
                continue;
            }
            for (key, value) in self.object(entry)? {
                members.push(vec![(key.as_str(), entry.part(value))]);
            }
        }
        Ok(members)
    }

    fn object(&self, entry: &Entry<'a>) -> Result<&'a Map<String, Value>, Mismatch> {
        let object = entry.revealed()?.as_object();
        object.ok_or_else(|| self.not_an_object())
    }

    fn not_an_object(&self) -> Mismatch {
        if self.0.len() == 1 {
            return Mismatch::new("expected an object");
        }
        let items: Vec<_> = self.0.iter().map(|entry| entry.item).collect();
        Mismatch::new(format!("multiple items match: {}", items.join(", ")))
    }
}

impl<'a> Entry<'a> {
    fn new(release: &'a Release, item: &'a str, path: &'a str) -> Self {
        Self {
            item,
            path,
            value: release.values.get(item),
            is_secret: release.is_secret(item),
        }
    }

    /// Calls `visit` with each normalized field name that the entry could fill, along with the
    /// remainder. A name can span several levels, so `pool.size` has both `pool` and `poolsize`.
    /// The search stops once a name is as long as `longest`.
    fn visit_names(self, prefix: &str, longest: usize, visit: &mut impl FnMut(&str, Self)) {
        if prefix.len() >= longest {
            return;
        }
        if self.path.is_empty() {
            for (key, value) in self.value.and_then(Value::as_object).into_iter().flatten() {
                let mut member = self.part(value);
                member.path = key;
                member.visit_names(prefix, longest, visit);
            }
            return;
        }
        let (segment, rest) = self.split();
        let name = format!("{prefix}{}", normalize(segment));
        if name != prefix {
            visit(&name, rest);
            rest.visit_names(&name, longest, visit);
        }
    }

    fn split(self) -> (&'a str, Self) {
        let (segment, path) = split_bracketed(self.path).unwrap_or_else(|| split_plain(self.path));
        let path = path.strip_prefix('.').unwrap_or(path);
        (segment, Self { path, ..self })
    }

    fn readings(self) -> Vec<Reading<'a>> {
        let (key, mut rest) = self.split();
        let mut readings = vec![(key, rest)];
        while !rest.path.is_empty() && split_bracketed(self.path).is_none() {
            rest = rest.split().1;
            let key = self.path.strip_suffix(rest.path).unwrap_or_default();
            let undotted = key.strip_suffix('.').filter(|_| !rest.path.is_empty());
            readings.push((undotted.unwrap_or(key), rest));
        }
        readings
    }

    fn part(self, value: &'a Value) -> Self {
        Self {
            value: Some(value),
            ..self
        }
    }

    fn revealed(self) -> Result<&'a Value, Mismatch> {
        self.value.ok_or_else(|| Mismatch::hidden(self.item))
    }

    fn is_leaf(&self) -> bool {
        self.path.is_empty() && !matches!(self.value, Some(Value::Object(_) | Value::Null))
    }
}

/// Picks a reading for each member of a map of structs.
fn choose_by_fields<'a>(
    members: &[Vec<Reading<'a>>],
    fields: &[&str],
) -> Result<Vec<Reading<'a>>, Mismatch> {
    let wanted = Wanted::new(fields);
    let key_before_field = |readings: &[Reading<'a>]| {
        let mut readings = readings.iter();
        readings.find_map(|(key, rest)| wanted.is_filled_by(*rest).then_some(*key))
    };
    let keys: BTreeSet<_> = members
        .iter()
        .filter_map(|readings| key_before_field(readings))
        .collect();
    let mut chosen = Vec::new();
    for readings in members {
        match readings.iter().find(|(key, _)| keys.contains(key)) {
            Some((key, rest)) if key_before_field(readings).is_some_and(|own| own != *key) => {
                return Err(Mismatch::new(format!(
                    "{} could belong to two map entries; put its map key in brackets, as in \
                     hosts[example.com].port",
                    rest.item
                )));
            }
            Some(reading) => chosen.push(*reading),
            // The item sets no field. Unless it's an object, it ends in an unknown one.
            None => chosen.extend(match readings[..] {
                [.., reading, (_, last)] if last.is_leaf() => Some(reading),
                _ => readings.last().copied(),
            }),
        }
    }
    Ok(chosen)
}

/// Splits off a first segment such as `[example.com]`, and removes its brackets.
fn split_bracketed(path: &str) -> Option<(&str, &str)> {
    let (segment, rest) = path.strip_prefix('[')?.split_once(']')?;
    let is_whole_segment = rest.is_empty() || rest.starts_with(['.', '[']);
    (is_whole_segment && !segment.is_empty()).then_some((segment, rest))
}

fn split_plain(path: &str) -> (&str, &str) {
    let mut ends = path.match_indices(['.', '[']);
    let end = ends.find(|end| *end != (0, "["));
    path.split_at(end.map_or(path.len(), |(index, _)| index))
}

fn normalize(name: &str) -> String {
    name.chars()
        .filter(|letter| letter.is_alphanumeric())
        .flat_map(char::to_lowercase)
        .collect()
}
