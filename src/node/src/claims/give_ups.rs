//! Permits for giving up the claims and sessions of clients that have hung up, stopped waiting or
//! lost their rights.
//!
//! One closed connection can leave thousands of claims, and each needs a write. Together they would
//! fill the queue of the log. Then other clients would wait, and the member would refuse the last
//! of these writes. A claim can end its session, so the claim of a large session takes several
//! permits.

use bytes::Bytes;

use crate::keyed_semaphore::KeyedSemaphore;

/// Maximum number of claims of one user that the member gives up at a time.
const RUNNING_MAX: usize = 128;

/// The same, including those that wait for a permit. Further claims end with their sessions.
const PENDING_MAX: usize = 65_536;

/// [Weight](state::DataSize::weight) of a session's data that takes one more permit.
const PERMIT_WEIGHT: i64 = 8;

/// The permits of each user.
#[derive(Debug)]
pub(crate) struct GiveUps {
    running: KeyedSemaphore,
    pending: KeyedSemaphore,
    /// Its holder weighs a session, and waits for its permits. Weighing can take a millisecond, so
    /// the other claims wait before that.
    next: KeyedSemaphore,
}

impl Default for GiveUps {
    fn default() -> Self {
        Self {
            running: KeyedSemaphore::new(RUNNING_MAX),
            pending: KeyedSemaphore::new(PENDING_MAX),
            next: KeyedSemaphore::new(1),
        }
    }
}

impl GiveUps {
    /// Runs `give_up` with the weight of a session, with a permit of `user`. `None`: too many wait
    /// already.
    pub(crate) async fn with_permit<F: Future>(
        &self,
        user: String,
        weigh: impl FnOnce() -> i64,
        give_up: impl FnOnce(i64) -> F,
    ) -> Option<F::Output> {
        let user = Bytes::from(user);
        let _permit = self.pending.of(&user).try_acquire_owned().ok()?;
        let next = self.next.of(&user).acquire_owned().await.ok()?;
        let weight = weigh();
        let permits = u32::try_from((1 + weight / PERMIT_WEIGHT).min(RUNNING_MAX as i64)).ok()?;
        let _permit = self
            .running
            .of(&user)
            .acquire_many_owned(permits)
            .await
            .ok()?;
        drop(next);
        Some(give_up(weight).await)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::{pending, ready};

    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_user_with_many_claims_waits_and_others_do_not() {
        let give_ups = GiveUps::default();
        let runs = |user: &str| {
            give_ups
                .with_permit(user.to_owned(), || 0, |_| ready(()))
                .now_or_never()
                == Some(Some(()))
        };
        let mut slow: Vec<_> = (0..RUNNING_MAX)
            .map(|_| Box::pin(give_ups.with_permit("busy".to_owned(), || 0, |_| pending::<()>())))
            .collect();
        assert!(
            slow.iter_mut()
                .all(|give_up| give_up.now_or_never().is_none())
        );
        assert!(!runs("busy") && runs("other"));
        slow.pop();
        assert!(runs("busy"));
    }

    #[test]
    fn the_claims_of_large_sessions_end_one_at_a_time() {
        let give_ups = GiveUps::default();
        let mut first =
            Box::pin(give_ups.with_permit("busy".to_owned(), || 19_000, |_| pending::<()>()));
        assert!((&mut first).now_or_never().is_none());
        let runs = || {
            give_ups
                .with_permit("busy".to_owned(), || 19_000, |_| ready(()))
                .now_or_never()
                .is_some()
        };
        assert!(!runs());
        drop(first);
        assert!(runs());
    }

    #[test]
    fn only_the_next_waiting_claim_weighs_its_session() {
        let give_ups = GiveUps::default();
        let weighed = Cell::new(0);
        let weigh = || {
            weighed.set(weighed.get() + 1);
            19_000
        };
        let mut all: Vec<_> = (0..10)
            .map(|_| Box::pin(give_ups.with_permit("busy".to_owned(), weigh, |_| pending::<()>())))
            .collect();
        assert!(
            all.iter_mut()
                .all(|give_up| give_up.now_or_never().is_none())
        );
        assert_eq!(weighed.get(), 2, "one runs, and one is next");
    }
}
