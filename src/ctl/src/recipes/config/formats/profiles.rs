//! Selects documents by Spring profile, as Spring Boot does at startup.
//!
//! We strip the condition from each selected document. If we kept the condition as an item, it
//! would apply to the entire release, and Spring would ignore the release under any other profile.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use super::format_of;
use super::merge::{KeyTree, Origin};
use super::profile_files::ProfileFiles;
use super::tree::DEPTH_MAX;
use crate::exit::Exit;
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
/// If profiles play any part, this adds what the user should know about them to `notices`.
pub(super) fn select<'a>(
    mut documents: Vec<KeyTree<'a>>,
    profiles: &[String],
    paths: &[&Path],
    notices: &mut Vec<String>,
) -> Result<Vec<KeyTree<'a>>, Exit> {
    let mut conditions = Vec::new();
    for document in &mut documents {
        conditions.push(take_condition(document)?);
    }
    let unconditional: Vec<&KeyTree<'a>> = documents
        .iter()
        .zip(&conditions)
        .filter(|(_, condition)| condition.is_none())
        .map(|(document, _)| document)
        .collect();
    let given: Vec<String> = profiles.iter().map(|name| name.trim().to_owned()).collect();
    let has_conditions = conditions.iter().any(Option::is_some);
    let (named, ordered) = match active_profiles(&unconditional, &given) {
        Ok(profiles) => profiles,
        // A placeholder in a profile name does no harm if there's nothing to select.
        Err(_) if given.is_empty() && !has_conditions && !has_profile_files(paths) => {
            return Ok(documents);
        }
        Err(exit) => return Err(exit),
    };
    let active: BTreeSet<String> = ordered.iter().cloned().collect();
    let files = ProfileFiles::new(paths, &ordered);
    if given.is_empty() && ordered == ["default"] {
        if has_conditions {
            notices.extend(default_notices(&files));
        }
    } else {
        notices.push(format!("active profiles: {}", ordered.join(", ")));
        for profile in named.iter().filter(|profile| *profile != "default") {
            let members = with_group_members(&unconditional, vec![profile.clone()])?;
            if selects_something(&members, &active, &conditions, &files)? {
                continue;
            }
            if given.contains(profile) {
                return Err(unused_profile(profile, &conditions, &files));
            }
            // The files may activate a profile that only switches beans.
            notices.push(format!(
                "warning: profile {profile:?} selects no file or document; if it has a file, add \
                 it with -f"
            ));
        }
        files.check(&ordered)?;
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
    profiles: &[String],
    active: &BTreeSet<String>,
    conditions: &[Option<Condition<'_>>],
    files: &ProfileFiles<'_>,
) -> Result<bool, Exit> {
    let profiles: BTreeSet<String> = profiles.iter().cloned().collect();
    for condition in conditions.iter().flatten() {
        // The second case is for a document that the profile excludes, as in `!prod`.
        if condition.profiles().any(|name| profiles.contains(name))
            && (condition.is_met(active)? || condition.is_met(&(active - &profiles))?)
        {
            return Ok(true);
        }
    }
    Ok(files.profiles().any(|(_, name)| profiles.contains(name)))
}

fn unused_profile(
    profile: &str,
    conditions: &[Option<Condition<'_>>],
    files: &ProfileFiles<'_>,
) -> Exit {
    let mut known = BTreeSet::from(["default"]);
    known.extend(conditions.iter().flatten().flat_map(Condition::profiles));
    known.extend(files.profiles().map(|(_, name)| name));
    Exit::invalid_input(format!(
        "profile {profile:?} selects no file or document (available: {}); check --profile, or add \
         the profile's file with -f",
        Vec::from_iter(known).join(", ")
    ))
}

fn has_profile_files(paths: &[&Path]) -> bool {
    ProfileFiles::new(paths, &[]).profiles().next().is_some()
}

/// Explains what we select when no profile is active, in which case every file is merged.
fn default_notices(files: &ProfileFiles<'_>) -> Vec<String> {
    let inactive = files.profiles().filter(|(_, name)| *name != "default");
    let warning = |(path, name): (&Path, &str)| {
        format!(
            "warning: no active profiles, so {} is merged but any documents for profile {name:?} \
             are skipped; pass --profile {name} to include them",
            path.display()
        )
    };
    let mut notices: Vec<String> = inactive.map(warning).collect();
    if notices.is_empty() {
        notices.push("no active profiles; using the default profile".to_owned());
    }
    notices
}

/// Returns the profiles that are activated by name, and then the same list with the members of any
/// groups added. If no profiles were given, we use the ones specified in the files.
///
/// Both lists are in Spring's order of increasing precedence, which starts with included profiles.
fn active_profiles(
    documents: &[&KeyTree<'_>],
    given: &[String],
) -> Result<(Vec<String>, Vec<String>), Exit> {
    let mut named = Vec::new();
    for document in documents {
        if let Some((value, origin)) = document.get("spring.profiles.include") {
            named.extend(names(value, origin)?);
        }
    }
    named.extend_from_slice(given);
    if given.is_empty() {
        named.extend(last_names(documents, "spring.profiles.active")?);
    }
    if named.is_empty() {
        named = last_names(documents, "spring.profiles.default")?;
    }
    if named.is_empty() {
        named.push("default".to_owned());
    }
    let active = with_group_members(documents, named.clone())?;
    Ok((named, active))
}

/// Inserts each group's members right after it, and drops any repeated profiles.
fn with_group_members(
    documents: &[&KeyTree<'_>],
    mut pending: Vec<String>,
) -> Result<Vec<String>, Exit> {
    let (mut active, mut seen) = (Vec::new(), BTreeSet::new());
    pending.reverse();
    while let Some(profile) = pending.pop() {
        if seen.insert(profile.clone()) {
            let members = last_names(documents, &format!("spring.profiles.group.{profile}"))?;
            pending.extend(members.into_iter().rev());
            active.push(profile);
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
