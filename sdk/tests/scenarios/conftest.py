"""Provides the client and proxy fixtures for the scenarios."""

import itertools
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from random import Random

import pytest

from harness.driver import Client, DriverPool
from harness.programs import Program
from harness.proxy import Proxy

# With these timeouts, a session survives any machine stall and doesn't expire while a
# test is waiting.
LONG_TIMEOUTS = {"ttl": 300, "timeout": 60}


@pytest.fixture(scope="session")
def pool(tmp_path_factory):
    with closing(DriverPool(tmp_path_factory.mktemp("drivers"))) as pool:
        yield pool


@pytest.fixture
def programs(request, sdk):
    """Return the drivers to use. In a mixed run, the seed and the scenario's name
    determine their order.
    """
    needs = {mark.args[0] for mark in request.node.iter_markers("needs")}
    chosen = [Program("drivers", name) for name in sdk.split("+")]
    able = [program for program in chosen if needs.isdisjoint(program.without)]
    if not able:
        pytest.skip(f"{sdk} is without {needs}")
    Random(f"{request.config.option.seed} {request.node.name}").shuffle(able)
    return able


@pytest.fixture
def program(sdk):
    """Return a single driver. In a mixed run, a scenario that uses this fixture runs
    once per driver.
    """
    return Program("drivers", sdk)


@pytest.fixture
def start_driver(request, pool, program):
    """Start a driver with the given environment variables, without opening a client."""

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
    """Open clients, rotating through the SDKs. They're closed before the proxies.

    Pass a proxy or a cluster as `via`, and use `program` to pick a specific driver. Set
    `fresh` to start a new process. Set `env` to start a process with the given
    variables, which no other client will share. All other options are passed to `open`,
    where None selects the SDK's default.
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
def each_program(programs):
    """Run `scenario(program)` on all drivers at once, so their waits overlap, and
    return the results.
    """

    def run(scenario):
        with ThreadPoolExecutor(len(programs)) as threads:
            futures = {each.name: threads.submit(scenario, each) for each in programs}
        if failed := [name for name in futures if futures[name].exception()]:
            errors = [futures[name].exception() for name in failed]
            raise ExceptionGroup(f"failed with {', '.join(failed)}", errors)
        return [future.result() for future in futures.values()]

    return run


@pytest.fixture
def each_sdk(programs, each_program, connect, new_proxy):
    """Like `each_program`, but run `scenario(client, proxy)`.

    Each client gets its own proxy. The options are the same as for `connect`.
    """

    def run(scenario, **options):
        runs = {}
        for program in programs:
            proxy = new_proxy()
            runs[program] = connect(program.name, proxy, program, **options), proxy
        return each_program(lambda program: scenario(*runs[program]))

    return run


@pytest.fixture(params=["two-clients", "one-client"])
def pair(request, connect):
    """Return two callers. Recipes must behave the same when callers share a client."""
    first = connect("a")
    return first, first if request.param == "one-client" else connect("b")
