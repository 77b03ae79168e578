"""The processes: three storage nodes, three compute nodes that start and stop, and a proxy before them."""

import argparse
import contextlib
import fcntl
import os
import pathlib
import shlex
import signal
from collections.abc import Iterator
from functools import cached_property

import harness
import pgbench
import psycopg
from harness import PATIENCE_SECONDS, QUIET, Cluster, Connection, Proxy, running, start_together, wait_until

NODES = (0, 1, 2)


def name(node: int) -> str:
    return f"compute-{node + 1}"


def url(port: int) -> str:
    return f"postgres://quire@127.0.0.1:{port}/quire?sslmode=disable"


class Stage(Cluster):
    """Between two parts only storage runs."""

    def __init__(self, args: argparse.Namespace, storage_flags: tuple[str, ...] = (), compute_nodes: int = len(NODES)) -> None:
        super().__init__(args.quire, args.work, args.logs, env=QUIET, compute_nodes=compute_nodes, storage_flags=storage_flags)
        self.args = args
        for node, process in enumerate(self.computes):
            process.command += ["--node-name", name(node)]
        self.proxy = Proxy(args.quire, self.storage_addresses, args.logs / "proxy.log")
        self.proxy.env |= QUIET
        self.proxy.stop_signal = signal.SIGINT
        # Holds the process id of the node that the proxy has started, and is locked for as long as that runs.
        self.woken: pathlib.Path = args.work / "woken"
        self.woken.touch()

    @property
    def proxy_url(self) -> str:
        return url(self.proxy.port)

    def connect(self) -> Connection:
        """Through the proxy."""
        return psycopg.connect(self.proxy_url, autocommit=True, connect_timeout=PATIENCE_SECONDS)

    def prepare(self, with_tpch: bool) -> None:
        """Loads storage through a compute node, and stops the compute nodes."""
        if with_tpch:
            harness.tool(self.quire, "tpch", "load", "--url", self.url, "--scale", f"{self.args.scale:g}")
        self.remove(*NODES)

    @cached_property
    def bank(self) -> pgbench.System:
        """pgbench's tables, made at the first call. It talks to the first compute node, which has to run."""
        return pgbench.bank("directly", url(self.compute.port), self.args.branches)

    def add(self, *nodes: int) -> None:
        start_together([self.computes[node] for node in nodes])

    def remove(self, *nodes: int) -> None:
        """SIGTERM to all at once, as Kubernetes does it. Each has to leave by itself."""
        leaving = [self.computes[node] for node in nodes if self.computes[node].child]
        for process in leaving:
            process.terminate()
        for process in leaving:
            process.ends(0)

    @contextlib.contextmanager
    def serving(
        self, *nodes: int, sleep_after: str = "", compute_flags: tuple[str, ...] = (), proxy_flags: tuple[str, ...] = ()
    ) -> Iterator[None]:
        """The proxy and these nodes. With `sleep_after`, the proxy itself starts and stops the first node."""
        self.proxy.flags = [*proxy_flags, *(["--sleep-after", sleep_after, *self.scaling_flags()] if sleep_after else [])]
        for process in self.computes:
            process.flags = compute_flags
        with contextlib.ExitStack() as stack:
            stack.callback(self.stop_woken)
            stack.enter_context(running(*self.computes))
            self.add(*nodes)
            stack.enter_context(self.proxy)
            yield
            self.proxy.require_running()

    def scaling_flags(self) -> list[str]:
        """A wake waits for the lock, and so for the end of a node that is still leaving."""
        woken, log = shlex.quote(str(self.woken)), shlex.quote(str(self.compute.log))
        node = shlex.join(self.compute.command)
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
