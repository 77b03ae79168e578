-- For DuckDB: fills the Star Schema Benchmark's tables, from the variable `scale`.

-- Smaller dimensions would lack the cities and brands that the queries look for.
SET VARIABLE customers = (30000 * greatest(getvariable('scale'), 1))::bigint;
SET VARIABLE suppliers = (2000 * greatest(getvariable('scale'), 1))::bigint;
SET VARIABLE parts = (200000 * if(getvariable('scale') < 1, greatest(getvariable('scale'), 0.1), floor(1 + log2(getvariable('scale')))))::bigint;
-- The most frequent comes first.
SET VARIABLE nations = [
    'UNITED STATES,AMERICA', 'CHINA,ASIA', 'UNITED KINGDOM,EUROPE', 'GERMANY,EUROPE', 'JAPAN,ASIA',
    'INDIA,ASIA', 'FRANCE,EUROPE', 'BRAZIL,AMERICA', 'CANADA,AMERICA', 'RUSSIA,EUROPE',
    'INDONESIA,ASIA', 'SAUDI ARABIA,MIDDLE EAST', 'ARGENTINA,AMERICA', 'EGYPT,MIDDLE EAST', 'IRAN,MIDDLE EAST',
    'VIETNAM,ASIA', 'ROMANIA,EUROPE', 'PERU,AMERICA', 'ALGERIA,AFRICA', 'IRAQ,MIDDLE EAST',
    'MOROCCO,AFRICA', 'KENYA,AFRICA', 'ETHIOPIA,AFRICA', 'JORDAN,MIDDLE EAST', 'MOZAMBIQUE,AFRICA'
];
-- Zipf's law with a flat head: the first of 2,000 keys gets 2 % of the rows, so that no single key decides a query's work.
CREATE MACRO foreign_key(n, stream, most) AS scattered(floor(8 * pow(most / 8 + 1, uniform(n, stream))) - 7, most);
CREATE MACRO date_key(day) AS year(day) * 10000 + month(day) * 100 + day(day);
CREATE MACRO colour(n, stream) AS skewed_of(n, stream, ['black', 'white', 'grey', 'blue', 'red', 'green', 'ivory', 'olive', 'plum']);
CREATE MACRO firms(title, size, stream) AS TABLE
SELECT
    i,
    title || lpad(i::varchar, 9, '0'),
    hex(bits(i, stream)),
    rpad(place[1], 9, ' ') || skewed(i, stream + 1, 10) % 10,
    place[1],
    place[2],
    (100000000000 + below(i, stream + 2, 900000000000))::varchar
FROM (SELECT i, string_split(skewed_of(i, stream + 3, getvariable('nations')), ',') AS place FROM range(1, size + 1) AS numbers(i));

INSERT INTO customer
SELECT *, skewed_of(i, 0, ['HOUSEHOLD', 'BUILDING', 'AUTOMOBILE', 'MACHINERY', 'FURNITURE'])
FROM firms('Customer#', getvariable('customers'), 1);

INSERT INTO supplier FROM firms('Supplier#', getvariable('suppliers'), 5);

INSERT INTO part
SELECT
    i,
    colour(i, 9) || ' ' || colour(i, 10),
    'MFGR#' || skewed(i, 11, 5) AS maker,
    maker || skewed(i, 12, 5) AS category,
    category || skewed(i, 13, 40),
    colour(i, 9),
    skewed_of(i, 14, ['STANDARD', 'SMALL', 'LARGE', 'PROMO']) || skewed_of(i, 15, [' STEEL', ' TIN', ' COPPER', ' BRASS']),
    skewed(i, 16, 50),
    skewed_of(i, 17, ['SM BOX', 'MED BOX', 'LG BOX', 'SM BAG', 'MED BAG', 'LG DRUM'])
FROM range(1, getvariable('parts') + 1) AS numbers(i);

INSERT INTO date
SELECT
    date_key(d),
    strftime(d, '%B %-d, %Y'),
    dayname(d),
    monthname(d),
    year(d),
    date_key(d) // 100,
    strftime(d, '%b%Y'),
    isodow(d),
    day(d),
    dayofyear(d),
    month(d),
    1 + dayofyear(d) // 7,
    ['Winter', 'Spring', 'Summer', 'Fall'][quarter(d)],
    isodow(d) = 7,
    d = last_day(d),
    date_key(d) % 10000 IN (101, 1225),
    isodow(d) <= 5
FROM (SELECT DATE '1992-01-01' + i::integer AS d FROM range(2557) AS numbers(i));

INSERT INTO lineorder
WITH lines AS (
    SELECT
        i,
        1 + i // 4 AS orderkey,
        -- Business grows. The last order leaves time for its commit date within the calendar.
        DATE '1992-01-01' + floor(2406 * pow(uniform(orderkey, 18), 0.6))::integer AS ordered,
        foreign_key(i, 19, getvariable('parts')) AS partkey,
        90000 + below(partkey, 20, 110000) AS price,
        skewed(i, 21, 50) AS quantity,
        skewed(i, 22, 11) - 1 AS discount
    FROM range((6000000 * getvariable('scale'))::bigint) AS numbers(i)
)
SELECT
    orderkey,
    1 + i % 4,
    foreign_key(orderkey, 23, getvariable('customers')),
    partkey,
    foreign_key(i, 24, getvariable('suppliers')),
    date_key(ordered),
    skewed_of(orderkey, 25, ['3-MEDIUM', '5-LOW', '2-HIGH', '4-NOT SPECIFIED', '1-URGENT']),
    0,
    quantity,
    quantity * price,
    400000 + below(orderkey, 26, 15000000),
    discount,
    quantity * price * (100 - discount) // 100,
    price * 6 // 10,
    skewed(i, 27, 9) - 1,
    date_key(ordered + 30 + below(i, 28, 61)::integer),
    skewed_of(i, 29, ['TRUCK', 'MAIL', 'SHIP', 'AIR', 'RAIL', 'REG AIR', 'FOB'])
FROM lines;
