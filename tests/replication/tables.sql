-- The tables that the writers change, besides pgbench's and all_types. The publisher and each subscriber have them.
CREATE TABLE mark (id bigint);
CREATE TABLE loaded (id bigint PRIMARY KEY, round int, version int, note text);
CREATE TABLE rewritten (id int PRIMARY KEY, n int);
CREATE TABLE rewritten_changed (id int PRIMARY KEY, n int);
CREATE TABLE seat (id int PRIMARY KEY, place int NOT NULL UNIQUE);
CREATE TABLE renumbered (id int PRIMARY KEY, n int);
CREATE TABLE by_index (code text NOT NULL, n int);
CREATE UNIQUE INDEX by_index_code ON by_index (code);
ALTER TABLE by_index REPLICA IDENTITY USING INDEX by_index_code;
CREATE TABLE keyless (n int, note text);
ALTER TABLE keyless REPLICA IDENTITY FULL;
CREATE TABLE emptied (id int PRIMARY KEY);
CREATE TABLE fleeting (id int PRIMARY KEY, n int);
CREATE TABLE document (id int PRIMARY KEY, version int, body text);
CREATE TABLE parent (id int PRIMARY KEY);
CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent ON DELETE CASCADE);
CREATE TABLE by_leaf (id int, side int, n int, PRIMARY KEY (id, side)) PARTITION BY LIST (side);
CREATE TABLE by_leaf_0 PARTITION OF by_leaf FOR VALUES IN (0);
CREATE TABLE by_leaf_1 PARTITION OF by_leaf FOR VALUES IN (1);

-- Subscribers get these through the root, a row filter and a column list.
CREATE SCHEMA shaped;
CREATE TABLE shaped.by_root (id int, side int, n int, PRIMARY KEY (id, side)) PARTITION BY LIST (side);
CREATE TABLE shaped.by_root_0 PARTITION OF shaped.by_root FOR VALUES IN (0);
CREATE TABLE shaped.by_root_1 PARTITION OF shaped.by_root FOR VALUES IN (1);
CREATE TABLE shaped.filtered (id int PRIMARY KEY, n int);
ALTER TABLE shaped.filtered REPLICA IDENTITY FULL;
CREATE TABLE shaped.listed (id int PRIMARY KEY, secret text, shown int);
