CREATE TABLE person (id int PRIMARY KEY, name text CONSTRAINT has_name NOT NULL, mail text, phone text, CONSTRAINT has_mail NOT NULL mail);
INSERT INTO person VALUES (1, 'a', 'a@example.org', NULL);
ALTER TABLE person ADD CONSTRAINT has_phone NOT NULL phone NOT VALID;
ALTER TABLE person ADD CONSTRAINT is_new CHECK (id > 1) NOT VALID;
COMMENT ON CONSTRAINT is_new ON person IS 'the first is older';
-- The constraint keeps its name, so pg_dump names it.
CREATE TABLE old (id int PRIMARY KEY, n int NOT NULL);
ALTER TABLE old RENAME TO renamed;
COMMENT ON CONSTRAINT has_name ON person IS 'everybody has one';

INSERT INTO person VALUES (2, 'b', 'b@example.org', '2');
INSERT INTO renamed VALUES (1, 1);

INSERT INTO person VALUES (3, NULL, 'c@example.org', '3');
INSERT INTO person VALUES (3, 'c', NULL, '3');
INSERT INTO person VALUES (3, 'c', 'c@example.org', NULL);
INSERT INTO person VALUES (0, 'c', 'c@example.org', '3');
SELECT conname, convalidated, obj_description(oid, 'pg_constraint') FROM pg_constraint WHERE conname IN ('has_phone', 'is_new');
INSERT INTO renamed VALUES (2, NULL);
ALTER TABLE person DROP CONSTRAINT has_mail;
INSERT INTO person VALUES (3, 'c', NULL, '3');
