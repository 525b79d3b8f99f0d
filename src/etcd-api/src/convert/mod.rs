//! Conversions between the wire and the model. Numbers that a client may set to anything become
//! closed enums, only here.
//!
//! Keys and values of a request are slices of its frame. Data that outlives the request, as in a
//! watcher, has to be copied. Otherwise one key would keep a whole frame in memory.

mod request;
mod response;
#[cfg(test)]
mod tests;

pub(crate) use request::{delete, put, range, txn, watch};
pub(crate) use response::{
    delete_response, events, key_value, put_response, range_part, range_response, txn_response,
};
