"""Tables that a script of SQL fills in DuckDB."""

import contextlib
import pathlib
from collections.abc import Iterator, Mapping

import duckdb

HERE = pathlib.Path(__file__).parent


def script(name: str) -> str:
    return (HERE / "random.sql").read_text() + (HERE / f"{name}.sql").read_text()


@contextlib.contextmanager
def database(folder: pathlib.Path, schema: Mapping[str, str], variables: Mapping[str, object]) -> Iterator[duckdb.DuckDBPyConnection]:
    """Has empty tables, of a name and a list of columns each. What they hold at the end goes into the folder."""
    statements = [f"CREATE TABLE {table} ({columns});\n" for table, columns in schema.items()]
    (folder / "schema.sql").write_text("".join(statements))
    with duckdb.connect(config={"temp_directory": str(folder / "spilled")}) as db:
        db.execute(f"CREATE SCHEMA keyed; USE keyed; {''.join(statements)} USE main").fetchall()
        # Without keys the rows are made sooner.
        for table in schema:
            db.execute(f"CREATE TABLE {table} AS FROM keyed.{table}").fetchall()
        for name, value in variables.items():
            db.execute(f'SET VARIABLE "{name}" = ?', [value]).fetchall()
        yield db
        for table in schema:
            db.execute(f"COPY {table} TO '{folder / table}.parquet'").fetchall()
