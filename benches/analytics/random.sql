-- For DuckDB: what all generators draw their values with, from the variable `seed`.

-- 63 random bits for a number. Each use has a stream of its own, below 64.
CREATE MACRO bits(n, stream) AS (hash(n::bigint * 64 + (stream + getvariable('seed')::bigint * 1099511627776)) >> 1)::bigint;
CREATE MACRO uniform(n, stream) AS bits(n, stream) / pow(2, 63);
-- From 1 to `most`, about as Zipf's law has it.
CREATE MACRO skewed(n, stream, most) AS floor(pow(most + 1, uniform(n, stream)))::bigint;
-- From 0 to below `bound`, each as often.
CREATE MACRO below(n, stream, bound) AS bits(n, stream) % bound::bigint;
CREATE MACRO any_of(n, stream, choices) AS choices[1 + below(n, stream, len(choices))];
CREATE MACRO skewed_of(n, stream, choices) AS choices[skewed(n, stream, len(choices))];
-- Permutes 1 to `most`, so that frequent keys are no neighbours. The factor is a prime above any table's size.
CREATE MACRO scattered(place, most) AS 1 + place::bigint * 2654435761 % most::bigint;
