//! Implements the `token` command, which creates, lists, and revokes service tokens through the
//! REST API.

use std::env;

use client::Method;
use model::ServiceTokenId;
use rest_model::{Kind, Listing, MeDocument, ServiceTokenDocument, ServiceTokens};
use serde_json::{Value, json};

use crate::confirmation::ask_to_continue;
use crate::context::Context;
use crate::exit::{Exit, kind_of};
use crate::flags::{Token, TokenCreate};
use crate::printable;
use crate::recipes::rest::{call, cell, delete_existing, get, parse, request, show, show_each};

const MOVES_A_SERVICE: &str = "Warning: there are open sessions in the \"default\" namespace, \
     but this access token is for a different namespace. If you give the token to a running \
     service, replicas with and without it will use different namespaces and could hold the same \
     lock at the same time.\n\
     To keep the service in its current namespace, use --namespace default. To move it, stop all \
     of its replicas first.";

pub(crate) async fn run(context: &Context, task: &Token) -> Result<(), Exit> {
    match task {
        Token::Create(flags) => create(context, flags).await,
        Token::List => {
            let tokens: ServiceTokens<Value> = get(context, "tokens").await?;
            show_each(context, tokens.items, line)
        }
        Token::Revoke { id } => {
            // We parse the ID here because clap would echo the value in its error, and people do
            // pass the token itself by mistake.
            let id: ServiceTokenId = id.parse().map_err(|_| {
                Exit::bad_args("invalid token ID; run \"quorate token list\" to find the ID")
            })?;
            delete_existing(context, &format!("tokens/{id}")).await?;
            Ok(())
        }
    }
}

/// Creates a service token. Only the token goes to stdout, so that scripts can capture it.
async fn create(context: &Context, flags: &TokenCreate) -> Result<(), Exit> {
    // The operator's own namespace must not leak into a token that's only meant for certain keys.
    let inherited = env::var_os("QUORATE_NAMESPACE").filter(|_| flags.keys.is_none());
    let inherited = inherited.as_ref().map(|name| name.to_string_lossy());
    let namespace = flags.namespace.as_deref().or(inherited.as_deref());
    let is_open = !get::<MeDocument>(context, "me").await?.authentication;
    if !flags.yes {
        let mut warning = namespace_change_warning(context, &flags.name, namespace).await?;
        if warning.is_none() && is_open && could_move_a_service(context, namespace).await? {
            warning = Some(MOVES_A_SERVICE.to_owned());
        }
        if let Some(warning) = warning {
            confirm(&warning)?;
        }
    }
    if is_open {
        eprintln!("Warning: scopes aren't enforced until you run \"quorate auth enable\".");
    }
    let body = json!({
        "name": flags.name,
        "namespace": namespace,
        "keys": flags.keys,
        "prefix": flags.prefix,
        "scopes": flags.scope,
        "expires_in": flags.expires,
    });
    let json = send_creation(context, flags, body).await?;
    eprintln!(
        "Created {}Save this access token now. It won't be shown again.",
        line(&parse(&json)?)
    );
    show(context, json, |created: &ServiceTokenDocument| {
        cell(created.token.as_ref()) + "\n"
    })
}

/// Sends the request, and repeats it with `widen` if the member asks for confirmation and the user
/// gives it. We can't send `widen` up front for `--yes`, because 0.1 members reject the field.
async fn send_creation(
    context: &Context,
    flags: &TokenCreate,
    mut body: Value,
) -> Result<Value, Exit> {
    match request(context, Method::POST, "tokens")?.json(&body).await {
        Err(client::Error::Problem(problem)) if kind_of(&problem) == Some(Kind::TokenWidens) => {
            if !flags.yes {
                confirm(&format!("Warning: {}.", printable::line(&problem.detail)))?;
            }
            body["widen"] = true.into();
            call(context, Method::POST, "tokens", Some(&body)).await
        }
        response => Ok(response?.json()?),
    }
}

fn confirm(warning: &str) -> Result<(), Exit> {
    eprintln!("{warning}");
    ask_to_continue().map_err(|error| Exit::failed(error.to_string()))
}

/// Returns a warning if the service already has unexpired tokens, but none for the new token's
/// namespace.
///
/// We treat a cluster-wide token as a token for `default`, because that's the namespace where its
/// locks are acquired.
async fn namespace_change_warning(
    context: &Context,
    name: &str,
    namespace: Option<&str>,
) -> Result<Option<String>, Exit> {
    let wanted = namespace.unwrap_or("default");
    let tokens: ServiceTokens = get(context, "tokens").await?;
    let namespaces: Vec<&str> = tokens
        .items
        .iter()
        .filter(|token| token.name == name && !token.expired)
        .map(|token| token.namespace.as_deref().unwrap_or("default"))
        .collect();
    if namespaces.contains(&wanted) {
        return Ok(None);
    }
    Ok(namespaces.first().map(|current| {
        format!(
            "Warning: service {name} already has an access token that acquires locks in \
             namespace \"{current}\", but the new token would use \"{wanted}\". Replicas with \
             different tokens could hold the same lock at the same time.\n\
             To keep the service in its current namespace, use --namespace {current}. To move \
             it, stop all of its replicas first."
        )
    }))
}

/// Returns `true` if the token is for a namespace other than `default`, and `default` has open
/// sessions. Clients without tokens use `default`, and a member can't tell whether the new token is
/// meant for one of those clients.
async fn could_move_a_service(context: &Context, namespace: Option<&str>) -> Result<bool, Exit> {
    if matches!(namespace, None | Some("default")) {
        return Ok(false);
    }
    let sessions: Listing<Value> = get(context, "/v1/ns/default/sessions?limit=1").await?;
    Ok(!sessions.items.is_empty())
}

fn line(token: &ServiceTokenDocument) -> String {
    let ServiceTokenDocument { id, name, .. } = token;
    let keys = (!token.keys.is_empty()).then(|| token.keys.join(" "));
    let namespace = match &token.namespace {
        Some(namespace) => namespace,
        None if keys.is_some() => "no namespace",
        None => "all namespaces",
    };
    let verb = if token.expired {
        "expired"
    } else if token.needs_rotation {
        "expires soon"
    } else {
        "expires"
    };
    let end = token
        .expires_at
        .map_or_else(|| "never".to_owned(), |time| time.to_string());
    let scopes = token.scopes.join(" ");
    let details: String = [
        ("prefix", &token.prefix),
        ("keys", &keys),
        ("created by", &token.created_by),
    ]
    .into_iter()
    .filter_map(|(label, text)| Some(format!(", {label} {}", text.as_ref()?)))
    .collect();
    format!("{id}, {name}, {namespace}, {verb} {end}, {scopes}{details}\n")
}
