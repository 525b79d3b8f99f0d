"""Fixtures that pytest discovers automatically once this package is installed."""

import uuid
from collections.abc import Iterator

import pytest

from .client import Quorate
from .testing import Member


@pytest.fixture(scope="session")
def _quorate_process() -> Iterator[Member]:
    with Member() as member:
        yield member


@pytest.fixture
def quorate_member(
    _quorate_process: Member, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Member]:
    """Provide a member with a new, empty namespace.

    Any client that the test creates without options will connect to this member. If the
    test leaves an outage in progress, the outage ends with the test.
    """
    _quorate_process.namespace = f"test-{uuid.uuid4().hex}"
    monkeypatch.setenv("QUORATE", _quorate_process.url)
    monkeypatch.setenv("QUORATE_NAMESPACE", _quorate_process.namespace)
    for name in (
        "QUORATE_TOKEN",
        "QUORATE_CA_FILE",
        "QUORATE_ENDPOINTS_IN_ORDER",
        "QUORATE_SESSION_DIR",
    ):
        monkeypatch.delenv(name, raising=False)
    yield _quorate_process
    _quorate_process.end_outage()


@pytest.fixture
def quorate(quorate_member: Member) -> Iterator[Quorate]:
    """Provide a client that is connected to `quorate_member`."""
    client = quorate_member.client()
    yield client
    quorate_member.end_outage()
    client.close(drain=0)
