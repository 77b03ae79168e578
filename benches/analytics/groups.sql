-- For DuckDB: fills the tables of groups.py, from the variable `rows`.

SET VARIABLE many = greatest(getvariable('rows') // 100, 1);
SET VARIABLE medium = greatest(getvariable('rows') // 1000, 10);
CREATE MACRO label(n, digits) AS 'id' || lpad(n::varchar, digits, '0');
CREATE MACRO amount(n, stream) AS round(uniform(n, stream) * 100, 6);

INSERT INTO measures
SELECT
    label(1 + below(i, 0, 100), 3),
    label(1 + below(i, 1, 100), 3),
    label(1 + below(i, 2, getvariable('many')), 10),
    1 + below(i, 3, 100),
    1 + below(i, 4, 100),
    1 + below(i, 5, getvariable('many')),
    1 + below(i, 6, 5),
    1 + below(i, 7, 15),
    amount(i, 8)
FROM range(getvariable('rows')) AS numbers(i);

INSERT INTO facts
SELECT
    1 + below(i, 9, 10) AS small_id,
    1 + below(i, 10, getvariable('medium')) AS medium_id,
    label(small_id, 3),
    label(medium_id, 6),
    amount(i, 11)
FROM range(getvariable('rows')) AS numbers(i);

-- Each tenth key is negated, so a tenth of the facts has no partner, and no range of keys tells which.
CREATE MACRO dimension(size, digits) AS TABLE
SELECT if(i % 10 = 5, -i, i) AS id, label(id, digits), 'name ' || below(i, 12, pow(10, 1 + i % 9)), amount(i, 13)
FROM range(1, size + 1) AS numbers(i)
ORDER BY bits(i, 14);

INSERT INTO small FROM dimension(10, 3);
INSERT INTO medium FROM dimension(getvariable('medium'), 6);
