"""A cluster of Quire and a DuckDB in this process, with the same tables."""

import argparse
import contextlib
import dataclasses
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import duckdb
import harness
import psycopg
from tpch import memory, schema
from tpch.load import REST_SECONDS_MAX


@dataclasses.dataclass(frozen=True)
class Table:
    columns: str
    # DuckDB's expressions for the columns, over the row's number `i`.
    values: str
    rows: int


@dataclasses.dataclass(frozen=True)
class Stage:
    cluster: harness.Cluster
    peer: duckdb.DuckDBPyConnection

    def connect(self) -> harness.Connection:
        return psycopg.connect(self.cluster.url, autocommit=True, prepare_threshold=None)


def load(args: argparse.Namespace, stage: Stage, name: str, table: Table) -> None:
    create, file = f"CREATE TABLE {name} ({table.columns})", args.work / f"{name}.parquet"
    stage.peer.execute(f"{create}; INSERT INTO {name} SELECT {table.values} FROM range({table.rows}) AS r (i)")
    stage.peer.table(name).write_parquet(str(file))
    with stage.connect() as quire:
        quire.execute(create)
        with quire.cursor().copy(f"COPY {name} FROM STDIN (FORMAT parquet)") as copy:
            for piece in schema.rows_of_file(file):
                copy.write(piece)
        quire.execute(f"ANALYZE {name}")
    file.unlink()


@contextlib.contextmanager
def staged(args: argparse.Namespace, tables: Mapping[str, Table]) -> Iterator[Stage]:
    # Spill files go to a disk: /tmp is memory on many machines.
    env = harness.QUIET | {"TMPDIR": str(args.work)}
    with (
        harness.Cluster(args.quire, args.work, args.logs, env=env, storage_flags=["--seal-age", "1s"], storage_nodes=1) as cluster,
        duckdb.connect(config={"threads": args.threads, "temp_directory": str(args.work / "duckdb")}) as peer,
    ):
        peer.execute("SET TimeZone = 'UTC'; SET enable_progress_bar = false")
        stage = Stage(cluster, peer)
        for name, table in tables.items():
            load(args, stage, name, table)
        cluster.wait_sealed(REST_SECONDS_MAX)
        memory.rest(cluster.pids, REST_SECONDS_MAX)
        yield stage


def seconds_of(work: Callable[..., object], *arguments: object) -> Callable[[], float]:
    return lambda: harness.milliseconds(work, *arguments) / 1e3


def report(args: argparse.Namespace, part: str, cases: list[dict[str, Any]], ratio: float, bar: float) -> str:
    """Saves the cases, and returns what the part says at its end."""
    record = {"rows": args.rows, "duckdb": duckdb.__version__, "cases": cases, "bar": {"bound": bar, "value": ratio}}
    path = harness.save(harness.conditions("asof_frames", args) | record, args.out, f"analysts-{part}")
    return f"{ratio:.2f} of DuckDB's time, bar {bar:g}: {'met' if ratio <= bar else 'MISSED'}; report: {path}"
