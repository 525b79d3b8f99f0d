//! Implements `elect` within a namespace. The version for etcdctl and `--raw` is in `keys/lock.rs`.

use std::time::{Duration, Instant};

use futures::TryStreamExt;
use tokio::sync::watch;

use crate::child_process::Leftovers;
use crate::context::Context;
use crate::exit::Exit;
use crate::flags::Campaign;
use crate::recipes::leader_health::LeaderHealth;
use crate::recipes::lock::{Claims, Hold, check_connection, clean_up, connect, show_claim};
use crate::recipes::probe::Probe;
use crate::recipes::rest::escaped;
use crate::recipes::role::Role;

/// Campaigns in an election and leads for as long as the user's command runs. If there's no
/// command, leads until a signal arrives.
pub(crate) async fn campaign(
    context: &Context,
    name: &str,
    value: &[u8],
    flags: &Campaign,
) -> Result<(), Exit> {
    let (role, current) = watch::channel(Role::Standby);
    if let Some(address) = &flags.probe {
        Probe(current.clone()).listen(address).await?;
    }
    let client = connect(context, flags.ttl).await?;
    let claims = Claims {
        client: &client,
        lock: None,
        path: format!("elections/{}/candidates", escaped(name)),
    };
    let mut hold = Hold::new(
        context,
        claims,
        flags.ttl,
        &flags.exec,
        Leftovers::End,
        role,
    )?;
    let mut began = Instant::now();
    let mut election = client.election(name);
    if let Some(script) = flags.health.clone() {
        let health = LeaderHealth {
            script,
            has_command: !flags.exec.is_empty(),
            role: current,
            ttl: Duration::from_secs(flags.ttl.unsigned_abs()),
        };
        let wait = context.claim_flags.wait.unwrap_or(Duration::MAX);
        tokio::select! {
            result = health.until_pass(wait) => result?,
            result = hold.interrupted() => return result,
        }
        election = election.health(move || health.clone().check());
    }
    let campaigns_again = flags.probe.is_some() && flags.exec.is_empty();
    let result = loop {
        match hold.once(|| election.campaign(value), value, began).await {
            Err(exit) if exit.is_loss && campaigns_again => {
                eprintln!("{}; campaigning again", exit.text.unwrap_or_default());
                began = Instant::now();
            }
            result => break result,
        }
    };
    clean_up(&result, &flags.exec, hold.close()).await;
    result.map_err(|exit| hold.with_history_hint(exit, "election", name))
}

/// Prints each new leader and each new value that the leader publishes.
pub(crate) async fn observe(context: &Context, name: &str, prefix: &str) -> Result<(), Exit> {
    let client = context.sdk()?;
    check_connection(client).await?;
    let mut leaders = client.election(name).observe();
    let mut shown = None;
    while let Some(leader) = leaders.try_next().await? {
        if leader != shown
            && let Some(leader) = &leader
        {
            let key = format!("{prefix}/{}", leader.id.as_deref().unwrap_or_default());
            show_claim(context, &key, leader.value(), leader.token)?;
        }
        shown = leader;
    }
    Ok(())
}
