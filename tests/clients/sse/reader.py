"""Does what reader.go does, with Python's libraries: reader.py LIBRARY URL..."""

import json
import os
import sys
from concurrent.futures import ThreadPoolExecutor

import httpx
from httpx_sse import connect_sse
from sseclient import SSEClient

HEADERS = {"Authorization": f"Bearer {os.environ['QUORATE_TOKEN']}"}


def read_httpx_sse(url):
    with httpx.Client(headers=HEADERS, timeout=None) as client:
        with connect_sse(client, "GET", url) as source:
            for event in source.iter_sse():
                record(url, event)


def read_sseclient(url):
    for event in SSEClient(url, headers=dict(HEADERS)):
        record(url, event)
        # It reads the socket below HTTP, so it cannot see where a response ends.
        if event.event == "goaway":
            return


def record(url, event):
    line = json.dumps({"url": url, "name": event.event, "data": event.data})
    # With a single write, the lines of several threads do not mix.
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


library, *urls = sys.argv[1:]
read = {"httpx-sse": read_httpx_sse, "sseclient": read_sseclient}[library]
with ThreadPoolExecutor(len(urls)) as pool:
    list(pool.map(read, urls))
