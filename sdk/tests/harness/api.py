"""Gives the tests their own access to the REST API, independent of any SDK."""

import json
import uuid

from quorate_harness import eventually

from .driver import data

_TXN_OPS_MAX = 100


def select(document, path):
    """Return the value at a path such as `items.0.name` or `items.count`."""
    try:
        for step in path.split("."):
            if isinstance(document, list):
                document = len(document) if step == "count" else document[int(step)]
            else:
                document = document[step]
    except LookupError, TypeError:
        return "(missing)"
    return document


class Api:
    """Sends requests to running members, resolving relative paths in the namespace."""

    def __init__(self, cluster, namespace):
        self.cluster = cluster
        self.namespace = namespace
        self.token = None

    def request(self, method, path, body=None):
        status, document = self.attempt(method, path, body)
        assert status < 400, document
        return document

    def get(self, path):
        return self.request("GET", path)

    def attempt(self, method, path, body=None):
        """Retry until a member accepts or rejects the request.

        Returns the response's status and body.
        """
        headers = {"accept": "application/json"}
        if not path.startswith("/"):
            path = f"/v1/ns/{self.namespace}/{path}"
            if method == "POST":
                headers["idempotency-key"] = str(uuid.uuid4())
        if self.token:
            headers["authorization"] = f"Bearer {self.token}"

        def ask_members():
            for member in self.cluster.running():
                status, text = member.fetch(method, path, body, headers)
                if status and status < 500 and status != 429:
                    return status, json.loads(text or "{}")
            return None

        return eventually(ask_members, f"a response to {method} {path}")

    def expect(self, path, fields):
        """Wait until a resource has the given values at the given paths, and return
        it.
        """
        document = None

        def matches():
            nonlocal document
            _, document = self.attempt("GET", path)
            return all(select(document, key) == fields[key] for key in fields)

        try:
            eventually(matches, f"{fields} at {path}")
        except AssertionError as error:
            raise AssertionError(f"{error}, but it is {document}") from None
        return document

    def send(self, queue, text):
        self.request("POST", f"queues/{queue}/messages", text.encode())

    def publish(self, changes, config="shop/prod"):
        self.request("POST", f"configs/{config}/releases", {"changes": changes})

    def publish_secret(self, item, text, config="shop/prod"):
        release = {"changes": {item: text}, "secret": [item]}
        self.request("POST", f"configs/{config}/releases", release)

    def holder_claim(self, lock):
        """Return the path of the claim that holds the lock."""
        claim = self.get(f"locks/{lock}")["holder"]["id"]
        return f"locks/{lock}/claims/{claim}"

    def hold(self, lock):
        """Acquire a free lock in a new session, and return the claim's path."""
        claim = self.request("POST", f"locks/{lock}/claims", {"ttl": "600s"})
        return f"locks/{lock}/claims/{claim['id']}"

    def put_leased(self, keys, lease):
        """Create many empty keys attached to a lease, as an etcd client would."""
        puts = [
            {"request_put": {"key": data(key), "lease": str(lease)}} for key in keys
        ]
        for first in range(0, len(puts), _TXN_OPS_MAX):
            txn = {"success": puts[first : first + _TXN_OPS_MAX]}
            self.request("POST", "/v3/kv/txn", txn)

    def break_lock(self, lock):
        self.request("DELETE", f"{self.holder_claim(lock)}?force=true&reason=test")

    def end_sessions(self):
        for session in self.get("sessions")["items"]:
            self.request("DELETE", f"sessions/{session['id']}")
