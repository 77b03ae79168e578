//! The functions of the type `xml`: checking texts, making comments and text nodes, and concatenation.

use arrow::array::{Array, ArrayRef, AsArray};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;
use quire_values::xml::{Shape, check, concatenated};

use crate::functions::base::array_arguments::arrays_of;
use crate::functions::base::column_builders::{Row, bools};
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Function, Kind, ResultType, each1, form};
use crate::functions::base::result_limits::requested;

const XML: Kind = Kind::Of(SqlType::Xml);

pub(super) fn udfs() -> Vec<ScalarUDF> {
    let of_text =
        |name, result, run: fn(&Call) -> Result<ArrayRef>| Function::udf(name, vec![form(&[Kind::Text], ResultType::Is(result), run)]);
    vec![
        of_text("xml_is_well_formed", Kind::Bool, |call| are_well_formed(call, Shape::Content)),
        of_text("xml_is_well_formed_content", Kind::Bool, |call| are_well_formed(call, Shape::Content)),
        of_text("xml_is_well_formed_document", Kind::Bool, |call| are_well_formed(call, Shape::Document)),
        of_text("xmlcomment", XML, |call| call.texts(each1(call.text(0), comment))),
        of_text("xmltext", XML, |call| call.texts(each1(call.text(0), |text| Ok(Some(escaped(text)))))),
        Function::udf("xmlconcat2", vec![form(&[XML, XML], ResultType::Is(XML), pairs)]),
        Function::udf("quire_xml_list", vec![form(&[Kind::Array], ResultType::Is(XML), lists)]),
    ]
}

fn are_well_formed(call: &Call, shape: Shape) -> Result<ArrayRef> {
    bools(each1(call.text(0), |text| Ok(Some(check(text, shape).is_ok()))))
}

fn comment(text: &str) -> Row<String> {
    if text.contains("--") || text.ends_with('-') {
        return Err(SqlError::new(sqlstate::INVALID_XML_COMMENT, "invalid XML comment"));
    }
    Ok(Some(format!("<!--{text}-->")))
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;").replace('\r', "&#13;")
}

/// Concatenates the values that are not NULL. A single one stays as it is, with its declaration.
fn joined(values: &[&str]) -> Row<String> {
    requested(Some(values.iter().map(|value| value.len()).sum()))?;
    Ok(if let [only] = values { Some((*only).to_string()) } else { concatenated(values) })
}

fn pairs(call: &Call) -> Result<ArrayRef> {
    call.texts(call.text(0).iter().zip(call.text(1)).map(|(one, other)| joined(&one.into_iter().chain(other).collect::<Vec<_>>())))
}

/// Concatenates the elements of each array, which `xmlagg` has gathered.
fn lists(call: &Call) -> Result<ArrayRef> {
    let lists = arrays_of(&arrow::compute::cast(&call.arrays[0], &SqlType::Text.array().arrow())?)?.lists;
    call.texts((0..lists.len()).map(|row| {
        if lists.is_null(row) {
            return Ok(None);
        }
        let values = lists.value(row);
        joined(&values.as_string_view().iter().flatten().collect::<Vec<_>>())
    }))
}
