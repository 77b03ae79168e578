"""Programs that run in the background or to their end, and the ports and folders that they use."""

import contextlib
import fcntl
import functools
import http.client
import os
import pathlib
import random
import shutil
import signal
import socket
import socketserver
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import IO, Protocol, Self

from .checks import PATIENCE_SECONDS, POLL_SECONDS, Failed, expect, wait_until
from .metrics import page

HOST = "127.0.0.1"
CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache", "quire")
# A node lets requests under way go on for 5 s, then writes its cache out.
STOP_SECONDS_MAX = 30.0
# The largest loads and installations take minutes.
OUTPUT_SECONDS_MAX = 3600.0
# A failure shows so much of a log, or of a program's output.
LAST_LINES = 20
LAST_CHARACTERS = 2000
# The ports that this program has handed out. Their servers may not listen yet.
taken_ports: set[int] = set()


@functools.cache
def port_locks() -> IO[str]:
    """A program locks the byte at each port's number until it ends, so that suites which run side by side never share a port."""
    CACHE.mkdir(parents=True, exist_ok=True)
    return (CACHE / "ports.lock").open("w")


def free_ports(count: int) -> int:
    """The first of so many consecutive free ports, below those that the kernel gives to outgoing connections."""
    for first in random.sample(range(15000, 32000 - count), 1000):
        ports = range(first, first + count)
        if taken_ports.isdisjoint(ports):
            # A port that is locked or in use raises the error.
            with contextlib.suppress(OSError):
                fcntl.lockf(port_locks(), fcntl.LOCK_EX | fcntl.LOCK_NB, count, first)
                for port in ports:
                    socket.create_server((HOST, port)).close()
                taken_ports.update(ports)
                return first
    raise Failed("no free ports")


class Service:
    """Runs for as long as a `with` block does."""

    def start(self) -> None:
        raise NotImplementedError

    def stop(self) -> None:
        raise NotImplementedError

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


class Process(Service):
    """A program in a session of its own, so that Ctrl-C does not reach it before we say so. Each start appends to its log."""

    # The limit of each wait for it.
    seconds_max: float = PATIENCE_SECONDS

    def __init__(
        self,
        name: str,
        log: pathlib.Path,
        command: Iterable[object],
        env: Mapping[str, str] | None = None,
        stop_signal: int = signal.SIGTERM,
        ready_url: str = "",
    ) -> None:
        self.name, self.log, self.command, self.stop_signal = name, log, [str(word) for word in command], stop_signal
        self.env = os.environ | dict(env or {})
        self.ready_url = ready_url
        # They follow the command, and may change from one start to the next.
        self.flags: Iterable[str] = ()
        self.child: subprocess.Popen[bytes] | None = None
        log.write_bytes(b"")

    def launch(self) -> None:
        with self.log.open("ab") as log:
            self.child = subprocess.Popen(
                [*self.command, *self.flags], stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self.env, start_new_session=True
            )

    def is_ready(self) -> bool:
        with contextlib.suppress(OSError, http.client.HTTPException):
            if self.ready_url:
                page(self.ready_url)
            return True
        return False

    def wait_ready(self) -> None:
        self.until("is ready", self.is_ready)

    def start(self) -> None:
        self.launch()
        self.wait_ready()

    def restart(self) -> None:
        self.stop()
        self.start()

    def runs(self) -> bool:
        return self.child is not None and self.child.poll() is None

    def require_running(self) -> None:
        if not self.runs():
            raise Failed(f"{self.name} has ended by itself:\n{self.last_words()}")

    @property
    def pid(self) -> int:
        return self.child.pid if self.child else 0

    def said(self) -> str:
        return self.log.read_text(errors="replace")

    def last_words(self) -> str:
        return "\n".join(self.said().splitlines()[-LAST_LINES:])

    def until(self, what: str, holds: Callable[[], object]) -> None:
        """Waits for a condition, and fails at once if the process has ended without it."""

        def has_reached() -> bool:
            ran = self.runs()
            if not (reached := bool(holds())) and not ran:
                raise Failed(f"{self.name} has ended before {what!r}:\n{self.last_words()}")
            return reached

        wait_until(f"{self.name}: {what}", has_reached, self.seconds_max, pause_seconds=0.02, details=self.last_words)

    def says(self, text: str) -> Self:
        self.until(text, lambda: text in self.said())
        return self

    def ends(self, status: int, *texts: str) -> str:
        """Waits for its end with this exit status and these texts in its log. Returns the log."""
        self.until("its end", lambda: not self.runs())
        expect(f"{self.last_words()}\nexit status of {self.name}", self.child and self.child.returncode, status)
        for text in texts:
            self.says(text)
        return self.said()

    def terminate(self) -> None:
        assert self.child, "it was started"
        self.child.terminate()

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        self.require_running()
        os.kill(self.pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(self.pid, signal.SIGCONT)

    def kill(self) -> None:
        self.require_running()
        assert self.child, "it runs"
        self.child.kill()
        self.child.wait()

    def stop(self) -> None:
        child, self.child = self.child, None
        if child is None:
            return
        child.send_signal(self.stop_signal)
        try:
            child.wait(STOP_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            child.kill()
            child.wait()
            raise Failed(f"{self.name} did not stop within {STOP_SECONDS_MAX:.0f} s and was killed") from None


class Stoppable(Protocol):
    def stop(self) -> None: ...


@contextlib.contextmanager
def running(*processes: Stoppable) -> Iterator[None]:
    """Stops them in the end, the last one first, whether started or not."""
    with contextlib.ExitStack() as stack:
        for process in processes:
            stack.callback(process.stop)
        yield


@contextlib.contextmanager
def in_thread(server: socketserver.TCPServer) -> Iterator[int]:
    """Serves in a thread of this program, and gives the port."""
    with server:
        threading.Thread(target=server.serve_forever, args=(POLL_SECONDS,), daemon=True).start()
        try:
            yield server.socket.getsockname()[1]
        finally:
            server.shutdown()


def output(
    *command: object,
    cwd: pathlib.Path | None = None,
    env: Mapping[str, str] | None = None,
    stdin: str = "",
    timeout: float = OUTPUT_SECONDS_MAX,
) -> str:
    """Runs a program that must succeed, and returns its output. `env` adds to the environment."""
    words, environment = [str(word) for word in command], os.environ | dict(env or {})
    try:
        done = subprocess.run(words, cwd=cwd, env=environment, input=stdin, capture_output=True, text=True, timeout=timeout, check=False)
    except FileNotFoundError as error:
        raise Failed(f"{words[0]} is not installed") from error
    except subprocess.TimeoutExpired as error:
        raise Failed(str(error)) from error
    if done.returncode:
        raise Failed(f"status {done.returncode} from {' '.join(words)}\n{(done.stdout + done.stderr).strip()[-LAST_CHARACTERS:]}")
    return done.stdout


def certificate(stem: pathlib.Path, names: str, *options: str) -> tuple[pathlib.Path, pathlib.Path]:
    """Makes a certificate that signs itself, and its key. The options are those of `openssl req`."""
    crt, key = stem.with_suffix(".crt"), stem.with_suffix(".key")
    subject = ["-subj", f"/CN={stem.name}", "-addext", f"subjectAltName={names}"]
    output("openssl", "req", "-x509", "-nodes", "-days", 90, "-out", crt, "-keyout", key, *subject, *options)
    return crt, key


def tool(quire: pathlib.Path, *arguments: object) -> None:
    """A command of the program that must succeed, such as `tpch load`."""
    status = subprocess.run([str(quire), *map(str, arguments)], check=False, stdin=subprocess.DEVNULL).returncode
    if status:
        raise Failed(f"quire {' '.join(map(str, arguments[:2]))} ended with status {status}")


@contextlib.contextmanager
def folder(name: str) -> Iterator[pathlib.Path]:
    """For data, on a disk: /tmp is memory on many machines. It goes in the end, unless KEEP=1."""
    made = pathlib.Path(tempfile.mkdtemp(prefix=f"quire-{name}.", dir=os.environ.get("TMPDIR", "/var/tmp")))
    try:
        yield made
    finally:
        if os.environ.get("KEEP") == "1":
            print(f"data kept: {made}")
        else:
            shutil.rmtree(made, ignore_errors=True)
