"""TPC-DS's tables, keys and queries, from DuckDB's extension. That loads only into its own version of DuckDB, hence in another process."""

import json
import os
import pathlib
import subprocess
import sys

import duckdb

from .workload import Workload, cached, installed

PACKAGES = ("duckdb==1.5.5", "duckdb-extension-tpcds==1.5.5")


def write(packages: pathlib.Path, scale: float, folder: pathlib.Path) -> None:
    (extension,) = packages.rglob("tpcds.duckdb_extension")
    with duckdb.connect(config={"temp_directory": str(folder / "spilled")}) as db:
        db.load_extension(str(extension))
        db.execute("CALL dsdgen(sf = 0, keys = true)")
        tables = dict(db.execute("SELECT table_name, sql FROM duckdb_tables() ORDER BY 1").fetchall())
        # Without keys the rows are made sooner.
        db.execute(f"CREATE SCHEMA filled; CALL dsdgen(sf = {scale}, schema = 'filled')")
        for table in tables:
            db.execute(f"COPY filled.{table} TO '{folder / table}.parquet'").fetchall()
        (folder / "schema.sql").write_text("\n".join(tables.values()) + "\n")
        (folder / "queries.json").write_text(json.dumps(dict(db.execute("FROM tpcds_queries()").fetchall())))


def workload(scale: float) -> Workload:
    def fill(folder: pathlib.Path) -> None:
        packages = str(installed(*PACKAGES))
        env = os.environ | {"PYTHONPATH": os.pathsep.join([packages, *sys.path])}
        subprocess.run([sys.executable, "-m", __name__, packages, str(scale), folder], env=env, check=True)

    name = f"tpcds-sf{scale:g}"
    folder = cached(name, str(PACKAGES), fill)
    queries = json.loads((folder / "queries.json").read_text())
    return Workload(name, folder, {int(number): sql.rstrip("; \n") for number, sql in queries.items()})


if __name__ == "__main__":
    write(pathlib.Path(sys.argv[1]), float(sys.argv[2]), pathlib.Path(sys.argv[3]))
