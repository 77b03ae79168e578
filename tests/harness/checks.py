"""How a suite or a benchmark fails, and how it waits."""

import pathlib
import re
import time
from collections import Counter
from collections.abc import Callable

# What takes longer hangs, also on a slow and busy machine.
PATIENCE_SECONDS = 120
POLL_SECONDS = 0.05
# Gitea writes its levels as [E] and [F].
LOGGED_ERROR = re.compile(r"\b(ERROR|CRITICAL|FATAL|Traceback)\b|\[[EF]\]")


class Failed(Exception):
    """A check does not hold, or a program does not do what it was started for."""


def require(condition: object, complaint: str) -> None:
    if not condition:
        raise Failed(complaint)


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise Failed(f"{what}: expected {expected!r}, found {found!r}")


def wait_until(
    what: str,
    holds: Callable[[], object],
    seconds_max: float = PATIENCE_SECONDS,
    pause_seconds: float = POLL_SECONDS,
    tolerated: tuple[type[Exception], ...] = (),
    details: Callable[[], object] = str,
) -> float:
    """Returns the seconds that it took. A tolerated error counts as no. A failure shows the last such error, and the details."""
    began, last_error = time.monotonic(), ""
    while True:
        try:
            if holds():
                return time.monotonic() - began
        except tolerated as error:
            last_error = f"; last error: {error}"
        if time.monotonic() - began > seconds_max:
            raise Failed(f"not within {seconds_max:.0f} s: {what}{last_error}\n{details()}".strip())
        time.sleep(pause_seconds)


def logged_errors(logs: pathlib.Path, harmless: str | None = None) -> list[str]:
    lines = ((log.name, line) for log in sorted(logs.glob("*.log")) for line in log.read_text(errors="replace").splitlines())
    return [f"{name}: {line}" for name, line in lines if LOGGED_ERROR.search(line) and not (harmless and harmless in line)]


def summary(counts: Counter[str]) -> str:
    return ", ".join(f"{count:,} {name}" for name, count in counts.most_common())
