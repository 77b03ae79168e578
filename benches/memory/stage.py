"""TPC-H's tables in a cluster of one storage node and one compute node, and in DuckDB's file. Both outlive a run, and no part changes them."""

import argparse
import contextlib
import json
import os
import pathlib
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import harness
from harness import Cluster
from load import checksums
from tpch import engines, load, memory, schema
from tpch.compare import Row
from tpch.systems import Library, Lost, Quire

BRANCH = "changed"
# Loading is not measured. Without a limit, DuckDB takes most of the machine's memory for it.
LOAD_LIMIT_MIB = 4096


@dataclass(frozen=True)
class Settings(engines.Settings):
    limit_mib: int = LOAD_LIMIT_MIB


class Engine(engines.DuckDbFile):
    def __init__(self, settings: Settings) -> None:
        super().__init__(settings)
        self.connection.execute(f"SET memory_limit = '{settings.limit_mib}MiB'").fetchall()

    def load(self) -> dict[str, float]:
        return {"copy": self.copy_all()}

    def execute(self, sql: str) -> list[Any]:
        relation = self.connection.sql(sql)
        return [] if relation is None else list(relation.to_arrow_table().to_batches())


class DuckDb(Library):
    """Starts again when it was given up, so that one statement does not take the others with it."""

    def __init__(self, settings: Settings, seconds_max: float) -> None:
        super().__init__(settings, seconds_max, Engine)

    def run(self, sql: str) -> tuple[float, list[Row]]:
        try:
            return super().run(sql)
        except Lost:
            self.close()
            super().__init__(self.config, self.seconds_max, Engine)
            raise


def cluster_in(args: argparse.Namespace, folder: pathlib.Path, flags: Sequence[str], port: int = 0) -> Cluster:
    folder.mkdir(exist_ok=True)
    logs = args.logs / folder.name
    logs.mkdir(exist_ok=True)
    # Spill files go to a disk, as DuckDB's do: /tmp is memory on many machines.
    env = harness.QUIET | {"TMPDIR": str(args.work)}
    return Cluster(args.quire, folder, logs, env=env, compute_flags=flags, port=port, storage_nodes=1)


def limited_cluster(args: argparse.Namespace, folder: pathlib.Path, port: int = 0) -> Cluster:
    return cluster_in(args, folder, ["--memory-limit", f"{args.limit_mib}MiB"], port)


def session(args: argparse.Namespace, cluster: Cluster, database: str = "quire") -> Quire:
    """Its memory and its processor time are the compute node's."""
    url = f"{cluster.url.rpartition('/')[0]}/{database}"
    quire = Quire(url, args.work / "csv", {"compute": cluster.compute.pid}, args.timeout)
    # Only what asks for it is prepared. Without a threshold, psycopg prepares nothing at all.
    quire.connection.prepare_threshold = sys.maxsize
    return quire


@contextlib.contextmanager
def generated(args: argparse.Namespace, csv: pathlib.Path) -> Iterator[None]:
    """The tables as named pipes in `csv`, each to be read once. Files would take more of the disk than both databases."""
    csv.mkdir()
    for table in schema.TABLES:
        os.mkfifo(csv / f"{table}.csv")
    command = [args.quire, "tpch", "generate", "--scale", f"{args.scale:g}", "--out", csv]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL) as generator:
        try:
            yield
            harness.expect("the status of quire tpch generate", generator.wait(), 0)
        finally:
            generator.kill()
            shutil.rmtree(csv)


def load_both(args: argparse.Namespace, data: pathlib.Path) -> int:
    """Returns the storage node's port, which its log remembers."""
    csv = args.work / "csv"
    with generated(args, csv), contextlib.closing(DuckDb(Settings("duckdb-file", args.threads, csv, data), args.timeout)) as duckdb:
        print(f"load: DuckDB: {load.shown(duckdb.load())}", flush=True)
    with generated(args, csv), cluster_in(args, data / "quire", []) as cluster, contextlib.closing(session(args, cluster)) as quire:
        print(f"load: Quire: {load.shown(quire.load())}", flush=True)
        cluster.wait_sealed(load.REST_SECONDS_MAX)
        memory.rest(cluster.pids, load.REST_SECONDS_MAX)
    return cluster.port


def loaded_port(args: argparse.Namespace, data: pathlib.Path) -> int:
    """Loads the data unless an earlier run has."""
    note = data / "loaded.json"
    if not note.exists():
        data.mkdir(parents=True, exist_ok=True)
        harness.require(not any(data.iterdir()), f"{data} is not empty, and has no complete load")
        note.write_text(json.dumps({"scale": args.scale, "port": load_both(args, data)}))
    loaded = json.loads(note.read_text())
    harness.expect(f"the scale of the data in {data}", loaded["scale"], args.scale)
    return int(loaded["port"])


@dataclass(frozen=True)
class Pair:
    quire: Quire
    duckdb: DuckDb


@dataclass(frozen=True)
class Stage:
    args: argparse.Namespace
    data: pathlib.Path
    cluster: Cluster

    @contextlib.contextmanager
    def pair(self, database: str = "quire", folder: pathlib.Path | None = None) -> Iterator[Pair]:
        settings = Settings("duckdb-file", self.args.threads, self.data, folder or self.data, self.args.limit_mib)
        with (
            contextlib.closing(session(self.args, self.cluster, database)) as quire,
            contextlib.closing(DuckDb(settings, self.args.timeout)) as duckdb,
        ):
            yield Pair(quire, duckdb)

    @contextlib.contextmanager
    def copies(self) -> Iterator[Pair]:
        """A branch of Quire's database and a copy of DuckDB's file, in which changes can commit."""
        drop = f"DROP DATABASE IF EXISTS {BRANCH} WITH (FORCE)"
        harness.psql(self.cluster.url, drop, f"CREATE DATABASE {BRANCH} TEMPLATE quire")
        with harness.folder("memory-copy") as folder:
            copy = shutil.copy(self.data / "tpch.duckdb", folder)
            # Or DuckDB's first commit would wait for the copy to reach the disk.
            harness.output("sync", copy)
            with self.pair(BRANCH, folder) as pair:
                yield pair
        harness.psql(self.cluster.url, drop)

    def warm_up(self, pair: Pair) -> None:
        """Reads every column of the large tables."""
        for _ in range(self.args.warm_ups):
            for table in ("orders", "lineitem"):
                pair.quire.run(checksums(table))
                pair.duckdb.run(checksums(table))

    def rest(self) -> None:
        memory.rest(self.cluster.pids, load.REST_SECONDS_MAX)


@contextlib.contextmanager
def staged(args: argparse.Namespace) -> Iterator[Stage]:
    data = args.data or args.work / "data"
    with limited_cluster(args, data / "quire", loaded_port(args, data)) as cluster:
        yield Stage(args, data, cluster)
