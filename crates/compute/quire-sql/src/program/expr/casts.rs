//! Compiles casts, and the checks of domains.

use quire_binder::tree::{CastContext, Expr, ExprKind};
use quire_binder::{Result, Type};
use quire_functions::scalar::ScalarForm;
use quire_types::SqlType;
use quire_values::RowValue;

use crate::lower::domain_checks::DomainChecks;
use crate::lower::row_kernels::{input, with_state};
use crate::planner::parameters::is_anonymous;
use crate::program::expr::compiler::Compiler;
use crate::program::expr::kernel::Extent;
use crate::program::expr::node::{Node, Traits};

fn cast_of(value: Expr, ty: Type, context: CastContext) -> Expr {
    Expr::new(ExprKind::Cast(Box::new(value), context), ty)
}

impl Compiler<'_> {
    /// Compiles an expression with an implicit cast to `ty`.
    pub(crate) fn node_as(&mut self, expr: &Expr, ty: Type) -> Result<Node> {
        if expr.ty == ty || is_anonymous(ty) { self.node(expr) } else { self.cast(expr, ty, CastContext::Implicit) }
    }

    pub(super) fn cast(&mut self, value: &Expr, ty: Type, context: CastContext) -> Result<Node> {
        if is_anonymous(value.ty) || matches!(value.kind, ExprKind::Row(_)) {
            return self.kernel(&cast_of(value.clone(), ty, context), Extent::Node);
        }
        let node = self.node(value)?;
        self.converted(node, value.ty, ty, context)
    }

    pub(super) fn converted(&self, node: Node, from: Type, to: Type, context: CastContext) -> Result<Node> {
        let (shell, source, target) = (|| cast_of(input(0, from), to, context), from.base(&self.catalog), to.base(&self.catalog));
        if self.keeps_values(source, target) || node.as_constant().is_some_and(|value| value.is_null()) {
            return self.checked(node, to);
        }
        match self.cast_form(source, target) {
            Some(form) => self.checked(self.form_over(form, shell(), &[from], vec![node], Traits::NONE)?, to),
            None => self.kernel_over(shell(), &[from], vec![node]),
        }
    }

    /// Wraps a compiled expression with the constraint checks of the domains in its type.
    pub(super) fn checked(&self, node: Node, ty: Type) -> Result<Node> {
        if ty.is_builtin() || ty.is_enum(&self.catalog) {
            return Ok(node);
        }
        let (checks, held) = (with_state(self.cell, |state| DomainChecks::of(state, self.cell, ty))?, self.held(ty)?);
        if checks.is_empty() {
            return Ok(node);
        }
        let node = Node::direct(vec![node], move |values, _| {
            checks.check(&values[0].to_array(held)?)?;
            Ok(values[0].clone())
        });
        Ok(Node { traits: node.traits | Traits::COSTLY, ..node })
    }

    fn keeps_values(&self, from: Type, to: Type) -> bool {
        let is_oid = |ty: Type| matches!(self.plain(ty), Some(SqlType::Oid | SqlType::Reg(_)));
        from == to
            || is_oid(from) && is_oid(to)
            || to == Type::BPCHAR && matches!(from.plain(), Type::TEXT | Type::VARCHAR)
            || to.modifier < 0 && self.plain(from).zip(self.plain(to)).is_some_and(|(from, to)| RowValue::is_unchanged_by_cast(from, to))
    }

    fn cast_form(&self, from: Type, to: Type) -> Option<ScalarForm> {
        match (self.plain(from), self.plain(to)) {
            (Some(SqlType::Char(length)), _) if to == Type::BPCHAR => ScalarForm::padding(length),
            (_, Some(target)) if from == Type::BPCHAR => ScalarForm::trimming(target),
            // The stored types do not tell the fields of an interval, nor the precision of times in an array.
            (_, Some(SqlType::Interval | SqlType::Array(_))) => None,
            (source, target) => ScalarForm::of_cast(source?, target?, to.second_digits(), &|| self.time_context()),
        }
    }
}
