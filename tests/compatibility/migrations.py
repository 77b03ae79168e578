"""`quire migrate` from PostgreSQL 18 into a Quire database with the default settings."""

import argparse
import pathlib
from functools import partial

from clients.regress.script import Script
from harness import parts, require
from migrate.stage import TABLES, Stage

from .answers import connected
from .servers import load, postgres_server, quire_server, with_settings

# A file has three paragraphs: a schema with rows, changes that the migration follows, and statements that both servers must answer alike.
FEATURES = {file.stem: file for file in pathlib.Path(__file__).with_name("features").glob("*.sql")}
# Only PostgreSQL 18 lists NOT NULL as a constraint.
CONSTRAINTS = """
    SELECT format('%s on %s', conname, conrelid::regclass) FROM pg_constraint WHERE conrelid >= 16384 AND contype <> 'n'
    UNION SELECT indexrelid::regclass::text FROM pg_index JOIN pg_class c ON c.oid = indrelid WHERE c.oid >= 16384 AND relkind = 'r'
"""
VIEWS = "SELECT oid::regclass::text FROM pg_class WHERE relkind IN ('v', 'm') AND oid >= 16384"


def move(stage: Stage, file: pathlib.Path) -> None:
    schema, changes, probes = file.read_text(encoding="utf-8").split("\n\n")
    stage.source.run(schema)
    run = stage.follow()
    stage.expect_equal()
    stage.source.run(changes)
    stage.catch_up(run)
    stage.expect_equal()
    stage.finish()
    # The migration ran with the default settings. Only the session that is compared with PostgreSQL 18 asks for that version's catalogs.
    with connected(stage.source.url, with_settings(stage.target.url, {"quire.postgres_version": 18})) as pair:
        differing = [str(answers) for answers in map(pair.run, Script(probes, {})) if not answers.match]
    require(not differing, "\n".join(differing))


def features(args: argparse.Namespace) -> str:

    def feature(name: str) -> None:
        stage = Stage(args, postgres, quire, name)
        with stage.cleanup:
            move(stage, FEATURES[name])

    with postgres_server(args) as postgres, quire_server(args) as quire:
        failed = [name for name in args.features if not parts.passes(name, partial(feature, name))]
    require(not failed, f"not moved: {', '.join(failed)}")
    return f"{len(args.features)} schemas have moved"


def has_equal_rows(stage: Stage, view: str) -> bool:
    query = f"SELECT whole::text FROM {view} whole"
    return sorted(stage.source.values(query)) == sorted(stage.target.values(query))


def adventureworks(args: argparse.Namespace) -> str:
    """Nothing may be left out, unless SKIP_UNSUPPORTED=on allows it for objects other than tables, rows, constraints and indexes."""
    require(args.adventureworks, "no package has AdventureWorks: name its script, as in ADVENTUREWORKS=install.sql")
    with postgres_server(args) as postgres, quire_server(args) as quire:
        stage = Stage(args, postgres, quire, "adventureworks")
        source, target = stage.source, stage.target
        load(postgres, source.url, args.adventureworks)
        with stage.cleanup:
            stage.finish(*(["--skip-unsupported"] if args.skip_unsupported == "on" else []))
        stage.expect_equal()
        constraints, views = (sorted(set(source.values(query)) - set(target.values(query))) for query in (CONSTRAINTS, VIEWS))
        require(not constraints, f"Quire lacks {', '.join(constraints)}")
        differing = [view for view in source.values(VIEWS) if view not in views and not has_equal_rows(stage, view)]
        require(not differing, f"other rows in {', '.join(differing)}")
        tables = source.values(TABLES)
        rows = sum(source.values(f"SELECT count(*) FROM ONLY {table}")[0] for table in tables)
    return f"{len(tables)} tables with {rows} rows are equal; views left out: {', '.join(views) or 'none'}"
