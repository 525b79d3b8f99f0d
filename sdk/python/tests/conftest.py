"""Fixtures of these tests. The SDK's own plugin provides the member."""

from collections.abc import Iterator

import pytest

from quorate_client import Quorate
from quorate_client.testing import Member


@pytest.fixture
def q(quorate_member: Member) -> Iterator[Quorate]:
    """A client whose session survives the stalls of a busy machine."""
    client = Quorate(ttl=120)
    yield client
    client.close(drain=0)
