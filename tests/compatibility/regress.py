"""Regression files of PostgreSQL 18, statement by statement on both servers.

Every SQL statement of a file counts, also one that differs only because an earlier one has failed.
"""

import argparse
import pathlib
import re
from collections.abc import Sequence

from clients.regress.script import Script
from harness import Dev, Postgres, Shelf, require
from migrate.stage import Database

from .answers import EXPLAIN, Answers, connected
from .servers import postgres_server, quire_database, quire_server, require_version, with_settings

FILES = ["sqljson", "sqljson_queryfuncs", "sqljson_jsontable", "merge", "returning", "generated_virtual", "event_trigger"]
# This file shows its results in notices.
EVENT_TRIGGER = "event_trigger"
# That file also needs this statement of create_am.sql, which only PostgreSQL has.
SECOND_HEAP = b"CREATE ACCESS METHOD heap2 TYPE TABLE HANDLER heap_tableam_handler"
SHARE_MIN = 0.95
# The file event_trigger counts by itself, because it also uses kinds of objects that Quire lacks.
EVENT_TRIGGER_SHARE_MIN = 0.93
SOURCE_PACKAGE, DEBIAN_RELEASE = "postgresql-18", "forky"
# These are the settings of pg_regress, and a limit for a statement that hangs.
SETTINGS: dict[str, object] = {
    "TimeZone": "America/Los_Angeles",
    "DateStyle": "Postgres,MDY",
    "IntervalStyle": "postgres_verbose",
    "statement_timeout": "20s",
}
# The files need these statements of test_setup.sql. They are not counted.
SETUP = re.compile(r"GRANT ALL ON SCHEMA public|(CREATE TABLE|INSERT INTO) INT[48]_TBL")
DESCRIBE = re.compile(r"^\\(d|s[fv])", re.MULTILINE)


def script(folder: pathlib.Path, name: str) -> str:
    file = folder / "sql" / f"{name}.sql"
    require(file.is_file(), f"there is no file {file}")
    return file.read_text(encoding="utf-8")


def run_file(folder: pathlib.Path, name: str, postgres: Postgres, quire: Dev, strict_sql: str) -> list[Answers]:
    """Each file has a database of its own."""
    database = f"regress_{name}"
    theirs = with_settings(Database(postgres.url, database).url, SETTINGS)
    ours = with_settings(quire_database(quire, database).url, SETTINGS | {"quire.postgres_version": 18, "quire.strict_sql": strict_sql})
    require_version(ours, 18)
    with connected(theirs, ours) as pair:
        for statement in Script(script(folder, "test_setup"), {}):
            if SETUP.match(statement.text):
                answers = pair.run(statement)
                require(answers.match and not answers.postgres.error, f"the setup has failed:\n{answers}")
        if name == EVENT_TRIGGER:
            pair.compares_notices = True
            pair.sessions[0].connection.exec_(SECOND_HEAP)
        found = [pair.run(statement) for statement in Script(script(folder, name), {})]
    # Without this check, a missing table or a badly split statement could fail on both servers and count as a match.
    expected = (folder / "expected" / f"{name}.out").read_text(encoding="utf-8")
    errors, errors_expected = sum(bool(answers.postgres.error) for answers in found), expected.count("\nERROR:  ")
    require(errors == errors_expected, f"{name}: PostgreSQL gave {errors} errors, but its expected output has {errors_expected}")
    return found


def share(found: Sequence[Answers]) -> float:
    return sum(answers.match for answers in found) / len(found)


def summary(name: str, found: Sequence[Answers]) -> str:
    return f"{name:20} {sum(answers.match for answers in found):5} of {len(found):5} match: {100 * share(found):5.1f} %"


def regress(args: argparse.Namespace) -> str:
    folder = args.regress or Shelf(args.packages).debian_source(SOURCE_PACKAGE, release=DEBIAN_RELEASE) / "src/test/regress"
    found: dict[str, list[Answers]] = {}
    with postgres_server(args) as postgres, quire_server(args) as quire:
        for name in args.files:
            found[name] = run_file(folder, name, postgres, quire, args.strict_sql)
            print(f"    {summary(name, found[name])}", flush=True)
    everything = [answers for file in found.values() for answers in file]
    plans = sum(bool(EXPLAIN.match(answers.statement.text)) for answers in everything)
    described = sum(len(DESCRIBE.findall(script(folder, name))) for name in found)
    scope = (
        f"Compared, with quire.strict_sql = {args.strict_sql}: the names of columns, rows (their order only with ORDER BY), command tags"
        " and SQLSTATEs.\nNot compared: the types of columns, the texts of errors, notices outside event_trigger, and the plans of"
        f" {plans} EXPLAIN statements, which count by their tag or SQLSTATE.\n"
        f"Neither run nor counted: {described} commands of psql (\\d, \\sf, \\sv)."
    )
    lines = [*(summary(name, file) for name, file in found.items()), summary("all", everything)]
    differences = [
        f"-- {name}.sql:{answers.statement.line}\n{answers}" for name, file in found.items() for answers in file if not answers.match
    ]
    report = args.out / "regress.txt"
    report.write_text("\n\n".join(["\n".join(lines), scope, *differences]) + "\n", encoding="utf-8")
    print(f"    {lines[-1]}", flush=True)
    said = f"{report} has the {len(differences)} statements that differ.\n{scope}"
    others = [answers for name, file in found.items() if name != EVENT_TRIGGER for answers in file]
    for counted, least in [(others, SHARE_MIN), (found.get(EVENT_TRIGGER, []), EVENT_TRIGGER_SHARE_MIN)]:
        require(not counted or share(counted) >= least, f"fewer than {100 * least:.0f} % match; {said}")
    return said
