"""One measurement of a workload, from its options to its report."""

import argparse
import contextlib
import sys
from dataclasses import asdict

import harness
from tpch import load, markdown, servers
from tpch.compare import Row, canonical
from tpch.engines import Settings
from tpch.measure import Answers, Lane, say, take_turns, unseen_lanes
from tpch.options import queries_option, timing_options, unseen_option
from tpch.summary import KINDS, Bar, Record, ratios, with_ratios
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


def has_values(rows: list[Row]) -> bool:
    """An aggregate of no rows still gives a row, of NULLs."""
    return any(cell != canonical(None) for row in rows for cell in row)


def judge(workload: Workload, duckdb: Library, lanes: list[Lane], number: int, answers: Answers) -> None:
    """Every run of Quire, by DuckDB's first."""
    ours, theirs = (lane.results[number] for lane in lanes)
    if ours.bad or theirs.bad:
        return
    our_runs, their_runs = (answers[lane.name] for lane in lanes)
    if problem := duckdb.ask("difference", workload.queries[number], their_runs[0], our_runs):
        ours.spoil("wrong", str(problem))
    elif workload.always_finds_rows and not has_values(their_runs[0]):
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


def bars(workload: Workload, ours: Record, theirs: Record) -> list[Bar]:
    """Of the goals whose queries have all run. A query without the right answer misses its goals."""
    made = []
    for goal in workload.goals:
        chosen = [query for query in ours["queries"] if query["query"] in goal.queries]
        if len(chosen) < len(goal.queries):
            continue
        is_right = all(query["answer"] == "same" for query in chosen)
        value = ratios({"queries": chosen}, theirs)[goal.figure] if is_right else None
        made.append(Bar(f"{goal.what}, Quire / DuckDB", goal.bound, value))
    return made


def main(name: str, args: argparse.Namespace, workload: Workload) -> None:
    systems = harness.conduct(name, args, lambda args: measured(args, workload))
    record = with_ratios(harness.conditions(name, args) | {"workload": workload.name, "systems": systems})
    record["bars"] = [asdict(bar) for bar in bars(workload, systems[0]["run"], systems[1]["run"])]
    print(markdown.medians(record))
    if record["bars"]:
        print(markdown.bars(record))
    for kind, suffix in KINDS.items():
        if kind in systems[0]:
            print(f"answers{suffix}: {markdown.answers(systems[0][kind])}")
    print(f"report: {harness.save(record, args.out, workload.name)}")
    if problems := markdown.problems(record):
        sys.exit("\n".join(problems))
