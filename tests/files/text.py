"""Delimited text and JSON arrays."""

import argparse
import csv
import gzip
import json

import duckdb
import pandas
from harness import require

from .loader import Loader, orders, run_cases


def backslash_escapes(loader: Loader) -> None:
    path = loader.write("t.csv", 'id,said\n1,"say \\"hi\\""\n2,"a, b"\n3,"\\"x\\", he said"\n4,"a, C:\\\\"\n5,plain\n')
    expected = duckdb.read_csv(str(path), header=True, quotechar='"', escapechar="\\").df()
    loader.loads(expected, path)
    loader.loads(expected, path, "--escape", "backslash")


def late_backslash_escape(loader: Loader) -> None:
    rows = "".join(f'{n},"a, b"\n' for n in range(5000))
    path = loader.write("t.csv", f'id,said\n{rows}5000,"say \\"hi\\""\n')
    loader.loads(pandas.read_csv(path, escapechar="\\", doublequote=False), path)


def backslashes_that_escape_nothing(loader: Loader) -> None:
    path = loader.write("t.csv", 'id,path\n1,"C:\\new\\"\n2,"say ""hi"", \\\\host"\n')
    loader.loads(pandas.read_csv(path), path)
    loader.loads(pandas.read_csv(path), path, "--escape", "quote")


def header_one_name_short(loader: Loader) -> None:
    for content in ('"a","b"\n"1",1,2\n', '"mpg","cyl"\n"Mazda RX4",21,6\n"Datsun 710",22.8,4\n'):
        path = loader.write("t.csv", content)
        loader.loads(pandas.read_csv(path).reset_index(names="row_name"), path, note="row_name")
    loader.refuses(["fields"], loader.write("t.csv", "a,b\n1,2,\n3,4,\n5,6,x\n"))


def footers(loader: Loader) -> None:
    for footer in ("Source: statistics office\n", "\n(2 rows affected)\n", "\nSource: statistics office\nNote: provisional\n"):
        path = loader.write("t.csv", f"id,amount\n1,10\n2,20\n{footer}")
        loader.loads(pandas.read_csv(path, nrows=2), path, note=footer.strip().splitlines()[0])


def last_row_cut_short(loader: Loader) -> None:
    path = loader.write("t.csv", "id,amount,city\n1,10,Bonn\n2,20,Rome\n3,3")
    loader.refuses(["--skip-footer", "--rejects"], path)
    loader.loads(pandas.read_csv(path, nrows=2), path, "--skip-footer", 1)


def long_names(loader: Loader) -> None:
    question = "how satisfied are you with the following aspects of our service this year"
    path = loader.write("t.csv", f"id,{question} - price,{question} - speed\n1,4,5\n2,3,1\n")
    done = loader.run(path)
    require(done.returncode == 0 and "note:" in done.stderr, f"status {done.returncode}: {done.stderr.strip()}")
    names = [column.name for column in loader.connection.execute("TABLE t").description or []]
    require(all(name.startswith(question[:50]) for name in names[1:]), f"the names are {names}")
    loader.loads(pandas.read_csv(path), path, names=names)


def header_above_text(loader: Loader) -> None:
    path = loader.write("t.csv", "First Name,Last Name\nAnn,Lee\nBo,Ng\n")
    loader.loads(pandas.read_csv(path), path, note="--plain-names")
    loader.loads(pandas.read_csv(path), path, "--plain-names", names=["first_name", "last_name"])


def thousands(loader: Loader) -> None:
    path = loader.write("t.csv", 'id,n\n1,"19,582"\n2,"1,269"\n')
    loader.loads(pandas.read_csv(path, thousands=","), path)


def oracle_dates(loader: Loader) -> None:
    path = loader.write("t.csv", "id,hired\n1,17-JUN-87\n2,21-SEP-05\n")
    loader.loads(pandas.read_csv(path, parse_dates=["hired"], date_format="%d-%b-%y"), path)


def written_by_pandas(loader: Loader) -> None:
    for name, separator in (("t.csv", ","), ("t.tsv.gz", "\t")):
        path = loader.folder / name
        orders().to_csv(path, sep=separator, index=False)
        loader.loads(pandas.read_csv(path, sep=separator), path)


def margins_of_pandas(loader: Loader) -> None:
    sales = pandas.DataFrame({"region": ["N", "N", "S", "W"], "n": [120, 35, 7, 210]})
    for name in ("All", "Kopā"):
        path = loader.folder / "t.csv"
        sales.pivot_table(index="region", values="n", aggfunc="sum", margins=True, margins_name=name).to_csv(path)
        loader.refuses(["line 5", "--totals"], path)
        loader.loads(pandas.read_csv(path, nrows=3), path, "--totals", "skip", note="line 5")
        loader.loads(pandas.read_csv(path), path, "--totals", "keep")


def lists_and_versions(loader: Loader) -> None:
    path = loader.write("t.csv", 'id,items,python\n1,"201,305",3.10\n2,17,3.1\n3,"120,121,122",3.9\n')
    loader.loads(pandas.read_csv(path, dtype={"items": str, "python": str}), path, note="looks like a list")


def single_quotes(loader: Loader) -> None:
    path = loader.folder / "t.csv"
    people = pandas.DataFrame({"id": [1, 2, 3], "name": ["Lee, Ann", "O'Brien", "José\nNg"]})
    people.to_csv(path, index=False, quotechar="'", quoting=csv.QUOTE_NONNUMERIC)
    loader.refuses(["--single-quotes"], path)
    loader.loads(people, path, "--single-quotes")


def ragged_rows(loader: Loader) -> None:
    path = loader.write("t.csv", "id,name,note\n1,Ann\n2,Bo,late\n3,Cy\n")
    loader.refuses(["--ragged-rows"], path)
    loader.loads(pandas.read_csv(path), path, "--ragged-rows")


def code_pages(loader: Loader) -> None:
    path = loader.write("t.csv", b"id,name\n" + b"".join(b"%d,a%cz\n" % (byte, byte) for byte in range(128, 256)))
    for page in ("cp437", "cp850", "cp852"):
        loader.loads(pandas.read_csv(path, encoding=page), path, "--encoding", page)


def text(args: argparse.Namespace) -> str:
    escapes = (backslash_escapes, late_backslash_escape, backslashes_that_escape_nothing)
    shapes = (header_one_name_short, footers, last_row_cut_short, long_names, header_above_text)
    questions = (margins_of_pandas, single_quotes, ragged_rows, code_pages)
    return run_cases(args, written_by_pandas, *escapes, *shapes, *questions, thousands, lists_and_versions, oracle_dates)


def require_rejected(loader: Loader, expected: dict[int, str]) -> None:
    """`bad.csv` must have these rows of the input, by their lines."""
    with (loader.folder / "bad.csv").open(newline="") as file:
        rows = list(csv.DictReader(file))
    require(all(list(row) == ["file", "line", "error", "row"] and row["error"] for row in rows), f"bad.csv has {rows[:3]}")
    found = sorted((int(row["line"]), row["row"]) for row in rows)
    require(found == sorted(expected.items()), f"bad.csv has {len(found)} rows: {found[:5]}")


def short_and_long_rows(loader: Loader) -> None:
    path = loader.write("t.csv", 'id,city,n\n1,Bonn,5\n2,Rome\n3,"Oslo\nWest",7\n4,"Bern, BE",8,9\n5,Riga,1\n6,Linz,2\n')
    loader.refuses(["line 3", "--rejects"], path)
    options = "header = true, auto_detect = false, columns = {id: int, city: text, n: int}, ignore_errors = true"
    loader.loads(duckdb.execute(f"FROM read_csv(?, {options})", [str(path)]).df(), path, "--rejects", "bad.csv")
    require_rejected(loader, {3: "2,Rome", 6: '4,"Bern, BE",8,9'})


def broken_json_lines(loader: Loader) -> None:
    path = loader.write("t.jsonl", '{"id": 1}\n{"id": \n{"id": 3}\n')
    loader.loads(pandas.DataFrame({"id": [1, 3]}), path, "--rejects", "bad.csv")
    require_rejected(loader, {2: '{"id": '})


def many_refused_values(loader: Loader) -> None:
    """Every 500th row repeats a key, and as many have a value beyond their column's type."""
    rows = [f"{n - 1 if n % 500 == 100 else n},{99999 if n % 500 == 200 else n % 7}" for n in range(30_000)]
    path = loader.write("t.csv", "\n".join(["id,n", *rows, ""]))
    expected = pandas.read_csv(path).drop_duplicates("id").query("n < 32768")
    loader.loads(expected, path, "--primary-key", "id", "--type", "n=smallint", "--rejects", "bad.csv", note="120")
    require_rejected(loader, {n + 2: row for n, row in enumerate(rows) if n % 500 in (100, 200)})


def rejects(args: argparse.Namespace) -> str:
    return run_cases(args, short_and_long_rows, broken_json_lines, many_refused_values)


def array_of_pandas(loader: Loader) -> None:
    for indent in (0, 2):
        path = loader.folder / "t.json"
        orders().to_json(path, orient="records", indent=indent, double_precision=3)
        loader.loads(pandas.read_json(path, precise_float=True), path)


def array_with_nested_values(loader: Loader) -> None:
    rows = [{"id": 1, "tags": ["a]", {"b": '},"'}]}, {"id": 2, "place": {"city": "Köln"}}]
    content = "\n " + json.dumps(rows, ensure_ascii=False)
    expected = pandas.read_json(loader.write("t.json", content))
    for data in (content.encode(), content.encode("utf-8-sig"), content.encode("utf-16"), gzip.compress(content.encode())):
        loader.loads(expected, loader.write("t", data))


def broken_arrays(loader: Loader) -> None:
    for content, cause in (('[{"id": 1}, {"id": 2}', "cut short"), ('[{"id": 1}] [{"id": 2}]', "more text"), ('[{"id": 1}, 2]', "element 2")):
        loader.refuses(["t.json", cause], loader.write("t.json", content))


def arrays(args: argparse.Namespace) -> str:
    return run_cases(args, array_of_pandas, array_with_nested_values, broken_arrays)
