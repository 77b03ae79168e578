//! Evaluates an SQL/JSON path on a value, as PostgreSQL does.
//!
//! In lax mode, arrays are unwrapped where a step needs their elements, a single value counts as an array of one, and missing parts are
//! skipped. A condition whose operands fail is unknown, not an error.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::HashMap;

use quire_error::{SqlError, sqlstate};
use quire_types::{Comparison, SqlType};
use quire_values::TimeContext;
use quire_values::json::{
    Head, Key, Kind, Method, MomentType, Node, Path, Step, items, kind, member, members, object, plain, quoted, sort_key,
};
use quire_values::regexp::{Expression as RegularExpression, path_pattern};

use super::moment::Moment;
use super::{conversions, number};

/// A value that a JSON path has selected or computed.
#[derive(Clone, Debug)]
pub(super) enum Item<'a> {
    Json(Cow<'a, str>),
    Moment(Moment),
}

impl<'a> Item<'a> {
    fn own(text: String) -> Item<'a> {
        Item::Json(Cow::Owned(text))
    }

    pub(super) fn into_json(self) -> Cow<'a, str> {
        match self {
            Item::Json(text) => text,
            Item::Moment(moment) => Cow::Owned(quoted(&moment.shown())),
        }
    }

    fn json(&self) -> Option<&str> {
        match self {
            Item::Json(text) => Some(text),
            Item::Moment(_) => None,
        }
    }

    fn is(&self, wanted: Kind) -> bool {
        self.json().is_some_and(|text| kind(text) == wanted)
    }

    fn number(&self) -> Option<&str> {
        self.json().filter(|text| kind(text) == Kind::Number)
    }

    /// Returns the elements of a JSON array or the member values of an object; none for a scalar.
    fn parts(&self) -> Vec<Item<'a>> {
        let parts = |text: &str| -> Vec<(usize, usize)> {
            let place = |part: &str| (part.as_ptr() as usize - text.as_ptr() as usize, part.len());
            items(text).map(place).chain(members(text).map(|(_, value)| place(value))).collect()
        };
        match self {
            Item::Json(Cow::Borrowed(text)) => {
                items(text).chain(members(text).map(|(_, value)| value)).map(|v| Item::Json(Cow::Borrowed(v))).collect()
            }
            Item::Json(Cow::Owned(text)) => {
                parts(text).into_iter().map(|(at, length)| Item::own(text[at..at + length].to_string())).collect()
            }
            Item::Moment(_) => vec![],
        }
    }

    /// Returns the part of a JSON item that `find` locates in the item's text.
    fn part(&self, find: impl for<'t> Fn(&'t str) -> Option<&'t str>) -> Option<Item<'a>> {
        match self {
            Item::Json(Cow::Borrowed(text)) => find(text).map(|part| Item::Json(Cow::Borrowed(part))),
            Item::Json(Cow::Owned(text)) => find(text).map(|part| Item::own(part.to_string())),
            Item::Moment(_) => None,
        }
    }
}

/// An error in evaluating a JSON path. Unless it is fatal, a condition turns it into unknown and `silent` suppresses it.
pub(super) struct PathError {
    pub(super) error: SqlError,
    pub(super) is_fatal: bool,
}

fn fault<T>(code: &'static str, message: impl Into<String>) -> Result<T, PathError> {
    Err(PathError { error: SqlError::new(code, message), is_fatal: false })
}

fn suppressible(error: SqlError) -> PathError {
    PathError { error, is_fatal: false }
}

fn fatal(error: SqlError) -> PathError {
    PathError { error, is_fatal: true }
}

/// Whether a JSON path selected any item, or the error that ended its evaluation.
type MatchResult = Result<bool, PathError>;
/// The result of a JSON path condition: true, false or unknown (`None`), or an error.
type Truth = Result<Option<bool>, PathError>;
/// The list that collects the items that a JSON path selects. With `None`, evaluation stops at the first item.
type Sink<'f, 'a> = Option<&'f mut Vec<Item<'a>>>;

/// A cache of compiled regular expressions, by their text and flags.
pub(super) type Patterns = RefCell<HashMap<(String, String), RegularExpression>>;

/// One evaluation of a JSON path on one document.
pub(super) struct Run<'a> {
    pub(super) path: &'a Path,
    pub(super) root: &'a str,
    pub(super) variables: Option<&'a str>,
    /// The variables that are dates or times, which JSON would hold as strings.
    pub(super) moments: &'a [(&'a str, Moment)],
    /// Whether a JSON path's comparisons may use the session's time zone to convert between values with and without a zone.
    pub(super) uses_zone: bool,
    pub(super) time_context: &'a TimeContext<'a>,
    pub(super) patterns: &'a Patterns,
}

/// The context in which a step of a JSON path is evaluated: the current item, the enclosing array's length, and the error mode.
#[derive(Clone)]
struct StepContext<'a> {
    current: Item<'a>,
    /// The length of the innermost array that is being subscripted, for `last`.
    length: i64,
    /// Whether a JSON path skips missing keys and elements instead of failing.
    skips: bool,
}

impl<'a> Run<'a> {
    /// Returns all items that the JSON path selects.
    pub(super) fn all(&self) -> Result<Vec<Item<'a>>, PathError> {
        let mut found = vec![];
        self.node(&self.path.root, &self.place(), Some(&mut found))?;
        Ok(found)
    }

    /// Whether the JSON path selects any item. A strict path is evaluated completely, so that any error is reported.
    pub(super) fn any(&self) -> MatchResult {
        if self.path.is_strict {
            return self.all().map(|found| !found.is_empty());
        }
        self.node(&self.path.root, &self.place(), None)
    }

    fn place(&self) -> StepContext<'a> {
        StepContext { current: Item::Json(Cow::Borrowed(self.root)), length: 0, skips: !self.path.is_strict }
    }

    fn is_lax(&self) -> bool {
        !self.path.is_strict
    }

    fn node(&self, node: &Node, place: &StepContext<'a>, into: Sink<'_, 'a>) -> MatchResult {
        let steps = node.steps.as_slice();
        let value = match &node.head {
            Head::Root => Item::Json(Cow::Borrowed(self.root)),
            Head::Current => place.current.clone(),
            Head::Last => Item::own((place.length - 1).to_string()),
            Head::Constant(value) => Item::own(value.clone()),
            Head::Variable(name) => self.variable(name)?,
            Head::Arithmetic(op, left, right) => {
                let operand = |side, operand| self.operand(operand, place, side, op.symbol());
                let (left, right) = (operand("left", left)?, operand("right", right)?);
                Item::own(number::compute(*op, &left, &right).map_err(suppressible)?)
            }
            Head::Sign(sign, operand) => return self.signed(*sign, operand, place, steps, into),
            _ => match self.truth(node, place)? {
                Some(truth) => Item::own(truth.to_string()),
                None => Item::own("null".into()),
            },
        };
        self.steps(steps, &value, place, into, self.is_lax())
    }

    fn variable(&self, name: &str) -> Result<Item<'a>, PathError> {
        if let Some((_, moment)) = self.moments.iter().find(|(known, _)| *known == name) {
            return Ok(Item::Moment(*moment));
        }
        let found = self.variables.and_then(|variables| member(variables, &Key::of(name), true));
        found
            .map(|value| Item::Json(Cow::Borrowed(value)))
            .ok_or_else(|| fatal(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("could not find jsonpath variable \"{name}\""))))
    }

    /// Returns the items that a path node selects. If `unwraps`, lax mode replaces arrays with their elements.
    fn unwrapped(&self, node: &Node, place: &StepContext<'a>, unwraps: bool) -> Result<Vec<Item<'a>>, PathError> {
        let mut found = vec![];
        self.node(node, place, Some(&mut found))?;
        if !unwraps || !self.is_lax() || !found.iter().any(|item| item.is(Kind::Array)) {
            return Ok(found);
        }
        Ok(found.into_iter().flat_map(|item| if item.is(Kind::Array) { item.parts() } else { vec![item] }).collect())
    }

    fn operand(&self, node: &Node, place: &StepContext<'a>, side: &str, op: &str) -> Result<String, PathError> {
        let found = self.unwrapped(node, place, true)?;
        match found.as_slice() {
            [item] if item.number().is_some() => Ok(item.number().unwrap_or_default().to_string()),
            _ => fault(
                sqlstate::SINGLETON_SQL_JSON_ITEM_REQUIRED,
                format!("{side} operand of jsonpath operator {op} is not a single numeric value"),
            ),
        }
    }

    fn signed(&self, sign: char, operand: &Node, place: &StepContext<'a>, steps: &[Step], mut into: Sink<'_, 'a>) -> MatchResult {
        let is_asked = into.is_none() && steps.is_empty();
        let mut is_found = false;
        for item in self.unwrapped(operand, place, true)? {
            let Some(number) = item.number() else {
                if is_asked {
                    continue;
                }
                return fault(
                    sqlstate::SQL_JSON_NUMBER_NOT_FOUND,
                    format!("operand of unary jsonpath operator {sign} is not a numeric value"),
                );
            };
            if is_asked {
                return Ok(true);
            }
            let value = if sign == '-' { number::negated(number).map_err(fatal)? } else { number.to_string() };
            is_found |= self.steps(steps, &Item::own(value), place, into.as_deref_mut(), self.is_lax())?;
            if is_found && into.is_none() {
                return Ok(true);
            }
        }
        Ok(is_found)
    }

    /// Applies the accessors `steps` of a JSON path to a value. If `unwraps`, most of them apply to the elements of an array, as lax mode
    /// demands.
    fn steps(&self, steps: &[Step], value: &Item<'a>, place: &StepContext<'a>, mut into: Sink<'_, 'a>, unwraps: bool) -> MatchResult {
        if quire_kit::cancel::check().is_err() {
            return Err(fatal(SqlError::cancelled()));
        }
        let Some((step, rest)) = steps.split_first() else {
            if let Some(found) = into {
                found.push(value.clone());
            }
            return Ok(true);
        };
        let is_array = value.is(Kind::Array);
        let takes_items = match step {
            Step::Key(_) | Step::AnyKey => !value.is(Kind::Object),
            Step::Filter(_) | Step::Datetime(_) | Step::Moment(..) | Step::Decimal(_) => true,
            Step::Method(method) => !matches!(method, Method::Size | Method::Type),
            Step::AnyItem | Step::Items(_) | Step::Depths(..) => false,
        };
        if takes_items && is_array && unwraps {
            return self.each(value.parts(), steps, place, into, false);
        }
        let missing = |code, message: &str| if place.skips { Ok(false) } else { fault(code, message) };
        match step {
            Step::Key(name) if value.is(Kind::Object) => match value.part(|text| member(text, &Key::of(name), true)) {
                Some(part) => self.next(rest, &part, place, into),
                None => missing(sqlstate::SQL_JSON_MEMBER_NOT_FOUND, &format!("JSON object does not contain key \"{name}\"")),
            },
            Step::Key(_) => missing(sqlstate::SQL_JSON_MEMBER_NOT_FOUND, "jsonpath member accessor can only be applied to an object"),
            Step::AnyKey if value.is(Kind::Object) => self.each(value.parts(), rest, place, into, self.is_lax()),
            Step::AnyKey => {
                missing(sqlstate::SQL_JSON_OBJECT_NOT_FOUND, "jsonpath wildcard member accessor can only be applied to an object")
            }
            Step::AnyItem if is_array => self.each(value.parts(), rest, place, into, self.is_lax()),
            Step::AnyItem if self.is_lax() => self.next(rest, value, place, into),
            Step::AnyItem => {
                missing(sqlstate::SQL_JSON_ARRAY_NOT_FOUND, "jsonpath wildcard array accessor can only be applied to an array")
            }
            Step::Items(ranges) if is_array || self.is_lax() => self.items(ranges, rest, value, place, into),
            Step::Items(_) => missing(sqlstate::SQL_JSON_ARRAY_NOT_FOUND, "jsonpath array accessor can only be applied to an array"),
            Step::Depths(first, last) => {
                let place = StepContext { skips: true, ..place.clone() };
                let mut is_found = false;
                if *first == 0 {
                    is_found = self.next(rest, value, &place, into.as_deref_mut())?;
                    if is_found && into.is_none() {
                        return Ok(true);
                    }
                }
                Ok(self.depths(value, 1, (*first, *last), rest, &place, into)? || is_found)
            }
            Step::Filter(condition) => match self.truth(condition, &StepContext { current: value.clone(), ..place.clone() }) {
                Ok(Some(true)) => self.next(rest, value, place, into),
                Ok(_) => Ok(false),
                Err(fault) => Err(fault),
            },
            Step::Method(method) => self.method(*method, rest, value, place, into),
            Step::Datetime(pattern) => {
                let moment = moment(value, pattern.as_deref())?;
                self.next(rest, &Item::Moment(moment), place, into)
            }
            Step::Moment(ty, digits) => self.next(rest, &Item::Moment(self.typed_moment(value, *ty, *digits)?), place, into),
            Step::Decimal(limits) => {
                let number = conversions::numeric(value.json(), "decimal", limits).map_err(suppressible)?;
                self.next(rest, &Item::own(number), place, into)
            }
        }
    }

    fn next(&self, rest: &[Step], value: &Item<'a>, place: &StepContext<'a>, into: Sink<'_, 'a>) -> MatchResult {
        self.steps(rest, value, place, into, self.is_lax())
    }

    fn each(&self, parts: Vec<Item<'a>>, steps: &[Step], place: &StepContext<'a>, mut into: Sink<'_, 'a>, unwraps: bool) -> MatchResult {
        let mut is_found = false;
        for part in parts {
            is_found |= self.steps(steps, &part, place, into.as_deref_mut(), unwraps)?;
            if is_found && into.is_none() {
                break;
            }
        }
        Ok(is_found)
    }

    fn items(
        &self,
        ranges: &[(Node, Option<Node>)],
        rest: &[Step],
        value: &Item<'a>,
        place: &StepContext<'a>,
        mut into: Sink<'_, 'a>,
    ) -> MatchResult {
        let parts = if value.is(Kind::Array) { value.parts() } else { vec![value.clone()] };
        let within = StepContext { length: parts.len() as i64, ..place.clone() };
        let mut is_found = false;
        for (from, to) in ranges {
            let from = self.subscript(from, &within)?;
            let to = to.as_ref().map_or(Ok(from), |to| self.subscript(to, &within))?;
            if !place.skips && (from < 0 || from > to || to >= within.length) {
                return fault(sqlstate::INVALID_SQL_JSON_SUBSCRIPT, "jsonpath array subscript is out of bounds");
            }
            for at in from.max(0)..=to.min(within.length - 1) {
                is_found |= self.next(rest, &parts[at as usize], &within, into.as_deref_mut())?;
                if is_found && into.is_none() {
                    return Ok(true);
                }
            }
        }
        Ok(is_found)
    }

    fn subscript(&self, node: &Node, place: &StepContext<'a>) -> Result<i64, PathError> {
        let mut found = vec![];
        self.node(node, place, Some(&mut found))?;
        let [item] = found.as_slice() else {
            return fault(sqlstate::INVALID_SQL_JSON_SUBSCRIPT, "jsonpath array subscript is not a single numeric value");
        };
        let Some(number) = item.number() else {
            return fault(sqlstate::INVALID_SQL_JSON_SUBSCRIPT, "jsonpath array subscript is not a single numeric value");
        };
        match number::place(number) {
            Some(place) => Ok(place.into()),
            None => fault(sqlstate::INVALID_SQL_JSON_SUBSCRIPT, "jsonpath array subscript is out of integer range"),
        }
    }

    /// Evaluates `.**`: visits the values at the depths `first` to `last` below a value. If both bounds are the keyword `last`, visits only
    /// the leaves.
    fn depths(
        &self,
        value: &Item<'a>,
        depth: u32,
        (first, last): (u32, u32),
        rest: &[Step],
        place: &StepContext<'a>,
        mut into: Sink<'_, 'a>,
    ) -> MatchResult {
        if depth > last {
            return Ok(false);
        }
        let mut is_found = false;
        for part in value.parts() {
            let is_nested = part.is(Kind::Array) || part.is(Kind::Object);
            let is_leaf = first == u32::MAX && last == u32::MAX && !is_nested;
            if depth >= first || is_leaf {
                is_found |= self.next(rest, &part, place, into.as_deref_mut())?;
            }
            if depth < last && is_nested {
                is_found |= self.depths(&part, depth + 1, (first, last), rest, place, into.as_deref_mut())?;
            }
            if is_found && into.is_none() {
                return Ok(true);
            }
        }
        Ok(is_found)
    }

    fn method(&self, method: Method, rest: &[Step], value: &Item<'a>, place: &StepContext<'a>, into: Sink<'_, 'a>) -> MatchResult {
        let name = method.name();
        let changed = match method {
            Method::Type => match value {
                Item::Json(text) => quoted(kind(text).name()),
                Item::Moment(moment) => quoted(moment.type_name()),
            },
            Method::Size if value.is(Kind::Array) => value.parts().len().to_string(),
            Method::Size if self.is_lax() => "1".into(),
            Method::Size if place.skips => return Ok(false),
            Method::Size => {
                return fault(sqlstate::SQL_JSON_ARRAY_NOT_FOUND, "jsonpath item method .size() can only be applied to an array");
            }
            Method::Keyvalue => return self.key_values(rest, value, place, into),
            Method::Double => double(value)?,
            Method::Bigint => conversions::integer(value.json(), SqlType::Int8).map_err(suppressible)?,
            Method::Integer => conversions::integer(value.json(), SqlType::Int4).map_err(suppressible)?,
            Method::Number => conversions::numeric(value.json(), name, &[]).map_err(suppressible)?,
            Method::Boolean => conversions::boolean(value.json()).map_err(suppressible)?,
            Method::String => string(value)?,
            Method::Abs | Method::Floor | Method::Ceiling => {
                let Some(number) = value.number() else {
                    return fault(
                        sqlstate::NON_NUMERIC_SQL_JSON_ITEM,
                        format!("jsonpath item method .{name}() can only be applied to a numeric value"),
                    );
                };
                match method {
                    Method::Floor => number::floor(number).map_err(fatal)?,
                    Method::Ceiling => number::ceiling(number).map_err(fatal)?,
                    _ => number.trim_start_matches('-').to_string(),
                }
            }
        };
        self.next(rest, &Item::own(changed), place, into)
    }

    /// Computes a method such as `.date()` or `.time(3)`.
    fn typed_moment(&self, value: &Item<'a>, ty: MomentType, digits: Option<i64>) -> Result<Moment, PathError> {
        let (code, name) = (sqlstate::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION, ty.method());
        let Some(text) = text_of(value) else {
            return fault(code, format!("jsonpath item method .{name}() can only be applied to a string"));
        };
        let Ok(digits) = digits.map(i32::try_from).transpose() else {
            return fault(code, format!("time precision of jsonpath item method .{name}() is out of range for type integer"));
        };
        let converted = Moment::read(&text).map(|moment| moment.converted(ty, self.uses_zone, self.time_context));
        match converted.transpose().map_err(fatal)?.flatten() {
            Some(moment) => Ok(digits.map_or(moment, |digits| moment.rounded(digits.unsigned_abs()))),
            None => fault(code, format!("{name} format is not recognized: \"{text}\"")),
        }
    }

    fn key_values(&self, rest: &[Step], value: &Item<'a>, place: &StepContext<'a>, into: Sink<'_, 'a>) -> MatchResult {
        let Some(text) = value.json().filter(|text| kind(text) == Kind::Object) else {
            return fault(sqlstate::SQL_JSON_OBJECT_NOT_FOUND, "jsonpath item method .keyvalue() can only be applied to an object");
        };
        let id = super::object_ids::place(self.root, text).unwrap_or_default().to_string();
        let parts = members(text).map(|(key, value)| Item::own(object([("\"id\"", id.as_str()), ("\"key\"", key), ("\"value\"", value)])));
        self.each(parts.collect(), rest, place, into, self.is_lax())
    }

    fn truth(&self, node: &Node, place: &StepContext<'a>) -> Truth {
        // An error in an operand makes the condition unknown, unless it is fatal.
        let known = |found: Result<Vec<Item<'a>>, PathError>| match found {
            Ok(found) => Ok(Some(found)),
            Err(fault) if fault.is_fatal => Err(fault),
            Err(_) => Ok(None),
        };
        match &node.head {
            Head::And(left, right) => match self.truth(left, place)? {
                Some(false) => Ok(Some(false)),
                first => Ok(match self.truth(right, place)? {
                    Some(true) => first,
                    second => second,
                }),
            },
            Head::Or(left, right) => match self.truth(left, place)? {
                Some(true) => Ok(Some(true)),
                first => Ok(match self.truth(right, place)? {
                    Some(false) => first,
                    second => second,
                }),
            },
            Head::Not(condition) => Ok(self.truth(condition, place)?.map(|truth| !truth)),
            Head::IsUnknown(condition) => Ok(Some(self.truth(condition, place)?.is_none())),
            Head::Exists(path) if self.is_lax() => match self.node(path, place, None) {
                Ok(found) => Ok(Some(found)),
                Err(fault) if fault.is_fatal => Err(fault),
                Err(_) => Ok(None),
            },
            Head::Exists(path) => Ok(known(self.unwrapped(path, place, false))?.map(|found| !found.is_empty())),
            Head::Comparison(op, left, right) => {
                let Some(left) = known(self.unwrapped(left, place, true))? else { return Ok(None) };
                let Some(right) = known(self.unwrapped(right, place, true))? else { return Ok(None) };
                self.decide(&left, &right, |one, other| self.compare(*op, one, other))
            }
            Head::StartsWith(value, initial) => {
                let Some(values) = known(self.unwrapped(value, place, true))? else { return Ok(None) };
                let Some(initials) = known(self.unwrapped(initial, place, false))? else { return Ok(None) };
                self.decide(&values, &initials, |one, other| {
                    Ok(text_of(one).zip(text_of(other)).map(|(text, initial)| text.starts_with(initial.as_ref())))
                })
            }
            Head::LikeRegex(value, pattern, flags) => {
                let Some(values) = known(self.unwrapped(value, place, true))? else { return Ok(None) };
                let pattern = self.pattern(pattern, flags)?;
                // Once for each value.
                let once = [Item::own("null".into())];
                self.decide(&values, &once, |one, _| text_of(one).map(|text| pattern.is_match(&text).map_err(fatal)).transpose())
            }
            _ => Err(fatal(SqlError::internal("a condition of a path is one"))),
        }
    }

    fn pattern(&self, pattern: &str, flags: &str) -> Result<RegularExpression, PathError> {
        let key = (pattern.to_string(), flags.to_string());
        if let Some(compiled) = self.patterns.borrow().get(&key) {
            return Ok(compiled.clone());
        }
        let compiled = path_pattern(pattern, flags, !self.time_context.style().strict_sql).map_err(fatal)?;
        self.patterns.borrow_mut().insert(key, compiled.clone());
        Ok(compiled)
    }

    /// Whether a condition holds for any pair of a left and a right item. In strict mode, one unknown pair makes the result unknown.
    fn decide(&self, left: &[Item<'a>], right: &[Item<'a>], holds: impl Fn(&Item<'a>, &Item<'a>) -> Truth) -> Truth {
        let (mut is_true, mut is_unknown) = (false, false);
        for one in left {
            for other in right {
                match holds(one, other)? {
                    None if !self.is_lax() => return Ok(None),
                    None => is_unknown = true,
                    Some(true) if self.is_lax() => return Ok(Some(true)),
                    Some(true) => is_true = true,
                    Some(false) => {}
                }
            }
        }
        Ok(if is_true {
            Some(true)
        } else if is_unknown {
            None
        } else {
            Some(false)
        })
    }

    fn compare(&self, op: Comparison, one: &Item<'a>, other: &Item<'a>) -> Truth {
        let order = match (one, other) {
            (Item::Moment(one), Item::Moment(other)) => match one.compare(*other, self.uses_zone, self.time_context).map_err(fatal)? {
                Some(order) => order,
                None => return Ok(None),
            },
            (Item::Json(one), Item::Json(other)) => match (kind(one), kind(other)) {
                (Kind::Array | Kind::Object, _) | (_, Kind::Array | Kind::Object)
                    if kind(one) != Kind::Null && kind(other) != Kind::Null =>
                {
                    return Ok(None);
                }
                (first, second) if first == second => {
                    let key = |value| {
                        let mut key = vec![];
                        sort_key(value, &mut key);
                        key
                    };
                    key(one).cmp(&key(other))
                }
                // `null` is unequal to every other value.
                (Kind::Null, _) | (_, Kind::Null) => return Ok(Some(op == Comparison::NotEqual)),
                _ => return Ok(None),
            },
            _ if one.is(Kind::Null) || other.is(Kind::Null) => return Ok(Some(op == Comparison::NotEqual)),
            _ => return Ok(None),
        };
        Ok(Some(op.holds(order)))
    }
}

fn text_of<'t>(item: &'t Item<'_>) -> Option<Cow<'t, str>> {
    item.json().filter(|text| kind(text) == Kind::String).map(plain)
}

fn string(value: &Item<'_>) -> Result<String, PathError> {
    match value {
        Item::Moment(moment) => Ok(quoted(&moment.shown())),
        Item::Json(text) => match kind(text) {
            Kind::String => Ok(text.to_string()),
            Kind::Null | Kind::Array | Kind::Object => fault(
                sqlstate::NON_NUMERIC_SQL_JSON_ITEM,
                "jsonpath item method .string() can only be applied to a boolean, string, numeric, or datetime value",
            ),
            _ => Ok(quoted(text)),
        },
    }
}

fn double(value: &Item<'_>) -> Result<String, PathError> {
    if let Some(number) = value.number() {
        return match number.parse::<f64>() {
            Ok(float) if float.is_finite() => Ok(number.to_string()),
            _ => fault(
                sqlstate::NON_NUMERIC_SQL_JSON_ITEM,
                "numeric argument of jsonpath item method .double() is out of range for type double precision",
            ),
        };
    }
    let Some(text) = text_of(value) else {
        return fault(
            sqlstate::NON_NUMERIC_SQL_JSON_ITEM,
            "jsonpath item method .double() can only be applied to a string or numeric value",
        );
    };
    match quire_values::trimmed(&text).parse::<f64>() {
        Ok(float) if float.is_finite() => number::of_float(float).map_err(fatal),
        _ => fault(
            sqlstate::NON_NUMERIC_SQL_JSON_ITEM,
            "string argument of jsonpath item method .double() is not a valid representation of a double precision number",
        ),
    }
}

fn moment(value: &Item<'_>, pattern: Option<&str>) -> Result<Moment, PathError> {
    let Some(text) = text_of(value) else {
        return fault(
            sqlstate::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION,
            "jsonpath item method .datetime() can only be applied to a string",
        );
    };
    match pattern {
        Some(pattern) => Moment::read_by(&text, pattern).map_err(suppressible),
        None => Moment::read(&text).ok_or_else(|| {
            let error = SqlError::new(
                sqlstate::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION,
                format!("datetime format is not recognized: \"{text}\""),
            );
            PathError { error: error.with_hint("Use a datetime template argument to specify the input data format."), is_fatal: false }
        }),
    }
}
