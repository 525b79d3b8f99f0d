//! Group membership.

use http::Method;
use serde::Deserialize;
use serde_json::Value;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::client::Quorate;
use crate::error::Result;
use crate::holder::Holder;
use crate::protocol::encoding::value_body;
use crate::protocol::event::Event;
use crate::protocol::request::parse;
use crate::protocol::session::SessionUse;
use crate::protocol::stream::Updates;
use crate::protocol::time::Backoff;
use crate::remote::Remote;

impl Quorate {
    /// Returns a handle to the group called `name`.
    pub fn group(&self, name: &str) -> Group {
        Group(Remote::new(self, "groups", name))
    }
}

/// A set of clients that are currently running.
#[derive(Clone, Debug)]
pub struct Group(Remote);

/// A guard that keeps the client in a [`Group`] for as long as it's held.
#[derive(Debug)]
#[must_use = "dropping this value ends your membership in the group"]
pub struct Membership {
    stop: DropGuard,
    task: JoinHandle<()>,
}

/// A member as a group's event stream describes it.
#[derive(Deserialize)]
struct Member {
    create_revision: u64,
    #[serde(flatten)]
    holder: Holder,
}

impl Membership {
    /// Leaves the group. This waits up to one second for a cluster member to respond, and then
    /// finishes in the background.
    pub async fn leave(self) {
        drop(self.stop);
        let _ = self.task.await;
    }
}

impl Group {
    /// Joins the group with the given `value`, such as this client's address.
    ///
    /// The client stays in the group until it leaves or starts shutting down. It rejoins
    /// automatically if it loses its session or another client removes it.
    ///
    /// # Errors
    ///
    /// Fails with the usual [request errors](crate::Error#request-errors).
    pub async fn join(&self, value: impl AsRef<[u8]>) -> Result<Membership> {
        let mut body = value_body(value.as_ref());
        // The client can only tell that it has been removed if the removal closes its session.
        body["ends_session"] = true.into();
        let session = self.register(&body).await?;
        let stop = self.0.client.context.closing.child_token();
        let task = tokio::spawn(self.clone().stay(session, body, stop.clone()));
        Ok(Membership {
            stop: stop.drop_guard(),
            task,
        })
    }

    /// Returns the group's current members.
    ///
    /// # Errors
    ///
    /// Fails with the usual [request errors](crate::Error#request-errors).
    pub async fn members(&self) -> Result<Vec<Holder>> {
        self.0.get().await?.field("members")
    }

    /// Returns a stream that yields the group's full member list, once at the start and again after
    /// every change.
    pub fn observe(&self) -> Updates<Vec<Holder>> {
        let request = self
            .0
            .request(Method::GET, "/events")
            .header("quorate-members", "changes");
        // The list outlives each connection, since a resumed stream doesn't repeat it.
        let mut members = Vec::new();
        self.0.client.context.watch_stream(request, move |events| {
            let lists = events.iter().map(|event| apply(event, &mut members));
            lists.filter_map(Result::transpose).collect()
        })
    }

    async fn register(&self, body: &Value) -> Result<SessionUse> {
        let context = &self.0.client.context;
        context.check_open()?;
        let session = context.dedicated_session();
        let suffix = format!("/members/{}", session.id);
        let request = self.0.request(Method::PUT, &suffix).json(body);
        context
            .within(context.options().timeout, Box::pin(session.send(request)))
            .await?;
        Ok(session)
    }

    async fn stay(self, mut session: SessionUse, body: Value, stop: CancellationToken) {
        let mut backoff = Backoff::background();
        let rejoin = async {
            loop {
                session.ending.wait().await;
                let transport = &self.0.client.context.transport;
                tokio::join!(backoff.wait(), transport.wait_to_reopen());
                match self.register(&body).await {
                    Ok(next) => {
                        session = next;
                        backoff.reset();
                    }
                    Err(error) => self.0.client.context.report(&self.0.resource, &error),
                }
            }
        };
        stop.run_until_cancelled(rejoin).await;
        session.discard().await;
    }
}

/// Applies `event` to `members` and returns the new list, or `None` for an unrelated event.
fn apply(event: &Event, members: &mut Vec<Member>) -> Result<Option<Vec<Holder>>> {
    match event.name.as_str() {
        "members" => *members = parse(&event.data["members"])?,
        "joined" => members.push(parse(&event.data)?),
        "left" => {
            let left: Member = parse(&event.data)?;
            members.retain(|member| {
                member.create_revision != left.create_revision
                    || member.holder.session != left.holder.session
            });
        }
        _ => return Ok(None),
    }
    Ok(Some(
        members.iter().map(|member| member.holder.clone()).collect(),
    ))
}
