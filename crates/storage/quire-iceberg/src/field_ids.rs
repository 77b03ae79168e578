//! Gives each published column a field id. Iceberg lets a field change its type only by widening it, so another type gets another id.
//!
//! A column's ids are its own id plus multiples of [`STRIDE`]. The first [`MEASURED_IDS`] multiples belong to the types of a numeric whose
//! values decide its type, and follow from the type alone. The later ones are handed out as ALTER TABLE changes a column's type.

use std::collections::BTreeMap;

use quire_types::{ColumnDef, ColumnId};
use serde_json::Value;

use crate::numerics::PRECISION;
use crate::{iceberg_type, is_measured};

/// The distance between two field ids of one column. The ids of all columns, of their elements and of those elements' floats lie below it.
const STRIDE: u32 = 1 << 22;
/// The number of types that a measured numeric may get: a string, or a decimal of any scale.
const MEASURED_TYPES: u32 = PRECISION as u32 + 2;
/// The number of a column's ids that are reserved for measured numerics and for arrays of them.
const MEASURED_IDS: u32 = 2 * MEASURED_TYPES;
/// The multiple of [`STRIDE`] at which the ids of a segment's hidden columns begin.
const MULTIPLES_END: u32 = 255;
/// The table property in which the metadata remembers the fields that the current schema lacks.
pub(crate) const RETIRED_FIELDS: &str = "quire.retired-fields";

/// Returns the field id of a measured numeric that is published with this decimal scale, or else as a string.
pub(crate) fn of_measured(column: ColumnId, is_array: bool, scale: Option<i8>) -> ColumnId {
    let of_type = scale.map_or(0, |scale| scale as u32 + 1);
    ColumnId(column.0 + STRIDE * (1 + of_type + u32::from(is_array) * MEASURED_TYPES))
}

/// The last Iceberg type of each field that a table has ever published, by field id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FieldTypes(BTreeMap<u32, String>);

impl FieldTypes {
    /// Reads the fields of a metadata file, which any release may have written. Returns `None` if the file is damaged.
    pub fn of_metadata(file: &[u8]) -> Option<FieldTypes> {
        let metadata: Value = serde_json::from_slice(file).ok()?;
        let mut types: BTreeMap<u32, String> = match metadata["properties"][RETIRED_FIELDS].as_str() {
            Some(retired) => serde_json::from_str(retired).ok()?,
            None => BTreeMap::new(),
        };
        let current = metadata["schemas"].as_array()?.iter().find(|schema| schema["schema-id"] == metadata["current-schema-id"])?;
        for field in current["fields"].as_array()? {
            types.insert(u32::try_from(field["id"].as_u64()?).ok()?, type_name(&field["type"])?);
        }
        Some(FieldTypes(types))
    }

    /// Returns the first of a column's field ids that may have the column's type, and records the type. A measured numeric keeps its id until
    /// [`crate::as_published`] knows its type. Returns `None` if the column has no Iceberg type, or has used up its ids.
    pub fn assign(&mut self, column: &ColumnDef) -> Option<ColumnId> {
        let ty = type_name(&iceberg_type(column)?)?;
        if is_measured(column.ty) {
            return Some(column.id);
        }
        let multiples = std::iter::once(0).chain(MEASURED_IDS + 1..MULTIPLES_END);
        let mut ids = multiples.map(|multiple| column.id.0 + STRIDE * multiple);
        let id = ids.find(|id| self.0.get(id).is_none_or(|earlier| may_become(earlier, &ty)))?;
        self.0.insert(id, ty);
        Some(ColumnId(id))
    }

    /// Returns the fields that a schema lacks as the value of [`RETIRED_FIELDS`], or `None` if there are none.
    pub(crate) fn retired_in(&self, schema: &Value) -> Option<String> {
        let mut retired = self.0.clone();
        for id in schema["fields"].as_array().into_iter().flatten().filter_map(|field| field["id"].as_u64()) {
            retired.remove(&(id as u32));
        }
        (!retired.is_empty()).then(|| serde_json::json!(retired).to_string())
    }
}

/// Names a type of Iceberg's JSON without the ids of its elements: `int`, or `list of int`.
fn type_name(ty: &Value) -> Option<String> {
    match ty {
        Value::String(primitive) => Some(primitive.clone()),
        Value::Object(list) => Some(format!("list of {}", type_name(list.get("element")?)?)),
        _ => None,
    }
}

/// Whether Iceberg's format 2 lets a field of one type have the other in a later schema.
fn may_become(earlier: &str, later: &str) -> bool {
    if let Some((earlier, later)) = earlier.strip_prefix("list of ").zip(later.strip_prefix("list of ")) {
        return may_become(earlier, later);
    }
    match decimal(earlier).zip(decimal(later)) {
        Some(((precision, scale), (later_precision, later_scale))) => precision <= later_precision && scale == later_scale,
        None => earlier == later || matches!((earlier, later), ("int", "long") | ("float", "double")),
    }
}

/// Returns the precision and the scale of a decimal type.
fn decimal(ty: &str) -> Option<(u8, u8)> {
    let (precision, scale) = ty.strip_prefix("decimal(")?.strip_suffix(')')?.split_once(", ")?;
    precision.parse().ok().zip(scale.parse().ok())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use quire_types::{LogTime, Lsn, SqlType};

    use super::*;
    use crate::{Snapshot, schema, table_metadata};

    fn column(ty: SqlType) -> ColumnDef {
        ColumnDef::new(ColumnId(3), "c", ty)
    }

    #[test]
    fn only_a_promotion_keeps_the_field_id() {
        let decimal = |precision, scale| SqlType::Numeric { precision, scale };
        for (earlier, later, is_kept) in [
            (SqlType::Int2, SqlType::Int8, true),
            (SqlType::Int8, SqlType::Int4, false),
            (SqlType::Int4, SqlType::Text, false),
            (SqlType::Text, SqlType::Uuid, true),
            (SqlType::Date, SqlType::Timestamp, false),
            (SqlType::Float4.array(), SqlType::Float8.array(), true),
            (SqlType::Int4, SqlType::Int4.array(), false),
            (decimal(9, 2), decimal(12, 2), true),
            (decimal(12, 2), decimal(9, 2), false),
            (decimal(9, 2), decimal(12, 3), false),
        ] {
            let mut types = FieldTypes::default();
            assert_eq!(types.assign(&column(earlier)), Some(ColumnId(3)));
            assert_eq!(types.assign(&column(later)) == Some(ColumnId(3)), is_kept, "{earlier:?} to {later:?}");
        }
    }

    #[test]
    fn the_metadata_remembers_all_fields() {
        let mut types = FieldTypes::default();
        let fields = [SqlType::Int4.array(), SqlType::Text, SqlType::Date].map(|ty| {
            let id = types.assign(&column(ty)).expect("there are ids left");
            ColumnDef { id, ..column(ty) }
        });
        let current = Snapshot::new(Lsn(1), LogTime(1), "list".into(), Arc::new(schema(fields[2..].iter())), &[]).remembering(&types);
        assert_eq!(FieldTypes::of_metadata(table_metadata("t", &[], &current).as_bytes()), Some(types));
    }

    #[test]
    fn each_type_of_a_measured_numeric_has_a_reserved_id_of_its_own() {
        let scales = || (0..=38).map(Some).chain([None]);
        let ids = [false, true].into_iter().flat_map(|is_array| scales().map(move |scale| of_measured(ColumnId(3), is_array, scale).0));
        assert_eq!(ids.collect::<BTreeSet<_>>(), (1..=MEASURED_IDS).map(|multiple| 3 + STRIDE * multiple).collect());
    }
}
