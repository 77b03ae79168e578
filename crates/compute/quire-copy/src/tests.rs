#![allow(clippy::unwrap_used)]

use arrow::array::Array;
use arrow::record_batch::RecordBatch;
use proptest::prelude::*;
use quire_error::SqlError;
use quire_types::{ColumnDef, ColumnId, SqlType};
use quire_values::{Style, TimeContext};

use crate::encode::tests::bodies;
use crate::{CopyDecoder, CopyEncoder, CopyFormat, CopyOptions, Header, LogVerbosity, OnError};

fn columns(types: &[SqlType]) -> Vec<ColumnDef> {
    let column = |(i, ty): (usize, &SqlType)| ColumnDef::new(ColumnId(i as u32 + 1), format!("c{i}"), *ty);
    types.iter().enumerate().map(column).collect()
}

fn decode(options: &CopyOptions, types: &[SqlType], data: &[u8], cut: usize) -> Result<RecordBatch, SqlError> {
    let mut decoder = CopyDecoder::new(options.clone(), "t".into(), columns(types), TimeContext::unknown())?;
    for piece in data.chunks(cut.max(1)) {
        decoder.push(piece)?;
    }
    decoder.finish()?;
    Ok(decoder.take())
}

fn show(result: Result<RecordBatch, SqlError>) -> String {
    match result {
        Err(e) => format!("{} {} | {}", e.code, e.message, e.context.as_deref().unwrap_or_default()),
        Ok(batch) => {
            let mut encoder = CopyEncoder::new(
                CopyOptions { null: Some("∅".into()), ..CopyOptions::new(CopyFormat::Text) },
                &batch.schema(),
                Style::default(),
                TimeContext::unknown(),
            )
            .unwrap();
            String::from_utf8(bodies(&encoder.encode(&batch).unwrap()).concat()).unwrap().replace('\t', ",").trim_end().replace('\n', ";")
        }
    }
}

fn check(options: &CopyOptions, types: &[SqlType], cases: &[(&str, &str)]) {
    for (data, expected) in cases {
        for cut in [1, 2, 3, 1000] {
            assert_eq!(&show(decode(options, types, data.as_bytes(), cut)), expected, "{data:?} in pieces of {cut}");
        }
    }
}

const TYPES: [SqlType; 2] = [SqlType::Int4, SqlType::Text];

#[test]
fn skipped_rows_are_told_as_in_postgres() {
    let options =
        CopyOptions { on_error: Some(OnError::Ignore), log_verbosity: LogVerbosity::Verbose, ..CopyOptions::new(CopyFormat::Text) };
    let mut decoder = CopyDecoder::new(options, "t".into(), columns(&TYPES), TimeContext::unknown()).unwrap();
    decoder.push(b"1\ta\nx\tb\n3\tc").unwrap();
    decoder.finish().unwrap();
    assert_eq!(
        decoder.take_notices(),
        [
            "skipping row due to data type incompatibility at line 2 for column \"c0\": \"x\"",
            "1 row was skipped due to data type incompatibility"
        ]
    );
    assert_eq!(show(Ok(decoder.take())), "1,a;3,c");
}

#[test]
fn text_is_read_as_in_postgres() {
    check(
        &CopyOptions::new(CopyFormat::Text),
        &TYPES,
        &[
            ("1\ta\n2\tb\n", "1,a;2,b"),
            ("1\ta\r\n2\t\\N", "1,a;2,∅"),
            ("\\N\t\\x41\\102\\tx\n", "∅,AB\\tx"),
            ("1\ta\\\nb\n", "1,a\\nb"),
            ("1\ta\n\\.\nrubbish", "1,a"),
            ("1\n", "22P04 missing data for column \"c1\" | COPY t, line 1: \"1\""),
            ("1\ta\n2\tb\tc\n", "22P04 extra data after last expected column | COPY t, line 2: \"2\tb\tc\""),
            ("1\ta\nx\tb\n", "22P02 invalid input syntax for type integer: \"x\" | COPY t, line 2, column c0: \"x\""),
            ("1\ta\rb\n", "22P04 literal newline found in data | COPY t, line 2"),
        ],
    );
}

#[test]
fn dates_and_times_are_read_where_the_session_is() {
    let time_context = TimeContext::new("Asia/Tokyo", 1_719_810_367_000_000);
    let types = [SqlType::Timestamptz, SqlType::Date];
    let mut decoder = CopyDecoder::new(CopyOptions::new(CopyFormat::Text), "t".into(), columns(&types), time_context).unwrap();
    decoder.push(b"now\ttoday\n2024-01-01 12:00\ttomorrow\n").map_err(SqlError::from).unwrap();
    assert_eq!(show(Ok(decoder.take())), "2024-07-01 05:06:07+00,2024-07-01;2024-01-01 03:00:00+00,2024-07-02");
}

#[test]
fn csv_is_read_as_in_postgres() {
    let csv = CopyOptions::new(CopyFormat::Csv);
    check(
        &csv,
        &TYPES,
        &[
            ("1,a\n2,\n3,\"\"\n", "1,a;2,∅;3,"),
            ("1,\"a,\"\"b\"\"\nc\"\r\n", "1,a,\"b\"\\nc"),
            ("1,x\"y\"z", "1,xyz"),
            ("1,\"a\n", "22P04 unterminated CSV quoted field | COPY t, line 1: \"1,\"a\n\""),
            ("1,a\n2,b,c\n", "22P04 extra data after last expected column | COPY t, line 2: \"2,b,c\""),
            (
                "99999999999,a\n",
                "22003 value \"99999999999\" is out of range for type integer | COPY t, line 1, column c0: \"99999999999\"",
            ),
        ]
        .map(|(a, b)| (a, b)),
    );
    let piped = CopyOptions {
        header: Header::Present,
        delimiter: Some('|'),
        escape: Some('\\'),
        null: Some("NULL".into()),
        force_not_null: vec!["c1".into()],
        ..csv
    };
    check(&piped, &TYPES, &[("id|name\nNULL|NULL\n5|\"a\\\"|b\"\n", "∅,NULL;5,a\"|b")]);
}

#[test]
fn bad_bytes_and_options_are_said() {
    let bad = decode(&CopyOptions::new(CopyFormat::Csv), &TYPES, b"1,\xff\n", 100).unwrap_err();
    assert_eq!((bad.code, bad.context.as_deref()), ("22021", Some("COPY t, line 1")));
    let nul = decode(&CopyOptions::new(CopyFormat::Csv), &TYPES, b"1,a\0b\n", 100).unwrap_err();
    assert_eq!(nul.code, "22021");
    let code = |o: CopyOptions| CopyDecoder::new(o, "t".into(), columns(&TYPES), TimeContext::unknown()).err().map(|e| e.code);
    assert_eq!(code(CopyOptions { quote: Some('\''), ..CopyOptions::new(CopyFormat::Text) }), Some("0A000"));
    assert_eq!(code(CopyOptions { delimiter: Some('"'), ..CopyOptions::new(CopyFormat::Csv) }), Some("22023"));
    assert_eq!(code(CopyOptions { force_null: vec!["nope".into()], ..CopyOptions::new(CopyFormat::Csv) }), Some("42703"));
    assert_eq!(code(CopyOptions { header: Header::Present, ..CopyOptions::new(CopyFormat::Binary) }), Some("42601"));
    for data in [&b"PGCOPY?"[..], b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0\0\x05", b"not a binary copy at all"] {
        assert_eq!(decode(&CopyOptions::new(CopyFormat::Binary), &TYPES, data, 4).unwrap_err().code, "22P04");
    }
}

#[test]
fn binary_data_may_lack_the_mark_of_its_end_and_nothing_else() {
    const HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
    const TUPLE: &[u8] = b"\0\x02\0\0\0\x04\0\0\0\x05\0\0\0\x01a";
    for (parts, expected) in [
        (&[HEADER, TUPLE, b"\xff\xff"][..], "5,a"),
        (&[HEADER, TUPLE], "5,a"),
        (&[HEADER, TUPLE, b"\xff\xff", TUPLE], "22P04 received copy data after EOF marker | COPY t, line 2"),
        (&[HEADER, &TUPLE[..14]], "22P04 unexpected EOF in COPY data | COPY t, line 1, column c1"),
        (&[&HEADER[..15]], "22P04 invalid COPY file header (missing length) | COPY t, line 1"),
        (&[&HEADER[..11], b"\0\x01\0\0\0\0\0\0", TUPLE], "22P04 invalid COPY file header (WITH OIDS) | COPY t, line 1"),
    ] {
        for cut in [1, 3, 1000] {
            assert_eq!(show(decode(&CopyOptions::new(CopyFormat::Binary), &TYPES, &parts.concat(), cut)), expected, "in pieces of {cut}");
        }
    }
}

/// Checks that decoding many COPY lines at once gives the same rows and first error as decoding line by line. The reference is data that
/// arrives byte by byte, which is never decoded in blocks.
#[test]
fn blocks_give_the_rows_and_the_first_error_that_single_lines_give() {
    // Each type with valid values, and with invalid or unusual ones.
    let kinds = [
        (SqlType::Varchar(Some(4)), "a;;ab ;éééé;\"a\";\"\";\\N;a\"b\";\"\"\"\";abcd  ", "abcde;\\.;\"a;a\0;\"a\nb\";\"a,b\";a\\"),
        (SqlType::Int2, "0;-0;7;-32768;32767;007;+1; 2", "32768;-;1.0;;\\N;\"5\";1,2;1\t2"),
        (SqlType::Int8, "1;-999999999999999999;9223372036854775807", "9223372036854775808;--1;1:;;\\N;1\n"),
        (SqlType::Numeric { precision: 5, scale: 2 }, "1;-0.5;999.99;12.;.5;1.005;0001;1e1", "1000;999.995;.;-;1.2.;1.x;;\\N"),
        (SqlType::Date, "2024-02-29;0001-01-01;9999-12-31;1970-1-1", "2023-02-29;0000-01-01;2024-13-01;2024-04-31;2024-01-00"),
        (SqlType::Char(3), "a;abc;a ;ééé;;\\N", "abcd;a\r;~;\"a\"b"),
    ];
    let types = kinds.map(|(ty, _, _)| ty);
    let mut draws = 0u64;
    let mut draw = |below: usize| {
        draws += 1;
        quire_types::page_checksum(&draws.to_le_bytes()) as usize % below
    };
    let mut failures = 0;
    for case in 0..120 {
        let (format, delimiter) = [(CopyFormat::Csv, ","), (CopyFormat::Text, "\t")][case % 2];
        let mut data = String::new();
        for line in 0..32 {
            let fields = kinds.map(|(_, good, odd)| {
                let values: Vec<&str> = if line > 20 && draw(40) == 0 { odd } else { good }.split(';').collect();
                values[draw(values.len())]
            });
            data += &fields.join(delimiter);
            data += ["\n", "\r\n", "\r"][case % 3];
        }
        let data: Vec<u8> = data.bytes().map(|byte| if byte == b'~' { 0xff } else { byte }).collect();
        let read = |cut| {
            decode(&CopyOptions::new(format), &types, &data, cut)
                .map_err(SqlError::into_fields)
                .map_err(|error| (error.code, error.message, error.context))
        };
        let expected = read(1);
        assert_eq!(read(100 + draw(2000)), expected, "{:?}", String::from_utf8_lossy(&data));
        failures += usize::from(expected.is_err());
    }
    assert!((10..110).contains(&failures), "{failures}");
}

#[test]
fn lines_are_counted_through_full_blocks() {
    let (csv, data) = (CopyOptions::new(CopyFormat::Csv), (0..5000).map(|i| format!("{i},a")).collect::<Vec<_>>().join("\n"));
    assert_eq!(show(decode(&csv, &TYPES, data.as_bytes(), usize::MAX)), data.replace('\n', ";"));
    let error = decode(&csv, &TYPES, data.replace("4900", "x").as_bytes(), usize::MAX).unwrap_err();
    assert_eq!(error.context.as_deref(), Some("COPY t, line 4901, column c0: \"x\""));
}

proptest! {
    #[test]
    fn every_format_reads_back_what_it_wrote(
        rows in prop::collection::vec((any::<Option<i32>>(), prop::option::of("[a-c,\"\\\\\t\n\r|é]{0,8}"), any::<Option<bool>>()), 0..30),
        cut in 1usize..50,
        format in 0usize..3,
    ) {
        let types = [SqlType::Int4, SqlType::Text, SqlType::Bool];
        let mut builders: Vec<_> = types.iter().map(|t| quire_values::ColumnBuilder::new(*t)).collect();
        for (int, text, bool) in &rows {
            for (builder, value) in builders.iter_mut().zip([int.map(|v| v.to_string()), text.clone(), bool.map(|v| v.to_string())]) {
                match value { Some(v) => builder.append_text(&v, &TimeContext::unknown()).unwrap(), None => builder.append_null() }
            }
        }
        let arrays: Vec<_> = builders.iter_mut().map(|b| b.finish()).collect();
        let fields: Vec<_> = columns(&types).iter().map(|c| c.ty.field(&c.name, true)).collect();
        let batch = RecordBatch::try_new(std::sync::Arc::new(arrow::datatypes::Schema::new(fields)), arrays).unwrap();
        let options = CopyOptions::new([CopyFormat::Text, CopyFormat::Csv, CopyFormat::Binary][format]);
        let mut encoder = CopyEncoder::new(options.clone(), &batch.schema(), Style::default(), TimeContext::unknown()).unwrap();
        let mut data = bodies(&encoder.header().unwrap()).concat();
        data.extend_from_slice(&bodies(&encoder.encode(&batch).unwrap()).concat());
        data.extend_from_slice(&bodies(&encoder.finish().unwrap()).concat());
        let back = decode(&options, &types, &data, cut).unwrap();
        prop_assert_eq!(back.num_rows(), rows.len());
        for i in 0..3 {
            prop_assert_eq!(back.column(i).to_data(), batch.column(i).to_data());
        }
    }
}
