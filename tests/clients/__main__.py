"""The program: `python -m clients --quire PROGRAM`, with tests/ and benches/ in PYTHONPATH."""

import argparse
import contextlib
import dataclasses
import json
import pathlib
import sys

from harness import pgvector_server
from harness.packages import Shelf
from harness.servers import Unfit

from . import isolation, report, versions
from .results import Comparison, Outcome, Outcomes
from .servers import Failed, Kind, Postgres, Quire, running
from .suites import SUITES, Run, Suite

# Some faults do not show in the first database of a cluster, which is called quire.
DATABASE = "suite"


def source(text: str) -> tuple[str, pathlib.Path]:
    name, _, folder = text.partition("=")
    path = pathlib.Path(folder).resolve()
    if not folder or not path.is_dir():
        raise argparse.ArgumentTypeError(f"{text} is not PACKAGE=FOLDER")
    return name, path


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="clients", description=__doc__)
    path = pathlib.Path
    parser.add_argument("--quire", type=path, required=True, help="the program")
    parser.add_argument("--packages", type=path, required=True, help="where suites are installed")
    parser.add_argument("--out", type=path, required=True, help="where the table, the failures and the logs go")
    parser.add_argument(
        "--source", type=source, action="append", default=[], metavar="PACKAGE=FOLDER", help="a checkout instead of Debian's source package"
    )
    versions.add_option(parser)
    parser.add_argument("--again", action="store_true", help="take PostgreSQL's outcomes of an earlier run where there are some")
    parser.add_argument("suites", nargs="*", metavar="SUITE", help=f"{', '.join(SUITES)}; all of them if none is named")
    args = parser.parse_args()
    if unknown := set(args.suites) - set(SUITES):
        parser.error(f"no suite is called {', '.join(sorted(unknown))}; there are {', '.join(SUITES)}")
    return args


def outcomes(suite: Suite, run: Run, kind: Kind, out: pathlib.Path) -> Outcomes:
    """On new servers of that kind."""
    out.mkdir(parents=True, exist_ok=True)
    with running(kind, suite.servers, out, suite.is_guarded, suite.has_second_node, DATABASE) as servers:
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


def compare_all(args: argparse.Namespace, postgres: Postgres, stack: contextlib.ExitStack) -> None:
    shelf = Shelf(args.packages.resolve(), dict(args.source))
    quire = Quire(args.quire.resolve(), "--postgres-version", str(args.postgres_version))
    results: dict[str, Comparison | str] = {}
    runs = installed(args.suites or list(SUITES), shelf, results)
    peers = dict.fromkeys(runs, postgres)
    if with_vectors := [name for name in runs if SUITES[name].needs_pgvector]:
        try:
            programs = stack.enter_context(pgvector_server.programs())
            peers |= dict.fromkeys(with_vectors, Postgres(programs))
        except (Failed, Unfit) as error:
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


def main() -> None:
    args = arguments()
    # Outcomes of one version must not be taken for those of the other.
    args.out = args.out.resolve() / str(args.postgres_version)
    with versions.programs(args.postgres_version) as programs, contextlib.ExitStack() as stack:
        compare_all(args, Postgres(programs), stack)


if __name__ == "__main__":
    main()
