//! What locks and elections share: the wait for a grant, and the checks of their holders.
//!
//! A client counts a lock as its own from the response until it stops its work, at the latest at
//! its deadline. Such times of conflicting claims never overlap, and their tokens rise.

use parking_lot::Mutex;
use serde_json::Value;
use testkit::checker::history::Hold;

use super::context::{Context, ensure};
use crate::sdk::{Client, Event, Events, Request, Session, number, text};

/// Number of permits of each lock. An exclusive claim takes all, and a reader takes one.
pub(super) const PERMITS: u64 = 3;

/// Sends a claim until it holds, and returns its document. Returns `None` at the deadline.
pub(super) async fn acquire(session: &Session, request: &Request) -> Option<Value> {
    let client = session.client();
    let granted = async {
        loop {
            let response = client.send(request, &[200, 201, 202, 409]).await;
            match response.status {
                200 | 201 => return response.body,
                202 => session.granted().await,
                _ => {}
            }
            client.rest(1, 50).await;
        }
    };
    session.run(granted).await
}

/// Runs `work` as the holder of `claim`. The session's stream must not report a loss meanwhile.
/// Returns the time of the hold, for a comparison with the store's log.
pub(super) async fn hold(
    context: &Context,
    session: &Session,
    claim: &Value,
    work: impl Future<Output = ()>,
) -> Hold {
    let token = number(&claim["token"]);
    let from = context.cluster.trace.now();
    let is_lost = tokio::select! {
        biased;
        _ = session.run(work) => false,
        () = session.lost(token) => true,
    };
    ensure!(context, !is_lost, "a working holder loses {claim}");
    context.reach("holds");
    let key = text(&claim["etcd_key"]);
    let (folder, _) = key.rsplit_once('/').expect("a key in a folder");
    Hold {
        prefix: format!("{folder}/"),
        key,
        token,
        from,
        revision: number(&claim["revision"]),
        until: context.cluster.trace.now(),
    }
}

/// All grants of a workload, as its clients saw them.
#[derive(Default)]
pub(super) struct Grants {
    all: Mutex<Vec<Grant>>,
    /// Pairs of tokens that an observer got directly after each other.
    successions: Mutex<Vec<(i64, i64)>>,
}

#[derive(Debug)]
struct Grant {
    lock: &'static str,
    permits: u64,
    token: i64,
    is_held: bool,
}

impl Grants {
    /// Checks a grant against the present holders and the earlier ones.
    pub(super) fn begin(&self, context: &Context, lock: &'static str, permits: u64, token: i64) {
        let mut all = self.all.lock();
        let mut used = permits;
        for other in all.iter().filter(|other| other.lock == lock) {
            ensure!(
                context,
                other.permits + permits <= PERMITS || other.token < token,
                "token {token} comes after {other:?}"
            );
            if other.is_held {
                used += other.permits;
            }
        }
        ensure!(
            context,
            used <= PERMITS,
            "token {token} gets {lock}, which other clients count as theirs"
        );
        all.push(Grant {
            lock,
            permits,
            token,
            is_held: true,
        });
    }

    pub(super) fn end(&self, token: i64) {
        for grant in self.all.lock().iter_mut() {
            grant.is_held &= grant.token != token;
        }
    }

    /// Follows the holders at `path` for ever. `token_in` reads the token of a holder's event.
    pub(super) async fn observe(
        &self,
        context: &Context,
        client: &Client,
        path: &str,
        token_in: impl Fn(&str, &Value) -> Option<i64>,
    ) {
        let mut events = Events::new(client, path);
        let mut last = None;
        loop {
            match events.next().await {
                Event::Start => last = None,
                Event::Named(name, _) if name == "reset" => last = None,
                Event::Named(name, data) => {
                    if let Some(token) = token_in(&name, &data)
                        && let Some(last) = last.replace(token)
                    {
                        self.successions.lock().push((last, token));
                        context.reach("events");
                    }
                }
                Event::Heartbeat | Event::NotFound => {}
            }
        }
    }

    /// Checks that the observer got the holders in order, and missed none without a `reset`.
    pub(super) fn check_observed(&self, context: &Context) {
        let all = self.all.lock();
        for &(last, next) in self.successions.lock().iter() {
            let is_missed = |grant: &Grant| last < grant.token && grant.token < next;
            ensure!(
                context,
                last <= next && !all.iter().any(is_missed),
                "the stream goes from token {last} to {next}"
            );
        }
    }
}
