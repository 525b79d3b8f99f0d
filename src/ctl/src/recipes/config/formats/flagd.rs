//! Splits a flagd file into self-contained flags.

use serde_json::{Map, Value};

use super::tree::{Budget, DEPTH_MAX, is_flag};

/// Returns the file's flags by key. Every `$ref` is inlined from `$evaluators`, and each flag
/// inherits the file-level `metadata`.
pub(super) fn flags_of(file: &Value) -> Result<Map<String, Value>, String> {
    let flags = file["flags"].as_object();
    let mut flags = flags
        .ok_or("a flagd file must contain a \"flags\" object")?
        .clone();
    let mut budget = Budget::new();
    for (key, flag) in &mut flags {
        if !is_flag(flag) {
            return Err(format!(
                "flag {key}: must include state, variants, and defaultVariant"
            ));
        }
        if let Some(rule) = flag.get_mut("targeting") {
            inline(rule, &file["$evaluators"], DEPTH_MAX, &mut budget)
                .and_then(|()| check_text_operands(rule))
                .map_err(|reason| format!("flag {key}: {reason}"))?;
        }
        if let Some(shared) = file["metadata"].as_object() {
            spend_on(&file["metadata"], &mut budget)
                .ok_or("metadata expands beyond the limit when it's added to every flag")?;
            inherit(&mut flag["metadata"], shared.clone());
        }
    }
    Ok(flags)
}

/// Rejects a fractional number where a targeting rule needs text, because version 1.10 would
/// silently become version 1.1.
pub(super) fn check_text_operands(rule: &Value) -> Result<(), String> {
    for operator in ["sem_ver", "starts_with", "ends_with"] {
        let mut operands = rule[operator].as_array().into_iter().flatten();
        if let Some(number) = operands.find(|operand| operand.is_f64()) {
            return Err(format!(
                "{operator} needs text, but got an unquoted number that reads as {number}; put it \
                 in quotes"
            ));
        }
    }
    match rule {
        Value::Array(rules) => rules.iter().try_for_each(check_text_operands),
        Value::Object(rules) => rules.values().try_for_each(check_text_operands),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Ok(()),
    }
}

fn inline(
    rule: &mut Value,
    evaluators: &Value,
    depth: usize,
    budget: &mut Budget,
) -> Result<(), String> {
    let too_large = "$ref references are circular or expand beyond the limit";
    let depth = depth.checked_sub(1).ok_or(too_large)?;
    if let Some(name) = rule["$ref"].as_str() {
        let shared = evaluators.get(name);
        let shared = shared.ok_or_else(|| format!("{name} is not defined in $evaluators"))?;
        spend_on(shared, budget).ok_or(too_large)?;
        *rule = shared.clone();
        return inline(rule, evaluators, depth, budget);
    }
    let descend = |inner: &mut Value| inline(inner, evaluators, depth, budget);
    match rule {
        Value::Array(rules) => rules.iter_mut().try_for_each(descend),
        Value::Object(rules) => rules.values_mut().try_for_each(descend),
        _ => Ok(()),
    }
}

/// Pays for a copy of `value`.
fn spend_on(value: &Value, budget: &mut Budget) -> Option<()> {
    budget.spend(value.as_str().map_or(0, str::len))?;
    match value {
        Value::Array(list) => list.iter().try_for_each(|inner| spend_on(inner, budget)),
        Value::Object(map) => map.iter().try_for_each(|(key, inner)| {
            budget.spend(key.len())?;
            spend_on(inner, budget)
        }),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Some(()),
    }
}

fn inherit(metadata: &mut Value, mut shared: Map<String, Value>) {
    match metadata {
        Value::Object(own) => shared.append(own),
        Value::Null => {}
        // The metadata is invalid, so leave it for the member to reject.
        _ => return,
    }
    *metadata = shared.into();
}
