//! `avg(random()) OVER w`, `GROUP BY round(random()::numeric, 1)`, `percentile_cont(0.5) WITHIN GROUP (ORDER BY random())`: volatile operands of
//! groups, windows, DISTINCT ON and IN become columns, before any other pass writes them twice.
//!
//! An average is a sum and a count, a group of numerics has a key and a value that is shown, and a window asks again for the rows that it keeps.

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::expr::{InSubquery, SetComparison, Sort as SortKey};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Aggregate, Distinct, DistinctOn, Expr, LogicalPlan, Window, WindowFunctionDefinition};
use quire_functions::functions::{ENUM_PLACES, INTERVAL_ADDEND, JSON_GATHERED, OF_REALS};
use quire_optimizer::{contains_node, varies};
use quire_walk::{PlanWalk, Walk};

use crate::planner::own_columns::{Maker, OwnColumns, columns_of};

const OPERANDS: Maker = Maker { name: "quire:operand", asked_twice: |_| &[], holds: false };

/// What IN, ANY and ALL look for is compared with each of the subquery's rows.
const SOUGHT: Maker = Maker {
    name: "quire:sought",
    asked_twice: |expr| match expr {
        Expr::InSubquery(InSubquery { expr, .. }) | Expr::SetComparison(SetComparison { expr, .. }) => std::slice::from_ref(expr),
        _ => &[],
    },
    holds: false,
};

/// The plan with such columns.
pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    let has_varying = |node: &LogicalPlan| {
        let looked =
            node.apply_own_expressions(|expr| Ok(if varies(expr) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue }));
        Ok(looked? == TreeNodeRecursion::Stop)
    };
    if !contains_node(&plan, has_varying)? {
        return Ok(plan);
    }
    let plan = plan.transform_up_throughout(|node| match node {
        LogicalPlan::Aggregate(groups) if groups.group_expr.iter().chain(&groups.aggr_expr).any(varies) => {
            of_groups(groups).map(Transformed::yes)
        }
        LogicalPlan::Window(window) if window.window_expr.iter().any(varies) => of_window(window).map(Transformed::yes),
        LogicalPlan::Distinct(Distinct::On(distinct)) if distinct.on_expr.iter().any(varies) => of_distinct(distinct).map(Transformed::yes),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(plan.data.transform_up_throughout(|node| SOUGHT.with_columns(node))?.data)
}

/// Whether a function stands around what the query has written, as an aggregate takes that.
fn is_wrapper(name: &str) -> bool {
    ["quire_addend", INTERVAL_ADDEND, OF_REALS].contains(&name) || JSON_GATHERED.contains(&name) || ENUM_PLACES.contains(&name)
}

/// Which operands that read alike have the same values.
#[derive(Clone, PartialEq)]
enum Owner {
    /// What rows are grouped, divided and ordered by.
    Keys,
    /// The calls that one aggregate was planned as. Those that are written apart have different filters: `syntax::repeated_aggregates`.
    Aggregate(Option<Box<Expr>>),
    /// Another function of a window, by its place.
    Function(usize),
}

/// The columns of a node's operands.
struct Operands<'m> {
    own: OwnColumns<'m>,
    /// Each with how many before it among a call's arguments read alike, which have other values.
    known: Vec<((Owner, usize, Expr), Expr)>,
}

impl Operands<'_> {
    /// Puts columns in the place of an operand, or of what it wraps. `seen` are those of the arguments before it.
    fn settle(&mut self, operand: &mut Expr, owner: &Owner, seen: &mut Vec<Expr>) {
        match operand {
            _ if !varies(operand) => {}
            Expr::Alias(alias) => self.settle(&mut alias.expr, owner, seen),
            Expr::ScalarFunction(call) if is_wrapper(call.name()) => call.args.iter_mut().for_each(|arg| self.settle(arg, owner, seen)),
            _ => {
                let which = (owner.clone(), seen.iter().filter(|other| *other == operand).count(), operand.clone());
                seen.push(operand.clone());
                *operand = match self.known.iter().find(|(known, _)| *known == which) {
                    Some((_, column)) => column.clone(),
                    None => {
                        let column = self.own.column(operand.clone());
                        self.known.push((which, column.clone()));
                        column
                    }
                };
            }
        }
    }

    fn arguments(&mut self, args: &mut [Expr], filter: &mut Option<Box<Expr>>, owner: &Owner) {
        let mut seen = vec![];
        args.iter_mut().chain(filter.as_deref_mut()).for_each(|arg| self.settle(arg, owner, &mut seen));
    }

    fn order(&mut self, order: &mut [SortKey], owner: &Owner) {
        order.iter_mut().for_each(|key| self.key(&mut key.expr, owner));
    }

    fn key(&mut self, key: &mut Expr, owner: &Owner) {
        self.settle(key, owner, &mut vec![]);
    }

    /// A key that is a column of the node, too.
    fn named_key(&mut self, key: &mut Expr) {
        under_its_name(key, |key| self.key(key, &Owner::Keys));
    }
}

fn under_its_name(expr: &mut Expr, change: impl FnOnce(&mut Expr)) {
    if varies(expr) {
        let name = NamePreserver::new_for_projection().save(expr);
        *expr = std::mem::take(expr).unalias();
        change(expr);
        *expr = name.restore(std::mem::take(expr));
    }
}

fn of_groups(groups: Aggregate) -> Result<LogicalPlan> {
    let Aggregate { input, group_expr, mut aggr_expr, .. } = groups;
    let mut operands = Operands { own: OPERANDS.below(input), known: vec![] };
    let mut named = |mut key: Expr| {
        operands.named_key(&mut key);
        Ok(Transformed::yes(key))
    };
    let keys =
        group_expr.into_iter().map(|key| Ok(if let Expr::GroupingSet(_) = key { key.map_children(&mut named) } else { named(key) }?.data));
    let keys = keys.collect::<Result<Vec<Expr>>>()?;
    for function in &mut aggr_expr {
        under_its_name(function, |function| {
            let Expr::AggregateFunction(call) = function else { return };
            if call.func.name() == "grouping" {
                return call.params.args.iter_mut().for_each(|key| operands.named_key(key));
            }
            let owner = Owner::Aggregate(call.params.filter.clone());
            operands.arguments(&mut call.params.args, &mut call.params.filter, &owner);
            operands.order(&mut call.params.order_by, &owner);
        });
    }
    Aggregate::try_new(operands.own.rows()?.build()?.into(), keys, aggr_expr).map(LogicalPlan::Aggregate)
}

fn of_window(window: Window) -> Result<LogicalPlan> {
    let Window { input, mut window_expr, schema } = window;
    let mut operands = Operands { own: OPERANDS.below(input), known: vec![] };
    for (at, function) in window_expr.iter_mut().enumerate() {
        under_its_name(function, |function| {
            let Expr::WindowFunction(call) = function else { return };
            let owner = match call.fun {
                WindowFunctionDefinition::AggregateUDF(_) => Owner::Aggregate(call.params.filter.clone()),
                WindowFunctionDefinition::WindowUDF(_) => Owner::Function(at),
            };
            operands.arguments(&mut call.params.args, &mut call.params.filter, &owner);
            call.params.partition_by.iter_mut().for_each(|key| operands.key(key, &Owner::Keys));
            operands.order(&mut call.params.order_by, &Owner::Keys);
        });
    }
    operands.own.rows()?.window(window_expr)?.project(columns_of(&schema))?.build()
}

/// What is selected and reads like a key is that key.
fn of_distinct(mut distinct: DistinctOn) -> Result<LogicalPlan> {
    let mut operands = Operands { own: OPERANDS.below(distinct.input), known: vec![] };
    distinct.on_expr.iter_mut().for_each(|key| operands.key(key, &Owner::Keys));
    operands.order(distinct.sort_expr.as_deref_mut().unwrap_or_default(), &Owner::Keys);
    for selected in &mut distinct.select_expr {
        if operands.known.iter().any(|((.., key), _)| *key == selected.clone().unalias()) {
            operands.named_key(selected);
        }
    }
    distinct.input = operands.own.rows()?.build()?.into();
    Ok(LogicalPlan::Distinct(Distinct::On(distinct)))
}
