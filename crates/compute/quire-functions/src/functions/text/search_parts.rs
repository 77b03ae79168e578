//! The functions of text search that take a `tsquery` or a `tsvector` apart.

use std::sync::Arc;

use arrow::array::{ArrayRef, ListBuilder, StringViewBuilder};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_values::text_search::{Node, Query, Vector, WEIGHTS};

use crate::functions::base::column_builders::{Row, bools, wanted};
use crate::functions::base::native::{Call, plain, sql_error};
use crate::functions::base::overloads::Kind::{Bool, Text, Tsquery, Tsvector};
use crate::functions::base::overloads::{Function, ResultType, each1, each2, each3, form};
use crate::functions::base::result_limits::requested;

pub(super) fn udfs() -> [ScalarUDF; 5] {
    let lists = ResultType::By(|_| plain(DataType::new_list(DataType::new_list(DataType::Utf8View, true), true)));
    [
        Function::udf(
            "tsq_mcontains",
            vec![form(&[Tsquery, Tsquery], ResultType::Is(Bool), |call| {
                bools(each2(call.text(0), call.text(1), |whole, part| Ok(Some(Query::read(whole)?.has_words_of(&Query::read(part)?)))))
            })],
        ),
        Function::udf("querytree", vec![form(&[Tsquery], ResultType::Is(Text), |call| call.texts(each1(call.text(0), indexable)))]),
        Function::udf("ts_rewrite", vec![form(&[Tsquery, Tsquery, Tsquery], ResultType::Is(Tsquery), rewritten)]),
        Function::udf("quire_lexeme_positions", vec![form(&[Tsvector], lists, |call| places(call, |at, _| at.to_string()))]),
        Function::udf(
            "quire_lexeme_weights",
            vec![form(&[Tsvector], lists, |call| places(call, |_, weight| WEIGHTS[usize::from(weight)].to_string()))],
        ),
    ]
}

/// Computes `querytree`: the part of a query that an index can search for, or `T` if a query that is not empty has none.
fn indexable(text: &str) -> Row<String> {
    let query = Query::read(text)?;
    let is_empty = query.0.is_none();
    let part = query.without_negations();
    Ok(Some(if part.0.is_none() && !is_empty { "T".to_string() } else { part.write() }))
}

fn rewritten(call: &Call) -> Result<ArrayRef> {
    call.texts(each3(call.text(0), call.text(1), call.text(2), |query, target, written| {
        let (query, substitute) = (Query::read(query)?, Query::read(written)?);
        // At worst every node is replaced.
        let substitute_bytes = written.len() + substitute.0.as_ref().map_or(0, Node::count) * size_of::<Node>();
        call.room.fits(requested(query.0.as_ref().map_or(0, Node::count).checked_mul(substitute_bytes))?)?;
        Ok(Some(query.rewritten(&Query::read(target)?, &substitute).write()))
    }))
}

/// Computes one column of `unnest(tsvector)`: for each lexeme an array of what `shown` makes of each position and its weight. A lexeme
/// without positions has NULL.
fn places(call: &Call, shown: fn(u16, u8) -> String) -> Result<ArrayRef> {
    let mut rows = ListBuilder::new(ListBuilder::new(StringViewBuilder::new()));
    for vector in wanted(each1(call.text(0), |vector| Ok(Some(Vector::read(vector)?)))) {
        let vector = vector.map_err(sql_error)?;
        for lexeme in vector.iter().flat_map(|vector| &vector.0) {
            lexeme.places.iter().for_each(|place| rows.values().values().append_value(shown(place.at, place.weight)));
            rows.values().append(!lexeme.places.is_empty());
        }
        rows.append(vector.is_some());
    }
    Ok(Arc::new(rows.finish()))
}
