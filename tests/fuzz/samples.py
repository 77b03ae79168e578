"""What broken input begins as."""

import pathlib
import re
import struct

SLT = pathlib.Path(__file__).resolve().parent.parent / "slt"

TABLES = """
CREATE TABLE a (id int PRIMARY KEY, name text DEFAULT 'x', at timestamptz, price numeric(8,2), tags text[], doc jsonb);
CREATE TABLE b (id int, a int REFERENCES a, note varchar(10), d date, n numeric, f float8, o boolean, y bytea, t time, i interval, u uuid, k int[]);
CREATE VIEW v AS SELECT a.id, count(b.id) AS count FROM a LEFT JOIN b ON b.a = a.id GROUP BY a.id;
"""
COPIED = "b (id, note, d, n, f, o, y, t, i, u, k)"

# Values by type: each is read as text and, where one can be made of it, in its binary form.
VALUES = {
    "date": ["2024-02-29", "Feb 10 1997", "19970210", "0044-03-15 BC", "J2451187", "infinity", "1/8/1999", "2024.123", "99-Jan-08"],
    "time": ["04:05:06.789", "040506", "04:05 PM", "24:00:00", "allballs", "2003-04-12 04:05:06 America/New_York"],
    "timetz": ["04:05:06.789-8", "04:05:06 PST", "2003-04-12 04:05:06 America/New_York", "23:59:60+15:59:59"],
    "timestamp": ["1999-01-08 04:05:06.123456", "Wed Dec 17 07:37:16 1997 PST", "20251231T100000", "294276-12-31 23:59:59.999999", "-infinity"],
    "timestamptz": ["1999-01-08 04:05:06+01:30", "January 8 04:05:06 1999 PST", "2024-03-10 02:30 America/New_York", "4714-11-24 00:00:00+00 BC"],
    "interval": ["1 year 2 mons 3 days 04:05:06.789", "P1Y2M3DT4H5M6S", "-1-2 +3 -4:05:06", "@ 1 minute ago", "1.5 weeks", "P0001-02-03T04:05:06"],
    "numeric": ["12345.678900", "-0.000000000000000001", "1.5e-10", "NaN", "-Infinity", "1e131071", "99999999999999999999999999999999999999.5"],
    "numeric(6,3)": ["123.4567", "-999.9994", "0.0005"],
    "float8": ["1.7976931348623157e308", "4.9e-324", "-0", "0x1p3", "nan"],
    "int8": ["-9223372036854775808", "  42  ", "-0x_7F_FF", "1_000", "9223372036854775807"],
    "money": ["$1,234.56", "(0.01)", "-$92,233,720,368,547,758.08"],
    "int4[]": ["{1,2,NULL}", "[2:3][0:1]={{1,2},{3,4}}", "{}", "{{1},{2}}"],
    "text[]": ['{a,"b c","\\"q\\\\",NULL,"NULL"}', "{{x,y},{z,w}}", '{"",""}'],
    "numeric[]": ["{1.50,NaN,-2e3}"],
    "int4range": ["[1,5)", "(,3]", "empty"],
    "tstzmultirange": ['{["2024-01-01 00:00+00","2024-02-01 00:00+00")}', "{}"],
    "jsonb": ['{"a": [1, 2.50, null, {"b": "\\u00e9\\ud83d\\ude00"}], "a": true}', "[]", "-1.5e-3"],
    "jsonpath": ["strict $.a[*] ? (@.b > 1 && @.c like_regex \"^x\").size()", "$[last - 1].**{2 to 3}", "$.a.decimal(5, -1).string().time_tz(3)", "lax $.\"a b\" + 1"],
    "xml": ['<?xml version="1.0" standalone="yes"?><a b="&lt;"><!--c--><![CDATA[d]]>&#233;</a>', '<!DOCTYPE a [<!ENTITY e "x">]><a>&e;</a>', "t<b/>"],
    "inet": ["192.168.0.1/24", "::ffff:1.2.3.4/96", "2001:db8::1"],
    "tsquery": ["'fat' & ( 'rat' | !'cat' ) <-> 'x':*AB"],
    "tsvector": ["'a':1A,2 'b''c':3 fat"],
    "hstore": ['"a"=>"1", b=>NULL'],
    "ltree": ["Top.Science_1.é"],
    "lquery": ["Top.*{0,2}.sport*@.!foot%|tennis{1,}.*"],
    "ltxtquery": ["Europe & (Russia*@ | a_b%) & !Transport"],
    "uuid": ["{a0eebc99-9c0b4ef8-bb6d6bb9-bd380a11}"],
    "bytea": ["\\x00ff", "a\\\\b\\001"],
    "bit varying(9)": ["101", "x1F"],
    "path": ["[(1,2),(3,4)]", "((0,0),(1.5e3,-2),(3,4))"],
    "tid": ["(4294967295,65535)"],
}

COPY_TEXT = b"""1\tab\\tc\t2024-02-29\t1.50\t-0\tt\t\\\\x00ff\t04:05:06\t1 day\ta0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11\t{1,NULL}
2\t\\N\t\\N\tNaN\tinfinity\tf\t\\N\t\\N\tP1Y\t\\N\t{}
\\.
"""
COPY_CSV = b"""id,note,d,n,f,o,y,t,i,u,k\r
1,"a ""b""\r
c",2024-02-29,1.50,1e10,true,\\x00,04:05,1 day,a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11,"{1,2}"\r
2,,,,"",,,,,,\r
"""
COPY_BINARY = (
    b"PGCOPY\n\xff\r\n\x00" + struct.pack("!ii", 0, 0)
    + struct.pack("!h", 11) + struct.pack("!ii", 4, 7) + struct.pack("!i", 2) + b"ab" + struct.pack("!ii", 4, 8000)
    + struct.pack("!ihhhhh", 10, 1, 0, 0, 1, 5) + struct.pack("!id", 8, 1.5) + b"\0\0\0\x01\x01" + struct.pack("!i", 2) + b"\0\xff"
    + struct.pack("!iq", 8, 3600) + struct.pack("!iqii", 16, 1, 2, 3) + struct.pack("!i", 16) + bytes(range(16))
    + struct.pack("!iiiIiiii", 24, 1, 0, 23, 1, 1, 4, 5) + struct.pack("!h", -1)
)  # fmt: skip

STATEMENTS = [
    "CREATE EVENT TRIGGER e ON sql_drop WHEN TAG IN ('DROP TABLE', 'drop view') AND tag IN ('x') EXECUTE FUNCTION s.f()",
    "CREATE SERVER IF NOT EXISTS s TYPE 't' VERSION '1' FOREIGN DATA WRAPPER lake OPTIONS (location 'l')",
    "CREATE FOREIGN TABLE f (a int OPTIONS (column_name 'A') NOT NULL, b text) SERVER s OPTIONS (path 'p/*')",
    "ALTER FOREIGN TABLE f ADD c int OPTIONS (field_id '3'), ALTER a OPTIONS (DROP x), OPTIONS (SET path 'q')",
    "IMPORT FOREIGN SCHEMA web LIMIT TO (a, b) FROM SERVER s INTO public",
    "SELECT a.id, b.* FROM a JOIN b USING (id) WHERE a.price > $1 AND b.k @> ARRAY[1] ORDER BY 1 DESC NULLS LAST LIMIT 5 OFFSET $2",
    "SELECT DISTINCT ON (name) name, count(*) FILTER (WHERE id > 1) OVER (PARTITION BY name ORDER BY at ROWS BETWEEN 1 PRECEDING AND CURRENT ROW) FROM a",
    "CREATE COLLATION IF NOT EXISTS ci ( provider = icu , locale = 'de_DE@colStrength=primary;colNumeric=yes' , deterministic = false )",
    'SELECT DISTINCT name COLLATE ci , min(name COLLATE "sv-x-icu") FROM a GROUP BY ROLLUP (1) EXCEPT SELECT note , note FROM b ORDER BY 1',
    "CREATE TEXT SEARCH DICTIONARY d ( TEMPLATE = snowball , language = 'greek' , stopwords = french )",
    "CREATE TEXT SEARCH CONFIGURATION c ( COPY = french ) ; ALTER TEXT SEARCH CONFIGURATION c ALTER MAPPING FOR word WITH unaccent , simple",
    "CREATE EXTENSION IF NOT EXISTS pg_textsearch ; CREATE INDEX words ON a USING bm25 ( name ) WITH ( text_config = 'english' , k1 = 1.5 , b = 0.5 )",
    "SELECT id , name <@> 'words:x y' :: bm25query FROM a WHERE name <@> 'x' < 0 ORDER BY name <@> to_bm25query ( 'x y' , 'words' ) , id LIMIT 3",
    "SELECT quire_bm25_score ( 'simple' , name , '\\x9a99993f0000403f0000803f0000803f010078' ) FROM a",
    "WITH RECURSIVE t (n) AS ( VALUES (1) UNION ALL SELECT n + 1 FROM t WHERE n < 9 ) SELECT sum(n) FROM t",
    "WITH x AS ( DELETE FROM b WHERE id = 1 RETURNING * ) INSERT INTO a (id, name) SELECT id, note FROM x ON CONFLICT (id) DO UPDATE SET name = excluded.name RETURNING a",
    "MERGE INTO a USING b ON a.id = b.id WHEN MATCHED AND b.o THEN UPDATE SET name = note WHEN NOT MATCHED THEN INSERT (id) VALUES (id)",
    "UPDATE a SET (name, price) = (SELECT note, n FROM b WHERE b.a = a.id LIMIT 1), tags[2] = 'x' FROM v WHERE v.id = a.id RETURNING a.*, v.count",
    "SELECT extract(epoch FROM at), at AT TIME ZONE 'UTC', doc -> 'a' ->> 0, doc #>> '{a,b}', tags[1:2], a IS NOT DISTINCT FROM NULL FROM a",
    "SELECT CASE WHEN id = ANY ($1) THEN 'x' || name ELSE coalesce(name, '') END, (SELECT max(d) FROM b WHERE b.a = a.id) FROM ONLY a",
    "SELECT * FROM a LEFT JOIN LATERAL unnest(a.tags) WITH ORDINALITY AS u (tag, n) ON true WHERE name LIKE 'a\\_%' ESCAPE '\\' OR name ~* '^x(y|z)+$'",
    "SELECT g, count(*) FROM generate_series(1, 10, 2) g GROUP BY GROUPING SETS ((g), ()) HAVING count(*) > 0 UNION ALL SELECT 1, 2 EXCEPT SELECT 3, 4",
    "CREATE TABLE c (id serial PRIMARY KEY, x int CHECK (x > 0) DEFAULT 1, y text COLLATE \"C\" GENERATED ALWAYS AS (x || 'a') STORED, UNIQUE (x, y))",
    "CREATE FUNCTION f (x int, OUT y text) LANGUAGE plpgsql AS $$ DECLARE r record; BEGIN FOR r IN SELECT * FROM a LOOP y := r.name; END LOOP; END $$",
    "ALTER TABLE a ADD COLUMN z int NOT NULL DEFAULT 0, ALTER COLUMN name TYPE varchar(9) USING left(name, 9), DROP CONSTRAINT IF EXISTS q CASCADE",
    "EXPLAIN (ANALYZE, FORMAT JSON) SELECT E'a\\n' , U&'\\0061' , B'101' , X'1F' , 1.5e3 , date '2024-01-01' + interval '1' day",
]


def slt_statements() -> list[str]:
    """Those of the SQL tests that fit into one line: all that users have asked for so far."""
    found = []
    for path in sorted(SLT.glob("*.slt")):
        for record in re.split(r"\n\s*\n", path.read_text(encoding="utf-8")):
            lines = [line for line in record.split("\n----")[0].split("\n") if line and not line.startswith("#")]
            if len(lines) == 2 and lines[0].startswith(("query", "statement")) and not lines[1].startswith("\\"):
                found.append(lines[1])
    return found


def pgp_messages() -> list[str]:
    """The encrypted messages of the SQL tests, in hexadecimal digits. Their password is `key`."""
    return re.findall(r"'\\x(c3[0-9a-f]+)'", (SLT / "functions_encryption.slt").read_text(encoding="utf-8"))


PGP_ARMOR = "-----BEGIN PGP MESSAGE-----\na: b\n\nYQ==\n=8lcT\n-----END PGP MESSAGE-----\n"

REGULAR_EXPRESSIONS = [
    r"^[[:alpha:]]+\s*\d{1,3}?(_|\x2d)[^]a-f\W[.hyphen.][=a=]]*$",
    r"(?ix) (\w)\1 (?=\y) (?<!\u00e9) # comment",
    r"(?b)^\(a*\)\{2,\}\1\>",
    r"(?e)(a|b)+)\.",
    r"***=a.b",
    r"%\"[[:upper:]_]{2}\"_+",
]
XPATH_DOCUMENT = '<a xmlns:p="urn:p" xml:lang="en"><p:b p:c="1">é&lt;<![CDATA[d]]></p:b><!--e--><?f g?><h xmlns="urn:h"><i>2.5</i></h></a>'
XPATHS = [
    "(/a/p:*[@p:c = 1 and position() != last()]/text() | //comment() | /)[2]/..",
    "//*[lang('en')]/preceding-sibling::node()[1]/following::*/ancestor-or-self::*/processing-instruction('f')",
    "concat(substring(., -1.5, 1e2), translate(name(*), 'aé', 'b'), round(sum(//@*) div 3) mod 2, $v)",
]
TIME_ZONES = ["Europe/Berlin", "-5.5", "<+03>-3", "CET-1CEST,M3.5.0,M10.5.0/3", "A167B-2:30:15,J60/-25,365", "interval '2 hours'"]
