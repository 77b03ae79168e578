-- The first paragraph is the schema that is copied. Each further one is a deployment, in a transaction of its own.
CREATE TYPE mood AS ENUM ('sad', 'ok');
CREATE TABLE person (id int PRIMARY KEY, name text CONSTRAINT one_name UNIQUE, age int CONSTRAINT born CHECK (age >= 0), feels mood);
INSERT INTO person VALUES (1, 'Ann', 30, 'ok'), (2, 'Bo', 40, 'sad');
CREATE TABLE event (id bigserial, month int, item int, PRIMARY KEY (id, month)) PARTITION BY RANGE (month);
CREATE TABLE event_0 PARTITION OF event FOR VALUES FROM (0) TO (1);
CREATE TABLE event_1 PARTITION OF event FOR VALUES FROM (1) TO (2);
INSERT INTO event (month, item) VALUES (0, 0);

CREATE TABLE scratch AS SELECT generate_series(1, 100) AS n;

INSERT INTO scratch VALUES (0);
DROP TABLE scratch;

CREATE TABLE invoice (id serial PRIMARY KEY, person int NOT NULL REFERENCES person, total numeric(10, 2) DEFAULT 0);
CREATE INDEX by_person ON invoice (person);
INSERT INTO invoice (person, total) SELECT 1, n FROM generate_series(1, 100) n;

UPDATE invoice SET total = -total WHERE id <= 10;
DELETE FROM invoice WHERE id > 90;

CREATE TABLE event_2 PARTITION OF event FOR VALUES FROM (2) TO (3);
INSERT INTO event (month, item) VALUES (2, 0);

ALTER TABLE event DETACH PARTITION event_0;
INSERT INTO event_0 (month, item) VALUES (7, 0);

ALTER TABLE pgbench_accounts ADD note text;
UPDATE pgbench_accounts SET note = 'first' WHERE aid <= 10;

ALTER TABLE pgbench_history ADD channel text NOT NULL DEFAULT 'web';

-- The old rows get the time of this statement on the source.
ALTER TABLE event ADD seen timestamptz DEFAULT now();

-- Each old row gets a value of its own, which is not in the stream.
ALTER TABLE item ADD lot float8 DEFAULT random();

-- The old rows keep the first default.
ALTER TABLE person ADD rank int DEFAULT 1;
ALTER TABLE person ALTER rank SET DEFAULT 2;
INSERT INTO person (id, name) VALUES (3, 'Cy');

ALTER TABLE pgbench_tellers RENAME filler TO remark;
UPDATE pgbench_tellers SET remark = 'renamed' WHERE tid = 1;

ALTER TYPE mood ADD VALUE 'fine' BEFORE 'ok';

UPDATE person SET feels = 'fine' WHERE id = 2;

ALTER TABLE person DROP CONSTRAINT born, DROP CONSTRAINT one_name;
INSERT INTO person (id, name, age) VALUES (4, 'Ann', -1);

ALTER TABLE item ALTER n TYPE int USING n * 2;

VACUUM FULL pgbench_branches;
