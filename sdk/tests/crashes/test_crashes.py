"""Kills and freezes workers that share a session directory. See README.md."""

import math
import random
import socket
import time
from statistics import median

import pytest
from quorate_harness import eventually

from harness.contenders import TTL, WAIT_SECONDS, Contenders
from harness.sessions import Session, socket_name

FAULT_INTERVAL = 0.25
# Starting a worker can take seconds of CPU time, so we let the restarts keep up.
RESTARTS_MAX = 3
SHORT_FREEZE_MAX = 1.5
LONG_FREEZE_EVERY = 100
# The last keepalive is up to a third of the TTL old when a freeze begins, and a little
# older if the worker was busy.
EXPIRY_AFTER_FREEZE_MIN = TTL / 2
COLUMNS = ("grants", "kills", "died holding", "freezes", "expired")


@pytest.fixture
def contenders(sdk, cluster, api, short_tmp_path, tmp_path):
    return Contenders(sdk.split("+"), cluster, api, short_tmp_path, tmp_path)


class Nemesis:
    """Injects the faults. All of the signals come from the thread that calls it."""

    def __init__(self, contenders, seed):
        self._contenders = contenders
        self._referee = contenders.referee
        self._random = random.Random(seed)
        self._thaws = {}

    def strike(self, number):
        is_long = number % LONG_FREEZE_EVERY == 0
        prefers_holder = is_long or self._random.random() < 0.5
        life = eventually(lambda: self._choose_victim(prefers_holder), "a victim")
        if is_long:
            self.freeze(life, TTL + 2)
        elif self._random.random() < 0.5:
            self.freeze(life, self._random.uniform(0, SHORT_FREEZE_MAX))
        else:
            self._referee.counts[life.kind, "kills"] += 1
            self._contenders.kill(life)

    def freeze(self, life, seconds):
        self._referee.counts[life.kind, "freezes"] += 1
        now = time.monotonic()
        if seconds > TTL:
            life.overdue = now + EXPIRY_AFTER_FREEZE_MIN, math.inf
        self._thaws[life] = now + seconds, seconds > TTL
        self._contenders.freeze(life)

    def thaw(self):
        """Thaw the workers that are due, and return whether that was all of them."""
        for life, (due, is_long) in list(self._thaws.items()):
            if due <= time.monotonic():
                del self._thaws[life]
                self._contenders.thaw(life)
                if is_long:
                    life.overdue = life.overdue[0], time.monotonic()
        return not self._thaws

    def _choose_victim(self, prefers_holder):
        self._contenders.assert_no_errors()
        self.thaw()
        lives = self._contenders.lives()
        if len(lives) <= self._contenders.size - RESTARTS_MAX:
            return None
        running = [each for each in lives if not each.is_frozen]
        holders = [each for each in self._referee.holders() if each in running]
        choices = holders if holders and prefers_holder else running
        return choices and self._random.choice(choices)


def await_grants(contenders, kinds):
    """Wait until every kind of worker has acquired another lock."""
    counts = contenders.referee.counts
    before = {kind: counts[kind, "grants"] for kind in kinds}

    def have_progressed():
        contenders.assert_no_errors()
        return all(counts[kind, "grants"] > before[kind] for kind in kinds)

    eventually(have_progressed, "a grant to every kind of worker")


def test_live_holders_never_overlap(contenders, sdk, pytestconfig, capsys):
    seed = pytestconfig.option.seed
    if seed is None:
        seed = random.randrange(10**6)
    with capsys.disabled():
        print(f"\nseed {seed}")
    kinds = [*sdk.split("+"), "gunicorn"]
    nemesis, referee = Nemesis(contenders, seed), contenders.referee
    with contenders:
        await_grants(contenders, kinds)
        for number in range(pytestconfig.option.faults):
            nemesis.strike(number)
            time.sleep(FAULT_INTERVAL)
            assert referee.overlaps + referee.other_violations == []
        eventually(nemesis.thaw, "the last freeze to end")
        await_grants(contenders, kinds)

    assert referee.overlaps + referee.other_violations == []
    assert referee.recoveries, "no holder was killed; use more faults"
    recovery = median(referee.recoveries)
    with capsys.disabled():
        print(" " * 14, *(f"{column:>13}" for column in COLUMNS))
        for kind in kinds:
            print(f"{kind:14}", *(f"{referee.counts[kind, c]:13}" for c in COLUMNS))
        print(f"median time from a holder's death to the next grant: {recovery:.2f} s")
    assert recovery < EXPIRY_AFTER_FREEZE_MIN, "dead holders were left to expire"


def test_false_proof_of_death_is_caught(contenders, api):
    """A forged socket makes the SDKs close a live holder's session."""
    scope = Session(api).scope
    nemesis, referee = Nemesis(contenders, seed=0), contenders.referee

    def frame_a_holder():
        contenders.assert_no_errors()
        if nemesis.thaw() and (holders := referee.holders()):
            nemesis.freeze(holders[0], WAIT_SECONDS)
            for session in api.get("sessions")["items"]:
                path = contenders.session_dir / "forged"
                with socket.socket(socket.AF_UNIX) as forgery:
                    forgery.bind(str(path))
                path.rename(path.with_name(socket_name(path, session["id"], scope)))
        return referee.overlaps and referee.other_violations

    with contenders:
        eventually(frame_a_holder, "an overlap and a lost lock")
