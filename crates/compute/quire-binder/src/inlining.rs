//! Binds the bodies of SQL functions, and inlines simple bodies in place of their calls.

use std::collections::HashMap;

use quire_syntax::parse;
use quire_types::{FunctionBody, FunctionDef, FunctionKind, FunctionType, FunctionVolatility};
use sqlparser::ast;

use crate::builtin_bodies::body_of;
use crate::tree::walk::{Node, NodeMut};
use crate::tree::{Call, CastContext, Expr, ExprKind, Function, Position, SCORE_OPERATOR, Statement, Volatility};
use crate::{Binder, Environment, Findings, Options, Result, Type, VariableConflict, Variables, stored};

/// Resolves the argument names in the body of a SQL function. A column hides an argument of the same name.
pub struct FunctionArguments<'a>(pub &'a FunctionDef);

impl FunctionArguments<'_> {
    /// Returns the types of the function's arguments `$1`, `$2` and so on. The call has already checked domains, so the body gets their
    /// base types.
    pub fn types(&self) -> Vec<Type> {
        let without_domain = |ty| if let FunctionType::Value(held, _) = ty { FunctionType::Value(held, None) } else { ty };
        self.0.given().map(|argument| Type::of_function(without_domain(argument.ty))).collect()
    }

    /// Returns the index of the function argument that a dotted name begins with, and the number of name parts that refer to it.
    pub fn place_of(&self, name: &[String]) -> Option<(usize, usize)> {
        let named = |part: usize| {
            let wanted = name.get(part)?;
            Some((self.0.given().position(|argument| argument.name.as_ref() == Some(wanted))?, part + 1))
        };
        named(1).filter(|_| name[0] == self.0.name).or_else(|| named(0))
    }

    /// Binds one statement of the function's body.
    pub fn bind(&self, env: &dyn Environment, statement: &ast::Statement, expands: bool) -> Result<(Statement, Findings)> {
        let mut binder = Binder::new(env, Options { expands, variables: Some(self), ..Options::default() }, self.types());
        Ok((binder.body_statement(self.0, statement)?, binder.finish()))
    }
}

impl Variables for FunctionArguments<'_> {
    fn find(&self, binder: &mut Binder<'_>, name: &[String], at: Position) -> Result<Option<Expr>> {
        let Some((place, parts)) = self.place_of(name) else { return Ok(None) };
        binder.variable(Expr::new(ExprKind::Parameter(place), self.types()[place]).at(at), &name[parts..])
    }

    fn conflict(&self) -> VariableConflict {
        VariableConflict::UseColumn
    }
}

impl Binder<'_> {
    /// Applies a path of field names to a variable's value. Returns `None` if a field does not exist.
    pub fn variable(&mut self, mut value: Expr, fields: &[String]) -> Result<Option<Expr>> {
        let at = value.at;
        self.note_collation_of(value.ty);
        for name in fields {
            if !self.fields(value.ty).is_some_and(|known| known.iter().any(|(field, _)| field == name)) {
                return Ok(None);
            }
            value = self.field(value, name, at)?;
        }
        Ok(Some(value))
    }

    /// Binds a statement of a function's body. Names in a BEGIN ATOMIC body keep the meaning that they had at CREATE FUNCTION.
    pub fn body_statement(&mut self, function: &FunctionDef, statement: &ast::Statement) -> Result<Statement> {
        let FunctionBody::Parsed { reads, .. } = &function.body else {
            let with_cast = self.with_boolean_result(function, statement);
            return self.statement(with_cast.as_ref().unwrap_or(statement));
        };
        let mut statement = statement.clone();
        stored::rewrite_legacy(&mut statement, self.catalog);
        self.stored_statement(&statement, reads)
    }

    /// Returns the body of a SQL function to replace its call, if the body is one expression and inlining keeps its meaning. For a function
    /// that takes or returns strings, the body is stored in the call instead, until the call's collation is known.
    pub(crate) fn inline(&mut self, call: &mut Call, ty: Type) -> Result<Option<Expr>> {
        let Function::User(function) = &call.function else { return Ok(None) };
        if !self.options.expands || !is_plain(function) || !self.env.may_inline(&function.0) {
            return Ok(None);
        }
        let has_collation = call.args.iter().map(|arg| arg.ty).chain([ty]).any(|ty| ty.is_collatable(self.catalog));
        let body = self.simple_body(function).filter(|body| has_collation || fits_call(body, &call.args, function.is_strict));
        let Some(mut body) = body.map_or(Ok(None), |body| self.coerce(body, ty, CastContext::Assignment))? else { return Ok(None) };
        self.collations.has_seen_collation |= has_collation || body.any(&mut |expr| matches!(expr.kind, ExprKind::Collate(..)));
        if has_collation {
            call.body = Some(Box::new(body));
            return Ok(None);
        }
        self.renumber_operands(&mut body);
        Ok(Some(body.with_arguments(&call.args)))
    }

    /// Gives fresh ids to the CASE operands in an inlined body, which another binder has numbered.
    pub(crate) fn renumber_operands(&mut self, body: &mut Expr) {
        let mut operands = HashMap::new();
        body.walk_mut(&mut |node| {
            let NodeMut::Expr(expr) = node else { return true };
            match &mut expr.kind {
                ExprKind::Case(case) => {
                    case.operand.iter_mut().for_each(|(id, _)| *id = *operands.entry(*id).or_insert_with(|| self.new_id()))
                }
                ExprKind::Column(id) => *id = operands[&*id],
                _ => {}
            }
            true
        });
    }

    /// Binds a function's body if it is one expression over the arguments and built-in functions. An invalid body yields `None`, and the
    /// call reports the error when it runs.
    fn simple_body(&self, function: &FunctionDef) -> Option<Expr> {
        let statements = match &function.body {
            FunctionBody::Text(sql) => parse::parse(sql),
            FunctionBody::Parsed { sql, .. } => parse::parse_from(sql, parse::TextSource::Definition),
        };
        let [statement @ ast::Statement::Query(query)] = &statements.ok()?[..] else { return None };
        query.body.as_select().filter(|select| select.from.is_empty())?;
        let (statement, _) = FunctionArguments(function).bind(self.env, statement, false).ok()?;
        let body = statement.simple_expression()?;
        // Only the body's own binder knows the fields of anonymous rows.
        let has_record = body.any(&mut |expr| matches!(expr.ty.plain(), Type::RECORD | Type::RECORD_ARRAY));
        // The body must be no more volatile than its function, or an index over an IMMUTABLE function would match a stable expression.
        let keeps_promise = match body.volatility(self.catalog) {
            Volatility::Immutable => true,
            Volatility::Stable => function.volatility != FunctionVolatility::Immutable,
            Volatility::Volatile => false,
        };
        // The session runs a built-in function that has a body like a user's function.
        let calls_body = body.any(&mut |expr| matches!(&expr.kind, ExprKind::Call(call) if body_of(&call.function).is_some()));
        // The body is bound without expansion, so a BM25 score in it has no index.
        let has_score = body.any(&mut |expr| matches!(&expr.kind, ExprKind::Operator(operator, _) if operator.name == SCORE_OPERATOR));
        (!has_record && !body.calls_user_function() && !calls_body && !has_score && keeps_promise).then(|| body.clone())
    }
}

/// Whether calling a function does nothing but evaluate its SQL body, so that it is a candidate for inlining.
fn is_plain(function: &FunctionDef) -> bool {
    let is_concrete = |ty| matches!(ty, FunctionType::Value(..)) && ty != FunctionType::RECORD;
    // A strict call with a NULL argument is NULL, whatever the domain of the result says.
    let skips_domain = function.is_strict && matches!(function.returns, FunctionType::Value(_, Some(_)));
    let has_own_state = function.security_definer || !function.settings.is_empty();
    function.kind == FunctionKind::Function
        && function.language == "sql"
        && !function.returns_set
        && !has_own_state
        && !skips_domain
        && function.types().all(is_concrete)
}

/// Whether a body may be inlined with these arguments: it evaluates each non-trivial argument exactly once, and is NULL wherever a strict
/// function would be.
pub(crate) fn fits_call(body: &Expr, args: &[Expr], is_strict: bool) -> bool {
    let mut uses = vec![0; args.len()];
    body.walk(&mut |node| {
        if let Node::Expr(Expr { kind: ExprKind::Parameter(place), .. }) = node {
            uses[*place] += 1;
        }
        true
    });
    let is_cheap =
        |arg: &Expr| matches!(arg.without_implicit_casts().kind, ExprKind::Constant(_) | ExprKind::Parameter(_) | ExprKind::Column(_));
    let fits = |(arg, uses): (&Expr, &usize)| is_cheap(arg) || *uses == 1 && arg.set_call().is_none();
    args.iter().zip(&uses).all(fits) && !(is_strict && (uses.contains(&0) || body.any(&mut |expr| !passes_null_on(expr))))
}

fn passes_null_on(expr: &Expr) -> bool {
    match &expr.kind {
        ExprKind::Constant(_) | ExprKind::Parameter(_) | ExprKind::Cast(..) | ExprKind::Not(_) => true,
        ExprKind::Operator(operator, _) => operator.function.is_strict,
        ExprKind::Call(call) => matches!(call.function, Function::Builtin(signature) if signature.is_strict),
        _ => false,
    }
}
