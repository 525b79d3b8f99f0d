"""Tests elections."""


def test_all_clients_observe_same_leader(connect, api):
    a, b, c = map(connect, "abc")
    c.do("leader", name="e").expect("leader", value=None)
    observer = c.do("observe", name="e")
    observer.expect("leader", value=None)
    first = a.do("elect", name="e", value="one").held()
    second = b.do("elect", name="e", value="two")
    api.expect("elections/e", {"waiting": 1})
    for call in (observer, c.do("leader", name="e")):
        call.expect("leader", value="one", name="a", token=first.token)
    c.decide("elect", name="e", value="three", wait=0).fails("LockHeld")
    api.expect("elections/e", {"waiting": 1})
    assert not second.unread("held")
    first.release()
    assert second.held().token > first.token
    observer.expect("leader", value="two", name="b", token=second.token)
    second.release()
    observer.expect("leader", value=None)


def test_run_campaigns_again_after_losing_leadership(connect, api):
    campaign = connect().do("run_election", name="e", value="one")
    first = campaign.expect("leading")
    api.end_sessions()
    campaign.expect("deposed")
    assert campaign.expect("leading")["token"] > first["token"]
