//! Assesses the cluster's health.
//!
//! All of the logic lives here. The console and `quorate status` only display the result.

use model::{Alarm, AlarmKind, ServiceToken, Succession};
use node::{CLOCK_OFFSET_MS_MAX, CertificateValidity, STORE_FAILED};
use rest_model::{Finding, HealthDocument, HealthStatus, Role, StoreDocument};

use super::Member;

/// The stall reason to show when the leader can see that a member isn't making progress, but the
/// member itself doesn't report a stall.
pub(super) const STUCK: &str = "it isn't accepting log entries from the leader";

/// How many unapplied log entries a member can have before we flag it.
const BEHIND_MAX: u64 = 1000;

/// We flag a member when the percentage of free space on its disk falls below this.
const DISK_FREE_PERCENT_MIN: u64 = 10;

/// We flag the store when it has used more than this percentage of one of its limits.
const STORE_USED_PERCENT_MAX: u64 = 80;

const DAY_MS: u64 = 24 * 3600 * 1000;

/// How long before a certificate expires we start warning about it.
const CERTIFICATE_WARNING_MS: u64 = 14 * DAY_MS;

/// The inputs to the health assessment.
pub(super) struct Observations<'a> {
    pub(super) members: &'a [Member],
    pub(super) alarms: &'a [Alarm],
    pub(super) store: &'a StoreDocument,
    /// The recovery that created this cluster, if any.
    pub(super) recovery: Option<&'a Succession>,
    /// The service tokens that are due for rotation, with the soonest to expire first. Empty unless
    /// the caller is an administrator.
    pub(super) tokens_to_rotate: &'a [ServiceToken],
    /// The current Unix time in milliseconds.
    pub(super) now_ms: u64,
    /// Whether a test write succeeded.
    pub(super) commits: bool,
    /// The ID of the member that made these observations.
    pub(super) observer: &'a str,
}

impl Observations<'_> {
    pub(super) fn health(&self) -> HealthDocument {
        let mut findings: Vec<_> = self
            .alarms
            .iter()
            .map(|alarm| self.alarm_finding(*alarm))
            .collect();
        findings.extend(self.members.iter().find_map(unrestored_finding));
        findings.extend(self.members.iter().find_map(lost_writes_finding));
        findings.extend(self.members.iter().flat_map(member_findings));
        for member in self.members {
            let finding = |certificate| certificate_finding(member, certificate, self.now_ms);
            findings.extend(member.certificates.iter().filter_map(finding));
        }
        findings.extend(self.secrets_finding());
        findings.extend(self.members.iter().filter_map(tls_files_finding));
        findings.extend(self.members.iter().flat_map(issuer_findings));
        findings.extend(store_findings(self.store));
        findings.extend(self.security_findings());
        findings.extend(self.backup_finding());
        findings.extend(self.token_finding());
        findings.extend(self.recovery.and_then(recovery_finding));
        findings.sort_by_key(|finding| !finding.critical);
        let (status, headline, summary) = match (self.outage(), findings.first()) {
            (Some((headline, summary)), _) => (HealthStatus::Unavailable, headline, summary),
            (None, Some(worst)) => {
                let summary = format!("{}. {}", worst.summary, self.fault_tolerance());
                (HealthStatus::Degraded, "Degraded", summary)
            }
            (None, None) => (HealthStatus::Healthy, "Healthy", self.fault_tolerance()),
        };
        HealthDocument {
            status: status.into(),
            headline: headline.to_owned(),
            summary,
            findings,
        }
    }

    /// Returns a headline and a summary if writes are failing.
    fn outage(&self) -> Option<(&'static str, String)> {
        let has_alarm = |kind| self.alarms.iter().any(|alarm| alarm.kind == kind);
        let voters = self.voters().count();
        let reachable = self.voters().filter(|voter| voter.shown.reachable).count();
        let quorum = self.quorum();
        if !self.commits && reachable < quorum {
            let verb = if reachable == 1 { "is" } else { "are" };
            let summary = format!(
                "{reachable} of {voters} voting members {verb} reachable, but a quorum requires \
                 {quorum}. Writes are failing, and locks can't change hands. If you can't bring \
                 enough members back, see docs/operations/recovery.md."
            );
            return Some(("No quorum", summary));
        }
        let is_stalled = self
            .members
            .iter()
            .any(|member| member.shown.id == self.observer && member.shown.stall.is_some());
        // A stalled member can't persist a vote, so it would never learn about a new leader.
        let (headline, summary) = if is_stalled && !self.commits {
            (
                "Member stalled",
                "This member is stalled, so writes sent to it are failing. Query another member \
                 to check the rest of the cluster.",
            )
        } else if self
            .members
            .iter()
            .all(|member| member.shown.role != Role::Leader)
        {
            (
                "No leader",
                "This member can't find a leader, so writes sent to it will fail until it finds \
                 one. Query the other members to see whether they have a leader.",
            )
        } else if !self.commits {
            (
                "Writes failing",
                "A test write failed or timed out. Check the members for disk problems, heavy \
                 load, or network trouble.",
            )
        } else if has_alarm(AlarmKind::Corrupt) {
            (
                "Corrupt data",
                "The cluster is rejecting writes because its members' copies of the data don't \
                 match.",
            )
        } else if has_alarm(AlarmKind::NoSpace) {
            (
                "Storage full",
                "The cluster is out of space, so it's rejecting new locks and any writes that \
                 add data.",
            )
        } else {
            return None;
        };
        Some((headline, summary.to_owned()))
    }

    fn fault_tolerance(&self) -> String {
        let working = self
            .voters()
            .filter(|voter| voter.shown.reachable && voter.shown.stall.is_none());
        match working.count().saturating_sub(self.quorum()) {
            0 if self.quorum() == 1 => {
                "The cluster is accepting writes, but it will go down if its only voting member \
                 fails."
                    .to_owned()
            }
            0 => "The cluster is accepting writes, but it will lose quorum if any working voting \
                 member fails."
                .to_owned(),
            1 => "The cluster is accepting writes and can tolerate one member failure.".to_owned(),
            more => {
                format!("The cluster is accepting writes and can tolerate {more} member failures.")
            }
        }
    }

    fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.shown.votes)
    }

    fn quorum(&self) -> usize {
        self.voters().count() / 2 + 1
    }

    fn security_findings(&self) -> impl Iterator<Item = Finding> {
        let finding = |is_open: fn(&Member) -> bool, summary: &str, advice: &str| {
            let open = self.members.iter().filter(|member| is_open(member));
            let mut names: Vec<_> = open.map(name_of).collect();
            names.sort_unstable();
            (!names.is_empty())
                .then(|| Finding::warning(format!("{summary} {}", names.join(", ")), advice))
        };
        let clients = finding(
            |member| member.lacks_authentication,
            "Remote clients can connect without authentication to",
            "Create the root user and run \"quorate auth enable\", or listen only on a loopback \
             address",
        );
        let peers = finding(
            |member| member.lacks_peer_security,
            "Other machines can impersonate a member by connecting to the peer port on",
            "Start every member with the same --cluster-secret-file, and use TLS for the peer URLs",
        );
        clients.into_iter().chain(peers)
    }

    /// Flags the members that can't decrypt a live secret. The affected configurations are only
    /// named in the log, because any tenant can read the findings.
    fn secrets_finding(&self) -> Option<Finding> {
        let affected = self
            .members
            .iter()
            .filter(|member| member.has_unreadable_secrets);
        let mut names: Vec<_> = affected.map(name_of).collect();
        names.sort_unstable();
        (!names.is_empty()).then(|| {
            Finding::warning(
                format!(
                    "Some configuration secrets can't be decrypted on {}",
                    names.join(", ")
                ),
                "Add the key that encrypted them to --config-secret-key-file and restart the \
                 member. If that key is lost, set the secrets again in the configurations listed \
                 in the member's log",
            )
        })
    }

    /// Flags any member that could become the leader but is missing a backup target that another
    /// member has.
    fn backup_finding(&self) -> Option<Finding> {
        let can_lead = |member: &Member| {
            member.shown.role != Role::Replica && member.shown.role != Role::Learner
        };
        let is_bucket = |target: &str| target.starts_with("s3://");
        let targets = self
            .members
            .iter()
            .filter_map(|member| Some((member, member.backup_target.as_deref()?)));
        // Only the leader writes to a bucket, so the members have to agree on which one to use. A
        // local directory can be different on each member.
        let (model, expected) = targets
            .clone()
            .filter(|(member, target)| is_bucket(target) || can_lead(member) && !target.is_empty())
            .min_by_key(|(member, target)| (!is_bucket(target), name_of(member)))?;
        let differs = |target: &str| target.is_empty() || is_bucket(expected) && target != expected;
        let mut names: Vec<_> = targets
            .filter(|(member, target)| can_lead(member) && differs(target))
            .map(|(member, _)| name_of(member))
            .collect();
        names.sort_unstable();
        (!names.is_empty()).then(|| {
            let model = name_of(model);
            let names = names.join(", ");
            Finding::warning(
                format!("{model}'s backup target isn't configured on {names}"),
                "Set the same --backup-to on each of these members, or backups will stop when \
                 leadership changes",
            )
        })
    }

    /// Warns about service tokens that are due for rotation. Tokens that were created together also
    /// expire together, so we only name the first.
    fn token_finding(&self) -> Option<Finding> {
        let (first, others) = self.tokens_to_rotate.split_first()?;
        let expiry = expiry_text(first.expires_at_ms?.saturating_sub(self.now_ms));
        let more = match others.len() {
            0 => String::new(),
            count => format!(" ({count} more due for rotation)"),
        };
        Some(Finding::warning(
            format!(
                "Service token {} for {} {expiry}{more}",
                first.id(),
                first.name
            ),
            "Create a new token with the same name, switch the service over to it, and then \
             revoke the old one",
        ))
    }

    fn alarm_finding(&self, alarm: Alarm) -> Finding {
        let id = format!("{:x}", alarm.member.get());
        let summary = match self.members.iter().find(|member| member.shown.id == id) {
            Some(member) => format!("{} alarm raised on {}", alarm.kind, name_of(member)),
            None => format!("{} alarm raised", alarm.kind),
        };
        let advice = match alarm.kind {
            AlarmKind::NoSpace => {
                "Make room by deleting keys with \"quorate del --in-parts --prefix PREFIX\", \
                 compacting the history, or freeing up disk space"
            }
            AlarmKind::Corrupt => {
                "Replace the members whose data doesn't match, keeping a copy of their data \
                 directories, then run \"quorate alarm disarm\""
            }
            AlarmKind::DiskPressure => "Free up disk space on that member",
            AlarmKind::Diverged => {
                "That member's data doesn't match the majority's. Don't delete its data \
                 directory: if another member's disk was rolled back, this directory holds the \
                 only copy of some writes. See docs/operations/troubleshooting.md"
            }
        };
        Finding::critical(summary, advice)
    }
}

fn stall_finding(member: &Member, stall: &str) -> Finding {
    let (state, advice) = match stall {
        STORE_FAILED => (
            "has failed",
            "Check its disk. If other members are running, restart this one so that it can \
             recover its data from them. If it's the only member, stop it, run \"quorate \
             snapshot save --data-dir DIR FILE\", and restore from that snapshot",
        ),
        STUCK => (
            "is stalled",
            "Check its disk, as well as the MTU and speed of its network link to the leader",
        ),
        _ => ("is stalled", "Check its disk"),
    };
    Finding::critical(format!("{} {state}: {stall}", name_of(member)), advice)
}

fn member_findings(member: &Member) -> Vec<Finding> {
    let name = name_of(member);
    let mut findings = Vec::new();
    if let Some(stall) = &member.shown.stall {
        findings.push(stall_finding(member, stall));
    } else if !member.shown.reachable {
        findings.push(Finding::critical(
            format!("{name} is unreachable"),
            "Check that the process is running and that its host and network are up. If they \
             are, check every member's logs: the unreachable member may have lost its data, \
             changed its address, or stopped serving after finding a conflicting copy of the \
             cluster. If its data directory contains a yielded-* file, don't delete the \
             directory, because it may hold the only copy of some writes. See \
             docs/operations/recovery.md#two-histories",
        ));
    }
    if let Some(behind) = member.shown.behind.filter(|behind| *behind > BEHIND_MAX) {
        findings.push(Finding::warning(
            format!("{name} is {behind} log entries behind"),
            "Check its disk if it doesn't catch up",
        ));
    }
    findings.extend(member.slow_parts.iter().map(|part| {
        Finding::warning(
            format!("{name} reports that {part}"),
            "Fix the slow disk or network link, or raise --election-timeout on every member to \
             at least five times that latency",
        )
    }));
    if let Some(disk) = &member.shown.disk
        && disk.free_bytes < disk.total_bytes / 100 * DISK_FREE_PERCENT_MIN
    {
        findings.push(Finding::warning(
            format!("{name} is running out of disk space"),
            "Free up space on its disk",
        ));
    }
    if let Some(error) = &member.shown.backup_error {
        findings.push(Finding::warning(
            format!("The last backup on {name} failed"),
            &format!(
                "The member will retry automatically, but you need to fix this error: {error}"
            ),
        ));
    }
    let offset_ms = member.shown.clock_offset_ms.unwrap_or(0).unsigned_abs();
    if offset_ms > CLOCK_OFFSET_MS_MAX {
        findings.push(Finding::warning(
            format!("{name}'s clock is off by {}s", offset_ms / 1000),
            "Check that time synchronization is working on its host",
        ));
    }
    // Writes never depend on a replica, so failures on other members should rank higher.
    if member.shown.role == Role::Replica {
        for finding in &mut findings {
            finding.critical = false;
        }
    }
    findings
}

/// Reports a member's problems with JWT issuers.
///
/// The error text stays in the log, because it may quote the issuers file and any tenant can read
/// the findings.
fn issuer_findings(member: &Member) -> impl Iterator<Item = Finding> {
    let name = name_of(member);
    let file = member.is_issuers_file_invalid.then(|| {
        Finding::warning(
            format!(
                "The --jwt-issuers file on {name} is invalid, so changes to it haven't been \
                 applied"
            ),
            "Check the member's log for the error, and fix the file before the member restarts",
        )
    });
    let keys = member.issuers_without_keys.iter().map(move |issuer| {
        Finding::warning(
            format!(
                "{name} can't verify access tokens from {issuer} because it has no signing \
                 keys for that issuer"
            ),
            "Check the member's log for the error, and make sure the identity provider is up and \
             reachable",
        )
    });
    file.into_iter().chain(keys)
}

fn tls_files_finding(member: &Member) -> Option<Finding> {
    let name = name_of(member);
    member.has_unusable_tls_files.then(|| {
        Finding::warning(
            format!("{name} failed to reload its TLS files and is still using the previous ones"),
            "Check the member's log for the error, and fix the files before the member restarts",
        )
    })
}

fn certificate_finding(
    member: &Member,
    certificate: &CertificateValidity,
    now_ms: u64,
) -> Option<Finding> {
    let end_ms = certificate.not_after_ms;
    let left_ms = end_ms.saturating_sub(now_ms);
    // Limit the warning to the last quarter of the certificate's lifetime, or we'd warn about
    // short-lived certificates all the time. Renewal tools replace a certificate when a third of
    // its lifetime is left.
    let last_quarter_ms = end_ms.saturating_sub(certificate.not_before_ms) / 4;
    (left_ms <= CERTIFICATE_WARNING_MS.min(last_quarter_ms)).then(|| Finding {
        critical: left_ms == 0,
        summary: format!(
            "A certificate on {} {}",
            name_of(member),
            expiry_text(left_ms)
        ),
        advice: format!(
            "Renew {}. If you already have, check the member's log to see why it couldn't load \
             the new files",
            certificate.file
        ),
    })
}

fn expiry_text(left_ms: u64) -> String {
    match left_ms.div_ceil(DAY_MS) {
        0 => "has expired".to_owned(),
        1 => "expires within a day".to_owned(),
        days => format!("expires within {days} days"),
    }
}

fn unrestored_finding(member: &Member) -> Option<Finding> {
    let dir = member.unrestored_backups.as_ref()?;
    Some(Finding::warning(
        format!(
            "This cluster started out empty, but {} found backups from an earlier cluster in \
             {dir}",
            name_of(member)
        ),
        "If this cluster replaced the earlier one, data is missing; see \
         docs/operations/runbooks.md#quoraterevisionfell. If you don't need the old data, move \
         the earlier cluster's backup directory out of the backup target",
    ))
}

fn lost_writes_finding(member: &Member) -> Option<Finding> {
    let backup = member.backup_with_lost_writes.as_ref()?;
    Some(Finding::warning(
        format!(
            "This cluster has lost writes that {} found in the backup {backup}",
            name_of(member)
        ),
        "Restore that backup; see docs/operations/runbooks.md#quoraterevisionfell. If you don't \
         need the lost writes, move each backup that \"quorate snapshot list\" warns about out of \
         the backup target, along with its manifest",
    ))
}

fn recovery_finding(recovery: &Succession) -> Option<Finding> {
    let former = recovery.cluster.get();
    recovery.needs_confirmation().then(|| {
        Finding::warning(
            format!(
                "The recovery hasn't been confirmed, so this cluster will stop serving if the \
                 original cluster ({former:x}) comes back"
            ),
            &format!(
                "If the original cluster is gone for good, run \"quorate confirm-recovery \
                 {former:x}\". Never confirm a recovery that's only a drill"
            ),
        )
    })
}

fn store_findings(store: &StoreDocument) -> impl Iterator<Item = Finding> {
    let parts = [
        (
            "Live data",
            store.live_bytes,
            store.live_limit_bytes,
            "Delete keys with \"quorate del --in-parts --prefix PREFIX\", or raise the storage \
             quota",
        ),
        (
            "Revision history",
            store.history_bytes,
            store.history_limit_bytes,
            "Compact the history to discard old revisions",
        ),
    ];
    parts
        .into_iter()
        .filter_map(|(part, bytes, limit, advice)| {
            let percent = bytes.saturating_mul(100).checked_div(limit?)?;
            let summary = format!("{part} is at {percent}% of its size limit");
            (percent > STORE_USED_PERCENT_MAX).then(|| Finding::warning(summary, advice))
        })
}

fn name_of(member: &Member) -> &str {
    if member.shown.name.is_empty() {
        &member.shown.id
    } else {
        &member.shown.name
    }
}

#[cfg(test)]
mod tests {
    use model::{AlarmCause, MemberId};
    use rest_model::MemberDocument;

    use super::*;

    const NOW_MS: u64 = 1000 * DAY_MS;

    struct Cluster {
        members: [Member; 3],
        alarm: Option<AlarmKind>,
        store: StoreDocument,
        commits: bool,
    }

    fn member(number: u64) -> Member {
        let shown = MemberDocument {
            id: number.to_string(),
            name: format!("n{number}"),
            role: if number == 1 {
                Role::Leader
            } else {
                Role::Voter
            }
            .into(),
            votes: true,
            reachable: true,
            max_cluster_version: 1,
            peer_urls: Vec::new(),
            client_urls: Vec::new(),
            unreachable_since: None,
            round_trip: None,
            started_at: None,
            version: None,
            leader_priority: None,
            clock_offset_ms: Some(3),
            stall: None,
            last_backup_at: None,
            backup_error: None,
            certificate_expires_at: None,
            behind: Some(0),
            store_bytes: None,
            disk: None,
        };
        Member {
            shown,
            backup_target: None,
            unrestored_backups: None,
            backup_with_lost_writes: None,
            certificates: Vec::new(),
            has_unusable_tls_files: false,
            has_unreadable_secrets: false,
            slow_parts: Vec::new(),
            issuers_without_keys: Vec::new(),
            is_issuers_file_invalid: false,
            lacks_authentication: false,
            lacks_peer_security: false,
        }
    }

    /// Applies `change` to a cluster of three healthy members and assesses the result.
    fn health(change: impl FnOnce(&mut Cluster)) -> HealthDocument {
        let mut cluster = Cluster {
            members: [1, 2, 3].map(member),
            alarm: None,
            store: StoreDocument {
                live_bytes: 10,
                live_limit_bytes: Some(100),
                history_bytes: 100,
                history_limit_bytes: Some(200),
            },
            commits: true,
        };
        change(&mut cluster);
        let alarm = cluster.alarm.map(|kind| Alarm {
            kind,
            member: MemberId::new(3),
            cause: AlarmCause::Watch,
        });
        let observations = Observations {
            tokens_to_rotate: &[],
            now_ms: NOW_MS,
            members: &cluster.members,
            alarms: alarm.as_slice(),
            store: &cluster.store,
            commits: cluster.commits,
            observer: "1",
            recovery: None,
        };
        observations.health()
    }

    #[test]
    fn health_summary_explains_why_writes_fail() {
        let check = |headline: &str, change: fn(&mut Cluster)| {
            let health = health(change);
            assert_eq!(
                (health.status, &*health.headline),
                (HealthStatus::Unavailable.into(), headline)
            );
        };
        check("Writes failing", |cluster| cluster.commits = false);
        check("Storage full", |cluster| {
            cluster.alarm = Some(AlarmKind::NoSpace)
        });
        check("Corrupt data", |cluster| {
            cluster.alarm = Some(AlarmKind::Corrupt)
        });
        check("No leader", |cluster| {
            cluster.members[0].shown.role = Role::Voter.into()
        });
        check("Member stalled", |cluster| {
            cluster.commits = false;
            cluster.members[0].shown.role = Role::Voter.into();
            cluster.members[0].shown.stall = Some("a sync".to_owned());
        });
        check("No quorum", |cluster| {
            cluster.commits = false;
            cluster.members[1].shown.reachable = false;
            cluster.members[2].shown.reachable = false;
        });
    }

    #[test]
    fn health_check_lists_electable_members_that_lack_backup_target() {
        for (targets, third, lacking) in [
            (["", "", ""], Role::Voter, None),
            (["/a", "/b", "/c"], Role::Voter, None),
            (["s3://a", "s3://a", ""], Role::Replica, None),
            (["", "", "/c"], Role::Replica, None),
            (["", "s3://a", "s3://a"], Role::Voter, Some("n1")),
            (["s3://a", "s3://b", "/c"], Role::Spare, Some("n2, n3")),
            (["/a", "/a", ""], Role::Voter, Some("n3")),
            (["", "", "s3://a"], Role::Replica, Some("n1, n2")),
        ] {
            let health = health(|cluster| {
                cluster.members[2].shown.role = third.into();
                for (member, target) in cluster.members.iter_mut().zip(targets) {
                    member.backup_target = Some(target.to_owned());
                }
            });
            let finding = health.findings.first();
            let names = finding.and_then(|finding| finding.summary.split(" configured on ").last());
            assert_eq!(names, lacking, "{targets:?}");
        }
    }

    #[test]
    fn health_check_flags_expiring_and_expired_certificates() {
        for (age_days, left_days, expected) in [
            (715, 15, None),
            (716, 14, Some("A certificate on n2 expires within 14 days")),
            (730, 0, Some("A certificate on n2 has expired")),
            (4, 2, None),
            (5, 1, Some("A certificate on n2 expires within a day")),
        ] {
            let certificate = CertificateValidity {
                file: "cert.pem".to_owned(),
                not_before_ms: NOW_MS - age_days * DAY_MS,
                not_after_ms: NOW_MS + left_days * DAY_MS,
            };
            let health = health(|cluster| cluster.members[1].certificates.push(certificate));
            let summary = health.findings.first().map(|finding| &*finding.summary);
            assert_eq!(summary, expected);
        }
    }

    #[test]
    fn any_finding_marks_cluster_degraded() {
        assert_eq!(health(|_| {}).status, HealthStatus::Healthy);
        let check = |summary: &str, change: fn(&mut Cluster)| {
            let health = health(change);
            assert_eq!(health.status, HealthStatus::Degraded);
            assert!(health.summary.starts_with(summary), "{health:?}");
        };
        check("n2 failed to reload its TLS files", |cluster| {
            cluster.members[1].has_unusable_tls_files = true
        });
        check(
            "Some configuration secrets can't be decrypted on n2.",
            |cluster| cluster.members[1].has_unreadable_secrets = true,
        );
        check("n2 is unreachable", |cluster| {
            cluster.members[1].shown.reachable = false
        });
        check(
            "n2 is stalled: a sync. The cluster is accepting writes, but",
            |cluster| cluster.members[1].shown.stall = Some("a sync".to_owned()),
        );
        check("n3 is unreachable", |cluster| {
            cluster.members[1].shown.role = Role::Replica.into();
            cluster.members[1].shown.reachable = false;
            cluster.members[2].shown.reachable = false;
        });
        check("n2 reports that syncs take 300 ms", |cluster| {
            cluster.members[1].slow_parts = vec!["syncs take 300 ms".to_owned()]
        });
        check("DIVERGED alarm raised on n3", |cluster| {
            cluster.alarm = Some(AlarmKind::Diverged)
        });
        check("n1's clock is off by 5s", |cluster| {
            cluster.members[0].shown.clock_offset_ms = Some(-5000)
        });
        check(
            "Remote clients can connect without authentication to n1, n3.",
            |cluster| {
                cluster.members[0].lacks_authentication = true;
                cluster.members[2].lacks_authentication = true;
            },
        );
        check(
            "Other machines can impersonate a member by connecting to the peer port on n2.",
            |cluster| cluster.members[1].lacks_peer_security = true,
        );
        check("Revision history is at 97%", |cluster| {
            cluster.store.history_bytes = 194
        });
    }
}
