"""The part `peer`: DuckDB reads Parquet files from the same store."""

import contextlib
import pathlib
import shutil
import sysconfig

import harness
from tpch import schema, texts
from tpch.again import Keeping
from tpch.compare import Row
from tpch.engines import DuckDb, Settings
from tpch.summary import Record
from tpch.systems import Library

from .first_runs import outcome
from .moved import Watch
from .stage import GREETING, Stage

BUCKET = "quire"


class FarDuckDb(DuckDb):
    def attach(self, env: dict[str, str]) -> None:
        """Makes a view of each file. DuckDB reads the footers for that and keeps them, as Quire's manifests have the footers of segments."""
        [extension] = pathlib.Path(sysconfig.get_path("purelib"), "duckdb_extension_httpfs").rglob("*.duckdb_extension")
        self.connection.execute(f"""
            SET autoinstall_known_extensions = false; LOAD '{extension}';
            CREATE SECRET (TYPE s3, KEY_ID '{env["AWS_ACCESS_KEY_ID"]}', SECRET '{env["AWS_SECRET_ACCESS_KEY"]}', REGION '{env["AWS_REGION"]}',
                URL_STYLE 'path', ENDPOINT '{env["AWS_ENDPOINT"].removeprefix("http://")}', USE_SSL false)
        """).fetchall()
        for table in schema.TABLES:
            self.connection.execute(f"CREATE VIEW {table} AS FROM 's3://{BUCKET}/peer/{table}.parquet'").fetchall()


class Peer(Library, Keeping):
    """A new process, which has connected to the store as Quire's nodes have. It keeps the rows of its last statement."""

    def __init__(self, stage: Stage) -> None:
        super().__init__(settings(stage, "duckdb"), stage.args.timeout, FarDuckDb)
        self.ask("attach", stage.store.env)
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


def upload(stage: Stage) -> None:
    """Each file in one request, so that the proxy keeps a copy and serves it as it serves segments."""
    env = stage.store.env
    signed = ["--aws-sigv4", f"aws:amz:{env['AWS_REGION']}:s3", "--user", f"{env['AWS_ACCESS_KEY_ID']}:{env['AWS_SECRET_ACCESS_KEY']}"]
    headers = ["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--expect100-timeout", "0.01"]
    for table in schema.TABLES:
        file, url = settings(stage, "duckdb").parquet(table), f"{env['AWS_ENDPOINT']}/{BUCKET}/peer/{table}.parquet"
        harness.output("curl", "--silent", "--show-error", "--fail", "--noproxy", "*", *signed, *headers, "--upload-file", file, url)


def peer(stage: Stage) -> Record:
    """DuckDB reads Parquet files of the same rows from the same store, in a new process for each query. Quire's nodes are stopped."""
    stage.cluster.stop()
    write_files(stage)
    upload(stage)
    queries = []
    for number in texts.NUMBERS:
        with contextlib.closing(Peer(stage)) as system:
            watch = Watch(stage.store, {"peer": list(system.pids.values())})
            result = stage.again.query(system, number, repeats=0)
            queries.append(outcome(result) | watch.cost())
    return {"version": system.version(), "queries": queries}
