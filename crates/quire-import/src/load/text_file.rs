//! Reads the rows of a CSV, TSV or JSON Lines file.

use anyhow::{Result, anyhow, bail, ensure};
use encoding_rs::Encoding;

use super::args::{Format, LoadArgs, RowChoice};
use super::delimited::Record;
use super::folders::Folder;
use super::layout::Layout;
use super::lines::Lines;
use super::progress::Progress;
use super::quoting::Quoting;
use super::source::Source;
use super::value::{Cell, Row, is_one_of};
use super::{encoding, json_lines};

const TOTALS: &[&str] = &["total", "totals", "grand total", "sum", "summe", "gesamt", "totale", "totaal", "Итого", "合计", "合計"];

/// The detected encoding and layout with which a text file is read.
pub(super) struct TextFile<'a> {
    args: &'a LoadArgs,
    encoding: &'static Encoding,
    /// The layout of a delimited file. `None` for JSON Lines.
    layout: Option<Layout>,
}

impl<'a> TextFile<'a> {
    pub(super) fn detect(
        source: &Source,
        args: &'a LoadArgs,
        table: &[String],
        folders: &[Folder],
        progress: &Progress,
        notes: &mut Vec<String>,
    ) -> Result<Self> {
        let encoding = encoding::detect(source, args.encoding, progress, notes)?;
        let open = || Ok(Lines::new(source.open(&Progress::hidden())?, encoding));
        let is_json = match args.format {
            Some(format) => format == Format::Jsonl,
            None => source.has_extension(&["json", "jsonl", "ndjson"]) || begins_as_json(open()?.skip(args.skip.unwrap_or(0))?)?,
        };
        if is_json && let Some(option) = args.delimited_option() {
            bail!("{option} does not apply to JSON Lines");
        }
        let layout = if is_json { None } else { Some(Layout::detect(&open, args, table, folders, notes)?) };
        Ok(TextFile { args, encoding, layout })
    }

    /// Returns the column names that are known before any row is read.
    pub(super) fn names(&self) -> &[String] {
        self.layout.as_ref().map_or(&[], |layout| &layout.names[..layout.names.len() - usize::from(layout.has_trailing_separator)])
    }

    /// Whether the presence of a header was guessed, because no option specifies it.
    pub(super) fn has_guessed_header(&self) -> bool {
        self.layout.is_some() && !self.args.has_header_option()
    }

    /// Whether the file's format implies a decimal point: JSON Lines and comma-separated files do, since programs that write decimal commas
    /// use another separator. False with `--decimal-mark`.
    pub(super) fn implies_decimal_point(&self) -> bool {
        self.args.decimal_mark.is_none() && self.layout.as_ref().is_none_or(|layout| layout.dialect.separator == Some(b','))
    }

    /// Calls `each` for every row. Returns the number of skipped rows whose fields were all empty.
    pub(super) fn read(&self, source: &Source, progress: &Progress, each: &mut dyn FnMut(Row) -> Result<()>) -> Result<u64> {
        let lines = Lines::new(source.open(progress)?, self.encoding);
        let mut with_nulls = |mut row: Row| {
            for null in &self.args.null {
                row.cells.iter_mut().filter(|cell| cell.text().trim() == null).for_each(|cell| *cell = Cell::Null);
            }
            each(row)
        };
        match &self.layout {
            Some(layout) => self.read_delimited(lines.skip(layout.skip)?, layout, &mut with_nulls),
            None => json_lines::read(lines.skip(self.args.skip.unwrap_or(0))?, &mut with_nulls).map(|()| 0),
        }
    }

    fn read_delimited(&self, mut lines: Lines, layout: &Layout, each: &mut dyn FnMut(Row) -> Result<()>) -> Result<u64> {
        let (header, args) = (read_header(&mut lines, layout)?, self.args);
        let mut quoting = (!args.quotes && !args.no_quotes).then(|| Quoting::new(layout.dialect.separator, &header));
        let (mut record, mut empty_rows, mut first_empty) = (Record::default(), 0, None);
        // Spreadsheets write empty rows below their data. Above a row, an empty row could as well be a row of NULLs.
        let mut emit = |record: &Record, first_empty: Option<u64>| match first_empty.filter(|empty| *empty < record.line) {
            Some(empty) => Err(empty_row(empty)),
            None => each(row(record, layout)?),
        };
        // A row that looks like totals waits here until it is known whether it is the last.
        let mut totals = None;
        while record.read(&mut lines, layout.dialect)? {
            let is_empty_row = record.is_blank() && record.width() == layout.names.len();
            if is_empty_row && args.empty_rows.is_none() {
                // pandas writes a NULL in a single column as `""`.
                ensure!(record.width() > 1 || !record.has_quotes(), empty_row(record.line));
                first_empty.get_or_insert(record.line);
            }
            if record.is_blank() && !(is_empty_row && args.empty_rows == Some(RowChoice::Keep)) {
                empty_rows += u64::from(is_empty_row);
                continue;
            }
            if let Some(earlier) = totals.take() {
                emit(&earlier, first_empty)?;
            }
            quoting.iter_mut().try_for_each(|quoting| quoting.observe(&record))?;
            let repeats_header = !args.has_header_option() && record.repeats(&header);
            ensure!(!repeats_header, "line {} repeats the header: remove it, or give --header yes to load it as a row", record.line);
            let label = record.trimmed().find(|field| !field.is_empty()).unwrap_or_default();
            if args.totals != Some(RowChoice::Keep) && is_one_of(label.trim_end_matches(':'), TOTALS) {
                totals = Some(record.clone());
            } else {
                emit(&record, first_empty)?;
            }
        }
        quoting.iter().try_for_each(Quoting::finish)?;
        if let (Some(last), None) = (totals, self.args.totals) {
            bail!("line {} ({}) looks like a row of totals: give --totals skip or --totals keep", last.line, last.excerpt());
        }
        Ok(empty_rows)
    }
}

/// Reads all records of the header, and returns the last.
fn read_header(lines: &mut Lines, layout: &Layout) -> Result<Record> {
    let (mut header, mut remaining) = (Record::default(), layout.header_records);
    while remaining > 0 && header.read(lines, layout.dialect)? {
        remaining -= usize::from(!header.is_blank());
    }
    Ok(header)
}

fn empty_row(line: u64) -> anyhow::Error {
    anyhow!("line {line} has no value, and could be a row of NULLs: give --empty-rows skip or --empty-rows keep")
}

fn begins_as_json(mut lines: Lines) -> Result<bool> {
    while let Some((_, line)) = lines.next_text()? {
        let start: String = line.chars().filter(|c| !c.is_whitespace()).take(2).collect();
        if !start.is_empty() {
            return Ok(["{\"", "{}", "[{", "{", "["].contains(&start.as_str()));
        }
    }
    Ok(false)
}

fn row<'a>(record: &'a Record, layout: &'a Layout) -> Result<Row<'a>> {
    let (line, found, width) = (record.line, record.width(), layout.names.len());
    let fits = found == width || layout.has_trailing_separator && found + 1 == width;
    ensure!(fits, "line {line}: expected {width} fields, found {found}: {}", record.excerpt());
    let mut cells: Vec<Cell> = record.cells().collect();
    if layout.has_trailing_separator && found == width {
        cells.pop_if(|last| last.text().trim().is_empty());
    }
    Ok(Row { line, names: &layout.names[..cells.len()], cells })
}
