//! Type inference: collects statistics about each column's values, and decides the column's type, decimal mark and date order from them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::{Result, bail};
use chrono::{Datelike, NaiveTime, Timelike};

use super::dates::{self, DateOrder, Timestamp};
use super::json_lines;
use super::number_codes::NumberCodes;
use super::numbers::{self, DecimalMark, Number};
use super::text_numbers::TextNumbers;
use super::value::{Cell, Class, excerpt, is_missing, is_one_of};

/// The years for which a two-digit year is treated as ambiguous: it more often means a year of birth, a century earlier.
const DOUBTFUL_YEARS: Range<i32> = 2040..2070;
/// Words for NULL that some files use for zero.
const ZERO_WORDS: &[&str] = &["-", "none"];

/// The location of a value in the input files, for messages.
pub(super) struct Origin<'a> {
    pub(super) file: &'a str,
    pub(super) position: Position,
    /// Whether the file's format implies a decimal point, so that `1.234` is not read as 1234.
    pub(super) implies_decimal_point: bool,
}

#[derive(Clone, Copy)]
pub(super) enum Position {
    Line(u64),
    Row(u64),
    Folder,
}

impl Origin<'_> {
    fn example(&self, text: &str) -> String {
        match self.position {
            Position::Line(line) => format!("{} ({}, line {line})", excerpt(text), self.file),
            Position::Row(row) => format!("{} ({}, row {row})", excerpt(text), self.file),
            Position::Folder => format!("{} (in the path {})", excerpt(text), self.file),
        }
    }
}

/// The evidence for `N` competing interpretations of a column's values: decimal marks or date orders. The strings are example values for
/// messages.
pub(super) struct Interpretations<const N: usize> {
    /// For each candidate decimal mark or date order, the first value that it cannot parse but another candidate can.
    refuted_by: [Option<String>; N],
    /// The first value that two candidate decimal marks or date orders parse to different results.
    ambiguous: Option<String>,
    /// Whether the first two candidates parse some value to different results. They agree on `21-SEP-05`, which only the third doubts.
    first_two_differ: bool,
    /// The date separators seen in values whose date order is ambiguous. `proven` has those seen in values that distinguish the first two
    /// date orders.
    doubted: Spellings,
    proven: Spellings,
}

/// A bit set of date separators. Evidence is tracked per separator, because `01/31/2024` proves nothing about `01.02.2024`.
pub(super) type Spellings = u8;

impl<const N: usize> Default for Interpretations<N> {
    fn default() -> Self {
        Interpretations { refuted_by: [const { None }; N], ambiguous: None, first_two_differ: false, doubted: 0, proven: 0 }
    }
}

impl<const N: usize> Interpretations<N> {
    /// Records the results of parsing one value with each candidate decimal mark or date order. Returns whether any candidate could parse
    /// the value.
    fn observe<T: PartialEq>(&mut self, values: &[Option<T>; N], spelling: Spellings, example: &impl Fn() -> String) -> bool {
        let Some(first) = values.iter().flatten().next() else { return false };
        self.first_two_differ |= values[0] != values[1];
        if values[..2].iter().any(Option::is_none) {
            self.proven |= spelling;
        }
        for (value, refuted_by) in values.iter().zip(&mut self.refuted_by) {
            match value {
                None => refuted_by.get_or_insert_with(example),
                Some(value) if value != first => {
                    self.doubted |= spelling;
                    self.ambiguous.get_or_insert_with(example)
                }
                Some(_) => continue,
            };
        }
        true
    }

    fn possible(&self) -> Vec<usize> {
        (0..N).filter(|reading| self.refuted_by[*reading].is_none()).collect()
    }

    /// Returns a value that the candidates parse differently, if no value refutes any of them.
    pub(super) fn undecided(&self) -> Option<&String> {
        self.ambiguous.as_ref().filter(|_| self.possible().len() == N)
    }

    /// Returns the index of the decimal mark or date order that all unambiguous columns agree on, if any, with the date separators for
    /// which it is proven.
    pub(super) fn common<'a>(columns: impl Iterator<Item = &'a Self>) -> Option<(usize, Spellings)> {
        let mut proven = columns.filter_map(|column| if let [only] = column.possible()[..] { Some((only, column.proven)) } else { None });
        let first = proven.next()?;
        proven.try_fold(first, |(reading, all), (other, spellings)| (reading == other).then_some((reading, all | spellings)))
    }

    /// Chooses a column's decimal mark or date order, as an index into `names`: the `given` one, the only one that fits the values, or the
    /// other columns' `common` one. Fails if the column stays ambiguous; `option` is the flag to name in errors.
    pub(super) fn choose(&self, given: Option<usize>, common: Option<(usize, Spellings)>, option: &str, names: [&str; N]) -> Result<usize> {
        if let Some(given) = given {
            let Some(example) = &self.refuted_by[given] else { return Ok(given) };
            bail!("{example} does not fit {option} {}", names[given]);
        }
        let possible = self.possible();
        match (&possible[..], &self.ambiguous, common) {
            ([], ..) => {
                let examples: BTreeSet<&str> = self.refuted_by.iter().flatten().map(String::as_str).collect();
                bail!("{} follow different conventions: correct them, or load the column as text", Vec::from_iter(examples).join(" and "))
            }
            ([first, ..], None, _) => Ok(*first),
            ([0, 1], ..) if !self.first_two_differ => Ok(0),
            ([only], ..) if self.doubted & !self.proven == 0 => Ok(*only),
            (_, _, Some((common, proven))) if possible.contains(&common) && self.doubted & !proven == 0 => Ok(common),
            ([only], ..) => bail!(
                "the dates have several spellings, and only some show their order: give {option} {} if it holds for all",
                names[*only]
            ),
            (_, Some(example), _) => {
                let options: Vec<String> = possible.iter().map(|reading| format!("{option} {}", names[*reading])).collect();
                bail!("{example} is ambiguous: give {}", options.join(" or "))
            }
        }
    }
}

/// Statistics about the precision and scale of a column's numbers, when parsed with one decimal mark.
#[derive(Default)]
pub(super) struct Digits {
    whole_max: usize,
    /// The minimum and maximum number of digits after the decimal mark.
    scales: Option<(usize, usize)>,
    /// The maximum number of digits after the decimal mark, not counting trailing zeros.
    pub(super) needed_scale: usize,
    /// The first number that `real` would round. `beyond_double` is the equivalent for `double precision`.
    pub(super) beyond_real: Option<String>,
    pub(super) beyond_double: Option<String>,
    /// The first number that loses a separator or whose sign moves, and what it becomes.
    respelled: Option<String>,
    has_zero: bool,
    has_float: bool,
    exceeds_float: bool,
    exceeds_bigint: bool,
}

impl Digits {
    fn observe(&mut self, number: &Number, text: &str, example: &impl Fn() -> String) {
        let (whole, scale) = (number.whole_digits(), number.fraction.len());
        self.whole_max = self.whole_max.max(whole);
        self.scales = Some(self.scales.map_or((scale, scale), |(min, max)| (min.min(scale), max.max(scale))));
        let needed = number.fraction.trim_end_matches('0').len().saturating_add_signed(-isize::from(number.exponent.unwrap_or(0)));
        self.needed_scale = self.needed_scale.max(needed);
        self.has_float |= number.exponent.is_some() || !number.is_finite;
        self.has_zero |= number.is_zero();
        if self.respelled.is_none() && number.is_respelled(text) {
            let mut written = String::new();
            number.write(&mut written);
            self.respelled = Some(format!("{} as {}", example(), excerpt(&written)));
        }
        if self.beyond_double.is_none() && !number.fits_double() {
            self.beyond_double = Some(example());
        }
        // A double holds whole numbers of 15 digits, and ends near 1e308.
        self.exceeds_float = self.exceeds_float
            || whole > 15
            || self.beyond_double.is_some()
            || scale > 24
            || number.exponent.is_some_and(|exponent| exponent.unsigned_abs() > 280);
        self.exceeds_bigint |= whole > 18 && text.parse::<i64>().is_err();
    }

    /// Returns the SQL type for a column of these numbers. The precision leaves room for larger values in later loads.
    fn sql_type(&self) -> String {
        match self.scales {
            _ if self.has_float => if self.exceeds_float { "numeric" } else { "double precision" }.into(),
            Some((0, 0)) if !self.exceeds_bigint => "bigint".into(),
            Some((min, scale)) if min == scale && self.whole_max + scale <= 38 => {
                format!("numeric({},{scale})", if self.whole_max + scale <= 15 { 18 } else { 38 })
            }
            _ => "numeric".into(),
        }
    }
}

/// Statistics about a column's values, from which its type is inferred. The strings are first examples, for messages.
#[derive(Default)]
pub(super) struct Profile {
    /// The number of the column's values of each kind (text, number, date and so on), with the first example.
    classes: BTreeMap<Class, (u64, String)>,
    pub(super) marks: Interpretations<2>,
    pub(super) orders: Interpretations<3>,
    digits: [Digits; 2],
    /// Whether the column has the type `real`. Only then are values checked for fitting `real`, which is slow.
    is_for_real: bool,
    /// An example of a number or boolean that is meant as text, such as a postal code, with the reason.
    code: Option<String>,
    number_codes: NumberCodes,
    text_numbers: TextNumbers,
    /// Whether some number in the column is not written like a phone code, such as `+44` or `(212)`.
    has_plain_number: bool,
    /// Whether some text value in the column is anything other than a number with a unit.
    has_words: bool,
    /// Whether some number with a comma or a point comes from elsewhere than a field of a comma-separated file.
    may_have_decimal_comma: bool,
    /// Whether some text value is a word for false, whether some is a word for true, and whether some is neither.
    has_truth_words: [bool; 3],
    /// Whether some text value is anything other than a time with the name of a zone or of a weekday.
    has_other_than_times: bool,
    has_time: bool,
    pub(super) after_midnight: Option<String>,
    pub(super) with_zone: Option<String>,
    pub(super) without_zone: Option<String>,
    /// The largest number of fractional-second digits that a time in the column needs, with an example.
    pub(super) finest_time: Option<(u32, String)>,
    /// For each date order, the first date whose two-digit year has an ambiguous century.
    doubtful_years: [Option<String>; 3],
    /// The first JSON value in the column that contains an object with a duplicate key.
    pub(super) repeated_key: Option<String>,
    /// The first word in the column that could mean NULL or zero, and its example with location.
    zero_word: Option<(String, String)>,
    /// The first placeholder for a missing value in the column, such as `n/a`.
    pub(super) missing: Option<String>,
}

impl Profile {
    pub(super) fn new(sql_type: Option<&str>) -> Profile {
        Profile { is_for_real: sql_type == Some("real"), ..Profile::default() }
    }

    pub(super) fn observe(&mut self, cell: &Cell, origin: &Origin) {
        let text = cell.text().trim();
        let example = || origin.example(text);
        if is_missing(text) {
            if !text.is_empty() {
                self.missing.get_or_insert_with(example);
            }
            if is_one_of(text, ZERO_WORDS) {
                self.zero_word.get_or_insert_with(|| (text.into(), example()));
            }
            return;
        }
        let class = if matches!(cell, Cell::Json(_)) && text.starts_with(['[', '{']) {
            Class::Nested
        } else if self.observe_number(cell, origin, &example) {
            Class::Number
        } else if self.observe_date(text, &example) {
            Class::Date
        } else {
            Class::of_other(text)
        };
        match class {
            Class::Number => self.has_plain_number = self.has_plain_number || !numbers::has_sign_of_code(text),
            Class::Time => self.observe_time(dates::time(text), &example),
            Class::Text => self.observe_text(text, &example),
            Class::Nested if self.repeated_key.is_none() && json_lines::repeats_key(text) => self.repeated_key = Some(example()),
            _ => {}
        }
        match (class, cell) {
            (Class::Number | Class::Boolean, Cell::JsonString(_)) if self.code.is_none() => {
                self.code = Some(example() + " is a JSON string")
            }
            (Class::Number, Cell::Field(_)) if self.code.is_none() && numbers::is_code(text) => {
                self.code = Some(example() + " looks like a code")
            }
            (Class::Number, Cell::Field(_)) => self.number_codes.observe(text, &example),
            (Class::Text, _) if !self.has_words => self.has_words = !has_unit(text),
            _ => {}
        }
        self.classes.entry(class).or_insert_with(|| (0, example())).0 += 1;
    }

    /// Records whether a sheet stores a value as text. [`Profile::observe`] must get the value too.
    pub(super) fn observe_in_sheet(&mut self, cell: &Cell, origin: &Origin) {
        self.text_numbers.observe(cell, &|| origin.example(cell.text().trim()));
    }

    fn observe_number(&mut self, cell: &Cell, origin: &Origin, example: &impl Fn() -> String) -> bool {
        let text = cell.text().trim();
        let with_point = Number::parse(text, DecimalMark::Point);
        let with_comma = match cell {
            Cell::Json(_) => with_point,
            _ if !text.contains(['.', ',']) => with_point,
            _ if origin.implies_decimal_point && !text.contains(',') => None,
            _ => Number::parse(text, DecimalMark::Comma),
        };
        let numbers = [with_point, with_comma];
        for (digits, number) in self.digits.iter_mut().zip(&numbers) {
            if let Some(number) = number {
                digits.observe(number, text, example);
                if self.is_for_real && digits.beyond_real.is_none() && !number.fits_real() {
                    digits.beyond_real = Some(example());
                }
            }
        }
        let is_in_csv = origin.implies_decimal_point && matches!((cell, origin.position), (Cell::Field(_), Position::Line(_)));
        self.may_have_decimal_comma |= !is_in_csv && with_point != with_comma;
        self.marks.observe(&numbers, 1, example)
    }

    fn observe_date(&mut self, text: &str, example: &impl Fn() -> String) -> bool {
        let Some(timestamp) = Timestamp::parse(text) else { return false };
        let spelling = 1 << text.chars().find_map(|c| "/.-".find(c)).unwrap_or(3);
        let dates = DateOrder::ALL.map(|order| timestamp.date(order));
        if !self.orders.observe(&dates, spelling, example) {
            return false;
        }
        for (date, doubtful) in dates.iter().zip(&mut self.doubtful_years) {
            if date.is_some_and(|date| DOUBTFUL_YEARS.contains(&date.year())) && timestamp.has_short_year() {
                doubtful.get_or_insert_with(example);
            }
        }
        self.observe_time(timestamp.time, example);
        self.has_time |= timestamp.time.is_some();
        if timestamp.time > Some(NaiveTime::MIN) {
            self.after_midnight.get_or_insert_with(example);
        }
        if timestamp.zone.is_empty() { &mut self.without_zone } else { &mut self.with_zone }.get_or_insert_with(example);
        true
    }

    fn observe_time(&mut self, time: Option<NaiveTime>, example: &impl Fn() -> String) {
        let nanoseconds = time.map_or(0, |time| time.nanosecond());
        let digits = (0..9_u32).find(|digits| nanoseconds.is_multiple_of(10_u32.pow(9 - *digits))).unwrap_or(9);
        if digits > self.finest_time.as_ref().map_or(0, |(most, _)| *most) {
            self.finest_time = Some((digits, example()));
        }
    }

    /// Records whether a text could be loaded as a boolean or a timestamp. Also records the time and zone of a timestamp in a format that
    /// is not inferred, such as `2024-01-31 10:00 EST`.
    fn observe_text(&mut self, text: &str, example: &impl Fn() -> String) {
        if !self.has_truth_words[2] {
            let truth = [["no", "n", "f", "off"], ["yes", "y", "t", "on"]].iter().position(|words| is_one_of(text, words));
            self.has_truth_words[truth.unwrap_or(2)] = true;
        }
        let is_time = text.contains(':') && dates::with_names(text).is_some();
        self.has_other_than_times |= !is_time;
        if (is_time || text.starts_with(|c: char| c.is_ascii_digit()))
            && let Some((_, after_hour)) = text.split_once(':')
        {
            self.after_midnight.get_or_insert_with(example);
            if after_hour.contains(|c: char| c.is_alphabetic() || c == '+' || c == '-') {
                self.with_zone.get_or_insert_with(example);
            }
        }
    }

    /// Returns the reason why the column's numbers or booleans should be loaded as text, if there is one.
    fn code(&self) -> Option<String> {
        let signed = self.example_of(Class::Number).filter(|_| !self.has_plain_number);
        let signed = signed.map(|example| format!("{example} looks like a code, and so do all other numbers"));
        self.code.clone().or(signed).or_else(|| self.number_codes.reason_for_text()).or_else(|| self.text_numbers.code())
    }

    /// Returns a note with one example if a column of numbers would lose something in case they are codes. It completes a sentence that
    /// begins with the column's name.
    pub(super) fn note_on_spelling(&self, mark: DecimalMark) -> Option<String> {
        let respelled = self.digits(mark).respelled.as_ref().map(|change| format!("reads {change}; if it is a code or a list"));
        let version = self.number_codes.possible_version().map(|example| format!("reads {example} as a number; if it is a version"));
        let stored = self.text_numbers.first.as_ref().map(|example| format!("reads the text {example} as a number; if it is a code"));
        Some(respelled.or(version).or(stored)? + ", give --type COLUMN=text")
    }

    /// Returns the decimal point, in the form of [`Interpretations::common`], if the column's doubtful numbers are all in comma-separated
    /// files. Programs that write decimal commas use another separator.
    pub(super) fn implied_mark(&self) -> Option<(usize, Spellings)> {
        (!self.may_have_decimal_comma).then_some((DecimalMark::Point as usize, 1))
    }

    pub(super) fn example_of(&self, class: Class) -> Option<&String> {
        self.classes.get(&class).map(|(_, example)| example)
    }

    /// Fails if a numeric column has a word that could mean NULL or zero, and no number in the column is zero.
    pub(super) fn check_zero_words(&self, mark: DecimalMark) -> Result<()> {
        if let Some((word, example)) = self.zero_word.as_ref().filter(|_| !self.digits(mark).has_zero) {
            bail!("{example} could mean NULL or zero: give --null {word} for NULL, or load the column as text");
        }
        Ok(())
    }

    /// Fails if the column has a two-digit year whose century is ambiguous.
    pub(super) fn check_century(&self, order: DateOrder) -> Result<()> {
        if let Some(example) = &self.doubtful_years[order as usize] {
            bail!("the century of {example} is ambiguous: give --first-year 1930 for the years 1930 to 2029, or another first year");
        }
        Ok(())
    }

    /// Returns the kind of value (text, number, date and so on) that can represent all of the column's values.
    pub(super) fn class(&self) -> Class {
        match self.classes.keys().next() {
            _ if self.classes.contains_key(&Class::Nested) => Class::Nested,
            Some(only) if self.classes.len() == 1 && self.code().is_none() => *only,
            _ => Class::Text,
        }
    }

    /// Whether the column's numbers have five digits, like a spreadsheet's serial dates.
    pub(super) fn may_be_serial_dates(&self, mark: DecimalMark) -> bool {
        self.class() == Class::Number && self.digits[mark as usize].whole_max == 5
    }

    pub(super) fn digits(&self, mark: DecimalMark) -> &Digits {
        &self.digits[mark as usize]
    }

    pub(super) fn sql_type(&self, mark: DecimalMark) -> Result<String> {
        let name = match self.class() {
            Class::Number => return Ok(self.digits[mark as usize].sql_type()),
            Class::Date => match (&self.with_zone, &self.without_zone) {
                (Some(with), Some(without)) => {
                    bail!("{with} has a time zone and {without} has none: with --type COLUMN=timestamptz the session's zone fills in")
                }
                (Some(_), None) => "timestamptz",
                _ if self.has_time => "timestamp",
                _ => "date",
            },
            Class::Text => "text",
            Class::Boolean => "boolean",
            Class::Time => "time",
            Class::Uuid => "uuid",
            Class::Nested => "jsonb",
        };
        Ok(name.into())
    }

    /// Returns the reason why the column is inferred as text, if the user would expect another type.
    pub(super) fn reason_for_text(&self) -> Option<String> {
        let (most, (_, usual)) = self.classes.iter().max_by_key(|(_, (count, _))| count)?;
        if *most == Class::Text {
            let has_only = |other: Class| self.classes.keys().all(|class| [Class::Text, other].contains(class));
            if self.has_truth_words == [true, true, false] && has_only(Class::Boolean) {
                return Some(format!("{usual} is not true or false; --type COLUMN=boolean converts it"));
            }
            if !self.has_other_than_times && has_only(Class::Date) {
                return Some(format!("{usual} names a zone or a weekday; --type COLUMN=timestamptz converts it"));
            }
            return (!self.has_words).then(|| format!("{usual} has a unit"));
        }
        let Some((_, (_, exception))) = self.classes.iter().find(|(class, _)| *class != most) else { return self.code() };
        Some(format!("{exception} is not of the same type as {usual}"))
    }
}

fn has_unit(text: &str) -> bool {
    let amount = text.split_once(' ').filter(|(_, unit)| unit.len() <= 3).map_or(text, |(amount, _)| amount);
    let amount = amount.replace(['$', '€', '£', '¥', '₹', '%'], "");
    amount != text && Class::of(amount.trim()) == Class::Number
}
