//! Builds `json` and `jsonb` from SQL values: single values, arrays, rows, argument lists and the values that aggregates collect.

use arrow::array::{Array as _, ArrayRef, AsArray, StringViewArray, StructArray};
use arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use datafusion::logical_expr::{ScalarUDF, Volatility};
use quire_error::{SqlError, sqlstate};
use quire_types::{SqlType, is_range};
use quire_values::json::{canonical, items, kind, members, plain, quoted};
use quire_values::{Style, TimeContext, trimmed};

use crate::functions::arrays::items::whole as whole_array;
use crate::functions::base::array_arguments::{arrays_of, item_field, list_of_texts};
use crate::functions::base::column_builders::Row;
use crate::functions::base::native::{Call, sql_error};
use crate::functions::base::overloads::{Function, Kind, ResultType, each1, each2, form, variadic};
use crate::functions::text::basic::outputs;

use Kind::{Any, Array, Json, Jsonb, Text};

/// Name of the kernel that formats `"key" : value`, for the aggregates that build JSON objects.
const JSON_MEMBER: &str = "quire_json_member";

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    // `json` and `jsonb` share their code: the text is made canonical if the function returns `jsonb`.
    let stable = |name, forms| Function::of(name, Volatility::Stable, forms);
    let one = |name, takes, gives| stable(name, vec![form(takes, ResultType::Is(gives), whole)]);
    let built = |name, gives, run| stable(name, vec![variadic(&[Any], ResultType::Is(gives), run)]);
    let gathered = |name, takes, gives, run| Function::udf(name, vec![form(takes, ResultType::Is(gives), run)]);
    let object = |name, gives| {
        let (one, two) = (object_of_pairs as fn(&Call) -> Result<ArrayRef>, object_of_lists as fn(&Call) -> Result<ArrayRef>);
        Function::udf(name, vec![form(&[Array], ResultType::Is(gives), one), form(&[Array, Array], ResultType::Is(gives), two)])
    };
    vec![
        one("to_json", &[Any], Json),
        one("to_jsonb", &[Any], Jsonb),
        stable(
            "row_to_json",
            vec![form(&[Any], ResultType::Is(Json), whole), form(&[Any, Kind::Bool], ResultType::Is(Json), row_in_lines)],
        ),
        stable(
            "array_to_json",
            vec![form(&[Array], ResultType::Is(Json), whole), form(&[Array, Kind::Bool], ResultType::Is(Json), array_in_lines)],
        ),
        built("json_build_array", Json, build_array),
        built("jsonb_build_array", Jsonb, build_array),
        built("json_build_object", Json, build_object),
        built("jsonb_build_object", Jsonb, build_object),
        object("json_object", Json),
        object("jsonb_object", Jsonb),
        Function::udf("quire_json_as_object", vec![form(&[Any, Text], ResultType::Is(Json), only_objects)]),
        // What json_agg gathers.
        stable("quire_json_item", vec![form(&[Any], ResultType::Is(Json), item)]),
        // What json_object_agg gathers, of a key and the text of its value.
        stable(JSON_MEMBER, vec![form(&[Any, Any], ResultType::Is(Text), member)]),
        // What json_agg and json_object_agg make of the values that were gathered.
        gathered("quire_json_list", &[Array], Json, gathered_list as fn(&Call) -> Result<ArrayRef>),
        gathered("quire_jsonb_list", &[Array], Jsonb, gathered_list),
        gathered("quire_json_object", &[Array], Json, gathered_object),
        gathered("quire_jsonb_object", &[Array], Jsonb, gathered_object),
        Function::udf(
            "json_strip_nulls",
            vec![
                form(&[Json], ResultType::Is(Json), |call| {
                    call.texts(each1(call.text(0), |json| Ok(Some(without_nulls(trimmed(json), false)))))
                }),
                form(&[Json, Kind::Bool], ResultType::Is(Json), stripped),
            ],
        ),
    ]
}

/// Computes `json_strip_nulls` or `jsonb_strip_nulls` with the argument `strip_in_arrays`.
pub(super) fn stripped(call: &Call) -> Result<ArrayRef> {
    made(call, each2(call.text(0), call.truth(1), |json, in_arrays| Ok(Some(without_nulls(trimmed(json), in_arrays)))))
}

/// Builds the result column from JSON texts, which are made canonical if the call returns `jsonb`.
pub(super) fn made(call: &Call, texts: impl Iterator<Item = Row<String>>) -> Result<ArrayRef> {
    match SqlType::of_field(call.returns) {
        Some(SqlType::Jsonb) => call.texts(texts.map(|text| text?.map(|text| canonical(&text)).transpose())),
        _ => call.texts(texts),
    }
}

fn whole(call: &Call) -> Result<ArrayRef> {
    made(call, column(call, 0)?.into_iter().map(Ok))
}

fn without_nulls(json: &str, in_arrays: bool) -> String {
    match kind(json) {
        quire_values::json::Kind::Array => {
            let kept = items(json).filter(|item| !in_arrays || *item != "null").map(|item| without_nulls(item, in_arrays));
            format!("[{}]", kept.collect::<Vec<_>>().join(","))
        }
        quire_values::json::Kind::Object => {
            let kept = members(json).filter(|(_, value)| *value != "null");
            let kept = kept.map(|(key, value)| format!("{}:{}", quoted(&plain(key)), without_nulls(value, in_arrays)));
            format!("{{{}}}", kept.collect::<Vec<_>>().join(","))
        }
        _ => json.to_string(),
    }
}

/// Reads a column of text arrays or quoted array literals. Two-dimensional arrays are accepted only if `may_be_pairs`, and must have two
/// columns.
pub(crate) fn texts_of(array: &ArrayRef, may_be_pairs: bool) -> Result<Vec<Option<Vec<Option<String>>>>> {
    let texts = SqlType::Text.array();
    let field = Field::new("", array.data_type().clone(), true);
    let lists = if array.data_type().is_nested() {
        arrow::compute::cast(array, &texts.arrow())?
    } else {
        quire_values::cast_to(array, &field, texts, &TimeContext::unknown()).map_err(|error| sql_error(SqlError::from(error)))?
    };
    let arrays = arrays_of(&lists)?;
    for row in 0..array.len() {
        let refused = match arrays.shape(row).dimensions() {
            [] | [_] => continue,
            [_, pairs] if may_be_pairs && pairs.length == 2 => continue,
            [_, _] if may_be_pairs => "array must have two columns",
            _ => "wrong number of array subscripts",
        };
        return Err(sql_error(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, refused)));
    }
    list_of_texts(&lists)
}

fn object_of(members: impl Iterator<Item = (Option<String>, Option<String>)>) -> Row<String> {
    let members = members.map(|(key, value)| {
        let key = key.ok_or_else(|| SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "null value not allowed for object key"))?;
        Ok(format!("{} : {}", quoted(&key), value.map_or("null".into(), |value| quoted(&value))))
    });
    Ok(Some(format!("{{{}}}", members.collect::<std::result::Result<Vec<_>, SqlError>>()?.join(", "))))
}

fn object_of_pairs(call: &Call) -> Result<ArrayRef> {
    made(
        call,
        each1(texts_of(&call.arrays[0], true)?, |texts| {
            if texts.len() % 2 == 1 {
                return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "array must have even number of elements"));
            }
            let mut texts = texts.into_iter();
            object_of(std::iter::from_fn(|| Some((texts.next()?, texts.next()?))))
        }),
    )
}

fn object_of_lists(call: &Call) -> Result<ArrayRef> {
    made(
        call,
        each2(texts_of(&call.arrays[0], false)?, texts_of(&call.arrays[1], false)?, |keys, values| {
            if keys.len() != values.len() {
                return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "mismatched array dimensions"));
            }
            object_of(keys.into_iter().zip(values))
        }),
    )
}

/// Computes `array_to_json(array, pretty)`: if `pretty`, each element of the outermost dimension is on its own line.
fn array_in_lines(call: &Call) -> Result<ArrayRef> {
    let DataType::List(item) = call.arrays[0].data_type() else { return whole(call) };
    let arrays = lists_as_json(&call.arrays[0], &item_field(&call.fields[0], item), call.time_context, |row| {
        if call.truth(1).value(row) { ",\n " } else { "," }
    })?;
    made(call, arrays.into_iter().enumerate().map(|(row, array)| Ok(array.filter(|_| call.truth(1).is_valid(row)))))
}

/// Computes `row_to_json(row, pretty)`: if `pretty`, each field is on its own line.
fn row_in_lines(call: &Call) -> Result<ArrayRef> {
    let in_lines = row_as_json(&call.arrays[0], &call.fields[0], call.time_context, ",\n ")?.unwrap_or_default();
    let rows = column(call, 0)?.into_iter().enumerate();
    made(
        call,
        rows.map(|(row, plain)| {
            let shown = if call.truth(1).value(row) { in_lines.get(row).cloned().flatten() } else { plain };
            Ok(shown.filter(|_| call.truth(1).is_valid(row)))
        }),
    )
}

/// Converts the call's argument `i` to JSON texts. SQL NULL stays NULL.
fn column(call: &Call, i: usize) -> Result<Vec<Option<String>>> {
    as_json(&call.arrays[i], &call.fields[i], call.time_context)
}

/// Converts arrays to JSON texts. `between` returns a row's separator for the elements of the outermost dimension.
fn lists_as_json(
    array: &ArrayRef,
    item: &Field,
    time_context: &TimeContext<'_>,
    between: impl Fn(usize) -> &'static str,
) -> Result<Vec<Option<String>>> {
    let arrays = arrays_of(array)?;
    let row = |row: usize| -> Result<Option<String>> {
        let Some((shape, items)) = whole_array(&arrays, row) else { return Ok(None) };
        let items = as_json(&items, item, time_context)?.into_iter().map(|item| item.unwrap_or_else(|| "null".into()));
        let mut items: Vec<String> = items.collect();
        // Of several dimensions the innermost lists become items of those around them.
        for dimension in shape.dimensions().iter().skip(1).rev() {
            items = items.chunks(dimension.length as usize).map(|list| format!("[{}]", list.join(","))).collect();
        }
        Ok(Some(format!("[{}]", items.join(between(row)))))
    };
    (0..array.len()).map(row).collect()
}

/// Replaces SQL NULLs with the JSON text `null`.
fn with_null(values: Vec<Option<String>>) -> Vec<String> {
    values.into_iter().map(|value| value.unwrap_or_else(|| "null".into())).collect()
}

/// Converts rows to JSON objects, with `between` separating their members; `None` if the column does not hold rows.
fn row_as_json(array: &ArrayRef, field: &Field, time_context: &TimeContext<'_>, between: &str) -> Result<Option<Vec<Option<String>>>> {
    if let Some(SqlType::Composite(id)) = SqlType::of_field(field) {
        let rows = quire_values::parts(array, id, time_context).map_err(|e| sql_error(SqlError::from(e)))?;
        return objects(rows.as_struct(), time_context, between).map(Some);
    }
    if !matches!(array.data_type(), DataType::Struct(_)) || is_range(array.data_type()) {
        return Ok(None);
    }
    objects(array.as_struct(), time_context, between).map(Some)
}

/// Converts structs to JSON objects whose keys are the field names, with `between` separating the members.
fn objects(rows: &StructArray, time_context: &TimeContext<'_>, between: &str) -> Result<Vec<Option<String>>> {
    let columns = rows.columns().iter().zip(rows.fields()).map(|(column, field)| as_json(column, field, time_context).map(with_null));
    let columns = columns.collect::<Result<Vec<_>>>()?;
    let names: Vec<String> = rows.fields().iter().map(|field| quoted(field.name())).collect();
    let object = |row: usize| {
        let members: Vec<String> = names.iter().zip(&columns).map(|(name, column)| format!("{name}:{}", column[row])).collect();
        rows.is_valid(row).then(|| format!("{{{}}}", members.join(between)))
    };
    Ok((0..rows.len()).map(object).collect())
}

/// Returns `char(n)` values padded with blanks to their type's length.
fn padded(array: &ArrayRef, ty: SqlType) -> Result<StringViewArray> {
    let array = arrow::compute::cast(array, &DataType::Utf8View)?;
    let text = |row: usize| {
        let mut out = vec![];
        quire_values::write_text(&array, row, ty, &mut out);
        String::from_utf8_lossy(&out).into_owned()
    };
    Ok((0..array.len()).map(|row| array.is_valid(row).then(|| text(row))).collect())
}

/// Converts a column's values to JSON texts, as `to_json` does.
pub fn as_json(array: &ArrayRef, field: &Field, time_context: &TimeContext<'_>) -> Result<Vec<Option<String>>> {
    if let Some(objects) = row_as_json(array, field, time_context, ",")? {
        return Ok(objects);
    }
    match array.data_type() {
        DataType::Null => return Ok(vec![None; array.len()]),
        DataType::List(item) => return lists_as_json(array, &item_field(field, item), time_context, |_| ","),
        _ => {}
    }
    let ty = SqlType::of_field(field).unwrap_or(SqlType::Text);
    let shown: StringViewArray = match ty {
        SqlType::Char(_) => padded(array, ty)?,
        SqlType::Bool => quire_values::text_of(array, ty, time_context).map_err(|e| sql_error(SqlError::from(e)))?.as_string_view().clone(),
        // JSON has ISO 8601 in every DateStyle.
        SqlType::Date | SqlType::Timestamp | SqlType::Timestamptz => outputs(array, field, &time_context.clone().styled(Style::default()))?,
        _ => outputs(array, field, time_context)?,
    };
    let one = |text: &str| match ty {
        SqlType::Json | SqlType::Jsonb | SqlType::Bool => text.to_string(),
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Numeric { .. } => text.to_string(),
        SqlType::Float4 | SqlType::Float8 | SqlType::Exact(_) if text.ends_with(|c: char| c.is_ascii_digit()) => text.to_string(),
        SqlType::Hstore => quire_values::hstore::as_json(text, false),
        SqlType::Timestamp | SqlType::Timestamptz => iso_moment(text, ty),
        _ => quoted(text),
    };
    Ok(shown.iter().map(|v| v.map(one)).collect())
}

/// Converts a timestamp's text in the default style to an ISO 8601 JSON string, whose offset always includes minutes.
pub(crate) fn iso_moment(text: &str, ty: SqlType) -> String {
    let iso = text.replacen(' ', "T", 1);
    let (moment, era) = iso.split_at(iso.find(' ').unwrap_or(iso.len()));
    let hours_only = ty == SqlType::Timestamptz && moment.len() > 3 && matches!(moment.as_bytes()[moment.len() - 3], b'+' | b'-');
    quoted(&if hours_only { format!("{moment}:00{era}") } else { iso })
}

fn build_array(call: &Call) -> Result<ArrayRef> {
    let columns = (0..call.arrays.len()).map(|i| column(call, i)).collect::<Result<Vec<_>>>()?;
    made(
        call,
        (0..call.rows).map(|row| {
            let items: Vec<&str> = columns.iter().map(|c| c[row].as_deref().unwrap_or("null")).collect();
            Ok(Some(format!("[{}]", items.join(", "))))
        }),
    )
}

fn build_object(call: &Call) -> Result<ArrayRef> {
    if !call.arrays.len().is_multiple_of(2) {
        let error = SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "argument list must have even number of elements");
        let name = call.returns.name();
        return Err(sql_error(error.with_hint(format!("The arguments of {name}() must consist of alternating keys and values."))));
    }
    let mut members = vec![];
    for i in (0..call.arrays.len()).step_by(2) {
        members.push((keys(call, i)?, column(call, i + 1)?));
    }
    made(
        call,
        (0..call.rows).map(|row| {
            let mut shown = vec![];
            for (i, (keys, values)) in members.iter().enumerate() {
                let Some(key) = &keys[row] else {
                    let error = SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("argument {} cannot be null", i * 2 + 1));
                    return Err(error.with_hint("Object keys should be text."));
                };
                shown.push(format!("{key} : {}", values[row].as_deref().unwrap_or("null")));
            }
            Ok(Some(format!("{{{}}}", shown.join(", "))))
        }),
    )
}

/// The marker that precedes arrays and rows among the elements of `json_agg`, which puts each on its own line.
const ON_ITS_LINE: char = '\u{2063}';

fn item(call: &Call) -> Result<ArrayRef> {
    let ty = call.arrays[0].data_type();
    let is_composite = matches!(SqlType::of_field(&call.fields[0]), Some(SqlType::Composite(_)));
    let is_structured = is_composite || ty.is_nested() && !is_range(ty);
    let lead = |json: String| if is_structured { format!("{ON_ITS_LINE}{json}") } else { json };
    call.texts(column(call, 0)?.into_iter().map(|value| Ok(value.map(lead))))
}

fn gathered_list(call: &Call) -> Result<ArrayRef> {
    let lists = list_of_texts(&call.arrays[0])?;
    made(call, each1(lists, |items| Ok(Some(json_list(items.iter().map(|item| item.as_deref().unwrap_or("null")))))))
}

/// Joins the items that `json_agg` has gathered into an array.
pub(super) fn json_list<'a>(items: impl Iterator<Item = &'a str>) -> String {
    let mut out = String::from("[");
    for (at, item) in items.enumerate() {
        let structured = item.strip_prefix(ON_ITS_LINE);
        out.push_str(match structured {
            _ if at == 0 => "",
            Some(_) => ", \n ",
            None => ", ",
        });
        out.push_str(structured.unwrap_or(item));
    }
    out.push(']');
    out
}

/// Converts an argument's values to quoted JSON object keys. Fails for arrays, rows and JSON values.
pub(super) fn keys(call: &Call, at: usize) -> Result<Vec<Option<String>>> {
    let (key, ty) = (call.arrays[at].data_type(), SqlType::of_field(&call.fields[at]));
    let is_document = matches!(ty, Some(SqlType::Json | SqlType::Jsonb | SqlType::Composite(_)));
    if is_document || key.is_nested() && !is_range(key) {
        return Err(sql_error(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "key value must be scalar, not array, composite, or json")));
    }
    Ok(column(call, at)?.into_iter().map(|key| key.map(|key| if key.starts_with('"') { key } else { quoted(&key) })).collect())
}

fn member(call: &Call) -> Result<ArrayRef> {
    let members = keys(call, 0)?.into_iter().zip(with_null(column(call, 1)?));
    call.texts(members.map(|(key, value)| Ok(key.map(|key| format!("{key} : {value}")))))
}

/// Joins the members that `json_object_agg` collected into an object. A NULL member had a NULL key, which is an error.
fn gathered_object(call: &Call) -> Result<ArrayRef> {
    made(
        call,
        each1(list_of_texts(&call.arrays[0])?, |members| {
            let members: Option<Vec<String>> = members.into_iter().collect();
            let members = members.ok_or_else(|| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "field name must not be null"))?;
            Ok(Some(format!("{{ {} }}", members.join(", "))))
        }),
    )
}

/// Checks that all documents are JSON objects, and returns them. The second argument names the function that makes records of them, for the
/// error.
fn only_objects(call: &Call) -> Result<ArrayRef> {
    let what = match call.text(0).iter().flatten().map(|json| kind(trimmed(json))).find(|kind| *kind != quire_values::json::Kind::Object) {
        None => return Ok(call.arrays[0].clone()),
        Some(quire_values::json::Kind::Array) => "an array",
        Some(_) => "a scalar",
    };
    Err(sql_error(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("cannot call {} on {what}", call.text(1).value(0)))))
}
