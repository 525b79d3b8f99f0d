"""Clients and proxies for the scenarios."""

import itertools
import zlib
from contextlib import ExitStack, closing

import pytest

from harness.driver import Client, DriverPool
from harness.processes import Program
from harness.proxy import Proxy

# No stall of the machine ends such a session. Nor does it expire while a test waits.
LONG_TIMEOUTS = {"ttl": 300, "disconnect_grace": 60, "timeout": 60}


@pytest.fixture(scope="session")
def pool(tmp_path_factory):
    with closing(DriverPool(tmp_path_factory.mktemp("drivers"))) as pool:
        yield pool


@pytest.fixture
def programs(request, sdk):
    """The drivers for this scenario. In a mixed run, its name selects the first."""
    needs = {mark.args[0] for mark in request.node.iter_markers("needs")}
    chosen = [Program("drivers", name) for name in sdk.split("+")]
    able = [program for program in chosen if needs.isdisjoint(program.without)]
    if not able:
        pytest.skip(f"{sdk} is without {needs}")
    first = zlib.crc32(request.node.name.encode()) % len(able)
    return able[first:] + able[:first]


@pytest.fixture
def proxy(cluster):
    with closing(Proxy(cluster)) as proxy:
        yield proxy


@pytest.fixture
def connect(programs, pool, cluster, api, proxy):
    """Opens clients, each with the next SDK. It closes them before the proxy.

    `via` is the proxy or the cluster, `program` a certain driver, and `fresh` asks for
    a new process. Other options are those of `open`; None selects the SDK's default.
    """
    rotation = itertools.cycle(programs)

    def finish(client):
        print(f"log of {client.driver.process.log.stem}:\n{client.log()[-5000:]}")
        pool.give_back(client)

    def connect(name="a", via=cluster, program=None, fresh=False, **options):
        program = program or next(rotation)
        driver = pool.start(program) if fresh else pool.take(program)
        defaults = {"name": name, "endpoints": via.urls, "namespace": api.namespace}
        options = defaults | LONG_TIMEOUTS | options
        client = Client(driver, {k: v for k, v in options.items() if v is not None})
        clients.callback(finish, client)
        client.opening.expect("open")
        return client

    with ExitStack() as clients:
        yield connect


@pytest.fixture(params=["two-clients", "one-client"])
def pair(request, connect):
    """Two callers. A recipe must work the same if they share a client."""
    first = connect("a")
    return first, first if request.param == "one-client" else connect("b")
