"""All clients together, as the operations see them."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import replace

from .client import Client
from .kinds import all_kinds, quick_kinds
from .probes import ConfigStream, EtcdWatch, RestWatch
from .store import Store

# If all runtimes started at once, they would starve the members of a small machine.
_DEPLOYMENTS_MAX = 4


class Clients:
    """Builds the clients. `deploy` starts them, and the end of `with` kills them.

    Args:
        cluster: The members, and the program for the commands.
        admin_token: A service token with the scope `cluster:admin`.
        directory: The place for the clients' programs and logs.
        quick: Leaves out the clients that take long to build or to start.
    """

    def __init__(self, cluster, admin_token, directory, quick=False):
        directory.mkdir(parents=True, exist_ok=True)
        kinds = (quick_kinds if quick else all_kinds)(cluster.program)
        for kind in kinds:
            kind.build(directory)
        self.names = [kind.name for kind in kinds]
        self._store = Store(cluster, admin_token)
        self._clients = [Client(kind, self._store, directory) for kind in kinds]
        self._directory = directory
        self._access = None
        self._cleanup = ExitStack()

    def __enter__(self):
        self._cleanup.enter_context(self._store)
        for client in self._clients:
            self._cleanup.callback(client.kill)
        return self

    def __exit__(self, *_):
        self._cleanup.close()

    def deploy(self, access, changed=None):
        """Starts all clients, or replaces their replicas with a handover of the locks.

        With `changed`, which is "token", "ca", "password" or "endpoints", it replaces
        only those that read this setting just at their start. Pass "oidc" to replace
        the clients that can use an OIDC token.
        """
        self._access = access
        clients = self._clients
        if changed == "oidc":
            clients = [each for each in clients if each.kind.supports_oidc]
        elif changed:
            clients = [each for each in clients if changed in each.kind.restarts_for]
        self._store.advance()
        _in_parallel(lambda client: client.deploy(access), clients, _DEPLOYMENTS_MAX)

    @contextmanager
    def probing(self):
        """Opens each probe's stream on every member and includes it in the verdicts."""
        with ExitStack() as cleanup:
            for kind in (RestWatch(), EtcdWatch(), ConfigStream()):
                client = Client(kind, self._store, self._directory)
                self._clients.append(client)
                cleanup.callback(self._clients.remove, client)
                cleanup.callback(client.kill)
                for url in self._access.endpoints:
                    client.add_replica(replace(self._access, endpoints=[url]))
                client.catch_up()
            yield

    def verdict(self):
        """Returns {client: {promise: violation or None}} since the last verdict.

        First each lock is renewed and handed over, and each stream gets a new event.
        """
        _in_parallel(Client.exercise_lock, self._clients)
        self._store.advance()
        names = [client.kind.name for client in self._clients]
        return dict(zip(names, _in_parallel(self._judge, self._clients)))

    def _judge(self, client):
        client.catch_up()
        verdict = client.verdict()
        # A harmed client starts anew, so that the next operation is not blamed too.
        if any(verdict.values()):
            client.reset()
        client.forget_past()
        if not client.replicas:
            client.deploy(self._access)
        return verdict


def _in_parallel(function, clients, at_once=None):
    with ThreadPoolExecutor(at_once or len(clients)) as threads:
        return list(threads.map(function, clients))
