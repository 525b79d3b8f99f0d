//! Lets members query each other's records of lost locks. A higher-level crate keeps the records
//! and encodes the queries and answers.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use proto::quoratepb::{LossesRequest, LossesResponse};
use transport::CallError;

use crate::handle::Handle;
use crate::peers::loss_source::LossSource;

impl Handle {
    /// Sets the source of answers. Peers' queries fail until it's set.
    ///
    /// # Panics
    ///
    /// Panics if called more than once.
    pub fn serve_losses(&self, source: Arc<dyn LossSource>) {
        assert!(self.loss_source.set(source).is_ok(), "one source of losses");
    }

    /// Sends `query` to every other member, and returns the answers that arrive in time.
    pub async fn losses_of_others(&self, query: Bytes) -> Vec<Bytes> {
        let others = self.members().into_iter().map(|member| member.id);
        let calls = others
            .filter(|id| *id != self.config.member)
            .flat_map(|id| {
                let request = LossesRequest {
                    header: Some(self.peers.header(id.get())),
                    query: query.clone(),
                };
                let peer = self.peers.to(id.get())?;
                Some(peer.losses(request, self.config.timing.report()))
            });
        let responses = join_all(calls).await.into_iter().flatten();
        responses.map(|response| response.answer).collect()
    }

    pub(crate) fn own_losses(&self, request: LossesRequest) -> Result<LossesResponse, CallError> {
        let source = self.loss_source.get().ok_or(CallError::NotServing)?;
        match source.answer(request.query) {
            Ok(answer) => Ok(LossesResponse { answer }),
            Err(error) => Err(CallError::Malformed(error.reason().to_owned())),
        }
    }
}
