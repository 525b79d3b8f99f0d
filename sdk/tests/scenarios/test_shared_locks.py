"""Lock sets, read-write locks and semaphores."""

import pytest

from harness.proxy import Action


def test_lock_set_takes_all_or_none(pair, api):
    a, b = pair
    single = a.hold("y")
    b.decide("locks", names=["x", "y"], wait=0).fails("LockHeld")
    api.expect("locks/x", {"holder": None})
    both = b.do("locks", names=["x", "y"])
    single.release()
    both.held()
    a.decide("try_lock", name="x").expect("busy")
    overlapping = a.do("locks", names=["z", "y"])
    both.release()
    assert overlapping.held().token > both.token


def test_readers_share_and_a_writer_excludes(pair):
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


@pytest.mark.needs("lock_twice")
def test_nested_read_passes_a_waiting_writer(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        api.request("PUT", f"barriers/{name}")
        reader = client.do("read_twice", name=name)
        reader.expect("reading")
        writer = client.do("rw_lock", name=name, mode="write")
        api.expect(f"rw-locks/{name}", {"waiting": 1})
        api.request("DELETE", f"barriers/{name}")
        held = reader.expect("held")
        assert held["inner_token"] == held["token"]
        # Other callers of the client must not starve the writer.
        client.decide("rw_lock", name=name, mode="read", wait=0).fails("LockHeld")
        api.expect(f"rw-locks/{name}", {"holders.0.token": held["token"]})
        reader.release()
        writer.held()

    each_sdk(scenario)


def test_semaphore_keeps_the_limit_of_an_operator(each_sdk, api):
    def scenario(client, proxy):
        name = client.driver.sdk
        path = f"semaphores/{name}"
        client.do("semaphore", name=name, limit=4).held().release()
        api.expect(path, {"limit": 4})
        api.request("PUT", path, {"limit": 0})
        refused = client.do("semaphore", name=name, limit=4)
        refused.fails("Problem", code="permits-exceed-limit")
        api.request("PUT", path, {"limit": 6})
        client.do("semaphore", name=name, limit=4, permits=6).held()

    each_sdk(scenario)


def test_late_creation_of_a_semaphore_keeps_its_limit(each_sdk, api):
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
