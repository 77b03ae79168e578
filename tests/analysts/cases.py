"""Whole cases: settings, the statements that prepare a query, and the query. The forms here can stand only at the top of a query."""

import dataclasses
import random

from . import dialects
from .dialects import either
from .queries import Queries, Source, bare_name
from .tables import NUMBERS, Tables
from .values import of_kinds

TINY_BATCHES = "quire.batch_rows = 2"
DATAFUSIONS_SORT = "quire.direct_windows = off"
SETTINGS = (TINY_BATCHES, "quire.row_programs = off", DATAFUSIONS_SORT, "quire.target_partitions = 3")
# The time of DataFusion's sort grows with the square of its batches, so only tables of a few thousand rows get both settings.
TINY_BATCHES_DOMAIN_MAX = 10_000
FRACTIONS = (0, 0.01, 0.25, 0.5, 0.5, 0.9, 1)


@dataclasses.dataclass(frozen=True)
class Query:
    sql: str
    is_ordered: bool = False
    # Both systems must refuse the query, and Quire with this code.
    sqlstate: str = ""


@dataclasses.dataclass(frozen=True)
class Case:
    setup: list[str]
    query: Query
    cleanup: list[str]
    # The queries that the query reads, the innermost first. The first wrong one is the shortest example.
    parts: list[Query]


class Cases(Queries):
    def plain(self, depth: int) -> Query:
        relation = self.relation(depth + 1)
        if self.chance(0.7):
            return Query(relation.sql)
        source = self.source(relation)
        return Query(source.select("*", f" {self.order(source.columns)}"), is_ordered=True)

    def approximate(self, depth: int) -> Query:
        source = self.only_source(depth)
        keys, clauses = self.grouping(source)
        calls = []
        for _ in range(self.random.randint(1, 3)):
            condition = self.condition(source.columns) if self.chance(0.2) else ""
            if self.chance(0.5):
                calls.append(dialects.approximate_count(self.expression(source.columns).sql, condition))
                continue
            number = self.random.choice(of_kinds(source.columns, NUMBERS)).sql
            # Nothing lies between a finite number and NaN or an infinity.
            finite = f"CASE WHEN abs({number}) < 1000000000 THEN {number} END"
            function = self.random.choice(["approx_quantile", "approx_percentile"])
            calls.append(dialects.approximate_quantile(function, finite, self.random.choice(FRACTIONS), condition))
        items = ", ".join(f"{item} AS {self.new_name('c')}" for item in [*(key.sql for key in keys), *calls])
        return Query(source.select(items, f"{clauses} ORDER BY 1"), is_ordered=True)

    def distinct_after_qualify(self, depth: int) -> Query:
        source = self.only_source(depth)
        call, window = self.window(source.columns)
        condition = self.window_condition(dataclasses.replace(call, sql=f"{call.sql} OVER ({window})"), source.columns)
        items = ", ".join(column.sql for column in self.some(source.columns, 1, 2))
        return Query(source.select(f"DISTINCT {items}", f" QUALIFY {condition}"))

    def stars_of_a_join(self, depth: int) -> Query:
        left, right = self.source(self.relation(depth)), self.other_source(depth)
        both = Source(f"{left.sql} {self.random.choice(['', 'LEFT ', 'FULL '])}JOIN {right.sql} USING (id)", [], left.ctes + right.ctes)
        if self.chance(0.5):
            return Query(both.select(self.star("", self.some(self.random.choice([left, right]).columns, 1, 1))))
        return Query(both.select(", ".join(self.star(f"{side.alias}.", self.some(side.columns[1:], 1, 3)) for side in (left, right))))

    def star_of_an_asof_join(self, depth: int) -> Query:
        """As in PostgreSQL's joins, the columns of USING come first and once."""
        left, right = self.source(self.relation(depth)), self.other_source(depth)
        joined, using = self.asof_join(left, right, may_use_names=True)
        items = [f"{left.alias}.{name}" for name in using] + [column.sql for column in joined.columns if bare_name(column) not in using]
        has_ties = len(joined.columns) < len(left.columns) + len(right.columns)
        ours = [*using, *items[len(using) :]] if has_ties else ["*"]
        return Query(joined.select(either(", ".join(ours), ", ".join(items))))

    def wrong_exclusion(self, depth: int) -> Query:
        source = self.only_source(depth)
        name = bare_name(self.random.choice(source.columns))
        names, sqlstate = self.random.choice([(f"{name}, missing", "42703"), (f"{name}, {name}", "42701")])
        return Query(source.select(f"{self.random.choice(['', f'{source.alias}.'])}* EXCLUDE ({names})"), sqlstate=sqlstate)

    def case(self) -> Case:
        weights = {self.plain: 30, self.approximate: 6, self.star_of_an_asof_join: 3, self.stars_of_a_join: 2}
        weights |= {self.distinct_after_qualify: 2, self.wrong_exclusion: 1}
        (form,) = self.random.choices(list(weights), list(weights.values()))
        query = form(self.random.choice([0, 0, 1, 1, 2, 3]))
        chosen = [setting for setting in SETTINGS if self.chance(0.25)]
        if TINY_BATCHES in chosen and DATAFUSIONS_SORT in chosen and self.tables.domain > TINY_BATCHES_DOMAIN_MAX:
            chosen.remove(TINY_BATCHES)
        settings = [either(f"SET {setting}", "") for setting in chosen]
        setup = [f"SET TimeZone = '{self.zone}'", *settings, *self.setup]
        return Case(setup, query, [*self.cleanup, either("RESET ALL", "")], [Query(relation.sql) for relation in self.drawn])


def draw(tables: Tables, seed: int, number: int) -> Case:
    return Cases(random.Random(f"{seed}/{number}"), tables).case()
