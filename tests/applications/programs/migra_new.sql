-- What migra_old.sql becomes.
CREATE EXTENSION citext;
CREATE SCHEMA shop;
CREATE SCHEMA reports;
CREATE TYPE shop.state AS ENUM ('open', 'paid', 'sent');
CREATE TYPE shop.size AS ENUM ('small', 'large');
CREATE TYPE shop.address AS (street text, city text);
CREATE DOMAIN shop.email AS text CHECK (VALUE LIKE '%@%');
CREATE SEQUENCE shop.invoice_numbers;
CREATE TABLE shop.customers (
    id serial PRIMARY KEY,
    name varchar(80) NOT NULL UNIQUE,
    email shop.email,
    address shop.address,
    tags text[] NOT NULL DEFAULT '{}',
    CONSTRAINT name_is_given CHECK (length(name) > 1)
);
CREATE TABLE shop.orders (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    customer_id int NOT NULL REFERENCES shop.customers ON DELETE CASCADE DEFERRABLE,
    state shop.state NOT NULL DEFAULT 'open',
    total numeric(12, 2) NOT NULL DEFAULT 0,
    placed_at timestamptz,
    details jsonb
);
CREATE TABLE shop.items (
    order_id bigint REFERENCES shop.orders,
    line smallint,
    code citext,
    label text,
    size shop.size,
    price numeric(10, 2) CHECK (price >= 0),
    amount int NOT NULL DEFAULT 1,
    cost numeric GENERATED ALWAYS AS (price * amount) STORED,
    PRIMARY KEY (order_id, line)
);
CREATE INDEX orders_by_customer ON shop.orders (customer_id, placed_at DESC) INCLUDE (total);
CREATE INDEX orders_by_details ON shop.orders USING gin (details);
CREATE UNIQUE INDEX customers_by_name ON shop.customers (lower(name)) WHERE email IS NOT NULL;
CREATE TABLE shop.events (day date NOT NULL, what text) PARTITION BY RANGE (day);
CREATE TABLE shop.events_2025 PARTITION OF shop.events FOR VALUES FROM ('2025-01-01') TO ('2026-01-01');
CREATE TABLE shop.events_2026 PARTITION OF shop.events FOR VALUES FROM ('2026-01-01') TO ('2027-01-01');
CREATE VIEW shop.spending AS
    SELECT c.name, sum(o.total) AS spent, count(o.id) AS orders FROM shop.customers c LEFT JOIN shop.orders o ON o.customer_id = c.id GROUP BY c.name;
CREATE VIEW shop.big_spenders AS SELECT name FROM shop.spending WHERE spent > 100;
CREATE MATERIALIZED VIEW reports.totals AS SELECT customer_id, sum(total) AS total FROM shop.orders GROUP BY customer_id;
CREATE UNIQUE INDEX totals_by_customer ON reports.totals (customer_id);
CREATE FUNCTION shop.with_tax(amount numeric) RETURNS numeric LANGUAGE sql IMMUTABLE STRICT AS 'SELECT amount * 1.2';
CREATE FUNCTION reports.orders_of(customer int, at_least numeric DEFAULT 0) RETURNS TABLE (id bigint, total numeric)
    LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = shop
    AS $$ BEGIN RETURN QUERY SELECT o.id, o.total FROM orders o WHERE o.customer_id = customer AND o.total >= at_least; END $$;
CREATE FUNCTION shop.trim_name() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.name := trim(NEW.name); RETURN NEW; END $$;
CREATE TRIGGER trim_name BEFORE INSERT OR UPDATE ON shop.customers FOR EACH ROW EXECUTE FUNCTION shop.trim_name();
ALTER TABLE shop.orders ENABLE ROW LEVEL SECURITY;
CREATE POLICY small_orders ON shop.orders FOR SELECT TO analyst USING (total < 1000);
GRANT SELECT, UPDATE ON shop.orders TO analyst;
