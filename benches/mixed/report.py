"""Ratios, bars and the report as Markdown."""

import statistics
from dataclasses import asdict

from tpch.markdown import bars, listed, ms, number, table, worst
from tpch.summary import SHORT_MS, Bar, Record, ratios, totals

# What unsealed and updated rows may cost.
BOUND = 1.25
# Writers that achieve less of the wanted rate have made the queries' task too easy. The rest allows for pgbench's random schedule.
RATE_SHARE_MIN = 0.95
# Beside writes, the queries share the processors with the writers. Between writes they do not, and pay only for the changed rows.
PARTS = {"beside_writes": "beside writes", "between_writes": "between writes"}


def sum_of_means(run: Record) -> float:
    return float(sum(statistics.fmean(one["times_ms"]) for one in run["queries"]))


def complete(record: Record) -> Record:
    """The bars of the queries are missed if an answer is wrong or the writers fell behind."""
    rest, found = record["at_rest"], []
    rest |= totals(rest)
    for part, title in PARTS.items():
        busy = record[part]
        busy |= totals(busy)
        ratio = busy["ratio"] = ratios(busy, rest) | {"sum_of_means": sum_of_means(busy) / sum_of_means(rest)}
        wanted, changed = RATE_SHARE_MIN * record["percent"], busy["writers"]["percent_per_minute"]
        rate = Bar(f"% of the rows changed in a minute, {title}", wanted, changed, least=True)
        fine = rate.met and not record["problems"]
        figures = {"sum": ratio["sum"], "geometric mean": ratio["geomean"]}
        found += [Bar(f"{what}, {title} / at rest", BOUND, value if fine else None) for what, value in figures.items()] + [rate]
    record["bars"] = [asdict(bar) for bar in found]
    return record


def times(run: Record) -> list[str]:
    medians = [ms(one["median_ms"]) for one in run["queries"]]
    return [*medians, ms(run["sum_ms"]), ms(run["geomean_ms"]), "–", ms(sum_of_means(run))]


def shares(ratio: Record) -> list[str]:
    queries = [number(value, 2) for value in ratio["queries"].values()]
    return [*queries, number(ratio["sum"], 2), number(ratio["geomean"], 2), worst(ratio), number(ratio["sum_of_means"], 2)]


def report(record: Record) -> str:
    rest = record["at_rest"]
    names = [f"Q{one['query']}" for one in rest["queries"]]
    names += ["Sum", "Geometric mean", f"Worst above {SHORT_MS} ms", "Sum of means, not of medians"]
    head, columns = ["Query", "at rest"], [names, times(rest)]
    lines = [f"At rest: {rest['repeats']} rounds; then {record['lead_seconds']:g} s of writes do not count"]
    for part, title in PARTS.items():
        busy, writers = record[part], record[part]["writers"]
        head += [title, "ratio"]
        columns += [times(busy), shares(busy["ratio"])]
        latency = ", ".join(f"{name} {ms(value)} ms" for name, value in writers["latency_ms"].items())
        rate = f"{writers['per_second']:.1f} transactions a second, of {record['wanted_per_second']:.1f} wanted"
        lines.append(f"{title.capitalize()}: {busy['repeats']} rounds in {writers['seconds']:.0f} s; {rate}; latency: {latency}")
    lines.append(f"Answers: {len(record['problems'])} wrong")
    return f"{table(head, [list(row) for row in zip(*columns, strict=True)])}\n{listed(lines)}\n{bars(record)}"
