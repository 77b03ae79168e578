"""Runs whole applications, each on new servers: `make applications`."""

import argparse
import contextlib
import pathlib
import re
import shutil
import sys
import time
import urllib.parse

import harness
from clients import isolation, versions
from harness import Failed, Relay, Shelf, in_thread, logged_errors, parts, psql

from . import (
    dlt,
    gitea,
    mediawiki,
    migra,
    pg_boss,
    pgadmin,
    pgtap,
    postgraphile,
    postgres_exporter,
    postgrest,
    prefect,
    procrastinate,
    redmine,
    servers,
    synapse,
    zero,
)
from .deployment import DATABASE, Application, Deployment, Scenario

APPLICATIONS = {
    "procrastinate": procrastinate.APPLICATION,
    "pg-boss": pg_boss.APPLICATION,
    "postgraphile": postgraphile.APPLICATION,
    "gitea": gitea.APPLICATION,
    "synapse": synapse.APPLICATION,
    "prefect": prefect.APPLICATION,
    "redmine": redmine.APPLICATION,
    "mediawiki": mediawiki.APPLICATION,
    "pgadmin": pgadmin.APPLICATION,
    "postgrest": postgrest.APPLICATION,
    "migra": migra.APPLICATION,
    "pgtap": pgtap.APPLICATION,
    "postgres-exporter": postgres_exporter.APPLICATION,
    "zero": zero.APPLICATION,
    "zero-failover": zero.ACROSS_FAILOVER,
    "dlt": dlt.APPLICATION,
}
PROBLEMS_SHOWN_MAX = 10


def arguments() -> argparse.Namespace:
    parser = parts.parser("applications", __doc__)
    parser.add_argument("--on", choices=["quire", "serve", "postgres"], default="quire", help="the database; serve has --log-store")
    versions.add_option(parser)
    parser.add_argument("--host-network", action="store_true", help="run without a network namespace that has only loopback")
    harness.option(parser, "pg-replication", None, type=harness.path, help="the folder with dlt's source pg_replication, which no registry has")
    parts.add_names(parser, "application", APPLICATIONS)
    args = parser.parse_args()
    if not args.pg_replication and args.names == list(APPLICATIONS):
        print(f"dlt: left out: {dlt.SOURCE_NEEDED}", flush=True)
        args.names.remove("dlt")
    return args


def database_errors(application: Application, relay: Relay, log: pathlib.Path) -> list[str]:
    """The errors that the application does not expect. The log gets all errors, with their statements."""
    log.write_text("".join(f"-- {error.sqlstate} {error.message}\n{error.statement}\n\n" for error in relay.errors))
    errors = (f"{error.sqlstate} {error.message}" for error in relay.errors)
    handled = application.handled_errors
    return [f"{log.name}: {error}" for error in errors if not (handled and re.match(handled, error))]


def problems(application: Application, scenario: Scenario, args: argparse.Namespace, out: pathlib.Path) -> list[str]:
    """Runs the scenario on new servers, and returns all that went wrong."""
    logs, server_logs = out / "application", out / "servers"
    shutil.rmtree(out, ignore_errors=True)
    logs.mkdir(parents=True)
    server_logs.mkdir()
    found = []
    with harness.folder("applications") as work, servers.start(args, work, server_logs, application.is_behind_proxy) as database:
        psql(database.urls[0], f"CREATE DATABASE {DATABASE} {application.database_options}")
        psql(database.urls[0], f"ALTER DATABASE {DATABASE} SET quire.strict_sql = on")
        nodes = [urllib.parse.urlsplit(url) for url in database.urls]
        relay = Relay([node.port for node in nodes if node.port])
        try:
            with in_thread(relay) as port, contextlib.ExitStack() as cleanup:
                scenario(Deployment(args.on != "postgres", str(nodes[0].username), port, work, logs, cleanup, database.fail_over))
        except Failed as error:
            found.append(str(error))
        found += database_errors(application, relay, out / "errors.sql") + logged_errors(logs, application.harmless_log)
        # PostgreSQL logs each error of a client as ERROR; Quire only its own. A logged statement may contain that word.
        return found + (logged_errors(server_logs, '"level":"INFO"') if args.on != "postgres" else [])


def run(args: argparse.Namespace) -> None:
    shelf = Shelf(args.packages, {dlt.SOURCE: args.pg_replication} if args.pg_replication else None)
    scenarios = {}
    for name in args.names:
        print(f"{name}: installing", flush=True)
        scenarios[name] = APPLICATIONS[name].install(shelf)
    if not args.host_network:
        isolation.enter()
    failed = []
    for name, scenario in scenarios.items():
        out, started = args.out / name / f"{args.on}-{args.postgres_version}", time.monotonic()
        found = problems(APPLICATIONS[name], scenario, args, out)
        print(f"{name} on {args.on} {args.postgres_version}: {'FAILED' if found else 'ok'} after {time.monotonic() - started:.0f} s", flush=True)
        if found:
            failed.append(name)
            print(*list(dict.fromkeys(found))[:PROBLEMS_SHOWN_MAX], f"logs: {out}", sep="\n", flush=True)
    if failed:
        sys.exit(f"applications: {', '.join(failed)} failed")


if __name__ == "__main__":
    given = arguments()
    isolation.hide_our_modules()
    with versions.programs(given.postgres_version) if given.on == "postgres" else contextlib.nullcontext():
        harness.conduct("applications", given, run, is_bound=False)
