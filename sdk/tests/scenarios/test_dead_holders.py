"""Test that a session directory frees a dead holder's locks, and nobody else's.

Unless a scenario sets a TTL, its sessions outlast it, so a lock can't be freed by
expiring. Every scenario runs against every SDK.
"""

import json
import os
import stat
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import pytest
from quorate_harness import eventually

from harness.api import Api
from harness.cluster import new_cluster
from harness.driver import Client
from harness.holding import hold_with_stream
from harness.programs import Program
from harness.proxy import Action
from harness.sessions import Session, fill_backlog, socket_name

TTL = 8
# Drivers round their times.
ROUNDING = 0.05
PATH_BYTES_MAX = 70

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")


@pytest.fixture
def each_service(each_program, connect, new_proxy, short_tmp_path):
    """Run `scenario(service)` on all drivers at once, each with its own directory."""

    class Service:
        def __init__(self, program):
            self.program = program
            self.name = program.name
            self.directory = short_tmp_path / program.name

        def start(self, **options):
            """Start a client that uses the directory. Returns it and its proxy."""
            proxy = new_proxy()
            defaults = {"program": self.program, "session_dir": str(self.directory)}
            return connect(self.name, proxy, **defaults | options), proxy

    return lambda scenario: each_program(lambda program: scenario(Service(program)))


def await_full_scan(api, directory):
    """Wait until a client with a queued claim has scanned the directory from start to
    finish.
    """
    for _ in range(3):
        socket = Session(api).die(directory)
        eventually(lambda socket=socket: not socket.exists(), "a scan")


def queue_behind(api, client, name):
    call = client.do("lock", name=name)
    api.expect(f"locks/{name}", {"waiting": 1})
    return call


def test_restarted_process_gets_its_locks_back_without_queuing(each_service, api):
    def scenario(service):
        name = service.name
        env = {"QUORATE_SESSION_DIR": str(service.directory)}
        old, _ = service.start(env=env, session_dir=None)
        held = old.hold(name)
        old.do("elect", name=name, value="v").held()
        old.do("join", name=name, value="v").expect("joined")
        old.kill()

        new, proxy = service.start()
        again = new.hold(name)
        assert again.token > held.token
        assert not [r for r in proxy.matching("PUT .*/claims/") if r.status == 202]
        assert api.get(f"elections/{name}")["leader"] is None
        assert api.get(f"groups/{name}")["size"] == 0
        api.expect(f"locks/{name}/history", {"holds.1.cause": "abandoned"})
        again.release()
        new.close()
        eventually(lambda: not os.listdir(service.directory), "an empty directory")

    each_service(scenario)


def test_standby_in_another_language_replaces_killed_holder(
    each_service, programs, api
):
    def scenario(service):
        holder, _ = service.start()
        other = programs[programs.index(service.program) - 1]
        standby, _ = service.start(program=other)
        held = holder.hold(service.name)
        session = api.get(f"locks/{service.name}")["holder"]["session"]
        waiter = queue_behind(api, standby, service.name)
        await_full_scan(api, service.directory)
        assert api.get(f"locks/{service.name}")["holder"]["token"] == held.token
        holder.kill()
        assert waiter.held().token > held.token
        standby.await_log(session)
        waiter.release()

    each_service(scenario)


def test_idle_process_frees_a_dead_holders_lock(each_service, api):
    def scenario(service):
        name = service.name
        old, _ = service.start(fresh=True)
        old.hold(name)
        (socket,) = service.directory.iterdir()
        old.kill()
        replacement, _ = service.start()
        api.expect(f"locks/{name}", {"holder": None})
        eventually(lambda: not socket.exists(), "the socket's removal")
        replacement.close()

        # A sibling that was already running notices too.
        _, proxy = service.start()
        old, _ = service.start(fresh=True)
        old.hold(name)
        time.sleep(2)
        assert not proxy.requests
        old.kill()
        api.expect(f"locks/{name}", {"holder": None})

    each_service(scenario)


def test_idle_process_opens_one_session_for_a_foreign_socket(each_service, api):
    def scenario(service):
        session = Session(api)
        socket = session.die(service.directory, scope="another cluster")
        _, proxy = service.start(ttl=TTL)
        # The first keepalive comes well after the scan.
        opened = proxy.await_success("/keepalive").line.split("/")[-2]
        api.request("DELETE", f"sessions/{opened}")
        eventually(
            lambda: any(each.status == 404 for each in proxy.matching("/keepalive")),
            "the client to learn that it has no session",
        )
        time.sleep(3)  # The client looks every second.
        assert len({each.line for each in proxy.matching("PUT .*/sessions/")}) == 1
        assert socket.exists() and session.exists()

    each_service(scenario)


def test_caller_that_never_waits_notices_dead_holder(each_service, api):
    def scenario(service):
        client, _ = service.start()
        client.pin_session().release()
        dead = Session(api)
        dead.claim(f"locks/{service.name}")
        dead.die(service.directory)

        def try_lock():
            call = client.decide("try_lock", name=service.name)
            return call.unread("held") and call

        eventually(try_lock, "the lock").release()

    each_service(scenario)


@pytest.mark.parametrize("failure", ["frozen", "partitioned"])
def test_live_holder_keeps_its_lock_until_the_ttl(failure, each_service, api):
    def scenario(service):
        standby, standby_proxy = service.start()
        holder, proxy = service.start(ttl=TTL)
        held = hold_with_stream(holder, proxy, service.name)
        with ExitStack() as stack:
            if failure == "frozen":
                stack.enter_context(holder.frozen())
                for socket in service.directory.iterdir():
                    fill_backlog(socket)
            else:
                stack.callback(proxy.disconnect)
                stack.callback(proxy.outage(Action.HANG).end)
            proxy.disconnect()
            waiter = standby.do("lock", name=service.name)
            assert waiter.expect("held")["at"] / 1000 > held.began + TTL - ROUNDING
            assert not standby_proxy.matching("DELETE .*/sessions/")
        # The socket outlives the session for as long as the holder is working.
        held.expect("lost")
        session = api.get(f"locks/{service.name}/history")["holds"][1]["session"]
        (socket,) = service.directory.glob(f"{session}.*")
        held.do("release").fails("LockLost")
        eventually(lambda: not socket.exists(), "the socket's removal")
        waiter.release()

    each_service(scenario)


def test_forked_child_protects_its_dead_parents_locks(
    each_program, connect, api, cluster, short_tmp_path, tmp_path
):
    standbys = each_program(
        lambda each: connect(each.name, program=each, session_dir=str(short_tmp_path))
    )
    env = cluster.environment() | {
        "QUORATE_NAMESPACE": api.namespace,
        "QUORATE_SESSION_DIR": str(short_tmp_path),
        "LOCKS": json.dumps({"long": 600, "short": TTL}),
    }
    log = tmp_path / "forking.log"
    began = time.time()
    with Program("apps", "forking").start(log, env) as parent:
        eventually(
            lambda: parent.assert_running() or "forked\n" in log.read_text(), "the fork"
        )
        token = api.get("rw-locks/long")["holders"][0]["token"]
        parent.kill()
        parent.wait()
        readers = [each.do("rw_lock", name="short", mode="read") for each in standbys]
        for reader in readers:
            assert reader.expect("held")["at"] / 1000 > began + TTL - ROUNDING
            reader.release()
        last = standbys[0].do("rw_lock", name="long", mode="read")
        await_full_scan(api, short_tmp_path)
        assert api.get("rw-locks/long")["holders"][0]["token"] == token
    last.held().release()


def test_closed_client_keeps_its_socket_until_its_holder_stops(each_service, api):
    def scenario(service):
        holder, _ = service.start()
        standby, _ = service.start()
        held = holder.hold(service.name)
        (socket,) = service.directory.iterdir()
        waiter = queue_behind(api, standby, service.name)
        holder.close()
        await_full_scan(api, service.directory)
        assert api.get(f"locks/{service.name}")["holder"]["token"] == held.token
        assert socket.exists()
        held.do("release")
        waiter.held().release()
        eventually(lambda: not socket.exists(), "the socket's removal")

    each_service(scenario)


def test_sockets_that_only_look_dead_are_left_alone(each_service, api, tmp_path):
    def plant(directory, sockets):
        """Yield the paths of files that don't prove that their owners are dead."""
        listener, path = Session(api).bind(directory)
        sockets.enter_context(listener)
        yield path  # Not listening yet.

        yield Session(api).die(directory, boot_id="another-host")
        yield Session(api).die(directory, device=0)  # An overlay mount.
        yield Session(api).die(directory, inode=0)  # A copy.
        yield Session(Api(api.cluster, f"{api.namespace}-other")).die(directory)
        yield Session(Api(other_cluster, api.namespace)).die(directory)

        frozen = Session(api)
        listener, path = frozen.bind(directory)
        sockets.enter_context(listener).listen(0)
        fill_backlog(path)
        yield frozen.publish(path)

        # Connecting to an ordinary file is refused too.
        (directory / "file").touch()
        yield Session(api).publish(directory / "file")

        if os.geteuid() == 0:
            path = Session(api).die(directory)
            os.chown(path, 1, 1)
            yield path

    def scenario(service):
        with ExitStack() as sockets:
            paths = list(plant(service.directory, sockets))
            api.hold(service.name)
            client, proxy = service.start()
            queue_behind(api, client, service.name)
            await_full_scan(api, service.directory)
            for number, path in enumerate(paths):
                assert path.exists(), number
                assert not proxy.matching(f"DELETE .*/{path.stem}"), number

    with new_cluster(tmp_path, size=1) as other_cluster:
        other_cluster.start()
        each_service(scenario)


def test_socket_is_removed_only_when_a_member_confirms(each_service, api):
    def scenario(service):
        expired, forbidden, unconfirmed = sessions = [Session(api) for _ in range(3)]
        api.request("DELETE", expired.path)
        client, proxy = service.start()
        denial = proxy.outage(
            Action.FAIL, forbidden.path, status=403, code="permission-denied"
        )
        wrong_route = proxy.outage(Action.FAIL, unconfirmed.path, status=404)
        # An idle client acts on these too, so the faults have to be in place first.
        sockets = {each: each.die(service.directory) for each in sessions}
        api.hold(service.name)
        waiter = queue_behind(api, client, service.name)
        eventually(lambda: not sockets[expired].exists(), "the socket's removal")
        eventually(lambda: len(wrong_route.hits) > 1, "another scan")
        assert sockets[unconfirmed].exists()
        wrong_route.end()
        eventually(lambda: not sockets[unconfirmed].exists(), "the socket's removal")
        assert not unconfirmed.exists()
        assert all(each.line.endswith("?lost=true") for each in wrong_route.hits)

        client.await_log(forbidden.id)
        await_full_scan(api, service.directory)
        assert len(denial.hits) == 1
        assert sockets[forbidden].exists()
        assert not waiter.unread("error")

    each_service(scenario)


def test_socket_follows_the_specification_and_is_removed_on_close(each_service, api):
    scope = Session(api).scope

    def scenario(service):
        directory = Path(str(service.directory).ljust(PATH_BYTES_MAX, "-"))
        client, _ = service.start(session_dir=str(directory))
        assert not directory.exists()
        held = client.hold(service.name)
        session = api.get(f"locks/{service.name}")["holder"]["session"]
        assert stat.S_IMODE(directory.stat().st_mode) == 0o700
        (socket,) = directory.iterdir()
        assert socket.is_socket()
        assert socket.name == socket_name(socket, session, scope)
        held.release()
        client.do("close").expect("closed")
        assert not os.listdir(directory)

    each_service(scenario)


def test_directory_that_is_too_long_is_rejected(each_program, pool, cluster):
    def scenario(program):
        # The limit counts bytes, and this path has far fewer characters.
        path = "/tmp/" + "é" * 33
        assert len(path.encode()) == PATH_BYTES_MAX + 1
        driver = pool.take(program)
        options = {"endpoints": cluster.urls, "session_dir": path}
        assert "70" in Client(driver, options).opening.fails("Invalid")["message"]
        client = Client(driver, options | {"session_dir": ""})
        client.opening.expect("open")
        pool.give_back(client)

    each_program(scenario)


def test_unusable_directory_fails_the_call_and_leaves_no_session(each_service, api):
    def scenario(service):
        service.directory.touch()
        client, _ = service.start()
        error = client.do("lock", name=service.name).fails("Invalid")
        assert str(service.directory) in error["message"]

    each_service(scenario)
    api.expect("sessions", {"items": []})
