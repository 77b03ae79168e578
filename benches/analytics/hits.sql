-- For DuckDB: the view `hits`, of the variables `rows` and `seed`. Each value is a hash, so threads change nothing.
-- Counter 62, July 2013, Google and the three long numbers are what the queries look for.

CREATE MACRO word(n, stream) AS [
    'news', 'weather', 'catalog', 'video', 'forum', 'search', 'auto', 'realty',
    'music', 'photo', 'travel', 'market', 'sport', 'games', 'recipes', 'jobs'
][1 + bits(n, stream) % 16];
CREATE MACRO cyrillic(n, stream) AS [
    'новости', 'погода', 'купить', 'смотреть онлайн', 'отзывы', 'карта', 'скачать', 'объявления'
][1 + bits(n, stream) % 8];
CREATE MACRO address(n) AS concat(
    ['http://', 'http://www.', 'https://'][1 + n % 3],
    CASE n % 1000 WHEN 200 THEN 'google' WHEN 700 THEN 'maps.google' ELSE 'site' || skewed(n, 0, 20000) END,
    '.example/', word(n, 1), '/', word(n, 2), '/', n, '?session=', hex(bits(n, 3)), repeat('&page=1', n % 6)
);

-- Sorted while the rows are narrow: texts are still numbers here.
CREATE TABLE events AS
SELECT
    i,
    if(uniform(i, 4) < 0.03, 62, 100 + skewed(i, 5, 6000) * 7919 % 200000) AS site,
    DATE '2013-07-01' + (bits(i, 6) % 31)::integer AS day,
    skewed(i, 7, getvariable('rows') * 0.38) AS visitor,
    if(visitor = 100, 435090932899640449, bits(visitor, 8)) AS visitor_id,
    bits(i, 9) % 86400 AS second,
    if(site = 62 AND uniform(i, 10) < 0.15, 1, skewed(i, 11, getvariable('rows') * 2.2)) AS page,
    if(uniform(i, 12) < 0.85, skewed(i, 13, getvariable('rows') * 2.2), 0) AS origin,
    if(uniform(i, 14) < 0.13, skewed(i, 15, getvariable('rows') * 2.2), 0) AS phrase,
    if(visitor % 16 = 0, skewed(visitor, 16, 160), 0) AS phone
FROM range(getvariable('rows')) AS numbers(i)
ORDER BY site, day, visitor_id, second, i;

CREATE VIEW hits AS
SELECT
    bits(i, 17) AS watchid,
    (visitor % 3 > 0)::smallint AS javaenable,
    if(page % 12 = 0, '', concat_ws(
        ' ', cyrillic(page // 2, 18), word(page // 2, 19), cyrillic(page // 2, 20), page // 2, '-',
        if(page // 2 % 300 = 50, 'Google', word(page // 2, 21))
    )) AS title,
    day + to_seconds(second) AS eventtime,
    day AS eventdate,
    site::integer AS counterid,
    (bits(visitor, 22) % 4000000000 - 2000000000)::integer AS clientip,
    skewed(visitor, 23, 9000)::integer AS regionid,
    visitor_id AS userid,
    skewed(visitor, 24, 90)::smallint AS os,
    skewed(visitor, 25, 80)::smallint AS useragent,
    if(page = 150, '', address(page)) AS url,
    if(origin = 0, '', address(origin)) AS referer,
    (uniform(i, 26) < 0.07)::smallint AS isrefresh,
    [1366, 1920, 1280, 1024, 1600, 1440, 1680, 360][skewed(visitor, 27, 8)]::smallint AS resolutionwidth,
    (resolutionwidth * 0.6)::smallint AS resolutionheight,
    (phone > 0)::smallint AS ismobile,
    (phone % 40)::smallint AS mobilephone,
    if(phone = 0, '', 'Phone ' || phone) AS mobilephonemodel,
    (skewed(i, 28, 11) - 2)::smallint AS traficsourceid,
    if(phrase = 0, 0, skewed(i, 29, 90))::smallint AS searchengineid,
    if(phrase = 0, '', concat_ws(' ', cyrillic(phrase, 30), word(phrase, 31), phrase, cyrillic(phrase, 32))) AS searchphrase,
    if(uniform(i, 33) < 0.006, skewed(i, 34, 18), 0)::smallint AS advengineid,
    (resolutionwidth - skewed(i, 35, 300))::smallint AS windowclientwidth,
    (resolutionheight - skewed(i, 36, 200))::smallint AS windowclientheight,
    (uniform(i, 37) < 0.07)::smallint AS islink,
    (uniform(i, 38) < 0.01)::smallint AS isdownload,
    (uniform(i, 39) < 0.08)::smallint AS dontcounthits,
    if(origin = 1, 3594120000172545465, bits(origin, 40)) AS refererhash,
    if(page = 1, 2868770270353813622, bits(page, 41)) AS urlhash
FROM events;
