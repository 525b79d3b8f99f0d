//! Context of a command: all that it needs besides its flags.

use etcd_client::Client;

use crate::flags::ClaimFlags;
use crate::namespace::Namespace;
use crate::show::Printer;

/// Client, output format, and settings of locks for a command.
pub(crate) struct Context {
    pub(crate) client: Client,
    pub(crate) config: etcd_client::Config,
    pub(crate) out: Printer,
    /// Namespace of locks and elections. None for etcdctl.
    pub(crate) namespace: Option<Namespace>,
    pub(crate) claim_flags: ClaimFlags,
}
