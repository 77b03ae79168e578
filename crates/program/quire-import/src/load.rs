//! `quire load`: creates a table for files, or adds to, replaces or merges into its rows ([`modes`]), in one transaction.
//!
//! Every input is first made a text or Parquet file ([`source`]). A first pass reads all files to their ends and decides the columns
//! ([`plan`]). A second pass sends the rows ([`copy`]): text files in COPY's text format, Parquet files as Parquet. Where a guess would
//! change or drop a value, a column or a row, the first pass fails and names the option that decides. The code is synchronous and runs on
//! a thread of its own.

mod alphabets;
mod archive;
mod args;
mod arrow_file;
mod arrow_lengths;
mod bucket;
mod charsets;
mod columns;
mod copy;
mod copy_text;
mod dates;
mod delimited;
mod delta;
mod disk;
mod encoding;
mod folders;
mod footer;
mod header;
mod inference;
mod json_array;
mod json_file;
mod json_frame;
mod json_lines;
mod json_scanner;
mod layout;
mod lines;
mod losses;
mod markers;
mod merge;
mod modes;
mod names;
mod number_codes;
mod numbers;
mod one_table;
mod other_formats;
mod panics;
mod parquet_constants;
mod parquet_file;
mod parquet_footer;
mod parquet_types;
mod parquet_values;
mod plan;
mod progress;
mod quoting;
mod rejects;
mod sample;
mod sequences;
mod skipped_rows;
mod source;
mod spool;
mod survey;
mod table_formats;
#[cfg(test)]
mod tests;
mod text_file;
mod text_numbers;
mod totals;
mod value;
mod vectors;
mod workbook;
mod workbook_parts;

use std::process::ExitCode;

use anyhow::{Context, Result};
use quire_kit::task::{self, wait};
use tokio_postgres::Client;

pub use self::args::LoadArgs;
use self::columns::Column;
use self::modes::Mode;
use self::plan::Plan;
use self::progress::Progress;
use self::source::Source;
use crate::connect::{Server, explained};
use crate::output::{escaped_error, note, say};

/// Runs `quire load`.
pub async fn main_load(args: LoadArgs) -> Result<ExitCode> {
    task::blocking(move || load(&args)).await.map_err(escaped_error)?;
    Ok(ExitCode::SUCCESS)
}

fn load(args: &LoadArgs) -> Result<()> {
    let server = Server::parse(&args.url)?;
    // Connect first, so that a wrong password is reported before a long download.
    let client = if args.dry_run { None } else { Some(wait(server.connect())?) };
    let progress = Progress::new();
    let mut notes = vec![];
    let sources = source::find(args, &progress, &mut notes)?;
    let table = columns::table_name(args, &sources.iter().map(Source::stem).collect::<Vec<_>>(), &mut notes)?;
    let (mut existing, mut has_vectors) = (None, false);
    if let Some(client) = &client {
        check_types(client, args)?;
        existing = existing_columns(client, &table)?;
        let extension = wait(client.query_opt("SELECT 1 FROM pg_catalog.pg_extension WHERE extname = 'vector'", &[]));
        has_vectors = extension.map_err(explained)?.is_some();
    }
    let mut plan = Plan::new(table, existing, sources, args, &progress)?;
    if has_vectors {
        plan.convert_vectors();
    }
    let mode = client.as_ref().map_or(Ok(Mode::Append), |client| Mode::new(client, &plan, args, &mut notes))?;
    progress.clear();
    for note in notes.iter().chain(&plan.notes) {
        note!("note: {note}");
    }
    if let Some(create) = &plan.create {
        say!("{create};");
    }
    if let Some(client) = &client {
        let rows = copy::load(client, &plan, &mode, &progress)?;
        progress.clear();
        say!("loaded {rows} {} into {}", if rows == 1 { "row" } else { "rows" }, plan.table);
    }
    Ok(())
}

/// Checks with the server that each type in `--type` exists, before the files are read.
fn check_types(client: &Client, args: &LoadArgs) -> Result<()> {
    for (column, sql_type) in &args.types {
        let checked = wait(client.query_one("SELECT $1::text::regtype::text", &[sql_type]));
        checked.map_err(explained).with_context(|| format!("--type {column}={sql_type}"))?;
    }
    Ok(())
}

/// Returns the table's columns that COPY can fill, or `None` if the table does not exist. A domain counts as its base type.
fn existing_columns(client: &Client, table: &str) -> Result<Option<Vec<Column>>> {
    let sql = "SELECT attname::text,
                      CASE WHEN typtype = 'd' THEN format_type(typbasetype, typtypmod) ELSE format_type(atttypid, atttypmod) END
               FROM pg_catalog.pg_attribute JOIN pg_catalog.pg_type t ON t.oid = atttypid
               WHERE attrelid = to_regclass($1::text) AND attnum > 0 AND NOT attisdropped AND attgenerated = '' ORDER BY attnum";
    let rows = wait(client.query(sql, &[&table])).map_err(explained)?;
    Ok((!rows.is_empty()).then(|| rows.iter().map(|row| Column::new(row.get(0), Some(row.get(1)))).collect()))
}
