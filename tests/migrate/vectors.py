"""A database with pgvector's types and indexes arrives. Its server is conda-forge's PostgreSQL 18, so this needs micromamba."""

from harness import expect

from .newest import on_version_18
from .stage import Stage

# PostgreSQL stores 600 dimensions out of line, and does not send them with an update of another column.
TABLES = """
    CREATE EXTENSION vector;
    CREATE FUNCTION public.point_of(seed int, dimensions int) RETURNS public.vector LANGUAGE sql
    AS $$ SELECT array_agg(sin(seed * 0.37 * n) ORDER BY n)::public.vector FROM generate_series(1, dimensions) n $$;
    CREATE TABLE items (id int PRIMARY KEY, note text, large vector(600), half halfvec(3), sparse sparsevec(5), several vector(2)[]);
    CREATE INDEX by_graph ON items USING hnsw (large vector_cosine_ops) WITH (m = 8, ef_construction = 32);
    CREATE INDEX by_cast ON items USING hnsw ((large::halfvec(600)) halfvec_l2_ops);
    CREATE INDEX by_lists ON items USING ivfflat (half halfvec_ip_ops) WITH (lists = 2);
    CREATE TABLE keyed (v vector PRIMARY KEY, n int);
    CREATE TABLE whole (v vector(2), half halfvec, sparse sparsevec);
    ALTER TABLE whole REPLICA IDENTITY FULL
"""
ITEMS = """
    INSERT INTO items SELECT n, 'new', point_of(n, 600), point_of(n, 3)::halfvec, format('{2:%s,5:1e-7}/5', n)::sparsevec,
        ARRAY[point_of(n, 2), NULL]
"""
ROWS = f"""
    {ITEMS} FROM generate_series(1, 1200) n;
    INSERT INTO items (id) VALUES (0);
    INSERT INTO keyed VALUES ('[1]', 1), ('[1,2]', 2), ('[-0,3e38]', 3), ('[1e-45]', 4);
    INSERT INTO whole VALUES ('[1,2]', '[0.1]', '{{}}/1'), ('[1,2]', '[0.1]', '{{}}/1'), ('[3,4]', NULL, '{{1:2}}/1000000000')
"""
CHANGES = (
    f"{ITEMS} FROM generate_series(1201, 1220) n; DELETE FROM items WHERE id % 100 = 1",
    "UPDATE items SET note = 'changed' WHERE id % 100 = 2; UPDATE items SET large = point_of(-id, 600) WHERE id % 100 = 3",
    "UPDATE keyed SET v = '[5,6,7]' WHERE n = 1; UPDATE keyed SET n = 0 WHERE n = 3; DELETE FROM keyed WHERE n = 4",
    "DELETE FROM whole WHERE ctid IN (SELECT ctid FROM whole WHERE v = '[1,2]' LIMIT 1)",
    "UPDATE whole SET half = '[65504]' WHERE half IS NULL",
)
QUERIES = (
    "SELECT indexdef FROM pg_indexes WHERE tablename = 'items' ORDER BY indexname",
    "SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'items'::regclass AND attnum > 0 ORDER BY attnum",
)
NEAREST = "SELECT id FROM items ORDER BY large <=> (SELECT large FROM items WHERE id = 1210) LIMIT 1"


def vectors(outer: Stage) -> None:
    with on_version_18(outer) as stage:
        stage.source.run(f"{TABLES}; {ROWS}")
        run = stage.follow()
        stage.expect_equal()
        for changes in CHANGES:
            stage.source.run(changes)
            stage.catch_up(run)
            stage.expect_equal()
        expect("a retry without a fault", "trying again" in run.said(), False)
        stage.finish()
        stage.expect_equal()
        for query in QUERIES:
            expect(query, stage.target.values(query), stage.source.values(query))
        expect("the nearest row", stage.target.values(NEAREST), [1210])
