//! Writes a small result for a client straight from its values.

use std::sync::Arc;

use quire_settings::settings::EffectiveSettings;
use quire_types::SqlType;
use quire_values::TimeContext;

use crate::SqlError;
use crate::base::result::{OutputColumn, ValueResult};
use crate::base::row_value::RowValue;
use crate::base::wire_values::as_shown;

/// The most bytes of values that count as small: they are read or written in some ten microseconds.
const SMALL_BYTES_MAX: usize = 64 << 10;

/// Whether values are small enough to be processed on the threads that serve connections.
pub(crate) fn are_small(values: &[RowValue]) -> bool {
    let bytes = |value: &RowValue| size_of::<i64>() + value.heap_bytes();
    values.iter().map(bytes).sum::<usize>() <= SMALL_BYTES_MAX
}

impl ValueResult {
    /// Whether a [`RowPrinter`], which has no catalog, can write all columns of the result.
    pub(crate) fn is_printable(&self) -> bool {
        !self.columns.iter().any(|column| matches!(column.ty.stored(), SqlType::Array(_) | SqlType::Composite(_) | SqlType::Reg(_)))
    }
}

/// Serializes the rows of a small result in the text or binary format that the client wants for each column.
pub struct RowPrinter<'a> {
    pub(crate) columns: &'a [OutputColumn],
    pub(crate) are_binary: &'a [bool],
    pub(crate) settings: Arc<EffectiveSettings>,
}

impl RowPrinter<'_> {
    /// Appends the values of a row to `out`, each preceded by its length.
    pub fn write(&self, row: &[RowValue], out: &mut Vec<u8>) -> Result<(), SqlError> {
        for ((value, column), is_binary) in row.iter().zip(self.columns).zip(self.are_binary) {
            out.extend_from_slice(&(-1_i32).to_be_bytes());
            if !value.is_null() {
                let start = out.len();
                self.write_value(value, column.ty.stored(), *is_binary, out)?;
                let length = (out.len() - start) as u32;
                out[start - size_of::<u32>()..start].copy_from_slice(&length.to_be_bytes());
            }
        }
        Ok(())
    }

    fn write_value(&self, value: &RowValue, ty: SqlType, is_binary: bool, out: &mut Vec<u8>) -> Result<(), SqlError> {
        let (zone, style) = (&*self.settings.planning.time_zone, self.settings.planning.style);
        let is_written = if is_binary { value.write_binary(ty, out) } else { value.write_text(ty, zone, style, out) };
        if !is_written {
            let array = as_shown(&value.to_array(ty)?, ty, &TimeContext::new(zone, 0).styled(style))?;
            if is_binary { quire_values::write_binary(&array, 0, ty, out) } else { quire_values::write_styled(&array, 0, ty, style, out) }
        }
        Ok(())
    }
}
