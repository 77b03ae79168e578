"""Running programs, and waiting for what they bring about."""

import pathlib
import subprocess
from collections.abc import Callable

import harness
from harness import Failed

# A rolling restart on two busy cores takes two minutes.
PATIENCE_SECONDS = 300
POLL_SECONDS = 0.5

Word = str | pathlib.Path


def run(*command: Word, stdin: str = "") -> str:
    """Returns the output of a program that must succeed."""
    return harness.output(*command, stdin=stdin, timeout=2 * PATIENCE_SECONDS).strip()


def start(log: pathlib.Path, *command: Word) -> subprocess.Popen[bytes]:
    """Starts a program in the background. At the latest it ends with the namespaces."""
    with log.open("wb") as output:
        return subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=output, stderr=output)


def await_cluster(what: str, holds: Callable[[], object]) -> None:
    """Asks until the answer is true. A command that fails counts as no."""
    harness.wait_until(what, holds, PATIENCE_SECONDS, POLL_SECONDS, tolerated=(Failed,))


def certificate(stem: pathlib.Path, names: str) -> tuple[pathlib.Path, pathlib.Path]:
    """Makes a certificate that signs itself, and its key."""
    return harness.certificate(stem, names, "-addext", "basicConstraints=critical,CA:FALSE")
