-- 300,000 sales of 20,000 buyers, with the indexes, functions and triggers that the cases use. A blank line separates requests.
CREATE EXTENSION pg_trgm;

CREATE TABLE buyer (id int PRIMARY KEY, name text NOT NULL, blocked boolean NOT NULL);
INSERT INTO buyer
SELECT g, initcap(translate(left(md5(g::text), 6) || ' ' || right(md5(g::text), 8), '0123456789', 'ioulmnrstk')), g % 97 = 0
FROM generate_series(1, 20000) g;

CREATE TABLE sale (id bigint PRIMARY KEY, buyer int NOT NULL REFERENCES buyer, at timestamptz NOT NULL, amount numeric(10, 2), note text, words tsvector);
INSERT INTO sale
SELECT g, 1 + g * 7919 % 20000, timestamptz '2026-01-01 00:00+00' + g * 104729 % 300007 * interval '1 minute', g * 31 % 50000 * 0.01, note,
    to_tsvector('simple', note)
FROM (SELECT g, concat_ws(' ', 'item' || g % 1009, 'colour' || g % 101, 'town' || g % 4999, 'sold') AS note FROM generate_series(1, 300000::bigint) g) s;

CREATE INDEX ON sale (buyer, at);
CREATE INDEX ON sale (at, id);
CREATE INDEX ON sale USING gin (words);
CREATE INDEX ON buyer USING gin (name gin_trgm_ops);

CREATE TABLE category (id int PRIMARY KEY, parent int, name text);
CREATE INDEX ON category (parent);
INSERT INTO category SELECT g, nullif((g + 2) / 4, 0), 'category ' || g FROM generate_series(1, 100000) g;

CREATE TABLE account (id int PRIMARY KEY, owner text, balance numeric(12, 2), opened date);
INSERT INTO account SELECT id, name, 100, date '2020-01-01' + id % 2000 FROM buyer;
CREATE TABLE audit (id bigserial PRIMARY KEY, at timestamptz DEFAULT now(), operation text, old_row jsonb, new_row jsonb);
CREATE FUNCTION write_audit() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO audit (operation, old_row, new_row) VALUES (TG_OP, to_jsonb(OLD), to_jsonb(NEW));
    RETURN NEW;
END $$;
CREATE TRIGGER audited AFTER UPDATE ON account FOR EACH ROW EXECUTE FUNCTION write_audit();

CREATE TABLE review (id bigserial PRIMARY KEY, buyer int, stars int);
CREATE FUNCTION check_review() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF NOT EXISTS (SELECT 1 FROM sale WHERE buyer = NEW.buyer) THEN
        RAISE 'buyer % has bought nothing', NEW.buyer;
    END IF;
    RETURN NEW;
END $$;
CREATE TRIGGER checked BEFORE INSERT ON review FOR EACH ROW EXECUTE FUNCTION check_review();

CREATE FUNCTION spent(who int) RETURNS numeric LANGUAGE plpgsql AS $$
DECLARE total numeric;
BEGIN
    SELECT sum(amount) INTO total FROM sale WHERE buyer = who;
    RETURN total;
END $$;
CREATE FUNCTION spent_sql(int) RETURNS numeric LANGUAGE sql STABLE AS 'SELECT sum(amount) FROM sale WHERE buyer = $1';

CREATE FUNCTION voucher_code(letters int) RETURNS text LANGUAGE plpgsql AS $$
DECLARE code text := '';
BEGIN
    FOR i IN 1..letters LOOP
        code := code || substr('ABCDEFGHJKLMNPQRSTUVWXYZ', 1 + floor(random() * 24)::int, 1);
    END LOOP;
    RETURN code;
END $$;

CREATE FUNCTION height(node int) RETURNS int LANGUAGE sql STABLE AS 'SELECT 1 + coalesce(max(height(id)), 0) FROM category WHERE parent = node';

CREATE TABLE counter (name text PRIMARY KEY, hits bigint NOT NULL);
CREATE FUNCTION count_hits(first int, hit_count int) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE latest bigint;
BEGIN
    FOR i IN 1..hit_count LOOP
        INSERT INTO counter VALUES ('page ' || first + i % 500, 1) ON CONFLICT (name) DO UPDATE SET hits = counter.hits + 1 RETURNING hits INTO latest;
    END LOOP;
    RETURN latest;
END $$;

CREATE TABLE team (id bigserial PRIMARY KEY, organization bigint, name varchar(255));
CREATE TABLE member (id bigserial PRIMARY KEY, team bigint, person bigint, UNIQUE (team, person));

CREATE TABLE booking (id int PRIMARY KEY, room int NOT NULL, during tstzrange NOT NULL);
INSERT INTO booking
SELECT g, 1 + g % 50, tstzrange(starts, starts + (1 + g % 72) * interval '1 hour')
FROM (SELECT g, timestamptz '2026-01-01 00:00+00' + g * g % 8761 * interval '1 hour' AS starts FROM generate_series(1, 5000) g) s;

CREATE TABLE inventory (item int, day date, amount int NOT NULL, PRIMARY KEY (item, day)) PARTITION BY RANGE (day);
DO $$
BEGIN
    FOR m IN 0..119 LOOP
        EXECUTE format('CREATE TABLE inventory_%s PARTITION OF inventory FOR VALUES FROM (%L) TO (%L)',
            m, (date '2016-01-01' + m * interval '1 month')::date, (date '2016-02-01' + m * interval '1 month')::date);
    END LOOP;
END $$;

INSERT INTO inventory SELECT item, (date '2016-01-01' + m * interval '1 month')::date, 100 FROM generate_series(0, 119) m, generate_series(1, 1000) item;
-- Each delivery belongs to another row of the inventory, and consecutive deliveries belong to different partitions.
CREATE TABLE delivery (id int PRIMARY KEY, item int NOT NULL, day date NOT NULL, amount int NOT NULL);
INSERT INTO delivery SELECT g, 1 + g * 7 % 997, (date '2016-01-01' + g % 120 * interval '1 month')::date, 1 + g % 9 FROM generate_series(1, 20000) g;

-- The ledger has a trigger, and a code that does not tell the partition.
CREATE TABLE ledger (item int, day date, amount int NOT NULL, code int, changes int DEFAULT 0, PRIMARY KEY (item, day)) PARTITION BY RANGE (day);
DO $$
BEGIN
    FOR m IN 0..119 LOOP
        EXECUTE format('CREATE TABLE ledger_%s PARTITION OF ledger FOR VALUES FROM (%L) TO (%L)',
            m, (date '2016-01-01' + m * interval '1 month')::date, (date '2016-02-01' + m * interval '1 month')::date);
    END LOOP;
END $$;

INSERT INTO ledger SELECT item, day, amount, item * 120 + (day - date '2016-01-01') / 30 % 120 FROM inventory WHERE item <= 500;
CREATE FUNCTION count_change() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.changes := OLD.changes + 1; RETURN NEW; END';
CREATE TRIGGER counted BEFORE UPDATE ON ledger FOR EACH ROW EXECUTE FUNCTION count_change();
