"""Loads the copy-and-paste client in docs/clients/http.md, exactly as it's printed."""

from quorate_harness import guide_client


def load_client(monkeypatch, urls):
    monkeypatch.setenv("QUORATE", ",".join(urls))
    return guide_client.load()
