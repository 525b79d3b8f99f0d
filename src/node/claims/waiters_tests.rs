//! Waiters with a state machine whose changes arrive late.

use model::{
    Command, DeleteRequest, Identity, KeyRange, LogId, LogIndex, Op, Proposal, PutRequest, Rejection, Term, TxnRequest,
};
use recipes::{PLACES_MAX, contender_key};
use state::{Entry, Machine, MemoryPlace, Payload};

use super::*;
use crate::LINE_KEYS_MAX;
use crate::inbox::{FactSender, facts};

const LINE: &[u8] = b"/locks/a/";

struct Rig {
    machine: Machine,
    sender: FactSender,
    metrics: Arc<Metrics>,
    next: u64,
}

/// A machine, and the task of its waiters, which ends with the machine.
fn start() -> (Rig, WaitersHandle) {
    let (rig, handle, waiters) = prepare();
    tokio::spawn(waiters.run());
    (rig, handle)
}

/// The same with a task that does not run.
fn prepare() -> (Rig, WaitersHandle, Waiters) {
    let machine = Machine::open(Arc::new(MemoryPlace::new()), state::Options::default()).unwrap();
    let (sender, receiver) = facts();
    let metrics = Arc::<Metrics>::default();
    let (handle, waiters) = waiters(machine.reader(), Arc::clone(&metrics), receiver);
    (Rig { machine, sender, metrics, next: 0 }, handle, waiters)
}

impl Rig {
    /// Applies a command. The test passes its changes to the waiters later.
    fn apply(&mut self, command: Command) -> Arc<AppliedBatch> {
        let log_id = LogId { term: Term::new(1), index: LogIndex::new(self.next) };
        self.next += 1;
        let proposal = Proposal { id: self.next, proposed_at_ms: 0, identity: Identity::default(), command };
        let entry = Entry { log_id, payload: Payload::Command(proposal.encode()) };
        Arc::new(self.machine.apply(vec![entry]).unwrap().batch)
    }

    fn enqueue(&mut self, lease: i64) -> Arc<AppliedBatch> {
        let key = contender_key(&Bytes::from_static(LINE), LeaseId::new(lease));
        self.apply(Command::Put(PutRequest { key, ..PutRequest::default() }))
    }

    fn release(&mut self, lease: i64) -> Arc<AppliedBatch> {
        let key = contender_key(&Bytes::from_static(LINE), LeaseId::new(lease));
        self.apply(Command::Delete(DeleteRequest { range: KeyRange::Single(key), prev_kv: false }))
    }
}

/// A claim that a request made and read at `revision`.
fn claim(lease: i64, revision: Revision) -> ClaimToWatch {
    let (prefix, lease) = (Bytes::from_static(LINE), LeaseId::new(lease));
    let record = contender_key(&prefix, lease);
    ClaimToWatch {
        record,
        places: vec![Place::Mutex { prefix }],
        lease,
        token: revision,
        seen_at: revision,
        notify_on: NotifyOn::Decision,
    }
}

/// A claim that joins the line during a hand-off, at a newer revision than this task has seen, does not delay the hand-off until the next sweep.
#[tokio::test(start_paused = true)]
async fn who_joins_early_does_not_hide_a_release_from_who_waits() {
    let (mut rig, handle) = start();

    let holds = rig.enqueue(1);
    let waits = rig.enqueue(2);
    rig.sender.send(&holds);
    rig.sender.send(&waits);
    let mut waiting = handle.watch(claim(2, waits.revision)).await.unwrap().state;
    assert_eq!(*waiting.borrow(), Some(ClaimStatus::Queued { ahead: 1 }));

    let released = rig.release(1);
    let joined = rig.enqueue(3);
    let seen_at = joined.revision;
    let joining = tokio::spawn({
        let handle = handle.clone();
        async move { handle.watch(claim(3, seen_at)).await.unwrap().state }
    });
    tokio::task::yield_now().await;
    let begun = Instant::now();
    rig.sender.send(&released);
    rig.sender.send(&joined);
    waiting.wait_for(|state| *state == Some(ClaimStatus::Granted)).await.unwrap();
    assert_eq!(*joining.await.unwrap().borrow(), Some(ClaimStatus::Queued { ahead: 1 }));
    assert!(begun.elapsed() < SWEEP_INTERVAL, "told by the sweep");
}

/// A client that waits only for the lock is not woken by earlier hand-overs, and can still read its position.
#[tokio::test(start_paused = true)]
async fn a_hand_over_wakes_the_next_alone() {
    let (mut rig, handle) = start();

    let claims: Vec<_> = (1..=4).map(|lease| rig.enqueue(lease)).collect();
    claims.iter().for_each(|batch| rig.sender.send(batch));
    let mut followed = Vec::new();
    for (lease, notify_on) in [(2, NotifyOn::Decision), (3, NotifyOn::Decision), (4, NotifyOn::Moves)] {
        let made_at = claims[lease - 1].revision;
        let claim = ClaimToWatch { notify_on, ..claim(i64::try_from(lease).unwrap(), made_at) };
        followed.push(handle.watch(claim).await.unwrap().state);
    }
    let released = rig.release(1);
    rig.sender.send(&released);
    followed[2].changed().await.unwrap();
    assert!(followed[0].has_changed().unwrap(), "it holds");
    assert!(!followed[1].has_changed().unwrap(), "it waits still");
    let places: Vec<_> = followed.iter().map(|state| *state.borrow()).collect();
    assert_eq!(
        places,
        [Some(ClaimStatus::Granted), Some(ClaimStatus::Queued { ahead: 1 }), Some(ClaimStatus::Queued { ahead: 2 })]
    );
    tokio::time::sleep(2 * SWEEP_INTERVAL).await;
    assert_eq!(rig.metrics.claim_waits.counts().count, 1);
    assert_eq!(rig.metrics.claims_waiting.load(Ordering::Relaxed), 2);
}

/// Any client can write a record with nested locks. Each of them has all keys below the innermost one.
#[tokio::test]
async fn a_claim_on_too_many_contenders_is_refused() {
    let (mut rig, handle) = start();
    let lines: Vec<Bytes> = (0..PLACES_MAX).map(|depth| [LINE, &vec![b'/'; depth]].concat().into()).collect();
    for lease in 0..=LINE_KEYS_MAX / PLACES_MAX as i64 {
        let key = contender_key(&lines[PLACES_MAX - 1], LeaseId::new(lease));
        rig.apply(Command::Put(PutRequest { key, ..PutRequest::default() }));
    }
    let on = |lines: &[Bytes]| {
        let places = lines.iter().map(|prefix| Place::Mutex { prefix: prefix.clone() }).collect();
        ClaimToWatch { places, ..claim(1, Revision::FIRST) }
    };
    let refused = handle.watch(on(&lines)).await.map(|watched| watched.head);
    assert_eq!(refused, Err(Rejection::RequestTooLarge.into()));
    assert!(handle.watch(on(&lines[1..2])).await.is_ok());
}

#[tokio::test]
async fn a_sweep_notifies_each_lock_set_once_and_in_parts() {
    const LOCKS: usize = 16;
    const SETS: usize = 300;
    let (mut rig, _handle, mut waiters) = prepare();
    let place = |lock: usize| Place::Mutex { prefix: format!("/locks/{lock}/").into() };
    let places: Vec<Place> = (0..LOCKS).map(place).collect();
    let for_keys = |lease: i64, op: fn(Bytes) -> Op| {
        let success = places.iter().map(|place| op(place.key(LeaseId::new(lease)))).collect();
        Command::Txn(TxnRequest { success, ..TxnRequest::default() })
    };
    let mut followed = Vec::new();
    for lease in (1..).take(SETS) {
        let made = rig.apply(for_keys(lease, |key| Op::Put(PutRequest { key, ..PutRequest::default() })));
        waiters.follow(&made);
        let set = ClaimToWatch { places: places.clone(), ..claim(lease, made.revision) };
        followed.push(waiters.register(set).unwrap().state);
    }
    let release = for_keys(1, |key| Op::Delete(DeleteRequest { range: KeyRange::Single(key), prev_kv: false }));
    waiters.follow(&rig.apply(release));
    assert_eq!(*followed[1].borrow(), Some(ClaimStatus::Granted));

    waiters.begin_sweep();
    waiters.continue_sweep();
    assert!(waiters.is_sweeping(), "others go first");
    // Each place is collected once and checked once.
    for _ in 0..2 * LOCKS * SETS / SWEPT_AT_ONCE {
        waiters.continue_sweep();
    }
    assert!(!waiters.is_sweeping());
    assert_eq!(*followed[SETS - 1].borrow(), Some(ClaimStatus::Queued { ahead: SETS - 2 }));
}

#[tokio::test]
async fn a_record_with_other_places_neither_shares_nor_ends_the_state_of_a_claim() {
    let (mut rig, handle) = start();
    let made = rig.enqueue(1);
    rig.sender.send(&made);
    let own = handle.watch(claim(1, made.revision)).await.unwrap().state;
    for (prefix, state) in [("/other/", None), ("/locks/a/", Some(ClaimStatus::Granted))] {
        let mut forged = claim(1, made.revision);
        forged.places.push(Place::Mutex { prefix: prefix.into() });
        assert_eq!(*handle.watch(forged).await.unwrap().state.borrow(), state);
        assert_eq!(*own.borrow(), Some(ClaimStatus::Granted));
    }
}
