//! Traversals of DataFusion's expressions and plans.
//!
//! [`Walk`] replaces `TreeNode` and has the same method names. A logical plan has more traversals as inherent methods, which a trait cannot
//! shadow, so [`PlanWalk`] offers those under other names.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};

type Reads<'f, 'n, T> = &'f mut dyn FnMut(&'n T) -> Result<TreeNodeRecursion>;
type ReadsAny<'f, T> = &'f mut dyn FnMut(&T) -> Result<TreeNodeRecursion>;
type Changes<'f, T> = &'f mut dyn FnMut(T) -> Result<Transformed<T>>;

/// Traversals of a DataFusion expression or plan, like those of `TreeNode`, but compiled once instead of once for each closure.
pub trait Walk: Sized {
    /// Calls `f` with each node, from the top down.
    fn apply<'n>(&'n self, f: impl FnMut(&'n Self) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion>;

    /// Whether `f` returns true for any node of the tree.
    fn exists(&self, mut f: impl FnMut(&Self) -> Result<bool>) -> Result<bool> {
        let mut found = false;
        self.apply(|node| {
            found = f(node)?;
            Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })?;
        Ok(found)
    }

    /// Replaces each direct child of this node with the result of `f`.
    fn map_children(self, f: impl FnMut(Self) -> Result<Transformed<Self>>) -> Result<Transformed<Self>>;

    /// Rewrites the tree top-down: applies `f` to each node before its children.
    fn transform_down(self, f: impl FnMut(Self) -> Result<Transformed<Self>>) -> Result<Transformed<Self>>;

    /// Rewrites the tree bottom-up: applies `f` to each node after its children.
    fn transform_up(self, f: impl FnMut(Self) -> Result<Transformed<Self>>) -> Result<Transformed<Self>>;
}

/// Defines a method that rewrites a tree by passing the closure to DataFusion as a trait object, so that a caller compiles only the call.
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

/// Defines a method that reads a logical plan by passing the closure to DataFusion as a trait object.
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

/// Traversals of the expressions in a logical plan, and of the subquery plans in those expressions.
pub trait PlanWalk: Sized {
    /// Calls `f` with each top-level expression of this plan node, without visiting its inputs.
    fn apply_own_expressions(&self, f: impl FnMut(&Expr) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion>;

    /// Replaces each top-level expression of this plan node with the result of `f`.
    fn map_own_expressions(self, f: impl FnMut(Expr) -> Result<Transformed<Expr>>) -> Result<Transformed<Self>>;

    /// Replaces each subquery plan in the expressions of this plan node with the result of `f`.
    fn map_own_subqueries(self, f: impl FnMut(Self) -> Result<Transformed<Self>>) -> Result<Transformed<Self>>;

    /// Replaces each uncorrelated subquery plan in the expressions of this plan node with the result of `f`.
    fn map_own_uncorrelated(self, f: impl FnMut(Self) -> Result<Transformed<Self>>) -> Result<Transformed<Self>>;

    /// Calls `f` with each plan node from the top down, including the nodes of subqueries.
    fn apply_throughout(&self, f: impl FnMut(&Self) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion>;

    /// Rewrites the plan top-down with `f`, including the plans of subqueries.
    fn transform_down_throughout(self, f: impl FnMut(Self) -> Result<Transformed<Self>>) -> Result<Transformed<Self>>;

    /// Rewrites the plan bottom-up with `f`, including the plans of subqueries.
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
