CREATE TABLE line (
    id int PRIMARY KEY, total numeric GENERATED ALWAYS AS (price * amount), price numeric(8, 2), amount int,
    label text NOT NULL GENERATED ALWAYS AS ('line ' || id::text) VIRTUAL, twice int GENERATED ALWAYS AS (2 * amount) STORED,
    CHECK (total < 1000));
CREATE VIEW dear AS SELECT id, total FROM line WHERE total > 5;
INSERT INTO line (id, price, amount) VALUES (1, 1.50, 2), (2, 10, 3), (3, NULL, 1);

UPDATE line SET amount = 7 WHERE id = 1;
DELETE FROM line WHERE id = 2;
INSERT INTO line (id, price, amount) VALUES (4, 0.25, 4);

TABLE dear;
INSERT INTO line (id, price, amount) VALUES (5, 2, 2) RETURNING *;
INSERT INTO line (id, price, amount) VALUES (6, 500, 2);
UPDATE line SET total = 1;
SELECT attname, attgenerated FROM pg_attribute WHERE attrelid = 'line'::regclass AND attnum > 0;
