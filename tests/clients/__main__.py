"""Runs the test suites of PostgreSQL's clients on PostgreSQL and on Quire, and compares: `make clients`."""

import argparse
import contextlib
import dataclasses
import json
import pathlib
import sys

from harness import Failed, Shelf, conda_postgres, parts
from harness.packages import PGVECTOR

from . import isolation, report, versions
from .results import Comparison, Outcome, Outcomes
from .servers import Kind, OnPostgres, OnQuire, running
from .suites import SUITES, Run, Suite


def source(text: str) -> tuple[str, pathlib.Path]:
    name, _, folder = text.partition("=")
    path = pathlib.Path(folder).resolve()
    if not folder or not path.is_dir():
        raise argparse.ArgumentTypeError(f"{text} is not PACKAGE=FOLDER")
    return name, path


def arguments() -> argparse.Namespace:
    parser = parts.parser("clients", __doc__)
    parser.add_argument(
        "--source", type=source, action="append", default=[], metavar="PACKAGE=FOLDER", help="a checkout instead of Debian's source package"
    )
    versions.add_option(parser)
    parser.add_argument("--again", action="store_true", help="take PostgreSQL's outcomes of an earlier run where there are some")
    parts.add_names(parser, "suite", SUITES)
    return parser.parse_args()


def outcomes(suite: Suite, run: Run, kind: Kind, out: pathlib.Path) -> Outcomes:
    """On new servers of that kind."""
    out.mkdir(parents=True, exist_ok=True)
    with running(kind, suite.servers, out, suite.is_guarded, suite.has_second_node) as servers:
        found = run(servers, out)
    (out / "outcomes.json").write_text(
        json.dumps({name: dataclasses.asdict(outcome) for name, outcome in found.items()}, indent=1)
    )
    return found


def earlier(out: pathlib.Path) -> Outcomes | None:
    path = out / "outcomes.json"
    if not path.exists():
        return None
    return {name: Outcome(**outcome) for name, outcome in json.loads(path.read_text()).items()}


def installed(names: list[str], shelf: Shelf, results: dict[str, Comparison | str]) -> dict[str, Run]:
    """How each suite is run. One that cannot be installed says why in the results."""
    runs: dict[str, Run] = {}
    for name in names:
        print(f"{SUITES[name].title}: installing", flush=True)
        try:
            runs[name] = SUITES[name].install(shelf)
        except Failed as error:
            results[name] = str(error)
    return runs


def compare(name: str, run: Run, args: argparse.Namespace, kinds: tuple[Kind, Kind]) -> Comparison:
    suite, out = SUITES[name], args.out / name
    postgres, quire = kinds
    before = earlier(out / postgres.name) if args.again else None
    if before is None:
        print(f"{suite.title}: on PostgreSQL", flush=True)
        before = outcomes(suite, run, postgres, out / postgres.name)
    print(f"{suite.title}: on Quire", flush=True)
    return Comparison.of(before, outcomes(suite, run, quire, out / quire.name))


def compare_all(args: argparse.Namespace, postgres: OnPostgres, stack: contextlib.ExitStack) -> None:
    shelf = Shelf(args.packages, dict(args.source))
    quire = OnQuire(args.quire, args.postgres_version)
    results: dict[str, Comparison | str] = {}
    runs = installed(args.names, shelf, results)
    peers = dict.fromkeys(runs, postgres)
    if with_vectors := [name for name in runs if SUITES[name].needs_pgvector]:
        try:
            programs = stack.enter_context(conda_postgres(PGVECTOR))
            peers |= dict.fromkeys(with_vectors, OnPostgres(programs))
        except Failed as error:
            results |= dict.fromkeys(with_vectors, str(error))
            runs = {name: run for name, run in runs.items() if name not in with_vectors}
    # From here on nothing but loopback can be reached.
    isolation.enter()
    for name, run in runs.items():
        try:
            results[name] = compare(name, run, args, (peers[name], quire))
        except Failed as error:
            results[name] = str(error)
        report.write(results, args.out)
    print()
    print(report.table(results))
    sys.exit(any(isinstance(result, str) for result in results.values()))


if __name__ == "__main__":
    args = arguments()
    isolation.hide_our_modules()
    # Outcomes of one version must not be taken for those of the other.
    args.out = args.out / str(args.postgres_version)
    with versions.programs(args.postgres_version) as programs, contextlib.ExitStack() as stack:
        compare_all(args, OnPostgres(programs), stack)
