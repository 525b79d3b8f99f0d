//! The Rust SDK for Quorate. Start by creating a [`Quorate`] client.
#![doc = include_str!("../README.md")]

mod barrier;
mod client;
mod config;
mod counter;
mod election;
mod error;
mod group;
mod health;
mod held;
mod holder;
mod kv;
mod leader_health;
mod lock;
mod protocol;
mod queue;
mod raw;
mod remote;
mod schedule;
pub mod testing;
mod wait;
mod worker;

pub use barrier::Barrier;
pub use client::{Builder, Quorate};
pub use config::{Follow, Item, Publish, Release, Settings};
pub use counter::Counter;
pub use dial::{BoxError, Tls, Token};
pub use election::Election;
pub use error::{Error, Problem, Result};
pub use group::{Group, Membership};
pub use held::{Grant, Held, HeldLocks};
pub use holder::Holder;
pub use http::Method;
pub use kv::{Change, Entry, Kv, Write};
pub use lock::{Acquire, RwLock, Semaphore};
pub use protocol::diagnostics::State;
pub use protocol::event::Event;
pub use protocol::request::Response;
pub use protocol::stream::Updates;
pub use queue::consumer::{Message, Work};
pub use queue::{Enqueue, Queue};
pub use raw::RawRequest;
pub use schedule::Schedule;
pub use wait::Wait;
pub use worker::Worker;
