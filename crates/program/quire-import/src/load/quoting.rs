//! Detects how a delimited file escapes quotes, and when it is ambiguous whether they enclose fields or are ordinary characters.

use std::io::{BufRead, BufReader, Read};

use anyhow::{Context, Result, bail, ensure};

use super::args::{Escape, LoadArgs};
use super::delimited::{Dialect, Record};
use super::lines::Lines;
use super::sample::{self, Sample};
use super::value::{excerpt, is_missing, is_typed};

const ADVICE: &str = "give --quotes if quotes enclose fields, or --no-quotes if they are ordinary characters";

/// Whether a file has a backslash before a quote or a backslash, so that its values may depend on the escape.
pub(super) fn has_escapes(bytes: Box<dyn Read>, mut lines: Lines, quote: char) -> Result<bool> {
    // Most files have no backslash at all, which shows without decoding them or splitting them into lines.
    let mut bytes = BufReader::new(bytes);
    loop {
        let buffer = bytes.fill_buf().context("the file is damaged or cut short")?;
        let length = buffer.len();
        if length == 0 {
            return Ok(false);
        } else if buffer.contains(&b'\\') {
            break;
        }
        bytes.consume(length);
    }
    while let Some(line) = lines.next_bytes()? {
        if line.contains(&b'\\') && line.windows(2).any(|pair| pair[0] == b'\\' && [quote, '\\'].contains(&char::from(pair[1]))) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the file's sample with the escape that fits the whole file. Quotes are doubled, unless backslashes leave fewer bad records.
pub(super) fn sample_by_escape(open: &dyn Fn() -> Result<Lines>, args: &LoadArgs) -> Result<Sample> {
    let faults = |sample: &Result<Sample>| sample.as_ref().map_or(Ok(u64::MAX), |sample| count_faults(open()?, sample));
    let doubled = sample::best(open, args, Escape::Quote);
    let with_doubled = faults(&doubled)?;
    if with_doubled == 0 {
        return doubled;
    }
    let escaped = sample::best(open, args, Escape::Backslash);
    if faults(&escaped)? < with_doubled { escaped } else { doubled }
}

/// Counts the records with a wrong number of fields below the titles. A record that cannot be split outweighs them all, and more so the
/// earlier it comes.
fn count_faults(lines: Lines, sample: &Sample) -> Result<u64> {
    let first = sample.records.iter().find(|record| sample.fits(record)).map_or(1, |record| record.line);
    let (mut lines, mut record, mut faults) = (lines.skip(first - 1)?, Record::default(), 0);
    loop {
        match record.read(&mut lines, sample.dialect) {
            Ok(true) => faults += u64::from(!record.is_blank() && !sample.fits(&record)),
            Ok(false) => return Ok(faults),
            Err(_) => return Ok(u64::MAX - record.line),
        }
    }
}

/// Fails if most values of a column stand in single quotes, in a file that has no field in double quotes.
pub(super) fn check_single_quotes(sample: &Sample) -> Result<()> {
    if sample.records.iter().any(Record::has_quotes) {
        return Ok(());
    }
    // The first record may be a header without quotes.
    let rows = &sample.records[usize::from(sample.records.len() > 1)..];
    // A separator between single quotes has split their field, so the closing quote may end a later one.
    let last_closing = |row: &Record| (0..row.width()).rfind(|at| row.field(*at).ends_with('\'') && row.field(*at).len() > 1);
    let closings: Vec<Option<usize>> = rows.iter().map(last_closing).collect();
    for at in 0..sample.width {
        let values = rows.iter().filter(|row| !is_missing(row.field(at))).count();
        let closed = rows.iter().zip(&closings).filter(|(_, closing)| **closing >= Some(at)).map(|(row, _)| row);
        let enclosed: Vec<&Record> = closed.filter(|row| row.field(at).starts_with('\'')).collect();
        if enclosed.len() * 2 > values && enclosed.len() >= rows.len().min(2) {
            bail!(
                "line {} has {}: give --single-quotes if single quotes enclose fields, or --quotes if they are ordinary characters",
                enclosed[0].line,
                excerpt(enclosed[0].field(at))
            );
        }
    }
    Ok(())
}

/// The evidence from one file's records on whether its double quotes enclose fields, and whether backslashes escape its apostrophes.
pub(super) struct Quoting {
    separator: Option<char>,
    /// Whether quotes certainly enclose fields: the header is quoted, or some field could not be written without its quotes.
    is_proven: bool,
    /// The number of the first line of a delimited file that has a quoted field.
    enclosing: Option<u64>,
    /// The first line with a quote inside an unquoted field, which a program that quotes fields does not write.
    bare: Option<u64>,
    escape: Escape,
    /// The first line with a backslash before an apostrophe.
    escaped_apostrophe: Option<u64>,
    /// Whether some apostrophe has no backslash, which a program that escapes them does not write.
    has_bare_apostrophe: bool,
}

impl Quoting {
    pub(super) fn new(dialect: Dialect, header: &Record) -> Quoting {
        Quoting {
            separator: dialect.separator.map(char::from),
            is_proven: header.has_quotes(),
            enclosing: None,
            bare: None,
            escape: dialect.escape,
            escaped_apostrophe: None,
            has_bare_apostrophe: false,
        }
    }

    pub(super) fn observe(&mut self, record: &Record) -> Result<()> {
        let (first, last) = (record.line, record.last_line);
        ensure!(first == last || !self.encloses_rows(record), "lines {first} to {last} could be one row or several: {ADVICE}");
        self.observe_apostrophes(record);
        if self.is_proven {
            return Ok(());
        }
        for (field, is_quoted) in record.fields() {
            if is_quoted {
                self.enclosing.get_or_insert(first);
                self.is_proven |= field.contains(|c: char| matches!(c, '"' | '\r' | '\n') || Some(c) == self.separator);
            } else if self.bare.is_none() && field.contains('"') {
                self.bare = Some(first);
            }
        }
        Ok(())
    }

    fn observe_apostrophes(&mut self, record: &Record) {
        if self.has_bare_apostrophe {
            return;
        }
        for (at, _) in record.raw.match_indices('\'') {
            let before = &record.raw[..at];
            if before.ends_with('\\') && !before.ends_with("\\\\") {
                self.escaped_apostrophe.get_or_insert(record.line);
            } else {
                self.has_bare_apostrophe = true;
            }
        }
    }

    /// Whether a multi-line record could also be several rows: each of its lines has the full number of fields, with non-text values in the
    /// same columns.
    fn encloses_rows(&self, record: &Record) -> bool {
        let Some(separator) = self.separator else { return false };
        let text = record.fields().map(|(field, _)| field).collect::<Vec<_>>().join(separator.to_string().as_str());
        let mut lines = text.split(['\r', '\n']).filter(|line| !line.is_empty());
        let types = |line: &str| line.split(separator).map(|field| is_typed(field.trim())).collect::<Vec<_>>();
        if lines.clone().count() < 2 || lines.clone().any(|line| line.split(separator).count() != record.width()) {
            return false;
        }
        lines.next().map(types).is_some_and(|first| first.contains(&true) && lines.all(|line| types(line) == first))
    }

    /// Fails, at the end of the file, if the evidence on whether quotes enclose fields is contradictory, or if all apostrophes
    /// look escaped.
    pub(super) fn finish(&self) -> Result<()> {
        if let (false, Some(enclosing), Some(bare)) = (self.is_proven, self.enclosing, self.bare) {
            bail!("line {enclosing} has a field in quotes, but line {bare} has a quote as an ordinary character: {ADVICE}");
        }
        if let (false, Some(line)) = (self.has_bare_apostrophe, self.escaped_apostrophe) {
            let keeping = if self.escape == Escape::Quote { "quote" } else { "backslash" };
            bail!("line {line} has \\': give --escape everywhere if the backslash is an escape, or --escape {keeping} to keep it");
        }
        Ok(())
    }
}
