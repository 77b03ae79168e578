//! Resolves an operator symbol by the types of its operands.

use quire_error::sqlstate;

use super::selection::Mismatch;
use crate::builtins::{self, Operator, VECTOR};
use crate::tree::CastContext::Implicit;
use crate::tree::{Constant, Expr, ExprKind, Position, Quantifier, SCORE_OPERATOR};
use crate::{Binder, Result, SqlError, Type};

impl Binder<'_> {
    /// Resolves and builds a prefix operation on one operand, or an infix operation on two. `at` is the position of the symbol.
    pub fn operator(&mut self, name: &str, mut operands: Vec<Expr>, at: Position) -> Result<Expr> {
        let (lookup, has_float) = (self.uuid_lookup(name, &operands)?, operands.iter().any(|operand| self.is_float(operand)));
        let (operator, ty) = self.resolve_operator(name, &mut operands, at)?;
        if name == SCORE_OPERATOR {
            return self.text_score(operator, operands, at);
        }
        let at = if let [left, _] = &operands[..] { left.at } else { at };
        let value = Expr { kind: ExprKind::Operator(operator, operands), ty, at };
        match lookup {
            Some(lookup) => Ok(Expr::and(vec![value, lookup])),
            // No operator of PostgreSQL makes a `numeric` of a float, so the float was converted.
            None if has_float && ty == Type::NUMERIC && !self.options.is_stored => self.cast(value, Type::FLOAT8),
            None => Ok(value),
        }
    }

    /// Chooses the operator for these operands and coerces them in place. Returns the operator and its result type.
    pub(crate) fn resolve_operator(&mut self, name: &str, operands: &mut [Expr], at: Position) -> Result<(&'static Operator, Type)> {
        if let [left, right] = operands {
            self.align_containers(name, left, right)?;
        }
        let given: Vec<Type> = operands.iter().map(|operand| operand.ty).collect();
        let operator = self.find_operator(name, &given, at).or_else(|error| self.other_operator(name, operands, at, error))?;
        let substitution = self.convert_arguments(operands, &operator.operands)?;
        if let ([left, right], Type::ANYARRAY | Type::RECORD) = (&*operands, operator.operands[0]) {
            self.require_similar_rows(left.ty, right.ty)?;
            self.require_comparison(if matches!(name, "<" | "<=" | ">" | ">=") { "<" } else { "=" }, left.ty)?;
        }
        Ok((operator, self.substitute(&substitution, operator.result)?))
    }

    /// Binds the comparison `value op ANY (array)` or `value op ALL (array)`.
    pub(crate) fn quantified(&mut self, name: &str, quantifier: Quantifier, value: Expr, array: Expr, at: Position) -> Result<Expr> {
        let refusal = |what: &str| at.error(sqlstate::WRONG_OBJECT_TYPE, format!("op ANY/ALL (array) requires {what}"));
        let element = match array.ty {
            Type::UNKNOWN => Type::UNKNOWN,
            ty => ty.element(self.catalog).ok_or_else(|| refusal("array on right side"))?,
        };
        let mut pair = [value, Expr::null(element)];
        let found = self.find_operator(name, &[pair[0].ty, element], at);
        let operator = found.or_else(|error| self.other_operator(name, &mut pair, at, error))?;
        let is_respelled = matches!(pair[1].kind, ExprKind::Call(_) | ExprKind::Case(_));
        let array = if is_respelled { self.canonical_uuid_text(array)? } else { array };
        let (given, [value, _]) = ([pair[0].ty, pair[1].ty], pair);
        let actual = |declared| self.actual_type(declared, &given, &operator.operands);
        let (left, right) = (actual(operator.operands[0])?, actual(operator.operands[1])?);
        if operator.result != Type::BOOL {
            return Err(refusal("operator to yield boolean"));
        }
        let right = self.array_type(right).map_err(|error| at.locate(error))?;
        let array = if self.can_coerce(array.ty, right, Implicit) { array } else { self.cast(array, right)? };
        let pair = [self.convert(value, left, Implicit)?, self.convert(array, right, Implicit)?];
        Ok(Expr { at: pair[0].at, ty: Type::BOOL, kind: ExprKind::Quantified(operator, quantifier, Box::new(pair)) })
    }

    /// Finds an operator for operands that PostgreSQL rejects with `error`, by Quire's more permissive rules, and converts the operands.
    /// Returns `error` if there is none.
    fn other_operator(&mut self, name: &str, operands: &mut [Expr], at: Position, error: SqlError) -> Result<&'static Operator> {
        match self.stored_operator(name, operands, at) {
            Some(operator) => Ok(operator),
            None if error.code == sqlstate::UNDEFINED_FUNCTION => self.fit_operands(name, operands, at)?.ok_or(error),
            None => Err(error),
        }
    }

    /// Finds the operator that a stored definition from an earlier release means although no operator accepts its operands, and converts
    /// the operands.
    fn stored_operator(&mut self, name: &str, operands: &mut [Expr], at: Position) -> Option<&'static Operator> {
        let ExprKind::Operator(operator, mut converted) = self.lenient_operator(name, operands, at)?.kind else { return None };
        operands.swap_with_slice(&mut converted);
        Some(operator)
    }

    pub(super) fn find_operator(&mut self, name: &str, given: &[Type], at: Position) -> Result<&'static Operator> {
        let exact = match *given {
            [Type::UNKNOWN, known] | [known, Type::UNKNOWN] => builtins::operator(name, &[known.base(self.catalog); 2]),
            _ => builtins::operator(name, given),
        };
        let exact = exact.filter(|operator| operator.function.extension != Some(VECTOR) || !self.lacks_types(operator.function, given));
        let operator = exact.map_or_else(|| self.best_operator(name, given), Ok);
        let operator = operator.map_err(|mismatch| at.locate(self.no_operator(name, given, mismatch)))?;
        self.depend_on_extension(operator.function);
        Ok(operator)
    }

    fn best_operator(&self, name: &str, given: &[Type]) -> std::result::Result<&'static Operator, Mismatch> {
        let may_apply = |operator: &&Operator| operator.operands.len() == given.len() && !self.lacks_types(operator.function, given);
        let candidates: Vec<&'static Operator> = builtins::operators_named(name).iter().filter(may_apply).collect();
        let taken: Vec<&[Type]> = candidates.iter().map(|operator| &operator.operands[..]).collect();
        Ok(candidates[self.best_candidate(given, &taken)?])
    }

    fn no_operator(&self, name: &str, given: &[Type], mismatch: Mismatch) -> SqlError {
        let mut words: Vec<String> = given.iter().map(|ty| self.shown(*ty)).collect();
        words.insert(given.len().saturating_sub(1), name.into());
        let missing = || SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("operator does not exist: {}", words.join(" ")));
        match (mismatch, given) {
            (Mismatch::Ambiguous, _) => SqlError::new(sqlstate::AMBIGUOUS_FUNCTION, format!("operator is not unique: {}", words.join(" ")))
                .with_hint("Could not choose a best candidate operator. You might need to add explicit type casts."),
            (_, [_]) => {
                missing().with_hint("No operator matches the given name and argument type. You might need to add an explicit type cast.")
            }
            _ => missing().with_hint("No operator matches the given name and argument types. You might need to add explicit type casts."),
        }
    }

    /// Coerces two compared operands to one type if they are arrays of different numeric types, or a composite value and a row constructor
    /// or NULL. PostgreSQL rejects the first case, and requires casts inside the constructor in the second.
    fn align_containers(&mut self, name: &str, left: &mut Expr, right: &mut Expr) -> Result<()> {
        if left.ty.is(right.ty) || !matches!(name, "=" | "<>" | "<" | "<=" | ">" | ">=" | "@>" | "<@" | "&&") {
            return Ok(());
        }
        let has_numbers = |value: &Expr| value.ty.element(self.catalog).is_some_and(Type::is_number);
        let adapts_to = |value: &Expr, ty: Type| match &value.kind {
            ExprKind::Constant(Constant::Null) => value.ty == Type::UNKNOWN && ty.is_row(self.catalog),
            ExprKind::Row(fields) if value.ty.is(Type::RECORD) => {
                self.fields(ty).is_some_and(|attributes| attributes.len() == fields.len())
            }
            _ => false,
        };
        if has_numbers(left) && has_numbers(right) {
            let Some(common) = self.find_common_type(&[left.ty, right.ty]) else { return Ok(()) };
            *left = self.convert(left.take(), common, Implicit)?;
            *right = self.convert(right.take(), common, Implicit)?;
        } else if adapts_to(left, right.ty) {
            *left = self.row_like(left.take(), right.ty)?;
        } else if adapts_to(right, left.ty) {
            *right = self.row_like(right.take(), left.ty)?;
        }
        Ok(())
    }

    /// Coerces each field of a row constructor to the matching field type of a row type, where an implicit cast exists.
    fn row_like(&mut self, row: Expr, ty: Type) -> Result<Expr> {
        let ExprKind::Row(mut fields) = row.kind else { return self.convert(row, ty.base(self.catalog), Implicit) };
        for ((_, field), (_, ty)) in fields.iter_mut().zip(self.fields(ty).unwrap_or_default()) {
            let ty = ty.base(self.catalog).plain();
            if self.can_coerce(field.ty, ty, Implicit) {
                *field = self.convert(field.take(), ty, Implicit)?;
            }
        }
        Ok(self.row(fields).at(row.at))
    }

    fn require_similar_rows(&self, left: Type, right: Type) -> Result<()> {
        let Some((left, right)) = self.fields(left).zip(self.fields(right)) else { return Ok(()) };
        for (place, ((_, left), (_, right))) in left.iter().zip(&right).enumerate() {
            if !left.base(self.catalog).is(right.base(self.catalog)) {
                let types = format!("{} and {}", self.shown(*left), self.shown(*right));
                return Err(SqlError::new(
                    sqlstate::DATATYPE_MISMATCH,
                    format!("cannot compare dissimilar column types {types} at record column {}", place + 1),
                ));
            }
        }
        match left.len() == right.len() {
            true => Ok(()),
            false => Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, "cannot compare record types with different numbers of columns")),
        }
    }
}
