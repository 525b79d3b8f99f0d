//! Makes requests idempotent, so that each one only takes effect once even if it's delivered
//! repeatedly.
//!
//! The client supplies an idempotency key, and the first response is stored under that key in the
//! replicated state. Every repeat of the request gets the same response, no matter which member
//! it's sent to.
//!
//! Stored responses expire through leases. All the responses from the same minute share a few
//! leases instead of each getting its own. As with any lease, the expiry is a log entry, so all
//! members agree on whether a response still exists.

use bytes::Bytes;
use model::{Identity, LeaseId, Revision};
use recipes::lock::{Withdraw, WithdrawExtent};
use recipes::{Command, Idempotent, IdempotentOutcome, Outcome};
use sha2::{Digest, Sha256};

use crate::error::Error;
use crate::handle::Handle;
use crate::writes::response_leases::leases_of_minute;

/// The TTL of a response lease, in seconds. The lease lasts until one day after the end of the
/// minute it covers.
const LEASE_TTL: i64 = 24 * 3600 + 60;

/// Identifies a request that may be delivered more than once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestKey {
    /// The prefix of the namespace's stored responses, ending in a slash.
    pub(super) responses: Bytes,
    name: String,
    /// A hash of the request's content.
    fingerprint: [u8; 16],
}

impl RequestKey {
    /// Creates a key for a request whose response will be stored under the prefix `responses`,
    /// which ends in a slash.
    ///
    /// `name` is the client's name for the request. `fingerprint` is a hash of the request's
    /// content, which lets us detect a different request that reuses the name.
    #[must_use]
    pub const fn new(responses: Bytes, name: String, fingerprint: [u8; 16]) -> Self {
        Self {
            responses,
            name,
            fingerprint,
        }
    }

    /// Wraps `command` so that it runs at most once for `identity`. If `command` is `None`, the
    /// returned command only fetches the earlier response.
    pub(crate) fn once(
        &self,
        identity: &Identity,
        lease: LeaseId,
        command: Option<Command>,
    ) -> Command {
        Command::Idempotent(Idempotent {
            record: self.record(identity),
            fingerprint: self.fingerprint,
            lease,
            ttl: LEASE_TTL,
            command: command.map(Box::new),
        })
    }

    /// Returns the directory that holds this client's responses. Each client has its own, because
    /// new responses evict the oldest ones when a directory is full.
    pub(super) fn folder(&self, identity: &Identity) -> Bytes {
        let whose = hash(&identity.owner());
        [&self.responses[..], whose.as_bytes(), b"/"]
            .concat()
            .into()
    }

    /// Returns the key that the response is stored under.
    pub(super) fn record(&self, identity: &Identity) -> Bytes {
        [&self.folder(identity)[..], hash(&self.name).as_bytes()]
            .concat()
            .into()
    }
}

/// Hashes a client or request name into the form that's embedded in keys.
fn hash(name: &str) -> String {
    Sha256::digest(name)
        .iter()
        .take(16)
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

impl Handle {
    /// Returns the first of this minute's leases that has room for a response. If they're all full,
    /// returns the first lease.
    pub(crate) fn lease_for_response(&self) -> LeaseId {
        let now_ms = self.wall_clock_ms();
        let reader = &self.context().reader;
        let weight_max = self.config().tuning.response_lease_weight_max;
        let with_space = leases_of_minute(now_ms)
            .filter(|lease| reader.size_on_lease(*lease).weight() < weight_max);
        with_space
            .chain(leases_of_minute(now_ms))
            .next()
            .expect("each minute has leases")
    }

    /// Returns the revision and outcome from an earlier execution of this handle's request, if
    /// there was one.
    ///
    /// # Errors
    ///
    /// - [`Error::KeyReused`] if a different request has used this idempotency key. Choose a new
    ///   key.
    /// - [`Error::Unavailable`] or [`Error::Fault`] if this member can't serve the read. Retry with
    ///   backoff, or try another member.
    pub async fn stored_response(
        &self,
        identity: Identity,
    ) -> Result<Option<(Revision, Outcome)>, Error> {
        let Some(request) = self.request() else {
            return Ok(None);
        };
        let request = request.once(&identity, self.lease_for_response(), None);
        match self
            .propose(identity, model::Command::Recipe(request.encode()))
            .await?
        {
            (_, state::Outcome::Recipe(Outcome::Idempotent(outcome))) => match *outcome {
                IdempotentOutcome::Never => Ok(None),
                outcome => respond(Revision::ZERO, outcome).map(Some),
            },
            (_, other) => unreachable!("a lookup had the outcome {other:?}"),
        }
    }

    /// Deletes the stored response to this handle's request. Call this after you've abandoned what
    /// the request did and rejected it.
    ///
    /// `executed` is the revision at which the request ran. A response that was stored later is
    /// kept, since it may belong to a new user with the same name.
    ///
    /// # Errors
    ///
    /// Fails in the same ways as [`Self::run`], in which case the response may remain until it
    /// expires.
    pub async fn forget_request(
        &self,
        identity: &Identity,
        executed: Revision,
    ) -> Result<(), Error> {
        let Some(request) = self.request() else {
            return Ok(());
        };
        let extent = WithdrawExtent::IfUnchangedSince(executed);
        let withdraw = Withdraw {
            record: request.record(identity),
            token: None,
            extent,
        };
        self.detached()
            .run(Identity::cluster(), withdraw)
            .await
            .map(drop)
    }
}

/// Returns the revision and outcome to respond with, whether they come from this attempt or an
/// earlier one.
pub(crate) fn respond(
    revision: Revision,
    outcome: IdempotentOutcome,
) -> Result<(Revision, Outcome), Error> {
    match outcome {
        IdempotentOutcome::First(Outcome::Invalid(invalid)) => Err(invalid.into()),
        IdempotentOutcome::First(outcome) => Ok((revision, outcome)),
        IdempotentOutcome::Before { revision, outcome } => Ok((revision, outcome)),
        IdempotentOutcome::Reused => Err(Error::KeyReused),
        IdempotentOutcome::Never => unreachable!("only a lookup has this outcome"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::writes::response_leases::MINUTE_MS;

    fn once(user: &str, name: &str, now_ms: u64) -> Idempotent {
        let identity = Identity::from_user(user.to_owned(), 1);
        let lease = leases_of_minute(now_ms).next().unwrap();
        match RequestKey::new("/ns/_requests/".into(), name.to_owned(), [7; 16])
            .once(&identity, lease, None)
        {
            Command::Idempotent(once) => once,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn response_key_matches_released_data() {
        assert_eq!(
            once("alice", "request", 0).record,
            "/ns/_requests/2bd806c97f0e00af1a1fc3328fa763a9/1f58b9145b24d108d7ac38887338b3ea"
        );
    }

    #[tokio::test]
    async fn stored_responses_are_spread_across_bounded_leases() {
        let directory = tempfile::tempdir().unwrap();
        let node = crate::testing::start(directory.path().join("a")).await;
        let weight_max = node.handle().config().tuning.response_lease_weight_max;
        for name in 0..3 * weight_max {
            let handle = node.handle().for_request(RequestKey::new(
                "/ns/_requests/".into(),
                name.to_string(),
                [7; 16],
            ));
            let open = handle.leases().new_lease(60).unwrap();
            handle.run(Identity::default(), open).await.unwrap();
        }
        let leases = node
            .handle()
            .context()
            .reader
            .leases_of_the_cluster()
            .into_iter();
        let responses: Vec<_> = leases
            .map(|lease| node.handle().context().reader.size_on_lease(lease).keys)
            .collect();
        assert_eq!(
            (responses.iter().max(), responses.iter().sum()),
            (Some(&weight_max), 3 * weight_max)
        );
        node.stop().await.unwrap();
    }

    #[tokio::test]
    async fn forged_response_cannot_delete_other_keys() {
        let directory = tempfile::tempdir().unwrap();
        let node = crate::testing::start(directory.path().join("a")).await;
        let request = RequestKey::new("/ns/_requests/".into(), "a".to_owned(), [7; 16]);
        let user = Identity::default;
        let own = request.record(&user());
        let other = Bytes::from("/ns/_requests/other");
        let handle = node.handle().for_request(request);
        let lease = handle
            .leases()
            .grant(user(), LeaseId::NONE, 60)
            .await
            .unwrap()
            .1;
        for key in [own, other.clone()] {
            let value = r#"{"key":"/ns/_requests/other"}"#.into();
            handle
                .put(
                    user(),
                    model::PutRequest {
                        key,
                        value,
                        lease,
                        ..Default::default()
                    },
                )
                .await
                .unwrap();
        }
        handle
            .forget_request(&user(), handle.revision())
            .await
            .unwrap();
        assert_eq!(handle.leases().keys(lease), [other]);
        drop(handle);
        node.stop().await.unwrap();
    }

    #[tokio::test]
    async fn forgetting_a_request_does_not_delete_newer_stored_response() {
        let directory = tempfile::tempdir().unwrap();
        let node = crate::testing::start(directory.path().join("a")).await;
        let request = RequestKey::new("/ns/_requests/".into(), "a".to_owned(), [7; 16]);
        let user = Identity::default;
        let key = request.record(&user());
        let handle = node.handle().for_request(request);
        let lease = handle
            .leases()
            .grant(user(), LeaseId::NONE, 60)
            .await
            .unwrap()
            .1;
        let put = || model::PutRequest {
            key: key.clone(),
            lease,
            ..Default::default()
        };
        let first = handle.put(user(), put()).await.unwrap().revision;
        let second = handle.put(user(), put()).await.unwrap().revision;
        for (executed, left) in [(first, 1), (second, 0)] {
            handle.forget_request(&user(), executed).await.unwrap();
            assert_eq!(handle.leases().keys(lease).len(), left);
        }
        drop(handle);
        node.stop().await.unwrap();
    }

    #[test]
    fn stored_response_is_per_user_and_lasts_one_day() {
        let one = once("ann", "a", 0);
        assert_eq!(
            one,
            once("ann", "a", MINUTE_MS - 1),
            "those of a minute share a lease"
        );
        assert_ne!(one.lease, once("ann", "a", MINUTE_MS).lease);
        assert!(
            one.ttl >= 24 * 3600 + 60,
            "whoever comes at the end of the minute has a day as well"
        );
        let records: std::collections::BTreeSet<Bytes> = [
            ("ann", "a"),
            ("bob", "a"),
            ("", "a"),
            ("", "anna"),
            ("ann", "b"),
        ]
        .map(|(user, name)| once(user, name, 0).record)
        .into();
        assert_eq!(records.len(), 5);
        let folder = |user: &str| {
            once(user, "a", 0)
                .record
                .rsplit(|byte| *byte == b'/')
                .nth(1)
                .map(<[u8]>::to_vec)
        };
        assert_ne!(
            folder("ann"),
            folder("bob"),
            "nobody pushes out the responses of others"
        );
    }
}
