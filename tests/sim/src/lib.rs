//! Simulates a whole cluster on a single thread, in virtual time.
//!
//! Each simulated member includes the REST router and everything below gRPC. A seed drives the
//! network and disk faults, and a run depends on nothing but that seed. The first test in this file
//! verifies that.
//!
//! The `run` module defines the phases of a run. The clients and the nemesis are active for a
//! while, and then all faults stop and every member must start serving again. The clients in the
//! `clients` module use keys, leases, and watches, while those in `workloads` use the recipes
//! through `sdk`. We check the `invariants` throughout the run, and `checker` verifies the client
//! histories at the end.
//!
//! When a seed fails, the report ends with a command for replaying the run with a full trace.

#![cfg(test)]

mod client_port;
mod clients;
mod cluster;
mod condition;
mod config_tests;
mod connection;
mod convert;
mod disaster_recovery;
mod disk;
mod divergence;
mod invariants;
mod member;
mod message;
mod nemesis;
mod network;
mod panics;
mod recording;
mod recovery;
mod run;
mod scenario;
mod sdk;
mod seeds;
mod store;
mod tenants;
mod trace;
mod tuning;
mod uplinks;
mod watchdog;
mod workloads;

// Use the same allocator as real members do.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The number of seeds to run by default, which is just enough to cover every kind of condition.
/// `make sim` and `make test-long` run more.
const SEEDS: u64 = 10;

/// Reads a number from the environment variable `name`.
fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty())?;
    Some(
        text.parse()
            .unwrap_or_else(|_| panic!("{name} must be a number, not {text:?}")),
    )
}

/// Set `QUORATE_SIM_REPEATED` to the number of seeds to check.
#[test]
#[cfg_attr(
    not(tokio_unstable),
    ignore = "needs the flags in .cargo/config.toml, so unset RUSTFLAGS"
)]
fn each_seed_produces_unique_reproducible_trace() {
    let mut digests = std::collections::BTreeSet::new();
    for seed in 0..number("QUORATE_SIM_REPEATED").unwrap_or(2) {
        let digest = run::run(seed, false).digest;
        assert_eq!(digest, run::run(seed, false).digest, "seed {seed}");
        assert!(digests.insert(digest), "seed {seed} has another's trace");
    }
}

/// Runs `QUORATE_SIM_SEEDS` seeds, starting at `QUORATE_SIM_FROM` and stepping by
/// `QUORATE_SIM_STEP`. With a step of 10, every seed gets the same kind of condition.
///
/// Set `QUORATE_SIM_SEED` to run a single seed and print all of its events.
#[test]
fn guarantees_hold_for_all_seeds() {
    if let Some(seed) = number("QUORATE_SIM_SEED") {
        let report = run::run(seed, true);
        assert!(
            report.violations.is_empty(),
            "{}",
            report.violations.join("\n")
        );
        return;
    }
    let from = number("QUORATE_SIM_FROM").unwrap_or(0);
    let step = number("QUORATE_SIM_STEP").unwrap_or(1);
    let count = number("QUORATE_SIM_SEEDS").unwrap_or(SEEDS);
    let campaign = seeds::run((0..count).map(|nth| from + nth * step));
    println!("{campaign}");
    assert!(
        campaign.failures.is_empty(),
        "{} seeds failed",
        campaign.failures.len()
    );
}

#[test]
fn documented_guarantees_reference_existing_checks() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let guide = std::fs::read_to_string(root.join("docs/concepts/guarantees.md")).unwrap();
    let rows: Vec<_> = guide.lines().filter(|line| line.starts_with('|')).collect();
    assert!(rows.len() > 2, "the guide has no table");
    for row in &rows[2..] {
        for check in row.rsplit('|').nth(1).unwrap().split(',') {
            let file = root.join(check.trim_matches([' ', '`']));
            assert!(file.is_file(), "no check {check:?}: {row}");
        }
    }
}
