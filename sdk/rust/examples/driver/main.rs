//! Turns lines of JSON into SDK calls. The driver protocol is described in `sdk/tests/README.md`.

mod calls;
mod command;
mod guard;
mod member;
mod models;
mod workers;

use std::collections::HashMap;

use opentelemetry::Context;
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::FutureExt;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::SdkTracerProvider;
use quorate_client::testing::Member;
use quorate_client::{BoxError, Builder, Quorate, Token};
use serde_json::json;
use tokio::sync::mpsc;

use crate::calls::{Call, Grants};
use crate::command::Command;

/// How many commands can be queued for one call before the driver blocks and stops reading its
/// input.
const FOLLOW_UPS_MAX: usize = 16;

fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt()
        .with_ansi(false)
        .with_writer(std::io::stderr)
        .init();
    opentelemetry::global::set_tracer_provider(SdkTracerProvider::builder().build());
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    let mut client = Builder::default().build()?;
    let mut test_member: Option<Member> = None;
    let mut trace = Context::new();
    let mut running = HashMap::new();
    let grants = Grants::default();
    for line in std::io::stdin().lines() {
        let command = Command(serde_json::from_str(&line?)?);
        match command.verb() {
            "start_member" => match runtime.block_on(member::start()) {
                Ok(started) => {
                    command.emit("member", json!({ "url": started.url() }));
                    test_member = Some(started);
                }
                Err(error) => command.fail(&error),
            },
            "member" => match runtime.block_on(member::act(&mut test_member, &client, &command)) {
                Ok(()) => command.say("done"),
                Err(error) => command.fail(&error),
            },
            // Like a real service's, the client is built inside the runtime.
            "open" => {
                match runtime.block_on(async { builder(&command, test_member.as_ref()).build() }) {
                    Ok(opened) => {
                        client = opened;
                        running.clear();
                        let parent = (
                            "traceparent".to_owned(),
                            command.text("traceparent").to_owned(),
                        );
                        trace = TraceContextPropagator::new().extract(&HashMap::from([parent]));
                        command.say("open");
                    }
                    Err(error) => command.fail(&error),
                }
            }
            _ if !running.contains_key(command.text("id")) => {
                let (sender, follow_ups) = mpsc::channel(FOLLOW_UPS_MAX);
                let id = command.text("id").to_owned();
                let call = Call {
                    follow_ups,
                    grants: grants.clone(),
                };
                let task = runtime.spawn(
                    call.run(client.clone(), command)
                        .with_context(trace.clone()),
                );
                running.insert(id, (sender, task));
            }
            "cancel" => {
                running[command.text("id")].1.abort();
                command.say("cancelled");
            }
            _ => drop(running[command.text("id")].0.blocking_send(command.clone())),
        }
    }
    Ok(())
}

fn builder(command: &Command, test_member: Option<&Member>) -> Builder {
    let mut builder = match test_member {
        Some(member) => member.builder(),
        None => Quorate::builder().endpoints(command.texts("endpoints")),
    };
    for field in command.fields() {
        let text = command.text(field);
        builder = match field {
            "endpoints_in_order" => builder.endpoints_in_order(command.get(field) == Some(true)),
            "namespace" => builder.namespace(text),
            "name" => builder.name(text),
            "ttl" => builder.ttl(command.duration(field)),
            "timeout" => builder.timeout(command.duration(field)),
            "ca" => builder.ca_file(text),
            "session_dir" => builder.session_dir(text),
            "user" => builder.user(text, command.text("password")),
            "token_file" => {
                let file = text.to_owned();
                builder.token(Token::new(move || {
                    std::future::ready(std::fs::read_to_string(&file).map_err(Into::into))
                }))
            }
            _ => builder,
        };
    }
    let command = command.clone();
    builder.on_state(move |state| {
        command.emit(
            "state",
            json!({ "state": format!("{state:?}").to_lowercase() }),
        )
    })
}
