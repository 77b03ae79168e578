CREATE TABLE event (id uuid PRIMARY KEY DEFAULT uuidv7(), other uuid DEFAULT uuidv4(), n int, CHECK (uuid_extract_version(id) = 7));
INSERT INTO event (n) VALUES (1), (2);

INSERT INTO event (n) VALUES (3);
UPDATE event SET n = 4 WHERE n = 1;

SELECT n, extract(epoch FROM uuid_extract_timestamp(id)) FROM event ORDER BY id;
INSERT INTO event (n) VALUES (5) RETURNING uuid_extract_version(id), uuid_extract_version(other);
INSERT INTO event (id) VALUES (uuidv4());
