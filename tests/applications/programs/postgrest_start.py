"""Reads the schema `api` from the catalogs as PostgREST does, and compares it with postgrest_schema.sql: `postgrest_start.py URL`."""

import re
import sys
from collections.abc import Iterator
from typing import Any

import psycopg

OWN_SETTINGS = """
SELECT entry FROM pg_db_role_setting s, unnest(s.setconfig) entry
WHERE s.setrole = quote_ident(current_user)::regrole::oid
  AND (s.setdatabase = 0 OR s.setdatabase = (SELECT oid FROM pg_database WHERE datname = current_catalog))
"""
ROLE_SETTINGS = """
SELECT granted.rolname, coalesce(array_agg(row(known.name, split_part(entry, '=', 2))) FILTER (WHERE known.name <> 'role'), '{}')
FROM pg_roles granted, unnest(granted.rolconfig) entry, pg_settings known
WHERE granted.oid IN (SELECT roleid FROM pg_auth_members WHERE member = quote_ident(current_user)::regrole::oid)
  AND known.name = split_part(entry, '=', 1) AND (known.context = 'user' OR has_parameter_privilege(current_user, known.name, 'set'))
GROUP BY 1
"""
RELATIONS = """
SELECT relname, obj_description(oid, 'pg_class'), pg_relation_is_updatable(oid::regclass, true) & 28
FROM pg_class
WHERE relnamespace = ANY ($1::regnamespace[]) AND relkind IN ('r', 'p', 'v', 'm', 'f') AND NOT relispartition
  AND NOT pg_is_other_temp_schema(relnamespace)
ORDER BY 1
"""
COLUMNS = """
SELECT coalesce(array_agg(row(
    col.attname, format_type(col.atttypid, col.atttypmod), col.attnotnull OR typ.typnotnull,
    information_schema._pg_char_max_length(information_schema._pg_truetypid(col.*, typ.*), information_schema._pg_truetypmod(col.*, typ.*)),
    coalesce(pg_get_expr(def.adbin, def.adrelid), pg_get_expr(typ.typdefaultbin, 0), owned.objid::regclass::text),
    coalesce((SELECT array_agg(enumlabel ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = typ.oid), '{}')
) ORDER BY col.attnum), '{}')
FROM pg_attribute col
JOIN pg_type typ ON typ.oid = col.atttypid
LEFT JOIN pg_attrdef def ON (def.adrelid, def.adnum) = (col.attrelid, col.attnum)
LEFT JOIN pg_depend owned ON (owned.refobjid, owned.refobjsubid, owned.deptype) = (col.attrelid, col.attnum, 'i')
WHERE col.attrelid IN (SELECT oid FROM pg_class WHERE relname = 'notes') AND col.attnum > 0 AND NOT col.attisdropped
"""
BASE_TYPES_15 = """
WITH RECURSIVE chain (domain, base) AS (
    SELECT oid, typbasetype FROM pg_type WHERE typtype = 'd' AND typnamespace = 'store'::regnamespace
    UNION SELECT domain, typbasetype FROM chain JOIN pg_type ON oid = base AND typtype = 'd')
SELECT domain::regtype::text, base::regtype::text FROM chain
"""
BASE_TYPES_17 = "SELECT oid::regtype::text, pg_basetype(oid)::text FROM pg_type WHERE typtype = 'd' AND typnamespace = 'store'::regnamespace"
FOREIGN_KEYS = """
SELECT fk.conname, fk.confrelid::regclass::text, pairs.names,
    pairs.numbers IN (SELECT conkey FROM pg_constraint WHERE conrelid = fk.conrelid AND contype IN ('p', 'u'))
FROM pg_constraint fk, LATERAL (
    SELECT array_agg(row(here.attname, there.attname) ORDER BY place) AS names, array_agg(here.attnum ORDER BY here.attnum) AS numbers
    FROM unnest(fk.conkey, fk.confkey) WITH ORDINALITY pair (own, other, place), pg_attribute here, pg_attribute there
    WHERE (here.attrelid, here.attnum, there.attrelid, there.attnum) = (fk.conrelid, own, fk.confrelid, other)) pairs
WHERE fk.contype = 'f' AND fk.conparentid = 0
ORDER BY 1
"""
FUNCTIONS = """
SELECT f.proname, coalesce(inputs.list, '{}'), f.prorettype::regtype::text, f.proretset, f.provolatile::text, f.provariadic > 0,
    coalesce(f.proargmodes::text[] && '{o,b,t}', false), coalesce(settings.list, '{}')
FROM pg_proc f
LEFT JOIN LATERAL (
    SELECT array_agg(row(coalesce(label, ''), typ::regtype::text, place + f.pronargdefaults <= f.pronargs) ORDER BY place) AS list
    FROM unnest(f.proargtypes, f.proargnames, f.proargmodes) WITH ORDINALITY input (typ, label, direction, place)
    WHERE typ IS NOT NULL) inputs ON true
LEFT JOIN LATERAL (
    SELECT array_agg(row(split_part(entry, '=', 1), (regexp_split_to_array(entry, '='))[2])) AS list
    FROM unnest(f.proconfig) entry WHERE entry ~ ANY ('{timeout}')) settings ON true
WHERE f.pronamespace = ANY ($1::regnamespace[]) AND f.prokind = 'f' AND f.prorettype <> 'trigger'::regtype
ORDER BY 1
"""
COMPUTED_RELATIONSHIPS = """
SELECT (parse_ident(f.pronamespace::regnamespace::text))[1], f.proname, source.relname, target.relname, f.prorows = 1
FROM pg_proc f JOIN pg_class source ON source.reltype = f.proargtypes[0] JOIN pg_class target ON target.reltype = f.prorettype
WHERE f.pronargs = 1
"""
CASTS_OF_DOMAINS = """
SELECT castfunc::regproc::text FROM pg_cast JOIN pg_type ON pg_type.oid IN (castsource, casttarget)
WHERE typtype = 'd' AND (castcontext, castmethod) = ('i', 'f') AND has_function_privilege(castfunc, 'execute')
"""
MEDIA_TYPES = """
SELECT f.proname, media.typname, folded.aggfnoid IS NOT NULL
FROM pg_type media JOIN pg_proc f ON f.prorettype = media.oid LEFT JOIN pg_aggregate folded ON folded.aggfnoid = f.oid
WHERE media.typbasetype <> 0 AND media.typname ~* '^[a-z]+/[a-z]+$' AND f.pronamespace = ANY ($1::regnamespace[])
"""
VIEW_TREES = "SELECT ev_class, ev_action::text FROM pg_rewrite JOIN pg_class ON pg_class.oid = ev_class WHERE relnamespace = ANY ($1::regnamespace[])"
COLUMN_NAMES = "SELECT attrelid, attnum, attrelid::regclass::text || '.' || attname FROM pg_attribute WHERE attnum > 0"

# PostgREST reads results in binary, where a row within a value is a tuple with types.
EXPECTED: dict[str, list[Any]] = {
    OWN_SETTINGS: [("pgrst.db_schemas=api",)],
    ROLE_SETTINGS: [("member", [("statement_timeout", "5min")])],
    RELATIONS: [
        ("comedies", None, 28),
        ("counts", None, 0),
        ("credits", None, 0),
        ("directors", None, 28),
        ("films", None, 28),
        ("notes", "Notes of members", 28),
    ],
    COLUMNS: [
        (
            [
                ("id", "integer", True, None, "api.notes_id_seq", []),
                ("code", "store.code", False, 8, "'none'::character varying", []),
                ("genre", "store.genre", True, None, None, ["drama", "comedy"]),
                ("body", "character(3)", False, 3, None, []),
            ],
        )
    ],
    FOREIGN_KEYS: [
        ("films_director_id_fkey", "store.directors", [("director_id", "id")], False),
        ("posters_film_id_fkey", "store.films", [("film_id", "id")], True),
    ],
    FUNCTIONS: [
        ("greeting", [], 'api."text/plain"', False, "v", False, False, []),
        ("maker", [("", "api.films", True)], "api.directors", True, "s", False, False, []),
        ("search", [("word", "text", True), ("most", "integer", False)], "api.films", True, "s", False, False, [("statement_timeout", "1min")]),
        ("total", [("numbers", "integer[]", True)], "bigint", False, "i", True, True, []),
    ],
    COMPUTED_RELATIONSHIPS: [("api", "maker", "films", "directors", True)],
    CASTS_OF_DOMAINS: [],
    MEDIA_TYPES: [("greeting", "text/plain", False)],
}
# PostgREST gives a view the keys of the tables behind its columns.
ORIGINS = {
    "api.directors.id": "store.directors.id",
    "api.directors.full name, {as given}": "store.directors.name",
    "api.films.id": "store.films.id",
    "api.films.title": "store.films.title",
    "api.films.director": "store.films.director_id",
    "api.films.genre": "store.films.genre",
    "api.comedies.film": "api.films.id",
    "api.credits.film": "store.films.id",
    "api.credits.director": "store.directors.id",
    "api.counts.director_id": "store.films.director_id",
}
# A word of pg_node_tree ends at a space or a bracket that has no backslash before it.
TOKEN = re.compile(r"[(){}]|(?:\\.|[^\s(){}\\])+")


def nested(tokens: Iterator[str]) -> list[Any]:
    """The tokens up to the closing bracket, with a list for each node and each list among them."""
    items: list[Any] = []
    for token in tokens:
        if token in (")", "}"):
            break
        items.append(nested(tokens) if token in ("(", "{") else token)
    return items


def field(node: list[Any], name: str) -> Any:
    return node[node.index(f":{name}") + 1]


def origins(trees: list[tuple[int, str]], names: dict[tuple[int, int], str]) -> dict[str, str]:
    found = {}
    for view, tree in trees:
        [[query]] = nested(iter(TOKEN.findall(tree)))
        for entry in field(query, "targetList"):
            number, table, column = (int(field(entry, name)) for name in ("resno", "resorigtbl", "resorigcol"))
            if table:
                found[names[view, number]] = names[table, column]
    return found


def main(url: str) -> None:
    with psycopg.connect(url, autocommit=True, cursor_factory=psycopg.RawCursor) as connection:
        connection.read_only = True

        def rows(query: str) -> list[Any]:
            try:
                with connection.transaction():
                    connection.execute("SET LOCAL SCHEMA ''")
                    return list(connection.execute(query, ["{api}"] if "$1" in query else None, prepare=True, binary=True))
            except psycopg.Error as error:
                sys.exit(f"{query}\n{error.sqlstate} {error}")

        base_types = BASE_TYPES_17 if connection.info.server_version >= 170000 else BASE_TYPES_15
        expected = {**EXPECTED, base_types: [("store.code", "character varying")]}
        wrong = [f"{query}expected {wanted}\nfound    {found}" for query, wanted in expected.items() if (found := rows(query)) != wanted]
        names = {(relation, number): name for relation, number, name in rows(COLUMN_NAMES)}
        if (sources := origins(rows(VIEW_TREES), names)) != ORIGINS:
            wrong.append(f"the origins of the views' columns: expected {ORIGINS}\nfound {sources}")
    if wrong:
        sys.exit("\n".join(wrong))


if __name__ == "__main__":
    main(sys.argv[1])
