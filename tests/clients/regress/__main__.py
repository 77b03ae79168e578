"""`python -m clients.regress FOLDER FILE…`: runs files of PostgreSQL's src/test/regress, and writes a line of JSON for each statement: what it answered.

Meta-commands of psql that send queries of their own (\\d) are left out, and so is EXPLAIN: plans are a matter of each server.
"""

import hashlib
import json
import os
import pathlib
import sys
from collections import Counter

from .script import Script
from .session import SETTINGS, Session

# Longer answers are compared by their hash, too.
ANSWER_CHARACTERS_MAX = 2000


def shortened(answer: str) -> str:
    if len(answer) <= ANSWER_CHARACTERS_MAX:
        return answer
    return f"{answer[:ANSWER_CHARACTERS_MAX]}… {len(answer)} characters, SHA-256 {hashlib.sha256(answer.encode()).hexdigest()}"


def run(folder: pathlib.Path, name: str) -> None:
    variables = {"abs_srcdir": str(folder), "abs_builddir": str(folder)}
    script = Script((folder / "sql" / f"{name}.sql").read_text(encoding="utf-8"), variables)
    session = Session()
    lines: Counter[int] = Counter()
    for statement in script:
        if statement.text == "\\c":
            session.connect()
            continue
        if statement.text.lower().startswith("explain"):
            continue
        answer, error, row = session.run(statement)
        if statement.variables is not None:
            variables |= {statement.variables + column: value for column, value in row.items()}
        lines[statement.line] += 1
        test = f"{name}.{statement.line:04}" + (f"-{lines[statement.line]}" if lines[statement.line] > 1 else "")
        message = f"{error}\n{statement.text}".strip()
        print(json.dumps({"test": test, "error": None, "answer": shortened(answer), "message": message}), flush=True)


if __name__ == "__main__":
    os.environ |= SETTINGS
    for file in sys.argv[2:]:
        run(pathlib.Path(sys.argv[1]), file)
