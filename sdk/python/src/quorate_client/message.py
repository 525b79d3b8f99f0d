"""The messages of queues and schedules."""

import json
import threading
from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True)
class Message:
    """A message, as a handler gets it. In a test, write `Message(b"hello")`.

    Attributes:
        value: The bytes that were sent. For a schedule: the due time in RFC 3339.
        id: The same for each delivery of the message.
        attempt: 1 for the first delivery.
        token: A fencing token, which rises with each delivery.
        lost: Is set at a loss, at the `timeout`, and when a drain is over. The attempt
            has then failed, and the handler should stop. `AsyncQuorate` cancels it.
    """

    value: bytes
    id: str = ""
    attempt: int = 1
    token: int = 0
    lost: threading.Event = field(
        default_factory=threading.Event, compare=False, repr=False
    )

    @property
    def text(self) -> str:
        """The value as UTF-8. Other bytes raise `UnicodeDecodeError`."""
        return self.value.decode()

    def json(self) -> Any:
        """Parses the value as JSON."""
        return json.loads(self.value)
