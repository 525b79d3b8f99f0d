//! The table of problems: name, HTTP status, title and explanation of each kind. Names are a part
//! of the API and never change.

use axum::http::StatusCode;

/// Declares [`Kind`] from a table with one row for each kind:
/// `Variant("name", STATUS, "title"): "explanation";`.
macro_rules! problems {
    ($($kind:ident($slug:literal, $status:ident, $title:literal): $text:literal;)+) => {
        /// A kind of problem.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Kind {
            $($kind,)+
        }

        impl Kind {
            /// All kinds, in the order of the table.
            pub(crate) const ALL: [Self; [$($slug),+].len()] = [$(Self::$kind),+];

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

/// The constant parts of all problems of one kind.
struct Row {
    slug: &'static str,
    status: StatusCode,
    title: &'static str,
    text: &'static str,
}

problems! {
    InvalidRequest("invalid-request", BAD_REQUEST, "The request is invalid"):
        "A path, parameter, header or body is malformed, unknown, out of bounds, or contradicts \
         another one. `detail` names it. For a JSON body, `line` and `column` are the position of \
         the error. Nothing was changed.";
    Unauthenticated("unauthenticated", UNAUTHORIZED, "The request is not authenticated"):
        "Authentication is on, and the request has no valid token. Send one as `Authorization: \
         Bearer …`; POST /v3/auth/authenticate issues a token for a name and a password. A token \
         is invalid after it has expired, and after a change of users or roles. An invalid \
         service token or OIDC token is refused also while authentication is off. Nothing was \
         changed.";
    PermissionDenied("permission-denied", FORBIDDEN, "The caller lacks a permission"):
        "No role of the user covers all keys that the request reads or writes. A lock needs read \
         permission for all its claims, and write permission for the session's own claim. Nothing \
         was changed.";
    OriginNotAllowed(
        "origin-not-allowed",
        FORBIDDEN,
        "The request comes from a page of another site"
    ):
        "A browser sent the request for a page of another site. Start the members with `--cors \
         https://that.site` to allow this site. Or authentication is off, and the client uses a \
         host name that the member does not know, as a page does after DNS rebinding. Use an IP \
         address, or add the name to `--advertise-client-urls` or `--host-whitelist`. \
         Nothing was changed.";
    NotFound("not-found", NOT_FOUND, "The resource does not exist"):
        "The path is unknown, or the resource was never created or has been deleted. /docs lists \
         all paths.";
    MethodNotAllowed(
        "method-not-allowed",
        METHOD_NOT_ALLOWED,
        "The resource does not have this method"
    ):
        "The header `Allow` lists its methods.";
    RequestTimeout(
        "request-timeout",
        REQUEST_TIMEOUT,
        "The body of the request did not arrive in time"
    ):
        "Nothing was changed. Send the request again.";
    KeyNotFound("key-not-found", NOT_FOUND, "The key does not exist"):
        "The key does not exist, or did not exist at the requested revision.";
    SessionNotFound("session-not-found", NOT_FOUND, "The session does not exist"):
        "The session has expired, was closed, or never existed. All its claims and keys have ended \
         with it. Stop all work under its locks, and open a new session.";
    SessionConflict("session-conflict", CONFLICT, "The session id is in use"):
        "A lease with this id exists with another TTL, name or labels, or without a record in this \
         namespace. Choose another id, or let the server choose one.";
    ClaimNotFound("claim-not-found", NOT_FOUND, "The claim does not exist"):
        "The claim was never made, was released, or has ended with its session.";
    ClaimLost("claim-lost", CONFLICT, "The claim ended during the wait"):
        "The session ended, or another request released the claim, before the claim held the lock. \
         Try again with an open session, and send its keepalives also while you wait.";
    ClaimConflict("claim-conflict", CONFLICT, "Another claim has this id"):
        "The claim with this id has another mode, or another number of permits. Nothing was \
         written. Neither can change, so release the claim, and acquire again with a new id. \
         Likewise, a member of a group cannot change its value: leave, and join again.";
    SemaphoreNotFound("semaphore-not-found", NOT_FOUND, "The semaphore has no limit"):
        "A semaphore exists when it has a limit. Set one with PUT /semaphores/{name}.";
    PermitsExceedLimit(
        "permits-exceed-limit",
        CONFLICT,
        "More permits requested than the semaphore has"
    ):
        "Such a claim would wait forever. Nothing was written. Request fewer permits, or raise the \
         limit.";
    LockHeld("lock-held", CONFLICT, "The lock is held"):
        "The lock or leadership didn't become available within `wait`, so your claim was \
         withdrawn. `holder` tells you who has it. Set `keep_position` to stay in line instead.";
    QueueFull("queue-full", CONFLICT, "The queue is full"):
        "Too many claims are already waiting for the lock, or the queue has too many messages. \
         Nothing was written. Try again once the backlog has shrunk.";
    InUse("in-use", CONFLICT, "The resource is in use"):
        "A semaphore with claims and a configuration with clients cannot \
         be deleted. Neither can the newest release of a configuration, or the live one. GET \
         shows the users of the resource. Try again when they are gone.";
    RevisionAheadOfClock("revision-ahead-of-clock", CONFLICT, "The clock gives no higher revision"):
        "A member derives a raised revision from its clock. That clock is wrong, or an earlier \
         jump of the revision went further. Nothing was written. Correct the clock, or restore a \
         backup with --bump-revision.";
    RevisionCompacted("revision-compacted", GONE, "The revision was compacted"):
        "The store has no history before the compact revision. Read at the latest revision, and \
         continue from there.";
    RevisionInFuture("revision-in-future", BAD_REQUEST, "The revision does not exist yet"):
        "The store has not reached this revision. After a restore from a backup, revisions from \
         before the restore may be in the future.";
    PageExpired("page-expired", GONE, "The list has expired"):
        "All pages of a list have the store revision of the first page, and this revision was \
         compacted. Start again without page_token.";
    VersionConflict(
        "version-conflict",
        PRECONDITION_FAILED,
        "The key does not satisfy the condition of the request"
    ):
        "If-Match or If-None-Match is not satisfied. `current_revision` is the mod_revision of the \
         key; 0 means that the key does not exist. Nothing was written. Read the key, decide \
         again, and try again.";
    FencingTokenStale("fencing-token-stale", PRECONDITION_FAILED, "The fencing token is stale"):
        "The lock in `If-Lock` is free, or has another token: `current_token` is the token of its \
         holder. Or the claim has another token than `If-Match`. Nothing was written. \
         Stop all work under the old token. If you repeated a request with its `Idempotency-Key`, \
         the first attempt may have made a claim. That claim ends with its session.";
    NotLeader("not-leader", PRECONDITION_FAILED, "The token is not that of the current leader"):
        "Another candidate leads, or none. `current_token` is the token of the leader. Nothing was \
         written. Stop all work as the leader.";
    WaitTimeout("wait-timeout", CONFLICT, "The barrier has not opened"):
        "The round was still closed when `wait` ran out. If the request was an arrival, the \
         arrival still counts. To keep waiting, GET the barrier with `wait`, `round`, and the \
         `create_revision` from this response.";
    BarrierBroken("barrier-broken", CONFLICT, "The barrier was aborted"):
        "A client aborted the barrier before this round opened, and `detail` gives the reason. An \
         abort is permanent, so use a new barrier name for the next run.";
    BarrierFull("barrier-full", CONFLICT, "The barrier has all its parties"):
        "The first `count` names to arrive are the barrier's parties for every round, and this \
         name isn't one of them. Nothing was written. Keep a party's name the same across \
         restarts, and use a new barrier name for each run.";
    BarrierMismatch("barrier-mismatch", CONFLICT, "The arrival doesn't match the barrier"):
        "Every party must send the same `count`, and can only repeat its `latest_round` or arrive \
         in the current round. Nothing was written. If you're running a job again from the \
         start, use a new barrier name.";
    BarrierNotFound("barrier-not-found", NOT_FOUND, "The barrier no longer exists"):
        "The barrier expired or was deleted during the wait, so there's no way to tell whether \
         every party arrived. Choose a `ttl` that outlasts the whole run.";
    CounterOutOfBounds("counter-out-of-bounds", CONFLICT, "The sum is out of bounds"):
        "The sum is below min, above max, or not a 64-bit number. The counter was not changed.";
    NotANumber("not-a-number", CONFLICT, "The value of the counter's key is not a number"):
        "Another client wrote this value. Setting the counter replaces it.";
    PreconditionRequired(
        "precondition-required",
        PRECONDITION_REQUIRED,
        "The request needs a precondition"
    ):
        "This write is safe only with the revision or token that it is based on. Send it in \
         If-Match, as described in `detail`. Nothing was written.";
    IdempotencyKeyReused(
        "idempotency-key-reused",
        UNPROCESSABLE_ENTITY,
        "The Idempotency-Key was used for another request"
    ):
        "A key belongs to one request: a repetition must have the same method, path, query and \
         body. Nothing was changed. Send this request with another key.";
    ValueTooLarge("value-too-large", PAYLOAD_TOO_LARGE, "The key or the value is too large"):
        "A write must fit into one log entry (--max-request-bytes, 1.5 MiB by default). A key has \
         at most 65,000 bytes.";
    RequestTooLarge("request-too-large", PAYLOAD_TOO_LARGE, "The body of the request is too large"):
        "A JSON body has at most 64 KiB.";
    SnapshotTooLarge("snapshot-too-large", PAYLOAD_TOO_LARGE, "The snapshot has too many keys"):
        "A watch without a valid cursor begins with a snapshot of its keys, and there are too many \
         of them. Watch a longer prefix. Or list the keys page by page under /v1/kv, and watch \
         from the cursor of the list.";
    UnsupportedMediaType("unsupported-media-type", UNSUPPORTED_MEDIA_TYPE, "The body must be JSON"):
        "Send Content-Type: application/json. With curl, use --json or -H, because -d alone sends \
         the type of a form.";
    TooManyRequests("too-many-requests", TOO_MANY_REQUESTS, "Too many requests"):
        "Nothing was changed. Send fewer requests, and try again after `Retry-After`.";
    QuotaExceeded("quota-exceeded", TOO_MANY_REQUESTS, "A quota of the namespace is used up"):
        "`violated-policies` names the quota. Nothing was changed. For `keys`, `bytes` and \
         `sessions`, delete keys or close sessions. For `writes`, `writes-of-subject`, `streams` \
         and `waiters`, try again after `Retry-After`. Keepalives, releases and acknowledgements \
         of messages are never refused. An administrator raises quotas with PUT \
         /v1/namespaces/{namespace}/quota.";
    NoQuorum("no-quorum", SERVICE_UNAVAILABLE, "No leader"):
        "Fewer than a majority of the members are reachable, or an election is in progress. \
         Nothing was changed. Try again, or ask another member.";
    LeaderChanged("leader-changed", SERVICE_UNAVAILABLE, "The leader changed during the request"):
        "With outcome=unknown a write may have happened. Resend it only if the operation's rule \
         for retries (`x-retry`) allows that, because a duplicate can undo a later write.";
    NotReady("not-ready", SERVICE_UNAVAILABLE, "This member cannot serve the request"):
        "The member is stopping, or it cannot get the keys of the issuer of the access token. Send \
         the request to another member, or to this one later. With outcome=unknown a write may \
         have happened.";
    DeadlineExceeded("deadline-exceeded", GATEWAY_TIMEOUT, "No response in time"):
        "With outcome=unknown a write may have happened, or may still happen. Resend it only if \
         the operation's rule for retries (`x-retry`) allows that, because a duplicate can undo a \
         later write.";
    StorageFull("storage-full", INSUFFICIENT_STORAGE, "The storage is full"):
        "Nothing was written. `cause` is `quota` if live data or history has reached its limit; \
         GET /v1/cluster shows which. For live data, delete keys. For history, run `quorate \
         compaction REVISION`, and shorten --auto-compaction-retention. A higher \
         --quota-backend-bytes raises both limits. `cause` is `disk` if most members have full \
         disks: free space on them. Then writes work again, unless this recovery is turned off.";
    ClusterCorrupt("cluster-corrupt", INTERNAL_SERVER_ERROR, "Members have different data"):
        "Writes are refused, so that the damage does not spread. An operator has to find the \
         member with different data, replace it, and disarm the alarm.";
    Internal("internal", INTERNAL_SERVER_ERROR, "The member has failed"):
        "Its disk or its data is damaged, and the member is about to stop. With outcome=unknown a \
         write may have happened. The log of the member has details under the id of the request.";
    ConfigNotFound("config-not-found", NOT_FOUND, "This part of the configuration does not exist"):
        "The configuration has no release, or the release, schema or rollout does not exist. \
         `detail` names it.";
    ConfigTooLarge("config-too-large", CONFLICT, "The configuration is too large"):
        "A release has at most 10,000 items, because its publication delays other writes. `detail` \
         names the limit. Nothing was written. Delete items, or split the configuration.";
    ClientConflict("client-conflict", CONFLICT, "Another process reports under this name"):
        "Rollouts count clients by name, so each process needs its own name. `detail` names the \
         other session. Nothing was written. After a restart, the name is free when the old \
         session has ended.";
    ConfigContended("config-contended", CONFLICT, "Too many releases at the same time"):
        "Each release builds on the one before it, and other requests were first at each attempt. \
         Nothing was written. Try again.";
    RolloutActive("rollout-active", CONFLICT, "A rollout is in progress"):
        "During a rollout, no other release may become live. `current_version` is the \
         release of the rollout. Wait, promote that release to give it to all clients, or abort \
         the rollout to withdraw it.";
    RolloutEnded("rollout-ended", CONFLICT, "The rollout has ended"):
        "A rollout that is completed, rolled back or aborted cannot be changed. Publish the \
         release again.";
    NoClients("no-clients", CONFLICT, "No matching clients"):
        "A rollout needs at least one reporting client, and every canary must match one. Check the \
         names with `quorate config clients`, or publish without a rollout. Rollouts select \
         service instances; use a flag's fractional rule to reach a percentage of users.";
    SchemaViolation(
        "schema-violation",
        UNPROCESSABLE_ENTITY,
        "The items do not satisfy their schema"
    ):
        "`errors` lists the violations, or the schema itself is invalid. Nothing was written.";
    InvalidFlag("invalid-flag", UNPROCESSABLE_ENTITY, "A feature flag is invalid"):
        "`errors` has a JSON Pointer to the first mistake of each flag. Nothing was written.";
    SecretUnreadable("secret-unreadable", CONFLICT, "The secret cannot be encrypted or decrypted"):
        "The member was started without --config-secret-key-file or with another key, or the \
         secret was encrypted for another item. Nothing was written.";
}

impl Kind {
    /// The kind with this name.
    pub(crate) fn from_slug(slug: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.slug() == slug)
    }

    /// Its name.
    pub(crate) const fn slug(self) -> &'static str {
        self.row().slug
    }

    /// Its identity: a relative URL that leads to its explanation.
    pub(crate) fn type_uri(self) -> String {
        format!("/problems/{}", self.slug())
    }

    /// Its HTTP status.
    pub(crate) const fn status(self) -> StatusCode {
        self.row().status
    }

    /// Its title.
    pub(crate) const fn title(self) -> &'static str {
        self.row().title
    }

    /// Its meaning, and advice. Code is between backticks.
    pub(crate) const fn text(self) -> &'static str {
        self.row().text
    }

    /// Whether the failure is temporary, so that a client may repeat the request automatically.
    /// `has_delay` is true if the response has a `retry_after`.
    pub(crate) fn is_retryable(self, has_delay: bool) -> bool {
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
    fn names_are_distinct_words_of_a_path() {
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
