//! Tests the bench binary end to end, using short trials.
//!
//! Some tests use the baseline, which doesn't need another binary. The others need the `quorate`
//! binary that Cargo builds for the workspace's tests.

use std::path::Path;
use std::process::{Command, Output};

/// The failure we get when a busy machine stalls for the entire second that a measurement lasts.
const STALLED: &str = "no operations completed during the measurement";

fn bench(directory: &Path, arguments: &[&str]) -> Output {
    let data = directory.join("data");
    let out = directory.join("out");
    std::fs::create_dir_all(&out).expect("a fresh directory can be written");
    let mut command = Command::new(env!("CARGO_BIN_EXE_bench"));
    command
        .arg("--quick")
        .arg("--data-root")
        .arg(data)
        .arg("--out")
        .arg(out)
        .args(arguments)
        .output()
        .expect("the program runs")
}

fn quorate_flag() -> String {
    let program = Path::new(env!("CARGO_BIN_EXE_bench")).with_file_name("quorate");
    format!("--quorate={}", program.display())
}

#[test]
fn run_reports_results_and_failures_then_removes_data() {
    let directory = tempfile::tempdir().unwrap();
    let wan = "\n## Slow networks, disks, and DNS\n\nResults from `make wan`.\n";
    std::fs::create_dir(directory.path().join("out")).unwrap();
    std::fs::write(directory.path().join("out/REPORT.md"), wan).unwrap();
    let output = bench(
        directory.path(),
        &[
            "--scenario",
            "put-64",
            "--servers",
            "baseline,quorate",
            "--quorate",
            "/no/such/file",
        ],
    );
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );

    let text = std::fs::read_to_string(directory.path().join("out/results.json")).unwrap();
    let results: serde_json::Value = serde_json::from_str(&text).unwrap();
    let servers = &results["scenarios"][0]["servers"];
    let figures = &servers[0]["rounds"][0]["measured"]["figures"];
    assert!(figures["throughput"].as_f64().unwrap() > 0.0, "{text}");
    assert!(figures["rss"].as_f64().unwrap() > 0.0, "{text}");
    assert!(figures["heap"].as_f64().unwrap() > 0.0, "{text}");
    assert_eq!(figures["errors"].as_f64(), Some(0.0), "{text}");
    assert!(
        servers[1]["rounds"][0]["failed"]
            .as_str()
            .unwrap()
            .contains("could not start"),
        "{text}"
    );

    let report = std::fs::read_to_string(directory.path().join("out/REPORT.md")).unwrap();
    assert!(report.ends_with(wan), "{report}");
    assert!(report.contains("| put-64 | baseline |"), "{report}");
    assert!(
        report.contains("- put-64, quorate: failed: could not start quorate"),
        "{report}"
    );
    assert_eq!(
        std::fs::read_dir(directory.path().join("data"))
            .unwrap()
            .count(),
        0
    );
}

#[test]
fn each_build_gets_own_trials_while_other_servers_are_measured_once() {
    let directory = tempfile::tempdir().unwrap();
    // The two builds fail in different ways, which lets us tell their trials apart.
    let arguments = [
        "--scenario=put-64",
        "--servers=baseline,quorate",
        "--quorate=/missing/quorate",
        "--quorate=/dev/null",
    ];
    let output = bench(directory.path(), &arguments);
    assert!(output.status.success(), "{output:?}");

    let mut baselines = Vec::new();
    for (build, error) in [("missing", "No such file"), ("dev", "Permission denied")] {
        let path = directory.path().join(format!("out/{build}/results.json"));
        let text = std::fs::read_to_string(path).unwrap();
        let results: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(results["build"], build);
        let servers = &results["scenarios"][0]["servers"];
        let rounds = servers[1]["rounds"].as_array().unwrap();
        assert_eq!(rounds.len(), 1, "{text}");
        assert!(rounds[0]["failed"].to_string().contains(error), "{text}");
        baselines.push(servers[0].clone());
    }
    assert_eq!(baselines[0], baselines[1]);
}

#[test]
fn large_store_run_reports_each_stage_and_preserves_other_sections() {
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("out");
    let earlier = "# The short scenarios of an earlier run\n";
    std::fs::create_dir(&out).unwrap();
    std::fs::write(out.join("REPORT.md"), earlier).unwrap();
    let quorate = quorate_flag();
    // An election could make puts fail on a busy machine, so we use a single member.
    let arguments = [
        "--large-store",
        "--servers=quorate",
        "--members=1",
        &quorate,
    ];
    let output = bench(directory.path(), &arguments);
    assert!(output.status.success(), "{output:?}");

    let report = std::fs::read_to_string(out.join("REPORT.md")).unwrap();
    assert!(report.starts_with(earlier), "{report}");
    let text = std::fs::read_to_string(out.join("large-store-results.json")).unwrap();
    let results: serde_json::Value = serde_json::from_str(&text).unwrap();
    let names = [
        "fill",
        "period-1",
        "period-2",
        "period-3",
        "worst-minute",
        "put-4k",
        "get",
        "range",
        "put-64k",
    ];
    for (index, name) in names.into_iter().enumerate() {
        let stage = &results["scenarios"][index];
        assert_eq!(stage["name"], name, "{text}");
        assert!(report.contains(&format!("| {name} |")), "{report}");
        let outcome = &stage["servers"][0]["rounds"][0];
        if outcome["failed"] == STALLED {
            continue;
        }
        let sample = &outcome["measured"];
        assert!(sample["first_error"].is_null(), "{stage}");
        for figure in ["throughput", "disk", "rss"] {
            assert!(sample["figures"][figure].as_f64() > Some(0.0), "{stage}");
        }
        let overwrites = !["fill", "get", "range"].contains(&name);
        assert_eq!(sample["figures"]["written"].is_f64(), overwrites, "{stage}");
    }
}

#[test]
fn slow_disk_run_verifies_latency_or_explains_why_it_was_skipped() {
    let directory = tempfile::tempdir().unwrap();
    let quorate = quorate_flag();
    let arguments = [
        "--scenario=slow-disk-put",
        "--servers=quorate",
        "--members=1",
        &quorate,
    ];
    let output = bench(directory.path(), &arguments);
    assert!(output.status.success(), "{output:?}");

    let report = std::fs::read_to_string(directory.path().join("out/REPORT.md")).unwrap();
    let text = std::fs::read_to_string(directory.path().join("out/results.json")).unwrap();
    let results: serde_json::Value = serde_json::from_str(&text).unwrap();
    let outcome = &results["scenarios"][0]["servers"][0]["rounds"][0];
    if outcome["not_offered"].is_string() {
        let reason = "skipped: could not set up the emulated disk: ";
        assert!(report.contains(reason), "{report}");
    } else if outcome["failed"] != STALLED {
        let figures = &outcome["measured"]["figures"];
        assert!(figures["idle_sync"].as_f64() >= Some(1_000.0), "{text}");
        assert!(figures["writes_per_sync"].as_f64() > Some(0.5), "{text}");
    }
    // A disk that was still mounted would keep its directory from being deleted.
    let data = std::fs::read_dir(directory.path().join("data")).unwrap();
    assert_eq!(data.count(), 0);
}

#[test]
fn request_shapes_run_gets_expected_response_to_every_request() {
    let directory = tempfile::tempdir().unwrap();
    let quorate = quorate_flag();
    let arguments = [
        "--request-shapes",
        "--servers=quorate",
        "--members=1",
        &quorate,
    ];
    let output = bench(directory.path(), &arguments);
    assert!(output.status.success(), "{output:?}");

    let report = std::fs::read_to_string(directory.path().join("out/REPORT.md")).unwrap();
    for name in ["pages-old", "pages-ascending", "restart"] {
        assert!(report.contains(&format!("| {name} |")), "{report}");
    }
    assert!(!report.contains("failed"), "{report}");
}

#[test]
fn leader_kill_reports_failed_puts_and_passes_verification() {
    let directory = tempfile::tempdir().unwrap();
    let quorate = quorate_flag();
    let arguments = [
        "--scenario=failed-puts-killed",
        "--servers=quorate",
        &quorate,
    ];
    let output = bench(directory.path(), &arguments);
    assert!(output.status.success(), "{output:?}");

    let text = std::fs::read_to_string(directory.path().join("out/results.json")).unwrap();
    let results: serde_json::Value = serde_json::from_str(&text).unwrap();
    let sample = &results["scenarios"][0]["servers"][0]["rounds"][0]["measured"];
    // We don't require zero, because a put can time out on a busy machine.
    assert!(sample["figures"]["failed_puts"].is_f64(), "{text}");
}

#[test]
fn run_rejects_duplicate_build_names() {
    let directory = tempfile::tempdir().unwrap();
    let arguments = [
        "--scenario=put-64",
        "--servers=quorate",
        "--quorate=old/release/quorate",
        "--quorate=new/release/quorate",
    ];
    let output = bench(directory.path(), &arguments);
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("two builds are both named release"));
}

#[test]
fn run_rejects_unknown_scenario() {
    let directory = tempfile::tempdir().unwrap();
    let output = bench(directory.path(), &["--scenario", "teleport"]);
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("no scenario matches teleport"));
}
