"""Spark reads published tables through the catalog, with Iceberg's Java library.

The store is a directory, because Spark needs further jars for S3.
"""

import argparse
import contextlib
import os
import sys
from collections.abc import Iterator

import pyarrow
from harness import Failed, require, row
from psycopg import sql
from pyiceberg.table import StaticTable
from pyspark.errors import PySparkRuntimeError
from pyspark.sql import SparkSession

from . import partitions
from .readers import difference
from .server import PASSWORD, Lake, secured, started
from .tables import HERE, PUBLISHED, rows_of, wait_published

# This must fit the version of PySpark in requirements.txt.
RUNTIME = "org.apache.iceberg:iceberg-spark-runtime-3.5_2.12:1.10.2"
# Spark has no type for a time of day.
TABLES = """
    ALTER TABLE all_types DROP c_time; DELETE FROM all_types WHERE id % 100 = 0; INSERT INTO all_types (id) VALUES (0);
    CREATE TABLE "Odd Name" AS SELECT 1 AS id; CREATE TABLE altered AS SELECT 1 AS id
"""
CONDITIONS = {"all_types": "id > 39990 OR c_date < '1960-02-01'", "sales": "year >= 2020 AND id < -16000"}


def start_spark(settings: dict[str, str]) -> SparkSession:
    try:
        return SparkSession.builder.config(map=settings).getOrCreate()
    except PySparkRuntimeError as error:
        raise Failed(f"Spark does not start; it needs Java, and Maven Central or ICEBERG_JAR=: {error}") from error


@contextlib.contextmanager
def session(args: argparse.Namespace, lake: Lake) -> Iterator[SparkSession]:
    os.environ.update(SPARK_LOCAL_IP="127.0.0.1", PYSPARK_PYTHON=sys.executable)
    # The catalog takes plain HTTP on loopback, which saves making a trust store for Java.
    uri = f"http://{lake.quire.http}/iceberg/quire"
    settings = {"spark.jars": str(args.iceberg_jar.resolve())} if args.iceberg_jar else {"spark.jars.packages": RUNTIME}
    settings |= {
        "spark.master": "local[2]",
        "spark.driver.host": "127.0.0.1",
        "spark.ui.enabled": "false",
        "spark.ui.showConsoleProgress": "false",
        "spark.local.dir": str(args.work / "spark"),
        "spark.sql.warehouse.dir": str(args.work / "warehouse"),
        "spark.sql.session.timeZone": "UTC",
        "spark.sql.catalog.quire": "org.apache.iceberg.spark.SparkCatalog",
        "spark.sql.catalog.quire.type": "rest",
        "spark.sql.catalog.quire.uri": uri,
        "spark.sql.catalog.quire.oauth2-server-uri": f"{uri}/v1/oauth/tokens",
        "spark.sql.catalog.quire.credential": f"quire:{PASSWORD}",
        "spark.sql.catalog.quire.cache-enabled": "false",
    }
    with start_spark(settings) as made:
        yield made


def rows_by_spark(engine: SparkSession, query: str, schema: pyarrow.Schema) -> pyarrow.Table:
    frame = engine.sql(query)
    require(frame.columns == schema.names, f"{query} has the columns {frame.columns}")
    # PySpark gives an instant as a local time without a zone.
    instants = {field.name for field in schema if getattr(field.type, "tz", None)}
    rows = [one.asDict() for one in frame.collect()]
    for one in rows:
        one.update({name: one[name].astimezone() for name in instants if one[name]})
    return pyarrow.Table.from_pylist(rows, schema)


def spark(args: argparse.Namespace) -> str:
    with started(Lake(*secured(args), s3_address="")) as lake, lake.connect() as quire, session(args, lake) as engine:
        for statements in ((HERE / "all_types.sql").read_text(), TABLES, *partitions.CHANGES[:3]):
            quire.execute(statements)
        wait_published(quire)
        (location,) = row(quire, "SELECT metadata_location FROM quire_iceberg WHERE tablename = 'altered'")
        earlier = StaticTable.from_metadata(location).metadata.current_snapshot_id
        quire.execute("ALTER TABLE altered ADD added int DEFAULT 5; INSERT INTO altered VALUES (2)")
        wait_published(quire)

        locations = {name: location for _, name, location, _ in quire.execute(PUBLISHED)}
        listed = {table.tableName for table in engine.sql("SHOW TABLES IN quire.public").collect()}
        require(listed == set(locations), f"Spark lists {listed}, not {set(locations)}")
        for name, location in locations.items():
            schema = StaticTable.from_metadata(location).schema().as_arrow()
            wrong = difference(rows_of(quire, sql.Identifier(name), schema), rows_by_spark(engine, f"TABLE quire.public.`{name}`", schema))
            require(not wrong, f"Spark, {name}: {wrong}")
        for name, condition in CONDITIONS.items():
            (expected,) = row(quire, f"SELECT count(*) FROM {name} WHERE {condition}")
            found = engine.sql(f"SELECT * FROM quire.public.{name} WHERE {condition}").count()
            require(found == expected, f"Spark finds {found} rows of {name}, not {expected}, where {condition}")
        before = [one.asDict() for one in engine.sql(f"SELECT * FROM quire.public.altered VERSION AS OF {earlier}").collect()]
        require(before == [{"id": 1}], f"the snapshot before ADD COLUMN has {before}")
        return f"Spark {engine.version} gets Quire's rows of {len(locations)} tables, also with filters and at an earlier snapshot"
