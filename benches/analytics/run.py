"""One measurement of a workload, from its options to its report."""

import argparse
import contextlib
import sys

import harness
from tpch import load, markdown, servers
from tpch.engines import Settings
from tpch.measure import Answers, Lane, say, take_turns, unseen_lanes
from tpch.options import queries_option, timing_options, unseen_option
from tpch.summary import KINDS, Record, with_ratios
from tpch.systems import Library

from .systems import DuckDb, Quire
from .workload import Workload


def parser(name: str, description: str | None, queries: int) -> argparse.ArgumentParser:
    made = harness.parser(name, description)
    timing_options(made)
    queries_option(made, range(1, queries + 1))
    unseen_option(made)
    servers.quire_options(made)
    return made


def judge(workload: Workload, duckdb: Library, lanes: list[Lane], number: int, answers: Answers) -> None:
    """Every run of Quire, by DuckDB's first."""
    ours, theirs = (lane.results[number] for lane in lanes)
    if ours.bad or theirs.bad:
        return
    our_runs, their_runs = (answers[lane.name] for lane in lanes)
    if problem := duckdb.ask("difference", workload.queries[number], their_runs[0], our_runs):
        ours.spoil("wrong", str(problem))
    elif workload.always_finds_rows and not theirs.rows:
        theirs.spoil("failed", "the query finds no rows: the table is too small")
    else:
        ours.answer = theirs.answer = "same"


def measure(workload: Workload, duckdb: Library, lanes: list[Lane], numbers: list[int]) -> None:
    for number in numbers if lanes else ():
        judge(workload, duckdb, lanes, number, take_turns(lanes, number))
        say(lanes, number)


def measured(args: argparse.Namespace, workload: Workload) -> list[Record]:
    with contextlib.ExitStack() as stack:
        url, pids = servers.given_or_started_quire(args, stack)
        quire = Quire(url, workload.folder, pids, args.timeout)
        stack.callback(quire.close)
        duckdb = Library(Settings("duckdb", args.threads, workload.folder, args.work), args.timeout, DuckDb)
        stack.callback(duckdb.close)
        for system in [duckdb] if args.url else [quire, duckdb]:
            print(f"load: {system.title}: {load.shown(system.load())}", file=sys.stderr, flush=True)
            system.rest(load.REST_SECONDS_MAX)
        lanes = [Lane(system.name, system, workload.queries, args.repeats) for system in (quire, duckdb)]
        # Now, since a server that is lost later cannot say its version.
        records = {lane.system.name: lane.system.record() for lane in lanes}
        measure(workload, duckdb, lanes, args.queries)
        unseen = unseen_lanes(lanes, args.unseen_repeats)
        measure(workload, duckdb, unseen, args.queries)
        for lane in lanes + unseen:
            records[lane.system.name][lane.kind] = lane.record()
        return list(records.values())


def main(name: str, args: argparse.Namespace, workload: Workload) -> None:
    systems = harness.conduct(name, args, lambda args: measured(args, workload))
    record = with_ratios(harness.conditions(name, args) | {"workload": workload.name, "systems": systems})
    print(markdown.medians(record))
    for kind, suffix in KINDS.items():
        if kind in systems[0]:
            print(f"answers{suffix}: {markdown.answers(systems[0][kind])}")
    print(f"report: {harness.save(record, args.out, workload.name)}")
    if problems := markdown.problems(record):
        sys.exit("\n".join(problems))
