//! Gathers what all values of a column have in common, and decides its type, decimal mark and date order from that.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::{Result, bail};
use chrono::{Datelike, NaiveTime, Timelike};

use super::dates::{self, DateOrder, Timestamp};
use super::json_lines;
use super::numbers::{self, DecimalMark, Number};
use super::value::{Cell, Class, excerpt, is_missing, is_one_of};

/// Two digits that mean these years by default more often mean years of birth, a century earlier.
const DOUBTFUL_YEARS: Range<i32> = 2040..2070;
/// Words for NULL that tables also use for zero.
const ZERO_WORDS: &[&str] = &["-", "none"];

/// Where a value stands.
pub(super) struct Origin<'a> {
    pub(super) file: &'a str,
    pub(super) position: Position,
    /// In this file `1.234` is not a thousand.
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

/// The `N` ways to read a column: its decimal marks or its date orders. The strings are examples for messages.
pub(super) struct Readings<const N: usize> {
    /// For each reading, the first value that only others can read.
    refuted_by: [Option<String>; N],
    /// The first value that two readings read differently.
    ambiguous: Option<String>,
    /// The spellings of such values, and of those that tell the first two readings apart.
    doubted: Spellings,
    proven: Spellings,
}

/// A bit for each separator of dates: `01/31/2024` says nothing about `01.02.2024`.
pub(super) type Spellings = u8;

impl<const N: usize> Default for Readings<N> {
    fn default() -> Self {
        Readings { refuted_by: [const { None }; N], ambiguous: None, doubted: 0, proven: 0 }
    }
}

impl<const N: usize> Readings<N> {
    /// Returns whether any reading gave a value.
    fn observe<T: PartialEq>(&mut self, values: &[Option<T>; N], spelling: Spellings, example: &impl Fn() -> String) -> bool {
        let Some(first) = values.iter().flatten().next() else { return false };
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

    /// The reading of the columns that allow only one, if they agree.
    pub(super) fn common<'a>(columns: impl Iterator<Item = &'a Self>) -> Option<(usize, Spellings)> {
        let mut proven = columns.filter_map(|column| if let [only] = column.possible()[..] { Some((only, column.proven)) } else { None });
        let first = proven.next()?;
        proven.try_fold(first, |(reading, all), (other, spellings)| (reading == other).then_some((reading, all | spellings)))
    }

    /// The index of the reading: the one that `option` gave, the only one that the values allow, or that of the other columns.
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

/// The sizes of a column's numbers under one decimal mark.
#[derive(Default)]
pub(super) struct Digits {
    whole_max: usize,
    /// The least and the greatest number of decimals.
    scales: Option<(usize, usize)>,
    /// Without trailing zeros.
    pub(super) needed_scale: usize,
    /// The first numbers that the two float types would round.
    pub(super) beyond_real: Option<String>,
    pub(super) beyond_double: Option<String>,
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

    /// The precisions leave room for later loads.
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

/// What the values of a column have shown. The strings are first examples, for messages.
#[derive(Default)]
pub(super) struct Profile {
    /// The number of values in each class.
    classes: BTreeMap<Class, (u64, String)>,
    pub(super) marks: Readings<2>,
    pub(super) orders: Readings<3>,
    digits: [Digits; 2],
    /// The column has the type `real`. Other columns are spared the slow test for it.
    is_for_real: bool,
    /// A number or boolean that is meant as text, with the reason.
    code: Option<String>,
    /// Some number is not spelled like `+44` or `(212)`.
    has_plain_number: bool,
    /// Some text is more than a number with a unit.
    has_words: bool,
    has_time: bool,
    pub(super) after_midnight: Option<String>,
    pub(super) with_zone: Option<String>,
    pub(super) without_zone: Option<String>,
    /// The most digits of a second that a time needs.
    pub(super) finest_time: Option<(u32, String)>,
    /// For each date order, a date with two digits for one of the doubtful years.
    doubtful_years: [Option<String>; 3],
    /// A JSON value with an object that has a key twice.
    pub(super) repeated_key: Option<String>,
    /// A word for NULL or zero, and its example.
    zero_word: Option<(String, String)>,
    /// A word such as `n/a`.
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
            Class::Text => self.observe_other_time(text, &example),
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
            (Class::Text, _) if !self.has_words => self.has_words = !has_unit(text),
            _ => {}
        }
        self.classes.entry(class).or_insert_with(|| (0, example())).0 += 1;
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

    /// Notes the time and the zone of a spelling that only the server reads, such as `2024-01-31 10:00 EST`.
    fn observe_other_time(&mut self, text: &str, example: &impl Fn() -> String) {
        if text.starts_with(|c: char| c.is_ascii_digit())
            && let Some((_, after_hour)) = text.split_once(':')
        {
            self.after_midnight.get_or_insert_with(example);
            if after_hour.contains(|c: char| c.is_alphabetic() || c == '+' || c == '-') {
                self.with_zone.get_or_insert_with(example);
            }
        }
    }

    /// Why numbers or booleans are meant as text.
    fn code(&self) -> Option<String> {
        let signed = self.example_of(Class::Number).filter(|_| !self.has_plain_number);
        self.code.clone().or_else(|| signed.map(|example| format!("{example} looks like a code, and so do all other numbers")))
    }

    pub(super) fn example_of(&self, class: Class) -> Option<&String> {
        self.classes.get(&class).map(|(_, example)| example)
    }

    /// Fails if a word among numbers could mean zero, since no number is zero.
    pub(super) fn check_zero_words(&self, mark: DecimalMark) -> Result<()> {
        if let Some((word, example)) = self.zero_word.as_ref().filter(|_| !self.digits(mark).has_zero) {
            bail!("{example} could mean NULL or zero: give --null {word} for NULL, or load the column as text");
        }
        Ok(())
    }

    /// Fails if a year of two digits could well be of either century.
    pub(super) fn check_century(&self, order: DateOrder) -> Result<()> {
        if let Some(example) = &self.doubtful_years[order as usize] {
            bail!("the century of {example} is ambiguous: give --first-year 1930 for the years 1930 to 2029, or another first year");
        }
        Ok(())
    }

    /// The class that holds all values.
    pub(super) fn class(&self) -> Class {
        match self.classes.keys().next() {
            _ if self.classes.contains_key(&Class::Nested) => Class::Nested,
            Some(only) if self.classes.len() == 1 && self.code().is_none() => *only,
            _ => Class::Text,
        }
    }

    /// Whether the numbers have the five digits of a spreadsheet's count of days.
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

    /// Why a column is text, if the user would expect another type.
    pub(super) fn reason_for_text(&self) -> Option<String> {
        let (most, (_, usual)) = self.classes.iter().max_by_key(|(_, (count, _))| count)?;
        if *most == Class::Text {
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
