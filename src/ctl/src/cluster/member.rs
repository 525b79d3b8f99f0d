//! Implements the `member` command, which lists, adds, removes, updates, and promotes members.

use etcd_client::pb::{
    Member as Known, MemberAddRequest, MemberListRequest, MemberUpdateRequest, ResponseHeader,
};
use prost::Message;

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::{Member, MemberAdd, MemberList};
use crate::number::member_id;
use crate::show::go_format::quoted;
use crate::show::{Confirmation, Format};
use crate::stdout::write;

pub(crate) async fn run(context: &Context, task: &Member) -> Result<(), Exit> {
    let client = context.client()?;
    let confirmation = match task {
        Member::List(flags) => return list(context, flags).await,
        Member::Add(flags) => return add(context, flags).await,
        Member::Remove(words) => {
            let id = only_id(&words.words)?;
            let response = client.member_remove(id).await?;
            changed(
                "removed from",
                id,
                response.header,
                &response.members,
                &response,
            )
        }
        Member::Update(flags) => {
            let id = only_id(&flags.words)?;
            let response = client
                .member_update(MemberUpdateRequest {
                    id,
                    peer_ur_ls: urls(&flags.peer_urls)?,
                })
                .await?;
            changed(
                "updated in",
                id,
                response.header,
                &response.members,
                &response,
            )
        }
        Member::Promote(words) => {
            let id = only_id(&words.words)?;
            let response = client.member_promote(id).await?;
            changed(
                "promoted in",
                id,
                response.header,
                &response.members,
                &response,
            )
        }
    };
    context.out.show(&confirmation)
}

async fn list(context: &Context, flags: &MemberList) -> Result<(), Exit> {
    let linearizable = match flags.consistency.as_str() {
        "l" => true,
        "s" => false,
        other => {
            return Err(Exit::bad_feature(format!(
                "unknown consistency flag {other:?}"
            )));
        }
    };
    context.out.show_message(
        &context
            .client()?
            .member_list(MemberListRequest { linearizable })
            .await?,
    )
}

async fn add(context: &Context, flags: &MemberAdd) -> Result<(), Exit> {
    let name = match &flags.words[..] {
        [] => return Err(Exit::bad_args("member name not provided")),
        [name] => name,
        _ => return Err(Exit::bad_args("too many arguments")),
    };
    let peer_ur_ls = urls(&flags.peer_urls)?;
    let request = MemberAddRequest {
        peer_ur_ls: peer_ur_ls.clone(),
        is_learner: flags.learner,
    };
    let response = context.client()?.member_add(request).await?;
    let added = response.member.clone().unwrap_or_default();
    let confirmation = changed(
        "added to",
        added.id,
        response.header,
        &response.members,
        &response,
    );
    context.out.show(&Confirmation {
        added: response.member.clone(),
        ..confirmation
    })?;
    if context.out.format != Format::Simple {
        return Ok(());
    }
    let named = |member: &Known| {
        let name = if member.id == added.id {
            name.clone()
        } else {
            member.name.clone()
        };
        member
            .peer_ur_ls
            .iter()
            .map(move |url| format!("{name}={url}"))
            .collect::<Vec<_>>()
    };
    let cluster = response
        .members
        .iter()
        .flat_map(named)
        .collect::<Vec<_>>()
        .join(",");
    let [name, cluster, urls] =
        [name.as_str(), &cluster, &peer_ur_ls.join(",")].map(|text| quoted(text.as_bytes()));
    let settings = format!(
        "\nETCD_NAME={name}\nETCD_INITIAL_CLUSTER={cluster}\n\
         ETCD_INITIAL_ADVERTISE_PEER_URLS={urls}\nETCD_INITIAL_CLUSTER_STATE=\"existing\"\n"
    );
    write(settings.as_bytes())
}

fn changed(
    what: &str,
    id: u64,
    header: Option<ResponseHeader>,
    members: &[Known],
    message: &impl Message,
) -> Confirmation {
    let cluster = header.map_or(0, |header| header.cluster_id);
    let text = format!("Member {id:16x} {what} cluster {cluster:16x}");
    Confirmation {
        members: Some(members.to_vec()),
        ..Confirmation::new(text, header, message)
    }
}

fn only_id(words: &[String]) -> Result<u64, Exit> {
    let [id] = words else {
        return Err(Exit::bad_args("member ID is not provided"));
    };
    member_id(id)
}

/// Parses a comma-separated list of peer URLs.
fn urls(list: &str) -> Result<Vec<String>, Exit> {
    let urls: Vec<_> = list
        .split(',')
        .filter(|url| !url.is_empty())
        .map(str::to_owned)
        .collect();
    if urls.is_empty() {
        Err(Exit::bad_args("member peer urls not provided"))
    } else {
        Ok(urls)
    }
}
