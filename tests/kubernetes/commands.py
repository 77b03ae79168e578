"""Running programs, and waiting for what they bring about."""

import pathlib
import subprocess
import time
from collections.abc import Callable

from clients.servers import Failed

# A rolling restart on two busy cores takes two minutes.
PATIENCE_SECONDS = 300
POLL_SECONDS = 0.5
LAST_CHARACTERS = 2000

Word = str | pathlib.Path


def run(*command: Word, stdin: str = "") -> str:
    """Returns the output of a program that must succeed."""
    words = [str(word) for word in command]
    try:
        done = subprocess.run(words, input=stdin, capture_output=True, text=True, timeout=2 * PATIENCE_SECONDS, check=False)
    except (FileNotFoundError, subprocess.TimeoutExpired) as error:
        raise Failed(str(error)) from error
    if done.returncode != 0:
        raise Failed(f"{' '.join(words)}: {(done.stdout + done.stderr).strip()[-LAST_CHARACTERS:]}")
    return done.stdout.strip()


def start(log: pathlib.Path, *command: Word) -> subprocess.Popen[bytes]:
    """Starts a program in the background. At the latest it ends with the namespaces."""
    with log.open("wb") as output:
        return subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=output, stderr=output)


def wait_until(what: str, holds: Callable[[], object]) -> None:
    """Asks until the answer is true. A command that fails counts as no."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    last_error = ""
    while time.monotonic() < deadline:
        try:
            if holds():
                return
        except Failed as error:
            last_error = f": {error}"
        time.sleep(POLL_SECONDS)
    raise Failed(f"waited {PATIENCE_SECONDS} s until {what}{last_error}")


def certificate(stem: pathlib.Path, names: str) -> tuple[pathlib.Path, pathlib.Path]:
    """Makes a certificate that signs itself, and its key."""
    crt, key = stem.with_suffix(".crt"), stem.with_suffix(".key")
    subject = ["-subj", f"/CN={stem.name}", "-addext", f"subjectAltName={names}", "-addext", "basicConstraints=critical,CA:FALSE"]
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "90", "-out", crt, "-keyout", key, *subject)
    return crt, key
