"""Workbooks. openpyxl writes texts into their cells; XlsxWriter shares them between cells, as Excel does."""

import argparse
import datetime
import os
import zipfile

import openpyxl
import pandas
from openpyxl.utils.datetime import CALENDAR_MAC_1904

from .loader import Loader, orders, run_cases

# An item of this many MiB is longer than a row may be.
LONG_MIB = 80


def usual_types(loader: Loader) -> None:
    frame = orders().assign(
        day=[datetime.date(2024, 1, 2), datetime.date(1999, 12, 31), None, datetime.date(1900, 3, 1)],
        at=pandas.to_datetime(["2024-01-31 10:30:15", "2024-02-01 00:00:00", "2024-02-29 23:59:59", None]),
        ratio=[1e-7, 1.234, 123456789012345.0, 1 / 3],
        zip=["01234", "99999", "00001", "10115"],
    )
    for engine in ("openpyxl", "xlsxwriter"):
        path = loader.folder / "t.xlsx"
        frame.to_excel(path, index=False, engine=engine)
        expected = pandas.read_excel(path, dtype={"zip": str})
        loader.loads(expected, path)
        loader.loads(expected, loader.write("t", path.read_bytes()))


def times_and_dates_from_1904(loader: Loader) -> None:
    path, book = loader.folder / "t.xlsx", openpyxl.Workbook()
    book.epoch = CALENDAR_MAC_1904
    book.active.append(["id", "day", "opens"])
    book.active.append([1, datetime.date(2024, 1, 31), datetime.time(8, 30)])
    book.active.append([2, datetime.date(1950, 6, 1), datetime.time(23, 59, 59)])
    book.save(path)
    loader.loads(pandas.read_excel(path), path)


def table_below_a_title(loader: Loader) -> None:
    path = loader.folder / "t.xlsx"
    with pandas.ExcelWriter(path, engine="xlsxwriter") as writer:
        orders().to_excel(writer, sheet_name="Report", index=False, startrow=2)
        writer.sheets["Report"].write(0, 0, "Orders of January")
    loader.loads(pandas.read_excel(path, skiprows=2), path)


def formulas(loader: Loader) -> None:
    path = loader.folder / "t.xlsx"
    with pandas.ExcelWriter(path, engine="xlsxwriter") as writer:
        pandas.DataFrame({"n": [2, 3], "twice": [0, 0]}).to_excel(writer, sheet_name="Data", index=False)
        writer.sheets["Data"].write_formula("B2", "=A2*2", None, 4)
        writer.sheets["Data"].write_formula("B3", "=A3*2", None, 6)
    loader.loads(pandas.read_excel(path), path)


def numbers_beside_texts_with_decimal_commas(loader: Loader) -> None:
    path = loader.folder / "t.xlsx"
    pandas.DataFrame({"mixed": ["1,5", 1.234], "stored": [1.234, 2.345]}).to_excel(path, index=False)
    expected = pandas.DataFrame({"mixed": [1.5, 1.234], "stored": [1.234, 2.345]})
    loader.loads(expected, path)
    loader.loads(expected, path, "--decimal-mark", "comma")


def several_sheets(loader: Loader) -> None:
    path = loader.folder / "t.xlsx"
    with pandas.ExcelWriter(path) as writer:
        orders().to_excel(writer, sheet_name="Orders", index=False)
        pandas.DataFrame({"city": ["Bonn"], "n": [3]}).to_excel(writer, sheet_name="Städte 2024", index=False)
    loader.refuses(["--sheet", "Orders", "Städte 2024"], path)
    loader.refuses(["Orders"], path, "--sheet", "Missing")
    loader.loads(pandas.read_excel(path, sheet_name="Städte 2024"), path, "--sheet", "Städte 2024", "--table", "t")


def empty_sheets(loader: Loader) -> None:
    path = loader.folder / "t.xlsx"
    with pandas.ExcelWriter(path) as writer:
        pandas.DataFrame().to_excel(writer, sheet_name="Empty")
        orders().to_excel(writer, sheet_name="Orders", index=False)
    loader.loads(pandas.read_excel(path, sheet_name="Orders"), path)


def hidden_sheet(loader: Loader) -> None:
    path = loader.folder / "t.xlsx"
    with pandas.ExcelWriter(path, engine="xlsxwriter") as writer:
        orders().to_excel(writer, sheet_name="Orders", index=False)
        pandas.DataFrame({"city": ["Bonn"], "n": [3]}).to_excel(writer, sheet_name="Lists", index=False)
        writer.sheets["Lists"].hide()
    loader.loads(pandas.read_excel(path, sheet_name="Orders"), path, note="Lists")


def merged_groups(loader: Loader) -> None:
    path = loader.folder / "t.xlsx"
    frame = pandas.DataFrame({"region": ["North", "North", "North", "South"], "shop": ["a", "b", "c", "a"], "n": [5, 7, 20, 9]})
    for engine in ("openpyxl", "xlsxwriter"):
        frame.groupby(["region", "shop"]).sum().to_excel(path, engine=engine)
        loader.loads(frame, path, note="merged")


def unlabelled_sum(loader: Loader) -> None:
    path = loader.folder / "t.xlsx"
    frame = pandas.DataFrame({"shop": ["a", "b"], "n": [5, 7]})
    for stored in (12, 0):
        with pandas.ExcelWriter(path, engine="xlsxwriter") as writer:
            frame.to_excel(writer, sheet_name="Data", index=False)
            writer.sheets["Data"].write_formula("B4", "=SUM(B2:B3)", None, stored)
        loader.refuses(["line 4", "--totals"], path)
        loader.loads(frame, path, "--totals", "skip")


def codes(loader: Loader) -> None:
    path = loader.folder / "t.xlsx"
    book = openpyxl.Workbook()
    for row in (["account", "zip"], ["4000.10", 2134], ["4000.1", 10115], ["4000", 501]):
        book.active.append(row)
    for cell in book.active["B"]:
        cell.number_format = "00000"
    book.save(path)
    loader.loads(pandas.DataFrame({"account": ["4000.10", "4000.1", "4000"], "zip": ["02134", "10115", "00501"]}), path)


def long_items(loader: Loader) -> None:
    """A refusal that names the part comes from the scan before the part is read."""
    plain, path = loader.folder / "plain.xlsx", loader.folder / "t.xlsx"
    orders().to_excel(plain, index=False, engine="xlsxwriter")
    for name, start in [
        ("xl/sharedStrings.xml", b"<t>"),
        ("xl/worksheets/sheet1.xml", b"<v>"),
        ("xl/worksheets/sheet1.xml", b'<row r="'),
        ("xl/styles.xml", b'<name val="'),
        ("xl/workbook.xml", b'<sheet name="'),
    ]:
        # The random digits keep the part below the limit on its ratio.
        filling = b"".join(os.urandom(2048).hex().encode().ljust(1 << 20, b"0") for _ in range(LONG_MIB))
        with zipfile.ZipFile(plain) as source, zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as target:
            for member in source.namelist():
                content = source.read(member)
                target.writestr(member, content.replace(start, start + filling, 1) if member == name else content)
        loader.refuses([name, "longer than 64 MiB"], path)


def workbooks(args: argparse.Namespace) -> str:
    cells = (usual_types, times_and_dates_from_1904, formulas, numbers_beside_texts_with_decimal_commas, codes)
    rows = (table_below_a_title, merged_groups, unlabelled_sum)
    return run_cases(args, *cells, *rows, several_sheets, empty_sheets, hidden_sheet, long_items)
