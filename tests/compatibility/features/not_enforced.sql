CREATE TABLE parent (id int PRIMARY KEY);
CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent NOT ENFORCED, n int CHECK (n > 0) NOT ENFORCED, CHECK (n < 100));
INSERT INTO parent VALUES (1);
INSERT INTO child VALUES (1, 1, 1), (2, 9, -1);

INSERT INTO child VALUES (3, 8, -2);

INSERT INTO child VALUES (4, 7, -3);
INSERT INTO child VALUES (5, 1, 100);
DELETE FROM parent;
SELECT conname, convalidated, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'child'::regclass AND contype <> 'n';
