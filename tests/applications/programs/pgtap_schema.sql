-- What pgtap_true.sql and pgtap_false.sql test, and in the schema `tests` two tests in the style of xUnit.
CREATE ROLE staff;
CREATE ROLE clerk LOGIN IN ROLE staff;
CREATE SCHEMA shop;
CREATE TYPE shop.state AS ENUM ('open', 'paid');
CREATE TYPE shop.address AS (street text, city text);
CREATE DOMAIN shop.email AS text CHECK (VALUE LIKE '%@%');
CREATE TABLE shop.customers (id serial PRIMARY KEY, name varchar(40) NOT NULL UNIQUE, email shop.email);
CREATE TABLE shop.orders (
    id int PRIMARY KEY,
    customer_id int NOT NULL REFERENCES shop.customers,
    state shop.state NOT NULL DEFAULT 'open',
    total numeric(10, 2) DEFAULT 0 CHECK (total >= 0),
    placed_at timestamptz DEFAULT now()
);
CREATE INDEX orders_by_customer ON shop.orders (customer_id, placed_at);
CREATE UNIQUE INDEX customers_by_email ON shop.customers (lower(email));
CREATE TABLE shop.events (day date) PARTITION BY RANGE (day);
CREATE TABLE shop.events_2026 PARTITION OF shop.events FOR VALUES FROM ('2026-01-01') TO ('2027-01-01');
CREATE VIEW shop.open_orders AS SELECT id, total FROM shop.orders WHERE state = 'open';
CREATE MATERIALIZED VIEW shop.totals AS SELECT sum(total) AS total FROM shop.orders;
CREATE FUNCTION shop.with_tax(amount numeric) RETURNS numeric LANGUAGE sql IMMUTABLE STRICT AS 'SELECT amount * 1.2';
CREATE FUNCTION shop.trim_name() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    NEW.name := trim(NEW.name);
    IF NEW.name = '' THEN
        RAISE EXCEPTION 'a customer needs a name';
    END IF;
    RETURN NEW;
END $$;
CREATE PROCEDURE shop.pay(order_id int) LANGUAGE sql AS $$UPDATE shop.orders SET state = 'paid' WHERE id = order_id$$;
CREATE TRIGGER trim_name BEFORE INSERT ON shop.customers FOR EACH ROW EXECUTE FUNCTION shop.trim_name();
ALTER TABLE shop.orders ENABLE ROW LEVEL SECURITY;
CREATE POLICY small_orders ON shop.orders FOR SELECT TO clerk USING (total < 20);
GRANT USAGE ON SCHEMA shop TO staff;
GRANT SELECT, INSERT ON shop.orders TO clerk;
GRANT SELECT (name) ON shop.customers TO clerk;
INSERT INTO shop.customers (name) VALUES ('Ada'), ('Bo');
INSERT INTO shop.orders (id, customer_id, total) VALUES (1, 1, 10), (2, 1, 20), (3, 2, 5);

CREATE SCHEMA tests;
CREATE FUNCTION tests.setup_customer() RETURNS SETOF text LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO shop.customers (name) VALUES (' Cy ');
END $$;
CREATE FUNCTION tests.test_delete() RETURNS SETOF text LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM shop.customers WHERE name = 'Cy';
    RETURN NEXT ok(FOUND, 'the name was trimmed');
    RETURN NEXT is((SELECT count(*) FROM shop.customers), 2::bigint);
END $$;
CREATE FUNCTION tests.test_setup() RETURNS SETOF text LANGUAGE sql AS $$
    SELECT set_eq('SELECT name::text FROM shop.customers', ARRAY['Ada', 'Bo', 'Cy'])
$$;
