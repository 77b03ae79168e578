CREATE TABLE lease (id int PRIMARY KEY, length interval DEFAULT 'infinity', steps interval[]);
CREATE INDEX ON lease (length);
INSERT INTO lease VALUES (1, 'infinity', '{1 day, infinity}'), (2, '-infinity', NULL), (3, '1 mon', '{}');

INSERT INTO lease (id) VALUES (4);
UPDATE lease SET length = -length WHERE id = 1;

INSERT INTO lease (id) VALUES (5) RETURNING length;
SELECT id, length, isfinite(length), timestamp '2025-01-01' + length FROM lease ORDER BY length, id;
SELECT id FROM lease WHERE length = 'infinity';
