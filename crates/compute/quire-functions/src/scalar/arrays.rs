//! Scalar forms for arrays.

use quire_types::SqlType::{self, Array, Int4};
use quire_types::{KeyKind, TypeId};
use quire_values::{Dimension, RowValue};

use super::form::{FormCall, MakeForm, ScalarForm, binary, lenient, strict, unary};
use super::strings::RESULT_BYTES_MAX;

/// The most pairs of array elements that a single-row implementation compares one by one. Larger arrays go to the vectorized
/// implementation, which uses a hash table.
const PAIRS_MAX: usize = 512;

impl ScalarForm {
    /// Returns the single-row implementation of the subscript expression `array[i][j]`.
    pub fn of_subscripts(element: SqlType) -> Option<ScalarForm> {
        strict(move |values| {
            let found = match values {
                [RowValue::List(elements), RowValue::Int(at)] => usize::try_from(at - 1).ok().and_then(|at| elements.get(at).cloned()),
                _ => {
                    let (shape, elements) = values[0].stored_elements()?;
                    let subscripts = values[1..].iter().map(|subscript| subscript.as_int()).collect::<Option<Vec<_>>>()?;
                    shape.place(&subscripts).map(|place| RowValue::from_array(&elements, place, element))
                }
            };
            Some(found.unwrap_or_default())
        })
    }
}

pub(super) fn operator(name: &str, operands: &[SqlType], result: SqlType) -> Option<ScalarForm> {
    match (name, operands) {
        ("||", &[left, right]) => concatenation([left, right], result.element()?),
        ("@>" | "<@" | "&&", [Array(left), Array(right)]) if RowValue::is_own_key(left.ty(), KeyKind::Order) => {
            let test: fn(&[RowValue], &[RowValue]) -> bool = match name {
                "@>" => |a, b| b.iter().all(|value| !value.is_null() && a.contains(value)),
                "<@" => |a, b| a.iter().all(|value| !value.is_null() && b.contains(value)),
                _ => |a, b| a.iter().any(|value| !value.is_null() && b.contains(value)),
            };
            let (left, right) = (left.ty(), right.ty());
            binary(move |a, b| {
                let are_few = a.shape().items().max(1) * b.shape().items().max(1) <= PAIRS_MAX;
                are_few.then(|| RowValue::Bool(test(&a.elements(left), &b.elements(right))))
            })
        }
        _ => None,
    }
}

/// The array functions that have single-row implementations, by name.
pub(super) const FUNCTIONS: &[(&str, MakeForm)] = &[
    ("array_append array_prepend array_cat", |call| operator("||", call.arguments, call.result)),
    ("cardinality", cardinality),
    ("array_length", |call| of_dimension(call, |dimension| dimension.length)),
    ("array_lower", |call| of_dimension(call, |dimension| dimension.first)),
    ("array_upper", |call| of_dimension(call, Dimension::last)),
];

fn cardinality(call: &FormCall<'_>) -> Option<ScalarForm> {
    let [Array(_)] = call.arguments else { return None };
    unary(|array| Some(RowValue::Int(array.shape().items() as i64)))
}

fn of_dimension(call: &FormCall<'_>, measure: fn(Dimension) -> i32) -> Option<ScalarForm> {
    let [Array(_), Int4] = call.arguments else { return None };
    binary(move |array, number| {
        let found = usize::try_from(number.as_int()? - 1).ok().and_then(|place| array.shape().dimensions().get(place).copied());
        Some(found.map_or(RowValue::Null, |dimension| RowValue::Int(measure(dimension).into())))
    })
}

/// Returns the single-row implementation of array concatenation (`||`). Each operand is an array or an element.
fn concatenation(operands: [SqlType; 2], element: SqlType) -> Option<ScalarForm> {
    let fits = |ty: &SqlType| RowValue::is_unchanged_by_cast(ty.element().unwrap_or(*ty), element);
    if element == SqlType::Composite(TypeId::RECORD) || !operands.iter().all(fits) {
        return None;
    }
    lenient(move |values| {
        let mut all = vec![];
        for (value, ty) in values.iter().zip(operands) {
            match ty.element() {
                None => all.push(RowValue::clone(value)),
                Some(own) if value.shape().is_plain() && value.heap_bytes() <= RESULT_BYTES_MAX => {
                    all.extend_from_slice(&value.elements(own))
                }
                Some(_) => return None,
            }
        }
        Some(if all.is_empty() && values.iter().all(|value| value.is_null()) { RowValue::Null } else { RowValue::list(all) })
    })
}
