"""The tables of a round, as SQL that gives the same rows on both servers."""

import random
from dataclasses import dataclass

# How a key is spread, from `p`, a permutation of the rows' numbers, and `h`, a scrambled number.
SPREADS = {
    "few": "h % 4",
    "one": "1",
    "skew": "CASE WHEN h % 2 = 0 THEN 1 ELSE p END",
    "holes": "CASE WHEN h % 3 = 0 THEN p END",
    "uniq": "p",
    "many": "p / 10",
}
INDEXED = ("few", "skew", "uniq", "many")
# A key of each type, from its number.
TYPES = {
    "int": "({})::int",
    "text": "'a key with a long start ' || ({})",
    "bigint": "({})::bigint * 1000000007",
    "uuid": "md5(({})::text)::uuid",
    "numeric": "(({}) * 0.25)::numeric(14, 2)",
    "timestamp": "TIMESTAMP '2020-01-01' + ({})::int * INTERVAL '1 minute'",
    "float8": "({})::float8 / 4",
}
# `parent` makes a tree of four children each, and `at` is unique.
OTHER_COLUMNS = {
    "id int PRIMARY KEY": "g",
    "v int": "h % 1000",
    "at int": "p * 10",
    "parent int": "(g + 2) / 4",
    "tags int[]": "ARRAY[(h % 4)::int, (p / 10)::int, p::int]",
    "note text": "md5(h::text)",
}
FUNCTIONS = (
    "CREATE FUNCTION twice(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 2 * n; END'",
    "CREATE FUNCTION value_of(n int) RETURNS int STABLE LANGUAGE sql AS 'SELECT v FROM b WHERE id = n'",
)
PRIME = 1_000_003


@dataclass(frozen=True)
class Tables:
    """`a` and `b` have only their primary key. `i` has the rows of `b`, and indexes."""

    seed: int

    @property
    def types(self) -> list[str]:
        return ["int", "text", list(TYPES)[2:][self.seed % (len(TYPES) - 2)]]

    def columns(self) -> dict[str, str]:
        keys = {f"{spread}_{kind} {kind}": TYPES[kind].format(number) for kind in self.types for spread, number in SPREADS.items()}
        return OTHER_COLUMNS | keys

    def script(self, rows: int) -> list[str]:
        dice = random.Random(self.seed)
        columns = self.columns()
        statements = [f"CREATE TABLE {table} ({', '.join(columns)})" for table in "abi"]
        indexes = ["at", "parent", *(f"{spread}_{kind}, at" for kind in self.types for spread in INDEXED)]
        statements += [f"CREATE INDEX ON i ({index})" for index in indexes]
        for table, step in (("a", 15_485_863), ("b", 32_452_843)):
            numbers = f"g, (g * {step} + {dice.randrange(PRIME)}) % {rows} AS p, (g * g + g * {dice.randrange(PRIME)}) % {PRIME} AS h"
            source = f"(SELECT {numbers} FROM generate_series(1::bigint, {rows}) AS s (g)) AS numbers"
            statements.append(f"INSERT INTO {table} SELECT {', '.join(columns.values())} FROM {source}")
        return [*statements, "INSERT INTO i SELECT * FROM b", *FUNCTIONS, *(f"ANALYZE {table}" for table in "abi")]
