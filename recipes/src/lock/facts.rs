//! Declares what each lock command costs, which keys it touches, and who may propose it.

use bytes::Bytes;
use model::KeyRange;

use super::{
    CancelClaim, ChangeLimit, Claim, ClaimTarget, SetLimit, Unlock, Withdraw, WithdrawExtent,
};
use crate::facts::{Facts, Proposer, Records, Work};

fn wait_queues(target: &ClaimTarget) -> Vec<KeyRange> {
    target.wait_queues().map(KeyRange::prefix).collect()
}

impl Claim {
    pub(crate) fn facts(&self) -> Facts<'_> {
        Facts {
            work: Work::Short,
            ranges: wait_queues(&self.target),
            wait_queues: vec![self.target.wait_queue()],
            records: match self.record {
                Some(_) => Records::Claim,
                None => Records::None,
            },
            proposer: Proposer::Client,
        }
    }
}

impl Unlock {
    pub(crate) const fn facts(&self) -> Facts<'_> {
        Facts {
            work: Work::Short,
            ranges: Vec::new(),
            wait_queues: Vec::new(),
            records: Records::None,
            proposer: Proposer::Client,
        }
    }
}

impl Withdraw {
    pub(crate) fn facts(&self) -> Facts<'_> {
        let (ranges, records) = match &self.extent {
            WithdrawExtent::IfWaiting(target) => (wait_queues(target), Records::Claim),
            WithdrawExtent::Broken(_) => (Vec::new(), Records::ClaimAndNotice),
            WithdrawExtent::Whole
            | WithdrawExtent::IfUnseen
            | WithdrawExtent::IfUnchangedSince(_) => (Vec::new(), Records::Claim),
        };
        Facts {
            work: Work::Short,
            ranges,
            wait_queues: Vec::new(),
            records,
            proposer: Proposer::AnyMember,
        }
    }
}

impl CancelClaim {
    pub(crate) fn facts(&self) -> Facts<'_> {
        Facts {
            work: Work::Short,
            ranges: self.withdraw.facts().ranges,
            wait_queues: Vec::new(),
            records: Records::None,
            proposer: Proposer::AnyMember,
        }
    }
}

impl SetLimit {
    pub(crate) fn facts(&self) -> Facts<'_> {
        limit_facts(&self.prefix)
    }
}

impl ChangeLimit {
    pub(crate) fn facts(&self) -> Facts<'_> {
        limit_facts(&self.prefix)
    }
}

fn limit_facts(prefix: &Bytes) -> Facts<'_> {
    Facts {
        work: Work::Short,
        ranges: vec![KeyRange::prefix(prefix.clone())],
        wait_queues: vec![prefix],
        records: Records::None,
        proposer: Proposer::Client,
    }
}
