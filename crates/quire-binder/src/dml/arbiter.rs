//! Finds the constraint or unique index that decides which rows conflict in ON CONFLICT.

use std::cmp::Ordering;
use std::sync::Arc;

use quire_error::sqlstate;
use quire_types::{IndexForm, KeyPart, Rights, RoleId, SqlType, TableDef, TableId};

use crate::leniency::Leniency;
use crate::tree::walk::NodeMut;
use crate::tree::{Action, CallForm, CastContext, Change, Column, ConflictTarget, Constant, Expr, ExprKind, Quantifier, Relation, Test};
use crate::{Binder, Clause, Result, SqlError, Type};

/// The keys and the predicate of an index, over a relation's columns.
pub struct BoundIndex {
    pub keys: Vec<Expr>,
    pub predicate: Option<Expr>,
}

impl Binder<'_> {
    /// Sets the arbiter, and says whether the statement names one.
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

    /// [`Self::infer_index`] for each partition. A partition without such an index is left out.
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

    /// The first unique index that has just these keys, and all the rows of which the predicate is true.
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

    /// Binds an index of a table over a relation that begins with the table's columns. The keys have their stored types.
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

impl Expr {
    /// Whether this expression of a statement computes what a key of an index does.
    pub fn matches_key(&self, key: &Expr) -> bool {
        self.ty.is(key.ty) && is_same(self, key)
    }

    /// Whether `wanted` is certainly true wherever this condition is.
    pub fn implies(&self, wanted: &Expr) -> bool {
        implies(self, wanted)
    }
}

/// Whether two expressions are the same, whoever wrote their casts. A stored text spells out casts that a statement leaves to the binder.
fn is_same(one: &Expr, other: &Expr) -> bool {
    normalized(one).is_same(&normalized(other))
}

fn normalized(expr: &Expr) -> Expr {
    let mut expr = expr.without_implicit_casts().clone();
    expr.walk_mut(&mut |node| {
        let NodeMut::Expr(expr) = node else { return true };
        while let ExprKind::Collate(value, _) = &mut expr.kind {
            *expr = value.take();
        }
        match &mut expr.kind {
            ExprKind::Cast(value, _) if value.as_constant().is_some() && is_relabeled(value.ty, expr.ty) => expr.kind = value.take().kind,
            ExprKind::Cast(_, context) => *context = CastContext::Explicit,
            ExprKind::Call(call) => call.form = CallForm::default(),
            _ => {}
        }
        true
    });
    expr
}

fn is_relabeled(from: Type, to: Type) -> bool {
    from.is_integer() && to.is_integer() || [from, to].iter().all(|ty| matches!(*ty, Type::TEXT | Type::VARCHAR))
}

/// Whether `wanted` is certainly true wherever `given` is.
#[recursive::recursive]
fn implies(given: &Expr, wanted: &Expr) -> bool {
    match (&given.kind, &wanted.kind) {
        (_, ExprKind::And(all)) => all.iter().all(|wanted| implies(given, wanted)),
        (ExprKind::Or(any), _) => any.iter().all(|given| implies(given, wanted)),
        (ExprKind::And(all), _) if all.iter().any(|given| implies(given, wanted)) => true,
        (_, ExprKind::Or(any)) => any.iter().any(|wanted| implies(given, wanted)),
        _ => term_implies(given, wanted),
    }
}

fn term_implies(given: &Expr, wanted: &Expr) -> bool {
    let ((tested, truth), (wanted_tested, wanted_truth)) = (as_test(given), as_test(wanted));
    if truth == wanted_truth && is_same(tested, wanted_tested) {
        return true;
    }
    if let ExprKind::Is(value, Test::NotNull) = &wanted.kind {
        return match &given.kind {
            _ if is_same(tested, value) => true,
            ExprKind::Operator(operator, operands) => operator.function.is_strict && operands.iter().any(|operand| is_same(operand, value)),
            ExprKind::Quantified(_, Quantifier::Any, operands) => is_same(&operands[0], value),
            _ => false,
        };
    }
    let (Some((compared, given, value)), Some((wanted_compared, wanted, limit))) = (comparison(given), comparison(wanted)) else {
        return false;
    };
    let follows = match value.cmp(&limit) {
        Ordering::Equal => given.iter().all(|order| wanted.contains(order)),
        side => wanted.contains(&side) && !given.contains(&side.reverse()),
    };
    follows && is_same(compared, wanted_compared)
}

/// The boolean that a condition tests, and the value that passes: `active = true` and `active IS TRUE` pass where `active` does.
fn as_test(condition: &Expr) -> (&Expr, bool) {
    match &condition.kind {
        ExprKind::Is(value, Test::True) => (value, true),
        ExprKind::Is(value, Test::False) | ExprKind::Not(value) => (value, false),
        ExprKind::Operator(operator, operands) if operator.name == "=" => match operands[1].as_constant() {
            Some(Constant::Boolean(truth)) => (&operands[0], *truth),
            _ => (condition, true),
        },
        _ => (condition, true),
    }
}

/// A comparison with an integer: the compared value, the orders that pass, and the integer.
fn comparison(condition: &Expr) -> Option<(&Expr, &'static [Ordering], i64)> {
    use Ordering::{Equal, Greater, Less};
    let ExprKind::Operator(operator, operands) = &condition.kind else { return None };
    let orders: &[Ordering] = match operator.name {
        "=" => &[Equal],
        "<>" => &[Less, Greater],
        "<" => &[Less],
        "<=" => &[Less, Equal],
        ">" => &[Greater],
        ">=" => &[Greater, Equal],
        _ => return None,
    };
    let Constant::Integer(limit) = operands[1].without_implicit_casts().as_constant()? else { return None };
    Some((&operands[0], orders, *limit))
}
