//! Tests with real processes and real clients. They start, kill, stop and restart the compiled
//! program, and use it over the network.

mod certificates;
#[path = "../checker/mod.rs"]
mod checker;
#[path = "../checker/tests.rs"]
mod checker_tests;
mod ports;
mod rng;
mod server;
mod small_disk;

mod cluster;
mod differential;
mod documents;
mod etcdctl;
mod examples;
mod failing_disk;
mod full_disk;
mod fuzz;
mod import;
mod interrupts;
mod kill;
mod library;
mod memory;
mod moving_in;
mod restore;
mod settings;
mod start;
