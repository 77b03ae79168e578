-- The grammar of `aggregate_order`: see templates.rs. ` ORDER)` ends an aggregate, with ORDER BY n or without.

[setup]
CREATE TABLE node (id int PRIMARY KEY, up int, slug text, rank int)
INSERT INTO node SELECT g, g - 1, 's' || g, g * 7919 % 40009 FROM generate_series(1, 20000) g
INSERT INTO node SELECT g, g - 1, 's' || g, g * 7919 % 40009 FROM generate_series(20001, 39900) g
INSERT INTO node SELECT g, g - 1, 's' || g, g * 7919 % 40009 FROM generate_series(39901, 40000) g
CREATE VIEW ranked AS SELECT rank AS n, id FROM node WHERE id % 7 = 0 ORDER BY rank
CREATE TABLE sink (n int, id int)

[settings]
SET quire.target_partitions = {0..5}; SET quire.batch_rows = {batch}; SET quire.row_programs = {switch}; TRUNCATE sink

[batch]
8192
500

[switch]
on
off

[statement]
WITH {with} SELECT {aggregate} FROM r
WITH {with} SELECT {aggregate}, count(*), {aggregate} FROM r WHERE id % {2..4} > 0
WITH {with} SELECT id % 3, {aggregate} FROM r GROUP BY 1 ORDER BY 1
WITH {with} SELECT {aggregate} FILTER (WHERE id % 2 = 0) FROM (SELECT n, id + 1 AS id FROM r) s
WITH {with} SELECT (SELECT {aggregate} FROM r)
SELECT {aggregate} FROM ({source}) s (n, id)
SELECT id % 2, {aggregate} FROM ({source}) s (n, id) WHERE id <> {1..9} GROUP BY 1 ORDER BY 1
SELECT {aggregate} FROM ({sorted}) s {join} (SELECT id AS other, slug FROM node) o ON other = id + 1

[aggregate]
array_agg(id ORDER)
string_agg(id::text, ',' ORDER)
json_agg(id ORDER)
jsonb_agg(n + id ORDER)
json_object_agg(id, n ORDER)

[with]
r (n, id) AS ({source})
r (n, id) AS MATERIALIZED ({source})
RECURSIVE r (n, id) AS (SELECT 0, id FROM node WHERE slug = 's{9..39000}' {union} SELECT n + 1, up FROM r JOIN node USING (id) WHERE n < {2..7})
RECURSIVE r (n, id) AS (SELECT 0, id FROM node WHERE rank = 7919 {union} SELECT n + 1, c.id FROM node c JOIN r ON c.up = r.id WHERE n < {2..7})
RECURSIVE r (n, id) AS (SELECT 0, {1..9} {union} SELECT n + 1, (SELECT min(id) FROM node WHERE rank > r.id) FROM r WHERE n < {2..4})
r AS (INSERT INTO sink {sorted} RETURNING *)
r AS (INSERT INTO sink SELECT g, g * 31 % 1009 FROM generate_series(1, {5..20000}) g RETURNING *)

[union]
UNION
UNION ALL

[join]
JOIN
LEFT JOIN

[sorted]
SELECT rank AS n, id FROM node WHERE id % {2..900} = 1 ORDER BY rank
SELECT -id AS n, rank AS id FROM node WHERE rank < {9..20000} ORDER BY node.id DESC
SELECT rank AS n, id FROM node ORDER BY rank LIMIT {2..9000}
SELECT n, id FROM ranked

-- The order within one query of a union is not promised, so each of those has one row.
[source]
{sorted}
{sorted}
SELECT g, g * 31 % 1009 FROM generate_series(1, {5..30000}) g
SELECT g, g * 31 % 1009 FROM generate_series(1, (SELECT count(*)::int FROM node WHERE rank < {9..30000})) g
SELECT n, id FROM unnest(ARRAY(SELECT id FROM node WHERE id % {2..900} = 0 ORDER BY rank)) WITH ORDINALITY u (id, n)
VALUES (1, {one row}), (2, 7), (3, {one row}), (4, 5)
SELECT 1, id FROM node WHERE slug = 's{1..40000}' UNION ALL SELECT 2, 7 UNION ALL SELECT 3, max(rank) FROM node UNION ALL SELECT 4, 5
SELECT 0, count(*)::int FROM node WHERE slug > 's{1..9}' UNION ALL SELECT 1, 3 UNION ALL SELECT 2, min(id) FROM node WHERE rank > {1..30000}

[one row]
(SELECT id FROM node WHERE slug = 's{1..40000}')
(SELECT max(rank) FROM node WHERE id % {2..9} = 0)
