"""Test read-write locks and semaphores."""

import pytest

from harness.holding import session_of
from harness.proxy import Action


def test_rw_lock_allows_many_readers_or_one_writer(pair):
    a, b = pair
    readers = [each.do("rw_lock", name="doc", mode="read").held() for each in pair]
    for reader in readers:
        b.decide("rw_lock", name="doc", mode="write", wait=0).fails("LockHeld")
        reader.release()
    writer = b.do("rw_lock", name="doc", mode="write").held()
    a.decide("rw_lock", name="doc", mode="read", wait=0).fails("LockHeld")
    reader = a.do("rw_lock", name="doc", mode="read")
    writer.release()
    reader.held()


def test_semaphore_grants_up_to_its_limit(pair, api):
    a, b = pair
    two = a.do("semaphore", name="gpu", limit=3, permits=2).held()
    one = b.do("semaphore", name="gpu", limit=3).held()
    api.expect("semaphores/gpu", {"used": 3})
    b.decide("semaphore", name="gpu", limit=3, wait=0).fails("LockHeld")
    waiter = b.do("semaphore", name="gpu", limit=3)
    two.release()
    waiter.held().release()
    api.expect("semaphores/gpu", {"used": 1})
    one.check()


def test_hundred_readers_use_one_session(each_sdk):
    def scenario(client, proxy):
        name = client.driver.sdk
        readers = [client.do("rw_lock", name=name, mode="read") for _ in range(100)]
        assert len({reader.held().token for reader in readers}) == len(readers)
        assert len(set(map(session_of, proxy.matching("PUT .*/claims/")))) == 1

    each_sdk(scenario)


def test_reader_waits_behind_writer_from_same_client(connect, api):
    a = connect()
    first = a.do("rw_lock", name="doc", mode="read").held()
    writer = a.do("rw_lock", name="doc", mode="write")
    api.expect("rw-locks/doc", {"waiting": 1})
    a.decide("rw_lock", name="doc", mode="read", wait=0).fails("LockHeld")
    first.release()
    writer.held()


def test_semaphore_keeps_limit_set_by_operator(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        path = f"semaphores/{name}"
        client.do("semaphore", name=name, limit=4).held().release()
        api.expect(path, {"limit": 4})
        api.request("PUT", path, {"limit": 0})
        refused = client.do("semaphore", name=name, limit=4)
        refused.fails("Problem", code="permits-exceed-limit")
        api.request("PUT", path, {"limit": 6})
        client.do("semaphore", name=name, limit=3, permits=6).held()
        api.expect(path, {"limit": 6, "declared_limit": 3, "override_limit": 6})
        api.request("DELETE", f"{path}/override")
        api.expect(path, {"limit": 3})

    each_sdk(scenario)


def test_changed_limit_takes_effect_and_old_client_does_not_undo_it(
    connect, program, api
):
    old, new = connect("old", program=program), connect("new", program=program)
    old.do("semaphore", name="gpu", limit=4).held().release()
    permit = new.do("semaphore", name="gpu", limit=1).held()
    old.decide("semaphore", name="gpu", limit=4, wait=0).fails("LockHeld")
    permit.release()
    old.do("semaphore", name="gpu", limit=4).held().release()
    assert api.get("semaphores/gpu")["limit"] == 1


def test_client_declares_again_when_limit_changes_or_semaphore_is_deleted(
    each_sdk, api
):
    def scenario(client, proxy):
        name = client.driver.sdk
        path = f"semaphores/{name}"
        for limit in (4, 2, 4):
            client.do("semaphore", name=name, limit=limit).held().release()
            assert api.get(path)["limit"] == limit
        api.expect(path, {"holding": 0})
        api.request("DELETE", path)
        client.do("semaphore", name=name, limit=4).held()
        assert api.get(path)["declared_limit"] == 4

    each_sdk(scenario)


@pytest.mark.parametrize(
    ("status", "code"), [(400, "invalid-request"), (403, "permission-denied")]
)
def test_rejected_declaration_only_creates_semaphore(each_sdk, api, status, code):
    """A 0.1 member returns 400, and a client that can't change limits gets 403."""

    def scenario(client, proxy):
        name = client.driver.sdk
        path = f"semaphores/{name}"
        for limit in (4, 1):
            proxy.inject(Action.FAIL, f"PUT .*{path}$", status=status, code=code)
            client.do("semaphore", name=name, limit=limit).held().release()
            assert api.get(path)["limit"] == 4

    each_sdk(scenario)


def test_delayed_semaphore_creation_does_not_overwrite_limit(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        path = f"semaphores/{name}"
        outage = proxy.outage(Action.FAIL, f"PUT .*{path}$")
        permit = client.do("semaphore", name=name, limit=4)
        outage.await_hit()
        api.request("PUT", path, {"limit": 1})
        outage.end()
        permit.held()
        assert api.get(path)["limit"] == 1

    each_sdk(scenario)
