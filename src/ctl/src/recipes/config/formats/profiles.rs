//! Selects documents by Spring profile, as Spring Boot does at startup.
//!
//! We strip the condition from each selected document. If we kept the condition as an item, it
//! would apply to the entire release, and Spring would ignore the release under any other profile.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use super::format_of;
use super::merge::{KeyTree, Origin};
use super::tree::DEPTH_MAX;
use crate::exit::Exit;
use crate::printable;
use crate::recipes::rest::plain;

/// The characters that end a profile name in an expression.
const OPERATORS: [char; 5] = ['!', '&', '|', '(', ')'];

/// A list of profile expressions, such as `prod & !eu`, at least one of which must be true.
struct Condition<'a> {
    expressions: Vec<String>,
    origin: Origin<'a>,
}

/// Returns the active documents. If `profiles` is empty, the files determine which profiles are
/// active.
///
/// If profiles play any part, this also prints the active ones to stderr.
pub(super) fn select<'a>(
    mut documents: Vec<KeyTree<'a>>,
    profiles: &[String],
    paths: &[&Path],
) -> Result<Vec<KeyTree<'a>>, Exit> {
    let mut conditions = Vec::new();
    for document in &mut documents {
        conditions.push(take_condition(document)?);
    }
    if profiles.is_empty() && conditions.iter().all(Option::is_none) {
        return Ok(documents);
    }
    let unconditional: Vec<&KeyTree<'a>> = documents
        .iter()
        .zip(&conditions)
        .filter(|(_, condition)| condition.is_none())
        .map(|(document, _)| document)
        .collect();
    let given: Vec<String> = profiles.iter().map(|name| name.trim().to_owned()).collect();
    let active = active_profiles(&unconditional, &given)?;
    for profile in &given {
        let members = with_group_members(&unconditional, vec![profile.clone()])?;
        if profile != "default" && !selects_something(&members, &active, &conditions, paths)? {
            return Err(unused_profile(profile, &conditions, paths));
        }
    }
    if !given.is_empty() {
        check_files_are_active(paths, &active)?;
    }
    if active.iter().all(|profile| profile == "default") {
        eprintln!("no active profiles; using the default profile");
    } else {
        eprintln!("active profiles: {}", printable::line(&joined(&active)));
    }
    let mut selected = Vec::new();
    for (document, condition) in documents.into_iter().zip(conditions) {
        if condition.map_or(Ok(true), |condition| condition.is_met(&active))? {
            selected.push(document);
        }
    }
    Ok(selected)
}

impl Condition<'_> {
    fn profiles(&self) -> impl Iterator<Item = &str> {
        let words = self
            .expressions
            .iter()
            .flat_map(|text| text.split(OPERATORS));
        words.map(str::trim).filter(|word| !word.is_empty())
    }

    fn is_met(&self, active: &BTreeSet<String>) -> Result<bool, Exit> {
        let mut is_met = false;
        for expression in &self.expressions {
            let mut rest = expression.as_str();
            let result = combination(&mut rest, active, DEPTH_MAX);
            is_met |= result.filter(|_| rest.trim().is_empty()).ok_or_else(|| {
                let reason = format!("invalid profile expression: {expression}");
                self.origin.error(reason)
            })?;
        }
        Ok(is_met)
    }
}

fn take_condition<'a>(document: &mut KeyTree<'a>) -> Result<Option<Condition<'a>>, Exit> {
    if let Some((value, origin)) = document.get("spring.profiles")
        && (value.is_array() || value.as_str().is_some_and(|name| !name.is_empty()))
    {
        return Err(origin.error(
            "spring.profiles is not supported; use spring.config.activate.on-profile instead",
        ));
    }
    let Some(activation) = document.remove("spring.config.activate") else {
        return Ok(None);
    };
    let mut condition = None;
    for (key, (value, origin)) in activation.flatten()? {
        let expressions = names(&value, origin)?;
        if expressions.is_empty() {
            continue;
        }
        // By now, other `.env` files may have used this document's variables.
        if format_of(origin.path) == "env" {
            return Err(origin.error("spring.config.activate is not supported in .env files"));
        }
        if !key
            .replace(['-', '_'], "")
            .eq_ignore_ascii_case("onprofile")
        {
            return Err(origin.error(format!(
                "spring.config.activate.{key} is not supported in a release; use on-profile \
                 instead"
            )));
        }
        condition = Some(Condition {
            expressions,
            origin,
        });
    }
    Ok(condition)
}

/// Returns whether any of `profiles` names a file, or makes a difference to a document's condition.
/// If none does, a typo or a forgotten file would publish development values.
fn selects_something(
    profiles: &BTreeSet<String>,
    active: &BTreeSet<String>,
    conditions: &[Option<Condition<'_>>],
    paths: &[&Path],
) -> Result<bool, Exit> {
    let others = active - profiles;
    for condition in conditions.iter().flatten() {
        // The second case is for a document that the profile excludes, as in `!prod`.
        if condition.profiles().any(|name| profiles.contains(name))
            && (condition.is_met(active)? || condition.is_met(&others)?)
        {
            return Ok(true);
        }
    }
    Ok(paths.iter().any(|path| {
        let stem = format!("-{}", stem_of(path));
        let mut suffixes = profiles.iter().map(|name| format!("-{name}"));
        suffixes.any(|suffix| stem.ends_with(&suffix))
    }))
}

fn unused_profile(profile: &str, conditions: &[Option<Condition<'_>>], paths: &[&Path]) -> Exit {
    let mut known = BTreeSet::from(["default".to_owned()]);
    let mentioned = conditions.iter().flatten().flat_map(Condition::profiles);
    known.extend(mentioned.map(str::to_owned));
    known.extend(paths.iter().filter_map(|path| profile_of(path)));
    Exit::invalid_input(format!(
        "profile {profile:?} selects no file or document (available: {}); check --profile, or add \
         the profile's file with -f",
        joined(&known)
    ))
}

/// Rejects a file that Spring wouldn't load under the active profiles.
fn check_files_are_active(paths: &[&Path], active: &BTreeSet<String>) -> Result<(), Exit> {
    for path in paths {
        if let Some(profile) = profile_of(path).filter(|profile| !active.contains(profile)) {
            return Err(Exit::invalid_input(format!(
                "{}: profile {profile:?} isn't active; leave the file out, or add the profile to \
                 --profile",
                path.display()
            )));
        }
    }
    Ok(())
}

/// Returns the profile in a name like `application-prod.yml`.
fn profile_of(path: &Path) -> Option<String> {
    stem_of(path)
        .strip_prefix("application-")
        .map(str::to_owned)
}

fn stem_of(path: &Path) -> Cow<'_, str> {
    path.file_stem().unwrap_or_default().to_string_lossy()
}

fn joined(profiles: &BTreeSet<String>) -> String {
    let profiles: Vec<&str> = profiles.iter().map(String::as_str).collect();
    profiles.join(", ")
}

/// Returns the given profiles, along with any included profiles and group members. If no profiles
/// were given, we start from the ones specified in the files.
fn active_profiles(documents: &[&KeyTree<'_>], given: &[String]) -> Result<BTreeSet<String>, Exit> {
    let mut pending = given.to_vec();
    if pending.is_empty() {
        pending = last_names(documents, "spring.profiles.active")?;
    }
    for document in documents {
        if let Some((value, origin)) = document.get("spring.profiles.include") {
            pending.extend(names(value, origin)?);
        }
    }
    if pending.is_empty() {
        pending = last_names(documents, "spring.profiles.default")?;
    }
    if pending.is_empty() {
        pending.push("default".to_owned());
    }
    with_group_members(documents, pending)
}

fn with_group_members(
    documents: &[&KeyTree<'_>],
    mut pending: Vec<String>,
) -> Result<BTreeSet<String>, Exit> {
    let mut active = BTreeSet::new();
    while let Some(profile) = pending.pop() {
        let group = format!("spring.profiles.group.{profile}");
        if active.insert(profile) {
            pending.extend(last_names(documents, &group)?);
        }
    }
    Ok(active)
}

/// Returns the profile names in the last document that sets `key`.
fn last_names(documents: &[&KeyTree<'_>], key: &str) -> Result<Vec<String>, Exit> {
    match documents.iter().rev().find_map(|tree| tree.get(key)) {
        Some((value, origin)) => names(value, origin),
        None => Ok(Vec::new()),
    }
}

/// Parses profile names from a list or a comma-separated string.
fn names(value: &Value, origin: Origin<'_>) -> Result<Vec<String>, Exit> {
    let text = match value.as_array() {
        Some(list) => list.iter().map(plain).collect::<Vec<_>>().join(","),
        None if value.is_null() => String::new(),
        None => plain(value),
    };
    // Spring resolves `${…}` from the application's environment, and Maven resolves `@…@`.
    if text.contains(['$', '@']) {
        return Err(origin.error(
            "placeholders aren't supported in profile names; write out the names, or specify the \
             active profiles with --profile",
        ));
    }
    let names = text.split(',').map(str::trim);
    let names = names.filter(|name| !name.is_empty());
    Ok(names.map(str::to_owned).collect())
}

/// Evaluates the expression at the start of `rest`. As in Spring, mixing `&` and `|` requires
/// parentheses.
fn combination(rest: &mut &str, active: &BTreeSet<String>, depth: usize) -> Option<bool> {
    let mut result = operand(rest, active, depth)?;
    if rest.trim_start().starts_with('&') {
        while skip(rest, '&') {
            result &= operand(rest, active, depth)?;
        }
    } else {
        while skip(rest, '|') {
            result |= operand(rest, active, depth)?;
        }
    }
    Some(result)
}

fn operand(rest: &mut &str, active: &BTreeSet<String>, depth: usize) -> Option<bool> {
    let depth = depth.checked_sub(1)?;
    if skip(rest, '!') {
        return operand(rest, active, depth).map(|result| !result);
    }
    if skip(rest, '(') {
        let result = combination(rest, active, depth)?;
        return skip(rest, ')').then_some(result);
    }
    let text = *rest;
    let (name, after) = text.split_at(text.find(OPERATORS).unwrap_or(text.len()));
    *rest = after;
    let name = name.trim();
    (!name.is_empty()).then(|| active.contains(name))
}

fn skip(rest: &mut &str, symbol: char) -> bool {
    let text = *rest;
    let after = text.trim_start().strip_prefix(symbol);
    *rest = after.unwrap_or(text);
    after.is_some()
}
