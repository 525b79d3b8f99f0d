//! Describes the events in each stream and their types.
//!
//! OpenAPI 3.1 can only describe a stream as text, and a union of the events would break client
//! generators. Instead, we list each event's schema in a table for people to read, and in the
//! response's `x-events` extension for tools. `scripts/lint-api.sh` compares that extension with
//! the last release.

use serde_json::Value;
use utoipa::openapi::path::{Operation, ParameterBuilder, ParameterIn};
use utoipa::openapi::schema::OneOfBuilder;
use utoipa::openapi::{
    Content, ObjectBuilder, Ref, RefOr, Required, ResponseBuilder, Schema, Type,
};

use crate::events::framing::EVENT_STREAM;
use crate::events::heartbeat::HEARTBEAT;
use crate::openapi::json::reference;

/// An event's name and the type of its data.
type Event = (&'static str, &'static str);

const OF_ELECTIONS: &[Event] = &[
    ("leader", "Leader"),
    ("no-leader", "NoLeader"),
    ("proclaimed", "Leader"),
    ("candidates", "CandidateList"),
    ("progress", "StreamProgress"),
    ("reset", "CursorReset"),
];

/// The events of each streaming operation, starting with its initial event.
const EVENTS: [(&str, &[Event]); 7] = [
    (
        "watchKeys",
        &[
            ("snapshot", "Snapshot"),
            ("change", "KeyChanges"),
            ("progress", "StreamProgress"),
            ("reset", "Reset"),
            ("part", "WatchPart"),
        ],
    ),
    ("followElection", OF_ELECTIONS),
    (
        "followLock",
        &[
            ("held", "LockHeld"),
            ("free", "LockFree"),
            ("queue", "LockQueue"),
            ("progress", "StreamProgress"),
            ("reset", "CursorReset"),
        ],
    ),
    (
        "followGroup",
        &[
            ("members", "GroupState"),
            ("joined", "GroupMember"),
            ("left", "GroupMember"),
            ("progress", "StreamProgress"),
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
        &[("message", "RefetchEvent"), ("progress", "StreamProgress")],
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

/// The response description that all streams share.
const DESCRIPTION: &str = "A continuous stream of server-sent events. To get newline-delimited \
     JSON (`{event, id, data}`) instead, send `Accept: application/x-ndjson`. If you send \
     `Accept: text/event-stream`, temporary errors also return 200, with a `Retry-After` header \
     and a single `goaway` event";

/// The header in which `EventSource` sends the last ID it received.
const LAST_EVENT_ID: &str = "Last-Event-ID";

/// The events that can occur on any stream.
const COMMON: [Event; 4] = [
    ("idle", "StreamIdle"),
    ("goaway", "Goaway"),
    ("auth-expired", "AuthExpired"),
    ("problem", "Problem"),
];

/// Returns the schema of a `part` event, which has the same shape as the final event in its series.
pub(super) fn watch_part() -> RefOr<Schema> {
    OneOfBuilder::new()
        .description(Some(
            "A partial event, sent when a snapshot's `items` or a revision's `changes` are too \
             large for one event. The remaining data arrives in later events.",
        ))
        .item(Ref::from_schema_name("Snapshot"))
        .item(Ref::from_schema_name("KeyChanges"))
        .into()
}

/// Adds the response to a streaming operation, along with the headers that streams accept.
pub(super) fn finish(operation: &mut Operation) {
    let id = operation.operation_id.as_deref().unwrap_or_default();
    let Some((_, own)) = EVENTS.iter().find(|(known, _)| *known == id) else {
        return;
    };
    let events = [*own, &COMMON].concat();
    *operation.description.get_or_insert_default() += &table(&events);
    let mut response = ResponseBuilder::new()
        .description(DESCRIPTION)
        .content(EVENT_STREAM, Content::new(Some(text())))
        .build();
    let schemas: Value = events
        .iter()
        .map(|(name, schema)| (*name, reference(schema)))
        .collect();
    let extensions = response.extensions.get_or_insert_default();
    extensions.insert("x-events".to_owned(), schemas);
    let responses = &mut operation.responses.responses;
    responses.insert("200".to_owned(), RefOr::T(response));
    if has_parameter(operation, "cursor") && !has_parameter(operation, LAST_EVENT_ID) {
        let description = "The ID of the last event you received. Works like `cursor`, and \
             takes precedence if you send both.";
        add_header(operation, LAST_EVENT_ID, description);
    }
    let description = "The longest silence you can tolerate, from `4s` (the default) to `30s`. \
         Slower heartbeats make an idle stream cheaper for the cluster.";
    add_header(operation, HEARTBEAT, description);
}

fn text() -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::String)
}

fn add_header(operation: &mut Operation, name: &str, description: &str) {
    let header = ParameterBuilder::new()
        .name(name)
        .parameter_in(ParameterIn::Header)
        .required(Required::False)
        .description(Some(description))
        .schema(Some(text()));
    let parameters = operation.parameters.get_or_insert_default();
    parameters.push(RefOr::T(header.build()));
}

/// Formats `events` as a Markdown table in its own paragraph.
fn table(events: &[Event]) -> String {
    let mut table = "\n\n| Event | `data` schema |\n|---|---|".to_owned();
    for (name, schema) in events {
        table += &format!("\n| `{name}` | `{schema}` |");
    }
    table
}

fn has_parameter(operation: &Operation, name: &str) -> bool {
    let mut parameters = operation.parameters.iter().flatten();
    parameters.any(|parameter| matches!(parameter, RefOr::T(parameter) if parameter.name == name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ROUTES;
    use crate::openapi::tests::{rendered, rendered_operations};

    #[test]
    fn every_stream_is_text_and_documents_its_events() {
        let api = rendered();
        let mut streams = 0;
        for (_, operation) in rendered_operations(&api) {
            let id = operation["operationId"].as_str().unwrap();
            let route = ROUTES.iter().find(|route| route.operation.id == id);
            if route.unwrap().operation.facts.holds == server::Holds::Stream {
                streams += 1;
                let response = &operation["responses"]["200"];
                assert_eq!(
                    response["content"][EVENT_STREAM]["schema"]["type"], "string",
                    "{id}"
                );
                assert_eq!(response["x-events"]["goaway"], reference("Goaway"), "{id}");
            }
        }
        assert_eq!(streams, EVENTS.len());
    }
}
