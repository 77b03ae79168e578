-- A line is `name: template`. A query has one column, which is counted and summed; a change is rolled back.
-- `{x | y}` is a choice, whose first alternative is the simplest. These stand for the same thing throughout a statement:
--   $k, $j   keys of any spread       $r   a key whose values repeat very often       $u   a key whose values repeat at most ten times
--   $b       the table b, or i, which has indexes
-- These grow with the tables:
--   $n       the number of rows       $list, $texts, $rows, $pairs, $ors, $whens   lists

-- Joins. One side has a key that hardly repeats, or the answer itself would grow with the square.
join: SELECT a.v + b.v FROM a {JOIN | LEFT JOIN | RIGHT JOIN | FULL JOIN} $b b ON a.$k = b.$u { | AND a.v < b.v | AND a.$j = b.$j}
join_repeated_build: SELECT a.v + b.v FROM a {JOIN | LEFT JOIN | RIGHT JOIN | FULL JOIN} $b b ON a.$u = b.$r { | AND a.v <> b.v}
join_two_keys: SELECT a.v + b.v FROM a {JOIN | LEFT JOIN | FULL JOIN} $b b ON a.$r = b.$r AND {a.$u = b.$u | a.id = b.id + 1 | a.note = b.note}
join_null_keys: SELECT a.v + b.v FROM a {JOIN | LEFT JOIN | FULL JOIN} $b b ON a.holes_int = b.holes_int { | AND a.holes_text = b.holes_text}
join_three: SELECT a.v + c.v FROM a JOIN $b b ON a.$r = b.$r JOIN a c ON c.$u = a.$u AND c.id = b.id { | WHERE c.v < 500}
join_chain: SELECT a.v + c.v FROM a {JOIN | LEFT JOIN} $b b ON a.$k = b.$u {JOIN | LEFT JOIN} a c ON c.id = b.parent
join_filtered: SELECT a.v + b.v FROM a JOIN $b b ON a.$r = b.$r WHERE {a.id < 5 | b.id < 5 | a.note < '001' AND b.id < 50}
join_limit: SELECT 1 FROM a {JOIN | LEFT JOIN} $b b ON a.$r = b.$r { | AND a.v < b.v} LIMIT 10
join_ordered_limit: SELECT a.id FROM a JOIN $b b ON a.$r = b.$r ORDER BY a.id LIMIT 10
join_exists: SELECT 1 WHERE EXISTS (SELECT FROM a JOIN $b b ON a.$r = b.$r { | AND a.v < b.v})
cross_limit: SELECT 1 FROM a, $b b { | WHERE a.v < b.v | WHERE a.note LIKE b.v || '%'} LIMIT 10
join_groups: SELECT a.v + g.n FROM a {JOIN | LEFT JOIN} (SELECT $k, count(*) AS n FROM $b GROUP BY 1) g USING ($k)
join_band: SELECT a.v + b.v FROM a {JOIN | LEFT JOIN} i b ON b.at BETWEEN a.at AND a.at + 30
join_key_band: SELECT a.v + b.v FROM a {JOIN | LEFT JOIN} i b ON a.$k = b.$k AND b.at BETWEEN a.at AND a.at + 30
join_or: SELECT a.v + b.v FROM a {JOIN | LEFT JOIN} i b ON a.$u = b.$u OR a.id = b.id
join_in: SELECT a.v + b.v FROM a JOIN $b b ON b.id {IN (a.id, a.parent) | = ANY (a.tags) | = coalesce(a.holes_int, a.id)}
join_row: SELECT a.v + b.v FROM a JOIN $b b ON {(a.$r, a.$u) = (b.$r, b.$u) | ARRAY[a.$r, a.$u] = ARRAY[b.$r, b.$u] | a.tags = b.tags}
join_json: SELECT a.v + b.v FROM a JOIN $b b ON {to_jsonb(a.$u) = to_jsonb(b.$u) | jsonb_build_array(a.$r, a.$u) = jsonb_build_array(b.$r, b.$u)}
anti_join: SELECT a.v FROM a LEFT JOIN $b b ON a.$k = b.$u WHERE b.id IS NULL
anti_join_repeated: SELECT a.v FROM a LEFT JOIN $b b ON a.$r = b.$r WHERE b.$r IS NULL

-- Subqueries that ask for a partner.
in: SELECT v FROM a WHERE $k {IN | NOT IN} (SELECT $k FROM $b { | WHERE id % 2 = 0 | WHERE $k IS NOT NULL})
in_repeated: SELECT v FROM a WHERE $r IN (SELECT $r FROM $b WHERE id % 2 = 0)
in_pairs: SELECT v FROM a WHERE ($r, $j) {IN | NOT IN} (SELECT $r, $j FROM $b { | WHERE v < 500})
in_or: SELECT v FROM a WHERE v = 1 OR $r {IN | NOT IN} (SELECT $r FROM $b WHERE v < 500)
in_value: SELECT ($k {IN | NOT IN} (SELECT $k FROM $b WHERE v < 500))::int FROM a
in_correlated: SELECT v FROM a WHERE $r IN (SELECT $r FROM $b b WHERE b.$j = a.$j)
not_in_correlated: SELECT v FROM a WHERE $r NOT IN (SELECT $r FROM i b WHERE b.$u = a.$u)
in_nested: SELECT v FROM a WHERE $r IN (SELECT $r FROM $b WHERE $j IN (SELECT $j FROM a WHERE v < 500))
in_groups: SELECT v FROM a WHERE $k IN (SELECT $k FROM $b GROUP BY 1 HAVING count(*) > 1)
exists: SELECT v FROM a WHERE {EXISTS | NOT EXISTS} (SELECT FROM $b b WHERE b.$r = a.$r { | AND b.$j = a.$j})
exists_other: SELECT v FROM a WHERE {EXISTS | NOT EXISTS} (SELECT FROM $b b WHERE b.$r = a.$r AND {b.id <> a.id | b.v + a.v > 100 | b.note <> a.note})
exists_later: SELECT v FROM a WHERE {EXISTS | NOT EXISTS} (SELECT FROM i b WHERE b.$k = a.$k AND b.at > a.at)
exists_unequal: SELECT v FROM a WHERE {EXISTS | NOT EXISTS} (SELECT FROM i b WHERE {b.at > a.at | b.id <> a.id | b.v + a.v > 100})
exists_or: SELECT v FROM a WHERE v = 1 OR {EXISTS | NOT EXISTS} (SELECT FROM i b WHERE b.$r = a.$r { | AND b.id <> a.id})
exists_value: SELECT (EXISTS (SELECT FROM i b WHERE b.$r = a.$r { | AND b.id <> a.id | LIMIT 1}))::int FROM a
exists_join: SELECT v FROM a WHERE EXISTS (SELECT FROM $b b JOIN a c ON c.id = b.parent WHERE b.$r = a.$r { | AND c.v < 500})
exists_may_fail: SELECT v FROM a WHERE EXISTS (SELECT FROM $b b WHERE b.$k = a.$k AND {1000 / (b.v + 1) > 1 | b.v::text::int + a.v > 100})
any_all: SELECT v FROM a WHERE {at > ANY | at < ALL | at <> ALL | at = ALL | at <> ANY} (SELECT at FROM $b WHERE v < 500)

-- Correlated and lateral subqueries.
scalar_by_key: SELECT (SELECT {b.v | 1000 / (b.v + 1) | b.v::text::int | b.v + a.v} FROM $b b WHERE b.id = a.parent) FROM a
scalar_aggregate: SELECT (SELECT {count(*) | max(b.v) | count(DISTINCT b.v) | sum(b.v + a.v) | sum(1000 / (b.v + 1))} FROM i b WHERE b.$u = a.$k) FROM a
scalar_max: SELECT (SELECT {max | min}(b.at) FROM i b WHERE b.$k = a.$k) FROM a
scalar_max_before: SELECT (SELECT max(b.at) FROM i b WHERE b.at < a.at { | AND b.$k = a.$k}) FROM a
scalar_latest: SELECT (SELECT b.v FROM i b WHERE b.$k = a.$k ORDER BY b.at DESC LIMIT 1) FROM a
scalar_previous: SELECT (SELECT b.v FROM i b WHERE b.at <= a.at ORDER BY b.at DESC LIMIT 1) FROM a
scalar_previous_of_key: SELECT (SELECT b.v FROM i b WHERE b.$k = a.$k AND b.at <= a.at ORDER BY b.at DESC LIMIT 1) FROM a
scalar_any_row: SELECT (SELECT 1 FROM i b WHERE b.$r = a.$r { | AND b.id <> a.id} LIMIT 1) FROM a
scalar_band: SELECT (SELECT count(*) FROM i b WHERE b.at BETWEEN a.at - 50 AND a.at { | AND b.$k = a.$k}) FROM a
scalar_series: SELECT (SELECT min(abs({a.id | a.v} - x)) FROM generate_series(1, 20) x) FROM a
scalar_nested: SELECT (SELECT max((SELECT c.v FROM a c WHERE c.id = b.parent)) FROM i b WHERE b.$u = a.$u) FROM a
scalar_function: SELECT (SELECT {max(twice(b.v)) | count(*) FILTER (WHERE twice(b.v) > a.v)} FROM i b WHERE b.$u = a.$u) FROM a
function_lookup: SELECT value_of(parent) FROM a
greatest_of_group: SELECT v FROM a WHERE at = (SELECT max(at) FROM i b WHERE b.$k = a.$k)
lateral_top: SELECT l.v FROM a {JOIN | LEFT JOIN} LATERAL (SELECT v FROM i b WHERE b.$k = a.$k ORDER BY at {DESC | ASC} LIMIT {1 | 3}) l ON true
lateral_next: SELECT l.v FROM a {JOIN | LEFT JOIN} LATERAL (SELECT v FROM i b WHERE b.$k = a.$k AND b.at > a.at ORDER BY at LIMIT 2) l ON true
lateral_next_id: SELECT l.v FROM a, LATERAL (SELECT v FROM $b b WHERE b.id > a.id ORDER BY id LIMIT {1 | 3}) l
lateral_groups: SELECT l.n FROM a, LATERAL (SELECT count(*) AS n FROM i b WHERE b.$u = a.$k { | GROUP BY b.$r}) l
lateral_union: SELECT l.v FROM a, LATERAL (SELECT v FROM i WHERE id = a.parent {UNION ALL | UNION} SELECT v FROM i WHERE i.$u = a.$u) l
lateral_series: SELECT x FROM a, {generate_series(1, a.v % 5) | unnest(a.tags) | LATERAL (VALUES (a.v), (a.id))} AS s (x)

-- Groups and DISTINCT.
groups: SELECT {count(*) | sum(v) | count(DISTINCT $j) | count(DISTINCT $j) + count(DISTINCT v) | length(max(note))} FROM a GROUP BY $k { | , $j}
groups_collect: SELECT {length(string_agg(note, ',')) | cardinality(array_agg(v ORDER BY at)) | cardinality(array_agg(DISTINCT $j)) | jsonb_array_length(jsonb_agg(v))} FROM a GROUP BY $k
groups_object: SELECT length({jsonb_object_agg(id, v) | jsonb_agg(DISTINCT at) | string_agg(DISTINCT note, ',' ORDER BY note)}::text) FROM a GROUP BY $k
groups_ordered_set: SELECT {percentile_disc(0.5) | percentile_cont(0.5) | mode()} WITHIN GROUP (ORDER BY at) FROM a GROUP BY $k
groups_of_arrays: SELECT count(*) FROM a GROUP BY {tags | ARRAY[$r, $u] | to_jsonb($k) | int4range(v, at + 1000)}
grouping_sets: SELECT {sum(v) | count(DISTINCT v)} FROM a GROUP BY {ROLLUP | CUBE} ($k, $j, parent)
distinct: SELECT 1 FROM (SELECT DISTINCT $k { | , $j | , tags} FROM a) d
distinct_on: SELECT v FROM (SELECT DISTINCT ON ($k) v FROM $b ORDER BY $k, at { | DESC}) d
range_agg: SELECT upper(range_agg(int4range(at, at + {5 | 15}))) FROM a GROUP BY $k

-- Windows.
ranks: SELECT {row_number() | rank() | dense_rank() | ntile(7) | lag(v) | lead(v, 100)} OVER (PARTITION BY $k ORDER BY at) FROM a
ranks_of_ties: SELECT floor(1024 * {rank() | dense_rank() | cume_dist() | percent_rank()} OVER (ORDER BY $r)) FROM a
window_whole: SELECT {sum(v) | max(v) | count(*)} OVER (PARTITION BY $k { | ORDER BY $j}) FROM a
window_running: SELECT {sum(v) | min(v) | count(v) | first_value(v) | last_value(v) | nth_value(v, 50) | bit_or(v)} OVER (PARTITION BY $k ORDER BY at) FROM a
window_sliding: SELECT {sum(v) | count(v) | sum(v::numeric) | first_value(v)} OVER (PARTITION BY $r ORDER BY at {ROWS | RANGE | GROUPS} BETWEEN $n / 4 PRECEDING AND {CURRENT ROW | 9 FOLLOWING}) FROM a
window_narrow: SELECT {max(v) | sum(v) | min(at)} OVER (PARTITION BY $k ORDER BY at ROWS 5 PRECEDING) FROM a
window_rest: SELECT {sum(v) | count(*) | last_value(v)} OVER (PARTITION BY $r ORDER BY at {ROWS | RANGE} BETWEEN {CURRENT ROW | 1 FOLLOWING} AND UNBOUNDED FOLLOWING) FROM a
window_peers: SELECT {sum(v) | count(*)} OVER (ORDER BY $r {RANGE CURRENT ROW | GROUPS 1 PRECEDING | GROUPS BETWEEN CURRENT ROW AND 1 FOLLOWING}) FROM a
window_range_ties: SELECT {sum(v) | count(*)} OVER (ORDER BY {few_int | skew_int | holes_int} RANGE BETWEEN 1 PRECEDING AND 1 FOLLOWING) FROM a
window_filter: SELECT {sum(v) | max(v) | count(*)} FILTER (WHERE v < 500) OVER (PARTITION BY $r ORDER BY at) FROM a
window_other_types: SELECT length(({max(note) | bool_or(v = 1) | max(tags) | sum(v * INTERVAL '1 s')} OVER (PARTITION BY $r ORDER BY at))::text) FROM a
window_statistics: SELECT floor(0.123 + {avg(v) | stddev(v) | var_pop(v::float8) | corr(v, at)} OVER (PARTITION BY $r ORDER BY at { | ROWS 5 PRECEDING})) FROM a
window_collect: SELECT {cardinality(array_agg(v) | length(string_agg(note, '')} OVER (PARTITION BY $u)) FROM a
window_top: SELECT v FROM (SELECT v, {row_number() | rank() | dense_rank()} OVER (PARTITION BY $k ORDER BY at) AS n FROM a) w WHERE n <= {3 | $n / 2}
window_top_ties: SELECT v FROM (SELECT v, {rank() | dense_rank()} OVER (PARTITION BY $k ORDER BY $r) AS n FROM a) w WHERE n <= 2

-- Set operations.
set_operation: SELECT 1 FROM (SELECT $k, $j FROM a {UNION | INTERSECT | EXCEPT} SELECT $k, $j FROM b) s
set_repeated: SELECT 1 FROM (SELECT $r FROM a {INTERSECT | EXCEPT | INTERSECT ALL | EXCEPT ALL} SELECT $r FROM b { | WHERE v < 500}) s
set_all: SELECT 1 FROM (SELECT $k, $j FROM a {INTERSECT ALL | EXCEPT ALL} SELECT $k, $j FROM b) s

-- Sorts and limits.
sort_limit: SELECT v FROM a ORDER BY $k { | DESC | NULLS FIRST}, {id | id DESC} LIMIT {10 | $n / 2}
sort_offset: SELECT v FROM $b ORDER BY {$k | $k DESC | tags | note}, id OFFSET $n - 20 { | LIMIT 10}
sort_ties: SELECT v FROM a ORDER BY $r FETCH FIRST {1 | 100} ROWS WITH TIES

-- Recursive queries.
recursive_tree: WITH RECURSIVE t AS (SELECT id, 0 AS depth FROM a WHERE id = 1 {UNION ALL | UNION} SELECT b.id, depth + 1 FROM t JOIN $b b ON b.parent = t.id) SELECT depth FROM t
recursive_chain: WITH RECURSIVE t AS (SELECT 1 AS id {UNION ALL | UNION} SELECT b.id FROM t JOIN $b b ON b.id = t.id + {10 | 1}) SELECT id FROM t
recursive_count: WITH RECURSIVE t (n) AS (SELECT 1 {UNION ALL | UNION} SELECT n + 1 FROM t WHERE n < $n) SELECT n FROM t
recursive_ancestors: WITH RECURSIVE t AS (SELECT id, parent FROM a {UNION | UNION ALL} SELECT b.id, b.parent FROM t JOIN $b b ON b.id = t.parent) SELECT id FROM t
recursive_path: WITH RECURSIVE t AS (SELECT id, ARRAY[id] AS path FROM a WHERE id = 1 UNION ALL SELECT b.id, path || b.id FROM t JOIN $b b ON b.parent = t.id WHERE b.id <> ALL (path)) SELECT cardinality(path) FROM t
recursive_skip: WITH RECURSIVE t (k) AS (SELECT min(many_int) FROM i UNION ALL SELECT (SELECT min(many_int) FROM i WHERE many_int > k) FROM t WHERE k IS NOT NULL) SELECT k FROM t
shared_subquery: WITH c AS {MATERIALIZED | NOT MATERIALIZED} (SELECT * FROM b) SELECT v FROM c WHERE $r IN (SELECT $r FROM c WHERE v < 500)

-- Long lists.
in_list: SELECT v FROM $b WHERE {uniq_int | id | skew_int | id + 1 | uniq_int::numeric} {IN | NOT IN} ($list { | , NULL})
in_texts: SELECT v FROM $b WHERE {uniq_text | skew_text | lower(uniq_text)} {IN | NOT IN} ($texts)
in_list_value: SELECT {(uniq_int IN ($list))::int | CASE WHEN uniq_text IN ($texts) THEN v END | (uniq_int = ANY (ARRAY[$list]))::int} FROM a
any_list: SELECT v FROM $b WHERE {uniq_int | id | uniq_int::bigint} {= ANY | <> ALL} ({ARRAY[$list] | string_to_array('$list', ',')::int[]})
in_values: SELECT v FROM $b WHERE {uniq_int | id} {IN | NOT IN} (VALUES $rows)
join_values: SELECT v FROM $b {JOIN | LEFT JOIN} (VALUES $pairs) AS l (x, y) ON x = {uniq_int | id | skew_int}
in_list_of_pairs: SELECT v FROM i WHERE (uniq_int, few_int) IN ($pairs)
many_ors: SELECT v FROM i WHERE $ors
many_whens: SELECT CASE id $whens END FROM a WHERE id < 100

-- Arrays, documents and long texts.
any_array: SELECT v FROM i WHERE {id | uniq_int | parent} = ANY ({ARRAY(SELECT id FROM a WHERE v < 500) | (SELECT array_agg(id) FROM a)::int[]})
unnest_aggregate: SELECT x FROM (SELECT array_agg(v) AS vs FROM a GROUP BY $k) g, unnest(vs) { | WITH ORDINALITY} AS u (x)
unnest_with_length: SELECT x + cardinality(vs) FROM (SELECT array_agg(v) AS vs FROM a GROUP BY $r) g, unnest(vs) AS u (x)
subscripts: SELECT vs[n] FROM (SELECT array_agg(v) AS vs FROM a GROUP BY $r) g, generate_subscripts(vs, 1) AS n
array_lookup: SELECT (SELECT array_agg(v ORDER BY id) FROM b)[id] FROM a
join_array_of_group: SELECT {cardinality(vs) | vs[1]} FROM a JOIN (SELECT $r, array_agg(v ORDER BY id) AS vs FROM b GROUP BY 1) g USING ($r)
unnest_join: SELECT b.v FROM a, unnest(a.tags) AS u (x) {JOIN | LEFT JOIN} $b b ON b.id = x
array_subquery: SELECT cardinality(ARRAY(SELECT {x | DISTINCT x} FROM unnest(tags) AS u (x) { | WHERE x > v | ORDER BY 1})) FROM a
array_of_partners: SELECT cardinality(ARRAY(SELECT v FROM i b WHERE b.$u = a.$k { | ORDER BY at})) FROM a
array_functions: SELECT {cardinality(array_remove(vs, 1)) | cardinality(array_positions(vs, 1)) | length(array_to_string(vs, ',')) | cardinality(vs::text::int[])} FROM (SELECT array_agg(v) AS vs FROM a) g
document_elements: SELECT length(e::text) FROM (SELECT jsonb_agg(jsonb_build_object('v', v)) AS d FROM a GROUP BY $r) g, {jsonb_array_elements(d) | jsonb_path_query(d, '$[*].v')} AS e
document_keys: SELECT {length(key) | (d ->> key)::int} FROM (SELECT jsonb_object_agg(id, v) AS d FROM a) g, jsonb_object_keys(d) AS key
document_lookup: SELECT ((SELECT jsonb_object_agg(id, v) FROM b) ->> id::text)::int FROM a
split_text: SELECT length(x) FROM (SELECT string_agg(note, ',') AS s FROM a) g, {string_to_table(s, ',') | regexp_split_to_table(s, ',') | unnest(string_to_array(s, ','))} AS x
long_text: SELECT length({replace(s, 'a', 'bb') | regexp_replace(s, '[0-9]+', '', 'g') | translate(s, 'abc', 'x')}) FROM (SELECT string_agg(note, ',') AS s FROM a) g

-- Changes.
update_from: UPDATE a SET v = b.v FROM $b b WHERE a.$k = b.$u
update_in: UPDATE a SET v = 0 WHERE {$r IN (SELECT $r FROM b) | EXISTS (SELECT FROM b WHERE b.$r = a.$r AND b.id <> a.id)}
update_subquery: UPDATE a SET v = (SELECT {max(b.at) | min(b.at) + a.v} FROM i b WHERE b.$k = a.$k)
update_indexed: UPDATE i SET {$k = NULL | id = id + $n | at = at + 1} WHERE id % 4 = 0
delete_duplicates: DELETE FROM a WHERE {id NOT IN (SELECT min(id) FROM a GROUP BY $k) | EXISTS (SELECT FROM a o WHERE o.$k = a.$k AND o.id < a.id)}
delete_using: DELETE FROM a USING $b b WHERE a.$k = b.$u
insert_missing: INSERT INTO a (id) SELECT id + $n FROM b WHERE NOT EXISTS (SELECT FROM a WHERE a.$k = b.$k)
upsert: INSERT INTO a (id, v) SELECT id + $n / 2, v FROM b ON CONFLICT (id) DO {NOTHING | UPDATE SET v = a.v + excluded.v}
merge: MERGE INTO a USING b ON a.id = b.id + $n / 2 WHEN MATCHED THEN {UPDATE SET v = b.v | DELETE} WHEN NOT MATCHED THEN INSERT (id) VALUES (b.id + 2 * $n)
