//! Rewrites `document @? '$.size ? (@ > 5)'` and `document @@ '$.size > 5'` as conditions on members of documents.
//!
//! A path applies to each element of an array. Members are therefore extracted by a function that fails on arrays: a scan that evaluates it
//! for all documents learns from the error that it must evaluate the path itself.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::datatypes::Schema;
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::{Operator, ScalarUDF};
use datafusion::physical_expr::expressions::{BinaryExpr, Column, IsNotNullExpr, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quire_error::SqlError;
use quire_types::Comparison;
use quire_values::json::{self, Head, Key, Node, Path, Step, kind, member};

use super::jsonb::key_function;
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, ResultType, form};

/// Name of the kernel that extracts an object's member, and fails if the document or the member is an array.
pub(crate) const PLAIN_MEMBER: &str = "quire_jsonb_plain_member";

fn plain_member() -> ScalarUDF {
    Function::udf(PLAIN_MEMBER, vec![form(&[Kind::Jsonb, Kind::Text], ResultType::Is(Kind::Jsonb), plain_members)])
}

fn plain_members(call: &Call) -> Result<ArrayRef> {
    let (documents, keys) = (call.text(0), call.text(1));
    let mut last = None;
    call.texts((0..call.rows).map(|row| {
        if documents.is_null(row) || keys.is_null(row) {
            return Ok(None);
        }
        let document = documents.value(row);
        let found = member(document, Key::again(&mut last, keys.value(row)), true);
        match kind(document) == json::Kind::Array || found.is_some_and(|found| kind(found) == json::Kind::Array) {
            true => Err(SqlError::internal("a path goes through the items of an array")),
            false => Ok(found),
        }
    }))
}

/// Rewrites a JSON path condition as a condition on a document's top-level members, which is true of the same rows wherever the members can
/// be extracted; `None` for other conditions. The result may be false where the original is NULL.
pub fn path_by_members(condition: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Result<Option<Arc<dyn PhysicalExpr>>> {
    let Some(call) = condition.downcast_ref::<ScalarFunctionExpr>() else { return Ok(None) };
    let [document, path] = call.args() else { return Ok(None) };
    let path = path.downcast_ref::<Literal>().and_then(|path| path.value().try_as_str().flatten()).and_then(|path| Path::parse(path).ok());
    let Some(path) = path.filter(|path| !path.is_strict && document.is::<Column>()) else { return Ok(None) };
    let conditions = Conditions { document, schema, config: Arc::new(call.config_options().clone()) };
    match call.fun().name() {
        "quire_jsonb_path_exists" => conditions.found(&path.root, None),
        "quire_jsonb_path_match" => conditions.holds(&path.root, None),
        _ => Ok(None),
    }
}

struct Conditions<'a> {
    document: &'a Arc<dyn PhysicalExpr>,
    schema: &'a Schema,
    config: Arc<ConfigOptions>,
}

type Condition = Result<Option<Arc<dyn PhysicalExpr>>>;

impl Conditions<'_> {
    /// Builds the condition that a JSON path selects something. `current` is the key of the member that `@` stands for inside a filter.
    fn found(&self, node: &Node, current: Option<&str>) -> Condition {
        match (&node.head, node.steps.as_slice()) {
            (Head::Root, [Step::Key(key), Step::Filter(filter)]) => self.holds(filter, Some(key)),
            (Head::Root, [Step::Filter(filter)]) => self.holds(filter, None),
            _ => key_of(node, current).map(|key| Ok(Arc::new(IsNotNullExpr::new(self.key(key)?)) as _)).transpose(),
        }
    }

    /// Builds the condition that a JSON path predicate is true. NOT is unsupported, because a path's unknown becomes false here.
    fn holds(&self, node: &Node, current: Option<&str>) -> Condition {
        if !node.steps.is_empty() {
            return Ok(None);
        }
        match &node.head {
            Head::And(one, other) => self.both(one, Operator::And, other, current),
            Head::Or(one, other) => self.both(one, Operator::Or, other, current),
            Head::Exists(path) if current.is_none() => self.found(path, current),
            Head::Comparison(comparison, one, other) => {
                match (key_of(one, current), constant(other), key_of(other, current), constant(one)) {
                    (Some(key), Some(value), _, _) => self.compared(key, *comparison, value),
                    (_, _, Some(key), Some(value)) => self.compared(key, turned(*comparison), value),
                    _ => Ok(None),
                }
            }
            _ => Ok(None),
        }
    }

    fn both(&self, one: &Node, operator: Operator, other: &Node, current: Option<&str>) -> Condition {
        let (Some(one), Some(other)) = (self.holds(one, current)?, self.holds(other, current)?) else { return Ok(None) };
        Ok(Some(Arc::new(BinaryExpr::new(one, operator, other))))
    }

    fn compared(&self, key: &str, comparison: Comparison, value: &str) -> Condition {
        // Values of another kind compare as unknown, and in keys come before or after all of this kind.
        let kind = kind(value);
        let (operator, other_end) = match comparison {
            Comparison::Equal => (Operator::Eq, None),
            Comparison::Less => (Operator::Lt, Some((Operator::GtEq, kind as u8))),
            Comparison::LessOrEqual => (Operator::LtEq, Some((Operator::GtEq, kind as u8))),
            Comparison::Greater => (Operator::Gt, Some((Operator::Lt, kind as u8 + 1))),
            Comparison::GreaterOrEqual => (Operator::GtEq, Some((Operator::Lt, kind as u8 + 1))),
            Comparison::NotEqual => return Ok(None),
        };
        if !matches!(kind, json::Kind::String | json::Kind::Number) && other_end.is_some() {
            return Ok(None);
        }
        let mut sought = vec![];
        json::sort_key(value, &mut sought);
        let compared = |operator, bound: Vec<u8>| -> Result<Arc<dyn PhysicalExpr>> {
            Ok(Arc::new(BinaryExpr::new(self.key(key)?, operator, Arc::new(Literal::new(ScalarValue::BinaryView(Some(bound)))))))
        };
        let Some((operator_there, first)) = other_end else { return compared(operator, sought).map(Some) };
        let there = compared(operator_there, json::first_key_of(first))?;
        Ok(Some(Arc::new(BinaryExpr::new(compared(operator, sought)?, Operator::And, there))))
    }

    /// Builds an expression that extracts the JSON document's member `key` and converts it to its `jsonb` comparison key.
    fn key(&self, key: &str) -> Result<Arc<dyn PhysicalExpr>> {
        let call = |function: ScalarUDF, arguments| -> Result<Arc<dyn PhysicalExpr>> {
            Ok(Arc::new(ScalarFunctionExpr::try_new(Arc::new(function), arguments, self.schema, self.config.clone())?))
        };
        let key = Arc::new(Literal::new(ScalarValue::Utf8View(Some(key.to_string()))));
        call(key_function(), vec![call(plain_member(), vec![self.document.clone(), key])?])
    }
}

/// Returns the key of the top-level member that a path node refers to, if it refers to one.
fn key_of<'a>(node: &'a Node, current: Option<&'a str>) -> Option<&'a str> {
    match (&node.head, node.steps.as_slice(), current) {
        (Head::Root | Head::Current, [Step::Key(key)], None) => Some(key),
        (Head::Current, [], Some(key)) => Some(key),
        _ => None,
    }
}

fn constant(node: &Node) -> Option<&str> {
    if let (Head::Constant(value), []) = (&node.head, node.steps.as_slice()) { Some(value) } else { None }
}

/// Returns the comparison for swapped operands.
fn turned(comparison: Comparison) -> Comparison {
    match comparison {
        Comparison::Less => Comparison::Greater,
        Comparison::LessOrEqual => Comparison::GreaterOrEqual,
        Comparison::Greater => Comparison::Less,
        Comparison::GreaterOrEqual => Comparison::LessOrEqual,
        same => same,
    }
}
