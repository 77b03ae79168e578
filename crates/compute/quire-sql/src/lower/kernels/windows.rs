//! Lowers window functions that are not aggregates.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::logical_expr::{Expr, WindowFunctionDefinition};
use quire_binder::tree::Aggregate;
use quire_binder::{Result, Type};
use quire_functions::functions::with_any_count;

use super::registry::unregistered;
use crate::lower::{Lowering, Value};

/// A callback that adds a function call with its arguments and its result's field to a window, and returns the call's column.
type Emit<'e> = &'e mut dyn FnMut(WindowFunctionDefinition, Vec<Expr>, FieldRef) -> Result<Expr>;

impl Lowering<'_> {
    pub(crate) fn window_function(&mut self, window: &Aggregate, emit: Emit<'_>) -> Result<Value> {
        let (name, mut args) = (window.call.function.name(), self.exprs(&window.call.args)?);
        // The default of `lag` and `lead` needs the value's representation.
        if args.len() == 3 {
            let count = args.remove(1);
            args = self.unify(args, window.ty)?;
            args.insert(1, count);
        }
        let chosen = args.first().filter(|_| name != "ntile").cloned();
        let function = self.state.window_functions().get(name).ok_or_else(|| unregistered(name))?;
        let args: Vec<Expr> = args.into_iter().map(|arg| arg.expr).collect();
        let function = WindowFunctionDefinition::WindowUDF(with_any_count(function.clone(), &args));
        if let Some(value) = chosen {
            return self.convert(value.with_expr(emit(function, args, value.field.clone())?), window.ty);
        }
        let produced = if window.ty == Type::FLOAT8 { DataType::Float64 } else { DataType::UInt64 };
        self.produced_value(emit(function, args, Arc::new(Field::new("", produced.clone(), true)))?, &produced, window.ty)
    }
}
