//! Lowers a call of a scalar or set-returning function by its kernel.

use std::sync::Arc;

use arrow::datatypes::DataType;
use quire_binder::builtins::Operator;
use quire_binder::tree::{self, Call, CastContext, ExprKind, Function, Position};
use quire_binder::{Binder, Clause, Options, Result, SqlError, Type, VariableConflict, Variables};
use quire_functions::functions::VARIADIC;
use quire_syntax::expressions::parse_sql_expression;
use quire_types::function_properties::Property;

use super::missing::{described, is_refused_late, missing_operator};
use super::record::Builtin;
use super::sets::list_field;
use super::table::Kernel;
use crate::lower::environment::SessionEnvironment;
use crate::lower::value::pinned;
use crate::lower::{Lowering, Value};

impl Lowering<'_> {
    /// Lowers a function call. A set-returning function yields a list, whose elements [`Lowering::set_row`] turns into rows; `ty` is then a
    /// row's type.
    pub(crate) fn call(&mut self, call: &Call, ty: Type) -> Result<Value> {
        let signature = match &call.function {
            Function::Foreign(name, _) => return self.foreign_call(name, &call.args, ty),
            Function::User(_) => return self.exprs(&call.args).and_then(|args| self.user_call(call, args, ty)),
            Function::Builtin(signature) => *signature,
        };
        let mut args = self.exprs(&call.args)?;
        if call.form.is_identity {
            // No statement can call `nextval` with a second argument, so this marks the call as an identity column's.
            args.push(Value::text("identity"));
        }
        if call.form.is_variadic && signature.variadic == Some(Type::ANY) {
            args.insert(0, Value::text(signature.name));
            return self.named(VARIADIC, false, args, ty);
        }
        self.builtin(Builtin::of(signature), args, &call.columns, ty).and_then(|value| self.with_json_domains(call, value))
    }

    /// Lowers an operator that [`crate::lower::expr`] does not compute itself to a call of its kernel.
    pub(crate) fn operator_kernel(&mut self, operator: &Operator, args: Vec<Value>, ty: Type) -> Result<Value> {
        let record = Builtin::of(operator.function);
        match record.kernel {
            Kernel::Missing | Kernel::Operation(_) => Err(missing_operator(operator, &self.catalog)),
            _ => self.builtin(record, args, &[], ty),
        }
    }

    /// Lowers `pg_sleep` and its variants to an asynchronous call, which holds no thread while it waits; `None` for other expressions.
    /// DataFusion runs such a call only in a plain select list.
    pub(crate) fn awaited_sleep(&mut self, expr: &tree::Expr) -> Result<Option<Value>> {
        let ExprKind::Call(call) = &expr.kind else { return Ok(None) };
        if !matches!(call.function, Function::Builtin(signature) if signature.properties.has(Property::Sleeps)) {
            return Ok(None);
        }
        let args = self.exprs(&call.args)?;
        self.kernel("quire_sleep", args, expr.ty).map(Some)
    }

    fn builtin(&mut self, record: &Builtin, mut args: Vec<Value>, columns: &[(String, Type)], ty: Type) -> Result<Value> {
        let signature = record.signature;
        match record.kernel {
            Kernel::Same | Kernel::Session => self.named(signature.name, signature.returns_set, args, ty),
            Kernel::Named(name) => self.named(name, signature.returns_set, args, ty),
            Kernel::Swapped(name) => self.kernel(name, args.into_iter().rev().collect(), ty),
            Kernel::OfTexts(name) => {
                let texts = args.into_iter().map(|arg| self.cast(arg, Type::TEXT, CastContext::Explicit));
                self.kernel(name, texts.collect::<Result<_>>()?, ty)
            }
            Kernel::Searching(name) => self.kernel(name, args.into_iter().map(|arg| self.searched(arg)).collect::<Result<_>>()?, ty),
            Kernel::Sql(sql) => self.template(sql, args, ty),
            Kernel::Rust(lower) => lower(self, signature.name, args, ty),
            Kernel::Columns(names) => self.record_set(names, args, columns, ty),
            Kernel::JsonRecords => self.json_records(signature, args, columns, ty),
            Kernel::Cast => self.cast(args.remove(0), ty, CastContext::Explicit),
            Kernel::Operation(operator) => self.operator(operator, args, ty),
            Kernel::Missing | Kernel::Served if is_refused_late(signature) => {
                let row = if columns.len() > 1 { self.record_field(columns, ty)? } else { self.field_of(ty)? };
                let field = if signature.returns_set { list_field(&row) } else { row };
                Ok(pinned("quire_missing", vec![Value::text(self.refused(record))], ty, field))
            }
            Kernel::Missing | Kernel::Served | Kernel::Aggregate(_) | Kernel::Window => Err(SqlError::unsupported(self.refused(record))),
        }
    }

    /// Describes a call that cannot be computed, for a "not supported" error.
    fn refused(&self, record: &Builtin) -> String {
        let place = if matches!(record.kernel, Kernel::Served) { " in this place" } else { "" };
        described(record.signature, &self.catalog) + place
    }

    fn named(&self, name: &str, returns_set: bool, args: Vec<Value>, ty: Type) -> Result<Value> {
        let args = args.into_iter().map(|arg| self.with_blanks(arg)).collect::<Result<_>>()?;
        if returns_set { self.unconverted(name, args, ty) } else { self.kernel(name, args, ty) }
    }

    /// Converts an argument of an array search to its comparable form. Trailing blanks of a `bpchar` do not count in a search.
    fn searched(&self, value: Value) -> Result<Value> {
        let text = if matches!(value.data_type(), DataType::List(_)) { Type::TEXT_ARRAY } else { Type::TEXT };
        if self.innermost(value.ty).is(Type::BPCHAR) { self.convert(value, text) } else { self.widest(value) }
    }

    /// Lowers a call of a built-in function that is implemented as the SQL expression `sql`.
    pub(super) fn template(&mut self, sql: &str, args: Vec<Value>, ty: Type) -> Result<Value> {
        // With an empty catalog, no user-defined function can replace one that the text calls.
        let catalog = if args.iter().all(|arg| arg.ty.is_builtin()) { Arc::default() } else { self.catalog.clone() };
        let mut arguments = Arguments(vec![]);
        for (place, arg) in args.into_iter().enumerate() {
            let name = format!("${}", place + 1);
            let arg = if sql.matches(&name).count() > 1 { self.once(arg)? } else { arg };
            arguments.0.push((name, self.temporary(arg)));
        }
        let env = SessionEnvironment::new(self.cell).with_catalog(catalog);
        let options = Options { variables: Some(&arguments), ..Options::default() };
        let bound = Binder::new(&env, options, vec![]).expr_in(&parse_sql_expression(sql)?, Clause::Select)?;
        match &bound.kind {
            ExprKind::Call(call) if call.function.returns_set() => self.call(call, ty),
            _ => self.expr(&bound).and_then(|value| self.convert(value, ty)),
        }
    }
}

/// The values that `$1`, `$2` and so on stand for in a built-in function that is implemented as an SQL expression.
struct Arguments(Vec<(String, tree::Expr)>);

impl Variables for Arguments {
    fn find(&self, _: &mut Binder<'_>, name: &[String], _: Position) -> Result<Option<tree::Expr>> {
        Ok(self.0.iter().find(|(known, _)| name.first() == Some(known)).map(|(_, value)| value.clone()))
    }

    fn conflict(&self) -> VariableConflict {
        VariableConflict::UseVariable
    }
}
