//! The columns of the table: which names in the files mean them, and their final names and types.

use anyhow::{Context, Result, bail, ensure};

use super::args::LoadArgs;
use super::copy_text::{Conversion, Family};
use super::dates::DateOrder;
use super::inference::{Profile, Readings, Spellings};
use super::numbers::DecimalMark;
use super::value::{COLUMNS_MAX, Class};

/// The server cuts longer names off.
const NAME_BYTES_MAX: usize = 63;

pub(super) struct Column {
    pub(super) name: String,
    /// The type in the existing table, in `--type` or in a Parquet file.
    pub(super) declared: Option<String>,
    pub(super) profile: Profile,
}

/// A column of which everything is decided.
pub(super) struct Target {
    pub(super) name: String,
    pub(super) sql_type: String,
    pub(super) conversion: Conversion,
}

pub(super) struct Columns {
    pub(super) list: Vec<Column>,
    pub(super) table_exists: bool,
}

/// `Unit Price ($)` becomes `unit_price`.
pub(super) fn snake_case(name: &str) -> String {
    name.to_lowercase().split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_")
}

fn truncated(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

impl Columns {
    pub(super) fn names(&self) -> Vec<String> {
        self.list.iter().map(|column| column.name.clone()).collect()
    }

    /// Looks for the exact name, then ignores case, and then, in an existing table, punctuation.
    fn find(&self, name: &str, taken: &[usize]) -> Option<usize> {
        let by = |key: fn(&str) -> String| {
            let wanted = key(truncated(name));
            (0..self.list.len()).find(|index| !taken.contains(index) && key(&self.list[*index].name) == wanted)
        };
        by(str::to_string).or_else(|| by(str::to_lowercase)).or_else(|| self.table_exists.then(|| by(snake_case))?)
    }

    /// The index of a column that an option names.
    pub(super) fn named(&self, name: &str, option: &str) -> Result<usize> {
        self.find(name.trim(), &[]).with_context(|| format!("{option} names {name:?}, but the columns are {:?}", self.names()))
    }

    /// Extends `indexes`, the column of each of a file's names, to all of `names`. A new table gets the columns that it lacks.
    pub(super) fn resolve(&mut self, names: &[String], indexes: &mut Vec<usize>) -> Result<()> {
        for name in names.iter().skip(indexes.len()) {
            if let Some(index) = self.find(name, indexes) {
                indexes.push(index);
                continue;
            }
            ensure!(!self.table_exists, "the table has no column for {name:?}; it takes {:?}", self.names());
            ensure!(!name.is_empty(), "a column has an empty name");
            ensure!(self.list.len() < COLUMNS_MAX, "a table has at most {COLUMNS_MAX} columns");
            let name = truncated(name);
            ensure!(self.list.iter().all(|other| other.name != name), "two names agree in their first {NAME_BYTES_MAX} bytes: {name:?}");
            indexes.push(self.list.len());
            self.list.push(Column::new(name.into(), None));
        }
        Ok(())
    }

    /// Fails with all ambiguities at once, because each new try reads the files again.
    pub(super) fn decide(&self, args: &LoadArgs, notes: &mut Vec<String>) -> Result<Vec<Target>> {
        let profiles = |class| self.list.iter().filter(move |column| column.class() == class).map(|column| &column.profile);
        let common = Common {
            mark: Readings::common(profiles(Class::Number).map(|profile| &profile.marks)),
            order: Readings::common(profiles(Class::Date).map(|profile| &profile.orders)),
        };
        let lower: Vec<String> = self.list.iter().map(|column| column.name.to_lowercase()).collect();
        let (mut targets, mut errors) = (vec![], vec![]);
        for (column, in_lower) in self.list.iter().zip(&lower) {
            let keeps_case = self.table_exists || lower.iter().filter(|other| *other == in_lower).count() > 1;
            let name = if keeps_case { &column.name } else { in_lower };
            match column.decide(name.clone(), args, &common) {
                Ok(target) => {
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

/// The readings that some columns prove, and that the ambiguous ones follow.
struct Common {
    mark: Option<(usize, Spellings)>,
    order: Option<(usize, Spellings)>,
}

impl Column {
    pub(super) fn new(name: String, declared: Option<String>) -> Column {
        Column { name, declared, profile: Profile::default() }
    }

    fn class(&self) -> Class {
        self.declared.as_ref().map_or_else(|| self.profile.class(), |sql_type| Family::of(sql_type).class())
    }

    fn decide(&self, name: String, args: &LoadArgs, common: &Common) -> Result<Target> {
        let (mut mark, mut order) = (DecimalMark::Point, DateOrder::Ymd);
        if self.class() == Class::Number {
            let given = args.decimal_mark.map(|mark| mark as usize);
            mark = DecimalMark::ALL[self.profile.marks.choose(given, common.mark, "--decimal-mark", ["point", "comma"])?];
        } else if self.class() == Class::Date {
            let given = args.date_order.map(|order| order as usize);
            order = DateOrder::ALL[self.profile.orders.choose(given, common.order, "--date-order", ["dmy", "mdy", "ymd"])?];
        }
        let sql_type = self.declared.clone().map_or_else(|| self.profile.sql_type(mark), Ok)?;
        Ok(Target { name, conversion: Conversion { family: Family::of(&sql_type), mark, order }, sql_type })
    }

    /// What may surprise the user about this column.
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
        let needed = profile.needed_scale(conversion.mark);
        let scale = sql_type.strip_suffix(')').and_then(|rest| rest.split_once(',')?.1.trim().parse::<usize>().ok());
        if scale.is_some_and(|scale| scale < needed) {
            notes.push(format!("is {sql_type}, which rounds the values that have {needed} decimals"));
        }
        if sql_type == "date" {
            notes.extend(profile.after_midnight.iter().map(|example| format!("is date, which drops the time of {example}")));
        } else if conversion.family == Family::Date && !sql_type.contains("tz") && !sql_type.contains("with time zone") {
            notes.extend(profile.with_zone.iter().map(|example| format!("is {sql_type}, which drops the zone of {example}")));
        }
        notes
    }
}
