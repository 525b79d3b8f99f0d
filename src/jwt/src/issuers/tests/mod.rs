//! Tests of accepted and refused tokens, and of issuers that change their keys or are unreachable.

mod abuse;
mod issuer;
mod keys;
mod settings;
