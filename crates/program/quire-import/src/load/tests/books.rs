//! Workbooks, the shapes of JSON, and binary formats that are not read.

use anyhow::Result;
use clap::Parser;

use super::{Command, check, outcome};
use crate::load::archive::tests::zipped;
use crate::load::progress::Progress;
use crate::load::source;

const TYPES: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
const STYLES: &str = r#"<styleSheet><numFmts><numFmt numFmtId="164" formatCode="00000"/></numFmts>
                        <cellXfs><xf numFmtId="0"/><xf numFmtId="164"/></cellXfs></styleSheet>"#;

/// Returns the XML of a cell that is written as `'text`, `=FORMULA>result`, a number, or `#number` for one with the format `00000`.
fn cell_xml(name: &str, cell: &str) -> String {
    match cell.split_at_checked(1) {
        None => String::new(),
        Some(("'", text)) => format!(r#"<c r="{name}" t="str"><v>{text}</v></c>"#),
        Some(("#", number)) => format!(r#"<c r="{name}" s="1"><v>{number}</v></c>"#),
        Some(("=", formula)) => format!(r#"<c r="{name}"><f>{}</v></c>"#, formula.replace('>', "</f><v>")),
        Some(_) => format!(r#"<c r="{name}"><v>{cell}</v></c>"#),
    }
}

/// Returns the XML of a sheet whose rows are separated by `;` and whose cells by `|`.
fn sheet_xml(rows: &str, merges: &[&str]) -> String {
    let mut xml = String::from("<worksheet><sheetData>");
    for (index, row) in rows.split(';').enumerate() {
        let cells: String = row.split('|').zip('A'..='Z').map(|(cell, column)| cell_xml(&format!("{column}{}", index + 1), cell)).collect();
        xml.extend(["<row>", cells.as_str(), "</row>"]);
    }
    let merges: Vec<String> = merges.iter().map(|range| format!(r#"<mergeCell ref="{range}"/>"#)).collect();
    format!("{xml}</sheetData><mergeCells>{}</mergeCells></worksheet>", merges.concat())
}

/// Returns a workbook with the sheets S1, S2 and so on. Each is given by its state, such as `hidden`, and its XML.
fn workbook(sheets: &[(&str, &str)]) -> Vec<u8> {
    let mut links: Vec<String> = vec![];
    let mut list: Vec<String> = vec![];
    let mut parts: Vec<(String, String)> = vec![];
    for (number, (state, xml)) in (1_u32..).zip(sheets) {
        links.push(format!(r#"<Relationship Id="r{number}" Type="{TYPES}/worksheet" Target="worksheets/sheet{number}.xml"/>"#));
        list.push(format!(r#"<sheet name="S{number}" sheetId="{number}" state="{state}" r:id="r{number}"/>"#));
        parts.push((format!("xl/worksheets/sheet{number}.xml"), xml.to_string()));
    }
    let root = format!(r#"<Relationship Id="a" Type="{TYPES}/officeDocument" Target="xl/workbook.xml"/>"#);
    parts.push(("_rels/.rels".into(), format!("<Relationships>{root}</Relationships>")));
    parts.push(("xl/_rels/workbook.xml.rels".into(), format!("<Relationships>{}</Relationships>", links.concat())));
    parts.push(("xl/workbook.xml".into(), format!(r#"<workbook xmlns:r="{TYPES}"><sheets>{}</sheets></workbook>"#, list.concat())));
    parts.push(("xl/styles.xml".into(), STYLES.into()));
    zipped(&parts.iter().map(|(name, xml)| (name.as_str(), xml.as_str())).collect::<Vec<_>>())
}

fn merged(rows: &str, merges: &[&str]) -> Vec<u8> {
    workbook(&[("visible", sheet_xml(rows, merges).as_str())])
}

fn sheet(rows: &str) -> Vec<u8> {
    merged(rows, &[])
}

/// Returns the notes from the conversion of a workbook.
fn conversion_notes(book: &[u8]) -> Result<String> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("book.xlsx");
    std::fs::write(&path, book)?;
    let args = Command::try_parse_from(["load".to_string(), path.display().to_string()])?.args;
    let mut notes = vec![];
    source::find(&args, &Progress::hidden(), &mut notes)?;
    Ok(notes.join("\n"))
}

#[test]
fn a_merged_label_holds_for_each_of_its_rows() -> Result<()> {
    let groups = merged("'region|'shop|'n;'North|'a|5;|'b|7;|'c|20;|'d|9", &["A2:A4"]);
    let amounts = merged("'item|'paid;'a|50;'b|", &["B2:B3"]);
    let two_lines = merged("'id|'sold|;|'x|'y;4|5|7", &["A1:A2", "B1:C1"]);
    check(
        &[],
        &[
            (groups.clone(), "", r"region text, shop text, n bigint / North|a|5 / North|b|7 / North|c|20 / \N|d|9"),
            (groups.clone(), "--merged-cells once", r"region text, shop text, n bigint / North|a|5 / \N|b|7 / \N|c|20 / \N|d|9"),
            (merged("'year|'n;2024|5;|7", &["A2:A3"]), "--header yes", "year bigint, n bigint / 2024|5 / 2024|7"),
            (amounts.clone(), "", "f0: sheet \"S1\": the number in B2 is merged over several rows…"),
            (amounts.clone(), "--merged-cells repeat", "item text, paid bigint / a|50 / b|50…"),
            (amounts, "--merged-cells once", r"item text, paid bigint / a|50 / b|\N"),
            (merged("'Report;;'a|'b;5|7", &["A1:B2"]), "", "a bigint, b bigint / 5|7 / f0: line 3 is the header…"),
            (two_lines, "--header-lines 2", "id bigint, sold x bigint, sold y bigint / 4|5|7…"),
            (merged("'a|'b;'x|5;|7", &["A2:XFD1048576"]), "--header yes", "a text, b bigint / x|5 / x|7"),
            (b"a\n1".to_vec(), "--merged-cells once", "--merged-cells applies only to a workbook"),
        ],
    );
    assert!(conversion_notes(&groups)?.contains("are repeated in each, first A2"));
    Ok(())
}

#[test]
fn a_formula_shows_a_row_of_totals() {
    // The stored result is zero, as XlsxWriter leaves it, so that only the formula tells.
    let rows = "'name|'n;'a\nb|5;'c|7;|=SUM(B2:B3)>0";
    let subtotals = "'name|'n;'a|5;'b|7;'West|=SUBTOTAL(9,B2:B3)>0;'c|30";
    check(
        &[],
        &[
            (sheet(rows), "", "f0: line 5 looks like a row of totals, because a formula in it sums up other rows: give --totals…"),
            (sheet(rows), "--totals skip", r"name text, n bigint / a\nb|5 / c|7"),
            (sheet(rows), "--totals keep", r"name text, n bigint / a\nb|5 / c|7 / \N|0"),
            (sheet(rows), "--skip-footer 1", r"name text, n bigint / a\nb|5 / c|7"),
            (sheet(subtotals), "--totals skip", "name text, n bigint / a|5 / b|7 / c|30"),
            (sheet("'n|'run;5|=SUM(A$2:A2)>5;7|=SUM(A$2:A3)>12"), "", "n bigint, run bigint / 5|5 / 7|12"),
            (sheet("'id|'n;4|5;6|7;9|=AVERAGE(B2:B3)>6"), "", "id bigint, n bigint / 4|5 / 6|7 / 9|6"),
        ],
    );
}

#[test]
fn codes_in_a_sheet_keep_their_zeros() {
    check(
        &[],
        &[
            (sheet("'zip;#2134;#10115"), "", "zip text / 02134 / 10115 / column \"zip\" is text, because…"),
            (sheet("'zip;#2134;#10115"), "--type zip=integer", "zip integer / 02134 / 10115"),
            (sheet("'account;'4000.10;'4000.1;'4000"), "", "account text / 4000.10 / 4000.1 / 4000 / column \"account\" is text…"),
            (sheet("'account;'4000.10;'4000.2"), "", "account text / 4000.10 / 4000.2 / column \"account\" is text, because…"),
            (sheet("'price;'4.10;'5.25"), "", "price numeric(18,2) / 4.10 / 5.25 / column \"price\" reads the text \"4.10\" (f0, line 2)…"),
            (sheet("'price;'4.10;5.2"), "", "price numeric / 4.10 / 5.2 / …"),
            (sheet("'price;4.1;5.25"), "", "price numeric / 4.1 / 5.25"),
        ],
    );
}

#[test]
fn a_hidden_sheet_is_no_reason_to_ask() -> Result<()> {
    let sheets = ["'a;1", "'b;2", ""].map(|rows| sheet_xml(rows, &[]));
    let [lists, data, empty] = sheets.each_ref().map(String::as_str);
    let book = workbook(&[("hidden", lists), ("visible", data), ("veryHidden", lists)]);
    check(
        &[],
        &[
            (book.clone(), "", "b bigint / 2"),
            (book.clone(), "--sheet S1", "a bigint / 1"),
            (workbook(&[("visible", empty), ("hidden", lists)]), "", "a bigint / 1"),
            (workbook(&[("visible", data), ("visible", data), ("hidden", lists)]), "", "f0: the workbook has several sheets with data…"),
        ],
    );
    assert!(conversion_notes(&book)?.contains(r#"the sheet "S2" is loaded, and not the hidden "S1", "S3""#));
    Ok(())
}

#[test]
fn json_objects_may_span_lines() {
    check(
        &[],
        &[
            ("{\n  \"a\": 1,\n  \"b\": \"}\"\n}\n{\"a\":\n2}{}", "", r"a bigint, b text / 1|} / 2|\N / \N|\N"),
            ("{\"a\": 1,\r\n \"b\": true}\r\n", "", "a bigint, b boolean / 1|true"),
            ("{\n\"a\": 1}\n{\"a\":\nx}", "", "f0: line 4, element 2: …"),
            ("{\n\"a\": [1,\n", "", "f0: line 2: an array or an object does not end…"),
            ("{\"a\":\n{\"a\":2}\n{\"a\":3}", "--rejects /dev/null", "a bigint / 2 / 3 / rejected 1: {\"a\":"),
            ("[{}]\n[{}]", "", "f0: line 2: more text follows…"),
        ],
    );
}

#[test]
fn a_data_frame_loads_in_each_of_its_orients() {
    let frames = [
        r#"{"a":{"0":1,"1":2},"b":{"0":"x","1":null}}"#,
        "{\n \"a\": {\n  \"0\": 1,\n  \"1\": 2\n },\n \"b\": {\"0\": \"x\", \"1\": null}\n}\n",
        r#"{"0":{"a":1,"b":"x"},"1":{"a":2,"b":null}}"#,
        r#"{"columns":["a","b"],"index":[0,1],"data":[[1,"x"],[2,null]]}"#,
        r#"{"columns":["a","b"],"data":[[1,"x"],[2,null]]}"#,
        r#"{"schema":{"fields":[]},"data":[{"a":1,"b":"x"},{"a":2,"b":null}]}"#,
    ];
    check(&[], &frames.map(|frame| (frame, "", r"a bigint, b text / 1|x / 2|\N / f0: the …")));
    let labelled = r#"{"a":{"x":1,"y":2},"b":{"x":3,"y":4}}"#;
    let asked = "f0: the file's only object could be a table or a row: give --json-object columns…";
    check(
        &[],
        &[
            (labelled, "", asked),
            (labelled, "--json-object columns", "row_name text, a bigint, b bigint / x|1|3 / y|2|4"),
            (labelled, "--json-object index", "row_name text, x bigint, y bigint / a|1|2 / b|3|4"),
            (labelled, "--json-object row", r#"a jsonb, b jsonb / {"x":1,"y":2}|{"x":3,"y":4}"#),
            (r#"{"a":{"2":1,"5":2}}"#, "", asked),
            (r#"{"a":{"2":1,"5":2}}"#, "--json-object columns", "row_name bigint, a bigint / 2|1 / 5|2"),
            (r#"{"0":{"0":1},"1":{"0":2}}"#, "", asked),
            (r#"{"a":[1,2],"b":[3,4]}"#, "", asked),
            (r#"{"a":[1,2],"b":[3,4]}"#, "--json-object columns", "a bigint, b bigint / 1|3 / 2|4"),
            (r#"{"a":[1,2],"b":[3]}"#, "", "a jsonb, b jsonb / [1,2]|[3]"),
            (r#"{"a":[1,2],"b":[3]}"#, "--json-object columns", "f0: the object's values are no columns…"),
            (r#"{"columns":["a"],"index":["x"],"data":[[1]]}"#, "", "row_name text, a bigint / x|1 / …"),
            ("{\"a\":{\"0\":1}}\n{\"a\":{\"0\":2}}", "", r#"a jsonb / {"0":1} / {"0":2}"#),
            ("a\n1", "--json-object row", "f0: --json-object applies only to JSON"),
        ],
    );
}

#[test]
fn the_rows_may_lie_in_a_member_of_the_only_object() {
    let features = r#"[{"type":"Feature","id":7,"properties":{"id":1,"type":"x"},"geometry":{"coordinates":[1,2]}},
                       {"type":"Feature","properties":null,"geometry":null}]"#;
    let collection = format!(r#"{{"features": {features}, "type": "FeatureCollection"}}"#);
    let loaded = r#"feature_id bigint, id bigint, type text, geometry jsonb / 7|1|x|{"coordinates":[1,2]} / \N|\N|\N|\N / …"#;
    let noted = r#"data jsonb / [{"a":1}] / f0: the file's only object is read as one row; give --json-rows "data"…"#;
    let page = r#"{"n":2,"data":[{"a":1},{"a":2}],"next":null}"#;
    check(
        &[],
        &[
            (collection.as_str(), "", loaded),
            (collection.as_str(), "--json-rows features", "type text, id bigint, properties jsonb, geometry jsonb / …"),
            (page, "--json-rows data", "a bigint / 1 / 2"),
            (page, "--json-rows rows", "f0: the file's object has no key \"rows\""),
            (page, "--json-rows n", "f0: line 1: the value of \"n\" is not an array"),
            (r#"{"data":[{"a":1}]}"#, "", noted),
            ("{\n\"data\": [{\"a\":1}]}", "", "f0: the file's only object could be a table or a row: give --json-rows \"data\"…"),
            (r#"{"data":[{"a":1}],"data":[]}"#, "--json-rows data", "f0: the file's object has the key \"data\" twice"),
            (r#"{"data":[{"a":1}]"#, "--json-rows data", "f0: line 1: the object is broken or cut short…"),
        ],
    );
}

#[test]
fn an_array_of_arrays_may_have_a_header() {
    let words = r#"[["a","b"],["x","z"]]"#;
    check(
        &[],
        &[
            (r#"[["a","","a"],[1,"x",null]]"#, "", r"a bigint, column2 text, a_3 text / 1|x|\N"),
            (r#"[[1,"x"],[2,"z"]]"#, "", "column1 bigint, column2 text / 1|x / 2|z / f0: line 1, element 1 is read as a row…"),
            (words, "--header yes", "a text, b text / x|z"),
            (words, "--header no", "column1 text, column2 text / a|b / x|z"),
            ("[[1,2],\n[3]]", "", "f0: line 2, element 2: expected 2 values, found 1…"),
            ("[[1],\n7,[2]]", "--header no --rejects /dev/null", "column1 bigint / 1 / 2 / rejected 2: 7"),
        ],
    );
    assert!(outcome(&[words.as_bytes()], "", &[]).ends_with("could be a header or a row: give --header yes or --header no"));
    check(&[("id", "integer"), ("name", "text")], &[(r#"[[1,"x"]]"#, "--header no", "1|x")]);
}

#[test]
fn other_binary_formats_are_named() {
    check(
        &[],
        &[
            (&b"ORC\n\x0b\n\x03\0\0\0\x12\x04"[..], "", "f0: this is an ORC file: convert it to Parquet…"),
            (&b"Obj\x01\x04\x16avro.schema"[..], "", "f0: this is an Avro file: convert it to Parquet…"),
            (&b"SQLite format 3\0\x10\0"[..], "", "f0: this is an SQLite database…"),
            (&b"ORCID,n\nx,1\n"[..], "", "orcid text, n bigint / x|1"),
        ],
    );
}
