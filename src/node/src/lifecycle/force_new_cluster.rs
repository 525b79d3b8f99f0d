//! Start of a new cluster from one member after the majority was lost permanently
//! (`--force-new-cluster`, `quorate recover`).
//!
//! It loses the changes that the other members have committed without this one. So it happens only
//! after the others have been unreachable for a while: they may just be starting.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use consensus::{
    Execution, LogLocation, MemberInfo, OpenedLog, OtherVoters, Owner, RecoveredState,
};
use futures::future::join_all;
use model::{ClusterId, ClusterVersion, MemberId};
use state::{FjallLocation, StoreLocation};
use tokio::time::{Instant, sleep};
use transport::Dialer;

use crate::config::{ClusterState, Config};
use crate::ids::{cluster_id, wall_clock_ms};
use crate::lifecycle::data_dir::{DataDir, LOG, NEXT, STATE};
use crate::lifecycle::failure::{BootstrapError, Failure};
use crate::lifecycle::log_dir;

/// Time for which the others are searched.
const SEARCH_TIME: Duration = Duration::from_secs(15);

/// Backoff before they are asked again.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Timeout of one request.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Makes the member with these data the only one of a new cluster, if that was requested.
///
/// # Errors
///
/// [`BootstrapError::NotLost`] when the cluster has a majority or a leader; [`Failure`]. The data
/// are then unchanged.
pub(crate) async fn force_new_cluster(config: &Config, dialer: &dyn Dialer) -> Result<(), Failure> {
    let data = DataDir(&config.data_dir);
    let failed = |source| Failure::DataDir {
        path: config.data_dir.clone(),
        source,
    };
    if !data
        .is_to_recover(config.initial_cluster.state == ClusterState::Lost)
        .map_err(failed)?
    {
        return Ok(());
    }
    let location = LogLocation::on_disk(config.data_dir.join(LOG));
    let open = move || {
        location
            .open()
            .and_then(|log| Ok((log.other_voters()?, log)))
    };
    let (others, log) = Execution::Threads.blocking(open).await??;
    // A member without other voters is already alone. A member without data is about to found a
    // cluster, or to join one.
    let Some(owner) = log.owner()?.filter(|_| !others.peer_urls.is_empty()) else {
        return data.forget_request().map_err(failed);
    };
    if let Err(alive) = confirm_loss(owner.cluster, &others, dialer).await {
        // A request is valid for one start. The next start finds the new cluster.
        data.forget_request().map_err(failed)?;
        return Err(alive.into());
    }
    let next = config.clone();
    Execution::Threads
        .blocking(move || begin_next(&next, &log))
        .await??;
    data.begin_next().map_err(failed)?;
    tracing::warn!(
        "this member has begun a new cluster with all its data, and the others can join it \
         without theirs"
    );
    Ok(())
}

/// Creates log and state of the new cluster beside the present ones.
fn begin_next(config: &Config, log: &OpenedLog) -> Result<(), Failure> {
    let next = config.data_dir.join(NEXT);
    let failed = |source| Failure::DataDir {
        path: next.clone(),
        source,
    };
    std::fs::create_dir_all(&next).map_err(failed)?;
    if let Some(disk) = &config.wal_dir {
        log_dir::link_dir(&next.join(LOG), disk, NEXT).map_err(failed)?;
    }
    let location = |folder: &Path| -> Result<Arc<dyn StoreLocation>, Failure> {
        let path = folder.join(STATE);
        Ok(Arc::new(
            FjallLocation::at(&path).map_err(|source| Failure::Store { path, source })?,
        ))
    };
    let state = location(&config.data_dir)?;
    let bytes = state.open().map_err(consensus::Error::State)?.disk_bytes();
    if !disk::has_free_space(&next, bytes) {
        let full = format!(
            "there is no space for a copy of the state, which takes {bytes} bytes: nothing has \
             changed"
        );
        return Err(failed(io::Error::new(io::ErrorKind::StorageFull, full)));
    }
    let salvaged = RecoveredState::of(log, state, location(&next)?)?;
    let member = MemberId::new(consensus::secret()[0].max(1));
    let info = MemberInfo {
        name: config.name.clone(),
        peer_urls: config.peer_urls.clone(),
        client_urls: config.client_urls.clone(),
        max_cluster_version: ClusterVersion::NEWEST,
        ..MemberInfo::default()
    };
    let identity = Owner {
        cluster: cluster_id(&[member]),
        member,
    };
    Ok(salvaged.succeed(
        LogLocation::on_disk(next.join(LOG)),
        identity,
        info,
        wall_clock_ms(),
    )?)
}

/// Searches for the other members. Fails if enough of them for a majority respond, or one that has
/// a leader.
async fn confirm_loss(
    cluster: ClusterId,
    others: &OtherVoters,
    dialer: &dyn Dialer,
) -> Result<(), BootstrapError> {
    let count = others.peer_urls.len();
    let peers: Vec<_> = others
        .peer_urls
        .values()
        .map(|urls| dialer.dial(urls))
        .collect();
    tracing::warn!(
        seconds = SEARCH_TIME.as_secs(),
        "looking for the other members before this one continues alone"
    );
    let deadline = Instant::now() + SEARCH_TIME;
    loop {
        let responses = join_all(peers.iter().map(|peer| peer.probe(PROBE_TIMEOUT))).await;
        let responses: Vec<_> = responses.into_iter().filter_map(Result::ok).collect();
        let present: Vec<_> = responses
            .iter()
            .filter(|reply| reply.cluster_id == cluster.get())
            .collect();
        if present.len() >= others.majority || present.iter().any(|reply| reply.leader_id != 0) {
            return Err(BootstrapError::NotLost {
                present: present.len(),
                others: count,
            });
        }
        // An empty directory responds at that address, so no member will.
        let lost = responses
            .iter()
            .filter(|reply| reply.cluster_id == 0)
            .count();
        if lost == count || Instant::now() >= deadline {
            return Ok(());
        }
        sleep(RETRY_INTERVAL).await;
    }
}
