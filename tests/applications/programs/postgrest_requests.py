"""One user's requests, each a transaction of the form that PostgREST sends: `postgrest_requests.py URL CLIENT FILMS`."""

import json
import sys
from typing import Any

import psycopg

BECOME_USER = "SELECT set_config('search_path', 'api', true), set_config('role', 'member', true), set_config('request.jwt.claims', $1, true)"
# The database makes the response's body, and a function may have set its status.
RESPONSE = "WITH chosen AS ({}) SELECT coalesce(json_agg(page), '[]')::text, nullif(current_setting('response.status', true), '') FROM (SELECT * FROM chosen) page"
ADD_DIRECTOR = """
INSERT INTO directors SELECT given.* FROM json_populate_record(NULL::directors, $1::json) given
ON CONFLICT (id) DO UPDATE SET "full name, {as given}" = excluded."full name, {as given}" RETURNING id
"""
ADD_FILM = """
INSERT INTO films (title, director) SELECT given.title, given.director
FROM (SELECT $1::json AS body) request, LATERAL json_to_record(request.body) given (title text, director integer) RETURNING title, genre
"""
CHANGE_FILM = "UPDATE films SET genre = given.genre FROM json_to_record($1::json) given (genre store.genre) WHERE title = $2 RETURNING films.genre"
DELETE_FILM = "DELETE FROM films WHERE title = $1 RETURNING title"
DIRECTOR_WITH_FILMS = """
SELECT d.id, coalesce(embedded.list, '[]') AS films FROM directors d
LEFT JOIN LATERAL (SELECT json_agg(f) AS list FROM (SELECT title FROM films WHERE director = d.id ORDER BY title) f) embedded ON true
WHERE d.id = $1
"""
SEARCH = """
SELECT hit.title, row_to_json(who.*) -> 'id' AS maker
FROM json_to_record($1::json) given (word text), LATERAL search(word := given.word, most := 1) hit, LATERAL maker(hit) who
"""


def main(url: str, client: int, films: int) -> None:
    with psycopg.connect(url, autocommit=True, cursor_factory=psycopg.RawCursor) as connection:

        def request(expected: list[Any], statement: str, *parameters: object) -> None:
            texts = [each if isinstance(each, str) else json.dumps(each) for each in parameters]
            with connection.transaction():
                connection.execute(BECOME_USER, [json.dumps({"sub": f"user{client}"})], prepare=True)
                [(body, status)] = connection.execute(RESPONSE.format(statement), texts, prepare=True)
            if (json.loads(body), status) != (expected, None):
                sys.exit(f"{statement}\nexpected {expected}\nfound {body} with the status {status}")

        # All users have the same director and the same titles: only the policy keeps their films apart.
        titles = [f"film {number}" for number in range(films)]
        for title in titles:
            request([{"id": 1}], ADD_DIRECTOR, {"id": 1, "full name, {as given}": f"named by user{client}"})
            request([{"title": title, "genre": "drama"}], ADD_FILM, {"title": title, "director": 1})
        request([{"genre": "comedy"}], CHANGE_FILM, {"genre": "comedy"}, titles[1])
        request([{"title": titles[0]}], DELETE_FILM, titles[0])
        request([{"id": 1, "films": [{"title": title} for title in titles[1:]]}], DIRECTOR_WITH_FILMS, 1)
        request([{"title": titles[1], "maker": 1}], SEARCH, {"word": "film"})


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]))
