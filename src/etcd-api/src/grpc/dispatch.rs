//! Routes each request to a handler based on its path.
//!
//! The handlers are plain `async fn`s rather than implementations of tonic's generated server
//! traits. Those traits use `async_trait`, which adds lifetime bounds. With those bounds, the
//! compiler can't cache its proof that the member's types are `Send`
//! (<https://github.com/rust-lang/rust/issues/157595>). Repeating that proof for every method would
//! triple this crate's compile time.

use std::collections::BTreeSet;
use std::sync::Arc;

use http::Request;
use server::methods::Method;
use server::{Call, GrpcFuture, GrpcRequest};
use tonic::body::Body;
use tonic::codec::CompressionEncoding;
use tonic::codegen::Service;
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic_health::pb::health_server::HealthServer;

use crate::grpc::auth::Auth;
use crate::grpc::checks::is_set;
use crate::grpc::cluster::Cluster;
use crate::grpc::election::Election;
use crate::grpc::kv::Kv;
use crate::grpc::lease::Lease;
use crate::grpc::lock::Lock;
use crate::grpc::maintenance::Maintenance;
use crate::grpc::serve::{self, Incoming};
use crate::grpc::service_context::ServiceContext;
use crate::grpc::unserved::with_reason;
use crate::grpc::watch::Watch;

/// The services that tonic provides for us.
const READY_MADE: [&str; 3] = [
    HealthServer::<()>::NAME,
    "grpc.reflection.v1.ServerReflection",
    "grpc.reflection.v1alpha.ServerReflection",
];

/// Enables gzip-compressed responses on a tonic server. This is a macro because the method we need
/// isn't part of any trait that the servers share.
///
/// There's no need to accept gzip as well, since the request body already decompresses each
/// message.
macro_rules! open_to_gzip {
    ($server:expr) => {
        $server.send_compressed(CompressionEncoding::Gzip)
    };
}

#[derive(Debug)]
pub(crate) struct Services {
    kv: Kv,
    watch: Watch,
    lease: Lease,
    cluster: Cluster,
    maintenance: Maintenance,
    lock: Lock,
    election: Election,
    auth: Auth,
    /// The health and reflection services, which are rarely called.
    others: Routes,
    context: ServiceContext,
}

impl Services {
    pub(crate) fn new(context: ServiceContext) -> Self {
        Self {
            kv: Kv::new(context.clone()),
            watch: Watch::new(context.clone()),
            lease: Lease::new(context.clone()),
            cluster: Cluster::new(context.clone()),
            maintenance: Maintenance::new(context.clone()),
            lock: Lock::new(context.clone()),
            election: Election::new(context.clone()),
            auth: Auth::new(context.clone()),
            others: others(),
            context,
        }
    }

    pub(crate) fn call(self: &Arc<Self>, incoming: Incoming) -> GrpcFuture {
        let services = Arc::clone(self);
        match incoming.request.call.method() {
            Some(method) => services.call_method(method, incoming),
            None => services.call_other(incoming),
        }
    }

    fn call_other(self: Arc<Self>, mut incoming: Incoming) -> GrpcFuture {
        Box::pin(async move {
            incoming.admit_unread(&self.context).await?;
            let GrpcRequest { call, head, body } = incoming.request;
            let path = head.uri.path().to_owned();
            let request = Request::from_parts(head, Body::new(body));
            let Ok(mut response) = self.others.clone().call(request).await;
            call.account().report_named(response.headers_mut());
            Ok(with_reason(&path, response))
        })
    }

    fn call_method(self: Arc<Self>, method: Method, incoming: Incoming) -> GrpcFuture {
        // A `$flag` is a metadata entry that the handler takes as its last argument.
        macro_rules! serve {
            (bidi_stream, $service:ident.$handler:ident) => {
                Box::pin(async move {
                    let begin = |requests| self.$service.$handler(requests);
                    serve::bidi_stream(&self.context, incoming, begin).await
                })
            };
            (server_stream, $service:ident.$handler:ident $(, $flag:ident)?) => {
                Box::pin(async move {
                    let begin = async |call: &Call, request, end| {
                        self.$service.$handler(call, request, end $(, $flag)?).await
                    };
                    serve::server_stream(&self.context, incoming, begin).await
                })
            };
            (unary, $service:ident.$handler:ident $(, $flag:ident)?) => {
                Box::pin(async move {
                    let handler = async |call: &Call, request| {
                        self.$service.$handler(call, request $(, $flag)?).await
                    };
                    serve::unary(&self.context, incoming, handler).await
                })
            };
        }
        match method {
            Method::Range => serve!(unary, kv.range),
            Method::RangeStream => serve!(server_stream, kv.range_stream),
            Method::Put => serve!(unary, kv.put),
            Method::DeleteRange => serve!(unary, kv.delete_range),
            Method::Txn => serve!(unary, kv.txn),
            Method::Compact => serve!(unary, kv.compact),
            Method::Watch => serve!(bidi_stream, watch.watch),
            Method::LeaseGrant => serve!(unary, lease.lease_grant),
            Method::LeaseRevoke => serve!(unary, lease.lease_revoke),
            Method::LeaseKeepAlive => serve!(bidi_stream, lease.lease_keep_alive),
            Method::LeaseTimeToLive => serve!(unary, lease.lease_time_to_live),
            Method::LeaseLeases => serve!(unary, lease.lease_leases),
            Method::MemberList => serve!(unary, cluster.member_list),
            Method::MemberAdd => serve!(unary, cluster.member_add),
            Method::MemberRemove => serve!(unary, cluster.member_remove),
            Method::MemberUpdate => serve!(unary, cluster.member_update),
            Method::MemberPromote => serve!(unary, cluster.member_promote),
            Method::MoveLeader => serve!(unary, maintenance.move_leader),
            Method::Alarm => serve!(unary, maintenance.alarm),
            Method::Status => serve!(unary, maintenance.status),
            Method::Defragment => serve!(unary, maintenance.defragment),
            Method::Hash => serve!(unary, maintenance.hash),
            Method::HashKV => serve!(unary, maintenance.hash_kv),
            Method::Snapshot => {
                let is_serializable = is_set(incoming.metadata(), proto::SERIALIZABLE_SNAPSHOT);
                serve!(server_stream, maintenance.snapshot, is_serializable)
            }
            Method::Downgrade => serve!(unary, maintenance.downgrade),
            Method::AuthEnable => serve!(unary, auth.auth_enable),
            Method::AuthDisable => serve!(unary, auth.auth_disable),
            Method::AuthStatus => serve!(unary, auth.auth_status),
            Method::Authenticate => {
                let is_local = is_set(incoming.metadata(), proto::LOCAL_LOGIN);
                serve!(unary, auth.authenticate, is_local)
            }
            Method::UserAdd => serve!(unary, auth.user_add),
            Method::UserGet => serve!(unary, auth.user_get),
            Method::UserList => serve!(unary, auth.user_list),
            Method::UserDelete => serve!(unary, auth.user_delete),
            Method::UserChangePassword => serve!(unary, auth.user_change_password),
            Method::UserGrantRole => serve!(unary, auth.user_grant_role),
            Method::UserRevokeRole => serve!(unary, auth.user_revoke_role),
            Method::RoleAdd => serve!(unary, auth.role_add),
            Method::RoleGet => serve!(unary, auth.role_get),
            Method::RoleList => serve!(unary, auth.role_list),
            Method::RoleDelete => serve!(unary, auth.role_delete),
            Method::RoleGrantPermission => serve!(unary, auth.role_grant_permission),
            Method::RoleRevokePermission => serve!(unary, auth.role_revoke_permission),
            Method::Lock => serve!(unary, lock.lock),
            Method::Unlock => serve!(unary, lock.unlock),
            Method::Campaign => serve!(unary, election.campaign),
            Method::Proclaim => serve!(unary, election.proclaim),
            Method::Leader => serve!(unary, election.leader),
            Method::Observe => serve!(server_stream, election.observe),
            Method::Resign => serve!(unary, election.resign),
        }
    }
}

pub(crate) fn is_service(name: &str) -> bool {
    etcd_services().contains(name) || READY_MADE.contains(&name)
}

fn etcd_services() -> BTreeSet<&'static str> {
    Method::ALL.iter().map(|method| method.names().0).collect()
}

fn others() -> Routes {
    let (_, health) = tonic_health::server::health_reporter();
    let reflection = || {
        let builder = tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(proto::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET);
        etcd_services()
            .iter()
            .fold(builder, |builder, name| builder.with_service_name(*name))
    };
    let valid = "the descriptors were made by the build";
    Routes::new(open_to_gzip!(health))
        .add_service(open_to_gzip!(reflection().build_v1().expect(valid)))
        .add_service(open_to_gzip!(reflection().build_v1alpha().expect(valid)))
        .prepare()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descriptors_are_valid() {
        let _ = others();
    }
}
