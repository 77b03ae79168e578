CREATE DOMAIN document AS text CHECK (VALUE IS JSON);
CREATE TABLE message (id int PRIMARY KEY, head text CHECK (head IS JSON OBJECT WITH UNIQUE KEYS), body document);
CREATE VIEW shape AS SELECT id, body IS JSON ARRAY AS is_array, body IS NOT JSON SCALAR AS is_nested FROM message;
INSERT INTO message VALUES (1, '{"a": 1}', '[1]'), (2, NULL, '2');

INSERT INTO message VALUES (3, '{}', '{"b": null}');

TABLE shape;
INSERT INTO message VALUES (4, '{"a": 1, "a": 2}', '1');
INSERT INTO message VALUES (5, '{}', '[');
