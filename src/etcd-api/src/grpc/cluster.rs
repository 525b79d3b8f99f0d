//! Implements the Cluster service, which lists members and changes the membership.

use model::{Identity, MemberId, Revision};
use node::{Member, MemberChange};
use proto::etcdserverpb as pb;
use server::Call;
use server::error::{members_status, status};
use tonic::Status;

use crate::grpc::peer_urls::check_peer_urls;
use crate::grpc::service_context::ServiceContext;

#[derive(Debug)]
pub(crate) struct Cluster {
    context: ServiceContext,
}

impl Cluster {
    pub(crate) fn new(context: ServiceContext) -> Self {
        Self { context }
    }

    pub(super) async fn member_list(
        &self,
        _: &Call,
        request: pb::MemberListRequest,
    ) -> Result<pb::MemberListResponse, Status> {
        if request.linearizable {
            self.context
                .handle()
                .confirm_reads()
                .await
                .map_err(status)?;
        }
        let members = members(self.context.handle().cluster().members());
        Ok(pb::MemberListResponse {
            header: self.header(),
            members,
        })
    }

    pub(super) async fn member_add(
        &self,
        call: &Call,
        request: pb::MemberAddRequest,
    ) -> Result<pb::MemberAddResponse, Status> {
        let pb::MemberAddRequest {
            peer_ur_ls,
            is_learner,
        } = request;
        check_peer_urls(&peer_ur_ls)?;
        self.context
            .handle()
            .auth()
            .confirm_root(call.identity())
            .await
            .map_err(status)?;
        let added = self
            .context
            .handle()
            .cluster()
            .add_member(peer_ur_ls, is_learner)
            .await;
        let (id, all) = added.map_err(members_status)?;
        let all = members(all);
        let member = all.iter().find(|member| member.id == id.get()).cloned();
        Ok(pb::MemberAddResponse {
            header: self.header(),
            member,
            members: all,
        })
    }

    pub(super) async fn member_remove(
        &self,
        call: &Call,
        request: pb::MemberRemoveRequest,
    ) -> Result<pb::MemberRemoveResponse, Status> {
        let members = self
            .change(
                call.identity(),
                MemberChange::Remove(MemberId::new(request.id)),
            )
            .await?;
        Ok(pb::MemberRemoveResponse {
            header: self.header(),
            members,
        })
    }

    pub(super) async fn member_update(
        &self,
        call: &Call,
        request: pb::MemberUpdateRequest,
    ) -> Result<pb::MemberUpdateResponse, Status> {
        let pb::MemberUpdateRequest { id, peer_ur_ls } = request;
        check_peer_urls(&peer_ur_ls)?;
        let change = MemberChange::Update {
            id: MemberId::new(id),
            peer_urls: peer_ur_ls,
        };
        Ok(pb::MemberUpdateResponse {
            header: self.header(),
            members: self.change(call.identity(), change).await?,
        })
    }

    pub(super) async fn member_promote(
        &self,
        call: &Call,
        request: pb::MemberPromoteRequest,
    ) -> Result<pb::MemberPromoteResponse, Status> {
        let members = self
            .change(
                call.identity(),
                MemberChange::Promote(MemberId::new(request.id)),
            )
            .await?;
        Ok(pb::MemberPromoteResponse {
            header: self.header(),
            members,
        })
    }

    async fn change(
        &self,
        caller: &Identity,
        change: MemberChange,
    ) -> Result<Vec<pb::Member>, Status> {
        self.context
            .handle()
            .auth()
            .confirm_root(caller)
            .await
            .map_err(status)?;
        let changed = self.context.handle().cluster().change_members(change).await;
        changed.map(members).map_err(members_status)
    }

    /// Returns a header without a revision, since these responses aren't about the store.
    fn header(&self) -> Option<pb::ResponseHeader> {
        Some(self.context.header(Revision::ZERO))
    }
}

fn members(members: Vec<Member>) -> Vec<pb::Member> {
    let member = |member: Member| pb::Member {
        is_learner: member.is_learner(),
        id: member.id.get(),
        name: member.info.name,
        peer_ur_ls: member.info.peer_urls,
        client_ur_ls: member.info.client_urls,
    };
    members.into_iter().map(member).collect()
}
