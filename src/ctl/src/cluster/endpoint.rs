//! Implements the `endpoint` command, which reports each endpoint's health, status, or checksum.

use std::time::Instant;

use client::{Method, Quorate};
use etcd_client::pb::alarm_request::AlarmAction;
use etcd_client::pb::{AlarmRequest, AlarmType, MemberListRequest};
use etcd_client::request::get;
use etcd_client::{Client, Code, Error};
use serde_json::Value;

use crate::context::Context;
use crate::etcd_message::{ANONYMOUS, has_message};
use crate::exit::{Exit, text_of};
use crate::flags::{Endpoint, EndpointTask};
use crate::show::{Format, Hashes, Health, Healths, Statuses};
use crate::spinner;

pub(crate) async fn run(context: &Context, flags: &Endpoint) -> Result<(), Exit> {
    let endpoints = endpoints(context, flags.cluster).await?;
    match flags.task {
        EndpointTask::Health => health(context, &endpoints).await,
        EndpointTask::Status => status(context, &endpoints).await,
        EndpointTask::Hashkv { rev } => hashes(context, &endpoints, rev).await,
    }
}

/// Returns the endpoints given in the flags, or those of every member if `of_cluster` is set.
pub(crate) async fn endpoints(context: &Context, of_cluster: bool) -> Result<Vec<String>, Exit> {
    if !of_cluster {
        return Ok(context.config.endpoints.clone());
    }
    let members = context
        .client()?
        .member_list(MemberListRequest { linearizable: true })
        .await
        .map_err(|error| {
            Exit::failed(format!(
                "failed to fetch endpoints from etcd cluster member list: {}",
                text_of(&error)
            ))
            .suspecting_connection()
        })?;
    Ok(members
        .members
        .into_iter()
        .flat_map(|member| member.client_ur_ls)
        .collect())
}

async fn health(context: &Context, endpoints: &[String]) -> Result<(), Exit> {
    let is_anonymous = context.config.user.is_none() && context.config.token.is_none();
    let mut request = Vec::new();
    for endpoint in endpoints {
        let client = context.client()?.only(endpoint)?;
        let sdk = is_anonymous.then(|| context.sdk_at(endpoint));
        let endpoint = endpoint.clone();
        request.push(tokio::spawn(async move {
            let began = Instant::now();
            let error = ill(&client, sdk).await;
            Health {
                endpoint,
                took: began.elapsed(),
                error,
            }
        }));
    }
    let mut found = Vec::new();
    for one in request {
        found.push(one.await.map_err(|error| Exit::failed(error.to_string()))?);
    }
    let healths = Healths(found);
    if context.out.format == Format::Simple {
        for health in &healths.0 {
            if let Some(error) = &health.error {
                eprintln!(
                    "{} is unhealthy: failed to commit proposal: {error}",
                    health.endpoint
                );
            }
        }
    }
    context.out.show(&healths)?;
    if healths.0.iter().any(|health| health.error.is_some()) {
        Err(Exit::failed("unhealthy cluster").suspecting_connection())
    } else {
        Ok(())
    }
}

/// Returns what's wrong with a member, if anything. A member is unhealthy if a quorum read fails or
/// an alarm is active.
///
/// Container health checks have no credentials, so their reads would be denied and would flood the
/// audit log. Callers without credentials pass an `sdk`, which we use to query the equivalent
/// `/health` endpoint. If that fails, we fall back to the read, because the port may only serve
/// gRPC.
async fn ill(client: &Client, sdk: Option<Result<Quorate, Exit>>) -> Option<String> {
    let http_error = match sdk {
        Some(Ok(sdk)) => match sdk.request(Method::GET, "/health").await {
            Ok(page) if page.json().is_ok_and(|it: Value| it["health"] == "true") => return None,
            Ok(_) => Some("/health returned a page that isn't from a member".to_owned()),
            Err(error) => Some(error.to_string()),
        },
        Some(Err(exit)) => exit.text,
        None => None,
    };
    let is_denied = |error: &Error| error.code() == Some(Code::PermissionDenied);
    match client.range(get("health")).await {
        Err(error) if has_message(&error, ANONYMOUS) => {
            return Some(http_error.unwrap_or_else(|| error.to_string()));
        }
        Err(error) if !is_denied(&error) => return Some(text_of(&error)),
        Ok(_) | Err(_) => {}
    }
    let all = AlarmRequest {
        action: AlarmAction::Get.into(),
        member_id: 0,
        alarm: AlarmType::None.into(),
    };
    match client.alarm(all).await {
        Ok(response) if response.alarms.is_empty() => None,
        Ok(response) => {
            let names: Vec<_> = response
                .alarms
                .iter()
                .map(|alarm| alarm.alarm().as_str_name())
                .collect();
            Some(format!("Active Alarm(s): {} ", names.join(" ")))
        }
        Err(error) if is_denied(&error) => None,
        Err(_) => Some("Unable to fetch the alarm list".to_owned()),
    }
}

async fn status(context: &Context, endpoints: &[String]) -> Result<(), Exit> {
    let (found, failed) = query_each(context, endpoints, "status", async |member| {
        member.status().await
    })
    .await?;
    context.out.show(&Statuses(found))?;
    if failed.is_some() {
        Err(Exit::already_reported().suspecting_connection())
    } else {
        Ok(())
    }
}

async fn hashes(context: &Context, endpoints: &[String], revision: i64) -> Result<(), Exit> {
    let (found, failed) = query_each(context, endpoints, "hash", async |member| {
        spinner::during("Hashing keys", member.hash_kv(revision)).await
    })
    .await?;
    context.out.show(&Hashes(found))?;
    failed.map_or(Ok(()), |error| Err(error.into()))
}

/// Queries each endpoint for `subject`, printing any errors. Returns each response paired with its
/// endpoint, along with the last error.
async fn query_each<T>(
    context: &Context,
    endpoints: &[String],
    subject: &str,
    request: impl AsyncFn(Client) -> Result<T, Error>,
) -> Result<(Vec<(String, T)>, Option<Error>), Exit> {
    let mut found = Vec::new();
    let mut failed = None;
    for endpoint in endpoints {
        match request(context.client()?.only(endpoint)?).await {
            Ok(response) => found.push((endpoint.clone(), response)),
            Err(error) => {
                eprintln!(
                    "Failed to get the {subject} of endpoint {endpoint} ({})",
                    text_of(&error)
                );
                failed = Some(error);
            }
        }
    }
    Ok((found, failed))
}
