"""Failures, and waits with a bound."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")


class Failure(SystemExit):
    """Ends the script with a message. The cluster prints its logs before that."""


def wait_for(what: str, condition: Callable[[], T | None], seconds: float = 300) -> T:
    """The first true result of `condition`. If that raises a Failure, such as a failed command, it is asked again."""
    end = time.monotonic() + seconds
    while True:
        try:
            result = condition()
            if result:
                return result
            last = repr(result)
        except Failure as failure:
            last = str(failure)
        if time.monotonic() > end:
            raise Failure(f"waited {seconds:.0f} s in vain for {what}; the last result: {last}")
        time.sleep(0.5)


def tail(text: str, lines: int = 15) -> str:
    return "\n".join(line[:400] for line in text.splitlines()[-lines:])
