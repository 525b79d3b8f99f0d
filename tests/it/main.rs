//! Integration tests that use real processes and clients. They start, kill, stop, and restart the
//! compiled binary, and talk to it over the network.

mod background;
mod cgroup;
mod prerequisites;
mod s3;
mod small_disk;
mod stalled_disk;

mod backups;
mod barrier_commands;
mod binary_data;
mod cluster;
mod command_line;
mod config_files;
mod corrupt_files;
mod credentials;
mod diagnostics;
mod differential;
mod dns;
mod documents;
mod egress_proxy;
mod elect;
mod endpoints;
mod etcdctl;
mod fail_closed;
mod failing_disk;
mod full_disk;
mod fuzz;
mod generated_histories;
mod import;
mod interrupts;
mod ipv6;
mod kill;
mod library;
mod lost_locks;
mod memory;
mod migration;
mod moving_in;
mod protected_mode;
mod restore;
mod rust_sdk;
mod schema_checks;
mod settings;
mod stalls;
mod start;
mod text_files;
#[cfg(target_os = "linux")]
mod wrapper;
