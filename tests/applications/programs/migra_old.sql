-- migra_new.sql changes, drops or adds an object of each kind.
CREATE SCHEMA shop;
CREATE SCHEMA legacy;
CREATE TYPE shop.state AS ENUM ('open', 'paid');
CREATE TYPE legacy.medium AS ENUM ('fax', 'letter');
CREATE TYPE shop.address AS (street text, city text);
CREATE DOMAIN shop.email AS text CHECK (VALUE LIKE '%@%');
CREATE SEQUENCE legacy.numbers;
CREATE TABLE legacy.contacts (number bigint PRIMARY KEY DEFAULT nextval('legacy.numbers'), medium legacy.medium);
CREATE TABLE shop.customers (
    id serial PRIMARY KEY,
    name varchar(40) NOT NULL,
    email shop.email,
    address shop.address,
    fax text,
    CONSTRAINT name_is_given CHECK (name <> '')
);
CREATE TABLE shop.orders (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    customer_id int NOT NULL REFERENCES shop.customers,
    state shop.state NOT NULL DEFAULT 'open',
    total int,
    placed_at timestamptz DEFAULT now()
);
CREATE INDEX orders_by_customer ON shop.orders (customer_id);
CREATE INDEX customers_by_fax ON shop.customers (fax);
CREATE TABLE shop.events (day date NOT NULL, what text) PARTITION BY RANGE (day);
CREATE TABLE shop.events_2025 PARTITION OF shop.events FOR VALUES FROM ('2025-01-01') TO ('2026-01-01');
CREATE VIEW shop.spending AS
    SELECT c.name, sum(o.total) AS spent FROM shop.customers c JOIN shop.orders o ON o.customer_id = c.id GROUP BY c.name;
CREATE VIEW shop.big_spenders AS SELECT name FROM shop.spending WHERE spent > 100;
CREATE FUNCTION shop.with_tax(amount numeric) RETURNS numeric LANGUAGE sql IMMUTABLE AS 'SELECT amount * 1.19';
CREATE FUNCTION legacy.greeting(name text) RETURNS text LANGUAGE sql AS $$SELECT 'Dear ' || name$$;
CREATE FUNCTION shop.trim_name() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.name := trim(NEW.name); RETURN NEW; END $$;
CREATE TRIGGER trim_name BEFORE INSERT ON shop.customers FOR EACH ROW EXECUTE FUNCTION shop.trim_name();
GRANT SELECT ON shop.customers TO analyst;
