//! Views that show every count and sum that they need, so that changes are added to their rows.

use std::collections::HashMap;
use std::sync::Arc;

use quire_binder::compose::{binary, case, derived, exists, from_item, query_of, select, stored_rows};
use quire_binder::tree::{Column, Expr, FromItem, Grouping, HiddenColumn, Id, Join, JoinKind, Query, Relation, Select};
use quire_binder::{Binder, Result, Type};
use quire_types::TableDef;

use crate::building::{grouped, matching, new_grouping, numeric_zero, or_zero, staged_rows, sum_of};
use crate::joins::JoinedTable;
use crate::sums::{column_showing, has_fixed_scale, is_never_null, is_plain};

/// The number of columns that [`Step::AddedSums`](crate::Step::AddedSums) returns before those of the view.
pub const LEADING_COLUMNS: usize = 3;

/// The aggregates of a view that has only keys, counts and exact sums. All indexes of aggregates are into [`Grouping::aggregates`].
pub struct ShownSums {
    /// The index of `count(*)`.
    rows: usize,
    /// For each aggregate, the index of the view's column that shows it.
    columns: Vec<usize>,
    /// For each sum, the index of the count that is zero when the sum is NULL. `None` for a count.
    counts: Vec<Option<usize>>,
}

/// A view's query and table, and the terms of a refresh.
pub(crate) struct Addition<'a> {
    pub(crate) select: &'a Select,
    pub(crate) grouping: Grouping,
    pub(crate) key_columns: &'a [usize],
    pub(crate) table: &'a Arc<TableDef>,
    /// The number under which the query reads the terms.
    pub(crate) staged: u64,
    /// For each grouping key, whether it is NULL in any of the terms.
    pub(crate) has_nulls: &'a [bool],
}

impl ShownSums {
    pub(crate) fn of(select: &Select, grouping: &Grouping, tables: &[JoinedTable]) -> Option<ShownSums> {
        let Grouping { determined, aggregates, .. } = grouping;
        if select.having.is_some() || !determined.is_empty() || select.targets.iter().any(|target| target.as_column().is_none()) {
            return None;
        }
        let count_of = |args: &[Expr], filter: Option<&Expr>| {
            aggregates.iter().position(|(_, other)| is_plain(other, "count") && other.call.args == args && other.filter.as_ref() == filter)
        };
        let mut sums = ShownSums { rows: count_of(&[], None)?, columns: vec![], counts: vec![] };
        for (id, aggregate) in aggregates {
            sums.columns.push(column_showing(select, *id)?);
            sums.counts.push(match aggregate.call.args.as_slice() {
                _ if is_plain(aggregate, "count") => None,
                [value] if is_plain(aggregate, "sum") && has_fixed_scale(value) => {
                    let filter = aggregate.filter.as_ref();
                    let of_rows = if is_never_null(value, tables) { count_of(&[], filter) } else { None };
                    Some(of_rows.or_else(|| count_of(&aggregate.call.args, filter))?)
                }
                _ => return None,
            });
        }
        Some(sums)
    }

    /// Builds the query of [`Step::AddedSums`](crate::Step::AddedSums).
    pub(crate) fn added(&self, binder: &mut Binder<'_>, addition: &Addition<'_>) -> Result<Query> {
        let groups = addition.changed_groups(binder)?;
        let stored = addition.touched_rows(binder)?;
        let (keys, differences) = groups.columns.split_at(addition.key_columns.len());
        let zero = numeric_zero(binder)?;
        let mut totals = vec![];
        let mut differs = vec![];
        let mut is_nan = vec![];
        for (difference, at) in differences.iter().zip(&self.columns) {
            let old = binder.cast(stored.columns[*at].expr(), Type::NUMERIC)?;
            let old = or_zero(binder, old)?;
            let added = or_zero(binder, difference.expr())?;
            let total = binary(binder, old, "+", added)?;
            differs.push(binary(binder, difference.expr(), "<>", zero.clone())?);
            if stored.columns[*at].ty.is(Type::NUMERIC) {
                is_nan.push(binary(binder, total.clone(), "=", Expr::text("NaN", Type::NUMERIC))?);
            }
            totals.push(total);
        }
        let mut values: HashMap<Id, Expr> = addition.grouping.keys.iter().map(|(id, _)| *id).zip(keys.iter().map(Column::expr)).collect();
        for (at, (id, _)) in addition.grouping.aggregates.iter().enumerate() {
            let ty = Type::of_column(&addition.table.columns[self.columns[at]], binder.catalog());
            let total = binder.cast(totals[at].clone(), ty)?;
            let value = match self.counts[at] {
                Some(count) => case(vec![[binary(binder, totals[count].clone(), ">", zero.clone())?, total]], ty),
                None => total,
            };
            values.insert(*id, value);
        }
        // Without GROUP BY the view has its one row also when the tables have none.
        let has_rows = if keys.is_empty() { Expr::boolean(true) } else { binary(binder, totals[self.rows].clone(), ">", zero)? };
        let leading: [Expr; LEADING_COLUMNS] = [stored.columns[addition.table.columns.len()].expr(), has_rows, Expr::or(is_nan)];
        let targets = leading.into_iter().chain(addition.select.targets.iter().map(|target| target.with_columns(&values))).collect();
        let condition = Some(matching(binder, addition.stored_keys(&stored), &groups, addition.has_nulls)?);
        let join = Join { kind: JoinKind::Left, left: from_item(groups), right: from_item(stored), condition, using: vec![] };
        let from = vec![FromItem::Join(Box::new(join))];
        Ok(query_of(binder, Select { from, filter: Some(Expr::or(differs)), targets, ..Select::default() }))
    }
}

impl Addition<'_> {
    /// Creates a relation over the terms: the keys, the sign and the aggregates.
    fn terms(&self, binder: &mut Binder<'_>) -> Relation {
        let keys = self.grouping.keys.iter().map(|(_, key)| key.ty);
        let parts = self.grouping.aggregates.iter().map(|(_, aggregate)| aggregate.ty);
        staged_rows(binder, self.staged, keys.chain([Type::INT8]).chain(parts).collect())
    }

    /// Creates a relation with one row for each changed group: its keys, and the `numeric` difference of each aggregate.
    fn changed_groups(&self, binder: &mut Binder<'_>) -> Result<Relation> {
        let terms = self.terms(binder);
        let (keys, signed_parts) = terms.columns.split_at(self.key_columns.len());
        let mut differences = vec![];
        for part in &signed_parts[1..] {
            let value = binder.cast(part.expr(), Type::NUMERIC)?;
            differences.push(sum_of(binary(binder, value, "*", signed_parts[0].expr())?));
        }
        let grouping = new_grouping(binder, keys.iter().map(Column::expr).collect(), differences);
        let query = query_of(binder, grouped(vec![from_item(terms)], None, grouping));
        Ok(derived(binder, query, None))
    }

    fn stored_keys(&self, stored: &Relation) -> Vec<Expr> {
        self.key_columns.iter().map(|at| stored.columns[*at].expr()).collect()
    }

    /// Creates a relation with the view's rows in the changed groups: the view's columns, and then the row id.
    fn touched_rows(&self, binder: &mut Binder<'_>) -> Result<Relation> {
        let terms = self.terms(binder);
        let stored = stored_rows(binder, self.table);
        let is_changed = matching(binder, self.stored_keys(&stored), &terms, self.has_nulls)?;
        let targets = stored.columns.iter().map(Column::expr).chain([stored.hidden(HiddenColumn::RowId)]).collect();
        let is_touched = exists(binder, terms, is_changed);
        // OFFSET keeps the subquery apart, so that a join builds its hash table from these rows and not from the whole view.
        let query = Query { offset: Some(Expr::integer(0, Type::INT8)), ..select(binder, targets, vec![stored], Some(is_touched)) };
        Ok(derived(binder, query, None))
    }
}
