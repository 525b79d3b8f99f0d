//! Schedules password checks, which are deliberately slow and wait in bounded queues.
//!
//! Each address gets a few permits in the queues. Once they're in use, further logins from that
//! address wait their turn, since many clients may share an address. Each user also gets only a few
//! permits in the first queue, so a user with many addresses can't fill that queue with valid
//! logins.
//!
//! Likely guesses are queued behind all other logins. A login is a likely guess if its user has had
//! several recent failures, or if a login from its address has failed. The exception is a user
//! whose last login from that address succeeded. This way, attackers who guess from many addresses
//! only delay themselves. An address with a failed login may only have one guess in the queue, so
//! such addresses are served round-robin.
//!
//! [`PasswordRate`] slows down repeated guesses further. It delays logins instead of rejecting
//! them, because etcd clients log in to resume a watch and abandon the watch if the login is
//! rejected. A delayed login doesn't hold any of the permits above, so it doesn't block other users
//! at its address.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use model::Rejection;
use node::{Error, KeyedSemaphore, LoginPriority, Unavailable};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep_until};

use crate::connection::admission::network;

/// The maximum number of logins from one address that can be in a queue or in the middle of a
/// check. The same cap applies to each user in the first queue.
const LOGINS_MAX: usize = 16;

/// How many failed or in-flight logins a user can have before further logins count as guesses. This
/// leaves room for typos.
const FAILURES_OF_USER_MAX: u32 = 4;

/// The number of consecutive wrong passwords after which [`PasswordRate`] applies.
const WRONG_PASSWORDS_MAX: u32 = 5;

/// The minimum time between password checks under [`PasswordRate`].
const GUESS_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum number of logins that [`PasswordRate`] will delay at once for the same address and
/// user. The last one in line waits for a minute.
const DELAYED_MAX: usize = 60;

/// How long a failure is remembered.
const REMEMBERED_FOR: Duration = Duration::from_secs(600);

/// The maximum number of users, addresses, or pairs to track. A table that overflows is cleared
/// entirely.
const REMEMBERED_MAX: usize = 10_000;

/// The address that a login came from.
#[derive(Clone, Copy, Debug)]
pub struct LoginFrom(pub(crate) IpAddr);

/// Tracks in-flight logins and recent failures. It's cheap to clone.
#[derive(Clone, Debug)]
pub struct Logins(Arc<LoginQueues>);

#[derive(Debug)]
struct LoginQueues {
    /// The permits for each address.
    slots: KeyedSemaphore,
    /// Separate permits for users who have logged in from the address before. We need these because
    /// behind a proxy, guesses come from the same address as every other client.
    known_slots: KeyedSemaphore,
    /// Each address's single permit in the queue of likely guesses.
    permits: KeyedSemaphore,
    /// Each user's permits in the first queue.
    user_slots: KeyedSemaphore,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Failed and in-flight logins, by user.
    users: Failures,
    /// Failed and in-flight logins, by address.
    addresses: Failures,
    /// Failed logins only, by address.
    failed: Failures,
    /// Hashes of the (user, address) pairs that have logged in successfully.
    good: HashSet<u64>,
    hasher: RandomState,
}

/// Failure counts, keyed by a hash of the user or address because names can be long.
#[derive(Debug, Default)]
struct Failures(HashMap<u64, (u32, Instant)>);

/// A login in flight. When it's dropped, it counts as failed unless [`Self::succeed`] was called.
#[derive(Debug)]
pub struct Login {
    all: Logins,
    _slot: OwnedSemaphorePermit,
    /// The address's permit if the login is a likely guess, and the user's permit otherwise.
    permit: Option<OwnedSemaphorePermit>,
    priority: LoginPriority,
    user: u64,
    address: u64,
    both: u64,
    has_succeeded: bool,
}

/// Limits a user's logins from an address to one per second, once that address has sent several
/// wrong passwords for the user.
///
/// The user's other addresses aren't affected, so an attacker can't lock the account out.
#[derive(Debug)]
pub struct PasswordRate {
    /// For each (user, address) pair, the number of wrong passwords since the last correct one, and
    /// the time of the last guess.
    wrong: Mutex<Failures>,
    hasher: RandomState,
    /// A FIFO queue for each pair's delayed logins, so that guesses can't overtake the real user.
    queues: KeyedSemaphore,
    /// Caps the number of delayed logins for each pair.
    delayed: KeyedSemaphore,
}

impl Default for PasswordRate {
    fn default() -> Self {
        Self {
            wrong: Mutex::default(),
            hasher: RandomState::new(),
            queues: KeyedSemaphore::new(1),
            delayed: KeyedSemaphore::new(DELAYED_MAX),
        }
    }
}

impl PasswordRate {
    /// Waits until the password may be checked. The delay comes before the check, so it doesn't
    /// reveal anything about the password.
    ///
    /// # Cancel safety
    ///
    /// A login that's dropped while it's waiting doesn't delay later logins.
    async fn wait(&self, from: LoginFrom, user: &str) -> Result<(), Unavailable> {
        let pair = self.pair(from, user);
        let delayed = self.delayed.get(&pair.to_be_bytes());
        let Ok(_slot) = delayed.try_acquire_owned() else {
            return Err(Unavailable::TooManyRequests);
        };
        let queue = self.queues.get(&pair.to_be_bytes());
        let _permit = queue.acquire().await;
        if let Some(next_check) = self.next_check(from, user) {
            sleep_until(next_check).await;
        }
        // The next login has to wait even if this check is still running or gets canceled.
        if let Some((_, last_guess)) = self.wrong.lock().0.get_mut(&pair) {
            *last_guess = Instant::now();
        }
        Ok(())
    }

    /// Returns the earliest time for the pair's next password check, or `None` if the pair isn't
    /// throttled.
    fn next_check(&self, from: LoginFrom, user: &str) -> Option<Instant> {
        let (count, last_guess) = self.wrong.lock().recent(self.pair(from, user))?;
        (count >= WRONG_PASSWORDS_MAX).then_some(last_guess + GUESS_INTERVAL)
    }

    /// Records the result of a password check. Failures of the cluster itself aren't counted.
    pub fn record<T>(&self, from: LoginFrom, user: &str, result: &Result<T, Error>) {
        let pair = self.pair(from, user);
        match result {
            Ok(_) => _ = self.wrong.lock().0.remove(&pair),
            Err(Error::Rejected(Rejection::AuthFailed)) => self.wrong.lock().add(pair),
            Err(_) => {}
        }
    }

    fn pair(&self, LoginFrom(address): LoginFrom, user: &str) -> u64 {
        self.hasher.hash_one((user, network(address)))
    }
}

impl Default for Logins {
    fn default() -> Self {
        let slots = KeyedSemaphore::new(LOGINS_MAX);
        let permits = KeyedSemaphore::new(1);
        Self(Arc::new(LoginQueues {
            slots,
            known_slots: KeyedSemaphore::new(LOGINS_MAX),
            permits,
            user_slots: KeyedSemaphore::new(LOGINS_MAX),
            state: Mutex::default(),
        }))
    }
}

impl Logins {
    /// Starts a login, waiting for `rate` if it applies and then for the login's permits.
    ///
    /// # Errors
    ///
    /// Returns [`Unavailable::TooManyRequests`] if `rate` is already delaying too many logins for
    /// this user and address. The client should retry with backoff.
    pub async fn begin(
        &self,
        from: LoginFrom,
        user: &str,
        rate: &PasswordRate,
    ) -> Result<Login, Unavailable> {
        if rate.next_check(from, user).is_none() {
            let login = self.acquire(from, user).await;
            // Concurrent guesses may have failed in the meantime, in which case we give the permits
            // back.
            if rate.next_check(from, user).is_none() {
                return Ok(login);
            }
        }
        rate.wait(from, user).await?;
        Ok(self.acquire(from, user).await)
    }

    /// Waits for one of the address's permits.
    ///
    /// A likely guess then waits behind any earlier guesses from its address, provided that the
    /// address has had a failed login. A login that isn't a likely guess waits for one of the
    /// user's permits instead.
    async fn acquire(&self, LoginFrom(address): LoginFrom, user: &str) -> Login {
        let key = network(address).to_string().into_bytes();
        let slots = if self.has_succeeded(address, user) {
            &self.0.known_slots
        } else {
            &self.0.slots
        };
        let slot = slots
            .get(&key)
            .acquire_owned()
            .await
            .expect("the semaphore is never closed");
        let mut login = self.count(address, user, slot);
        let permits = match login.priority {
            LoginPriority::High => self.0.user_slots.get(login.user.to_string().as_bytes()),
            LoginPriority::Low if self.0.state.lock().failed.count(login.address) > 0 => {
                self.0.permits.get(&key)
            }
            LoginPriority::Low => return login,
        };
        login.permit = Some(
            permits
                .acquire_owned()
                .await
                .expect("the semaphore is never closed"),
        );
        login
    }

    /// Returns whether the last login by `user` from `address` succeeded.
    fn has_succeeded(&self, address: IpAddr, user: &str) -> bool {
        let state = self.0.state.lock();
        let both = state.hasher.hash_one((user, network(address)));
        state.good.contains(&both)
    }

    /// Counts the login as failed until it succeeds, and chooses its priority.
    fn count(&self, address: IpAddr, user: &str, slot: OwnedSemaphorePermit) -> Login {
        let network = network(address);
        let mut state = self.0.state.lock();
        let hasher = &state.hasher;
        let (user, address, both) = (
            hasher.hash_one(user),
            hasher.hash_one(network),
            hasher.hash_one((user, network)),
        );
        let is_guess =
            state.users.count(user) >= FAILURES_OF_USER_MAX || state.addresses.count(address) > 0;
        let goes_last = is_guess && !state.good.contains(&both);
        state.users.add(user);
        state.addresses.add(address);
        let priority = if goes_last {
            LoginPriority::Low
        } else {
            LoginPriority::High
        };
        Login {
            all: self.clone(),
            _slot: slot,
            permit: None,
            priority,
            user,
            address,
            both,
            has_succeeded: false,
        }
    }
}

impl Login {
    /// Returns the priority, which selects the queue that the password check waits in.
    pub const fn priority(&self) -> LoginPriority {
        self.priority
    }

    /// Marks the login as successful.
    pub fn succeed(mut self) {
        self.has_succeeded = true;
    }
}

impl Drop for Login {
    fn drop(&mut self) {
        let state = &mut *self.all.0.state.lock();
        if !self.has_succeeded {
            state.good.remove(&self.both);
            state.failed.add(self.address);
            return;
        }
        state.users.undo(self.user);
        state.addresses.undo(self.address);
        if state.good.len() >= REMEMBERED_MAX {
            state.good.clear();
        }
        state.good.insert(self.both);
    }
}

impl Failures {
    fn count(&self, who: u64) -> u32 {
        self.recent(who).map_or(0, |(count, _)| count)
    }

    /// Returns the failure count and the time of the last failure, or `None` if there hasn't been a
    /// recent one.
    fn recent(&self, who: u64) -> Option<(u32, Instant)> {
        let counted = self.0.get(&who).copied();
        counted.filter(|(_, last)| last.elapsed() < REMEMBERED_FOR)
    }

    fn add(&mut self, who: u64) {
        if self.0.len() >= REMEMBERED_MAX {
            self.0
                .retain(|_, (_, last)| last.elapsed() < REMEMBERED_FOR);
        }
        if self.0.len() >= REMEMBERED_MAX {
            self.0.clear();
        }
        let count = self.count(who) + 1;
        self.0.insert(who, (count, Instant::now()));
    }

    /// Reverses [`Self::add`].
    fn undo(&mut self, who: u64) {
        if let Some((count, _)) = self.0.get_mut(&who) {
            *count -= 1;
            if *count == 0 {
                self.0.remove(&who);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn from(address: &str) -> LoginFrom {
        LoginFrom(address.parse().expect("an address"))
    }

    #[tokio::test(start_paused = true)]
    async fn throttled_logins_run_one_per_second_and_canceled_ones_use_no_turn() {
        let rate = PasswordRate::default();
        let address = from("10.0.0.1");
        for _ in 0..WRONG_PASSWORDS_MAX {
            rate.record::<()>(address, "root", &Err(Rejection::AuthFailed.into()));
        }
        for _ in 0..10 {
            assert!(rate.wait(address, "root").now_or_never().is_none());
        }
        let begun = Instant::now();
        let seconds_waited = async |_| {
            rate.wait(address, "root").await.expect("a short queue");
            begun.elapsed().as_secs()
        };
        let waited = futures::future::join_all((0..4).map(seconds_waited)).await;
        assert_eq!(waited, [1, 2, 3, 4]);
    }

    #[tokio::test(start_paused = true)]
    async fn wrong_passwords_throttle_that_user_at_that_address_until_a_login_succeeds() {
        let rate = PasswordRate::default();
        let is_slowed = |address, user| rate.wait(from(address), user).now_or_never().is_none();
        let record = |result: Result<(), Error>| rate.record(from("10.0.0.1"), "root", &result);
        for _ in 0..WRONG_PASSWORDS_MAX {
            record(Err(Unavailable::NoLeader.into()));
            assert!(!is_slowed("10.0.0.1", "root"));
            record(Err(Rejection::AuthFailed.into()));
        }
        assert!(is_slowed("10.0.0.1", "root"));
        assert!(!is_slowed("10.0.0.2", "root"));
        assert!(!is_slowed("10.0.0.1", "alice"));
        record(Ok(()));
        assert!(!is_slowed("10.0.0.1", "root"));
    }

    #[tokio::test(start_paused = true)]
    async fn burst_of_password_guesses_is_throttled_without_delaying_other_users() {
        let (logins, rate) = (Logins::default(), PasswordRate::default());
        let address = from("10.0.0.1");
        let begun = Instant::now();
        let guess = async |_| {
            let _login = logins.begin(address, "app", &rate).await.ok()?;
            tokio::time::sleep(Duration::from_millis(1)).await;
            rate.record::<()>(address, "app", &Err(Rejection::AuthFailed.into()));
            Some(begun.elapsed().as_secs())
        };
        let neighbour = async {
            sleep_until(begun + GUESS_INTERVAL / 2).await;
            let login = logins.begin(address, "root", &rate).await;
            login.expect("a login").succeed();
            assert!(begun.elapsed() < GUESS_INTERVAL);
        };
        let guesses = futures::future::join_all((0..200).map(guess));
        let (checked_at, ()) = tokio::join!(guesses, neighbour);
        let (at_once, mut delayed): (Vec<u64>, Vec<u64>) =
            checked_at.into_iter().flatten().partition(|at| *at == 0);
        assert!(at_once.len() < 2 * LOGINS_MAX, "{at_once:?}");
        delayed.sort_unstable();
        assert_eq!(delayed, (1..).take(DELAYED_MAX).collect::<Vec<u64>>());
    }

    #[tokio::test]
    async fn login_flood_from_one_address_leaves_capacity_for_others() {
        let logins = Logins::default();
        let begin = |address| logins.acquire(from(address), "alice").now_or_never();
        begin("10.0.0.1").expect("a first login").succeed();
        let mut first: Vec<Login> = std::iter::from_fn(|| begin("10.0.0.1")).collect();
        assert_eq!(first.len(), LOGINS_MAX);
        begin("10.0.0.2")
            .expect("a permit for another client")
            .succeed();
        first.pop().expect("a login").succeed();
        begin("10.0.0.1")
            .expect("the permit of the first one")
            .succeed();
        first.into_iter().for_each(Login::succeed);
        let state = logins.0.state.lock();
        assert!(state.users.0.is_empty() && state.addresses.0.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn distributed_password_guesses_get_low_priority() {
        let logins = Logins::default();
        let begin = async |address: &str, user: &str| logins.acquire(from(address), user).await;
        begin("10.0.0.1", "alice").await.succeed();
        for guesser in 0..200 {
            let priority = begin(&format!("10.0.1.{guesser}"), "alice")
                .await
                .priority();
            let is_first = guesser < FAILURES_OF_USER_MAX;
            assert_eq!(
                priority,
                if is_first {
                    LoginPriority::High
                } else {
                    LoginPriority::Low
                },
                "{guesser}"
            );
        }
        let priority = async |address: &str, user: &str| begin(address, user).await.priority();
        assert_eq!(
            priority("10.0.0.1", "alice").await,
            LoginPriority::High,
            "she has logged in from there before"
        );
        assert_eq!(
            priority("10.0.0.1", "alice").await,
            LoginPriority::Low,
            "and has failed since"
        );
        assert_eq!(
            priority("10.0.0.2", "bob").await,
            LoginPriority::High,
            "his password has not been guessed at"
        );
        assert_eq!(
            priority("10.0.1.1", "carol").await,
            LoginPriority::Low,
            "the guesser tries another name"
        );
        tokio::time::advance(REMEMBERED_FOR).await;
        assert_eq!(
            priority("10.0.1.1", "alice").await,
            LoginPriority::High,
            "that was long ago"
        );
    }

    #[tokio::test]
    async fn password_guesses_run_one_at_a_time_per_address() {
        let logins = Logins::default();
        let begin = |address| logins.acquire(from(address), "alice").now_or_never();
        for _ in 0..FAILURES_OF_USER_MAX {
            drop(begin("10.0.0.1"));
        }
        let guess = begin("10.0.0.1").expect("the permit of the address");
        assert!(
            begin("10.0.0.1").is_none(),
            "the next guess waits outside the queue"
        );
        assert_eq!(
            begin("10.0.0.2")
                .expect("the permit of another address")
                .priority(),
            LoginPriority::Low
        );
        drop(guess);
        assert!(begin("10.0.0.1").is_some());
    }

    #[tokio::test]
    async fn first_logins_from_an_address_run_concurrently_if_it_has_had_no_failures() {
        let logins = Logins::default();
        let begin = |user: usize| {
            logins
                .acquire(from("10.0.0.1"), &user.to_string())
                .now_or_never()
        };
        assert_eq!((0..).map_while(begin).collect::<Vec<_>>().len(), LOGINS_MAX);
    }

    #[tokio::test]
    async fn login_flood_by_one_user_leaves_capacity_for_others() {
        let logins = Logins::default();
        let begin = |host: usize, user| {
            logins
                .acquire(from(&format!("10.0.0.{host}")), user)
                .now_or_never()
        };
        for host in 0..40 {
            begin(host, "alice").expect("a first login").succeed();
        }
        let flood: Vec<Login> = (0..40).map_while(|host| begin(host, "alice")).collect();
        assert_eq!(flood.len(), LOGINS_MAX);
        assert_eq!(
            begin(99, "bob")
                .expect("a permit for another user")
                .priority(),
            LoginPriority::High
        );
    }

    #[tokio::test]
    async fn guesses_do_not_delay_known_user_at_same_address() {
        let logins = Logins::default();
        let begin = |user| Box::pin(logins.acquire(from("10.0.0.1"), user));
        begin("alice").await.succeed();
        let mut guesses = Box::pin(futures::future::join_all((0..120).map(|_| begin("root"))));
        assert!((&mut guesses).now_or_never().is_none());
        let login = begin("alice").now_or_never().expect("no wait");
        assert_eq!(login.priority(), LoginPriority::High);
    }
}
