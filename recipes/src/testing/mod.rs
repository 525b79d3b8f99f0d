//! Tools for tests of this crate and of those above; built only with the feature `testing`.
//!
//! [`MemoryLedger`] is a store in ordered maps that checks all uses of the ledger. [`plain`] does
//! with plain reads, puts and transactions what the recipes do with one command, like a client of
//! etcd. Tests run both side by side and compare outcomes and stores.
//!
//! Misuse panics.

mod memory;

pub mod plain;
pub mod plain_claims;

pub use memory::MemoryLedger;
