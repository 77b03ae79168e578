//! Builds the queries and changes for the rows that reference given foreign key values.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::compute::cast;
use arrow::record_batch::RecordBatch;
use quire_binder::tree::{Action, Assignments, Change, Expr, ExprKind, Quantifier, Query, Relation, Source};
use quire_binder::{Binder, Type, builtins};
use quire_table::indexes::unique_key::arrow_error;
use quire_types::{Catalog, Collation, ColumnId, ConstraintKind, ReferentialAction, SqlType, TableDef};

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::dml::batches::changed_rows::row_ids;
use crate::dml::own_queries::{
    batch_of, binary, columns_of, compose, equality_key, exists, from_item, new_columns, numbered, numbered_rows, own_rows, redirecting,
    select, stage, stored_rows,
};
use crate::dml::rules::foreign_key::KeyAction;
use crate::dml::table_cache::prepared_for;
use crate::dml::write_context::WriteContext;
use crate::planner::statement_context::StatementContext;
use crate::program::prepared_query::{Inputs, PreparedQuery, STAGED};
use crate::transaction::ephemeral_relations::EphemeralRelation;
use crate::transaction::state::Transaction;

/// The most foreign key values that the query for referencing rows also lists as constants, so that each can be looked up. For more,
/// scanning the referencing table is cheaper.
const LISTED_MAX: usize = 1000;

/// The most foreign key values for which the search for referencing rows, or a referential action, uses a cached prepared statement.
pub(super) const PREPARED_KEYS_MAX: usize = 64;

/// Foreign key values as an in-memory relation for queries. Each row has a key, its new value after an update, and a row number.
pub(crate) struct StagedKeys {
    pub(super) child: Arc<TableDef>,
    /// The positions of the foreign key's columns in the referencing table.
    positions: Vec<usize>,
    /// The nondeterministic collations of the referenced columns, which decide whether keys are equal.
    collations: Vec<Option<Collation>>,
    /// The foreign key values, if the query for referencing rows should also list them as constants.
    pub(super) listed: Option<RecordBatch>,
    types: Vec<Type>,
    pub(super) batches: Vec<RecordBatch>,
    pub(super) rows: EphemeralRelation,
}

/// A relation of staged foreign key values, with the condition that joins it to the referencing table.
pub(crate) struct JoinedKeys {
    pub(crate) keys: Relation,
    number: Expr,
    pub(crate) condition: Expr,
}

/// Stores foreign key values as an in-memory relation for queries on `child`. The keys may have the types of the referencing or of the
/// referenced columns.
pub(super) fn stage_keys(
    cx: &StatementContext,
    child: &Arc<TableDef>,
    columns: &[ColumnId],
    keys: &RecordBatch,
    after: Option<&RecordBatch>,
) -> Result<StagedKeys, SqlError> {
    let positions: Vec<usize> = columns.iter().filter_map(|id| child.columns.iter().position(|column| column.id == *id)).collect();
    let (mut types, mut staged) = (vec![], vec![]);
    for ((field, array), position) in std::iter::once(keys).chain(after).flat_map(|rows| columns_of(rows).zip(&positions)) {
        // Values with the storage type of the child's column are compared in that column's type, so that the column needs no cast.
        // Where one side is a `bpchar`, the keys' type decides whether trailing blanks count.
        let own = child.columns[*position].ty;
        let given = SqlType::of_field(&field).unwrap_or(own);
        let ty = if *array.data_type() == own.arrow() && own.has_blanks() == given.has_blanks() { own } else { given };
        types.push(Type::of(ty));
        staged.push((Arc::new(ty.field("key", true)), array));
    }
    let batches = numbered(&[batch_of(staged, keys.num_rows())?])?;
    let collations = referenced_collations(&cx.cell.catalog(), child, columns);
    Ok(StagedKeys { child: child.clone(), positions, collations, listed: Some(keys.clone()), types, rows: stage(cx, &batches)?, batches })
}

/// Returns the position of one of the foreign key values that a row of the referencing table references, if there is any.
pub(super) async fn first_referenced(cx: &mut WriteContext, mut keys: StagedKeys) -> Result<Option<usize>, SqlError> {
    if let Some(listed) = keys.listed.take_if(|listed| listed.num_rows() <= PREPARED_KEYS_MAX) {
        let query = prepared_for(
            cx,
            &keys.child,
            |cached| &mut cached.key_queries,
            &keys.shape(),
            || {
                let mut query = compose(cx, |binder| keys.referenced(binder))?;
                query.walk_mut(&mut redirecting(&Source::Ephemeral(keys.rows.number), &Source::Ephemeral(STAGED)));
                Ok(PreparedQuery::new(cx, query))
            },
        )?;
        let mut reading = Transaction::reading(&cx.cell.get());
        if let Some(found) =
            query.try_values(cx, &mut reading, Inputs { parameters: &[], rows_max: Some(1), staged: &[&keys.batches] }).await?
        {
            return Ok(found.values().first().and_then(RowValue::as_int).map(|number| number as usize));
        }
        keys.listed = Some(listed);
    }
    let query = compose(cx, |binder| keys.referenced(binder))?;
    Ok(Box::pin(cx.first_row(query)).await?.map(|found| row_ids(&found, 0)[0] as usize))
}

impl StagedKeys {
    /// Returns the cache key of a prepared query for the rows that reference these foreign key values: everything the query depends on
    /// besides the referencing table's definition.
    pub(super) fn shape(&self) -> String {
        format!("{:?} {:?} {:?}", self.positions, self.types, self.collations)
    }

    pub(super) fn joined_with(&self, binder: &mut Binder<'_>, child: &Relation) -> Result<JoinedKeys, SqlError> {
        let columns = new_columns(binder, self.types.iter().copied());
        let ((keys, number), mut conditions) = (numbered_rows(binder, &self.rows, columns), vec![]);
        for (place, position) in self.positions.iter().enumerate() {
            let mut column = child.columns[*position].expr();
            let ignores_blanks = matches!(self.types[place], Type::BPCHAR | Type::BPCHAR_ARRAY);
            if ignores_blanks || self.child.columns[*position].ty.has_blanks() {
                column = binder.cast(column, self.types[place].plain())?;
            }
            let (def, collation) = (&self.child.columns[*position], self.collations.get(place).and_then(Option::as_ref));
            let [own, key] = [column.clone(), keys.columns[place].expr()].map(|value| equality_key(binder, value, collation));
            conditions.push(binary(binder, own, "=", key)?);

            if let Some(listed) = self.listed.as_ref().filter(|_| collation.is_none() && !ignores_blanks) {
                conditions.extend(is_among(binder, column, def.ty, listed.column(place))?);
            }
        }
        Ok(JoinedKeys { keys, number, condition: Expr::and(conditions) })
    }

    /// Builds the query for the positions of those foreign key values that a row of the referencing table references.
    pub(crate) fn referenced(&self, binder: &mut Binder<'_>) -> Result<Query, SqlError> {
        let rows = stored_rows(binder, &self.child);
        let JoinedKeys { keys, number, condition } = self.joined_with(binder, &rows)?;
        let is_referenced = exists(binder, rows, condition);
        Ok(select(binder, vec![number], vec![keys], Some(is_referenced)))
    }

    /// Builds the UPDATE or DELETE of the referencing table that implements CASCADE, SET NULL or SET DEFAULT.
    pub(super) fn action(&self, binder: &mut Binder<'_>, action: &KeyAction) -> Result<Change, SqlError> {
        let target = own_rows(binder, &self.child);
        let JoinedKeys { keys, condition, .. } = self.joined_with(binder, &target)?;
        let set: Vec<usize> =
            self.positions.iter().copied().filter(|position| action.set.contains(&self.child.columns[*position].id)).collect();
        let (columns, catalog) = (set.iter().map(|position| &self.child.columns[*position]), binder.catalog());
        let values: Vec<Expr> = match action.kind {
            ReferentialAction::SetNull => columns.map(|column| Expr::null(Type::of(column.ty))).collect(),
            ReferentialAction::SetDefault => columns.map(|column| binder.default_or_null(column)).collect::<Result<_, _>>()?,
            // Deleted keys have no new values.
            _ => {
                let new = keys.columns[self.positions.len()..self.types.len()].iter().zip(columns);
                new.map(|(key, column)| binder.assign(key.expr(), Type::of_column(column, catalog), &column.name))
                    .collect::<Result<_, _>>()?
            }
        };
        let action = match values.is_empty() {
            true => Action::Delete,
            false => Action::Update(Assignments { columns: set, values, subqueries: vec![] }),
        };
        Ok(Change { from: vec![from_item(keys)], filter: Some(condition), next_id: binder.new_id(), ..Change::new(target, action) })
    }
}

/// Builds `column IN (constants)`, by which a scan can look up rows. The join with the keys decides the result, so returning `None` is
/// always correct.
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
        quire_values::write_text(&keys, row, held, &mut bytes);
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

/// Returns the nondeterministic collation of each column that the foreign key over `key` references. Empty if the referenced table has no
/// such collation.
fn referenced_collations(catalog: &Catalog, child: &TableDef, key: &[ColumnId]) -> Vec<Option<Collation>> {
    let of_constraint = |kind: &ConstraintKind| {
        let ConstraintKind::ForeignKey { columns, references, referenced, .. } = kind else { return None };
        let parent =
            catalog.tables.get(references).filter(|parent| columns == key && parent.collations().any(|own| !own.is_deterministic))?;
        Some(referenced.iter().map(|id| parent.column(*id)?.equality_collation().cloned()).collect())
    };
    child.constraints.iter().find_map(|constraint| of_constraint(&constraint.kind)).unwrap_or_default()
}
