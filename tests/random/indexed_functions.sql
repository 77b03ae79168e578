-- The grammar of `function_indexes` and `create_index`: see templates.rs.

[functions]
CREATE FUNCTION day_of(timestamptz) RETURNS date IMMUTABLE LANGUAGE sql AS 'SELECT $1::date'
CREATE FUNCTION tokyo_day(timestamptz) RETURNS date IMMUTABLE LANGUAGE sql SET TimeZone = 'Asia/Tokyo' AS 'SELECT $1::date'
CREATE FUNCTION utc_day(timestamptz) RETURNS date IMMUTABLE LANGUAGE sql AS $$ SELECT ($1 AT TIME ZONE 'UTC')::date $$
CREATE FUNCTION is_late(timestamptz) RETURNS bool IMMUTABLE LANGUAGE sql AS $$ SELECT $1 > '2025-01-05 12:00'::timestamptz $$
CREATE FUNCTION hour_of(z timestamptz) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN extract(hour FROM z); END'
CREATE FUNCTION shift_of(z timestamptz) RETURNS int IMMUTABLE LANGUAGE sql RETURN hour_of(z) / 8
CREATE FUNCTION parsed(text) RETURNS date IMMUTABLE STRICT LANGUAGE sql AS 'SELECT $1::date'
CREATE FUNCTION month_of(t text) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'DECLARE d date := t; BEGIN RETURN extract(month FROM d); END'
CREATE FUNCTION words(text) RETURNS tsvector IMMUTABLE LANGUAGE sql AS 'SELECT to_tsvector($1)'
CREATE FUNCTION bucket(int) RETURNS int IMMUTABLE LANGUAGE sql AS $$ SELECT $1 / current_setting('app.step')::int $$
CREATE FUNCTION number_of(j jsonb) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN RETURN (j ->> 'n')::int; END $$
CREATE SCHEMA halves
CREATE SCHEMA thirds
CREATE FUNCTION halves.share(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1 / 2'
CREATE FUNCTION thirds.share(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1 / 3'
CREATE FUNCTION share_of(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN share(n); END'
CREATE DOMAIN below_hundred AS int CHECK (VALUE < 100)

[table]
DROP TABLE IF EXISTS fact
CREATE TABLE fact (id int PRIMARY KEY, shop int, n int, z timestamptz, written text, body text, j jsonb, list text, size float8)

[rows]
INSERT INTO fact SELECT g, g % 5, nullif(g * {1..9} % 23, 22), '2025-01-01 00:00+00'::timestamptz + g * {50..99} % 14400 * interval '1 min', nullif(g % 13, 0) || '/' || g % 7 + 1 || '/2025', (ARRAY['The dogs are running', 'a dog runs', 'Die Häuser', 'das Haus', NULL])[g % 6 + 1], jsonb_build_object('n', nullif(g % 21, 20)), ARRAY[g % 9, g % 4]::text, g % 9 * 0.1::float8

-- Most choices give some rows values for which casts and functions fail. One deletes those rows again.
[spoiling]
DELETE FROM fact WHERE id % 17 = 0
DELETE FROM fact WHERE id % 17 = 0
UPDATE fact SET {spoiled} WHERE id = {1..170}
UPDATE fact SET {spoiled} WHERE id % 50 = 7
UPDATE fact SET {spoiled} WHERE id % 50 = 7; DELETE FROM fact WHERE id % 50 = 7

[spoiled]
j = jsonb_build_object('n', 2.5), list = 'none', written = 'never', n = 100

[own rows]
SELECT
SELECT
DELETE FROM fact WHERE id % 50 = 7
UPDATE fact SET z = z + interval '5 hours', n = n / 2 WHERE id BETWEEN 20 AND 30
INSERT INTO fact (id, shop, n, j, list, written) VALUES (0, {0..4}, 100, jsonb_build_object('n', 0.5), 'none', 'never')

[settings]
SET TimeZone = '{zone}'; SET DateStyle = 'ISO, {order}'; SET default_text_search_config = {configuration}; SET extra_float_digits = {0..2}; SET app.step = '{2..4}'; SET search_path = public, {schema}

[zone]
UTC
Asia/Tokyo
America/Los_Angeles

[order]
MDY
DMY

[configuration]
english
simple
german

[schema]
halves
thirds

[engine]
SET quire.row_programs = on
SET quire.row_programs = on
SET quire.row_programs = off

-- A key, and a condition that an index over it serves or must not serve.
-- A key that fails has to cost more than one comparison. Otherwise PostgreSQL may compute it before it tests `shop`.
[key]
day_of(z) ## KEY {operator} '{day}'
day_of(z) ## z::date {operator} '{day}'
tokyo_day(z) ## KEY {operator} '{day}'
utc_day(z) ## KEY IN ('{day}', '{day}')
is_late(z) ## KEY = {truth}
hour_of(z) ## KEY {comparison}
shift_of(z) ## KEY = {0..2}
parsed(written) ## KEY {operator} '2025-{1..7}-{1..7}'
month_of(written) ## KEY {comparison}
bucket(n) ## KEY {comparison}
share_of(n) ## KEY {comparison}
number_of(j) ## KEY {comparison}
(j ->> 'n')::int ## KEY {comparison}
1000 / (100 - n) ## KEY {comparison}
(n * 2 / 2)::below_hundred ## KEY {comparison}
size::text ## KEY {operator} '0.{1..8}'
n ## KEY {comparison}
z ## KEY {operator} '{day}'
lower(body) ## KEY LIKE 'd%'
/* gin */ words(body) ## KEY @@ '{word}'::tsquery
/* gin */ list::int[] ## KEY {array operator} ARRAY[{0..9}]

[comparison]
{operator} {0..12}
= {0..12}
IN ({0..12}, {0..12})
BETWEEN {0..6} AND {4..12}
IS NULL

[operator]
=
=
<
>=

[array operator]
@>
&&

[truth]
true
false

[day]
2025-01-0{1..9}

[word]
dog
dogs
haus
running

[index]
((KEY))
((KEY))
((KEY) DESC, id)
(shop, (KEY))
((KEY)) WHERE shop = {0..4}
(id) WHERE (KEY) IS NOT NULL
(shop) WHERE (KEY) IS NULL

[inverted index]
USING gin ((KEY))
USING gin ((KEY)) WHERE shop = {0..4}

[query]
SELECT id FROM fact WHERE TEST
SELECT id FROM fact WHERE TEST
SELECT count(*), sum(id) FROM fact WHERE TEST
SELECT id, KEY FROM fact WHERE shop = {0..4} AND TEST
SELECT id FROM fact WHERE shop = {0..4} AND (KEY) IS NULL
SELECT id FROM fact WHERE id = {1..170} AND (KEY) IS NOT NULL
SELECT count(*) FROM fact WHERE shop = {0..4}
SELECT id FROM fact ORDER BY KEY, id LIMIT {1..9}
SELECT id FROM fact WHERE shop = {0..4} ORDER BY KEY DESC, id LIMIT {1..9}
SELECT id FROM fact WHERE TEST FOR UPDATE

[query of two tests]
SELECT id FROM fact WHERE TEST AND OTHER
SELECT id FROM fact WHERE TEST OR OTHER
SELECT s, (SELECT count(*) FROM fact WHERE shop = s AND TEST) FROM generate_series(0, 2) s

[change]
DELETE FROM fact WHERE shop = {0..4} AND TEST RETURNING id
UPDATE fact SET z = z + interval '7 hours', shop = {0..4} WHERE TEST RETURNING id

[unique table]
DROP TABLE IF EXISTS once; CREATE TABLE once (n int, z timestamptz, written text); CREATE UNIQUE INDEX ON once {unique key}

[unique key]
(day_of(z))
(n, shift_of(z))
(month_of(written))
(bucket(n))
(share_of(n))
(n) WHERE is_late(z)

[unique change]
INSERT INTO once VALUES {unique row}
INSERT INTO once VALUES {unique row}, {unique row}
INSERT INTO once VALUES {unique row}, {unique row} ON CONFLICT DO NOTHING RETURNING *
INSERT INTO once SELECT n::int, z::timestamptz, written FROM (VALUES {unique row}) v (n, z, written)
DELETE FROM once WHERE n = {0..5} RETURNING *

[unique row]
({0..5}, '2025-01-0{4..6} {0..23}:00', '{1..4}/{1..4}/2025')
