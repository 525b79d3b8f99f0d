//! The simulation's SDK. It speaks only HTTP and JSON, and follows `docs/client-rules.md`.
//!
//! While the nemesis acts, the connections of clients fail too. Requests lose their responses,
//! streams break, and some clients reach only one member.

mod client;
mod events;
mod request;
mod session;

pub(crate) use client::Client;
pub(crate) use events::{Connection, Event, Events};
pub(crate) use request::{Request, number, text};
pub(crate) use session::Session;
