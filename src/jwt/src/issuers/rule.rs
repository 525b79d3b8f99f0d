//! Rules that grant permissions based on a token's claims.
//!
//! Some issuers, such as GitHub Actions, will sign a token for anyone and with any audience, so a
//! rule may be the only thing keeping strangers out. That's why every claim in a rule has to match,
//! and why we reject any rule that looks like it would match everyone.

use std::collections::{BTreeMap, BTreeSet};

use model::TokenPermissions;
use serde::{Deserialize, Deserializer};

use crate::issuers::claims::Claims;
use crate::issuers::token_rejection::TokenRejection;

/// How many claim names we list in each part of a denial message.
const NAMED_CLAIMS_MAX: usize = 8;

/// The claims that are the same for all of an issuer's subjects.
const SHARED_CLAIMS: [&str; 2] = ["iss", "aud"];

/// An entry in an issuer's `rules`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(from = "RuleFields")]
pub struct Rule {
    /// Maps each claim name to a pattern, which is either an exact value or a prefix followed by
    /// `*`.
    patterns: BTreeMap<String, String>,
    /// Whether the rule may match on nothing but [`SHARED_CLAIMS`].
    any_subject: bool,
    /// The permissions granted to a token that matches the rule.
    pub permissions: TokenPermissions,
}

/// A rule as it appears in the file. We need a separate type because serde can't reject unknown
/// fields when using `flatten`, and we have to catch a misspelled `prefix`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RuleFields {
    r#match: Option<BTreeMap<String, Option<String>>>,
    #[serde(default)]
    any_subject: bool,
    #[serde(default, deserialize_with = "null_as_empty")]
    namespace: Option<String>,
    #[serde(default, deserialize_with = "null_as_empty")]
    scopes: Option<Vec<String>>,
    #[serde(default, deserialize_with = "null_as_empty")]
    prefix: Option<String>,
    #[serde(default, deserialize_with = "null_as_empty")]
    keys: Option<Vec<String>>,
}

impl From<RuleFields> for Rule {
    fn from(fields: RuleFields) -> Self {
        let patterns = fields.r#match.into_iter().flatten();
        Self {
            patterns: patterns
                .map(|(name, pattern)| (name, pattern.unwrap_or_default()))
                .collect(),
            any_subject: fields.any_subject,
            permissions: TokenPermissions {
                namespace: fields.namespace,
                prefix: fields.prefix,
                keys: fields.keys,
                scopes: fields.scopes,
            },
        }
    }
}

impl Rule {
    pub(crate) fn check_patterns(&self) -> Result<(), String> {
        if self.patterns.is_empty() {
            return Err(
                "match must list at least one claim, as in match: {sub: billing}".to_owned(),
            );
        }
        for (name, pattern) in &self.patterns {
            let literal = pattern.strip_suffix('*').unwrap_or(pattern);
            if literal.is_empty() || literal.contains('*') {
                return Err(format!(
                    "invalid pattern {pattern:?} for the claim {name}: use an exact value, or a \
                     non-empty prefix followed by a single *"
                ));
            }
        }
        let is_shared = |name: &String| SHARED_CLAIMS.contains(&name.as_str());
        if !self.any_subject && self.patterns.keys().all(is_shared) {
            return Err(
                "matching only iss or aud admits everyone who can get a token from this issuer; \
                 also match a claim such as sub, or add `any_subject: true` to the rule if you \
                 trust them all"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// Returns the names of the claims that don't match this rule.
    fn unmatched<'a>(&'a self, claims: &'a Claims) -> impl Iterator<Item = &'a str> {
        self.patterns
            .iter()
            .filter(|(name, pattern)| {
                !claims
                    .values(name)
                    .iter()
                    .any(|value| matches(pattern, value))
            })
            .map(|(name, _)| name.as_str())
    }
}

/// Returns the permissions from every matching rule, or an error if no rule matches.
pub(crate) fn apply(
    rules: &[Rule],
    claims: &Claims,
) -> Result<Vec<TokenPermissions>, TokenRejection> {
    let granted: Vec<_> = rules
        .iter()
        .filter(|rule| rule.unmatched(claims).next().is_none())
        .map(|rule| rule.permissions.clone())
        .collect();
    if granted.is_empty() {
        return Err(TokenRejection::NoRule(explain_mismatch(rules, claims)));
    }
    Ok(granted)
}

fn matches(pattern: &str, value: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => value.starts_with(prefix),
        None => value == pattern,
    }
}

/// Lists the token claims that led to a rejection, without leaking other tenants' rules.
///
/// We never quote a pattern or say which of the token's values came close. We only name a missing
/// claim if every rule requires it, or if missing claims are the only reason that some rule didn't
/// match. Even then, we skip paths like `resource_access.CLIENT.roles`, which may contain a
/// tenant's name.
fn explain_mismatch(rules: &[Rule], claims: &Claims) -> String {
    let is_missing = |name: &str| claims.get(name).is_none();
    let (mut checked, mut missing) = (BTreeSet::new(), BTreeSet::new());
    for rule in rules {
        let names = || rule.patterns.keys().map(String::as_str);
        let is_near_miss = rule.unmatched(claims).all(is_missing) && !names().all(is_missing);
        for name in names() {
            let is_always_needed = || rules.iter().all(|rule| rule.patterns.contains_key(name));
            if !is_missing(name) {
                checked.insert(name);
            } else if !missing.contains(name)
                && !name.contains('.')
                && (is_near_miss || is_always_needed())
            {
                missing.insert(name);
            }
        }
    }
    let list =
        |names: BTreeSet<&str>| Vec::from_iter(names.into_iter().take(NAMED_CLAIMS_MAX)).join(", ");
    match (missing.is_empty(), checked.is_empty()) {
        (true, true) => "the token has none of the claims used in the rules".to_owned(),
        (true, false) => format!("checked claims: {}", list(checked)),
        (false, true) => format!("missing claims: {}", list(missing)),
        (false, false) => format!(
            "missing claims: {}; checked claims: {}",
            list(missing),
            list(checked)
        ),
    }
}

/// Treats a field with no value as empty, because treating it as absent would grant more access.
/// This happens in YAML when you delete a field's last entry.
pub(super) fn null_as_empty<'de, D, T>(field: D) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Ok(Some(Option::deserialize(field)?.unwrap_or_default()))
}
