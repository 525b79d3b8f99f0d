//! Flags of the commands for members and their cluster, and of `completion`.

use clap::{Args, Subcommand};

use super::positional::{Positional, named};

#[derive(Debug, Subcommand)]
pub(crate) enum Member {
    /// Lists the members
    List(MemberList),
    /// Adds a member
    Add(MemberAdd),
    /// Removes a member
    #[command(mut_arg("words", named("MEMBER_ID", "Member, as \"member list\" prints it")))]
    Remove(Positional),
    /// Changes the peer URLs of a member
    Update(MemberUpdate),
    /// Gives a learner a vote
    #[command(mut_arg("words", named("MEMBER_ID", "Member, as \"member list\" prints it")))]
    Promote(Positional),
}

#[derive(Clone, Debug, Args)]
pub(crate) struct MemberList {
    /// l (linearizable) or s (serializable: perhaps outdated)
    #[arg(long, default_value = "l")]
    pub(crate) consistency: String,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct MemberAdd {
    #[arg(value_name = "NAME")]
    pub(crate) words: Vec<String>,
    /// Peer URLs of the new member, separated by commas
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) peer_urls: String,
    /// Adds the member as a learner, without a vote
    #[arg(long)]
    pub(crate) learner: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct MemberUpdate {
    #[arg(value_name = "MEMBER_ID")]
    pub(crate) words: Vec<String>,
    /// New peer URLs of the member, separated by commas
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) peer_urls: String,
}

#[derive(Debug, Args)]
pub(crate) struct Endpoint {
    /// Asks all members in the member list instead of --endpoints
    #[arg(long, global = true)]
    pub(crate) cluster: bool,
    #[command(subcommand)]
    pub(crate) task: EndpointTask,
}

#[derive(Debug, Subcommand)]
pub(crate) enum EndpointTask {
    /// Checks whether members respond to requests
    Health,
    /// Prints version, size, leader and Raft state of members
    Status,
    /// Prints the checksum of each member's keys and history
    Hashkv {
        /// Newest revision to include. 0: the newest
        #[arg(long, default_value_t = 0)]
        rev: i64,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Downgrade {
    /// Checks whether the cluster can go back to the previous version
    #[command(mut_arg("words", named("VERSION", "Previous version, such as 3.5")))]
    Validate(Positional),
    /// Begins a downgrade to the previous version
    #[command(mut_arg("words", named("VERSION", "Previous version, such as 3.5")))]
    Enable(Positional),
    /// Cancels the downgrade
    Cancel,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Alarm {
    /// Lists all alarms
    List,
    /// Ends all alarms
    Disarm,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Defrag {
    /// Defragments all members in the member list instead of --endpoints
    #[arg(long)]
    pub(crate) cluster: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Snapshot {
    /// Saves all data of a member to a file
    #[command(mut_arg(
        "words",
        named("FILE", "File, s3:// URL or -; with a final /, a target")
    ))]
    Save {
        #[command(flatten)]
        file: Positional,
        /// l (linearizable: the leader confirms the data) or s (serializable: perhaps outdated)
        #[arg(long, default_value = "l", value_parser = ["l", "s"])]
        consistency: String,
        /// Replaces FILE if it exists, as etcdctl always does
        #[arg(long)]
        overwrite: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Check {
    /// Measures the speed of writes for a minute
    #[command(mut_arg("prefix", |prefix| prefix.default_value("/etcdctl-check-perf/")))]
    Perf(Workload),
    /// Measures the memory that a member needs for data; with several endpoints, on the first one
    #[command(mut_arg("prefix", |prefix| prefix.default_value("/etcdctl-check-datascale/")))]
    Datascale(Workload),
}

/// Load of a check, and the cleanup after it.
#[derive(Clone, Debug, Args)]
pub(crate) struct Workload {
    /// Workload: s (small), m (medium), l (large) or xl (very large)
    #[arg(long, default_value = "s")]
    pub(crate) load: String,
    /// Prefix of the keys that the check writes, and deletes afterwards
    #[arg(long, default_value = "")]
    pub(crate) prefix: String,
    /// Compacts the history after the check
    #[arg(long)]
    pub(crate) auto_compact: bool,
    /// Defragments the endpoints after the check
    #[arg(long)]
    pub(crate) auto_defrag: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Completion {
    /// Shell that the script is for
    pub(crate) shell: clap_complete::Shell,
}
