"""JSON files other than JSON Lines and arrays of objects, and formats that are only named."""

import argparse
import json

import pandas

from .loader import Loader, orders, run_cases


def orients_of_pandas(loader: Loader) -> None:
    path = loader.folder / "t.json"
    for indent in (0, 2):
        for orient in ("columns", "index", "split"):
            orders().to_json(path, orient=orient, indent=indent, double_precision=3)
            loader.loads(orders(), path)
        orders().to_json(path, orient="table", indent=indent, double_precision=3)
        loader.loads(orders().reset_index(), path)
        orders().to_json(path, orient="values", indent=indent, double_precision=3)
        loader.loads(orders(), path, names=["column1", "column2", "column3", "column4"])


def labelled_rows(loader: Loader) -> None:
    path = loader.folder / "t.json"
    frame = orders().set_index("id")
    for orient in ("columns", "index"):
        frame.to_json(path, orient=orient, double_precision=3)
        loader.refuses([f"--json-object {orient}"], path)
        loader.loads(frame.reset_index(names="row_name"), path, "--json-object", orient)


def indented_objects(loader: Loader) -> None:
    rows = [{"id": 1, "place": {"city": "Köln"}}, {"id": 2, "place": None}]
    loader.loads(pandas.DataFrame(rows), loader.write("t.json", "\n".join(json.dumps(row, indent=2) for row in rows)))


def geojson(loader: Loader) -> None:
    point = {"type": "Point", "coordinates": [7.1, 50.7]}
    features = [{"type": "Feature", "properties": {"city": city}, "geometry": point} for city in ("Bonn", "Beuel")]
    expected = pandas.DataFrame({"city": ["Bonn", "Beuel"], "geometry": [point, point]})
    for indent in (None, 2):
        loader.loads(expected, loader.write("t.geojson", json.dumps({"type": "FeatureCollection", "features": features}, indent=indent)))


def orc(loader: Loader) -> None:
    """The conversion that the refusal advises must work."""
    path = loader.folder / "t.orc"
    orders().to_orc(path)
    loader.refuses(["ORC", "pandas.read_orc(FILE).to_parquet(NEW)"], path)
    pandas.read_orc(path).to_parquet(loader.folder / "t.parquet")
    loader.loads(orders(), "t.parquet")


def shapes(args: argparse.Namespace) -> str:
    return run_cases(args, orients_of_pandas, labelled_rows, indented_objects, geojson, orc)
