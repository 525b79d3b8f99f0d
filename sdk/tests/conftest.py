"""Defines the runner's options, builds the programs, and provides the cluster."""

import os
import shlex
import shutil
import tempfile
import time
import uuid
from pathlib import Path

import pytest

from harness.api import Api
from harness.cluster import new_cluster
from harness.programs import Program, driver_names


def pytest_addoption(parser):
    parser.addoption(
        "--sdk",
        action="append",
        default=[],
        help="a driver of drivers.json, or several with + for a mixed run; repeatable",
    )
    parser.addoption(
        "--service",
        action="append",
        default=[],
        help="an example service of services.json; repeatable",
    )
    parser.addoption(
        "--guide",
        action="append",
        default=[],
        help="a program of guides.json; repeatable",
    )
    parser.addoption(
        "--follower",
        action="append",
        default=[],
        help="a program of followers.json, for the fleet; repeatable",
    )
    parser.addoption(
        "--example",
        action="append",
        default=[],
        help="a plain HTTP client of examples.json; repeatable",
    )
    parser.addoption(
        "--cut-each",
        action="store_true",
        help="cuts each member of the fleet off in turn, so that each follower moves",
    )
    parser.addoption(
        "--faults",
        type=int,
        default=1000,
        help="how many times the crash campaign kills or freezes a worker",
    )
    parser.addoption(
        "--streams",
        type=int,
        default=5000,
        help="how many streams the crash campaign closes at the same time",
    )
    parser.addoption(
        "--seed",
        type=int,
        help="decides each scenario's SDKs in a mixed run, and the crash campaign's faults",
    )


def pytest_sessionstart(session):
    config = session.config
    if hasattr(config, "workerinput"):
        return  # The main process built everything.
    options = config.option
    catalogs = ("service", "guide", "follower", "example")
    if not (options.sdk or any(map(config.getoption, catalogs))):
        raise pytest.UsageError(
            "choose what to test with --sdk, --service, --guide, --follower or --example"
        )
    work = tempfile.mkdtemp(prefix="quorate-sdk-")
    os.environ["QUORATE_SDK_WORK"] = work
    config.add_cleanup(lambda: shutil.rmtree(work))
    for name in driver_names(options):
        Program("drivers", name).build()
    for catalog in catalogs:
        for name in config.getoption(catalog):
            Program(f"{catalog}s", name).build()


def pytest_generate_tests(metafunc):
    if "program" in metafunc.fixturenames:
        # These scenarios run once per driver, even in a mixed run.
        metafunc.parametrize("sdk", driver_names(metafunc.config.option))
        return
    for option in ("sdk", "service", "guide", "example"):
        if option in metafunc.fixturenames:
            metafunc.parametrize(option, metafunc.config.getoption(option))


def pytest_terminal_summary(terminalreporter, config):
    options = ["--numprocesses=0", *(f"--sdk={mix}" for mix in config.option.sdk)]
    options += [f"--example={name}" for name in config.option.example]
    if config.option.seed is not None:
        options.append(f"--seed={config.option.seed}")
    for outcome in ("failed", "error"):
        for report in terminalreporter.getreports(outcome):
            if report.nodeid.startswith("scenarios/"):
                command = shlex.join(["sdk/tests/run.sh", *options, report.nodeid])
                terminalreporter.write_line(f"To replay a failure: {command}")


@pytest.fixture(scope="session")
def shared_cluster(tmp_path_factory):
    with new_cluster(tmp_path_factory.mktemp("members")) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared_cluster):
    """Provide three healthy members, no matter what the previous test did."""
    shared_cluster.start()
    # For a few seconds after a pause, a member doesn't withdraw disconnected waiters.
    for member in shared_cluster.members:
        if member.thawed_at:
            time.sleep(max(0, member.thawed_at + 4 - time.monotonic()))
    return shared_cluster


@pytest.fixture
def api(cluster):
    """Provide access to the REST API in a fresh namespace."""
    return Api(cluster, f"test-{uuid.uuid4().hex[:8]}")


@pytest.fixture
def short_tmp_path():
    """Provide a directory whose path, unlike `tmp_path`, leaves room for sockets."""
    with tempfile.TemporaryDirectory(dir="/tmp", ignore_cleanup_errors=True) as path:
        yield Path(path)
