//! JSON_EXISTS, JSON_VALUE, JSON_QUERY and JSON_TABLE. The kernels take a document and the entries that [`quire_types::json::sql_json`]
//! describes. They yield each value as input text of its type, which they have checked, so that ON ERROR also covers the conversion.

use std::borrow::Cow;
use std::collections::HashMap;

use arrow::array::{Array, ArrayRef, AsArray, StringViewArray, new_null_array};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::Result;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, Volatility};
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;
use quire_types::json::sql_json::{ENTRY_WIDTH, JsonBehavior, JsonEvent, JsonFunction, JsonOption, JsonOptions};
use quire_values::json::{self, Path, array, canonical, kind, object, plain, quoted};
use quire_values::{TimeContext, parse_text, text_of};

use super::moment::Moment;
use super::run::{Item, PathError, Patterns, Run};
use crate::functions::base::column_builders::Row;
use crate::functions::base::native::{Call, invoke, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, variadic};
use crate::functions::json::building::as_json;
use crate::functions::json::input_texts::input_text;
use crate::functions::text::basic::outputs;

/// The most bytes of rows that JSON_TABLE makes of one document. Nested paths can multiply the rows, and all are held at once.
const TABLE_BYTES_MAX: usize = 256 << 20;

/// Checks values against the constraints of the domains in their type.
pub type DomainCheck = Box<dyn Fn(&ArrayRef) -> std::result::Result<(), SqlError> + Send + Sync>;

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    let function = |name: &'static str, gives: ResultType, run: fn(&Call) -> Result<ArrayRef>| {
        Function::of(name, Volatility::Stable, vec![variadic(&[Kind::Jsonb, Kind::Any], gives, run)])
    };
    let of_value = |construct: JsonFunction| function(construct.internal_name(), ResultType::Is(Kind::Text), |call| value(call, &[]));
    vec![
        of_value(JsonFunction::Exists),
        of_value(JsonFunction::Value),
        of_value(JsonFunction::Query),
        function("quire_rows_of_quire_sql_json_table", ResultType::List(Kind::Text), |call| table(call, &[])),
    ]
}

/// Runs the kernel of a construct whose results have domains, so that ON ERROR also covers their constraints. `checks` has an item for
/// each entry.
pub fn json_paths_within_domains(
    function: JsonFunction,
    args: &ScalarFunctionArgs,
    checks: &[Option<DomainCheck>],
) -> Result<ColumnarValue> {
    invoke(args, Volatility::Stable, |mut call| {
        call.arrays[0] = arrow::compute::cast(&call.arrays[0], &DataType::Utf8View)?;
        if function == JsonFunction::Table { table(&call, checks) } else { value(&call, checks) }
    })
}

/// One entry of a call, with its arguments for all rows of the batch.
struct Entry {
    /// The entry's index among all entries of its call.
    place: usize,
    options: JsonOptions,
    /// The name of a variable, or of a column of JSON_TABLE.
    name: Option<String>,
    /// The type of the result, or of a variable.
    ty: SqlType,
    /// A variable's values as JSON.
    values: Vec<Option<String>>,
    paths: StringViewArray,
    /// The texts of the defaults for ON EMPTY and ON ERROR.
    defaults: [StringViewArray; 2],
    /// Whether each default is `jsonb`, which is converted like a selected item.
    are_defaults_jsonb: [bool; 2],
}

fn text_at(texts: &StringViewArray, row: usize) -> Option<&str> {
    (row < texts.len() && texts.is_valid(row)).then(|| texts.value(row))
}

fn entries(call: &Call) -> Result<Vec<Entry>> {
    let texts = |at: usize| -> Result<StringViewArray> {
        Ok(arrow::compute::cast(&call.arrays[at], &DataType::Utf8View)?.as_string_view().clone())
    };
    let default = |at: usize| outputs(&call.arrays[at], &call.fields[at], call.time_context);
    let entry = |at: usize| -> Result<Entry> {
        let Some(options) = call.arrays[at].as_primitive_opt::<Int64Type>().filter(|_| at + ENTRY_WIDTH <= call.arrays.len()) else {
            return Err(sql_error(SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                "invalid arguments of an internal function of SQL/JSON",
            )));
        };
        let options = JsonOptions(options.values().first().copied().unwrap_or_default());
        let (value, field) = (&call.arrays[at + 3], &call.fields[at + 3]);
        // A path has no time zone to show a `timestamptz` in, so it uses UTC.
        let utc = TimeContext::unknown();
        let shown_in = if SqlType::of_field(field) == Some(SqlType::Timestamptz) { &utc } else { call.time_context };
        Ok(Entry {
            place: at / ENTRY_WIDTH,
            options,
            name: text_at(&texts(at + 1)?, 0).map(String::from),
            ty: text_at(&texts(at + 2)?, 0).and_then(SqlType::parse_name).or_else(|| SqlType::of_field(field)).unwrap_or(SqlType::Text),
            values: if options.has(JsonOption::Passing) { as_json(value, field, shown_in)? } else { vec![] },
            paths: texts(at + 4)?,
            defaults: [default(at + 5)?, default(at + 6)?],
            are_defaults_jsonb: [at + 5, at + 6].map(|at| SqlType::of_field(&call.fields[at]) == Some(SqlType::Jsonb)),
        })
    };
    (1..call.arrays.len()).step_by(ENTRY_WIDTH).map(entry).collect()
}

/// What the paths of one row are evaluated with.
struct Evaluation<'a> {
    row: usize,
    paths: &'a HashMap<&'a str, Path>,
    /// The variables as a `jsonb` object.
    variables: &'a str,
    moments: &'a [(&'a str, Moment)],
    patterns: &'a Patterns,
    checks: &'a [Option<DomainCheck>],
    time_context: &'a TimeContext<'a>,
}

/// Calls `of` for each row that has a document, with the entries that are no variables.
fn each<R>(call: &Call, checks: &[Option<DomainCheck>], of: impl Fn(&Evaluation<'_>, &[Entry], &str) -> Row<R>) -> Result<Vec<Option<R>>> {
    let (variables, entries): (Vec<Entry>, Vec<Entry>) =
        entries(call)?.into_iter().partition(|entry| entry.options.has(JsonOption::Passing));
    let names: Vec<&str> = variables.iter().map(|variable| variable.name.as_deref().unwrap_or_default()).collect();
    let keys: Vec<String> = names.iter().copied().map(quoted).collect();
    let (patterns, mut rows) = (Patterns::default(), Vec::with_capacity(call.rows));
    let mut paths: HashMap<&str, Path> = HashMap::new();
    for row in 0..call.rows {
        let Some(document) = text_at(call.text(0), row) else {
            rows.push(None);
            continue;
        };
        for text in entries.iter().filter_map(|entry| text_at(&entry.paths, row)) {
            if !paths.contains_key(text) {
                paths.insert(text, Path::parse(text).map_err(sql_error)?);
            }
        }
        // Of two variables with one name the first counts, and `jsonb` keeps the last.
        let members =
            keys.iter().zip(&variables).rev().map(|(key, variable)| (key.as_str(), variable.values[row].as_deref().unwrap_or("null")));
        let values = canonical(&object(members)).map_err(sql_error)?;
        let moments: Vec<(&str, Moment)> =
            names.iter().zip(&variables).filter_map(|(name, variable)| Some((*name, moment_of(variable, row)?))).collect();
        let evaluation = Evaluation {
            row,
            paths: &paths,
            variables: &values,
            moments: &moments,
            patterns: &patterns,
            checks,
            time_context: call.time_context,
        };
        rows.push(of(&evaluation, &entries, document).map_err(sql_error)?);
    }
    Ok(rows)
}

/// Returns a variable's value as a date or time, if it has such a type.
fn moment_of(variable: &Entry, row: usize) -> Option<Moment> {
    let is_moment = matches!(variable.ty, SqlType::Date | SqlType::Time | SqlType::Timetz | SqlType::Timestamp | SqlType::Timestamptz);
    Moment::read(&plain(variable.values[row].as_deref().filter(|_| is_moment)?))
}

fn value(call: &Call, checks: &[Option<DomainCheck>]) -> Result<ArrayRef> {
    let rows =
        each(call, checks, |evaluation, entries, document| entries.first().map_or(Ok(None), |entry| evaluation.value(entry, document)))?;
    call.texts(rows.into_iter().map(Ok))
}

/// Computes the rows of JSON_TABLE. Each is a JSON array with the input text of each column.
fn table(call: &Call, checks: &[Option<DomainCheck>]) -> Result<ArrayRef> {
    let rows = each(call, checks, |evaluation, entries, document| {
        let raises = entries.first().is_some_and(|root| root.options.behavior(JsonEvent::Error) == Some(JsonBehavior::Error));
        let mut table = Table { entries, raises, cells: vec![None; entries.len()], rows: vec![], bytes: 0 };
        table.add_rows(evaluation, 0, document)?;
        Ok(Some(table.rows))
    })?;
    call.text_lists(rows.into_iter().map(Ok))
}

fn soft(error: SqlError) -> PathError {
    PathError { error, is_fatal: false }
}

/// Whether ON ERROR leaves an error alone. The classes from 50 on are those of cancellations and limits.
fn is_uncaught(fault: &PathError) -> bool {
    fault.is_fatal || fault.error.code.starts_with('5')
}

impl Evaluation<'_> {
    /// Prepares an entry's path for a document. Returns `None` if the path is NULL.
    fn run<'r>(&'r self, entry: &Entry, root: &'r str) -> Option<Run<'r>> {
        let path = self.paths.get(text_at(&entry.paths, self.row)?)?;
        let Evaluation { variables, moments, patterns, time_context, .. } = *self;
        Some(Run { path, root, variables: Some(variables), moments, uses_zone: true, time_context, patterns })
    }

    /// Computes the value of an entry, with its behaviors.
    fn value(&self, entry: &Entry, document: &str) -> Row<String> {
        let Some(run) = self.run(entry, document) else { return Ok(None) };
        let selected = if entry.options.has(JsonOption::Exists) {
            run.any().map(|exists| Some(truth(exists, entry.ty)))
        } else {
            match run.all() {
                Ok(found) if found.is_empty() => return self.behave(entry, JsonEvent::Empty, no_item(entry)),
                Ok(found) if entry.options.has(JsonOption::Value) => {
                    let is_constrained = self.checks.get(entry.place).is_some_and(Option::is_some);
                    scalar(entry, found, is_constrained, self.time_context).map_err(soft)
                }
                Ok(found) => self.query(entry, found).map_err(soft),
                Err(fault) => Err(fault),
            }
        };
        match selected.and_then(|text| self.checked(text, entry)) {
            Ok(text) => Ok(text),
            Err(fault) if is_uncaught(&fault) => Err(fault.error),
            Err(fault) => self.behave(entry, JsonEvent::Error, fault.error),
        }
    }

    /// Fails if a text is no valid input of its entry's type, or if the value breaks a constraint of a domain.
    fn checked(&self, text: Option<String>, entry: &Entry) -> std::result::Result<Option<String>, PathError> {
        let check = self.checks.get(entry.place).and_then(Option::as_ref);
        if check.is_none() && (text.is_none() || entry.ty == SqlType::Text) {
            return Ok(text);
        }
        let value = match &text {
            Some(text) => parse_text(entry.ty, text, self.time_context).map_err(|error| soft(error.into()))?,
            None => new_null_array(&entry.ty.arrow(), 1),
        };
        if let Some(check) = check {
            // A condition that cannot be computed is not a violation, which has the class 23.
            check(&value).map_err(|error| PathError { is_fatal: !error.code.starts_with("23"), error })?;
        }
        Ok(text)
    }

    fn query(&self, entry: &Entry, found: Vec<Item<'_>>) -> Row<String> {
        let found: Vec<Cow<'_, str>> = found.into_iter().map(Item::into_json).collect();
        match found.as_slice() {
            [one] if entry.options.has(JsonOption::OmitQuotes) && kind(one) == json::Kind::String => Ok(Some(plain(one).into_owned())),
            [one] if !entry.options.has(JsonOption::UnconditionalWrapper) => self.input(one, entry.ty),
            _ if entry.options.has_wrapper() => self.input(&array(found.iter().map(|item| &**item)), entry.ty),
            _ => {
                let message =
                    format!("JSON path expression {} must return single item when no wrapper is requested", place(entry, "QUERY"));
                Err(SqlError::new(sqlstate::MORE_THAN_ONE_SQL_JSON_ITEM, message)
                    .with_hint("Use the WITH WRAPPER clause to wrap SQL/JSON items into an array."))
            }
        }
    }

    /// Converts JSON to input text of a type. Only arrays and rows are not read from the JSON text itself.
    fn input(&self, value: &str, ty: SqlType) -> Row<String> {
        match (ty, kind(value)) {
            (SqlType::Array(_), json::Kind::Array) | (SqlType::Composite(_), json::Kind::Object) => {
                Ok(input_text(value, ty, self.time_context)?)
            }
            (SqlType::Array(_), _) => Err(SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, "expected JSON array")),
            (SqlType::Composite(_), found) => {
                let what = if found == json::Kind::Array { "an array" } else { "a scalar" };
                Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("cannot call populate_composite on {what}")))
            }
            _ => Ok(Some(value.to_string())),
        }
    }

    /// Returns the input text of an entry's expression after DEFAULT.
    fn default_of(&self, entry: &Entry, event: JsonEvent) -> Row<String> {
        let Some(text) = text_at(&entry.defaults[event as usize], self.row) else { return Ok(None) };
        if !entry.are_defaults_jsonb[event as usize] || matches!(entry.ty, SqlType::Json | SqlType::Jsonb) {
            return Ok(Some(text.to_string()));
        }
        let omits_quotes = entry.options.has(JsonOption::Value) || entry.options.has(JsonOption::OmitQuotes);
        if omits_quotes && kind(text) == json::Kind::String { Ok(Some(plain(text).into_owned())) } else { self.input(text, entry.ty) }
    }

    /// Returns what an entry yields for an event. `error` is raised if the behavior is ERROR.
    fn behave(&self, entry: &Entry, event: JsonEvent, error: SqlError) -> Row<String> {
        let usual = if entry.options.has(JsonOption::Exists) { JsonBehavior::False } else { JsonBehavior::Null };
        let behavior = entry.options.behavior(event).unwrap_or(usual);
        let text = match behavior {
            JsonBehavior::Error => return Err(error),
            JsonBehavior::Null | JsonBehavior::Unknown => Ok(None),
            JsonBehavior::Default => self.default_of(entry, event),
            JsonBehavior::True | JsonBehavior::False => Ok(Some(truth(behavior == JsonBehavior::True, entry.ty))),
            JsonBehavior::EmptyArray => self.input("[]", entry.ty),
            JsonBehavior::EmptyObject => self.input("{}", entry.ty),
        };
        text.map_err(soft).and_then(|text| self.checked(text, entry)).map_err(|cause| {
            if is_uncaught(&cause) || entry.options.behavior(JsonEvent::Error) == Some(JsonBehavior::Error) {
                return cause.error;
            }
            let message = format!("could not coerce {} expression ({}) to the RETURNING type", event.words(), behavior.words());
            SqlError::new(sqlstate::DATATYPE_MISMATCH, message).with_detail(cause.error.into_fields().message)
        })
    }
}

fn truth(is_true: bool, ty: SqlType) -> String {
    if ty == SqlType::Int4 { u8::from(is_true).to_string() } else { is_true.to_string() }
}

/// Names an entry's column, or else its function, for an error.
fn place(entry: &Entry, function: &str) -> String {
    entry.name.as_ref().map_or_else(|| format!("in JSON_{function}"), |name| format!("for column \"{name}\""))
}

fn no_item(entry: &Entry) -> SqlError {
    let column = entry.name.as_ref().map(|name| format!(" of column \"{name}\"")).unwrap_or_default();
    SqlError::new(sqlstate::NO_SQL_JSON_ITEM, format!("no SQL/JSON item found for specified path{column}"))
}

/// Converts the items that the path of JSON_VALUE has selected, which must be one scalar, to input text. As in PostgreSQL, a
/// domain with constraints gets a boolean as `true` or `false`, and other types get `t` or `f`.
fn scalar(entry: &Entry, mut found: Vec<Item<'_>>, is_constrained: bool, time_context: &TimeContext<'_>) -> Row<String> {
    let refused = |code| SqlError::new(code, format!("JSON path expression {} must return single scalar item", place(entry, "VALUE")));
    let (Some(item), true) = (found.pop(), found.is_empty()) else { return Err(refused(sqlstate::MORE_THAN_ONE_SQL_JSON_ITEM)) };
    let moment_type = if let Item::Moment(moment) = &item { Some(moment.sql_type()) } else { None };
    let value = item.into_json();
    Ok(Some(match kind(&value) {
        json::Kind::Array | json::Kind::Object => return Err(refused(sqlstate::SQL_JSON_SCALAR_REQUIRED)),
        json::Kind::Null => return Ok(None),
        _ if matches!(entry.ty, SqlType::Json | SqlType::Jsonb) => value.into_owned(),
        json::Kind::String if let Some(ty) = moment_type => {
            // Only a string shows the session's DateStyle. Other types read ISO 8601, whose offset is never ambiguous.
            let iso = TimeContext::new(time_context.zone(), 0);
            let shown_in = if matches!(entry.ty, SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Bpchar) {
                time_context
            } else {
                &iso
            };
            text_of(&parse_text(ty, &plain(&value), &iso)?, ty, shown_in)?.as_string_view().value(0).to_string()
        }
        json::Kind::String => plain(&value).into_owned(),
        json::Kind::Bool if !is_constrained => value[..1].to_string(),
        json::Kind::Bool | json::Kind::Number => value.into_owned(),
    }))
}

/// The rows of JSON_TABLE for one document, while they are being made.
struct Table<'e> {
    entries: &'e [Entry],
    /// Whether an error in a path that selects rows is raised.
    raises: bool,
    /// The JSON string of each entry's value in the current row.
    cells: Vec<Option<String>>,
    rows: Vec<Option<String>>,
    bytes: usize,
}

impl Table<'_> {
    /// Returns the indexes of the columns and paths that are directly in the path at `first`.
    fn children(&self, first: usize) -> Vec<usize> {
        let (mut depth, mut children) = (0, vec![]);
        for (at, entry) in self.entries.iter().enumerate().skip(first + 1) {
            match (entry.options.has(JsonOption::End), depth) {
                (true, 0) => break,
                (true, _) => depth -= 1,
                (false, _) => {
                    children.extend((depth == 0).then_some(at));
                    depth += usize::from(entry.options.has(JsonOption::Rows));
                }
            }
        }
        children
    }

    /// Adds the rows of the path at `first`: for each item those of the nested paths, one path after the other, or else one row.
    fn add_rows(&mut self, evaluation: &Evaluation<'_>, first: usize, document: &str) -> std::result::Result<(), SqlError> {
        let entries = self.entries;
        let Some(run) = entries.get(first).and_then(|entry| evaluation.run(entry, document)) else { return Ok(()) };
        let found = match run.all() {
            Ok(found) => found,
            Err(fault) if fault.is_fatal || self.raises => return Err(fault.error),
            Err(_) => return Ok(()),
        };
        let (nested, columns): (Vec<usize>, Vec<usize>) =
            self.children(first).into_iter().partition(|at| entries[*at].options.has(JsonOption::Rows));
        for (index, item) in found.into_iter().enumerate() {
            quire_kit::cancel::check()?;
            let (item, count) = (item.into_json(), self.rows.len());
            for &at in &columns {
                let is_number = entries[at].options.has(JsonOption::Ordinality);
                let value = if is_number { Some((index + 1).to_string()) } else { evaluation.value(&entries[at], &item)? };
                self.cells[at] = value.as_deref().map(quoted);
            }
            for &at in &nested {
                self.add_rows(evaluation, at, &item)?;
            }
            if self.rows.len() == count {
                self.add_row()?;
            }
        }
        for at in columns {
            self.cells[at] = None;
        }
        Ok(())
    }

    fn add_row(&mut self) -> std::result::Result<(), SqlError> {
        let is_column = |entry: &Entry| !entry.options.has(JsonOption::Rows) && !entry.options.has(JsonOption::End);
        let cells = self.cells.iter().zip(self.entries).filter(|(_, entry)| is_column(entry));
        let row = array(cells.map(|(cell, _)| cell.as_deref().unwrap_or("null")));
        self.bytes += row.len() + size_of::<String>();
        if self.bytes > TABLE_BYTES_MAX {
            let message = format!("JSON_TABLE makes more than {} MiB of rows of one document", TABLE_BYTES_MAX >> 20);
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
        }
        self.rows.push(Some(row));
        Ok(())
    }
}
