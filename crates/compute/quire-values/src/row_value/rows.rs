//! Single values of composite types and anonymous records, and their fields.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, StructArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, Field};
use quire_error::SqlError;
use quire_types::{Catalog, ColumnDef, ColumnId, SqlType, TypeId, is_range};

use super::RowValue;
use super::columns::{column, internal, nulls};
use crate::records::{split_stored_row, write_part};
use crate::{Style, TimeContext};

const RECORD: SqlType = SqlType::Composite(TypeId::RECORD);

pub(super) fn type_of(field: &Field) -> SqlType {
    SqlType::of_rows(field).or_else(|| SqlType::of_field(field)).unwrap_or(SqlType::Text)
}

fn time_context(catalog: &Arc<Catalog>) -> TimeContext<'static> {
    TimeContext::unknown().with_types_of(catalog.clone())
}

impl RowValue {
    /// Reads one row of an Arrow array that may be in any representation of its type, such as a struct for a composite value.
    pub fn from_result(array: &ArrayRef, row: usize, ty: SqlType, catalog: &Arc<Catalog>) -> Result<RowValue, SqlError> {
        if !array.data_type().is_nested() || array.is_null(row) || ty.element().unwrap_or(ty) == RECORD || *array.data_type() == ty.arrow()
        {
            return Ok(RowValue::from_array(array, row, ty));
        }
        let (from, to) = (ty.field("", true).with_data_type(array.data_type().clone()), ColumnDef::new(ColumnId(0), "value", ty));
        Ok(RowValue::from_array(&crate::coerce(array.slice(row, 1), &from, &to, "", &time_context(catalog))?, 0, ty))
    }

    /// Returns the fields of a row value, without the dropped ones. NULL has none.
    pub fn fields(&self, ty: SqlType, catalog: &Arc<Catalog>) -> Result<Vec<RowValue>, SqlError> {
        match (self, ty) {
            (RowValue::Null, _) => Ok(vec![]),
            (RowValue::List(fields), _) => Ok(fields.to_vec()),
            (RowValue::Other(rows, row), _) if let Some(rows) = rows.as_struct_opt() => {
                let columns = rows.columns().iter().zip(rows.fields());
                columns.map(|(column, field)| RowValue::from_result(column, *row, type_of(field), catalog)).collect()
            }
            (RowValue::Text(text), SqlType::Composite(id)) => stored_fields(text.as_str(), id, &time_context(catalog).for_stored_form()),
            _ => Err(SqlError::internal("only rows have fields")),
        }
    }

    /// Builds a stored composite value from fields that already have the attributes' types.
    pub fn composite(fields: &[&RowValue], id: TypeId, catalog: &Arc<Catalog>) -> Result<RowValue, SqlError> {
        let (time_context, mut fields, mut out, mut part) = (time_context(catalog), fields.iter(), vec![b'('], vec![]);
        for (place, attribute) in time_context.attributes(id)?.iter().enumerate() {
            out.extend((place > 0).then_some(b','));
            let field = if attribute.is_dropped { None } else { fields.next() };
            let Some(field) = field.filter(|field| !field.is_null()) else { continue };
            part.clear();
            if !field.write_text(attribute.ty, "UTC", Style::default(), &mut part) {
                crate::write_text(&field.to_array(attribute.ty)?, 0, attribute.ty, &mut part);
            }
            write_part(&part, &mut out);
        }
        out.push(b')');
        Ok(RowValue::text(&String::from_utf8_lossy(&out)))
    }

    /// Converts a function's results to an Arrow array of the type of `field`. A row may be given as the list of its fields, and a set as
    /// the list of its rows.
    pub fn array_for<'a>(
        values: impl IntoIterator<Item = &'a RowValue>,
        field: &Field,
        catalog: &Arc<Catalog>,
    ) -> Result<ArrayRef, SqlError> {
        results(&values.into_iter().collect::<Vec<_>>(), field, catalog)
    }

    /// Returns the rows of a set-valued result. Unlike an array, a set has no dimensions.
    pub fn members(self, ty: SqlType) -> Vec<RowValue> {
        match self {
            RowValue::List(rows) => Arc::unwrap_or_clone(rows),
            RowValue::Other(sets, row) => RowValue::all_of(&sets.as_list::<i32>().value(row), ty),
            _ => vec![],
        }
    }
}

fn stored_fields(text: &str, id: TypeId, time_context: &TimeContext<'static>) -> Result<Vec<RowValue>, SqlError> {
    let attributes = time_context.attributes(id)?;
    let (mut parts, mut fields) = (split_stored_row(text)?.into_iter(), Vec::with_capacity(attributes.len()));
    for attribute in attributes.iter() {
        match (parts.next().flatten(), attribute.ty) {
            _ if attribute.is_dropped => {}
            (None, _) => fields.push(RowValue::Null),
            (Some(part), SqlType::Char(_)) => fields.push(RowValue::text(part.trim_end_matches(' '))),
            (Some(part), ty) if ty.is_noted_text() => fields.push(RowValue::text(&part)),
            (Some(part), ty) => fields.push(RowValue::parse(&part, ty, &|| time_context.clone())?),
        }
    }
    Ok(fields)
}

fn results(values: &[&RowValue], field: &Field, catalog: &Arc<Catalog>) -> Result<ArrayRef, SqlError> {
    match (field.data_type(), type_of(field)) {
        // Only the rows of a set have their SQL type on the list's item.
        (DataType::List(item), _) if !item.metadata().is_empty() => {
            let ty = type_of(item);
            let sets: Vec<Vec<RowValue>> = values.iter().map(|set| RowValue::clone(set).members(ty)).collect();
            let rows = results(&sets.iter().flatten().collect::<Vec<_>>(), item, catalog)?;
            let offsets = OffsetBuffer::from_lengths(sets.iter().map(Vec::len));
            Ok(Arc::new(ListArray::try_new(item.clone(), offsets, rows, nulls(values)).map_err(internal)?))
        }
        (DataType::Struct(fields), ty) if !is_range(field.data_type()) => {
            let rows = values.iter().map(|row| row.fields(ty, catalog)).collect::<Result<Vec<_>, _>>()?;
            let mut columns = vec![];
            for (place, field) in fields.iter().enumerate() {
                columns.push(results(
                    &rows.iter().map(|row| row.get(place).unwrap_or(&RowValue::Null)).collect::<Vec<_>>(),
                    field,
                    catalog,
                )?);
            }
            Ok(Arc::new(StructArray::try_new_with_length(fields.clone(), columns, nulls(values), values.len()).map_err(internal)?))
        }
        (_, ty @ SqlType::Composite(id)) => {
            let stored = values.iter().map(|value| match value {
                RowValue::List(fields) => RowValue::composite(&fields.iter().collect::<Vec<_>>(), id, catalog),
                other => Ok(RowValue::clone(other)),
            });
            RowValue::array_of(&stored.collect::<Result<Vec<_>, _>>()?, ty)
        }
        (_, ty) => column(values, ty),
    }
}
