//! Provides shared test helpers that run members with a real state machine on in-memory file
//! systems.

mod agreement;
mod alone;
mod cluster;
mod flush_limits;
mod force_new_cluster;
mod growth;
mod inline;
mod joining;
mod leaders;
mod leases;
mod log_store;
mod log_suite;
mod member;
mod membership;
mod on_disk;
mod peer_metrics;
mod priorities;
mod refetch;
mod restart;
mod retries;
mod round_trips;
mod snapshots;
mod stalls;
mod stuck_members;
mod upstream;
mod watchdog;
mod wires;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use model::{
    AppliedBatch, ClusterId, Command, Identity, KeyRange, MemberId, Proposal, PutRequest,
    RangeRequest,
};
use parking_lot::Mutex;
use state::{MemoryLocation, Reader, StoreLocation};
use tokio::time::Instant;
use transport::{Dialer, Peer};
use wires::{MemberWires, Wires};

use crate::{
    ApplySink, Committed, Config, Error, Execution, Handle, LogLocation, MemberInfo, Parts,
    Started, Tasks, open_state, start,
};

/// A member's disks, which outlive the member.
#[derive(Clone)]
pub(crate) struct Disks {
    pub(crate) fs: testkit_disk::SimFs,
    pub(crate) location: MemoryLocation,
    pub(crate) execution: Execution,
    pub(crate) wires: Wires,
}

pub(crate) struct RaftMember {
    pub(crate) handle: Handle,
    pub(crate) tasks: Tasks,
    pub(crate) peer: Arc<dyn Peer>,
    pub(crate) reader: Reader,
    pub(crate) batches: Arc<Mutex<Vec<Arc<AppliedBatch>>>>,
    pub(crate) faults: Arc<Mutex<Vec<Error>>>,
}

struct Batches(Arc<Mutex<Vec<Arc<AppliedBatch>>>>);

impl ApplySink for Batches {
    fn applied(&mut self, batch: Arc<AppliedBatch>) {
        self.0.lock().push(batch);
    }

    fn replaced(&mut self) {
        self.0.lock().clear();
    }
}

impl Disks {
    pub(crate) fn new() -> Self {
        Self {
            fs: testkit_disk::SimFs::new(),
            location: MemoryLocation::new(),
            execution: Execution::Threads,
            wires: Wires::default(),
        }
    }

    /// Returns the log's location, with tiny segments so that tests fill several of them.
    pub(crate) fn log(&self) -> LogLocation {
        let options = wal::Options {
            segment_bytes: 64 * 1024,
            ..wal::Options::default()
        };
        LogLocation {
            fs: Arc::new(self.fs.clone()),
            dir: PathBuf::from("/member/wal"),
            options,
            execution: self.execution.clone(),
        }
    }

    pub(crate) async fn try_start(&self, config: Config) -> Result<RaftMember, Error> {
        let batches = Arc::new(Mutex::new(Vec::new()));
        let member = self
            .try_start_with(
                config,
                state::Options::default(),
                Box::new(Batches(batches.clone())),
            )
            .await?;
        Ok(RaftMember { batches, ..member })
    }

    /// Starts a member that uses `outlet` as its end of the simulated connections.
    pub(crate) async fn try_start_at(
        &self,
        config: Config,
        options: state::Options,
        outlet: MemberWires,
    ) -> Result<RaftMember, Error> {
        let batches = Arc::new(Mutex::new(Vec::new()));
        let sink = Box::new(Batches(batches.clone()));
        let member = self
            .try_start_dialing(config, options, sink, Arc::new(outlet))
            .await?;
        Ok(RaftMember { batches, ..member })
    }

    pub(crate) async fn try_start_with(
        &self,
        config: Config,
        options: state::Options,
        sink: Box<dyn ApplySink>,
    ) -> Result<RaftMember, Error> {
        self.try_start_dialing(config, options, sink, Arc::new(self.wires.clone()))
            .await
    }

    /// Starts a member with its log in a different location.
    pub(crate) async fn try_start_on(
        &self,
        log: LogLocation,
        config: Config,
    ) -> Result<RaftMember, Error> {
        let sink = Box::new(Batches(Arc::default()));
        self.try_start_from(
            log,
            config,
            state::Options::default(),
            sink,
            Arc::new(self.wires.clone()),
        )
        .await
    }

    async fn try_start_dialing(
        &self,
        config: Config,
        options: state::Options,
        sink: Box<dyn ApplySink>,
        dialer: Arc<dyn Dialer>,
    ) -> Result<RaftMember, Error> {
        self.try_start_from(self.log(), config, options, sink, dialer)
            .await
    }

    async fn try_start_from(
        &self,
        log: LogLocation,
        config: Config,
        options: state::Options,
        sink: Box<dyn ApplySink>,
        dialer: Arc<dyn Dialer>,
    ) -> Result<RaftMember, Error> {
        watchdog::watch();
        let location: Arc<dyn StoreLocation> = Arc::new(self.location.clone());
        let faults = Arc::new(Mutex::new(Vec::new()));
        let on_fault = {
            let faults = faults.clone();
            Arc::new(move |error| faults.lock().push(error))
        };
        let (log, machine) = open_state(log.open()?, location.clone(), &*dialer, options).await?;
        let reader = machine.reader();
        let Started {
            handle,
            tasks,
            peer,
        } = start(
            config,
            Parts {
                machine,
                location,
                log,
                dialer,
                sink,
                on_fault,
            },
        )
        .await?;
        Ok(RaftMember {
            handle,
            tasks,
            peer,
            reader,
            batches: Arc::default(),
            faults,
        })
    }

    pub(crate) async fn start(&self) -> RaftMember {
        self.try_start(config()).await.unwrap()
    }
}

impl RaftMember {
    pub(crate) async fn put(&self, key: &str, value: &str) -> Committed {
        self.handle.propose(put(key, value), soon()).await.unwrap()
    }

    /// Reads a key from this member's current local state.
    pub(crate) fn get(&self, key: &str) -> Option<String> {
        let range = KeyRange::Single(Bytes::copy_from_slice(key.as_bytes()));
        let response = self.reader.range(&RangeRequest::new(range)).unwrap();
        response
            .kvs
            .first()
            .map(|kv| String::from_utf8(kv.value.to_vec()).unwrap())
    }

    /// Stops the member and asserts that it didn't report any faults.
    pub(crate) async fn stop(self) {
        self.tasks.shutdown().await.unwrap();
        assert!(self.faults.lock().is_empty(), "{:?}", self.faults.lock());
    }
}

pub(crate) fn config() -> Config {
    let member = MemberId::new(0xa1);
    let peer = MemberInfo {
        peer_urls: vec!["http://127.0.0.1:2380".to_owned()],
        ..MemberInfo::default()
    };
    Config::new(
        ClusterId::new(0xc1),
        member,
        BTreeMap::from([(member, peer)]),
    )
}

pub(crate) fn put(key: &str, value: &str) -> Bytes {
    let put = PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..PutRequest::default()
    };
    let identity = Identity::default();
    // Proposal IDs must be unique on each member.
    static ID: AtomicU64 = AtomicU64::new(1);
    let id = ID.fetch_add(1, Ordering::Relaxed);
    Proposal {
        id,
        proposed_at_ms: 0,
        budget: Proposal::UNLIMITED,
        identity,
        command: Command::Put(put),
    }
    .encode()
}

/// Returns a deadline that only a hung test will reach.
pub(crate) fn soon() -> Instant {
    Instant::now() + Duration::from_secs(20)
}
