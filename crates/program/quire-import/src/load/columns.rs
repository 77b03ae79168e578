//! The columns of the target table: how names in the files map to them, and their final names and types.

use anyhow::{Context, Result, bail, ensure};

use super::args::LoadArgs;
use super::copy_text::{Conversion, Family};
use super::dates::{DateOrder, FIRST_YEAR};
use super::inference::{Interpretations, Profile, Spellings};
use super::losses;
use super::names::{self, NAME_BYTES_MAX, snake_case, truncated};
use super::numbers::DecimalMark;
use super::value::{COLUMNS_MAX, Class};
use crate::connect::quoted;

pub(super) struct Column {
    pub(super) name: String,
    /// The column's SQL type as declared by the existing table, by `--type` or by a Parquet file.
    pub(super) declared: Option<String>,
    pub(super) profile: Profile,
    /// The column's full name in the files, if the table's column name is shortened.
    long_name: Option<String>,
    /// Whether the user has chosen the column's type, or has accepted that the type rounds or drops data.
    pub(super) allows_loss: bool,
    pub(super) is_in_parquet: bool,
    /// The types that a new column has in Parquet files, each with the first such file.
    pub(super) parquet_types: Vec<(String, String)>,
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
    /// Whether `--plain-names` is given.
    pub(super) has_plain_names: bool,
}

/// Returns the target table's name, quoted for SQL: the given name, or else the common name of the files, whose `stems` are given.
pub(super) fn table_name(args: &LoadArgs, stems: &[&str], notes: &mut Vec<String>) -> Result<String> {
    let (schema, name) = if let Some(given) = &args.table {
        ensure!(given.splitn(2, '.').all(|part| !part.is_empty()), "--table takes NAME or SCHEMA.NAME");
        given.split_once('.').map_or((String::new(), given.clone()), |(schema, name)| (quoted(schema) + ".", name.to_string()))
    } else {
        let mut stems = stems.iter().copied().map(snake_case);
        let first = stems.next().filter(|stem| !stem.is_empty()).context("the input has no name: name the table with --table")?;
        ensure!(stems.all(|stem| stem == first), "the files have different names: name their table with --table");
        (String::new(), first)
    };
    let plain = names::plain(&name);
    if !args.plain_names && names::needs_quotes(&name) {
        notes.push(format!("the table's name {} needs its quotes in SQL; --plain-names makes it {plain}", quoted(&name)));
    }
    Ok(format!("{schema}{}", quoted(if args.plain_names { &plain } else { &name })))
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
        let by_long_name =
            free().find(|(_, column)| column.long_name.as_ref().is_some_and(|long| long.to_lowercase() == name.to_lowercase()));
        let exact = free().find(|(_, column)| column.name == short && column.full_name() == name).or(by_long_name);
        let exact = exact.or_else(|| free().find(|(_, column)| column.name == short));
        let found = exact.or_else(|| only(&|other| other.to_lowercase() == lower));
        found.or_else(|| only(&|other| self.table_exists && differ_in_punctuation_only(other, short))).map(|(index, _)| index)
    }

    /// Finds the column of an existing table to which an earlier load has given a plain or numbered form of `name`.
    fn find_renamed(&self, name: &str, names: &[String], taken: &[usize]) -> Option<usize> {
        if !self.table_exists || !self.has_plain_names && name.len() < NAME_BYTES_MAX {
            return None;
        }
        let base = if self.has_plain_names { names::plain(name) } else { name.to_string() };
        let position = |number: usize| {
            let wanted = names::numbered(&base, number).to_lowercase();
            self.list.iter().position(|column| column.name.to_lowercase() == wanted)
        };
        (1..=self.list.len()).map_while(position).find(|index| !taken.contains(index) && !names.contains(&self.list[*index].name))
    }

    /// Returns the names that the columns have in the table.
    fn final_names(&self) -> Vec<String> {
        if self.table_exists {
            return self.names();
        }
        if self.has_plain_names {
            return names::all_plain(&self.list.iter().map(Column::full_name).collect::<Vec<_>>());
        }
        let lower: Vec<String> = self.list.iter().map(|column| column.name.to_lowercase()).collect();
        let keeps_case = |name: &String| lower.iter().filter(|other| *other == name).count() > 1;
        self.list.iter().zip(&lower).map(|(column, lower)| if keeps_case(lower) { column.name.clone() } else { lower.clone() }).collect()
    }

    /// Returns the index of the column that a command-line option names, or an error that lists the columns.
    pub(super) fn named(&self, name: &str, option: &str) -> Result<usize> {
        let plain = if self.has_plain_names { self.final_names().iter().position(|plain| plain == name.trim()) } else { None };
        let found = plain.or_else(|| self.find(name.trim(), &[], &[]));
        found.with_context(|| format!("{option} names {name:?}, but the columns are {:?}", self.names()))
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
        if let Some(index) = self.find(name, names, taken).or_else(|| self.find_renamed(name, names, taken)) {
            return Ok(index);
        }
        ensure!(!self.table_exists, "the table has no column for {name:?}; it takes {:?}", self.names());
        ensure!(!name.is_empty(), "a column has an empty name");
        ensure!(self.list.len() < COLUMNS_MAX, "a table has at most {COLUMNS_MAX} columns");
        let short = names::distinct(name, |short| self.list.iter().any(|other| other.name == short));
        let long_name = (short != name).then(|| name.to_string());
        self.list.push(Column { long_name, ..Column::new(short, None) });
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
        let (final_names, mut targets, mut errors) = (self.final_names(), vec![], vec![]);
        for (column, name) in self.list.iter().zip(&final_names) {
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
                    notes.extend(column.notes(&target, args, &common).iter().map(|note| format!("column {name:?} {note}")));
                    targets.push(target);
                }
                Err(error) => errors.push(format!("column {name:?}: {error}")),
            }
        }
        if !errors.is_empty() {
            bail!(errors.join("\n"));
        }
        if let Some(name) = final_names.iter().find(|name| !self.table_exists && names::needs_quotes(name)) {
            notes.push(format!("names such as {} need their quotes in SQL; --plain-names makes it {}", quoted(name), names::plain(name)));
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
        Column {
            name,
            declared,
            profile,
            long_name: None,
            allows_loss: false,
            is_in_parquet: false,
            parquet_types: vec![],
            nanoseconds_in: None,
        }
    }

    pub(super) fn observe_parquet_type(&mut self, sql_type: &str, file: &str) {
        if !self.parquet_types.iter().any(|(known, _)| known == sql_type) {
            self.parquet_types.push((sql_type.to_string(), file.to_string()));
        }
    }

    fn full_name(&self) -> &str {
        self.long_name.as_deref().unwrap_or(&self.name)
    }

    fn class(&self) -> Class {
        self.declared.as_ref().map_or_else(|| self.profile.class(), |sql_type| Family::of(sql_type).class())
    }

    fn decide(&self, name: String, args: &LoadArgs, common: &SharedFormats) -> Result<Target> {
        let (mut mark, mut order) = (DecimalMark::Point, DateOrder::Ymd);
        if self.class() == Class::Number {
            let given = args.decimal_mark.map(|mark| mark as usize);
            let usual = common.mark.or(self.profile.implied_mark());
            mark = DecimalMark::ALL[self.profile.marks.choose(given, usual, "--decimal-mark", ["point", "comma"])?];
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
    fn notes(&self, target: &Target, args: &LoadArgs, common: &SharedFormats) -> Vec<String> {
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
        if self.class() == Class::Number && args.decimal_mark.is_none() && common.mark.is_none() {
            let advice = "if it is a decimal comma, give --decimal-mark comma";
            notes.extend(profile.marks.undecided().map(|example| format!("is read with a comma between thousands in {example}; {advice}")));
        }
        if self.declared.is_none() && self.class() == Class::Number {
            notes.extend(profile.note_on_spelling(conversion.mark));
        }
        let is_named_as_date = snake_case(&self.name).split('_').any(|word| ["date", "day", "at", "datetime", "timestamp"].contains(&word));
        if self.declared.is_none() && is_named_as_date && profile.may_be_serial_dates(conversion.mark) {
            notes.push("has numbers; if they are a spreadsheet's serial dates, format them as dates and export again".into());
        }
        if conversion.family == Family::Date && losses::has_zone(sql_type) {
            notes.extend(profile.without_zone.iter().map(|example| format!("gets the session's time zone for {example}")));
        }
        if let Some(long) = &self.long_name {
            if self.name != truncated(long) {
                notes.push(format!("is {long:?}, whose first {NAME_BYTES_MAX} bytes are also those of another name"));
            } else if !args.plain_names || names::plain(long).len() > NAME_BYTES_MAX {
                notes.push(format!("has only the first {NAME_BYTES_MAX} bytes of its name"));
            }
        }
        notes
    }
}
