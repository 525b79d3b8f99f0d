"""Gets an access token, and keeps it until a member rejects it."""

from collections.abc import Awaitable, Callable

from ...errors import Problem
from ...raw import Response
from ..base.endpoints import Endpoint
from ..base.options import Options, clean_token
from ..base.runtime import Runtime, clock
from .permits import Permits
from .request import Request

LOCAL_LOGIN = {"grpc-metadata-quorate-local-login": "true"}
LOGIN_PATH = "/v3/auth/authenticate"
PLACEHOLDER_TOKEN = "anonymous"
"""Members ignore this token until authentication is enabled.

After that, they respond with a 401, which makes the client log in.
"""

Attempt = Callable[[Request, float], Awaitable[Response]]


class Credentials:
    def __init__(self, runtime: Runtime, options: Options, attempt: Attempt) -> None:
        self._runtime = runtime
        self._options = options
        self._attempt = attempt
        self._token = options.token if isinstance(options.token, str) else None
        self._token_permit = Permits(runtime, 1)

    async def authorize(self, request: Request, timeout: float) -> None:
        if request.path == LOGIN_PATH:
            return
        if request.logs_in_locally and self._options.user:
            # We don't cache this access token, since it's read-only and only valid on
            # this member.
            token = await self._log_in(timeout, LOCAL_LOGIN, request.endpoint)
            request.headers["authorization"] = f"Bearer {token}"
            return

        async def renew() -> None:
            self._token = self._token or await self._new_token(timeout)

        if self._token is None and request.is_hedge and self._options.user:
            # Bypass the permit, since a login that's stuck on an unresponsive member
            # could hold on to the permit until the session is lost.
            self._token = await self._log_in(timeout, {}, request.endpoint)
        elif self._token is None:
            await self._token_permit.run(renew, clock() + timeout)
        if self._token:
            request.headers["authorization"] = f"Bearer {self._token}"

    def discard_token_of(self, request: Request) -> None:
        """Forget a rejected token, unless another request has already replaced it."""
        if request.headers.get("authorization") == f"Bearer {self._token}":
            self._token = None

    async def _new_token(self, timeout: float) -> str:
        options = self._options
        if options.user:
            return await self._log_in(timeout, {})
        if not callable(options.token):
            return options.token or ""
        token = str(await self._runtime.call(options.token) or "")
        return clean_token(token, "the access token returned by the token function")

    async def _log_in(
        self, timeout: float, headers: dict[str, str], endpoint: Endpoint | None = None
    ) -> str:
        body = {"name": self._options.user, "password": self._options.password}
        login = Request("POST", LOGIN_PATH, body, headers, endpoint=endpoint)
        # A 401 is only retried once, and the request that needs the login does that.
        login.was_unauthorized = True
        try:
            return str((await self._attempt(login, timeout)).json()["token"])
        except Problem as problem:
            if "authentication is not enabled" in problem.detail:
                return PLACEHOLDER_TOKEN
            raise
