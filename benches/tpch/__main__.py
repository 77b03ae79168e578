"""TPC-H on Quire, DuckDB, DataFusion and PostgreSQL, query by query in turn: `make bench WHAT=tpch`.

All systems keep their data while others run: when memory is short, name fewer, and duckdb-file (tables in DuckDB's own file) instead of duckdb
(in memory). The exit status is 0 only if all answers are right; a bar that is missed is reported, not an error.
"""

import argparse
import contextlib
import pathlib
import sys
from dataclasses import asdict
from typing import Any

import harness

from . import load, markdown, memory, metrics, page, params, servers, texts
from .compare import reference
from .measure import Lane, measure, unseen_lanes
from .options import queries_option, tpch_options, unseen_option
from .summary import KINDS, complete
from .systems import DEFAULT, TITLES, Load, Server, System


def names(text: str) -> list[str]:
    chosen = [name.strip() for name in text.split(",") if name.strip()]
    if unknown := [name for name in chosen if name not in TITLES]:
        raise argparse.ArgumentTypeError(f"no system is called {', '.join(unknown)}; there are {', '.join(TITLES)}")
    return chosen


def measured_names(text: str) -> list[str]:
    return names("quire" if text == "1" else text)


def arguments() -> argparse.Namespace:
    parser, option = harness.parser("tpch", __doc__), harness.option
    tpch_options(parser)
    queries_option(parser, texts.NUMBERS)
    unseen_option(parser)
    option(parser, "systems", ",".join(DEFAULT), type=names, help="some of these, and duckdb-file")
    option(parser, "pg-repeats", 1, type=int, help="timed runs for PostgreSQL")
    option(parser, "params", None, type=int, metavar="SEED", help="other substitution parameters than the validation ones")
    option(parser, "shuffle", None, type=int, metavar="SEED", help="also with the FROM lists shuffled")
    option(parser, "shuffle-systems", "quire", type=names, help="on which")
    option(parser, "metrics", "", type=measured_names, help="servers whose power and throughput are measured in the end; 1 is Quire")
    option(parser, "streams", None, type=int, help="query streams of the throughput test; the specification's by default")
    option(parser, "csv", None, type=pathlib.Path, metavar="DIR", help="the files of `quire tpch generate`, if they are there already")
    servers.quire_options(parser)
    args = parser.parse_args()
    if args.quire is None and ("quire" in args.systems or args.csv is None or args.metrics):
        parser.error("without the program there must be --csv, and neither quire in --systems nor --metrics")
    if args.url and ("quire" not in args.systems or "quire" in args.metrics):
        parser.error("--url needs quire in --systems, and not in --metrics, which would change its data")
    return args


def start_servers(args: argparse.Namespace, stack: contextlib.ExitStack) -> tuple[dict[str, str], dict[str, memory.Pids]]:
    """URLs, and the processes whose memory counts."""
    urls, processes = {}, {}
    if "quire" in args.systems:
        urls["quire"], processes["quire"] = servers.given_or_started_quire(args, stack)
    if "postgres" in args.systems:
        urls["postgres"], processes["postgres"] = servers.start_postgres(args, stack)
    return urls, processes


def lanes(systems: list[System], args: argparse.Namespace) -> list[Lane]:
    def text(number: int) -> str:
        if args.params is None:
            return texts.validation_text(number, args.scale)
        return params.chosen_text(number, args.scale, args.params)

    plain = {number: text(number) for number in texts.NUMBERS}
    repeats = {system.name: args.pg_repeats if system.name == "postgres" else args.repeats for system in systems}
    result = [Lane(system.name, system, plain, repeats[system.name]) for system in systems]
    if args.shuffle is not None:
        other = {number: texts.shuffled(sql, args.shuffle) for number, sql in plain.items()}
        chosen = [system for system in systems if system.name in args.shuffle_systems]
        result += [Lane(f"{system.name}, shuffled", system, other, repeats[system.name], "shuffled") for system in chosen]
    return result


def system_record(system: System, loaded: Load, all_lanes: list[Lane], peak: dict[str, object]) -> dict[str, Any]:
    runs = {lane.kind: lane.record() for lane in all_lanes if lane.system is system}
    return system.record() | {"load": asdict(loaded), "peak": peak} | runs


def measure_metrics(args: argparse.Namespace, opts: load.Options, systems: list[System]) -> dict[str, Any]:
    streams = args.streams or metrics.streams_of(args.scale)
    result = {}
    for system in systems:
        if system.name in args.metrics and isinstance(system, Server):
            more = [load.system(system.name, opts) for _ in range(streams - 1)]
            sessions = [system, *(one for one in more if isinstance(one, Server))]
            result[system.name] = metrics.metrics(sessions, args.quire, args.scale, args.params or 0)
            for one in more:
                one.close()
    return result


def measured(args: argparse.Namespace) -> dict[str, Any]:
    if args.csv is None:
        args.csv = args.work / "csv"
        harness.tool(args.quire, "tpch", "generate", "--scale", f"{args.scale:g}", "--out", args.csv)
    with contextlib.ExitStack() as stack:
        files = args.work / "files"
        files.mkdir()
        return compared(args, load.Options(args.systems, args.csv, files, args.threads, args.timeout, *start_servers(args, stack)))


def compared(args: argparse.Namespace, opts: load.Options) -> dict[str, Any]:
    systems, loads, file_load = load.load_all(opts, loaded=["quire"] if args.url else [])
    for system in systems:
        system.reset_peak()
    all_lanes = lanes(systems, args)
    references = {n: reference(n, args.scale) if args.params is None else None for n in texts.NUMBERS}
    measure(all_lanes, args.queries, references)
    peaks = {system.name: system.peak() for system in systems}
    unseen = unseen_lanes(all_lanes, args.unseen_repeats)
    measure(unseen, args.queries, references)
    record = harness.conditions("tpch", args) | {
        "scale": args.scale,
        "params": args.params,
        "shuffle": args.shuffle,
        "systems": [system_record(s, loads[s.name], all_lanes + unseen, peaks[s.name]) for s in systems],
    }
    if file_load:
        record["file_load"] = asdict(file_load)
    if args.metrics:
        record["metrics"] = measure_metrics(args, opts, systems)
    for system in systems:
        system.close()
    return complete(record)


def save(record: dict[str, Any], out: pathlib.Path) -> str:
    """The three files, named by scale and parameters."""
    seed = "" if record["params"] is None else f"-params{record['params']}"
    stem = f"tpch-sf{record['scale']:g}{seed}"
    harness.save(record, out, stem)
    (out / f"{stem}.md").write_text(markdown.report(record))
    (out / f"{stem}.html").write_text(page.report(record))
    return stem


if __name__ == "__main__":
    args = arguments()
    record = harness.conduct("tpch", args, measured)
    stem = save(record, args.out)
    print(markdown.medians(record))
    print(markdown.bars(record))
    print(f"report: {args.out / stem}.html, .md, .json")
    runs = [one[kind] for one in record["systems"] for kind in KINDS if kind in one]
    bad = sum(query["answer"] in ("wrong", "failed") for run in runs for query in run["queries"])
    problems = [one for one in record.get("metrics", {}).values() if "problem" in one]
    if bad:
        print(f"{bad} answers are wrong or missing", file=sys.stderr)
    sys.exit(1 if bad or problems else 0)
