//! Implements the `auth` command, which enables or disables authentication and checks whether it's
//! safe to enable.

use std::collections::HashMap;

use client::Method;
use rest_model::{AuthCheck, ServiceTokenDocument, ServiceTokens, SessionAtRisk};
use serde_json::{Value, json};

use crate::context::Context;
use crate::etcd_message::{ROLE_EXISTS, ROOT_LACKS_ROLE, has_message};
use crate::exit::Exit;
use crate::printable;
use crate::recipes::rest::{call, cell, get, get_from, parse, serving_members, show};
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
    let (json, sessions) = sessions_at_risk(context).await.map_err(|exit| {
        Exit::failed(format!(
            "failed to check whether enabling authentication would break any sessions: {}; use \
             --force to skip the check",
            exit.text.unwrap_or_default()
        ))
    })?;
    if !sessions.is_empty() {
        show(context, json, lines)?;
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
    let tokens = get::<ServiceTokens>(context, "tokens").await;
    switch_on(context).await?;
    match tokens {
        Ok(tokens) => eprint!("{}", unvetted_tokens(&tokens.items)),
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
fn unvetted_tokens(tokens: &[ServiceTokenDocument]) -> String {
    let is_unvetted = |token: &&ServiceTokenDocument| {
        let creator = token.created_by.as_ref();
        !token.expired && creator.is_none_or(|creator| creator.contains('#'))
    };
    let line = |token: &ServiceTokenDocument| {
        let (at, scopes) = (cell(token.created_at), token.scopes.join(" "));
        let text = format!("  {}, {}, created {at}, {scopes}", token.id, token.name);
        printable::line(&text) + "\n"
    };
    let listed: String = tokens.iter().filter(is_unvetted).map(line).collect();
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
        if !has_message(&error, ROOT_LACKS_ROLE) {
            return Err(error.into());
        }
        match client.role_add("root").await {
            Err(error) if !has_message(&error, ROLE_EXISTS) => {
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
    let (json, sessions) = sessions_at_risk(context).await?;
    show(context, json, lines)?;
    if sessions.is_empty() {
        Ok(())
    } else {
        Err(Exit::failed(WOULD_BREAK))
    }
}

/// Returns the document to print and the sessions that it lists.
async fn sessions_at_risk(context: &Context) -> Result<(Value, Vec<SessionAtRisk>), Exit> {
    let mut json = call(context, Method::GET, CHECK_PATH, None).await?;
    let AuthCheck { mut sessions } = parse(&json)?;
    // A client's OIDC token is only known to the members that the client talks to.
    if sessions.iter().any(is_unchecked) {
        for member in &serving_members(context).await? {
            match get_from(context, member, CHECK_PATH).await {
                Ok(other) => sessions = merge(sessions, other),
                Err(exit) => eprintln!(
                    "warning: failed to check sessions on member {}: {}",
                    member.name,
                    exit.text.unwrap_or_default()
                ),
            }
        }
        json["sessions"] = json!(sessions);
    }
    Ok((json, sessions))
}

const fn is_unchecked(session: &SessionAtRisk) -> bool {
    session.owner.is_some() && session.key.is_none()
}

/// Replaces each of the `sessions` that has no verdict with the verdict from the `other` member.
fn merge(sessions: Vec<SessionAtRisk>, other: AuthCheck) -> Vec<SessionAtRisk> {
    let verdicts = other.sessions.into_iter();
    let mut verdicts: HashMap<_, _> = verdicts
        .map(|session| (session.id.clone(), session))
        .collect();
    let merged = sessions.into_iter().filter_map(|session| {
        if is_unchecked(&session) {
            verdicts.remove(&session.id)
        } else {
            Some(session)
        }
    });
    merged.collect()
}

fn lines(check: &AuthCheck) -> String {
    let line = |SessionAtRisk { id, owner, key }: &SessionAtRisk| match (owner, key.as_deref()) {
        (Some(owner), Some(key)) => {
            format!("{id}: the access token for {owner} doesn't cover {key}\n")
        }
        (Some(owner), None) => format!(
            "{id}: the access token for {owner} has expired, has changed, or hasn't been used \
             recently\n"
        ),
        (None, key) => format!(
            "{id}: opened without an access token ({})\n",
            key.unwrap_or("no keys")
        ),
    };
    let mut text: String = check.sessions.iter().map(line).collect();
    if text.is_empty() {
        text += "All open sessions can still be renewed once authentication is enabled.\n";
    }
    text
}
