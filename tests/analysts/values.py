"""Expressions, conditions, aggregates and windows over given columns. None of them leaves its answer to a tie."""

import random
from collections.abc import Collection

from .tables import BIGINT, DATE, INT, NUMBERS, TEXT, TIMES, TIMESTAMP, TIMESTAMPTZ, Tables, Value

# The zones, and whether their clocks change.
ZONES = {"UTC": False, "Asia/Kolkata": False, "America/New_York": True, "Europe/Berlin": True}
WIDTHS = ("250 milliseconds", "15 minutes", "1 hour", "7 hours", "1 day", "30 hours", "3 days", "1 week", "1 month", "5 months", "1 year")
OFFSETS = ("10 minutes", "-90 minutes", "1 day", "-2 days", "1 month")
ORIGINS = ("2001-02-01 00:00:00", "1960-07-15 05:30:00", "2040-01-31 23:59:59")
FRAMES = ("", " ROWS BETWEEN 2 PRECEDING AND CURRENT ROW", " ROWS BETWEEN 1 FOLLOWING AND 3 FOLLOWING")


def of_kinds(columns: list[Value], kinds: Collection[str]) -> list[Value]:
    return [column for column in columns if column.kind in kinds]


def comparable_kinds(kind: str) -> tuple[str, ...]:
    return next(kinds for kinds in (NUMBERS, TIMES, (TEXT,)) if kind in kinds)


class Values:
    """Draws from lists of columns, of which the first is unique and never NULL."""

    def __init__(self, source: random.Random, tables: Tables) -> None:
        self.random = source
        self.tables = tables
        self.zone = source.choice(list(ZONES))

    def chance(self, share: float) -> bool:
        return self.random.random() < share

    def some(self, columns: list[Value], least: int, most: int) -> list[Value]:
        return self.random.sample(columns, min(len(columns), self.random.randint(least, most)))

    def shifted(self, value: Value) -> Value:
        """Different values stay different."""
        if value.kind == TEXT:
            return Value(f"({value.sql} || '0')", TEXT, value.is_unique)
        amount = f"INTERVAL '{self.tables.step_seconds} seconds'" if value.kind in (TIMESTAMP, TIMESTAMPTZ) else "1"
        return Value(f"({value.sql} {self.random.choice('+-')} {amount})", value.kind, value.is_unique)

    def bucket(self, time: Value) -> Value:
        origin = self.random.choice(ORIGINS)
        literals = {DATE: origin[:10], TIMESTAMP: origin, TIMESTAMPTZ: f"{origin}+00"}
        thirds = ["", f", INTERVAL '{self.random.choice(OFFSETS)}'", f", {time.kind} '{literals[time.kind]}'"]
        if time.kind == TIMESTAMPTZ:
            thirds.append(f", '{self.random.choice(list(ZONES))}'")
        return Value(f"time_bucket(INTERVAL '{self.random.choice(WIDTHS)}', {time.sql}{self.random.choice(thirds)})", time.kind)

    def expression(self, columns: list[Value]) -> Value:
        column = self.random.choice(columns)
        if column.kind in TIMES and self.chance(0.5):
            return self.bucket(column)
        return self.shifted(column) if self.chance(0.2) else column

    def condition(self, columns: list[Value]) -> str:
        value = self.expression(columns)
        # Most conditions keep many rows, or little would be left of a stack of queries.
        operator = self.random.choice(["<", "<=", ">", ">", ">=", ">=", "<>", "<>", "="])
        number = self.random.choice([0, 2, self.random.randrange(self.tables.domain // 4)])
        if operator in ("<", "<="):
            number += self.tables.domain // 4
        comparison = f"{value.sql} {operator} {self.tables.of_number(value.kind, str(number))}"
        other = self.random.choice(of_kinds(columns, [value.kind]))
        crosswise = f"{value.sql} {operator if other != value else '>='} {other.sql}"
        return self.random.choice(
            [
                comparison,
                comparison,
                f"({comparison} OR {other.sql} IS NULL)",
                f"{value.sql} IS {self.random.choice(['', 'NOT ', 'NOT ', 'NOT '])}NULL",
                crosswise,
                f"{columns[0].sql} % 3 <> 1",
            ]
        )

    def where(self, columns: list[Value], share: float = 0.3) -> str:
        return f" WHERE {self.condition(columns)}" if self.chance(share) else ""

    def order(self, columns: list[Value], is_total: bool = True) -> str:
        keys = self.some(columns[1:], 0, 2)
        if is_total or not keys:
            keys.append(columns[0])
        return "ORDER BY " + ", ".join(key.sql + self.random.choice(["", "", " DESC", " NULLS FIRST", " DESC NULLS LAST"]) for key in keys)

    def arg_extreme(self, columns: list[Value]) -> Value:
        """A key with ties picks a value that depends only on the key."""
        key = self.random.choice(columns)
        value = self.random.choice(columns) if key.is_unique else self.shifted(key)
        return Value(f"{self.random.choice(['arg_min', 'arg_max'])}({value.sql}, {key.sql})", value.kind)

    def aggregate(self, columns: list[Value]) -> Value:
        column = self.random.choice(columns)
        plain = [Value(f"count({column.sql})", BIGINT), Value(f"max({column.sql})", column.kind)]
        call = self.arg_extreme(columns) if self.chance(0.7) else self.random.choice(plain)
        return Value(f"{call.sql} FILTER (WHERE {self.condition(columns)})", call.kind) if self.chance(0.2) else call

    def window(self, columns: list[Value]) -> tuple[Value, str]:
        """Returns a call, and what stands in the parentheses after its OVER."""
        keys = ", ".join(key.sql for key in self.some(columns, 0, 2))
        partition = f"PARTITION BY {keys} " if keys else ""
        column = self.random.choice(columns)
        total = partition + self.order(columns)
        return self.random.choice(
            [
                (Value("row_number()", INT), total),
                (Value("row_number()", INT), total),
                (Value(self.random.choice(["rank()", "dense_rank()"]), INT), partition + self.order(columns, is_total=False)),
                (Value("count(*)", INT), partition.strip()),
                (Value(f"{self.random.choice(['lag', 'lead', 'first_value'])}({column.sql})", column.kind), total),
                (Value(f"max({column.sql})", column.kind), partition.strip()),
                (self.arg_extreme(columns), self.random.choice([partition.strip(), total + self.random.choice(FRAMES)])),
            ]
        )

    def window_condition(self, result: Value, columns: list[Value]) -> str:
        if result.kind == INT and self.chance(0.8):
            condition = f"{result.sql} {self.random.choice(['= 1', '= 1', '= 1', '<= 2', '<= 2', '< 4', '> 1', 'BETWEEN 2 AND 3', '% 2 = 0'])}"
        else:
            other = self.random.choice(of_kinds(columns, [result.kind]) or [result])
            condition = f"{other.sql} {self.random.choice(['=', '<=', '>=', 'IS DISTINCT FROM', 'IS DISTINCT FROM'])} {result.sql}"
        return f"{condition} {self.random.choice(['AND', 'OR'])} {self.condition(columns)}" if self.chance(0.3) else condition
