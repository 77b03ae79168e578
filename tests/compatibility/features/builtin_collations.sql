CREATE TABLE word (id int PRIMARY KEY, simple text COLLATE pg_c_utf8 UNIQUE, whole text COLLATE pg_unicode_fast);
CREATE INDEX ON word (whole COLLATE pg_c_utf8);
INSERT INTO word VALUES (1, 'é', 'é'), (2, 'Z', 'Z'), (3, 'straße', 'straße');

INSERT INTO word VALUES (4, 'a', 'a'), (5, 'Ä', 'Ä');

SELECT simple, upper(simple), lower(simple) FROM word ORDER BY simple;
SELECT whole, upper(whole), lower(whole) FROM word ORDER BY whole;
INSERT INTO word VALUES (6, 'é');
