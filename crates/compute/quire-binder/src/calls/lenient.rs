//! Calls that PostgreSQL refuses and [`crate::leniency`] accepts.

use super::candidates::{Candidate, FunctionSet};
use super::selection::Mismatch;
use super::{Arguments, CallResolution, QualifiedName};
use crate::builtins::{self, Operator};
use crate::leniency::{Leniency, Overload, Usage};
use crate::tree::{Call, Constant, Expr, Function, Position, Volatility};
use crate::{Binder, Result, Type};

/// The origin that DataFusion's `date_bin` uses if the call gives none. A `timestamp` ignores the offset.
const BIN_ORIGIN: &str = "1970-01-01 00:00:00+00";

impl Binder<'_> {
    /// Applies conversions that PostgreSQL lacks if a user's function then takes a call whose name is that of a built-in function that
    /// always yields. The built-in function might otherwise take the arguments as they are.
    pub(super) fn fit_to_namesake(&mut self, name: &QualifiedName, args: &mut Arguments) -> Result<()> {
        let yields = name.schema.is_none() && builtins::functions_named(&name.name).iter().any(|signature| signature.always_yields);
        if yields && matches!(self.meaning_among(name, args, FunctionSet::Defined), Err(Mismatch::None)) {
            self.fit_arguments(name, args, FunctionSet::Defined)?;
        }
        Ok(())
    }

    /// If no overload accepts a call's arguments, tries conversions that PostgreSQL lacks, and applies them if an overload of the set
    /// `among` then matches. Returns whether it changed the arguments.
    pub(super) fn fit_arguments(&mut self, name: &QualifiedName, args: &mut Arguments, among: FunctionSet) -> Result<bool> {
        let means_function = |binder: &Self, types: &[Type]| {
            let values = types.iter().map(|ty| Expr::null(*ty)).collect();
            let trial = Arguments { values, names: args.names.clone(), is_variadic: args.is_variadic, is_call: args.is_call };
            matches!(binder.meaning(name, &trial), Ok(CallResolution::Function(_)))
        };
        if name.name == "date_bin"
            && args.names.is_empty()
            && self.allows(Leniency::EngineCall)
            && means_function(self, &[args.types(), vec![Type::UNKNOWN]].concat())
        {
            args.values.push(Expr::text(BIN_ORIGIN, Type::UNKNOWN));
            return Ok(true);
        }
        let usage = |candidate: &Candidate| match &candidate.function {
            Function::Builtin(signature) if matches!(signature.name, "min" | "max") => Usage::Order,
            Function::Builtin(_) => Usage::BuiltinFunction,
            _ => Usage::UserFunction,
        };
        let candidates = self.candidates(name, args, among);
        let overloads: Vec<Overload<'_>> = candidates.iter().map(|one| Overload { taken: &one.taken, usage: usage(one) }).collect();
        let Some(types) = self.lenient_types(&args.values, &overloads).filter(|types| means_function(self, types)) else {
            return Ok(false);
        };
        self.convert_leniently(&mut args.values, &types, Usage::BuiltinFunction.compares(&name.name)).map(|()| true)
    }

    /// Applies conversions that PostgreSQL lacks to operands that no operator accepts, and returns the operator that accepts the result.
    pub(super) fn fit_operands(&mut self, name: &str, operands: &mut [Expr], at: Position) -> Result<Option<&'static Operator>> {
        let (given, usage) = (operands.iter().map(|operand| operand.ty).collect::<Vec<Type>>(), Usage::of_operator(name));
        let may_apply = |operator: &&Operator| operator.operands.len() == given.len() && !self.lacks_types(operator.function, &given);
        let candidates = builtins::operators_named(name).iter().filter(may_apply);
        let overloads: Vec<Overload<'_>> = candidates.map(|operator| Overload { taken: &operator.operands, usage }).collect();
        let Some(types) = self.lenient_types(operands, &overloads) else { return Ok(None) };
        let Ok(operator) = self.find_operator(name, &types, at) else { return Ok(None) };
        self.convert_leniently(operands, &types, usage.compares(name)).map(|()| Some(operator))
    }

    /// Turns a call of `first_value`, `last_value` or `nth_value` without OVER into DataFusion's aggregate of that name. Returns whether it
    /// did.
    pub(super) fn use_engine_aggregate(&self, call: &mut Call) -> bool {
        let name = call.function.name().to_string();
        match (name.as_str(), call.args.as_mut_slice()) {
            _ if !self.allows(Leniency::EngineCall) => return false,
            ("first_value" | "last_value", _) => {}
            ("nth_value", [_, place]) => match place.as_constant().cloned() {
                Some(Constant::Integer(number)) if number != 0 => *place = Expr::integer(number, Type::INT8),
                _ => return false,
            },
            _ => return false,
        }
        call.function = Function::Foreign(name, Volatility::Immutable);
        true
    }
}
