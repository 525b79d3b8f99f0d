//! Validates a release's items with the `jsonschema` library, and decides which violations count.
//!
//! A violation doesn't count if it's about the placeholder for a hidden secret. If the schema stays
//! the same, a violation also doesn't count if the live release has it too and the new release
//! leaves that key alone.
//!
//! These calls can take unbounded time and memory, so they must only run in the worker process.

use std::collections::BTreeSet;

use jsonschema::error::ValidationErrorKind as Kind;
use jsonschema::{ValidationError, Validator};
use serde_json::{Map, Value};

use super::dialect::{compile, compile_stored};
use super::document::Document;
use super::protocol::{ItemTexts, Request, Response};
use super::subschemas::{Level, Subschemas, registry};
use crate::diff::pointer;
use crate::error::{SchemaError, Violation};

/// The maximum number of violations to report in one error.
const VIOLATIONS_MAX: usize = 50;

/// A violation, in a form that we can compare between releases.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Finding {
    /// Where the problem is in the items, as a JSON Pointer.
    origin: String,
    /// Where the rule is in the schema.
    rule: String,
    detail: String,
    /// Whether a different value could fix the problem.
    is_about_value: bool,
}

/// The reasons to overlook a finding. Items are identified by their JSON Pointers.
#[derive(Default)]
struct Exemptions {
    hidden: BTreeSet<String>,
    changed: BTreeSet<String>,
    /// The findings in the live release.
    existing: BTreeSet<Finding>,
}

/// Checks that the request's schema is valid and that its items satisfy the schema.
pub(super) fn validate(request: &Request) -> Response {
    let schema = parse(&request.schema)?;
    let (validator, draft) = match request.live {
        Some(_) => compile_stored(&schema)?,
        None => compile(&schema)?,
    };
    let registry = registry(&schema, draft)?;
    let subschemas = Subschemas::new(&registry, &schema, draft)?;
    let root = subschemas.root();
    let document = arrange(&root, &request.items)?;
    // Most releases are valid, and `is_valid` uses far less memory than listing the violations
    // does.
    if unchecked(&document).next().is_none() && validator.is_valid(&document.value) {
        return Ok(());
    }
    let exemptions = Exemptions::new(request, &validator, &root)?;
    let unchecked = unchecked(&document).filter(|finding| !exemptions.covers(finding));
    let errors = validator.iter_errors(&document.value);
    let findings = errors.flat_map(|error| exemptions.remaining(&document, &error));
    let mut violations = Vec::new();
    for finding in unchecked.chain(findings) {
        let violation = finding.into_violation(request);
        if !violations.contains(&violation) {
            violations.push(violation);
        }
        if violations.len() == VIOLATIONS_MAX {
            break;
        }
    }
    if violations.is_empty() {
        return Ok(());
    }
    Err(SchemaError {
        reason: "the configuration doesn't match its schema".to_owned(),
        violations,
    })
}

impl Exemptions {
    fn new(
        request: &Request,
        validator: &Validator,
        root: &Level<'_>,
    ) -> Result<Self, SchemaError> {
        let mut exemptions = Self::default();
        for (key, text) in &request.items {
            if text.is_none() {
                exemptions.hidden.insert(pointer(key));
            }
        }
        let Some(live) = &request.live else {
            return Ok(exemptions);
        };
        exemptions.changed = live.changed.iter().map(|key| pointer(key)).collect();
        let mut items = request.items.clone();
        items.retain(|key, _| !live.changed.contains(key));
        items.extend(live.replaced.clone());
        let document = arrange(root, &items)?;
        exemptions.existing.extend(unchecked(&document));
        for error in validator.iter_errors(&document.value) {
            exemptions.record(&document, &error);
        }
        Ok(exemptions)
    }

    fn record(&mut self, document: &Document, error: &ValidationError<'_>) {
        let mut has_branches = false;
        for inner in branches(error).flatten() {
            has_branches = true;
            self.record(document, inner);
        }
        // We judge alternatives by the errors inside them. Otherwise, one old violation would let
        // any number of new ones through.
        if !has_branches {
            self.existing.extend(findings(document, error));
        }
    }

    /// Returns the findings in `error` that count.
    fn remaining(&self, document: &Document, error: &ValidationError<'_>) -> Vec<Finding> {
        let is_exempt = |inner: &ValidationError<'_>| self.remaining(document, inner).is_empty();
        if branches(error).any(|branch| branch.iter().all(is_exempt)) {
            return Vec::new();
        }
        let mut findings = findings(document, error);
        findings.retain(|finding| !self.covers(finding));
        findings
    }

    fn covers(&self, finding: &Finding) -> bool {
        let item = item_of(&finding.origin);
        finding.is_about_value && self.hidden.contains(item)
            || self.existing.contains(finding) && !self.changed.contains(item)
    }
}

impl Finding {
    /// The names inside a secret are part of its value, so a violation only points at the secret.
    fn into_violation(self, request: &Request) -> Violation {
        let item = item_of(&self.origin);
        let is_item = request.items.keys().any(|key| pointer(key) == item);
        let is_inside = |secret: &String| {
            let rest = self.origin.strip_prefix(secret.as_str());
            rest.is_some_and(|rest| rest.starts_with('/') || rest.starts_with('.') && !is_item)
        };
        let mut secrets = request.secrets.iter().map(|key| pointer(key));
        match secrets.find(is_inside) {
            Some(secret) => Violation::new(secret, &format!("inside the secret: {}", self.detail)),
            None => Violation::new(self.origin, &self.detail),
        }
    }
}

fn arrange(root: &Level<'_>, items: &ItemTexts) -> Result<Document, SchemaError> {
    let mut values = Map::new();
    for (key, text) in items {
        values.insert(key.clone(), parse(text.as_deref().unwrap_or(r#""""#))?);
    }
    Ok(Document::new(root, values))
}

fn parse(text: &str) -> Result<Value, SchemaError> {
    // The member has already parsed the text once, so only its depth can be a problem.
    serde_json::from_str(text).map_err(|_| SchemaError::over_limit("JSON is nested too deeply"))
}

/// Returns the errors of each alternative, if `error` says that no alternative matched.
fn branches<'e>(
    error: &'e ValidationError<'_>,
) -> impl Iterator<Item = &'e Vec<ValidationError<'static>>> {
    let context = match error.kind() {
        Kind::AnyOf { context } | Kind::OneOfNotValid { context } => context.as_slice(),
        _ => &[],
    };
    context.iter().filter(|branch| !branch.is_empty())
}

/// Returns a finding for each value that we couldn't put where the schema would check it.
fn unchecked(document: &Document) -> impl Iterator<Item = Finding> {
    // Reporting both sides means that a change to either key counts.
    let sides = document.conflicts.iter();
    let sides = sides.flat_map(|(first, second)| [(first, second), (second, first)]);
    let conflicts = sides.map(|(origin, other)| {
        let other = item_of(other);
        let detail = format!(
            "this key overlaps {other}, so the schema can't check both; delete one of them"
        );
        (origin, detail)
    });
    let elements = document.elements.iter().map(|origin| {
        let detail = "the schema can't check part of an array; set the whole array as one item";
        (origin, detail.to_owned())
    });
    let spellings = document.spellings.missed().map(|(origin, spelling)| {
        let detail = format!(
            "the schema only checks the spelling {spelling}; use that spelling, or add this one to \
             the schema"
        );
        (origin, detail)
    });
    let all = conflicts.chain(elements).chain(spellings);
    all.map(|(origin, detail)| Finding {
        origin: origin.clone(),
        rule: String::new(),
        detail,
        is_about_value: false,
    })
}

/// Describes `error` in terms of the items. An error about keys that shouldn't exist yields one
/// finding for each of them.
fn findings(document: &Document, error: &ValidationError<'_>) -> Vec<Finding> {
    let path = error.instance_path().as_str();
    let forbidden = |origins| (origins, "the schema doesn't allow this key".to_owned());
    let ((origins, detail), is_about_value) = match error.kind() {
        Kind::FalseSchema => (forbidden(document.origins_below(path)), false),
        Kind::AdditionalProperties { unexpected } | Kind::UnevaluatedProperties { unexpected } => {
            (forbidden(only_under(document, path, unexpected)), false)
        }
        Kind::PropertyNames { error: inner } => {
            let name = pointer(inner.instance().as_str().unwrap_or_default());
            let origins = document.origins_below(&format!("{path}{name}"));
            ((origins, inner.masked_with("key").to_string()), false)
        }
        _ => (([document.origin(path)].into(), describe(error)), true),
    };
    let finding = |origin| Finding {
        origin,
        rule: error.schema_path().to_string(),
        detail: detail.clone(),
        is_about_value,
    };
    origins.into_iter().map(finding).collect()
}

/// Returns the origins of the values under `names` in the object at `path`. If a value also appears
/// under another name, we leave it out, because the schema allows that spelling of its key.
fn only_under(document: &Document, path: &str, names: &[String]) -> BTreeSet<String> {
    let below = |name: &String| document.origins_below(&format!("{path}{}", pointer(name)));
    let names = BTreeSet::from_iter(names);
    let mut origins: BTreeSet<_> = names.iter().copied().flat_map(below).collect();
    let object = document.value.pointer(path).and_then(Value::as_object);
    let others = object.into_iter().flat_map(Map::keys);
    for origin in others.filter(|name| !names.contains(name)).flat_map(below) {
        origins.remove(&origin);
    }
    origins
}

fn describe(error: &ValidationError<'_>) -> String {
    match error.kind() {
        // The library's message would start with the entire subschema.
        Kind::Not { .. } => "value must not match the schema in 'not'".to_owned(),
        Kind::Type { .. } => format!("{} (found {})", error.masked(), type_of(error.instance())),
        _ => error.masked().to_string(),
    }
}

const fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "an array",
        Value::Object(_) => "an object",
    }
}

/// Returns the part of `origin` that points at an item.
fn item_of(origin: &str) -> &str {
    let second_slash = origin.match_indices('/').nth(1);
    second_slash.map_or(origin, |(slash, _)| &origin[..slash])
}

#[cfg(test)]
mod tests;
