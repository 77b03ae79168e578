//! JSON shredding: finds the keys that recur in documents, and extracts their values into columns.
//!
//! A sample of documents decides which keys recur and what type their values have. If a document has a value of another type, its row group
//! stores no values for that key, and readers use the documents.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use arrow::array::{Array, ArrayBuilder, ArrayRef, BooleanBuilder, Decimal128Builder, StringViewArray, StringViewBuilder, new_null_array};
use quire_types::json::{Kind, OperatorCoverage, kind, members, plain};
use quire_types::{Datum, SqlType};

use crate::bounds::bounds;

/// The minimum number of documents for shredding. Fewer documents are read as fast as extra columns.
const ROWS_MIN: usize = 1024;
/// The maximum number of documents sampled to find recurring keys. With the following byte limit, the sample takes some milliseconds.
const SAMPLE_ROWS: usize = 1024;
const SAMPLE_BYTES: usize = 4 << 20;
/// A JSON key is frequent enough for a column of its own if it occurs in at least one in this many documents.
const ROWS_PER_VALUE: usize = 20;
/// The maximum number of shredded columns per document column. Each costs a few hundred bytes per row group in the manifest.
const COLUMNS_MAX: usize = 32;
/// The maximum number of keys in one JSON object that are considered for columns of their own. The rest are ignored, since a larger object
/// is a map whose keys differ between documents.
const KEYS_MAX: usize = 256;
/// The maximum depth of a shredded JSON path.
const DEPTH_MAX: usize = 4;
/// The maximum average length of a JSON key's string values for the key to be extracted into its own column. Strings that queries compare
/// are mostly shorter; a UUID has 36 bytes.
const TEXT_BYTES_MAX: usize = 40;
/// The average number of repeats of a value from which a text column extracted from JSON documents gets a dictionary.
const ROWS_PER_ENTRY: usize = 2;
/// The maximum digits of a JSON number that is stored as a 64-bit integer.
const DIGITS_MAX: u8 = 18;

/// A JSON path that is extracted into its own column, with the type of its values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ShreddedPath {
    pub(crate) path: Vec<String>,
    pub(crate) kind: Kind,
    pub(crate) ty: SqlType,
    /// Whether the path's values repeat enough for a dictionary.
    pub(crate) repeats: bool,
}

/// Extracts the values of recurring JSON paths from documents.
pub(crate) struct Shredder {
    pub(crate) wanted: Vec<ShreddedPath>,
    keys: Keys,
}

/// The values extracted for one JSON path from one row group, with their bounds.
pub(crate) struct ShreddedValues {
    pub(crate) values: ArrayRef,
    pub(crate) bounds: (Option<Datum>, Option<Datum>),
    pub(crate) told: OperatorCoverage,
}

impl Shredder {
    /// Samples `jsonb` documents in their stored form, and chooses the paths to shred.
    pub(crate) fn of(documents: &StringViewArray) -> Shredder {
        let (rows, bytes) = (documents.len(), documents.views().iter().map(|view| (*view as u32) as usize).sum::<usize>());
        let mut wanted = vec![];
        if rows >= ROWS_MIN {
            let sampled = SAMPLE_ROWS.min(SAMPLE_BYTES / (bytes / rows).max(1)).max(1);
            let step = rows / sampled;
            let mut seen = PathStatistics::default();
            for row in (0..sampled).map(|at| at * step + spread(at) % step).filter(|row| documents.is_valid(*row)) {
                seen.note(documents.value(row), 0);
            }
            seen.recurring(sampled.div_ceil(ROWS_PER_VALUE), &mut vec![], &mut wanted);
            // The most frequent ones. Their order is that of the documents.
            let mut counts: Vec<usize> = wanted.iter().map(|(count, _)| *count).collect();
            counts.sort_unstable_by_key(|count| std::cmp::Reverse(*count));
            let least = counts.get(COLUMNS_MAX - 1).copied().unwrap_or(0);
            wanted.retain(|(count, _)| *count >= least);
            wanted.truncate(COLUMNS_MAX);
        }
        Shredder::taking(wanted.into_iter().map(|(_, wanted)| wanted).collect())
    }

    fn taking(wanted: Vec<ShreddedPath>) -> Shredder {
        let mut keys = Keys::default();
        for (at, wanted) in wanted.iter().enumerate() {
            keys.add(&wanted.path, at);
        }
        keys.sort();
        Shredder { wanted, keys }
    }

    /// Returns this extractor of JSON paths into columns without the paths that `unwanted` matches.
    pub(crate) fn without(self, unwanted: impl Fn(&ShreddedPath) -> bool) -> Shredder {
        Shredder::taking(self.wanted.into_iter().filter(|wanted| !unwanted(wanted)).collect())
    }

    /// Extracts the values of each shredded path from a row group's documents.
    pub(crate) fn take(&self, documents: &StringViewArray) -> Vec<ShreddedValues> {
        let are_objects = documents.null_count() == 0 && documents.iter().flatten().all(|document| kind(document) == Kind::Object);
        let told = if are_objects { OperatorCoverage::Keys } else { OperatorCoverage::Values };
        let mut columns: Vec<Column> = self.wanted.iter().map(|wanted| Column::new(wanted, told, documents.len())).collect();
        for (row, document) in documents.iter().enumerate() {
            let Some(document) = document else { continue };
            self.keys.find(document, &mut |at, value| columns[at].add(row, value));
        }
        columns.into_iter().map(|column| column.finish(documents.len())).collect()
    }
}

/// Hashes a sample index to a pseudo-random offset, so that sampling does not align with a pattern in the rows.
fn spread(at: usize) -> usize {
    ((at as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as usize
}

/// Statistics of the values that sampled documents have at one JSON path.
#[derive(Default)]
struct PathStatistics<'a> {
    members: BTreeMap<&'a str, PathStatistics<'a>>,
    kind: Option<Kind>,
    /// Whether the path has values of several JSON types, or arrays.
    is_mixed: bool,
    count: usize,
    bytes: usize,
    texts: HashSet<&'a str>,
    /// The minimum and maximum number of decimal places among the path's numbers.
    scales: Option<(usize, usize)>,
}

impl<'a> PathStatistics<'a> {
    fn note(&mut self, value: &'a str, depth: usize) {
        let kind = kind(value);
        if kind == Kind::Null {
            return;
        }
        self.is_mixed |= kind == Kind::Array || self.kind.is_some_and(|before| before != kind);
        self.kind = Some(kind);
        self.count += 1;
        match kind {
            Kind::Object if depth < DEPTH_MAX => {
                for (key, value) in members(value).take(KEYS_MAX).filter(|(key, _)| is_plain(key)) {
                    self.members.entry(key).or_default().note(value, depth + 1);
                }
            }
            Kind::String => {
                self.bytes += value.len();
                self.texts.insert(value);
            }
            Kind::Number => {
                let scale = scale_of(value);
                self.scales = Some(self.scales.map_or((scale, scale), |(least, most)| (least.min(scale), most.max(scale))));
            }
            _ => {}
        }
    }

    /// Appends the shreddable paths that at least `least` documents have, each with its count.
    fn recurring(&self, least: usize, path: &mut Vec<String>, wanted: &mut Vec<(usize, ShreddedPath)>) {
        for (key, seen) in self.members.iter().filter(|(_, seen)| seen.count >= least) {
            path.push(plain(key).into_owned());
            seen.recurring(least, path, wanted);
            if let Some((kind, ty)) = seen.column() {
                let repeats = kind == Kind::String && seen.texts.len() * ROWS_PER_ENTRY <= seen.count;
                wanted.push((seen.count, ShreddedPath { path: path.clone(), kind, ty, repeats }));
            }
            path.pop();
        }
    }

    /// Returns the JSON type and SQL type of a column for these JSON values; `None` if they should not be extracted into a column of their
    /// own.
    fn column(&self) -> Option<(Kind, SqlType)> {
        let kind = self.kind.filter(|_| !self.is_mixed)?;
        let ty = match (kind, self.scales) {
            (Kind::String, _) if self.bytes <= self.count * (TEXT_BYTES_MAX + 2) => SqlType::Text,
            (Kind::Number, Some((least, most))) if least == most && most < usize::from(DIGITS_MAX) => {
                SqlType::Numeric { precision: DIGITS_MAX, scale: most as i8 }
            }
            (Kind::Number, _) => SqlType::Text,
            (Kind::Bool, _) => SqlType::Bool,
            _ => return None,
        };
        Some((kind, ty))
    }
}

/// Whether the values under a quoted JSON key may be extracted into a column of their own. A path could take a numeric key for an array
/// index, and keys with escapes are not worth handling.
fn is_plain(key: &str) -> bool {
    let first = key.as_bytes().get(1);
    !key.contains('\\') && first.is_some_and(|first| !matches!(first, b'"' | b'+' | b'-' | b'0'..=b'9') && !first.is_ascii_whitespace())
}

fn scale_of(number: &str) -> usize {
    number.split_once('.').map_or(0, |(_, fraction)| fraction.len())
}

/// Parses a JSON number as an unscaled integer. `None` if it has too many digits, or would not print back as the same text.
fn whole(number: &str) -> Option<i64> {
    let mut value = 0i64;
    let digits = number.strip_prefix('-').unwrap_or(number);
    if digits.len() > usize::from(DIGITS_MAX) {
        return None;
    }
    for digit in digits.bytes().filter(|byte| *byte != b'.') {
        value = value * 10 + i64::from(char::from(digit).to_digit(10)?);
    }
    let is_negative = digits.len() < number.len();
    (!is_negative || value != 0).then_some(if is_negative { -value } else { value })
}

/// A trie of the quoted JSON keys that lead to the members which are extracted into columns of their own, in `jsonb` key order.
#[derive(Default)]
struct Keys(Vec<(String, KeyTarget)>);

enum KeyTarget {
    Column(usize),
    Within(Keys),
}

impl Keys {
    fn add(&mut self, path: &[String], at: usize) {
        let Some((key, rest)) = path.split_first() else { return };
        let key = format!("\"{key}\"");
        if rest.is_empty() {
            return self.0.push((key, KeyTarget::Column(at)));
        }
        let known = self.0.iter().position(|(name, found)| *name == key && matches!(found, KeyTarget::Within(_)));
        let known = known.unwrap_or_else(|| {
            self.0.push((key, KeyTarget::Within(Keys::default())));
            self.0.len() - 1
        });
        if let KeyTarget::Within(keys) = &mut self.0[known].1 {
            keys.add(rest, at);
        }
    }

    fn sort(&mut self) {
        self.0.sort_by(|(one, _), (other, _)| (one.len(), one).cmp(&(other.len(), other)));
        for (_, found) in &mut self.0 {
            if let KeyTarget::Within(keys) = found {
                keys.sort();
            }
        }
    }

    /// Calls `give` with the index and value of each shredded path in a document. Stops after the last wanted key.
    fn find<'a>(&self, document: &'a str, give: &mut impl FnMut(usize, &'a str)) {
        let mut wanted = self.0.iter().peekable();
        for (key, value) in members(document) {
            while let Some((name, _)) = wanted.peek()
                && name != key
                && !key.contains('\\')
                && (name.len(), name.as_str()) < (key.len(), key)
            {
                wanted.next();
            }
            match wanted.peek() {
                None => return,
                Some((name, found)) if name == key => {
                    match found {
                        KeyTarget::Column(at) => give(*at, value),
                        KeyTarget::Within(keys) => keys.find(value, give),
                    }
                    wanted.next();
                }
                Some(_) => {}
            }
        }
    }
}

/// A builder for the column that stores one JSON path's values, extracted from the documents of a row group.
struct Column {
    kind: Kind,
    ty: SqlType,
    told: OperatorCoverage,
    values: Values,
}

enum Values {
    Texts(StringViewBuilder),
    Truths(BooleanBuilder),
    Numbers(Decimal128Builder),
    Figures(StringViewBuilder, Range),
}

impl Column {
    fn new(wanted: &ShreddedPath, told: OperatorCoverage, rows: usize) -> Column {
        let values = match (wanted.kind, wanted.ty) {
            (Kind::Number, SqlType::Text) => Values::Figures(StringViewBuilder::with_capacity(rows), Range::default()),
            (_, SqlType::Text) => Values::Texts(StringViewBuilder::with_capacity(rows)),
            (_, SqlType::Bool) => Values::Truths(BooleanBuilder::with_capacity(rows)),
            (_, ty) => Values::Numbers(Decimal128Builder::with_capacity(rows).with_data_type(ty.arrow())),
        };
        Column { kind: wanted.kind, ty: wanted.ty, told, values }
    }

    fn add(&mut self, row: usize, value: &str) {
        let kind = kind(value);
        if kind == Kind::Null {
            self.told = self.told.min(OperatorCoverage::Texts);
        } else if kind != self.kind || self.told == OperatorCoverage::Nothing || !self.take(row, value) {
            self.told = OperatorCoverage::Nothing;
        }
    }

    /// Appends the value for a row. Returns false if the value does not fit the column's type.
    fn take(&mut self, row: usize, value: &str) -> bool {
        self.fill(row);
        match &mut self.values {
            Values::Texts(texts) => texts.append_value(plain(value)),
            Values::Truths(truths) => truths.append_value(value == "true"),
            Values::Figures(figures, range) => {
                figures.append_value(value);
                range.add(value);
            }
            Values::Numbers(numbers) => {
                let scale = if let SqlType::Numeric { scale, .. } = self.ty { scale as usize } else { 0 };
                match whole(value).filter(|_| scale_of(value) == scale) {
                    Some(number) => numbers.append_value(number.into()),
                    None => return false,
                }
            }
        }
        true
    }

    /// Pads the column with NULLs up to `row`.
    fn fill(&mut self, row: usize) {
        match &mut self.values {
            Values::Texts(texts) | Values::Figures(texts, _) => (texts.len()..row).for_each(|_| texts.append_null()),
            Values::Truths(truths) => truths.append_nulls(row - truths.len()),
            Values::Numbers(numbers) => numbers.append_nulls(row - numbers.len()),
        }
    }

    fn finish(mut self, rows: usize) -> ShreddedValues {
        if self.told == OperatorCoverage::Nothing {
            return ShreddedValues { values: new_null_array(&self.ty.arrow(), rows), bounds: (None, None), told: self.told };
        }
        self.fill(rows);
        let (values, of_figures): (ArrayRef, _) = match self.values {
            Values::Texts(mut texts) => (Arc::new(texts.finish()), None),
            Values::Truths(mut truths) => (Arc::new(truths.finish()), None),
            Values::Numbers(mut numbers) => (Arc::new(numbers.finish()), None),
            Values::Figures(mut figures, range) => (Arc::new(figures.finish()), Some(range.bounds())),
        };
        let bounds = of_figures.unwrap_or_else(|| bounds(&values, self.ty));
        ShreddedValues { values, bounds, told: self.told }
    }
}

/// The minimum and maximum of some numbers stored as text.
#[derive(Default)]
struct Range {
    ends: Option<[(i128, String); 2]>,
    /// Whether some number has too many digits to compare, so that there are no bounds.
    is_open: bool,
}

impl Range {
    fn add(&mut self, number: &str) {
        let Some(value) = comparable(number) else {
            self.is_open = true;
            return;
        };
        match &mut self.ends {
            None => self.ends = Some([(value, number.to_string()), (value, number.to_string())]),
            Some([least, _]) if value < least.0 => *least = (value, number.to_string()),
            Some([_, most]) if value > most.0 => *most = (value, number.to_string()),
            Some(_) => {}
        }
    }

    fn bounds(self) -> (Option<Datum>, Option<Datum>) {
        match self.ends.filter(|_| !self.is_open) {
            Some([(_, least), (_, most)]) => (Some(Datum::Text(least)), Some(Datum::Text(most))),
            None => (None, None),
        }
    }
}

/// Converts a decimal number to a fixed-scale integer for comparison; `None` if it has too many digits.
fn comparable(number: &str) -> Option<i128> {
    let digits = usize::from(DIGITS_MAX);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if whole.len() > digits || fraction.len() > digits {
        return None;
    }
    format!("{whole}{fraction:0<digits$}").parse().ok()
}

#[cfg(test)]
mod tests;
