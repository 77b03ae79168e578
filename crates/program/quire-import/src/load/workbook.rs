//! Converts a sheet of an `.xlsx` workbook to CSV, row by row. Only the workbook's shared texts and merged ranges are held in memory.

mod rows;
mod totals;
mod zeros;

use std::fmt::Write as _;
use std::io::Write;
use std::ops::RangeInclusive;

use anyhow::{Context, Result, anyhow, bail, ensure};
use calamine::{DataRef, ExcelDateTime, Reader, SheetType, SheetVisible, Xlsx, XlsxError};
use clap::ValueEnum;

use self::rows::Rows;
use self::totals::Totals;
use self::zeros::Zeros;
use super::archive::unpacked_bytes_max;
use super::spool::Extent;
use super::value::COLUMNS_MAX;
use super::workbook_parts::{Guard, GuardedFile};

/// The number of rows that a sheet can have.
const ROWS_MAX: u32 = 1 << 20;
/// The day after 9999-12-31, counted from 1900. A spreadsheet has no later date.
const DAYS_END: f64 = 2_958_466.0;
const DAY_MILLIS: f64 = 86_400_000.0;

type Workbook = Xlsx<GuardedFile>;
/// A cell's row and column, from zero.
type Position = (u32, u32);

/// Whether a cell that is merged over several rows gives its value to each of them, or only to the first.
#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub(super) enum MergedCells {
    Repeat,
    Once,
}

/// Writes the named sheet, or the only one with data, as CSV. A row of the sheet is the line of the same number, unless a text above it
/// has line breaks. Returns the lines in which a formula sums up other rows.
pub(super) fn to_csv(
    bytes: &Extent,
    sheet: Option<&str>,
    merged: Option<MergedCells>,
    out: &mut dyn Write,
    notes: &mut Vec<String>,
) -> Result<Vec<u64>> {
    let guard = Guard::new(bytes)?;
    let converted = Workbook::new(guard.file(bytes)).map_err(damaged).and_then(|mut workbook| {
        guard.begin_sheets();
        let sheet = choose(&mut workbook, sheet, notes)?;
        let bytes_max = unpacked_bytes_max(bytes.end - bytes.start);
        convert(&mut workbook, &sheet, merged, bytes_max, out, notes).with_context(|| format!("sheet {sheet:?}"))
    });
    guard.refusal().map_or(converted, Err)
}

fn convert(
    workbook: &mut Workbook,
    sheet: &str,
    merged: Option<MergedCells>,
    bytes_max: u64,
    out: &mut dyn Write,
    notes: &mut Vec<String>,
) -> Result<Vec<u64>> {
    let mut totals = Totals::default();
    let columns = survey(workbook, sheet, &mut totals, notes)?;
    let mut rows = Rows::new(out, columns, totals.rows, bytes_max);
    if merged != Some(MergedCells::Once) {
        rows.repeat_merged(workbook.merge_cells_by_sheet_name(sheet).map_err(damaged)?, merged.is_none());
    }
    let mut cells = workbook.worksheet_cells_reader(sheet).map_err(damaged)?;
    let zeros = Zeros::of(cells.styles());
    while let Some((cell, style)) = cells.next_cell_with_style_id().map_err(damaged)? {
        if !has_value(cell.get_value()) {
            continue;
        }
        let mut text = String::new();
        write_value(cell.get_value(), &mut text)?;
        let is_number = matches!(cell.get_value(), DataRef::Int(_) | DataRef::Float(_));
        let zero_count = if is_number { zeros.count_before(&text, style) } else { 0 };
        if zero_count > 0 {
            text = format!("\"{}{text}\"", "0".repeat(zero_count));
        }
        rows.add(cell.get_position(), text, is_number && zero_count == 0)?;
    }
    rows.finish(notes)
}

/// The library's message already contains its cause.
fn damaged(error: XlsxError) -> anyhow::Error {
    anyhow!("this is not an .xlsx workbook, or it is damaged: {error}")
}

fn choose(workbook: &mut Workbook, wanted: Option<&str>, notes: &mut Vec<String>) -> Result<String> {
    let sheets = workbook.sheets_metadata().iter().filter(|sheet| sheet.typ == SheetType::WorkSheet);
    let names: Vec<String> = sheets.clone().map(|sheet| sheet.name.clone()).collect();
    let are_visible: Vec<bool> = sheets.map(|sheet| sheet.visible == SheetVisible::Visible).collect();
    let listed = |names: &[String]| names.iter().map(|name| format!("{name:?}")).collect::<Vec<_>>().join(", ");
    if let Some(wanted) = wanted {
        // The names of a workbook's sheets differ in more than case.
        let found = names.iter().find(|name| name.to_lowercase() == wanted.to_lowercase());
        return found.cloned().with_context(|| format!("the workbook has no sheet {wanted:?}, but only {}", listed(&names)));
    }
    let mut visible: Vec<String> = vec![];
    let mut hidden: Vec<String> = vec![];
    for (name, is_visible) in names.into_iter().zip(are_visible) {
        let mut cells = workbook.worksheet_cells_reader(&name).map_err(damaged)?;
        while let Some(cell) = cells.next_cell().map_err(damaged)? {
            if has_value(cell.get_value()) {
                let filled = if is_visible { &mut visible } else { &mut hidden };
                filled.push(name.clone());
                break;
            }
        }
    }
    match (&visible[..], &hidden[..]) {
        ([], []) => bail!("the workbook has no sheet with data"),
        ([only], []) | ([], [only]) => Ok(only.clone()),
        ([only], others) => {
            notes.push(format!("the sheet {only:?} is loaded, and not the hidden {} (--sheet)", listed(others)));
            Ok(only.clone())
        }
        (several, others) => {
            bail!("the workbook has several sheets with data: choose one of {} with --sheet", listed(&[several, others].concat()))
        }
    }
}

fn has_value(value: &DataRef) -> bool {
    match value {
        DataRef::Empty | DataRef::Error(_) => false,
        DataRef::String(text) => !text.is_empty(),
        DataRef::SharedString(text) => !text.is_empty(),
        _ => true,
    }
}

/// Returns the range of the columns that have values, and adds notes on special cells. The size that a sheet declares is often wrong.
fn survey(workbook: &mut Workbook, sheet: &str, totals: &mut Totals, notes: &mut Vec<String>) -> Result<RangeInclusive<u32>> {
    let mut cells = workbook.worksheet_cells_reader(sheet).map_err(damaged)?;
    let (mut first, mut last) = (u32::MAX, None::<Position>);
    let mut special: [(&str, u64, Position); 3] = [
        ("cells with an error such as #DIV/0! are NULL", 0, (0, 0)),
        ("formulas without a stored result are NULL (a spreadsheet program stores the results when it saves)", 0, (0, 0)),
        ("durations are read as hours:minutes:seconds (--type COLUMN=interval makes them intervals)", 0, (0, 0)),
    ];
    while let Some(cell) = cells.next_cell_with_formula_metadata().map_err(damaged)? {
        totals.observe(&cell);
        let kind = match &cell.value {
            DataRef::Error(_) => Some(0),
            DataRef::Empty if cell.formula.is_some() => Some(1),
            DataRef::DateTime(time) if time.is_duration() => Some(2),
            _ => None,
        };
        if let Some(kind) = kind {
            let (_, count, example) = &mut special[kind];
            (*example, *count) = (if *count == 0 { cell.pos } else { *example }, *count + 1);
        }
        if has_value(&cell.value) {
            first = first.min(cell.pos.1);
            last = last.filter(|last| last.1 >= cell.pos.1).or(Some(cell.pos));
        }
    }
    let last = last.context("it has no data")?;
    ensure!(((last.1 - first) as usize) < COLUMNS_MAX, "cell {} makes it wider than a table's {COLUMNS_MAX} columns", reference(last));
    for (what, count, example) in special.into_iter().filter(|(_, count, _)| *count > 0) {
        notes.push(format!("{what}: {count}, first in {}", reference(example)));
    }
    Ok(first..=last.1)
}

fn write_value(value: &DataRef, out: &mut String) -> std::fmt::Result {
    let quoted = |text: &str| text.replace('"', "\"\"");
    match value {
        DataRef::Int(number) => write!(out, "{number}"),
        DataRef::Float(number) => write!(out, "{number}"),
        DataRef::Bool(truth) => write!(out, "{truth}"),
        DataRef::DateTime(time) => write_time(time, out),
        DataRef::SharedString(text) => write!(out, "\"{}\"", quoted(text)),
        DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => write!(out, "\"{}\"", quoted(text)),
        DataRef::Empty | DataRef::Error(_) => Ok(()),
    }
}

/// Writes a number that is formatted as a date, a time of day or a duration. A number that is no date stays a number.
fn write_time(time: &ExcelDateTime, out: &mut String) -> std::fmt::Result {
    let days = time.as_f64();
    let millis = (days.abs() * DAY_MILLIS).round();
    let least = if time.is_duration() { -DAYS_END } else { 0.0 };
    if !(least..DAYS_END).contains(&days) {
        return write!(out, "{days}");
    }
    if time.is_duration() || millis < DAY_MILLIS {
        out.extend((days < 0.0).then_some('-'));
        return write_clock(millis as u64, out);
    }
    let (year, month, day, hour, minute, second, milli) = time.to_ymd_hms_milli();
    write!(out, "{year:04}-{month:02}-{day:02}")?;
    let of_day = ((u64::from(hour) * 60 + u64::from(minute)) * 60 + u64::from(second)) * 1000 + u64::from(milli);
    if of_day > 0 {
        out.push(' ');
        write_clock(of_day, out)?;
    }
    Ok(())
}

fn write_clock(millis: u64, out: &mut String) -> std::fmt::Result {
    write!(out, "{:02}:{:02}:{:02}", millis / 3_600_000, millis / 60_000 % 60, millis / 1000 % 60)?;
    if millis.is_multiple_of(1000) { Ok(()) } else { write!(out, ".{:03}", millis % 1000) }
}

/// Returns a cell's name, such as `AB12`.
fn reference((row, column): Position) -> String {
    let (mut name, mut rest) = ((u64::from(row) + 1).to_string(), u64::from(column) + 1);
    while rest > 0 {
        name.insert(0, char::from(b'A' + ((rest - 1) % 26) as u8));
        rest = (rest - 1) / 26;
    }
    name
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use calamine::ExcelDateTimeType::{DateTime, TimeDelta};

    use super::super::archive::tests::zipped;
    use super::super::spool::Spool;
    use super::*;

    const TYPES: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";

    fn converted(cells: &str) -> Result<(String, Vec<String>)> {
        converted_with(cells, ("xl/unread.xml", ""))
    }

    /// Converts a workbook that has one row of cells, and one more part.
    fn converted_with(cells: &str, part: (&str, &str)) -> Result<(String, Vec<String>)> {
        let link =
            |kind: &str, to: &str| format!(r#"<Relationships><Relationship Id="a" Type="{TYPES}/{kind}" Target="{to}"/></Relationships>"#);
        let book = format!(r#"<workbook xmlns:r="{TYPES}"><sheets><sheet name="S" sheetId="1" r:id="a"/></sheets></workbook>"#);
        let sheet = format!(r#"<worksheet><dimension ref="A1:XFD1048576"/><sheetData><row>{cells}</row></sheetData></worksheet>"#);
        let bytes = zipped(&[
            ("_rels/.rels", link("officeDocument", "xl/workbook.xml").as_str()),
            ("xl/_rels/workbook.xml.rels", link("worksheet", "worksheets/sheet1.xml").as_str()),
            ("xl/workbook.xml", book.as_str()),
            ("xl/worksheets/sheet1.xml", sheet.as_str()),
            part,
        ]);
        let (mut csv, mut notes) = (Vec::<u8>::new(), vec![]);
        to_csv(&Spool::default().add_all(&bytes[..])?, None, None, &mut csv, &mut notes)?;
        Ok((String::from_utf8(csv)?, notes))
    }

    #[test]
    fn cells_keep_their_lines_and_columns() {
        let cells = r#"<c r="B2" t="str"><v>a"b</v></c><c r="D2" t="b"><v>1</v></c><c r="B4" t="e"><v>#REF!</v></c>
                       <c r="C4"><f>1/8</f><v>1.25E-1</v></c><c r="Z9"/>"#;
        let (csv, notes) = converted(cells).unwrap();
        assert_eq!(csv, "\n\"a\"\"b\",,true\n\n,0.125,\n");
        assert_eq!(notes, ["cells with an error such as #DIV/0! are NULL: 1, first in B4"]);
    }

    #[test]
    fn cells_far_out_or_out_of_order_are_named() {
        let error =
            |second: &str| format!("{:#}", converted(&format!(r#"<c r="A2"><v>1</v></c><c r="{second}"><v>1</v></c>"#)).unwrap_err());
        assert!(error("XFD2").contains("cell XFD2 makes it wider"));
        assert!(error("A1").contains("cell A1 is out of order"));
    }

    #[test]
    fn a_part_that_would_take_too_much_memory_is_refused_unless_nothing_reads_it() {
        const CELL: &str = r#"<c r="A1"><v>1</v></c>"#;
        let long = format!(r#"<c r="A1" t="str"><v>{}</v></c>"#, "x".repeat(64 << 20));
        let error = format!("{:#}", converted(&long).unwrap_err());
        assert_eq!(error, r#"the workbook's part "xl/worksheets/sheet1.xml": a cell, a text or a tag is longer than 64 MiB"#);

        let font = format!(r#"<fonts><font><name val="{}"/></font></fonts>"#, "x".repeat(100_000));
        let styles = format!("<styleSheet>{font}<cellXfs>{}</cellXfs></styleSheet>", r#"<xf fontId="0"/>"#.repeat(10_000));
        let error = format!("{:#}", converted_with(CELL, ("xl/styles.xml", &styles)).unwrap_err());
        assert!(error.contains("styles or names would take more than 512 MiB"), "{error}");
        assert_eq!(converted_with(CELL, ("xl/unread.xml", &styles)).unwrap().0, "1\n");
    }

    #[test]
    fn times_are_written_in_iso_form() {
        for (days, kind, is_1904, expected) in [
            (45322.0, DateTime, false, "2024-01-31"),
            (43860.5, DateTime, true, "2024-01-31 12:00:00"),
            (0.75, DateTime, false, "18:00:00"),
            (-28.0 / 24.0, TimeDelta, false, "-28:00:00"),
            (-1.0, DateTime, false, "-1"),
        ] {
            let mut text = String::new();
            write_time(&ExcelDateTime::new(days, kind, is_1904), &mut text).unwrap();
            assert_eq!(text, expected);
        }
    }
}
