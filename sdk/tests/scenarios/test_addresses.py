"""Tests how a client reaches an endpoint's host.

Names that resolve to several members need a custom resolver, so each SDK tests those
separately.
"""

import time
from contextlib import closing

from quorate_harness import eventually

from harness.driver import Client
from harness.eavesdropper import Eavesdropper
from harness.trials import Disturbed, run_trial

# If the SDK shuffled `localhost`'s IPv4 and IPv6 addresses together, it would be
# unlikely to pass this many times.
CLIENTS = 8


def test_localhost_connects_without_failover(start_driver, api, cluster):
    """The member only listens on IPv4, but the name usually has an IPv6 address too."""
    driver = start_driver()
    endpoints = [f"localhost:{cluster.members[0].port}"]

    def trial(_number):
        began = time.monotonic()
        client = Client(driver, {"endpoints": endpoints, "namespace": api.namespace})
        client.opening.expect("open")
        client.do("counter_get", name="x").expect("counter")
        state = client.opening.expect("state")["state"]
        client.close()
        if state != "connected" and time.monotonic() - began >= 3:
            raise Disturbed("the first attempt may have timed out")
        assert state == "connected"

    for _ in range(CLIENTS):
        run_trial(trial)


def test_proxy_variables_are_ignored(program, connect, cluster):
    with closing(Eavesdropper()) as egress:
        host, port = egress.address.split(":")
        env = {"no_proxy": ""} | dict.fromkeys(
            ["http_proxy", "https_proxy", "all_proxy"], f"http://{egress.address}"
        )
        env |= {name.upper(): value for name, value in env.items()}
        env["NODE_USE_ENV_PROXY"] = "1"
        env["JAVA_TOOL_OPTIONS"] = (
            f"-Dhttp.proxyHost={host} -Dhttp.proxyPort={port} -Dhttp.nonProxyHosts="
        )
        # Go's library never uses a proxy for 127.0.0.1, or for "localhost" when it's
        # all lowercase.
        endpoints = [f"http://LocalHost:{cluster.members[0].port}"]
        client = connect(program=program, env=env, endpoints=endpoints)
        call = client.do("counter_get", name="x")
        eventually(lambda: egress.received or call.unread("counter"), "a request")
        assert not egress.received
