//! Recognizes expressions that extract parts of JSON documents. Applications read the same few parts repeatedly, so these are worth
//! caching.

use std::fmt::Write;
use std::sync::Arc;

use arrow::array::{Array, AsArray};
use arrow::datatypes::{DataType, Schema};
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::{Operator, ScalarUDF};
use datafusion::physical_expr::expressions::{BinaryExpr, Column, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quire_types::SqlType;
use quire_types::json::OperatorCoverage;
use quire_values::{array_items, json};

use super::json_parts::get;
use super::jsonb::{CONTAINS, JSONB_KEY, key_function};
use super::path_conditions::PLAIN_MEMBER;
use crate::functions::casts::cast::CAST;
use crate::functions::comparison::canonical::CANONICAL;

/// Name of the kernel for the `jsonb` operator `?`.
const HAS_KEY: &str = "quire_jsonb_has";
/// The functions that extract a part of a JSON document by constant arguments. No setting affects their results.
const TAKING: [&str; 10] = [
    "quire_json_get",
    "quire_json_get_text",
    "quire_json_path",
    "quire_json_path_text",
    "quire_jsonb_item",
    HAS_KEY,
    PLAIN_MEMBER,
    "json_typeof",
    "jsonb_typeof",
    "jsonb_array_length",
];

/// The maximum length of the name that identifies a cached part of a column's JSON documents. The name is derived from the expression that
/// extracts the part, and handwritten expressions have shorter names.
const NAME_BYTES_MAX: usize = 1024;
/// The most conditions on single object members into which a `jsonb` containment test is split. With more, the test stays on the whole
/// document.
const MEMBERS_MAX: usize = 8;

/// Returns a name for the part that an expression extracts from a column's JSON documents; expressions with the same name have the same
/// result. Returns `None` if the expression extracts nothing, or depends on more than the documents.
pub fn part_of_document(expr: &Arc<dyn PhysicalExpr>) -> Option<String> {
    let mut name = String::new();
    let takes = write_name(expr, &mut name)?;
    (takes && name.len() <= NAME_BYTES_MAX).then_some(name)
}

/// The member of a column's JSON documents that an expression reads, and how the expression uses that member.
#[derive(Clone, Debug)]
pub struct MemberOfDocument {
    /// The object keys that lead to a member of a JSON document.
    pub path: Vec<String>,
    /// How much of a JSON document's member an expression needs: its presence, its text or its value.
    pub needs: OperatorCoverage,
    /// The expression or subexpression that yields the JSON document's member itself, as text or `jsonb`. No other part of the expression
    /// reads the document.
    pub given_by: Arc<dyn PhysicalExpr>,
    /// Whether the expression is only a cast of the JSON document's member that it reads.
    pub is_cast: bool,
    /// Whether the expression never decreases as the JSON member that it reads increases, provided that the members are of one JSON kind
    /// and the result is ordered like them.
    pub ascends: bool,
}

/// Returns the single JSON document member that an expression reads; `None` if it reads several, or an array element.
pub fn member_of_document(expr: &Arc<dyn PhysicalExpr>) -> Option<MemberOfDocument> {
    let mut path = vec![];
    if let Some(needs) = path_to(expr, &mut path) {
        let ascends = needs == OperatorCoverage::Texts;
        return (!path.is_empty()).then(|| MemberOfDocument { path, needs, given_by: expr.clone(), is_cast: false, ascends });
    }
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    let (document, constants) = call.args().split_first()?;
    if call.fun().name() == HAS_KEY && document.is::<Column>() {
        let path = vec![text_of(constants.first()?)?.to_string()];
        return Some(MemberOfDocument { path, needs: OperatorCoverage::Keys, given_by: expr.clone(), is_cast: false, ascends: false });
    }
    let member = member_of_document(document)?;
    let is_itself = Arc::ptr_eq(&member.given_by, document);
    let ascends = match call.fun().name() {
        // Equal numerics may have different digits, which only their canonical form leaves out.
        CAST => is_itself && member.needs == OperatorCoverage::Texts && call.return_type() != &DataType::LargeBinary,
        CANONICAL => member.is_cast,
        JSONB_KEY => is_itself && member.needs != OperatorCoverage::Texts,
        _ => false,
    };
    Some(MemberOfDocument { is_cast: is_itself && call.fun().name() == CAST, ascends, ..member })
}

/// Appends to `path` the keys by which an expression descends into a JSON document. Returns which operators a separate column for that
/// member must support, or `None` if the expression does anything else.
fn path_to(expr: &Arc<dyn PhysicalExpr>, path: &mut Vec<String>) -> Option<OperatorCoverage> {
    if expr.is::<Column>() {
        return Some(OperatorCoverage::Values);
    }
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    let [document, step] = call.args() else { return None };
    let needs = match call.fun().name() {
        "quire_json_get" | "quire_json_path" | "quire_jsonb_item" => OperatorCoverage::Values,
        "quire_json_get_text" | "quire_json_path_text" => OperatorCoverage::Texts,
        // A document may be an array in other rows.
        PLAIN_MEMBER => OperatorCoverage::Keys,
        _ => return None,
    };
    // A part that was extracted as text is no document.
    path_to(document, path).filter(|given| *given == OperatorCoverage::Values)?;
    match step.downcast_ref::<Literal>()?.value() {
        ScalarValue::List(keys) if keys.len() == 1 => {
            path.extend(keys.value(0).as_string_view_opt()?.iter().map(|key| key.map(String::from)).collect::<Option<Vec<_>>>()?);
        }
        // A path may be a text, too.
        _ if call.fun().name().starts_with("quire_json_path") => {
            path.extend(array_items(text_of(step)?).ok()?.into_iter().collect::<Option<Vec<_>>>()?)
        }
        _ => path.push(text_of(step)?.to_string()),
    }
    Some(needs)
}

fn text_of(constant: &Arc<dyn PhysicalExpr>) -> Option<&str> {
    constant.downcast_ref::<Literal>()?.value().try_as_str()?
}

/// Appends to `name` a text that identifies an expression over a JSON column. Returns whether the expression extracts a member of the
/// document, or `None` if the expression is not supported.
fn write_name(expr: &Arc<dyn PhysicalExpr>, name: &mut String) -> Option<bool> {
    if expr.is::<Column>() {
        return Some(false);
    }
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    let (document, constants) = call.args().split_first()?;
    let is_taking = TAKING.contains(&call.fun().name());
    let constants = constants.iter().map(|constant| Some(constant.downcast_ref::<Literal>()?.value())).collect::<Option<Vec<_>>>()?;
    let is_known = match call.fun().name() {
        CAST => constants.first().and_then(|name| SqlType::parse_name(name.try_as_str()??)).is_some_and(has_one_reading),
        function => is_taking || function == JSONB_KEY || function == CANONICAL,
    };
    if !is_known {
        return None;
    }
    let takes = write_name(document, name)?;
    write!(name, " {}", call.fun().name()).ok()?;
    for constant in constants {
        match constant {
            ScalarValue::Int32(Some(place)) => write!(name, " {place}").ok()?,
            ScalarValue::List(keys) if keys.len() == 1 => {
                let keys = keys.value(0);
                let keys = keys.as_string_view_opt()?;
                write!(name, " {:?}", keys.iter().collect::<Vec<_>>()).ok()?;
            }
            other => write!(name, " {:?}", other.try_as_str()??).ok()?,
        }
    }
    Some(takes || is_taking)
}

/// Whether a text parses to the same value of this type in every session.
fn has_one_reading(ty: SqlType) -> bool {
    use SqlType::{Bool, Exact, Float4, Float8, Int2, Int4, Int8, Numeric, Text};
    matches!(ty, Bool | Int2 | Int4 | Int8 | Float4 | Float8 | Numeric { .. } | Exact(_) | Text)
}

/// Splits `document @> '{"kind": "a", "size": 5}'` into equivalent conditions on single members; `None` for other conditions. If the
/// constant contains arrays, the original condition is kept as the last one.
pub fn members_contained(condition: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Result<Option<Vec<Arc<dyn PhysicalExpr>>>> {
    let Some(call) = condition.downcast_ref::<ScalarFunctionExpr>().filter(|call| call.fun().name() == CONTAINS) else { return Ok(None) };
    let [document, wanted] = call.args() else { return Ok(None) };
    let Some(wanted) = wanted.downcast_ref::<Literal>().and_then(|wanted| wanted.value().try_as_str().flatten()) else { return Ok(None) };
    if !document.is::<Column>() {
        return Ok(None);
    }
    let config = Arc::new(call.config_options().clone());
    let mut members = Members { conditions: vec![], is_whole: true, schema, config };
    members.add(document, wanted)?;
    if members.conditions.is_empty() || members.conditions.len() > MEMBERS_MAX {
        return Ok(None);
    }
    if !members.is_whole {
        members.conditions.push(condition.clone());
    }
    Ok(Some(members.conditions))
}

struct Members<'a> {
    conditions: Vec<Arc<dyn PhysicalExpr>>,
    /// Whether the conditions on single JSON members together are equivalent to the `@>` test from which they were derived.
    is_whole: bool,
    schema: &'a Schema,
    config: Arc<ConfigOptions>,
}

impl Members<'_> {
    fn add(&mut self, document: &Arc<dyn PhysicalExpr>, wanted: &str) -> Result<()> {
        if json::kind(wanted) != json::Kind::Object || json::members(wanted).next().is_none() {
            self.is_whole = false;
            return Ok(());
        }
        for (key, value) in json::members(wanted) {
            let key = ScalarValue::Utf8View(Some(json::plain(key).into_owned()));
            let member = self.call(get(), vec![document.clone(), Arc::new(Literal::new(key))])?;
            match json::kind(value) {
                json::Kind::Object => self.add(&member, value)?,
                json::Kind::Array => self.is_whole = false,
                _ => {
                    let mut sought = vec![];
                    json::sort_key(value, &mut sought);
                    let sought = Arc::new(Literal::new(ScalarValue::BinaryView(Some(sought))));
                    let compared = self.call(key_function(), vec![member])?;
                    self.conditions.push(Arc::new(BinaryExpr::new(compared, Operator::Eq, sought)));
                }
            }
        }
        Ok(())
    }

    fn call(&self, function: ScalarUDF, arguments: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(Arc::new(ScalarFunctionExpr::try_new(Arc::new(function), arguments, self.schema, self.config.clone())?))
    }
}
