//! Totals, codes, quotes, ragged rows, separators and code pages in delimited files.

use super::{check, outcome};

#[test]
fn a_row_with_the_sums_of_others_stops_the_load_in_any_language_and_place() {
    let cases = [
        ("region,n\nN,3\nS,7\nAll,10", "line 4"),
        ("region,n\nN,5\nS,-3\nAll,2", "line 4"),
        ("region,n\nN,3\nS,7\n,10", "line 4"),
        ("region,n\nTotal Prosecutions,10\nN,3\nS,7", "line 2"),
        ("region,n\nA,120\nKopā,465\nZ,345", "line 3"),
        ("region;n\na;1.200\nb;345,5\nx;1.545,5", "line 4"),
        ("region,n\na,$120.4\nb,$345.4\nNet total,$465.7", "line 4"),
        ("r,s,n\nN,a,3\nN,b,7\nN,,10\nS,a,5\nS,b,6\nS,,11\n,,21", "line 4, like 2 more,"),
        ("r,n\na,5\nSubtotal,5\nb,3\nc,7\nSubtotal,10\nd,1", "line 3, like 1 more,"),
        ("r,n\nTotal N,10\na,3\nb,7\nTotal S,11\nc,5\nd,6", "line 2, like 1 more,"),
    ];
    for (file, lines) in cases {
        let cause = format!("f0: {lines} has the sums of other rows, and looks like a row of totals");
        assert_eq!(outcome(&[file.as_bytes()], "", &[]), cause + ": give --totals skip or --totals keep", "{file}");
    }
}

#[test]
fn the_option_for_totals_skips_or_keeps_exactly_those_rows() {
    check(
        &[],
        &[
            ("r,n\nN,3\nS,7\nAll,10", "--totals keep", "r text, n bigint / N|3 / S|7 / All|10"),
            ("year,n\n2023,3\n2024,7\nKopā,10", "--totals skip", "year bigint, n bigint / 2023|3 / 2024|7 / f0: line 4 has the sums…"),
            ("r,n\nTotal N,10\na,3\nb,7\nTotal S,11\nc,5\nd,6", "--totals skip", "r text, n bigint / a|3 / b|7 / c|5 / d|6 / f0: line 2…"),
            ("r,n\na,120\nb,345\nc,465\nTotal,930", "--totals skip", "r text, n bigint / a|120 / b|345 / c|465"),
            ("r,n\nN,3\nS,7\nKopā,10", "--totals skip", "r text, n bigint / N|3 / S|7 / f0: line 4 has the sums of other rows, and is…"),
        ],
    );
}

#[test]
fn sums_by_chance_give_at_most_a_note() {
    check(
        &[],
        &[
            ("id,name\n1,Few\n2,Some\n3,All", "", "id bigint, name text / 1|Few / 2|Some / 3|All"),
            ("name,n\nAnn,125\nBo,250\nCy,375", "", "name text, n bigint / Ann|125 / Bo|250 / Cy|375"),
            ("name,n\nAnn,3\nBo,7\nCy,10\nDi,4", "", "name text, n bigint / Ann|3 / Bo|7 / Cy|10 / Di|4"),
            ("name,n\nAnn,3\nBo,7\nCy,10", "", "name text, n bigint / Ann|3 / Bo|7 / Cy|10 / f0: line 4 has the sums of the rows above…"),
            ("name,n\nUp,96\nTotal Recall,113", "", "name text, n bigint / Up|96 / Total Recall|113 / f0: line 3 is named like a row of…"),
            ("k,n\na,5\nAll,9\nb,1\nc,2\nAll,3\nd,1\nAll,7\ne,2", "", "k text, n bigint / a|5 / All|9 / b|1 / c|2 / All|3…"),
        ],
    );
}

#[test]
fn lists_and_versions_stay_text_and_a_respelled_number_is_shown() {
    check(
        &[],
        &[
            (
                "id,items\na,\"201,305\"\nb,17\nc,\"120,121,122\"",
                "",
                "id text, items text / a|201,305 / b|17 / c|120,121,122 / column \"items\" is text, because \"120,121,122\" (f0, line 4)…",
            ),
            (
                "id,n\na,\"201,305\"\nb,\"120,521,122\"",
                "",
                "id text, n bigint / a|201305 / b|120521122 / column \"n\" reads \"201,305\" (f0, line 2) as \"201305\"; if it is a code…",
            ),
            ("id,v\n1,3.10\n2,3.1", "", "id bigint, v text / 1|3.10 / 2|3.1 / column \"v\" is text, because \"3.1\" (f0, line 3) looks…"),
            ("id,v\n1,3.10\n2,3.1", "--type v=numeric", "id bigint, v numeric / 1|3.10 / 2|3.1"),
            ("id,v\n1,3.9\n2,3.10", "", "id bigint, v numeric / 1|3.9 / 2|3.10 / column \"v\" reads \"3.10\" (f0, line 3) as a number…"),
            ("id,v\n1,3.10\n2,3.1\n4,0.05", "", "id bigint, v numeric / 1|3.10 / 2|3.1 / 4|0.05"),
            ("id,v\n1,1.50\n2,1.5", "", "id bigint, v numeric / 1|1.50 / 2|1.5"),
            ("id,v\n1,7\n2,2-", "", "id bigint, v bigint / 1|7 / 2|-2 / column \"v\" reads \"2-\" (f0, line 3) as \"-2\"…"),
        ],
    );
}

#[test]
fn single_quotes_and_escaped_apostrophes_are_asked_about() {
    let quoted = "id,name\n1,'Ann'\n2,'Bo'";
    let escaped = "id,name\n1,O\\'Brien\n2,\"D\\'Arcy, Bo\"";
    check(
        &[],
        &[
            (quoted, "", "f0: line 2 has \"'Ann'\": give --single-quotes…"),
            (quoted, "--single-quotes", "id bigint, name text / 1|Ann / 2|Bo"),
            (quoted, "--quotes", "id bigint, name text / 1|'Ann' / 2|'Bo'"),
            ("id,name\n1,'Lee, Ann'\n2,'Ng, Bo'", "", "f0: line 2 has \"'Lee\": give --single-quotes…"),
            ("id,name\n1,Ann\n2,'Ng, Bo'\n3,Cy", "", "f0: line 3: expected 2 fields, found 3: \"2, 'Ng, Bo'\"; if single quotes enclose…"),
            ("id,name\n1,'O''Brien, \"A\"'", "--single-quotes", "id bigint, name text / 1|O'Brien, \"A\""),
            ("id,name\n1,'O\\'Brien'", "--single-quotes", "id bigint, name text / 1|O'Brien / f0: a backslash escapes…"),
            ("id,name\n1,'Heroes'\n2,Low\n4,'Tis", "", "id bigint, name text / 1|'Heroes' / 2|Low / 4|'Tis"),
            (escaped, "", "f0: line 2 has \\': give --escape everywhere if the backslash is an escape, or --escape quote to keep it"),
            (escaped, "--escape everywhere", "id bigint, name text / 1|O'Brien / 2|D'Arcy, Bo"),
            (escaped, "--escape quote", r"id bigint, name text / 1|O\\'Brien / 2|D\\'Arcy, Bo"),
            ("id,name\n1,Jos\\'e\n2,O'Neil", "", r"id bigint, name text / 1|Jos\\'e / 2|O'Neil"),
        ],
    );
}

#[test]
fn separators_in_quoted_lines_and_rare_separators() {
    let file = format!("id,text\n1,\"{}\"\n2,x", ["a|b|c"; 5].join("\n"));
    check(
        &[],
        &[
            (file.as_str(), "", r"id bigint, text text / 1|a|b|c\na|b|c\na|b|c\na|b|c\na|b|c / 2|x"),
            ("id~n\n1~2", "", "f0: '~' could separate the fields: give --separator '~', or --separator none for a single column"),
            ("id~n\n1~2", "--separator ~", "id bigint, n bigint / 1|2"),
            ("id\x1fn\n1\x1f2", "", r"f0: '\x1f' could separate the fields…"),
            ("id\x1fn\n1\x1f2", r"--separator \x1f", "id bigint, n bigint / 1|2"),
            ("name\n1~2\n3~4", "", "name text / 1~2 / 3~4"),
            ("1\x01Lee, Ann\n2\x01Ng, Bo", "", "column1 bigint, column2 text / 1|Lee, Ann / 2|Ng, Bo / f0: line 1 is read as a row…"),
        ],
    );
}

#[test]
fn ragged_rows_load_with_their_option_and_lose_no_value() {
    let short = "id,name,note\n1,Ann\n2,Bo";
    check(
        &[],
        &[
            (short, "", "f0: line 2: expected 3 fields, found 2: \"1, Ann\"; if rows leave out or add last fields, give --ragged-rows…"),
            (short, "--ragged-rows", r"id bigint, name text, note text / 1|Ann|\N / 2|Bo|\N"),
            ("a,b\n1,x,\n2,y\n4,z,,", "--ragged-rows", "a bigint, b text / 1|x / 2|y / 4|z"),
            ("a,b\n1,x\n2,y,u\n4", "--ragged-rows", r"a bigint, b text, column3 text / 1|x|\N / 2|y|u / 4|\N|\N"),
            ("Report\na,b,c\n1,2\n4,5,6\nSource: office", "--ragged-rows", r"a bigint, b bigint, c bigint / 1|2|\N / 4|5|6 / f0: line 2…"),
            (r#"{"a":1}"#, "--ragged-rows", "f0: --ragged-rows does not apply to JSON"),
        ],
    );
    let late = format!("a,b\n{}2,y,u", "0,x\n".repeat(300));
    assert!(outcome(&[late.as_bytes()], "--ragged-rows", &[]).ends_with(r"0|x|\N / 2|y|u"));
}

#[test]
fn a_header_may_have_years_and_dates_beside_a_word_above_numbers() {
    check(
        &[],
        &[
            ("Customer,Price,2016,2017\nAda,1.5,100,200", "", "customer text, price numeric(18,1), 2016 bigint, 2017 bigint / Ada|1.5|…"),
            ("Place,Lat,1/22/20\nRome,41.9,5", "", "place text, lat numeric(18,1), 1/22/20 bigint / Rome|41.9|5…"),
            ("Ann,unknown,2016\nBo,5,2017", "", "f0: line 1 (\"Ann, unknown, 2016\") could be a header or a row…"),
        ],
    );
}

#[test]
fn dos_and_mac_text_is_named_and_read() {
    let dos = b"a,b\n1,Nestl\x82\n".to_vec();
    let long = [b"a,b\n".to_vec(), b"0,\x82\n".repeat(10_000), b"1,\x80\xff".to_vec()].concat();
    check(
        &[],
        &[
            (dos.clone(), "", "f0: the file looks like DOS or Mac text, and line 2 has \"Nestlé\" in cp850: give --encoding"),
            (dos, "--encoding cp850", "a bigint, b text / 1|Nestlé"),
            (b"a,b\n1,Nestl\x8e\n".to_vec(), "", "f0: the file looks like DOS or Mac text, and line 2 has \"Nestlé\" in macintosh…"),
            (b"a,b\n1,\x9d\xa2d\xab\n".to_vec(), "--encoding IBM852", "a bigint, b text / 1|Łódź"),
            (b"a,b\n1,Stra\xe1e\n".to_vec(), "--encoding cp437", "a bigint, b text / 1|Straße"),
        ],
    );
    assert!(outcome(&[long.as_slice()], "--encoding cp850", &[]).ends_with("0|é / 1|Ç\u{a0}"));
}
