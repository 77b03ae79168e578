"""Runs PostgreSQL's isolation specs. Fails if a spec differs that known_differences.txt does not list."""

import argparse
import contextlib
import pathlib
import sys
import time
from collections.abc import Iterator, Mapping, Sequence

import harness
from harness import Cluster, Failed, Postgres, parts, postgres_15, psql

from . import specs, tester
from .specs import Spec

# Of the diff of a spec that differs unexpectedly. The file has all lines.
SHOWN_LINES = 30


def difference(spec: Spec, ports: Sequence[int], out: pathlib.Path, seconds_max: int) -> str:
    """Runs the spec, and leaves NAME.out and, if the output differs, NAME.diff."""
    output, diff = out / f"{spec.name}.out", out / f"{spec.name}.diff"
    diff.unlink(missing_ok=True)
    tester.run(spec, ports, output, seconds_max)
    if found := spec.difference(output):
        diff.write_text(found)
    return found


def run(chosen: Sequence[Spec], causes: Mapping[str, str], ports: Sequence[int], args: argparse.Namespace) -> list[str]:
    """Prints a line for each spec, and returns the names of the specs that match."""
    matching = []
    for spec in chosen:
        started = time.monotonic()
        found = difference(spec, ports, args.out, args.seconds)
        if not found:
            matching.append(spec.name)
            verdict = "matches"
        elif spec.name in causes:
            verdict = f"differs: {causes[spec.name]}"
        else:
            verdict = "\n    ".join(["DIFFERS", *found.splitlines()[:SHOWN_LINES]])
        print(f"{spec.name:34} {time.monotonic() - started:5.1f} s  {verdict}", flush=True)
    return matching


@contextlib.contextmanager
def servers(args: argparse.Namespace) -> Iterator[list[int]]:
    """Starts new servers with a superuser and a database called quire, and gives the ports that take SQL."""
    if args.postgres:
        settings = {"timezone": "UTC", "fsync": "off"}
        with Postgres(args.work, args.out, settings=settings, bin=postgres_15(), user=tester.NAME, initdb=["--locale=C.UTF-8"]) as server:
            psql(server.url, f"CREATE DATABASE {tester.NAME}")
            yield [server.port]
    else:
        with Cluster(args.quire, args.work, args.out, compute_nodes=args.compute_nodes) as cluster:
            yield [node.port for node in cluster.computes]


def main(args: argparse.Namespace) -> int:
    scheduled = specs.scheduled(args.packages)
    if unknown := [name for name in args.specs if name not in scheduled]:
        raise Failed(f"no spec is called {', '.join(unknown)}; there are {', '.join(scheduled)}")
    names = args.specs or list(scheduled)
    causes = {} if args.postgres else specs.known_differences()
    args.out = args.out / ("postgres" if args.postgres else "quire")
    args.out.mkdir(parents=True, exist_ok=True)
    with servers(args) as ports:
        matching = run([scheduled[name] for name in names], causes, ports, args)
    print(f"\n{len(matching)} of {len(names)} specs match; outputs and diffs are in {args.out}")
    if mended := [name for name in matching if name in causes]:
        print(f"listed in {specs.KNOWN_DIFFERENCES.name}, but matching: {' '.join(mended)}")
    if unexpected := [name for name in names if name not in matching and name not in causes]:
        print(f"differing without a known cause: {' '.join(unexpected)}")
    return 1 if unexpected else 0


if __name__ == "__main__":
    parser = parts.parser("isolation", __doc__)
    parser.add_argument("--postgres", action="store_true", help="run on PostgreSQL, where every spec must match")
    parser.add_argument("--compute-nodes", type=int, choices=range(1, 10), default=3, metavar="COUNT", help="of Quire")
    parser.add_argument("--seconds", type=int, default=300, help="the time limit of one spec")
    parser.add_argument("specs", nargs="*", metavar="SPEC", help="all specs if none is named")
    sys.exit(harness.conduct("isolation", parser.parse_args(), main, is_bound=False))
