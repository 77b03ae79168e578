//! Views whose rows follow from counts and exact sums that they do not show, such as those with `avg` or HAVING.
//!
//! The node keeps rows of the same form as the terms: the group's keys, the scales, a sign, and the parts, which are counts and sums. The
//! sum of `numeric` values has the largest scale among them. So values of varying scale are summed apart for each scale, and a group may
//! have several kept rows.

use std::collections::HashMap;

use quire_binder::compose::{binary, case, from_item, query_of};
use quire_binder::tree::{Aggregate, Call, Column, Expr, ExprKind, Function, Grouping, Id, Query, Relation, Select};
use quire_binder::{Binder, Result, Type, builtins};
use quire_types::Catalog;

use crate::building::{count_of, grouped, new_grouping, numeric_zero, or_zero, staged_rows, sum_of};
use crate::joins::{JoinedTable, has_one_form};
use crate::sums::{has_fixed_scale, is_exact, is_never_null, is_plain};

/// The counts and sums that a node keeps for a view.
pub struct KeptSums {
    /// The grouping keys and the columns that they determine.
    keys: Vec<(Id, Expr)>,
    /// The scales of the summed values that have no fixed one.
    scales: Vec<Expr>,
    /// The counts and sums. The first is `count(*)`.
    pub(crate) parts: Vec<Aggregate>,
    /// Each aggregate of the query, with its id and type.
    formulas: Vec<(Id, Type, Formula)>,
}

/// How an aggregate follows from the parts, which are named by their indexes.
enum Formula {
    Count(usize),
    Sum { sum: usize, count: usize },
    Average { sum: usize, count: usize },
}

impl KeptSums {
    /// The error says why the groups do not follow from counts and sums.
    pub(crate) fn of(grouping: &Grouping, tables: &[JoinedTable], catalog: &Catalog) -> std::result::Result<KeptSums, &'static str> {
        if !grouping.determined.iter().all(|(_, column)| has_one_form(column.ty, catalog)) {
            return Err("a column that the GROUP BY keys determine has a type whose equal values may differ");
        }
        let keys = grouping.keys.iter().chain(&grouping.determined).cloned().collect();
        let mut sums = KeptSums { keys, scales: vec![], parts: vec![count_of(None)], formulas: vec![] };
        for (id, aggregate) in &grouping.aggregates {
            let formula = match aggregate.call.args.as_slice() {
                args if is_plain(aggregate, "count") => Formula::Count(sums.add_count(args.first(), aggregate, tables)),
                [value] if is_plain(aggregate, "sum") || is_plain(aggregate, "avg") => {
                    if !is_exact(value.ty) {
                        return Err("a sum or an average is not of integers or numeric");
                    }
                    let sum = sums.add_sum(value, aggregate);
                    let count = sums.add_count(Some(value), aggregate, tables);
                    if is_plain(aggregate, "sum") { Formula::Sum { sum, count } } else { Formula::Average { sum, count } }
                }
                _ => return Err("an aggregate has DISTINCT, or is not count, sum or avg"),
            };
            sums.formulas.push((*id, aggregate.ty, formula));
        }
        Ok(sums)
    }

    /// Returns the number of leading columns that identify the group of a kept row or of a term.
    pub fn group_width(&self) -> usize {
        self.keys.len()
    }

    /// Whether each group has one kept row, and exists only while it has one.
    pub(crate) fn has_one_row_a_group(&self) -> bool {
        self.scales.is_empty() && !self.keys.is_empty()
    }

    fn add_count(&mut self, value: Option<&Expr>, of: &Aggregate, tables: &[JoinedTable]) -> usize {
        let value = value.filter(|value| !is_never_null(value, tables));
        self.add_part(Aggregate { filter: of.filter.clone(), ..count_of(value.cloned()) })
    }

    fn add_sum(&mut self, value: &Expr, of: &Aggregate) -> usize {
        if !has_fixed_scale(value) {
            let function = builtins::function("scale", &[Type::NUMERIC]).expect("scale is built in");
            let mut scale = Expr::new(ExprKind::Call(Box::new(Call::new(Function::Builtin(function), vec![value.clone()]))), Type::INT4);
            if let Some(filter) = &of.filter {
                scale = case(vec![[filter.clone(), scale]], Type::INT4);
            }
            if !self.row_keys().contains(&scale) {
                self.scales.push(scale);
            }
        }
        self.add_part(Aggregate { filter: of.filter.clone(), ..sum_of(value.clone()) })
    }

    fn add_part(&mut self, part: Aggregate) -> usize {
        if let Some(at) = self.parts.iter().position(|known| *known == part) {
            return at;
        }
        self.parts.push(part);
        self.parts.len() - 1
    }

    /// Returns the values that identify a kept row.
    pub(crate) fn row_keys(&self) -> Vec<Expr> {
        self.keys.iter().map(|(_, key)| key).chain(&self.scales).cloned().collect()
    }

    fn sign_column(&self) -> usize {
        self.keys.len() + self.scales.len()
    }

    /// Creates a relation over kept rows or terms.
    fn staged(&self, binder: &mut Binder<'_>, number: u64) -> Relation {
        let keys = self.row_keys().into_iter().map(|key| key.ty);
        staged_rows(binder, number, keys.chain([Type::INT8]).chain(self.parts.iter().map(|part| part.ty)).collect())
    }

    /// Builds the query of [`Step::AllSums`](crate::Step::AllSums).
    pub(crate) fn all(&self, binder: &mut Binder<'_>, view: &Select) -> Query {
        let grouping = new_grouping(binder, self.row_keys(), self.parts.clone());
        let mut all = grouped(view.from.clone(), view.filter.clone(), grouping);
        all.targets.insert(self.sign_column(), Expr::integer(1, Type::INT8));
        query_of(binder, all)
    }

    /// Builds the query of [`Step::MergedSums`](crate::Step::MergedSums).
    pub(crate) fn merged(&self, binder: &mut Binder<'_>, staged: u64) -> Result<Query> {
        let rows = self.staged(binder, staged);
        let (keys, signed_parts) = rows.columns.split_at(self.sign_column());
        let mut totals = vec![];
        for part in &signed_parts[1..] {
            totals.push(sum_of(binary(binder, part.expr(), "*", signed_parts[0].expr())?));
        }
        let grouping = new_grouping(binder, keys.iter().map(Column::expr).collect(), totals);
        let mut merged = grouped(vec![from_item(rows)], None, grouping);
        let totals = merged.targets.split_off(self.sign_column());
        let zero = numeric_zero(binder)?;
        merged.having = Some(binary(binder, totals[0].clone(), "<>", zero)?);
        merged.targets.push(Expr::integer(1, Type::INT8));
        let mut is_nan = vec![];
        for (total, part) in totals.into_iter().zip(&self.parts) {
            if part.ty.is(Type::NUMERIC) {
                is_nan.push(binary(binder, total.clone(), "=", Expr::text("NaN", Type::NUMERIC))?);
            }
            merged.targets.push(binder.cast(total, part.ty)?);
        }
        merged.targets.push(Expr::or(is_nan));
        Ok(query_of(binder, merged))
    }

    /// Builds the query of [`Step::RowsOfSums`](crate::Step::RowsOfSums).
    pub(crate) fn view_rows(&self, binder: &mut Binder<'_>, view: &Select, staged: u64) -> Result<Query> {
        let rows = self.staged(binder, staged);
        let parts = rows.columns[self.sign_column() + 1..].iter().map(Column::expr);
        let keys = self.keys.iter().zip(&rows.columns).map(|((id, _), column)| (*id, column.expr()));
        let mut values = HashMap::new();
        let mut select = Select::default();
        let totals: Vec<Expr> = if self.has_one_row_a_group() {
            values.extend(keys);
            parts.map(|part| binder.cast(part, Type::NUMERIC)).collect::<Result<_>>()?
        } else {
            let grouping = select.grouping.insert(new_grouping(binder, vec![], parts.map(sum_of).collect()));
            // The keys keep their ids, by which the view's targets read them.
            grouping.keys = keys.collect();
            grouping.aggregates.iter().map(|(id, total)| Expr::column(*id, total.ty)).collect()
        };
        for (id, ty, formula) in &self.formulas {
            values.insert(*id, formula.value(binder, &totals, *ty)?);
        }
        let condition = if select.grouping.is_some() { &mut select.having } else { &mut select.filter };
        *condition = view.having.as_ref().map(|having| having.with_columns(&values));
        select.targets = view.targets.iter().map(|target| target.with_columns(&values)).collect();
        select.from = vec![from_item(rows)];
        Ok(query_of(binder, select))
    }
}

impl Formula {
    /// Builds the aggregate's value of type `ty` from the `numeric` totals of the parts.
    fn value(&self, binder: &mut Binder<'_>, totals: &[Expr], ty: Type) -> Result<Expr> {
        let (value, count) = match *self {
            Formula::Count(count) => {
                let count = or_zero(binder, totals[count].clone())?;
                return binder.cast(count, ty);
            }
            Formula::Sum { sum, count } => (binder.cast(totals[sum].clone(), ty)?, count),
            Formula::Average { sum, count } => (binary(binder, totals[sum].clone(), "/", totals[count].clone())?, count),
        };
        let zero = numeric_zero(binder)?;
        Ok(case(vec![[binary(binder, totals[count].clone(), ">", zero)?, value]], ty))
    }
}
