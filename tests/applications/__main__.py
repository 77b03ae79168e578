"""Runs whole applications, each on new servers: `make applications`."""

import argparse
import contextlib
import pathlib
import re
import shutil
import sys
import time
import urllib.parse
from collections.abc import Iterator

import harness
from clients import isolation, versions
from harness import Cluster, Failed, Postgres, Relay, Serve, Shelf, expect, in_thread, logged_errors, parts, psql

from . import gitea, mediawiki, pg_boss, pgadmin, postgraphile, postgrest, prefect, procrastinate, redmine, synapse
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
}
PROBLEMS_SHOWN_MAX = 10


def arguments() -> argparse.Namespace:
    parser = parts.parser("applications", __doc__)
    parser.add_argument("--on", choices=["quire", "serve", "postgres"], default="quire", help="the database; serve has --log-store")
    versions.add_option(parser)
    parser.add_argument("--host-network", action="store_true", help="run without a network namespace that has only loopback")
    parts.add_names(parser, "application", APPLICATIONS)
    return parser.parse_args()


@contextlib.contextmanager
def database(args: argparse.Namespace, work: pathlib.Path, logs: pathlib.Path) -> Iterator[list[str]]:
    """Starts new servers, and gives the URL of each node that takes SQL."""
    if args.on == "postgres":
        with Postgres(work, logs) as server:
            yield [server.url]
    elif args.on == "serve":
        store = (work / "objects").as_uri()
        with Serve(args.quire, work / "serve", store, logs / "serve.log", "--postgres-version", args.postgres_version) as node:
            yield [node.url]
            # What the application has written must be enough to start from an empty directory.
            node.restart()
    else:
        with Cluster(args.quire, work, logs, compute_nodes=2, compute_flags=("--postgres-version", str(args.postgres_version))) as cluster:
            for url in cluster.urls:
                reported = psql(url, "SELECT current_setting('server_version_num')::int / 10000")
                expect("the version that a node reports", reported, [str(args.postgres_version)])
            yield cluster.urls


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
    with harness.folder("applications") as work, database(args, work, server_logs) as urls:
        psql(urls[0], f"CREATE DATABASE {DATABASE} {application.database_options}")
        psql(urls[0], f"ALTER DATABASE {DATABASE} SET quire.strict_sql = on")
        nodes = [urllib.parse.urlsplit(url) for url in urls]
        relay = Relay([node.port for node in nodes if node.port])
        try:
            with in_thread(relay) as port, contextlib.ExitStack() as cleanup:
                scenario(Deployment(args.on != "postgres", str(nodes[0].username), port, work, logs, cleanup))
        except Failed as error:
            found.append(str(error))
        found += database_errors(application, relay, out / "errors.sql") + logged_errors(logs, application.harmless_log)
        # PostgreSQL logs each error of a client as ERROR; Quire only its own. A logged statement may contain that word.
        return found + (logged_errors(server_logs, '"level":"INFO"') if args.on != "postgres" else [])


def run(args: argparse.Namespace) -> None:
    shelf = Shelf(args.packages)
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
