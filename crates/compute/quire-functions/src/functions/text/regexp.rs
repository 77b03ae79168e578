//! PostgreSQL's functions for regular expressions.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, LazyLock};

use arrow::array::{ArrayRef, ListBuilder, StringViewArray, StringViewBuilder};
use arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use parking_lot::Mutex;
use quire_error::{SqlError, sqlstate};
use quire_values::characters::{self, prefix_bytes};
use quire_values::regexp::{Expression, Options, RegexMatch, compile};

use super::patterns::similar_pattern;
use crate::functions::base::column_builders::{Row, bools, int4s, wanted};
use crate::functions::base::native::{Call, plain, sql_error};
use crate::functions::base::overloads::{Form, Function, Kind, ResultType, costly, form};
use crate::functions::base::result_limits::TextBuffer;

use Kind::{Int4, Text};

mod operator;

pub(crate) use operator::operators;

/// The most compiled regular expressions that the process caches, as many as a PostgreSQL session does. Most take about ten kilobytes. Long
/// patterns are not cached.
const RECENT_MAX: usize = 32;
const RECENT_BYTES_MAX: usize = 1 << 10;
/// The most rows for which a call shares a regular expression's search caches. A larger call gets its own, so that it does not wait for
/// other calls.
const FEW_ROWS: usize = 64;

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::udf("regexp_like", two_or_three(ResultType::Is(Kind::Bool), like)),
        Function::udf("regexp_match", two_or_three(ResultType::List(Text), first_match)),
        // Set-returning functions return lists here, which the plan expands into rows.
        Function::udf("quire_rows_of_regexp_matches", two_or_three(ResultType::By(lists_of_texts), all_matches)),
        Function::udf("regexp_split_to_array", two_or_three(ResultType::List(Text), split)),
        Function::udf("quire_rows_of_regexp_split_to_table", two_or_three(ResultType::List(Text), split)),
        Function::udf("regexp_count", starting(ResultType::Is(Int4), &[], count)),
        Function::udf("regexp_substr", starting(ResultType::Is(Text), &[Int4], substring)),
        Function::udf("regexp_instr", starting(ResultType::Is(Int4), &[Int4, Int4], position)),
        Function::udf(
            "regexp_replace",
            vec![
                costly(&[Text, Text, Text], ResultType::Is(Text), replace),
                costly(&[Text, Text, Text, Text], ResultType::Is(Text), replace),
                costly(&[Text, Text, Text, Int4], ResultType::Is(Text), replace),
                costly(&[Text, Text, Text, Int4, Int4], ResultType::Is(Text), replace),
                costly(&[Text, Text, Text, Int4, Int4, Text], ResultType::Is(Text), replace),
            ],
        ),
    ]
}

type Run = fn(&Call) -> Result<ArrayRef>;

fn two_or_three(gives: ResultType, run: Run) -> Vec<Form> {
    vec![form(&[Text, Text], gives, run), form(&[Text, Text, Text], gives, run)]
}

/// Returns the overloads of a regular expression function of the form `(string, pattern [, start [, more …] [, flags [, subexpression]]])`.
fn starting(gives: ResultType, more: &[Kind], run: Run) -> Vec<Form> {
    let mut forms = vec![costly(&[Text, Text], gives, run), costly(&[Text, Text, Int4], gives, run)];
    match more.len() {
        0 => forms.push(costly(&[Text, Text, Int4, Text], gives, run)),
        1 => forms.extend([
            costly(&[Text, Text, Int4, Int4], gives, run),
            costly(&[Text, Text, Int4, Int4, Text], gives, run),
            costly(&[Text, Text, Int4, Int4, Text, Int4], gives, run),
        ]),
        _ => forms.extend([
            costly(&[Text, Text, Int4, Int4], gives, run),
            costly(&[Text, Text, Int4, Int4, Int4], gives, run),
            costly(&[Text, Text, Int4, Int4, Int4, Text], gives, run),
            costly(&[Text, Text, Int4, Int4, Int4, Text, Int4], gives, run),
        ]),
    }
    forms
}

fn lists_of_texts(_: &ReturnFieldArgs) -> Result<Field> {
    let texts = DataType::List(Arc::new(Field::new("item", DataType::Utf8View, true)));
    plain(DataType::List(Arc::new(Field::new("item", texts, true))))
}

/// Compiles a regular expression, or takes it from a process-wide cache: a scan makes a call for each batch, and a trigger for each row.
fn for_call(call: &Call, pattern: &str, options: Options) -> std::result::Result<Expression, SqlError> {
    static RECENT: LazyLock<Mutex<HashMap<(String, Options), Expression>>> = LazyLock::new(Mutex::default);
    let options = Options { is_lenient: !call.time_context.style().strict_sql, ..options };
    if pattern.len() > RECENT_BYTES_MAX {
        return compile(pattern, options);
    }
    let key = (pattern.to_string(), options);
    let cached = RECENT.lock().get(&key).cloned();
    if let Some(cached) = cached {
        return Ok(if call.rows > FEW_ROWS { cached.with_own_caches() } else { cached });
    }
    let compiled = compile(pattern, options)?;
    let mut recent = RECENT.lock();
    if recent.len() >= RECENT_MAX {
        recent.clear();
    }
    recent.insert(key, compiled.clone());
    Ok(compiled)
}

/// A cache of the regular expressions in `text ~ ANY (…)`, compiled once for the rows of a call.
pub(crate) struct RegexCache {
    known: HashMap<(String, bool), Expression>,
    is_lenient: bool,
}

impl RegexCache {
    /// The most regular expressions that one call caches. Each may take megabytes.
    const KEPT_MAX: usize = 64;

    pub(crate) fn new(call: &Call) -> RegexCache {
        RegexCache { known: HashMap::new(), is_lenient: !call.time_context.style().strict_sql }
    }

    pub(crate) fn is_match(&mut self, text: &str, pattern: &str, insensitive: bool) -> std::result::Result<bool, SqlError> {
        let key = (pattern.to_string(), insensitive);
        if let Some(known) = self.known.get(&key) {
            return known.is_match(text);
        }
        let regex = compile(pattern, Options { insensitive, is_lenient: self.is_lenient, ..Options::default() })?;
        if self.known.len() < Self::KEPT_MAX {
            self.known.insert(key, regex.clone());
        }
        regex.is_match(text)
    }
}

/// The pattern and flags arguments of a regular expression call. It caches the last compiled pattern, since nearly always all rows have the
/// same.
struct Patterns<'a> {
    call: &'a Call<'a>,
    patterns: &'a StringViewArray,
    flags: Option<&'a StringViewArray>,
    name: &'static str,
    /// The last pattern and flags, their compiled expression, and whether the flags include `g` (all matches).
    last: Option<(&'a str, Option<&'a str>, Expression, bool)>,
}

impl<'a> Patterns<'a> {
    fn new(call: &'a Call<'a>, flags: Option<usize>, name: &'static str) -> Patterns<'a> {
        let flags = flags.filter(|i| *i < call.arrays.len()).map(|i| call.text(i));
        Patterns { call, patterns: call.text(1), flags, name, last: None }
    }

    /// Returns a row's compiled regular expression, and whether its flags include `g` (all matches).
    fn of(&mut self, row: usize) -> std::result::Result<(&mut Expression, bool), SqlError> {
        let (pattern, flags) = (self.patterns.value(row), self.flags.map(|flags| flags.value(row)));
        // The rows of a constant pattern share its bytes, which then need no comparison.
        if !matches!(&self.last, Some(last) if (std::ptr::eq(last.0, pattern) || last.0 == pattern) && last.1 == flags) {
            let options = Options::parse(flags.unwrap_or(""))?;
            if options.global && !matches!(self.name, "regexp_matches" | "regexp_replace") {
                let error =
                    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("{}() does not support the \"global\" option", self.name));
                return Err(if self.name == "regexp_match" { error.with_hint("Use the regexp_matches function instead.") } else { error });
            }
            self.last = Some((pattern, flags, for_call(self.call, pattern, options)?, options.global));
        }
        let (.., regex, global) = self.last.as_mut().expect("the pattern was known or has just been compiled");
        Ok((regex, *global))
    }

    /// Calls `f` with each row's text and compiled regular expression. A row is NULL if any argument is NULL.
    fn rows<R>(mut self, f: impl Fn(usize, &'a str, &mut Expression, bool) -> Row<R>) -> impl Iterator<Item = Row<R>> {
        let (call, texts) = (self.call, self.call.text(0));
        call.strict(move |row| {
            let (regex, global) = self.of(row)?;
            f(row, texts.value(row), regex, global)
        })
    }
}

/// Reads an optional integer argument, or `default` if it is omitted. Fails if the value is below `least`.
fn int(call: &Call, position: usize, row: usize, default: i32, least: i32, name: &str) -> std::result::Result<usize, SqlError> {
    let value = match call.arrays.get(position) {
        Some(array) if *array.data_type() == DataType::Int32 => call.int4(position).value(row),
        _ => default,
    };
    if value < least {
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid value for parameter \"{name}\": {value}")));
    }
    Ok(value as usize)
}

fn like(call: &Call) -> Result<ArrayRef> {
    bools(Patterns::new(call, Some(2), "regexp_like").rows(|_, text, regex, _| regex.is_match(text).map(Some)))
}

/// Returns the capture groups of a match, or the whole match if the pattern has no groups.
fn groups(found: &RegexMatch) -> Vec<Option<String>> {
    let text = |group| found.get(group).map(str::to_string);
    if found.count() == 1 { vec![text(0)] } else { (1..found.count()).map(text).collect() }
}

/// Finds the next match from the byte offset `at`, and advances `at` to where the following search starts.
fn next_match<'e, 't>(regex: &'e mut Expression, text: &'t str, at: &mut usize) -> Row<RegexMatch<'e, 't>> {
    if *at > text.len() {
        return Ok(None);
    }
    let Some(found) = regex.captures_at(text, *at)? else { return Ok(None) };
    *at = next_start(text, &found.whole());
    Ok(Some(found))
}

fn first_match(call: &Call) -> Result<ArrayRef> {
    call.text_lists(
        Patterns::new(call, Some(2), "regexp_match").rows(|_, text, regex, _| Ok(regex.captures_at(text, 0)?.map(|c| groups(&c)))),
    )
}

fn all_matches(call: &Call) -> Result<ArrayRef> {
    let item = Arc::new(Field::new("item", DataType::Utf8View, true));
    let inner = ListBuilder::new(StringViewBuilder::new()).with_field(item.clone());
    let mut lists = ListBuilder::new(inner).with_field(Arc::new(Field::new("item", DataType::List(item), true)));
    let patterns = Patterns::new(call, Some(2), "regexp_matches");
    let rows = patterns.rows(|_, text, regex, global| {
        let (mut all, mut at) = (Vec::new(), 0);
        while let Some(found) = next_match(regex, text, &mut at)? {
            all.push(groups(&found));
            if !global {
                break;
            }
        }
        Ok(Some(all))
    });
    for row in wanted(rows) {
        for groups in row.map_err(sql_error)?.unwrap_or_default() {
            lists.values().append_value(groups);
        }
        lists.append(true);
    }
    Ok(Arc::new(lists.finish()))
}

fn split(call: &Call) -> Result<ArrayRef> {
    call.text_lists(Patterns::new(call, Some(2), "regexp_split_to_array").rows(|_, text, regex, _| {
        // An empty match at the start, at the end or right after a match does not split.
        let (mut parts, mut from, mut last_end, mut at) = (vec![], 0, 0, 0);
        while let Some(found) = next_match(regex, text, &mut at)? {
            let found = found.whole();
            if found.start < text.len() && found.end > last_end {
                parts.push(Some(text[from..found.start].to_string()));
                from = found.end;
            }
            last_end = found.end;
        }
        parts.push(Some(text[from..].to_string()));
        Ok(Some(parts))
    }))
}

/// Returns the byte offset of a one-based character position, or the text's length if the position is beyond its end.
fn byte_at(text: &str, character: usize) -> usize {
    prefix_bytes(text, character.saturating_sub(1))
}

fn count(call: &Call) -> Result<ArrayRef> {
    let patterns = Patterns::new(call, Some(3), "regexp_count");
    int4s(patterns.rows(|row, text, regex, _| {
        let start = int(call, 2, row, 1, 1, "start")?;
        if start > characters::count(text) + 1 {
            return Ok(Some(0));
        }
        let mut found = 0;
        let mut at = byte_at(text, start);
        while let Some(m) = regex.find_at(text, at)? {
            found += 1;
            at = next_start(text, &m);
            if at > text.len() {
                break;
            }
        }
        Ok(Some(found))
    }))
}

/// Returns the byte offset at which to search after a match: its end, or one character further if the match was empty.
fn next_start(text: &str, found: &Range<usize>) -> usize {
    if !found.is_empty() {
        return found.end;
    }
    text[found.end..].chars().next().map_or(text.len() + 1, |c| found.end + c.len_utf8())
}

/// Returns the byte range of the capture group `group` in the `n`-th match from the character position `start`.
fn nth(regex: &mut Expression, text: &str, start: usize, n: usize, group: usize) -> Row<Range<usize>> {
    if start > characters::count(text) + 1 {
        return Ok(None);
    }
    let mut at = byte_at(text, start);
    for _ in 1..n {
        let Some(found) = regex.find_at(text, at)? else { return Ok(None) };
        at = next_start(text, &found);
        if at > text.len() {
            return Ok(None);
        }
    }
    Ok(regex.captures_at(text, at)?.and_then(|found| found.place(group)))
}

fn substring(call: &Call) -> Result<ArrayRef> {
    let patterns = Patterns::new(call, Some(4), "regexp_substr");
    call.texts(patterns.rows(|row, text, regex, _| {
        let (start, n) = (int(call, 2, row, 1, 1, "start")?, int(call, 3, row, 1, 1, "n")?);
        let group = int(call, 5, row, 0, 0, "subexpr")?;
        Ok(nth(regex, text, start, n, group)?.map(|place| &text[place]))
    }))
}

fn position(call: &Call) -> Result<ArrayRef> {
    let patterns = Patterns::new(call, Some(5), "regexp_instr");
    int4s(patterns.rows(|row, text, regex, _| {
        let (start, n) = (int(call, 2, row, 1, 1, "start")?, int(call, 3, row, 1, 1, "n")?);
        let end = int(call, 4, row, 0, 0, "endoption")?;
        if end > 1 {
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid value for parameter \"endoption\": {end}")));
        }
        let group = int(call, 6, row, 0, 0, "subexpr")?;
        let at = nth(regex, text, start, n, group)?.map(|place| if end == 1 { place.end } else { place.start });
        Ok(Some(at.map_or(0, |at| characters::count(&text[..at]) as i32 + 1)))
    }))
}

fn replace(call: &Call) -> Result<ArrayRef> {
    // The fourth argument is flags, or where to start.
    let numbered = call.arrays.get(3).is_some_and(|a| *a.data_type() == DataType::Int32);
    let mut patterns = Patterns::new(call, Some(if numbered { 5 } else { 3 }), "regexp_replace");
    let (texts, replacements) = (call.text(0), call.text(2));
    call.written(&mut |row, out| {
        let (regex, global) = patterns.of(row)?;
        let (start, n) = if numbered { (int(call, 3, row, 1, 1, "start")?, int(call, 4, row, 1, 0, "n")?) } else { (1, 1) };
        // All matches are replaced for `g` without a number, and for the number 0.
        let only = if n == 0 || global && call.arrays.len() < 5 { None } else { Some(n) };
        let (text, replacement) = (texts.value(row), replacements.value(row));
        let (mut at, mut copied, mut seen) = (byte_at(text, start), 0, 0);
        while let Some(found) = next_match(regex, text, &mut at)? {
            seen += 1;
            if only.is_none_or(|n| n == seen) {
                let whole = found.whole();
                out.push(&text[copied..whole.start])?;
                expand(replacement, &found, out)?;
                copied = whole.end;
            }
            if only == Some(seen) {
                break;
            }
        }
        out.push(&text[copied..])
    })
}

/// Appends a replacement text to `out`, expanding `\1` to `\9` to capture groups and `\&` to the whole match.
fn expand(replacement: &str, found: &RegexMatch, out: &mut TextBuffer) -> std::result::Result<(), SqlError> {
    let mut rest = replacement;
    while let Some(at) = memchr::memchr(b'\\', rest.as_bytes()) {
        out.push(&rest[..at])?;
        let mut after = rest[at + 1..].chars();
        match after.next() {
            Some('&') => out.push(found.get(0).unwrap_or_default())?,
            Some(digit @ '1'..='9') => out.push(found.get(usize::from(digit as u8 - b'0')).unwrap_or_default())?,
            Some('\\') | None => out.push("\\")?,
            Some(_) => {
                // Any other escape is copied unchanged.
                out.push(&rest[at..rest.len() - after.as_str().len()])?;
            }
        }
        rest = after.as_str();
    }
    out.push(rest)
}

/// Computes `substring(text SIMILAR pattern ESCAPE character)`.
pub(crate) fn substring_by_similar(call: &Call) -> Result<ArrayRef> {
    let mut last: Option<(&str, &str, Expression)> = None;
    call.texts(call.strict(|row| {
        let (text, pattern, escape) = (call.text(0).value(row), call.text(1).value(row), call.text(2).value(row));
        let mut regex = match last.take().filter(|(p, e, _)| *p == pattern && *e == escape) {
            Some((.., regex)) => regex,
            None => {
                if escape.chars().nth(1).is_some() {
                    return Err(SqlError::new(sqlstate::INVALID_ESCAPE_SEQUENCE, "invalid escape string")
                        .with_hint("Escape string must be empty or one character."));
                }
                for_call(call, &similar_pattern(pattern, escape.chars().next())?, Options::default())?
            }
        };
        let found = regex.captures_at(text, 0)?.and_then(|found| found.get(usize::from(found.count() > 1)));
        last = Some((pattern, escape, regex));
        Ok(found)
    }))
}

/// Computes `substring(text from pattern)`: the first capture group, or the whole match.
pub(crate) fn substring_by_pattern(call: &Call) -> Result<ArrayRef> {
    call.texts(
        Patterns::new(call, None, "substring")
            .rows(|_, text, regex, _| Ok(regex.captures_at(text, 0)?.and_then(|found| found.get(usize::from(found.count() > 1))))),
    )
}
