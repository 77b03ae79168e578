//! COPY FROM of files as people save them: they load like clean ones, or the error names the cause.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::{SinkExt, pin_mut};
use quire_tests::Quire;
use tokio_postgres::Client;

/// Runs a COPY into an emptied table. Returns the table's contents, or the error's code, message and hint.
async fn load(client: &Client, table: &str, options: &str, data: &[u8]) -> Result<String> {
    client.batch_execute(&format!("TRUNCATE {table}")).await?;
    let sink = client.copy_in(&format!("COPY {table} FROM STDIN {options}")).await;
    let sent = match sink {
        Ok(sink) => {
            pin_mut!(sink);
            // In pieces that cut lines and characters; an error ends the sending.
            let mut sent = Ok(());
            for piece in data.chunks(5) {
                if sent.is_ok() {
                    sent = sink.send(Bytes::copy_from_slice(piece)).await;
                }
            }
            match sent {
                Ok(()) => sink.finish().await,
                Err(error) => Err(error),
            }
        }
        Err(error) => Err(error),
    };
    match sent {
        Ok(count) => {
            let rows = client.query(&format!("SELECT id || ':' || coalesce(name, 'NULL') FROM {table} ORDER BY 1"), &[]).await?;
            ensure!(rows.len() as u64 == count, "COPY {count} of {} rows", rows.len());
            Ok(rows.iter().map(|row| row.get::<_, String>(0)).collect::<Vec<_>>().join(" "))
        }
        Err(error) => {
            let error = error.as_db_error().with_context(|| format!("{error:?}"))?;
            Ok([error.code().code(), error.message(), error.hint().unwrap_or_default()].join(" ").trim_end().to_string())
        }
    }
}

async fn check(client: &Client, table: &str, cases: &[(&str, &[u8], &str)]) -> Result<()> {
    let mut wrong = vec![];
    for (options, data, expected) in cases {
        let found = load(client, table, options, data).await?;
        if found != *expected {
            wrong.push(format!("{options} {:?}\n  expected {expected}\n  found    {found}", String::from_utf8_lossy(data)));
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

async fn tables() -> Result<(Quire, Client)> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    client.batch_execute("CREATE TABLE people (id int, name text); CREATE TABLE words (id text, name text)").await?;
    Ok((quire, client))
}

#[tokio::test]
async fn lines_end_as_the_first_does() -> Result<()> {
    let (_quire, client) = tables().await?;
    let returned = "22P04 unquoted carriage return found in data Use quoted CSV field to represent carriage return.";
    let new = "22P04 unquoted newline found in data Use quoted CSV field to represent newline.";
    let cases: &[(&str, &[u8], &str)] = &[
        ("CSV HEADER", b"id,name\r1,Ann\r2,Bo\r", "1:Ann 2:Bo"),
        ("CSV HEADER", b"id,name\r\n1,Ann\r\n2,Bo", "1:Ann 2:Bo"),
        ("CSV", b"1,\"a\r\nb\"\n2,Bo\n", "1:a\r\nb 2:Bo"),
        ("", b"1\tAnn\r2\tBo\r", "1:Ann 2:Bo"),
        ("CSV HEADER", b"id,name\n1,Ann\r\n2,Bo\r\n", returned),
        ("CSV HEADER", b"id,name\r\n1,Ann\n2,Bo\n", new),
        ("", b"1\tAnn\r\n2\tBo\n", "22P04 literal newline found in data Use \"\\n\" to represent newline."),
        ("CSV HEADER", b"id,\"name\n1,Ann\n2,Bo\n", "22P04 unterminated CSV quoted field"),
    ];
    check(&client, "people", cases).await
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

#[tokio::test]
async fn marks_and_names_of_encodings_are_heeded() -> Result<()> {
    let (_quire, client) = tables().await?;
    let (little, big) = (utf16("\u{feff}id,name\r\n1,Zoë €\r\n", u16::to_le_bytes), utf16("\u{feff}id,name\n1,Zoë €\n", u16::to_be_bytes));
    let unmarked = utf16("id,name\r\n1,Ann\r\n", u16::to_le_bytes);
    let looks =
        "22021 invalid byte sequence for encoding \"UTF8\": 0x00 The data seems to be UTF-16 without a byte order mark: save it as UTF-8.";
    let other = "22021 invalid byte sequence for encoding \"UTF8\": 0xeb 0x0a If it is written in another encoding, name that, as in ENCODING 'WIN1252'.";
    let none = "22P05 character with byte sequence 0x81 in encoding \"WIN1252\" has no equivalent in encoding \"UTF8\"";
    let cases: &[(&str, &[u8], &str)] = &[
        ("CSV", "\u{feff}1,Ann\n".as_bytes(), "1:Ann"),
        ("(FORMAT CSV, HEADER MATCH)", "\u{feff}id,name\n1,Zoë\n".as_bytes(), "1:Zoë"),
        ("CSV HEADER", &little, "1:Zoë €"),
        ("CSV HEADER", &big, "1:Zoë €"),
        ("CSV HEADER", &utf16("\u{feff}id,name\r1,Zoë €\r", u16::to_le_bytes), "1:Zoë €"),
        ("CSV HEADER", &unmarked, looks),
        ("CSV", b"1,Zo\xeb\n", other),
        ("(FORMAT CSV, ENCODING 'LATIN1')", b"1,Zo\xeb\n", "1:Zoë"),
        ("(FORMAT CSV, ENCODING 'windows-1252')", b"1,Zo\xeb \x80\n", "1:Zoë €"),
        ("(FORMAT CSV, ENCODING 'SJIS')", b"1,\x83\x5c\n", "1:ソ"),
        ("(FORMAT CSV, ENCODING 'WIN1252')", b"1,\x81\n", none),
        ("(FORMAT CSV, ENCODING 'utf-16')", b"1,a\n", "22023 argument to option \"encoding\" must be a valid encoding name"),
    ];
    check(&client, "people", cases).await
}

#[tokio::test]
async fn years_of_two_digits_are_those_around_ours() -> Result<()> {
    let (_quire, client) = tables().await?;
    client
        .batch_execute("CREATE TABLE days (id int, day date, name text GENERATED ALWAYS AS ((day - date '1999-01-01')::text) STORED)")
        .await?;
    check(&client, "days", &[("CSV", b"1,12/31/99\n2,08-Jan-99\n3,1/2/00\n", "1:364 2:7 3:366")]).await
}

#[tokio::test]
async fn what_is_no_table_is_told_from_one() -> Result<()> {
    let (_quire, client) = tables().await?;
    let in_line_3 = "22P04 the names of the columns are in line 3 of the data, not in its first";
    let no_number = "22P02 invalid input syntax for type integer:";
    let above = "Line 3 has the names of the columns, and HEADER skips the first line only: remove the lines above it.";
    let cases: &[(&str, &[u8], &str)] = &[
        ("CSV HEADER", b"People of 2024,\n,\nID,Name\n1,Ann\n", &format!("{in_line_3} {above}")),
        ("CSV HEADER", b"People of 2024\n\nid,name\n1,Ann\n", &format!("22P04 missing data for column \"name\" {above}")),
        ("CSV", b"id,name\n1,Ann\n", &format!("{no_number} \"id\" The first line has the names of the columns: HEADER skips it.")),
        ("CSV HEADER", b"id;name\n1;Ann\n", &format!("{no_number} \"1;Ann\" The line seems to be separated by \";\": say DELIMITER ';'.")),
        (
            "CSV HEADER",
            b"name,id\nAnn,1\n",
            &format!("{no_number} \"Ann\" The first line names the columns in this order: (name, id). Put them so after the table's name."),
        ),
        ("CSV HEADER", b"id,name\n1,Ann\n\n", "22P04 missing data for column \"name\" Line 3 is blank: remove it."),
    ];
    check(&client, "people", cases).await?;
    // Everything is text here: the names would be taken for a row.
    let cases: &[(&str, &[u8], &str)] = &[
        ("CSV HEADER", b"People,\n,\nid,name\n1,Ann\n", &format!("{in_line_3} {above}")),
        ("CSV HEADER", b"id,name\nid,name\n", "id:name"),
        ("CSV HEADER", b"key,value\nid,name\n", "id:name"),
    ];
    check(&client, "words", cases).await
}

/// A value that begins with U+FEFF must survive COPY TO and COPY FROM, and not be taken for a byte order mark.
#[tokio::test]
async fn what_copy_writes_comes_in_again() -> Result<()> {
    let (_quire, client) = tables().await?;
    for options in ["", "CSV", "CSV HEADER"] {
        client.batch_execute("TRUNCATE words; INSERT INTO words VALUES (e'\\uFEFFa\\\\.', e'\\r\\n')").await?;
        let out = client.copy_out(&format!("COPY words TO STDOUT {options}")).await?;
        let data: Vec<Bytes> = futures::TryStreamExt::try_collect(out).await?;
        let found = load(&client, "words", options, &data.concat()).await?;
        ensure!(found == "\u{feff}a\\.:\r\n", "{options}: {found:?}");
    }
    Ok(())
}
