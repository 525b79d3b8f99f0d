//! Evaluates a parsed rule for a context, within the budget of the request.
//!
//! A missing attribute is null, and a comparison of incomparable values is false.

use std::borrow::Cow;

use serde_json::Value;

use super::budget::Budget;
use super::coercion::{compare, is_truthy, to_text};
use super::error::EvaluationError;
use super::fractional;
use super::rule::{Bucket, Eager, Loop, Operator, Rule};

const NULL: Cow<'_, Value> = Cow::Owned(Value::Null);

/// The value of a rule. It may borrow from the rule or from the context.
type Evaluated<'a> = Result<Cow<'a, Value>, EvaluationError>;

/// What a rule can read.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    context: &'a Value,
    /// What `var` reads: the context, or in a loop the current element.
    data: &'a Value,
    budget: &'a Budget,
}

impl<'a> Scope<'a> {
    pub(super) const fn new(context: &'a Value, budget: &'a Budget) -> Self {
        Self {
            context,
            data: context,
            budget,
        }
    }

    /// Evaluates `rule`, and pays for one pass over its value.
    pub(super) fn read(self, rule: &'a Rule) -> Evaluated<'a> {
        let value = self.evaluate(rule)?;
        self.budget.charge_read(&value)?;
        Ok(value)
    }

    fn evaluate(self, rule: &'a Rule) -> Evaluated<'a> {
        self.budget.charge_step()?;
        match rule {
            Rule::Literal(value) => Ok(Cow::Borrowed(value)),
            Rule::Array(rules) => {
                let values = rules.iter().map(|rule| self.evaluate_owned(rule));
                values.collect::<Result<_, _>>().map(Cow::Owned)
            }
            Rule::Operation(operator, operands) => self.operation(*operator, operands),
            Rule::Spread(eager, rule) => {
                let value = self.read(rule)?;
                self.apply(*eager, &flatten(&[&value])).map(Cow::Owned)
            }
            Rule::Fractional { key, buckets } => self.fractional(key.as_deref(), buckets),
        }
    }

    fn evaluate_owned(self, rule: &'a Rule) -> Result<Value, EvaluationError> {
        self.budget.own(self.evaluate(rule)?)
    }

    fn holds(self, rule: &'a Rule) -> Result<bool, EvaluationError> {
        self.evaluate(rule).map(|value| is_truthy(&value))
    }

    fn with_data(self, data: &'a Value) -> Self {
        Self { data, ..self }
    }

    fn operation(self, operator: Operator, operands: &'a [Rule]) -> Evaluated<'a> {
        match operator {
            Operator::If => self.branch(operands),
            Operator::And => self.first(operands, |value| !is_truthy(value)),
            Operator::Or => self.first(operands, is_truthy),
            Operator::Var => self.var(operands),
            Operator::Loop(kind) => self.iterate(kind, operands).map(Cow::Owned),
            Operator::Eager(eager) => {
                let values = operands.iter().map(|operand| self.read(operand));
                let values = values.collect::<Result<Vec<_>, _>>()?;
                let values: Vec<&Value> = values.iter().map(Cow::as_ref).collect();
                self.apply(eager, &values).map(Cow::Owned)
            }
        }
    }

    /// The operand after the first true condition, or else the last one without a condition.
    fn branch(self, operands: &'a [Rule]) -> Evaluated<'a> {
        let (branches, otherwise) = operands.as_chunks();
        for [condition, then] in branches {
            if self.holds(condition)? {
                return self.evaluate(then);
            }
        }
        otherwise
            .first()
            .map_or(Ok(NULL), |rule| self.evaluate(rule))
    }

    /// The first operand for which `is_wanted` is true, or else the last.
    fn first(self, operands: &'a [Rule], is_wanted: fn(&Value) -> bool) -> Evaluated<'a> {
        let mut value = NULL;
        for operand in operands {
            value = self.evaluate(operand)?;
            if is_wanted(&value) {
                break;
            }
        }
        Ok(value)
    }

    /// The value at the path in the first operand. If that is null or absent, the second operand.
    fn var(self, operands: &'a [Rule]) -> Evaluated<'a> {
        let path = operands.first().map_or(Ok(NULL), |path| self.read(path))?;
        match self.look_up(&path).filter(|value| !value.is_null()) {
            Some(value) => Ok(Cow::Borrowed(value)),
            None => operands.get(1).map_or(Ok(NULL), |rule| self.evaluate(rule)),
        }
    }

    /// The value at a path such as `user.groups.0`. The empty path is the whole data.
    fn look_up(self, path: &Value) -> Option<&'a Value> {
        let path = to_text(path);
        let mut parts = path.split('.').filter(|part| !part.is_empty());
        parts.try_fold(self.data, |value, part| match value {
            Value::Array(values) => values.get(part.parse::<usize>().ok()?),
            value => value.get(part),
        })
    }

    fn apply(self, eager: Eager, operands: &[&Value]) -> Result<Value, EvaluationError> {
        let is_missing = |path: &&Value| self.look_up(path).is_none();
        let elements = match eager {
            Eager::Function(function) => return Ok(function.apply(operands)),
            Eager::Arithmetic(arithmetic) => return arithmetic.apply(operands),
            Eager::Merge => flatten(operands),
            Eager::Missing => flatten(operands).into_iter().filter(is_missing).collect(),
            Eager::MissingSome => {
                let paths = flatten(&operands[1..]);
                let (missing, present): (Vec<_>, Vec<_>) = paths.into_iter().partition(is_missing);
                match compare(&present.len().into(), operands[0]) {
                    Some(order) if order.is_ge() => Vec::new(),
                    _ => missing,
                }
            }
        };
        elements
            .into_iter()
            .map(|element| self.budget.copy(element))
            .collect()
    }

    fn iterate(self, kind: Loop, operands: &'a [Rule]) -> Result<Value, EvaluationError> {
        let array = self.evaluate(&operands[0])?;
        let elements = match &*array {
            Value::Array(elements) => elements.as_slice(),
            Value::Null => &[],
            _ => return Err(EvaluationError::NotAnArray),
        };
        let body = &operands[1];
        let any_is = |wanted: bool| -> Result<bool, EvaluationError> {
            for element in elements {
                if self.with_data(element).holds(body)? == wanted {
                    return Ok(true);
                }
            }
            Ok(false)
        };
        match kind {
            Loop::Some => Ok(any_is(true)?.into()),
            Loop::None => Ok((!any_is(true)?).into()),
            // JsonLogic defines `all` of an empty array as false.
            Loop::All => Ok((!elements.is_empty() && !any_is(false)?).into()),
            Loop::Map => elements
                .iter()
                .map(|element| self.with_data(element).evaluate_owned(body))
                .collect(),
            Loop::Filter => self.filter(elements, body),
            Loop::Reduce => self.reduce(elements, body, &operands[2]),
        }
    }

    fn filter(self, elements: &[Value], body: &'a Rule) -> Result<Value, EvaluationError> {
        let mut kept = Vec::new();
        for element in elements {
            if self.with_data(element).holds(body)? {
                kept.push(self.budget.copy(element)?);
            }
        }
        Ok(kept.into())
    }

    fn reduce(
        self,
        elements: &[Value],
        body: &'a Rule,
        initial: &'a Rule,
    ) -> Result<Value, EvaluationError> {
        let mut accumulator = self.evaluate_owned(initial)?;
        for element in elements {
            let current = self.budget.copy(element)?;
            let data = Value::from_iter([("accumulator", accumulator), ("current", current)]);
            accumulator = self.with_data(&data).evaluate_owned(body)?;
        }
        Ok(accumulator)
    }

    /// As in flagd, the result is null without a key, or if a computed weight is invalid.
    fn fractional(self, key: Option<&'a Rule>, buckets: &'a [Bucket]) -> Evaluated<'a> {
        let key = match key {
            Some(key) => self.evaluate_owned(key)?,
            None => self
                .budget
                .own(Cow::Owned(fractional::default_key(self.context)))?,
        };
        let mut weights = Vec::new();
        for bucket in buckets {
            self.budget.charge_step()?;
            let weight = match &bucket.weight {
                Some(rule) => fractional::to_weight(&*self.evaluate(rule)?),
                None => Some(1),
            };
            let Some(weight) = weight else {
                return Ok(NULL);
            };
            weights.push(weight);
        }
        match fractional::choose(&key, &weights) {
            Some(index) => self.evaluate(&buckets[index].variant),
            None => Ok(NULL),
        }
    }
}

/// Replaces each array by its elements, one level deep.
fn flatten<'v>(values: &[&'v Value]) -> Vec<&'v Value> {
    let elements = |value: &'v Value| match value {
        Value::Array(elements) => elements.as_slice(),
        other => std::slice::from_ref(other),
    };
    values.iter().copied().flat_map(elements).collect()
}

#[cfg(test)]
mod tests;
