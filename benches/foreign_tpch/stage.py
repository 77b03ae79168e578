"""What all parts work on: the files in a bucket that is far away, and a cluster with a schema of foreign tables for each writer."""

import argparse
import contextlib
from collections.abc import Iterator
from dataclasses import dataclass

import harness
import psycopg
from cold.stage import SEALED
from cold.store import Store
from harness import COLD, QUIET, Cluster, parts, require, s3
from harness.options import bind
from tpch import schema, texts
from tpch.again import Again, Keeping, Recording
from tpch.summary import Record

from .files import written

LOCATION = "tpch"


@dataclass
class Stage:
    args: argparse.Namespace
    store: Store
    cluster: Cluster
    again: Again

    def connect(self, schema_name: str, url: str = "") -> Recording:
        system = Recording(url or self.cluster.url, self.cluster.pids, self.args.timeout)
        system.run(f"SET search_path = {schema_name}")
        return system

    def run_each(self, who: str, system: Keeping) -> list[float]:
        """The milliseconds of one run of each query, whose answers must be right."""
        times_ms = []
        for number in texts.NUMBERS:
            result = self.again.query(system, number, repeats=0)
            require(not result.bad, f"Q{number}, {who}: {result.answer}: {result.problem}")
            times_ms.append(result.first_ms or 0.0)
        return times_ms

    def report(self, part: str, times_ms: dict[str, list[float]], verdicts: list[str], **more: object) -> str:
        """Saves each query's times, and returns them as a table, with the verdicts below."""
        args = self.args
        record: Record = harness.conditions("foreign_tpch", args) | {"scale": args.scale, "latency_ms": args.latency_ms}
        path = harness.save(record | {"times_ms": times_ms, "verdicts": verdicts} | more, args.out, f"lake-{part}-sf{args.scale:g}")
        rows = [["ms", *times_ms]]
        rows += [[f"Q{number}", *(f"{times[index]:.0f}" for times in times_ms.values())] for index, number in enumerate(texts.NUMBERS)]
        rows += [["sum", *(f"{sum(times):.0f}" for times in times_ms.values())]]
        lines = ["  ".join(cell.rjust(max(len(title), 6)) for cell, title in zip(row, rows[0], strict=True)) for row in rows]
        return "\n".join(["no wrong answer", *lines, *verdicts, f"report: {path}"])


def folder_in_bucket(writer: str) -> str:
    return f"{LOCATION}/{writer}"


def define_tables(stage: Stage) -> None:
    with psycopg.connect(stage.cluster.url, autocommit=True) as quire:
        harness.create_server(quire, LOCATION)
        for writer in stage.args.writers:
            quire.execute(f"CREATE SCHEMA {writer}")
            for table in schema.TABLES:
                quire.execute(f"CREATE FOREIGN TABLE {writer}.{table} () SERVER {LOCATION} OPTIONS (path '{writer}/{table}.parquet')")


@contextlib.contextmanager
def staged(args: argparse.Namespace) -> Iterator[parts.Caller]:
    require(args.repeats >= 1 and args.first_runs >= 1, "--repeats and --first-runs are at least 1")
    (copies := args.work / "copies").mkdir()
    store = Store(args, args.work / "s3", "--copies", copies, "--mb-per-second", args.mb_per_second)
    with store.server, store.proxy:
        for writer in args.writers:
            folder = written(args, writer)
            for table in schema.TABLES:
                store.put(folder / f"{table}.parquet", f"{folder_in_bucket(writer)}/{table}.parquet")
        # The object store stands for machines of its own, if there are processors for it.
        bind(args.threads)
        location = {"url": f"s3://{s3.BUCKET}/{LOCATION}/", "endpoint": store.env["AWS_ENDPOINT"]}
        flags = [*SEALED, *harness.lake_flags(args.work / "lake.toml", {LOCATION: location})]
        with Cluster(args.quire, args.work, args.logs, env=store.env | QUIET | COLD, storage_flags=flags) as cluster:
            stage = Stage(args, store, cluster, Again(args.scale))
            define_tables(stage)
            yield lambda part: part(stage)
