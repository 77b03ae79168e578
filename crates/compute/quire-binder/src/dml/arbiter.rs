//! Finds the constraint or unique index that decides which rows conflict in ON CONFLICT.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_types::{IndexForm, KeyPart, Rights, RoleId, SqlType, TableDef, TableId};

use crate::leniency::Leniency;
use crate::tree::implication::{implies, is_same};
use crate::tree::{Action, Change, Column, ConflictTarget, Expr, Relation};
use crate::{Binder, Clause, Result, SqlError};

/// The key expressions and the predicate of an index, bound over a relation's columns.
pub struct BoundIndex {
    pub keys: Vec<Expr>,
    pub predicate: Option<Expr>,
}

impl Binder<'_> {
    /// Finds the unique index or constraint that ON CONFLICT targets, and stores it in the bound INSERT. Returns whether the statement
    /// names a target.
    pub(super) fn find_arbiter(&mut self, change: &mut Change, role: Option<RoleId>) -> Result<bool> {
        let table = change.table();
        let Action::Insert(_, Some(conflict)) = &mut change.action else { return Ok(false) };
        conflict.arbiter = Some(match &conflict.target {
            ConflictTarget::Any => return Ok(false),
            ConflictTarget::Index { keys, predicate } => match self.infer_index(&table, &change.target, keys, predicate.as_ref()) {
                Err(error)
                    if error.code == sqlstate::INVALID_COLUMN_REFERENCE
                        && table.is_partitioned()
                        && self.allows(Leniency::PartitionArbiter) =>
                {
                    let found = self.partition_arbiters(&table, &change.target, keys, predicate.as_ref())?;
                    conflict.partition_arbiters = Some(found).filter(|found| !found.is_empty()).ok_or(error)?;
                    return Ok(true);
                }
                inferred => inferred?,
            },
            ConflictTarget::Constraint(name) => {
                let Some(ordinal) = table.constraints.iter().position(|def| def.name == *name && def.is_constraint()) else {
                    return Err(SqlError::new(
                        sqlstate::UNDEFINED_OBJECT,
                        format!("constraint \"{name}\" for table \"{}\" does not exist", table.name),
                    ));
                };
                let kind = &table.constraints[ordinal].kind;
                let columns = kind.index_columns().ok_or_else(|| {
                    SqlError::new(sqlstate::WRONG_OBJECT_TYPE, "constraint in ON CONFLICT clause has no associated index")
                })?;
                if conflict.update.is_some() && kind.exclusion().is_some() {
                    return Err(SqlError::new(
                        sqlstate::WRONG_OBJECT_TYPE,
                        "ON CONFLICT DO UPDATE not supported with exclusion constraints",
                    ));
                }
                self.require_on_columns(role, table.id, Rights::SELECT, columns.to_vec());
                ordinal
            }
        });
        Ok(true)
    }

    /// Infers the ON CONFLICT arbiter index of each partition. A partition without a matching index is omitted.
    fn partition_arbiters(
        &mut self,
        table: &Arc<TableDef>,
        target: &Relation,
        keys: &[Expr],
        predicate: Option<&Expr>,
    ) -> Result<Vec<(TableId, usize)>> {
        let mut found = vec![];
        for part in self.catalog.with_rows(table) {
            let columns = part.columns.iter().filter_map(|own| Some(target.columns[table.column_index(&own.name)?].clone())).collect();
            match self.infer_index(&part, &Relation { columns, ..target.clone() }, keys, predicate) {
                Err(error) if error.code == sqlstate::INVALID_COLUMN_REFERENCE => {}
                inferred => found.push((part.id, inferred?)),
            }
        }
        Ok(found)
    }

    /// Returns the position, among a table's constraints, of the first unique index that has exactly these keys and covers all rows that
    /// satisfy the predicate.
    fn infer_index(&mut self, table: &Arc<TableDef>, target: &Relation, keys: &[Expr], predicate: Option<&Expr>) -> Result<usize> {
        // The expressions of indexes are compared with their collations applied.
        let (mut keys, mut predicate) = (keys.to_vec(), predicate.cloned());
        keys.iter_mut().chain(&mut predicate).try_for_each(|given| self.apply_collations(given).map(drop))?;
        let (keys, predicate) = (&keys[..], predicate.as_ref());
        let has_all = |these: &[Expr], those: &[Expr]| those.iter().all(|one| these.iter().any(|other| is_same(one, other)));
        for (ordinal, constraint) in table.constraints.iter().enumerate() {
            let over_columns = constraint.kind.unique_columns().map(IndexForm::over);
            let Some(form) = constraint.kind.unique_form().or(over_columns.as_ref()) else { continue };
            let index = self.index_with(table, form, target, |binder, sql, _| binder.stored_expression(sql, Clause::IndexExpression))?;
            let has_rows = index.predicate.is_none_or(|own| predicate.is_some_and(|given| implies(given, &own)));
            if has_rows && has_all(&index.keys, keys) && has_all(keys, &index.keys) {
                return Ok(ordinal);
            }
        }
        Err(SqlError::new(
            sqlstate::INVALID_COLUMN_REFERENCE,
            "there is no unique or exclusion constraint matching the ON CONFLICT specification",
        ))
    }

    /// Binds the keys and predicate of a table's index over a relation that begins with the table's columns. The keys have the types that
    /// the catalog records for them.
    pub fn index_over(&mut self, table: &Arc<TableDef>, form: &IndexForm, rows: &Relation) -> Result<BoundIndex> {
        self.index_with(table, form, rows, Self::stored_key)
    }

    fn index_with(
        &mut self,
        table: &Arc<TableDef>,
        form: &IndexForm,
        rows: &Relation,
        bind_key: fn(&mut Self, &str, SqlType) -> Result<Expr>,
    ) -> Result<BoundIndex> {
        let mut bind = |sql: &str, key_type: Option<SqlType>| {
            self.within_definition(&[], None, |binder| {
                let values = binder.add_table(table, None).replaced_by(rows.columns.iter().map(Column::expr).collect());
                let bound = match key_type {
                    Some(ty) => bind_key(binder, sql, ty)?,
                    None => binder.stored_condition(sql, Clause::IndexPredicate)?,
                };
                Ok(bound.with_columns(&values))
            })
        };
        let mut keys = vec![];
        for key in &form.keys {
            keys.push(match &key.part {
                KeyPart::Expression { sql, ty } => bind(sql, Some(*ty))?,
                KeyPart::Column(id) => {
                    let position = table.columns.iter().position(|column| column.id == *id);
                    rows.columns[position.ok_or_else(|| SqlError::internal("an index has a column that is gone"))?].expr()
                }
            });
        }
        Ok(BoundIndex { keys, predicate: form.predicate.as_deref().map(|sql| bind(sql, None)).transpose()? })
    }
}
