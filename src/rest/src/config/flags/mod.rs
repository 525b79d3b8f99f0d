//! Feature flags: items in the format of flagd, the rules that choose a variant, and the protocol
//! of clients.

pub(crate) mod events;
pub(crate) mod flag;
pub(crate) mod fractional;
pub(crate) mod ofrep;
pub(crate) mod targeting;
