//! A configuration that is released by one and followed by many. A service takes what it can use,
//! and keeps the rest as it was.
//!
//! `cargo run --example config_push -- http://127.0.0.1:2379`

use anyhow::{Context, Result};
use client::http::Request;
use client::{Options, Quorate};
use serde_json::{Value, json};
use tokio::sync::mpsc;

const SET: &str = "example/test";

async fn release(q: &Quorate, changes: Value) -> Result<()> {
    q.request(
        Request::post(format!("/v1/configs/{SET}/releases")),
        json!({ "changes": changes }),
    )
    .await?;
    Ok(())
}

/// Returns the sizes that the service had, one after the other.
async fn run(endpoint: &str) -> Result<Vec<u64>> {
    let q = Quorate::with(Options {
        endpoints: vec![endpoint.to_owned()],
        ..Options::default()
    })?;
    release(&q, json!({"size": 5})).await?;
    let (resized, mut sizes) = mpsc::channel(8);
    let apply = move |values: &Value| {
        let size = values["size"]
            .as_u64()
            .filter(|size| *size > 0)
            .ok_or("the size is a number above 0")?;
        Ok(resized.try_send(size)?)
    };
    let _settings = q.config(SET, apply).await?;
    release(&q, json!({"size": 0})).await?;
    release(&q, json!({"size": 6})).await?;
    let mut seen = Vec::new();
    while seen.last() != Some(&6) {
        seen.push(
            sizes
                .recv()
                .await
                .context("the configuration is followed no more")?,
        );
    }
    Ok(seen)
}

#[tokio::main]
async fn main() -> Result<()> {
    let endpoint = std::env::args()
        .nth(1)
        .unwrap_or("http://127.0.0.1:2379".to_owned());
    println!("the sizes were {:?}", run(&endpoint).await?);
    Ok(())
}
