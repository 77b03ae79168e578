"""Bars and the report as Markdown."""

from tpch.markdown import machine_line, ms, number, table, when
from tpch.summary import Record

# Quire's time over PostgreSQL's, and how long others may wait and a statement go on after its end.
RATIO_MAX = 3.0
OTHERS_MS_MAX = 100.0
END_MS_MAX = 1000.0
# What no plan needs less than: below it a ratio says nothing.
FLOOR_MS = 30.0


def ratio(one: Record) -> float:
    return one["Quire"]["ms"] / one["PostgreSQL"]["ms"]


def is_slow(one: Record) -> bool:
    return ratio(one) > RATIO_MAX and one["Quire"]["ms"] > FLOOR_MS


def misses(one: Record) -> list[str]:
    ours = one["Quire"]
    found = [f"{ratio(one):.1f} × PostgreSQL's time"] if is_slow(one) else []
    for field, most, what in (
        ("select_ms", OTHERS_MS_MAX, "another session waited"),
        ("health_ms", OTHERS_MS_MAX, "/healthz took"),
        ("cancel_ms", END_MS_MAX, "after its cancel it went on for"),
        ("time_out_ms", END_MS_MAX, "after its time-out it went on for"),
    ):
        if (ours.get(field) or 0.0) > most:
            found.append(f"{what} {ours[field]:.0f} ms")
    found += [f"{count} × {code}" for code, count in ours["errors"].items()]
    return found + ([] if one["same"] else ["another answer"])


def line(one: Record) -> str:
    figures = f"PostgreSQL {one['PostgreSQL']['ms']:.1f} ms, Quire {one['Quire']['ms']:.1f} ms, {ratio(one):.2f}"
    return f"{one['name']}, {one['size']:,}: {figures}{''.join(f'; {miss}' for miss in misses(one))}"


def bars(record: Record) -> str:
    missed = [f"- {one['name']}, {one['size']:,}: {'; '.join(misses(one))}\n" for one in record["cases"] if misses(one)]
    return f"{len(record['cases']) - len(missed)} of {len(record['cases'])} keep all bars.\n{''.join(missed)}"


def report(record: Record) -> str:
    head = ["Statement", "Size", "PostgreSQL, ms", "Quire, ms", "Ratio", "Others' SELECT 1, ms", "/healthz, ms", "Cancelled, ms", "Timed out, ms"]
    rows = []
    for one in record["cases"]:
        ours = one["Quire"]
        waits = [ms(ours.get(field)) for field in ("select_ms", "health_ms", "cancel_ms", "time_out_ms")]
        rows.append([one["name"], f"{one['size']:,}", ms(one["PostgreSQL"]["ms"]), ms(ours["ms"]), number(ratio(one), 2), *waits])
    text = f"# Long statements beside PostgreSQL\n\n{when(record)} UTC; {record['version']}\n\nMachine: {machine_line(record)}.\n"
    text += f"[How to read it](README.md#long-statements).\n\n## Bars\n\n{bars(record)}\n## All\n\n"
    return text + table(head, rows)
