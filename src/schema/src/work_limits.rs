//! Limits on the time and the memory for a JSON schema: to compile it, to check values against it,
//! and to list violations. A few hundred bytes of references can cause 2⁴⁰ steps, and the library
//! has no limit of its own.
//!
//! So every subschema gets a wrapper with an additional keyword. The library processes `allOf` in
//! its order. Whenever it compiles or applies a subschema, the keyword comes first: it counts, and
//! ends work that exceeds a limit.
//!
//! ```text
//! {"$id": "a", "type": "string"}    becomes    {"$id": "a", "allOf": [{"\0step": …}, {"type": "string"}]}
//! {"$ref": "#/$defs/b"}             refers to  #/allOf/1/$defs/b
//! ```

use std::collections::HashMap;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;

use jsonschema::{Keyword, ValidationError, ValidationOptions};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};
use thiserror::Error;

use crate::patterns::PatternSize;
use crate::subschema_cost::{PLACE_BYTES, SubschemaCost, longest_path, text_bytes};

/// Maximum number of subschemas of a schema.
const SUBSCHEMAS_MAX: usize = 5_000;

/// Maximum number of subschemas that the library compiles for a schema. It compiles the subschemas
/// for `unevaluatedProperties` again, also behind references.
const COMPILED_MAX: usize = 2 * SUBSCHEMAS_MAX;

/// Maximum number of [comparisons](SubschemaCost::comparisons) for a schema: about a second. They
/// grow with the square of the number of times that one subschema is compiled.
const COMPARISONS_MAX: usize = 2_000_000;

/// Maximum number of patterns of a schema. Each takes long to compile.
const PATTERNS_MAX: usize = 500;

/// Maximum length of a pattern in bytes. The time to translate a pattern can grow with the square
/// of its length.
const PATTERN_LENGTH_MAX: usize = 4 * 1024;

/// Maximum length of all patterns of a schema together, in bytes.
const PATTERNS_LENGTH_MAX: usize = 32 * 1024;

/// Maximum size of a compiled pattern in bytes.
pub(crate) const PATTERN_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Maximum size of all compiled patterns of a schema together, in bytes.
pub(crate) const PATTERNS_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Maximum size of the paths to all parts of a schema, in bytes.
const PATHS_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Maximum size of the paths and values that the library stores when it compiles a schema, in
/// bytes. It keeps up to three copies of each.
const COMPILED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Maximum size of the violations of a value before they are listed, in bytes.
const VIOLATIONS_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Maximum number of steps of one check: four subschemas for each of 25,000 values.
const STEPS_MAX: usize = 1_000_000;

/// Steps that every subschema takes, in addition to those for its content.
pub(crate) const STEPS_OF_SUBSCHEMA: usize = 10;

/// Bytes of the used stack that count as one more step, because deep values have long paths.
const STACK_OF_STEP: usize = 4096;

/// Size of the library's stack in bytes. The library calls itself for each subschema and each
/// reference on the path to a value.
const STACK_BYTES: usize = 16 * 1024 * 1024;

/// Part of the stack that the library may use when a step begins, in bytes. The rest is for its
/// work between two steps.
const STACK_USED_MAX: usize = STACK_BYTES / 2;

/// Additional keyword that counts steps.
const STEP: &str = "\0step";

/// The keyword that applies a list of subschemas, each of which must fit.
const ALL_OF: &str = "allOf";

/// Path from a wrapper to its subschema.
const WITHIN: &str = "/allOf/1";

/// Keywords with several subschemas, by name or in a list.
pub(crate) const OF_SUBSCHEMAS: [&str; 10] = [
    "properties",
    "patternProperties",
    "dependentSchemas",
    "dependencies",
    "$defs",
    "definitions",
    ALL_OF,
    "anyOf",
    "oneOf",
    "prefixItems",
];

/// Keywords with values that are not schemas. They may be long.
const OF_VALUES: [&str; 8] = [
    "$ref",
    "const",
    "enum",
    "default",
    "examples",
    "required",
    "dependentRequired",
    "$vocabulary",
];

/// Site of the meta-schemas. The library contains them, and counts no steps in them.
const META_SITE: &str = "json-schema.org";

/// Reason why a schema was refused, or its check was ended. In the second case, it is the payload
/// that unwinds the stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum LimitError {
    #[error(
        "a schema may have at most {} subschemas; below unevaluatedProperties they count twice",
        SUBSCHEMAS_MAX
    )]
    Subschemas,
    #[error(
        "references repeat a subschema too often, such as below unevaluatedProperties or unevaluatedItems"
    )]
    Repeats,
    #[error("a schema may have at most {} patterns", PATTERNS_MAX)]
    Patterns,
    #[error(
        "a pattern may have at most {} bytes, and all patterns together {}",
        PATTERN_LENGTH_MAX,
        PATTERNS_LENGTH_MAX
    )]
    PatternLength,
    #[error(
        "the patterns of the schema are too large: a count such as {{1,9999}} multiplies the size of its pattern"
    )]
    PatternBytes,
    #[error(
        "the schema needs too much memory: its names are too long, or its keywords \"not\" are too large"
    )]
    Memory,
    #[error(
        "a check may take at most {} steps: parts of the schema multiply each other",
        STEPS_MAX
    )]
    Steps,
    #[error(
        "the items do not satisfy the schema of their set; the violations are too large to be listed"
    )]
    Violations,
    #[error("subschemas or references of the schema are nested too deeply")]
    Depth,
    #[error("a $ref refers to a value that is no schema, or to another document")]
    Outside,
    #[error("$dynamicRef is not supported; use $ref")]
    Dynamic,
}

/// Runs the library on a thread whose stack is large enough for all schemas that are [`wrapped`].
///
/// # Errors
///
/// The exceeded limit.
pub(crate) fn bounded<T: Send>(work: impl FnOnce() -> T + Send) -> Result<T, LimitError> {
    let done = thread::scope(|scope| {
        let builder = thread::Builder::new()
            .name("schema".to_owned())
            .stack_size(STACK_BYTES);
        builder
            .spawn_scoped(scope, work)
            .expect("the system can start a thread")
            .join()
    });
    done.map_err(|payload| match payload.downcast::<LimitError>() {
        Ok(error) => *error,
        Err(panic) => resume_unwind(panic),
    })
}

/// Counters of one call of [`bounded`].
#[derive(Debug, Default)]
pub(crate) struct Counts {
    /// The costs of all subschemas, by the number that their keyword has.
    costs: Vec<SubschemaCost>,
    /// How often each of them was compiled.
    copies: Vec<AtomicUsize>,
    /// The result of [`Self::enclosing`], by the path of each compiled wrapper.
    enclosing: Mutex<HashMap<String, usize>>,
    comparisons: AtomicUsize,
    compiled: AtomicUsize,
    compiled_bytes: AtomicUsize,
    steps: AtomicUsize,
    violations_bytes: AtomicUsize,
    /// The longest path into the value, once violations are listed.
    longest_path: OnceLock<usize>,
    /// The end of the stack when the work began.
    stack: usize,
}

/// The keyword in one subschema.
#[derive(Debug)]
struct Step {
    counts: Arc<Counts>,
    cost: SubschemaCost,
}

impl Counts {
    /// Creates the counters for subschemas with these costs. Call this at the beginning of
    /// [`bounded`] work.
    pub(crate) fn begin(costs: Vec<SubschemaCost>) -> Arc<Self> {
        let copies = costs.iter().map(|_| AtomicUsize::new(0)).collect();
        Arc::new(Self {
            costs,
            copies,
            stack: stack(),
            ..Self::default()
        })
    }

    /// Adds the counting keyword to the library's options.
    pub(crate) fn add_keyword<'a>(
        self: &Arc<Self>,
        options: ValidationOptions<'a>,
    ) -> ValidationOptions<'a> {
        // Before the library compiles an `anyOf`, it follows all references to find a `const`,
        // unless `const` is an additional keyword. No wrapped schema has a `const`.
        [STEP, "const"]
            .into_iter()
            .fold(options, |options, keyword| {
                let counts = Arc::clone(self);
                options.with_keyword(keyword, move |_, number, path| {
                    Ok(Box::new(Step::compiled(&counts, number, path.as_str())))
                })
            })
    }

    /// Notes that the violations of `value` are listed from now on. This may take the maximum
    /// number of steps again.
    pub(crate) fn begin_listing(&self, value: &Value) {
        self.longest_path.get_or_init(|| longest_path(value));
        self.steps.store(0, Ordering::Relaxed);
    }

    /// Adds `more` to a counter, and ends the work if the sum exceeds `max`.
    fn add(&self, counter: &AtomicUsize, more: usize, max: usize, error: LimitError) {
        if counter
            .fetch_add(more, Ordering::Relaxed)
            .saturating_add(more)
            > max
        {
            self.end(error);
        }
    }

    /// Counts the subschemas with [unevaluated parts](SubschemaCost::has_unevaluated) on the path
    /// to a keyword, including the keyword's own.
    fn enclosing(&self, path: &str, cost: &SubschemaCost) -> usize {
        let mut known = self.enclosing.lock();
        let wrapper = path
            .rsplit_once("/allOf/0")
            .map_or(path, |(wrapper, _)| wrapper);
        let outer = wrapper
            .rmatch_indices(WITHIN)
            .find_map(|(end, _)| known.get(&wrapper[..end]));
        let count = outer.copied().unwrap_or(0) + usize::from(cost.has_unevaluated);
        known.insert(wrapper.to_owned(), count);
        count
    }

    /// Returns the used bytes of the stack. Ends the work if there are too many.
    fn stack_used(&self) -> usize {
        let used = self.stack.abs_diff(stack());
        if used > STACK_USED_MAX {
            self.end(LimitError::Depth);
        }
        used
    }

    /// Ends [`bounded`] work. Unlike a panic, this logs nothing.
    fn end(&self, error: LimitError) -> ! {
        let is_listing = self.longest_path.get().is_some();
        resume_unwind(Box::new(if is_listing {
            LimitError::Violations
        } else {
            error
        }))
    }
}

impl Step {
    /// Counts that the subschema `number` is compiled, with its keyword at `path`.
    fn compiled(counts: &Arc<Counts>, number: &Value, path: &str) -> Self {
        counts.stack_used();
        counts.add(&counts.compiled, 1, COMPILED_MAX, LimitError::Subschemas);
        let number = number
            .as_u64()
            .and_then(|number| usize::try_from(number).ok());
        let cost = number
            .and_then(|number| counts.costs.get(number))
            .copied()
            .unwrap_or_default();
        counts.add(
            &counts.compiled_bytes,
            cost.compiled_bytes(path.len()),
            COMPILED_BYTES_MAX,
            LimitError::Memory,
        );
        let copies = number.and_then(|number| counts.copies.get(number));
        let earlier = copies.map_or(0, |copies| copies.fetch_add(1, Ordering::Relaxed));
        let comparisons = cost.comparisons(earlier, counts.enclosing(path, &cost));
        counts.add(
            &counts.comparisons,
            comparisons,
            COMPARISONS_MAX,
            LimitError::Repeats,
        );
        Self {
            counts: Arc::clone(counts),
            cost,
        }
    }

    /// Counts that the subschema is applied to `value`.
    fn applied(&self, value: &Value) {
        let Self { counts, cost } = self;
        let depth = counts.stack_used() / STACK_OF_STEP;
        counts.add(
            &counts.steps,
            cost.steps(value).saturating_add(depth),
            STEPS_MAX,
            LimitError::Steps,
        );
        if let Some(longest_path) = counts.longest_path.get() {
            let bytes = cost.violations_bytes(value, *longest_path);
            counts.add(
                &counts.violations_bytes,
                bytes,
                VIOLATIONS_BYTES_MAX,
                LimitError::Violations,
            );
        }
    }
}

impl<'i> Keyword<'i> for Step {
    fn validate(&self, value: &'i Value) -> Result<(), ValidationError<'i>> {
        self.applied(value);
        Ok(())
    }

    fn is_valid(&self, value: &'i Value) -> bool {
        self.applied(value);
        true
    }
}

/// Returns an address at the present end of the stack.
fn stack() -> usize {
    let here = 0_u8;
    std::ptr::from_ref(&here).addr()
}

/// Wraps the subschemas of a schema. Returns it with its totals.
///
/// # Errors
///
/// The exceeded limit, or the keyword that is not supported.
pub(crate) fn wrapped(schema: Value) -> Result<(Value, Totals), LimitError> {
    let mut totals = Totals::default();
    Ok((totals.wrap(schema, Place::Schema, 0)?, totals))
}

/// The totals of a schema so far.
#[derive(Debug, Default)]
pub(crate) struct Totals {
    subschemas: usize,
    pub(crate) patterns: usize,
    patterns_length: usize,
    pattern_bytes: usize,
    path_bytes: usize,
    /// Costs of all subschemas, by the number that the keyword of each has.
    pub(crate) costs: Vec<SubschemaCost>,
}

/// The place of a value in a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Schema,
    /// Its parts are subschemas.
    Subschemas,
}

impl Place {
    /// Returns the place of a part of the value; `None` if the part is no schema and contains none.
    fn of_part(self, name: &str) -> Option<Self> {
        match self {
            Self::Subschemas => Some(Self::Schema),
            Self::Schema if OF_SUBSCHEMAS.contains(&name) => Some(Self::Subschemas),
            Self::Schema if OF_VALUES.contains(&name) => None,
            Self::Schema => Some(Self::Schema),
        }
    }
}

impl Totals {
    /// Wraps a value at a path of `path` bytes.
    fn wrap(&mut self, value: Value, place: Place, path: usize) -> Result<Value, LimitError> {
        self.path_bytes += path;
        if self.path_bytes > PATHS_BYTES_MAX {
            return Err(LimitError::Memory);
        }
        match value {
            Value::Object(members) if place == Place::Schema => self.wrap_schema(members, path),
            Value::Object(members) => {
                let wrapped = members.into_iter().map(|(name, value)| {
                    let path = path + 1 + name.len();
                    Ok((name, self.wrap(value, Place::Schema, path)?))
                });
                wrapped.collect()
            }
            Value::Array(values) => values
                .into_iter()
                .map(|value| self.wrap(value, Place::Schema, path + PLACE_BYTES))
                .collect(),
            value => Ok(value),
        }
    }

    /// Returns the number of states of all patterns of a subschema.
    fn states(&mut self, schema: &Map<String, Value>) -> Result<usize, LimitError> {
        let of_names = schema
            .get("patternProperties")
            .and_then(Value::as_object)
            .into_iter()
            .flat_map(Map::keys);
        let of_text = schema.get("pattern").and_then(Value::as_str);
        let patterns: Vec<&str> = of_names.map(String::as_str).chain(of_text).collect();
        self.patterns += patterns.len();
        if self.patterns > PATTERNS_MAX {
            return Err(LimitError::Patterns);
        }
        let mut states = 0;
        for pattern in patterns {
            self.patterns_length += pattern.len();
            if pattern.len() > PATTERN_LENGTH_MAX || self.patterns_length > PATTERNS_LENGTH_MAX {
                return Err(LimitError::PatternLength);
            }
            let bytes_max = PATTERNS_BYTES_MAX
                .saturating_sub(self.pattern_bytes)
                .min(PATTERN_BYTES_MAX);
            let size = PatternSize::of(pattern, bytes_max).ok_or(LimitError::PatternBytes)?;
            self.pattern_bytes += size.bytes;
            states += size.states;
        }
        Ok(states)
    }

    fn wrap_schema(
        &mut self,
        members: Map<String, Value>,
        path: usize,
    ) -> Result<Value, LimitError> {
        let before = self.subschemas;
        let mut cost = SubschemaCost::of(&members);
        cost.states = self.states(&members)?;
        // The library's paths to the parts also contain the `$id`.
        let path = path + WITHIN.len() + members.get("$id").map_or(0, text_bytes);
        self.subschemas += 1;
        let mut outside = Map::new();
        let mut within = Map::new();
        let mut constant = None;
        for (keyword, mut value) in members {
            match keyword.as_str() {
                // Only one dialect is allowed. Others would ignore the keywords beside a reference.
                "$schema" | STEP => continue,
                // It has no meaning in this dialect, but the library would follow it, and repeat
                // work that is not counted.
                "$recursiveRef" => continue,
                "$dynamicRef" => return Err(LimitError::Dynamic),
                "$id" if value.as_str().is_some_and(is_meta) => return Err(LimitError::Outside),
                // A reference to one of these must lead to the whole wrapper.
                "$id" | "$anchor" | "$dynamicAnchor" => {
                    outside.insert(keyword, value);
                    continue;
                }
                "const" => {
                    constant = Some(json!({"enum": [value]}));
                    continue;
                }
                "$ref" => {
                    if let Some(reference) = value.as_str() {
                        value = redirected(reference)?.into();
                    }
                }
                name => {
                    if let Some(place) = Place::Schema.of_part(name) {
                        value = self.wrap(value, place, path + 1 + name.len())?;
                    }
                }
            }
            within.insert(keyword, value);
        }
        if cost.has_unevaluated {
            self.subschemas += self.subschemas - before;
        }
        if self.subschemas > SUBSCHEMAS_MAX {
            return Err(LimitError::Subschemas);
        }
        let step = json!({STEP: self.costs.len()});
        self.costs.push(cost.with_copies_of(&within));
        let parts: Vec<Value> = [step, within.into()].into_iter().chain(constant).collect();
        outside.insert(ALL_OF.to_owned(), parts.into());
        Ok(outside.into())
    }
}

/// Converts a reference for a schema whose subschemas are wrapped.
fn redirected(reference: &str) -> Result<String, LimitError> {
    if is_meta(reference) {
        return Err(LimitError::Outside);
    }
    let Some((resource, pointer)) = reference.split_once("#/") else {
        return Ok(reference.to_owned());
    };
    let mut target = format!("{resource}#");
    let mut place = Place::Schema;
    for part in pointer.split('/') {
        if place == Place::Schema {
            target.push_str(WITHIN);
        }
        target.push('/');
        target.push_str(part);
        let name = percent_decode_str(part).decode_utf8_lossy();
        // The library decodes first, so it would take `%2F` for the end of a part.
        place = place
            .of_part(&name)
            .filter(|_| !name.contains('/'))
            .ok_or(LimitError::Outside)?;
    }
    if place == Place::Schema {
        Ok(target)
    } else {
        Err(LimitError::Outside)
    }
}

/// Whether a URI refers to a meta-schema.
fn is_meta(uri: &str) -> bool {
    percent_decode_str(uri)
        .decode_utf8_lossy()
        .to_ascii_lowercase()
        .contains(META_SITE)
}
