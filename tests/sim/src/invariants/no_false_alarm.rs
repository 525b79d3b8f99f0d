//! Members with equal data never report a difference, whatever else fails.

use model::{Alarm, AlarmKind};

use crate::cluster::Cluster;
use crate::trace::violation;

/// Checks the alarms of all members.
pub(crate) fn check(cluster: &Cluster) {
    if let Some(alarm) = differences(cluster).first() {
        violation!(cluster.trace, "false alarm", "{alarm}");
    }
}

/// Returns the alarms about different data that any running member has.
pub(crate) fn differences(cluster: &Cluster) -> Vec<Alarm> {
    cluster
        .processes()
        .into_iter()
        .flat_map(|(_, process)| process.handle.maintenance().alarms().unwrap_or_default())
        .filter(|alarm| matches!(alarm.kind, AlarmKind::Corrupt | AlarmKind::Diverged))
        .collect()
}
