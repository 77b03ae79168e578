//! Analyses the query of a materialized view: which tables decide its result, and how it can be refreshed from their changes.

use std::collections::{BTreeSet, HashSet};

use quire_binder::Type;
use quire_binder::tree::walk::{Node, replacing};
use quire_binder::tree::{
    Aggregate, Body, Constant, Expr, ExprKind, FromItem, Function, Grouping, HiddenColumn, Id, JoinKind, Query, Relation, Select, Source,
    Table, Volatility,
};
use quire_types::{Catalog, ColumnDef, SqlType, TableId};

/// A query that aggregates over filters and inner joins of tables.
pub(super) struct Shape {
    /// The query's SELECT, with only the targets that are columns of the view.
    pub(super) select: Select,
    pub(super) grouping: Grouping,
    /// The tables in FROM, from left to right.
    pub(super) tables: Vec<(Relation, Table)>,
    /// The ids of the columns that the query reads.
    pub(super) read: HashSet<Id>,
    /// For each grouping key, the index of the view's column that shows it.
    pub(super) key_columns: Vec<usize>,
    /// How to add changes to the view's rows. `None` if groups must be recomputed.
    pub(super) sums: Option<Sums>,
}

/// The aggregates of a view that has only keys, counts and exact sums. All indexes of aggregates are into [`Grouping::aggregates`].
pub(super) struct Sums {
    /// The index of `count(*)`.
    pub(super) rows: usize,
    /// For each aggregate, the index of the view's column that shows it.
    pub(super) columns: Vec<usize>,
    /// For each sum, the index of the count that is zero when the sum is NULL. `None` for a count.
    pub(super) counts: Vec<Option<usize>>,
}

/// Returns the tables whose rows decide a query's result, or `None` if the result can change while they and the settings stay the same.
pub(crate) fn deciding_tables(query: &Query, catalog: &Catalog) -> Option<BTreeSet<TableId>> {
    let (mut tables, mut is_decided) = (BTreeSet::new(), true);
    query.walk(&mut |node| {
        match node {
            Node::Expr(expr) => {
                // The walk reaches the subqueries later.
                let mut own = expr.clone();
                own.walk_mut(&mut replacing(|part| matches!(part.kind, ExprKind::Subquery(..)).then(|| Expr::null(part.ty))));
                is_decided &= own.is_immutable_under_fixed_settings(catalog);
                return expr.has_subquery();
            }
            Node::Aggregate(aggregate) => is_decided &= aggregate.call.function.volatility() == Volatility::Immutable,
            Node::Relation(relation) => match &relation.source {
                Source::Table(table) => {
                    is_decided &= table.sample.is_none() && !table.def.is_foreign();
                    tables.insert(table.def.id);
                    tables.extend(catalog.with_rows(&table.def.0).iter().map(|part| part.id));
                }
                Source::Sequence(_) | Source::System(..) | Source::Ephemeral(_) | Source::Files(_) | Source::View(_, None) => {
                    is_decided = false
                }
                Source::View(..) | Source::Subquery(_) | Source::Cte(_) | Source::Functions { .. } => {}
            },
            Node::Query(_) => {}
        }
        true
    });
    is_decided.then_some(tables)
}

impl Shape {
    /// Analyses a query that calls only immutable functions. The error is the reason why it has to be recomputed as a whole.
    pub(super) fn of(query: &Query, catalog: &Catalog) -> Result<Shape, &'static str> {
        let Body::Select(select) = &query.body else { return Err("the query is not a single SELECT") };
        let mut select = Select::clone(select);
        select.targets.truncate(query.columns.len());
        let grouping = select.grouping.clone().ok_or("the query has no aggregates or GROUP BY")?;
        if query.limit.is_some() || query.offset.is_some() || select.distinct.is_some() || !select.windows.is_empty() {
            return Err("the query has LIMIT, OFFSET, DISTINCT or a window function");
        }
        if !grouping.sets.is_empty() {
            return Err("the query has grouping sets");
        }
        let mut tables: Vec<(Relation, Table)> = vec![];
        select.from.iter().try_for_each(|item| add_tables(item, &mut tables))?;
        // One query would read such a table at both snapshots, which no other statement asks of the optimizer.
        if tables.iter().any(|(_, one)| tables.iter().filter(|(_, other)| other.def.id == one.def.id).count() > 2) {
            return Err("the query reads a table more than twice");
        }
        let (mut read, mut is_nested) = (HashSet::new(), !query.with.is_empty());
        select.walk(&mut |node| {
            if let Node::Expr(expr) = node {
                read.extend(expr.as_column());
                is_nested |= matches!(expr.kind, ExprKind::Subquery(..));
                is_nested |= matches!(&expr.kind, ExprKind::Call(call) if call.function.returns_set());
            }
            true
        });
        if is_nested {
            return Err("the query has WITH, a subquery or a set-returning function");
        }
        if tables.iter().any(|(relation, _)| HiddenColumn::ALL.iter().any(|hidden| read.contains(&hidden.id(relation.id)))) {
            return Err("the query reads a system column or a whole row");
        }
        if !grouping.keys.iter().all(|(_, key)| has_one_form(key.ty, catalog)) {
            return Err("a GROUP BY key has a type whose equal values may differ");
        }
        let key_columns: Option<Vec<usize>> = grouping.keys.iter().map(|(id, _)| column_showing(&select, *id)).collect();
        let key_columns = key_columns.ok_or("a GROUP BY key is not a column of the view")?;
        let mut shape = Shape { select, grouping, tables, read, key_columns, sums: None };
        shape.sums = shape.find_sums();
        if shape.sums.is_none() && shape.key_columns.is_empty() {
            return Err("the query has one group, whose aggregates cannot be computed from changes");
        }
        Ok(shape)
    }

    fn find_sums(&self) -> Option<Sums> {
        let Grouping { determined, aggregates, .. } = &self.grouping;
        if self.select.having.is_some() || !determined.is_empty() || self.select.targets.iter().any(|target| target.as_column().is_none()) {
            return None;
        }
        let count_of = |args: &[Expr], filter: Option<&Expr>| {
            aggregates.iter().position(|(_, other)| is_plain(other, "count") && other.call.args == args && other.filter.as_ref() == filter)
        };
        let (rows, mut columns, mut counts) = (count_of(&[], None)?, vec![], vec![]);
        for (id, aggregate) in aggregates {
            columns.push(column_showing(&self.select, *id)?);
            counts.push(match aggregate.call.args.as_slice() {
                _ if is_plain(aggregate, "count") => None,
                [value] if is_plain(aggregate, "sum") && self.has_fixed_scale(value) => {
                    let filter = aggregate.filter.as_ref();
                    let of_rows = count_of(&[], filter).filter(|_| self.is_never_null(value));
                    Some(of_rows.or_else(|| count_of(&aggregate.call.args, filter))?)
                }
                _ => return None,
            });
        }
        Some(Sums { rows, columns, counts })
    }

    /// Returns the definition of the table column that an expression is.
    fn column(&self, expr: &Expr) -> Option<&ColumnDef> {
        let id = expr.as_column()?;
        self.tables.iter().find_map(|(relation, table)| table.def.columns.get(relation.columns.iter().position(|column| column.id == id)?))
    }

    /// Whether all values of an expression are exact numbers with the same number of decimals. Otherwise a sum would keep the decimals of
    /// a value that was subtracted again.
    fn has_fixed_scale(&self, expr: &Expr) -> bool {
        let is_numeric = expr.ty.is(Type::NUMERIC);
        is_integer(expr.ty)
            || is_numeric && (expr.as_constant().is_some() || self.column(expr).is_some() && expr.ty.modifier >= 0)
            || is_numeric && exact_operands(expr).is_some_and(|operands| operands.iter().all(|operand| self.has_fixed_scale(operand)))
    }

    fn is_never_null(&self, expr: &Expr) -> bool {
        expr.as_constant().is_some_and(|constant| *constant != Constant::Null)
            || self.column(expr).is_some_and(|column| !column.nullable)
            || exact_operands(expr).is_some_and(|operands| operands.iter().all(|operand| self.is_never_null(operand)))
    }
}

/// Adds the tables of a FROM item to `tables`. Fails with the reason if the item is more than inner joins of plain tables.
fn add_tables(item: &FromItem, tables: &mut Vec<(Relation, Table)>) -> Result<(), &'static str> {
    let mut items = vec![item];
    while let Some(item) = items.pop() {
        match item {
            FromItem::Join(join) if join.kind == JoinKind::Inner => items.extend([&join.right, &join.left]),
            FromItem::Join(_) => return Err("the query has an outer join"),
            FromItem::Relation(relation) => match &relation.source {
                Source::Table(table) if !table.def.has_only_own_rows() => return Err("a table has partitions or children"),
                Source::Table(table) if table.policy.is_some() => return Err("row security applies to a table"),
                Source::Table(table) if table.lock.is_none() => tables.push((Relation::clone(relation), table.clone())),
                _ => return Err("FROM has a view, a subquery, a function or a locked table"),
            },
        }
    }
    Ok(())
}

fn column_showing(select: &Select, id: Id) -> Option<usize> {
    select.targets.iter().position(|target| target.as_column() == Some(id))
}

/// Whether an aggregate is the built-in function `name`, without DISTINCT.
fn is_plain(aggregate: &Aggregate, name: &str) -> bool {
    !aggregate.distinct && matches!(aggregate.call.function, Function::Builtin(signature) if signature.name == name)
}

fn is_integer(ty: Type) -> bool {
    [Type::INT2, Type::INT4, Type::INT8].iter().any(|integer| integer.is(ty))
}

/// Returns the operands of an addition, subtraction or multiplication, or of a cast of an exact number.
fn exact_operands(expr: &Expr) -> Option<&[Expr]> {
    let is_exact = |value: &Expr| is_integer(value.ty) || value.ty.is(Type::NUMERIC);
    let operands = match &expr.kind {
        ExprKind::Operator(operator, operands) if ["+", "-", "*"].contains(&operator.name) => operands.as_slice(),
        ExprKind::Cast(value, _) => std::slice::from_ref(&**value),
        _ => return None,
    };
    operands.iter().all(is_exact).then_some(operands)
}

/// Whether equal values of a type are identical, unlike `1.0` and `1.00`. Then it does not matter which row of a group gives it its key.
fn has_one_form(ty: Type, catalog: &Catalog) -> bool {
    use SqlType::{Bool, Bytea, Date, Enum, Int2, Int4, Int8, Text, Time, Timestamp, Timestamptz, Uuid, Varchar};
    match ty.base(catalog).is(Type::NUMERIC) || ty.base(catalog).is(Type::BPCHAR) {
        true => ty.modifier >= 0,
        false => matches!(
            ty.sql_type(catalog),
            Some(Bool | Int2 | Int4 | Int8 | Text | Varchar(_) | Bytea | Date | Time | Timestamp | Timestamptz | Uuid | Enum(_))
        ),
    }
}
