//! Loads of several files: folders of table formats, files with different columns or types, and the options for loading again.

use std::sync::Arc;

use anyhow::Result;
use arrow::array::{ArrayRef, Float64Array, Int32Array, Int64Array, RecordBatch};
use arrow::datatypes::{DataType, Field, Schema};
use arrow::json::ReaderBuilder;
use clap::Parser;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::Command;
use crate::load::archive::tests::zipped;
use crate::load::plan::Plan;
use crate::load::progress::Progress;
use crate::load::{parquet_file, source};

/// A temporary folder of files.
struct Files(TempDir);

impl Files {
    fn new() -> Result<Files> {
        Ok(Files(tempfile::tempdir()?))
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) -> Result<()> {
        let path = self.0.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap_or(self.0.path()))?;
        Ok(std::fs::write(path, bytes)?)
    }

    fn write_column(&self, name: &str, values: ArrayRef) -> Result<()> {
        self.write(name, parquet_file::encode(&RecordBatch::try_from_iter([("id", values)])?)?)
    }

    /// Writes a Parquet file with one row and the column `id`.
    fn write_part(&self, name: &str) -> Result<()> {
        self.write_column(name, Arc::new(Int64Array::from(vec![1])))
    }

    /// Writes a commit of the Delta Lake table `t`.
    fn commit(&self, version: u64, actions: &[Value]) -> Result<()> {
        let lines: Vec<String> = actions.iter().map(Value::to_string).collect();
        self.write(&format!("t/_delta_log/{version:020}.json"), lines.join("\n"))
    }

    /// Plans a load, and returns its error, or the new table's columns and each file with its folders' values, joined by ` / `. An
    /// argument that begins with `@` is a path in this folder.
    fn outcome(&self, arguments: &str) -> String {
        let prefix = format!("{}/", self.0.path().display());
        let run = || -> Result<String> {
            let words = arguments.split(' ').map(|word| word.replace('@', &prefix));
            let args = Command::try_parse_from(std::iter::once("load".to_string()).chain(words))?.args;
            let progress = Progress::hidden();
            let plan = Plan::new("t".into(), None, source::find(&args, &progress, &mut vec![])?, &args, &progress)?;
            let create = plan.create.clone().unwrap_or_default();
            let mut parts = vec![create.replace("CREATE TABLE t (\n    ", "").replace("\n   ", "").replace("\n)", "").replace('"', "")];
            for input in &plan.inputs {
                let mut words = vec![input.source.name.clone()];
                words.extend(input.folders.iter().map(|(_, folder)| format!("[{}]", folder.cell().text())));
                parts.push(words.join(" "));
            }
            Ok(parts.join(" / "))
        };
        run().unwrap_or_else(|error| format!("{error:#}")).replace(&prefix, "")
    }

    #[track_caller]
    fn refuses(&self, arguments: &str, cause: &str) {
        let found = self.outcome(arguments);
        assert!(found.contains(cause), "{arguments}: expected {cause:?}, found {found}");
    }
}

fn protocol(features: &[&str]) -> Value {
    json!({"protocol": {"minReaderVersion": 3, "minWriterVersion": 7, "readerFeatures": features}})
}

fn metadata(columns: &[(&str, &str)], partition: &[&str]) -> Value {
    let fields: Vec<Value> = columns.iter().map(|(name, kind)| json!({"name": name, "type": kind})).collect();
    let schema = json!({"type": "struct", "fields": fields}).to_string();
    json!({"metaData": {"schemaString": schema, "partitionColumns": partition, "configuration": {}}})
}

fn add(path: &str) -> Value {
    json!({"add": {"path": path, "partitionValues": {}}})
}

fn remove(path: &str) -> Value {
    json!({"remove": {"path": path}})
}

/// Returns a Delta Lake table `t`, whose second commit has replaced the file `a` by `b`.
fn updated_table() -> Result<Files> {
    let files = Files::new()?;
    files.write_part("t/a.parquet")?;
    files.write_part("t/b.parquet")?;
    files.commit(0, &[protocol(&["deletionVectors"]), metadata(&[("id", "long")], &[]), add("a.parquet")])?;
    files.commit(1, &[json!({"commitInfo": {"operation": "UPDATE"}}), add("b.parquet"), remove("a.parquet")])?;
    Ok(files)
}

#[test]
fn a_delta_table_gives_only_its_current_files() -> Result<()> {
    let files = updated_table()?;
    for arguments in ["@t", "@t/", "@t/b*"] {
        assert_eq!(files.outcome(arguments), "id bigint / t/b.parquet");
    }
    assert_eq!(files.outcome("@t/a.parquet"), "id bigint / t/a.parquet");
    for arguments in ["@", "@t/*.parquet", "@t/**/*", "@t/_delta_log @t/a.parquet @t/b.parquet"] {
        files.refuses(arguments, "\"a.parquet\" is no current file of the Delta Lake table");
        assert_eq!(files.outcome(&format!("{arguments} --ignore-log")), "id bigint / t/a.parquet / t/b.parquet");
    }
    files.commit(2, &[remove("b.parquet")])?;
    files.refuses("@t", "has no rows");
    files.write("z.zip", zipped(&[("t/_delta_log/0.json", "{}"), ("t/a.csv", "id\n1")]))?;
    files.refuses("@z.zip", "unpack it");
    Ok(())
}

#[test]
fn the_log_gives_the_order_of_columns_and_the_values_and_types_of_partitions() -> Result<()> {
    let files = Files::new()?;
    files.write_part("t/code=a%20b/0.parquet")?;
    files.write_part("t/x7/1.parquet")?;
    let columns = [("code", "string"), ("id", "long"), ("n", "integer"), ("later", "decimal(5,2)")];
    let first = json!({"add": {"path": "code=a%2520b/0.parquet", "partitionValues": {"code": "a b", "n": null}}});
    let second = json!({"add": {"path": "x7/1.parquet", "partitionValues": {"code": "7", "n": "5"}}});
    files.commit(0, &[protocol(&[]), metadata(&columns, &["code", "n"]), first, second])?;
    let created = "code text, id bigint, n integer, later numeric(5,2)";
    assert_eq!(files.outcome("@t"), format!("{created} / t/code=a%20b/0.parquet [a b] [] / t/x7/1.parquet [7] [5]"));
    assert_eq!(files.outcome("@t --no-folder-columns"), "id bigint, later numeric(5,2) / t/code=a%20b/0.parquet / t/x7/1.parquet");
    Ok(())
}

/// Encodes actions as a file of a checkpoint.
fn checkpoint(actions: &[Value]) -> Result<Vec<u8>> {
    let text = |name: &str| Field::new(name, DataType::Utf8, true);
    let values = Field::new_map("partitionValues", "key_value", Field::new("key", DataType::Utf8, false), text("value"), false, true);
    let schema = Schema::new(vec![
        Field::new_struct("add", vec![text("path"), values], true),
        Field::new_struct("remove", vec![text("path")], true),
        Field::new_struct("metaData", vec![text("schemaString"), Field::new_list("partitionColumns", text("element"), true)], true),
        Field::new_struct("protocol", vec![Field::new("minReaderVersion", DataType::Int32, true)], true),
    ]);
    let lines: Vec<String> = actions.iter().map(Value::to_string).collect();
    let lines = lines.join("\n");
    let batches = ReaderBuilder::new(Arc::new(schema)).build(lines.as_bytes())?.collect::<Result<Vec<_>, _>>()?;
    Ok(parquet_file::encode(&batches[0])?.to_vec())
}

#[test]
fn a_complete_checkpoint_stands_for_the_commits_before_it() -> Result<()> {
    let files = Files::new()?;
    for name in ["a", "b", "c", "d"] {
        files.write_part(&format!("t/{name}.parquet"))?;
    }
    let add_in = |path: &str, code: &str| json!({"add": {"path": path, "partitionValues": {"code": code}}});
    let start = [protocol(&[]), metadata(&[("id", "long"), ("code", "string")], &["code"]), remove("a.parquet")];
    let part = |number: u32| format!("t/_delta_log/{:020}.checkpoint.{number:010}.{:010}.parquet", 5, 2);
    files.commit(6, &[remove("b.parquet"), add_in("d.parquet", "z")])?;
    files.write(&part(1), checkpoint(&start)?)?;
    files.refuses("@t", "its log lacks commit 0");
    files.write(&part(2), checkpoint(&[add_in("b.parquet", "x"), add_in("c.parquet", "y")])?)?;
    assert_eq!(files.outcome("@t"), "id bigint, code text / t/c.parquet [y] / t/d.parquet [z]");
    files.commit(8, &[add_in("a.parquet", "w")])?;
    files.refuses("@t", "its log lacks commit 7");
    let whole = [start[0].clone(), start[1].clone(), add_in("a.parquet", "w")];
    files.write(&format!("t/_delta_log/{:020}.checkpoint.parquet", 8), checkpoint(&whole)?)?;
    assert_eq!(files.outcome("@t"), "id bigint, code text / t/a.parquet [w]");
    Ok(())
}

#[test]
fn what_a_delta_table_needs_beyond_its_files_is_refused() -> Result<()> {
    let files = updated_table()?;
    let mut mapped = metadata(&[("id", "long")], &[]);
    mapped["metaData"]["configuration"] = json!({"delta.columnMapping.mode": "name"});
    let with_vector = json!({"add": {"path": "b.parquet", "deletionVector": {"storageType": "u", "cardinality": 1}}});
    for (actions, cause) in [
        (vec![with_vector, remove("b.parquet")], "\"b.parquet\" has a deletion vector"),
        (vec![mapped], "column mapping"),
        (vec![protocol(&["catalogManaged"])], "the reader feature \"catalogManaged\""),
        (vec![json!({"protocol": {"minReaderVersion": 4}})], "a reader of version 4"),
        (vec![metadata(&[("id", "variant")], &[])], "the type \"variant\" is not read"),
        (vec![metadata(&[("id", "decimal(1,1), b int check(true)")], &[])], "column \"id\""),
        (vec![json!({"add": 5})], "damaged"),
    ] {
        files.commit(2, &actions)?;
        files.refuses("@t", cause);
        files.refuses("@t/b*", "--ignore-log");
    }
    Ok(())
}

#[test]
fn no_path_in_a_log_leaves_the_folder() -> Result<()> {
    let files = updated_table()?;
    files.write_part("other/x.parquet")?;
    let absolute = format!("{}/other/x.parquet", files.0.path().display());
    let url = format!("file://{absolute}");
    for path in ["../other/x.parquet", "%2E%2E%2Fother/x.parquet", "k=1/../../other/x.parquet", absolute.as_str(), url.as_str()] {
        files.commit(2, &[add(path)])?;
        files.refuses("@t", "only paths inside its folder are read");
    }
    files.commit(2, &[add("link/x.parquet")])?;
    files.refuses("@t", "is incomplete");
    std::os::unix::fs::symlink("../other", files.0.path().join("t/link"))?;
    files.refuses("@t", "a link leads out of that folder");
    Ok(())
}

#[test]
fn iceberg_and_hudi_tables_are_refused() -> Result<()> {
    for (log, format) in [("metadata/00001-a.metadata.json", "Iceberg"), ("metadata/v1.metadata.json", "Iceberg"), (".hoodie/a", "Hudi")] {
        let files = Files::new()?;
        files.write_part("t/data/a.parquet")?;
        files.write(&format!("t/{log}"), "{}")?;
        for arguments in ["@t", "@t/data", "@t/data/*.parquet"] {
            files.refuses(arguments, &format!("cannot load the {format} table"));
            assert_eq!(files.outcome(&format!("{arguments} --ignore-log")), "id bigint / t/data/a.parquet");
        }
    }
    Ok(())
}

#[test]
fn files_that_each_have_their_own_columns_are_one_table_only_on_request() -> Result<()> {
    let files = Files::new()?;
    files.write("shop/it's.csv", "id,name\n1,Ann")?;
    files.write("shop/orders/1.csv", "id,amount\n1,5")?;
    files.write("shop/orders/2.csv", "amount,id\n6,2")?;
    files.refuses("@shop", "shop/it's.csv has the column \"name\" and shop/orders/1.csv has \"amount\", and each lacks the other's");
    files.refuses("@shop", "\n    quire load 'shop/it'\\''s.csv' --table it_s\n    quire load shop/orders --table orders");
    files.refuses("@shop/**/*.csv", "\n    quire load shop/orders/1.csv shop/orders/2.csv --table _1");
    assert!(files.outcome("@shop --one-table").starts_with("id bigint, name text, amount bigint / "));
    files.write("shop/orders/3.csv", "id,amount,tax\n3,7,1")?;
    assert!(files.outcome("@shop/orders").starts_with("id bigint, amount bigint, tax bigint / "));
    Ok(())
}

#[test]
fn the_values_decide_between_integers_and_floats() -> Result<()> {
    const LARGE: i64 = (1 << 53) + 1;
    for (integer, float, expected) in [
        (LARGE, 2.0, "id bigint / "),
        (1, 2.5, "id double precision / "),
        (1, f64::NAN, "id double precision / "),
        (1, 1e19, "id double precision / "),
        (LARGE, 2.5, "column \"id\" has integers in t/a that double precision may round, and floats in t/b"),
    ] {
        let files = Files::new()?;
        files.write_column("t/a", Arc::new(Int64Array::from(vec![integer])))?;
        files.write_column("t/b", Arc::new(Float64Array::from(vec![None, Some(float)])))?;
        files.write_column("t/c", Arc::new(Int32Array::from(vec![3])))?;
        let found = files.outcome("@t");
        assert!(found.starts_with(expected), "{integer} and {float}: {found}");
        assert!(files.outcome("@t --type id=float8").starts_with("id float8 / "));
    }
    Ok(())
}

#[test]
fn an_option_may_not_skip_every_row() -> Result<()> {
    let files = Files::new()?;
    files.write("full", "id,name\n1,Ann\n4,Bo\n9,Cy\n")?;
    for (file, option) in
        [("id,name\n1\n2\n", "--skip-footer 2"), ("id,name\nTotal,1\n", "--totals skip"), ("id,name\n,\n", "--empty-rows skip")]
    {
        files.write("skipped", file)?;
        files.refuses(&format!("@skipped --header yes --separator , {option}"), "no row is left");
        assert!(files.outcome(&format!("@skipped @full --header yes --separator , {option}")).ends_with(" / skipped / full"));
    }
    files.write("empty", "id,name\n")?;
    assert_eq!(files.outcome("@empty --header yes --empty-rows skip"), "id text, name text / empty");
    Ok(())
}

#[test]
fn a_new_table_gets_the_key_of_a_merge() -> Result<()> {
    let files = Files::new()?;
    files.write("t", "id,sku\n1,a")?;
    assert_eq!(files.outcome("@t --merge --key SKU"), "id bigint, sku text, PRIMARY KEY (sku) / t");
    assert_eq!(files.outcome("@t --merge --primary-key id"), "id bigint, sku text, PRIMARY KEY (id) / t");
    assert_eq!(files.outcome("@t --merge --primary-key id --key sku"), "id bigint, sku text NOT NULL, PRIMARY KEY (id), UNIQUE (sku) / t");
    files.refuses("@t --merge", "name the key of --merge with --key");
    files.refuses("@t --merge --replace", "cannot be used with");
    files.refuses("@t --key id", "required");
    Ok(())
}
