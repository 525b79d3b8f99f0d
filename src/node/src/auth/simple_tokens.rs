//! Tracks simple tokens, which consist of random letters followed by the index of the log entry
//! that issued them.
//!
//! Since tokens are issued through the log, every member knows all of them. Each member expires a
//! token by its own clock, counting from when the token was last used on that member. We only keep
//! the tokens' digests in memory.
//!
//! A member that was down, paused, or cut off applies entries long after they were written, and an
//! entry doesn't say how old it is. All we know is that it's newer than the last moment at which
//! this member was [up to date](SimpleTokens::was_current), so a token's first idle period starts
//! at most one staleness probe interval after that. Until the member has caught up for the first
//! time, it ignores new tokens, and their users log in again.
//!
//! Local tokens are the exception: a single member issues them without going through the log, and
//! they're read-only.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use model::{AppliedBatch, AuthChange, Identity, LogIndex, TokenDigest};
use parking_lot::RwLock;
use rand::RngExt;
use sha2::{Digest, Sha256};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

/// The number of letters in a token, as in etcd. This gives 91 random bits.
const LETTERS: usize = 16;

const ALPHABET: &[u8; 52] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// The minimum time between sweeps for expired tokens. Sweeps are triggered when a token is issued.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The log index that we put in local tokens. The entry at this index never issues a token.
const LOCAL: u64 = 0;

#[derive(Debug)]
pub(crate) struct SimpleTokens {
    ttl: Duration,
    /// How long a lagging member waits for the entry that issued a token, and also how often a
    /// healthy member confirms that it's up to date.
    election_timeout: Duration,
    start: Instant,
    table: RwLock<Table>,
    /// The index of the last entry whose tokens are in the table.
    known: AtomicU64,
    progress: Notify,
}

#[derive(Debug, Default)]
struct Table {
    tokens: HashMap<TokenDigest, Granted>,
    swept: Duration,
    /// A time, measured from `start`, that precedes every entry we have yet to see.
    current_at: Option<Duration>,
    /// The next value of `current_at`, which only holds for entries after this index. Reads can be
    /// confirmed slightly before the entries that they waited for reach this table.
    next_current_at: Option<(LogIndex, Duration)>,
}

#[derive(Debug)]
struct Granted {
    user: String,
    index: LogIndex,
    /// The auth store's revision at login.
    auth_revision: u64,
    /// When the token was last used, in milliseconds since `start`.
    used_ms: AtomicU64,
}

pub(crate) fn random_letters() -> String {
    let mut random = rand::rng();
    (0..LETTERS)
        .map(|_| char::from(ALPHABET[random.random_range(0..ALPHABET.len())]))
        .collect()
}

pub(crate) fn digest(letters: &str) -> TokenDigest {
    TokenDigest(Sha256::digest(letters).into())
}

pub(crate) fn token(letters: &str, index: LogIndex) -> String {
    format!("{letters}.{}", index.get())
}

pub(crate) fn is_local(token: &str) -> bool {
    parse(token).is_some_and(|(_, index)| index == LOCAL)
}

fn parse(token: &str) -> Option<(&str, u64)> {
    let (letters, rest) = token.split_at_checked(LETTERS)?;
    Some((letters, rest.strip_prefix('.')?.parse().ok()?))
}

impl SimpleTokens {
    /// Creates an empty table in which tokens expire `ttl` after their last use. Tokens that were
    /// issued at or before the `applied` index aren't valid.
    pub(crate) fn new(ttl: Duration, election_timeout: Duration, applied: LogIndex) -> Self {
        Self {
            ttl,
            election_timeout,
            start: Instant::now(),
            table: RwLock::default(),
            known: AtomicU64::new(applied.get()),
            progress: Notify::new(),
        }
    }

    /// Applies the token changes in `batch`. This doesn't block for longer than a table lookup
    /// takes.
    pub(crate) fn applied(&self, batch: &AppliedBatch) {
        for change in &batch.auth {
            self.change(change);
        }
        // A wakeup can't get lost, because waiters register before they read `known`.
        self.known
            .store(batch.applied.index.get(), Ordering::SeqCst);
        self.progress.notify_waiters();
    }

    /// Records that every entry acknowledged before `time` has an index of at most `applied`.
    pub(crate) fn was_current(&self, time: Instant, applied: LogIndex) {
        let mut table = self.table.write();
        table.pass(LogIndex::new(self.known.load(Ordering::SeqCst)));
        table.next_current_at = Some((applied, time.saturating_duration_since(self.start)));
    }

    /// Issues a token that only this member knows about.
    pub(crate) fn grant_local(&self, user: String, auth_revision: u64) -> String {
        let letters = random_letters();
        let index = LogIndex::new(LOCAL);
        self.change(&AuthChange::TokenGranted {
            user,
            token: digest(&letters),
            index,
            auth_revision,
        });
        token(&letters, index)
    }

    /// Removes a token on this member only, and returns its digest if it was in the table.
    pub(crate) fn remove(&self, token: &str) -> Option<TokenDigest> {
        let digest = digest(parse(token)?.0);
        self.table.write().tokens.remove(&digest).map(|_| digest)
    }

    /// Clears all tokens. This is needed when the member has missed some token changes.
    pub(crate) fn forget(&self) {
        self.change(&AuthChange::AllTokensRevoked);
    }

    fn change(&self, change: &AuthChange) {
        let mut table = self.table.write();
        match change {
            AuthChange::TokenGranted {
                user,
                token,
                index,
                auth_revision,
            } => {
                let now = self.now();
                if now >= table.swept + SWEEP_INTERVAL {
                    table.swept = now;
                    table
                        .tokens
                        .retain(|_, granted| self.is_alive(granted, now));
                }
                let issued = if index.get() == LOCAL {
                    now
                } else {
                    table.pass(LogIndex::new(index.get() - 1));
                    let Some(current_at) = table.current_at else {
                        return;
                    };
                    now.min(current_at + self.election_timeout)
                };
                let granted = Granted {
                    user: user.clone(),
                    index: *index,
                    auth_revision: *auth_revision,
                    used_ms: AtomicU64::new(millis(issued)),
                };
                table.tokens.insert(*token, granted);
            }
            AuthChange::TokenRevoked(token) => _ = table.tokens.remove(token),
            AuthChange::TokensRevoked { user } => {
                table.tokens.retain(|_, granted| granted.user != *user)
            }
            AuthChange::AllTokensRevoked => table.tokens.clear(),
        }
    }

    /// Returns the token's user and the auth revision at login, or `None` if the token is unknown
    /// or has expired.
    ///
    /// If this member is lagging, it first waits for the entry that issued the token.
    pub(crate) async fn user(&self, token: &str) -> Option<(String, u64)> {
        let (letters, index) = parse(token)?;
        if self.known.load(Ordering::SeqCst) < index {
            // Box the future, since it's rarely needed.
            Box::pin(timeout(self.election_timeout, self.reached(index)))
                .await
                .ok()?;
        }
        let digest = digest(letters);
        let now = self.now();
        let table = self.table.read();
        let granted = table.tokens.get(&digest)?;
        if granted.index.get() != index || !self.is_alive(granted, now) {
            return None;
        }
        granted.used_ms.store(millis(now), Ordering::Relaxed);
        Some((granted.user.clone(), granted.auth_revision))
    }

    /// Looks up `token` in the table without waiting. This doesn't count as using the token.
    pub(crate) fn cached_user(&self, token: &str) -> Option<Identity> {
        let digest = digest(parse(token)?.0);
        let now = self.now();
        let table = self.table.read();
        let granted = table
            .tokens
            .get(&digest)
            .filter(|granted| self.is_alive(granted, now))?;
        Some(Identity::from_user(
            granted.user.clone(),
            granted.auth_revision,
        ))
    }

    async fn reached(&self, index: u64) {
        loop {
            let progress = self.progress.notified();
            if self.known.load(Ordering::SeqCst) >= index {
                return;
            }
            progress.await;
        }
    }

    fn is_alive(&self, granted: &Granted, now: Duration) -> bool {
        let used = Duration::from_millis(granted.used_ms.load(Ordering::Relaxed));
        now < used.saturating_add(self.ttl)
    }

    fn now(&self) -> Duration {
        self.start.elapsed()
    }
}

impl Table {
    /// Notes that we won't see any more entries at or before `index`.
    fn pass(&mut self, index: LogIndex) {
        if let Some((_, time)) = self.next_current_at.take_if(|(last, _)| *last <= index) {
            self.current_at = self.current_at.max(Some(time));
        }
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use model::{LogId, Revision};
    use tokio::time::advance;

    use super::*;

    const TTL: Duration = Duration::from_secs(300);

    fn batch(index: u64, auth: Vec<AuthChange>) -> AppliedBatch {
        AppliedBatch {
            applied: LogId {
                index: LogIndex::new(index),
                ..LogId::default()
            },
            revision: Revision::FIRST,
            compact_revision: Revision::ZERO,
            changes: Vec::new(),
            claims: Vec::new(),
            leases: Vec::new(),
            auth,
        }
    }

    fn granted(user: &str, letters: &str, index: u64) -> AuthChange {
        AuthChange::TokenGranted {
            user: user.to_owned(),
            token: digest(letters),
            index: LogIndex::new(index),
            auth_revision: 3,
        }
    }

    fn restarted() -> SimpleTokens {
        SimpleTokens::new(TTL, Duration::from_secs(1), LogIndex::default())
    }

    fn tokens() -> SimpleTokens {
        let tokens = restarted();
        tokens.was_current(Instant::now(), LogIndex::default());
        tokens
    }

    /// Applies an entry that issues a token, and returns the token.
    fn issue(tokens: &SimpleTokens, index: u64) -> String {
        let letters = random_letters();
        tokens.applied(&batch(index, vec![granted("u", &letters, index)]));
        token(&letters, LogIndex::new(index))
    }

    #[tokio::test(start_paused = true)]
    async fn restarted_member_ignores_tokens_up_to_the_index_where_it_caught_up() {
        let tokens = restarted();
        let replayed = issue(&tokens, 5);
        tokens.was_current(Instant::now(), LogIndex::new(7));
        let (missed, new) = (issue(&tokens, 7), issue(&tokens, 8));
        assert_eq!(tokens.user(&replayed).await, None);
        assert_eq!(tokens.user(&missed).await, None);
        assert!(tokens.user(&new).await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn time_spent_behind_counts_as_idle_time() {
        let tokens = tokens();
        advance(TTL / 2).await;
        let (used, unused) = (issue(&tokens, 5), issue(&tokens, 6));
        assert!(tokens.user(&used).await.is_some());
        advance(TTL / 2 + Duration::from_secs(1)).await;
        assert!(tokens.user(&used).await.is_some());
        assert_eq!(tokens.user(&unused).await, None);
        assert_eq!(tokens.user(&issue(&tokens, 7)).await, None);

        tokens.was_current(Instant::now(), LogIndex::new(7));
        advance(Duration::from_secs(1)).await;
        let fresh = issue(&tokens, 8);
        advance(TTL - Duration::from_millis(1)).await;
        assert!(tokens.user(&fresh).await.is_some(), "it has its full TTL");
    }

    #[tokio::test]
    async fn local_login_works_before_member_has_caught_up() {
        let tokens = restarted();
        let token = tokens.grant_local("u".to_owned(), 3);
        assert!(tokens.user(&token).await.is_some());
    }

    /// During an upgrade, one release puts the digest in the log and another looks it up.
    #[test]
    fn digest_matches_release_0_1() {
        let TokenDigest(bytes) = digest("OehTDhSpCDHeoHaP");
        assert_eq!(
            format!("{:x}", bytes::Bytes::copy_from_slice(&bytes)),
            "3c4274cd3daa0c2fb78118e2f9c0cf931c851016c81239f205aa8ba5ce6bd979"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn token_ttl_resets_on_each_use() {
        let tokens = tokens();
        let letters = random_letters();
        let token = token(&letters, LogIndex::new(7));
        tokens.applied(&batch(7, vec![granted("u", &letters, 7)]));
        for _ in 0..3 {
            advance(TTL - Duration::from_secs(1)).await;
            assert_eq!(tokens.user(&token).await, Some(("u".to_owned(), 3)));
        }
        advance(TTL).await;
        assert_eq!(tokens.user(&token).await, None);
        let other = super::random_letters();
        tokens.applied(&batch(8, vec![granted("v", &other, 8)]));
        assert_eq!(tokens.table.read().tokens.len(), 1, "what ran out is swept");
    }

    #[tokio::test(start_paused = true)]
    async fn lagging_member_waits_briefly_for_token_to_be_applied() {
        let tokens = tokens();
        let letters = random_letters();
        let token = token(&letters, LogIndex::new(7));
        let (user, ()) = tokio::join!(tokens.user(&token), async {
            tokens.applied(&batch(6, Vec::new()));
            tokio::task::yield_now().await;
            tokens.applied(&batch(7, vec![granted("u", &letters, 7)]));
        });
        assert_eq!(user, Some(("u".to_owned(), 3)));
        let began = Instant::now();
        assert_eq!(
            tokens
                .user(&super::token(&letters, LogIndex::new(u64::MAX)))
                .await,
            None
        );
        assert_eq!(began.elapsed(), Duration::from_secs(1), "but not for ever");
    }

    #[tokio::test]
    async fn partial_or_altered_token_is_rejected() {
        let tokens = tokens();
        let letters = random_letters();
        tokens.applied(&batch(7, vec![granted("u", &letters, 7)]));
        for wrong in [
            "",
            ".",
            ".7",
            "abc.7",
            &letters,
            &format!("{letters}."),
            &format!("{letters}.6"),
            "ABCDEFGHIJKLMNOP.7",
        ] {
            assert_eq!(tokens.user(wrong).await, None, "{wrong:?}");
        }
        assert_ne!(super::random_letters(), letters);
        assert!(letters.bytes().all(|letter| letter.is_ascii_alphabetic()));
    }

    #[tokio::test]
    async fn deleting_user_or_disabling_auth_revokes_tokens() {
        let tokens = tokens();
        let [one, other] = [random_letters(), random_letters()];
        tokens.applied(&batch(
            8,
            vec![granted("u", &one, 7), granted("v", &other, 8)],
        ));
        tokens.applied(&batch(
            9,
            vec![AuthChange::TokensRevoked {
                user: "u".to_owned(),
            }],
        ));
        assert_eq!(tokens.user(&token(&one, LogIndex::new(7))).await, None);
        assert!(
            tokens
                .user(&token(&other, LogIndex::new(8)))
                .await
                .is_some()
        );
        tokens.applied(&batch(10, vec![AuthChange::AllTokensRevoked]));
        assert_eq!(tokens.user(&token(&other, LogIndex::new(8))).await, None);
    }
}
