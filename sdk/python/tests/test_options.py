"""Options that the drivers of sdk/tests cannot pass."""

import ssl
from typing import Any

import pytest

from quorate_client import AsyncQuorate, Quorate


@pytest.mark.parametrize("client", [Quorate, AsyncQuorate])
def test_there_is_no_reentrancy_and_no_disconnect_grace(client: Any) -> None:
    with pytest.raises(TypeError, match="disconnect_grace"):
        client(disconnect_grace=5)
    with pytest.raises(TypeError, match="reentrant"):
        client().lock("x", reentrant=True)


def test_an_empty_credential_does_not_select_the_variable(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("QUORATE_TOKEN", "of-root")
    with pytest.raises(ValueError, match="empty"):
        Quorate(token="")
    with pytest.raises(ValueError, match="empty"):
        Quorate(user="", password="secret")


def test_a_tls_context_refuses_http() -> None:
    with pytest.raises(ValueError, match="http://n1:2379"):
        Quorate("http://n1:2379", tls=ssl.create_default_context())


def test_a_tls_context_applies_to_the_default_endpoint(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.delenv("QUORATE", raising=False)
    with Quorate(tls=ssl.create_default_context()) as q:
        assert str(q._channel.options.endpoints[0]) == "https://127.0.0.1:2379"
