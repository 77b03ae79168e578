"""PyIceberg, Polars and DuckDB read a published table: by its metadata's location in S3, and through the catalog."""

import os
import pathlib
import sysconfig
from collections.abc import Iterator

import duckdb
import polars
import pyarrow
from harness import s3
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.table import StaticTable

from .server import PASSWORD, Lake


class Readers:
    def __init__(self, lake: Lake) -> None:
        key, secret, region = s3.SECRETS.values()
        os.environ.update(s3.environment(lake.s3_address), REQUESTS_CA_BUNDLE=str(lake.certificate))
        os.environ.setdefault("POLARS_ICEBERG_PLANNER", "pyiceberg")
        self.s3 = {"s3.endpoint": lake.s3_address, "s3.region": region}
        self.s3 |= {"s3.access-key-id": key, "s3.secret-access-key": secret}
        login = {"credential": f"quire:{PASSWORD}", "oauth2-server-uri": f"{lake.catalog}/v1/oauth/tokens"}
        self.catalog = RestCatalog("quire", uri=lake.catalog, **login, **self.s3)
        self.duckdb = duckdb.connect(config={"autoinstall_known_extensions": False})
        for name in ("httpfs", "avro", "iceberg"):
            [file] = pathlib.Path(sysconfig.get_path("purelib"), f"duckdb_extension_{name}").rglob("*.duckdb_extension")
            self.duckdb.execute(f"LOAD '{file}'")
        self.duckdb.execute(f"""
            SET ca_cert_file = '{lake.certificate}';
            CREATE SECRET (TYPE s3, KEY_ID '{key}', SECRET '{secret}', REGION '{region}', URL_STYLE 'path',
                           ENDPOINT '{lake.s3_address.removeprefix("http://")}', USE_SSL false);
            ATTACH 'quire' AS quire (TYPE iceberg, ENDPOINT '{lake.catalog}', CLIENT_ID 'quire', CLIENT_SECRET '{PASSWORD}')
        """)

    def at(self, location: str) -> StaticTable:
        return StaticTable.from_metadata(location, self.s3)

    def all_ways(self, schema: str, name: str, location: str) -> Iterator[tuple[str, pyarrow.Table]]:
        for way, table in (("over S3", self.at(location)), ("by the catalog", self.catalog.load_table((schema, name)))):
            yield f"PyIceberg {way}", table.scan().to_arrow()
            yield f"Polars {way}", polars.scan_iceberg(table, storage_options=self.s3).collect().to_arrow()
        yield "DuckDB over S3", self.duckdb.execute("FROM iceberg_scan(?)", [location]).to_arrow_table()
        yield "DuckDB by the catalog", self.duckdb.execute(f'FROM quire."{schema}"."{name}"').to_arrow_table()

    def earlier(self, name: str, lsn: int) -> Iterator[tuple[str, pyarrow.Table]]:
        """A table's snapshot at an earlier commit, by the newest metadata."""
        table = self.catalog.load_table(("public", name))
        yield "PyIceberg", table.scan(snapshot_id=lsn).to_arrow()
        yield "Polars", polars.scan_iceberg(table, snapshot_id=lsn, storage_options=self.s3).collect().to_arrow()
        yield "DuckDB", self.duckdb.execute(f"FROM quire.public.{name} AT (VERSION => {lsn})").to_arrow_table()

    def counts(self, name: str, condition: str) -> list[int]:
        """Of a table's rows that meet a condition, for which readers skip files by their bounds."""
        table = self.catalog.load_table(("public", name))
        [(count,)] = self.duckdb.execute(f"SELECT count(*) FROM quire.public.{name} WHERE {condition}").fetchall()
        return [count, table.scan(row_filter=condition).to_arrow().num_rows]


def difference(expected: pyarrow.Table, found: pyarrow.Table) -> str | None:
    """Regardless of the order of the rows."""
    if expected.column_names != found.column_names or expected.num_rows != found.num_rows:
        return f"{found.num_rows} rows of {found.column_names}, not {expected.num_rows} of {expected.column_names}"
    with duckdb.connect() as judge:
        judge.register("expected", expected)
        judge.register("found", found.cast(expected.schema))
        wrong, lacking = (
            judge.execute(f"SELECT t::text FROM (FROM {one} EXCEPT ALL FROM {other}) t ORDER BY 1 LIMIT 1").fetchall()
            for one, other in (("found", "expected"), ("expected", "found"))
        )
    return f"has {wrong}\nlacks {lacking}" if wrong else None
