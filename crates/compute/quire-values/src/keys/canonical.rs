//! Canonical forms of floats and numerics, for code that compares values by their bits.
//!
//! In PostgreSQL, NaN equals NaN and is greater than all other values, and -0 equals 0. Arrow orders floats by their bits: -NaN, -Infinity,
//! …, -0, 0, …, NaN. The processor's own NaN, which `'Infinity' - 'Infinity'` gives, is negative. Input values (text, parameters, COPY,
//! casts, assignments) already have the positive NaN, but may be -0, which is printed as such. Computed values may be -NaN or -0.
//!
//! Equal numerics may differ in scale (1.5 and 1.50), and the scale is part of their bytes. The canonical form has the smallest scale. The
//! same holds for ranges and arrays of numerics. A range over `bpchar` loses the trailing blanks of its bounds.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, LargeBinaryArray, ListArray, PrimitiveArray, StructArray};
use arrow::datatypes::{DataType, Float32Type, Float64Type};
use quire_types::{SqlType, is_range, range_bytes, range_column};

use crate::exact::{self, is_exact};
use crate::ranges;

/// Whether equal values of an Arrow type may have different bits, as floats and numerics do.
pub fn has_equal_variants(ty: &DataType) -> bool {
    matches!(ty, DataType::Float16 | DataType::Float32 | DataType::Float64)
        || is_exact(ty)
        || range_with_variants(ty).is_some()
        || matches!(ty, DataType::List(item) if is_exact(item.data_type()))
}

/// Whether a type is a row with a field whose equal values may have different bits.
fn has_equal_variants_in_fields(ty: &DataType) -> bool {
    matches!(ty, DataType::Struct(parts) if !is_range(ty) && parts.iter().any(|part| has_equal_variants(part.data_type())))
}

/// Whether a type is an array whose equal elements may have different bits.
pub fn has_equal_variants_in_items(ty: &DataType) -> bool {
    matches!(ty, DataType::List(item) if has_equal_variants(item.data_type()))
}

/// Returns the SQL type of a range or multirange whose equal bounds may differ in scale or in trailing blanks.
fn range_with_variants(ty: &DataType) -> Option<SqlType> {
    SqlType::of_arrow(ty).filter(|ty| ty.range_over().is_some_and(|over| ranges::of_numbers(over) || over.element() == SqlType::Bpchar))
}

/// Canonicalizes a column so that equal values have equal bits: floats get one NaN and one zero, and numerics their smallest scale. Other
/// columns are returned unchanged.
pub fn canonical_array(array: &ArrayRef) -> ArrayRef {
    match array.data_type() {
        DataType::Float64 => {
            let one = |v: f64| if v.is_nan() { f64::NAN } else { v + 0.0 };
            with_one::<Float64Type>(array, one, |v| one(v).to_bits() != v.to_bits())
        }
        DataType::Float32 => {
            let one = |v: f32| if v.is_nan() { f32::NAN } else { v + 0.0 };
            with_one::<Float32Type>(array, one, |v| one(v).to_bits() != v.to_bits())
        }
        DataType::LargeBinary => {
            let values = array.as_binary::<i64>();
            let mut column = exact::Column::with_capacity(values.len());
            for value in values {
                match value {
                    Some(value) => column.push_canonical(value),
                    None => column.push_null(),
                }
            }
            column.finish()
        }
        ty if has_equal_variants_in_items(ty) => {
            let (item, offsets, items, nulls) = array.as_list::<i32>().clone().into_parts();
            Arc::new(ListArray::new(item, offsets, canonical_array(&items), nulls))
        }
        ty if has_equal_variants_in_fields(ty) => {
            let (fields, parts, nulls) = array.as_struct().clone().into_parts();
            Arc::new(StructArray::new(fields, parts.iter().map(canonical_array).collect(), nulls))
        }
        ty => match range_with_variants(ty).zip(range_bytes(array)) {
            Some((ty, bytes)) => {
                let one = |value| Some(ranges::canonical(ty.range_over()?, value?));
                let one = bytes.iter().map(one).collect::<LargeBinaryArray>();
                range_column(ty, one)
            }
            None => array.clone(),
        },
    }
}

/// Maps each value of a column with `one`. Returns the column without copying if `differs` is false for all values.
fn with_one<T: ArrowPrimitiveType>(
    array: &ArrayRef,
    one: impl Fn(T::Native) -> T::Native,
    differs: impl Fn(T::Native) -> bool,
) -> ArrayRef {
    let values = array.as_primitive::<T>();
    if !values.values().iter().any(|v| differs(*v)) {
        return array.clone();
    }
    let out: PrimitiveArray<T> = values.unary(one);
    Arc::new(out)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{ArrayRef, AsArray, Float64Array};
    use arrow::datatypes::Float64Type;

    use super::canonical_array;

    #[test]
    fn equal_floats_have_the_same_bits() {
        let bits = |values: Vec<f64>| {
            let array: ArrayRef = Arc::new(Float64Array::from(values));
            canonical_array(&array).as_primitive::<Float64Type>().values().iter().map(|v| v.to_bits()).collect::<Vec<_>>()
        };
        let other_nan = f64::from_bits(f64::NAN.to_bits() | 1);
        assert_eq!(bits(vec![-f64::NAN, other_nan, -0.0, -1.5]), bits(vec![f64::NAN, f64::NAN, 0.0, -1.5]));
    }
}
