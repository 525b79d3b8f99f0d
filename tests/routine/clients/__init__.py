"""The clients that run through all operations, and the checks of their promises.

`Clients` runs one `Client` for each kind in kinds.py. A client is a small service: its
replicas record what they see, and the functions of history.py judge those records.
"""

from .fleet import Clients
from .history import PROMISES
from .replicas import Access

__all__ = ["PROMISES", "Access", "Clients"]
