-- The grammar of `other_settings`: see templates.rs. The times lie around the changes to and from summer time.

[setup]
DROP TABLE IF EXISTS event
CREATE TABLE event (id int PRIMARY KEY, z timestamptz, t timestamp, d date, span interval, written text, body text)
CREATE INDEX ON event {index}
INSERT INTO event SELECT g, '{day} 00:00+00'::timestamptz + g * interval '{30..200} min', '{day}'::timestamp + g * interval '{30..200} min', '{day}'::date + g / 9, make_interval(0, g % 3, 0, g % 5 - 2, g % 31), g % 12 + 1 || '/' || g % 7 + 1 || '/2025', (ARRAY['The dogs are running', 'a dog runs', 'Die Häuser der Stadt', 'das Haus', 'les maisons', NULL])[g % 6 + 1] FROM generate_series(1, 60) g
CREATE INDEX ON event {index}

[index]
(z)
(t)
(d)
(d, z DESC)
USING gin (to_tsvector('english', body))
USING gin (to_tsvector('simple', body))

[settings]
SET TimeZone = '{zone}'; SET DateStyle = '{dates}, {order}'; SET IntervalStyle = {intervals}; SET default_text_search_config = {configuration}

[zone]
UTC
Asia/Tokyo
Asia/Kathmandu
Europe/Berlin
America/St_Johns
America/Los_Angeles
Pacific/Kiritimati
Australia/Sydney

[dates]
ISO
SQL
German
Postgres

[order]
MDY
DMY

[intervals]
postgres
iso_8601
sql_standard
postgres_verbose

[configuration]
english
simple
german
french

[day]
2025-03-08
2025-03-29
2025-04-04
2025-10-25
2025-11-01

[statement]
SELECT id, {value} FROM event ORDER BY id
SELECT id, ({value})::text FROM event WHERE id < 30 ORDER BY id
SELECT id FROM event WHERE {test} ORDER BY id
SELECT id, {value} FROM event WHERE {test} AND {test} ORDER BY id
SELECT id FROM event WHERE {test} OR {test} ORDER BY id
SELECT {time}, count(*) FROM event GROUP BY 1 ORDER BY 1
SELECT min({time}), max({time}), count(DISTINCT {time}) FROM event WHERE {test}
SELECT id FROM event ORDER BY {time} DESC, id LIMIT {1..9}
SELECT a.id, b.id FROM event a JOIN event b ON a.{column} = b.{column} ORDER BY 1, 2
SELECT id, count(*) OVER (PARTITION BY {time}) FROM event ORDER BY id
SELECT array_agg({time} ORDER BY id), json_agg({time} ORDER BY id) FROM event WHERE id < 9
SELECT id, ROW({time}, span) FROM event WHERE id < 9 ORDER BY id
SELECT g FROM generate_series('{day}'::timestamptz, '{day}'::timestamptz + '3 days', '{10..30} hours') g ORDER BY 1

[column]
z
t
d

[time]
{column}
z::date
z::timestamp
t::timestamptz
d::timestamptz
written::date
date_trunc('{field}', z)
z + interval '1 day'
z - span
z AT TIME ZONE '{zone}'
t AT TIME ZONE '{zone}'

[field]
hour
day
week

[value]
{time}
{time}
span
z - t
z::time
extract(hour FROM z)
extract(timezone FROM z)
extract(epoch FROM t::timestamptz)
to_char(z, 'YYYY-MM-DD HH24:MI OF')
to_jsonb(z)
concat({column}, ' ', span)
to_tsvector(body)
plainto_tsquery(body)

[test]
{time} {operator} '{day}'
{time} {operator} '{day} {0..23}:00'
{column} {operator} '{day}'::{type}
{column} BETWEEN '{day}'::{type} AND '{day}'::{type} + interval '2 days'
{column} {operator} {column}
{column} {operator} '{3..4}/{3..11}/2025'
written::date {operator} '2025-{1..12}-{1..7}'
{column}::text LIKE '%{0..9}'
to_tsvector(body) @@ to_tsquery('{word}')
to_tsvector('english', body) @@ plainto_tsquery('{word}')
to_tsvector('simple', body) @@ websearch_to_tsquery('{word}')
body @@ '{word}'

[type]
date
timestamp
timestamptz

[operator]
<
<=
=
>=
>

[word]
dog
dogs
running
haus
maison
