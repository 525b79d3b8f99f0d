//! Decides whether to serve a request. REST, gRPC, and the gateway all go through [`admit`].

use http::HeaderMap;
use http::request::Parts;

use super::Call;
use super::operation::Authentication;
use crate::not_admitted::NotAdmitted;
use crate::paths::is_probe;

/// The maximum number of request headers, which matches hyper's limit for HTTP/1. Each header takes
/// up about 150 bytes until the response is complete.
const HEADERS_MAX: usize = 100;

/// The parts of [`admit`] that differ between APIs. A request's head implements this for the routes
/// that have no checks of their own.
pub trait Api: Send {
    /// How the API describes a rejection.
    type Error: From<NotAdmitted>;

    /// Returns the request's head, as the client sent it.
    fn head(&self) -> &Parts;

    /// Returns the headers that carry the request's credentials.
    fn metadata(&self) -> &HeaderMap {
        &self.head().headers
    }

    /// Checks that the member can serve the request at all, no matter who sent it.
    fn check_request(&mut self, _: &Call) -> impl Future<Output = Result<(), Self::Error>> + Send {
        async { Ok(()) }
    }

    /// Counts the request against the quotas of the namespace that its URL names.
    fn charge_quotas(&mut self, _: &Call) -> impl Future<Output = Result<(), Self::Error>> + Send {
        async { Ok(()) }
    }

    /// Rejects a caller who may not use the operation, whichever keys it turns out to touch.
    fn check_permission(
        &mut self,
        _: &Call,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send {
        async { Ok(()) }
    }
}

impl Api for Parts {
    type Error = NotAdmitted;

    fn head(&self) -> &Parts {
        self
    }
}

/// Runs the checks that stand between a request and its handler, and identifies the caller.
///
/// By now, the request has been routed, and has waited for memory if it's allowed to. The stages
/// that come after the handler has started are listed in the `admission` crate's README.
///
/// # Errors
///
/// Returns the first rejection. Nothing has been executed.
pub async fn admit<A: Api>(call: &mut Call, api: &mut A) -> Result<(), A::Error> {
    let operation = call.destination.operation;

    // These checks only look at the connection and the request's head.
    check_memory_and_headers(call, api.head())?;
    check_protected_mode(call).await?;
    check_host_and_origin(call, api.head())?;
    check_address_rate(call)?;
    check_namespace_header(call)?;

    // REST rejects headers that the operation can't honor, charges a stream's URL, and redeems a
    // stream ticket. gRPC rejects unknown encodings and conditional headers, reads the request
    // message, and checks the client's version, the leader, and this member's role.
    api.check_request(call).await?;

    let credentials = call.credentials(api.metadata());
    call.caller = Some(match operation.authentication() {
        Authentication::Never => return Ok(()),
        Authentication::OnlyTokenCheck => {
            call.check_access_token(&credentials).await?;
            return Ok(());
        }
        Authentication::Once => call.identify(&credentials).await?,
        // A stream reports a rejection with each message. We only identify its user now so that the
        // connection isn't evicted as anonymous before the first one arrives.
        Authentication::EachMessage => call.identify(&credentials).await.unwrap_or_default(),
    });

    // The remaining checks depend on the caller.
    api.charge_quotas(call).await?;
    check_user_rate(call)?;
    api.check_permission(call).await?;
    if operation.stays_open() {
        call.account.stay_open().map_err(NotAdmitted::StaysOpen)?;
    }
    if operation.joins_wake_queue() {
        call.join_wake_queue(call.identity());
    }
    Ok(())
}

/// Rejects a request whose account had no memory for it, or whose head needs more than it's charged.
pub(crate) fn check_memory_and_headers(call: &Call, head: &Parts) -> Result<(), NotAdmitted> {
    if !call.account.is_admitted() && !is_probe(head.uri.path()) {
        return Err(NotAdmitted::NoMemory);
    }
    if head.headers.len() > HEADERS_MAX {
        return Err(NotAdmitted::TooManyHeaders);
    }
    Ok(())
}

/// Rejects an untrusted client, after confirming that authentication really is disabled. A member
/// that's still catching up may not know that it has been enabled, and clients don't retry after a
/// 403.
async fn check_protected_mode(call: &Call) -> Result<(), NotAdmitted> {
    if !call.is_untrusted {
        return Ok(());
    }
    // Box this rarely used future so that it doesn't bloat the future of every request.
    match Box::pin(call.handle().confirm_reads()).await {
        Ok(()) if !call.handle().auth().is_enabled() => Err(NotAdmitted::Untrusted),
        Ok(()) | Err(_) => Err(NotAdmitted::NoLeader),
    }
}

fn check_host_and_origin(call: &Call, head: &Parts) -> Result<(), NotAdmitted> {
    if !call.destination.operation.is_open_to_browsers() {
        return Ok(());
    }
    let is_authenticating = call.handle().auth().is_enabled();
    let access = &call.context().access;
    access.check(head, call.is_secured(), is_authenticating)
}

fn check_address_rate(call: &Call) -> Result<(), NotAdmitted> {
    if !call.destination.operation.is_rate_limited() {
        return Ok(());
    }
    Ok(call.context().address_rates.admit(call.network())?)
}

fn check_namespace_header(call: &Call) -> Result<(), NotAdmitted> {
    let rejected = call.destination.rejected_namespace.clone();
    rejected.map_or(Ok(()), |rejected| Err(NotAdmitted::Namespace(rejected)))
}

fn check_user_rate(call: &Call) -> Result<(), NotAdmitted> {
    if !call.destination.operation.is_rate_limited() {
        return Ok(());
    }
    Ok(call.context().user_rates.admit(call.identity())?)
}
