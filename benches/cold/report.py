"""The report as Markdown."""

from tpch.markdown import NOT_TPC, bars, listed, machine_line, ms, number, table, when
from tpch.summary import Record

from .summary import COSTED, problems, processor, ratio, sum_ms


def cost_cells(one: Record, warm: Record) -> dict[str, str]:
    """Of one query or of the sum, by the heads of the columns."""
    note = f" ({one['answer']})" if one.get("answer") in ("wrong", "failed") else ""
    cells = {"ms": ms(one["ms"]) + note}
    cells |= {f"{role}, processor s": number(seconds, 3) for role, seconds in one["processor_seconds"].items()}
    if "bytes" in one:
        cells["processor time / Quire warm"] = number(ratio(processor(one), processor(warm)))
        cells |= {"MB": number(one["bytes"] / 1e6), "requests": str(one["requests"]), "chain": str(one["chain"])}
    return cells


def cost_table(part: Record, warm: Record) -> str:
    rows = {f"Q{one['query']}": cost_cells(one, other) for one, other in zip(part["queries"], warm["queries"], strict=True)}
    rows["Sum"] = cost_cells(part["total"], warm["total"])
    return table(["Query", *rows["Sum"]], [[name, *cells.values()] for name, cells in rows.items()])


def cost_text(part: Record, warm: Record) -> str:
    total = part["total"]
    lines = [f"Object store and proxy used {total['store_processor_seconds']:.1f} s of processor time."]
    counts = {
        "stragglers": "Requests that were delayed",
        "hedged_requests": "Requests that storage repeated early",
        "page_retries": "Pages that compute asked another node for, after a failure",
    }
    lines += [f"{what}: {total[name]}." for name, what in counts.items() if total.get(name)]
    if "version" in part:
        lines.append(f"The peer is {part['version']}.")
    return f"{cost_table(part, warm)}\n{listed(lines)}"


def join_text(part: Record) -> str:
    def row(name: str, first_ms: float, warm_ms: float, pages: int) -> list[str]:
        return [name, ms(first_ms), ms(warm_ms), number(first_ms / warm_ms, 2), str(pages)]

    queries = part["queries"]
    rows = [row(f"Q{one['query']}", one["ms"], one["warm_ms"], one["pages"]) for one in queries]
    rows.append(row("All", sum_ms(queries), sum_ms(queries, "warm_ms"), part["pages"]))
    lines = [f"The proxy gave the node its first session {part['first_session_seconds']:.1f} s after the node's start."]
    lines.append("The pages are those that the node fetched during the query, for any of its clients.")
    return f"{table(['Query', 'first run, ms', 'warm, ms', 'first / warm', 'pages'], rows)}\n{listed(lines)}"


def outage_text(part: Record) -> str:
    rates = ", ".join(number(run["per_second"], 0) for run in part["during"])
    lines = [f"The outage: `{part['kind']}`, with {sum(run['seconds'] for run in part['during'])} s of commits."]
    lines.append(f"Commits a second: {number(part['before']['per_second'], 0)} before it; {rates} in it.")
    lines.append(f"The 22 warm queries: {ms(sum_ms(part['warm_before']))} ms before it, {ms(sum_ms(part['warm_during']))} ms in it.")
    for moment, cold in part["cold"].items():
        end = f"failed with `{' '.join(cold['error'].split())}`" if cold["error"] else "was answered"
        lines.append(f"After {cold['seconds']:.2f} s, a cold query at its {moment} {end}.")
    lines.append(f"All rows were in segments {part['sealed_seconds']:.0f} s after the store was back.")
    return listed(lines)


def warm_text(record: Record) -> str:
    what = f"{record['repeats']} rounds of the 22 queries on the nodes that have loaded them: median times and mean processor seconds."
    return f"\n## Warm\n\n{what}\n\n{cost_table(record['warm'], record['warm'])}"


def part_text(record: Record, name: str) -> str:
    part = record["parts"][name]
    figures = cost_text(part, record["warm"]) if name in COSTED else join_text(part) if name == "join" else outage_text(part)
    return f"\n## Part `{name}`\n\n{part['what']}\n\n{figures}\n{bars(part)}"


def conditions(record: Record) -> list[str]:
    link = record["link"]
    lines = [f"{when(record)} UTC; scale {record['scale']:g}, {record['threads']} threads; {record['warm']['version']}"]
    lines.append(f"Machine: {machine_line(record)}; the S3 server and the proxy run on it, too")
    distance = f"{link['latency_ms']:g} ms to the first byte, {link['bytes_per_second'] / 1e6:g} MB/s a connection"
    lines.append(f"Object store: S3 server behind a proxy, which answers reads itself from copies of what was put, {distance}")
    lines.append("Processor seconds: user and system time, from a query's start until the processes rest")
    lines.append("Chain: the longest series of reads of Parquet files of which each began after the one before had ended")
    return lines


def report(record: Record) -> str:
    text = f"# TPC-H at scale {record['scale']:g}, caches empty\n\n{listed(conditions(record))}\n"
    text += f"{NOT_TPC}\n\n## Bars\n\n{bars(record)}{warm_text(record)}"
    text += "".join(part_text(record, name) for name in record["parts"])
    if found := problems(record):
        text += f"\n## Problems\n\n{listed(found)}"
    return text
