//! Handles a restored member's first start, during which a majority of the restored members come
//! together to found a new cluster.
//!
//! Members are restored separately, and restoring the same backup twice produces identical
//! directories. If the cluster ID came from the backup, members of two different restores could run
//! Raft together and mix their histories. A restored directory therefore has no cluster ID and no
//! log, only the state and a `restored` file.
//!
//! On their first start, the members agree on a founder, who picks a random ID and the first entry.
//! The others copy both from the founder's probe response and then create their logs. Safety
//! doesn't depend on this agreement. A directory only ever joins one cluster, and a cluster needs a
//! majority of the restored members, so at most one cluster can serve even if there are two
//! founders.
//!
//! It's a mistake to restore a backup alongside a cluster that's still serving. If a member finds
//! such a cluster, it permanently abandons its restore, because it would otherwise start serving
//! the backup during that cluster's next outage. For the same reason, a member won't found a
//! cluster while most members of some other cluster are responding, since those members are about
//! to elect a leader.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use model::{ClusterId, LogId, MemberId, Revision, Succession, Wire, wire};
use state::{Fault, Machine, Options, StoreLocation};
use tokio::time::{Instant, sleep};
use transport::{Dialer, ProbeResponse};

use super::first_entry::{self, after, first_revision, make_log};
use super::rivals::{description, serving_member};
use super::{Starting, dial_all, origin, responses_of};
use crate::format::decode_stored_membership;
use crate::log::small_file;
use crate::membership::bootstrap::Report;
use crate::membership::probe::{confirmed_leader, has_majority};
use crate::membership::reconfiguration::quorum;
use crate::snapshot::Durable;
use crate::types::{StoredMembership, raft_log_id};
use crate::{Error, LogLocation, Owner, Serve, secret};

const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// If the restored members are a minority, this is how long they wait for unresponsive members,
/// which may just be starting up.
const SEARCH_TIME: Duration = Duration::from_secs(3);

/// How far apart the members' clocks can be while we still consider them to agree.
const CLOCK_SPREAD_MS_MAX: u64 = 5000;

/// Describes one member's part in a restore. Every field except `member` is the same on all
/// members.
#[derive(Clone, Copy, Debug)]
pub struct RestorePlan {
    /// A nonzero digest of the backup, the members, and the revision. Members only found a cluster
    /// together if they have the same value here.
    pub id: ClusterId,
    /// The member being restored.
    pub member: MemberId,
    /// The cluster that wrote the backup.
    pub source: ClusterId,
    /// The last entry in the backup.
    pub last: LogId,
    /// The new cluster's starting revision, or `None` to derive it from the clock.
    pub revision: Option<Revision>,
}

wire!(RestorePlan {
    id,
    member,
    source,
    last,
    revision
});

/// The contents of the `restored` file. On disk, they're followed by a big-endian CRC-32C.
#[derive(Clone)]
pub(crate) struct Restored {
    plan: RestorePlan,
    is_from_etcd: bool,
    /// A random ID for this directory, or zero before the first start.
    directory: u64,
    /// The cluster's first entry, set once this directory belongs to a cluster.
    decision: Option<Succession>,
    /// The name of a member that we've seen serving another cluster, if any.
    discarded_for: Option<String>,
}

wire!(Restored {
    plan,
    is_from_etcd,
    directory,
    decision,
    discarded_for
});

impl Restored {
    pub(crate) const fn new(plan: RestorePlan, is_from_etcd: bool) -> Self {
        Self {
            plan,
            is_from_etcd,
            directory: 0,
            decision: None,
            discarded_for: None,
        }
    }

    fn read(log: &LogLocation) -> Result<Option<Self>, Error> {
        let Some(content) = small_file::read(&*log.fs, &path(log))? else {
            return Ok(None);
        };
        let (encoded, _) = content
            .split_last_chunk()
            .filter(|(encoded, checksum)| **checksum == crc32c::crc32c(encoded).to_be_bytes())
            .ok_or_else(incomplete)?;
        let decoded = Self::decode(encoded.to_vec().into());
        decoded.map(Some).map_err(|_| incomplete())
    }

    pub(crate) fn write(&self, log: &LogLocation) -> Result<(), Error> {
        let mut content = self.encode().to_vec();
        content.extend(crc32c::crc32c(&content).to_be_bytes());
        small_file::write(&*log.fs, &path(log), &content)
    }
}

fn path(log: &LogLocation) -> PathBuf {
    log.dir.with_file_name("restored")
}

fn incomplete() -> Error {
    Fault::Corrupt("the restored data directory is incomplete; restore the backup again").into()
}

/// Waits until a freshly restored member belongs to a cluster, and then creates its log. Does
/// nothing for any other member.
///
/// `listed` holds the other members' peer URLs from the configuration.
///
/// # Errors
///
/// Returns [`Error::State`] or [`Error::Log`] if a read or write fails, in which case the next
/// start will try again. Returns [`Error::RestoreDiscarded`] if another cluster is serving, or was
/// serving during an earlier start.
pub async fn found_restored(
    log: &LogLocation,
    location: &Arc<dyn StoreLocation>,
    listed: &[Vec<String>],
    dialer: &dyn Dialer,
    serve: &Serve,
    wall_clock_ms: &(dyn Fn() -> u64 + Send + Sync),
) -> Result<(), Error> {
    let open = {
        let log = log.clone();
        let location = Arc::clone(location);
        move || Founding::open(log, location)
    };
    let Some((founding, machine)) = log.execution.blocking(open).await?? else {
        return Ok(());
    };
    let succession = match founding.file.decision.clone() {
        Some(decision) => decision,
        None => founding.agree(listed, dialer, serve, wall_clock_ms).await?,
    };
    let identity = Owner {
        cluster: succession.successor,
        member: founding.file.plan.member,
    };
    serve(Arc::new(Starting(description(
        identity,
        &founding.membership,
        std::slice::from_ref(&succession),
    ))));
    tracing::info!(
        cluster = format_args!("{:x}", identity.cluster.get()),
        revision = succession.revision.get(),
        "bootstrapped a new cluster from the backup"
    );
    if succession.needs_confirmation() {
        let former = succession.cluster.get();
        tracing::warn!(
            "if the previous cluster is permanently lost, run `quorate \
             confirm-recovery {former:x}`"
        );
    }
    log.execution
        .blocking(move || founding.finish(machine, identity, &succession))
        .await?
}

/// A restored member that doesn't have a log yet.
struct Founding {
    file: Restored,
    membership: StoredMembership,
    revision: Revision,
    log: LogLocation,
    location: Arc<dyn StoreLocation>,
}

impl Founding {
    fn open(
        log: LogLocation,
        location: Arc<dyn StoreLocation>,
    ) -> Result<Option<(Self, Machine)>, Error> {
        let Some(mut file) = Restored::read(&log)? else {
            return Ok(None);
        };
        if let Some(name) = file.discarded_for {
            return Err(Error::RestoreDiscarded(name));
        }
        let machine = Machine::open(Arc::clone(&location), Options::default())?;
        let (applied, membership) = machine.applied();
        // The state is one entry ahead if an earlier start was interrupted in `finish`. Any other
        // mismatch means that the restore itself is incomplete.
        if ![Some(file.plan.last), Some(after(file.plan.last))].contains(&applied) {
            return Err(incomplete());
        }
        if file.directory == 0 {
            file.directory = secret()[0].max(1);
            file.write(&log)?;
        }
        let founding = Self {
            file,
            membership: decode_stored_membership(membership)?,
            revision: machine.reader().revision(),
            log,
            location,
        };
        Ok(Some((founding, machine)))
    }

    /// Waits until this member can join or found the new cluster, and returns that cluster's first
    /// entry.
    async fn agree(
        &self,
        listed: &[Vec<String>],
        dialer: &dyn Dialer,
        serve: &Serve,
        wall_clock_ms: &(dyn Fn() -> u64 + Send + Sync),
    ) -> Result<Succession, Error> {
        let (plan, directory) = (self.file.plan, self.file.directory);
        let members = self.membership.nodes();
        let others = members.filter(|(id, _)| **id != plan.member.get());
        let addresses = others.map(|(_, info)| &info.peer_urls).chain(listed);
        let peers = dial_all(dialer, addresses.collect::<BTreeSet<_>>());
        let majority = quorum(self.membership.voter_ids().count());
        let mut own = ProbeResponse {
            cluster_id: plan.id.get(),
            member_id: plan.member.get(),
            restored_directory: directory,
            ..ProbeResponse::default()
        };
        let mut report = Report::default();
        let mut search_end = Instant::now() + SEARCH_TIME;
        loop {
            own.wall_clock_ms = wall_clock_ms();
            serve(Arc::new(Starting(own.clone())));
            sleep(RETRY_BACKOFF).await;
            let responses = responses_of(&peers, dialer.timing().call()).await;
            if let Some(succession) = self.cluster_to_join(&responses, dialer).await {
                return Ok(succession);
            }
            let serving = serving_member(&responses, dialer).await;
            let is_expected = |reply: &ProbeResponse| self.expected_by(reply).is_some();
            if let Some(name) = &serving
                && !responses.iter().any(is_expected)
            {
                self.discard(name).await?;
                return Err(Error::RestoreDiscarded(name.clone()));
            }
            if serving.is_some() || has_majority(&responses) {
                (own.founder, search_end) = (0, Instant::now() + SEARCH_TIME);
                report.record("found a running cluster; waiting for its leader".to_owned());
                continue;
            }
            let partners: BTreeMap<_, _> = responses
                .iter()
                .filter(|reply| {
                    reply.cluster_id == own.cluster_id && reply.member_id != own.member_id
                })
                .map(|reply| (reply.member_id, reply))
                .collect();
            let mut directories: Vec<_> = partners
                .values()
                .map(|reply| reply.restored_directory)
                .collect();
            directories.push(directory);
            // The founder is the member with the lowest random directory ID. Each member advertises
            // its choice in its probe response.
            own.founder = directories.iter().copied().fold(directory, u64::min);
            // Don't found a cluster until every partner has chosen us, so that none of them can be
            // founding a different cluster at the same time.
            let is_agreed = own.founder == directory
                && partners.values().all(|reply| reply.founder == directory);
            if is_agreed && directories.len() >= majority {
                // The restored members may be a minority of the addresses we know, for example if
                // only one of three was restored. The unresponsive addresses could be members of
                // the old cluster that are about to start, so give them a moment.
                let is_minority = directories.len() < quorum(peers.len() + 1);
                let clocks = partners.values().map(|reply| reply.wall_clock_ms);
                let mut clocks: Vec<_> = clocks.chain([wall_clock_ms()]).collect();
                clocks.sort_unstable();
                // If the clocks disagree, a late member may tell us which of them is wrong.
                let is_disputed = clocks[clocks.len() - 1] - clocks[0] > CLOCK_SPREAD_MS_MAX;
                if (is_minority || is_disputed)
                    && responses.len() < peers.len()
                    && Instant::now() < search_end
                {
                    continue;
                }
                return Ok(self.found(directories, clocks[(clocks.len() - 1) / 2]));
            }
            report.record(format!(
                "waiting for restored members: {majority} must be able to reach each other \
                 (reachable so far: {}). Restore every member from the same file with the same \
                 version of Quorate, --initial-cluster, --initial-cluster-token, and \
                 --bump-revision",
                directories.len()
            ));
        }
    }

    /// Durably marks the directory so that it will never found or join a cluster.
    async fn discard(&self, name: &str) -> Result<(), Error> {
        let (mut file, log) = (self.file.clone(), self.log.clone());
        file.discarded_for = Some(name.to_owned());
        self.log
            .execution
            .blocking(move || file.write(&log))
            .await?
    }

    /// Returns the first entry of a cluster that this member may join now, if any.
    async fn cluster_to_join(
        &self,
        responses: &[ProbeResponse],
        dialer: &dyn Dialer,
    ) -> Option<Succession> {
        let mut agreed = None;
        for reply in responses {
            let Some(first) = self.expected_by(reply) else {
                continue;
            };
            // A directory that didn't take part in founding the cluster may only join through a
            // confirmed leader. The other members may be lagging, so they might not know that
            // another directory has already started with this member ID.
            if reply.leader_id == reply.member_id
                && confirmed_leader(first.successor, std::slice::from_ref(reply), dialer)
                    .await
                    .is_some()
            {
                return Some(first);
            }
            if first.directories.contains(&self.file.directory) {
                agreed = Some(first);
            }
        }
        agreed
    }

    /// Returns the first entry of the responder's cluster, provided that the cluster comes from the
    /// same restore and hasn't seen this member start (`max_cluster_version == 0`).
    ///
    /// Once a member has started, its ID belongs to that directory. Letting a second directory use
    /// the ID could result in a double vote.
    fn expected_by(&self, reply: &ProbeResponse) -> Option<Succession> {
        let plan = self.file.plan;
        let own = reply
            .members
            .iter()
            .find(|member| member.id == plan.member.get())?;
        origin(reply).filter(|first| first.restore == Some(plan.id) && own.max_cluster_version == 0)
    }

    fn found(&self, directories: Vec<u64>, time_ms: u64) -> Succession {
        let plan = self.file.plan;
        let successor = secret()[0].max(1);
        #[cfg(feature = "seeded-bugs")]
        let successor = if model::seeded_bug("two restores with one cluster id") {
            !plan.id.get()
        } else {
            successor
        };
        let own = self.membership.get_node(&plan.member.get());
        Succession {
            cluster: plan.source,
            last: plan.last,
            time_ms,
            name: own.map(|info| info.name.clone()).unwrap_or_default(),
            successor: ClusterId::new(successor),
            revision: plan
                .revision
                .unwrap_or_else(|| first_revision(self.revision, time_ms)),
            left_behind: Vec::new(),
            restore: Some(plan.id),
            directories,
            is_confirmed: false,
            is_from_etcd: self.file.is_from_etcd,
        }
    }

    /// Turns the restored directory into an ordinary member's directory. After a crash, this runs
    /// again on the next start.
    fn finish(
        mut self,
        machine: Machine,
        identity: Owner,
        succession: &Succession,
    ) -> Result<(), Error> {
        let log = self.log;
        // Persist the decision first so that we join the same cluster after a crash.
        self.file.decision = Some(succession.clone());
        self.file.write(&log)?;
        let last = after(self.file.plan.last);
        first_entry::apply(machine, &*self.location, last, succession)?;
        let failed = |error| Error::Log(Arc::new(error));
        // An existing log can only be left over from an interrupted attempt, and it may be
        // incomplete.
        if wal::Log::exists(&*log.fs, &log.dir).map_err(failed)? {
            wal::Log::delete(&*log.fs, &log.dir).map_err(failed)?;
        }
        let durable = Durable {
            last: raft_log_id(last),
            membership: self.membership,
        };
        make_log(log.clone(), identity, &durable)?;
        // This must come last, because every start repeats these steps for as long as the file
        // exists.
        small_file::remove(&*log.fs, &path(&log))
    }
}
