//! Tests of the generated protocol: its definitions against a table, the encoded bytes, and the
//! paths of the services.

mod frames;
mod services;
mod table;
