-- Ordinary statements, for every_type.rs: one on each line, or several with ;; between them, of which the last one's answer counts.
-- The table is m (id int PRIMARY KEY, v {T}), with the rows (1, {a}), (2, {b}) and (3, NULL); {a} is less than {b}.
-- {a} and {b} have no type. {A}, {B} and the NULL {N} are cast to it.
INSERT INTO m VALUES (11, {A}), (12, {N}), (13, {B}) RETURNING v
INSERT INTO m VALUES (11, {N}), (12, {A}) RETURNING v
INSERT INTO m VALUES (11, {a}), (12, NULL), (13, {B}), (14, DEFAULT) RETURNING v
INSERT INTO m VALUES (11, {A}), (12, NULL) RETURNING v
INSERT INTO m VALUES (11, (SELECT v FROM m WHERE id = 1)), (12, {b}) RETURNING v
INSERT INTO m VALUES (11, coalesce({N}, {A})), (12, {b}) RETURNING v
INSERT INTO m SELECT 11, {a} RETURNING v
INSERT INTO m SELECT 11, {A} UNION ALL SELECT 12, {N} UNION ALL SELECT 13, {B} RETURNING v
INSERT INTO m SELECT * FROM (VALUES (11, {A}), (12, {N})) x RETURNING v
INSERT INTO m SELECT * FROM unnest(array[11, 12], array[{A}, {N}]) RETURNING v
INSERT INTO m VALUES (1, {B}), (11, {N}) ON CONFLICT (id) DO UPDATE SET v = coalesce(excluded.v, m.v) RETURNING v
INSERT INTO m VALUES (1, {b}), (2, {b}) ON CONFLICT (id) DO UPDATE SET v = excluded.v WHERE m.v IS DISTINCT FROM excluded.v RETURNING id, v
UPDATE m SET v = x.v FROM (VALUES (1, {B}), (2, {N}), (3, {A})) x(id, v) WHERE x.id = m.id RETURNING m.id, m.v
UPDATE m SET v = x.v::{T} FROM (VALUES (1, {b}), (2, NULL)) x(id, v) WHERE x.id = m.id RETURNING m.id, m.v
UPDATE m SET v = (CASE WHEN id = 1 THEN {B} WHEN id = 2 THEN {N} ELSE NULL END)::{T} RETURNING id, v
UPDATE m SET v = CASE id WHEN 1 THEN {b} ELSE v END RETURNING id, v
UPDATE m SET v = coalesce(v, {b}) RETURNING id, v
UPDATE m SET v = (SELECT v FROM m o WHERE o.id = m.id + 1) RETURNING id, v
MERGE INTO m USING (VALUES (1, {B}), (11, {N})) x(id, v) ON x.id = m.id WHEN MATCHED THEN UPDATE SET v = x.v WHEN NOT MATCHED THEN INSERT VALUES (x.id, x.v)
DELETE FROM m WHERE v IN ({a}, {b}) RETURNING id
SELECT * FROM (VALUES ({A}), ({N}), ({B})) x
SELECT * FROM (VALUES ({A}), (NULL), ({b})) x
SELECT * FROM (VALUES (NULL), ({A})) x
SELECT id FROM m WHERE v = {a}
SELECT id FROM m WHERE v <> {A}
SELECT id FROM m WHERE v > {a}
SELECT id FROM m WHERE v BETWEEN {a} AND {b}
SELECT id FROM m WHERE v IN ({A}, {B}, {N})
SELECT id FROM m WHERE v NOT IN ({a}, {a})
SELECT id FROM m WHERE v = ANY(array[{A}, {N}])
SELECT id FROM m WHERE v IN (SELECT v FROM m WHERE id = 2)
SELECT id FROM m WHERE v >= ALL (SELECT v FROM m WHERE id < 3)
SELECT id FROM m WHERE (id, v) IN ((1, {a}), (2, {a}))
SELECT id FROM m WHERE (v, id) > ({A}, 1)
SELECT id FROM m WHERE v IS NOT DISTINCT FROM {N}
SELECT id FROM m WHERE ({N} IS NULL OR v = {N})
SELECT id FROM m WHERE ({A} IS NULL OR v = {A})
SELECT id, coalesce(v, {a}) FROM m
SELECT id, nullif(v, {a}) FROM m
SELECT id, greatest(v, {a}), least(v, {B}) FROM m
SELECT id, CASE WHEN id = 1 THEN {b} ELSE v END FROM m
SELECT id, CASE v WHEN {a} THEN 1 WHEN {b} THEN 2 END FROM m
SELECT v FROM m UNION SELECT {a}
SELECT v FROM m UNION ALL SELECT NULL
SELECT NULL UNION ALL SELECT v FROM m
SELECT v FROM m EXCEPT SELECT {A}
SELECT v FROM m INTERSECT SELECT {b}
SELECT v, count(*) FROM m GROUP BY v
SELECT v, count(*) FROM m GROUP BY ROLLUP(v)
SELECT DISTINCT v FROM m
SELECT DISTINCT ON (v) id FROM m ORDER BY v, id
SELECT array_agg(id ORDER BY v DESC NULLS LAST) FROM m
SELECT min(v), max(v) FROM m
SELECT count(DISTINCT v) FROM m
SELECT array_agg(v ORDER BY id) FROM m WHERE id < 2
SELECT json_agg(v ORDER BY id)::jsonb, jsonb_object_agg(id, v) FROM m
SELECT id, to_jsonb(v), jsonb_build_object('v', v), to_jsonb(m) FROM m
SELECT id, lag(v) OVER (ORDER BY id), first_value(v) OVER (ORDER BY id), lead(v, 1, {A}) OVER (ORDER BY id) FROM m
SELECT id, rank() OVER (ORDER BY v), count(*) OVER (PARTITION BY v) FROM m
SELECT a.id, b.v FROM m a LEFT JOIN m b ON a.v = b.v
SELECT v, a.id, b.id FROM m a FULL JOIN m b USING (v)
SELECT id, (SELECT v FROM m o WHERE o.id = m.id + 1) FROM m
SELECT id, l.v FROM m LEFT JOIN LATERAL (SELECT v FROM m o WHERE o.id > m.id ORDER BY id LIMIT 1) l ON TRUE
WITH x AS MATERIALIZED (SELECT * FROM m) SELECT a.id, b.v FROM x a JOIN x b USING (id)
WITH RECURSIVE r AS (SELECT id, v FROM m WHERE id = 1 UNION ALL SELECT m.id, m.v FROM r JOIN m ON m.id = r.id + 1) SELECT * FROM r
SELECT id, v::text, concat(v, 'x'), format('%s %L', v, v) FROM m
SELECT id, v::text::{T} FROM m
SELECT id, array[v] FROM m WHERE id < 3
SELECT id, row(id, v)::text FROM m
SELECT (SELECT v FROM m WHERE id = 1) = {a}
SELECT * FROM jsonb_populate_record(NULL::m, (SELECT to_jsonb(m) FROM m WHERE id = 1))
SELECT pg_typeof(v)::text, pg_typeof(coalesce(v, {a}))::text FROM m WHERE id = 1
SELECT id FROM m WHERE {a} = v
SELECT id FROM m WHERE {a} < v
SELECT id FROM m WHERE {a} IN (v, {B})
SELECT id FROM m WHERE {a} IN (SELECT v FROM m)
SELECT id FROM m WHERE {a} = ANY (SELECT v FROM m)
SELECT id FROM m WHERE v IN (SELECT {A} UNION SELECT {B})
SELECT id FROM m WHERE v IN (VALUES ({A}), ({B}))
SELECT id FROM m WHERE v NOT IN (SELECT v FROM m WHERE id = 1)
SELECT id FROM m WHERE v IS DISTINCT FROM {a}
SELECT id FROM m WHERE v < ANY(array[{A}, {B}])
SELECT id FROM m WHERE v <> ALL(array[{A}])
SELECT id FROM m WHERE v = ANY(array(SELECT v FROM m WHERE id = 1))
SELECT id FROM m WHERE v = ANY(array[{A}]::text::{T}[])
SELECT id FROM m WHERE array[v] @> array[{A}]
SELECT id FROM m WHERE array[v] = array[{A}]
SELECT id, array_position(array[{B}, {A}], v) FROM m
SELECT id, array_remove(array[{B}, {A}], v), array_append(array[{A}], v) FROM m
SELECT id, (array[{B}, {a}])[id] FROM m
SELECT u FROM unnest(array[{B}, {A}]) u WHERE u = {a}
SELECT array(SELECT u FROM unnest(array[{B}, {A}]) u ORDER BY u)
SELECT id FROM m WHERE row(v) = row({A})
SELECT id FROM m WHERE (v, id) IN (SELECT v, id FROM m WHERE id = 2)
SELECT id FROM m a WHERE EXISTS (SELECT FROM m b WHERE b.v > a.v)
SELECT id, (SELECT count(*) FROM m b WHERE b.v <= a.v) FROM m a
SELECT id, (SELECT b.id FROM m b WHERE b.v > a.v ORDER BY b.v LIMIT 1) FROM m a
SELECT id, v IN (SELECT v FROM m b WHERE b.id <= a.id LIMIT 1) FROM m a
SELECT a.id, b.id FROM m a JOIN m b ON a.v < b.v
SELECT a.id, b.id FROM m a JOIN m b ON a.v IS NOT DISTINCT FROM b.v
SELECT id FROM m ORDER BY v DESC LIMIT 2
SELECT array_agg(id) FROM (SELECT id FROM m ORDER BY v LIMIT 1) x
SELECT array_agg(DISTINCT v)::text FROM m WHERE id < 3
SELECT string_agg(v::text, ',' ORDER BY v) FROM m
SELECT mode() WITHIN GROUP (ORDER BY v), percentile_disc(0.5) WITHIN GROUP (ORDER BY v) FROM m
SELECT id, min(v) OVER (ORDER BY id), max(v) OVER () FROM m
SELECT id, last_value(v) OVER (ORDER BY id ROWS BETWEEN CURRENT row AND 1 FOLLOWING), nth_value(v, 2) OVER (ORDER BY id) FROM m
SELECT id, count(*) OVER (ORDER BY v), dense_rank() OVER (ORDER BY v DESC, id) FROM m
SELECT id, row_number() OVER (PARTITION BY v ORDER BY id) FROM m
SELECT id, array_agg(v) OVER (ORDER BY id) FROM m WHERE id < 3
SELECT v FROM m GROUP BY v HAVING v > {a}
SELECT max(v) = {b} FROM m
SELECT v FROM m WHERE id = 1 UNION SELECT v FROM m WHERE id = 2 ORDER BY 1 LIMIT 1
SELECT {a} UNION ALL SELECT v FROM m
SELECT v FROM m EXCEPT ALL SELECT v FROM m WHERE id = 1
SELECT v FROM m INTERSECT ALL SELECT v FROM m WHERE id > 1
SELECT x = {a} FROM (SELECT v FROM m UNION ALL SELECT v FROM m) u(x)
SELECT x > {a} FROM (SELECT CASE WHEN id < 3 THEN v END FROM m) u(x)
SELECT x > {a} FROM (SELECT coalesce(v, {B}) FROM m) u(x)
SELECT x > {a} FROM (SELECT lag(v) OVER (ORDER BY id) FROM m) u(x)
SELECT x > {a} FROM (SELECT DISTINCT v FROM m) u(x)
SELECT x > {a} FROM (VALUES ({A}), ({B})) u(x)
SELECT x > {a} FROM (SELECT nullif(v, {A}) FROM m) u(x)
SELECT x > {a} FROM (SELECT (SELECT v FROM m b WHERE b.id = a.id) FROM m a) u(x)
SELECT to_jsonb(x) FROM (SELECT CASE WHEN id < 3 THEN v END FROM m) u(x)
SELECT to_jsonb(x) FROM (SELECT coalesce(v, {B}) FROM m) u(x)
SELECT to_jsonb(x) FROM (SELECT v FROM m UNION ALL SELECT {A}) u(x)
SELECT to_jsonb(x) FROM (SELECT lag(v) OVER (ORDER BY id) FROM m) u(x)
SELECT to_jsonb(x) FROM (SELECT max(v) FROM m) u(x)
SELECT to_jsonb(array[v]) FROM m WHERE id = 1
SELECT v || 'x' FROM m
SELECT quote_literal(v), quote_nullable(v), num_nulls(v) FROM m
SELECT array_to_string(array[v], ',') FROM m
SELECT v IS NULL, row(v) IS NULL FROM m
SELECT * FROM json_to_record(json_build_object('v', {A})) x(v {T})
CREATE TABLE c AS SELECT id, v FROM m ;; SELECT id FROM c WHERE v = {a}
CREATE TABLE c AS SELECT id, coalesce(v, {a}) v FROM m ;; SELECT id, v, pg_typeof(v)::text FROM c
CREATE VIEW c AS SELECT id, v FROM m WHERE v > {a} ;; SELECT * FROM c
CREATE VIEW c AS SELECT id, v FROM m WHERE v IN ({a}, {b}) ;; SELECT * FROM c WHERE v = {a}
CREATE INDEX ON m(v) ;; SELECT id FROM m WHERE v = {a}
CREATE INDEX ON m(v) ;; SELECT id FROM m WHERE v > {a} ORDER BY v LIMIT 1
CREATE UNIQUE INDEX ON m(v) ;; INSERT INTO m VALUES (9, {a}) ON CONFLICT (v) DO UPDATE SET id = 8 RETURNING id
ALTER TABLE m ADD CHECK (v <> {b} OR id = 2) ;; INSERT INTO m VALUES (9, {a}) RETURNING v
ALTER TABLE m ADD CHECK (v IN ({a}, {b})) ;; INSERT INTO m VALUES (9, {a}) RETURNING v
ALTER TABLE m ADD CHECK (v BETWEEN {a} AND {b}) ;; INSERT INTO m VALUES (9, {a}) RETURNING v
ALTER TABLE m ADD w {T} DEFAULT {a} ;; SELECT id, w FROM m WHERE w = {a}
ALTER TABLE m ADD w {T} NOT NULL DEFAULT {a} ;; INSERT INTO m(id) VALUES (8), (9) RETURNING w
ALTER TABLE m ALTER v SET DEFAULT {b} ;; INSERT INTO m VALUES (8, DEFAULT), (9, {a}) RETURNING v
ALTER TABLE m ALTER v SET DEFAULT {b} ;; INSERT INTO m VALUES (8, DEFAULT), (9, {A}), (10, NULL) RETURNING v
ALTER TABLE m ALTER v TYPE text ;; SELECT v FROM m
ALTER TABLE m ADD w {T} GENERATED ALWAYS AS (v) STORED ;; UPDATE m SET v = {a} RETURNING w
ALTER TABLE m ADD UNIQUE(v) ;; CREATE TABLE c(v {T} REFERENCES m(v) ON DELETE CASCADE) ;; INSERT INTO c VALUES ({a}), ({b}) ;; DELETE FROM m WHERE id = 1 ;; SELECT * FROM c
CREATE FUNCTION f(x {T}) RETURNS {T} LANGUAGE sql AS 'select x' ;; SELECT f(v), f({a}) FROM m
CREATE FUNCTION f(x {T}) RETURNS bool LANGUAGE plpgsql AS $$declare y {T} := {a}; begin return x=y; end$$ ;; SELECT id, f(v) FROM m
CREATE FUNCTION f() RETURNS SETOF {T} LANGUAGE sql AS 'select v from m' ;; SELECT * FROM f()
PREPARE p AS SELECT id FROM m WHERE v = $1 ;; EXECUTE p({a})
UPDATE m SET v = {b} WHERE v = {a} RETURNING id, v
UPDATE m SET (id, v) = (id + 10, {a}) RETURNING id, v
WITH d AS (DELETE FROM m RETURNING *) INSERT INTO m SELECT id + 10, v FROM d RETURNING id, v
DECLARE c CURSOR FOR SELECT v FROM m ORDER BY id ;; FETCH 2 FROM c
UPDATE m SET v = coalesce(v, {b}) WHERE id = 3 RETURNING v
UPDATE m SET v = CASE WHEN v IN ({a}) THEN {b} ELSE v END WHERE id = 1 RETURNING v
UPDATE m SET v = greatest(v, {b}) WHERE id = 1 RETURNING v
UPDATE m SET v = nullif(v, {a}) WHERE id = 1 RETURNING v
INSERT INTO m VALUES (1, {b}) ON CONFLICT (id) DO UPDATE SET v = CASE WHEN m.v IN ({a}, {b}) THEN excluded.v END RETURNING v
INSERT INTO m VALUES (1, {b}) ON CONFLICT (id) DO UPDATE SET v = greatest(m.v, excluded.v) WHERE m.v < {b} RETURNING v
SELECT id, v + {A} FROM m
SELECT id, v-{a} FROM m
SELECT id, {a} + v FROM m
SELECT id, v*{a} FROM m
SELECT id, v / {b} FROM m
SELECT id, v % {b} FROM m
SELECT id, -v, abs(v) FROM m
SELECT id, v || {a} FROM m
SELECT id FROM m WHERE v + v > {b}
SELECT sum(v) > {a}, avg(v) > {a} FROM m
SELECT sum(v), avg(v)::float8 FROM m
SELECT id, sum(v) OVER (ORDER BY id) FROM m
UPDATE m SET v = v + {a} WHERE id = 1 RETURNING v
UPDATE m SET v = v-{a} WHERE v >= {a} RETURNING id, v
UPDATE m SET v = v || {a} WHERE id = 1 RETURNING v
SELECT id FROM m WHERE v @> {a}
SELECT id FROM m WHERE v <@ {a}
SELECT id FROM m WHERE v && {a}
SELECT id FROM m WHERE v LIKE {a}
SELECT id FROM m WHERE lower(v) = lower({a})
SELECT id FROM m WHERE v::text = {a}
SELECT id FROM m WHERE v = {a} OR v = {b} ORDER BY v LIMIT 5
SELECT id FROM m WHERE v = coalesce({a}, v)
SELECT id FROM m WHERE CASE WHEN id = 1 THEN v = {a} ELSE v <> {a} END
SELECT id FROM m WHERE v = (SELECT {A})
SELECT count(*) FILTER (WHERE v = {a}) FROM m
SELECT a.id FROM m a LEFT JOIN m b ON b.id = a.id AND b.v = {a} WHERE b.id IS NULL
WITH x(v) AS (VALUES ({A}), ({b})) SELECT m.id FROM m JOIN x USING (v)
WITH x(id, v) AS (VALUES (11, {A}), (12, {N})) INSERT INTO m SELECT * FROM x RETURNING v
INSERT INTO m SELECT 11, {a} WHERE NOT EXISTS (SELECT FROM m WHERE id = 11 AND v = {a}) RETURNING v
INSERT INTO m SELECT 1, {a} ON CONFLICT DO NOTHING
MERGE INTO m USING (SELECT 1 id) x ON x.id = m.id WHEN MATCHED AND m.v = {a} THEN UPDATE SET v = {b}
SELECT id, array_position(array[{A}], v), v = ANY(array[{A}, {b}]) FROM m
SELECT id, lag(v, 1, {a}) OVER (ORDER BY id) FROM m
SELECT id, v IN (SELECT {A}) FROM m
WITH RECURSIVE r(v, n) AS (SELECT {A}, 1 UNION ALL SELECT {B}, n + 1 FROM r WHERE n < 2) SELECT * FROM r
