"""Which rows can stand at which places of an answer: DuckDB runs the query without LIMIT and OFFSET, and ranks its rows by the ORDER BY."""

import json
from dataclasses import dataclass
from typing import Any

from duckdb import DuckDBPyConnection
from tpch.compare import Row, canonical

from .compare import Candidate

# Of DuckDB's syntax tree.
Node = dict[str, Any]

FLOATS = ("FLOAT", "DOUBLE")
# Types that DuckDB and Python write alike.
PLAIN = ("SMALLINT", "INTEGER", "BIGINT", "VARCHAR")
# Quotients that are equal as numerics may differ in their last bits as floats.
KEY_DIGITS = 9
DIRECTIONS = {"ORDER_DEFAULT": "", "ASCENDING": "ASC", "DESCENDING": "DESC"}
NULLS = {"ORDER_DEFAULT": "", "NULLS FIRST": "NULLS FIRST", "NULLS LAST": "NULLS LAST"}


@dataclass(frozen=True)
class Uncut:
    """A query without ORDER BY, LIMIT and OFFSET. Sort keys that it did not show follow its own `width` columns."""

    sql: str
    width: int
    # a column, and how it is sorted
    keys: list[tuple[int, str]]
    offset: int


def key_column(query: Node, names: list[str], key: Node) -> int:
    """The column that a key of ORDER BY means. One that is not there is added to the query and to its names."""
    if key["class"] == "CONSTANT":
        return int(key["literal"]["text"]) - 1
    if key["class"] == "COLUMN_REF" and (name := ".".join(key["column_names"]).lower()) in names:
        return names.index(name)
    query["select_list"].append(key)
    names.append("")
    return len(names) - 1


def uncut(db: DuckDBPyConnection, sql: str) -> Uncut:
    tree = json.loads(db.execute("SELECT json_serialize_sql(?)", [sql]).fetchall()[0][0])
    query, names = tree["statements"][0]["node"], [name.lower() for name in db.sql(sql).columns]
    width, modifiers = len(names), {modifier["type"]: modifier for modifier in query["modifiers"]}
    orders, offset = modifiers.pop("ORDER_MODIFIER", {}).get("orders", []), modifiers.pop("LIMIT_MODIFIER", {}).get("offset")
    query["modifiers"] = list(modifiers.values())
    keys = [(key_column(query, names, one["expression"]), f"{DIRECTIONS[one['type']]} {NULLS[one['null_order']]}") for one in orders]
    text = db.execute("SELECT json_deserialize_sql(?)", [json.dumps(tree)]).fetchall()[0][0]
    return Uncut(text, width, keys, int(offset["literal"]["text"]) if offset else 0)


def candidates(db: DuckDBPyConnection, sql: str, length: int, wanted: list[Row]) -> list[Candidate]:
    """For an answer of this length. Millions of rows may tie, so those stay in DuckDB that have a value which no wanted row has."""
    query = uncut(db, sql)
    types = [str(kind) for kind in db.sql(query.sql).types]
    names = [f"c{column}" for column in range(len(types))]
    keys = [f"round(c{column}, {KEY_DIGITS}) {how}" if types[column] in FLOATS else f"c{column} {how}" for column, how in query.keys]
    plain = [column for column in range(query.width) if types[column] in PLAIN]
    filters = "".join(f" AND (c{column} IS NULL OR rtrim(c{column}::varchar, ' ') IN ?::varchar[])" for column in plain)
    ranked = f"""
        SELECT rank() OVER sorted - {query.offset} AS first, count(*) OVER sorted - {query.offset} AS last, {", ".join(names[: query.width])}
        FROM ({query.sql}) AS uncut({", ".join(names)})
        WINDOW sorted AS ({"ORDER BY" if keys else ""} {", ".join(keys)})
        QUALIFY first <= {length} AND last >= 1 {filters}
        ORDER BY first"""
    values = [list({row[column] for row in wanted if len(row) == query.width}) for column in plain]
    return [Candidate(tuple(map(canonical, row)), first, last) for first, last, *row in db.execute(ranked, values).fetchall()]
