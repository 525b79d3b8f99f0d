//! The machine against the rules, against a reference model, and against crashes, on both storages.

mod auth;
mod auth_programs;
mod chunks;
mod crashes;
mod foreign_leases;
mod forged_records;
mod full_disk;
mod garbage;
mod grants;
mod harness;
mod installs;
mod key_counts;
mod locations;
mod metadata;
mod programs;
mod readers;
mod rebuilds;
mod reference;
mod rules_alarm;
mod rules_cluster_version;
mod rules_expiry;
mod rules_kv;
mod rules_lease;
mod rules_quota;
mod rules_txn;
mod storages;
