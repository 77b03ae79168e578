//! The arguments of a call: as written, and as the chosen function takes them.

use quire_error::sqlstate;
use quire_syntax::identifiers::fold;
use quire_syntax::marks;
use sqlparser::ast::{self, FunctionArg, FunctionArgExpr};

use super::candidates::{Candidate, parameters_of};
use crate::coerce::Substitution;
use crate::expr::{syntax_error, words};
use crate::tree::{Call, CallForm, CastContext, Expr, ExprKind, Function};
use crate::{Binder, Clause, Dependency, Result, SqlError, Type};

/// The maximum number of arguments of a function call, as in PostgreSQL.
const ARGUMENTS_MAX: usize = 100;
/// The maximum nesting depth of argument defaults that call functions with further defaults. A default can call its own function.
const DEFAULT_DEPTH_MAX: usize = 8;

/// The bound arguments of a call, in the written order.
#[derive(Clone, Default)]
pub(crate) struct Arguments {
    pub(super) values: Vec<Expr>,
    /// The names of the trailing arguments that are passed by name.
    pub(super) names: Vec<String>,
    /// Whether the last argument is written with VARIADIC.
    pub(super) is_variadic: bool,
    /// Whether the arguments belong to a CALL statement.
    pub(super) is_call: bool,
}

impl From<Vec<Expr>> for Arguments {
    fn from(values: Vec<Expr>) -> Arguments {
        Arguments { values, ..Arguments::default() }
    }
}

impl Arguments {
    pub(super) fn types(&self) -> Vec<Type> {
        self.values.iter().map(|value| value.ty).collect()
    }
}

pub(super) fn written(call: &ast::Function) -> &[FunctionArg] {
    if let ast::FunctionArguments::List(list) = &call.args { &list.args } else { &[] }
}

impl Binder<'_> {
    pub(super) fn call_arguments(&mut self, written: &[FunctionArg]) -> Result<Arguments> {
        if written.len() > ARGUMENTS_MAX {
            return Err(SqlError::new(
                sqlstate::TOO_MANY_ARGUMENTS,
                format!("cannot pass more than {ARGUMENTS_MAX} arguments to a function"),
            ));
        }
        let mut args = Arguments::default();
        for argument in written {
            let (name, value) = match argument {
                _ if args.is_variadic => return Err(syntax_error(&",")),
                FunctionArg::Unnamed(value) => (None, value),
                FunctionArg::Named { name, arg, .. } => (Some(fold(name)), arg),
                FunctionArg::ExprNamed { operator, .. } => return Err(syntax_error(operator)),
            };
            let value = self.call_argument(value)?;
            args.is_variadic = marks::is_variadic(argument);
            match name.filter(|_| !args.is_variadic) {
                // JDBC passes a parameter of type `void` for each OUT argument.
                None if value.ty == Type::VOID && matches!(value.kind, ExprKind::Parameter(_)) => continue,
                None if args.names.is_empty() => {}
                None => return Err(value.at.error(sqlstate::SYNTAX_ERROR, "positional argument cannot follow named argument")),
                Some(name) if args.names.contains(&name) => {
                    return Err(value.at.error(sqlstate::SYNTAX_ERROR, format!("argument name \"{name}\" used more than once")));
                }
                Some(name) => args.names.push(name),
            }
            args.values.push(value);
        }
        Ok(args)
    }

    pub(crate) fn call_argument(&mut self, written: &FunctionArgExpr) -> Result<Expr> {
        match written {
            FunctionArgExpr::Expr(value) => self.expr(value),
            FunctionArgExpr::QualifiedWildcard(relation) => self.whole_row(&words(relation)),
            other => Err(syntax_error(other)),
        }
    }

    /// Coerces argument values to the declared types of a function or operator, and returns how its polymorphic types were resolved.
    pub(super) fn convert_arguments(&mut self, values: &mut [Expr], taken: &[Type]) -> Result<Substitution> {
        let given: Vec<Type> = values.iter().map(|value| value.ty).collect();
        let substitution = self.substitution(&given, taken);
        let substitution =
            substitution.ok_or_else(|| SqlError::new(sqlstate::DATATYPE_MISMATCH, "arguments of polymorphic types are not all alike"))?;
        for (value, taken) in values.iter_mut().zip(taken) {
            *value = self.convert(value.take(), self.substitute(&substitution, *taken)?, CastContext::Implicit)?;
        }
        Ok(substitution)
    }

    /// Builds the call of the chosen overload, with its arguments coerced, ordered and completed by defaults. Also returns the result type.
    pub(super) fn apply(&mut self, candidate: Candidate, args: Arguments) -> Result<(Call, Type)> {
        let Candidate { function, parameters, mut places, mut taken, is_spread, .. } = candidate;
        let mut values = args.values;
        let form = CallForm {
            has_keywords: false,
            is_identity: false,
            is_variadic: args.is_variadic && function.is_variadic(),
            named: places[places.len() - args.names.len()..].to_vec(),
            defaulted: (0..parameters.len()).filter(|place| !places.contains(place)).collect(),
        };
        for &place in &form.defaulted {
            values.push(self.default_argument(&function, place, parameters[place])?);
            taken.push(parameters[place]);
            places.push(place);
        }
        let substitution = self.convert_arguments(&mut values, &taken)?;
        let mut placed: Vec<(usize, Expr)> = places.into_iter().zip(values).collect();
        placed.sort_by_key(|(place, _)| *place);
        let mut values: Vec<Expr> = placed.into_iter().map(|(_, value)| value).collect();
        match (parameters.last(), values.last()) {
            (Some(&Type::ANY), Some(last)) if form.is_variadic && last.ty.element(self.catalog).is_none() => {
                return Err(last.at.error(sqlstate::DATATYPE_MISMATCH, "VARIADIC argument must be an array"));
            }
            (Some(&array), _) if is_spread && array != Type::ANY => {
                let elements = values.split_off(parameters.len() - 1);
                values.push(Expr::new(ExprKind::Array(elements), self.substitute(&substitution, array)?));
            }
            _ => {}
        }
        let (ty, columns) = self.result_of(&function, &substitution)?;
        Ok((Call { columns, form, ..Call::new(function, values) }, ty))
    }

    fn default_argument(&mut self, function: &Function, place: usize, ty: Type) -> Result<Expr> {
        let text = match function {
            Function::Builtin(signature) => {
                let default = signature.defaults[place + signature.defaults.len() - signature.arguments.len()];
                return Ok(if default == "NULL" { Expr::null(Type::UNKNOWN) } else { Expr::text(default, Type::UNKNOWN) });
            }
            Function::User(def) => parameters_of(def, true).nth(place).and_then(|parameter| parameter.default.as_deref()),
            Function::Foreign(..) => None,
        };
        if self.exprs.default_depth == DEFAULT_DEPTH_MAX {
            return Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded"));
        }
        self.exprs.default_depth += 1;
        let value = self.stored_expression(text.expect("a candidate has a default for each missing argument"), Clause::Default);
        self.exprs.default_depth -= 1;
        if ty.is_polymorphic() { value } else { self.cast(value?, ty) }
    }

    /// Returns the result type of a call, and the result's fields if OUT parameters declare them.
    fn result_of(&mut self, function: &Function, substitution: &Substitution) -> Result<(Type, Vec<(String, Type)>)> {
        let (declared, mut columns): (Type, Vec<(String, Type)>) = match function {
            Function::Builtin(signature) => {
                self.depend_on_extension(signature);
                (signature.result, signature.columns.iter().map(|(name, ty)| (name.to_string(), *ty)).collect())
            }
            Function::User(def) => {
                self.check_usage(def.schema)?;
                self.depend(Dependency::Function(def.id));
                let columns = def.results().enumerate().map(|(place, result)| {
                    (result.name.clone().unwrap_or_else(|| format!("column{}", place + 1)), Type::of_function(result.ty))
                });
                (Type::of_function(def.returns), columns.collect())
            }
            Function::Foreign(..) => unreachable!("a foreign function is no candidate"),
        };
        if columns.len() < 2 && !function.is_procedure() {
            return Ok((self.substitute(substitution, declared)?, vec![]));
        }
        for (_, ty) in &mut columns {
            *ty = self.substitute(substitution, *ty)?;
        }
        Ok((self.record_type(columns.clone()), columns))
    }
}
