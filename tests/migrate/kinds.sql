-- A database with each kind of table. changes.sql changes it.
CREATE ROLE shop;
CREATE ROLE clerk LOGIN IN ROLE shop;
CREATE EXTENSION citext;
CREATE TYPE mood AS ENUM ('sad', 'ok');
CREATE TYPE pair AS (a int, b text);
CREATE DOMAIN positive AS int CHECK (VALUE > 0);

CREATE TABLE typed (
    t text, id int PRIMARY KEY, b bool, f float8, r real, n numeric, p numeric(10, 2), c char(4), y bytea, d date, z timestamptz,
    i interval, m money, u uuid, j json, jb jsonb, a int[], ta text[], e mood, pr pair, o positive, ci citext, ip inet, g int4range,
    pt point, bits bit(3), ts tsvector
);
INSERT INTO typed VALUES (
    E'\uFEFFit''s\t\\N\r\n\\.\né', 1, true, 0.1::float8 + 0.2, 'NaN', 1.500, 2.5, 'a', '\x00ff', '2026-02-01', '2026-02-01 01:02:03.456+05',
    '-1 month 2 days -03:00', 12.5, 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '{"a":  1}', '{"b": [1.0]}', '[0:1][1:1]={{1},{NULL}}',
    '{"a b",""}', 'ok', '(1,"x y")', 3, 'Ab', '10.0.0.1', '[1,5)', '(1,2.5)', '101', 'a:1 b'
);
INSERT INTO typed (id) VALUES (2);
CREATE TABLE full_without_key AS SELECT typed.* FROM typed, generate_series(1, 3);
ALTER TABLE full_without_key REPLICA IDENTITY FULL;
CREATE TABLE wide_key AS SELECT typed.*, copy FROM typed, generate_series(1, 3) copy WHERE id = 1;
ALTER TABLE wide_key ADD PRIMARY KEY (copy, t, b, n, p, c, y, d, z, u, e, o, ci, ip);

CREATE TABLE toasted (id int PRIMARY KEY, n int, body text, other text);
INSERT INTO toasted SELECT n, 0, large(n), large(-n) FROM generate_series(1, 5) n;
CREATE TABLE toasted_full AS TABLE toasted;
ALTER TABLE toasted_full REPLICA IDENTITY FULL;
CREATE TABLE toasted_key AS SELECT left(body, 2400) AS id, n FROM toasted;
ALTER TABLE toasted_key ADD PRIMARY KEY (id);

CREATE TABLE by_index (id int PRIMARY KEY, code text NOT NULL, n int, CONSTRAINT by_code UNIQUE (code) INCLUDE (n));
ALTER TABLE by_index REPLICA IDENTITY USING INDEX by_code;
INSERT INTO by_index VALUES (1, 'a'), (2, 'b'), (3, 'c');
CREATE TABLE full_with_key (id int PRIMARY KEY, rank int UNIQUE DEFERRABLE);
ALTER TABLE full_with_key REPLICA IDENTITY FULL;
INSERT INTO full_with_key VALUES (1, 1), (2, 2);
CREATE TABLE no_columns ();

-- The updates and deletes of these arrive only with --finish.
CREATE TABLE no_key AS SELECT generate_series(1, 3) AS id;
CREATE UNLOGGED TABLE not_logged AS TABLE no_key;
CREATE TABLE no_identity AS TABLE no_key;
ALTER TABLE no_identity ADD PRIMARY KEY (id), REPLICA IDENTITY NOTHING;
CREATE TABLE deferred_key AS TABLE no_key;
ALTER TABLE deferred_key ADD PRIMARY KEY (id) DEFERRABLE;

CREATE TABLE computed (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, gone int, twice int GENERATED ALWAYS AS (2 * n) STORED, n serial);
ALTER TABLE computed DROP gone;
INSERT INTO computed DEFAULT VALUES;
CREATE SEQUENCE unused START 7;

CREATE TABLE parted (id int PRIMARY KEY, t text) PARTITION BY RANGE (id);
CREATE TABLE parted_low PARTITION OF parted FOR VALUES FROM (0) TO (10);
CREATE TABLE parted_rest (t text, id int NOT NULL);
ALTER TABLE parted ATTACH PARTITION parted_rest DEFAULT;
INSERT INTO parted VALUES (1, large(1)), (2, 'b'), (11, 'c');
CREATE TABLE base (id int PRIMARY KEY);
CREATE TABLE derived (t text) INHERITS (base);
INSERT INTO base VALUES (1), (2);
INSERT INTO derived VALUES (1, 'a');

CREATE TABLE parent (id int PRIMARY KEY, n int);
CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent ON DELETE CASCADE);
CREATE TABLE audit (what text);
CREATE FUNCTION audited() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO public.audit VALUES (TG_NAME); RETURN NULL; END $$;
CREATE TRIGGER usual AFTER INSERT OR DELETE ON parent FOR EACH ROW EXECUTE FUNCTION audited();
CREATE TRIGGER everywhere AFTER INSERT OR DELETE ON parent FOR EACH ROW EXECUTE FUNCTION audited();
ALTER TABLE parent ENABLE ALWAYS TRIGGER everywhere;
INSERT INTO parent VALUES (1), (2);
INSERT INTO child VALUES (1, 1), (2, 2);
CREATE MATERIALIZED VIEW z_first AS SELECT id FROM parent;
CREATE MATERIALIZED VIEW a_second AS SELECT sum(id) FROM z_first;

CREATE TABLE guarded (who text PRIMARY KEY);
ALTER TABLE guarded ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY, OWNER TO shop;
CREATE POLICY own ON guarded USING (who = current_user);
INSERT INTO guarded VALUES ('clerk'), ('other');

CREATE SCHEMA "Odd; 'schema'";
CREATE TABLE "Odd; 'schema'"."a"".b\" ("select" serial PRIMARY KEY, "É $1 --" text);
