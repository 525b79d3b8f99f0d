//! Implements the simulation's own SDK, which follows `sdk/SPEC.md` and uses only HTTP and JSON.
//!
//! While the nemesis is active, client connections fail too. Responses get lost, requests arrive
//! late, streams break, and some clients can only reach one member. Clients may also freeze or
//! crash.

mod claim;
mod client;
mod events;
mod request;
mod session;

pub(crate) use claim::{Claim, path_of};
pub(crate) use client::Client;
pub(crate) use events::{Connection, Event, Events};
pub(crate) use request::{Request, Response, number, text};
pub(crate) use session::{Session, millis, session_ttl};
