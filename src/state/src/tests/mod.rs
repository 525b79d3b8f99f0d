//! The machine against the rules, against a reference model, and against crashes, on both storages.

mod auth;
mod auth_programs;
mod chunks;
mod crashes;
mod facts;
mod foreign_leases;
mod forged_records;
mod full_disk;
mod garbage;
mod grants;
mod installs;
mod key_counts;
mod places;
mod programs;
mod readers;
mod rebuilds;
mod reference;
mod rig;
mod rules_alarm;
mod rules_expiry;
mod rules_kv;
mod rules_lease;
mod rules_level;
mod rules_quota;
mod rules_txn;
mod storages;
