//! Two candidates for one post: the first leads until it resigns, then the other one does.
//!
//! `cargo run --example leader_election -- http://127.0.0.1:2379`

use anyhow::{Context, Result};
use client::{Options, Quorate};

/// Waits to lead, and resigns. Returns what all others saw meanwhile, and the fencing token.
async fn lead(q: Quorate, name: &'static str) -> Result<(String, i64)> {
    let held = q.elect("example", name).await?;
    // This work is dropped if another candidate could lead.
    let seen = held
        .run(q.leader("example"))
        .await??
        .context("nobody leads")?;
    let token = held.token;
    held.release().await?;
    Ok((seen.value, token))
}

/// Returns who led, in order.
async fn run(endpoint: &str) -> Result<Vec<String>> {
    let mut candidates = Vec::new();
    for name in ["anna", "bert"] {
        let options = Options {
            endpoints: vec![endpoint.to_owned()],
            name: name.to_owned(),
            ..Options::default()
        };
        candidates.push(tokio::spawn(lead(Quorate::with(options)?, name)));
    }
    let mut led = Vec::new();
    for candidate in candidates {
        led.push(candidate.await??);
    }
    led.sort_by_key(|(_, token)| *token);
    Ok(led.into_iter().map(|(name, _)| name).collect())
}

#[tokio::main]
async fn main() -> Result<()> {
    let endpoint = std::env::args()
        .nth(1)
        .unwrap_or("http://127.0.0.1:2379".to_owned());
    println!(
        "led, one after the other: {}",
        run(&endpoint).await?.join(", ")
    );
    Ok(())
}
