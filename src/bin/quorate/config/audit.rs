//! Defines the flags that control where the audit log is written and which requests it records.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
use server::{AuditScope, AuditTarget};

/// Flags that configure audit logging.
#[derive(Clone, Debug, Args)]
pub(super) struct AuditFlags {
    /// Where to write the audit log: stderr, or the path of a file to append to. Each line is a
    /// JSON object
    #[arg(long, env = "QUORATE_AUDIT_LOG")]
    audit_log: Option<PathBuf>,
    /// Which requests to record in the audit log [default: changes]
    #[arg(long, env = "QUORATE_AUDIT_LOG_SCOPE", value_enum)]
    audit_log_scope: Option<Scope>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Scope {
    /// Administrative changes, configuration releases, logins, secret reads, range deletes, and
    /// denied requests.
    Admin,
    /// Everything recorded at the admin level, plus routine writes to keys, sessions, claims,
    /// counters, messages, and reports.
    Changes,
    /// Every request, including reads.
    All,
}

impl AuditFlags {
    /// Returns the audit log's target and scope, or `None` if auditing is off.
    ///
    /// # Errors
    ///
    /// Returns an error if there's a scope but no log.
    pub(super) fn audit(&self) -> Result<Option<(AuditTarget, AuditScope)>> {
        let target = match &self.audit_log {
            Some(path) if path.as_os_str() == "stderr" => AuditTarget::Stderr,
            Some(path) => AuditTarget::File(path.clone()),
            None => {
                ensure!(
                    self.audit_log_scope.is_none(),
                    "--audit-log-scope has no effect without --audit-log; set --audit-log to \
                     stderr or a file, or remove the scope"
                );
                return Ok(None);
            }
        };
        let scope = match self.audit_log_scope.unwrap_or(Scope::Changes) {
            Scope::Admin => AuditScope::Admin,
            Scope::Changes => AuditScope::Changes,
            Scope::All => AuditScope::All,
        };
        Ok(Some((target, scope)))
    }
}
