"""Runs one spec as pg_isolation_regress would: in a new database, with its settings and its environment."""

import os
import pathlib
import subprocess
from collections.abc import Sequence

from harness import HOST, Failed, Relay, in_thread, psql

from .specs import Spec

# Debian's postgresql-client-15 has the program.
PROGRAM = pathlib.Path("/usr/lib/postgresql/15/lib/pgxs/src/test/isolation/isolationtester")
NAME = "quire"
# Specs name the database.
DATABASE = "isolation_regression"
DATABASE_SETTINGS = {
    "lc_messages": "C",
    "lc_monetary": "C",
    "lc_numeric": "C",
    "lc_time": "C",
    "bytea_output": "hex",
    "timezone_abbreviations": "Default",
    "quire.strict_sql": "on",
}


def environment(spec: Spec, port: int, step_seconds_max: int) -> dict[str, str]:
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("PG", "LC_", "LANG"))}
    return inherited | {
        "LC_MESSAGES": "C",
        "PGAPPNAME": f"isolation/{spec.name}",
        "PGTZ": "America/Los_Angeles",
        "PGDATESTYLE": "Postgres, MDY",
        "PGOPTIONS": "-c intervalstyle=postgres_verbose",
        "PGISOLATIONTIMEOUT": str(step_seconds_max),
        "PGHOST": HOST,
        "PGPORT": str(port),
        "PGUSER": NAME,
        # The relay reads the first message of a connection.
        "PGSSLMODE": "disable",
        "PGGSSENCMODE": "disable",
    }


def run(spec: Spec, ports: Sequence[int], output: pathlib.Path, seconds_max: int) -> None:
    """Writes what the tester prints to `output`. The tester cancels a step after a tenth of `seconds_max`."""
    if not PROGRAM.exists():
        raise Failed(f"there is no {PROGRAM}: apt-get install postgresql-client-15")
    psql(
        f"postgres://{NAME}@{HOST}:{ports[0]}/{NAME}",
        f"DROP DATABASE IF EXISTS {DATABASE} WITH (FORCE)",
        f"CREATE DATABASE {DATABASE} TEMPLATE=template0",
        "".join(f"ALTER DATABASE {DATABASE} SET {name} TO '{value}';" for name, value in DATABASE_SETTINGS.items()),
    )
    with in_thread(Relay(ports)) as port, spec.path.open("rb") as text, output.open("wb", buffering=0) as printed:
        command = [str(PROGRAM), f"dbname={DATABASE}"]
        env = environment(spec, port, max(seconds_max // 10, 1))
        try:
            done = subprocess.run(
                command, stdin=text, stdout=printed, stderr=printed, env=env, timeout=seconds_max, check=False
            )
        except subprocess.TimeoutExpired:
            printed.write(f"isolationtester was stopped after {seconds_max} s\n".encode())
        else:
            if done.returncode != 0:
                printed.write(f"isolationtester exited with {done.returncode}\n".encode())
