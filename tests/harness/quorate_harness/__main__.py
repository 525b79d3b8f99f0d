"""Let shell scripts use the harness. See tests/harness/README.md.

`run` launches a script and owns the script's members and ports until it exits. The
other commands are requests that the script sends to `run`, over a socket in the
script's directory.
"""

import argparse
import os
import subprocess
import sys
import threading
from multiprocessing.connection import Client, Listener
from os.path import abspath

from . import Address, Cluster, Process, SecureCluster, reserve_port, work_directory
from .cluster import without_settings

_MEMBER_COMMANDS = {
    "start": "starts members, and waits until they are ready",
    "stop": "stops members with SIGTERM, and fails unless they end cleanly",
    "kill": "kills members",
    "restart": "stops and starts one member after the other",
    "freeze": "suspends members",
    "thaw": "resumes frozen members",
    "list": "prints HOST:PORT=PID for running members",
}
# The exit status for a script that can't run here. This doesn't count as a failure.
_SKIPPED = 77


def main():
    request = parse_arguments()
    if request.command == "run":
        sys.exit(run(request.script))
    work = os.environ["HARNESS_WORK"]
    if request.command == "serve":
        Owner(work, request.logs).serve(Listener(f"{work}/socket"))
    with Client(f"{work}/socket") as connection:
        connection.send(request)
        output, error = connection.recv()
    if output:
        print(output)
    sys.exit(error)


def parse_arguments():
    parser = argparse.ArgumentParser(prog="quorate_harness", description=__doc__)
    add = parser.add_subparsers(dest="command", required=True).add_parser
    run = add("run", help="runs a script that may use the other commands")
    run.add_argument("script", nargs=argparse.REMAINDER)
    serve = add("serve", help="replaces `run`: serves $HARNESS_WORK until it is killed")
    serve.add_argument("logs", help="the directory for the members' logs")
    ports = add("ports", help="reserves consecutive ports, and prints the first")
    ports.add_argument("count", type=int)
    create = add("create", help="defines the script's cluster, and prints its URLs")
    create.add_argument("--size", type=int, default=1, help="the number of members")
    create.add_argument("--port", type=int, help="the first port; each member has two")
    create.add_argument("--peer-name", help="the host that peers dial, such as a proxy")
    create.add_argument("--init", type=abspath, help="the directory for `quorate init`")
    create.add_argument("--certificates", type=abspath, help="has {ca,cert,key}.pem")
    create.add_argument("program")
    create.add_argument("flags", nargs=argparse.REMAINDER)
    create.set_defaults(env=without_settings(os.environ))
    for command, text in _MEMBER_COMMANDS.items():
        add(command, help=text).add_argument("names", nargs="*", help="default: all")
    return parser.parse_args()


def run(command):
    """Run a script and return its exit status.

    Everything that the script started is terminated along with it.
    """
    with work_directory() as work, Listener(f"{work}/socket") as listener:
        owner = Owner(work, logs=work)
        threading.Thread(target=owner.serve, args=[listener], daemon=True).start()
        env = os.environ | {"HARNESS_WORK": str(work), "HARNESS_PID": str(os.getpid())}
        script = Process(command, env=env, stdin=subprocess.DEVNULL)
        try:
            if script.wait() not in (0, _SKIPPED):
                sys.exit(script.returncode)  # Exiting this way prints the logs.
            return script.returncode
        finally:
            script.stop()
            owner.close()


class Owner:
    """Owns one script's cluster and executes the script's requests in order."""

    def __init__(self, work, logs):
        self._work = work
        self._logs = logs
        self._cluster = None

    def serve(self, listener):
        while True:
            with listener.accept() as connection:
                try:
                    response = self._execute(connection.recv()), None
                except Exception as error:  # noqa: BLE001 (the script reports it)
                    response = None, f"{type(error).__name__}: {error}"
                connection.send(response)

    def close(self):
        if self._cluster:
            self._cluster.close()

    def _execute(self, request):
        if request.command == "ports":
            return reserve_port(request.count)
        if request.command == "create":
            return self._create(request)
        by_name = {member.name: member for member in self._cluster.members}
        members = [by_name[name] for name in request.names or by_name]
        if request.command == "list":
            lines = [f"{m.address.host}:{m.port}={m.process.pid}" for m in members]
            return "\n".join(lines)
        if request.command == "start":
            self._cluster.start(*members)
        else:
            for member in members:
                getattr(member, request.command)()
        return None

    def _create(self, request):
        self.close()
        first = request.port or reserve_port(2 * request.size)
        ports = range(first, first + 2 * request.size, 2)
        self._cluster = (SecureCluster if request.init else Cluster)(
            request.program,
            request.init or self._work,
            addresses=[
                Address("127.0.0.1", port, peer_name=request.peer_name)
                for port in ports
            ],
            flags=request.flags,
            env=request.env,
            certificates=request.certificates,
            logs=self._logs,
        )
        return ",".join(self._cluster.urls)


if __name__ == "__main__":
    main()
