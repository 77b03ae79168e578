"""The program: `python -m applications --quire PROGRAM`, with tests/ and benches/ in PYTHONPATH."""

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
from clients.servers import Failed
from harness.packages import Shelf
from harness.postgres import Postgres
from harness.relay import Relay
from harness.servers import Cluster, Unfit, running

from . import gitea, mediawiki, pg_boss, pgadmin, postgraphile, postgrest, prefect, procrastinate, redmine, synapse
from .deployment import DATABASE, Application, Deployment, Scenario, expect, logged_errors, psql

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
    def path(text: str) -> pathlib.Path:
        return pathlib.Path(text).resolve()

    parser = argparse.ArgumentParser(prog="applications", description=__doc__)
    parser.add_argument("--quire", type=path, required=True, help="the program")
    parser.add_argument("--packages", type=path, required=True, help="where applications are installed")
    parser.add_argument("--out", type=path, required=True, help="where the logs go")
    parser.add_argument("--on", choices=["quire", "postgres"], default="quire", help="the database")
    versions.add_option(parser)
    parser.add_argument("--host-network", action="store_true", help="run without a network namespace that has only loopback")
    parser.add_argument("names", nargs="*", metavar="APPLICATION", help=f"{', '.join(APPLICATIONS)}; all if none is named")
    args = parser.parse_args()
    if unknown := set(args.names) - set(APPLICATIONS):
        parser.error(f"no application is called {', '.join(sorted(unknown))}; there are {', '.join(APPLICATIONS)}")
    return args


@contextlib.contextmanager
def database(args: argparse.Namespace, work: pathlib.Path, logs: pathlib.Path) -> Iterator[list[str]]:
    """Starts new servers, and gives the URL of each node that takes SQL."""
    if args.on == "postgres":
        server = Postgres(work, logs)
        with running(server):
            server.start()
            yield [server.url]
    else:
        cluster = Cluster(args.quire, work, logs, f"file://{work / 'objects'}", compute_nodes=2)
        for node in cluster.computes:
            node.command += ["--postgres-version", str(args.postgres_version)]
        with running(cluster):
            cluster.start()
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
            with running(relay), contextlib.ExitStack() as cleanup:
                scenario(Deployment(args.on == "quire", str(nodes[0].username), relay.port, work, logs, cleanup))
        except (Failed, Unfit) as error:
            found.append(str(error))
        found += database_errors(application, relay, out / "errors.sql") + logged_errors(logs, application.harmless_log)
        # PostgreSQL logs each error of a client as ERROR; Quire only its own. A logged statement may contain that word.
        return found + (logged_errors(server_logs, '"level":"INFO"') if args.on == "quire" else [])


def run(args: argparse.Namespace) -> None:
    shelf = Shelf(args.packages, {})
    scenarios = {}
    for name in args.names or APPLICATIONS:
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


def main() -> None:
    args = arguments()
    harness.stop_at_signals()
    with versions.programs(args.postgres_version) if args.on == "postgres" else contextlib.nullcontext():
        run(args)


if __name__ == "__main__":
    try:
        main()
    except (Failed, Unfit) as failure:
        sys.exit(f"applications: {failure}")
