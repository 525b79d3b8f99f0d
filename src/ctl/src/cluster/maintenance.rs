//! Implements the `alarm`, `defrag`, `move-leader`, and `downgrade` commands.

use etcd_client::pb::alarm_request::AlarmAction;
use etcd_client::pb::downgrade_request::DowngradeAction;
use etcd_client::pb::{AlarmRequest, AlarmResponse, AlarmType, DowngradeRequest};

use crate::cluster::endpoint::endpoints;
use crate::context::Context;
use crate::exit::{Exit, text_of};
use crate::flags::{Defrag, Downgrade, Positional};
use crate::number::unsigned;
use crate::show::Confirmation;
use crate::spinner;
use crate::stdout::write;

const ALL: AlarmRequest = AlarmRequest {
    action: AlarmAction::Get as i32,
    member_id: 0,
    alarm: AlarmType::None as i32,
};

pub(crate) async fn alarms(context: &Context) -> Result<(), Exit> {
    context
        .out
        .show_message(&context.client()?.alarm(ALL).await?)
}

/// Disarms all alarms, one at a time.
pub(crate) async fn disarm(context: &Context) -> Result<(), Exit> {
    let all = context.client()?.alarm(ALL).await?;
    let mut cleared = AlarmResponse {
        header: all.header,
        alarms: Vec::new(),
    };
    for alarm in all.alarms {
        let action = AlarmAction::Deactivate.into();
        let request = AlarmRequest {
            action,
            member_id: alarm.member_id,
            alarm: alarm.alarm,
        };
        let response = context.client()?.alarm(request).await?;
        cleared.header = response.header;
        cleared.alarms.extend(response.alarms);
    }
    context.out.show_message(&cleared)
}

pub(crate) async fn defrag(context: &Context, flags: &Defrag) -> Result<(), Exit> {
    let mut failed = false;
    for endpoint in endpoints(context, flags.cluster).await? {
        let member = context.client()?.only(&endpoint)?;
        match spinner::during(&format!("Defragmenting {endpoint}"), member.defragment()).await {
            Ok(_) => write(format!("Finished defragmenting etcd member[{endpoint}]\n").as_bytes())?,
            Err(error) => {
                failed = true;
                eprintln!(
                    "Failed to defragment etcd member[{endpoint}] ({})",
                    text_of(&error)
                );
            }
        }
    }
    if failed {
        Err(Exit::already_reported().suspecting_connection())
    } else {
        Ok(())
    }
}

/// Transfers leadership to another member. Only the leader accepts this request, so the endpoints
/// must include the leader.
pub(crate) async fn move_leader(context: &Context, words: &Positional) -> Result<(), Exit> {
    let [target] = &words.words[..] else {
        return Err(Exit::bad_args("move-leader command needs 1 argument"));
    };
    let target = unsigned(target, 16).map_err(Exit::bad_args)?;
    let endpoints = &context.config.endpoints;
    for endpoint in endpoints {
        let client = context.client()?.only(endpoint)?;
        let status = client.status().await?;
        let own = status.header.map_or(0, |header| header.member_id);
        if own == status.leader {
            client.move_leader(target).await?;
            return write(
                format!("Leadership transferred from {own:x} to {target:x}\n").as_bytes(),
            );
        }
    }
    Err(Exit::bad_args(format!(
        "no leader endpoint given at [{}]",
        endpoints.join(" ")
    )))
}

pub(crate) async fn downgrade(context: &Context, task: &Downgrade) -> Result<(), Exit> {
    let (action, name, words) = match task {
        Downgrade::Validate(words) => (DowngradeAction::Validate, "validate", &words.words[..]),
        Downgrade::Enable(words) => (DowngradeAction::Enable, "enable", &words.words[..]),
        Downgrade::Cancel => (DowngradeAction::Cancel, "cancel", &[][..]),
    };
    let version = match (action, words) {
        (DowngradeAction::Cancel, _) => String::new(),
        (_, [version]) => version.clone(),
        (_, []) => return Err(Exit::bad_args("TARGET_VERSION not provided")),
        (_, _) => return Err(Exit::bad_args("too many arguments")),
    };
    let response = context
        .client()?
        .downgrade(DowngradeRequest {
            action: action.into(),
            version,
        })
        .await?;
    let text = format!(
        "Downgrade {name} success, cluster version {}",
        response.version
    );
    context
        .out
        .show(&Confirmation::new(text, response.header, &response))
}
