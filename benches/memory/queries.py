"""The part `tpch`: the 22 queries, with their pages on the compute node's disk."""

from storage.figures import Figure, ratio
from tpch.compare import difference
from tpch.texts import validation_text

from .runs import HEADER, attempt, compare, finish_table, rss_figure
from .stage import Stage

RATIO_MAX = 0.8
RATIO_AIM = 0.5


def tpch(stage: Stage) -> list[Figure]:
    args = stage.args
    texts = {number: validation_text(number, args.scale) for number in args.queries}
    with stage.pair() as pair:
        for sql in [*texts.values()] * args.warm_ups:
            attempt(pair.quire, sql)
            attempt(pair.duckdb, sql)
        print(HEADER, flush=True)
        comparisons = [compare(pair, f"Q{number}", sql, args.repeats) for number, sql in texts.items()]
    finish_table(args, "tpch", comparisons)
    for number, one in zip(texts, comparisons, strict=True):
        if one.has_answers and (problem := difference(number, one.quire.rows, one.duckdb.rows)):
            args.wrong_answers.append(f"{one.name}: {problem}")
    compared = [one for one in comparisons if not one.duckdb.error]
    ours = sum(one.quire.seconds for one in compared)
    theirs = sum(one.duckdb.seconds for one in compared)
    return [
        Figure("queries that fail", sum(bool(one.quire.error) for one in comparisons), at_most=0),
        Figure(f"Quire's seconds for the {len(compared)} queries that DuckDB answers", ours),
        Figure("DuckDB's seconds", theirs),
        Figure("time over DuckDB's", ratio(ours, theirs), at_most=RATIO_MAX),
        Figure("the same, against the aim", ratio(ours, theirs), at_most=RATIO_AIM),
        rss_figure(args, "all queries", max(one.quire.rss_mib for one in comparisons)),
    ]
