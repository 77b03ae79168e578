"""The one module that starts Quire and PostgreSQL: single nodes, `quire dev`, clusters, and PostgreSQL with or without standbys."""

import contextlib
import os
import pathlib
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence

from .checks import Failed, wait_until
from .metrics import GAUGE_SECONDS, Metrics, page
from .packages import PGVECTOR, conda_postgres, postgres_programs
from .processes import HOST, Process, Service, certificate, free_ports, output, running
from .sql import psql

STORAGE_NODES = (1, 2, 3)
# The default filter of a node's log, without a line for each statement.
QUIET = {"QUIRE_LOG": os.environ.get("QUIRE_LOG", "info,quire::statement=off,openraft=error,foyer=error")}
# A compute node that does not load the pages of its group when it starts.
COLD = {"QUIRE_WARM_UP_TIME": "0s"}
# A compute node that commits no usage, for measurements that count segments or wait for seals.
UNMETERED = {"QUIRE_USAGE_HISTORY": "0s"}
# A compute node commits the usage of a statement up to so long after it.
USAGE_SECONDS = 60


class Node(Process):
    """One process of Quire, named after its log. It listens at `port`, and by default serves HTTP at the next."""

    def __init__(self, quire: pathlib.Path, role: str, log: pathlib.Path, *flags: object, port: int = 0, http_port: int = 0) -> None:
        self.port = port or free_ports(2)
        self.http_port = http_port or self.port + 1
        self.address, self.http = f"{HOST}:{self.port}", f"{HOST}:{self.http_port}"
        self.url = f"postgres://quire@{self.address}/quire"
        command = [quire, role, "--listen", self.address, "--http", self.http, *flags]
        super().__init__(log.stem, log, command, ready_url=f"http://{self.http}/readyz")

    def metrics(self) -> Metrics:
        return Metrics.of([page(f"http://{self.http}/metrics")])


class Voter(Node):
    """A storage node. `peers` has the port at which the others find each node, by its id."""

    def __init__(
        self, quire: pathlib.Path, node: int, peers: Mapping[int, int], log: pathlib.Path, *flags: object, port: int, http_port: int = 0
    ) -> None:
        addresses = ",".join(f"{peer}={HOST}:{at}" for peer, at in peers.items())
        super().__init__(quire, "storage", log, "--node-id", node, "--peers", addresses, *flags, port=port, http_port=http_port)


class Compute(Node):
    def __init__(self, quire: pathlib.Path, storage: str, log: pathlib.Path, *flags: object) -> None:
        super().__init__(quire, "compute", log, "--storage", storage, *flags)


class Proxy(Node):
    def __init__(self, quire: pathlib.Path, storage: str, log: pathlib.Path, *flags: object) -> None:
        super().__init__(quire, "proxy", log, "--storage", storage, *flags)


class PageServer(Node):
    def __init__(self, quire: pathlib.Path, storage: str, object_store: str, log: pathlib.Path, *flags: object) -> None:
        super().__init__(quire, "pages", log, "--storage", storage, "--object-store", object_store, *flags)


class Served:
    """What a measurement asks of storage nodes that run."""

    storage_nodes = len(STORAGE_NODES)

    def storage_metrics(self) -> Metrics:
        raise NotImplementedError

    def wait_sealed(self, seconds_max: float) -> float:
        """Until all rows are in segments. A node that has not yet said how many rows it has may have any.

        The rows of `quire_usage` come later than those of the last statement, so the limit is that much longer.
        """

        def delta_rows() -> list[float]:
            return self.storage_metrics().values("quire_storage_delta_rows")

        time.sleep(GAUGE_SECONDS)
        sealed = [0] * self.storage_nodes
        limit = seconds_max + USAGE_SECONDS
        return GAUGE_SECONDS + wait_until("all rows are in segments", lambda: delta_rows() == sealed, limit, 1, details=delta_rows)


class Dev(Node, Served):
    """`quire dev`: storage nodes, by default three, and a compute node in one process."""

    def __init__(self, quire: pathlib.Path, data: pathlib.Path, log: pathlib.Path, *flags: object, storage_port: int = 0) -> None:
        self.storage_port = storage_port or free_ports(len(STORAGE_NODES))
        self.storage = f"{HOST}:{self.storage_port}"
        super().__init__(quire, "dev", log, "--data-dir", data, "--storage-listen", self.storage, *flags)

    def storage_metrics(self) -> Metrics:
        return self.metrics()


class Serve(Node):
    """`quire serve` with its segments and its log in the store at a URL. Each start deletes the data directory first."""

    def __init__(self, quire: pathlib.Path, data: pathlib.Path, store: str, log: pathlib.Path, *flags: object) -> None:
        self.data = data
        super().__init__(quire, "serve", log, "--data-dir", data, "--object-store", store, "--log-store", store, *flags)

    def launch(self) -> None:
        shutil.rmtree(self.data, ignore_errors=True)
        super().launch()


class Cluster(Service, Served):
    """Storage nodes, usually three, and compute nodes, usually one. `work` holds their data, by default also the object store.

    The log knows its members by their addresses, so a cluster on earlier data needs the earlier `port`.
    The storage nodes find each other at the three ports from `dialled_port` on, if there are links between them.
    """

    def __init__(
        self,
        quire: pathlib.Path,
        work: pathlib.Path,
        logs: pathlib.Path,
        object_store: str = "",
        env: Mapping[str, str] | None = None,
        compute_nodes: int = 1,
        storage_flags: Sequence[str] = (),
        compute_flags: Sequence[str] = (),
        port: int = 0,
        dialled_port: int = 0,
        storage_nodes: int = len(STORAGE_NODES),
    ) -> None:
        self.quire, self.work, self.logs = quire, work, logs
        self.object_store = object_store or (work / "objects").as_uri()
        self.storage_nodes = storage_nodes
        self.port = port or free_ports(storage_nodes)
        peers = {node: (dialled_port or self.port) + node - 1 for node in range(1, storage_nodes + 1)}
        self.storage: list[Voter] = []
        for node in peers:
            data, log = ["--data-dir", self.data_dir(node), "--object-store", self.object_store], logs / f"storage-{node}.log"
            self.storage.append(Voter(quire, node, peers, log, *data, *storage_flags, port=self.port + node - 1, http_port=free_ports(1)))
        self.storage_addresses = ",".join(voter.address for voter in self.storage)
        self.computes: list[Compute] = []
        for node in range(compute_nodes):
            log = logs / (f"compute-{node + 1}.log" if node else "compute.log")
            self.computes.append(Compute(quire, self.storage_addresses, log, "--cache-dir", self.cache_dir(node), *compute_flags))
        for process in self.nodes:
            process.env |= env or {}

    @property
    def nodes(self) -> list[Node]:
        return [*self.storage, *self.computes]

    @property
    def compute(self) -> Compute:
        return self.computes[0]

    @property
    def url(self) -> str:
        return self.compute.url

    @property
    def urls(self) -> list[str]:
        return [node.url for node in self.computes]

    @property
    def pids(self) -> dict[str, int]:
        return {process.name: process.pid for process in self.nodes}

    def data_dir(self, node: int) -> pathlib.Path:
        return self.work / f"storage-{node}"

    def cache_dir(self, node: int) -> pathlib.Path:
        return self.work / f"compute-{node + 1}"

    def start(self) -> None:
        start_together(self.storage)
        start_together(self.computes)

    def stop(self) -> None:
        """Compute first, as a user would. All are stopped, whatever one of them does."""
        with running(*self.nodes):
            pass

    def empty_caches(self) -> None:
        """Of stopped nodes: what docs/operating/running.md says may be deleted."""
        caches = [self.cache_dir(node) for node in range(len(self.computes))]
        for directory in [*caches, *(self.data_dir(node) / "pages" for node in STORAGE_NODES)]:
            shutil.rmtree(directory, ignore_errors=True)

    def replace_compute(self) -> None:
        """Restarts the first compute node without its cache, and without a warm-up that would fill it again."""
        self.compute.stop()
        shutil.rmtree(self.cache_dir(0))
        self.compute.env |= COLD
        self.compute.start()

    def storage_metrics(self) -> Metrics:
        return Metrics.of(page(f"http://{voter.http}/metrics") for voter in self.storage)

    def leader(self) -> Voter:
        for voter in self.storage:
            if voter.metrics().total("quire_storage_leader"):
                return voter
        raise Failed("no voter leads")


def start_together(nodes: Sequence[Process]) -> None:
    for node in nodes:
        node.launch()
    for node in nodes:
        node.wait_ready()


class Postgres(Process):
    """One server with its data in `work`. It refuses to run as root: there it runs as the user postgres.

    `initdb` has further options of that program, which replace earlier ones.
    """

    def __init__(
        self,
        work: pathlib.Path,
        logs: pathlib.Path,
        name: str = "postgres",
        settings: Mapping[str, object] | None = None,
        copy_of: "Postgres | None" = None,
        bin: pathlib.Path | None = None,
        user: str = "postgres",
        initdb: Sequence[str] = (),
    ) -> None:
        self.bin, self.port, self.data = bin or postgres_programs(), free_ports(1), work / name
        self.url = f"postgres://{user}@{HOST}:{self.port}/postgres"
        self.data.mkdir()
        # The server stays in the directory where it was called. setpriv becomes the program, so that our signals reach it.
        self.within: list[object] = ["env", "-C", self.data]
        if os.geteuid() == 0:
            shutil.chown(self.data, "postgres", "postgres")
            work.chmod(0o711)
            self.within += ["setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups"]
        given = {"port": self.port, "listen_addresses": HOST, "unix_socket_directories": ""} | dict(settings or {})
        if copy_of:
            output(*self.within, "cp", "-a", copy_of.data / "data", "data")
        else:
            sync = ["--no-sync"] if given.get("fsync") == "off" else []
            output(*self.within, self.bin / "initdb", "-D", "data", "-U", user, "--auth=trust", "-E", "UTF8", "--locale=C", *sync, *initdb)
        options = [word for key, value in given.items() for word in ("-c", f"{key}={value}")]
        # SIGINT is the fast shutdown. At SIGTERM the server would wait for its sessions.
        super().__init__(name, logs / f"{name}.log", [*self.within, self.bin / "postgres", "-D", "data", *options], stop_signal=signal.SIGINT)

    def is_ready(self) -> bool:
        return subprocess.run([self.bin / "pg_isready", "-q", "-h", HOST, "-p", str(self.port)], check=False).returncode == 0


@contextlib.contextmanager
def with_pgvector(work: pathlib.Path, logs: pathlib.Path, settings: Mapping[str, object]) -> Iterator[Postgres]:
    """Gives a running PostgreSQL 18 on which `CREATE EXTENSION vector` works. Its `bin` also has psql and pg_dump."""
    with conda_postgres(PGVECTOR) as programs, Postgres(work, logs, "pgvector", settings, bin=programs) as server:
        yield server


class Replicated(Service):
    """A primary and two standbys: a commit is on the disk of the primary and of one standby before it is acknowledged, two of three as in Quire."""

    STANDBYS = (1, 2)
    FOLLOWING = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming' AND sync_state = 'quorum'"

    def __init__(self, work: pathlib.Path, logs: pathlib.Path, settings: Mapping[str, object], tls: bool) -> None:
        names = ", ".join(f"standby_{n}" for n in self.STANDBYS)
        given = dict(settings) | {"synchronous_standby_names": f"ANY 1 ({names})", "ssl": "on" if tls else "off"}
        self.primary = Postgres(work, logs, "primary", given)
        self.url = self.primary.url
        if tls:
            self.certificate, self.key = certificate(self.primary.data / "data/server", f"IP:{HOST}")
            shutil.chown(self.key, self.primary.data.owner())
        self.standbys = [self.standby(work, logs, settings, number) for number in self.STANDBYS]

    def standby(self, work: pathlib.Path, logs: pathlib.Path, settings: Mapping[str, object], number: int) -> Postgres:
        """A copy of the new, stopped primary."""
        primary = f"host=127.0.0.1 port={self.primary.port} user=postgres sslmode=disable application_name=standby_{number}"
        made = Postgres(work, logs, f"standby-{number}", dict(settings) | {"primary_conninfo": primary}, copy_of=self.primary)
        output(*made.within, "touch", "data/standby.signal")
        return made

    def is_whole(self) -> bool:
        """Whether both standbys follow the primary without a break, so that a commit can be on the disk of either."""
        return psql(self.url, self.FOLLOWING) == [str(len(self.STANDBYS))]

    def start(self) -> None:
        for standby in self.standbys:
            standby.launch()
        self.primary.start()
        self.primary.until("both standbys follow", self.is_whole)

    def stop(self) -> None:
        """The standbys last, so that a commit which waits for one ends."""
        with running(*self.standbys, self.primary):
            pass
