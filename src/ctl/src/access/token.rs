//! Command `token`: creates, lists and revokes service tokens through the REST API.

use client::Method;
use serde_json::{Value, json};

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::{Token, TokenCreate};
use crate::recipes::rest::{Document, call, plain, request, send_with_key};

pub(crate) async fn run(context: &Context, task: &Token) -> Result<(), Exit> {
    match task {
        Token::Create(flags) => create(context, flags).await,
        Token::List => {
            let json = call(context, Method::GET, "tokens", None).await?["items"].take();
            context.out.show(&Document { json, lines })
        }
        Token::Revoke { id } => {
            send_with_key(request(context, Method::DELETE, &format!("tokens/{id}"))?).await?;
            Ok(())
        }
    }
}

/// Prints only the token on stdout, so that a script can capture it.
async fn create(context: &Context, flags: &TokenCreate) -> Result<(), Exit> {
    if call(context, Method::GET, "me", None).await?["authentication"] == false {
        eprintln!("Warning: members ignore tokens until you run `quorate auth enable`.");
    }
    let body = json!({
        "name": flags.name,
        "namespace": flags.namespace,
        "prefix": flags.prefix,
        "scopes": flags.scope,
        "expires_in": flags.expires,
    });
    let json = call(context, Method::POST, "tokens", Some(&body)).await?;
    eprintln!(
        "Created {}Store the token now: you cannot read it again.",
        line(&json)
    );
    context.out.show(&Document {
        json,
        lines: |created| plain(&created["token"]) + "\n",
    })
}

fn lines(tokens: &Value) -> String {
    tokens.as_array().into_iter().flatten().map(line).collect()
}

fn line(token: &Value) -> String {
    let [id, name] = ["id", "name"].map(|field| plain(&token[field]));
    let namespace = token["namespace"].as_str().unwrap_or("all namespaces");
    let verb = if token["expired"] == true {
        "expired"
    } else if token["needs_rotation"] == true {
        "expires soon"
    } else {
        "expires"
    };
    let end = token["expires_at"].as_str().unwrap_or("never");
    let scopes = token["scopes"].as_array().into_iter().flatten();
    let scopes = scopes.map(plain).collect::<Vec<_>>().join(" ");
    let optional = |label: &str, field: &str| {
        let text = token[field].as_str();
        text.map_or_else(String::new, |text| format!(", {label} {text}"))
    };
    let prefix = optional("prefix", "prefix");
    let creator = optional("created by", "created_by");
    format!("{id}, {name}, {namespace}, {verb} {end}, {scopes}{prefix}{creator}\n")
}
