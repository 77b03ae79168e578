-- One statement a line. `{test x}` is a condition on the items called x, and `{order x}` a total order of them. Lines without a last
-- ORDER BY are compared in any order.
SELECT * FROM item i WHERE {test i}
SELECT id FROM item i WHERE {test i} AND {test i}
SELECT id FROM item i WHERE {test i} OR {test i}
SELECT id FROM item i WHERE {test i} AND ({test i} OR {test i} AND {test i})
SELECT id, name FROM item i ORDER BY {order i} LIMIT {count} OFFSET {count}
SELECT id, price FROM item i WHERE {test i} ORDER BY {order i} LIMIT {count}
SELECT id FROM item i WHERE {test i} AND {test i} ORDER BY {order i}
SELECT id FROM item i WHERE {test i} ORDER BY {order i} LIMIT {count} FOR UPDATE SKIP LOCKED
SELECT i.id FROM item i JOIN shop s ON s.id = i.shop WHERE {test i} ORDER BY {order i} LIMIT {count} OFFSET 1 FOR SHARE
SELECT min({column i}), max({column i}) FROM item i WHERE {test i}
SELECT max({column i}) FROM item i
SELECT count(*), sum(price), avg(rank), count(DISTINCT name), string_agg(name, ',' ORDER BY id) FROM item i WHERE {test i}
SELECT {column i}, count(*) FILTER (WHERE {test i}), json_agg(id ORDER BY id) FROM item i WHERE {test i} GROUP BY 1 HAVING count(*) > 1
SELECT DISTINCT {column i}, done FROM item i WHERE {test i}
SELECT DISTINCT ON (shop) shop, id FROM item i WHERE {test i} ORDER BY shop {direction}, {order i} LIMIT {count}
SELECT i.id, s.city FROM item i {join} shop s ON s.id = i.shop WHERE {test i}
SELECT i.id, s FROM shop s {join} item i ON s.id = i.shop AND {test i} WHERE s.id {operator} {small}
SELECT i.id, j.id FROM item i {join} item j ON j.up = i.id AND {test j} WHERE {test i} ORDER BY {order i}, j.id LIMIT {count}
SELECT i.id, j.id, s.id FROM shop s {join} (item i {join} item j ON j.id = i.up AND {test j}) ON i.shop = s.id AND {test i}
SELECT i.id, j.id, s.id FROM item i {join} item j ON j.id = i.up {join} shop s ON s.id = j.shop WHERE {test i} AND {test j}
SELECT i.id, s.id FROM item i {join} shop s ON s.city = i.name WHERE {test i}
SELECT s.id, t.* FROM shop s LEFT JOIN LATERAL (SELECT id, s.city, 1 FROM item i WHERE shop = s.id ORDER BY {order i} LIMIT {count}) t ON t.id > {id}
SELECT s.id, t.n FROM shop s {join} (SELECT shop, count(*) n FROM item i WHERE {test i} GROUP BY 1) t ON t.shop = s.id WHERE s.id = {small}
SELECT id FROM (SELECT * FROM item j WHERE {test j}) i WHERE {test i} ORDER BY {order i} LIMIT {count}
SELECT id FROM (SELECT * FROM item j ORDER BY {order j} LIMIT 30) i WHERE {test i}
SELECT id FROM (SELECT * FROM item j WHERE {test j} {union} SELECT * FROM item k WHERE {test k}) i WHERE {test i}
SELECT id FROM item i WHERE {test i} AND {not} EXISTS (SELECT FROM item j WHERE j.up = i.id AND {test j})
SELECT id FROM item i WHERE id {not} IN (SELECT up FROM item j WHERE {test j}) AND {test i}
SELECT id FROM item i WHERE (shop, rank) IN (SELECT shop, rank FROM item j WHERE {test j} ORDER BY {order j} LIMIT {count})
SELECT id, id {operator} ALL (SELECT rank FROM item i WHERE shop = s.id AND {test i}) FROM shop s
SELECT id, (SELECT max(price) FROM item i WHERE shop = s.id), ARRAY(SELECT id FROM item i WHERE shop = s.id ORDER BY {order i} LIMIT 3) FROM shop s
SELECT id, coalesce(name, (SELECT name FROM item j WHERE j.id = i.up)) FROM item i WHERE rank = (SELECT min(rank) FROM item k WHERE {test k})
WITH w AS (SELECT * FROM item i WHERE {test i}) SELECT a.id, b.id FROM w a {join} w b ON a.id = b.up
WITH RECURSIVE r AS (SELECT id, 0 n FROM item WHERE id = {id} {union} SELECT i.id, n + 1 FROM r JOIN item i ON i.up = r.id) SELECT * FROM r
SELECT u.n, i.id FROM unnest(ARRAY[{id}, {id}, {id}]) WITH ORDINALITY u (id, n) LEFT JOIN item i USING (id)
SELECT id, count(*) OVER () FROM item i WHERE {test i} ORDER BY {order i} LIMIT {count}
SELECT id, rank() OVER w, dense_rank() OVER w, sum(price) OVER w, max(name) OVER w FROM item i WHERE {test i} WINDOW w AS (PARTITION BY {column i} ORDER BY {column i} {direction})
SELECT id, n FROM (SELECT *, row_number() OVER (PARTITION BY done ORDER BY {order j}) n FROM item j WHERE {test j}) i WHERE {test i}
SELECT id, unnest(tags) FROM item i WHERE {test i}
SELECT id FROM part i WHERE {test i} AND {test i} ORDER BY {order i} LIMIT {count}
UPDATE item i SET rank = {small}, name = {text} WHERE {test i} AND id % 3 = 0 RETURNING *
UPDATE item i SET price = price + s.id, done = NOT done FROM shop s WHERE s.id = i.shop AND {test i} AND s.id = {small} RETURNING i.*
DELETE FROM item WHERE id IN (SELECT id FROM item i WHERE {test i} ORDER BY {order i} LIMIT 2 FOR UPDATE SKIP LOCKED) RETURNING id
