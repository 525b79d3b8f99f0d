"""Loads the copy-and-paste client in docs/clients/http.md, exactly as it's printed."""

import re
from types import ModuleType

from .programs import ROOT

PAGE = ROOT / "docs/clients/http.md"


def load_client(monkeypatch, urls):
    monkeypatch.setenv("QUORATE", ",".join(urls))
    source = re.search(r"```python\n(.*?)\nsignal\.", PAGE.read_text(), re.DOTALL)[1]
    client = ModuleType("client")
    exec(source, vars(client))  # noqa: S102
    return client
