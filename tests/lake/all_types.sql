-- A column of every type. Rows with ids that 7 divides are NULL throughout.
CREATE EXTENSION citext;
CREATE EXTENSION hstore;
CREATE TYPE mood AS ENUM ('low', 'it''s fine');
CREATE TYPE address AS (street text, zip int);
CREATE DOMAIN percent AS numeric(5, 2);
CREATE VIEW made AS SELECT
    id, n % 2 = 0 AS c_bool, (n % 30000)::int2 AS c_int2, -n AS c_int4, n * 3000000000 AS c_int8, n::oid AS c_oid,
    (n / 4.0)::float4 AS c_float4, CASE n % 5 WHEN 1 THEN 'NaN' WHEN 2 THEN '-inf' ELSE n / 3.0::float8 END AS c_float8,
    (n % 100 / -3.0)::numeric(5, 2) AS c_small, (n / 7.0)::numeric(15, 2) AS c_medium,
    (n || '12345678901234567890.125')::numeric(38, 10) AS c_large, (n / 7.0)::numeric(65, 30) AS c_huge,
    CASE WHEN n % 11 = 0 THEN 'NaN' ELSE (n || '.' || repeat('50', n % 30))::numeric END AS c_numeric,
    (n % 100)::percent AS c_domain, repeat('é"\', n % 20) AS c_text, ('v' || n)::varchar(12) AS c_varchar,
    ('c' || n % 90)::char(4) AS c_char, ('n' || n)::name AS c_name, ('Aa' || n)::citext AS c_citext,
    decode(md5(n::text), 'hex') AS c_bytea, date '1960-01-01' + n AS c_date, time '00:00' + n * interval '1.5 s' AS c_time,
    timestamp '1969-12-01' + n * interval '61.000001 s' AS c_timestamp,
    timestamptz '2026-01-01 00:00+02' + n * interval '1 h' AS c_timestamptz, md5(n::text)::uuid AS c_uuid,
    ('{"b":  ' || n || '}')::json AS c_json, ('{"b": [1.50], "a": ' || n || '}')::jsonb AS c_jsonb,
    ('$.a[' || n || ']')::jsonpath AS c_jsonpath, ('k=>' || n)::hstore AS c_hstore,
    (ARRAY['low', 'it''s fine'])[n % 2 + 1]::mood AS c_enum, ('a:1 w' || n)::tsvector AS c_tsvector,
    ('a & w' || n)::tsquery AS c_tsquery, n::bit(8) AS c_bit, n::bit(5)::varbit AS c_varbit, point(n, 1.5) AS c_point,
    (ARRAY[n, NULL, 3])[1:n % 4] AS a_int, (ARRAY['a,' || n, NULL, ''])[1:n % 4] AS a_text,
    ARRAY[(n || '.50')::numeric] AS a_numeric, ARRAY[(n / 7.0)::numeric(12, 3)] AS a_decimal,
    ARRAY[date '2026-01-01' + n] AS a_date, ARRAY[md5(n::text)::uuid] AS a_uuid,
    -- These are left out of Iceberg.
    n * interval '1 mon 1 day 1.000001 s' AS x_interval, timetz '10:00+02' + n * interval '1 s' AS x_timetz,
    n::money AS x_money, int4range(n, n + 2) AS x_range, int4multirange(int4range(n, n + 2)) AS x_multirange,
    ('192.0.2.' || n % 250)::inet AS x_inet, ('08:00:2b:01:02:' || 10 + n % 80)::macaddr AS x_macaddr,
    ROW('a b', n)::address AS x_composite, ARRAY[[n, 2], [3, 4]] AS x_matrix,
    CASE WHEN n = 3 THEN 'infinity' ELSE date '2026-01-01' END AS x_endless
FROM (SELECT id, CASE WHEN id % 7 <> 0 THEN id END AS n FROM generate_series(1, 40100) id) numbers;
CREATE TABLE all_types AS SELECT * FROM made WHERE id <= 40000;
