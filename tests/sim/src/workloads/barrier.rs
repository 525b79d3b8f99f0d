//! A latch or a round opens only after all parties have sent their arrivals, although parties
//! crash, restart and repeat. No arrival is lost, and a waiter misses no release of a gate: either
//! would block the workload, which then fails the check of liveness.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::time::Duration;

use futures::future::join_all;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::context::{Context, ensure};
use crate::sdk::{Client, Request, Response, number};

const PARTIES: i64 = 3;
const ROUNDS: usize = 3;

/// The kind of barrier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Simple,
    Latch,
    Cyclic,
    /// A cyclic barrier that a client aborts at any moment.
    Aborted,
}

/// One use of a barrier, with a name of its own.
struct Run<'a> {
    context: &'a Context,
    name: String,
    /// Longer than the simulation, if there is one.
    ttl: Option<&'static str>,
    /// Number of parties that have begun to arrive in each round.
    arrived: [AtomicI64; ROUNDS],
}

pub(super) async fn run(context: &Context, kind: Kind) {
    context.add_goals(&["rounds"]);
    let [other, parties @ ..] = context.clients::<4>();
    while !context.is_done() {
        let ttl = other.rng().once_in(2).then_some("24h");
        let run = Run {
            context,
            name: other.unique(),
            ttl,
            arrived: Default::default(),
        };
        match kind {
            Kind::Simple => run.gate(&parties[0], &other).await,
            Kind::Latch => run.latch(&parties, &other).await,
            Kind::Cyclic => run.cyclic(&parties, None).await,
            Kind::Aborted => run.cyclic(&parties, Some(&other)).await,
        }
        context.reach("rounds");
    }
}

impl Run<'_> {
    /// The owner releases the gate only for a moment.
    async fn gate(&self, owner: &Client, waiter: &Client) {
        let path = format!("/barriers/{}", self.name);
        let hold = || Request::put(&path).idempotency_key(owner.unique());
        owner.send(&hold(), &[200, 201]).await;
        let request = |query: &str| Request::get(&format!("{path}?{query}"));
        let first = waiter.send(&request("wait=0s"), &[200, 409]).await;
        let is_released = AtomicBool::new(false);
        let release = async {
            owner.sleep_ms(1, 1500).await;
            is_released.store(true, Relaxed);
            let release = Request::delete(&path).idempotency_key(owner.unique());
            owner.send(&release, &[204]).await;
            owner.send(&hold(), &[200, 201]).await;
        };
        let wait = async {
            let end = wait_on(waiter, first, request).await;
            let is_right = end.status == 200 && is_released.load(Relaxed);
            ensure!(self.context, is_right, "{path} ends early with {end}");
        };
        tokio::join!(release, wait);
    }

    async fn latch(&self, parties: &[Client], waiter: &Client) {
        let path = &format!("/latches/{}", self.name);
        let count_downs = parties.iter().map(|party| async move {
            party.sleep_ms(0, 1000).await;
            let request = Request::put(&format!("{path}/parties/{}", party.name))
                .json(&json!({"count": PARTIES, "ttl": self.ttl}));
            self.arrived[0].fetch_add(1, Relaxed);
            party.send_late(2, request.clone());
            let latch = with_crashes(party, || party.send(&request, &[200])).await;
            self.check_arrivals(1, number(&latch.body["arrived"]));
        });
        let wait = async {
            let request = |query: &str| Request::get(&format!("{path}?{query}"));
            let end = with_crashes(waiter, || wait(waiter, request)).await;
            ensure!(self.context, end.status == 200, "{path} ends with {end}");
            self.check_arrivals(1, PARTIES);
        };
        tokio::join!(join_all(count_downs), wait);
        let latch = waiter.get(path).await;
        ensure!(self.context, latch["open"] == true, "{latch} has closed");
    }

    /// All parties pass exactly the rounds that have opened before the abort.
    async fn cyclic(&self, parties: &[Client], aborter: Option<&Client>) {
        let path = format!("/cyclic-barriers/{}", self.name);
        let abort = async {
            let Some(client) = aborter else { return ROUNDS };
            client.sleep_ms(0, 4000).await;
            let abort = Request::post(&format!("{path}/abort")).json(&json!({"reason": "failed"}));
            let barrier = client.send(&abort, &[200]).await.body;
            usize::try_from(number(&barrier["round"]) - 1).expect("rounds begin at 1")
        };
        let work = join_all(parties.iter().map(|party| self.pass_rounds(&path, party)));
        let (opened, passed) = tokio::join!(abort, work);
        ensure!(
            self.context,
            passed.iter().all(|rounds| *rounds == opened),
            "{path} has opened {opened} rounds, but its parties have passed {passed:?}"
        );
    }

    /// Returns the number of rounds that the party has passed.
    async fn pass_rounds(&self, path: &str, party: &Client) -> usize {
        for round in 1..=ROUNDS {
            party.sleep_ms(0, 1200).await;
            let request = |query: &str| {
                Request::put(&format!("{path}/parties/{}?{query}", party.name))
                    .json(&json!({"count": PARTIES, "round": round, "ttl": self.ttl}))
            };
            self.arrived[round - 1].fetch_add(1, Relaxed);
            party.send_late(2, request("wait=0s"));
            let end = with_crashes(party, || wait(party, request)).await;
            if end.status != 200 {
                let is_broken = end.body["code"] == "barrier-broken";
                ensure!(self.context, is_broken, "round {round} of {path}: {end}");
                return round - 1;
            }
            self.check_arrivals(round, PARTIES);
        }
        ROUNDS
    }

    fn check_arrivals(&self, round: usize, counted: i64) {
        let sent = self.arrived[round - 1].load(Relaxed);
        ensure!(
            self.context,
            counted <= sent,
            "{} counts {counted} parties in round {round}, but {sent} have arrived",
            self.name
        );
    }
}

/// Runs a step of a process that can crash during or after it. A restart begins the step again.
async fn with_crashes<F: Future>(client: &Client, step: impl Fn() -> F) -> F::Output {
    while client.rng().once_in(3) {
        let lifetime = Duration::from_millis(client.rng().between(0, 700));
        drop(timeout(lifetime, step()).await);
        client.sleep_ms(0, 500).await;
    }
    step().await
}

/// Waits as the SDKs do. `request` takes the query.
async fn wait(client: &Client, request: impl Fn(&str) -> Request) -> Response {
    let first = client.send(&request("wait=0s"), &[200, 409]).await;
    wait_on(client, first, request).await
}

async fn wait_on(
    client: &Client,
    mut last: Response,
    request: impl Fn(&str) -> Request,
) -> Response {
    let mut created = None;
    while last.body["code"] == "wait-timeout" {
        created = created.or_else(|| last.body.get("create_revision").and_then(Value::as_i64));
        let query = match created {
            Some(created) => format!("wait=500ms&create_revision={created}"),
            None => "wait=500ms".to_owned(),
        };
        // So that openings also fall between two requests.
        client.sleep_ms(0, 200).await;
        last = client.send(&request(&query), &[200, 409]).await;
    }
    last
}
