//! Four clients add to one counter, one at a time: a lock with a fencing token, by which each write
//! is guarded.
//!
//! `cargo run --example mutex -- http://127.0.0.1:2379`

use anyhow::{Context, Result};
use client::http::Request;
use client::{Options, Quorate};

const CLIENTS: usize = 4;
const ROUNDS: usize = 5;
const COUNTER: &str = "/v1/kv/example/counter";

async fn add(q: Quorate) -> Result<()> {
    for _ in 0..ROUNDS {
        let held = q.lock("example/mutex").await?;
        let found = q.request(Request::get(COUNTER), ()).await?;
        let before: usize = found.body().as_str().context("no text")?.parse()?;
        // The members refuse the write of a holder that was away for too long, and whose lock
        // another one has.
        let guard = format!("\"example/mutex\";token={}", held.token);
        q.request(
            Request::put(COUNTER).header("If-Lock", guard),
            (before + 1).to_string(),
        )
        .await?;
        held.release().await?;
    }
    Ok(())
}

/// Returns the counter.
async fn run(endpoint: &str) -> Result<String> {
    let client = || {
        Quorate::with(Options {
            endpoints: vec![endpoint.to_owned()],
            ..Options::default()
        })
    };
    let q = client()?;
    q.request(Request::put(COUNTER), "0").await?;
    let tasks = (0..CLIENTS)
        .map(|_| Ok(tokio::spawn(add(client()?))))
        .collect::<Result<Vec<_>>>()?;
    for task in tasks {
        task.await??;
    }
    Ok(q.request(Request::get(COUNTER), ())
        .await?
        .body()
        .as_str()
        .context("no text")?
        .to_owned())
}

#[tokio::main]
async fn main() -> Result<()> {
    let endpoint = std::env::args()
        .nth(1)
        .unwrap_or("http://127.0.0.1:2379".to_owned());
    println!(
        "{CLIENTS} clients, {ROUNDS} rounds each: the counter is {}",
        run(&endpoint).await?
    );
    Ok(())
}
