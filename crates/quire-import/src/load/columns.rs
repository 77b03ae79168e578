//! The columns of the target table: how names in the files map to them, and their final names and types.

use anyhow::{Context, Result, bail, ensure};

use super::args::LoadArgs;
use super::copy_text::{Conversion, Family};
use super::dates::{DateOrder, FIRST_YEAR};
use super::inference::{Interpretations, Profile, Spellings};
use super::losses;
use super::numbers::DecimalMark;
use super::value::{COLUMNS_MAX, Class};

/// The maximum length of a column name. The server truncates longer names.
const NAME_BYTES_MAX: usize = 63;

pub(super) struct Column {
    pub(super) name: String,
    /// The column's SQL type as declared by the existing table, by `--type` or by a Parquet file.
    pub(super) declared: Option<String>,
    pub(super) profile: Profile,
    /// The column's full name in the files, if the table's column name is truncated.
    long_name: Option<String>,
    /// Whether the user has chosen the column's type, or has accepted that the type rounds or drops data.
    pub(super) allows_loss: bool,
    pub(super) is_in_parquet: bool,
    /// The first Parquet file in which the column has a value with sub-microsecond precision.
    pub(super) nanoseconds_in: Option<String>,
}

/// A column of the target table with its final name, type and value conversion.
pub(super) struct Target {
    pub(super) name: String,
    pub(super) sql_type: String,
    pub(super) conversion: Conversion,
}

pub(super) struct Columns {
    pub(super) list: Vec<Column>,
    pub(super) table_exists: bool,
}

/// Converts a name to snake case: `Unit Price ($)` becomes `unit_price`.
pub(super) fn snake_case(name: &str) -> String {
    name.to_lowercase().split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_")
}

fn truncated(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

/// Whether two column names differ only in case and punctuation: `Unit Price ($)` matches `unit_price`, but not `Unit Price (€)`.
fn differ_in_punctuation_only(a: &str, b: &str) -> bool {
    let symbols = |name: &str| name.replace(|c: char| c.is_alphanumeric() || " _-.()".contains(c), "");
    let (words, of_a, of_b) = (snake_case(a), symbols(a), symbols(b));
    !words.is_empty() && words == snake_case(b) && (of_a == of_b || of_a.is_empty() || of_b.is_empty())
}

impl Columns {
    pub(super) fn names(&self) -> Vec<String> {
        self.list.iter().map(|column| column.name.clone()).collect()
    }

    /// Finds the index of the column for a name in a file. Tries the exact name, then ignores case, and then, for an existing table,
    /// punctuation. An inexact match counts only if it is unique, and if none of the file's `names` matches that column exactly.
    fn find(&self, name: &str, names: &[String], taken: &[usize]) -> Option<usize> {
        let (short, lower) = (truncated(name), truncated(name).to_lowercase());
        let has_same_end =
            |column: &Column| short == name || column.long_name.as_ref().is_none_or(|long| long.to_lowercase() == name.to_lowercase());
        let free = || self.list.iter().enumerate().filter(|(index, column)| !taken.contains(index) && has_same_end(column));
        let only = |is_like: &dyn Fn(&str) -> bool| {
            let mut found = free().filter(|(_, column)| is_like(&column.name) && !names.contains(&column.name));
            found.next().filter(|_| found.next().is_none())
        };
        let exact = free().find(|(_, column)| column.name == short);
        let found = exact.or_else(|| only(&|other| other.to_lowercase() == lower));
        found.or_else(|| only(&|other| self.table_exists && differ_in_punctuation_only(other, short))).map(|(index, _)| index)
    }

    /// Returns the index of the column that a command-line option names, or an error that lists the columns.
    pub(super) fn named(&self, name: &str, option: &str) -> Result<usize> {
        self.find(name.trim(), &[], &[]).with_context(|| format!("{option} names {name:?}, but the columns are {:?}", self.names()))
    }

    /// Maps a file's column `names` to table columns, appending to `indexes` for the names not yet mapped. Adds missing columns if the
    /// table is new.
    pub(super) fn resolve(&mut self, names: &[String], indexes: &mut Vec<usize>) -> Result<()> {
        for name in names.iter().skip(indexes.len()) {
            let index = self.resolve_one(name, names, indexes)?;
            indexes.push(index);
        }
        Ok(())
    }

    /// Returns the table column for one of a file's `names`, ignoring the columns in `taken`. Adds the column if it is missing and the
    /// table is new.
    pub(super) fn resolve_one(&mut self, name: &str, names: &[String], taken: &[usize]) -> Result<usize> {
        if let Some(index) = self.find(name, names, taken) {
            return Ok(index);
        }
        ensure!(!self.table_exists, "the table has no column for {name:?}; it takes {:?}", self.names());
        ensure!(!name.is_empty(), "a column has an empty name");
        ensure!(self.list.len() < COLUMNS_MAX, "a table has at most {COLUMNS_MAX} columns");
        let short = truncated(name);
        ensure!(self.list.iter().all(|other| other.name != short), "two names agree in their first {NAME_BYTES_MAX} bytes: {short:?}");
        self.list.push(Column { long_name: (short != name).then(|| name.into()), ..Column::new(short.into(), None) });
        Ok(self.list.len() - 1)
    }

    /// Decides the name, type and conversion of every column. Reports all ambiguities in one error, because each new attempt reads the
    /// files again.
    pub(super) fn decide(&self, args: &LoadArgs, notes: &mut Vec<String>) -> Result<Vec<Target>> {
        let profiles = |class| self.list.iter().filter(move |column| column.class() == class).map(|column| &column.profile);
        let common = SharedFormats {
            mark: Interpretations::common(profiles(Class::Number).map(|profile| &profile.marks)),
            order: Interpretations::common(profiles(Class::Date).map(|profile| &profile.orders)),
        };
        let lower: Vec<String> = self.list.iter().map(|column| column.name.to_lowercase()).collect();
        let (mut targets, mut errors) = (vec![], vec![]);
        for (column, in_lower) in self.list.iter().zip(&lower) {
            let keeps_case = self.table_exists || lower.iter().filter(|other| *other == in_lower).count() > 1;
            let name = if keeps_case { &column.name } else { in_lower };
            match column.decide(name.clone(), args, &common) {
                Ok(target) => {
                    for loss in losses::of(column, &target) {
                        if column.allows_loss {
                            notes.push(format!("column {name:?} {loss}"));
                        } else {
                            let other = if self.table_exists { "change the column's type" } else { "another --type" };
                            errors.push(format!("column {name:?} {loss}: give --allow-loss {name:?}, or {other}"));
                        }
                    }
                    notes.extend(column.notes(&target, args).iter().map(|note| format!("column {name:?} {note}")));
                    targets.push(target);
                }
                Err(error) => errors.push(format!("column {name:?}: {error}")),
            }
        }
        if !errors.is_empty() {
            bail!(errors.join("\n"));
        }
        Ok(targets)
    }
}

/// The decimal mark and date order that the loaded columns with unambiguous values agree on. Ambiguous columns adopt them.
struct SharedFormats {
    mark: Option<(usize, Spellings)>,
    order: Option<(usize, Spellings)>,
}

impl Column {
    pub(super) fn new(name: String, declared: Option<String>) -> Column {
        let profile = Profile::new(declared.as_deref());
        Column { name, declared, profile, long_name: None, allows_loss: false, is_in_parquet: false, nanoseconds_in: None }
    }

    fn class(&self) -> Class {
        self.declared.as_ref().map_or_else(|| self.profile.class(), |sql_type| Family::of(sql_type).class())
    }

    fn decide(&self, name: String, args: &LoadArgs, common: &SharedFormats) -> Result<Target> {
        let (mut mark, mut order) = (DecimalMark::Point, DateOrder::Ymd);
        if self.class() == Class::Number {
            let given = args.decimal_mark.map(|mark| mark as usize);
            mark = DecimalMark::ALL[self.profile.marks.choose(given, common.mark, "--decimal-mark", ["point", "comma"])?];
            self.profile.check_zero_words(mark)?;
        } else if self.class() == Class::Date {
            let given = args.date_order.map(|order| order as usize);
            order = DateOrder::ALL[self.profile.orders.choose(given, common.order, "--date-order", ["dmy", "mdy", "ymd"])?];
            if args.first_year.is_none() {
                self.profile.check_century(order)?;
            }
        }
        let sql_type = self.declared.clone().map_or_else(|| self.profile.sql_type(mark), Ok)?;
        let first_year = args.first_year.unwrap_or(FIRST_YEAR);
        Ok(Target { name, conversion: Conversion { family: Family::of(&sql_type), mark, order, first_year, vectors: None }, sql_type })
    }

    /// Returns notes for the user about how `quire load` has named, typed or converted this column, where that may be surprising.
    fn notes(&self, target: &Target, args: &LoadArgs) -> Vec<String> {
        let (Target { sql_type, conversion, .. }, profile, mut notes) = (target, &self.profile, vec![]);
        if self.declared.is_none() && conversion.family == Family::Text {
            notes.extend(profile.reason_for_text().map(|reason| format!("is text, because {reason}")));
        }
        if conversion.family.has_missing_words() {
            notes.extend(profile.missing.iter().map(|example| format!("gets NULL for {example}")));
        }
        if conversion.mark == DecimalMark::Comma && args.decimal_mark.is_none() {
            notes.push("is read with a decimal comma".into());
        }
        let is_named_as_date = snake_case(&self.name).split('_').any(|word| ["date", "day", "at", "datetime", "timestamp"].contains(&word));
        if self.declared.is_none() && is_named_as_date && profile.may_be_serial_dates(conversion.mark) {
            notes.push("has numbers; if they are a spreadsheet's serial dates, format them as dates and export again".into());
        }
        if conversion.family == Family::Date && losses::has_zone(sql_type) {
            notes.extend(profile.without_zone.iter().map(|example| format!("gets the session's time zone for {example}")));
        }
        if self.long_name.is_some() {
            notes.push(format!("has only the first {NAME_BYTES_MAX} bytes of its name"));
        }
        notes
    }
}
