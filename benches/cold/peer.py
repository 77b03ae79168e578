"""The part `peer`: DuckDB reads Parquet files from the same store."""

import contextlib
import pathlib
import shutil
import sysconfig

import harness
from harness import s3
from tpch import schema, texts
from tpch.again import Keeping
from tpch.compare import Row
from tpch.engines import DuckDb, Settings
from tpch.summary import Record
from tpch.systems import Library

from .first_runs import outcome
from .moved import Watch
from .stage import GREETING, Stage
from .store import Store

FOLDER = "peer"


class FarDuckDb(DuckDb):
    def attach(self, env: dict[str, str], folder: str) -> None:
        """Makes a view of each file. DuckDB reads the footers for that and keeps them, as Quire's manifests have the footers of segments."""
        [extension] = pathlib.Path(sysconfig.get_path("purelib"), "duckdb_extension_httpfs").rglob("*.duckdb_extension")
        self.connection.execute(f"""
            SET autoinstall_known_extensions = false; LOAD '{extension}';
            CREATE SECRET (TYPE s3, KEY_ID '{env["AWS_ACCESS_KEY_ID"]}', SECRET '{env["AWS_SECRET_ACCESS_KEY"]}', REGION '{env["AWS_REGION"]}',
                URL_STYLE 'path', ENDPOINT '{env["AWS_ENDPOINT"].removeprefix("http://")}', USE_SSL false)
        """).fetchall()
        for table in schema.TABLES:
            self.connection.execute(f"CREATE VIEW {table} AS FROM 's3://{s3.BUCKET}/{folder}/{table}.parquet'").fetchall()


class Peer(Library, Keeping):
    """A new process, which has connected to the store as Quire's nodes have. It keeps the rows of its last statement."""

    def __init__(self, given: Settings, seconds_max: float, store: Store, folder: str) -> None:
        super().__init__(given, seconds_max, FarDuckDb)
        self.ask("attach", store.env, folder)
        self.run(GREETING)

    def run(self, sql: str) -> tuple[float, list[Row]]:
        elapsed_ms, self.rows = super().run(sql)
        return elapsed_ms, self.rows


def settings(stage: Stage, engine: str) -> Settings:
    return Settings(engine, stage.args.threads, stage.args.work / "csv", stage.args.work)


def write_files(stage: Stage) -> None:
    """One file for each table, as DuckDB writes it by default."""
    writer = settings(stage, "duckdb-file")
    harness.tool(stage.args.quire, "tpch", "generate", "--scale", f"{stage.args.scale:g}", "--out", writer.source)
    with contextlib.closing(Library(writer, stage.args.timeout)) as duckdb:
        duckdb.load()
    shutil.rmtree(writer.source)
    writer.database.unlink()


def peer(stage: Stage) -> Record:
    """DuckDB reads Parquet files of the same rows from the same store, in a new process for each query. Quire's nodes are stopped."""
    stage.cluster.stop()
    write_files(stage)
    reader = settings(stage, "duckdb")
    for table in schema.TABLES:
        stage.store.put(reader.parquet(table), f"{FOLDER}/{table}.parquet")
    queries = []
    for number in texts.NUMBERS:
        with contextlib.closing(Peer(reader, stage.args.timeout, stage.store, FOLDER)) as system:
            watch = Watch(stage.store, {"peer": list(system.pids.values())})
            result = stage.again.query(system, number, repeats=0)
            queries.append(outcome(result) | watch.cost())
    return {"version": system.version(), "queries": queries}
