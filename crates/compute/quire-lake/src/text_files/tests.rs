//! Files from their bytes to their rows, in pieces of several sizes.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use arrow::array::{Array, RecordBatch};
use quire_error::SqlError;
use quire_types::{ColumnDef, ColumnId, SqlType};
use quire_values::{TimeContext, write_text};

use super::inference::{Sample, Sampler};
use super::rows::{FileRows, Layout};
use super::{TextFormat, TextOptions, column_names};

fn pieces(data: &[u8], cut: usize) -> impl Iterator<Item = Option<&[u8]>> {
    data.chunks(cut).map(Some).chain([None])
}

fn infer(options: &TextOptions, data: &[u8], cut: usize) -> Result<Vec<(String, SqlType)>, SqlError> {
    let mut sampler = Sampler::new("f", options)?;
    pieces(data, cut).try_for_each(|piece| sampler.push(piece))?;
    Sample::columns_of(vec![sampler.finish()?], "f")
}

fn show_row(batch: &RecordBatch, columns: &[(String, SqlType)], row: usize) -> String {
    let mut values = vec![];
    for (array, (_, ty)) in batch.columns().iter().zip(columns) {
        let mut text = vec![];
        if array.is_null(row) {
            text.push(b'~');
        } else {
            write_text(array, row, *ty, &mut text);
        }
        values.push(String::from_utf8(text).unwrap());
    }
    values.join("|")
}

fn read(options: &TextOptions, columns: &[(String, SqlType)], data: &[u8], cut: usize) -> Result<Vec<String>, SqlError> {
    let defs = columns.iter().zip(1..).map(|((name, ty), id)| ColumnDef::new(ColumnId(id), name.clone(), *ty)).collect();
    let layout = Arc::new(Layout::new(options.clone(), defs, &[], TimeContext::new("UTC", 0)));
    let all: Vec<usize> = (0..columns.len()).collect();
    let mut file = FileRows::new(layout.clone(), "f", &all, layout.schema())?;
    let mut rows = vec![];
    for piece in pieces(data, cut) {
        file.push(piece)?;
        while let Some(batch) = file.next_batch()? {
            rows.extend((0..batch.num_rows()).map(|row| show_row(&batch, columns, row)));
        }
    }
    Ok(rows)
}

/// Infers the columns from `sample` and reads `data`. Expects the names and then the rows, or the error's reason.
fn check_later(format: TextFormat, sample: &[u8], data: &[u8], expected: &str) {
    let options = TextOptions { format, has_all_columns: true, ..TextOptions::default() };
    for cut in [1, 3, 1 << 20] {
        let found = infer(&options, sample, cut).and_then(|columns| {
            let names: Vec<&str> = columns.iter().map(|(name, _)| name.as_str()).collect();
            Ok(format!("{}: {}", names.join("|"), read(&options, &columns, data, cut)?.join(" ")))
        });
        let found = found.unwrap_or_else(|error| error.message.replace("cannot read file \"f\": ", ""));
        assert_eq!(found, expected, "{:?} in pieces of {cut}", String::from_utf8_lossy(data));
    }
}

fn check(format: TextFormat, cases: &[(&[u8], &str)]) {
    cases.iter().for_each(|(data, expected)| check_later(format, data, data, expected));
}

#[test]
fn csv_is_read_as_people_save_it() {
    let cases: &[(&[u8], &str)] = &[
        (b"Id,Name\n1,Ann\n2,\n", "id|name: 1|Ann 2|~"),
        (b"\xef\xbb\xbfid;name\r\n1;\"a;\r\nb\"\r\n\r\n\r\n", "id|name: 1|a;\r\nb"),
        (b"\xff\xfea\0\t\0b\0\n\0x\0\t\0\xe9\0", "a|b: x|é"),
        (b"a;b\nx;1,5\n", "a|b: x|1,5"),
        (b",a,a,A\nw,x,y,z\n", "column1|a|a_2|A: w|x|y|z"),
        (b"\"a\",\"b\"\n\"1\",\"\"\n\"\",\"x\"\n", "a|b: 1| ~|x"),
        (b"a\n1\n\n2\n", "a: 1 ~ 2"),
        (b"a,b\n", "a|b: "),
    ];
    check(TextFormat::Csv, cases);
}

#[test]
fn a_doubtful_csv_file_names_the_cause() {
    let cases: &[(&[u8], &str)] = &[
        (b"\n", "it shows no columns"),
        (b"a,b;c\nx,y;z\n", "both ',' and ';' could be the delimiter"),
        (b"Sales\na;b\n1;2\n", "line 1 has one field, but later lines have several, separated by ';'"),
        (b"Sales,,\na,b,c\n", "line 1 has too few names to be a header"),
        (b"1,Ann\n2,Bo\n", "line 1 may be a header or a row, since \"1\" looks like the values below it"),
        (b"a,b\n1,2\n3\n", "line 3: missing data for column \"b\""),
        (b"a\nx\n\\.\ny\n", "a line has nothing but \"\\.\""),
    ];
    check(TextFormat::Csv, cases);
}

#[test]
fn types_are_inferred_without_loss() {
    let data = b"a,b,c,d,e,f,g,h\n1,1,007,true,2024-01-01,2024-01-01,2024-01-01T00:00Z,\n2,1.5,8,FALSE,2024-02-30,2024-01-01 10:00,,\n";
    let types: Vec<SqlType> = infer(&TextOptions::default(), data, 7).unwrap().into_iter().map(|(_, ty)| ty).collect();
    let text = SqlType::Text;
    assert_eq!(types, [SqlType::Int8, SqlType::NUMERIC, text, SqlType::Bool, text, SqlType::Timestamp, SqlType::Timestamptz, text]);
}

#[test]
fn a_later_file_is_matched_by_name_and_must_fit() {
    let csv = |data: &[u8], expected: &str| check_later(TextFormat::Csv, b"a,b\n1,x\n", data, expected);
    csv(b"B,a\ny,2\n", "a|b: 2|y");
    csv(b"b\ny\n", "a|b: ~|y");
    csv(b"a,c\n1,2\n", "line 1: unexpected column \"c\"");
    let long = format!("a,b\n{}007,x\n", "1,\"x\ny\"\n".repeat(50));
    csv(long.as_bytes(), "line 102, column \"a\": \"007\" is not of type bigint");
    let json = |data: &[u8], expected: &str| check_later(TextFormat::Json, b"{\"a\": \"2024-01-01\"}", data, expected);
    json(b"{}\n{\"b\": 1}", "line 2: unexpected key \"b\"");
    json(b"{\"a\": \"2024-01-01 10:00\"}", "line 1, column \"a\": \"2024-01-01 10:00\" is not of type date");
}

#[test]
fn json_is_lines_or_one_array() {
    let cases: &[(&[u8], &str)] = &[
        (b"{\"Id\": 1, \"t\": \"}\\\"\"}\r\n\r\n{\"n\": {\"x\":[1]}}", "id|t|n: 1|}\"|~ ~|~|{\"x\": [1]}"),
        (b"\xef\xbb\xbf[\n {\"a\": \"007\"},\n {\"a\": null}\n]\n", "a: 007 ~"),
        (b"{\"a\": 1, \"A\": 2.50}", "a|A: 1|2.50"),
        (b"[{\"a\": 1},\n2]", "line 2: expected a JSON object"),
        (b"[{\"a\": 1}", "line 1: the array does not end"),
        (b"{\"a\": 1}\n{\"a\": 1\n{\"a\": 1}\n", "line 2: the object that begins here does not end"),
        (b"{\"a\": 1}\n{\"a\": x}\n", "line 2: invalid input syntax for type json"),
        (b"{\"a\": 1, \"a\": 2}", "line 1: repeated key \"a\""),
    ];
    check(TextFormat::Json, cases);
}

#[test]
fn listed_columns_must_be_in_the_header() {
    let columns = [("b".to_string(), SqlType::Int4)];
    let options = TextOptions::default();
    assert_eq!(read(&options, &columns, b"a,B\nx,007\n", 2).unwrap(), ["7"]);
    assert!(read(&options, &columns, b"a,c\nx,1\n", 2).unwrap_err().message.ends_with("the header has no column \"b\""));
    assert_eq!(read(&TextOptions { header: Some(false), ..options }, &columns, b"1\n2\n", 2).unwrap(), ["1", "2"]);
}

#[test]
fn long_names_stay_distinct() {
    let long = "n".repeat(70);
    assert_eq!(column_names(&[long.as_str(), long.as_str()]), ["n".repeat(63), format!("{}_2", "n".repeat(61))]);
}
