//! What is known about the values that an aggregate counts or sums.

use quire_binder::Type;
use quire_binder::tree::{Aggregate, Constant, Expr, ExprKind, Function, Id, Select};
use quire_types::ColumnDef;

use crate::joins::JoinedTable;

/// Whether an aggregate is the built-in function `name`, without DISTINCT.
pub(crate) fn is_plain(aggregate: &Aggregate, name: &str) -> bool {
    !aggregate.distinct && matches!(aggregate.call.function, Function::Builtin(signature) if signature.name == name)
}

/// Whether sums of a type lose no digit, so that a value can be subtracted again.
pub(crate) fn is_exact(ty: Type) -> bool {
    ty.is_integer() || ty.is(Type::NUMERIC)
}

/// Whether all values of an expression are exact numbers with the same number of decimals. Otherwise a sum would keep the decimals of
/// a value that was subtracted again.
pub(crate) fn has_fixed_scale(expr: &Expr) -> bool {
    let is_numeric = expr.ty.is(Type::NUMERIC);
    expr.ty.is_integer()
        || is_numeric && (expr.as_constant().is_some() || expr.as_column().is_some() && expr.ty.modifier >= 0)
        || is_numeric && exact_operands(expr).is_some_and(|operands| operands.iter().all(has_fixed_scale))
}

pub(crate) fn is_never_null(expr: &Expr, tables: &[JoinedTable]) -> bool {
    expr.as_constant().is_some_and(|constant| *constant != Constant::Null)
        || certain_column(expr, tables).is_some_and(|column| !column.nullable)
        || exact_operands(expr).is_some_and(|operands| operands.iter().all(|operand| is_never_null(operand, tables)))
}

/// Returns the definition of the column that an expression is, if the definition holds for every row of the query. It does not under an
/// outer join, and a child table need not have its parent's NOT NULL.
fn certain_column<'t>(expr: &Expr, tables: &'t [JoinedTable]) -> Option<&'t ColumnDef> {
    let id = expr.as_column()?;
    let is_certain =
        |joined: &&JoinedTable| !joined.is_nullable() && (joined.table.def.has_only_own_rows() || joined.table.def.is_partitioned());
    tables.iter().filter(is_certain).find_map(|joined| {
        let at = joined.relation.columns.iter().position(|column| column.id == id)?;
        joined.table.def.0.columns.get(at)
    })
}

/// Returns the operands of an addition, subtraction or multiplication, or of a cast of an exact number.
fn exact_operands(expr: &Expr) -> Option<&[Expr]> {
    let operands = match &expr.kind {
        ExprKind::Operator(operator, operands) if ["+", "-", "*"].contains(&operator.name) => operands.as_slice(),
        ExprKind::Cast(value, _) => std::slice::from_ref(&**value),
        _ => return None,
    };
    operands.iter().all(|operand| is_exact(operand.ty)).then_some(operands)
}

/// Returns the index of the target that is exactly the grouping key or the aggregate `id`.
pub(crate) fn column_showing(select: &Select, id: Id) -> Option<usize> {
    select.targets.iter().position(|target| target.as_column() == Some(id))
}
