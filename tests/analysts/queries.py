"""Queries that can stand on each other, since each takes relations and gives one."""

import dataclasses
import itertools
import random

from . import dialects
from .dialects import either
from .tables import BIGINT, INT, TIMESTAMP, TIMESTAMPTZ, Relation, Tables, Value, declarations
from .values import ZONES, Values, comparable_kinds, of_kinds

MIRRORED = {">=": "<=", ">": "<", "<=": ">=", "<": ">"}


@dataclasses.dataclass
class Source:
    """A FROM clause, with the columns that it offers and the CTEs that it needs."""

    sql: str
    columns: list[Value]
    ctes: list[str]
    alias: str = ""

    def select(self, items: str, rest: str = "") -> str:
        prefix = f"WITH {', '.join(self.ctes)} " if self.ctes else ""
        return f"{prefix}SELECT {items} FROM {self.sql}{rest}"


def bare_name(column: Value) -> str:
    return column.sql.rpartition(".")[2]


def repeated(columns: list[Value]) -> list[Value]:
    """The columns of a join's side whose rows may come several times."""
    return [dataclasses.replace(column, is_unique=False) for column in columns]


class Queries(Values):
    def __init__(self, source: random.Random, tables: Tables) -> None:
        super().__init__(source, tables)
        self.numbers = itertools.count(1)
        # The statements that must run before the queries, and those that remove what they have made.
        self.setup: list[str] = []
        self.cleanup: list[str] = []
        # Each query comes after those that it reads.
        self.drawn: list[Relation] = []

    def new_name(self, prefix: str) -> str:
        return f"{prefix}{next(self.numbers)}"

    def relation(self, depth: int) -> Relation:
        if depth <= 0:
            return self.random.choices(self.tables.relations, [4, 3, 1])[0]
        ours = [self.asof, self.asof, self.asof, self.qualify, self.qualify, self.exclude, self.groups, self.replaced]
        made = self.random.choice([*ours, self.filtered, self.joined, self.limited])(depth - 1)
        self.drawn.append(made)
        return made

    def source(self, relation: Relation, needs_alias: bool = True) -> Source:
        """Offers a query as a subquery, a CTE or a view."""
        item, ctes = relation.table, []
        way = "table" if item else self.random.choice(["subquery", "subquery", "cte", "view"])
        if way == "subquery":
            item = f"({relation.sql})"
        elif way == "cte":
            item = self.new_name("cte")
            ctes.append(f"{item} AS {self.random.choice(['', '', 'MATERIALIZED '])}({relation.sql})")
        elif way == "view":
            item = self.new_name("view")
            self.setup.append(f"CREATE VIEW {item} AS {relation.sql}")
            self.cleanup.insert(0, f"DROP VIEW IF EXISTS {item}")
        if way != "subquery" and not needs_alias and self.chance(0.6):
            return Source(item, list(relation.columns), ctes, item)
        alias = self.new_name("s")
        columns = [dataclasses.replace(column, sql=f"{alias}.{column.sql}") for column in relation.columns]
        return Source(f"{item} {self.random.choice(['AS ', ''])}{alias}", columns, ctes, alias)

    def only_source(self, depth: int) -> Source:
        return self.source(self.relation(depth), needs_alias=False)

    def other_source(self, depth: int) -> Source:
        """A join's second side, which is often a table."""
        return self.source(self.relation(self.random.randint(0, depth)))

    def project(self, source: Source, values: list[Value], rest: str = "", more: Value | None = None, alias: str = "") -> Relation:
        """The first value becomes `id`, and `more` gets the alias. Other columns keep their names if they can, so that USING finds some."""
        named = {"id": values[0]}
        for value in values[1:]:
            name = bare_name(value)
            named[name if name.isidentifier() and name not in named else self.new_name("c")] = value
        if more:
            named[alias] = more
        items = ", ".join(value.sql if bare_name(value) == name else f"{value.sql} AS {name}" for name, value in named.items())
        return Relation(source.select(items, rest), [dataclasses.replace(value, sql=name) for name, value in named.items()])

    def outputs(self, columns: list[Value]) -> list[Value]:
        return [columns[0], *self.some(columns[1:], 2, 5), self.expression(columns)]

    def filtered(self, depth: int) -> Relation:
        source = self.only_source(depth)
        return self.project(source, self.outputs(source.columns), self.where(source.columns, 0.8))

    def limited(self, depth: int) -> Relation:
        source = self.source(self.relation(depth))
        return self.project(source, self.outputs(source.columns), self.limit(source.columns))

    def limit(self, columns: list[Value]) -> str:
        return f" {self.order(columns)} LIMIT {self.random.choice([1, 7, 30, 9000])}{self.random.choice(['', ' OFFSET 2'])}"

    def joined(self, depth: int) -> Relation:
        """An integer of the first side refers to the other side's id."""
        first, other = self.source(self.relation(depth)), self.other_source(depth)
        key, target = self.random.choice(of_kinds(first.columns, [INT, BIGINT])).sql, other.columns[0].sql
        kind = self.random.choice(["JOIN", "LEFT JOIN", "RIGHT JOIN", "IN", "NOT EXISTS"])
        if kind == "IN":
            return self.project(first, self.outputs(first.columns), f" WHERE {key} IN ({other.select(target)})")
        if kind == "NOT EXISTS":
            return self.project(first, self.outputs(first.columns), f" WHERE NOT EXISTS ({other.select('1', f' WHERE {target} = {key}')})")
        left, right = (other, first) if kind == "RIGHT JOIN" else (first, other)
        both = Source(f"{left.sql} {kind} {right.sql} ON {key} = {target}", first.columns + repeated(other.columns), left.ctes + right.ctes)
        return self.project(both, self.outputs(both.columns), self.where(both.columns))

    def grouping(self, source: Source) -> tuple[list[Value], str]:
        """Returns an id and the keys of the groups, and the clauses. One group of no rows gets the id 0."""
        keys = list(dict.fromkeys(self.expression(source.columns) for _ in range(self.random.choice([0, 1, 1, 1, 2]))))
        clause = f" GROUP BY {', '.join(key.sql for key in keys)}" if keys else ""
        having = " HAVING count(*) > 1" if self.chance(0.08) else ""
        first = Value(f"coalesce(min({source.columns[0].sql}), 0)", INT, True)
        return [first, *(Value(key.sql, key.kind, len(keys) == 1) for key in keys)], self.where(source.columns) + clause + having

    def groups(self, depth: int) -> Relation:
        source = self.only_source(depth)
        keys, clauses = self.grouping(source)
        return self.project(source, keys + [self.aggregate(source.columns) for _ in range(self.random.randint(1, 3))], clauses)

    def qualify(self, depth: int) -> Relation:
        source = self.only_source(depth)
        if self.chance(0.25):
            keys, clauses = self.grouping(source)
            columns = outputs = [*keys, Value("count(*)", BIGINT), self.aggregate(source.columns)]
        else:
            columns, outputs, clauses = source.columns, self.outputs(source.columns), self.where(source.columns)
        call, window = self.window(columns)
        result = Value(f"{call.sql} OVER ({window})", call.kind)
        if self.chance(0.2):
            result = Value(f"{call.sql} OVER w", call.kind)
            clauses += f" WINDOW w AS ({window})"
        alias = self.new_name("c") if self.chance(0.4) else ""
        condition = self.window_condition(Value(alias, result.kind) if alias and self.chance(0.8) else result, columns)
        limit = f" ORDER BY 1 DESC LIMIT {self.random.choice([3, 40])}" if self.chance(0.15) else ""
        return self.project(source, outputs, f"{clauses} QUALIFY {condition}{limit}", result if alias else None, alias)

    def star(self, prefix: str, columns: list[Value]) -> str:
        names = ", ".join(map(bare_name, columns))
        if not columns:
            return f"{prefix}*"
        return f"{prefix}* EXCLUDE {names if len(columns) == 1 and self.chance(0.5) else f'({names})'}"

    def exclude(self, depth: int) -> Relation:
        source = self.only_source(depth)
        excluded = self.some(source.columns[1:], 1, 3)
        added = self.expression(source.columns)
        name = self.new_name("c")
        items = f"{self.star(self.random.choice(['', f'{source.alias}.']), excluded)}, {added.sql} AS {name}"
        kept = [dataclasses.replace(column, sql=bare_name(column)) for column in source.columns if column not in excluded]
        return Relation(source.select(items, self.where(source.columns)), [*kept, dataclasses.replace(added, sql=name)])

    def pair(self, left: list[Value], right: list[Value]) -> tuple[Value, Value]:
        """A column of each side that can be compared, often of two types.

        Where clocks change, two timestamps of the right side can be the same instant, which would be a tie.
        """
        pairs = [
            (ours, theirs)
            for ours, theirs in itertools.product(left, right)
            if theirs.kind in comparable_kinds(ours.kind) and not (ZONES[self.zone] and (ours.kind, theirs.kind) == (TIMESTAMPTZ, TIMESTAMP))
        ]
        return self.random.choices(pairs, [4 if ours.kind == theirs.kind else 1 for ours, theirs in pairs])[0]

    def asof_keys(self, left: Source, right: Source, may_use_names: bool) -> tuple[list[tuple[Value, Value]], list[str]]:
        """Returns the pairs of equal columns, and their names if USING is to list them."""
        namesakes = [(ours, theirs) for ours in left.columns[1:] for theirs in right.columns if bare_name(ours) == bare_name(theirs)]
        # Keys with few values have the most partners.
        namesakes.sort(key=lambda pair: (pair[0].is_unique + pair[1].is_unique) + 2 * self.random.random())
        keys = namesakes[: self.random.choice([0, 1, 1, 1, 2])]
        if may_use_names and self.chance(0.4):
            return keys, [bare_name(ours) for ours, _ in keys]
        if self.chance(0.25):
            ours, theirs = self.pair(left.columns, right.columns)
            keys.append((self.shifted(ours) if self.chance(0.5) else ours, theirs))
        return keys, []

    def asof_join(self, left: Source, right: Source, may_use_names: bool) -> tuple[Source, list[str]]:
        """Also returns the names in USING. If the right side may have ties, the join offers only its columns in which tied rows agree."""
        keys, using = self.asof_keys(left, right, may_use_names)
        unique = [column for column in right.columns if column.is_unique]
        ours, theirs = self.pair(left.columns, unique if self.chance(0.6) else right.columns)
        agreed = [theirs, *(key for _, key in keys)]
        offered = right.columns if any(column.is_unique for column in agreed) else list(dict.fromkeys(agreed))
        ours, theirs = (self.shifted(time) if self.chance(0.2) else time for time in (ours, theirs))
        operator = self.random.choice(list(MIRRORED))
        match = self.random.choice([f"{ours.sql} {operator} {theirs.sql}", f"{theirs.sql} {MIRRORED[operator]} {ours.sql}"])
        equalities = [" = ".join(side.sql for side in self.random.sample(key, 2)) for key in keys]
        sql = f"{left.sql} {dialects.asof_join(right.sql, match, equalities, using)}"
        return Source(sql, left.columns + repeated(offered), left.ctes + right.ctes), using

    def asof(self, depth: int) -> Relation:
        joined = self.source(self.relation(depth))
        outputs = self.outputs(joined.columns)[:4]
        for link in range(self.random.choice([1, 1, 1, 2, 3])):
            count = len(joined.columns)
            joined, _ = self.asof_join(joined, self.other_source(depth), may_use_names=link == 0)
            partners = joined.columns[count:]
            outputs += self.some(partners, 1, 3)
        if self.chance(0.15):
            other = self.other_source(0)
            key = self.random.choice(of_kinds(joined.columns, [INT, BIGINT]))
            joined.sql += f" {self.random.choice(['JOIN', 'LEFT JOIN'])} {other.sql} ON {key.sql} = {other.columns[0].sql}"
            outputs += repeated(self.some(other.columns, 1, 1))
        rest = self.where(self.random.choice([joined.columns, [joined.columns[0], *partners]]), 0.5)
        return self.project(joined, outputs, rest + (self.limit(joined.columns) if self.chance(0.1) else ""))

    def replaced(self, depth: int) -> Relation:
        """A table that replaces one of other columns or none, and that may then be replaced by a query of itself."""
        relation = self.relation(depth)
        name = self.new_name("made")
        table = f"{self.random.choice(['', '', 'TEMP ', either('UNLOGGED ', '')])}TABLE {name}"
        self.cleanup.insert(0, f"DROP TABLE IF EXISTS {name}")
        if self.chance(0.7):
            self.setup.append(f"CREATE {table} AS SELECT 'old' AS other")
        if self.chance(0.3):
            self.setup += [f"CREATE OR REPLACE {table} ({declarations(relation.columns)})", f"INSERT INTO {name} {relation.sql}"]
        else:
            self.setup.append(f"CREATE OR REPLACE {table} AS {relation.sql}")
        if self.chance(0.6):
            relation = self.project(Source(name, relation.columns, []), self.outputs(relation.columns), self.where(relation.columns))
            self.setup.append(f"CREATE OR REPLACE {table} AS {relation.sql}")
        if self.chance(0.3):
            self.setup += ["BEGIN", f"CREATE OR REPLACE {table} AS SELECT count(*) AS other FROM {name}", "ROLLBACK"]
        return Relation(f"SELECT * FROM {name}", relation.columns, name)
