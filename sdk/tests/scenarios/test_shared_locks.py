"""Lock sets, read-write locks and semaphores."""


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
