//! The log refuses clear values of secret keys, also from a proposer that has not seen the secret.

use super::*;

const ENCRYPTED: &str = "quorate-secret-1:x";

#[test]
fn a_key_stays_secret_until_its_mark_is_deleted() {
    let mut store = live_with(&[("pin", "1")]);
    edit(
        &mut store,
        vec![write("items/pin", Some(ENCRYPTED))],
        vec![],
    );
    edit(&mut store, vec![write("items/pin", None)], vec![]);
    let before = store.clone();
    let clear = write("items/pin", Some("2"));
    let refused = edit(&mut store, vec![clear.clone()], vec![]);
    assert!(matches!(refused, EditOutcome::Conflict { .. }));
    let exposing = Publish {
        content: content(&[("pin", "2")]).write(),
        ..release(None)
    };
    assert_eq!(publish(&mut store, exposing), PublishOutcome::Outdated);
    assert_eq!(move_label(&mut store, 1, None), LabelOutcome::ExposesSecret);
    assert_eq!(store, before);
    edit(&mut store, vec![clear, write("secrets/pin", None)], vec![]);
    assert_eq!(value(&store, "items/pin").as_deref(), Some("2"));
}

#[test]
fn an_abort_puts_no_clear_value_of_a_secret_into_the_draft() {
    let mut store = live_with(&[("pin", "1"), ("user", "ann")]);
    roll_out(
        &mut store,
        OnFailure::Halt,
        &[("pin", ENCRYPTED), ("user", "bob")],
    );
    control(&mut store, 2, RolloutAction::Abort);
    assert_eq!(value(&store, "items/pin").as_deref(), Some(ENCRYPTED));
    let TakenBack { reverted, kept } = rollout(&store).taken_back;
    assert_eq!([reverted, kept], [["user"], ["pin"]]);
}
