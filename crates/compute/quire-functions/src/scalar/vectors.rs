//! Scalar forms of the distances between vectors and between bit strings.

use quire_types::SqlType;
use quire_values::RowValue;
use quire_values::vectors::dimensions;

use super::form::{MakeForm, ScalarForm, binary, unary};
use crate::functions::vectors::distances::{Distance, hamming, jaccard};

pub(super) fn operator(name: &str, operands: &[SqlType]) -> Option<ScalarForm> {
    match name {
        "<->" => of_vectors(Distance::L2, operands),
        "<#>" => of_vectors(Distance::NegativeInnerProduct, operands),
        "<=>" => of_vectors(Distance::Cosine, operands),
        "<+>" => of_vectors(Distance::L1, operands),
        "<~>" | "<%>" if operands.iter().all(|ty| ty.is_bits()) => {
            let distance = if name == "<~>" { hamming } else { jaccard };
            binary(move |one, other| distance(one.as_str()?, other.as_str()?).ok().map(RowValue::Float))
        }
        _ => None,
    }
}

/// The functions of the extension `vector` that have single-row implementations, by name.
pub(super) const FUNCTIONS: &[(&str, MakeForm)] = &[
    ("l2_distance", |call| of_vectors(Distance::L2, call.arguments)),
    ("inner_product", |call| of_vectors(Distance::InnerProduct, call.arguments)),
    ("cosine_distance", |call| of_vectors(Distance::Cosine, call.arguments)),
    ("l1_distance", |call| of_vectors(Distance::L1, call.arguments)),
    ("hamming_distance", |call| operator("<~>", call.arguments)),
    ("jaccard_distance", |call| operator("<%>", call.arguments)),
    ("vector_dims", |call| {
        let &[SqlType::Vector(kind, _)] = call.arguments else { return None };
        unary(move |value| Some(RowValue::Int(dimensions(kind, value.as_bytes()?).into())))
    }),
];

fn of_vectors(distance: Distance, operands: &[SqlType]) -> Option<ScalarForm> {
    let &[SqlType::Vector(kind, _), SqlType::Vector(..)] = operands else { return None };
    binary(move |one, other| distance.between(kind, one.as_bytes()?, other.as_bytes()?).ok().map(RowValue::Float))
}
