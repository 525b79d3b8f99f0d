//! Limits each user's request rate across all APIs and addresses.

use std::num::NonZeroU32;

use admission::Limit;
use model::Identity;

use super::allowance::RateExceeded;
use super::rate::Rate;

/// An optional per-user rate limit.
#[derive(Debug)]
pub(crate) struct UserRates(Option<Rate>);

impl UserRates {
    /// Allows each user `rate` requests per second, or an unlimited number if it's `None`.
    pub(crate) fn new(rate: Option<NonZeroU32>) -> Self {
        Self(rate.map(Rate::new))
    }

    /// Counts a request against the caller's rate. Anonymous requests aren't counted, since they
    /// would all share one rate.
    pub(crate) fn admit(&self, caller: &Identity) -> Result<(), RateExceeded> {
        match &self.0 {
            Some(rate) if !caller.user.is_empty() => rate.admit(caller.client(), Limit::UserRate),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn anonymous_requests_bypass_user_rate_limit() {
        let rates = UserRates::new(Some(NonZeroU32::MIN));
        assert!((0..10).all(|_| rates.admit(&Identity::default()).is_ok()));
    }
}
