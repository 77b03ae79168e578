use std::io::Write;
use std::sync::Arc;

use anyhow::Result;
use arrow::array::{ArrayRef, RecordBatch, TimestampNanosecondArray};
use bytes::Bytes;
use clap::Parser;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;

use super::*;

mod books;
mod folders;
mod text;

#[derive(Parser)]
struct Command {
    #[command(flatten)]
    args: LoadArgs,
}

/// Plans a load of the files and describes the result: the new table's columns, the rows that COPY gets with `|` between values, and the
/// notes, all joined by ` / `.
fn outcome(files: &[&[u8]], options: &str, table: &[(&str, &str)]) -> String {
    let directory = tempfile::tempdir().expect("there is a temporary directory");
    let prefix = format!("{}/", directory.path().display());
    let run = || -> Result<String> {
        for (number, bytes) in files.iter().enumerate() {
            std::fs::write(format!("{prefix}f{number}"), bytes)?;
        }
        // A glob that ends with `*` would leave out an empty file.
        let args = Command::try_parse_from(["load", &format!("{prefix}f?")].into_iter().chain(options.split_whitespace()))?.args;
        let columns = table.iter().map(|(name, sql_type)| Column::new(name.to_string(), Some(sql_type.to_string())));
        let (existing, progress) = ((!table.is_empty()).then(|| columns.collect()), Progress::hidden());
        let mut plan = Plan::new("t".into(), existing, source::find(&args, &progress, &mut vec![])?, &args, &progress)?;
        plan.convert_vectors();
        let mut out = plan.create.clone().unwrap_or_default().replace("CREATE TABLE t (\n    ", "").replace("\n   ", "");
        out = out.replace("\n)", "\n").replace('"', "");
        let mut rejected = vec![];
        for input in &plan.inputs {
            if let Some(text) = &input.text {
                let mut reject = |line: u64, text: &str, _: anyhow::Error| {
                    rejected.push(format!("rejected {line}: {}", text.trim_end()));
                    anyhow::Ok(())
                };
                text.read(&input.source, &progress, &mut |row, _| plan.write_row(input, &row, &mut out), &mut reject)?;
            }
        }
        Ok((out + &[rejected, plan.notes].concat().join("\n")).trim_end_matches('\n').replace('\t', "|").replace('\n', " / "))
    };
    run().unwrap_or_else(|error| format!("{error:#}")).replace(&prefix, "")
}

/// Checks the outcome of loading each case. A case is a file, options, and the expected outcome, or its prefix before `…`.
fn check<F: AsRef<[u8]>>(table: &[(&str, &str)], cases: &[(F, &str, &str)]) {
    let mut wrong = vec![];
    for (file, options, expected) in cases {
        let found = outcome(&[file.as_ref()], options, table);
        if !expected.strip_suffix('…').map_or(found == *expected, |start| found.starts_with(start)) {
            wrong
                .push(format!("{:.200} {options}\n  expected {expected}\n  found    {found:.300}", String::from_utf8_lossy(file.as_ref())));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn files_as_people_save_them_load_like_the_clean_one() {
    let files = [
        "a,b\n1,x\n2,y\n",
        "\u{feff}A ;B \r\n1;x\r\n2;y",
        "a\tb\r1\tx\r  \r2\ty\n\n",
        "a|b|\n1|x|\n2|y|\n",
        "a,b\n1,x,\n2,y,\n",
        "a, b\n1, \"x\"\n2, y\n",
        "sep=:\na:b\n1:x\n2:y\n",
        "{\"a\":1,\"b\":\"x\"}\n\n{\"b\":\"y\",\"a\":2}",
    ];
    check(&[], &files.map(|file| (file, "", "a bigint, b text / 1|x / 2|y")));
}

#[test]
fn headers_titles_and_totals() {
    check(
        &[],
        &[
            ("Report,\n,\na,b\n1,2\n", "", "a bigint, b bigint / 1|2 / f0: line 3 is the header…"),
            ("Sales, 2024\na;b\n1;2\n", "", "a bigint, b bigint / 1|2 / f0: line 2 is the header…"),
            ("x,y\na,b\n1,2\n", "--skip 1", "a bigint, b bigint / 1|2"),
            ("1,x\n2,y\n", "", "column1 bigint, column2 text / 1|x / 2|y / f0: line 1 is read as a row…"),
            ("Name,Town\nAnn,Rome\n", "", "name text, town text / Ann|Rome"),
            ("Bob,Oslo\nAnn,Rome\n", "", "f0: line 1 (\"Bob, Oslo\") could be a header or a row…"),
            ("Bob,Oslo\n", "--header no", "column1 text, column2 text / Bob|Oslo"),
            ("x,2023,2024\ny,1,2\n", "", "f0: line 1 (\"x, 2023, 2024\") could be a header…"),
            ("x,2023\ny,1\n", "--header yes", "x text, 2023 bigint / y|1 / names such as \"2023\" need their quotes…"),
            (",a,a,A\n1,2,3,4\n", "", "column1 bigint, a bigint, a_3 bigint, A bigint / 1|2|3|4 / names such as \"A\"…"),
            (",a\n0,x\n1,y\n", "--header yes", "column1 bigint, a text / 0|x / 1|y"),
            ("a,b\nx,1\na,b,c\ny,2,u\nz,3,v\n", "", "f0: line 2 (\"x, 1\") looks like a row, but line 3 like the header…"),
            ("a,b;c\nd,e;f\n", "", "f0: both ',' and ';' could separate the fields: give --separator"),
            ("a\n1,5\n2,5\n", "", "f0: line 1 (\"a\") has 1 fields, but most lines have 2…"),
            ("a,b\nx,1\nTotal,1\n", "", "f0: line 3 (\"Total, 1\") looks like a row of totals…"),
            ("a,b\nTotal,1\nTotal,2\n", "--totals skip", "a text, b bigint / Total|1 / f0: line 2 is named like a row of totals…"),
            ("a,b\nTotal,1\n", "--totals keep --primary-key B,a", "a text, b bigint, PRIMARY KEY (b, a) / Total|1"),
        ],
    );
}

#[test]
fn quotes_and_bad_rows() {
    check(
        &[],
        &[
            ("a,b\n1,\"x\r\n\"\"\\\"\n2,\"\"\n3,\n4, y\n", "", r#"a bigint, b text / 1|x\r\n"\\ / 2| / 3|\N / 4| y"#),
            ("a,b\r\n1,\"x\ny\"\r\n\r\n2,y,z\r\n3,x", "", "f0: line 5: expected 2 fields, found 3…"),
            ("a,b\n1,\"x\n2,y\n", "", "f0: line 2: a quote is not closed…"),
            ("a,b\n1,\"x\n2,\"y\"\n", "", "f0: line 2: \"y\\\"\" follows a closing quote…"),
            ("a,b\n1,\"x\n", "--no-quotes", "a bigint, b text / 1|\"x"),
            ("a,b\n1,2\na,b\n3,4\n", "", "f0: line 3 repeats the header…"),
            ("a,b\n1,x\0\n", "", "f0: line 2 has a NUL…"),
            ("", "", "f0: the file is empty"),
            ("a\n1\n", "--type a=char(1)unique", "error: invalid value…"),
            ("a\n1\n", "--type b=int", "--type names \"b\"…"),
            ("a\n1\n", "--type a=int);select(1", "error: invalid value…"),
        ],
    );
}

#[test]
fn a_column_gets_the_type_of_all_its_values() {
    let cases = [
        ("1;-9223372036854775808", "v bigint / 1 / -9223372036854775808"),
        ("9223372036854775808", "v numeric(38,0) / 9223372036854775808"),
        ("1,234.50;(3.25);3.25-;−.50", "v numeric(18,2) / 1234.50 / -3.25 / -3.25 / -0.50 / column \"v\" reads \"1,234.50\" (f0, line 2)…"),
        ("1.234;1\u{a0}234,5", "v numeric / 1234 / 1234.5 / column \"v\" is read with a decimal comma / …"),
        ("1.5E+03;NaN", "v double precision / 1.5e3 / NaN"),
        ("1;01234", "v text / 1 / 01234 / column \"v\" is text, because \"01234\" (f0, line 3) looks like a code"),
        ("0.30000000000000004;NaN", "v double precision…"),
        ("99999999999999.99;NaN", "v numeric / …"),
        ("1.000000000000000000001;1e-3", "v numeric / …"),
        ("01/31/2024;01.02.2024", "column \"v\": the dates have several spellings…"),
        ("+4930123456", "v text / +4930123456 / …"),
        ("192.168.100.200", "v text / 192.168.100.200 / …"),
        ("1.2.10", "v text / 1.2.10"),
        ("1;n/a", "v bigint / 1 / \\N / column \"v\" gets NULL for \"n/a\" (f0, line 3)"),
        ("DE;NA", "v text / DE / NA"),
        ("1;2;x", "v text / 1 / 2 / x / column \"v\" is text, because \"x\" (f0, line 4)…"),
        ("1,234", "column \"v\": \"1,234\" (f0, line 2) is ambiguous: give --decimal-mark point or --decimal-mark comma"),
        ("1,5;1.5", "column \"v\": \"1,5\" (f0, line 2) and \"1.5\" (f0, line 3) follow different conventions…"),
        ("1.2.2024;31.01.2024", "v date / 2024-02-01 / 2024-01-31"),
        ("2024/1/2;3 Feb 2024;March 1st, 2024", "v date / 2024-01-02 / 2024-02-03 / 2024-03-01"),
        ("1/31/99 12:05 AM;1/2/24", "v timestamp / 1999-01-31 00:05:00 / 2024-01-02"),
        ("2024-01-02T03:04:05.5+01:00", "v timestamptz / 2024-01-02 03:04:05.500+01:00"),
        ("2024-01-02 03:04Z;2024-01-02", "column \"v\": \"2024-01-02 03:04Z\" (f0, line 2) has a time zone…"),
        ("1/2/2024", "column \"v\": \"1/2/2024\" (f0, line 2) is ambiguous: give --date-order dmy or --date-order mdy"),
        ("2023-02-29", "v text / 2023-02-29"),
        ("6:30 PM;07:00", "v time / 18:30:00 / 07:00:00"),
        ("TRUE;false", "v boolean / TRUE / false"),
        ("123e4567-e89b-12d3-a456-426614174000", "v uuid…"),
    ];
    check(&[], &cases.map(|(values, expected)| (format!("v;{values}").replace(';', "\n"), "--separator none --header yes", expected)));
}

#[test]
fn options_other_columns_and_late_rows_settle_ambiguities() {
    check(
        &[],
        &[
            ("a;b\n1.234;1/2/2024\n", "--decimal-mark comma --date-order mdy", "a bigint, b date / 1234|2024-01-02 / column \"a\" reads…"),
            ("a;b\n1.234;-1\n", "--type a=text --null -1", "a text, b text / 1.234|\\N"),
            ("a,b\n01/31/2024,01.02.2024\n", "", "column \"b\": \"01.02.2024\" (f0, line 2) is ambiguous…"),
            ("day\n45322\n", "", "day bigint / 45322 / column \"day\" has numbers; if they are a spreadsheet's serial dates…"),
            ("a\n13/2/2024\n", "--date-order mdy", "column \"a\": \"13/2/2024\" (f0, line 2) does not fit --date-order mdy"),
            ("a,b,c\n1.234,1/2/2024,13/2/2024\n", "", "a numeric(18,3), b date, c date / 1.234|2024-02-01|2024-02-13"),
            (&format!("a,b\n{}01,13/2/2024", "1,1/2/2024\n".repeat(10_000)), "", "a text, b date / 1|2024-02-01…"),
        ],
    );
    assert_eq!(outcome(&[b"a,b\n1,1/2/2024", b"B;A\n1/13/2024;0.5"], "", &[]), "a numeric, b date / 1|2024-01-02 / 2024-01-13|0.5");
}

#[test]
fn json_lines() {
    check(
        &[],
        &[
            (r#"{"z":0.12345678901234567890,"a":"1"}"#, "", "z numeric(38,20), a text / 0.12345678901234567890|1 / …"),
            ("{\"a\":\"x\"}\n{\"a\":[1],\"b\":true}", "", r#"a jsonb, b boolean / "x"|\N / [1]|true"#),
            (r#"{"a":["x\"",null]}"#, "--type a=text[]", r#"a text[] / {"x\\"",NULL}"#),
            (r#"{"a":1,"a":2}"#, "", "f0: line 1 has the key \"a\" twice"),
            ("{\"a\":1}\n{", "", "f0: line 2: an object spans several lines…"),
            (r#"[{"a":1}]"#, "", "a bigint / 1"),
            (r#"{"a":1}"#, "--header no", "f0: --header does not apply to JSON"),
        ],
    );
}

#[test]
fn an_existing_table_decides_the_types() {
    check(
        &[("id", "integer"), ("unit_price", "numeric(5,1)")],
        &[
            ("Unit Price,ID\n1.5,012.0\n", "", "1.5|012"),
            ("1,2\n", "--header no", "1|2"),
            ("1,2,3\n", "", "f0: the file has no header, and 3 fields for the table's 2 columns…"),
            ("id,unit_price\n1,1.25\n", "", "column \"unit_price\" is numeric(5,1), which rounds the values that have 2 decimals: give…"),
            ("id,unit_price\n1,1.25\n", "--allow-loss unit_price", "1|1.25 / column \"unit_price\" is numeric(5,1), which rounds…"),
            ("id\nx\n", "", "line 2, column \"id\": \"x\" is not a number"),
            ("id,other\n1,2\n", "", "f0: the table has no column for \"other\"…"),
            ("id\n1\n", "--primary-key id", "the table t exists…"),
        ],
    );
}

#[test]
fn a_line_that_could_be_a_title_a_header_or_a_row_stops_the_load() {
    let headers = [
        "district,2022\nAK-1,-14.6",
        "2022,state\n5,AK",
        "size,10,20\nS,5,7",
        "item,3,1,2\nx,4,4,4",
        "0,1,2\n5,3,8",
        "Ann,unknown\nBo,unknown\nCy,5\nDi,6",
    ];
    for file in headers {
        assert!(outcome(&[file.as_bytes()], "", &[]).contains("could be a header or a row"), "{file}");
    }
    let survey = "id,Question,\n,Yes,No\n1,1,\n2,,1\n3,1,\n4,1,";
    check(
        &[],
        &[
            (
                survey,
                "",
                "f0: line 1 (\"id, Question\") could be a title or belong to the header: give --skip 1 for a title, --header-lines 2…",
            ),
            (survey, "--header-lines 2", "id bigint, question yes bigint, question no bigint / 1|1|\\N / 2|\\N|1…"),
            (",Sales,\nid,a,b\n1,2,3", "", "f0: line 1 (\", Sales\") could be a title or belong to the header…"),
            ("name,weight\n,kg\nAnn,5\nBo,6", "", "f0: line 2 (\", kg\") could be a row or belong to the header…"),
            ("name,sold,sold\n,2022,2023\nAnn,5,6\nBo,7,8", "", "f0: line 2 (\", 2022, 2023\") could be a row or belong to the header…"),
            ("Account:,7\nday,a,b\n1,2,3", "", "day bigint, a bigint, b bigint / 1|2|3 / f0: line 2 is the header…"),
            ("x,5\ny,6\nx,7", "", "column1 text, column2 bigint / x|5…"),
            ("1,2,3\n4,5,6", "", "column1 bigint, column2 bigint, column3 bigint / 1|2|3…"),
        ],
    );
    assert!(outcome(&[b"a,b\n1,2", b"3,4\n5,6"], "", &[]).starts_with("f1: the file has none of the earlier files' columns"));
}

#[test]
fn separators_quotes_spaces_and_empty_rows_lose_nothing_by_a_guess() {
    check(
        &[],
        &[
            ("Ann;Rome;1,5\nBo;Oslo;2,5", "--header no", "column1 text, column2 text, column3 numeric(18,1) / Ann|Rome|1.5…"),
            ("1,2;x,3;4\n5,6;y,7;8", "--header no", "f0: both …"),
            ("a\tb\n1\t\"\n2\t\"\n3\tx", "", "f0: lines 2 to 3 could be one row or several…"),
            ("a\tb\n1\t\"\n2\t\"\n3\tx", "--no-quotes", "a bigint, b text / 1|\" / 2|\" / 3|x"),
            ("a,b\n1,\"Up\"\n2,5\" pipe", "", "f0: line 2 has a field in quotes, but line 3 has a quote as an ordinary character…"),
            ("a,b\n1,\"Up\"\n2,5\" pipe", "--quotes", "a bigint, b text / 1|Up / 2|5\" pipe"),
            ("a,b\n1,\"x, y\"\n2,5\" pipe", "", "a bigint, b text / 1|x, y / 2|5\" pipe"),
            ("a, b\n1,x\n2, y", "", "a bigint, b text / 1|x / 2| y"),
            ("a\n1\n\n2", "", "f0: line 3 has no value, and could be a row of NULLs…"),
            ("a,b\n1,2\n,\n3,4", "--empty-rows keep", "a bigint, b bigint / 1|2 / \\N|\\N / 3|4"),
            ("a,b\n1,2\n,\n3,4", "--empty-rows skip", "a bigint, b bigint / 1|2 / 3|4 / f0: rows without any value are skipped: 1"),
            ("a,b\n1,2\n\n3,4\n,\n", "", "a bigint, b bigint / 1|2 / 3|4 / f0: rows without any value are skipped: 1"),
        ],
    );
}

#[test]
fn no_value_changes_by_a_guess() {
    check(
        &[],
        &[
            ("a\n5\n-", "", "column \"a\": \"-\" (f0, line 3) could mean NULL or zero…"),
            ("a\n5\n-", "--null -", "a bigint / 5 / \\N"),
            ("a\n0\n-", "", "a bigint / 0 / \\N / …"),
            ("a\n+1\n+44", "", "a text / +1 / +44 / …"),
            ("a\n+1\n-4", "", "a bigint / 1 / -4 / column \"a\" reads \"+1\" (f0, line 2) as \"1\"…"),
            ("a\n1/31/55", "", "column \"a\": the century of \"1/31/55\" (f0, line 2) is ambiguous…"),
            ("a\n1/31/55\n1/31/29", "--first-year 1930", "a date / 1955-01-31 / 2029-01-31"),
            ("a\n2024-01-31 10:00:00.1234567", "", "column \"a\" is timestamp, which rounds…"),
            ("a\n2024-01-31 10:00:00.1234560", "", "a timestamp / 2024-01-31 10:00:00.123456"),
            (r#"{"a":{"x":1,"y":{"x":"\":"},"x":2}}"#, "", "column \"a\" is jsonb, which keeps only the last value of a repeated key…"),
            (r#"{"a":[{"x":1},{"x":{"x":2}}]}"#, "", "a jsonb…"),
        ],
    );
    check(
        &[("d", "date"), ("t", "timestamp(0) without time zone"), ("r", "real"), ("b", "bytea"), ("price ($)", "text")],
        &[
            ("d\n2024-01-31 10:00", "", "column \"d\" is date, which drops the time of…"),
            ("t\n2024-01-31 10:00 EST", "", "column \"t\" is timestamp(0) without time zone, which drops the zone of…"),
            ("t\n2024-01-31 10:00:00.5", "", "column \"t\" is timestamp(0) without time zone, which rounds…"),
            ("r\n16777217", "", "column \"r\" is real, which rounds \"16777217\"…"),
            ("r,b\n0.1,\"\"", "", "0.1| / …"),
            ("r,price (€)\n1,x", "", "f0: the table has no column for \"price (€)\"…"),
        ],
    );
    check(&[("name", "text"), ("NAME", "text")], &[("Name,name\nx,y", "--header yes", "x|y")]);
    let long = |end: &str| format!("id,{}{end}\n1,2", "x".repeat(63));
    let found = outcome(&[long("a").as_bytes(), long("b").as_bytes(), long("b").as_bytes()], "--one-table", &[]);
    assert!(found.starts_with(&format!("id bigint, {} bigint, {}_2 bigint / ", "x".repeat(63), "x".repeat(61))), "{found}");
}

#[test]
fn backslashes_escape_quotes_only_where_doubled_quotes_do_not_fit() {
    let (spark, path) = ("a,b\n1,\"say \\\"hi\\\", \\\\\"\n2,\"\"", "a,b\n1,\"C:\\\\x\\\"");
    check(
        &[],
        &[
            (spark, "", r#"a bigint, b text / 1|say "hi", \\ / 2| / f0: a backslash escapes…"#),
            (spark, "--escape quote", "f0: line 2: …"),
            (path, "", r"a bigint, b text / 1|C:\\\\x\\"),
        ],
    );
    let late = format!("a,b\n{}2,\"\\\"x\\\"\"", "1,y\n".repeat(300));
    assert!(outcome(&[late.as_bytes()], "", &[]).contains("2|\"x\" / "));
    assert!(outcome(&[spark.as_bytes(), path.as_bytes()], "", &[]).starts_with("backslashes are escapes in f0, but may be text in f1"));
}

#[test]
fn short_headers_footers_and_bad_rows() {
    check(
        &[],
        &[
            ("\"a\",\"b\"\n\"1\",1,2", "", "row_name bigint, a bigint, b bigint / 1|1|2 / f0: the header in line 1 is one name short…"),
            ("a,b\nx,1,2\ny,3,4", "", "row_name text, a bigint, b bigint / x|1|2 / y|3|4 / …"),
            ("a,b\nx,1\nSource: office", "", "a text, b bigint / x|1 / f0: line 3 is skipped as a footer: \"Source: office\""),
            ("a,b\n1,2\n\n(1 row affected)\n", "", "a bigint, b bigint / 1|2 / f0: line 4 is skipped as a footer…"),
            ("a,b\n1,2\n3", "", "f0: line 3: expected 2 fields, found 1: \"3\"; if this is a footer and no row cut short, give --skip-f…"),
            ("a,b\nx,2\nAnn Lee", "", "f0: line 3: expected 2 fields, found 1…"),
            ("a,b\n1,2\nSource: office\n3,4", "", "f0: line 3: expected 2 fields, found 1…"),
            ("a,b\n1,2\n3,4\n\"x", "--skip-footer 2", "a bigint, b bigint / 1|2"),
            (
                "a,b\n1,2\nx\n3,4\n5,\"6\",7",
                "--rejects /dev/null",
                "a bigint, b bigint / 1|2 / 3|4 / rejected 3: x / rejected 5: 5,\"6\",7",
            ),
        ],
    );
}

#[test]
fn needless_questions_are_not_asked_and_text_is_explained() {
    check(
        &[],
        &[
            ("First Name,Last Name\nAnn,Lee\nBo,Ng", "", "first name text, last name text / Ann|Lee / Bo|Ng / names such as…"),
            ("Bob,Kansas City\nAnn,Rome", "", "f0: line 1 (\"Bob, Kansas City\") could be a header or a row…"),
            ("id,n\n1,\"19,582\"\n2,\"1,269\"", "", "id bigint, n bigint / 1|19582 / 2|1269 / column \"n\" is read with a comma between…"),
            ("id,n\n1,\"19,582\"\n2,\"1,5\"", "", "id bigint, n numeric / 1|19.582 / 2|1.5 / …"),
            ("d\n17-JUN-87\n21-SEP-05", "", "d date / 1987-06-17 / 2005-09-21"),
            ("id,v\n1,yes\n2,no", "", "id bigint, v text / 1|yes / 2|no / column \"v\" is text, because \"yes\" (f0, line 2) is not true…"),
            ("id,v\n1,2024-01-31 10:00 EST", "", "id bigint, v text / 1|2024-01-31 10:00 EST / column \"v\" is text, because…"),
            (
                "id,v\n1,\"Wed, 31 Jan 2024 10:00:00 +0000\"",
                "--type v=timestamptz",
                "id bigint, v timestamptz / 1|2024-01-31 10:00:00 +0000",
            ),
            ("id,v\n1,01/02/2024 10:00 EST", "--type v=timestamptz", "line 2, column \"v\": \"01/02/2024 10:00 EST\" is not a date"),
        ],
    );
}

#[test]
fn plain_names_need_no_quotes() -> Result<()> {
    let file = "Unit Price,unit_price,Order,2024,%\n1,2,3,4,5";
    let created = "unit_price_2 bigint, unit_price bigint, order_ bigint, _2024 bigint, unnamed bigint, PRIMARY KEY (order_) / 1|2|3|4|5";
    check(&[], &[(file, "--header yes --plain-names --primary-key order_", created)]);
    let table = ["unit_price_2", "unit_price", "order_", "_2024", "unnamed"].map(|name| (name, "bigint"));
    check(&table, &[(file, "--header yes --plain-names", "1|2|3|4|5")]);
    for (options, expected, note_count) in [("--table=Sales", "\"Sales\"", 1), ("--table=Sales --plain-names", "\"sales\"", 0)] {
        let (args, mut notes) = (Command::try_parse_from(["load", "f"].into_iter().chain(options.split(' ')))?.args, vec![]);
        assert_eq!(columns::table_name(&args, &["f"], &mut notes)?, expected);
        assert_eq!(notes.len(), note_count);
    }
    Ok(())
}

#[test]
fn the_search_for_refused_rows_sends_each_row_a_few_times() -> Result<()> {
    const ROWS: usize = 20_000;
    for (distance, names_row) in [1, 2, 7, 1000, ROWS].into_iter().flat_map(|distance| [(distance, false), (distance, true)]) {
        let is_bad = |row: usize| row % distance == distance - 1;
        let (mut sent, mut loaded) = (0, Vec::<usize>::new());
        let refused = rejects::sift(ROWS, &mut |range| {
            sent += range.len();
            let position = range.clone().position(is_bad);
            if position.is_none() {
                loaded.extend(range);
            }
            Ok(position.map(|position| rejects::Refusal { error: String::new(), position: names_row.then_some(position) }))
        })?;
        assert!(refused.iter().map(|(row, _)| *row).eq((0..ROWS).filter(|row| is_bad(*row))));
        assert!(loaded.into_iter().eq((0..ROWS).filter(|row| !is_bad(*row))));
        assert!(sent <= 10 * ROWS, "{sent} rows are sent when one in {distance} is bad");
    }
    Ok(())
}

#[test]
fn a_long_line_is_read_in_parts() -> Result<()> {
    let text = format!("{}\nx", "é,".repeat(100_000));
    let mut reader = lines::Lines::new(Box::new(std::io::Cursor::new(text.clone())), encoding_rs::UTF_8);
    let mut parts = vec![];
    while let Some(part) = reader.next_part(1000)? {
        parts.push(str::from_utf8(part)?.to_string());
    }
    assert!(parts.len() > 2 && parts.concat() == text);
    assert_eq!(reader.number, 2);
    Ok(())
}

#[test]
fn an_estimated_encoding_counts_only_if_its_words_look_right() {
    let file = |text: &str, encoding: &'static encoding_rs::Encoding| encoding.encode(&format!("a,b\n1,{text}\n")).0.into_owned();
    let (western, central) = (encoding_rs::WINDOWS_1252, encoding_rs::WINDOWS_1250);
    check(
        &[],
        &[
            (file("£5\n2,£7", western), "", "f0: line 2 has \"Ł5\" in windows-1250, but \"£5\" in windows-1252: give --encoding…"),
            (file("José Muñoz\n2,François Müller", western), "", "a bigint, b text / 1|José Muñoz / 2|François Müller / …"),
            (file("Paweł Dąbrowski\n2,Łódź", central), "", "a bigint, b text / 1|Paweł Dąbrowski / 2|Łódź / …"),
            (file("Москва", encoding_rs::WINDOWS_1251), "", "a bigint, b text / 1|Москва / …"),
        ],
    );
    for wrong in [file("Müller", encoding_rs::MACINTOSH), file("Šiauliai Panevėžys", encoding_rs::WINDOWS_1257), b"a,b\n1,K\x94ln".to_vec()]
    {
        let found = outcome(&[&wrong], "", &[]);
        assert!(found.contains(": give --encoding") || found.contains("Šiauliai Panevėžys / "), "{found}");
    }
}

fn gzip(bytes: &[u8]) -> Result<Vec<u8>> {
    let mut encoder = flate2::write::GzEncoder::new(vec![], Default::default());
    encoder.write_all(bytes)?;
    Ok(encoder.finish()?)
}

#[test]
fn encodings_and_compression() -> Result<()> {
    let (text, expected) = ("a,b\n1,Müller\n", "a bigint, b text / 1|Müller");
    let mut bzip2 = bzip2::write::BzEncoder::new(vec![], Default::default());
    bzip2.write_all(text.as_bytes())?;
    check(
        &[],
        &[
            (format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(), "", expected),
            (text.encode_utf16().flat_map(u16::to_be_bytes).collect(), "", expected),
            (b"a,b\n1,M\xfcller\n".to_vec(), "", "a bigint, b text / 1|Müller / f0: read as windows-1252…"),
            (b"a,b\n1,M\x9fller\n".to_vec(), "--encoding macintosh", expected),
            ([text.as_bytes(), b"2,\xfc\n"].concat(), "", "f0: line 3 is not UTF-8, but other lines are…"),
            ([gzip(b"a,b\n")?, gzip("1,Müller".as_bytes())?].concat(), "", expected),
            (gzip(text.as_bytes())?[..25].to_vec(), "", "f0: the file is damaged or cut short…"),
            (zstd::encode_all(text.as_bytes(), 1)?, "", expected),
            (liblzma::encode_all(text.as_bytes(), 1)?, "", expected),
            (bzip2.finish()?, "", expected),
        ],
    );
    Ok(())
}

#[test]
fn parquet_types_come_from_the_footer() -> Result<()> {
    let file = |fields: &str| -> Result<Vec<u8>> {
        let schema = parse_message_type(&format!("message m {{ {fields} }}"))?;
        Ok(SerializedFileWriter::new(vec![], Arc::new(schema), Default::default())?.into_inner()?)
    };
    let (narrow, wide, bytes) = (file("required int32 A;")?, file("required int64 a;")?, file("required binary a;")?);
    check(
        &[],
        &[
            (file("required int64 a (UINT_64); required int64 b (DECIMAL(15,2));")?, "", "a numeric(20,0), b numeric(15,2)"),
            (file("required binary a (JSON); required int64 b (TIMESTAMP(MICROS,true));")?, "", "a jsonb, b timestamptz"),
            (
                file("optional group a (LIST) { repeated group list { optional fixed_len_byte_array(16) element (UUID); } }")?,
                "",
                "a uuid[]",
            ),
            (file("optional group a { required int32 b; }")?, "", "a jsonb"),
            (gzip(&narrow)?, "", "a integer"),
            (narrow[..30].to_vec(), "", "f0: the file is not Parquet, or is damaged or cut short…"),
            (narrow.clone(), "--skip 1", "f0: --skip does not apply to Parquet"),
        ],
    );
    assert_eq!(outcome(&[&wide, &narrow], "", &[]), "a bigint");
    assert_eq!(outcome(&[&wide, &bytes], "", &[]), "f1: column \"a\" is bytea here and bigint in an earlier file: give --type");
    assert_eq!(outcome(&[&wide, &bytes], "--type a=text", &[]), "a text");
    Ok(())
}

#[test]
fn lists_of_numbers_become_vectors() {
    check(
        &[("id", "integer"), ("v", "vector(2)"), ("h", "extensions.halfvec"), ("s", "sparsevec(3)")],
        &[
            ("id;v;h;s\n1;[1.0, 2.0];{1,-2e3};{0,1.5,0}\n", "--separator ;", "1|[1.0,2.0]|[1,-2e3]|{2:1.5}/3"),
            ("id,v,h,s\n1,\"[1,2]\",[1. 2.],{1:2}/3\n2,,,[0 0 0]\n", "", r"1|[1,2]|[1.,2.]|{1:2}/3 / 2|\N|\N|{}/3"),
            (r#"{"id":1,"v":[1, 2],"h":"[3]","s":[1,0.0,2]}"#, "", "1|[1,2]|[3]|{1:1,3:2}/3"),
            // The server rejects these.
            (r#"{"id":1,"v":[1,null],"h":"[1 ... 2]","s":[]}"#, "", "1|[1,null]|[1 ... 2]|[]"),
        ],
    );
    check(&[("a", "vector(2)[]")], &[(r#"{"a":[[1, 2],null,"[3,4]"]}"#, "", r#"{"[1,2]",NULL,"[3,4]"}"#)]);
    check(&[], &[(r#"{"v":[1, 2]}"#, "", "v jsonb / [1, 2]"), (r#"{"v":[1, 0]}"#, "--type v=sparsevec", "v sparsevec / {1:1}/2")]);
}

#[test]
fn nanoseconds_in_parquet_stop_the_load() -> Result<()> {
    let file = |nanoseconds: i64| -> Result<Bytes> {
        let values: ArrayRef = Arc::new(TimestampNanosecondArray::from(vec![None, Some(nanoseconds)]));
        parquet_file::encode(&RecordBatch::try_from_iter([("a", values)])?)
    };
    check(
        &[],
        &[
            (file(5000)?, "", "a timestamp"),
            (file(5001)?, "", "column \"a\" is timestamp, which drops the nanoseconds in f0: give --allow-loss…"),
            (file(5001)?, "--allow-loss a", "a timestamp / column \"a\" is timestamp, which drops the nanoseconds in f0"),
        ],
    );
    Ok(())
}
