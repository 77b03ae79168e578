"""Foreign tables over Iceberg tables have the rows that the tables' writers read."""

import argparse
import contextlib
import datetime
import decimal
import gzip
import http.server
import json
import os
import pathlib
import sys
import urllib.parse
from collections.abc import Iterator, Sequence
from typing import Any

import psycopg
import pyarrow
import pyarrow.parquet
from harness import HOST, Connection, Dev, Locations, create_server, expect, iceberg, in_thread, lake_flags, require
from psycopg import sql
from pyiceberg.catalog.sql import SqlCatalog
from pyiceberg.table import StaticTable, Table
from pyiceberg.transforms import DayTransform
from pyiceberg.types import DoubleType, LongType, StringType
from pyspark.sql import SparkSession

from . import partitions
from .readers import difference
from .server import PASSWORD, Lake, secured, started
from .spark import RUNTIME, rows_by_spark, start_spark
from .tables import HERE, PUBLISHED, rows_of, wait_published

VISITS = pyarrow.schema(
    {
        "id": pyarrow.int32(),
        "Region": pyarrow.string(),
        "day": pyarrow.date32(),
        "at": pyarrow.timestamp("us", "UTC"),
        "price": pyarrow.decimal128(9, 2),
        "score": pyarrow.float32(),
        "note": pyarrow.string(),
        "tags": pyarrow.list_(pyarrow.int64()),
    }
)
REGIONS = ["east", "a b/c=d%", "süd", None]
# Each excludes some files by their partitions or their bounds, which are cut for `note`.
CONDITIONS = ["id >= 150", "\"Region\" = 'a b/c=d%'", '"Region" IS NULL', "price < 0", "note > 'a long common beginning 150'"]
NESTED = pyarrow.table({"id": [1, 2], "place": [{"city": "Oslo", "zip": 1}, None]})
SPARK_CHANGES = """
    CREATE TABLE {t} (id int, region string, day date, price decimal(9, 2), note string) USING iceberg
        PARTITIONED BY (region) TBLPROPERTIES ({properties});
    INSERT INTO {t} SELECT id, nullif('r' || id % 3, 'r0'), date_add(date '1969-12-31', int(id % 2)), id / 4, 'n' || id
        FROM range(300000);
    INSERT INTO {t} SELECT -id, 'r1', NULL, NULL, NULL FROM range(1, 100);
    DELETE FROM {t} WHERE id % 7 = 0;
    ALTER TABLE {t} RENAME COLUMN note TO remark;
    ALTER TABLE {t} ALTER COLUMN id TYPE bigint;
    ALTER TABLE {t} DROP COLUMN price;
    ALTER TABLE {t} ADD COLUMN price decimal(12, 3);
    CALL files.system.rewrite_manifests('{t}');
    UPDATE {t} SET price = 1.5 WHERE id % 11 = 0;
    ALTER TABLE {t} ADD PARTITION FIELD day;
    INSERT INTO {t} SELECT * FROM {t} WHERE id < 50;
    DELETE FROM {t} WHERE id % 13 = 0
"""
SPARK_COLUMNS = pyarrow.schema(
    {
        "id": pyarrow.int64(),
        "region": pyarrow.string(),
        "day": pyarrow.date32(),
        "remark": pyarrow.string(),
        "price": pyarrow.decimal128(12, 3),
    }
)
MERGE_ON_READ = "'write.delete.mode' = 'merge-on-read', 'write.update.mode' = 'merge-on-read'"
SPARK_TABLES = {
    "first": "'format-version' = '1', 'write.metadata.compression-codec' = 'gzip'",
    "by_file": f"'format-version' = '2', {MERGE_ON_READ}, 'write.delete.granularity' = 'file'",
    "by_partition": f"'format-version' = '2', {MERGE_ON_READ}, 'write.delete.granularity' = 'partition'",
    "vectors": f"'format-version' = '3', {MERGE_ON_READ}",
}


@contextlib.contextmanager
def reader(args: argparse.Namespace, folder: pathlib.Path, **settings: str) -> Iterator[Connection]:
    """Starts a Quire whose server `wh` has the files of a folder."""
    locations: Locations = {"wh": {"url": str(folder), **settings}}
    flags = ["--storage-nodes", "1", *lake_flags(args.work / "lake.toml", locations)]
    with (
        Dev(args.quire, args.work / "reader", args.logs / "reader.log", *flags) as dev,
        psycopg.connect(dev.url, autocommit=True, options="-c timezone=UTC") as quire,
    ):
        create_server(quire, "wh")
        yield quire


def warehouse(args: argparse.Namespace) -> pathlib.Path:
    (folder := args.work.resolve() / "warehouse").mkdir()
    return folder


def define(quire: Connection, name: str, path: str, columns: str = "") -> None:
    quire.execute(f"DROP FOREIGN TABLE IF EXISTS {name}")
    quire.execute(f"CREATE FOREIGN TABLE {name} ({columns}) SERVER wh OPTIONS (format 'iceberg', path '{path}')")


def require_rows(quire: Connection, table: str, expected: pyarrow.Table, condition: str = "true") -> None:
    expected = expected.rename_columns([name.lower() for name in expected.column_names])
    quire.execute(f"CREATE TEMP VIEW chosen AS SELECT * FROM {table} WHERE {condition}")
    wrong = difference(expected, rows_of(quire, sql.Identifier("chosen"), expected.schema))
    quire.execute("DROP VIEW chosen")
    require(not wrong, f"{table} where {condition}: {wrong}")


def require_refusal(quire: Connection, statement: str, code: str, words: str) -> None:
    try:
        quire.execute(statement)
    except psycopg.Error as error:
        require(error.sqlstate == code and words in str(error), f"{statement}: {error.sqlstate} {error}")
    else:
        require(False, f"{statement} has not failed with {code}")


@contextlib.contextmanager
def rest_catalog(catalog: SqlCatalog, asked: list[str]) -> Iterator[str]:
    """Serves a catalog's tables on loopback, one name to a page. Gives the URL, and notes the requests in `asked`."""

    def answer(path: list[str], query: dict[str, str]) -> dict[str, Any] | None:
        match path:
            case ["v1", "config"]:
                return {"defaults": {}, "overrides": {}}
            case ["v1", "namespaces", namespace, "tables"]:
                names, page = sorted(catalog.list_tables(namespace)), int(query.get("pageToken") or 0)
                following = str(page + 1) if page + 1 < len(names) else None
                return {"identifiers": [{"namespace": [namespace], "name": names[page][-1]}], "next-page-token": following}
            case ["v1", "namespaces", namespace, "tables", name] if catalog.table_exists((namespace, name)):
                location = catalog.load_table((namespace, name)).metadata_location
                file = pathlib.Path(location.removeprefix("file://"))
                return {"metadata-location": location, "metadata": json.loads(file.read_bytes())}
        return None

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            url = urllib.parse.urlsplit(self.path)
            asked.append(url.path)
            path = [urllib.parse.unquote(part) for part in url.path.strip("/").split("/")]
            found = answer(path, dict(urllib.parse.parse_qsl(url.query)))
            body = json.dumps(found or {"error": {"message": "no such table", "type": "NoSuchTableException", "code": 404}})
            self.send_response(200 if found else 404)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body.encode())

        def log_message(self, *_: Any) -> None:
            pass

    with in_thread(http.server.ThreadingHTTPServer((HOST, 0), Handler)) as port:
        yield f"http://{HOST}:{port}"


def append_visits(table: Table, ids: range) -> None:
    rows = [
        {
            "id": n,
            "Region": REGIONS[n % 4],
            "day": datetime.date(1969, 12, 31) + datetime.timedelta(n % 2),
            "at": datetime.datetime(2026, 1, 1 + n % 2, 0, 0, 0, n, datetime.UTC),
            "price": decimal.Decimal(n % 3 - 1) / 4,
            "score": float("nan") if n == 7 else n / 3,
            "note": f"a long common beginning {n:03}",
            "tags": [n, None][: n % 3],
        }
        for n in ids
    ]
    table.append(pyarrow.Table.from_pylist(rows, table.schema().as_arrow()))


def evolving_visits(catalog: SqlCatalog, name: str, format_version: int) -> Table:
    """A table with files of three partition specs, some of which an overwrite has replaced."""
    table = catalog.create_table(("web", name), VISITS, properties={"format-version": str(format_version)})
    append_visits(table, range(100))
    with table.update_spec() as spec:
        spec.add_identity("Region").add_identity("day").add_identity("price")
    append_visits(table, range(100, 150))
    with table.update_spec() as spec:
        spec.remove_field("day").remove_field("price").add_field("at", DayTransform(), "at_day")
    append_visits(table, range(150, 200))
    table.delete("id < 10 AND id > 7")
    return table


def change_columns(table: Table) -> None:
    with table.update_schema() as schema:
        schema.rename_column("note", "remark").delete_column("tags")
        schema.update_column("id", LongType()).update_column("score", DoubleType())
    with table.update_schema() as schema:
        schema.add_column("tags", StringType()).add_column("note", LongType())
    table.append(pyarrow.Table.from_pylist([{"id": 1 << 40, "tags": "new", "note": 5}], table.schema().as_arrow()))


def evolution(quire: Connection, table: Table, name: str) -> None:
    define(quire, name, f"web/{name}")
    for condition in CONDITIONS:
        require_rows(quire, name, table.scan(row_filter=condition).to_arrow(), condition.replace('"Region"', "region"))
    require_rows(quire, name, table.scan().to_arrow())
    expect("the rows with NaN", quire.execute(f"SELECT id FROM {name} WHERE score > 1e9").fetchall(), [(7,)])
    before, first_file = table.scan().to_arrow(), table.metadata_location.split("/warehouse/")[-1]

    change_columns(table)
    require_refusal(quire, f"TABLE {name}", "42703", '"tags"')
    quire.execute(f"ALTER FOREIGN TABLE {name} DROP tags, DROP score, DROP id")
    renamed = table.scan(selected_fields=("remark",)).to_arrow().rename_columns(["note"])
    require_rows(quire, f"(SELECT note FROM {name}) renamed", renamed)
    define(quire, name, f"web/{name}")
    for condition in ("true", "id >= 150", "note = 5", "tags IS NULL"):
        require_rows(quire, name, table.scan(row_filter=condition).to_arrow(), condition)
    define(quire, "by_name", f"web/{name}", "region text, id bigint")
    require_rows(quire, "by_name", table.scan().to_arrow().select(["Region", "id"]))
    define(quire, "pinned", first_file)
    require_rows(quire, "pinned", before)


def files_without_ids(quire: Connection, catalog: SqlCatalog, folder: pathlib.Path) -> None:
    rows = pyarrow.table({"a": [1, 2], "b": ["x", None]})
    pyarrow.parquet.write_table(rows, folder / "plain.parquet")
    table = catalog.create_table("web.added", rows.schema)
    define(quire, "added", "web/added")
    require_rows(quire, "added", rows.slice(0, 0))
    table.add_files([f"file://{folder}/plain.parquet"])
    with table.update_schema() as schema:
        schema.rename_column("a", "c")
    define(quire, "added", "web/added")
    require_rows(quire, "added", table.scan().to_arrow())


def nested_fields(quire: Connection, catalog: SqlCatalog) -> None:
    table = catalog.create_table("other.nested", NESTED.schema)
    table.append(NESTED)
    define(quire, "nested", "other/nested")
    expect("the structs", quire.execute("SELECT place FROM nested ORDER BY id").fetchall(), [({"city": "Oslo", "zip": 1},), (None,)])
    with table.update_schema() as schema:
        schema.rename_column("place.city", "town")
    require_refusal(quire, "TABLE nested", "0A000", '"place"')
    define(quire, "nested", "other/nested", "id bigint")
    require_rows(quire, "nested", NESTED.select(["id"]))


def through_catalog(quire: Connection, catalog: SqlCatalog, asked: list[str]) -> None:
    quire.execute("CREATE SCHEMA ext; IMPORT FOREIGN SCHEMA web EXCEPT (first) FROM SERVER wh INTO ext")
    imported = quire.execute("SELECT relname FROM pg_class WHERE relnamespace = 'ext'::regnamespace ORDER BY 1").fetchall()
    expect("the imported tables", imported, [("added",), ("second",)])
    table = catalog.load_table("web.second")
    require_rows(quire, "ext.second", table.scan().to_arrow())
    table.delete("id = 120")
    require_rows(quire, "ext.second", table.scan().to_arrow())
    asked.clear()
    quire.execute("SELECT count(*) FROM ext.second")
    expect("the requests of a query", asked, ["/v1/namespaces/web/tables/second"])
    require_refusal(quire, "CREATE FOREIGN TABLE absent () SERVER wh OPTIONS (namespace 'web', table 'absent')", "58P01", "absent")


def foreign_iceberg(args: argparse.Namespace) -> str:
    folder = warehouse(args)
    asked: list[str] = []
    catalog = SqlCatalog("files", uri=f"sqlite:///{args.work}/catalog.db", warehouse=f"file://{folder}")
    for namespace in ("web", "other"):
        catalog.create_namespace(namespace)
    with rest_catalog(catalog, asked) as url, reader(args, folder, catalog=url) as quire:
        for format_version, name in enumerate(("first", "second"), 1):
            evolution(quire, evolving_visits(catalog, name, format_version), name)
        files_without_ids(quire, catalog, folder)
        nested_fields(quire, catalog)
        through_catalog(quire, catalog, asked)
    return "PyIceberg's tables give its rows through changes of columns and partitions, by folder, file and catalog"


class Assembled:
    """A table whose manifests the test writes, because PyIceberg reads delete files but writes none."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder
        self.manifests: list[iceberg.Record] = []
        self.sequence = 0
        (folder / "metadata").mkdir(parents=True)

    def parquet(self, name: str, columns: dict[tuple[str, int], Sequence[Any]]) -> pathlib.Path:
        arrays = [pyarrow.array(values) for values in columns.values()]
        ids = [{"PARQUET:field_id": str(field_id)} for _, field_id in columns]
        fields = [pyarrow.field(key[0], array.type, metadata=of) for key, array, of in zip(columns, arrays, ids, strict=True)]
        pyarrow.parquet.write_table(pyarrow.table(arrays, pyarrow.schema(fields)), self.folder / name, row_group_size=200_000)
        return self.folder / name

    def data(self, name: str, ids: range) -> iceberg.Record:
        return iceberg.entry(self.parquet(name, {("id", 1): ids, ("name", 2): [f"n{n}" for n in ids]}), len(ids))

    def position_deletes(self, name: str, deleted: dict[str, range]) -> iceberg.Record:
        paths = [self.url(file) for file, positions in deleted.items() for _ in positions]
        positions = [position for positions in deleted.values() for position in positions]
        file = self.parquet(name, {("file_path", iceberg.PATH_FIELD): paths, ("pos", iceberg.POSITION_FIELD): positions})
        return iceberg.entry(file, len(paths), iceberg.POSITION_DELETES)

    def url(self, name: str) -> str:
        return f"file://{self.folder / name}"

    def commit(self, *entries: iceberg.Record, format_version: int = 2) -> pathlib.Path:
        """Adds a manifest, and returns the new metadata file."""
        self.sequence += 1
        manifest, listing = (self.folder / f"metadata/{kind}-{self.sequence}.avro" for kind in ("manifest", "list"))
        manifest.write_bytes(iceberg.avro_file(iceberg.ENTRY_TYPE, entries))
        self.manifests.append(iceberg.listed(manifest, entries, self.sequence))
        listing.write_bytes(iceberg.avro_file(iceberg.LISTED_TYPE, self.manifests))
        metadata = json.dumps(iceberg.metadata(self.folder, listing, self.sequence, format_version))
        (file := self.folder / f"metadata/v{self.sequence}.gz.metadata.json").write_bytes(gzip.compress(metadata.encode()))
        # A hint may lag behind.
        (self.folder / "metadata/version-hint.text").write_text("1")
        return file


def deletes(quire: Connection, folder: pathlib.Path) -> None:
    table = Assembled(folder / "deletes")

    def require_count(metadata: pathlib.Path, count: int) -> None:
        expected = StaticTable.from_metadata(str(metadata)).scan().to_arrow()
        expect("the rows that PyIceberg reads", expected.num_rows, count)
        require_rows(quire, "deletes", expected)

    first = table.commit(table.data("a.parquet", range(500_000)), table.data("b.parquet", range(-1000, 0)))
    define(quire, "deletes", "deletes")
    require_count(first, 501_000)
    # The deletes of c.parquet are older than that file, so they never apply.
    shared = {"a.parquet": range(0, 500_000, 2), "b.parquet": range(10), "c.parquet": range(5)}
    table.commit(table.position_deletes("shared.parquet", shared))
    require_count(table.commit(table.position_deletes("own.parquet", {"b.parquet": range(5, 20)})), 250_980)
    table.commit(table.data("c.parquet", range(1_000_000, 1_000_010)))
    expect("the rows of a later file", quire.execute("SELECT count(*) FROM deletes WHERE id >= 1000000").fetchall(), [(10,)])

    positions = [*range(20), 999]
    vector = iceberg.vector_entry(table.folder / "b.puffin", iceberg.roaring(positions), len(positions), table.url("b.parquet"))
    metadata = table.commit(vector, format_version=3)
    require_rows(quire, "deletes", StaticTable.from_metadata(str(metadata)).scan(row_filter="id < 0").to_arrow(), "id < 0")
    expect("the rows with a vector", quire.execute("SELECT count(*) FROM deletes").fetchall(), [(250_989,)])


def refusals(quire: Connection, folder: pathlib.Path) -> None:
    def refused(table: Assembled, code: str, words: str) -> None:
        define(quire, "refused", table.folder.name)
        require_refusal(quire, "TABLE refused", code, words)

    tables = {name: Assembled(folder / name) for name in ("equality", "orc", "vector", "outside", "future")}
    for table in tables.values():
        table.commit(table.data("a.parquet", range(10)))

    table = tables["equality"]
    table.commit(iceberg.entry(table.parquet("e.parquet", {("id", 1): [3]}), 1, iceberg.EQUALITY_DELETES, equality_ids=[1]))
    refused(table, "0A000", "equality delete")
    table = tables["orc"]
    table.commit(iceberg.entry(table.folder / "a.parquet", 10, file_format="ORC"))
    refused(table, "0A000", "ORC")
    table = tables["vector"]
    table.commit(
        iceberg.vector_entry(puffin := table.folder / "a.puffin", iceberg.roaring([7]), 1, table.url("a.parquet")), format_version=3
    )
    puffin.write_bytes(puffin.read_bytes().replace(iceberg.roaring([7]), iceberg.roaring([8])))
    refused(table, "22P04", "checksum")
    table = tables["future"]
    table.commit(table.data("b.parquet", range(10)), format_version=9)
    require_refusal(quire, "CREATE FOREIGN TABLE future () SERVER wh OPTIONS (format 'iceberg', path 'future')", "0A000", "version 9")

    # This file is the test's own, and lies beside the location's folder.
    table = tables["outside"]
    beside = table.parquet("../../beside.parquet", {("id", 1): [1]})
    for path in (beside.resolve(), beside):
        table.manifests.clear()
        table.commit(iceberg.entry(path, 1))
        refused(table, "42501", "beside.parquet")


def foreign_iceberg_deletes(args: argparse.Namespace) -> str:
    folder = warehouse(args)
    with reader(args, folder) as quire:
        deletes(quire, folder)
        refusals(quire, folder)
    return "position deletes and a deletion vector apply as in PyIceberg; equality deletes, damage and other folders are refused"


def foreign_iceberg_published(args: argparse.Namespace) -> str:
    changes = [
        (HERE / "all_types.sql").read_text(),
        "CREATE EXTENSION vector; CREATE TABLE embedded AS SELECT n AS id, ARRAY[n, 0.5]::vector(2) AS v FROM generate_series(1, 9) n",
        "DELETE FROM all_types WHERE id % 100 = 0; ALTER TABLE all_types RENAME c_int4 TO renamed; ALTER TABLE all_types ADD added int DEFAULT 5",
        *partitions.CHANGES[:3],
    ]
    with started(Lake(*secured(args), s3_address="")) as lake, lake.connect() as writer:
        for statements in changes:
            writer.execute(statements)
            wait_published(writer)
        objects = args.work.resolve() / "data/objects"
        (credentials := args.work / "catalog-credentials").write_text(f"quire:{PASSWORD}")
        # The catalog takes plain HTTP on loopback.
        with reader(args, objects, catalog=f"http://{lake.quire.http}/iceberg/quire", catalog_credentials_file=str(credentials)) as quire:
            quire.execute("CREATE SCHEMA ext; IMPORT FOREIGN SCHEMA public FROM SERVER wh INTO ext")
            published = writer.execute(PUBLISHED).fetchall()
            for _, name, location, _ in published:
                expected = StaticTable.from_metadata(location).scan().to_arrow()
                define(quire, name, location.split("/objects/")[-1].split("/metadata/")[0])
                require_rows(quire, name, expected)
                require_rows(quire, f"ext.{name}", expected)
            writer.execute("DELETE FROM all_types WHERE id % 3 = 0; UPDATE all_types SET c_text = 'new' WHERE id < 50")
            wait_published(writer)
            query = "SELECT count(*), sum(id), sum(c_medium), count(*) FILTER (WHERE c_text = 'new') FROM {} WHERE id < 30000"
            for table in ("all_types", "ext.all_types"):
                expect(
                    f"the totals of {table}",
                    quire.execute(query.format(table)).fetchall(),
                    writer.execute(query.format("all_types")).fetchall(),
                )
    return f"a second cluster reads {len(published)} published tables, by folder and through the catalog"


def spark_session(args: argparse.Namespace, folder: pathlib.Path) -> SparkSession:
    """A session whose catalog `files` keeps its tables in a folder."""
    os.environ.update(SPARK_LOCAL_IP=HOST, PYSPARK_PYTHON=sys.executable)
    settings = {"spark.jars": str(args.iceberg_jar.resolve())} if args.iceberg_jar else {"spark.jars.packages": RUNTIME}
    settings |= {
        "spark.master": "local[2]",
        "spark.driver.host": HOST,
        "spark.ui.enabled": "false",
        "spark.ui.showConsoleProgress": "false",
        "spark.local.dir": str(args.work / "spark"),
        "spark.sql.warehouse.dir": str(args.work / "spark-warehouse"),
        "spark.sql.extensions": "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions",
        "spark.sql.catalog.files": "org.apache.iceberg.spark.SparkCatalog",
        "spark.sql.catalog.files.type": "hadoop",
        "spark.sql.catalog.files.warehouse": f"file://{folder}",
    }
    return start_spark(settings)


def foreign_iceberg_spark(args: argparse.Namespace) -> str:
    folder = warehouse(args)
    with spark_session(args, folder) as engine, reader(args, folder) as quire:
        for name, properties in SPARK_TABLES.items():
            table = f"files.web.{name}"
            for statement in SPARK_CHANGES.format(t=table, properties=properties).split(";"):
                engine.sql(statement)
            kinds = {one[0] for one in engine.sql(f"SELECT file_format FROM {table}.delete_files").collect()}
            expect(f"the delete files of {name}", kinds, {"first": set(), "vectors": {"PUFFIN"}}.get(name, {"PARQUET"}))
            define(quire, name, f"web/{name}")
            for condition in ("true", "region IS NULL AND id < 1000", "day = date '1969-12-31' AND id < 100"):
                require_rows(quire, name, rows_by_spark(engine, f"SELECT * FROM {table} WHERE {condition}", SPARK_COLUMNS), condition)
        return f"{len(SPARK_TABLES)} tables of Spark {engine.version} in the formats 1 to 3 give its rows"


PARTS = (foreign_iceberg, foreign_iceberg_deletes, foreign_iceberg_published, foreign_iceberg_spark)
