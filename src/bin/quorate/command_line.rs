//! Defines the binary's command line, apart from the client commands. If no command is given, the
//! binary runs a member.

use std::path::PathBuf;
use std::sync::LazyLock;

use clap::{Parser, Subcommand};

use crate::config::ServerFlags;
use crate::convert_command::{ExportTask, ImportTask};
use crate::init::InitFlags;
use crate::migrate_command::MigrateTask;
use crate::restore_flags::MemberFlags;
use crate::snapshot_command::SnapshotTask;

/// The output of `--version`. etcd tools parse the second line.
static VERSIONS: LazyLock<String> = LazyLock::new(|| {
    format!(
        "{}\netcd Version: {}",
        env!("CARGO_PKG_VERSION"),
        server::ETCD_VERSION
    )
});

const VARIABLES: &str = "Flags take precedence over environment variables, and both take \
     precedence over --config-file. Flags shared with etcd also accept the matching ETCD_* \
     variable.";

/// Locks, leader election, queues, and live configuration over plain HTTP and the etcd v3 API.
#[derive(Debug, Parser)]
#[command(name = "quorate", version, long_version = VERSIONS.as_str(), about)]
#[command(args_conflicts_with_subcommands = true, args_override_self = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) task: Option<Task>,
    #[command(flatten)]
    pub(crate) server: ServerFlags,
}

impl Cli {
    /// Returns the new member's flags, if this command creates a data directory.
    pub(crate) fn new_member(&mut self) -> Option<&mut MemberFlags> {
        match self.task.as_mut()? {
            Task::Snapshot {
                task: SnapshotTask::Restore(flags),
            }
            | Task::Import {
                task: ImportTask::EtcdSnapshot(flags),
            } => Some(&mut flags.member),
            Task::Migrate {
                task: MigrateTask::FromEtcd(flags),
            } => Some(&mut flags.member),
            _ => None,
        }
    }

    /// Returns the server flags, if these arguments run a member.
    pub(crate) fn server_flags(&self) -> Option<&ServerFlags> {
        match &self.task {
            Some(Task::Server(flags)) => Some(flags),
            Some(
                Task::Init(_)
                | Task::Wal { .. }
                | Task::Snapshot { .. }
                | Task::Import { .. }
                | Task::Export { .. }
                | Task::Migrate { .. }
                | Task::Recover { .. }
                | Task::Completion { .. }
                | Task::Man { .. }
                | Task::TestMember,
            ) => None,
            None => Some(&self.server),
        }
    }
}

/// Every subcommand other than the client commands. If none is given, the binary runs a member.
#[derive(Debug, Subcommand)]
pub(crate) enum Task {
    /// Start a server (the default if no command is given).
    #[command(after_help = VARIABLES)]
    Server(Box<ServerFlags>),
    /// Generate config, keys, and certificates for a secure cluster.
    Init(InitFlags),
    /// Inspect a write-ahead log.
    Wal {
        #[command(subcommand)]
        task: WalTask,
    },
    /// Save, inspect, and restore snapshots.
    Snapshot {
        #[command(subcommand)]
        task: SnapshotTask,
    },
    /// Create a new cluster's data directory from an etcd snapshot.
    Import {
        #[command(subcommand)]
        task: ImportTask,
    },
    /// Convert a backup to an etcd snapshot.
    Export {
        #[command(subcommand)]
        task: ExportTask,
    },
    /// Migrate data from a running etcd cluster to a new cluster.
    Migrate {
        #[command(subcommand)]
        task: MigrateTask,
    },
    /// Recover from permanent quorum loss using a single member.
    ///
    /// The next time the member starts, it will form a new single-member cluster from its existing
    /// data. Use this only if the old cluster has permanently lost quorum. It works like
    /// --force-new-cluster, but is easier to use when all members share the same flags. Once the
    /// member has started, run "quorate confirm-recovery". If the member finds that the old cluster
    /// is still working, it cancels the recovery.
    Recover {
        /// Path to a config file that provides the member's name and data directory. Flags take
        /// precedence over the file
        #[arg(long)]
        config_file: Option<PathBuf>,
        /// Member name [default: default]
        #[arg(long, env = "ETCD_NAME")]
        name: Option<String>,
        /// Path to the member's data directory [default: NAME.quorate]
        #[arg(long, env = "ETCD_DATA_DIR")]
        data_dir: Option<PathBuf>,
    },
    /// Generate a shell completion script.
    Completion {
        /// Shell to generate completions for.
        shell: clap_complete::Shell,
    },
    /// Generate man pages for all commands.
    Man {
        /// Output directory, created if it doesn't exist.
        dir: PathBuf,
    },
    /// Run a disposable member for the SDKs' test helpers until stdin is closed.
    #[command(hide = true)]
    TestMember,
}

/// The subcommands of `quorate wal`.
#[derive(Debug, Subcommand)]
pub(crate) enum WalTask {
    /// Print the log's records, stopping at the first corrupt one.
    Dump {
        /// Path to the write-ahead log, usually `wal` inside the data directory.
        dir: PathBuf,
    },
}
