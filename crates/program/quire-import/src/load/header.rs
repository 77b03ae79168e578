//! Finds the header of a delimited file. If a line could be a title, a part of the header or a row, the load fails and names the option
//! that decides.

use std::cmp::Reverse;
use std::collections::HashSet;

use anyhow::{Context, Result, bail, ensure};

use super::args::{Header, LoadArgs};
use super::delimited::Record;
use super::names::snake_case;
use super::numbers::are_digits;
use super::sample::Sample;
use super::value::{Class, is_missing, is_typed};

/// Words that are common in headers and rare in data. They identify the header when all columns are text, so that types do not help.
const HEADER_WORDS: &[&str] =
    &["id", "name", "key", "value", "code", "type", "title", "text", "label", "description", "email", "url", "city", "country", "category"];
/// The header words that do not end ordinary values either, as `City` does in `Kansas City`.
const SURE_WORDS: &[&str] = &["id", "name", "description", "email", "url", "category"];

/// Whether the first record is a header that has no name for the first column, as R writes it above row names.
pub(super) fn is_one_name_short(sample: &Sample, args: &LoadArgs) -> bool {
    let [header, below @ ..] = &sample.records[..] else { return false };
    let rows: Vec<&Record> = below.iter().filter(|row| row.width() == header.width() + 1).collect();
    let (Some(first), Some(last)) = (rows.first(), rows.last()) else { return false };
    let has_row_names = rows.iter().map(|row| row.field(0)).filter(|name| !name.is_empty()).collect::<HashSet<_>>().len() == rows.len();
    // A last field that is mostly empty could just follow a trailing separator.
    let has_last_column = rows.iter().filter(|row| !row.field(header.width()).is_empty()).count() * 2 > rows.len();
    let is_second_header = first.trimmed().zip(last.trimmed()).any(|(a, b)| !is_missing(a) && !is_typed(a) && is_typed(b));
    // A single name could be a title, or stand above numbers with decimal commas. A single row could just be too long.
    let is_clear = match header.width() {
        1 => header.has_quotes() && first.has_quotes() && first.trimmed().any(is_typed),
        _ => header.has_quotes() && first.has_quotes() || rows.len() > 1,
    };
    let has_names = args.header == Some(Header::Yes) || !header.trimmed().any(is_typed) && !is_second_header;
    let is_allowed = args.header != Some(Header::No) && args.header_lines.is_none_or(|lines| lines == 1);
    let fits_most = first.line == below[0].line && rows.len() * 2 >= below.len() && header.filled() == header.width();
    is_allowed && has_names && is_clear && fits_most && has_row_names && has_last_column
}

/// Returns the index of the header among the sample's records, or `None` if there is no header. `table` has the column names of an existing
/// table.
pub(super) fn find(sample: &Sample, args: &LoadArgs, table: &[String]) -> Result<Option<usize>> {
    if args.has_header_option() {
        return Ok((args.header != Some(Header::No)).then_some(0));
    }
    let records = &sample.records[..];
    let candidates = if args.skip.is_some() { &records[..1] } else { records };
    let top = candidates.iter().position(|record| !is_title(sample, record)).unwrap_or(0);
    let (first, rows, typed) = (&records[top], &records[top + 1..], typed_columns(sample));
    let table: Vec<String> = table.iter().map(|name| snake_case(name)).collect();
    let names_columns = first.trimmed().all(|field| table.contains(&snake_case(field)));
    let found = names_columns.then_some(top).or_else(|| header_by_types(sample, candidates, &typed));
    let is_top_header = || is_header_by_words(first, rows) || sample.fits(first) && is_header_with_periods(first, rows, &typed);
    if let Some(at) = found.or_else(|| is_top_header().then_some(top)) {
        check_lines_above(sample, at)?;
        ensure!(names_columns || !has_words_of_rows(&records[at], &records[at + 1..], &typed), header_or_row(&records[at]));
        check_line_below(sample, at, &typed)?;
        return Ok(Some(at));
    }
    let (line, text, fields) = (records[0].line, records[0].excerpt(), records[0].width());
    ensure!(
        sample.fits(&records[0]),
        "line {line} ({text}) has {fields} fields, but most lines have {}: correct the file, or give --skip, --separator or \
         --ragged-rows",
        sample.width
    );
    let last = records.iter().rfind(|record| sample.fits(record)).context("the file is empty")?;
    let is_row = top == 0 && has_types_of(first, last) && !has_header_word(first) && !could_name_columns(first, rows);
    ensure!(is_row, header_or_row(&records[0]));
    Ok(None)
}

fn header_or_row(record: &Record) -> String {
    let (line, text) = (record.line, record.excerpt());
    let separator = if record.width() == 1 { "; if it has several fields, give --separator" } else { "" };
    format!("line {line} ({text}) could be a header or a row: give --header yes or --header no, and --skip for titles{separator}")
}

fn is_title(sample: &Sample, record: &Record) -> bool {
    sample.width > 1 && record.filled() == 1 || record.field(0).starts_with("# ")
}

/// Returns, for each column, whether most of its values in the second half of the sample have a type other than text.
fn typed_columns(sample: &Sample) -> Vec<bool> {
    let mut votes = vec![0; sample.width];
    for record in sample.records[sample.records.len() / 2..].iter().filter(|record| sample.fits(record)) {
        for (votes, field) in votes.iter_mut().zip(record.trimmed()).filter(|(_, field)| !is_missing(field)) {
            *votes += if is_typed(field) { 3 } else { -2 };
        }
    }
    votes.into_iter().map(|votes| votes > 0).collect()
}

/// Finds the header by types: among the records above the data rows that contain only text, even in a typed column, returns the index of
/// the one with the most non-empty fields.
fn header_by_types(sample: &Sample, candidates: &[Record], typed: &[bool]) -> Option<usize> {
    let has = |record: &Record, test: fn(&str) -> bool| record.trimmed().zip(typed).any(|(field, is_typed)| *is_typed && test(field));
    let fitting = candidates.iter().enumerate().filter(|(_, record)| sample.fits(record));
    let above_rows = fitting.take_while(|(_, record)| !has(record, is_typed) || record.filled() * 2 <= sample.width);
    let headers = above_rows.filter(|(_, record)| has(record, |field| !is_missing(field)) && !record.trimmed().any(is_typed));
    // The first field does not count: pandas and R leave it empty.
    headers.min_by_key(|(_, record)| Reverse(record.trimmed().skip(1).filter(|field| !field.is_empty()).count())).map(|(index, _)| index)
}

fn has_header_word(record: &Record) -> bool {
    record.trimmed().any(|field| HEADER_WORDS.contains(&field.to_lowercase().rsplit('_').next().unwrap_or_default()))
}

/// Whether a record has names of several words, such as `First Name`, whose last words are header words that end no value below them.
fn has_header_phrases(first: &Record, rows: &[Record]) -> bool {
    let last_word = |field: &str| field.rsplit(' ').next().unwrap_or_default().to_lowercase();
    let words = first.trimmed().map(last_word).enumerate().filter(|(_, word)| HEADER_WORDS.contains(&word.as_str()));
    let words: HashSet<String> =
        words.filter(|(at, word)| !rows.iter().any(|row| last_word(row.field(*at)) == *word)).map(|(_, word)| word).collect();
    words.len() > 1 || words.iter().any(|word| SURE_WORDS.contains(&word.as_str()))
}

fn is_header_by_words(first: &Record, rows: &[Record]) -> bool {
    let are_identifiers = |record: &Record| record.trimmed().all(|field| field == snake_case(field));
    let stands_out = are_identifiers(first) && !rows.iter().any(are_identifiers);
    let has_words = has_header_word(first) || has_header_phrases(first, rows);
    (has_words || stands_out) && !(0..first.width()).any(|at| recurs(first, at, rows)) && !first.trimmed().any(is_typed)
}

/// Whether a record has a word above a non-text column, and has years or dates only above other values, like `Customer,Price,2016,2017`.
fn is_header_with_periods(first: &Record, rows: &[Record], typed: &[bool]) -> bool {
    let is_name = |at: usize| {
        let values = column(rows, at);
        match Class::of(first.field(at)) {
            Class::Text => true,
            Class::Date => values.iter().all(|value| Class::of(value) != Class::Date),
            _ => is_lone_year(first.field(at), &values),
        }
    };
    in_typed_columns(first, typed).iter().any(|at| !is_typed(first.field(*at))) && (0..first.width()).all(is_name)
}

/// Whether the record's field at `at` also occurs in the same column of `rows`.
fn recurs(record: &Record, at: usize, rows: &[Record]) -> bool {
    !record.field(at).is_empty() && rows.iter().any(|row| row.field(at) == record.field(at))
}

/// Returns the values of one column of `rows`, omitting missing values.
fn column(rows: &[Record], at: usize) -> Vec<&str> {
    rows.iter().map(|row| row.field(at)).filter(|field| !is_missing(field)).collect()
}

fn has_types_of(record: &Record, row: &Record) -> bool {
    let agree = |(a, b): (&str, &str)| is_missing(a) || is_missing(b) || Class::of(a) == Class::of(b);
    record.trimmed().any(is_typed) && record.trimmed().zip(row.trimmed()).all(agree)
}

/// Returns the indexes of the non-text columns in which the record has a value.
fn in_typed_columns(record: &Record, typed: &[bool]) -> Vec<usize> {
    (0..typed.len()).filter(|at| typed[*at] && !is_missing(record.field(*at))).collect()
}

/// Whether all words that a possible header line has in non-text columns also occur there in data rows, as `unknown` might in
/// `Ann,unknown`. The line may then be a data row.
fn has_words_of_rows(header: &Record, rows: &[Record], typed: &[bool]) -> bool {
    let words = in_typed_columns(header, typed);
    let is_in_row = |at: &usize| rows.iter().any(|row| row.field(*at) == header.field(*at) && !row.repeats(header));
    !words.is_empty() && words.iter().all(is_in_row)
}

/// Checks that each line above the header is clearly a title, because those lines are skipped.
fn check_lines_above(sample: &Sample, at: usize) -> Result<()> {
    let (records, header) = (&sample.records, &sample.records[at]);
    let is_row = |record: &&Record| !is_title(sample, record) && records.last().is_some_and(|last| has_types_of(record, last));
    if let Some(row) = records[..at].iter().find(is_row) {
        bail!("line {} ({}) looks like a row, but line {} like the header: give --skip or --header", row.line, row.excerpt(), header.line);
    }
    for (index, record) in records[..at].iter().enumerate() {
        let (line, text, label) = (record.line, record.excerpt(), record.field(0));
        let is_prose = label.starts_with("# ") || label.ends_with(':') || record.is_padded() && !header.is_padded();
        let is_full = sample.fits(record) && record.filled() > 1 && record.filled() >= header.filled();
        let is_adjacent = records[index..=at].windows(2).all(|pair| pair[0].last_line + 1 == pair[1].line);
        let has_names = match record.filled() {
            1 => label.is_empty() || sample.fits(record) && header.field(0).is_empty(),
            _ => sample.fits(record) || !record.trimmed().any(is_typed),
        };
        ensure!(
            is_prose || !(is_full || is_adjacent && has_names),
            "line {line} ({text}) could be a title or belong to the header: give --skip {} for a title, --header-lines {} for a header of \
             several lines, or --header yes for a header of one line{}",
            header.line - 1,
            at - index + 1,
            if line > 1 { format!("; the last two need --skip {}", line - 1) } else { String::new() }
        );
    }
    Ok(())
}

/// Checks that the line below the header is clearly a data row, and not a second header line with units, questions or years.
fn check_line_below(sample: &Sample, at: usize, typed: &[bool]) -> Result<()> {
    let [header, next, rows @ ..] = &sample.records[at..] else { return Ok(()) };
    if rows.is_empty() || next.repeats(header) {
        return Ok(());
    }
    let has_words = !next.trimmed().any(is_typed) && in_typed_columns(next, typed).iter().any(|at| !recurs(next, *at, rows));
    let lacks_label = |record: &Record| record.field(0).is_empty() || record.field(0) == header.field(0);
    let columns = header.width() - usize::from(sample.ends_empty);
    let signs = [
        lacks_label(next) && !rows.iter().any(lacks_label),
        // A name that spans several columns is written once, or once for each.
        (1..columns).any(|at| header.field(at).is_empty() || header.field(at) == header.field(at - 1)),
        (0..next.width()).any(|at| is_lone_year(next.field(at), &column(rows, at))),
    ];
    ensure!(
        !has_words && signs.into_iter().filter(|sign| *sign).count() < 2,
        "line {} ({}) could be a row or belong to the header: give --header yes for a row, or --header-lines 2{}{}",
        next.line,
        next.excerpt(),
        if header.line > 1 { format!(", each with --skip {}", header.line - 1) } else { String::new() },
        if is_title(sample, header) {
            format!("; if the line above is a title, --skip {} --header yes", next.line - 1)
        } else {
            String::new()
        }
    );
    Ok(())
}

fn is_year(field: &str) -> bool {
    matches!(field.parse(), Ok(1900..=2100))
}

fn is_lone_year(field: &str, column: &[&str]) -> bool {
    is_year(field) && column.iter().filter(|value| is_year(value)).count() * 2 < column.len()
}

/// Whether a first line that has the same types as the rows could still be a header, like `district,2022` or `size,10,20`.
fn could_name_columns(first: &Record, rows: &[Record]) -> bool {
    if (0..first.width()).any(|at| !is_typed(first.field(at)) && !is_missing(first.field(at)) && recurs(first, at, rows)) {
        return false;
    }
    let stands_out = |at: usize| {
        let (field, column) = (first.field(at), column(rows, at));
        let all = |test: fn(&str) -> bool| !column.is_empty() && column.iter().all(|value| test(value));
        let is_lone_integer = are_digits(field) && all(|value| value.contains(['.', ',']) && is_typed(value));
        !is_missing(field) && (is_lone_year(field, &column) || is_lone_integer || !is_typed(field) && all(is_typed))
    };
    if (0..first.width()).any(stands_out) || first.trimmed().filter(|field| is_year(field)).count() > 1 {
        return true;
    }
    let (labels, numbers) = labels_and_numbers(first);
    if labels == 0 {
        // pandas names columns 0, 1, 2.
        let is_series = |numbers: &[f64]| numbers.windows(3).all(|three| three[1] - three[0] == three[2] - three[1]);
        let counts = numbers.starts_with(&[0.0, 1.0]) || numbers.len() > 2 && numbers[0] != numbers[1];
        let is_unlike_rows = |row: &Record| numbers.len() == 2 || !is_series(&labels_and_numbers(row).1);
        return counts && is_series(&numbers) && rows.iter().any(is_unlike_rows);
    }
    // A pivot table has labels, and then the distinct values of some column.
    let are_distinct_ids = numbers.iter().enumerate().all(|(at, number)| number.fract() == 0.0 && !numbers[..at].contains(number));
    let are_sorted = numbers.is_sorted_by(|a, b| a < b) || numbers.is_sorted_by(|a, b| a > b);
    !numbers.is_empty() && (are_distinct_ids || are_sorted)
}

/// Returns the number of text fields at the start of a record, and the remaining fields as numbers (empty unless all are numbers).
fn labels_and_numbers(record: &Record) -> (usize, Vec<f64>) {
    let labels = record.trimmed().take_while(|field| !is_typed(field)).count();
    let numbers = record.trimmed().skip(labels).filter(|field| !field.is_empty()).map(|field| field.replace(',', ".").parse::<f64>().ok());
    (labels, numbers.collect::<Option<Vec<_>>>().unwrap_or_default())
}
