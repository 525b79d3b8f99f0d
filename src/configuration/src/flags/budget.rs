//! The limit on the work and memory of all rules of a request.
//!
//! A short rule can loop, read a large value many times, or double a value in each step. So the
//! evaluator pays for each step, each operand and each copy before it does the work.
//!
//! To nest a value one level deeper, a rule pays for the whole value again. So the budget also
//! keeps values within some hundred levels, and their recursion within the stack.

use std::borrow::Cow;
use std::cell::Cell;

use recipes::{OBJECT_BYTES, VALUE_BYTES};
use serde_json::Value;

use super::error::EvaluationError;

/// The budget of a request, in bytes that its rules read or allocate.
const WORK_MAX: usize = 4 * 1024 * 1024;

/// Bytes that a visit to one part of a rule or of a value counts.
const STEP_BYTES: usize = 8;

/// Bytes that a number counts. Some operators convert it to a string.
const NUMBER_BYTES: usize = 16;

/// Counts the work of a request.
#[derive(Debug, Default)]
pub(super) struct Budget {
    spent: Cell<usize>,
}

impl Budget {
    pub(super) fn charge_step(&self) -> Result<(), EvaluationError> {
        self.charge(STEP_BYTES)
    }

    /// Pays for one pass over `value`.
    pub(super) fn charge_read(&self, value: &Value) -> Result<(), EvaluationError> {
        self.charge(size(value, STEP_BYTES, STEP_BYTES))
    }

    /// Pays for the memory of `value`, and returns it as an owned value.
    pub(super) fn own(&self, value: Cow<'_, Value>) -> Result<Value, EvaluationError> {
        self.charge(memory_of(&value))?;
        Ok(value.into_owned())
    }

    /// Pays for a copy of `value`, and makes it.
    pub(super) fn copy(&self, value: &Value) -> Result<Value, EvaluationError> {
        self.own(Cow::Borrowed(value))
    }

    fn charge(&self, bytes: usize) -> Result<(), EvaluationError> {
        self.spent.update(|spent| spent.saturating_add(bytes));
        if self.spent.get() > WORK_MAX {
            return Err(EvaluationError::OverBudget);
        }
        Ok(())
    }
}

/// Estimates the memory of a value in bytes.
pub(super) fn memory_of(value: &Value) -> usize {
    size(value, VALUE_BYTES, OBJECT_BYTES)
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
