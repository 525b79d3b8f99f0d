//! Measures how the server handles reports from a fleet of a given size during a rollout.

use http::Method;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::limits::send;
use super::lock::{SESSIONS, Session, parse};
use super::plan::Plan;
use crate::connection::Rest;
use crate::load::{Operation, drive};
use crate::sample::{Failure, Sample};
use crate::servers::Server;

/// The number of concurrent reports. The fleet size must be a multiple of this.
const CONNECTIONS: usize = 20;
const SET: &str = "/v1/configs/bench/prod";

/// Measures reports from the given number of clients, each with its own session.
pub(super) async fn run(server: &Server, plan: &Plan, clients: usize) -> Result<Sample, Failure> {
    let mut rest = Rest::open(&server.endpoint()).await?;
    let releases = format!("{SET}/releases");
    send(
        &mut rest,
        Method::POST,
        &releases,
        Some(json!({"changes": {}})),
    )
    .await?;
    let mut starting = JoinSet::new();
    for endpoint in server.endpoints().iter().cycle().take(CONNECTIONS) {
        starting.spawn(Reporter::start(
            Rest::open(endpoint).await?,
            clients / CONNECTIONS,
        ));
    }
    let reporters = starting
        .join_all()
        .await
        .into_iter()
        .collect::<Result<_, _>>()?;
    // Without `allow_restarts`, the changing reports would keep restarting the bake.
    let release = json!({"changes": {}, "rollout": {"bake": "1h", "allow_restarts": true}});
    let mut rest = Rest::open(&server.endpoint()).await?;
    send(&mut rest, Method::POST, &releases, Some(release)).await?;
    let load = drive(reporters, || server.usage(), plan.window).await?;
    let mut rest = Rest::open(&server.endpoint()).await?;
    let rollout = send(&mut rest, Method::GET, &format!("{SET}/rollout"), None).await?;
    let rollout: Value = parse(&rollout)?;
    if rollout["state"] != "running" || rollout["selected"] != clients {
        return Err(Failure::broken(format!(
            "some clients are missing from the rollout: {rollout}"
        )));
    }
    Ok(load.plain_sample())
}

/// Sends a report for each of its clients in turn.
struct Reporter {
    rest: Rest,
    /// The session IDs, which double as the client names.
    sessions: Vec<String>,
    sent: usize,
}

impl Reporter {
    /// Opens the clients' sessions and sends an initial report for each one.
    async fn start(mut rest: Rest, clients: usize) -> Result<Self, Failure> {
        let mut sessions = Vec::new();
        for _ in 0..clients {
            let session = send(
                &mut rest,
                Method::POST,
                SESSIONS,
                Some(json!({"ttl": "1h"})),
            )
            .await?;
            sessions.push(parse::<Session>(&session)?.id);
        }
        let mut reporter = Self {
            rest,
            sessions,
            sent: 0,
        };
        for _ in 0..clients {
            reporter.call().await?;
        }
        Ok(reporter)
    }
}

impl Operation for Reporter {
    async fn call(&mut self) -> Result<(), Failure> {
        let session = &self.sessions[self.sent % self.sessions.len()];
        let round = self.sent / self.sessions.len();
        self.sent += 1;
        let report = json!({
            "session": session,
            "version": if round == 0 { 1 } else { 2 },
            "status": "applied",
            // This has to change every round, because an identical report doesn't cause a write.
            "has_health_check": round.is_multiple_of(2),
        });
        let path = format!("{SET}/clients/{session}");
        send(&mut self.rest, Method::PUT, &path, Some(report))
            .await
            .map(drop)
    }
}
