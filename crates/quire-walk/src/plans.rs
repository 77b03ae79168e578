//! Walks through DataFusion's expressions and plans.
//!
//! [`Walk`] stands in for `TreeNode`, with the same names. A logical plan has more walks, as methods of its own, which a trait cannot stand in
//! for: [`PlanWalk`] has them by other names.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};

type Reads<'f, 'n, T> = &'f mut dyn FnMut(&'n T) -> Result<TreeNodeRecursion>;
type ReadsAny<'f, T> = &'f mut dyn FnMut(&T) -> Result<TreeNodeRecursion>;
type Changes<'f, T> = &'f mut dyn FnMut(T) -> Result<Transformed<T>>;

/// A tree of DataFusion's.
pub trait Walk: Sized {
    /// Calls `f` with each node, from the top down.
    fn apply<'n>(&'n self, f: impl FnMut(&'n Self) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion>;

    /// Whether `f` is true of a node.
    fn exists(&self, mut f: impl FnMut(&Self) -> Result<bool>) -> Result<bool> {
        let mut found = false;
        self.apply(|node| {
            found = f(node)?;
            Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })?;
        Ok(found)
    }

    /// Changes the nodes right below this one.
    fn map_children(self, f: impl FnMut(Self) -> Result<Transformed<Self>>) -> Result<Transformed<Self>>;

    /// Changes each node before those below it.
    fn transform_down(self, f: impl FnMut(Self) -> Result<Transformed<Self>>) -> Result<Transformed<Self>>;

    /// Changes each node after those below it.
    fn transform_up(self, f: impl FnMut(Self) -> Result<Transformed<Self>>) -> Result<Transformed<Self>>;
}

/// A method that changes a tree: all that a caller compiles of it is the call.
macro_rules! changing {
    ($tree:ty, $node:ty, $name:ident => $theirs:path) => {
        fn $name(self, mut f: impl FnMut($node) -> Result<Transformed<$node>>) -> Result<Transformed<Self>> {
            #[inline(never)]
            fn walk(tree: $tree, f: Changes<'_, $node>) -> Result<Transformed<$tree>> {
                $theirs(tree, f)
            }
            walk(self, &mut f)
        }
    };
}

/// Likewise one that reads a logical plan.
macro_rules! reading {
    ($node:ty, $name:ident => $theirs:path) => {
        fn $name(&self, mut f: impl FnMut(&$node) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
            #[inline(never)]
            fn walk(plan: &LogicalPlan, f: ReadsAny<'_, $node>) -> Result<TreeNodeRecursion> {
                $theirs(plan, f)
            }
            walk(self, &mut f)
        }
    };
}

macro_rules! walked {
    ($($tree:ty),+) => {$(
        impl Walk for $tree {
            fn apply<'n>(&'n self, mut f: impl FnMut(&'n Self) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
                #[inline(never)]
                fn walk<'n>(tree: &'n $tree, f: Reads<'_, 'n, $tree>) -> Result<TreeNodeRecursion> {
                    TreeNode::apply(tree, f)
                }
                walk(self, &mut f)
            }

            changing!($tree, $tree, map_children => TreeNode::map_children);
            changing!($tree, $tree, transform_down => TreeNode::transform_down);
            changing!($tree, $tree, transform_up => TreeNode::transform_up);
        }
    )+};
}

walked!(Expr, LogicalPlan, Arc<dyn PhysicalExpr>, Arc<dyn ExecutionPlan>);

/// What only a logical plan has: expressions, and in them the plans of subqueries.
pub trait PlanWalk: Sized {
    /// Calls `f` with each expression of this node.
    fn apply_own_expressions(&self, f: impl FnMut(&Expr) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion>;

    /// Changes each expression of this node.
    fn map_own_expressions(self, f: impl FnMut(Expr) -> Result<Transformed<Expr>>) -> Result<Transformed<Self>>;

    /// Changes each subquery in the expressions of this node.
    fn map_own_subqueries(self, f: impl FnMut(Self) -> Result<Transformed<Self>>) -> Result<Transformed<Self>>;

    /// Likewise those that read no outer column.
    fn map_own_uncorrelated(self, f: impl FnMut(Self) -> Result<Transformed<Self>>) -> Result<Transformed<Self>>;

    /// [`Walk::apply`], in subqueries too.
    fn apply_throughout(&self, f: impl FnMut(&Self) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion>;

    /// [`Walk::transform_down`], in subqueries too.
    fn transform_down_throughout(self, f: impl FnMut(Self) -> Result<Transformed<Self>>) -> Result<Transformed<Self>>;

    /// [`Walk::transform_up`], in subqueries too.
    fn transform_up_throughout(self, f: impl FnMut(Self) -> Result<Transformed<Self>>) -> Result<Transformed<Self>>;
}

#[expect(clippy::disallowed_methods, reason = "here they are compiled for everybody")]
impl PlanWalk for LogicalPlan {
    reading!(Expr, apply_own_expressions => LogicalPlan::apply_expressions);
    reading!(LogicalPlan, apply_throughout => LogicalPlan::apply_with_subqueries);
    changing!(LogicalPlan, Expr, map_own_expressions => LogicalPlan::map_expressions);
    changing!(LogicalPlan, LogicalPlan, map_own_subqueries => LogicalPlan::map_subqueries);
    changing!(LogicalPlan, LogicalPlan, map_own_uncorrelated => LogicalPlan::map_uncorrelated_subqueries);
    changing!(LogicalPlan, LogicalPlan, transform_down_throughout => LogicalPlan::transform_down_with_subqueries);
    changing!(LogicalPlan, LogicalPlan, transform_up_throughout => LogicalPlan::transform_up_with_subqueries);
}
