//! Defines the name, HTTP status, title, and explanation of each kind of problem.
//!
//! The names are part of the API and must never change.

use http::StatusCode;

/// Declares [`Kind`] from rows of the form `Variant("name", STATUS, "title"): "explanation";`.
macro_rules! problems {
    ($($kind:ident($slug:literal, $status:ident, $title:literal): $text:literal;)+) => {
        /// A kind of problem.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Kind {
            $(#[doc = $title] $kind,)+
        }

        impl Kind {
            /// Every kind, in table order.
            pub const ALL: [Self; [$($slug),+].len()] = [$(Self::$kind),+];

            const fn row(self) -> Row {
                match self {
                    $(Self::$kind => Row {
                        slug: $slug,
                        status: StatusCode::$status,
                        title: $title,
                        text: $text
                    },)+
                }
            }
        }
    };
}

/// The constants for one kind of problem.
struct Row {
    slug: &'static str,
    status: StatusCode,
    title: &'static str,
    text: &'static str,
}

problems! {
    InvalidRequest("invalid-request", BAD_REQUEST, "Invalid request"):
        "Part of the request (its path, a parameter, a header, or the body) is malformed, \
         unrecognized, out of range, or in conflict with another part. See `detail` for \
         specifics. For errors in a JSON body, `line` and `column` give the location. Nothing \
         was changed.";
    Unauthenticated("unauthenticated", UNAUTHORIZED, "Authentication required"):
        "Authentication is enabled and the request didn't include a valid access token. Send one \
         in the `Authorization: Bearer …` header. You can exchange a username and password for a \
         token at `POST /v3/auth/authenticate`. You'll need a new token when that one expires or \
         when users or roles change. Invalid service tokens and OIDC tokens are rejected even if \
         authentication is disabled. Nothing was changed.";
    PermissionDenied("permission-denied", FORBIDDEN, "Permission denied"):
        "Your roles or access token scopes don't cover every key that the request reads or \
         writes. Using a lock requires read permission for all of its claims and write \
         permission for your session's own claim. Nothing was changed.";
    ProtectedMode("protected-mode", FORBIDDEN, "Remote access requires authentication"):
        "While authentication is disabled, a member only serves clients that connect over \
         loopback or a Unix socket, or that present a verified certificate. Behind a trusted \
         proxy, the forwarded address must be a loopback address. To serve other clients, enable \
         authentication, or set `QUORATE_ALLOW_UNAUTHENTICATED=true` on every member if you trust \
         everyone on the network. Nothing was changed.";
    OriginNotAllowed(
        "origin-not-allowed",
        FORBIDDEN,
        "Origin not allowed"
    ):
        "A browser sent this request from an origin that isn't allowed. To allow it, start the \
         members with `--cors https://that.site`. This error also protects against DNS \
         rebinding: while authentication is disabled, members reject hostnames they don't \
         recognize. In that case, connect by IP address or add the hostname to \
         `--advertise-client-urls` or `--host-whitelist`. Nothing was changed.";
    NotFound("not-found", NOT_FOUND, "Resource not found"):
        "Either the path isn't part of the API, or the resource was deleted or never existed. \
         See `/docs` for the available endpoints.";
    MethodNotAllowed(
        "method-not-allowed",
        METHOD_NOT_ALLOWED,
        "Method not allowed"
    ):
        "The resource doesn't support this HTTP method. The `Allow` header lists the ones it does.";
    RequestTimeout(
        "request-timeout",
        REQUEST_TIMEOUT,
        "Request timed out"
    ):
        "The server timed out waiting for the request body. Nothing was changed, so it's safe to \
         retry.";
    KeyNotFound("key-not-found", NOT_FOUND, "Key not found"):
        "The key doesn't exist, or didn't exist at the revision you requested.";
    SessionNotFound("session-not-found", NOT_FOUND, "Session not found"):
        "The session expired, was closed, or never existed. Any claims and keys attached to it \
         are gone. Stop all work protected by its locks, then open a new session.";
    SessionConflict("session-conflict", CONFLICT, "Session ID already in use"):
        "This ID belongs to a session with a different TTL, name, or labels, or to a lease that \
         isn't a session in this namespace. Choose a different ID, or let the server generate \
         one.";
    ClaimNotFound("claim-not-found", NOT_FOUND, "Claim not found"):
        "The claim was released, was removed when its session expired or closed, or never existed.";
    MessageNotFound("message-not-found", NOT_FOUND, "Message not found"):
        "The dead letter was already retried, acknowledged, or deleted, or it never existed. \
         Nothing was written.";
    ClaimLost("claim-lost", CONFLICT, "Claim lost"):
        "Your claim expired, or was released or broken. Stop any work that it protects, and start \
         over with a new claim. To keep a claim, repeat its `PUT` or send its session's keepalives, \
         even while you wait.";
    ClaimConflict("claim-conflict", CONFLICT, "Claim ID already in use"):
        "A claim with this ID already exists with a different mode or number of permits. To \
         change either one, release the claim and acquire again with a new ID. Similarly, \
         repeating a request can't change the value of a candidate or group member. Nothing was \
         written.";
    SemaphoreNotFound("semaphore-not-found", NOT_FOUND, "Semaphore not found"):
        "The semaphore hasn't been created yet. Create it by setting a limit with `PUT \
         /v1/semaphores/{name}`.";
    PermitsExceedLimit(
        "permits-exceed-limit",
        CONFLICT,
        "Too many permits requested"
    ):
        "You requested more permits than the semaphore's limit, so the claim could never be \
         granted. Request fewer permits or raise the limit. Nothing was written.";
    NoDeclaredLimit("no-declared-limit", CONFLICT, "Semaphore has no declared limit"):
        "You can't clear a semaphore's override until a client has declared a limit to go back \
         to. To change the limit, use `PUT /v1/semaphores/{name}`. Nothing was written.";
    LockHeld("lock-held", CONFLICT, "Lock already held"):
        "The lock or leadership didn't become available within `wait`, so your claim was \
         withdrawn. `holder` tells you who has it. To stay in line when the wait times out, set \
         `keep_position`.";
    QueueFull("queue-full", CONFLICT, "Queue full"):
        "Too many claims are already waiting for the lock, or the queue contains too many \
         messages. Retry once the backlog has shrunk. Nothing was written.";
    TokenWidens("token-widens", CONFLICT, "Token would have more access"):
        "The new service token would have access that the current token with the same name \
         doesn't, usually because a restriction wasn't repeated. `detail` compares the two. Repeat \
         the restrictions, or set `widen` to `true` if you want the extra access. Nothing was \
         written.";
    InUse("in-use", CONFLICT, "Resource in use"):
        "You can't delete a semaphore that has claims, a configuration that has clients, or a \
         configuration's latest or live release. You also can't retry a dead letter that a \
         consumer has taken. Send a GET request to see what's using the resource, and retry once \
         it's no longer in use.";
    ClusterVersionTooLow("cluster-version-too-low", CONFLICT, "Upgrade not finished"):
        "This operation isn't available until every member has been upgraded and the cluster has \
         moved to a newer cluster version. `quorate status` shows the progress. Nothing was \
         written.";
    RevisionAheadOfClock("revision-ahead-of-clock", CONFLICT, "Can't raise the revision using the current time"):
        "The member tried to raise the store revision to a value based on the current time, but \
         the revision is already at least that high. Either the member's clock is wrong or the \
         revision was raised earlier. Fix the clock, or restore a backup with `--bump-revision`. \
         Nothing was written.";
    RevisionCompacted("revision-compacted", GONE, "Revision compacted"):
        "The requested revision is no longer available because that part of the history has been \
         compacted. Read the latest revision and continue from there.";
    RevisionInFuture("revision-in-future", BAD_REQUEST, "Revision is in the future"):
        "The requested revision is higher than the store's current revision. This can happen if \
         you saved a revision and the cluster was later restored from a backup.";
    PageExpired("page-expired", GONE, "Page token expired"):
        "All pages of a list are read at the same revision, and that revision was compacted \
         after you fetched the first page. Start over without `page_token`.";
    VersionConflict(
        "version-conflict",
        PRECONDITION_FAILED,
        "Version conflict"
    ):
        "The `If-Match` or `If-None-Match` condition failed, so nothing was written. \
         `current_revision` is the key's current `mod_revision`, or 0 if the key doesn't exist. \
         Read the key again and check that your change still makes sense before retrying.";
    FencingTokenStale("fencing-token-stale", PRECONDITION_FAILED, "Stale fencing token"):
        "The lock in `If-Lock` is no longer held with that fencing token, or the token in \
         `If-Match` doesn't match the claim. If the lock has a holder, `current_token` is that \
         holder's token. Nothing was written. Stop all work that relies on the old token. If \
         this was a retry with the same `Idempotency-Key`, the first attempt may have created a \
         claim, which will be released when its session expires or is closed.";
    NotLeader("not-leader", PRECONDITION_FAILED, "Not the election leader"):
        "The fencing token you sent isn't the current leader's: either another candidate is the \
         leader, or there isn't one. `current_token` is the leader's token, if any. Stop acting \
         as the leader. Nothing was written.";
    WaitTimeout("wait-timeout", CONFLICT, "Timed out waiting for the barrier"):
        "The wait timed out before the barrier opened for this round. If this request reported \
         your arrival, the arrival still counts. To keep waiting, send a GET request to the \
         barrier with `wait`, `round`, and the `create_revision` from this response.";
    BarrierBroken("barrier-broken", CONFLICT, "Barrier aborted"):
        "A client aborted the barrier before this round opened, and `detail` gives the reason. An \
         abort is permanent, so use a new barrier name for the next run.";
    BarrierFull("barrier-full", CONFLICT, "Barrier full"):
        "This name isn't one of the barrier's parties (participants). The first `count` names to \
         arrive become the parties for every round. Nothing was written. Keep each party's name \
         the same across restarts, and use a new barrier name for each run.";
    BarrierMismatch("barrier-mismatch", CONFLICT, "Wrong count or round for this barrier"):
        "The request's `count` or round doesn't match the barrier. Every party must send the \
         same `count`, and must either arrive in the current round or repeat its arrival in \
         `latest_round`. Nothing was written. If you're rerunning a job from the start, use a \
         new barrier name.";
    BarrierNotFound("barrier-not-found", NOT_FOUND, "Barrier not found"):
        "The barrier expired or was deleted during the wait, so there's no way to tell whether \
         every party arrived. Choose a `ttl` that outlasts the whole run.";
    CounterOutOfBounds("counter-out-of-bounds", CONFLICT, "Counter out of bounds"):
        "The result would be less than `min`, greater than `max`, or outside the range of a \
         64-bit integer. The counter was not changed.";
    NotANumber("not-a-number", CONFLICT, "Counter value is not a number"):
        "Another client wrote a non-numeric value to the counter's key. To fix this, set the \
         counter to a new value.";
    PreconditionRequired(
        "precondition-required",
        PRECONDITION_REQUIRED,
        "Precondition required"
    ):
        "This write requires an `If-Match` header containing the expected revision or fencing \
         token. See `detail` for which one to send. Nothing was written.";
    IdempotencyKeyReused(
        "idempotency-key-reused",
        UNPROCESSABLE_ENTITY,
        "Idempotency key reused"
    ):
        "This `Idempotency-Key` was already used for a different request. A retry must have the \
         same method, path, query, and body as the original, so use a new key for each new \
         request. Nothing was changed.";
    ValueTooLarge("value-too-large", PAYLOAD_TOO_LARGE, "Key or value too large"):
        "A write must fit in a single log entry, which is limited by `--max-request-bytes` (1.5 \
         MiB by default). Keys are limited to 65,000 bytes.";
    RequestTooLarge("request-too-large", PAYLOAD_TOO_LARGE, "Request body too large"):
        "JSON request bodies are limited to 64 KiB.";
    SnapshotTooLarge("snapshot-too-large", PAYLOAD_TOO_LARGE, "Snapshot too large"):
        "The watch matches too many keys to send the initial snapshot, which is required when \
         there's no valid cursor. Use a more specific prefix, or page through the keys with \
         `/v1/kv` and then watch from the cursor that the list returns.";
    UnsupportedMediaType("unsupported-media-type", UNSUPPORTED_MEDIA_TYPE, "Unsupported media type"):
        "The request body must be uncompressed JSON, sent with `Content-Type: application/json`. \
         With curl, use `--json` or set the header with `-H`, since `-d` alone labels the body \
         as form data.";
    TooManyRequests("too-many-requests", TOO_MANY_REQUESTS, "Too many requests"):
        "The request exceeded a rate limit, or the member is overloaded. Slow down and retry \
         after the delay in `Retry-After`. Nothing was changed.";
    QuotaExceeded("quota-exceeded", TOO_MANY_REQUESTS, "Namespace quota exceeded"):
        "The namespace has reached the quota listed in `violated-policies`, so nothing was \
         changed. For `keys`, `bytes`, or `sessions`, delete keys or close sessions. For \
         `writes`, `writes-of-subject`, `streams`, or `waiters`, retry after the delay in \
         `Retry-After`. Quotas never prevent you from sending keepalives, releasing claims, or \
         acknowledging messages. An administrator can raise a quota with `PUT \
         /v1/namespaces/{namespace}/quota`.";
    NoQuorum("no-quorum", SERVICE_UNAVAILABLE, "No leader"):
        "The cluster is electing a leader, or this member can't reach a quorum (a majority of \
         the members). Retry, or try another member. Nothing was changed.";
    LeaderChanged("leader-changed", SERVICE_UNAVAILABLE, "Leader changed"):
        "The cluster leader changed, and this member fell too far behind to tell whether your \
         write was applied. Retry it only if the operation's retry rule (`x-retry`) allows, since \
         a duplicate could overwrite a later write.";
    NotReady("not-ready", SERVICE_UNAVAILABLE, "Member not ready"):
        "The member is shutting down, can't load the signing keys for your access token's \
         issuer, or needs correct clocks to issue a fencing token. Try another member, or retry \
         later. If `outcome` is `unknown`, the write may have been applied.";
    DeadlineExceeded("deadline-exceeded", GATEWAY_TIMEOUT, "Deadline exceeded"):
        "The request didn't complete in time. If `outcome` is `unknown`, the write may have been \
         applied or may still be applied later. Retry it only if the operation's retry rule \
         (`x-retry`) allows, since a duplicate could overwrite a later write.";
    StorageFull("storage-full", INSUFFICIENT_STORAGE, "Storage full"):
        "The cluster is out of space, so nothing was written. If `cause` is `quota`, either live \
         data or history has reached its limit, and `GET /v1/cluster` shows which. To reduce \
         live data, delete keys. To reduce history, run `quorate compaction REVISION` and \
         shorten `--auto-compaction-retention`. Increasing `--quota-backend-bytes` raises both \
         limits. If `cause` is `disk`, a majority of the members have full disks and you'll need \
         to free up space on them. Writes resume once there's room, unless automatic recovery is \
         disabled.";
    ClusterCorrupt("cluster-corrupt", INTERNAL_SERVER_ERROR, "Cluster data is inconsistent"):
        "The members' data has diverged, and the cluster is rejecting writes to keep the \
         corruption from spreading. An operator needs to identify the member whose data differs, \
         replace it, and disarm the alarm.";
    Internal("internal", INTERNAL_SERVER_ERROR, "Internal error"):
        "The member hit an internal error. If the cause is a disk failure or corrupt data, the \
         member will shut down. If `outcome` is `unknown`, the write may have been applied. \
         Search the member's log for the request ID to find the details.";
    ConfigNotFound("config-not-found", NOT_FOUND, "Configuration resource not found"):
        "The configuration has no releases yet, or the requested release, schema, or rollout \
         doesn't exist. See `detail` for what's missing.";
    ConfigTooLarge("config-too-large", CONFLICT, "Configuration too large"):
        "The configuration exceeds a size limit, such as the maximum of 10,000 items per \
         release. See `detail` for which limit. Delete some items or split the configuration. \
         Nothing was written.";
    ClientConflict("client-conflict", CONFLICT, "Client name already in use"):
        "Another process is already reporting status under this client name, and `detail` \
         identifies its session. Each process needs a unique name because rollouts count clients \
         by name. If your process just restarted, the name will be available once its old \
         session expires or is closed. Nothing was written.";
    ConfigContended("config-contended", CONFLICT, "Too many concurrent releases"):
        "Your release couldn't be published because other requests kept publishing first, and \
         each release has to build on the previous one. Nothing was written, so it's safe to \
         retry.";
    RolloutActive("rollout-active", CONFLICT, "Rollout in progress"):
        "No other release can go live during a rollout. `current_version` is the release being \
         rolled out. Wait for the rollout to finish, promote the release to all clients, or \
         abort the rollout to withdraw it.";
    RolloutEnded("rollout-ended", CONFLICT, "Rollout already finished"):
        "A rollout can't be changed once it has completed, been rolled back, or been aborted. To \
         start over, publish the release again.";
    NoClients("no-clients", CONFLICT, "No matching clients"):
        "A rollout requires at least one client that reports its status, and every canary must \
         match such a client. Check the names with `quorate config clients`, or publish without \
         a rollout. Rollouts target service instances, so to reach a percentage of users, use a \
         feature flag with a `fractional` rule.";
    SchemaViolation(
        "schema-violation",
        UNPROCESSABLE_ENTITY,
        "Schema validation failed"
    ):
        "The configuration items don't match their schema, or the schema itself is invalid. \
         `errors` lists any violations. Nothing was written.";
    InvalidFlag("invalid-flag", UNPROCESSABLE_ENTITY, "Invalid feature flag"):
        "One or more feature flags are invalid. `errors` includes a JSON Pointer to the first \
         error in each one. Nothing was written.";
    SecretExposed("secret-exposed", CONFLICT, "Secret value is already exposed"):
        "A key can't become secret with a value that it has in plaintext in a retained release, \
         because anyone who can read the configuration can still read that release. `keys` lists \
         the keys. Use new values, or set `allow_exposed` to publish them anyway. Nothing was \
         written.";
    RollbackChangesSecrets("rollback-changes-secrets", CONFLICT, "Rollback would change secrets"):
        "The rollback would replace, add, or remove the secrets listed in `keys`, and an old value \
         may have been revoked. Set `rollback_secrets` to `keep` or `restore`. Nothing was \
         written.";
    SecretUnreadable("secret-unreadable", CONFLICT, "Secret can't be encrypted or decrypted"):
        "The member was started without `--config-secret-key-file` or with the wrong key, or the \
         secret was encrypted for a different item. Nothing was written.";
}

impl Kind {
    /// Returns the kind with this `code`, or `None` if only a newer release knows it.
    pub fn from_slug(slug: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.slug() == slug)
    }

    /// Returns the kind's name, which is a problem's `code`.
    pub const fn slug(self) -> &'static str {
        self.row().slug
    }

    /// Returns the kind's identifier, which is the relative URL of its explanation.
    pub fn type_uri(self) -> String {
        format!("/problems/{}", self.slug())
    }

    /// Returns the HTTP status of a problem of this kind.
    pub const fn status(self) -> StatusCode {
        self.row().status
    }

    /// Returns a short summary for people to read.
    pub const fn title(self) -> &'static str {
        self.row().title
    }

    /// Explains what the problem means and what to do about it. Any code in the text is in
    /// backticks.
    pub const fn text(self) -> &'static str {
        self.row().text
    }

    /// Returns whether the problem is transient, so that the client may retry automatically.
    /// `has_delay` is whether the response includes `retry_after`.
    pub fn is_retryable(self, has_delay: bool) -> bool {
        match self.status() {
            StatusCode::REQUEST_TIMEOUT
            | StatusCode::SERVICE_UNAVAILABLE
            | StatusCode::GATEWAY_TIMEOUT => true,
            StatusCode::TOO_MANY_REQUESTS => has_delay,
            _ => self == Self::ConfigContended,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn problem_slugs_are_unique_and_url_safe() {
        let slugs: BTreeSet<&str> = Kind::ALL.into_iter().map(Kind::slug).collect();
        assert_eq!(slugs.len(), Kind::ALL.len());
        for kind in Kind::ALL {
            assert!(
                kind.slug()
                    .bytes()
                    .all(|byte| byte.is_ascii_lowercase() || byte == b'-'),
                "{}",
                kind.slug()
            );
            assert_eq!(Kind::from_slug(kind.slug()), Some(kind));
            assert!(kind.status().is_client_error() || kind.status().is_server_error());
        }
        assert_eq!(Kind::from_slug("no-such-kind"), None);
    }
}
