//! Descriptions of event streams: the events of each, and their types.
//!
//! OpenAPI 3.1 can describe a stream only as text. So the description of the response has a table
//! of its events, with the names of their schemas. The schema of a line of JSON refers to them all,
//! because some generators of clients leave out types without a reference.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use utoipa::openapi::path::{Operation, ParameterBuilder, ParameterIn};
use utoipa::openapi::schema::{AnyOfBuilder, SchemaType};
use utoipa::openapi::{Content, ObjectBuilder, Ref, RefOr, Required, ResponseBuilder, Type};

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

/// The events of each operation that responds with a stream, the first event first.
const EVENTS: [(&str, &[Event]); 7] = [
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
    ("followElection", OF_ELECTIONS),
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
            ("message", "ConfigDocument"),
            ("stale", "ConfigDocument"),
            ("absent", "ConfigAbsent"),
        ],
    ),
    (
        "followFlags",
        &[("message", "RefetchEvent"), ("progress", "Progress")],
    ),
    (
        "followSession",
        &[
            ("session", "SessionState"),
            ("granted", "SessionClaim"),
            ("queued", "SessionClaim"),
            ("unknown", "SessionClaim"),
            ("lost", "LostClaim"),
            ("ended", "SessionEnded"),
        ],
    ),
];

/// The response of every stream.
const DESCRIPTION: &str = "An endless stream of events: server-sent events, or lines of JSON \
    (`{event, id, data}`) with `Accept: application/x-ndjson`. With `Accept: text/event-stream`, \
    a temporary problem has this status too, with `Retry-After` and one event `goaway`";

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

/// Adds the response of streams, and the header to resume a stream with a cursor, unless the
/// operation describes them itself.
pub(crate) fn finish(operation: &mut Operation) {
    let events = events_of(operation);
    if events.is_empty() {
        return;
    }
    let text = || Content::new(Some(ObjectBuilder::new().schema_type(Type::String)));
    let response = ResponseBuilder::new()
        .description(DESCRIPTION)
        .content(EVENT_STREAM, text())
        .content(NDJSON, text());
    operation
        .responses
        .responses
        .entry("200".to_owned())
        .or_insert_with(|| RefOr::T(response.build()));
    for response in operation.responses.responses.values_mut() {
        if let RefOr::T(response) = response
            && response.content.contains_key(EVENT_STREAM)
        {
            response.description += &table(&events);
            if let Some(RefOr::T(lines)) = response.content.get_mut(NDJSON) {
                lines.schema = Some(line(&events).into());
            }
        }
    }
    if has_parameter(operation, "cursor") && !has_parameter(operation, LAST_EVENT_ID) {
        let text =
            ObjectBuilder::new().schema_type(SchemaType::from_iter([Type::String, Type::Null]));
        let header = ParameterBuilder::new()
            .name(LAST_EVENT_ID)
            .parameter_in(ParameterIn::Header)
            .required(Required::False)
            .description(Some("As `cursor`, and takes precedence over it"))
            .schema(Some(text));
        operation
            .parameters
            .get_or_insert_default()
            .push(RefOr::T(header.build()));
    }
}

/// A stream of this media type with its first event.
pub(crate) fn example(media_type: &str, events: &[Event], types: &TypeExamples) -> Option<Value> {
    let (name, data) = events.first()?;
    let id = "cdf818194e3a8c32.18423";
    let data = types.named(data)?;
    Some(if media_type == NDJSON {
        json!({"event": name, "id": id, "data": data})
    } else {
        format!("id: {id}\nevent: {name}\ndata: {data}\n\n").into()
    })
}

/// The schema of one line of JSON in a stream of these events.
fn line(events: &[Event]) -> ObjectBuilder {
    let types: BTreeSet<&str> = events.iter().map(|(_, schema)| *schema).collect();
    let data = types
        .into_iter()
        .map(Ref::from_schema_name)
        .fold(AnyOfBuilder::new(), AnyOfBuilder::item);
    let text = || ObjectBuilder::new().schema_type(Type::String);
    ObjectBuilder::new()
        .property("event", text())
        .required("event")
        .property("id", text())
        .property("data", data)
        .required("data")
}

/// A Markdown table of events, as a paragraph of its own.
fn table(events: &[Event]) -> String {
    let mut table = "\n\n| Event | Schema of `data` |\n|---|---|".to_owned();
    for (name, schema) in events {
        table += &format!("\n| `{name}` | `{schema}` |");
    }
    table
}

/// Whether an operation declares the parameter `name`.
fn has_parameter(operation: &Operation, name: &str) -> bool {
    let mut parameters = operation.parameters.iter().flatten();
    parameters.any(|parameter| matches!(parameter, RefOr::T(parameter) if parameter.name == name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::openapi::examples::contents;
    use crate::openapi::tests::document;
    use crate::routes::operations;

    #[test]
    fn every_stream_lists_events_with_known_schemas() {
        let mut document = document();
        let schemas = document.components.unwrap().schemas;
        let mut streams = 0;
        for (_, operation) in document.paths.paths.values_mut().flat_map(operations) {
            let events = events_of(operation);
            let stream = contents(operation).find(|(_, media_type, _)| *media_type == EVENT_STREAM);
            let Some((description, ..)) = stream else {
                continue;
            };
            streams += 1;
            assert!(!events.is_empty(), "{description}");
            for (name, schema) in events {
                assert!(description.contains(&format!("| `{name}` | `{schema}` |")));
                assert!(schemas.contains_key(schema), "{schema}");
            }
        }
        assert_eq!(streams, EVENTS.len());
    }
}
