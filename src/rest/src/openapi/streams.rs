//! Descriptions of event streams: the events of each, and their types.
//!
//! OpenAPI 3.1 can describe a stream only as text. 3.2 describes its items, so there is a
//! description in either version.

use serde_json::{Value, json};
use utoipa::openapi::path::{Operation, Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::schema::SchemaType;
use utoipa::openapi::{
    Content, ObjectBuilder, OpenApi, OpenApiVersion, RefOr, Required, ResponseBuilder, Type,
};

use crate::events::framing::{EVENT_STREAM, NDJSON};
use crate::openapi::examples::TypeExamples;

/// The name of an event, and the type of its data.
type Event = (&'static str, &'static str);

const OF_ELECTIONS: &[Event] = &[
    ("leader", "Leader"),
    ("no-leader", "NoLeader"),
    ("proclaimed", "Leader"),
    ("candidates", "Candidates"),
    ("progress", "Progress"),
    ("reset", "CursorReset"),
];

/// The events of each operation that answers with a stream, the first event first.
const EVENTS: [(&str, &[Event]); 9] = [
    (
        "watchKeys",
        &[
            ("snapshot", "Snapshot"),
            ("change", "Changes"),
            ("progress", "Progress"),
            ("reset", "Reset"),
            ("part", "Changes"),
        ],
    ),
    (
        "followList",
        &[
            ("snapshot", "ListPart"),
            ("change", "ListChange"),
            ("progress", "Progress"),
            ("reset", "CursorReset"),
            ("part", "ListPart"),
        ],
    ),
    ("followElection", OF_ELECTIONS),
    ("followPriorityElection", OF_ELECTIONS),
    (
        "followLock",
        &[
            ("held", "LockHeld"),
            ("free", "LockFree"),
            ("queue", "LockQueue"),
            ("progress", "Progress"),
            ("reset", "CursorReset"),
        ],
    ),
    (
        "followGroup",
        &[
            ("members", "GroupState"),
            ("progress", "Progress"),
            ("reset", "CursorReset"),
        ],
    ),
    (
        "watchConfig",
        &[
            ("snapshot", "ConfigDocument"),
            ("release", "ConfigChange"),
            ("progress", "Progress"),
            ("reset", "ConfigReset"),
            ("part", "ConfigChange"),
        ],
    ),
    (
        "followFlags",
        &[("message", "Advice"), ("progress", "Progress")],
    ),
    (
        "followSession",
        &[
            ("session", "SessionState"),
            ("granted", "SessionClaim"),
            ("queued", "SessionClaim"),
            ("unknown", "SessionClaim"),
            ("lost", "LostClaim"),
            ("revoke-requested", "RevokeRequested"),
            ("ended", "SessionEnded"),
        ],
    ),
];

/// The answer of every stream.
const ANSWER: &str = "An endless stream of events: server-sent events, or lines of JSON (`{event, id, data}`) with `Accept: \
    application/x-ndjson`";

/// The header in which an event source sends the last id.
const LAST_EVENT_ID: &str = "Last-Event-ID";

/// Events that can end any stream.
const ENDS: [Event; 3] = [
    ("goaway", "Goaway"),
    ("auth-expired", "AuthExpired"),
    ("problem", "Problem"),
];

/// The events of an operation; empty if it has no stream.
pub(crate) fn events_of(operation: &Operation) -> Vec<Event> {
    let id = operation.operation_id.as_deref().unwrap_or_default();
    let own = EVENTS
        .iter()
        .find(|(known, _)| *known == id)
        .map(|(_, events)| *events);
    own.map(|own| [own, &ENDS].concat()).unwrap_or_default()
}

/// Adds the answer of streams, and the header to resume a stream with a cursor, unless the
/// operation describes them itself.
pub(crate) fn finish(operation: &mut Operation) {
    if events_of(operation).is_empty() {
        return;
    }
    let text = || Content::new(Some(ObjectBuilder::new().schema_type(Type::String)));
    let answer = ResponseBuilder::new()
        .description(ANSWER)
        .content(EVENT_STREAM, text())
        .content(NDJSON, text());
    operation
        .responses
        .responses
        .entry("200".to_owned())
        .or_insert_with(|| RefOr::T(answer.build()));
    let parameters = operation.parameters.get_or_insert_default();
    let has = |name: &str| {
        parameters
            .iter()
            .any(|one| matches!(one, RefOr::T(Parameter { name: own, .. }) if own == name))
    };
    if has("cursor") && !has(LAST_EVENT_ID) {
        let text =
            ObjectBuilder::new().schema_type(SchemaType::from_iter([Type::String, Type::Null]));
        let header = ParameterBuilder::new()
            .name(LAST_EVENT_ID)
            .parameter_in(ParameterIn::Header)
            .required(Required::False)
            .description(Some("As `cursor`, and takes precedence over it"))
            .schema(Some(text));
        parameters.push(RefOr::T(header.build()));
    }
}

/// A stream of this media type with its first event.
pub(crate) fn example(media_type: &str, events: &[Event], types: &TypeExamples) -> Option<Value> {
    let (name, data) = events.first()?;
    let id = "cdf818194e3a8c32.18423";
    let data = types.named(data)?;
    let is_lines = media_type == NDJSON;
    let lines = || format!("{{\"event\":\"{name}\",\"id\":\"{id}\",\"data\":{data}}}\n");
    let text = if is_lines {
        lines()
    } else {
        format!("id: {id}\nevent: {name}\ndata: {data}\n\n")
    };
    Some(text.into())
}

/// The description in OpenAPI 3.2, with the items of streams.
pub(crate) fn with_items(document: &OpenApi) -> Value {
    let mut document = document.clone();
    document.openapi = OpenApiVersion::Version32;
    let mut events = Vec::new();
    for (path, item) in &mut document.paths.paths {
        for (method, operation) in crate::openapi::operations(item) {
            let found = events_of(operation);
            if !found.is_empty() {
                events.push((path.clone(), method.as_str().to_ascii_lowercase(), found));
            }
        }
    }
    let mut document = serde_json::to_value(document).expect("a description is JSON");
    for (path, method, events) in events {
        let Some(answers) = document["paths"][&path][&method]["responses"].as_object_mut() else {
            continue;
        };
        for answer in answers.values_mut() {
            for media_type in [EVENT_STREAM, NDJSON] {
                if let Some(content) = answer["content"]
                    .get_mut(media_type)
                    .and_then(Value::as_object_mut)
                {
                    content.remove("schema");
                    content.insert("itemSchema".to_owned(), item(media_type, &events));
                }
            }
        }
    }
    document
}

/// The schema of an event in a stream of this media type.
fn item(media_type: &str, events: &[Event]) -> Value {
    let types = events.iter().map(|(name, data)| {
        let data = json!({"$ref": format!("#/components/schemas/{data}")});
        let data = if media_type == NDJSON {
            data
        } else {
            json!({"contentMediaType": "application/json", "contentSchema": data})
        };
        json!({"properties": {"event": {"const": name}, "data": data}})
    });
    let any = if media_type == NDJSON {
        json!({})
    } else {
        json!({"type": "string"})
    };
    json!({
        "type": "object",
        "required": ["event", "data"],
        "properties": {"event": {"type": "string"}, "id": {"type": "string"}, "data": any},
        "anyOf": types.collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::openapi::document;

    #[test]
    fn every_stream_has_items_of_known_types() {
        let document = with_items(&document());
        assert_eq!(document["openapi"], "3.2.0");
        let mut streams = 0;
        for (path, item) in document["paths"].as_object().expect("paths") {
            let answers = item
                .as_object()
                .expect("operations")
                .values()
                .flat_map(|operation| {
                    operation["responses"]
                        .as_object()
                        .into_iter()
                        .flat_map(serde_json::Map::values)
                });
            for content in answers
                .flat_map(|answer| [EVENT_STREAM, NDJSON].map(|name| &answer["content"][name]))
            {
                if content.is_null() {
                    continue;
                }
                streams += 1;
                assert!(
                    content["schema"].is_null() && content["example"].is_string(),
                    "{path}"
                );
                for event in content["itemSchema"]["anyOf"]
                    .as_array()
                    .unwrap_or_else(|| panic!("{path} has no events"))
                {
                    let data = &event["properties"]["data"];
                    let name = data["$ref"]
                        .as_str()
                        .or(data["contentSchema"]["$ref"].as_str())
                        .expect("a type");
                    let name = name.rsplit('/').next().expect("a name");
                    assert!(
                        !document["components"]["schemas"][name].is_null(),
                        "{path}: {name}"
                    );
                }
            }
        }
        assert!(streams > 10);
    }
}
