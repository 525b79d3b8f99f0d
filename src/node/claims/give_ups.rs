//! Turns for giving up the claims and sessions of clients that have hung up, stopped waiting or lost their rights.
//!
//! One closed connection can leave thousands of claims, and each needs a write. Together they would fill the queue of the log. Then other
//! clients would wait, and the member would refuse the last of these writes.

use bytes::Bytes;

use crate::keyed_semaphore::KeyedSemaphore;

/// Maximum number of claims of one user that the member gives up at a time.
const RUNNING_MAX: usize = 128;

/// The same, including those that wait for a turn. Further claims end with their sessions.
const PENDING_MAX: usize = 65_536;

/// The turns of each user.
#[derive(Debug)]
pub(crate) struct GiveUps {
    running: KeyedSemaphore,
    pending: KeyedSemaphore,
}

impl Default for GiveUps {
    fn default() -> Self {
        Self { running: KeyedSemaphore::new(RUNNING_MAX), pending: KeyedSemaphore::new(PENDING_MAX) }
    }
}

impl GiveUps {
    /// Runs `give_up` in a turn of `user`. `None`: too many wait already.
    pub(crate) async fn in_turn<F: Future>(&self, user: String, give_up: impl FnOnce() -> F) -> Option<F::Output> {
        let user = Bytes::from(user);
        let _place = self.pending.of(&user).try_acquire_owned().ok()?;
        let _turn = self.running.of(&user).acquire_owned().await.ok()?;
        Some(give_up().await)
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_user_with_many_claims_waits_and_others_do_not() {
        let give_ups = GiveUps::default();
        let runs = |user: &str| give_ups.in_turn(user.to_owned(), || ready(())).now_or_never() == Some(Some(()));
        let mut slow: Vec<_> =
            (0..RUNNING_MAX).map(|_| Box::pin(give_ups.in_turn("busy".to_owned(), pending::<()>))).collect();
        assert!(slow.iter_mut().all(|give_up| give_up.now_or_never().is_none()));
        assert!(!runs("busy") && runs("other"));
        slow.pop();
        assert!(runs("busy"));
    }
}
