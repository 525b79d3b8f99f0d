"""Clients and proxies for the scenarios."""

import itertools
import zlib
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from harness.driver import Client, DriverPool
from harness.programs import Program
from harness.proxy import Proxy

# No stall of the machine ends such a session. Nor does it expire while a test waits.
LONG_TIMEOUTS = {"ttl": 300, "timeout": 60}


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
def program(sdk):
    """One driver. A scenario with this fixture runs once for each driver of a mix."""
    return Program("drivers", sdk)


@pytest.fixture
def start_driver(request, pool, program):
    """Starts a driver with these environment variables, and without a client."""

    def start(**variables):
        driver = pool.start(program, variables)
        request.addfinalizer(driver.process.end)
        return driver

    return start


@pytest.fixture
def new_proxy(cluster, api):
    def start():
        return proxies.enter_context(closing(Proxy(cluster, namespace=api.namespace)))

    with ExitStack() as proxies:
        yield start


@pytest.fixture
def proxy(new_proxy):
    return new_proxy()


@pytest.fixture
def connect(programs, pool, cluster, api, new_proxy):
    """Opens clients, each with the next SDK. It closes them before the proxies.

    `via` is the proxy or the cluster, `program` a certain driver, and `fresh` asks for
    a new process. `env` asks for one with these variables, which no other client uses.
    Other options are those of `open`; None selects the SDK's default.
    """
    rotation = itertools.cycle(programs)

    def finish(client):
        print(f"log of {client.driver.process.log.stem}:\n{client.log()[-5000:]}")
        pool.give_back(client)

    def connect(name="a", via=cluster, program=None, fresh=False, env=None, **options):
        program = program or next(rotation)
        driver = pool.start(program, env) if fresh or env else pool.take(program)
        defaults = {"name": name, "endpoints": via.urls, "namespace": api.namespace}
        options = defaults | LONG_TIMEOUTS | options
        client = Client(driver, {k: v for k, v in options.items() if v is not None})
        client.is_reusable &= not env
        clients.callback(finish, client)
        client.opening.expect("open")
        return client

    with ExitStack() as clients:
        yield connect


@pytest.fixture
def each_sdk(programs, connect, new_proxy):
    """Runs `scenario(client, proxy)` with all drivers at once, so their waits overlap.

    Each client has its own proxy. The options are those of `connect`.
    """

    def run(scenario, **options):
        runs = {}
        for program in programs:
            proxy = new_proxy()
            runs[program.name] = connect(program.name, proxy, program, **options), proxy
        with ThreadPoolExecutor(len(runs)) as threads:
            futures = {name: threads.submit(scenario, *runs[name]) for name in runs}
        if failed := [name for name in runs if futures[name].exception()]:
            errors = [futures[name].exception() for name in failed]
            raise ExceptionGroup(f"failed with {', '.join(failed)}", errors)

    return run


@pytest.fixture(params=["two-clients", "one-client"])
def pair(request, connect):
    """Two callers. A recipe must work the same if they share a client."""
    first = connect("a")
    return first, first if request.param == "one-client" else connect("b")
