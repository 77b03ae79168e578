"""PostGraphile, a GraphQL server that reads its schema from the catalogs: four clients write posts and vote for one of them."""

from typing import Any

from clients import node
from harness import HOST, Shelf, expect, free_ports

from .api import Api
from .deployment import CLIENTS, Application, Deployment, Scenario, each_client

PACKAGE = "postgraphile@5.3.0"
POSTS_PER_CLIENT = 8
SCHEMA = """
CREATE SCHEMA forum;
CREATE TYPE forum.topic AS ENUM ('news', 'help');
CREATE TABLE forum.author (id int PRIMARY KEY, name text NOT NULL UNIQUE);
CREATE TABLE forum.post (
    id serial PRIMARY KEY, author_id int NOT NULL REFERENCES forum.author, title text NOT NULL, topic forum.topic NOT NULL DEFAULT 'news',
    tags text[], votes int NOT NULL DEFAULT 0, created_at timestamptz NOT NULL DEFAULT now());
CREATE INDEX ON forum.post (author_id);
CREATE FUNCTION forum.post_headline(post forum.post) RETURNS text LANGUAGE sql STABLE AS 'SELECT upper(post.title)';
CREATE FUNCTION forum.vote(post_id int) RETURNS forum.post LANGUAGE sql
    AS 'UPDATE forum.post SET votes = votes + 1 WHERE id = post_id RETURNING *';
"""
CREATE_AUTHOR = "mutation($id: Int!, $name: String!) { createAuthor(input: {author: {rowId: $id, name: $name}}) { author { name } } }"
CREATE_POST = """mutation($author: Int!, $title: String!) {
    createPost(input: {post: {authorId: $author, title: $title, tags: ["a", "b"]}}) { post { rowId } } }"""
MOVE_POST = "mutation($id: Int!) { updatePostByRowId(input: {rowId: $id, postPatch: {topic: help}}) { post { topic } } }"
DELETE_POST = "mutation($id: Int!) { deletePostByRowId(input: {rowId: $id}) { post { title } } }"
VOTE = "mutation($id: Int!) { vote(input: {postId: $id}) { result { votes } } }"
POSTS = """query($id: Int!) {
    authorByRowId(rowId: $id) { postsByAuthorId { totalCount nodes { headline topic tags } } } }"""


def graphql(api: Api, query: str, **variables: object) -> Any:
    """The value of the query's only field."""
    response = api.post("/graphql", {"query": query, "variables": variables})
    expect(f"the errors of {query}", response.get("errors"), None)
    [value] = response["data"].values()
    return value


def write_and_vote(api: Api, client: int, poll: int) -> list[int]:
    """Returns the poll's count after each of the client's votes."""
    graphql(api, CREATE_AUTHOR, id=client, name=f"author {client}")
    counts = []
    for number in range(POSTS_PER_CLIENT):
        post = graphql(api, CREATE_POST, author=client, title=f"post {number}")["post"]["rowId"]
        counts.append(graphql(api, VOTE, id=poll)["result"]["votes"])
        graphql(api, MOVE_POST if number else DELETE_POST, id=post)
    posts = graphql(api, POSTS, id=client)["postsByAuthorId"]
    expected = [{"headline": f"POST {number}", "topic": "help", "tags": ["a", "b"]} for number in range(1, POSTS_PER_CLIENT)]
    expect("the number of an author's posts", posts["totalCount"], len(expected))
    expect("an author's posts", sorted(posts["nodes"], key=lambda post: post["headline"]), expected)
    return counts


def install(shelf: Shelf) -> Scenario:
    # PostGraphile looks for its preset from the current directory.
    program = ["env", "-C", node.install(shelf, "postgraphile", [PACKAGE]), "node", "node_modules/.bin/postgraphile"]

    def scenario(deployment: Deployment) -> None:
        deployment.sql(SCHEMA)
        port = free_ports(1)
        options = ["--preset", "postgraphile/presets/amber", "--connection", deployment.url(), "--schema", "forum"]
        api = Api(f"http://{HOST}:{port}")
        deployment.serve([*program, *options, "--host", HOST, "--port", port], f"{api.url}/")

        graphql(api, CREATE_AUTHOR, id=-1, name="editor")
        poll = graphql(api, CREATE_POST, author=-1, title="poll")["post"]["rowId"]
        counts = [count for counts in each_client(lambda client: write_and_vote(api, client, poll)) for count in counts]
        expect("the counts that voters saw", sorted(counts), list(range(1, len(CLIENTS) * POSTS_PER_CLIENT + 1)))

    return scenario


APPLICATION = Application(install)
