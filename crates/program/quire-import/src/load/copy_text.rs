//! Writes values in COPY's text format, with numbers and dates in formats that do not depend on the server's settings.

use std::fmt::Write;

use anyhow::{Context, Result, ensure};
use serde_json::value::RawValue;

use super::dates::{self, DateOrder, Timestamp};
use super::json_lines;
use super::numbers::{DecimalMark, Number, are_digits};
use super::value::{Cell, Class, excerpt, is_missing};
use super::vectors::VectorFormat;

/// PostgreSQL's limit on the dimensions of an array.
const DIMENSIONS_MAX: usize = 6;

/// A group of SQL types whose values are converted to COPY's text format in the same way.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Family {
    Text,
    Integer,
    Decimal,
    Date,
    Time,
    BooleanOrUuid,
    Json,
    JsonArray,
    Array,
    Other,
}

impl Family {
    pub(super) fn of(sql_type: &str) -> Family {
        match sql_type.trim_start_matches("pg_catalog.").split([' ', '(']).next().unwrap_or_default() {
            "json[]" | "jsonb[]" => Family::JsonArray,
            _ if sql_type.ends_with(']') => Family::Array,
            "text" | "varchar" | "char" | "character" | "bpchar" | "citext" | "name" => Family::Text,
            // The empty text is a value of these types too.
            "bytea" | "hstore" | "ltree" | "tsvector" | "tsquery" | "bit" | "varbit" => Family::Text,
            "smallint" | "integer" | "int" | "bigint" | "int2" | "int4" | "int8" => Family::Integer,
            "numeric" | "decimal" | "dec" | "real" | "double" | "float" | "float4" | "float8" | "money" => Family::Decimal,
            "date" | "timestamp" | "timestamptz" => Family::Date,
            "time" => Family::Time,
            "boolean" | "bool" | "uuid" => Family::BooleanOrUuid,
            "json" | "jsonb" => Family::Json,
            _ => Family::Other,
        }
    }

    /// Returns the kind of value (number or date) whose decimal mark or date order must be decided for these SQL types, or `Class::Text` if
    /// there is none.
    pub(super) fn class(self) -> Class {
        match self {
            Family::Integer | Family::Decimal => Class::Number,
            Family::Date => Class::Date,
            _ => Class::Text,
        }
    }

    /// Whether a word such as `n/a` means NULL for this type family, because it cannot be a value.
    pub(super) fn has_missing_words(self) -> bool {
        matches!(self, Family::Integer | Family::Decimal | Family::Date | Family::Time | Family::BooleanOrUuid)
    }
}

/// The rules for converting one column's values to COPY's text format.
pub(super) struct Conversion {
    pub(super) family: Family,
    pub(super) mark: DecimalMark,
    pub(super) order: DateOrder,
    pub(super) first_year: i32,
    /// The format to which lists of numbers are converted, if the column has vectors or arrays of vectors.
    pub(super) vectors: Option<VectorFormat>,
}

impl Conversion {
    pub(super) fn write(&self, cell: &Cell, out: &mut String) -> Result<()> {
        let text = cell.text().trim();
        match (self.family, cell) {
            (_, Cell::Null) => out.push_str("\\N"),
            (Family::Text, _) => escape(cell.text(), out),
            (Family::Json, Cell::JsonString(string)) => escape(&serde_json::to_string(string)?, out),
            _ if text.is_empty() || self.family.has_missing_words() && is_missing(text) => out.push_str("\\N"),
            (Family::Integer | Family::Decimal, Cell::Json(_)) => self.write_number(text, DecimalMark::Point, out)?,
            (Family::Integer | Family::Decimal, _) => self.write_number(text, self.mark, out)?,
            (Family::Date, _) => self.write_date(text, out)?,
            (Family::Time, _) => escape(&dates::time(text).map_or_else(|| text.to_string(), |time| time.to_string()), out),
            (Family::BooleanOrUuid, _) => escape(text, out),
            (Family::Array | Family::JsonArray, Cell::Json(_)) if text.starts_with('[') => escape(&self.array(text, 1)?, out),
            (Family::Other, _) => escape(self.vector(text).as_deref().unwrap_or(cell.text()), out),
            _ => escape(cell.text(), out),
        }
        Ok(())
    }

    fn vector(&self, list: &str) -> Option<String> {
        self.vectors?.text(list)
    }

    /// Converts a cell to the text that the server parses, without COPY's escapes. Returns `None` for NULL.
    pub(super) fn literal(&self, cell: &Cell) -> Result<Option<String>> {
        let mut written = String::new();
        self.write(cell, &mut written)?;
        Ok((written != "\\N").then(|| if self.family.has_missing_words() { written } else { cell.text().to_string() }))
    }

    fn write_number(&self, text: &str, mark: DecimalMark, out: &mut String) -> Result<()> {
        let mut number = Number::parse(text, mark).with_context(|| format!("{} is not a number", excerpt(text)))?;
        if self.family == Family::Integer {
            // pandas writes 12 as 12.0 in a column that has a NULL.
            number.fraction = number.fraction.trim_end_matches('0');
        }
        number.write(out);
        Ok(())
    }

    fn write_date(&self, text: &str, out: &mut String) -> Result<()> {
        match Timestamp::parse(text)
            .and_then(|timestamp| Some((timestamp.date_from(self.order, self.first_year)?, timestamp.time, timestamp.zone)))
        {
            Some((date, Some(time), zone)) => write!(out, "{date} {time}{zone}")?,
            Some((date, None, _)) => write!(out, "{date}")?,
            None => {
                // The server accepts more formats, such as zone names. Send only values whose date order it need not guess.
                let begins_with_year = text.len() >= 8 && text.get(..4).is_some_and(are_digits);
                if begins_with_year || text.ends_with("infinity") {
                    escape(text, out);
                } else {
                    let (local, zone) = dates::with_names(text).with_context(|| format!("{} is not a date", excerpt(text)))?;
                    write!(out, "{local} {zone}")?;
                }
            }
        }
        Ok(())
    }

    /// Converts a JSON array to a PostgreSQL array literal.
    fn array(&self, json: &str, dimension: usize) -> Result<String> {
        ensure!(dimension <= DIMENSIONS_MAX, "an array has at most {DIMENSIONS_MAX} dimensions");
        let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
        let mut elements = vec![];
        for element in serde_json::from_str::<Vec<&RawValue>>(json)? {
            elements.push(match json_lines::cell(element)? {
                Cell::Null => "NULL".to_string(),
                _ if self.family == Family::JsonArray => quoted(element.get()),
                Cell::Json(inner) if inner.starts_with('[') => match self.vector(inner) {
                    Some(vector) => quoted(&vector),
                    None => self.array(inner, dimension + 1)?,
                },
                cell => quoted(cell.text()),
            });
        }
        Ok(format!("{{{}}}", elements.join(",")))
    }
}

fn escape(mut text: &str, out: &mut String) {
    while let Some(at) = text.bytes().position(|byte| matches!(byte, b'\\' | b'\t' | b'\n' | b'\r')) {
        out.push_str(&text[..at]);
        out.extend(char::from(text.as_bytes()[at]).escape_default());
        text = &text[at + 1..];
    }
    out.push_str(text);
}
