//! Enforces a namespace's quotas on writes per second, streams, and waiters.
//!
//! Keepalives, lock releases, and an administrator's configuration changes never count toward the
//! quotas. When authentication is enabled, requests don't count either if the caller has no
//! permissions in the namespace. A rejected write only counts against the caller that sent it.

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use configuration::set::ConfigSet;
use coordination::config::rollout;
use model::{Identity, KeyRange, PermissionKind};
use recipes::config::part;
use recipes::names::Namespace;
use server::audit::Category;
use server::{Allowance, Call, Callers, Effect, Holds, NamespaceQuotas, QuotaSlot};

use crate::events::framing::keep_with_stream;
use crate::operation::{Facts, Target};
use crate::problem::{Kind, Problem};
use crate::request::resolved::Resolved;
use crate::request::wait;
use crate::state::RestState;

/// What one request has taken from its namespace's quotas.
pub(crate) struct Charge {
    namespace: String,
    quotas: NamespaceQuotas,
    has_counted_write: bool,
    slot: Option<QuotaSlot>,
    /// What's left of each quota, for the response headers.
    allowances: Vec<Allowance>,
}

impl Charge {
    /// Returns an empty charge if any quotas of `namespace` apply to the request.
    pub(crate) fn applicable(
        rest: &RestState,
        call: &Call,
        request: &Resolved,
        namespace: &str,
    ) -> Option<Self> {
        if request.facts.effect.is_exempt() {
            return None;
        }
        let quotas = rest.quota_usage.quotas(rest.handle(), namespace)?;
        let subject = call.identity();
        let applies = may_use(rest, subject, namespace, request.facts)
            && !is_admin_config_change(rest, subject, namespace, request);
        applies.then(|| Self {
            namespace: namespace.to_owned(),
            quotas,
            has_counted_write: false,
            slot: None,
            allowances: Vec::new(),
        })
    }

    /// Counts the request, and rejects it if it exceeds a quota.
    pub(crate) async fn take(
        &mut self,
        rest: &RestState,
        call: &Call,
        request: &Resolved,
        body: &mut Body,
    ) -> Result<(), Problem> {
        let (subject, namespace) = (call.identity(), &self.namespace);
        let Facts {
            effect, mut holds, ..
        } = request.facts;
        if effect == Effect::Write {
            if holds == Holds::Waiter
                && self.quotas.limits_waiters()
                && !wait::is_requested(call, request, body).await?
            {
                holds = Holds::Nothing;
            }
            match self.quotas.admit_write(&subject.user) {
                Ok(remaining) => self.allowances.extend(remaining.into_iter().flatten()),
                Err(_) if is_rollout_report(rest, subject, namespace, request).await => {
                    return Ok(());
                }
                Err(rate) => {
                    return Err(rate_exceeded(namespace, rate.allowance).by_limit(rate.limit));
                }
            }
            self.has_counted_write = true;
        }
        let taken = self.quotas.take_slot(holds, effect);
        if let Some((slot, allowance)) = taken.map_err(|full| slots_exceeded(namespace, full))? {
            self.slot = Some(slot);
            self.allowances.push(allowance);
        }
        Ok(())
    }

    /// Gives back what the request turned out not to need, and adds the remaining quota to the
    /// response.
    pub(crate) fn settle(self, mut response: Response) -> Response {
        if self.has_counted_write && is_refusal(response.status()) {
            self.quotas.refund_write();
        }
        Allowance::write_headers(&self.allowances, response.headers_mut());
        match self.slot {
            // Only a stream keeps its slot once the response has started.
            Some(slot) => keep_with_stream(response, || slot),
            None => response,
        }
    }
}

/// Returns whether a write was rejected as invalid or unauthorized, as opposed to just losing a
/// race with another write.
fn is_refusal(status: StatusCode) -> bool {
    status.is_client_error()
        && !matches!(
            status,
            StatusCode::CONFLICT | StatusCode::PRECONDITION_FAILED
        )
}

/// Returns whether the caller can read (or, for a write, modify) any keys in the namespace. A
/// caller that can't will be rejected anyway, and must not use up the namespace's quotas.
fn may_use(rest: &RestState, subject: &Identity, namespace: &str, facts: Facts) -> bool {
    const TO_CHANGE: &[PermissionKind] = &[
        PermissionKind::Write,
        PermissionKind::Participate,
        PermissionKind::Acknowledge,
        PermissionKind::Publish,
    ];
    let keys = KeyRange::prefix(format!("/{namespace}/").into());
    let is_write = facts.effect == Effect::Write;
    let permissions = if is_write {
        TO_CHANGE
    } else {
        &[PermissionKind::Read]
    };
    permissions.iter().any(|permission_kind| {
        rest.handle()
            .auth()
            .permit_some(subject, *permission_kind, &keys)
            .is_ok()
    })
}

/// Returns whether root or a `config:admin` token is changing a configuration. When authentication
/// is disabled, everyone is root.
///
/// These changes are exempt because a bad setting can make services exhaust the write quota, which
/// is exactly when a rollback needs to succeed.
fn is_admin_config_change(
    rest: &RestState,
    subject: &Identity,
    namespace: &str,
    request: &Resolved,
) -> bool {
    let facts = request.facts;
    if facts.target != Target::Config || facts.audit != Category::Change {
        return false;
    }
    let auth = rest.handle().auth();
    if subject.grant.is_none() {
        return auth.permit_root(subject).is_ok();
    }
    let Some(set) = config_set(namespace, request) else {
        return false;
    };
    // `config:admin` is the only configuration scope that may write keys directly.
    let key = KeyRange::Single(set.key(part::LATEST));
    auth.permit_some(subject, PermissionKind::Write, &key)
        .is_ok()
}

/// Returns whether the request is a client's report during a rollout. If we rejected a failure
/// report, the client's keepalives would still get through, and a bad release would pass.
async fn is_rollout_report(
    rest: &RestState,
    subject: &Identity,
    namespace: &str,
    request: &Resolved,
) -> bool {
    let is_report =
        request.facts.target == Target::Config && request.facts.callers == Callers::Owners;
    if is_report
        && let Some(set) = config_set(namespace, request)
        && let Ok((_, Some(rollout))) = rollout::read(&rest.coordinator, subject, &set).await
    {
        return rollout.state.is_active();
    }
    false
}

fn config_set(namespace: &str, request: &Resolved) -> Option<ConfigSet> {
    ConfigSet::parse(
        Namespace::parse(namespace).ok()?,
        request.part("app"),
        request.part("env"),
    )
    .ok()
}

/// Builds the error for exceeding a write quota. The detail doesn't say when to retry, because
/// [`Problem::by_limit`] adds that.
fn rate_exceeded(namespace: &str, allowance: Allowance) -> Problem {
    let Allowance {
        policy, granted, ..
    } = allowance;
    let cause = if policy == Allowance::WRITES_OF_SUBJECT {
        format!("you have exceeded your per-caller quota {policy:?} in namespace {namespace:?}")
    } else {
        format!("namespace {namespace:?} has exceeded its {policy:?} quota")
    };
    let detail = format!(
        "{cause}; each member allows {granted} writes per second unless an administrator raises \
         the quota"
    );
    Problem::new(Kind::QuotaExceeded, detail).used_up(allowance)
}

fn slots_exceeded(namespace: &str, allowance: Allowance) -> Problem {
    let detail = format!(
        "namespace {namespace:?} has reached its {:?} quota ({} per member); try again later, or \
         ask an administrator to raise the quota",
        allowance.policy, allowance.granted
    );
    Problem::new(Kind::QuotaExceeded, detail).used_up(allowance)
}

#[cfg(test)]
mod tests {
    use crate::operation::tests::operation_at;

    #[test]
    fn request_is_charged_to_its_namespace() {
        for (uri, namespace) in [
            ("/v1/locks/a", Some("default")),
            ("/v1/ns/pay/locks/a", Some("pay")),
            ("/v1/ns/%70ay/locks/a", Some("pay")),
            ("/v1/kv/%2Fpay%2Fkv%2Fa", Some("pay")),
            ("/v1/kv-entries/%2Fpay%2Fkv%2Fa", Some("pay")),
            ("/v1/kv/color", None),
            ("/v1/kv?prefix=/pay/", Some("pay")),
            ("/v1/watch?prefix=%2Fpay%2Fkv%2F", Some("pay")),
            ("/v1/watch?prefix=", None),
            ("/v1/namespaces/pay", None),
            ("/v1/kv/ns/pay/a", None),
            ("/v1/kv/color?prefix=/pay/", None),
            ("/v1/cluster", None),
            ("/problems", None),
        ] {
            let request = operation_at(&format!("GET {uri}"));
            assert_eq!(request.namespace_name(None), namespace, "{uri}");
        }
    }
}
