//! The queries and changes for the rows whose foreign key has one of some values.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::compute::cast;
use arrow::record_batch::RecordBatch;
use quire_binder::tree::{Action, Assignments, Change, Column, Expr, ExprKind, Quantifier, Query, Relation};
use quire_binder::{Binder, Type, builtins};
use quire_types::{ColumnId, ReferentialAction, SqlType, TableDef};

use crate::dml::own_queries::{
    batch_of, binary, columns_of, exists, from_item, new_columns, numbered, numbered_rows, own_rows, select, stored_rows,
};
use crate::planner::statement_context::StatementContext;
use crate::table::unique_key::arrow_error;
use crate::transaction::ephemeral_relations::EphemeralRelation;
use crate::{SqlError, values};

/// So many keys are also listed as constants. For more, a scan of the referencing table costs less than a lookup of each.
const LISTED_MAX: usize = 1000;

/// Values of a foreign key that queries can read: the keys, what an update has made of them, and their numbers.
pub(super) struct StagedKeys {
    child: Arc<TableDef>,
    /// The foreign key's columns in the child.
    positions: Vec<usize>,
    keys: RecordBatch,
    types: Vec<Type>,
    rows: EphemeralRelation,
}

/// The staged keys beside the child's rows.
pub(super) struct JoinedKeys {
    pub(super) keys: Relation,
    number: Expr,
    pub(super) condition: Expr,
}

impl StatementContext {
    /// The keys have the types of the child's columns, or those of the referenced ones.
    pub(super) fn stage_keys(
        &self,
        child: &Arc<TableDef>,
        columns: &[ColumnId],
        keys: &RecordBatch,
        after: Option<&RecordBatch>,
    ) -> Result<StagedKeys, SqlError> {
        let positions: Vec<usize> = columns.iter().filter_map(|id| child.columns.iter().position(|column| column.id == *id)).collect();
        let (mut types, mut staged) = (vec![], vec![]);
        for ((field, array), position) in std::iter::once(keys).chain(after).flat_map(|rows| columns_of(rows).zip(&positions)) {
            // Values that are held as the child's are compared as the child's, so that its column needs no cast.
            let own = child.columns[*position].ty;
            let ty = if *array.data_type() == own.arrow() { own } else { SqlType::of_field(&field).unwrap_or(own) };
            types.push(Type::of(ty));
            staged.push((Arc::new(ty.field("key", true)), array));
        }
        let rows = self.stage(&numbered(&[batch_of(staged, keys.num_rows())?])?)?;
        Ok(StagedKeys { child: child.clone(), positions, keys: keys.clone(), types, rows })
    }
}

impl StagedKeys {
    pub(super) fn joined_with(&self, binder: &mut Binder<'_>, child: &Relation) -> Result<JoinedKeys, SqlError> {
        let columns = new_columns(binder, self.types.iter().copied());
        let ((keys, number), mut conditions) = (numbered_rows(binder, &self.rows, columns), vec![]);
        for (place, position) in self.positions.iter().enumerate() {
            let column = child.columns[*position].expr();
            conditions.push(binary(binder, column.clone(), "=", keys.columns[place].expr())?);
            conditions.extend(is_among(binder, column, self.child.columns[*position].ty, self.keys.column(place))?);
        }
        Ok(JoinedKeys { keys, number, condition: Expr::and(conditions) })
    }

    /// The query for the numbers of the keys that a row of the child references.
    pub(super) fn referenced(&self, binder: &mut Binder<'_>) -> Result<Query, SqlError> {
        let rows = stored_rows(binder, &self.child);
        let JoinedKeys { keys, number, condition } = self.joined_with(binder, &rows)?;
        let is_referenced = exists(binder, rows, condition);
        Ok(select(binder, vec![number], vec![keys], Some(is_referenced)))
    }

    /// CASCADE, SET NULL or SET DEFAULT as a change of the child.
    pub(super) fn action(&self, binder: &mut Binder<'_>, action: ReferentialAction) -> Result<Change, SqlError> {
        let target = own_rows(binder, &self.child);
        let JoinedKeys { keys, condition, .. } = self.joined_with(binder, &target)?;
        let columns = self.positions.iter().map(|position| &self.child.columns[*position]);
        let values: Vec<Expr> = match action {
            ReferentialAction::SetNull => columns.map(|column| Expr::null(Type::of(column.ty))).collect(),
            ReferentialAction::SetDefault => columns.map(|column| binder.default_or_null(column)).collect::<Result<_, _>>()?,
            // Deleted keys have no new values. New values are converted when they are stored.
            _ => keys.columns[self.positions.len()..self.types.len()].iter().map(Column::expr).collect(),
        };
        let action = match values.is_empty() {
            true => Action::Delete,
            false => Action::Update(Assignments { columns: self.positions.clone(), values, subqueries: vec![] }),
        };
        Ok(Change { from: vec![from_item(keys)], filter: Some(condition), next_id: binder.new_id(), ..Change::new(target, action) })
    }
}

/// `column IN (constants)`, by which a scan can look up rows. The join with the keys decides, so this condition may be absent.
fn is_among(binder: &mut Binder<'_>, column: Expr, held: SqlType, keys: &ArrayRef) -> Result<Option<Expr>, SqlError> {
    let is_listed = match held {
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Numeric { .. } => {
            keys.data_type().is_numeric() && !keys.data_type().is_floating()
        }
        SqlType::Text | SqlType::Varchar(_) | SqlType::Uuid | SqlType::Date | SqlType::Timestamp => *keys.data_type() == held.arrow(),
        _ => false,
    };
    if !is_listed || keys.len() > LISTED_MAX {
        return Ok(None);
    }
    let ExprKind::Operator(equal, mut operands) = binary(binder, column.clone(), "=", column)?.kind else { return Ok(None) };
    // A key that the column's type cannot hold becomes NULL. No row references it.
    let (keys, ty) = (cast(keys, &held.arrow()).map_err(arrow_error)?, equal.operands[1]);
    let (mut seen, mut constants) = (HashSet::new(), vec![]);
    for row in (0..keys.len()).filter(|row| keys.is_valid(*row)) {
        let mut bytes = vec![];
        values::write_text(&keys, row, held, &mut bytes);
        let text = String::from_utf8_lossy(&bytes).into_owned();
        if seen.insert(bytes) {
            let integer = text.parse::<i64>().ok().filter(|_| ty.is_integer());
            constants.push(integer.map_or_else(|| Expr::text(&text, ty), |integer| Expr::integer(integer, ty)));
        }
    }
    let Some(array) = builtins::type_info(ty.oid).and_then(|info| info.array).filter(|_| !constants.is_empty()) else { return Ok(None) };
    let operands = Box::new([operands[0].take(), Expr::new(ExprKind::Array(constants), array)]);
    Ok(Some(Expr::new(ExprKind::Quantified(equal, Quantifier::Any, operands), Type::BOOL)))
}
