//! The functions that query an `xml` document with XPath 1.0: `xpath`, `xpath_exists` and `xmlexists`.
//!
//! `tree` reads the document and `syntax` the expression. `evaluate`, `comparison` and `library` compute a `value`, whose nodes `markup` writes
//! as XML. No file is read and no entity is expanded.

mod comparison;
mod evaluate;
mod library;
mod markup;
mod syntax;
mod tree;
mod value;

use arrow::array::{Array, ArrayRef, AsArray};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;
use quire_values::{Arrays, Style};

use self::evaluate::{Evaluator, Focus};
use self::syntax::{Expr, INVALID_ARGUMENT_FOR_XQUERY};
use self::tree::{ROOT, Tree};
use self::value::Value;
use crate::functions::base::array_arguments::arrays_of;
use crate::functions::base::column_builders::{Row, bools};
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, ResultType, form};
use crate::functions::base::result_limits::{CallMemory, TextBuffer, requested};

const PLAIN: &[Kind] = &[Kind::Text, Kind::Of(SqlType::Xml)];
const WITH_NAMESPACES: &[Kind] = &[Kind::Text, Kind::Of(SqlType::Xml), Kind::Array];
/// The context in which an expression begins.
const DOCUMENT: Focus = Focus { node: ROOT, place: None };

/// What a function computes of an expression.
type Evaluation = fn(&Evaluator<'_>, &Expr<'_>) -> Result<Value, SqlError>;

pub(super) fn udfs() -> Vec<ScalarUDF> {
    let (list, truth) = (ResultType::By(|_| Ok(SqlType::Xml.array().field("", true))), ResultType::Is(Kind::Bool));
    vec![
        Function::udf("xpath", vec![form(PLAIN, list, xpath), form(WITH_NAMESPACES, list, xpath)]),
        Function::udf("xpath_exists", vec![form(PLAIN, truth, exists), form(WITH_NAMESPACES, truth, exists)]),
        Function::udf("xmlexists", vec![form(PLAIN, truth, exists)]),
    ]
}

fn xpath(call: &Call) -> Result<ArrayRef> {
    let mut queries = Queries::of(call)?;
    let lists = call.text_lists(call.strict(|row| {
        let Some((tree, value)) = queries.run(row, |evaluator, expr| evaluator.value(expr, DOCUMENT))? else { return Ok(None) };
        elements(&tree, &value, call.room)
    }))?;
    Ok(arrow::compute::cast(&lists, call.returns.data_type())?)
}

/// Tests whether the result has an element. A result that is not a node set always has one, even if it is `false()`.
fn exists(call: &Call) -> Result<ArrayRef> {
    let mut queries = Queries::of(call)?;
    let has_element: Evaluation = |evaluator, expr| {
        let is_found = if expr.is_node_set() { evaluator.truth(expr, DOCUMENT) } else { evaluator.value(expr, DOCUMENT).map(|_| true) };
        is_found.map(Value::Bool)
    };
    bools(call.strict(|row| Ok(queries.run(row, has_element)?.map(|(_, value)| value.truth()))))
}

/// The arguments of a call, and the expression that was parsed last, which the next row usually has too.
struct Queries<'c> {
    call: &'c Call<'c>,
    namespaces: Option<Arrays>,
    parsed: Option<(&'c str, Expr<'c>)>,
}

impl<'c> Queries<'c> {
    fn of(call: &'c Call<'c>) -> Result<Queries<'c>> {
        let namespaces = match call.arrays.get(2) {
            Some(array) => Some(arrays_of(&arrow::compute::cast(array, &SqlType::Text.array().arrow())?)?),
            None => None,
        };
        Ok(Queries { call, namespaces, parsed: None })
    }

    /// Evaluates the expression of a row whose expression and document are not NULL.
    fn run(&mut self, row: usize, evaluate: Evaluation) -> Row<(Tree<'c>, Value)> {
        // An untyped NULL shows as one only after its cast to an array.
        if self.namespaces.as_ref().is_some_and(|arrays| arrays.lists.is_null(row)) {
            return Ok(None);
        }
        let call = self.call;
        let namespaces = self.namespaces.as_ref().map_or(Ok(vec![]), |arrays| prefixes(arrays, row))?;
        let text = call.text(0).value(row);
        if text.is_empty() {
            return Err(SqlError::new(INVALID_ARGUMENT_FOR_XQUERY, "empty XPath expression"));
        }
        let tree = Tree::parse(call.text(1).value(row), call.room)?;
        let expr = match self.parsed.take() {
            Some((last, expr)) if last == text => expr,
            _ => syntax::parse(text)?,
        };
        let evaluator = Evaluator { tree: &tree, namespaces: &namespaces, room: call.room };
        let value = evaluate(&evaluator, &expr)?;
        self.parsed = Some((text, expr));
        Ok(Some((tree, value)))
    }
}

/// Reads a row's pairs of a prefix and a namespace URI.
fn prefixes(arrays: &Arrays, row: usize) -> Result<Vec<(String, String)>, SqlError> {
    if !matches!(arrays.shape(row).dimensions(), [] | [_, quire_values::Dimension { length: 2, .. }]) {
        return Err(SqlError::new(sqlstate::DATA_EXCEPTION, "invalid array for XML namespace mapping")
            .with_detail("The array must be two-dimensional with length of the second axis equal to 2."));
    }
    let items = arrays.lists.value(row);
    if items.null_count() > 0 {
        return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "neither namespace name nor URI may be null"));
    }
    let items = items.as_string_view();
    let pair = |at: usize| match (items.value(at), items.value(at + 1)) {
        ("", uri) => {
            Err(SqlError::new(INVALID_ARGUMENT_FOR_XQUERY, format!("could not register XML namespace with name \"\" and URI \"{uri}\"")))
        }
        (prefix, uri) => Ok((prefix.to_string(), uri.to_string())),
    };
    (0..items.len()).step_by(2).map(pair).collect()
}

/// Returns the elements of the `xml[]` that stands for a result: one for each node, or a single one for any other value.
fn elements(tree: &Tree<'_>, value: &Value, room: &CallMemory<'_>) -> Row<Vec<Option<String>>> {
    let single = match value {
        Value::Nodes(nodes) => {
            let (mut all, mut bytes) = (Vec::with_capacity(nodes.len()), 0);
            for node in nodes {
                let text = markup::of_node(tree, *node, room)?;
                bytes += text.len();
                room.fits(requested(Some(bytes))?)?;
                all.push(Some(text));
            }
            return Ok(Some(all));
        }
        Value::Bool(truth) => truth.to_string(),
        Value::Number(number) => {
            let mut digits = vec![];
            Style::default().write_float(*number, 15, &mut digits);
            String::from_utf8_lossy(&digits).into_owned()
        }
        Value::Text(text) => {
            let mut out = TextBuffer::within(room);
            markup::escape(text, markup::ALONE, &mut out)?;
            out.finish()
        }
    };
    Ok(Some(vec![Some(single)]))
}
