//! Decides a new column's type from the types that it has in several Parquet files.

use anyhow::{Context, Result, bail, ensure};

use super::columns::Column;
use super::parquet_file::{self, ParquetFile};
use super::parquet_values;
use super::plan::Input;

const INTEGERS: &[&str] = &["smallint", "integer", "bigint"];
const FLOATS: &[&str] = &["real", "double precision"];

/// Returns the type that holds the values of all Parquet files for the table's column `index`, or `None` if no such file has a type for it.
pub(super) fn common(column: &Column, index: usize, inputs: &[Input], notes: &mut Vec<String>) -> Result<Option<String>> {
    let mut widest: Option<&str> = None;
    for (here, file) in &column.parquet_types {
        let before = widest.unwrap_or(here.as_str());
        widest = parquet_file::wider(before, here);
        if widest.is_none() {
            let is_number = |sql_type: &str| INTEGERS.contains(&sql_type) || FLOATS.contains(&sql_type);
            let are_numbers = column.parquet_types.iter().all(|(sql_type, _)| is_number(sql_type));
            ensure!(are_numbers, "{file}: column {:?} is {here} here and {before} in an earlier file: give --type", column.name);
            return Ok(Some(of_integers_and_floats(&column.name, index, inputs, notes)?.into()));
        }
    }
    Ok(widest.map(String::from))
}

/// Chooses by its values the type of a column that has integers in some files and floats in others. pandas writes integers as floats in a
/// part that has a NULL.
fn of_integers_and_floats(name: &str, index: usize, inputs: &[Input], notes: &mut Vec<String>) -> Result<&'static str> {
    let Some(with_floats) = first_inexact(FLOATS, index, inputs)? else {
        notes.push(format!("column {name:?} is bigint: some files store it as floats, but all their values are whole numbers"));
        return Ok("bigint");
    };
    if let Some(with_integers) = first_inexact(INTEGERS, index, inputs)? {
        bail!(
            "column {name:?} has integers in {with_integers} that double precision may round, and floats in {with_floats} that have \
             decimals or may be rounded already: give --type COLUMN=bigint or --type COLUMN=float8"
        );
    }
    notes.push(format!("column {name:?} is double precision, as in {with_floats}, though some files store it as integers"));
    Ok("double precision")
}

/// Returns the name of the first file in which the column has one of these `types`, and a value that is no integer that a double keeps.
fn first_inexact<'a>(types: &[&str], index: usize, inputs: &'a [Input]) -> Result<Option<&'a str>> {
    for input in inputs {
        let Some(at) = input.indexes.iter().position(|other| *other == index) else { continue };
        let name = input.source.name.as_str();
        let file = ParquetFile::open(input.source.stored()?).with_context(|| name.to_string())?;
        let sql_type = file.columns().nth(at).and_then(|(_, sql_type)| sql_type);
        if sql_type.is_some_and(|sql_type| types.contains(&sql_type.as_str()))
            && !parquet_values::are_exact_integers(&file, at).with_context(|| format!("{name}: the file is damaged"))?
        {
            return Ok(Some(name));
        }
    }
    Ok(None)
}
