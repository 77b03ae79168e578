//! Expressions over one row at a time.
//!
//! A bound expression is compiled once into a tree of [`node`]s. Control forms and the usual kernels compute with single values. Any other
//! node runs its Arrow kernel over one row, or over a chunk of rows.
//!
//! A compiled expression belongs to one session, and is valid for as long as its binding is. It reads the time, the role and sequences
//! when it runs.

mod calls;
mod casts;
mod comparisons;
pub(super) mod compiler;
mod kernel;
pub(super) mod node;
mod rows;
mod runtime;
mod session_values;
mod sets;

use std::borrow::Cow;

use quire_binder::Result;
use quire_binder::tree::{Column, Expr, Id};
use quire_types::KeyKind;

pub(crate) use self::comparisons::ValueKey;
use self::compiler::Compiler;
use self::node::{Node, Traits};
pub(crate) use self::runtime::Runtime;
pub(crate) use self::sets::RowFunction;
use crate::base::row_value::RowValue;
use crate::transaction::scope::ScopeCell;

/// Maps the columns and subqueries of an expression to their sources at run time. If a method returns `None`, the expression is not
/// compiled.
pub(crate) trait Resolver {
    fn slot(&mut self, id: Id) -> Option<usize>;

    /// Returns the index under which [`Runtime::subquery`] evaluates a subquery expression.
    fn subquery(&mut self, _expr: &Expr) -> Option<usize> {
        None
    }
}

/// A resolver that maps each column to the slot with its position in the list.
struct Positions<'a>(&'a [Column]);

impl Resolver for Positions<'_> {
    fn slot(&mut self, id: Id) -> Option<usize> {
        self.0.iter().position(|column| column.id == id)
    }
}

/// The inputs for evaluating an expression: the scope, the current row's slots and the parameters.
#[derive(Clone, Copy)]
pub(crate) struct Frame<'a> {
    pub(crate) cell: &'a ScopeCell,
    slots: &'a [RowValue],
    parameters: &'a [RowValue],
    /// The `x` of the innermost `CASE x WHEN`.
    operand: &'a RowValue,
}

impl<'a> Frame<'a> {
    #[inline]
    pub(crate) fn new(cell: &'a ScopeCell, slots: &'a [RowValue], parameters: &'a [RowValue]) -> Frame<'a> {
        Frame { cell, slots, parameters, operand: &RowValue::Null }
    }
}

/// An expression compiled for evaluation one row at a time. Its results have the representation in which tables store their type.
pub(crate) struct RowExpr(Node);

impl RowExpr {
    /// Compiles an expression for evaluation one row at a time. An error means that at best DataFusion can compute it.
    pub(crate) fn compile(cell: &ScopeCell, expr: &Expr, resolver: &mut dyn Resolver) -> Result<RowExpr> {
        Compiler::new(cell, resolver).node(expr).map(RowExpr)
    }

    /// Compiles an expression over rows whose slots are `columns`, in order.
    pub(crate) fn over(cell: &ScopeCell, expr: &Expr, columns: &[Column]) -> Result<RowExpr> {
        RowExpr::compile(cell, expr, &mut Positions(columns))
    }

    /// Compiles an expression that yields the comparison key of `expr`.
    pub(crate) fn compile_key(cell: &ScopeCell, expr: &Expr, kind: KeyKind, resolver: &mut dyn Resolver) -> Result<RowExpr> {
        Compiler::new(cell, resolver).key(expr, kind).map(RowExpr)
    }

    /// Evaluates the expression synchronously. Calls that have to be awaited block the thread, and a subquery is an error: see
    /// [`RowExpr::evaluate_in`].
    #[inline]
    pub(crate) fn evaluate(&self, frame: &Frame<'_>) -> Result<RowValue> {
        self.0.value(frame).map(Cow::into_owned)
    }

    #[inline]
    pub(crate) fn is_true(&self, frame: &Frame<'_>) -> Result<bool> {
        self.0.value(frame).map(|value| value.is_true())
    }

    /// Evaluates the expression for many rows with the same parameters. Each Arrow kernel that every row needs runs once.
    pub(crate) fn evaluate_all(&self, frames: &[Frame<'_>]) -> Result<Vec<RowValue>> {
        self.0.values(frames)
    }

    /// Whether the expression has nothing to await: no subquery, no user's function, no `nextval` and no advisory lock.
    #[inline]
    pub(crate) fn is_pure(&self) -> bool {
        !self.0.traits.has(Traits::AWAITS)
    }

    /// Whether the expression, apart from its subqueries, never blocks and takes time in proportion to its inputs.
    pub(crate) fn is_cheap(&self) -> bool {
        !self.0.traits.has(Traits::COSTLY)
    }

    #[inline]
    pub(crate) fn has_kernel(&self) -> bool {
        self.0.traits.has(Traits::KERNEL)
    }
}
