//! Implements the `auth` command, which enables or disables authentication and checks whether it's
//! safe to enable.

use std::collections::HashMap;

use client::Method;
use etcd_client::Error;
use serde_json::Value;

use crate::context::Context;
use crate::exit::Exit;
use crate::printable;
use crate::recipes::rest::{Document, call, get_from, plain, serving_members};
use crate::stdout::write;

const CHECK_PATH: &str = "cluster/auth-check";

const WOULD_BREAK: &str = "enabling authentication now would break the sessions listed above; \
     first restart their clients with access tokens that grant access to the keys they use (if a \
     client uses a password or certificate, check its roles instead). If a client has already \
     stopped, wait for its session to expire or run `quorate session end ID`";

pub(crate) async fn status(context: &Context) -> Result<(), Exit> {
    context
        .out
        .show_message(&context.client()?.auth_status().await?)
}

/// Enables authentication, unless that would break a session. etcdctl doesn't check.
pub(crate) async fn enable_checked(context: &Context) -> Result<(), Exit> {
    if context.is_etcdctl || context.client()?.auth_status().await?.enabled {
        return switch_on(context).await;
    }
    let json = sessions_at_risk(context).await.map_err(|exit| {
        Exit::failed(format!(
            "failed to check whether enabling authentication would break any sessions: {}; use \
             --force to skip the check",
            exit.text.unwrap_or_default()
        ))
    })?;
    if sessions(&json).next().is_some() {
        context.out.show(&Document { json, lines })?;
        return Err(Exit::failed(format!(
            "{WOULD_BREAK}, or use --force to enable authentication anyway"
        )));
    }
    enable(context).await
}

/// Enables authentication, and lists the access tokens that anyone could have created.
pub(crate) async fn enable(context: &Context) -> Result<(), Exit> {
    if context.is_etcdctl {
        return switch_on(context).await;
    }
    // We may not have the credentials to list them afterward.
    let tokens = call(context, Method::GET, "tokens", None).await;
    switch_on(context).await?;
    match tokens {
        Ok(tokens) => eprint!("{}", unvetted_tokens(&printable::json(&tokens))),
        Err(exit) => eprintln!(
            "warning: failed to list the existing access tokens, so review them with \"quorate \
             token list\": {}",
            exit.text.unwrap_or_default()
        ),
    }
    Ok(())
}

/// Describes the valid tokens that no logged-in user created, or returns nothing if there are none.
///
/// Users can only log in while authentication is enabled. Access tokens work either way, so a token
/// that was created by another token (whose subject is `ISSUER#NAME`) is listed too.
fn unvetted_tokens(tokens: &Value) -> String {
    let is_unvetted = |token: &&Value| {
        let creator = token["created_by"].as_str();
        token["expired"] != true && creator.is_none_or(|creator| creator.contains('#'))
    };
    let line = |token: &Value| {
        let [id, name, at] = ["id", "name", "created_at"].map(|field| plain(&token[field]));
        let scopes = token["scopes"].as_array().into_iter().flatten();
        let scopes = Vec::from_iter(scopes.map(plain)).join(" ");
        format!("  {id}, {name}, created {at}, {scopes}\n")
    };
    let tokens = tokens["items"].as_array().into_iter().flatten();
    let listed: String = tokens.filter(is_unvetted).map(line).collect();
    if listed.is_empty() {
        return listed;
    }
    format!(
        "Anyone could have created these access tokens while authentication was disabled, and \
         they still work:\n{listed}Revoke any that you don't recognize with \"quorate token \
         revoke ID\".\n"
    )
}

/// Sends the request that enables authentication. If the only thing missing is the `root` role, we
/// add it first.
async fn switch_on(context: &Context) -> Result<(), Exit> {
    let client = context.client()?;
    if let Err(error) = client.auth_enable().await {
        let is_role =
            |error: &Error| error.to_string() == "etcdserver: root user does not have root role";
        if !is_role(&error) {
            return Err(error.into());
        }
        match client.role_add("root").await {
            Err(error) if error.to_string() != "etcdserver: role name already exists" => {
                return Err(error.into());
            }
            Ok(_) | Err(_) => {}
        }
        client.user_grant_role("root", "root").await?;
        client.auth_enable().await?;
    }
    write(b"Authentication Enabled\n")
}

pub(crate) async fn disable(context: &Context) -> Result<(), Exit> {
    context.client()?.auth_disable().await?;
    write(b"Authentication Disabled\n")
}

/// Prints the sessions that enabling authentication would break, and fails if there are any.
pub(crate) async fn check(context: &Context) -> Result<(), Exit> {
    let json = sessions_at_risk(context).await?;
    let is_safe = sessions(&json).next().is_none();
    context.out.show(&Document { json, lines })?;
    is_safe
        .then_some(())
        .ok_or_else(|| Exit::failed(WOULD_BREAK))
}

async fn sessions_at_risk(context: &Context) -> Result<Value, Exit> {
    let mut json = call(context, Method::GET, CHECK_PATH, None).await?;
    // A client's OIDC token is only known to the members that the client talks to.
    if sessions(&json).any(is_unchecked) {
        for member in &serving_members(context).await? {
            match get_from(context, member, CHECK_PATH).await {
                Ok(other) => json["sessions"] = merge(&json, &other),
                Err(exit) => eprintln!(
                    "warning: failed to check sessions on member {}: {}",
                    member.name,
                    exit.text.unwrap_or_default()
                ),
            }
        }
    }
    Ok(json)
}

fn sessions(check: &Value) -> impl Iterator<Item = &Value> {
    check["sessions"].as_array().into_iter().flatten()
}

fn is_unchecked(session: &Value) -> bool {
    session["owner"].is_string() && session["key"].is_null()
}

/// Returns the sessions in `check`. If `check` has no verdict for a session, we use the verdict
/// from the `other` member.
fn merge(check: &Value, other: &Value) -> Value {
    let verdicts: HashMap<_, _> = sessions(other)
        .map(|session| (&session["id"], session))
        .collect();
    let merged = sessions(check).filter_map(|session| {
        if is_unchecked(session) {
            verdicts.get(&session["id"]).copied()
        } else {
            Some(session)
        }
    });
    merged.cloned().collect()
}

fn lines(check: &Value) -> String {
    let line = |session: &Value| {
        let id = plain(&session["id"]);
        match (session["owner"].as_str(), session["key"].as_str()) {
            (Some(owner), Some(key)) => {
                format!("{id}: the access token for {owner} doesn't cover {key}\n")
            }
            (Some(owner), None) => format!(
                "{id}: the access token for {owner} has expired, has changed, or hasn't been \
                 used recently\n"
            ),
            (None, key) => format!(
                "{id}: opened without an access token ({})\n",
                key.unwrap_or("no keys")
            ),
        }
    };
    let mut text: String = sessions(check).map(line).collect();
    if text.is_empty() {
        text += "All open sessions can still be renewed once authentication is enabled.\n";
    }
    text
}
