-- pg_dump writes each of these three as a list of privileges with MAINTAIN.
CREATE ROLE keeper;
CREATE TABLE most (id int PRIMARY KEY);
GRANT ALL ON most TO keeper;
REVOKE DELETE ON most FROM keeper;
CREATE TABLE kept (id int PRIMARY KEY);
GRANT MAINTAIN ON kept TO keeper;
ALTER DEFAULT PRIVILEGES GRANT SELECT, MAINTAIN ON TABLES TO keeper;
CREATE TABLE later (id int PRIMARY KEY);
INSERT INTO most VALUES (1), (2);

INSERT INTO kept VALUES (1);
DELETE FROM most WHERE id = 1;

SELECT t, p, has_table_privilege('keeper', t, p)
    FROM unnest(ARRAY['most', 'kept', 'later']) t, unnest(ARRAY['SELECT', 'INSERT', 'DELETE', 'MAINTAIN']) p;
SET ROLE keeper;
TABLE most;
DELETE FROM most;
TABLE kept;
REINDEX TABLE kept;
