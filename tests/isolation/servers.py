"""New, empty servers for a run. Each function yields the ports that take SQL."""

import contextlib
import pathlib
import tempfile
from collections.abc import Iterator

from clients.servers import SCRATCH, Postgres, Server, started
from harness.servers import Cluster, free_ports, running


@contextlib.contextmanager
def scratch() -> Iterator[pathlib.Path]:
    with tempfile.TemporaryDirectory(prefix="quire-isolation-", dir=SCRATCH, ignore_cleanup_errors=True) as folder:
        yield pathlib.Path(folder)


@contextlib.contextmanager
def quire(program: pathlib.Path, compute_nodes: int, logs: pathlib.Path) -> Iterator[list[int]]:
    """Three storage nodes and the compute nodes, each in a process of its own."""
    with scratch() as work:
        objects = work / "objects"
        objects.mkdir()
        cluster = Cluster(program, work, logs, objects.as_uri(), compute_nodes=compute_nodes)
        with running(cluster):
            cluster.start()
            yield [cluster.compute_port(node) for node in range(compute_nodes)]


@contextlib.contextmanager
def postgres(logs: pathlib.Path) -> Iterator[list[int]]:
    kind, port = Postgres(), free_ports(1)
    with scratch() as work:
        process = kind.start(work, port, logs / "postgres.log", None)
        with running(process):
            started(Server(kind.name, port), process)
            yield [port]
