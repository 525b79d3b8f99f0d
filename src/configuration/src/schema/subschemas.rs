//! Works out which parts of a schema can apply to an object, and which members they talk about.
//!
//! We ignore conditions, so both branches of an `if` count. Deciding which branch holds is left to
//! the `jsonschema` library.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::rc::Rc;
use std::{ptr, slice};

use jsonschema::{Draft, PatternOptions, ReferencingError, Registry, Validator, uri};
use serde_json::{Map, Value, json};

/// The URI of a schema that has no `$id`. The library uses the same one.
const BASE_URI: &str = "json-schema:///";

/// The keywords whose subschemas apply to the same value as their parent.
const IN_PLACE: [&str; 7] = ["allOf", "anyOf", "oneOf", "not", "if", "then", "else"];

/// The keywords that map a member's name to a subschema or to a list of other names.
const DEPENDENCIES: [&str; 3] = ["dependencies", "dependentRequired", "dependentSchemas"];

/// The keywords that hold a subschema for the members that aren't listed.
const WILDCARDS: [&str; 2] = ["additionalProperties", "unevaluatedProperties"];

/// The keywords that hold subschemas for an array's elements.
const ELEMENTS: [&str; 5] = [
    "items",
    "prefixItems",
    "additionalItems",
    "unevaluatedItems",
    "contains",
];

/// Every subschema that can be reached from a schema's root.
pub(super) struct Subschemas<'s> {
    /// The subschemas, starting with the root.
    pub(super) all: Vec<Subschema<'s>>,
    /// The possible targets of each subschema's references.
    targets: HashMap<*const Value, Vec<&'s Value>>,
    /// The compiled patterns, indexed by the subschemas that they select.
    patterns: RefCell<HashMap<*const Value, Option<Validator>>>,
}

pub(super) struct Subschema<'s> {
    pub(super) value: &'s Value,
    pub(super) draft: Draft,
    /// Where the subschema is, as a JSON Pointer.
    pub(super) location: String,
}

/// The subschemas that can apply to one value.
pub(super) struct Level<'s> {
    subschemas: &'s Subschemas<'s>,
    schemas: Vec<&'s Map<String, Value>>,
    /// Every member name that the subschemas spell out.
    names: BTreeSet<&'s str>,
    children: RefCell<BTreeMap<String, Rc<Self>>>,
    element: OnceCell<Rc<Self>>,
    /// The names in `properties`, indexed by their [`normalized`] forms.
    spellings: OnceCell<BTreeMap<String, &'s str>>,
}

/// Indexes `schema` so that its references can be resolved. Nothing is ever fetched.
pub(super) fn registry(schema: &Value, draft: Draft) -> Result<Registry<'_>, ReferencingError> {
    Registry::new()
        .draft(draft)
        .retrieve_known_draft_meta_schemas(false)
        .skip_ignored_conditionals()
        .add(BASE_URI, draft.create_resource_ref(schema))?
        .prepare()
}

impl<'s> Subschemas<'s> {
    /// Walks `root`, which must be the schema in `registry`.
    pub(super) fn new(
        registry: &'s Registry<'s>,
        root: &'s Value,
        draft: Draft,
    ) -> Result<Self, ReferencingError> {
        let resolver = registry.resolver(uri::from_str(BASE_URI)?);
        let resolver = resolver.in_subresource(draft.create_resource_ref(root))?;
        let mut pending = vec![(root, resolver, draft, String::new())];
        let mut targets = HashMap::new();
        let mut all = Vec::new();
        while let Some((value, resolver, draft, location)) = pending.pop() {
            if targets.contains_key(&ptr::from_ref(value)) {
                continue;
            }
            let mut found = Vec::new();
            // A broken reference only matters if it's used, and then the schema doesn't compile.
            for keyword in ["$ref", "$dynamicRef", "$recursiveRef"] {
                if let Some(reference) = value[keyword].as_str()
                    && let Ok(resolved) = resolver.lookup(reference)
                {
                    let (target, resolver, draft) = resolved.into_inner();
                    found.push(target);
                    let location = reference.trim_start_matches('#').to_owned();
                    pending.push((target, resolver, draft, location));
                }
            }
            targets.insert(ptr::from_ref(value), found);
            for (child, path) in draft.subresource_locations(value) {
                if let Ok(resolver) = resolver.in_subresource(draft.create_resource_ref(child)) {
                    pending.push((child, resolver, draft, format!("{location}{path}")));
                }
            }
            all.push(Subschema {
                value,
                draft,
                location,
            });
        }
        let mut subschemas = Self {
            all,
            targets,
            patterns: RefCell::default(),
        };
        subschemas.add_dynamic_targets();
        Ok(subschemas)
    }

    /// Returns the subschemas that apply to the configuration as a whole.
    pub(super) fn root(&'s self) -> Level<'s> {
        self.level(self.all.iter().take(1).map(|root| root.value).collect())
    }

    /// Returns whether `value` is used as a subschema.
    pub(super) fn contains(&self, value: &Value) -> bool {
        self.targets.contains_key(&ptr::from_ref(value))
    }

    /// A dynamic reference's target depends on the path that led to it, so we assume that it can be
    /// any subschema with a matching anchor.
    fn add_dynamic_targets(&mut self) {
        let values = || self.all.iter().map(|subschema| subschema.value);
        for value in values() {
            let name = value["$dynamicRef"].as_str();
            let anchor = match name.and_then(|name| name.rsplit_once('#')) {
                Some((_, name)) => ("$dynamicAnchor", json!(name)),
                None if value["$recursiveRef"].is_string() => ("$recursiveAnchor", json!(true)),
                None => continue,
            };
            let anchored = values().filter(|other| other[anchor.0] == anchor.1);
            let targets = self.targets.entry(ptr::from_ref(value)).or_default();
            targets.extend(anchored);
        }
    }

    /// Collects `pending` and every subschema that applies to the same value as one of them.
    fn level(&'s self, mut pending: Vec<&'s Value>) -> Level<'s> {
        let mut seen = HashSet::new();
        let mut schemas = Vec::new();
        let mut names = BTreeSet::new();
        let listed = |list: &'s Value| list.as_array().into_iter().flatten();
        while let Some(value) = pending.pop() {
            let is_new = seen.insert(ptr::from_ref(value));
            let Some(schema) = value.as_object().filter(|_| is_new) else {
                continue;
            };
            schemas.push(schema);
            let targets = self.targets.get(&ptr::from_ref(value));
            pending.extend(targets.into_iter().flatten().copied());
            for inner in IN_PLACE.iter().filter_map(|keyword| schema.get(*keyword)) {
                pending.push(inner);
                pending.extend(listed(inner));
            }
            for (name, inner) in DEPENDENCIES.iter().flat_map(|word| members(schema, word)) {
                pending.push(inner);
                names.insert(name.as_str());
                names.extend(listed(inner).filter_map(Value::as_str));
            }
            names.extend(members(schema, "properties").map(|(name, _)| name.as_str()));
            names.extend(listed(&value["required"]).filter_map(Value::as_str));
        }
        Level {
            subschemas: self,
            schemas,
            names,
            children: RefCell::default(),
            element: OnceCell::new(),
            spellings: OnceCell::new(),
        }
    }

    /// Returns the subschemas in `schema`'s `patternProperties` that apply to the member `name`.
    fn matching(&self, schema: &'s Map<String, Value>, name: &str) -> Vec<&'s Value> {
        let mut patterns = self.patterns.borrow_mut();
        let mut matching = Vec::new();
        for (pattern, inner) in members(schema, "patternProperties") {
            // We go through the library so that a pattern means the same as it does in validation.
            let validator = patterns.entry(ptr::from_ref(inner)).or_insert_with(|| {
                let options = jsonschema::options().with_pattern_options(PatternOptions::regex());
                options.build(&json!({ "pattern": pattern })).ok()
            });
            if validator.iter().any(|found| found.is_valid(&json!(name))) {
                matching.push(inner);
            }
        }
        matching
    }
}

impl<'s> Level<'s> {
    /// Returns the subschemas that can apply to the member `name`.
    pub(super) fn child(&self, name: &str) -> Rc<Self> {
        let find = || {
            let mut found = Vec::new();
            for &schema in &self.schemas {
                let mut listed = self.subschemas.matching(schema, name);
                listed.extend(schema.get("properties").and_then(|all| all.get(name)));
                if listed.is_empty() {
                    listed.extend(WILDCARDS.iter().filter_map(|keyword| schema.get(*keyword)));
                }
                found.append(&mut listed);
            }
            Rc::new(self.subschemas.level(found))
        };
        let mut children = self.children.borrow_mut();
        Rc::clone(children.entry(name.to_owned()).or_insert_with(find))
    }

    /// Returns the subschemas that can apply to an element of an array, at any position.
    pub(super) fn element(&self) -> &Self {
        self.element.get_or_init(|| {
            let values = ELEMENTS.iter().flat_map(|keyword| self.values_of(keyword));
            Rc::new(self.subschemas.level(values.flat_map(each).collect()))
        })
    }

    /// Returns the names in `properties`, indexed by their [`normalized`] forms.
    pub(super) fn spellings(&self) -> &BTreeMap<String, &'s str> {
        self.spellings.get_or_init(|| {
            let all = self
                .schemas
                .iter()
                .flat_map(|schema| members(schema, "properties"));
            all.map(|(name, _)| (normalized(name), name.as_str()))
                .collect()
        })
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.schemas.is_empty()
    }

    /// Returns whether a subschema spells out `name`, with any keyword.
    pub(super) fn mentions(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    /// Returns whether a subschema lists `name` in `properties`.
    pub(super) fn declares(&self, name: &str) -> bool {
        let mut lists = self.values_of("properties");
        lists.any(|properties| properties.get(name).is_some())
    }

    /// Returns whether a subschema spells out a dotted name that leads into `key`.
    pub(super) fn mentions_below(&self, key: &str) -> bool {
        let prefix = format!("{key}.");
        let mut later = self.names.range::<&str, _>(prefix.as_str()..);
        later.next().is_some_and(|name| name.starts_with(&prefix))
    }

    /// Returns whether a subschema spells out `key`, one of its prefixes, or a name below it.
    pub(super) fn reaches(&self, key: &str) -> bool {
        let mut prefixes = key.match_indices('.').map(|(dot, _)| &key[..dot]);
        self.mentions(key) || self.mentions_below(key) || prefixes.any(|name| self.mentions(name))
    }

    /// Returns whether `name` matches a pattern in `patternProperties`.
    pub(super) fn has_pattern_for(&self, name: &str) -> bool {
        let mut schemas = self.schemas.iter();
        schemas.any(|schema| !self.subschemas.matching(schema, name).is_empty())
    }

    /// Returns whether a pattern that doesn't match `key` matches the dotted name of something
    /// inside `value`.
    pub(super) fn has_pattern_inside(&self, key: &str, value: &Value) -> bool {
        if self.values_of("patternProperties").next().is_none() {
            return false;
        }
        let matching = |name: &str| -> HashSet<*const Value> {
            let schemas = self.schemas.iter();
            let found = schemas.flat_map(|schema| self.subschemas.matching(schema, name));
            found.map(ptr::from_ref).collect()
        };
        let outer = matching(key);
        value
            .as_object()
            .into_iter()
            .flatten()
            .any(|(name, member)| {
                let name = format!("{key}.{name}");
                !matching(&name).is_subset(&outer)
                    || member.is_object() && self.has_pattern_inside(&name, member)
            })
    }

    /// Returns whether there's a subschema for members that aren't listed by name.
    pub(super) fn has_wildcard(&self) -> bool {
        let keywords = WILDCARDS.into_iter().chain(["patternProperties"]);
        let mut values = keywords.flat_map(|keyword| self.values_of(keyword));
        values.any(|value| value.as_object().is_some_and(|schema| !schema.is_empty()))
    }

    /// Returns whether the subschemas are written for an object.
    pub(super) fn describes_object(&self) -> bool {
        let mut keywords = self.schemas.iter().flat_map(|schema| schema.keys());
        !self.names.is_empty()
            || self.types().any(|name| name == "object")
            || keywords.any(|keyword| keyword.ends_with("Properties") || keyword == "propertyNames")
    }

    /// Returns whether a subschema names a type other than `object` and `null`.
    pub(super) fn describes_other_type(&self) -> bool {
        self.types().any(|name| name != "object" && name != "null")
    }

    /// Returns whether the subschemas are written for an array, and not for an object.
    pub(super) fn is_for_array(&self) -> bool {
        !self.describes_object()
            && (self.types().any(|name| name == "array") || !self.element().is_empty())
    }

    /// Returns whether the subschemas are written for a scalar, and not for an object or an array.
    pub(super) fn is_for_scalar(&self) -> bool {
        let mut choices = self
            .values_of("enum")
            .flat_map(each)
            .chain(self.values_of("const"));
        !self.describes_object()
            && !self.is_for_array()
            && (self.types().next().is_some()
                || choices
                    .any(|choice| choice.is_string() || choice.is_number() || choice.is_boolean()))
    }

    fn types(&self) -> impl Iterator<Item = &'s str> {
        let types = self.values_of("type").flat_map(each);
        types.filter_map(Value::as_str)
    }

    fn values_of(&self, keyword: &'static str) -> impl Iterator<Item = &'s Value> {
        let schemas = self.schemas.iter().copied();
        schemas.filter_map(move |schema| schema.get(keyword))
    }
}

/// Removes the case and punctuation that SDKs ignore when they match a key to a field.
pub(super) fn normalized(key: &str) -> String {
    let mut name = String::new();
    for word in key.split(['-', '_', '.', '[', ']']) {
        // A separator between digits is significant, because `v1.11` isn't the same as `v11.1`.
        if name.ends_with(char::is_numeric) && word.starts_with(char::is_numeric) {
            name.push('.');
        }
        name.extend(word.chars().flat_map(char::to_lowercase));
    }
    name
}

/// Returns the values of a keyword that takes either one value or a list.
fn each(value: &Value) -> &[Value] {
    value
        .as_array()
        .map_or(slice::from_ref(value), Vec::as_slice)
}

fn members<'s>(
    schema: &'s Map<String, Value>,
    keyword: &str,
) -> impl Iterator<Item = (&'s String, &'s Value)> + use<'s> {
    let object = schema.get(keyword).and_then(Value::as_object);
    object.into_iter().flatten()
}
