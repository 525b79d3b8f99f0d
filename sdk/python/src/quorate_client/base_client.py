"""Handle the options that both clients share."""

import os
import socket
import ssl
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping, Sequence

from ._core.base.diagnostics import OnError, OnState
from ._core.base.endpoints import parse_endpoints, relative_path
from ._core.base.options import Options, clean_token
from ._core.base.runtime import Runtime
from ._core.base.values import capped, check_seconds
from ._core.recipes.context import Context
from ._core.sessions.directory import clean_session_dir
from ._core.transport.channel import Channel
from ._core.transport.decision import Kind
from ._core.transport.request import Request
from .raw import Response


class BaseClient(ABC):
    """The base class that defines the options for `Quorate` and `AsyncQuorate`."""

    @property
    def _environment(self) -> Mapping[str, str]:
        return os.environ

    def __init__(
        self,
        endpoints: str | Sequence[str] | None = None,
        *,
        endpoints_in_order: bool | None = None,
        namespace: str | None = None,
        token: str | Callable[[], str | Awaitable[str]] | None = None,
        user: str | None = None,
        password: str | None = None,
        ca_file: str | os.PathLike[str] | None = None,
        tls: ssl.SSLContext | None = None,
        name: str | None = None,
        ttl: float = 30,
        timeout: float = 30,
        session_dir: str | os.PathLike[str] | None = None,
        on_state: OnState | None = None,
        on_error: OnError | None = None,
    ) -> None:
        """Create a client, which won't connect until it's needed.

        All durations are in seconds.

        Args:
            endpoints: The addresses of all the members, as a list or a comma-separated
                string. Defaults to the `QUORATE` environment variable, or else
                `127.0.0.1:2379`. An address without a scheme uses `https` if there's a
                CA file or `tls` is set, or if the client has credentials and the
                address isn't loopback. Each address that a hostname resolves to counts
                as a separate endpoint. Proxy environment variables are ignored.
            endpoints_in_order: Whether to start with the first endpoint instead of a
                random one, and fail over in the order listed. The client then switches
                back to an earlier endpoint about 10 seconds after that endpoint is
                ready again. Defaults to `QUORATE_ENDPOINTS_IN_ORDER` (`true` or
                `false`), or else false.
            namespace: The namespace to work in, which is required with an OIDC token.
                Defaults to `QUORATE_NAMESPACE`, falling back to the service token's
                namespace or to `default`.
            token: An access token, or a function that returns one. The function is
                called again whenever the token is rejected. Surrounding whitespace is
                trimmed. Defaults to `QUORATE_TOKEN`.
            user: A cluster user to log in as, instead of using a token.
            password: The password for `user`. Trailing newlines are trimmed.
            ca_file: A PEM file of trusted CA certificates. Defaults to
                `QUORATE_CA_FILE`, or else the system's CAs.
            tls: An SSL context to use instead of `ca_file`, for mutual TLS.
            name: The name that other clients see when this client holds a lock.
                Defaults to the hostname.
            ttl: How long a session lasts without a keepalive. Locks are considered lost
                after two thirds of the TTL, so a holder can survive an outage of one
                third of the TTL. A crashed process's locks stay held for up to the full
                TTL, unless you set `session_dir`.
            timeout: The time limit for calls that don't wait for other clients.
            session_dir: A private, local directory that your service's processes share.
                If one of them crashes, another closes its sessions, which frees its
                locks without waiting for the TTL. Even an idle client checks for this
                every second. The absolute path can be up to 70 bytes long. The
                directory is ignored with a warning outside Linux, or if the host can't
                prove a process's death. Defaults to
                `QUORATE_SESSION_DIR`, and an empty string means no directory. Calls
                that need a session raise `OSError` if the directory is unusable. See
                docs/recipes/crashes.md.
            on_state: A hook that receives the connection state. This is `connected`,
                `suspended` (a request failed, but locks are still held), or `lost` (the
                session and its locks are gone).
            on_error: A hook that receives background errors, which are also logged.

        Raises:
            ValueError: An option is invalid, the token is empty or malformed, or an
                `http://` endpoint is combined with a CA file or `tls`.
            OSError: `ca_file` can't be read.
        """
        check_seconds(ttl=ttl, timeout=timeout)
        environment = self._environment
        if (tls and ca_file) or (token and user):
            raise ValueError(
                "tls can't be combined with ca_file, and token can't be combined with "
                "user"
            )
        if user == "":
            raise ValueError(
                "user must not be empty; provide a username or omit the option"
            )
        if isinstance(token, str):
            token = clean_token(token, "the access token")
        elif token is None and not user and "QUORATE_TOKEN" in environment:
            token = clean_token(environment["QUORATE_TOKEN"], "QUORATE_TOKEN")
        if endpoints is None:
            endpoints = environment.get("QUORATE") or "127.0.0.1:2379"
        in_order = environment.get("QUORATE_ENDPOINTS_IN_ORDER") or "false"
        if in_order not in ("true", "false"):
            raise ValueError("QUORATE_ENDPOINTS_IN_ORDER must be true or false")
        if endpoints_in_order is None:
            endpoints_in_order = in_order == "true"
        ca_file = ca_file or environment.get("QUORATE_CA_FILE")
        urls = parse_endpoints(
            endpoints, has_tls=bool(tls or ca_file), has_credentials=bool(token or user)
        )
        if not tls and any(url.scheme == "https" for url in urls):
            try:
                tls = ssl.create_default_context(cafile=ca_file)
            except ssl.SSLError as error:
                raise ValueError(
                    f"failed to read CA certificates from {ca_file}: it must be a PEM "
                    "file saved as UTF-8, not UTF-16"
                ) from error
        if session_dir is None:
            session_dir = environment.get("QUORATE_SESSION_DIR", "")
        options = Options(
            endpoints=urls,
            endpoints_in_order=endpoints_in_order,
            namespace=namespace or environment.get("QUORATE_NAMESPACE"),
            token=token,
            user=user,
            password=password and password.rstrip("\r\n"),
            name=name or socket.gethostname(),
            ttl=capped(ttl),
            timeout=capped(timeout),
            session_dir=clean_session_dir(session_dir),
            on_state=on_state,
            on_error=on_error,
        )
        runtime = self._create_runtime(tls)
        for hook in filter(None, (on_state, on_error)):
            runtime.check_callable(hook)
        self._channel = Channel(runtime, options)
        self._context = Context(self._channel)
        self._set_up()

    @abstractmethod
    def _create_runtime(self, tls: ssl.SSLContext | None) -> Runtime: ...

    @abstractmethod
    def _set_up(self) -> None: ...

    async def _request(
        self,
        method: str,
        path: str,
        body: object,
        headers: Mapping[str, str] | None,
        wait: float,
    ) -> Response:
        check_seconds(wait=wait)
        wait = capped(wait)
        method, path, headers = method.upper(), relative_path(path), dict(headers or {})
        is_safe = _is_repeatable(method, path, headers)
        kind: Kind = "repeatable" if is_safe else "unrepeatable"
        request = Request(method, path, body, headers, poll=wait, kind=kind)
        return await self._channel.send(request, self._channel.deadline() + wait)


def _is_repeatable(method: str, path: str, headers: Mapping[str, str]) -> bool:
    """Return whether a request is safe to retry.

    A write to `/v1` is safe if it has an idempotency key, because a member rejects the
    request if the key can't protect it against duplicates.
    """
    in_namespace = not path.startswith("/") or path.startswith("/v1/ns/")
    if method in ("GET", "HEAD") or (method == "POST" and in_namespace):
        return True
    has_key = "idempotency-key" in map(str.lower, headers)
    return has_key and (in_namespace or path.startswith("/v1/"))
