"""dlt_pipelines.py FOLDER copy|follow SNAPSHOT...: a pipeline with a slot and a DuckDB file for each way to make the first copy."""

import sys

import dlt
from pg_replication import init_replication, replication_resource

folder, step, *snapshots = sys.argv[1:]
for name in snapshots:
    pipeline = dlt.pipeline(name, destination=dlt.destinations.duckdb(f"{folder}/{name}.duckdb"), dataset_name="shop")
    if step == "copy":
        data = init_replication(slot_name=name, pub_name=name, schema_name="public", table_names=["customers", "orders"], initial_snapshot=name)
    else:
        data = replication_resource(name, name)
    print(pipeline.run(data))
