//! Requests for the membership of the cluster.

use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::{
    MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
    MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse,
    MemberUpdateRequest, MemberUpdateResponse,
};

use crate::{Client, Error};

impl Client {
    /// Lists the members. A request that is not linearizable can return an older list.
    ///
    /// # Errors
    ///
    /// [`Error::Status`]: a member refused the request. [`Error::TimedOut`]: no member responded in
    /// time. A retry is safe.
    pub async fn member_list(
        &self,
        request: MemberListRequest,
    ) -> Result<MemberListResponse, Error> {
        self.read(request, |channel, request| async move {
            ClusterClient::new(channel).member_list(request).await
        })
        .await
    }

    /// Adds a voter or a learner with its peer URLs.
    ///
    /// # Errors
    ///
    /// A member refused the request, or no response arrived. If [`Error::may_have_happened`], it
    /// may still take effect: check before a retry.
    pub async fn member_add(&self, request: MemberAddRequest) -> Result<MemberAddResponse, Error> {
        self.write(request, |channel, request| async move {
            ClusterClient::new(channel).member_add(request).await
        })
        .await
    }

    /// Removes a member by its id.
    ///
    /// # Errors
    ///
    /// A member refused the request, or no response arrived. If [`Error::may_have_happened`], it
    /// may still take effect: check before a retry.
    pub async fn member_remove(&self, id: u64) -> Result<MemberRemoveResponse, Error> {
        let request = MemberRemoveRequest { id };
        self.write(request, |channel, request| async move {
            ClusterClient::new(channel).member_remove(request).await
        })
        .await
    }

    /// Changes the peer URLs of a member.
    ///
    /// # Errors
    ///
    /// A member refused the request, or no response arrived. If [`Error::may_have_happened`], it
    /// may still take effect: check before a retry.
    pub async fn member_update(
        &self,
        request: MemberUpdateRequest,
    ) -> Result<MemberUpdateResponse, Error> {
        self.write(request, |channel, request| async move {
            ClusterClient::new(channel).member_update(request).await
        })
        .await
    }

    /// Makes a learner a voter.
    ///
    /// # Errors
    ///
    /// A member refused the request, or no response arrived. If [`Error::may_have_happened`], it
    /// may still take effect: check before a retry.
    pub async fn member_promote(&self, id: u64) -> Result<MemberPromoteResponse, Error> {
        let request = MemberPromoteRequest { id };
        self.write(request, |channel, request| async move {
            ClusterClient::new(channel).member_promote(request).await
        })
        .await
    }
}
