//! Implements the `session` command, which lists and closes sessions. Closing a session releases
//! everything it holds.

use client::Method;
use rest_model::Session as SessionDocument;

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::Session;
use crate::recipes::rest::{cell, list, list_item, request, send_with_key, show_each};

pub(crate) async fn run(context: &Context, task: &Session) -> Result<(), Exit> {
    match task {
        Session::List => show_each(context, list(context, "sessions").await?, line),
        Session::End { ids, force } => {
            let query = if *force { "?force=true" } else { "" };
            for id in ids {
                let path = format!("sessions/{id}{query}");
                send_with_key(request(context, Method::DELETE, &path)?).await?;
            }
            Ok(())
        }
    }
}

/// Formats a session's ID, TTL, name, and owner (if it has one).
fn line(session: &SessionDocument) -> String {
    let name = cell(session.name.as_deref().map(list_item));
    let mut fields = vec![session.id.clone(), cell(session.lifetime.ttl), name];
    fields.extend(session.owner.as_deref().map(list_item));
    fields.join(", ") + "\n"
}
