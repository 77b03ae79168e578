"""PostgreSQL 18 with pgvector subscribes to tables of vectors, in the text format and in the binary format."""

import argparse

from harness import require, with_pgvector
from migrate.stage import Database
from migrate.vectors import CHANGES, ROWS, TABLES

from .stage import SETTINGS, publisher
from .subscribers import CONFLICTS, NOT_COPIED

SCHEMA = f"{TABLES}; CREATE TABLE mark (id bigint)"


def vectors(args: argparse.Namespace) -> str:
    if args.on != "quire":
        return "left out, because the publishing PostgreSQL has no pgvector"
    with publisher(args) as stage, with_pgvector(args.work, args.logs, SETTINGS) as server:
        stage.source.run(SCHEMA)
        stage.source.run(ROWS)
        stage.source.run("CREATE PUBLICATION everything FOR ALL TABLES")
        targets = {form: Database(server.url, f"as_{form}") for form in ("text", "binary")}
        for form, target in targets.items():
            target.run(SCHEMA)
            connection = f"CONNECTION '{stage.source.url}' PUBLICATION everything"
            target.run(f"CREATE SUBSCRIPTION as_{form} {connection} WITH (binary = {form == 'binary'})")
        stage.until("the subscribers have copied all tables", lambda: not any(target.values(NOT_COPIED) for target in targets.values()))
        for changes in CHANGES:
            stage.source.run(changes)
        stage.catch_up(*targets.values())
        count = stage.require_equal({f"TABLE {table}": f"TABLE {table}" for table in ("items", "keyed", "whole")}, targets)
        log = server.log.read_text(errors="replace")
        require(not any(conflict in log for conflict in CONFLICTS), "PostgreSQL has met a conflict")
        for form, target in targets.items():
            target.run(f"DROP SUBSCRIPTION as_{form}")
        stage.require_no_errors()
    return f"{count} rows are equal in both formats"
