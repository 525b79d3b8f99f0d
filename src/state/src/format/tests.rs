//! Tests that stored keys sort in the same order as user keys, and that records survive a round
//! trip through their encoding.

use super::*;
use crate::metadata::{alarm, auth_record, cluster_record, downgrade, revision_gaps, superseded};

fn keys() -> Vec<Bytes> {
    [
        &b"a"[..],
        b"a\0",
        b"a\0\0",
        b"a\0\xff",
        b"a\x01",
        b"aa",
        b"\0",
        b"\xff",
        b"\xff\xff",
    ]
    .into_iter()
    .map(Bytes::from_static)
    .collect()
}

fn kv(key: &Bytes) -> KeyValue {
    KeyValue {
        key: key.clone(),
        value: Bytes::from_static(b"value"),
        create_revision: Revision::new(300),
        mod_revision: Revision::new(70_000),
        version: 129,
        lease: LeaseId::new(-5),
    }
}

#[test]
fn format_number_matches_release_0_1() {
    assert_eq!(MAGIC, b"quorate\x07"[..]);
}

/// A fixture can't show that a prefix has changed unless it has a record under that prefix.
#[test]
fn key_prefixes_match_released_data() {
    let lease = LeaseId::new(7);
    let keys: [(Bytes, &[u8]); _] = [
        (MAGIC_KEY, b"\x00"),
        (HEAD_KEY, b"\x01"),
        (MEMBERSHIP_KEY, b"\x02"),
        (HISTORY_BYTES_KEY, b"\x03"),
        (lease_key(lease), b"\x10\0\0\0\0\0\0\0\x07"),
        (attachment_key(lease, b"k"), b"\x11\0\0\0\0\0\0\0\x07k"),
        (metadata_key(b"k"), b"\x12k"),
        (quota_account_key(b"k"), b"\x13k"),
        (key_count_key(b"k"), b"\x14k"),
        (current_key(b"k"), b"\x20k"),
        (CURSOR_KEY, b"\x28"),
        (
            history_key(b"k", Revision::new(7)),
            b"\x30k\0\0\0\0\0\0\0\0\0\x07",
        ),
        (Bytes::from_static(LOG_START), b"\x40"),
    ];
    for (key, released) in keys {
        assert_eq!(key, released);
    }
}

#[test]
fn metadata_names_match_released_data() {
    for (name, released) in [
        (alarm::PREFIX, "alarm/"),
        (auth_record::DISABLED, "auth/disabled"),
        (auth_record::ROLES, "auth/role/"),
        (auth_record::STORE, "auth/store"),
        (auth_record::TOKENS, "auth/token/"),
        (auth_record::USERS, "auth/user/"),
        (cluster_record::REMOVED, "removed/"),
        (cluster_record::SUCCEEDED, "succeeded/"),
        (cluster_record::TICKET_KEY, "ticket-key"),
        (downgrade::NAME, "downgrade/target"),
        (revision_gaps::GAPS, "revision-gaps"),
        (superseded::SUPERSEDED, "superseded-sessions"),
    ] {
        assert_eq!(str::from_utf8(name), Ok(released));
    }
}

#[test]
fn history_keys_sort_by_key_then_successor() {
    let mut users = keys();
    users.sort();
    let stored: Vec<Bytes> = users
        .iter()
        .flat_map(|key| {
            [1, 255, 256, i64::MAX].map(|successor| history_key(key, Revision::new(successor)))
        })
        .collect();
    assert!(stored.is_sorted());
    for (stored, user) in stored
        .iter()
        .zip(users.iter().flat_map(|key| std::iter::repeat_n(key, 4)))
    {
        assert_eq!(HistoryKey::decode(stored).unwrap().key(), user);
    }
}

#[test]
fn encoded_bounds_cover_exactly_keys_in_range() {
    let users = keys();
    let inside = |key: &Bytes, (start, end): (Bytes, Bound<Bytes>)| {
        *key >= start
            && match end {
                Bound::Included(end) => *key <= end,
                Bound::Excluded(end) => *key < end,
                Bound::Unbounded => true,
            }
    };
    for start in &users {
        for end in users
            .iter()
            .cloned()
            .chain([Bytes::new(), Bytes::from_static(b"\0")])
        {
            let range = KeyRange::from_wire(start.clone(), end);
            for key in &users {
                let history = history_key(key, Revision::new(9));
                assert_eq!(
                    inside(&current_key(key), current_bounds(&range)),
                    range.contains(key),
                    "{range:?} {key:?}"
                );
                assert_eq!(
                    inside(&history, history_bounds(&range)),
                    range.contains(key),
                    "{range:?} {key:?}"
                );
            }
        }
    }
}

#[test]
fn records_round_trip_through_encoding() {
    for key in keys() {
        let kv = kv(&key);
        assert_eq!(
            decode_version(key.clone(), version_record(&kv)).unwrap(),
            kv
        );
        assert_eq!(
            mod_revision_of(&version_record(&kv)).unwrap(),
            kv.mod_revision
        );
        let put = Event {
            kind: EventKind::Put,
            kv: kv.clone(),
            previous: None,
        };
        assert_eq!(
            decode_event(kv.mod_revision, event_record(&put)).unwrap(),
            put
        );
        let gone = KeyValue {
            key: key.clone(),
            mod_revision: Revision::new(8),
            ..KeyValue::default()
        };
        let delete = Event {
            kind: EventKind::Delete,
            kv: gone,
            previous: None,
        };
        assert_eq!(
            decode_event(Revision::new(8), event_record(&delete)).unwrap(),
            delete
        );
        for kib in [0, 1, i64::MAX] {
            let lease = LeaseId::new(-1);
            let size = DataSize { keys: 1, kib };
            let decoded = decode_attachment(&attachment_key(lease, &key), &attachment_record(size));
            assert_eq!(decoded.unwrap(), (lease, key.clone(), size));
        }
    }
    let head = Head {
        cluster_version: ClusterVersion::OLDEST,
        applied: Some(LogId {
            term: Term::new(3),
            index: LogIndex::new(0),
        }),
        revision: Revision::new(9),
        compact_revision: Revision::new(4),
        live_bytes: 77,
    };
    assert_eq!(Head::decode(&head.encode()).unwrap(), head);
    let position = Position {
        revision: Revision::new(5),
        sub: 6,
    };
    let cursor = Cursor {
        next: position,
        floor: Revision::new(9),
    };
    assert_eq!(Cursor::decode(&cursor.encode()).unwrap(), cursor);
    assert_eq!(decode_log_key(&log_key(position)).unwrap(), position);
    for (key, owner, charged_to, namespace) in [
        (&b""[..], "", "", &b""[..]),
        (&b"lk/7"[..], "https://issuer#subject", "user", b"/a/"),
    ] {
        let record = LeaseRecord {
            ttl: 1,
            remaining: 2,
            key,
            owner,
            charged_to,
            is_chosen: !owner.is_empty(),
            namespace,
        };
        assert_eq!(
            decode_lease(&lease_key(LeaseId::new(7)), &record.encode()).unwrap(),
            (LeaseId::new(7), record)
        );
    }
}

#[test]
fn decoding_corrupt_records_fails_without_panicking() {
    let full = event_record(&Event {
        kind: EventKind::Put,
        kv: kv(&Bytes::from_static(b"key")),
        previous: None,
    });
    // The value at the end has no length prefix, so it's the only part that can be truncated
    // without our noticing.
    for length in 0..full.len() - 5 {
        assert!(
            decode_event(Revision::new(1), full.slice(..length)).is_err(),
            "{length}"
        );
    }
    assert!(decode_version(Bytes::new(), Bytes::from_static(&[0xff; 30])).is_err());
    assert!(Head::decode(b"short").is_err() && Cursor::decode(b"short").is_err());
    assert!(decode_lease(b"\x10", b"").is_err() && decode_attachment(b"\x11", b"").is_err());
    assert!(HistoryKey::decode(&Bytes::from_static(b"\x30")).is_err());
}

#[test]
fn head_decoding_stops_at_unsupported_cluster_version() {
    let newer = ClusterVersion::NEWEST.next().get().to_be_bytes();
    assert!(matches!(
        Head::decode(&newer),
        Err(Fault::UnsupportedClusterVersion(_))
    ));
    let own = ClusterVersion::NEWEST.get().to_be_bytes();
    assert!(matches!(Head::decode(&own), Err(Fault::Corrupt("head"))));
}
