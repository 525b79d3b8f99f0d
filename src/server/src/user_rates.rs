//! The request rate of each user, over all APIs and addresses.
//!
//! Only authenticated users count, so that no client can use up the share of another. Memory is
//! bounded: beyond [`REMEMBERED_MAX`] users, those that could send again at full rate are dropped.

use std::fmt;
use std::num::NonZeroU32;
use std::sync::Arc;

use governor::clock::{Clock, DefaultClock};
use governor::middleware::NoOpMiddleware;
use governor::state::keyed::DashMapStateStore;
use governor::{Quota, RateLimiter};

/// Number of users in the rate limiter beyond which idle ones are dropped.
const REMEMBERED_MAX: usize = 10_000;

type Limiter<C> =
    RateLimiter<String, DashMapStateStore<String>, C, NoOpMiddleware<<C as Clock>::Instant>>;

/// The rate limit, if there is one. Cheap to clone; all clones share the counts.
#[derive(Clone)]
pub struct UserRates<C: Clock = DefaultClock>(Option<Arc<Limiter<C>>>);

impl UserRates {
    /// Allows each user `rate` requests per second, which is also the burst. `None`: no limit.
    pub(crate) fn new(rate: Option<NonZeroU32>) -> Self {
        Self::with_clock(rate, DefaultClock::default())
    }
}

impl<C: Clock> UserRates<C> {
    fn with_clock(rate: Option<NonZeroU32>, clock: C) -> Self {
        Self(rate.map(|rate| {
            Arc::new(RateLimiter::dashmap_with_clock(
                Quota::per_second(rate),
                clock,
            ))
        }))
    }

    /// Counts a request of `user`. Returns whether it is within the rate. Anonymous requests are
    /// not counted.
    pub fn try_acquire(&self, user: &str) -> bool {
        let Some(limiter) = self.0.as_ref().filter(|_| !user.is_empty()) else {
            return true;
        };
        if limiter.len() > REMEMBERED_MAX {
            limiter.retain_recent();
        }
        limiter.check_key(&user.to_owned()).is_ok()
    }
}

impl<C: Clock> fmt::Debug for UserRates<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UserRates")
            .field("is_bounded", &self.0.is_some())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use governor::clock::FakeRelativeClock;

    use super::*;

    fn two_a_second() -> (UserRates<FakeRelativeClock>, FakeRelativeClock) {
        let clock = FakeRelativeClock::default();
        (
            UserRates::with_clock(NonZeroU32::new(2), clock.clone()),
            clock,
        )
    }

    #[test]
    fn users_have_shares_of_their_own_that_come_back_with_time() {
        let (rates, clock) = two_a_second();
        let alice = || rates.try_acquire("alice");
        assert_eq!([alice(), alice(), alice()], [true, true, false]);
        assert!(rates.try_acquire("bob"));
        clock.advance(Duration::from_millis(500));
        assert_eq!([alice(), alice()], [true, false]);
        clock.advance(Duration::from_secs(10));
        assert_eq!(
            [alice(), alice(), alice()],
            [true, true, false],
            "unused requests do not add up"
        );
    }

    #[test]
    fn nobody_in_particular_and_no_bound_are_never_too_many() {
        let (rates, _clock) = two_a_second();
        assert!((0..10).all(|_| rates.try_acquire("")));
        let unbounded = UserRates::new(None);
        assert!((0..10).all(|_| unbounded.try_acquire("alice")));
    }

    #[test]
    fn users_that_rest_are_forgotten() {
        let (rates, clock) = two_a_second();
        for user in 0..=REMEMBERED_MAX {
            assert!(rates.try_acquire(&user.to_string()));
        }
        clock.advance(Duration::from_secs(60));
        assert!(rates.try_acquire("alice"));
        assert_eq!(rates.0.as_ref().expect("a bound").len(), 1);
    }
}
