"""Has each SDK write configuration caches for scenarios/test_stored_caches.py.

Usage: record_caches.py DIRECTORY

`make stored-data` runs this script. Along with the caches, it writes `recorded.json`,
which says how the clients were set up and which release they cached.
"""

import json
import os
import sys
from contextlib import closing
from pathlib import Path

from quorate_harness import eventually, work_directory

from harness.api import Api
from harness.cluster import new_cluster
from harness.driver import Client, DriverPool
from harness.programs import Program

SDKS = ["go", "java", "python", "rust", "typescript"]
# A client without a namespace option identifies its cache differently.
NAMESPACES = {"default": {}, "billing": {"namespace": "billing"}}
SECRET = "db.password"
VALUES = {
    "pool.size": 10,
    "ratio": 0.25,
    "debug": False,
    "greeting": 'Grüße, <"世界"> 🙂\n',
    "servers": [{"host": "a", "ports": [80, 443]}],
}


def main(directory):
    directory.mkdir()
    with (
        work_directory() as work,
        new_cluster(work, size=1) as cluster,
        closing(DriverPool(work)) as pool,
    ):
        os.environ["QUORATE_SDK_WORK"] = str(work)
        cluster.start()
        for namespace in NAMESPACES:
            api = Api(cluster, namespace)
            api.publish_secret(SECRET, "swordfish")
            api.publish(VALUES)
        port = cluster.members[0].port
        # These are out of order because the SDKs sort them to identify the cache.
        endpoints = [f"http://localhost:{port}", f"http://127.0.0.1:{port}"]
        for sdk in SDKS:
            program = Program("drivers", sdk)
            program.build()
            for namespace, options in NAMESPACES.items():
                client = Client(pool.take(program), options | {"endpoints": endpoints})
                fill(directory / f"{sdk}-{namespace}.json", client)
                pool.give_back(client)
    recorded = {
        "port": port,
        "endpoints": endpoints,
        "namespaces": NAMESPACES,
        "version": 2,
        "values": VALUES,
        "secret": SECRET,
    }
    (directory / "recorded.json").write_text(json.dumps(recorded, indent=2) + "\n")


def fill(cache, client):
    client.opening.expect("open")
    config = client.config(cache=str(cache), secrets=True)
    config.expect("ready", version=2, values=VALUES | {SECRET: "swordfish"})
    eventually(cache.exists, "the cache file")


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute())
