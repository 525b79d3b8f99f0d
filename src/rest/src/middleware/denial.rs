//! Explains why a request was denied, by adding the missing scope or role to the response.

use axum::response::{IntoResponse, Response};
use model::Identity;
use recipes::names::SessionId;
use serde::Deserialize;
use server::Callers;

use crate::operation::Target;
use crate::problem::documents::RequiredScope;
use crate::problem::{Kind, Problem};
use crate::request::resolved::Resolved;
use crate::state::Rest;

const FOREIGN_SESSION: &str = "the session belongs to another client (a token with a different \
     name counts as a different client); use the credentials that opened it, or open your own \
     session. Operators can break a claim with DELETE and ?force=true";

const ANONYMOUS_SESSION: &str = "the session has no owner because it was opened without \
     credentials; open a new session with your credentials";

#[derive(Deserialize)]
struct SessionParam {
    session: String,
}

/// If the response is [`Kind::PermissionDenied`], fills in the permission that was missing.
pub(crate) fn explain(rest: &Rest, resolved: &Resolved, mut response: Response) -> Response {
    let problem = response.extensions_mut().get_mut::<Problem>();
    let Some(problem) = problem.filter(|problem| problem.lacks_permission()) else {
        return response;
    };
    let missing = problem.extensions_mut().missing.take();
    // We only derive the missing permission from the operation if the handler didn't tell us what
    // it was.
    let request = missing.is_none().then_some(resolved);
    let target = request.map(|request| request.facts.target);
    let required = match missing {
        // The caller was denied read access to something other than the resource in the path:
        // either secrets or a lock in `If-Lock`.
        Some(missing) => Some((Callers::Readers, missing)),
        None => RequiredScope::for_request(resolved, rest.call().home())
            .map(|required| (resolved.facts.callers, required)),
    };
    let Some((callers, required)) = required else {
        return response;
    };
    if let Some(session) = request.and_then(used_session)
        && let Some(reason) = session_obstacle(rest, rest.call().identity(), &required, session)
    {
        return Problem::denied_because(reason).into_response();
    }
    let Some(token_grant) = rest.call().token_grant() else {
        let problem = required.role_problem(callers);
        if !target.is_some_and(Target::is_in_namespace) || resolved.namespace_or(None).is_some() {
            return problem.into_response();
        }
        let detail = format!(
            "{}; no namespace was specified, so \"default\" was used (select another with \
             /v1/ns/NAMESPACE/… or --ns)",
            problem.detail()
        );
        return Problem::new(Kind::PermissionDenied, detail).into_response();
    };
    if target.is_some_and(Target::is_in_namespace)
        && let Some(namespace) = resolved.namespace_or(token_grant.home.clone())
        && !token_grant.namespaces.contains(&namespace)
    {
        return required.namespace_denial(&namespace, &token_grant.namespaces);
    }
    match (&token_grant.identity.grant, target) {
        (Some(grant), Some(Target::Keys)) => {
            required.key_denial(grant.permissions(), &token_grant.keys, callers)
        }
        (Some(grant), Some(Target::Resource(_) | Target::Config)) => {
            required.name_denial(grant.permissions(), &token_grant.scopes)
        }
        _ => required.into_response(),
    }
}

/// Returns the session in the URL, if the caller is using it as its own session. A claim ID starts
/// with its session's ID.
fn used_session(request: &Resolved) -> Option<SessionId> {
    if request.facts.target == Target::Keys {
        return SessionId::parse(&request.query.peek::<SessionParam>()?.session).ok();
    }
    if request.facts.scope_verb != Some("acquire") {
        return None;
    }
    ["id", "session"]
        .into_iter()
        .find_map(|name| SessionId::parse(request.part(name).split('.').next()?).ok())
}

/// Explains why the caller isn't allowed to use `session`.
///
/// Only callers that have the `required` permissions get an explanation. Anyone else must not learn
/// that the session exists.
fn session_obstacle(
    rest: &Rest,
    caller: &Identity,
    required: &RequiredScope,
    session: SessionId,
) -> Option<String> {
    let auth = rest.handle().auth();
    if !required.allows_own_session(auth.current().current_permissions(caller).ok()?) {
        return None;
    }
    let owner = rest.handle().leases().info(session.lease())?.owner;
    if owner.is_empty() {
        return Some(ANONYMOUS_SESSION.to_owned());
    }
    if !caller.owns(&owner) {
        return Some(FOREIGN_SESSION.to_owned());
    }
    let key = auth.key_out_of_reach(caller, session.lease())?;
    Some(format!(
        "the key {:?} is attached to the session, but these credentials can't write it; use \
         credentials that cover it (for a service token, see \"quorate token create --keys\")",
        String::from_utf8_lossy(&key)
    ))
}
