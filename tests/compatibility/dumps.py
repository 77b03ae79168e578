"""Pagila goes into Quire, out by pg_dump and into PostgreSQL, where it must equal a Pagila that was loaded directly."""

import argparse
import difflib
from functools import partial

from harness import Dev, Postgres, parts, require
from migrate.stage import TABLES, Database

from .servers import load, output, postgres_server, quire_database, quire_server, require_version, with_settings

SEQUENCES = "SELECT format('%s.%s %s', schemaname, sequencename, last_value) FROM pg_sequences ORDER BY 1"
# These lines of a dump have a random key.
RANDOM = ("\\restrict ", "\\unrestrict ")


def definitions(postgres: Postgres, database: Database) -> list[str]:
    dump = output(postgres.bin / "pg_dump", "--schema-only", "-d", database.url)
    return [line for line in dump.splitlines(keepends=True) if not line.startswith(RANDOM)]


def round_trip(args: argparse.Namespace, quire: Dev, version: int) -> str:
    """pg_dump, the PostgreSQL that restores, and the session on Quire all have this version."""
    with postgres_server(args, version) as postgres:
        direct, restored = Database(postgres.url, "direct"), Database(postgres.url, "restored")
        load(postgres, direct.url, args.pagila)
        url = with_settings(quire_database(quire, f"pagila_{version}").url, {"quire.postgres_version": version})
        require_version(url, version)
        load(postgres, url, args.pagila)
        dump, diff = args.logs / f"dump-{version}.sql", args.logs / f"definitions-{version}.diff"
        output(postgres.bin / "pg_dump", "-d", url, "-f", dump)
        load(postgres, restored.url, [dump])

        sides = definitions(postgres, direct), definitions(postgres, restored)
        diff.write_text("".join(difflib.unified_diff(*sides, "loaded directly", "through Quire")), encoding="utf-8")
        require(sides[0] == sides[1], f"the definitions differ: {diff}")
        tables = direct.values(TABLES)
        require(tables, "the scripts have created no table")
        unequal = [table for table in tables if direct.contents(table) != restored.contents(table)]
        require(not unequal, f"the rows of {', '.join(unequal)} differ")
        require(direct.values(SEQUENCES) == restored.values(SEQUENCES), "the values of the sequences differ")
        return f"equal definitions, sequences and rows of {len(tables)} tables"


def pagila(args: argparse.Namespace) -> str:
    require(args.pagila, "no package has Pagila: name its scripts, as in PAGILA='pagila-schema.sql pagila-data.sql'")
    with quire_server(args) as quire:
        passed = [parts.passes(f"pg_dump {version}", partial(round_trip, args, quire, version)) for version in (15, 18)]
    require(all(passed), "a dump does not restore")
    return "both dumps restore"
