//! Compiles a schema under the draft that it declares, and rejects one that has a rule we wouldn't
//! enforce.

use jsonschema::{
    Draft, PatternOptions, ReferencingError, ValidationError, ValidationOptions, Validator, formats,
};
use serde_json::Value;

use super::subschemas::{Subschema, Subschemas, registry};
use crate::diff::pointer;
use crate::error::{SchemaError, Violation};

/// The keywords that hold data or definitions, rather than a rule for the value.
const WITHOUT_RULES: [&str; 8] = [
    "contentEncoding",
    "contentMediaType",
    "contentSchema",
    "default",
    "definitions",
    "example",
    "examples",
    "id",
];

/// Compiles a schema that's being added or changed.
pub(super) fn compile(schema: &Value) -> Result<(Validator, Draft), SchemaError> {
    let draft = Draft::Draft202012.detect(schema);
    if draft == Draft::Unknown {
        let detail = "unknown dialect; use draft 4, 6, 7, 2019-09, or 2020-12";
        return Err(invalid(Violation::new("/$schema", detail)));
    }
    let options = options(draft).should_validate_formats(true);
    let validator = options.build(schema).map_err(|error| rejected(&error))?;
    let registry = registry(schema, draft)?;
    let subschemas = Subschemas::new(&registry, schema, draft)?;
    let ignored = |subschema: &Subschema<'_>| {
        let mut keywords = subschema.value.as_object()?.keys();
        keywords.find_map(|keyword| {
            let detail = why_ignored(&options, &subschemas, subschema, keyword)?;
            let location = subschema.location.clone() + &pointer(keyword);
            Some(Violation::new(location, &detail))
        })
    };
    match subschemas.all.iter().find_map(ignored) {
        None => Ok((validator, draft)),
        Some(violation) => Err(SchemaError {
            reason: "the schema has a rule that wouldn't be checked".to_owned(),
            violations: vec![violation],
        }),
    }
}

/// Compiles the live release's schema. Quorate 0.1 read every schema as draft 2020-12 and ignored
/// `format`, so it may have stored one that's only valid when read that way.
pub(super) fn compile_stored(schema: &Value) -> Result<(Validator, Draft), SchemaError> {
    compile(schema).or_else(|_| {
        let draft = Draft::Draft202012;
        let with_formats = options(draft).should_validate_formats(true).build(schema);
        let built = with_formats.or_else(|_| options(draft).build(schema));
        Ok((built.map_err(|error| rejected(&error))?, draft))
    })
}

impl From<ReferencingError> for SchemaError {
    fn from(error: ReferencingError) -> Self {
        invalid(Violation::new("", &error.to_string()))
    }
}

fn options(draft: Draft) -> ValidationOptions<'static> {
    jsonschema::options()
        .with_draft(draft)
        // Clients must not be able to make the member read files or fetch URLs.
        .offline()
        // The `regex` engine runs in linear time, which rules out catastrophic backtracking.
        .with_pattern_options(PatternOptions::regex())
        // These formats date from draft 2019-09, but they're common in draft 7 schemas too.
        .with_format("duration", formats::is_valid_duration)
        .with_format("uuid", formats::is_valid_uuid)
}

/// If `keyword` looks like a rule but would have no effect, explains why.
fn why_ignored(
    options: &ValidationOptions<'_>,
    subschemas: &Subschemas<'_>,
    Subschema { value, draft, .. }: &Subschema<'_>,
    keyword: &str,
) -> Option<String> {
    let is_rule = |keyword: &str| {
        Draft::Draft202012.is_known_keyword(keyword)
            && !WITHOUT_RULES.contains(&keyword)
            && (!keyword.starts_with('$') || keyword == "$ref" || keyword.ends_with("Ref"))
    };
    let argument = &value[keyword];
    if !is_rule(keyword) {
        let is_misplaced = !WITHOUT_RULES.contains(&keyword)
            && !keyword.starts_with('$')
            && !keyword.starts_with("x-")
            && !subschemas.contains(argument)
            && argument.as_object()?.keys().any(|inner| is_rule(inner));
        return is_misplaced.then(|| {
            "unknown keyword; move it into 'properties', or start its name with 'x-' if it's only \
             an annotation"
                .to_owned()
        });
    }
    if !draft.is_known_keyword(keyword) || keyword == "$recursiveRef" && *draft > Draft::Draft201909
    {
        return Some("this draft doesn't have the keyword; change '$schema'".to_owned());
    }
    if *draft <= Draft::Draft7 && keyword != "$ref" && value.get("$ref").is_some() {
        return Some(
            "this draft ignores keywords next to '$ref'; move the '$ref' into an 'allOf'"
                .to_owned(),
        );
    }
    let format = argument.as_str().filter(|_| keyword == "format")?;
    (!options.is_known_format(*draft, format)).then(|| {
        let known = options.known_formats(*draft).join(", ");
        format!("unknown format {argument}; remove it, or use one of {known}")
    })
}

fn rejected(error: &ValidationError<'_>) -> SchemaError {
    let detail = error.masked().to_string();
    invalid(Violation::new(error.instance_path().as_str(), &detail))
}

fn invalid(violation: Violation) -> SchemaError {
    SchemaError {
        reason: "schema is not a valid JSON Schema".to_owned(),
        violations: vec![violation],
    }
}
