"""The processes: three storage nodes, three compute nodes that start and stop, and a proxy before them."""

import argparse
import contextlib
import fcntl
import os
import pathlib
import shlex
import signal
import time
from collections.abc import Callable, Iterator
from functools import cached_property

import harness
import pgbench
import psycopg
from contention.load import Connection, Failed
from harness.servers import POLL_SECONDS, Cluster, Process, Unfit, free_ports

NODES = (0, 1, 2)
# What takes longer hangs, also on a slow and busy machine.
PATIENCE_SECONDS = 120
# The default, without a line for each statement.
LOG = "info,quire::statement=off,openraft=error,foyer=error"


def name(node: int) -> str:
    return f"compute-{node + 1}"


def url(port: int) -> str:
    return f"postgres://quire@127.0.0.1:{port}/quire?sslmode=disable"


def wait_until(what: str, condition: Callable[[], bool]) -> float:
    """Returns the seconds that it took."""
    began = time.monotonic()
    while not condition():
        if time.monotonic() - began > PATIENCE_SECONDS:
            raise Failed(f"not within {PATIENCE_SECONDS} s: {what}")
        time.sleep(POLL_SECONDS)
    return time.monotonic() - began


class Stage(Cluster):
    """Between two parts only storage runs."""

    def __init__(self, args: argparse.Namespace) -> None:
        env = {"QUIRE_LOG": os.environ.get("QUIRE_LOG", LOG)}
        super().__init__(args.quire, args.work, args.logs, (args.work / "objects").as_uri(), env, len(NODES))
        self.args = args
        self.proxy = Process("proxy", args.logs / "proxy.log", [], env, stop_signal=signal.SIGINT)
        self.proxy_port = 0
        self.compute_flags: list[str] = []
        # Holds the process id of the node that the proxy has started, and is locked for as long as that runs.
        self.woken: pathlib.Path = args.work / "woken"
        self.woken.touch()

    def compute_command(self, node: int) -> list[str]:
        return [*super().compute_command(node), "--node-name", name(node)]

    def http(self, node: int) -> str:
        return f"http://127.0.0.1:{self.compute_port(node) + 1}"

    @property
    def proxy_url(self) -> str:
        return url(self.proxy_port)

    @property
    def proxy_http(self) -> str:
        return f"http://127.0.0.1:{self.proxy_port + 1}"

    def connect(self) -> Connection:
        """Through the proxy."""
        return psycopg.connect(self.proxy_url, autocommit=True, connect_timeout=PATIENCE_SECONDS)

    def prepare(self, *storage_flags: str, with_tpch: bool) -> None:
        """Starts storage, and loads it through a compute node."""
        self.start(*storage_flags)
        if with_tpch:
            harness.tool(self.quire, "tpch", "load", "--url", self.url, "--scale", f"{self.args.scale:g}")
        self.remove(*NODES)

    @cached_property
    def bank(self) -> pgbench.System:
        """pgbench's tables, made at the first call. It talks to the first compute node, which has to run."""
        system = pgbench.System("directly", url(self.compute_port(0)), pgbench.programs())
        system.init(self.args.branches)
        return system

    def add(self, *nodes: int) -> None:
        for node in nodes:
            self.computes[node].command = [*self.compute_command(node), *self.compute_flags]
            self.computes[node].start()
        for node in nodes:
            self.computes[node].wait_for(f"{self.http(node)}/readyz")

    def remove(self, *nodes: int) -> None:
        """SIGTERM to all at once, as Kubernetes does it. Each has to leave by itself."""
        children = {node: child for node in nodes if (child := self.computes[node].child)}
        for child in children.values():
            child.terminate()
        wait_until("nodes leave at SIGTERM", lambda: not any(self.computes[node].runs() for node in children))
        for node, child in children.items():
            if child.returncode:
                raise Failed(f"{name(node)} ends with status {child.returncode}:\n{self.computes[node].last_words()}")

    def kill(self, node: int) -> None:
        if child := self.computes[node].child:
            child.kill()
            child.wait()

    @contextlib.contextmanager
    def serving(
        self, *nodes: int, sleep_after: str = "", compute_flags: tuple[str, ...] = (), proxy_flags: tuple[str, ...] = ()
    ) -> Iterator[None]:
        """The proxy and these nodes. With `sleep_after`, the proxy itself starts and stops the first node."""
        self.compute_flags, self.proxy_port = list(compute_flags), free_ports(2)
        self.proxy.command = [str(self.quire), "proxy", "--storage", self.storage_addresses, *proxy_flags]
        self.proxy.command += ["--listen", f"127.0.0.1:{self.proxy_port}", "--http", f"127.0.0.1:{self.proxy_port + 1}"]
        if sleep_after:
            self.proxy.command += ["--sleep-after", sleep_after, *self.scaling_flags()]
        with contextlib.ExitStack() as stack:
            stack.callback(self.stop_woken)
            for process in [*self.computes, self.proxy]:
                stack.callback(process.stop)
            self.add(*nodes)
            self.proxy.start()
            self.proxy.wait_for(f"{self.proxy_http}/readyz")
            yield
            if not self.proxy.runs():
                raise Unfit(f"the proxy has ended:\n{self.proxy.last_words()}")

    def scaling_flags(self) -> list[str]:
        """A wake waits for the lock, and so for the end of a node that is still leaving."""
        woken, log = shlex.quote(str(self.woken)), shlex.quote(str(self.compute.log))
        node = shlex.join(self.compute_command(0))
        wake = f"exec 9>>{woken} && flock 9 && echo $$ >{woken} && exec {node} >>{log} 2>&1"
        sleep = f"flock --nonblock {woken} true || kill $(cat {woken})"
        return ["--wake-command", wake, "--sleep-command", sleep]

    def is_awake(self) -> bool:
        """Whether a process runs that the proxy has started."""
        with self.woken.open() as file:
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                return True
        return False

    def stop_woken(self) -> None:
        if self.is_awake():
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(self.woken.read_text()), signal.SIGINT)
            wait_until("the node that the proxy has started ends", lambda: not self.is_awake())
