"""Statements with deep or long repeated constructs, valid and broken. The parser's time must follow the length of the text."""

import random
import time

from .targets import Case, Connect, internal

TEXT_BYTES_MAX = 64 << 10
SECONDS_MAX = 1.0
# What an aborted transaction answers after it has parsed a statement, and the errors of the parser's limits.
PARSED = "25P02"
LIMITS = {"54001", "54011"}

# Each construct has the inner one at its `@`.
EXPRESSIONS = [
    *("array[@]", "array[1, @]", "(@)", "ROW(1, @)", "CAST(@ AS int)", "TRY_CAST(@ AS int)", "(@)::numeric(5, 2) ARRAY"),
    *("CASE WHEN @ THEN 1 END", "CASE @ WHEN 1 THEN 2 END", "NOT @", "- @", "f(@)", "s.f(@)", "f(a => @)", "f(a := @)", "f(VARIADIC @)"),
    *("sum(1) OVER (ORDER BY @)", "count(*) FILTER (WHERE @)", "t.a[@]", 'a[1:@] COLLATE "C"', "interval(@)", "current_time(@)"),
    *("position(1 IN (@))", "position(@, 1)", "substring(@ FROM 1)", "substring(@ SIMILAR 1 ESCAPE 2)", "substr(@, 1)", "trim(LEADING @, 1)"),
    *("overlay(@, 1, 2)", "overlay(@ PLACING 1 FROM 2)", "convert(@, 'a', 'b')", "ceil(@)", "floor(@, 1)", "extract(day FROM @)"),
    *("json_object('a': @)", "json_value(@, 'a' RETURNING int)", "xmlexists(1 PASSING @)", "1 IN (@)", "1 IN (VALUES (@))", "1 = ANY ((@))"),
    *("(@ IS DISTINCT FROM 1)", "(@ IS JSON)", "((@) BETWEEN SYMMETRIC 1 AND 2)", "((@) LIKE 1 ESCAPE 2)", "(SELECT @)", "ARRAY(SELECT @)"),
    *("EXISTS (SELECT @)", "1 IN (((SELECT @)) + 1)", "((SELECT @) UNION SELECT 1)", "(SELECT 1 GROUP BY CUBE ((@) + 1))"),
]
RELATIONS = [
    *("(SELECT * FROM @) t", "((SELECT * FROM @)) t", "((SELECT * FROM @) t CROSS JOIN u)", "(@ CROSS JOIN u)", "(u JOIN @ ON true)"),
    *("u JOIN @ ON true", "(TABLE u UNION SELECT * FROM @) t", "LATERAL (SELECT * FROM @) t", "((VALUES (1) UNION SELECT 1 FROM @)) t"),
    *("(SELECT * EXCLUDE (a) FROM @ QUALIFY (a > 1)) t", "(u ASOF JOIN (SELECT * FROM @) t MATCH_CONDITION (a >= b))"),
]
# The innermost part: its start, a piece that is repeated, and its end.
OPERANDS = [("f(", "1,", "1)"), ("a::t(", "1,", "1)"), ("'", "x", "'"), ("$$", "x", "$$"), ("f(", "inet '1' ISNULL,", "1)"), ("a", "", "")]
TABLES = [("t a(", "x,", "x)"), ("f(", "1,", "1)"), ("t", "", "")]
STATEMENTS = [
    *("SELECT @", "EXPLAIN SELECT @", "UPDATE t SET a[1] = @", "CALL p(@)", "COPY (SELECT @) TO STDOUT", "CREATE DOMAIN d int CHECK (@)"),
    *("CREATE TABLE t (a int CHECK (@))", "CREATE FUNCTION f() RETURNS int RETURN @", "CREATE POLICY p ON t USING (@)"),
]
BREAKS = ["1 +", "1 1", ",", ")", "]", "(", "[", "SELECT", "END", "a.", "::", "array<", "t t t"]


def nested(constructs: list[str], levels: int, rng: random.Random) -> tuple[str, str]:
    """Returns the text before and the text after the innermost part, for a nesting of up to three kinds of constructs."""
    kinds = rng.sample(constructs, rng.randint(1, 3))
    halves = [rng.choice(kinds).split("@") for _ in range(levels)]
    return "".join(before for before, _ in halves), "".join(after for _, after in reversed(halves))


def padded(parts: tuple[str, str, str], room: int, rng: random.Random) -> str:
    start, piece, end = parts
    return start + piece * (rng.choice([0, room // 100, room]) // max(len(piece), 1)) + end


def statement(rng: random.Random) -> tuple[str, bool]:
    """Returns a deeply nested statement, and whether it was left valid."""
    levels = rng.choice([5, 15, 40, 120, 245])
    if rng.random() < 0.3:
        before, after = nested(RELATIONS, levels, rng)
        head, tail = "SELECT * FROM ", ""
        inner = rng.choice(TABLES)
    else:
        before, after = nested(EXPRESSIONS, levels, rng)
        head, tail = rng.choice(STATEMENTS).split("@")
        inner = rng.choice(OPERANDS)
    middle = padded(inner, TEXT_BYTES_MAX - len(head + before + after + tail) - 32, rng)
    is_valid = rng.random() < 0.3
    if not is_valid:
        cut = rng.choice([0, rng.randrange(len(after) + 1)])
        after = f"{after[:cut]} {rng.choice(BREAKS)} {rng.choice([after[cut:], ''])}"
    return head + before + middle + after + tail, is_valid


def repeated(rng: random.Random) -> str:
    """Returns a text that repeats a few words of some construct, without regard to the grammar."""
    words = rng.choice(EXPRESSIONS + RELATIONS + STATEMENTS).replace("@", "a").replace("(", " ( ").replace(")", " ) ").split()
    first = rng.randrange(len(words))
    piece = " ".join(words[first : first + rng.randint(1, 4)]) + " "
    head = rng.choice(STATEMENTS).split("@")[0]
    return head + piece * ((TEXT_BYTES_MAX - len(head)) // len(piece))


def nesting(connect: Connect) -> Case:
    """The statements are sent in an aborted transaction, which only parses them."""
    connection = connect()
    connection.run("BEGIN; SELECT 1 / 0")

    def run(rng: random.Random) -> tuple[bytes, str | None]:
        text, is_valid = statement(rng) if rng.random() < 0.8 else (repeated(rng), False)
        sent = text.encode()
        begun = time.monotonic()
        answer = connection.run(sent)
        seconds = time.monotonic() - begun
        if seconds > SECONDS_MAX:
            return sent, f"{len(sent)} bytes took {seconds:.1f} s"
        if is_valid and not {code for code, _ in answer.errors} <= {PARSED, *LIMITS}:
            return sent, f"a valid statement is refused: {answer.errors}"
        return sent, internal(answer)

    return run
