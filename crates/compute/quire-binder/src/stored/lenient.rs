//! Operands and arguments that releases without a binder accepted and PostgreSQL rejects. In a stored text they get the explicit casts that
//! preserve their former meaning, even where [`crate::leniency`] rejects the same in a statement.

use quire_types::SqlType;

use crate::tree::{CastContext, Expr, ExprKind, Position};
use crate::{Binder, Clause, Result, Type, builtins};

/// An implicit conversion that older releases applied, and that definitions in the catalog may still rely on.
#[derive(Clone, Copy)]
enum LegacyConversion {
    /// Converts a number to another numeric type: `a_date + a_bigint`, `round(a_float, 2)`.
    Number(Type),
    /// Converts a date to its number of days since 1970.
    Days,
    /// An implicit conversion of older releases, from any value to its text: `a_uuid = a_text`, `an_enum LIKE 'a%'`.
    Text,
    /// Parses a string as an integer.
    Parsed,
    /// Converts an oid, a transaction id or a command id to a `bigint`: `mod(an_oid, 10)`.
    Oid,
}

/// The implicit conversions of older releases that definitions in the catalog may rely on, in the order in which they are tried.
const LEGACY_CONVERSIONS: [LegacyConversion; 7] = {
    use LegacyConversion::*;
    [Number(Type::NUMERIC), Number(Type::INT8), Number(Type::INT4), Days, Text, Parsed, Oid]
};

impl Binder<'_> {
    /// Binds an operator in a catalog definition whose operands no operator accepts, by trying the implicit conversions of older releases.
    pub(crate) fn lenient_operator(&mut self, name: &str, operands: &[Expr], at: Position) -> Option<Expr> {
        self.try_legacy_conversions(operands, &mut |binder, operands| binder.operator(name, operands, at).ok())
    }

    /// Converts the arguments of a built-in function in a catalog definition by the implicit conversions of older releases, if no overload
    /// accepts them as they are.
    pub(crate) fn lenient_arguments(&mut self, name: &str, args: &[Expr]) -> Option<Vec<Expr>> {
        self.try_legacy_conversions(args, &mut |binder, args| {
            let takes = |wanted: &[Type]| {
                wanted.len() == args.len() && args.iter().zip(wanted).all(|(arg, ty)| binder.can_coerce(arg.ty, *ty, CastContext::Implicit))
            };
            builtins::functions_named(name).iter().any(|function| takes(&function.arguments)).then_some(args)
        })
    }

    /// Chooses a type for values without a common type in an expression stored by an earlier release: the type of the first number among
    /// them, or else `text`. Returns `None` for SQL that is not from the catalog.
    pub(crate) fn lenient_common_type(&self, types: &[Type]) -> Option<Type> {
        let number = types.iter().map(|ty| ty.base(self.catalog).plain()).find(|ty| ty.is_number());
        self.options.is_stored.then(|| number.unwrap_or(Type::TEXT))
    }

    /// Binds the stored expression of an index or partition key, cast to the type that the catalog stores with it.
    pub fn stored_key(&mut self, sql: &str, held: SqlType) -> Result<Expr> {
        let value = self.stored_expression(sql, Clause::IndexExpression)?;
        let mut value = self.resolve_unknown(value)?;
        if value.ty.is_held_as(held, self.catalog) {
            return Ok(value);
        }
        // Releases without a binder gave a quotient the scale of its key's type, which can be more than PostgreSQL's.
        if let (SqlType::Numeric { scale, .. }, ExprKind::Operator(operator, operands)) = (held, &mut value.kind)
            && (operator.name, operator.result) == ("/", Type::NUMERIC)
        {
            operands[0] = self.cast(operands[0].take(), Type::numeric(1000, scale.into()))?;
        }
        self.cast(value, Type::of(held))
    }

    /// Tries each implicit conversion of older releases on one value at a time, last value first, and then on all values, until `accept`
    /// returns a result. Applies only to definitions from the catalog.
    fn try_legacy_conversions<T>(&mut self, values: &[Expr], accept: &mut dyn FnMut(&mut Self, Vec<Expr>) -> Option<T>) -> Option<T> {
        if !std::mem::take(&mut self.options.is_stored) {
            return None;
        }
        self.exprs.is_trying_legacy_conversion = true;
        let found = LEGACY_CONVERSIONS.into_iter().find_map(|reading| {
            let read: Vec<Option<Expr>> = values.iter().map(|value| self.read_as(value, reading)).collect();
            let single = (0..values.len()).rev().filter(|at| read[*at].is_some()).map(Some);
            single.chain((read.iter().flatten().count() > 1).then_some(None)).find_map(|only| {
                let chosen = |at: usize| read[at].as_ref().filter(|_| only.is_none_or(|only| only == at)).unwrap_or(&values[at]).clone();
                accept(self, (0..values.len()).map(chosen).collect())
            })
        });
        (self.options.is_stored, self.exprs.is_trying_legacy_conversion) = (true, false);
        found
    }

    fn read_as(&mut self, value: &Expr, reading: LegacyConversion) -> Option<Expr> {
        let ty = value.ty.base(self.catalog).plain();
        let target = match reading {
            LegacyConversion::Number(target) if ty.is_number() => target,
            LegacyConversion::Days if ty == Type::DATE => {
                return self.operator("-", vec![value.clone(), Expr::text("1970-01-01", ty)], value.at).ok();
            }
            LegacyConversion::Text if ty.element(self.catalog).is_some() => Type::TEXT_ARRAY,
            LegacyConversion::Text => Type::TEXT,
            LegacyConversion::Parsed if ty.category(self.catalog) == b'S' => Type::INT4,
            LegacyConversion::Oid if matches!(ty.sql_type(self.catalog), Some(SqlType::Oid | SqlType::Reg(_))) => Type::INT8,
            // These types have no cast to a number.
            LegacyConversion::Oid if matches!(ty, Type::XID | Type::XID8 | Type::CID) => {
                let text = self.cast(value.clone(), Type::TEXT).ok()?;
                return self.cast(text, Type::INT8).ok();
            }
            _ => return None,
        };
        if target == ty { None } else { self.cast(value.clone(), target).ok() }
    }
}
