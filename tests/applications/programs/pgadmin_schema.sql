-- An object of each kind that Quire can create and pgAdmin's tree shows. pgadmin.py lists them.
CREATE ROLE clerk;
CREATE EXTENSION citext;
CREATE SCHEMA shop;
CREATE COLLATION shop.bytewise (locale = 'C');
CREATE TEXT SEARCH DICTIONARY shop.words (TEMPLATE = simple);
CREATE TEXT SEARCH CONFIGURATION shop.prose (COPY = english);
CREATE TYPE shop.state AS ENUM ('open', 'paid');
CREATE TYPE shop.address AS (street text, zip integer);
CREATE TYPE shop.span AS RANGE (SUBTYPE = float8);
CREATE DOMAIN shop.price AS numeric(10, 2) DEFAULT 0 CONSTRAINT not_negative CHECK (VALUE >= 0);
CREATE SEQUENCE shop.tickets START 100 INCREMENT 5;

CREATE TABLE shop.customers (
    id integer GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    name varchar(40) NOT NULL CONSTRAINT one_name UNIQUE,
    home shop.address,
    tags text[]
);
CREATE TABLE shop.orders (
    id serial PRIMARY KEY,
    customer integer NOT NULL CONSTRAINT of_customer REFERENCES shop.customers ON DELETE CASCADE,
    state shop.state DEFAULT 'open',
    total shop.price,
    items integer CONSTRAINT some_items CHECK (items > 0),
    weight integer GENERATED ALWAYS AS (items * 2) STORED,
    delivery tstzrange,
    changed timestamptz,
    CONSTRAINT one_van EXCLUDE USING gist (delivery WITH &&)
);
CREATE INDEX open_orders ON shop.orders (customer DESC) INCLUDE (total) WHERE items > 1;
COMMENT ON TABLE shop.orders IS 'What was bought';
GRANT SELECT ON shop.orders TO clerk;
ALTER TABLE shop.orders ENABLE ROW LEVEL SECURITY;
CREATE POLICY small_orders ON shop.orders FOR SELECT TO clerk USING (items < 10);
CREATE TABLE shop.visits (day date NOT NULL, page text) PARTITION BY RANGE (day);
CREATE TABLE shop.visits_2030 PARTITION OF shop.visits FOR VALUES FROM ('2030-01-01') TO ('2031-01-01');

CREATE VIEW shop.names AS SELECT id, name FROM shop.customers;
CREATE MATERIALIZED VIEW shop.totals AS SELECT customer, sum(total) AS total FROM shop.orders GROUP BY customer;
CREATE FUNCTION shop.add(a integer, b integer DEFAULT 1) RETURNS integer LANGUAGE sql IMMUTABLE AS 'SELECT a + b';
CREATE AGGREGATE shop.add_all(integer) (SFUNC = shop.add, STYPE = integer, INITCOND = '0');
CREATE PROCEDURE shop.pay(wanted integer) LANGUAGE plpgsql AS $$ BEGIN UPDATE shop.orders SET state = 'paid' WHERE id = wanted; END $$;
CREATE FUNCTION shop.touch() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.changed = now(); RETURN NEW; END $$;
CREATE TRIGGER touched BEFORE UPDATE ON shop.orders FOR EACH ROW EXECUTE FUNCTION shop.touch();

INSERT INTO shop.customers (name, home, tags) VALUES ('Ada', ('Main Street', 1000), '{new}'), ('Bob', NULL, NULL);
INSERT INTO shop.orders (customer, total, items) VALUES (1, 10.50, 1), (1, 4.25, 2), (2, 7, 3);
