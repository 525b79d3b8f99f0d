"""Tests that each SDK can start from the caches that its past releases wrote.

An SDK ignores a cache that it doesn't recognize, so users wouldn't find out until an
outage. If this test fails, fix the SDK. The files come from `make stored-data` and
must never change.
"""

import json

import pytest
from quorate_harness import reserve_port

from harness.driver import Client
from harness.programs import ROOT

RELEASES = sorted((ROOT / "tests/compatibility").glob("[0-9]*"))


@pytest.mark.parametrize("release", RELEASES, ids=lambda release: release.name)
def test_client_starts_offline_from_released_cache(
    program, start_driver, release, tmp_path
):
    caches = release / "sdk-caches"
    recorded = json.loads((caches / "recorded.json").read_text())
    language = program.name.removesuffix("-threads")
    # A cache names its endpoints, and the recorded port may be in use on this machine.
    ports = f":{recorded['port']}", f":{reserve_port()}"
    endpoints = [url.replace(*ports) for url in recorded["endpoints"]]
    for namespace, options in recorded["namespaces"].items():
        content = (caches / f"{language}-{namespace}.json").read_text("utf-8")
        cache = tmp_path / f"{namespace}.json"
        cache.touch(0o600)
        cache.write_text(content.replace(*ports), "utf-8")

        offline = options | {"endpoints": endpoints, "timeout": 1}
        # Closing an offline client takes seconds, so each one gets its own process.
        client = Client(start_driver(), offline)
        client.opening.expect("open")
        without_secrets = client.config(cache=str(cache))
        with_secrets = client.config(cache=str(cache), secrets=True)
        without_secrets.expect(
            "ready", version=recorded["version"], values=recorded["values"], stale=True
        )
        assert recorded["secret"] in with_secrets.expect("error")["message"]
