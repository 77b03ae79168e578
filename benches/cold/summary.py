"""Sums, ratios and bars of a record: all that follows from its figures."""

import statistics
from dataclasses import asdict

from tpch.summary import Bar, Record

CHAIN_MAX = 70
MB_MAX = 800
PROCESSOR_TIMES_MAX, PROCESSOR_TIMES_AIM = 7.0, 5.0
PEER_TIMES_MAX, PEER_TIMES_AIM = 1.0, 0.5
STRAGGLERS_TIMES_MAX = 1.3
JOIN_TIMES_MAX = 1.5
OUTAGE_RATE_MIN = 0.9
# Warm queries keep their time in an outage, within what two measurements of it differ by.
OUTAGE_TIMES_MAX = 1.1
# Of the time when warm, for the queries in turn; the time to move the bytes once comes on top.
WARM_TIMES = 2.0

# The parts that say what each query cost.
COSTED = ("empty", "in-turn", "chain", "stragglers", "peer")
SUMMED = ("bytes", "requests", "chain", "stragglers", "store_processor_seconds", "hedged_requests", "pages_read", "pages_fetched")
SUMMED_AGAIN = ("pages_again", "page_bytes_again", "page_retries")


def ratio(value: float | None, to: float | None) -> float | None:
    return value / to if value is not None and to else None


def processor(one: Record) -> float:
    return float(sum(one["processor_seconds"].values()))


def totals(queries: list[Record]) -> Record:
    """Sums over the 22; no time when an answer is wrong or missing."""
    sums: Record = {name: sum(one[name] for one in queries) for name in (*SUMMED, *SUMMED_AGAIN) if name in queries[0]}
    sums["processor_seconds"] = {role: sum(one["processor_seconds"][role] for one in queries) for role in queries[0]["processor_seconds"]}
    is_whole = all(one["answer"] not in ("wrong", "failed") for one in queries)
    return sums | {"ms": sum(one["ms"] for one in queries) if is_whole else None}


def sound(record: Record, name: str) -> Record | None:
    """The sums of a part. One that has a bad answer shows nothing, and neither does one that has read nothing: it was not cold."""
    total = record["parts"].get(name, {}).get("total")
    return total if total and total["ms"] is not None and total["bytes"] else None


def twice_bars(total: Record | None) -> list[Bar]:
    counted = total if total and total["pages_read"] else None
    return [
        Bar("pages that compute asked for twice", 0, counted["pages_again"] if counted else None),
        Bar("MB of pages read twice from the object store, at least", 0, counted["page_bytes_again"] / 1e6 if counted else None),
    ]


def empty_bars(record: Record) -> list[Bar]:
    total = sound(record, "empty")
    times = ratio(processor(total), processor(record["warm"]["total"])) if total else None
    return [
        Bar("MB from the store", MB_MAX, total["bytes"] / 1e6 if total else None),
        Bar("processor time / warm", PROCESSOR_TIMES_MAX, times),
        Bar("processor time / warm, aim", PROCESSOR_TIMES_AIM, times),
        *twice_bars(total),
    ]


def in_turn_bars(record: Record) -> list[Bar]:
    total, times = sound(record, "in-turn"), None
    if total:
        times = total["ms"] / (WARM_TIMES * record["warm"]["total"]["ms"] + total["bytes"] / record["link"]["bytes_per_second"] * 1e3)
    return [Bar("time / (2 × warm + bytes over one stream)", 1.0, times), *twice_bars(total)]


def chain_bars(record: Record) -> list[Bar]:
    total = sound(record, "chain")
    return [Bar("waits in a row", CHAIN_MAX, total["chain"] if total and total["chain"] else None)]


def time_ratio(record: Record, name: str, to: str) -> float | None:
    total, other = sound(record, name), sound(record, to)
    return ratio(total["ms"], other["ms"]) if total and other else None


def stragglers_bars(record: Record) -> list[Bar]:
    total = sound(record, "stragglers")
    return [Bar("time / empty", STRAGGLERS_TIMES_MAX, time_ratio(record, "stragglers", "empty") if total and total["stragglers"] else None)]


def peer_bars(record: Record) -> list[Bar]:
    times = time_ratio(record, "empty", "peer")
    return [Bar("time of Quire / peer", PEER_TIMES_MAX, times), Bar("time of Quire / peer, aim", PEER_TIMES_AIM, times)]


def sum_ms(queries: list[Record], name: str = "ms") -> float:
    return float(sum(one[name] for one in queries))


def join_bars(record: Record) -> list[Bar]:
    queries, first = record["parts"]["join"]["queries"], record["parts"]["join"]["very_first"]
    ratios = [one["ms"] / one["warm_ms"] for one in queries]
    found = {"sum": sum_ms(queries) / sum_ms(queries, "warm_ms"), "median": statistics.median(ratios), "worst": max(ratios)}
    found["the node's very first"] = first["ms"] / first["warm_ms"]
    return [Bar(f"first run / warm, {what}", JOIN_TIMES_MAX, value) for what, value in found.items()]


def outage_bars(record: Record) -> list[Bar]:
    part = record["parts"]["outage"]
    before, during = part["before"]["per_second"], part["during"]
    overall = statistics.fmean([run["per_second"] for run in during], [run["seconds"] for run in during])
    return [
        Bar("rate of commits / before", OUTAGE_RATE_MIN, ratio(overall, before), least=True),
        Bar(f"rate in the last {during[-1]['seconds']} s / before", OUTAGE_RATE_MIN, ratio(during[-1]["per_second"], before), least=True),
        Bar("time of warm queries / before", OUTAGE_TIMES_MAX, sum_ms(part["warm_during"]) / sum_ms(part["warm_before"])),
    ]


BARS = {
    "empty": empty_bars,
    "in-turn": in_turn_bars,
    "chain": chain_bars,
    "stragglers": stragglers_bars,
    "peer": peer_bars,
    "join": join_bars,
    "outage": outage_bars,
}


def complete(record: Record) -> Record:
    """Adds sums and bars for the parts that have run so far."""
    record["warm"]["total"] = totals(record["warm"]["queries"])
    for name, part in record["parts"].items():
        if name in COSTED:
            part["total"] = totals(part["queries"])
        part["bars"] = [asdict(bar) | {"what": f"{name}: {bar.what}"} for bar in BARS[name](record)]
    record["bars"] = [bar for part in record["parts"].values() for bar in part["bars"]]
    return record


def problems(record: Record) -> list[str]:
    """Parts that have failed, and answers that are wrong or missing."""
    queries = [(name, one) for name, part in record["parts"].items() for one in part.get("queries", [])]
    answers = [f"{name}, Q{one['query']}: {one['problem']}" for name, one in queries if "problem" in one]
    return [f"{name}: {error}" for name, error in record["failed"].items()] + answers
