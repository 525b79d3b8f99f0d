//! Recognises proposals that release something. They free space, so they are admitted when others
//! are refused.

use model::Proposal;

/// Whether an encoded proposal ends a lease or releases a claim, a position or a message. Nothing
/// is decoded. Bytes that are no proposal release nothing.
#[must_use]
pub fn is_release(proposal: &[u8]) -> bool {
    Proposal::is_release(proposal, recipes::Command::is_release)
}

#[cfg(test)]
mod tests {
    use model::{Command, Identity, LeaseId};
    use recipes::{GiveUp, GiveUpExtent, OpenSession, Release};

    use super::*;

    fn proposal(command: Command) -> bytes::Bytes {
        Proposal {
            id: 1,
            proposed_at_ms: 0,
            budget: Proposal::UNLIMITED,
            identity: Identity::default(),
            command,
        }
        .encode()
    }

    #[test]
    fn releases_are_distinguished_from_claims() {
        let recipe = |command: recipes::Command| proposal(Command::Recipe(command.encode()));
        let release = Release {
            key: "lk/6".into(),
            token: None,
        };
        assert!(is_release(&recipe(recipes::Command::Release(release))));
        let give_up = GiveUp {
            record: "lk/6".into(),
            token: None,
            extent: GiveUpExtent::Whole,
        };
        assert!(is_release(&recipe(recipes::Command::GiveUp(give_up))));
        assert!(is_release(&proposal(Command::LeaseRevoke {
            id: LeaseId::new(6)
        })));
        let open = OpenSession {
            lease: LeaseId::new(6),
            ttl: 10,
            record: None,
        };
        assert!(!is_release(&recipe(recipes::Command::OpenSession(open))));
        assert!(!is_release(&proposal(Command::Compact {
            revision: model::Revision::new(1)
        })));
        assert!(!is_release(b""));
    }
}
