//! Tests the conversion on hand-built states. `tests/compatibility/check_backup_8.py` tests it on
//! real backups.

use model::{ClusterVersion, LeaseId, Quota, Revision, Usage};
use recipes::config::{Rollout, RolloutState, Stage};
use serde_json::{Value, json};

use super::*;
use crate::format::{Head, LeaseRecord, Position};
use crate::{QuotaAccount, SnapshotCheck};

const ROLLOUT: &str = "/pay/config/shop/prod/rollout";
const LEASE: LeaseId = LeaseId::new(7);

type Keys = BTreeMap<String, Bytes>;
type Records = BTreeMap<Bytes, Bytes>;

/// Returns a state with `keys`, which are all on one lease and in the namespace `pay`.
fn state(magic: &'static [u8], keys: &Keys) -> Records {
    let mut records = Records::from([(format::MAGIC_KEY, Bytes::from_static(magic))]);
    let (mut bytes, mut size) = (0, DataSize::default());
    let mut revision = Revision::FIRST;
    for (key, value) in keys {
        revision = revision.next();
        let kv = KeyValue {
            key: key.clone().into(),
            value: value.clone(),
            create_revision: revision,
            mod_revision: revision,
            version: 1,
            lease: LEASE,
        };
        bytes += (key.len() + value.len()) as u64;
        size = size + DataSize::from_kv(&kv);
        let attachment = format::attachment_record(DataSize::from_kv(&kv));
        records.insert(format::attachment_key(LEASE, &kv.key), attachment);
        records.insert(format::current_key(&kv.key), format::version_record(&kv));
        let event = format::event_record(&Event {
            kind: EventKind::Put,
            kv,
            previous: None,
        });
        records.insert(format::log_key(Position { revision, sub: 0 }), event);
    }
    let head = Head {
        cluster_version: ClusterVersion::OLDEST,
        applied: None,
        revision,
        compact_revision: Revision::ZERO,
        live_bytes: bytes,
    };
    let account = QuotaAccount {
        quota: Quota::default(),
        usage: Usage {
            keys: keys.len() as u64,
            bytes,
            sessions: 0,
        },
    };
    let counts = [size.keys.to_be_bytes(), size.kib.to_be_bytes()].concat();
    records.extend([
        (format::HEAD_KEY, head.encode()),
        (format::lease_key(LEASE), lease("alice")),
        (format::quota_account_key(b"pay"), account.encode()),
        (format::key_count_key(&[0]), counts.into()),
    ]);
    records
}

fn lease(owner: &str) -> Bytes {
    let record = LeaseRecord {
        ttl: 60,
        remaining: 0,
        key: b"",
        owner,
        charged_to: "",
        is_chosen: false,
        namespace: b"",
    };
    record.encode()
}

/// Converts `records` in chunks that are smaller than most records, and returns the result along
/// with the warnings.
fn convert(records: &Records) -> Result<(Records, Vec<String>), Fault> {
    let mut encoder = Encoder::default();
    for (key, record) in records {
        encoder.push(key, record)?;
    }
    encoder.end();
    let chunks: Vec<_> = std::iter::from_fn(|| encoder.cut(13)).collect();
    let mut check = Format8Check::default();
    chunks.iter().try_for_each(|chunk| check.read(chunk))?;
    let (summary, conversion) = check.finish()?;

    let mut converter = conversion.converter();
    let (mut check, mut decoder) = (SnapshotCheck::default(), Decoder::default());
    let mut converted = Records::new();
    for chunk in &chunks {
        if let Some(chunk) = converter.convert(chunk)? {
            check.read(&chunk)?;
            decoder.feed(&chunk)?;
            converted.extend(std::iter::from_fn(|| decoder.next().unwrap()));
        }
    }
    assert_eq!(check.finish()?, summary);
    Ok((converted, conversion.warnings().to_vec()))
}

/// Returns the keys of a rollout that's baking in step `step`. Each step is a percentage, and each
/// of the `updated` clients has applied the release.
fn rollout(steps: &[u32], step: usize, updated: &[String]) -> Keys {
    let step_for = |percent| {
        json!({"percent": percent, "min_acks": null, "bake_ms": 1000, "timeout_ms": 2000,
            "max_failures": {"count": 0}})
    };
    let bake = json!({"since": 1, "sessions": updated.len(), "peak": updated.len()});
    let rollout = json!({"version": 2, "base": 1, "state": "running", "step": step,
        "tally": {"applied": updated.len(), "bake": bake},
        "steps": steps.iter().map(step_for).collect::<Vec<_>>()});
    let report = |name: &str, version: u64| {
        let report = json!({"version": version, "status": "applied"});
        (format!("/pay/config/shop/prod/clients/{name}"), report)
    };
    let reports = updated.iter().map(|name| report(name, 2));
    reports
        .chain([report("waiting", 1), (ROLLOUT.to_owned(), rollout)])
        .map(|(key, value)| (key, value.to_string().into()))
        .collect()
}

fn value_of(records: &Records, key: &str) -> Bytes {
    let record = records[&format::current_key(key.as_bytes())].clone();
    format::decode_version(Bytes::new(), record).unwrap().value
}

fn converted_rollout(keys: &Keys) -> (Rollout, String) {
    let (records, warnings) = convert(&state(OLD_MAGIC, keys)).unwrap();
    let [warning] = warnings.try_into().unwrap();
    (
        Rollout::parse(&value_of(&records, ROLLOUT)).unwrap(),
        warning,
    )
}

fn numbered(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{number:040}")).collect()
}

#[test]
fn conversion_updates_every_record_that_depends_on_a_value() {
    let mut keys = rollout(&[10, 100], 0, &numbered(64));
    let (converted, _) = convert(&state(OLD_MAGIC, &keys)).unwrap();
    let value = value_of(&converted, ROLLOUT);
    assert!(value.len() > keys[ROLLOUT].len() + 2048);
    keys.insert(ROLLOUT.to_owned(), value);
    assert_eq!(converted, state(b"quorate\x07", &keys));
}

#[test]
fn rollout_before_last_step_continues_with_updated_clients_as_canaries() {
    let updated = ["a", "a~2", "b"].map(str::to_owned);
    let (rollout, warning) = converted_rollout(&rollout(&[1, 10, 100], 1, &updated));
    assert_eq!(
        (rollout.state, rollout.stage),
        (RolloutState::Running, Stage::Canary)
    );
    assert_eq!(rollout.plan.canaries, ["a", "b"]);
    assert_eq!((rollout.tally.canaries, rollout.tally.clients), (3, 4));
    assert!(warning.contains("the canaries a, b and then"), "{warning}");
}

#[test]
fn rollout_that_has_reached_all_clients_continues() {
    let (rollout, _) = converted_rollout(&rollout(&[10, 100], 1, &numbered(100)));
    assert_eq!(
        (rollout.state, rollout.stage, rollout.selected()),
        (RolloutState::Running, Stage::All, 101)
    );
}

#[test]
fn rollout_is_aborted_rather_than_reaching_clients_early() {
    let mut not_baking = rollout(&[10, 100], 0, &numbered(1));
    let mut record: Value = serde_json::from_slice(&not_baking[ROLLOUT]).unwrap();
    record["tally"]["bake"].take();
    not_baking.insert(ROLLOUT.to_owned(), record.to_string().into());
    for keys in [
        not_baking,
        rollout(&[10, 50, 100], 0, &numbered(1)),
        rollout(&[10, 50], 0, &numbered(1)),
        rollout(&[10, 50], 1, &numbered(1)),
        rollout(&[10, 100], 0, &[]),
        rollout(&[10, 100], 0, &numbered(65)),
        rollout(&[10, 100], 0, &["w*".to_owned()]),
    ] {
        let (rollout, warning) = converted_rollout(&keys);
        assert_eq!(rollout.state, RolloutState::Aborted);
        let named = "release 2 under /pay/config/shop/prod/ is aborted";
        assert!(warning.contains(named), "{warning}");
    }
}

#[test]
fn values_that_clients_forged_are_restored_unchanged() {
    for value in [&b"\xff"[..], b"{}"] {
        let keys = [ROLLOUT, "/pay/_requests/a/b", "/pay/_sessions/7"]
            .map(|key| (key.to_owned(), Bytes::from_static(value)))
            .into();
        let converted = convert(&state(OLD_MAGIC, &keys)).unwrap();
        assert_eq!(converted, (state(b"quorate\x07", &keys), Vec::new()));
    }
    let keys = rollout(&[100], 1, &[]);
    let (converted, _) = convert(&state(OLD_MAGIC, &keys)).unwrap();
    assert_eq!(value_of(&converted, ROLLOUT), keys[ROLLOUT]);
}

#[test]
fn warning_counts_the_names_it_omits_and_escapes_the_rest() {
    let gate = |number| (format!("/pay/barriers/\x1b{number:02}"), Bytes::new());
    let (_, warnings) = convert(&state(OLD_MAGIC, &(0..12).map(gate).collect())).unwrap();
    let [warning] = warnings.try_into().unwrap();
    assert!(warning.ends_with(r"\u{1b}09, and 2 more"), "{warning}");
}

#[test]
fn lease_from_external_issuer_keeps_its_owner_and_is_named() {
    let mut records = state(OLD_MAGIC, &Keys::new());
    let lease = lease(&format!("\0https://idp.example#billing{:032}", 0));
    records.insert(format::lease_key(LEASE), lease.clone());
    let (converted, warnings) = convert(&records).unwrap();
    assert_eq!(converted[&format::lease_key(LEASE)], lease);
    let [warning] = warnings.try_into().unwrap();
    assert!(
        warning.contains("issuer https://idp.example ") && warning.ends_with(": 7"),
        "{warning}"
    );
}

#[test]
fn check_rejects_other_store_format_and_corrupt_token() {
    let mut corrupt = state(OLD_MAGIC, &Keys::new());
    corrupt.insert(format::metadata_key(b"auth/token/1"), vec![0; 20].into());
    for records in [state(b"quorate\x07", &Keys::new()), corrupt] {
        assert!(matches!(convert(&records), Err(Fault::Corrupt(_))));
    }
}
