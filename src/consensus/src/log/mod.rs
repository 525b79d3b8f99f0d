//! The replicated log: openraft's log store over the crate `wal`, its writer, and the record of its
//! owner.

pub(crate) mod commit_mark;
pub(crate) mod completions;
pub(crate) mod log_cache;
pub(crate) mod log_reader;
pub(crate) mod log_store;
pub(crate) mod log_writer;
pub(crate) mod member_id_file;
pub(crate) mod opened_log;
pub(crate) mod owner;
pub(crate) mod purge;
pub(crate) mod small_file;
