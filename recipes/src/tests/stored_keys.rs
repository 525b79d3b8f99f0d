//! Spells out every key that a release has stored.
//!
//! A command carries its own key prefixes, so a released log still replays after one of them is
//! renamed, although the data under the old name would be lost. Never change an expected key here.

use model::LeaseId;

use crate::barrier::BarrierKeys;
use crate::config::{self, part};
use crate::lock::{ClaimId, readers, writers};
use crate::names::{Namespace, PLAIN_KEYS, SessionId};
use crate::queue::{self, QueueKeys};
use crate::{Resource, ResourceKind};

#[test]
fn namespace_keys_match_released_data() {
    let namespace = Namespace::default();
    let session = SessionId::from_lease(LeaseId::new(31));
    assert_eq!(namespace.session_record(session), "/default/_sessions/1f");
    assert_eq!(namespace.notice_key(session), "/default/_notices/1f");
    assert_eq!(namespace.responses(), "/default/_requests/");
    assert_eq!(namespace.folder(PLAIN_KEYS), "/default/kv/");
}

#[test]
fn resource_keys_match_released_data() {
    for kind in ResourceKind::ALL {
        let (folder, below) = match kind {
            ResourceKind::Locks => ("locks", "/"),
            ResourceKind::RwLocks => ("rw-locks", "/"),
            ResourceKind::Semaphores => ("semaphores", "/claims/"),
            ResourceKind::Elections => ("elections", "/"),
            ResourceKind::Queues => ("queues", "/"),
            ResourceKind::Schedules => ("schedules", "/"),
            ResourceKind::Groups => ("groups", "/"),
            ResourceKind::Barriers => ("barriers", "/"),
            ResourceKind::Counters => ("counters", "/"),
        };
        let resource = Resource::new(Namespace::default(), kind, "a/b%").unwrap();
        let name = format!("{folder}/a%2Fb%25");
        assert_eq!(resource.etcd_name(), format!("/default/{name}"));
        assert_eq!(resource.prefix(), format!("/default/{name}{below}"));
        assert_eq!(resource.record(), format!("/default/_meta/{name}"));
        assert_eq!(resource.meta(), format!("/default/_meta/{name}/"));
    }
}

#[test]
fn claim_keys_match_released_data() {
    assert_eq!(readers(b"lock/"), "lock/read/");
    assert_eq!(writers(b"lock/"), "lock/write/");
    for id in ["1f", "1f.0123456789abcdef"] {
        let key = ClaimId::parse(id).unwrap().key_in(b"lock/");
        assert_eq!(key, format!("lock/{id}"));
    }
}

#[test]
fn barrier_keys_match_released_data() {
    let keys = BarrierKeys(b"meta/");
    assert_eq!(keys.barrier(), "meta/barrier");
    assert_eq!(keys.progress(), "meta/progress");
    assert_eq!(keys.party("a/b"), "meta/parties/a%2Fb");
}

#[test]
fn queue_keys_match_released_data() {
    let resource = Resource::new(Namespace::default(), ResourceKind::Queues, "q").unwrap();
    let QueueKeys {
        messages,
        holds,
        dead,
        unhandled,
        attempts_max,
    } = QueueKeys::new(&resource);
    assert_eq!(messages, "/default/queues/q/");
    assert_eq!(holds, "/default/_meta/queues/q/holds/");
    assert_eq!(dead, "/default/queues/q.dead/");
    assert_eq!(unhandled, "/default/_meta/queues/q/unhandled/");
    assert_eq!(attempts_max, "/default/_meta/queues/q/max_attempts");
    assert_eq!(queue::id(model::Revision::new(7)), "0000000000000007");
}

#[test]
fn configuration_keys_match_released_data() {
    let set = config::set_prefix(&Namespace::default(), "shop", "prod");
    assert_eq!(set, "/default/config/shop/prod/");
    assert_eq!(config::release_key(b"", 7), "releases/0000000000000007");
    assert_eq!(config::about_key(b"", 7), "about/0000000000000007");
    assert_eq!(config::acks_prefix(b"", 7), "acks/0000000000000007/");
    assert_eq!(part::secret("password"), "secrets/password");
    assert_eq!(part::client("web"), "clients/web");
    assert_eq!(part::UNCOUNTED, "uncounted/");
    assert_eq!(part::LATEST, "latest");
    assert_eq!(part::LIVE, "live");
    assert_eq!(part::ROLLOUT, "rollout");
    assert_eq!(config::SEALED, b"quorate-secret-1:");
}

#[test]
fn timer_keys_match_released_data() {
    assert_eq!(config::timer_key(b"/set/"), "/_timers/set/");
    assert_eq!(config::timeout_key(b"/set/"), "/_timers/set/timeout");
}
