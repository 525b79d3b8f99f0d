//! Serves groups. A member stays in a group until it leaves, or until its session is closed or
//! expires.

mod events;

use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::LOCATION;
use axum::response::{IntoResponse, Response};
use coordination::{Keys, ReadAt, bytes_of, session};
use model::{KeyRange, KeyValue};
use recipes::group::{Join, JoinOutcome};
use recipes::names::SessionId;
use recipes::session::{NoSession, Session};
use recipes::{Resource, ResourceKind};
use rest_model::{Encoding, Lifetime, Named};
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use crate::lists::{Item, list_of};
use crate::lock::holder::{name_of_session, owner_of_session, session_of};
use crate::lock::if_lock::IfLock;
use crate::operation::Target;
use crate::problem::{Kind, Problem};
use crate::request::idempotency::IdempotencyKey;
use crate::request::path::MemberPath;
use crate::request::plain::Plain;
use crate::request::reply::reply;
use crate::request::value::{InputEncoding, RequestedEncoding};
use crate::request::wait;
use crate::routes::{Route, routes};
use crate::session::lifetime::timing_of_key;
use crate::session::new_session::{bodies, renew_if_retried};
use crate::session::participation::{Participation, WithNewSession, WithOpenSession};
use crate::state::Rest;

pub(crate) fn table() -> Vec<Route> {
    [
        routes! {
            Target::Resource(ResourceKind::Groups);
            create =>
                callers: Participants, effect: Write, holds: Nothing, scope: "acquire",
                audit: Routine, retry: IdempotencyKey;
            leave =>
                callers: Owners, effect: Free, holds: Nothing, scope: "acquire", audit: Routine,
                retry: Never;
            join =>
                callers: Owners, effect: Write, holds: Nothing, scope: "acquire", audit: Routine,
                retry: Harmless;
            show =>
                callers: Readers, effect: Read, holds: Nothing, scope: "read", audit: Read;
            events::subscribe =>
                callers: Readers, effect: Read, holds: Stream, scope: "read", audit: Read;
        },
        list(),
    ]
    .concat()
}

/// A group document is full once its members take up this many bytes of JSON. This is larger than a
/// page because groups aren't paginated.
const MEMBERS_BYTES_MAX: usize = 32 * 1024 * 1024;

/// The maximum number of members whose names we include in a group document, since each name costs
/// a read.
const NAMED_MAX: usize = 10_000;

bodies! {
    /// A request to join a group using an existing session. All fields are optional.
    #[schema(example = json!({"value": "10.0.0.7:8080"}))]
    MemberRequest,
    /// A request to open a new session and join a group with it.
    #[schema(example = json!({"ttl": "60s", "value": "10.0.0.7:8080"}))]
    MemberWithSession,
    {
        /// Data to share with other clients, such as this member's address. You can't change it
        /// after joining. Empty by default.
        value: Option<String>,
        /// How `value` is encoded. Defaults to `utf8`.
        encoding: Option<InputEncoding>,
        /// Whether to close the session when this member is removed from the group, provided the
        /// session holds nothing else. Defaults to `false` for an existing session, and is always
        /// `true` for a new one.
        #[schema(examples(true))]
        ends_session: Option<bool>,
    }
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub(crate) struct GroupMember {
    /// The ID of the member's session.
    #[schema(examples("694d805f7877a227"))]
    pub(crate) session: String,
    /// The name of the member's session, if it has one. Only included for the first 10,000 members,
    /// and never in events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    /// Who opened the session: a username, or `ISSUER#SUBJECT` for an access token. Omitted if
    /// authentication is disabled or you don't have permission to read the session. Only included
    /// for the first 10,000 members, and never in events.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("quorate#billing"))]
    pub(crate) owner: Option<String>,
    /// The value the member provided when it joined.
    #[schema(value_type = String, examples("10.0.0.7:8080"))]
    pub(crate) value: Value,
    /// How `value` is encoded.
    pub(crate) encoding: Encoding,
    /// The store revision at which the member joined.
    pub(crate) create_revision: i64,
}

/// A session's membership in a group.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Membership {
    /// The group name.
    #[schema(examples("workers"))]
    pub(crate) group: String,
    /// The member's session and value.
    #[serde(flatten)]
    pub(crate) member: GroupMember,
    /// The session's TTL and keepalive timing.
    #[serde(flatten)]
    pub(crate) lifetime: Lifetime,
    /// The group's URL path.
    #[schema(examples("/v1/groups/workers"))]
    pub(crate) resource: String,
    /// The store revision of this response.
    pub(crate) revision: i64,
}

/// A summary of a group, without its member list.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = GroupSummary)]
pub(crate) struct Group {
    /// The group's name, namespace, and path.
    #[serde(flatten)]
    pub(crate) named: Named,
    /// The number of members in the group.
    #[schema(examples(1))]
    pub(crate) size: i64,
    /// The store revision of this response.
    pub(crate) revision: i64,
}

/// A group, including its members.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct GroupState {
    /// A summary of the group.
    #[serde(flatten)]
    pub(crate) group: Group,
    /// The group's members, in the order they joined. The list is truncated at 32 MiB, in which
    /// case it has fewer entries than `size`.
    pub(crate) members: Vec<GroupMember>,
}

impl From<&KeyValue> for GroupMember {
    fn from(kv: &KeyValue) -> Self {
        let shown = RequestedEncoding::Auto.show(&kv.value);
        let value = shown.value;
        let encoding = shown.encoding;
        Self {
            session: session_of(kv),
            name: None,
            owner: None,
            value,
            encoding,
            create_revision: kv.create_revision.get(),
        }
    }
}

impl GroupState {
    fn new(group: &Resource, keys: &Keys) -> Self {
        let mut members: Vec<&KeyValue> = keys.iter().collect();
        members.sort_by_key(|kv| kv.create_revision);
        let size = i64::try_from(members.len()).unwrap_or(i64::MAX);
        let mut bytes = 0;
        let members = members
            .into_iter()
            .map(GroupMember::from)
            .take_while(|member| {
                let has_capacity = bytes < MEMBERS_BYTES_MAX;
                bytes += serde_json::to_vec(member).map_or(0, |text| text.len());
                has_capacity
            });
        let members = members.collect();
        Self {
            group: Group {
                named: Named::new(group),
                size,
                revision: keys.revision().get(),
            },
            members,
        }
    }
}

impl Item for Group {
    async fn read(
        at: ReadAt<'_>,
        _: &Rest,
        resource: Resource,
    ) -> Result<Option<Self>, node::Error> {
        let size = at.count(resource.prefix()).await?;
        Ok((size > 0).then(|| Self {
            named: Named::new(&resource),
            size,
            revision: at.revision.get(),
        }))
    }
}

list_of!(list, "/groups", "listGroups", "groups", Groups, Group);

/// Join a group. Opens a new session and adds it to the group as a member. Send keepalives to stay
/// in the group. The session closes when the membership ends.
#[utoipa::path(
    post,
    path = "/groups/{name}/members",
    operation_id = "joinGroup",
    tag = "groups",
    params(
        (
            "name" = String,
            Path,
            description = "The group name. Encode any slashes as `%2F`.",
            example = "workers"
        ),
        IfLock, IdempotencyKey,
    ),
    request_body = MemberWithSession,
    responses(
        (
            status = 201,
            description = "The session joined the group",
            body = Membership,
            headers(("Location" = String, description = "The URL path of the membership"))
        ),
        (
            status = 409,
            description = "`claim-lost`: an earlier attempt at this request succeeded, but its \
                 session has since expired or been closed"
        ),
    )
)]
pub(crate) async fn create(
    WithNewSession(request): WithNewSession<MemberWithSession>,
) -> Result<Response, Problem> {
    add_member(request).await
}

/// Join a group with an existing session. Adds a session you've already opened to the group. It
/// remains a member until you leave the group or the session expires or is closed.
#[utoipa::path(
    put,
    path = "/groups/{name}/members/{session}",
    operation_id = "joinGroupInSession",
    tag = "groups",
    params(
        (
            "name" = String,
            Path,
            description = "The group name. Encode any slashes as `%2F`.",
            example = "workers"
        ),
        ("session" = String, Path, description = "The ID of an open session."),
        IfLock,
    ),
    request_body = MemberRequest,
    responses(
        (
            status = 201,
            description = "The session joined the group",
            body = Membership,
            headers(("Location" = String, description = "The URL path of the membership"))
        ),
        (status = 200, description = "The session was already a member", body = Membership),
        (status = 404, description = "`session-not-found`"),
        (
            status = 409,
            description = "`claim-conflict`: the session is already a member with a \
             different value"
        ),
    )
)]
pub(crate) async fn join(
    WithOpenSession(request): WithOpenSession<MemberRequest>,
) -> Result<Response, Problem> {
    add_member(request).await
}

async fn add_member(request: Participation<MemberRequest>) -> Result<Response, Problem> {
    let Participation {
        rest,
        caller,
        resource: group,
        session,
        body,
    } = request;
    if session.opens_session() && body.ends_session == Some(false) {
        return Err(Problem::invalid(
            "`ends_session` cannot be false when joining with POST; open a session first, then \
             join with PUT",
        ));
    }
    let value = body
        .encoding
        .unwrap_or_default()
        .read(body.value.unwrap_or_default())?;
    let session =
        session::resolve(&rest.coordinator, session).map_err(Problem::from_write_error)?;
    let join = Join {
        prefix: group.prefix(),
        session: session.clone(),
        value,
        ends_session: body.ends_session.unwrap_or(false),
    };
    let (revision, outcome) = rest
        .handle()
        .run(caller.identity(), join)
        .await
        .map_err(Problem::from_write_error)?;
    let (kv, is_new) = match outcome {
        JoinOutcome::Joined { member, is_new } => (member, is_new),
        JoinOutcome::NoSession(why) => return Err(wait::absent(&session, why)),
        JoinOutcome::Conflict => {
            let detail = format!(
                "the session is already a member of group {} with a different value; leave the \
                 group first, or use a different session",
                group.name
            );
            return Err(Problem::new(Kind::ClaimConflict, detail));
        }
    };
    if !renew_if_retried(&rest, &caller, &session, kv.lease).await? {
        return Err(wait::absent(&session, NoSession::Expired));
    }
    // A request that opens a session gets a 201 even if `is_new` is false. That happens when a
    // repeated POST finds the member that the first attempt created.
    let status = if is_new || matches!(session, Session::New(_)) {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    };
    let membership = Membership {
        group: group.name.clone(),
        member: GroupMember::from(&kv),
        lifetime: timing_of_key(&rest, &kv),
        resource: group.url(),
        revision: revision.get(),
    };
    let location = format!(
        "{}/members/{}",
        group.url(),
        SessionId::from_lease(kv.lease)
    );
    Ok(reply(status, revision, [(LOCATION, location)], &membership))
}

/// Leave a group. Removes the member from the group. If its session was opened just for this
/// membership and holds nothing else, the session is also closed.
#[utoipa::path(
    delete,
    path = "/groups/{name}/members/{session}",
    operation_id = "leaveGroup",
    tag = "groups",
    params(
        (
            "name" = String,
            Path,
            description = "The group name. Encode any slashes as `%2F`.",
            example = "workers"
        ),
        ("session" = String, Path, description = "The ID of the member's session."),
    ),
    responses((status = 204, description = "The session left the group, or wasn't a member"))
)]
pub(crate) async fn leave(
    State(rest): State<Rest>,
    Plain(
        caller,
        MemberPath {
            resource: group,
            session,
        },
    ): Plain<MemberPath>,
) -> Result<Response, Problem> {
    let key = recipes::lock::contender_key(&group.prefix(), session.lease());
    rest.handle()
        .run(caller.0, recipes::lock::Unlock { key, token: None })
        .await
        .map_err(Problem::from_write_error)?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Get a group. Returns the group's current members. If no one has joined, the list is empty.
#[utoipa::path(
    get,
    path = "/groups/{name}",
    operation_id = "getGroup",
    tag = "groups",
    params(
        (
            "name" = String,
            Path,
            description = "The group name. Encode any slashes as `%2F`.",
            example = "workers"
        ),
    ),
    responses((status = 200, description = "The group and its members", body = GroupState))
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    Plain(caller, group): Plain,
) -> Result<Response, Problem> {
    let keys = rest
        .coordinator
        .keys(&caller, KeyRange::prefix(group.prefix()))
        .await
        .map_err(Problem::from_read_error)?;
    let bytes = bytes_of(keys.iter());
    let mut state = rest
        .coordinator
        .render(&caller, bytes, || GroupState::new(&group, &keys))
        .await;
    let at = rest.coordinator.latest(&caller);
    let prefix = group.prefix();
    for member in state.members.iter_mut().take(NAMED_MAX) {
        member.name = name_of_session(at, &group.namespace, &member.session).await;
        member.owner = SessionId::parse(&member.session)
            .ok()
            .and_then(|id| owner_of_session(at, &group.namespace, id.lease(), &prefix));
    }
    let bytes = bytes
        + state
            .members
            .iter()
            .flat_map(|member| member.name.iter().chain(&member.owner))
            .map(String::len)
            .sum::<usize>();
    let response = || reply(StatusCode::OK, keys.revision(), [], &state);
    Ok(rest.coordinator.render(&caller, bytes, response).await)
}
