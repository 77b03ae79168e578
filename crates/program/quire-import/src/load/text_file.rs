//! Reads the rows of a CSV, TSV or JSON file.

use std::io::Read;

use anyhow::{Result, anyhow, bail, ensure};
use encoding_rs::UTF_8;

use super::args::{Escape, Format, LoadArgs, RowChoice};
use super::charsets::Charset;
use super::delimited::{Record, given_quote};
use super::folders::Folder;
use super::json_file::Shape;
use super::layout::Layout;
use super::lines::Lines;
use super::progress::Progress;
use super::quoting::{self, Quoting};
use super::source::Source;
use super::totals::{Found, Totals};
use super::value::{Cell, Reject, Row, excerpt, is_one_of};
use super::{encoding, footer, rejects, sample};

/// The labels that make a last row look like totals, whatever its values are.
const TOTALS: &[&str] = &["total", "totals", "grand total", "sum", "summe", "gesamt", "totale", "totaal", "Итого", "合计", "合計"];

/// Receives a row and its text in the file. For JSON, the text is empty without `--rejects`.
type Each<'a> = dyn FnMut(Row, &str) -> Result<()> + 'a;

/// What a pass over a delimited file has left out.
struct Skipped {
    notes: Vec<String>,
    /// Whether the last row was left out because of its label.
    has_totals: bool,
}

/// The detected encoding and layout with which a text file is read.
pub(super) struct TextFile<'a> {
    args: &'a LoadArgs,
    encoding: Charset,
    /// The layout of a delimited file. `None` for JSON.
    layout: Option<Layout>,
    /// Where the rows are, if the file is JSON.
    shape: Shape,
    /// The number of the last line above those that `--skip-footer` leaves out.
    last_line: u64,
    /// The ascending lines of the rows that `--totals skip` leaves out because of their sums.
    totals: Vec<u64>,
    /// The escape that was detected, if the file's values depend on it.
    pub(super) guessed_escape: Option<Escape>,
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
        if let Some(option) = args.dialect_option().filter(|_| source.is_sheet()) {
            bail!("{option} does not apply to a workbook");
        }
        let encoding = if source.is_sheet() { Charset::Standard(UTF_8) } else { encoding::detect(source, args.encoding, progress, notes)? };
        let whole = || anyhow::Ok(encoding.read_lines(source.open(&Progress::hidden())?));
        let mut file =
            TextFile { args, encoding, layout: None, shape: Shape::Lines, last_line: u64::MAX, totals: vec![], guessed_escape: None };
        let skip = args.skip.unwrap_or(0);
        let start = first_characters(whole()?.skip(skip)?)?;
        let begins_as_json = matches!(start[..], [b'{' | b'['] | [b'{', b'"' | b'}'] | [b'[', b'{']);
        // The first field of a delimited file may be a matrix, or a link of a wiki.
        let begins_as_arrays = start == b"[[" && !source.has_extension(&["csv", "tsv", "txt"]);
        let looks_like_json = source.has_extension(&["json", "jsonl", "ndjson"]) || begins_as_json || begins_as_arrays;
        if !source.is_sheet() && args.format.map_or(looks_like_json, |format| format == Format::Jsonl) {
            file.shape = Shape::detect(&|| whole()?.skip(skip), source, args, table, notes)?;
            return Ok(file);
        }
        if let Some(option) = args.json_option() {
            bail!("{option} applies only to JSON");
        }
        if let Some(count) = args.skip_footer {
            file.last_line = whole()?.skip(u64::MAX)?.number.saturating_sub(u64::from(count));
        }
        let last_line = file.last_line;
        let open = || anyhow::Ok(whole()?.ending_at(last_line));
        let mut sample = if source.is_sheet() {
            sample::of_sheet(open()?.skip(skip)?)?
        } else if args.escape.is_none()
            && let Some(quote) = given_quote(args)
            && quoting::has_escapes(source.open(&Progress::hidden())?, open()?, quote)?
        {
            let sample = quoting::sample_by_escape(&open, args)?;
            file.guessed_escape = Some(sample.dialect.escape);
            sample
        } else {
            sample::best(&open, args, args.escape.unwrap_or(Escape::Quote))?
        };
        if file.guessed_escape == Some(Escape::Backslash) {
            notes.push("a backslash escapes quotes and backslashes in quoted fields (--escape)".into());
        }
        if !has_quote_option(args) && !source.is_sheet() {
            quoting::check_single_quotes(&sample)?;
        }
        if args.ragged_rows {
            sample.fill_records();
        }
        let mut layout = Layout::detect(&sample, args, table, folders, notes)?;
        layout.dialect.is_padded &= !source.is_sheet();
        file.layout = Some(layout);
        if args.totals == Some(RowChoice::Skip) {
            let found = file.find_totals(source)?;
            notes.extend(found.notes_on_skipping());
            file.totals = found.lines;
        }
        Ok(file)
    }

    /// Reads the file once more to find its totals, which must be known before their values count for the columns' types.
    fn find_totals(&self, source: &Source) -> Result<Found> {
        let Some(layout) = &self.layout else { return Ok(Found::default()) };
        let lines = self.open(source, &Progress::hidden())?.skip(layout.skip)?;
        let mut totals = Totals::new(self.implies_decimal_point());
        let mut observe = |mut row: Row, _: &str| {
            self.replace_nulls(&mut row);
            totals.observe(&row);
            anyhow::Ok(())
        };
        // The next pass reports the malformed rows.
        let skipped = self.read_delimited(lines, layout, source.is_sheet(), &mut observe, &mut |_, _, _| Ok(()))?;
        Ok(totals.finish(skipped.has_totals))
    }

    /// Returns a search for totals if the file may have some, and no option says what to do with them.
    pub(super) fn unsettled_totals(&self) -> Option<Totals> {
        (self.layout.is_some() && self.args.totals.is_none()).then(|| Totals::new(self.implies_decimal_point()))
    }

    fn open(&self, source: &Source, progress: &Progress) -> Result<Lines> {
        Ok(self.encoding.read_lines(source.open(progress)?).ending_at(self.last_line))
    }

    fn replace_nulls(&self, row: &mut Row) {
        for null in &self.args.null {
            row.cells.iter_mut().filter(|cell| cell.text().trim() == null).for_each(|cell| *cell = Cell::Null);
        }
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

    /// Calls `each` for every row, and `reject` for every line that should be a row but is malformed. Returns notes on what was skipped.
    pub(super) fn read(&self, source: &Source, progress: &Progress, each: &mut Each<'_>, reject: &mut Reject<'_>) -> Result<Vec<String>> {
        let lines = self.open(source, progress)?;
        let mut with_nulls = |mut row: Row, text: &str| -> Result<()> {
            if source.has_formula_of_totals(row.line) && self.args.totals != Some(RowChoice::Keep) {
                let cause = "looks like a row of totals, because a formula in it sums up other rows";
                ensure!(self.args.totals.is_some(), "line {} {cause}: give --totals skip or --totals keep", row.line);
                return Ok(());
            }
            self.replace_nulls(&mut row);
            each(row, text)
        };
        if let Some(layout) = &self.layout {
            return Ok(self.read_delimited(lines.skip(layout.skip)?, layout, source.is_sheet(), &mut with_nulls, reject)?.notes);
        }
        let mut with_text = |row: Row| {
            let text = if self.args.rejects.is_some() { rejects::json_text(&row)? } else { String::new() };
            with_nulls(row, &text)
        };
        let lines = lines.skip(self.args.skip.unwrap_or(0))?;
        self.shape.read(lines, &mut with_text, reject)?;
        Ok(vec![])
    }

    fn read_delimited(
        &self,
        mut lines: Lines,
        layout: &Layout,
        is_sheet: bool,
        each: &mut Each<'_>,
        reject: &mut Reject<'_>,
    ) -> Result<Skipped> {
        let (header, args) = (read_header(&mut lines, layout)?, self.args);
        let knows_quotes = has_quote_option(args) || args.escape.is_some() || is_sheet;
        let mut quoting = (!knows_quotes).then(|| Quoting::new(layout.dialect, &header));
        let names = layout.field_names();
        let mut has_rows = false;
        let (mut record, mut empty_rows, mut first_empty) = (Record::default(), 0, None);
        let mut emit = |record: &Record, first_empty: Option<u64>, advice: &str| {
            if !layout.fits(record) {
                return reject(record.line, &record.raw, wrong_width(record, layout, args, advice));
            }
            // Spreadsheets write empty rows below their data. Above a row, an empty row could as well be a row of NULLs.
            match first_empty.filter(|empty| *empty < record.line) {
                Some(empty) => Err(empty_row(empty)),
                None if self.totals.binary_search(&record.line).is_ok() => Ok(()),
                None => each(row(record, layout, &names, is_sheet), &record.raw),
            }
        };
        // A row that looks like totals, and the records below it that could be a footer, wait here until it is known that no row follows.
        let (mut totals, mut held) = (None::<Record>, Vec::<Record>::new());
        while record.read(&mut lines, layout.dialect)? {
            layout.straighten(&mut record);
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
            let label = record.trimmed().find(|field| !field.is_empty()).unwrap_or_default();
            let is_totals = args.totals != Some(RowChoice::Keep) && is_one_of(label.trim_end_matches(':'), TOTALS);
            // In a sheet and among ragged rows, a footer has as many fields as a row.
            let is_odd = !layout.fits(&record)
                || (is_sheet || layout.is_ragged) && record.width() > 1 && record.filled() == 1 && footer::is_remark_alone(&record);
            if is_odd && !is_totals && held.len() < footer::RECORDS_MAX && record.raw.len() <= footer::RECORD_BYTES_MAX {
                held.push(record.clone());
                continue;
            }
            for earlier in totals.take().into_iter().chain(held.drain(..)) {
                emit(&earlier, first_empty, "")?;
            }
            quoting.iter_mut().try_for_each(|quoting| quoting.observe(&record))?;
            let repeats_header = !args.has_header_option() && record.repeats(&header);
            ensure!(!repeats_header, "line {} repeats the header: remove it, or give --header yes to load it as a row", record.line);
            has_rows = true;
            if is_totals {
                totals = Some(record.clone());
            } else {
                emit(&record, first_empty, "")?;
            }
        }
        let (doubtful, footer) = held.split_at(held.iter().rposition(|last| !layout.first_column.rules_out(last)).map_or(0, |at| at + 1));
        for last in doubtful {
            let count = lines.number - last.line + 1 + u64::from(args.skip_footer.unwrap_or(0));
            let advice = format!("if this is a footer and no row cut short, give --skip-footer {count}; ");
            emit(last, first_empty, if has_rows { advice.as_str() } else { "" })?;
        }
        quoting.iter().try_for_each(Quoting::finish)?;
        if let (Some(last), None) = (&totals, self.args.totals) {
            bail!("line {} ({}) looks like a row of totals: give --totals skip or --totals keep", last.line, last.excerpt());
        }
        let mut notes: Vec<String> =
            footer.iter().map(|last| format!("line {} is skipped as a footer: {}", last.line, excerpt(last.raw.trim()))).collect();
        if empty_rows > 0 {
            notes.push(format!("rows without any value are skipped: {empty_rows}"));
        }
        Ok(Skipped { notes, has_totals: totals.is_some() })
    }
}

fn has_quote_option(args: &LoadArgs) -> bool {
    args.quotes || args.no_quotes || args.single_quotes
}

/// Returns the error for a record that has too many or too few fields. `advice` precedes the options that every such error names.
fn wrong_width(record: &Record, layout: &Layout, args: &LoadArgs, advice: &str) -> anyhow::Error {
    let cause = format!("line {}: expected {} fields, found {}: {}", record.line, layout.names.len(), record.width(), record.excerpt());
    if args.rejects.is_some() {
        return anyhow!(cause);
    }
    let has_single_quote = record.fields().any(|(field, is_quoted)| !is_quoted && field.trim_start().starts_with('\''));
    let quotes = if has_single_quote && !has_quote_option(args) { "if single quotes enclose fields, give --single-quotes; " } else { "" };
    anyhow!("{cause}; {quotes}{advice}if rows leave out or add last fields, give --ragged-rows; --rejects FILE sets bad rows aside")
}

/// Reads all records of the header, and returns the last.
fn read_header(lines: &mut Lines, layout: &Layout) -> Result<Record> {
    let (mut header, mut remaining) = (Record::default(), layout.header_records);
    while remaining > 0 && header.read(lines, layout.dialect)? {
        remaining -= usize::from(!header.is_blank());
    }
    layout.straighten(&mut header);
    Ok(header)
}

fn empty_row(line: u64) -> anyhow::Error {
    anyhow!("line {line} has no value, and could be a row of NULLs: give --empty-rows skip or --empty-rows keep")
}

/// Returns the first two bytes other than spaces of the first line that is not blank. It reads no further, because a JSON array may be one
/// line of any length.
fn first_characters(lines: Lines) -> Result<Vec<u8>> {
    let mut start = vec![];
    for byte in lines.into_reader().bytes() {
        let byte = byte?;
        if start.len() == 2 || !start.is_empty() && matches!(byte, b'\r' | b'\n') {
            break;
        }
        if !byte.is_ascii_whitespace() {
            start.push(byte);
        }
    }
    Ok(start)
}

fn row<'a>(record: &'a Record, layout: &Layout, names: &'a [String], is_sheet: bool) -> Row<'a> {
    let mut cells: Vec<Cell> = record.cells().collect();
    if is_sheet {
        // Only a sheet's texts are quoted. Its numbers have a decimal point, whatever mark its texts use.
        for (cell, (text, is_quoted)) in cells.iter_mut().zip(record.fields()) {
            if !is_quoted && !text.is_empty() {
                *cell = Cell::Json(text);
            }
        }
    }
    if layout.has_trailing_separator && record.width() == layout.names.len() {
        cells.pop_if(|last| last.text().trim().is_empty());
    }
    Row { line: record.line, names: &names[..cells.len()], cells }
}
