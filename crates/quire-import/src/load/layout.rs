//! Detects the separator, the header and the titles of a delimited file from its first records. The passes over the whole file then hold
//! every record to this layout.

use std::cmp::Reverse;

use anyhow::{Context, Result, bail, ensure};

use super::args::{Format, Header, LoadArgs};
use super::columns::snake_case;
use super::delimited::{Dialect, Record};
use super::lines::Lines;
use super::value::{Class, is_missing};

/// The sample is held in memory, once for each separator.
const SAMPLE_RECORDS_MAX: usize = 200;
const SAMPLE_BYTES_MAX: usize = 4 << 20;
/// Words that are common in headers and rare in data. They decide where types cannot, because all columns are text.
const HEADER_WORDS: &[&str] =
    &["id", "name", "key", "value", "code", "type", "title", "text", "label", "description", "email", "url", "city", "country", "category"];

pub(super) struct Layout {
    pub(super) dialect: Dialect,
    /// Lines above the header, or above the first row if there is no header.
    pub(super) skip: u64,
    pub(super) has_header: bool,
    pub(super) names: Vec<String>,
    /// Lines end with a separator. The field after it is a column only if some row fills it.
    pub(super) has_trailing_separator: bool,
}

impl Layout {
    /// `table` has the names of the columns if the table exists.
    pub(super) fn detect(open: &dyn Fn() -> Result<Lines>, args: &LoadArgs, table: &[String], notes: &mut Vec<String>) -> Result<Layout> {
        let sample = best_sample(open, args)?;
        let header = sample.header(args, table)?;
        let first = &sample.records[header.unwrap_or(0)];
        if header.is_some_and(|index| index > 0) {
            let title = sample.records[0].excerpt();
            notes.push(format!("line {} is the header; the lines above it are skipped, from {title} on (--skip)", first.line));
        } else if header.is_none() && args.header.is_none() {
            notes.push(format!("line {} is read as a row; if it is the header, give --header yes", first.line));
        }
        let width = if sample.fits(first) { sample.width } else { first.width() };
        let given: Vec<&str> = if header.is_some() { first.trimmed().collect() } else { table.iter().map(String::as_str).collect() };
        let name = |index: usize| given.get(index).copied().filter(|name| !name.is_empty());
        let has_trailing_separator = sample.ends_empty && name(width - 1).is_none();
        let fields = width - usize::from(has_trailing_separator);
        ensure!(
            header.is_some() || table.is_empty() || fields == table.len(),
            "the file has no header, and {fields} fields for the table's {} columns: add a header",
            table.len()
        );
        let mut names = vec![];
        for index in 0..width {
            let name = name(index).map_or_else(|| format!("column{}", index + 1), str::to_string);
            names.push(if names.contains(&name) { format!("{name}_{}", index + 1) } else { name });
        }
        let is_padded = first.is_padded() && (header.is_some() || sample.records.iter().all(Record::is_padded));
        let dialect = Dialect { is_padded, ..sample.dialect };
        Ok(Layout { dialect, skip: first.line - 1, has_header: header.is_some(), names, has_trailing_separator })
    }
}

/// The sample of the separator that splits most records alike. It has at least one record.
fn best_sample(open: &dyn Fn() -> Result<Lines>, args: &LoadArgs) -> Result<Sample> {
    let mut skip = args.skip.unwrap_or(0);
    let mut given = args.separator.map(|separator| separator.0).or((args.format == Some(Format::Tsv)).then_some(Some(b'\t')));
    // Excel takes the separator from such a line.
    if let Some((_, line)) = open()?.skip(skip)?.next_text()?
        && let [b's', b'e', b'p', b'=', separator] = line.trim_matches(['"', '\r', '\n']).as_bytes()
    {
        given = given.or(Some(Some(*separator)));
        skip += 1;
    }
    let read =
        |separator| anyhow::Ok(Sample::read(open()?.skip(skip)?, Dialect { separator, has_quotes: !args.no_quotes, is_padded: false }));
    if let Some(separator) = given {
        return read(separator)?.checked();
    }
    let samples = b",;\t|".iter().map(|separator| read(Some(*separator))).collect::<Result<Vec<_>>>()?;
    let (mut tables, others): (Vec<_>, Vec<_>) = samples.into_iter().partition(Sample::is_table);
    tables.sort_by_cached_key(|sample| Reverse(sample.score()));
    if let [best, next, ..] = &tables[..]
        && best.score() == next.score()
    {
        let [best, next] = [best, next].map(|sample| char::from(sample.dialect.separator.unwrap_or_default()));
        bail!("both {best:?} and {next:?} could separate the fields: give --separator");
    }
    // A file has a single column only if no separator has failed on it.
    let best = tables.into_iter().chain(others.into_iter().filter(|sample| sample.error.is_some())).next();
    best.map_or_else(|| read(None), Ok)?.checked()
}

/// The first records that are not blank, as one separator splits them.
struct Sample {
    dialect: Dialect,
    records: Vec<Record>,
    /// The most frequent number of fields among the records that have a separator.
    width: usize,
    /// All records of that width end with an empty field.
    ends_empty: bool,
    /// What ended the sample early. It matters only if this separator is the right one.
    error: Option<anyhow::Error>,
}

impl Sample {
    fn read(mut lines: Lines, dialect: Dialect) -> Sample {
        let (mut records, mut record, mut bytes, mut error) = (vec![], Record::default(), 0, None);
        while error.is_none() && records.len() < SAMPLE_RECORDS_MAX && bytes < SAMPLE_BYTES_MAX {
            match record.read(&mut lines, dialect) {
                Ok(false) => break,
                Ok(true) if record.is_blank() => {}
                Ok(true) => {
                    bytes += record.bytes();
                    records.push(record.clone());
                }
                Err(failure) => error = Some(failure),
            }
        }
        let of_width = |width: usize| records.iter().filter(move |record| record.width() == width);
        let widths = records.iter().map(Record::width).filter(|width| *width > 1);
        let width = widths.min_by_key(|width| Reverse(of_width(*width).count())).unwrap_or(1);
        let ends_empty = of_width(width).all(|record| record.trimmed().last() == Some(""));
        Sample { dialect, records, width, ends_empty, error }
    }

    fn checked(mut self) -> Result<Sample> {
        self.error.take().map_or(Ok(()), Err)?;
        ensure!(!self.records.is_empty(), "the file is empty");
        Ok(self)
    }

    fn fits(&self, record: &Record) -> bool {
        record.width() == self.width || self.ends_empty && record.width() + 1 == self.width
    }

    /// Whether the separator is more than a character in some values of a single column.
    fn is_table(&self) -> bool {
        let split: Vec<bool> = self.records.iter().map(|record| record.width() > 1).collect();
        split.starts_with(&[true]) || split.ends_with(&[true, true]) || split.iter().filter(|is| **is).count() * 2 > split.len()
    }

    /// The number of records that fit, then the percentage of their fields that have a type: `1,5;2,5` is two numbers.
    fn score(&self) -> (usize, usize) {
        let fitting = self.records.iter().filter(|record| record.width() > 1 && self.fits(record));
        let typed = fitting.clone().flat_map(Record::trimmed).filter(|field| is_typed(field)).count();
        let count = fitting.count();
        (count, 100 * typed / (count * self.width).max(1))
    }

    /// The index of the header among the records, if there is a header.
    fn header(&self, args: &LoadArgs, table: &[String]) -> Result<Option<usize>> {
        if let Some(header) = &args.header {
            return Ok((*header == Header::Yes).then_some(0));
        }
        let candidates = if args.skip.is_some() { &self.records[..1] } else { &self.records[..] };
        let is_title =
            |record: &Record| self.width > 1 && filled(record) == 1 || record.trimmed().take(1).any(|first| first.starts_with("# "));
        let top = candidates.iter().position(|record| !is_title(record)).unwrap_or(0);
        let table: Vec<String> = table.iter().map(|name| snake_case(name)).collect();
        let names_columns = |record: &Record| record.trimmed().all(|field| table.contains(&snake_case(field)));
        let typed = self.typed_columns();
        let found = names_columns(&candidates[top]).then_some(top).or_else(|| self.header_by_types(candidates, &typed));
        let last = self.records.last().context("the file is empty")?;
        let agree = |(a, b): (&str, &str)| is_missing(a) || is_missing(b) || Class::of(a) == Class::of(b);
        let is_like_last = |record: &Record| record.trimmed().any(is_typed) && record.trimmed().zip(last.trimmed()).all(agree);
        if let Some(at) = found {
            let Some(row) = self.records[..at].iter().find(|record| !is_title(record) && is_like_last(record)) else { return Ok(found) };
            let (line, text, header) = (row.line, row.excerpt(), self.records[at].line);
            bail!("line {line} ({text}) looks like a row, but line {header} like the header: give --skip or --header");
        }
        let first = &self.records[top];
        let has_header_word =
            first.trimmed().any(|field| HEADER_WORDS.contains(&field.to_lowercase().rsplit('_').next().unwrap_or_default()));
        let are_identifiers = |record: &Record| record.trimmed().all(|field| field == snake_case(field));
        let stands_out = are_identifiers(first) && !self.records[top + 1..].iter().any(are_identifiers);
        let recurs = self.records[top + 1..].iter().any(|row| row.trimmed().zip(first.trimmed()).any(|(a, b)| a == b && !a.is_empty()));
        if (has_header_word || stands_out) && !recurs && !first.trimmed().any(is_typed) {
            return Ok(Some(top));
        }
        // A header such as `region,2023,2024` has the types of its rows.
        let years = first.trimmed().filter(|field| matches!(field.parse(), Ok(1900..=2100))).count();

        let is_row = is_like_last(first) && !has_header_word && years < 2;
        let (line, text, fields) = (self.records[0].line, self.records[0].excerpt(), self.records[0].width());
        ensure!(
            self.fits(&self.records[0]),
            "line {line} ({text}) has {fields} fields, but most lines have {}: correct the file, or give --skip or --separator",
            self.width
        );
        ensure!(
            is_row && top == 0,
            "line {line} ({text}) could be a header or a row: give --header yes or --header no, and --skip for titles"
        );
        Ok(None)
    }

    /// For each column, whether most of its values in the later half of the sample have a type.
    fn typed_columns(&self) -> Vec<bool> {
        let mut votes = vec![0; self.width];
        for record in self.records[self.records.len() / 2..].iter().filter(|record| self.fits(record)) {
            for (votes, field) in votes.iter_mut().zip(record.trimmed()).filter(|(_, field)| !is_missing(field)) {
                *votes += if is_typed(field) { 3 } else { -2 };
            }
        }
        votes.into_iter().map(|votes| votes > 0).collect()
    }

    /// The fullest record above the rows that has only text, also in a typed column.
    fn header_by_types(&self, candidates: &[Record], typed: &[bool]) -> Option<usize> {
        let has = |record: &Record, test: fn(&str) -> bool| record.trimmed().zip(typed).any(|(field, is_typed)| *is_typed && test(field));
        let fitting = candidates.iter().enumerate().filter(|(_, record)| self.fits(record));
        let above_rows = fitting.take_while(|(_, record)| !has(record, is_typed) || filled(record) * 2 <= self.width);
        let headers = above_rows.filter(|(_, record)| has(record, |field| !is_missing(field)) && !record.trimmed().any(is_typed));
        // The first field does not count: pandas and R leave it empty.
        headers
            .min_by_key(|(_, record)| Reverse(record.trimmed().skip(1).filter(|field| !field.is_empty()).count()))
            .map(|(index, _)| index)
    }
}

fn filled(record: &Record) -> usize {
    record.trimmed().filter(|field| !field.is_empty()).count()
}

fn is_typed(field: &str) -> bool {
    Class::of(field) != Class::Text
}
