"""Which suites there are. Each is installed once, then run against each server; what it prints goes to a log."""

import json
import os
import pathlib
import re
import signal
import subprocess
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from harness import Failed, Shelf, debian_version

from . import node
from .results import Outcome, Outcomes, from_junit, from_lines
from .servers import Server

HERE = pathlib.Path(__file__).resolve().parent
# Of one test. None needs more than a few seconds on PostgreSQL.
TEST_SECONDS_MAX = 60
# Of a program that runs a whole suite, or a label of Django's.
PROGRAM_SECONDS_MAX = 3600


# Takes the servers and a folder for what the tests print.
Run = Callable[[Sequence[Server], pathlib.Path], Outcomes]


@dataclass(frozen=True)
class Suite:
    """`install` gives how it is run."""

    title: str
    install: Callable[[Shelf], Run]
    servers: int = 1
    # By a password, and over TLS.
    is_guarded: bool = False
    # Quire runs with two compute nodes; where there is one server, everybody goes there.
    has_second_node: bool = False
    # Quire is compared with a PostgreSQL that has the extension vector.
    needs_pgvector: bool = False


def program(log: pathlib.Path, command: Sequence[str | pathlib.Path], cwd: pathlib.Path, env: dict[str, str], seconds_max: float) -> int | None:
    """Runs it to its end, or gives None after that time."""
    with log.open("wb") as out:
        process = subprocess.Popen(
            [str(word) for word in command],
            cwd=cwd,
            env={**os.environ, **env},
            stdin=subprocess.DEVNULL,
            stdout=out,
            stderr=out,
            start_new_session=True,
        )
        try:
            return process.wait(seconds_max)
        except subprocess.TimeoutExpired:
            return None
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()


def pytest(python: pathlib.Path, cwd: pathlib.Path, tests: Sequence[str], env: dict[str, str], out: pathlib.Path) -> Outcomes:
    """Needs pytest-timeout beside it: a test that hangs on one server must not hold up the others."""
    log, report = out / "output.log", out / "junit.xml"
    options = [
        "-q",
        "--tb=native",
        "--maxfail=1000000",
        "--continue-on-collection-errors",
        "-o",
        f"cache_dir={out}",
        f"--timeout={TEST_SECONDS_MAX}",
        f"--junitxml={report}",
    ]
    program(log, [python, "-m", "pytest", *options, *tests], cwd, env, PROGRAM_SECONDS_MAX)
    if not report.exists():
        raise Failed(f"pytest ended without a report: {log}")
    return from_junit(report)


def sqlalchemy(shelf: Shelf) -> Run:
    """The compliance suite, which every dialect has to pass."""
    python = shelf.python("sqlalchemy", ["sqlalchemy", "psycopg[binary]", "pytest", "pytest-timeout"])
    source = shelf.sdist(python, "sqlalchemy")
    # It would create extensions at each connection, whose types are no part of this suite.
    provision = source / "lib" / "sqlalchemy" / "dialects" / "postgresql" / "provision.py"
    provision.write_text(re.sub(r'\("(citext|hstore)", \(13,\)\),', "", provision.read_text()))

    def run(servers: Sequence[Server], out: pathlib.Path) -> Outcomes:
        servers[0].run("CREATE SCHEMA test_schema", "CREATE SCHEMA test_schema_2")
        url = servers[0].url("postgresql+psycopg")
        outcomes = pytest(python, source, ["test/dialect/test_suite.py", "--dburi", url], {}, out)
        # Its classes are named after the server's version, too.
        return {re.sub(r"_postgresql\+psycopg(_\d+)+", "", name): outcome for name, outcome in outcomes.items()}

    return run


def asyncpg(shelf: Shelf) -> Run:
    """All but what checks its own source code or starts servers."""
    python = shelf.python("asyncpg", ["asyncpg", "pytest", "pytest-timeout", "distro"])
    source = shelf.sdist(python, "asyncpg")
    # Beside the package's source its tests would import that, which is not compiled.
    tests = shelf.folder / "asyncpg-tests"
    tests.mkdir(exist_ok=True)
    (tests / "tests").unlink(missing_ok=True)
    (tests / "tests").symlink_to(source / "tests")

    def run(servers: Sequence[Server], out: pathlib.Path) -> Outcomes:
        without = ["--ignore=tests/test__sourcecode.py", "--ignore=tests/test__environment.py"]
        return pytest(python, tests, ["tests", *without], servers[0].environment(), out)

    return run


# Those of Django's test applications that ask the database for more than rows by their key.
DJANGO_LABELS = [
    "aggregation",
    "aggregation_regress",
    "annotations",
    "backends",
    "basic",
    "bulk_create",
    "constraints",
    "custom_lookups",
    "datatypes",
    "dates",
    "datetimes",
    "db_functions",
    "delete",
    "distinct_on_fields",
    "expressions",
    "expressions_case",
    "expressions_window",
    "filtered_relation",
    "get_or_create",
    "inspectdb",
    "introspection",
    "lookup",
    "many_to_many",
    "migrations",
    "model_fields",
    "ordering",
    "postgres_tests",
    "prefetch_related",
    "queries",
    "schema",
    "select_for_update",
    "transactions",
]


def django(shelf: Shelf) -> Run:
    """Label by label, since a table that cannot be made stops all tests of a run."""
    python = shelf.python("django", ["django>=5.2,<5.3", "psycopg[binary]"])
    source = shelf.sdist(python, "django")
    call: list[str | pathlib.Path] = [python, "runtests.py", "--settings=django_settings", "--keepdb", "--noinput", "--parallel=1"]

    def run(servers: Sequence[Server], out: pathlib.Path) -> Outcomes:
        outcomes: Outcomes = {}
        ports = ",".join(str(server.port) for server in servers)
        for label in DJANGO_LABELS:
            for server in servers:
                server.run("DROP SCHEMA public CASCADE", "CREATE SCHEMA public")
            file = out / f"{label}.jsonl"
            env = {"PYTHONPATH": str(HERE), "QUIRE_PORTS": ports, "QUIRE_OUTCOMES": str(file), "PYTHONDONTWRITEBYTECODE": "1"}
            env["QUIRE_DATABASE"] = servers[0].database
            log = out / f"{label}.log"
            program(log, [*call, label], source / "tests", env, PROGRAM_SECONDS_MAX)
            if file.exists():
                outcomes |= from_lines(file.read_text(encoding="utf-8").splitlines())
            else:
                outcomes[label] = Outcome(False, log.read_text(encoding="utf-8", errors="replace"))
        return outcomes

    return run


def psycopg(shelf: Shelf) -> Run:
    """Its tests are in no package of PyPI. Debian's source has those of an earlier version."""
    source = shelf.debian_source("psycopg3")
    told = "".join((source / "psycopg" / name).read_text() for name in ("pyproject.toml", "setup.cfg", "setup.py"))
    version = re.search(r'^version = "?([0-9.]+[0-9])', told, re.MULTILINE)
    if version is None:
        raise Failed(f"{source} does not say which version it is")
    # Exactly that one: its tests put fakes into the places where the package would connect to somebody. They mark fixtures, which pytest 9 refuses.
    requirements = [f"psycopg[binary,pool]=={version[1]}", "pytest<9", "pytest-timeout", "anyio", "pproxy", "mypy"]
    python = shelf.python("psycopg", requirements)

    def run(servers: Sequence[Server], out: pathlib.Path) -> Outcomes:
        only = ["tests", "--ignore=tests/pool", "--ignore=tests/test_typing.py", "-m", "not slow and not flakey and not timing", "-W", "default"]
        return pytest(python, source, only, {"PSYCOPG_TEST_DSN": servers[0].url()}, out)

    return run


def node_postgres(shelf: Shelf) -> Run:
    """Its tests, a program each, are in Debian's source but not in npm's package."""
    source = shelf.debian_source("node-postgres") / "packages" / "pg"
    version = json.loads((source / "package.json").read_text())["version"]
    folder = node.install(shelf, "node-postgres", [f"pg@{version}", "async@2", "bluebird@3", "co@4", "pg-copy-streams@0.3"])
    # They look for the package two folders up.
    package = folder / "node_modules" / "pg"
    for part in ("test", "script"):
        if not (package / part).exists():
            (package / part).symlink_to(source / part)
    command = ["node", "--preserve-symlinks", "--preserve-symlinks-main"]

    def run(servers: Sequence[Server], out: pathlib.Path) -> Outcomes:
        outcomes: Outcomes = {}
        tables = out / "tables.log"
        if program(tables, [*command, "script/create-test-tables.js"], package, servers[0].environment(), TEST_SECONDS_MAX) != 0:
            raise Failed(f"the tables of the tests could not be made: {tables}")
        for path in sorted((source / "test" / "integration").rglob("*-tests.js")):
            name = str(path.relative_to(source))
            log = out / f"{path.stem}.log"
            status = program(log, [*command, name], package, servers[0].environment(), TEST_SECONDS_MAX)
            outcomes[name] = Outcome(status == 0, "still running after a minute" if status is None else log.read_text(errors="replace"))
        return outcomes

    return run


PGJDBC = ["libpostgresql-jdbc-java", "libscram-java", "libstringprep-java"]


def jdbc(shelf: Shelf) -> Run:
    """A program of sixty checks."""
    classes = ":".join(map(str, shelf.debian_jars(PGJDBC)))
    return checks(shelf.folder, ["java", "-cp", classes, HERE / "jdbc" / "Checks.java"])


def checks(folder: pathlib.Path, command: Sequence[str | pathlib.Path], env: dict[str, str] | None = None) -> Run:
    """A program of ours that reports its checks line by line."""

    def run(servers: Sequence[Server], out: pathlib.Path) -> Outcomes:
        log = out / "output.log"
        program(log, command, folder, {**servers[0].environment(), "SECOND_PORT": str(servers[0].second_port), **(env or {})}, PROGRAM_SECONDS_MAX)
        return from_lines(log.read_text(errors="replace").splitlines())

    return run


def tool(name: str, file: str, packages: Sequence[str]) -> Callable[[Shelf], Run]:
    """A program in Python that is used, not tested, by its checks."""

    def install(shelf: Shelf) -> Run:
        python = shelf.python(name, ["psycopg[binary]", *packages])
        return checks(shelf.folder, [python, HERE / "tools" / file], {"PYTHONDONTWRITEBYTECODE": "1"})

    return install


RUBY = """
    ruby-activerecord ruby3.1 libruby3.1 ruby-rubygems ruby-activemodel ruby-activesupport ruby-concurrent ruby-i18n ruby-tzinfo ruby-zeitwerk ruby-pg
"""


def activerecord(shelf: Shelf) -> Run:
    """That of Debian, with its Ruby."""
    files = shelf.debian_files(RUBY.split())
    [libraries] = (files / "usr" / "lib").glob("*-linux-gnu")
    parts = [*files.glob("usr/lib/ruby/[v3]*"), *libraries.glob("ruby/3*"), *libraries.glob("ruby/vendor_ruby/3*")]
    gems = sorted({str(path.parent) for path in files.glob("usr/share/rubygems-integration/*/specifications")})
    parts += files.glob("usr/share/rubygems-integration/*/gems/*/lib")
    env = {"LD_LIBRARY_PATH": str(libraries), "RUBYLIB": ":".join(map(str, parts)), "GEM_PATH": ":".join(gems)}
    return checks(shelf.folder, [files / "usr" / "bin" / "ruby3.1", HERE / "orms" / "activerecord.rb"], env)


def orm(name: str, packages: Sequence[str]) -> Callable[[Shelf], Run]:
    """Packages without tests: a program of checks beside this file does what their users do."""

    def install(shelf: Shelf) -> Run:
        return checks(node.install(shelf, name, packages), ["node", HERE / "orms" / f"{name}.mjs"])

    return install


# Of src/test/regress, in the order of its schedule: later ones read the tables of earlier ones. Left out are those about what Quire has on purpose
# in another way (vacuum, storage, planner) or not yet as a whole (functions, triggers, inheritance, partitions, geometry, text search).
REGRESS_FILES = """
    test_setup boolean char name varchar text int2 int4 int8 oid float4 float8 bit numeric uuid enum money rangetypes
    strings numerology date time timetz timestamp timestamptz interval inet macaddr macaddr8 multirangetypes
    horology regex comments expressions unicode copy copyselect copydml insert insert_conflict create_misc create_table create_schema
    create_index create_view create_aggregate constraints select drop_if_exists errors
    select_into select_distinct select_distinct_on select_implicit select_having subselect union case join aggregates transactions portals
    arrays update delete namespace matview groupingsets identity generated create_table_like merge tsrf
    foreign_key window json jsonb json_encoding jsonpath jsonpath_encoding jsonb_jsonpath
    limit copy2 temp domain prepare truncate alter_table sequence rowtypes returning with
"""


def regress(shelf: Shelf) -> Run:
    """PostgreSQL's own files, of the version that runs, statement by statement: the same answer or the same SQLSTATE passes."""
    python = shelf.python("regress", ["psycopg[binary]"])
    folder = shelf.debian_source("postgresql-15", debian_version()) / "src" / "test" / "regress"

    def run(servers: Sequence[Server], out: pathlib.Path) -> Outcomes:
        log = out / "output.log"
        env = {**servers[0].environment(), "PYTHONPATH": str(HERE.parent), "PYTHONDONTWRITEBYTECODE": "1"}
        program(log, [python, "-m", "clients.regress", folder, *REGRESS_FILES.split()], folder, env, PROGRAM_SECONDS_MAX)
        return from_lines(log.read_text(errors="replace").splitlines())

    return run


def logins(shelf: Shelf) -> Run:
    """Drivers that check the server's certificate and its name, with the password, with a wrong one, and as a user who may not come."""
    python = shelf.python("logins", ["psycopg[binary]"])
    npm = node.install(shelf, "logins", ["pg"])
    jars = shelf.debian_jars(PGJDBC)
    classes = ":".join(map(str, jars))
    drivers: dict[str, tuple[Sequence[str | pathlib.Path], pathlib.Path]] = {
        "psycopg": ([python, HERE / "logins" / "login.py"], shelf.folder),
        "node-postgres": (["node", HERE / "logins" / "login.mjs"], npm),
        "pgjdbc": (["java", "-cp", classes, HERE / "logins" / "Login.java"], shelf.folder),
    }

    def run(servers: Sequence[Server], out: pathlib.Path) -> Outcomes:
        outcomes: Outcomes = {}
        right = servers[0].environment()
        cases = [("right password", {}, "in"), ("wrong password", {"PGPASSWORD": "wrong"}, "28P01"), ("no rule", {"PGUSER": "stranger"}, "28000")]
        for driver, (command, folder) in drivers.items():
            for case, env, expected in cases:
                log = out / f"{driver}, {case}.log"
                program(log, command, folder, {**right, **env}, TEST_SECONDS_MAX)
                told = log.read_text(errors="replace").strip()
                outcomes[f"{driver}, {case}"] = Outcome(told == expected, told)
        return outcomes

    return run


# An extension of DuckDB's fits one version of it.
READERS = ["polars", "connectorx", "adbc-driver-postgresql", "pyarrow", "duckdb==1.4.4", "duckdb-ext-postgres==1.4.4.20260205", "pytz"]
PGVECTOR = ["pgvector", "asyncpg", "sqlalchemy", "numpy"]
# On PostgreSQL, which has no port for the driver, the checks run through pg.
SERVERLESS = ["@neondatabase/serverless", "pg"]

SUITES = {
    "logins": Suite("psycopg, pgjdbc, node-postgres: passwords over TLS", logins, is_guarded=True),
    "sqlalchemy": Suite("SQLAlchemy, compliance suite", sqlalchemy),
    "regress": Suite("PostgreSQL's regression files", regress),
    "asyncpg": Suite("asyncpg", asyncpg),
    "django": Suite(f"Django, {len(DJANGO_LABELS)} labels", django, servers=2),
    "psycopg": Suite("psycopg 3", psycopg),
    "node-postgres": Suite("node-postgres, test files", node_postgres),
    "jdbc": Suite("pgjdbc, sixty checks", jdbc),
    "activerecord": Suite("ActiveRecord", activerecord),
    "prisma": Suite("Prisma: db push, migrate", orm("prisma", ["prisma@6", "@prisma/client@6", "@prisma/adapter-pg@6"])),
    "alembic": Suite("Alembic", tool("alembic", "alembic_migrations.py", ["alembic", "sqlalchemy"])),
    "dbt": Suite("dbt build", tool("dbt", "dbt_build.py", ["dbt-core>=1.9,<1.11", "dbt-postgres<2"])),
    "dumps": Suite("pg_dump, restored and dumped again", tool("dumps", "dumps.py", [])),
    "readers": Suite("Polars, ADBC, connectorx, DuckDB", tool("readers", "readers.py", READERS)),
    "pgvector": Suite("pgvector for Python", tool("pgvector", "pgvector_drivers.py", PGVECTOR), needs_pgvector=True),
    "langchain": Suite("langchain-postgres", tool("langchain", "langchain_stores.py", ["langchain-postgres"]), needs_pgvector=True),
    "introspection": Suite("Queries of Metabase, Superset, Grafana, DBeaver", tool("introspection", "introspection.py", [])),
    "migrations": Suite("Migrations on two compute nodes at once", orm("migrations", ["kysely", "pg"]), has_second_node=True),
    "knex": Suite("Knex", orm("knex", ["knex", "pg"])),
    "kysely": Suite("Kysely", orm("kysely", ["kysely", "pg"])),
    "sequelize": Suite("Sequelize", orm("sequelize", ["sequelize", "pg", "pg-hstore"])),
    "typeorm": Suite("TypeORM", orm("typeorm", ["typeorm", "pg", "reflect-metadata"])),
    "serverless": Suite("Neon's serverless driver", orm("serverless", SERVERLESS), is_guarded=True),
    "drizzle": Suite("Drizzle over HTTP and WebSocket", orm("drizzle", ["drizzle-orm", *SERVERLESS]), is_guarded=True),
}
