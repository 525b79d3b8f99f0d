//! Measures compare-and-set, the transaction on which clients build locks, counters, and the like.

use bytes::Bytes;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, PutRequest, RequestOp, TxnRequest};

use super::plan::Plan;
use super::preload;
use crate::connection::Connection;
use crate::keys::KeySpace;
use crate::load::{Operation, drive};
use crate::sample::{Failure, Sample};
use crate::servers::Server;

/// Each client has its own key, so no comparison should ever fail.
const CLIENTS: usize = 64;

/// Measures transactions that put a key if its `mod_revision` matches the revision of the client's
/// last put.
pub(super) async fn compare_and_set(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    preload::load(server, plan, &plan.keys).await?;
    let connections = plan.connect(server, CLIENTS).await?;
    let mut clients = Vec::new();
    for number in 0..CLIENTS {
        let mut kv = connections.kv(number);
        let key = Bytes::from(format!("cas/{number}"));
        let put = PutRequest {
            key: key.clone(),
            ..PutRequest::default()
        };
        let header = kv.put(put).await?.into_inner().header.unwrap_or_default();
        clients.push(Client {
            kv,
            key,
            revision: header.revision,
            keys: plan.keys.clone(),
            iteration: number,
        });
    }
    Ok(drive(clients, || server.usage(), plan.window)
        .await?
        .plain_sample())
}

struct Client {
    kv: KvClient<Connection>,
    key: Bytes,
    revision: i64,
    keys: KeySpace,
    iteration: usize,
}

impl Client {
    fn request(&self) -> TxnRequest {
        let unchanged = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: self.key.clone(),
            target_union: Some(TargetUnion::ModRevision(self.revision)),
            ..Compare::default()
        };
        let put = PutRequest {
            key: self.key.clone(),
            value: self.keys.value(self.iteration),
            ..PutRequest::default()
        };
        TxnRequest {
            compare: vec![unchanged],
            success: vec![RequestOp {
                request: Some(Request::RequestPut(put)),
            }],
            failure: vec![],
        }
    }
}

impl Operation for Client {
    async fn call(&mut self) -> Result<(), Failure> {
        self.iteration = self.iteration.wrapping_add(1);
        let response = self.kv.txn(self.request()).await?.into_inner();
        if !response.succeeded {
            return Err(Failure::broken(
                "the comparison failed even though no other client writes this key",
            ));
        }
        self.revision = response.header.unwrap_or_default().revision;
        Ok(())
    }
}
