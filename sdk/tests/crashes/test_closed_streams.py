"""Closes thousands of session streams at the same moment, as a proxy's restart would."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from urllib.parse import urlencode

from quorate_harness import eventually

from harness.driver import Client, DriverPool
from harness.holding import hold_with_stream
from harness.programs import Program
from harness.proxy import SESSION_STREAM, Proxy
from harness.sessions import Session

THREADS = 32


def test_every_holder_keeps_its_lock(sdk, cluster, api, pytestconfig, tmp_path):
    """Each session also waits for its neighbor's lock. Losing that claim shows that a
    member has acted on the session's closed stream.
    """
    numbers = range(pytestconfig.option.streams)
    with ExitStack() as stack:
        threads = stack.enter_context(ThreadPoolExecutor(THREADS))
        proxy = stack.enter_context(closing(Proxy(cluster, namespace=api.namespace)))
        pool = stack.enter_context(closing(DriverPool(tmp_path)))

        def hold(number):
            session = Session(api)
            session.claim(f"locks/{number}")
            return session

        def wait(number):
            session = sessions[number]
            session.claim(f"locks/{numbers[number - 1]}")
            stream = session.stream(proxy.urls[number % len(proxy.urls)])
            stack.callback(stream.close)

        handles = {}
        for name in sdk.split("+"):
            options = {"endpoints": proxy.urls, "namespace": api.namespace, "ttl": 600}
            client = Client(pool.start(Program("drivers", name)), options)
            client.opening.expect("open")
            handles[name] = hold_with_stream(client, proxy, name)
        sessions = list(threads.map(hold, numbers))
        list(threads.map(wait, numbers))
        before = holders(api)
        assert len(before) == len(numbers) + len(handles)
        streams = [each for each in proxy.matching(SESSION_STREAM) if each.is_open]
        assert len(streams) >= len(numbers) + len(handles)

        proxy.disconnect()
        eventually(
            lambda: not any(lock["waiting"] for lock in all_locks(api)),
            "the queued claims to be withdrawn",
        )
        assert holders(api) == before
        for held in handles.values():
            held.release()


def holders(api):
    return {lock["name"]: lock["holder"]["id"] for lock in all_locks(api)}


def all_locks(api):
    query = {"limit": 1000}
    while True:
        page = api.get(f"locks?{urlencode(query)}")
        yield from page["items"]
        if not page.get("next_page_token"):
            return
        query["page_token"] = page["next_page_token"]
