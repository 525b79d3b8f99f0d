//! Feature flags over HTTP. `configuration::flags` parses and evaluates them.

pub(crate) mod events;
pub(crate) mod ofrep;
