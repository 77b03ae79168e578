//! CASE, `coalesce`, `greatest`, `least` and `nullif`.

use sqlparser::ast;

use super::syntax_error;
use crate::tree::{Case, Choice, Expr, ExprKind, Position};
use crate::{Binder, Result, Type};

/// The largest operand of a simple CASE that is copied into the conditions. Without a limit, the copies of nested operands would multiply.
const SPELLED_OUT_NODES_MAX: usize = 32;

impl Binder<'_> {
    pub(super) fn case(&mut self, operand: Option<&ast::Expr>, branches: &[ast::CaseWhen], otherwise: Option<&ast::Expr>) -> Result<Expr> {
        let operand = operand.map(|written| self.expr(written).and_then(|value| self.resolve_unknown(value))).transpose()?;
        let operand = operand.map(|value| (self.new_id(), value));
        // ELSE counts first in the choice of the type.
        let (mut conditions, mut results) = (vec![], vec![Expr::null(Type::UNKNOWN)]);
        for branch in branches {
            let mut condition = self.expr(&branch.condition)?;
            if let Some((id, operand)) = &operand {
                let at = condition.at.back("WHEN ".len());
                condition = self.operator("=", vec![Expr::column(*id, operand.ty), condition], at)?;
            }
            conditions.push(self.boolean(condition, "CASE/WHEN")?);
            results.push(self.expr(&branch.result)?);
        }
        if let Some(otherwise) = otherwise {
            results[0] = self.expr(otherwise)?;
        }
        let (mut results, ty) = self.unify(results, "CASE")?;
        let otherwise = results.remove(0);
        let branches = conditions.into_iter().zip(results).map(|(condition, result)| [condition, result]).collect();
        let mut case = Case { operand, branches, otherwise };
        if !self.options.expands {
            spell_out_respelled_operand(&mut case);
        } else if let Some(text) = Self::respelled_text(&case).filter(|text| text.set_call().is_none()) {
            return self.canonical_uuid_text(text.clone());
        }
        let case = Expr::new(ExprKind::Case(Box::new(case)), ty);
        self.refuse_set_call(&case, &|| "set-returning functions are not allowed in CASE".into())?;
        Ok(case)
    }

    pub(super) fn choice(&mut self, choice: Choice, values: Vec<Expr>, construct: &str) -> Result<Expr> {
        if values.is_empty() {
            return Err(syntax_error(&")"));
        }
        let given: Vec<Type> = values.iter().map(|value| value.ty).collect();
        let (mut values, ty) = self.unify(values, construct)?;
        if choice != Choice::Coalesce {
            self.respell_beside_uuid(&mut values, &given)?;
        }
        let chosen = Expr::new(ExprKind::Choice(choice, values), ty);
        match choice {
            Choice::Coalesce => self.refuse_set_call(&chosen, &|| "set-returning functions are not allowed in COALESCE".into())?,
            Choice::Greatest | Choice::Least => self.require_comparison("<", ty)?,
        }
        Ok(chosen)
    }

    /// Binds NULLIF. The result has the type that the `=` operator takes as its left operand.
    pub(super) fn null_if(&mut self, values: Vec<Expr>, at: Position) -> Result<Expr> {
        let mut pair = <[Expr; 2]>::try_from(values).map_err(|values| syntax_error(&if values.len() < 2 { ")" } else { "," }))?;
        let (equality, _) = self.resolve_operator("=", &mut pair, at)?;
        Ok(Expr { at, ty: pair[0].ty, kind: ExprKind::NullIf(equality, Box::new(pair)) })
    }
}

/// Turns `CASE a_text WHEN a_uuid` into `CASE WHEN`, because the simple form has no place to show the conversion of its operand.
fn spell_out_respelled_operand(case: &mut Case) {
    let converts_operand = |[condition, _]: &[Expr; 2]| matches!(&condition.kind, ExprKind::Operator(_, operands) if matches!(operands[0].kind, ExprKind::Case(_)));
    if case.branches.iter().any(converts_operand)
        && let Some(operand) = case.operand.take_if(|(_, operand)| operand.size() <= SPELLED_OUT_NODES_MAX)
    {
        let values = [operand].into();
        case.branches.iter_mut().for_each(|[condition, _]| *condition = condition.with_columns(&values));
    }
}
