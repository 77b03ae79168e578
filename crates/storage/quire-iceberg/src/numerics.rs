//! Numerics of any length as Iceberg's decimals, or as strings where no decimal holds a column's values. `docs/internals/formats.md` has
//! their bytes.

use std::collections::BTreeMap;

use arrow::array::{Array, ArrayRef, AsArray};
use quire_types::{ColumnDef, ColumnId, SqlType};

use crate::field_ids::of_measured;
use crate::is_measured;

/// The precision of every published decimal, which is Iceberg's maximum, so that larger values seldom change a column's type.
pub(crate) const PRECISION: u8 = 38;
/// The highest scale that trailing zeros can give a published decimal, because readers need the other digits for sums and products.
const PADDED_SCALE_MAX: u32 = 18;

/// The scale of each numeric column that is published as a decimal.
pub type Scales = BTreeMap<ColumnId, i8>;

/// Returns the column definition with the type and the field id that Iceberg readers see. `scales` are by the column's own id, and `field`
/// is the id that [`crate::FieldTypes`] has assigned.
pub fn as_published(column: &ColumnDef, field: ColumnId, scales: &Scales) -> ColumnDef {
    if !is_measured(column.ty) {
        return ColumnDef { id: field, ..column.clone() };
    }
    let scale = scales.get(&column.id).copied();
    let is_array = column.ty.element().is_some();
    let ty = match scale.map(|scale| SqlType::Numeric { precision: PRECISION, scale }) {
        Some(decimal) if is_array => decimal.array(),
        Some(decimal) => decimal,
        None => column.ty,
    };
    ColumnDef { id: of_measured(field, is_array, scale), ty, ..column.clone() }
}

/// The maximum number of digits before and after the decimal point in a set of numerics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NumericSize {
    whole: u32,
    /// The number of digits after the point, without trailing zeros.
    fraction: u32,
    /// The number of digits after the point, including trailing zeros.
    padded_fraction: u32,
}

impl NumericSize {
    /// The size of NaN or an infinity, which no decimal can hold.
    const NOT_FINITE: NumericSize = NumericSize { whole: u32::MAX, fraction: 0, padded_fraction: 0 };

    /// Measures the digits of each row in a column of numerics or arrays of numerics.
    pub fn of_rows(values: &ArrayRef) -> Vec<NumericSize> {
        let Some(lists) = values.as_list_opt::<i32>() else {
            let size = |bytes: &[u8]| Finite::parse(bytes).map_or(NumericSize::NOT_FINITE, |number| number.size());
            return values.as_binary::<i64>().iter().map(|bytes| bytes.map(size).unwrap_or_default()).collect();
        };
        let items = NumericSize::of_rows(lists.values());
        let size = |row: usize| {
            let range = if lists.is_valid(row) { lists.offsets()[row] as usize..lists.offsets()[row + 1] as usize } else { 0..0 };
            items[range].iter().copied().fold(NumericSize::default(), NumericSize::union)
        };
        (0..lists.len()).map(size).collect()
    }

    /// Returns the digit counts, before and after the decimal point, that cover the numerics of both operands.
    pub fn union(self, other: NumericSize) -> NumericSize {
        NumericSize {
            whole: self.whole.max(other.whole),
            fraction: self.fraction.max(other.fraction),
            padded_fraction: self.padded_fraction.max(other.padded_fraction),
        }
    }

    /// The scale of a decimal that holds every value exactly, if one does. The scale falls below the `earlier` one only if it must, because
    /// each change converts all segments again.
    pub fn scale(self, earlier: Option<i8>) -> Option<i8> {
        let room = u32::from(PRECISION).checked_sub(self.whole).filter(|room| self.fraction <= *room)?;
        let wanted = self.padded_fraction.min(PADDED_SCALE_MAX).max(self.fraction).min(room) as i8;
        Some(earlier.filter(|earlier| (wanted..=room as i8).contains(earlier)).unwrap_or(wanted))
    }
}

/// A stored arbitrary-precision numeric other than NaN and the infinities.
struct Finite<'a> {
    /// The XOR mask of the stored digits: 0xff for a negative number, whose bytes are inverted, otherwise 0.
    inversion: u8,
    pairs: &'a [u8],
    /// The number of a numeric's digits before the decimal point, counted from its first stored pair of digits.
    point: i64,
    /// The number of digits that are shown after the point.
    scale: u16,
}

impl<'a> Finite<'a> {
    fn parse(bytes: &'a [u8]) -> Option<Finite<'a>> {
        let (key, scale) = bytes.split_last_chunk()?;
        let inversion = if *key.first()? < 0x80 { 0xff } else { 0 };
        let (weight, pairs) = match key {
            [0x80] => (0, &[][..]),
            [a, b, c, pairs @ .., _] => {
                (i64::from(u32::from_be_bytes([0, a ^ inversion, b ^ inversion, c ^ inversion])) - 0xa1_0000, pairs)
            }
            _ => return None,
        };
        Some(Finite { inversion, pairs, point: 2 * weight, scale: u16::from_be_bytes(*scale) })
    }

    fn digit(&self, at: i64) -> u8 {
        let pair = usize::try_from(at).ok().and_then(|at| self.pairs.get(at / 2)).map_or(0, |pair| (pair ^ self.inversion).wrapping_sub(1));
        if at % 2 == 0 { pair / 10 } else { pair % 10 }
    }

    fn size(&self) -> NumericSize {
        let digits = 2 * self.pairs.len() as i64;
        let (first, end) = (i64::from(self.digit(0) == 0), digits - i64::from(self.digit(digits - 1) == 0));
        let (whole, fraction) = ((self.point - first).max(0) as u32, (end - self.point).max(0) as u32);
        NumericSize { whole, fraction, padded_fraction: self.scale.into() }
    }
}

/// Converts a stored numeric to the unscaled value of an Iceberg decimal with this scale. Returns `None` if the decimal cannot hold it
/// exactly.
pub(crate) fn numeric_decimal(bytes: &[u8], scale: i8) -> Option<i128> {
    let number = Finite::parse(bytes)?;
    let (size, scale) = (number.size(), i64::from(scale));
    if i64::from(size.fraction) > scale || i64::from(size.whole) + scale > i64::from(PRECISION) {
        return None;
    }
    let magnitude = (0..number.point + scale).fold(0, |sum: i128, at| sum * 10 + i128::from(number.digit(at)));
    Some(if number.inversion == 0 { magnitude } else { -magnitude })
}

/// A numeric as PostgreSQL prints it.
pub(crate) fn numeric_text(bytes: &[u8]) -> String {
    let Some(number) = Finite::parse(bytes) else {
        return match bytes.first() {
            Some(0x10) => "-Infinity",
            Some(0xe0) => "Infinity",
            _ => "NaN",
        }
        .into();
    };
    let (point, scale, digit) = (number.point, i64::from(number.scale), |at: i64| char::from(b'0' + number.digit(at)));
    let whole = (0..point - 1).map(digit).skip_while(|digit| *digit == '0').chain([digit(point - 1)]);
    let sign = (number.inversion != 0).then_some('-');
    sign.into_iter().chain(whole).chain((scale > 0).then_some('.')).chain((point..point + scale).map(digit)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numerics_keep_their_digits_as_text_and_as_decimals() {
        let cases: [(&[u8], &str, Option<i128>); 6] = [
            (&[0xa1, 0, 1, 2, 0x33, 0, 0, 2], "1.50", Some(15)),
            (&[0x5e, 0xff, 0xfe, 0xfd, 0xcc, 0xff, 0, 1], "-1.5", Some(-15)),
            (&[0xa0, 0xff, 0xff, 6, 0, 0, 4], "0.0005", None),
            (&[0xa1, 0, 3, 13, 0, 0, 0], "120000", Some(1_200_000)),
            (&[0x80, 0, 2], "0.00", Some(0)),
            (&[0xf0, 0, 0], "NaN", None),
        ];
        for (bytes, text, tenths) in cases {
            assert_eq!((numeric_text(bytes).as_str(), numeric_decimal(bytes, 1)), (text, tenths));
        }
    }

    #[test]
    fn a_scale_holds_every_value_and_changes_seldom() {
        let cases = [
            ((5, 1, 2), None, Some(2)),
            ((5, 1, 2), Some(4), Some(4)),
            ((5, 6, 6), Some(4), Some(6)),
            ((36, 1, 1), Some(4), Some(1)),
            ((37, 1, 5), None, Some(1)),
            ((5, 1, 30), None, Some(18)),
            ((0, 38, 38), None, Some(38)),
            ((1, 38, 38), Some(38), None),
            ((39, 0, 0), None, None),
        ];
        for ((whole, fraction, padded_fraction), earlier, expected) in cases {
            assert_eq!(NumericSize { whole, fraction, padded_fraction }.scale(earlier), expected, "{whole}, {fraction}");
        }
    }
}
