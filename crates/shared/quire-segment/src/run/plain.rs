//! Plain runs: index runs over bare columns of all rows. They need no SQL evaluation, so the segment encoder builds them.

use arrow::array::ArrayRef;
use arrow::datatypes::DataType;
use quire_types::{ColumnDef, ColumnId, IndexForm, IndexKey, KeyPart, SqlType, TableDef};

use super::{EncodedRun, KeyOrder, RUN_ROWS_MIN, RunBuilder, RunId, has_direct_keys, one_column};
use crate::SegmentError;
use crate::strips::is_marked;

/// The definition of an index run (one index's sorted keys for one segment) over bare columns, which needs no SQL evaluation.
#[derive(Clone, Debug)]
pub struct PlainRun {
    /// The fingerprint of the index's key definition.
    pub id: RunId,
    /// The index's key columns with their sort orders.
    pub columns: Vec<(ColumnDef, KeyOrder)>,
}

impl PlainRun {
    /// Returns the key definition of an index over bare columns; `None` if its keys need SQL evaluation. Texts are in byte order regardless
    /// of collation.
    pub fn of(table: &TableDef, index: &IndexForm) -> Option<PlainRun> {
        if !index.method.is_ordered() || index.predicate.is_some() {
            return None;
        }
        let column = |key: &IndexKey| match &key.part {
            KeyPart::Column(id) => {
                table.column(*id).filter(|column| has_direct_keys(column.ty)).map(|column| (column.clone(), KeyOrder::of(key)))
            }
            KeyPart::Expression { .. } => None,
        };
        let columns: Vec<(ColumnDef, KeyOrder)> = index.keys.iter().map(column).collect::<Option<_>>()?;
        let part = |(column, order): &(ColumnDef, KeyOrder)| {
            format!("{} {} {} {}", column.id.0, stored_as(column.ty), order.descending, order.nulls_first)
        };
        Some(PlainRun { id: RunId::plain(&columns.iter().map(part).collect::<Vec<_>>().join(";")), columns })
    }

    /// Returns the key definition of the order of rows that are sorted by these columns, as far as a lookup can search that order.
    pub fn of_order(table: &TableDef, sorted_by: &[ColumnId]) -> Option<PlainRun> {
        let is_searched =
            |id: &&ColumnId| table.column(**id).is_some_and(|column| has_direct_keys(column.ty) && is_marked(&column.ty.arrow()));
        let searched: Vec<ColumnId> = sorted_by.iter().take_while(is_searched).copied().collect();
        PlainRun::of(table, &IndexForm::over(&searched)).filter(|_| !searched.is_empty())
    }

    /// Whether the keys are those of a unique constraint or index of the table.
    pub(crate) fn is_unique(&self, table: &TableDef) -> bool {
        table.unique_keys().any(|(_, _, key)| key.iter().eq(self.columns.iter().map(|(column, _)| &column.id)))
    }

    /// Returns the key definition of each of a table's indexes; `None` for an index whose keys need SQL evaluation.
    pub fn of_indexes(table: &TableDef) -> impl Iterator<Item = Option<PlainRun>> {
        table.indexes().map(move |(ordinal, _, columns)| match table.constraints[ordinal as usize].kind.index_form() {
            Some(index) => PlainRun::of(table, index),
            None => PlainRun::of(table, &IndexForm::over(columns)),
        })
    }

    /// Returns the indexes over bare columns whose sorted keys a segment of the table should store, given its size and its order.
    pub fn wanted(table: &TableDef, rows: u64, sorted_by: &[ColumnId]) -> Vec<PlainRun> {
        if rows < RUN_ROWS_MIN {
            return vec![];
        }
        let mut runs: Vec<PlainRun> = PlainRun::of_indexes(table).flatten().filter(|run| !run.is_clustered(sorted_by)).collect();
        runs.sort_by_key(|run| run.id);
        runs.dedup_by_key(|run| run.id);
        runs
    }

    /// Whether rows that are sorted by these columns are already in the order of the index's keys.
    pub fn is_clustered(&self, sorted_by: &[ColumnId]) -> bool {
        let agrees = |((column, order), id): (&(ColumnDef, KeyOrder), &ColumnId)| {
            column.id == *id && *order == KeyOrder::default() && is_marked(&column.ty.arrow())
        };
        self.columns.len() <= sorted_by.len() && self.columns.iter().zip(sorted_by).all(agrees)
    }

    /// Builds the index's sorted keys for a segment with these columns and values. A key column that the segment lacks was added later, and
    /// gets its missing value.
    pub fn encode(&self, columns: &[ColumnId], values: &[ArrayRef]) -> Result<EncodedRun, SegmentError> {
        let rows = values.first().map_or(0, |values| values.len());
        let part = |(column, order): &(ColumnDef, KeyOrder)| match columns.iter().position(|id| *id == column.id) {
            Some(at) => Ok((values[at].clone(), *order)),
            None => crate::missing_values(column, rows).map(|values| (values, *order)),
        };
        self.encode_parts(&self.columns.iter().map(part).collect::<Result<Vec<_>, SegmentError>>()?)
    }

    /// Builds the index's sorted keys from the values of each key column.
    pub(crate) fn encode_parts(&self, parts: &[(ArrayRef, KeyOrder)]) -> Result<EncodedRun, SegmentError> {
        let rows = parts.first().map_or(0, |(values, _)| values.len());
        if let [(column, order)] = parts
            && let Some(bytes) = one_column::encode(column.as_ref(), *order)
        {
            return Ok(EncodedRun { id: self.id, bytes });
        }
        let mut builder = RunBuilder::of_keys();
        builder.push_rows(parts, &(0..rows as u32).collect::<Vec<_>>())?;
        Ok(builder.finish(self.id))
    }
}

/// Returns a type's name for the fingerprint of an index's key definition. Omits what does not affect keys: widths, lengths, and the ids of
/// user-defined types, which branches renumber.
pub fn stored_as(ty: SqlType) -> String {
    match (ty, ty.arrow()) {
        (SqlType::Array(element), _) => format!("{}[]", stored_as(element.ty())),
        (SqlType::Composite(_), _) => "record".into(),
        (_, DataType::Int16 | DataType::Int32 | DataType::Int64) => "integer".into(),
        (_, DataType::Decimal128(_, scale)) => format!("decimal {scale}"),
        (_, DataType::Utf8View) if !ty.has_keys() => "text".into(),
        _ => ty.unbounded_name(),
    }
}
