//! Limits each address's request rate across all APIs and connections.
//!
//! An address is forgotten once its allowance has fully refilled, so memory use doesn't grow with
//! the number of addresses we've ever seen.

use std::net::IpAddr;
use std::num::NonZeroU32;

use admission::Limit;

use super::allowance::RateExceeded;
use super::rate::Rate;

/// An optional per-address rate limit.
#[derive(Debug)]
pub(crate) struct AddressRates(Option<Rate>);

impl AddressRates {
    /// Allows each address `rate` requests per second, or an unlimited number if it's `None`.
    pub(crate) fn new(rate: Option<NonZeroU32>) -> Self {
        Self(rate.map(Rate::new))
    }

    /// Counts a request against the rate of `network`.
    pub(crate) fn admit(&self, network: IpAddr) -> Result<(), RateExceeded> {
        let admit = |rate: &Rate| rate.admit(network, Limit::AddressRate);
        self.0.as_ref().map_or(Ok(()), admit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_has_its_own_rate() {
        let [first, second] = [1, 2].map(|host| IpAddr::from([10, 0, 0, host]));
        let limited = AddressRates::new(NonZeroU32::new(2));
        let admitted = [first, first, first, second].map(|from| limited.admit(from).is_ok());
        assert_eq!(admitted, [true, true, false, true]);
        let unlimited = AddressRates::new(None);
        assert!((0..100).all(|_| unlimited.admit(first).is_ok()));
    }
}
