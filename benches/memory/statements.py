"""The part `statements`: joins, groups, sorts and changes that outgrow the memory, one at a time."""

import argparse
import math
import statistics
from collections.abc import Collection, Iterator

from storage.figures import Figure, ratio

from .cases import CASES, CHANGES, MAIN, QUERIES
from .runs import HEADER, Comparison, attempt, check_rows, compare, finish_table, rss_figure
from .stage import Stage

MEAN_RATIO_MAX = 1.2


def queries(stage: Stage, names: list[str]) -> Iterator[Comparison]:
    with stage.pair() as pair:
        stage.warm_up(pair)
        print(HEADER, flush=True)
        for name in names:
            case = QUERIES[name]
            one = compare(pair, name, case.text(stage.args.scale), stage.args.repeats)
            check_rows(stage.args, name, one.quire, one.duckdb, case.is_approximate)
            yield one


def changes(stage: Stage, names: list[str]) -> Iterator[Comparison]:
    with stage.copies() as pair:
        for name in names:
            case = CHANGES[name]
            one = compare(pair, name, case.sql, repeats=1)
            if one.has_answers:
                check_rows(stage.args, name, attempt(pair.quire, case.check), attempt(pair.duckdb, case.check), case.is_approximate)
            # The next one does not pay for the compaction after this one.
            stage.rest()
            yield one


def mean_ratio(comparisons: dict[str, Comparison], names: Collection[str]) -> float:
    ratios = [one.ratio for name, one in comparisons.items() if name in names and not one.duckdb.error]
    return math.exp(statistics.fmean(map(math.log, ratios))) if ratios else math.nan


def figures(args: argparse.Namespace, comparisons: dict[str, Comparison]) -> Iterator[Figure]:
    yield Figure("statements that fail", sum(bool(one.quire.error) for one in comparisons.values()), at_most=0)
    for name, one in comparisons.items():
        if not one.duckdb.error:
            yield Figure(f"{name}: time over DuckDB's", one.ratio, at_most=CASES[name].ratio_max)
    if "update" in comparisons:
        seconds = [comparisons[name].quire.seconds for name in ("update", "create_updated")]
        yield Figure("update: time over CREATE TABLE AS of its rows", ratio(*seconds), at_most=1)
    for what, names in (("the main queries", MAIN), ("all queries", QUERIES)):
        if comparisons.keys() >= names.keys():
            yield Figure(f"geometric mean of {what}", mean_ratio(comparisons, names), at_most=MEAN_RATIO_MAX)
    for name, one in comparisons.items():
        yield rss_figure(args, name, one.quire.rss_mib)


def statements(stage: Stage) -> list[Figure]:
    chosen = set(stage.args.statements or CASES)
    if "update" in chosen:
        chosen.add("create_updated")
    comparisons = list(queries(stage, [name for name in QUERIES if name in chosen]))
    if names := [name for name in CHANGES if name in chosen]:
        comparisons += changes(stage, names)
    finish_table(stage.args, "statements", comparisons)
    return list(figures(stage.args, {one.name: one for one in comparisons}))
