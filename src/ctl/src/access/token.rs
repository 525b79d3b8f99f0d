//! Implements the `token` command, which creates, lists, and revokes service tokens through the
//! REST API.

use std::env;

use client::Method;
use model::ServiceTokenId;
use serde_json::{Value, json};

use crate::confirmation::ask_to_continue;
use crate::context::Context;
use crate::exit::Exit;
use crate::flags::{Token, TokenCreate};
use crate::printable;
use crate::recipes::rest::{Document, call, plain, request, send_with_key};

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
            let json = call(context, Method::GET, "tokens", None).await?["items"].take();
            context.out.show(&Document { json, lines })
        }
        Token::Revoke { id } => {
            // We parse the ID here because clap would echo the value in its error, and people do
            // pass the token itself by mistake.
            let id: ServiceTokenId = id.parse().map_err(|_| {
                Exit::bad_args("invalid token ID; run \"quorate token list\" to find the ID")
            })?;
            send_with_key(request(context, Method::DELETE, &format!("tokens/{id}"))?).await?;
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
    let is_open = call(context, Method::GET, "me", None).await?["authentication"] == false;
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
        line(&json)
    );
    context.out.show(&Document {
        json,
        lines: |created| plain(&created["token"]) + "\n",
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
        Err(client::Error::Problem(problem)) if problem.code.as_deref() == Some("token-widens") => {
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
    let tokens = call(context, Method::GET, "tokens", None).await?;
    let namespaces: Vec<&str> = tokens["items"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|token| token["name"] == name && token["expired"] != true)
        .map(|token| token["namespace"].as_str().unwrap_or("default"))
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
    let path = "/v1/ns/default/sessions?limit=1";
    let sessions = call(context, Method::GET, path, None).await?;
    Ok(sessions["items"].get(0).is_some())
}

fn lines(tokens: &Value) -> String {
    tokens.as_array().into_iter().flatten().map(line).collect()
}

fn line(token: &Value) -> String {
    let [id, name] = ["id", "name"].map(|field| plain(&token[field]));
    let words =
        |field: &str| Some(Vec::from_iter(token[field].as_array()?.iter().map(plain)).join(" "));
    let keys = words("keys").map(|keys| format!(", keys {keys}"));
    let namespace = match token["namespace"].as_str() {
        Some(namespace) => namespace,
        None if keys.is_some() => "no namespace",
        None => "all namespaces",
    };
    let verb = if token["expired"] == true {
        "expired"
    } else if token["needs_rotation"] == true {
        "expires soon"
    } else {
        "expires"
    };
    let end = token["expires_at"].as_str().unwrap_or("never");
    let [scopes, keys] = [words("scopes"), keys].map(Option::unwrap_or_default);
    let optional = |label: &str, field: &str| {
        let text = token[field].as_str();
        text.map_or_else(String::new, |text| format!(", {label} {text}"))
    };
    let prefix = optional("prefix", "prefix");
    let creator = optional("created by", "created_by");
    format!("{id}, {name}, {namespace}, {verb} {end}, {scopes}{prefix}{keys}{creator}\n")
}
