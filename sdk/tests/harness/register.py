"""Decides whether the history of one key is linearizable (Herlihy and Wing, 1990)."""

import math
from dataclasses import dataclass


@dataclass(eq=False)
class Operation:
    """A read or a write. `value` is None for an absent key, or for a deletion.

    A write with an unknown outcome never ends: it may take effect later, or never.
    """

    is_write: bool
    value: str | None
    began: float
    ended: float = math.inf


def first_violation(history):
    """Returns the first operation that no order explains, or None.

    The key is absent at first.
    """
    seen = {each.value for each in history if not each.is_write}
    # An unfinished write that nobody has read explains nothing, but doubles the search.
    history = [each for each in history if each.ended < math.inf or each.value in seen]
    events = [(each.began, False, each) for each in history]
    events += [(each.ended, True, each) for each in history if each.ended < math.inf]

    # A state is the key's value, and the begun operations that have had no effect yet.
    states = {(None, frozenset())}
    for _, is_end, operation in sorted(events, key=lambda event: event[:2]):
        if is_end:
            states = _states_after(operation, states)
        else:
            states = {(value, pending | {operation}) for value, pending in states}
        if not states:
            return operation
    return None


def _states_after(operation, states):
    """Applies pending operations in each order, until `operation` is among them."""
    reached = set(states)
    unexplored = list(states)
    while unexplored:
        value, pending = unexplored.pop()
        if operation not in pending:
            continue
        for each in pending:
            state = (each.value, pending - {each})
            if (each.is_write or each.value == value) and state not in reached:
                reached.add(state)
                unexplored.append(state)
    return {(value, pending) for value, pending in reached if operation not in pending}
