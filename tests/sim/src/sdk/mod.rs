//! The simulation's SDK. It speaks only HTTP and JSON, and follows `sdk/SPEC.md`.
//!
//! While the nemesis acts, the connections of clients fail too. Requests lose their responses
//! or arrive late. Streams break, and some clients reach only one member. Clients can also
//! freeze or crash.

mod claim;
mod client;
mod events;
mod request;
mod session;

pub(crate) use claim::Claim;
pub(crate) use client::Client;
pub(crate) use events::{Connection, Event, Events};
pub(crate) use request::{Request, Response, number, text};
pub(crate) use session::Session;
