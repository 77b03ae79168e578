//! Resolves calls of functions, aggregates, procedures and operators.
//!
//! `candidates` finds the functions that a name can refer to, `selection` chooses among them by the argument types, and `arguments` coerces
//! and orders the arguments.

mod aggregates;
mod arguments;
mod candidates;
mod files;
mod json_records;
mod lenient;
mod name;
mod operators;
pub(crate) mod precedence;
mod selection;
mod tablefunc;
mod text_scores;

pub(crate) use arguments::Arguments;
use candidates::{Candidate, FunctionSet};
pub(crate) use files::{ALL_COLUMNS, FileCall, file_format};
pub(crate) use name::QualifiedName;
use quire_error::sqlstate;
use quire_types::{ArgumentMode, FunctionDef};
use selection::Mismatch;
use sqlparser::ast;
pub use tablefunc::TABLEFUNC;

use crate::builtin_bodies::body_of;
use crate::builtins::{self, FunctionKind, Signature};
use crate::coerce::{Conversion, conversion};
use crate::tree::text_scores::WEIGHTS_FUNCTION;
use crate::tree::{Call, CastContext, Constant, DefinitionRef, Expr, ExprKind, Function, Position};
use crate::{Binder, Clause, Dependency, Result, SqlError, Type};

/// What a call's name resolves to for its arguments: a function, a cast or a field selection.
enum CallResolution {
    Function(Candidate),
    /// A cast in function notation: `text(x)` means `x::text`.
    Cast(Type),
    /// A field selection in function notation: `x(row)` means `(row).x`.
    Field,
}

/// A resolved call with coerced arguments, before its aggregate and window clauses are bound.
enum ResolvedCall {
    Call(Call, Type, FunctionKind),
    Value(Expr),
}

/// Returns the fields of the row that DataFusion's `struct` or `named_struct` function builds from these arguments.
fn constructed_struct(function: &str, args: &[Expr]) -> Option<Vec<(String, Type)>> {
    let named = |pair: &[Expr; 2]| match pair[0].as_constant() {
        Some(Constant::Text(name)) => Some((name.to_string(), pair[1].ty.plain())),
        _ => None,
    };
    match function {
        "struct" => Some(args.iter().enumerate().map(|(place, value)| (format!("c{place}"), value.ty.plain())).collect()),
        "named_struct" => args.as_chunks::<2>().0.iter().map(named).collect(),
        _ => None,
    }
}

impl Binder<'_> {
    /// Resolves and builds a call of a built-in function with already bound arguments.
    pub fn call(&mut self, name: &str, args: Vec<Expr>, at: Position) -> Result<Expr> {
        self.plain_call(&QualifiedName { schema: Some("pg_catalog".into()), name: name.into(), at }, args.into())
    }

    /// Binds a function call in a FROM clause.
    pub fn function_call(&mut self, name: &ast::ObjectName, args: &[ast::FunctionArg]) -> Result<Expr> {
        if let Some(value) = self.keyword_function(name, args)? {
            return Ok(value);
        }
        let args = self.call_arguments(args)?;
        self.plain_call(&QualifiedName::of(name)?, args)
    }

    /// Binds the procedure call of a CALL statement. The arguments include those for OUT parameters.
    pub fn procedure_call(&mut self, written: &ast::Function) -> Result<Call> {
        let name = QualifiedName::of(&written.name)?;
        let args = self.in_clause(Clause::CallArgument, |binder| binder.call_arguments(arguments::written(written)))?;
        let mut args = Arguments { is_call: true, ..args };
        if self.meaning(&name, &args).is_err() {
            self.add_out_arguments(&name, &mut args);
        }
        if matches!(self.meaning(&name, &args), Err(Mismatch::None)) {
            self.fit_arguments(&name, &mut args, FunctionSet::All)?;
        }
        match self.meaning(&name, &args) {
            Ok(CallResolution::Function(candidate)) if candidate.function.is_procedure() => {
                let (mut call, _) = self.apply(candidate, args)?;
                self.apply_collations_to_call(&mut call)?;
                Ok(call)
            }
            Ok(_) => {
                let error = name.at.error(sqlstate::WRONG_OBJECT_TYPE, format!("{} is not a procedure", self.shown_call(&name, &args)));
                Err(error.with_hint("To call a function, use SELECT."))
            }
            Err(mismatch) => self.check_qualifier(&name).and(Err(self.no_function(&name, &args, mismatch))),
        }
    }

    /// Adds a NULL for each OUT parameter to a CALL that omits all of them. PostgreSQL would reject such a call.
    fn add_out_arguments(&self, name: &QualifiedName, args: &mut Arguments) {
        let inputs = Arguments { is_call: false, ..args.clone() };
        let Ok(CallResolution::Function(Candidate { function: Function::User(def), .. })) = self.meaning(name, &inputs) else { return };
        for (place, parameter) in def.arguments.iter().enumerate().filter(|(_, parameter)| parameter.mode == ArgumentMode::Out) {
            let is_named = place > args.values.len() - args.names.len();
            args.values.insert(if is_named { args.values.len() } else { place }, Expr::null(Type::UNKNOWN));
            args.names.extend(is_named.then(|| parameter.name.clone().unwrap_or_default()));
        }
    }

    /// Binds `(value).name` as a field of the value, or else as the call `name(value)`. Returns `None` if neither exists.
    pub fn field_or_call(&mut self, value: &Expr, name: &str, at: Position) -> Result<Option<Expr>> {
        if self.has_field(value.ty, name) {
            return self.field(value.clone(), name, at).map(Some);
        }
        let (name, args) = (QualifiedName { schema: None, name: name.into(), at }, Arguments::from(vec![value.clone()]));
        if self.meaning(&name, &args).is_err() { Ok(None) } else { self.plain_call(&name, args).map(Some) }
    }

    fn resolve_call(&mut self, name: &QualifiedName, mut args: Arguments) -> Result<ResolvedCall> {
        self.check_qualifier(name)?;
        self.fit_to_namesake(name, &mut args)?;
        let (mut meaning, mut has_fitted_float) = (self.meaning(name, &args), false);
        // Earlier releases stored calls of users' functions without the word VARIADIC, and with a `text` for a `uuid`.
        if meaning.is_err()
            && let Some(def) = name.function_id().and_then(|id| self.catalog.functions.get(id))
        {
            for (value, parameter) in args.values.iter_mut().zip(def.given()) {
                *value = self.cast(value.take(), Type::of_function(parameter.ty))?;
            }
            args.is_variadic = true;
            meaning = self.meaning(name, &args);
        } else if meaning.is_err()
            && let Some(values) = self.lenient_arguments(&name.name, &args.values)
        {
            args.values = values;
            meaning = self.meaning(name, &args);
        } else if matches!(meaning, Err(Mismatch::None)) {
            let has_float = args.values.iter().any(|value| self.is_float(value));
            if self.fit_arguments(name, &mut args, FunctionSet::All)? {
                has_fitted_float = has_float && !args.values.iter().any(|value| self.is_float(value));
                meaning = self.meaning(name, &args);
            }
        }
        // A stored definition calls a user's function by its id, so a bare name that DataFusion has means DataFusion's function.
        if self.options.is_stored
            && name.schema.is_none()
            && name.function_id().is_none()
            && matches!(meaning, Ok(CallResolution::Function(Candidate { function: Function::User(_), .. })))
            && let Some(foreign) = self.foreign_call(name, &args)?
        {
            return Ok(foreign);
        }
        match meaning {
            Ok(CallResolution::Function(candidate)) if candidate.function.is_procedure() => {
                let error = name.at.error(sqlstate::WRONG_OBJECT_TYPE, format!("{} is a procedure", self.shown_call(name, &args)));
                Err(error.with_hint("To call a procedure, use CALL."))
            }
            Ok(CallResolution::Function(candidate)) => {
                let kind = match &candidate.function {
                    Function::Builtin(signature) => signature.kind,
                    Function::User(def) if matches!(def.kind, quire_types::FunctionKind::Aggregate(_)) => FunctionKind::Aggregate,
                    _ => FunctionKind::Scalar,
                };
                let (call, ty) = self.apply(candidate, args)?;
                if has_fitted_float && kind == FunctionKind::Scalar && ty == Type::NUMERIC {
                    let value = self.scalar_call(call, ty, name.at)?;
                    return self.cast(value, Type::FLOAT8).map(ResolvedCall::Value);
                }
                Ok(ResolvedCall::Call(call, ty, kind))
            }
            Ok(CallResolution::Cast(ty)) => {
                self.note_named_type(ty)?;
                self.cast(args.values.remove(0), ty).map(ResolvedCall::Value)
            }
            Ok(CallResolution::Field) => self.field(args.values.remove(0), &name.name, name.at).map(ResolvedCall::Value),
            Err(Mismatch::None) if let Some(foreign) = self.foreign_call(name, &args)? => Ok(foreign),
            Err(mismatch) => Err(self.no_function(name, &args, mismatch)),
        }
    }

    fn meaning(&self, name: &QualifiedName, args: &Arguments) -> std::result::Result<CallResolution, Mismatch> {
        match self.meaning_among(name, args, FunctionSet::Defined) {
            Err(Mismatch::None) if self.options.is_stored && name.schema.is_none() => {
                self.meaning_among(name, args, FunctionSet::Builtin).or_else(|_| self.meaning_among(name, args, FunctionSet::All))
            }
            Err(Mismatch::None) => self.meaning_among(name, args, FunctionSet::All),
            Ok(CallResolution::Function(Candidate { function: Function::User(def), .. })) if self.is_contested(&def) => {
                let contested = self.meaning_among(name, args, FunctionSet::Contested);
                contested.or_else(|mismatch| self.meaning_among(name, args, FunctionSet::Builtin).map_err(|_| mismatch))
            }
            decided => decided,
        }
    }

    /// Whether a user's function must compete with built-in functions that PostgreSQL 15 does not have in `pg_catalog`.
    fn is_contested(&self, def: &FunctionDef) -> bool {
        builtins::functions_named(&def.name).iter().any(|builtin| builtin.oid == 0 && !precedence::wins_over(self.env, def, builtin))
    }

    fn meaning_among(&self, name: &QualifiedName, args: &Arguments, among: FunctionSet) -> std::result::Result<CallResolution, Mismatch> {
        let (mut candidates, given) = (self.candidates(name, args, among), args.types());
        let only = args.values.first().filter(|_| given.len() == 1 && args.names.is_empty());
        let is_exact = |candidate: &Candidate| candidate.taken.iter().zip(&given).all(|(taken, given)| taken.is(*given));
        let best = match candidates.iter().position(is_exact) {
            Some(exact) => Ok(exact),
            None if let Some(ty) = only.and_then(|value| self.type_called(name, value)) => return Ok(CallResolution::Cast(ty)),
            None => self.best_candidate(&given, &candidates.iter().map(|candidate| &candidate.taken[..]).collect::<Vec<_>>()),
        };
        match best {
            Ok(place) if candidates[place].is_ambiguous => Err(Mismatch::Ambiguous),
            Ok(place) => Ok(CallResolution::Function(candidates.swap_remove(place))),
            Err(Mismatch::None) if name.schema.is_none() && only.is_some_and(|row| self.has_field(row.ty, &name.name)) => {
                Ok(CallResolution::Field)
            }
            Err(mismatch) => Err(mismatch),
        }
    }

    /// Returns the type with this name if the call `name(value)` is a cast, which is so if the conversion needs no cast function.
    fn type_called(&self, name: &QualifiedName, value: &Expr) -> Option<Type> {
        let ty = Type::find(self.catalog, self.env.search_path(), name.schema.as_deref(), &name.name)?;
        let is_cast = match conversion(self.catalog, value.ty, ty, CastContext::Explicit) {
            Some(Conversion::Relabel) => true,
            // Otherwise `t.name` would be the text of the whole row in each table without such a column.
            Some(Conversion::Text) => !value.ty.is_row(self.catalog),
            _ => value.ty == Type::UNKNOWN && value.as_constant().is_some(),
        };
        (is_cast && !ty.is_row(self.catalog)).then_some(ty)
    }

    /// Resolves a call to a DataFusion function whose name PostgreSQL does not have.
    fn foreign_call(&mut self, name: &QualifiedName, args: &Arguments) -> Result<Option<ResolvedCall>> {
        let is_shared = name.is_shared_with_datafusion() || builtins::VECTOR_NAMES_FOR_ARRAYS.contains(&name.name.as_str());
        let is_known = !self.options.is_stored && !is_shared && !builtins::functions_named(&name.name).is_empty();
        if is_known || !name.may_be_builtin() || !args.names.is_empty() || args.is_variadic {
            return Ok(None);
        }
        let mut values = args.values.clone();
        for value in values.iter_mut().filter(|value| value.as_constant() != Some(&Constant::Null)) {
            *value = self.resolve_unknown(self.as_base(value.take()))?;
        }
        let Some(mut found) = self.env.foreign_function(&name.name, &values) else { return Ok(None) };
        if let Some(fields) = constructed_struct(&name.name, &values) {
            found.result = self.record_type(fields);
        }
        Ok(Some(ResolvedCall::Call(Call::new(Function::Foreign(name.name.clone(), found.volatility), values), found.result, found.kind)))
    }

    /// Builds the expression for a call that is neither an aggregate nor a window function, inlining a simple SQL function.
    fn scalar_call(&mut self, mut call: Call, ty: Type, at: Position) -> Result<Expr> {
        // Only the operator `<@>` may call it, since that requires the privileges on the indexed columns.
        if call.function.name() == WEIGHTS_FUNCTION && !matches!(call.function, Function::User(_)) {
            return Err(at.error(sqlstate::UNDEFINED_FUNCTION, format!("function {WEIGHTS_FUNCTION} cannot be called directly")));
        }
        self.note_collation_of(ty);
        if self.clause() == Clause::FromFunction
            && let Some(at) = call.args.iter().find_map(|argument| self.set_call_in(argument))
        {
            return Err(at.error(sqlstate::FEATURE_NOT_SUPPORTED, "set-returning functions must appear at top level of FROM"));
        }
        if call.function.returns_set() {
            self.note_set_call(at)?;
            if self.options.expands
                && let Some(served) = tablefunc::served(&call.function)
            {
                call.function = served;
            }
        } else if self.options.expands
            && matches!(call.function, Function::User(_))
            && self.clause() != Clause::FromFunction
            && let Some(body) = self.inline(&mut call, ty)?
        {
            return Ok(body.at(at));
        }
        if self.options.expands
            && let Some(def) = body_of(&call.function)
        {
            call.function = Function::User(DefinitionRef(def.clone()));
        }
        if self.options.expands {
            json_records::ask_for_json(&mut call);
        }
        Ok(Expr { kind: ExprKind::Call(Box::new(call)), ty, at })
    }

    fn depend_on_extension(&mut self, function: &Signature) {
        if let Some(extension) = function.extension {
            self.depend(Dependency::Extension(extension));
        }
    }

    /// Formats a call with its argument types for an error message, as in `f(integer, b => text)`.
    fn shown_call(&self, name: &QualifiedName, args: &Arguments) -> String {
        let mut types: Vec<String> = args.values.iter().map(|value| self.shown(value.ty)).collect();
        types.iter_mut().rev().zip(args.names.iter().rev()).for_each(|(ty, name)| *ty = format!("{name} => {ty}"));
        format!("{name}({})", types.join(", "))
    }

    fn no_function(&self, name: &QualifiedName, args: &Arguments, mismatch: Mismatch) -> SqlError {
        let kind = if args.is_call { "procedure" } else { "function" };
        let (code, problem, hint) = match mismatch {
            Mismatch::None => {
                (sqlstate::UNDEFINED_FUNCTION, "does not exist", format!("No {kind} matches the given name and argument types."))
            }
            Mismatch::Ambiguous => (sqlstate::AMBIGUOUS_FUNCTION, "is not unique", format!("Could not choose a best candidate {kind}.")),
        };
        let error = name.at.error(code, format!("{kind} {} {problem}", self.shown_call(name, args)));
        error.with_hint(hint + " You might need to add explicit type casts.")
    }
}
