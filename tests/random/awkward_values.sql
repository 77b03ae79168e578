-- Statements for awkward_values.rs, one on each line. None shows a value: of equal ones, either may be.
-- The table is m (id int PRIMARY KEY, g int, v) with ids from 1 and three values of g. What stands in braces is drawn.
SELECT id FROM m ORDER BY v{direction}, id LIMIT {count}
SELECT id FROM m ORDER BY v{direction}, id DESC LIMIT {count} OFFSET 9
SELECT id FROM m ORDER BY g, v{direction}, id LIMIT {count}
SELECT id FROM m ORDER BY (v, g){direction}, id LIMIT {count}
SELECT id FROM m ORDER BY v{direction}, id
SELECT count(*) FROM (SELECT FROM m ORDER BY v{direction} FETCH FIRST {count} ROWS WITH TIES) q
SELECT count(*) FROM m WHERE v IN (SELECT v FROM m ORDER BY v{direction} LIMIT {count})
SELECT min(id), count(*) FROM m GROUP BY v ORDER BY v{direction} LIMIT {count}
SELECT min(id), count(*) FROM m GROUP BY v ORDER BY 1
SELECT min(id), count(*) FROM m GROUP BY g, v ORDER BY 1
SELECT min(id), count(*), grouping(v, g) FROM m GROUP BY CUBE(v, g) ORDER BY 1, 2, 3
SELECT count(*) FROM (SELECT DISTINCT v FROM m) q
SELECT count(*) FROM m WHERE v IN (SELECT DISTINCT v FROM m ORDER BY v{direction} LIMIT 2)
SELECT count(DISTINCT v), count(v) FROM m
SELECT g, count(DISTINCT v), count(DISTINCT id) FROM m GROUP BY g ORDER BY g
SELECT DISTINCT ON (v) id FROM m ORDER BY v{direction}, id
SELECT count(*) FROM m WHERE v = (SELECT min(v) FROM m)
SELECT count(*) FROM m WHERE v = (SELECT max(v) FROM m WHERE g = 1)
SELECT count(*) FROM m JOIN (SELECT id/20 k, max(v) x FROM m GROUP BY 1 ORDER BY 2{direction}, 1 LIMIT 2) q ON q.x = m.v
SELECT count(*) FROM m JOIN (SELECT id/20 k, min(v) x FROM m GROUP BY 1 ORDER BY 2{direction} LIMIT 2) q ON q.x = m.v
SELECT sum(a.id*b.id), count(*) FROM m a JOIN m b ON a.v = b.v
SELECT sum(a.id*b.id), count(*) FROM m a JOIN (SELECT * FROM m WHERE id IN ({id}, {id})) b ON a.v = b.v
SELECT sum(a.id*b.id), count(*) FROM m a FULL JOIN (SELECT * FROM m WHERE id < 9) b ON a.v = b.v AND a.g = b.g
SELECT sum(a.id*b.id), count(*) FROM m a JOIN m b ON a.v IS NOT DISTINCT FROM b.v
SELECT sum(a.id*b.id), count(*) FROM m a JOIN m b ON a.v {operator} b.v
SELECT sum(a.id*b.id), count(*) FROM m a JOIN m b ON a.v {operator} b.v AND a.g = b.g
SELECT count(*) FROM m a JOIN m b ON a.v BETWEEN b.v AND {value}
SELECT sum(id) FROM m WHERE v NOT IN (SELECT v FROM m WHERE id IN ({id}, {id}) AND v IS NOT NULL)
SELECT sum(id) FROM m a WHERE NOT EXISTS (SELECT FROM m b WHERE b.v = a.v AND b.id < 9)
SELECT sum(id) FROM m WHERE v {operator} ALL (SELECT v FROM m WHERE id IN ({id}, {id}))
SELECT sum(id) FROM m WHERE v {operator} ANY (SELECT v FROM m WHERE id IN ({id}, {id}))
SELECT sum((SELECT count(*) FROM m b WHERE b.v {operator} a.v)*id) FROM m a
SELECT sum((SELECT id FROM m b WHERE b.v = a.v ORDER BY id LIMIT 1)) FROM m a
SELECT sum(l.id) FROM m a, LATERAL (SELECT id FROM m b WHERE b.g = a.g AND b.id > a.id ORDER BY v{direction}, id LIMIT 2) l
SELECT count(*) FROM (SELECT v FROM m WHERE id < 30 INTERSECT ALL SELECT v FROM m WHERE id > 60) q
SELECT count(*) FROM (SELECT v FROM m EXCEPT SELECT v FROM m WHERE id < 5) q
SELECT count(*) FROM (SELECT v FROM m UNION SELECT v FROM m) q
SELECT id FROM (SELECT id, v FROM m WHERE g = 0 UNION ALL SELECT id, v FROM m WHERE g = 1) q ORDER BY v{direction}, id LIMIT {count}
SELECT id, rank() OVER (ORDER BY v{direction}), count(*) OVER (PARTITION BY v), sum(id) OVER (ORDER BY v{direction}) FROM m ORDER BY id
SELECT id, sum(id) OVER (PARTITION BY g ORDER BY v{direction} GROUPS 1 PRECEDING) FROM m ORDER BY id
SELECT id FROM (SELECT id, row_number() OVER (PARTITION BY g ORDER BY v{direction}, id) r FROM m) q WHERE r <= 2 ORDER BY id
SELECT id FROM (SELECT id, v = min(v) OVER (ORDER BY id ROWS 3 PRECEDING) e FROM m) q WHERE e ORDER BY id
SELECT id, row_number() OVER (ORDER BY v{direction}, id) FROM m ORDER BY v{direction}, id LIMIT {count}
SELECT g, array_agg(id ORDER BY v{direction}, id) FROM m GROUP BY g ORDER BY g
SELECT string_agg(id::text, ',' ORDER BY v{direction}, id), (array_agg(id ORDER BY v{direction}, id DESC))[1] FROM m
SELECT count(*) FROM m WHERE v = (SELECT percentile_disc(0.3) WITHIN GROUP (ORDER BY v{direction}) FROM m)
SELECT sum(id) FROM m WHERE v {operator} {value}
SELECT sum(id) FROM m WHERE v IN ({value}, {value})
SELECT sum(id) FROM m WHERE v NOT IN ({value}, {value}, {value}, {value}, {value})
SELECT sum(id) FROM m WHERE v BETWEEN {value} AND {value}
SELECT sum(id) FROM m WHERE v >= {value} AND v <= {value} AND g = 1
SELECT sum(id) FROM m WHERE (v, id) {operator} ({value}, 40)
SELECT id FROM m WHERE (v, id) > ({value}, 40) ORDER BY v, id LIMIT {count}
SELECT sum(id) FROM m WHERE v IS DISTINCT FROM {value}
SELECT sum(CASE v WHEN {value} THEN id WHEN {value} THEN 1000 END) FROM m
SELECT sum(id) FROM m WHERE greatest(v, {value}) = v OR nullif(v, {value}) IS NULL
SELECT min(id), count(*) FROM m GROUP BY ROW(v, g) ORDER BY 1
SELECT count(*) FROM (SELECT DISTINCT (v, g) FROM m) q
SELECT id FROM (SELECT id, (v, g) r FROM m) q ORDER BY r{direction}, id LIMIT {count}
SELECT id FROM (SELECT id, CASE WHEN id%7 > 0 THEN (g, v) END r FROM m) q ORDER BY r{direction}, id
SELECT id, rank() OVER (ORDER BY (v, g){direction}) FROM m ORDER BY id
SELECT array_agg(id ORDER BY (g, v){direction}, id) FROM m
SELECT id FROM m ORDER BY ARRAY[v]{direction}, id LIMIT {count}
SELECT count(*) FROM m a JOIN m b ON (a.v, a.g)=(b.v, b.g)
SELECT count(*) FROM m WHERE (v, g) IN (SELECT v, g FROM m WHERE id < 9)
SELECT count(*) FROM m WHERE v = ANY(ARRAY(SELECT v FROM m WHERE id < 9))
SELECT id FROM (SELECT id, v = max(v) OVER (PARTITION BY g) e FROM m) q WHERE e ORDER BY id
WITH RECURSIVE w(a, b, v) as (SELECT 1, NULL::int, v FROM m WHERE id = 1 UNION SELECT nullif(g, 1), nullif(1-g, 0), m.v FROM m, w) SELECT count(*) FROM w
WITH RECURSIVE w(v) as (SELECT v FROM m WHERE id = 1 UNION SELECT m.v FROM m, w) SELECT count(*) FROM w
