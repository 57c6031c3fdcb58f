"""How a story waits: for an event with `wait_until`, and for time with `sleep_at_least`.

All stories share one limit. It only ends a story that hangs, so it is far longer than anything takes on a busy machine. A story
that checks that nothing happens may wait less.
"""

import os
import threading
import time

PATIENCE_SECONDS = 180

# Client programs are told by this variable of their environment.
VARIABLE = "PATIENCE_SECONDS"


def environment():
    """The environment of a client program."""
    return {**os.environ, VARIABLE: str(PATIENCE_SECONDS)}


def wait_until(holds, what="what the story waits for did not happen", pause_seconds=0.05, limit_seconds=PATIENCE_SECONDS):
    """Waits until `holds()` is true, or fails with `what`. Returns what `holds()` gave."""
    deadline = time.monotonic() + limit_seconds
    while not (found := holds()):
        assert time.monotonic() < deadline, f"{what} within {limit_seconds} s"
        time.sleep(pause_seconds)
    return found


def sleep_at_least(seconds: float, reason: str, *, unless: threading.Event | None = None) -> bool:
    """Lets this much time pass, or any longer time on a busy machine. The caller must be correct in either case.

    `reason` says why time itself must pass. A negative time has passed already. The event `unless` ends the sleep early, so
    that a thread in the background can stop. Returns False if that event is set.
    """
    if not reason.strip():
        raise ValueError("a sleep needs a reason")

    stop = unless or threading.Event()
    return not stop.wait(max(0, seconds))
