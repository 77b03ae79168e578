"""The tables of a round. Each column is arithmetic on the row's number, so a few lines of SQL fill a table alike on both systems."""

import dataclasses
import random

INT, BIGINT, NUMERIC, FLOAT, TEXT = "int", "bigint", "numeric(14, 2)", "float8", "text"
DATE, TIMESTAMP, TIMESTAMPTZ = "date", "timestamp", "timestamptz"
NUMBERS = (INT, BIGINT, NUMERIC, FLOAT)
TIMES = (DATE, TIMESTAMP, TIMESTAMPTZ)
COLUMNS = {"k": INT, "j": INT, "b": BIGINT, "n": NUMERIC, "f": FLOAT, "x": TEXT, "d": DATE, "ts": TIMESTAMP, "tz": TIMESTAMPTZ}
# The most rows of a round's tables. The largest has several batches of 8,192 rows.
SIZES = (12, 60, 60, 150, 400, 400, 20_000)
# The server seals a table's rows once it has so many.
SEAL_ROWS = 50
# Rows that come in the middle of a round. They are too few to be sealed.
LATE_ROWS = 9
# Shortly before clocks change in New York and Berlin, before the origin of buckets, and before 1970.
FIRST_DAYS = ("2024-03-09", "2024-03-30", "2024-10-26", "2024-11-02", "1999-12-30", "1969-12-30")
STEPS_SECONDS = (0.25, 60, 1800, 7 * 3600, 86_400, 11 * 86_400)
# The systems have their own rules of time zones, which may differ far from the present.
SPAN_DAYS_MAX = 3650
# A multiplier that is a prime above every modulus permutes the remainders.
PRIMES = (104_729, 224_737, 350_377, 479_909, 611_953, 746_773)


@dataclasses.dataclass(frozen=True)
class Value:
    """A column or an expression."""

    sql: str
    kind: str
    # No two rows have the same value, except for NULL.
    is_unique: bool = False


@dataclasses.dataclass(frozen=True)
class Relation:
    """The first column is `id`, an integer that is unique and never NULL. It breaks the ties of every order."""

    sql: str
    columns: list[Value]
    # The name of the table that has these rows, if there is one.
    table: str = ""


class Tables:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        rows_max = self.random.choice(SIZES)
        # All columns take their values from so many, so that those of different tables and types meet.
        self.domain = 2 * (rows_max + LATE_ROWS)
        self.first_day = self.random.choice(FIRST_DAYS)
        self.step_seconds = self.random.choice([step for step in STEPS_SECONDS if step * self.domain <= SPAN_DAYS_MAX * 86_400])
        self.text_prefix = self.random.choice(["", "é", "a text of more than twelve bytes "])
        self.relations: list[Relation] = []
        self.script: list[str] = []
        self.late_script: list[str] = []
        for number, rows in enumerate([rows_max, self.random.randint(rows_max // 4, rows_max), self.random.choice([0, 1, 5, rows_max])]):
            self.add_table(f"t{number}", rows)

    def add_table(self, name: str, rows: int) -> None:
        drawn = {column: self.draw_column(kind, is_key=column == "k") for column, kind in COLUMNS.items()}
        columns = [Value("id", INT, True), *(dataclasses.replace(value, sql=column) for column, value in drawn.items())]
        self.relations.append(Relation(f"SELECT * FROM {name}", columns, name))
        key = self.random.choice(["", ", PRIMARY KEY (id)"])
        insert = f"INSERT INTO {name} SELECT i, {', '.join(value.sql for value in drawn.values())} FROM generate_series"
        self.script += [f"CREATE TABLE {name} ({declarations(columns)}{key})", f"{insert}(1, {rows}) AS g (i)"]
        if rows and self.random.random() < 0.7:
            self.late_script += [f"DELETE FROM {name} WHERE id % 7 = 3", f"{insert}({rows + 1}, {rows + LATE_ROWS}) AS g (i)"]

    def draw_remainder(self, modulus: int) -> str:
        return f"(i::bigint * {self.random.choice(PRIMES)} + {self.random.randrange(modulus)}) % {modulus}"

    def draw_column(self, kind: str, is_key: bool) -> Value:
        spread = self.random.choice(["few", "skewed"] if is_key else ["ascending", "unique", "unique", "few", "repeated", "skewed"])
        number = {
            "ascending": "i",
            "unique": self.draw_remainder(self.domain),
            "few": self.draw_remainder(self.random.choice([1, 3, 8])),
            "repeated": f"{self.draw_remainder(self.domain // 8)} * 4",
            "skewed": f"CASE WHEN {self.draw_remainder(11)} < 8 THEN 2 ELSE {self.draw_remainder(self.domain // 4)} END",
        }[spread]
        sql = self.of_number(kind, f"({number})")
        if nulls := self.random.choice([0] * 9 + [1, 2] * 4 + [7, 11, 13]):
            sql = f"CASE WHEN {self.draw_remainder(13)} >= {nulls} THEN {sql} END"
        return Value(sql, kind, spread in ("ascending", "unique") and (kind != DATE or self.domain <= SPAN_DAYS_MAX))

    def of_number(self, kind: str, number: str) -> str:
        """Different numbers give different values, except for dates beyond the span. Floats and numerics are exact in both types."""
        step = f"{number} * INTERVAL '{self.step_seconds} seconds'"
        finite = f"({number} - 6)::float8 / 2"
        return {
            INT: f"({number} - 2)::int",
            BIGINT: f"({number} * 3 - 9)::bigint",
            NUMERIC: f"({number} * 0.25 - 1)::{NUMERIC}",
            FLOAT: f"CASE {number} WHEN 5 THEN 'NaN'::float8 WHEN 7 THEN '-Infinity'::float8 ELSE {finite} END",
            TEXT: f"CASE {number} WHEN 1 THEN '' ELSE '{self.text_prefix}' || {number}::text END",
            DATE: f"DATE '{self.first_day}' + ({number} % {SPAN_DAYS_MAX})::int",
            TIMESTAMP: f"TIMESTAMP '{self.first_day} 00:00:00' + {step}",
            TIMESTAMPTZ: f"TIMESTAMPTZ '{self.first_day} 00:00:00+00' + {step}",
        }[kind]


def declarations(columns: list[Value]) -> str:
    return ", ".join(f"{column.sql} {column.kind}" for column in columns)
