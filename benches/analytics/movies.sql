-- For DuckDB: fills the Join Order Benchmark's tables, from the variable `scale`. At scale 1 they have the sizes of its IMDb data.
-- A variable such as `title.title` lists the texts and patterns that the queries compare that column with.
-- Titles, people, companies and keywords are drawn by their place in popularity, and their ids are these places, scattered.

CREATE MACRO size(whole) AS ceil(whole * getvariable('scale'))::bigint;
CREATE MACRO numbers(most) AS TABLE SELECT i FROM range(1, most + 1) AS numbers(i);
SET VARIABLE titles = size(2528312);
SET VARIABLE people = size(4167491);
SET VARIABLE characters = size(3140339);
SET VARIABLE companies = size(234997);
SET VARIABLE keywords = size(134170);

-- Milder than Zipf's law: a query multiplies the rows that up to five tables have for one title.
CREATE MACRO popular(n, stream, most) AS 1 + floor(most * pow(uniform(n, stream), 1.5))::bigint;
CREATE MACRO movie(n, stream) AS popular(n, stream, getvariable('titles'));
CREATE MACRO person(n, stream) AS popular(n, stream, getvariable('people'));
CREATE MACRO movie_key(place) AS scattered(place, getvariable('titles'));
CREATE MACRO person_key(place) AS scattered(place, getvariable('people'));
CREATE MACRO sometimes(n, stream, share, value) AS CASE WHEN uniform(n, stream) < share THEN value END;

CREATE MACRO syllable(n) AS ['ka', 'ro', 'li', 'ne', 'sto', 'mar', 'vi', 'del', 'an', 'tu', 'ber', 'so', 'chi', 'la', 'gon', 'is'][1 + n % 16];
CREATE MACRO spelled(n) AS chr((65 + n % 23)::integer) || syllable(n >> 8) || syllable(n >> 12) || syllable(n >> 16);
CREATE MACRO word(n, stream) AS spelled(bits(n, stream));
CREATE MACRO phonetic(text, n) AS left(text, 1) || (100 + below(n, 0, 600));
-- A text that some query looks for.
CREATE MACRO sought(n, stream, texts) AS trim(replace(any_of(n, stream, texts), '%', ' '));
CREATE MACRO type_key(info) AS list_position(getvariable('info_type.info'), info);

-- What several tables know of one title or person: this is what correlates them.
CREATE MACRO home(place) AS skewed(place, 1, 12);
CREATE MACRO market(n, place) AS if(uniform(n, 2) < 0.7, home(place), skewed(n, 3, 12));
CREATE MACRO country(n) AS ['USA', 'Germany', 'Japan', 'France', 'UK', 'Sweden', 'Netherlands', 'Russia', 'Poland', 'Denmark', 'Norway', 'Bulgaria'][n];
CREATE MACRO tongue(n) AS ['English', 'German', 'Japanese', 'French', 'English', 'Swedish', 'Dutch', 'Russian', 'Polish', 'Danish', 'Norwegian', 'Bulgarian'][n];
CREATE MACRO country_code(n) AS '[' || ['us', 'de', 'jp', 'fr', 'gb', 'se', 'nl', 'ru', 'pl', 'dk', 'no', 'bg'][n] || ']';
CREATE MACRO made_in(place) AS 2015 - floor(100 * pow(uniform(place, 4), 2.5))::integer;
-- Popular titles are films, and most others are episodes.
CREATE MACRO kind_of(place) AS if(uniform(place, 5) < place / getvariable('titles'), 7, skewed(place, 6, 6));
CREATE MACRO is_woman(place) AS uniform(place, 7) < 0.36;
CREATE MACRO full_name(n, stream) AS coalesce(
    sometimes(n, stream, 0.03, sought(n, stream + 1, getvariable('name.name')) || syllable(n)), word(n, stream + 1)
) || ', ' || word(n, stream + 2);

-- The types that the queries name come first.
CREATE MACRO types(names, most) AS TABLE SELECT i, coalesce(replace(names[i], '%', ''), lower(word(i, 8))) FROM numbers(most);
INSERT INTO kind_type FROM types(['movie', 'tv series', 'tv movie', 'video movie', 'video game', 'tv mini series', 'episode'], 7);
INSERT INTO company_type FROM types(['distributors', 'production companies'], 4);
INSERT INTO comp_cast_type FROM types(['cast', 'crew', 'complete', 'complete+verified'], 4);
INSERT INTO role_type FROM types(['actor', 'actress', 'producer', 'writer', 'director', 'costume designer'], 12);
INSERT INTO info_type FROM types(getvariable('info_type.info'), 113);
INSERT INTO link_type FROM types(list_filter(getvariable('link_type.link'), lambda link: NOT contains(link, '%')), 18);

INSERT INTO title BY NAME
SELECT
    movie_key(i) AS id,
    coalesce(sometimes(i, 9, 0.05, sought(i, 10, getvariable('title.title'))), word(i, 10) || ' ' || word(i, 11)) AS title,
    kind_of(i) AS kind_id,
    sometimes(i, 12, 0.97, made_in(i)) AS production_year,
    phonetic(title, i) AS phonetic_code,
    if(kind_id = 7, movie_key(movie(i, 13)), NULL) AS episode_of_id,
    if(kind_id = 7, skewed(i, 14, 20), NULL) AS season_nr,
    if(kind_id = 7, skewed(i, 15, 300), NULL) AS episode_nr,
    md5(i::varchar) AS md5sum
FROM numbers(getvariable('titles'))
ORDER BY id;

INSERT INTO name BY NAME
SELECT
    person_key(i) AS id,
    full_name(i, 16) AS name,
    sometimes(i, 19, 0.7, if(is_woman(i), 'f', 'm')) AS gender,
    phonetic(name, i) AS name_pcode_cf,
    md5(i::varchar) AS md5sum
FROM numbers(getvariable('people'))
ORDER BY id;

INSERT INTO char_name BY NAME
SELECT
    i AS id,
    coalesce(sometimes(i, 20, 0.02, sought(i, 21, getvariable('char_name.name'))), word(i, 21) || ' ' || word(i, 22)) AS name,
    md5(i::varchar) AS md5sum
FROM numbers(getvariable('characters'));

-- Companies come in twelves, one of each country, so that a title can find one of its own.
INSERT INTO company_name BY NAME
SELECT
    scattered(i, getvariable('companies')) AS id,
    coalesce(sometimes(i, 23, 0.15, sought(i, 24, getvariable('company_name.name'))), word(i, 24) || ' Pictures') AS name,
    if(i % 500 = 499, '[sm]', sometimes(i, 25, 0.9, country_code(1 + (i - 1) % 12))) AS country_code,
    md5(i::varchar) AS md5sum
FROM numbers(getvariable('companies'))
ORDER BY id;

-- The keywords that the queries name are frequent: each third from the tenth on.
INSERT INTO keyword BY NAME
SELECT
    scattered(i, getvariable('keywords')) AS id,
    coalesce(if(i >= 10 AND i % 3 = 1, replace(getvariable('keyword.keyword')[i // 3 - 2], '%', '-'), NULL), lower(word(i, 26)) || '-' || i) AS keyword
FROM numbers(getvariable('keywords'))
ORDER BY id;

-- A person's rows lie together.
INSERT INTO cast_info BY NAME
SELECT
    i AS id,
    person_key(place) AS person_id,
    movie_key(movie(i, 27)) AS movie_id,
    if(uniform(i, 28) < 0.55, 1 + is_woman(place)::integer, 2 + skewed(place, 29, 10)) AS role_id,
    if(role_id <= 2, scattered(popular(i, 30, getvariable('characters')), getvariable('characters')), NULL) AS person_role_id,
    sometimes(i, 31, 0.4, CASE
        WHEN role_id <= 2 THEN skewed_of(i, 32, [
            '(uncredited)', '(voice)', '(archive footage)', '(voice: English version)', '(voice) (uncredited)', '(voice: Japanese version)'
        ])
        WHEN role_id = 3 THEN skewed_of(i, 32, ['(producer)', '(executive producer)', '(associate producer)'])
        WHEN role_id = 4 THEN skewed_of(i, 32, ['(writer)', '(written by)', '(story)', '(screenplay)', '(head writer)', '(story editor)'])
        ELSE '(as ' || word(place, 32) || ')'
    END) AS note,
    if(role_id <= 2, skewed(i, 33, 60), NULL) AS nr_order
FROM (SELECT i, 1 + floor(getvariable('people') * pow((i - 1) / size(36244344), 1.5))::bigint AS place FROM numbers(size(36244344)));

INSERT INTO movie_companies BY NAME
SELECT
    i AS id,
    movie_key(place) AS movie_id,
    scattered(12 * (skewed(i, 34, getvariable('companies') // 12) - 1) + market(i, place), getvariable('companies')) AS company_id,
    1 + below(i, 35, 2) AS company_type_id,
    if(
        company_type_id = 1,
        concat(
            '(', made_in(place) + skewed(i, 36, 4) - 1, ') (', if(uniform(i, 37) < 0.1, 'worldwide', country(market(i, place))), ') (',
            skewed_of(i, 38, ['TV', 'theatrical', 'DVD', 'VHS', 'Blu-ray', 'all media']), ')'
        ),
        sometimes(i, 37, 0.15, any_of(i, 38, ['(co-production)', '(presents)', '(in association with)', '(as Metro-Goldwyn-Mayer Pictures)']))
    ) AS note
FROM (SELECT i, movie(i, 39) AS place FROM numbers(size(2609129)));

INSERT INTO movie_info BY NAME
SELECT
    i AS id,
    movie_key(place) AS movie_id,
    coalesce(type_key(topic), if(topic = 'languages', 20, 20 + skewed(i, 40, 90))) AS info_type_id,
    CASE topic
        WHEN 'release dates' THEN concat(
            country(market(i, place)), ':', 1 + below(i, 41, 28), any_of(i, 42, [' March ', ' June ', ' October ']), made_in(place)
        )
        WHEN 'genres' THEN skewed_of(place * 2 + i % 2, 41, [
            'Drama', 'Comedy', 'Documentary', 'Action', 'Thriller', 'Horror', 'Crime', 'Family', 'Sci-Fi', 'War', 'Western'
        ])
        WHEN 'countries' THEN country(market(i, place))
        WHEN 'languages' THEN tongue(market(i, place))
        WHEN 'budget' THEN '$' || skewed(i, 41, 100000) * 1000
        ELSE concat_ws(' ', word(i, 41), word(i, 42), i)
    END AS info,
    sometimes(i, 43, 0.1, skewed_of(i, 44, ['(premiere)', '(limited)', '(festival)', '(internet)'])) AS note
FROM (
    SELECT i, movie(i, 45) AS place, CASE
        WHEN i % 100 < 21 THEN 'release dates'
        WHEN i % 100 < 31 THEN 'genres'
        WHEN i % 100 < 40 THEN 'countries'
        WHEN i % 100 < 49 THEN 'languages'
        WHEN i % 100 < 50 THEN 'budget'
    END AS topic
    FROM numbers(size(14835720))
);

-- Only the most popular titles are rated, in three rows each.
INSERT INTO movie_info_idx BY NAME
SELECT
    i AS id,
    movie_key(1 + i // 3) AS movie_id,
    CASE
        WHEN i % 3 = 0 THEN type_key('rating')
        WHEN i % 3 = 1 THEN type_key('votes')
        WHEN i < 750 THEN type_key('top 250 rank')
        WHEN i < 780 THEN type_key('bottom 10 rank')
        ELSE 113
    END AS info_type_id,
    if(i % 3 = 0, (1 + 8.9 * pow(uniform(i, 46), 0.7))::decimal(2, 1)::varchar, skewed(i, 46, 100000)::varchar) AS info
FROM numbers(size(1380035));

INSERT INTO movie_keyword BY NAME
SELECT i AS id, movie_key(movie(i, 47)) AS movie_id, scattered(skewed(i, 48, getvariable('keywords')), getvariable('keywords')) AS keyword_id
FROM numbers(size(4523930));

-- Only the most popular tenth of the titles has links, and a third has a known cast.
INSERT INTO movie_link BY NAME
SELECT
    i AS id,
    movie_key(1 + movie(i, 49) // 10) AS movie_id,
    movie_key(1 + movie(i, 50) // 10) AS linked_movie_id,
    skewed(i, 51, 18) AS link_type_id
FROM numbers(size(29997));

INSERT INTO complete_cast BY NAME
SELECT i AS id, movie_key(1 + movie(i, 52) // 3) AS movie_id, skewed(i, 53, 2) AS subject_id, 2 + skewed(i, 54, 2) AS status_id
FROM numbers(size(135086));

INSERT INTO person_info BY NAME
SELECT
    i AS id,
    person_key(person(i, 55)) AS person_id,
    coalesce(type_key(['trivia', 'trivia', 'mini biography', 'height'][1 + i % 10]), 20 + skewed(i, 56, 90)) AS info_type_id,
    repeat(word(i, 57) || ' ', skewed(i, 58, 40)) AS info,
    if(i % 10 = 2, if(uniform(i, 59) < 0.02, sought(i, 60, getvariable('person_info.note')), word(i, 60)), NULL) AS note
FROM numbers(size(2963664));

INSERT INTO aka_name BY NAME
SELECT i AS id, person_key(person(i, 61)) AS person_id, word(i, 16) || ' ' || word(i, 17) AS name, md5(i::varchar) AS md5sum
FROM numbers(size(901343));

INSERT INTO aka_title BY NAME
SELECT i AS id, movie_key(place) AS movie_id, word(i, 63) AS title, kind_of(place) AS kind_id, made_in(place) AS production_year
FROM (SELECT i, movie(i, 62) AS place FROM numbers(size(361472)));
