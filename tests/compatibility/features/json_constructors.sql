CREATE TABLE item (id int PRIMARY KEY, name text, extra jsonb DEFAULT JSON_OBJECT('new': true RETURNING jsonb));
CREATE VIEW shown AS SELECT JSON_OBJECT('a': id, 'name': name ABSENT ON NULL) AS object, JSON_ARRAY(id, name) AS list FROM item;
CREATE VIEW listed AS SELECT JSON_ARRAYAGG(id ORDER BY id) AS ids FROM item WHERE JSON_VALUE(extra, '$.new' RETURNING boolean);
INSERT INTO item (id, name) VALUES (1, 'one'), (2, NULL);

INSERT INTO item VALUES (3, 'three', '{"new": false}');

INSERT INTO item (id) VALUES (4) RETURNING extra;
TABLE shown;
TABLE listed;
