//! Passes the collation of a call's arguments to a user-defined function. As in PostgreSQL, all its collatable arguments and variables get
//! that collation.

use quire_types::{Collation, FunctionBody};

use super::derivation::Derivation;
use crate::inlining::fits_call;
use crate::tree::{Call, Expr, ExprKind, Function};
use crate::{Binder, Result};

impl Binder<'_> {
    /// Applies collations to the arguments of a CALL statement, and passes their collation to the procedure.
    pub(crate) fn apply_collations_to_call(&mut self, call: &mut Call) -> Result<()> {
        if self.has_collations() {
            let derivation = self.collate_all(&mut call.args.iter_mut())?;
            call.collation = self.collation_for_function(call, &derivation);
        }
        Ok(())
    }

    /// Returns the collation to pass to a user-defined function, or `None` if the database's default has the same effect.
    pub(super) fn collation_for_function(&self, call: &Call, arguments: &Derivation) -> Option<Collation> {
        // The collations within BEGIN ATOMIC and RETURN were decided at CREATE FUNCTION.
        let takes_one = matches!(&call.function, Function::User(function) if matches!(function.body, FunctionBody::Text(_)));
        let has_own_casing = |own: &Collation| self.catalog.builtin_casing(Some(own)) != self.catalog.builtin_casing(None);
        arguments
            .collation()
            .filter(|own| takes_one && (own.is_linguistic() || self.catalog.linguistic(None).is_some() || has_own_casing(own)))
    }

    /// Passes the collation of a call's arguments to a user-defined function, and inlines the body if inlining was deferred until the
    /// collation was known.
    pub(super) fn collate_user_call(&mut self, expr: &mut Expr, arguments: &Derivation) -> Result<()> {
        let ExprKind::Call(call) = &mut expr.kind else { return Ok(()) };
        let Function::User(function) = &call.function else { return Ok(()) };
        let is_strict = function.is_strict;
        call.collation = self.collation_for_function(call, arguments);
        let Some(mut body) = call.body.take().filter(|body| fits_call(body, &call.args, is_strict)) else { return Ok(()) };
        self.renumber_operands(&mut body);
        let own = call.collation.as_ref().map(|collation| self.derivation_of_variable(collation));
        let parameters = (0..call.args.len()).filter_map(|place| Some((place, own.clone()?))).collect();
        let outer = std::mem::replace(&mut self.collations.parameters, parameters);
        let collated = self.collate_expr(&mut body);
        self.collations.parameters = outer;
        // An invalid body reports its error when it runs. A collation may make the body read an argument twice.
        if collated.is_ok() && fits_call(&body, &call.args, is_strict) {
            *expr = body.with_arguments(&call.args).at(expr.at);
        }
        Ok(())
    }
}
