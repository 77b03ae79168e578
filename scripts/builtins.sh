#!/usr/bin/env bash
# Writes the tables of what PostgreSQL has built in, from the catalogs of a running PostgreSQL 15 and 18, each with an empty database:
#
#     scripts/builtins.sh postgres://USER@HOST:PORT/DATABASE postgres://USER@HOST:PORT_OF_18/DATABASE
#
# The PostgreSQL 18 must have pgvector 0.8.1 installed.
# quire-binder gets the types, casts, operators and functions, quire-sql the system relations and their fixed rows.
set -euo pipefail

url=${1:?the URL of a PostgreSQL 15}
url_of_18=${2:?the URL of a PostgreSQL 18}
cd "$(dirname "${BASH_SOURCE[0]}")/../crates/compute"
credit="# From the catalogs of PostgreSQL 15 (PostgreSQL License), written by scripts/builtins.sh."
extensions=$(printf 'CREATE EXTENSION "%s"; ' citext hstore pgcrypto pg_trgm unaccent uuid-ossp pg_stat_statements ltree fuzzystrmatch tablefunc moddatetime pg_prewarm)

# copy URL QUERY SETUP: prints the query's rows in COPY's text format, with a header. The setup is rolled back.
copy() {
    psql -X -q -v ON_ERROR_STOP=1 "$1" -c "BEGIN; $3" -c "COPY ($2) TO STDOUT (HEADER, NULL '')" -c ROLLBACK
}

# write FILE QUERY [SETUP]: the rows of PostgreSQL 15.
write() {
    local rows
    rows=$(copy "$url" "$2" "${3:-}")
    printf '%s\n%s\n' "$credit" "$rows" >"$1"
}

# Quire gives the types of extensions fixed oids, and their functions and operators none.
views="
    CREATE TEMP VIEW types AS
        SELECT *, coalesce(13979 + array_position('{citext,_citext,hstore,_hstore}', typname::text),
                           13999 + array_position('{ltree,_ltree,lquery,_lquery,ltxtquery,_ltxtquery}', typname::text),
                           14009 + array_position('{vector,_vector,halfvec,_halfvec,sparsevec,_sparsevec}', typname::text), oid::int) AS id
        FROM pg_type
        WHERE oid < 10000 AND typtype <> 'c' AND typelem NOT IN (SELECT oid FROM pg_type WHERE typtype = 'c')
           OR typname ~ '^_?(citext|hstore|ltree|lquery|ltxtquery|vector|halfvec|sparsevec)$';
    CREATE FUNCTION pg_temp.names(types oid[]) RETURNS text
        RETURN (SELECT string_agg(typname, ',' ORDER BY n) FROM unnest(types) WITH ORDINALITY t (id, n) JOIN pg_type ON oid = id);
    CREATE FUNCTION pg_temp.name(type oid) RETURNS text RETURN pg_temp.names(ARRAY[type]);
    CREATE TEMP VIEW functions AS
        SELECT p.*, extname FROM pg_proc p
        LEFT JOIN (pg_depend JOIN pg_extension e ON e.oid = refobjid) ON objid = p.oid AND deptype = 'e'
        WHERE (pronamespace = 'pg_catalog'::regnamespace OR extname IS NOT NULL)
          AND proargtypes::oid[] || prorettype <@ ARRAY(SELECT oid FROM types WHERE typname !~ '^internal$|_handler$');"

# write_builtins FILE QUERY: the rows of PostgreSQL 15, followed by those that the extension `vector` adds to PostgreSQL 18.
write_builtins() {
    local out=quire-binder/src/builtins/$1 without with
    write "$out" "$2" "$extensions $views"
    without=$(copy "$url_of_18" "$2" "$views")
    with=$(copy "$url_of_18" "$2" "CREATE EXTENSION vector VERSION '0.8.1'; $views")
    grep -vxFf <(echo "$without") <<<"$with" >>"$out"
    sed -i '1s/ (PostgreSQL License)/ and pgvector 0.8.1&/' "$out"
}

write_builtins types.tsv "
    SELECT t.id AS oid, t.typname AS name, t.typtype AS kind, t.typcategory AS category, t.typispreferred AS preferred,
           (SELECT id FROM types WHERE oid = t.typelem) AS element, (SELECT id FROM types WHERE oid = t.typarray) AS array,
           r.rngsubtype AS subtype, r.rngtypid AS range, r.rngmultitypid AS multirange
    FROM types t LEFT JOIN pg_range r ON t.oid IN (r.rngtypid, r.rngmultitypid) ORDER BY 1"

write_builtins casts.tsv "
    SELECT s.typname AS source, t.typname AS target, castcontext AS context, castmethod AS method, provolatile AS volatility
    FROM pg_cast JOIN types s ON s.oid = castsource JOIN types t ON t.oid = casttarget LEFT JOIN pg_proc p ON p.oid = castfunc
    ORDER BY 1, 2"

write_builtins operators.tsv "
    SELECT oprname AS name, pg_temp.names(ARRAY[oprleft, oprright]) AS operands, pg_temp.name(oprresult) AS result,
           proname AS function, CASE WHEN extname IS NULL THEN o.oid END AS oid
    FROM pg_operator o JOIN functions f ON f.oid = oprcode ORDER BY 1, 2"

write_builtins functions.tsv "
    SELECT proname AS name, pg_temp.names(proargtypes) AS arguments, pg_temp.name(prorettype) AS result,
           concat(CASE WHEN aggkind IN ('o', 'h') THEN aggkind ELSE prokind END, provolatile,
                  CASE WHEN proisstrict THEN '!' END, CASE WHEN proretset THEN '*' END) AS flags,
           pg_temp.name(provariadic) AS variadic,
           (SELECT string_agg(name, ',') FROM unnest(proargnames, proargmodes) a (name, mode) WHERE mode IS DISTINCT FROM 'o') AS names,
           pg_get_expr(proargdefaults, 0) AS defaults,
           (SELECT string_agg(name || ':' || pg_temp.name(type), ',')
            FROM unnest(proargnames, proargmodes, proallargtypes) a (name, mode, type) WHERE mode IN ('o', 'b', 't')) AS columns,
           extname AS extension, CASE WHEN extname IS NULL THEN f.oid END AS oid
    FROM functions f LEFT JOIN pg_aggregate ON aggfnoid = f.oid ORDER BY 1, 2"

# rows CATALOG CONDITION: its rows without rights and parse trees, which Quire does not have. A regproc is written as its oid.
rows() {
    local columns
    columns=$(psql -X -At "$url" -c "
        SELECT string_agg(attname || CASE atttypid WHEN 'regproc'::regtype THEN '::oid' ELSE '' END, ', ' ORDER BY attnum)
        FROM pg_attribute
        WHERE attrelid = '$1'::regclass AND attnum > 0 AND atttypid NOT IN ('aclitem[]'::regtype, 'pg_node_tree'::regtype)")
    write "quire-sql/src/postgres/rows/$1.tsv" "SELECT $columns FROM $1 WHERE $2 ORDER BY 1, 2"
}

for catalog in aggregate am amop amproc cast conversion language opclass operator opfamily range tablespace ts_config ts_dict \
    ts_parser ts_template; do
    rows "pg_$catalog" true
done
rows pg_collation "collname IN ('default', 'C', 'POSIX', 'ucs_basic', 'C.utf8')"
rows pg_description "classoid <> 'pg_collation'::regclass OR objoid < 1000"
rows pg_proc "pronamespace = 'pg_catalog'::regnamespace"
# The types from 12000 on are the rows of views.
rows pg_type "typnamespace = 'pg_catalog'::regnamespace AND oid < 12000"
write quire-sql/src/postgres/rows/keywords.tsv "SELECT * FROM pg_get_keywords()"
url=$url_of_18 credit=${credit/15/18} write quire-sql/src/postgres/rows/keywords_18.tsv "SELECT * FROM pg_get_keywords()"

# relations URL: one line for each system relation, with its columns after semicolons.
relations() {
    psql -X -q -At -v ON_ERROR_STOP=1 "$1" <<'SQL'
SELECT n.nspname || '.' || c.relname || ' ' || c.oid || ' ' || c.relkind::text ||
       string_agg(';  ' || a.attname || ' ' || coalesce(b.typname, t.typname) || CASE WHEN a.attnotnull THEN ' !' ELSE '' END,
                  '' ORDER BY a.attnum)
FROM pg_class c
JOIN pg_namespace n ON n.oid = c.relnamespace
JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
JOIN pg_type t ON t.oid = a.atttypid
LEFT JOIN pg_type b ON b.oid = t.typbasetype
WHERE n.nspname IN ('pg_catalog', 'information_schema') AND c.relkind IN ('r', 'v')
GROUP BY n.nspname, c.relname, c.oid, c.relkind
ORDER BY n.nspname DESC, c.relname
SQL
}

# write_relations FILE LINES: keeps the file's comment, and gives each column a line.
write_relations() {
    local out=quire-sql/src/postgres/$1 head
    head=$(grep '^#' "$out")
    printf '%s\n%s\n' "$head" "${2//;/$'\n'}" >"$out"
}

of_15=$(relations "$url")
of_18=$(relations "$url_of_18")
write_relations relations.txt "$of_15"
# A relation keeps its oid of 15. New ones are numbered from 13951, because PostgreSQL 18 gives them the oids of others in 15.
changed=$(awk 'NR == FNR { oid[$1] = $2; line[$1] = $0; next }
    { sub(/ [0-9]+ /, " " ($1 in oid ? oid[$1] : 13950 + ++added) " "); if ($0 != line[$1]) print }' <(echo "$of_15") <(echo "$of_18"))
write_relations relations_18.txt "$changed"
