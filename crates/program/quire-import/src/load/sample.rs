//! The first records of a delimited file, and the choice of the separator that splits them.

use std::cmp::Reverse;

use anyhow::{Result, bail, ensure};

use super::args::{Escape, Format, Header, LoadArgs};
use super::delimited::{Dialect, Record, given_quote};
use super::lines::Lines;
use super::value::is_typed;

/// The maximum number of records that are sampled from the start of a delimited file. One sample for each candidate separator is held in
/// memory.
const SAMPLE_RECORDS_MAX: usize = 200;
const SAMPLE_BYTES_MAX: usize = 4 << 20;
/// The separators among which the sample chooses. The last is Hive's.
const SEPARATORS: &[u8] = b",;\t|\x01";
/// Characters that seldom separate fields, but are as seldom in both a column's name and its values.
const RARE_SEPARATORS: &str = "~^!\x1f";

/// Chooses the separator that splits the most lines into the same number of fields, and returns its sample, which has at least one
/// record.
pub(super) fn best(open: &dyn Fn() -> Result<Lines>, args: &LoadArgs, escape: Escape) -> Result<Sample> {
    let mut skip = args.skip.unwrap_or(0);
    let mut given = args.separator.map(|separator| separator.0).or((args.format == Some(Format::Tsv)).then_some(Some(b'\t')));
    // Excel takes the separator from a line like `sep=;`.
    if let Some((_, line)) = open()?.skip(skip)?.next_text()?
        && let [b's', b'e', b'p', b'=', separator] = line.trim_matches(['"', '\r', '\n']).as_bytes()
    {
        given = given.or(Some(Some(*separator)));
        skip += 1;
    }
    let read = |separator| {
        anyhow::Ok(Sample::read(open()?.skip(skip)?, Dialect { separator, quote: given_quote(args), escape, is_padded: false }))
    };
    if let Some(separator) = given {
        return read(separator)?.checked();
    }
    let samples = SEPARATORS.iter().map(|separator| read(Some(*separator))).collect::<Result<Vec<_>>>()?;
    let (mut tables, others): (Vec<_>, Vec<_>) = samples.into_iter().partition(Sample::is_table);
    tables.sort_by_cached_key(|sample| Reverse(sample.score()));
    let most = tables.first().map(|best| best.score().0);
    tables.retain(|sample| Some(sample.score().0) == most);
    let winner = index_of_winner(&tables)?;
    // A file has a single column only if no separator has failed on it.
    let best = tables.into_iter().skip(winner).chain(others.into_iter().filter(|sample| sample.error.is_some())).next();
    let best = best.map_or_else(|| read(None), Ok)?.checked()?;
    if best.dialect.separator.is_none() && args.header != Some(Header::No) {
        check_single_column(&best.records)?;
    }
    Ok(best)
}

/// Fails if a rare separator would split the first record and most others into the same number of fields.
fn check_single_column(records: &[Record]) -> Result<()> {
    let [first, rows @ ..] = records else { return Ok(()) };
    for separator in RARE_SEPARATORS.chars() {
        let count = |record: &Record| record.field(0).matches(separator).count();
        let in_first = count(first);
        if in_first > 0 && rows.iter().filter(|row| count(row) == in_first).count() * 2 > rows.len() {
            let spelled = spell(separator);
            bail!("{spelled} could separate the fields: give --separator {spelled}, or --separator none for a single column");
        }
    }
    Ok(())
}

/// Writes a separator as `--separator` takes it in a shell.
fn spell(separator: char) -> String {
    if separator.is_ascii_control() && separator != '\t' { format!("'\\x{:02x}'", u32::from(separator)) } else { format!("{separator:?}") }
}

/// Returns the sample of a workbook's sheet, whose text has a known dialect.
pub(super) fn of_sheet(lines: Lines) -> Result<Sample> {
    Sample::read(lines, Dialect { separator: Some(b','), quote: Some('"'), escape: Escape::Quote, is_padded: false }).checked()
}

/// Returns the index of the best separator among those that split equally many lines consistently, or fails if the choice is ambiguous.
/// `rivals` are sorted by score.
fn index_of_winner(rivals: &[Sample]) -> Result<usize> {
    let explains_others = |index: &usize| rivals.iter().all(|other| rivals[*index].explains(other.separator()));
    match ((0..rivals.len()).filter(explains_others).collect::<Vec<_>>().as_slice(), rivals) {
        ([only], _) => Ok(*only),
        (_, [best, next, ..]) if best.score().1 == 0 || next.score().1 > 0 => {
            bail!("both {} and {} could separate the fields: give --separator", spell(best.separator()), spell(next.separator()))
        }
        _ => Ok(0),
    }
}

/// The first non-blank records of a delimited file, split with one candidate separator.
pub(super) struct Sample {
    pub(super) dialect: Dialect,
    pub(super) records: Vec<Record>,
    /// The most frequent number of fields among the records that have a separator.
    pub(super) width: usize,
    /// Whether all records with the most frequent number of fields end with an empty field.
    pub(super) ends_empty: bool,
    /// The parse error that ended the sampling of a delimited file early. It is reported only if this sample's separator is chosen.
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

    /// Gives all records as many fields as the longest has values, for `--ragged-rows`.
    pub(super) fn fill_records(&mut self) {
        self.width = self.records.iter().map(Record::filled_width).max().unwrap_or(1);
        self.ends_empty = false;
        for record in &mut self.records {
            record.resize(self.width);
        }
    }

    pub(super) fn fits(&self, record: &Record) -> bool {
        record.width() == self.width || self.ends_empty && record.width() + 1 == self.width
    }

    /// Whether the sample's separator splits the file into columns, rather than just occurring in some values of a single column.
    fn is_table(&self) -> bool {
        let split: Vec<bool> = self.records.iter().map(|record| record.width() > 1).collect();
        split.starts_with(&[true]) || split.ends_with(&[true, true]) || split.iter().filter(|is| **is).count() * 2 > split.len()
    }

    fn separator(&self) -> char {
        char::from(self.dialect.separator.unwrap_or_default())
    }

    /// Whether another candidate separator, `other`, occurs only within quotes, numbers, dates and prose when the sample is split by its
    /// own separator. With `;`, the line `1,5;Lee, Ann` has two such fields.
    fn explains(&self, other: char) -> bool {
        let is_prose = |field: &str| field.split(other).skip(1).all(|after| after.starts_with(' '));
        let mut fields = self.records.iter().filter(|record| self.fits(record)).flat_map(Record::fields);
        fields.all(|(field, is_quoted)| is_quoted || is_prose(field) || is_typed(field.trim()))
    }

    /// Rates the sample's separator. Returns the number of lines in the records with the usual number of fields, and the percentage of
    /// their fields that are not text. Lines count, because another separator takes each line of a quoted field for a record.
    fn score(&self) -> (u64, usize) {
        let fitting = self.records.iter().filter(|record| record.width() > 1 && self.fits(record));
        let typed = fitting.clone().flat_map(Record::trimmed).filter(|field| is_typed(field)).count();
        let lines: u64 = fitting.clone().map(|record| record.last_line - record.line + 1).sum();
        (lines, 100 * typed / (fitting.count() * self.width).max(1))
    }
}
