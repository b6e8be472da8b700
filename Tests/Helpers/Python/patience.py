"""The one time limit of tests in Python, and their wait for a condition."""

import time
from collections.abc import Callable
from typing import TypeVar

# Seconds that a test waits for a condition before it fails, as `patience` in Swift. Only a failing test waits that
# long, so the limit is far above what a busy machine needs.
PATIENCE: int = 180

T = TypeVar("T")


def wait_for(condition: Callable[[], T | None]) -> T:
    """Polls until the condition returns something true, and returns that. An OSError counts as false, since a member
    refuses connections while it starts. Raises TimeoutError after PATIENCE."""
    end = time.monotonic() + PATIENCE
    while True:
        is_late = time.monotonic() >= end
        failure: OSError | None = None
        try:
            if result := condition():
                return result
        except OSError as error:
            failure = error
        if is_late:
            raise TimeoutError(f"a condition has not come true in {PATIENCE} s") from failure
        time.sleep(0.05)
