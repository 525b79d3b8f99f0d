//! Defines the context that all gRPC services share. It provides access to the member and its
//! metrics, and builds response headers.

use std::sync::Arc;

use admission::Share;
use coordination::Coordinator;
use model::{Identity, Revision};
use node::{Handle, Unavailable};
use proto::etcdserverpb::ResponseHeader;
use server::calls::{CallRecord, Calls};
use server::error::status;
use server::large_messages::{JsonLines, LargeMessages};
use server::methods::Method;
use server::{ApiContext, Call, ClientVersions, Draining, QuotaUsage};
use tonic::Status;

use crate::grpc::leader::{RequiredLeader, StreamEnd};
use crate::grpc::write_rates::WriteRates;

/// The context shared by all services. It's cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct ServiceContext {
    shared: Arc<ServiceState>,
}

#[derive(Debug)]
struct ServiceState {
    coordinator: Coordinator,
    calls: Calls,
    client_versions: ClientVersions,
    draining: Draining,
    message_bytes_max: usize,
    quota_usage: QuotaUsage,
}

impl ServiceContext {
    pub(crate) fn new(context: &ApiContext) -> Self {
        let shared = ServiceState {
            coordinator: context.coordinator.clone(),
            calls: context.metrics.calls.clone(),
            client_versions: context.metrics.client_versions.clone(),
            draining: context.draining.clone(),
            message_bytes_max: context.options.message_bytes_max,
            quota_usage: context.quota_usage.clone(),
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    pub(crate) fn handle(&self) -> &Handle {
        self.shared.coordinator.handle()
    }

    pub(crate) fn coordinator(&self) -> &Coordinator {
        &self.shared.coordinator
    }

    /// Starts counting a call in the metrics, along with its request if it only has one.
    pub(crate) fn begin_record(&self, method: Method, client_version: Option<&str>) -> CallRecord {
        if method.is_unary() {
            self.shared.client_versions.unary(client_version);
        } else {
            self.shared.client_versions.stream(client_version);
        }
        let record = self.shared.calls.begin(method);
        if !method.has_request_stream() {
            record.received();
        }
        record
    }

    pub(crate) fn write_rates<'a>(&'a self, caller: &'a Identity) -> WriteRates<'a> {
        WriteRates::new(self.handle(), &self.shared.quota_usage, caller)
    }

    /// Sets up a stream to send large responses.
    pub(crate) fn large_messages(&self, call: &Call, json: Option<JsonLines>) -> LargeMessages {
        let share = self.encoding_share(call.identity());
        LargeMessages::new(call.account().clone(), call.compression(), json, share)
    }

    pub(crate) fn encoding_share(&self, caller: &Identity) -> Share {
        let handle = self.handle();
        handle.limiters().encoding.share(handle.tenant(caller))
    }

    pub(crate) fn stream_end(&self, leader: RequiredLeader) -> StreamEnd {
        let draining = self.shared.draining.clone();
        StreamEnd { draining, leader }
    }

    /// Waits for `response`, unless the server stops first. `response` must not write anything,
    /// because it can be dropped at any point.
    ///
    /// # Errors
    ///
    /// Returns the error from `response`, or etcd's `server stopped` error.
    pub(crate) async fn unless_stopping<T>(
        &self,
        response: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let mut draining = self.shared.draining.clone();
        tokio::select! {
            biased;
            response = response => response,
            () = draining.begun() => Err(status(Unavailable::Stopped)),
        }
    }

    /// Returns the size in bytes of the largest message. Larger watch responses are fragmented.
    pub(crate) fn message_bytes_max(&self) -> usize {
        self.shared.message_bytes_max
    }

    pub(crate) fn header(&self, revision: Revision) -> ResponseHeader {
        let header = self.handle().header();
        ResponseHeader {
            cluster_id: header.cluster_id.get(),
            member_id: header.member_id.get(),
            revision: revision.get(),
            raft_term: header.term.get(),
        }
    }

    /// Returns a header with the current revision, for responses that don't have a revision of
    /// their own.
    pub(crate) fn header_now(&self) -> ResponseHeader {
        self.header(self.handle().revision())
    }
}
