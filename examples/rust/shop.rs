//! A small shop with axum. `examples/README.md` describes what it does.

use std::env;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use quorate_client::{BoxError, Error, Grant, Message, Quorate, Settings};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

#[derive(Deserialize)]
struct Config {
    greeting: String,
    work_millis: u64,
}

#[derive(Clone)]
struct Shop {
    q: Quorate,
    settings: Settings<Config>,
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();
    let address = format!("127.0.0.1:{}", env::var("PORT").unwrap_or("8080".into()));
    let mut builder = Quorate::builder();
    if let Ok(seconds) = env::var("SESSION_TTL") {
        let ttl = Duration::from_secs(seconds.parse()?);
        builder = builder.ttl(ttl);
    }
    let q = builder.build()?;

    let shop = Shop {
        q: q.clone(),
        settings: q.config("shop/prod").await?,
    };
    let app = Router::new()
        .route("/health", get(StatusCode::OK))
        .route("/greeting", get(greeting))
        .route("/restock", post(restock))
        .route("/orders", post(order))
        .with_state(shop.clone());

    let mut terminate = signal(SignalKind::terminate())?;
    q.election("reporter").run(address.as_str(), report)?;
    q.queue("orders")
        .work(move |order| shop.clone().ship(order))
        .workers(4)
        .max_attempts(5)
        .await?;
    axum::serve(TcpListener::bind(&address).await?, app)
        .with_graceful_shutdown(async move {
            terminate.recv().await;
        })
        .await?;
    q.close().await;
    Ok(())
}

impl Shop {
    async fn work(&self) {
        sleep(Duration::from_millis(self.settings.values().work_millis)).await;
    }

    async fn ship(self, order: Message) -> Result<(), BoxError> {
        self.work().await;
        log(json!({ "event": "order", "order": order.text(), "attempt": order.attempt }));
        Ok(())
    }
}

async fn report(term: Grant) -> Result<(), BoxError> {
    log(json!({ "event": "lead-began", "token": term.token() }));
    term.lost().await;
    log(json!({ "event": "lead-ended", "token": term.token() }));
    Ok(())
}

async fn greeting(State(shop): State<Shop>) -> Response {
    respond(json!({ "greeting": shop.settings.values().greeting }))
}

async fn restock(State(shop): State<Shop>) -> Result<Response, StatusCode> {
    let held = shop
        .q
        .lock("stock")
        .wait(Duration::from_secs(10))
        .await
        .map_err(status)?;
    let token = held.token();
    log(json!({ "event": "restock-began", "token": token }));
    tokio::select! {
        () = shop.work() => {}
        _ = held.lost() => {}
    }
    log(json!({ "event": "restock-ended", "token": token }));
    held.release().await.map_err(status)?;
    Ok(respond(json!({ "token": token })))
}

async fn order(State(shop): State<Shop>, text: String) -> Result<StatusCode, StatusCode> {
    shop.q.queue("orders").send(text).await.map_err(status)?;
    Ok(StatusCode::ACCEPTED)
}

fn status(error: Error) -> StatusCode {
    tracing::warn!(%error, "request failed");
    match error {
        Error::LockHeld(_) => StatusCode::CONFLICT,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

fn respond(body: Value) -> Response {
    ([(CONTENT_TYPE, "application/json")], body.to_string()).into_response()
}

fn log(event: Value) {
    println!("{event}");
}
