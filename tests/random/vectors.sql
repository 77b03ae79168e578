-- The grammar of `vectors`; templates.rs says how it is read. « and » stand for the braces of a sparsevec.
-- Vectors are selected as text, because the oids of their types differ between servers. Every statement has one order of rows.
-- Distances and aggregates take `exact` numbers, whose sums and products do not depend on the order of addition.

[setup]
DROP TABLE IF EXISTS t
CREATE TABLE t (id int PRIMARY KEY, g int, v vector(3), h halfvec(3), s sparsevec(3), free vector, long vector(70))
INSERT INTO t VALUES (1, {row}), (2, {row}), (3, {row}), (4, {row}), (5, {row}), (6, {row})
INSERT INTO t VALUES (7, {row}), (8, {row}), (9, {row}), (10, {row}), (11, {row}), (12, {row})
UPDATE t SET long = (SELECT array_agg((i * (id + {1..9})) % {3..11} - 2 ORDER BY i) FROM generate_series(1, 70) i)

[row]
{1..3}, {stored}, {stored}, {stored}, '[{exacts}]', NULL

[stored]
{triple}::vector
{triple}::vector
{triple}::vector
{triple}::vector
'[0,0,0]'::vector
'[1,0,0]'::vector
NULL::vector

[statement]
SELECT {dense_text}::{dense}::text
SELECT {dense_text}::text::{dense}({1..3})::text
SELECT {sparse_text}::sparsevec::text
SELECT {sparse_text}::sparsevec({4..6})::{type}::text
SELECT '[{numbers}]'::{dense}::{type}::text
SELECT '[{numbers}]'::{dense}::real[]::text
SELECT '[{exacts}]'::{dense}::{type}({0..4})::text
SELECT string_to_array('{numbers}', ',')::float8[]::{type}::text
SELECT ARRAY[{exacts}]::{element}[]::{type}::text
SELECT vector_send('[{numbers}]')
SELECT halfvec_send('[{numbers}]')
SELECT sparsevec_send({sparse_text})
SELECT ('[{number}]'::vector {arithmetic} '[{finite}]')::text
SELECT ('[{number}]'::halfvec {arithmetic} '[{exact}]')::text
SELECT ({value} {arithmetic} {value})::text
SELECT pg_typeof({column} {arithmetic} {column})::text FROM t WHERE id = 1
SELECT {value} {distance} {value}
SELECT {distance_function}({value}, {value})
SELECT {value} {comparison} {value}
SELECT {function}({value})::text
SELECT {function}('[{number},{exact}]'::{dense})::text
SELECT subvector('[{exacts}]'::{dense}, {position}, {position})::text
SELECT binary_quantize('[{exacts}]'::vector) {bit_distance} binary_quantize({triple}::halfvec)
SELECT id, {column} {distance} {column} FROM t ORDER BY id
SELECT id, ({column} {arithmetic} {column})::text FROM t ORDER BY id
SELECT id, {function}({column})::text FROM t ORDER BY id
SELECT id, to_jsonb({column}), ARRAY[{column}]::text, ROW({column}, g)::text FROM t ORDER BY id
SELECT id FROM t WHERE {any_column} {comparison} {value} ORDER BY id
SELECT id FROM t ORDER BY {any_column} {direction}, id LIMIT {1..12}
SELECT id FROM t WHERE g <> {1..4} ORDER BY {column} {distance} {triple}::vector {direction}, id LIMIT {1..12}
SELECT min(id), count(*) FROM t GROUP BY {any_column} ORDER BY 1
SELECT count(DISTINCT {any_column}) FROM t
SELECT id, dense_rank() OVER (PARTITION BY g ORDER BY {any_column} {direction}) FROM t ORDER BY id
SELECT a.id, b.id FROM t a {join} t b ON a.{any_column} {comparison} b.{any_column} ORDER BY 1, 2
SELECT g, {aggregate}({column})::text FROM t WHERE id > {0..12} GROUP BY g ORDER BY g
SELECT {aggregate}(long::{dense})::text FROM t WHERE id > {0..12}
SELECT id, ({aggregate}({column}) OVER (ORDER BY id ROWS {0..3} PRECEDING))::text FROM t ORDER BY id
SELECT a.id, a.long::{type} {distance} b.long::{type} FROM t a, t b WHERE b.id = {1..12} ORDER BY 1
SELECT id, subvector(long::{dense}, {1..6}, 65) {distance} subvector(long, {1..7}, 65) FROM t WHERE id = {1..12}

[value]
{triple}::vector
{triple}::halfvec
{triple}::vector::sparsevec
'[{exacts}]'::vector::{type}
'«{1..3}:{exact}»/3'::sparsevec

[triple]
'[{exact},{exact},{exact}]'

[exacts]
{exact}
{exact},{exact}
{exact},{exact},{exact}
{exact},{exact},{exact},{exact}

[exact]
0
1
-1
{0..9}
-{1..9}
{0..9}.5
-{0..9}.25

[numbers]
{number}
{finite},{number}
{number},{exact},{exact}

[number]
{finite}
{finite}
{finite}
{1..9}e{36..40}
{1..9}e-{43..47}
{special}

[finite]
{exact}
-0
0.{1..99999}
-{1..9999}.{1..9999}
{2040..2060}
{65490..65530}
{16777210..16777225}
{1..99}e-{1..10}
{1..9}.{1..999}e{1..35}
-{1..9}E-{30..42}

[special]
NaN
Infinity
-inf

[dense_text]
'[{numbers}]'
' [ {number} , {finite} ] '
'{noise}[{exacts}]'
'[{noise}{exacts}]'
'[{exact}{noise},{exact}]'
'[{exacts}{noise}]'
'[{exacts}]{noise}'
'[{exacts}'
'[{noise}]'

[sparse_text]
'«»/{0..6}'
'«{0..6}:{number}»/{4..6}'
'«{1..5}:{exact},{1..5}:{finite},{1..6}:{exact}»/5'
' « {1..5} : {finite} » / 5 '
'«{noise}{1..5}:{exact}»/5'
'«{1..5}{noise}:{exact}»/5'
'«{1..5}:{exact}{noise}»/5'
'«{1..5}:{exact}»{noise}/5'
'«{1..5}:{exact}»/{noise}5'
'«{1..5}:{exact}»/5{noise}'

[noise]
,
.
-
+
e
:
/
]
«
»
0
é

[type]
vector
halfvec
sparsevec

[dense]
vector
halfvec

[element]
int
real
float8
numeric
bigint

[column]
v
h
s

[any_column]
{column}
free

[arithmetic]
+
-
*
||

[distance]
<->
<#>
<=>
<+>

[bit_distance]
<~>
<%>

[distance_function]
l2_distance
inner_product
cosine_distance
l1_distance

[comparison]
=
<>
<
<=
>
>=

[function]
vector_dims
vector_norm
l2_norm
l2_normalize
binary_quantize

[aggregate]
sum
avg

[position]
{0..5}
{1..3}
-{1..3}
2147483647

[direction]
ASC
DESC
NULLS FIRST

[join]
JOIN
LEFT JOIN
