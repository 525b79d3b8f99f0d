//! Evaluates flagd's targeting rules: the operators of JsonLogic that flagd documents, and its own.
//!
//! - As in flagd, an unexpected context is no error: a missing value is null, and a comparison of
//!   incomparable values is false. Mistakes in the rule itself are errors.
//! - A rule can read the same large value many times. So the work of all rules of a request is
//!   counted and limited.

use std::borrow::Cow;
use std::cell::Cell;
use std::cmp::Ordering;

use recipes::{OBJECT_BYTES, VALUE_BYTES};
use semver::Version;
use serde_json::Value;

use crate::config::flags::fractional;

/// Longest text that a rule may join, in bytes.
const TEXT_BYTES_MAX: usize = 64 * 1024;

/// Maximum work of all rules of a request, in values, bytes of text and bytes of copies: a few
/// milliseconds.
const WORK_MAX: usize = 4 * 1024 * 1024;

/// Bytes that a number counts. Some operators convert it to text.
const NUMBER_BYTES: usize = 16;

/// The value of a part of a rule, or its mistake.
pub(crate) type RuleValue<'v> = Result<Cow<'v, Value>, String>;

/// The context of a rule.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'v, 'e> {
    pub(crate) context: &'v Value,
    /// Work of the request so far.
    work: &'e Cell<usize>,
}

impl<'v, 'e> Scope<'v, 'e> {
    pub(crate) const fn new(context: &'v Value, work: &'e Cell<usize>) -> Self {
        Self { context, work }
    }

    /// Adds the size of `value` to the work of the request.
    ///
    /// # Errors
    ///
    /// The limit of work is exceeded.
    pub(crate) fn count_work(self, value: &Value) -> Result<(), String> {
        self.count(|| size(value, 1, 0))
    }

    /// Makes an own copy of `value`, and adds its memory to the work of the request.
    ///
    /// # Errors
    ///
    /// The limit of work is exceeded.
    pub(crate) fn copy(self, value: Cow<'_, Value>) -> Result<Value, String> {
        self.count(|| size(&value, VALUE_BYTES, OBJECT_BYTES))?;
        Ok(value.into_owned())
    }

    fn count(self, measure: impl FnOnce() -> usize) -> Result<(), String> {
        // Measuring is work too, and each further flag of the request comes here.
        if self.work.get() <= WORK_MAX {
            self.work.set(self.work.get() + measure());
        }
        if self.work.get() <= WORK_MAX {
            Ok(())
        } else {
            Err("the rules take too much work for this context".to_owned())
        }
    }
}

/// The bytes of all texts and numbers in a value, plus `of_value` for each value, plus `of_object`
/// for each object.
fn size(value: &Value, of_value: usize, of_object: usize) -> usize {
    let of_part = |part| size(part, of_value, of_object);
    let content = match value {
        Value::Null | Value::Bool(_) => 0,
        Value::Number(_) => NUMBER_BYTES,
        Value::String(text) => text.len(),
        Value::Array(values) => values.iter().map(of_part).sum(),
        Value::Object(members) => {
            of_object
                + members
                    .iter()
                    .map(|(key, part)| key.len() + of_part(part))
                    .sum::<usize>()
        }
    };
    of_value + content
}

/// Evaluates `rule` in `scope`: the name of a variant, true or false, or null if the rule chooses
/// nothing.
pub(crate) fn apply_rule<'v>(rule: &'v Value, scope: Scope<'v, '_>) -> RuleValue<'v> {
    let operation = match rule {
        Value::Object(operation) => operation,
        Value::Array(parts) if parts.iter().any(|part| part.is_array() || part.is_object()) => {
            let parts = parts
                .iter()
                .map(|part| scope.copy(apply_rule(part, scope)?));
            return parts.collect::<Result<_, _>>().map(Cow::Owned);
        }
        value => return Ok(Cow::Borrowed(value)),
    };
    let Some((operator, operands)) = operation.iter().next().filter(|_| operation.len() == 1)
    else {
        return Err("an operation is an object with one member, its operator".to_owned());
    };
    let operands = operands
        .as_array()
        .map_or(std::slice::from_ref(operands), Vec::as_slice);
    match operator.as_str() {
        "if" | "?:" => choose(operands, scope),
        "and" => first(operands, scope, |value| !is_true(value)),
        "or" => first(operands, scope, is_true),
        "fractional" => fractional::choose(operands, scope),
        operator => {
            let values = operands
                .iter()
                .map(|operand| apply_rule(operand, scope))
                .collect::<Result<Vec<_>, _>>()?;
            values
                .iter()
                .try_for_each(|value| scope.count_work(value))?;
            match operator {
                "var" => Ok(look_up(values, scope.context)),
                operator => compute(operator, &values).map(Cow::Owned),
            }
        }
    }
}

/// The operand behind the first true condition. If none is true: the last operand without a
/// condition, or null.
fn choose<'v>(operands: &'v [Value], scope: Scope<'v, '_>) -> RuleValue<'v> {
    for pair in operands.chunks(2) {
        match pair {
            [condition, then] if is_true(&*apply_rule(condition, scope)?) => {
                return apply_rule(then, scope);
            }
            [otherwise] => return apply_rule(otherwise, scope),
            _ => {}
        }
    }
    Ok(Cow::Owned(Value::Null))
}

/// The first operand for which `is_wanted` is true, or else the last.
fn first<'v>(
    operands: &'v [Value],
    scope: Scope<'v, '_>,
    is_wanted: fn(&Value) -> bool,
) -> RuleValue<'v> {
    let mut value = Cow::Owned(Value::Null);
    for operand in operands {
        value = apply_rule(operand, scope)?;
        if is_wanted(&value) {
            break;
        }
    }
    Ok(value)
}

/// The value at a path of the context, such as `user.name`. Without a value there, the second
/// operand.
fn look_up<'v>(mut operands: Vec<Cow<'v, Value>>, context: &'v Value) -> Cow<'v, Value> {
    let path = operands.first().map(|path| text(path)).unwrap_or_default();
    let mut parts = path.split('.').filter(|part| !part.is_empty());
    let found = parts.try_fold(context, |value, part| match value {
        Value::Array(values) => values.get(part.parse::<usize>().ok()?),
        value => value.get(part),
    });
    match found.filter(|value| !value.is_null()) {
        Some(value) => Cow::Borrowed(value),
        None if operands.len() > 1 => operands.swap_remove(1),
        None => Cow::Owned(Value::Null),
    }
}

fn compute(operator: &str, values: &[Cow<'_, Value>]) -> Result<Value, String> {
    let value = |at: usize| values.get(at).map_or(&Value::Null, Cow::as_ref);
    let in_order = |is_ordered: fn(Ordering) -> bool| {
        values.len() > 1
            && values
                .windows(2)
                .all(|pair| order(&pair[0], &pair[1]).is_some_and(is_ordered))
    };
    Ok(match operator {
        "!" => (!is_true(value(0))).into(),
        "!!" => is_true(value(0)).into(),
        "==" => is_equal(value(0), value(1)).into(),
        "!=" => (!is_equal(value(0), value(1))).into(),
        "===" => is_same(value(0), value(1)).into(),
        "!==" => (!is_same(value(0), value(1))).into(),
        "<" => in_order(Ordering::is_lt).into(),
        "<=" => in_order(Ordering::is_le).into(),
        ">" => in_order(Ordering::is_gt).into(),
        ">=" => in_order(Ordering::is_ge).into(),
        "in" => contains(value(1), value(0)).into(),
        "starts_with" | "ends_with" => match (value(0), value(1), operator) {
            (Value::String(text), Value::String(part), "starts_with") => {
                text.starts_with(part.as_str()).into()
            }
            (Value::String(text), Value::String(part), _) => text.ends_with(part.as_str()).into(),
            _ => Value::Null,
        },
        "cat" => join(values)?,
        "sem_ver" => {
            compare_versions(value(0), value(1), value(2)).map_or(Value::Null, Value::from)
        }
        _ => {
            return Err(format!(
                "{operator:?} is not an operator of targeting rules"
            ));
        }
    })
}

/// Truth as in JavaScript, except that an empty list is false.
pub(crate) fn is_true(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(value) => *value,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(values) => !values.is_empty(),
        Value::Object(_) => true,
    }
}

/// Strict equality: equal and of the same type.
fn is_same(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(one), Value::Number(other)) => one.as_f64() == other.as_f64(),
        (one, other) => one == other,
    }
}

/// Loose equality: strictly equal, or equal as numbers.
fn is_equal(one: &Value, other: &Value) -> bool {
    let as_numbers = || {
        number(one)
            .zip(number(other))
            .is_some_and(|(one, other)| one == other)
    };
    is_same(one, other) || (!one.is_null() && !other.is_null() && as_numbers())
}

/// Compares texts by their bytes, and other values as numbers.
fn order(one: &Value, other: &Value) -> Option<Ordering> {
    match (one, other) {
        (Value::String(one), Value::String(other)) => Some(one.cmp(other)),
        (one, other) => number(one)?.partial_cmp(&number(other)?),
    }
}

fn number(value: &Value) -> Option<f64> {
    match value {
        Value::Null => Some(0.0),
        Value::Bool(value) => Some(f64::from(u8::from(*value))),
        Value::Number(number) => number.as_f64(),
        Value::String(text) if text.trim().is_empty() => Some(0.0),
        Value::String(text) => text.trim().parse().ok(),
        Value::Array(_) | Value::Object(_) => None,
    }
}

/// Whether a text has this part, or a list this value.
fn contains(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (Value::String(whole), Value::String(part)) => whole.contains(part.as_str()),
        (Value::Array(values), part) => values.iter().any(|value| is_same(value, part)),
        _ => false,
    }
}

fn join(values: &[Cow<'_, Value>]) -> Result<Value, String> {
    let mut joined = String::new();
    for value in values {
        joined.push_str(&text(value));
        if joined.len() > TEXT_BYTES_MAX {
            return Err(format!(
                "\"cat\" makes a text of more than {TEXT_BYTES_MAX} bytes"
            ));
        }
    }
    Ok(joined.into())
}

fn text(value: &Value) -> Cow<'_, str> {
    match value {
        Value::Null => Cow::Borrowed(""),
        Value::String(text) => Cow::Borrowed(text),
        value => Cow::Owned(value.to_string()),
    }
}

/// `None` if one of them is not a version, or the operator is unknown.
fn compare_versions(one: &Value, comparison: &Value, other: &Value) -> Option<bool> {
    let one = version(one)?;
    let other = version(other)?;
    let order = one.cmp_precedence(&other);
    Some(match comparison.as_str()? {
        "=" => order.is_eq(),
        "!=" => order.is_ne(),
        "<" => order.is_lt(),
        "<=" => order.is_le(),
        ">" => order.is_gt(),
        ">=" => order.is_ge(),
        "^" => one.major == other.major,
        "~" => (one.major, one.minor) == (other.major, other.minor),
        _ => return None,
    })
}

/// Parses a version such as `1.2.3-rc.1`. `v1.2`, `1` and the number 1.2 are versions too.
fn version(value: &Value) -> Option<Version> {
    let text = text(value);
    let text = text.strip_prefix(['v', 'V']).unwrap_or(&text);
    let core = text.find(['-', '+']).unwrap_or(text.len());
    let (core, rest) = text.split_at(core);
    let missing = ["", ".0", ".0.0"].get(2_usize.checked_sub(core.matches('.').count())?)?;
    Version::parse(&format!("{core}{missing}{rest}")).ok()
}

#[cfg(test)]
mod tests;
