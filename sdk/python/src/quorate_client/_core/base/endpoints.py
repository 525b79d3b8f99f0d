"""Handles endpoints, namespaces, and paths the same way as the other SDKs."""

from collections.abc import Sequence
from dataclasses import dataclass
from ipaddress import ip_address
from typing import NamedTuple
from urllib.parse import quote, unquote, urlencode, urlsplit

OUTSIDE_NAMESPACES = {
    "ns",
    "kv",
    "kv-entries",
    "watch",
    "cluster",
    "me",
    "namespaces",
    "tokens",
    "stream-tickets",
}


class EndpointUrl(NamedTuple):
    """An endpoint URL as the user configured it, with `address` in host:port form."""

    scheme: str
    address: str
    prefix: str
    host: str

    def __str__(self) -> str:
        return f"{self.scheme}://{self.address}{self.prefix}"


@dataclass(eq=False)
class Endpoint:
    """One of the addresses of a URL's host. Each address has its own connections.

    `ip` is empty until the host has been resolved. If `ip` is unreachable or refuses
    the connection, we try `fallback_ip` as part of the same attempt.
    """

    url: EndpointUrl
    ip: str = ""
    fallback_ip: str = ""
    # The number of open requests and streams.
    exchanges: int = 0

    def __str__(self) -> str:
        is_plain = self.ip in ("", self.url.host)
        return self.url.address if is_plain else f"{self.url.address} ({self.ip})"


def parse_endpoints(
    endpoints: str | Sequence[str], *, has_tls: bool, has_credentials: bool
) -> list[EndpointUrl]:
    """Parse the endpoint URLs, rejecting plaintext ones if any TLS option is set."""
    texts = endpoints.split(",") if isinstance(endpoints, str) else endpoints
    if not texts:
        raise ValueError("at least one endpoint is required")
    return [
        parse_endpoint(text.strip(), has_tls=has_tls, has_credentials=has_credentials)
        for text in texts
    ]


def parse_endpoint(text: str, *, has_tls: bool, has_credentials: bool) -> EndpointUrl:
    if "@" in text:
        raise ValueError(
            "endpoint URLs must not contain credentials; specify them separately"
        )
    url = urlsplit(text if "://" in text else f"//{text}")
    if "://" not in text:
        is_secure = has_tls or (
            has_credentials and not _is_loopback(url.hostname or "")
        )
        url = url._replace(scheme="https" if is_secure else "http")
    has_address = url.hostname and url.port != 0 and " " not in text
    if url.scheme not in ("http", "https") or not has_address:
        raise ValueError(
            f"invalid endpoint {text!r}: expected a URL such as http://host:2379"
        )
    if has_tls and url.scheme == "http":
        raise ValueError(
            f"endpoint {text!r} is unencrypted, but TLS is configured; use https:// or "
            "remove the TLS settings (ca_file, tls, and QUORATE_CA_FILE)"
        )
    return EndpointUrl(url.scheme, url.netloc, url.path.rstrip("/"), url.hostname or "")


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def segment(name: str) -> str:
    """Encode a name as a single path segment."""
    if not isinstance(name, str):
        raise TypeError(f"name must be a str, not {name!r}")
    if not name:
        raise ValueError("name must not be empty")
    return quote(name, safe="", errors="surrogateescape")


def resource_of(path: str) -> str:
    """Convert a path from a response to the client's form, such as `locks/a%20b`."""
    kind, name = path.split("/")[-2:]
    return f"{kind}/{segment(unquote(name))}"


def relative_path(path: str) -> str:
    """Normalize a user's path, making it relative if it's in the client's namespace."""
    path = quote(path, safe="/?&=%:,+").removeprefix("/v1/")
    first = path.partition("?")[0].partition("/")[0]
    return f"/v1/{path}" if first in OUTSIDE_NAMESPACES else path


def with_query(path: str, **parameters: object) -> str:
    """Append a query string to a path, skipping any parameters that are None."""
    given = {name: value for name, value in parameters.items() if value is not None}
    query = urlencode(given, quote_via=quote, errors="surrogateescape")
    return f"{path}?{query}" if query else path
