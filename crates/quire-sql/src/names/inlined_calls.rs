//! Calls of functions in SQL that are one expression, which takes their place: it is planned with the rest of the statement.
//!
//! Only in statements that run now: a kept text goes on calling the function, whatever that is by then.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr, Ident, Query, Select, SelectItem,
    SetExpr, Statement, Value, VisitorMut,
};
use quire_types::{ArgumentMode, Catalog, FunctionBody, FunctionDef, FunctionId, FunctionKind, FunctionType, SqlType};
use quire_walk::{VisitMut, visit_expressions};

use crate::names::functions::{is_polymorphic, takes};
use crate::names::resolver::Resolver;
use crate::names::typed_arguments::ARGUMENT;
use crate::names::{function_parameters, resolve_names};
use crate::syntax::ast::call;
use crate::syntax::bound_parameters::{parameter_number, replace};
use crate::syntax::column_names::column_name;
use crate::syntax::identifiers::fold;
use crate::syntax::parse::parse;
use crate::syntax::user_calls::called;

/// Functions within functions, so many deep.
const DEPTH_MAX: usize = 8;
/// Expressions that a statement may gain.
const ADDED_MAX: usize = 10_000;
/// Functions that a body may call, plain ones of PostgreSQL's: those that give NULL for NULL, and others.
const STRICT: &str = "abs acos age array_length ascii asin atan atan2 btrim cardinality cbrt ceil ceiling char_length chr cos current_date \
    current_timestamp date_bin date_part date_trunc decode degrees div encode exp floor initcap jsonb_array_length jsonb_set jsonb_typeof left \
    length ln log lower lpad ltrim make_date md5 mod now octet_length pi power radians regexp_match regexp_replace regexp_split_to_array \
    repeat replace reverse right round rpad rtrim sha256 sign sin split_part sqrt starts_with strpos substr substring tan timezone to_char \
    to_date to_number to_timestamp translate trim trunc upper width_bucket";
const LENIENT: &str = "array_append array_cat array_position array_remove array_to_string coalesce concat concat_ws format greatest \
    json_build_array json_build_object jsonb_build_array jsonb_build_object least nullif string_to_array";

/// Puts the functions' expressions in the places of their calls, where they mean the same.
pub(crate) fn write_out(statement: &mut Statement, resolver: &Resolver<'_>, may_call: &dyn Fn(FunctionId) -> bool) {
    let (catalog, path) = (resolver.catalog, resolver.search_path);
    if catalog.functions.0.is_empty() {
        return;
    }
    let run = if let Statement::Explain { statement, .. } = &*statement { statement.as_ref() } else { &*statement };
    let is_run = matches!(run, Statement::Query(_) | Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_));
    if is_run {
        let mut calls = Calls { catalog, path, may_call, depth: 0, added: 0 };
        let _: ControlFlow<()> = statement.visit(&mut calls);
    }
}

struct Calls<'a> {
    catalog: &'a Catalog,
    path: &'a [String],
    /// Whether the session's role may call a function.
    may_call: &'a dyn Fn(FunctionId) -> bool,
    depth: usize,
    added: usize,
}

impl VisitorMut for Calls<'_> {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        // The column is called as the function is.
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expr) = item
                && is_named_by_call(expr)
            {
                *item = SelectItem::ExprWithAlias { alias: Ident::with_quote('"', column_name(expr)), expr: expr.clone() };
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Some(inlined) = self.inlined(expr) {
            *expr = inlined;
        }
        ControlFlow::Continue(())
    }
}

impl Calls<'_> {
    fn inlined(&mut self, expr: &Expr) -> Option<Expr> {
        let Expr::Function(Function { name, args: FunctionArguments::List(list), over: None, filter: None, .. }) = expr else {
            return None;
        };
        let function = self.catalog.functions.get(called(name)?)?;
        let args: Option<Vec<&Expr>> = list
            .args
            .iter()
            .map(|argument| match argument {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
                _ => None,
            })
            .collect();
        let args = args?;
        // Of several the types would have to tell which one is meant.
        let mut same = self.catalog.functions.named(function.schema, &function.name).filter(|other| takes(other, args.len()));
        let is_only = same.next().is_some() && same.next().is_none();
        if !is_only
            || !(self.may_call)(function.id)
            || self.depth >= DEPTH_MAX
            || args.len() != function.given().count()
            || !is_plain(function)
        {
            return None;
        }
        let mut body = self.expression(function)?;
        let has_arrays = function.types().any(|ty| matches!(ty, FunctionType::Value(SqlType::Array(_), _)));
        if function.is_strict && !is_strict(&body, has_arrays) {
            return None;
        }
        // The body names no relation. If a name in it is wrong, the call reports the error when it runs.
        resolve_names::resolve_expression(&mut body, &Resolver { catalog: self.catalog, search_path: self.path }, &|_| false).ok()?;
        let mut uses = vec![0; args.len()];
        let mut size = 0;
        let _: ControlFlow<()> = visit_expressions(&body, |expr| {
            size += 1;
            if let (Expr::Value(_), Some(number)) = (expr, parameter_number(expr))
                && let Some(uses) = uses.get_mut(number - 1)
            {
                *uses += 1;
            }
            ControlFlow::Continue(())
        });
        self.added += size;
        if function.is_strict && uses.contains(&0) {
            return None;
        }
        // What is computed once must not be computed twice, and what is computed must not be left out.
        let is_simple = |expr: &&&Expr| matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Value(_));
        let repeats = args.iter().zip(&uses).any(|(arg, uses)| *uses != 1 && !is_simple(&arg));
        if repeats || self.added > ADDED_MAX {
            return None;
        }
        let text = |text: String| Expr::Value(Value::SingleQuotedString(text).into());
        // CREATE FUNCTION has looked at the type of the value.
        let typed = |value: Expr, ty: FunctionType, name: &str| match ty {
            FunctionType::Value(ty, None) => Some(call(ARGUMENT, vec![value, text(ty.name()), text(name.to_string())])),
            _ => None,
        };
        let values: Option<Vec<Expr>> =
            args.iter().zip(function.given()).map(|(value, argument)| typed((*value).clone(), argument.ty, &function.name)).collect();
        let values = values?;
        replace(&mut body, |number| values.get(number - 1).cloned().unwrap_or(Expr::Value(Value::Null.into())));
        self.depth += 1;
        let _: ControlFlow<()> = body.visit(self);
        self.depth -= 1;
        typed(Expr::Nested(Box::new(body)), function.returns, "")
    }

    /// What a function's only statement selects, if that is an expression of its arguments alone.
    fn expression(&self, function: &FunctionDef) -> Option<Expr> {
        let FunctionBody::Text(sql) = &function.body else { return None };
        let mut statements = parse(sql).ok()?;
        let (mut statement, true) = (statements.pop()?, statements.is_empty()) else { return None };
        let resolver = Resolver { catalog: self.catalog, search_path: self.path };
        function_parameters::number(&mut statement, function, &resolver);
        let Statement::Query(query) = statement else { return None };
        let Query { with: None, order_by: None, limit_clause: None, fetch: None, body, .. } = *query else { return None };
        let SetExpr::Select(mut select) = *body else { return None };
        let is_alone = select.from.is_empty()
            && select.selection.is_none()
            && select.having.is_none()
            && select.distinct.is_none()
            && matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
        let item = select.projection.pop().filter(|_| is_alone && select.projection.is_empty())?;
        let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else { return None };
        let calls = |expr: &Expr| match expr {
            Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } | Expr::Identifier(_) | Expr::CompoundIdentifier(_) => {
                ControlFlow::Break(())
            }
            // Aggregates, and what gives rows, are about more than the expression.
            Expr::Function(Function { name, over, .. }) => {
                let name = name.0.last().and_then(|part| part.as_ident()).map(fold).unwrap_or_default();
                if over.is_some() || !is_among(STRICT, &name) && !is_among(LENIENT, &name) {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            }
            _ => ControlFlow::Continue(()),
        };
        visit_expressions(&expr, calls).is_continue().then_some(expr)
    }
}

/// Whether a result column is called as a user's function is.
fn is_named_by_call(expr: &Expr) -> bool {
    match expr {
        Expr::Function(Function { name, .. }) => called(name).is_some(),
        Expr::Nested(inner) | Expr::Cast { expr: inner, .. } | Expr::Collate { expr: inner, .. } => is_named_by_call(inner),
        Expr::CompoundFieldAccess { root: inner, .. } | Expr::Case { else_result: Some(inner), .. } => is_named_by_call(inner),
        _ => false,
    }
}

fn is_among(names: &str, name: &str) -> bool {
    names.split(' ').any(|own| own == name)
}

/// Whether an expression is NULL whenever something in it is. Of arrays `||` gives the other one then.
fn is_strict(expr: &Expr, has_arrays: bool) -> bool {
    let is_lenient = |expr: &Expr| match expr {
        Expr::BinaryOp { op: BinaryOperator::StringConcat, .. } => has_arrays,
        Expr::BinaryOp { op, .. } => matches!(op, BinaryOperator::And | BinaryOperator::Or),
        Expr::Function(call) => call.name.0.last().and_then(|part| part.as_ident()).is_none_or(|name| is_among(LENIENT, &fold(name))),
        Expr::UnaryOp { .. } | Expr::Cast { .. } | Expr::Nested(_) | Expr::Value(_) => false,
        _ => true,
    };
    visit_expressions(expr, |expr| if is_lenient(expr) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }).is_continue()
}

/// Whether a call is nothing but its body.
fn is_plain(function: &FunctionDef) -> bool {
    function.kind == FunctionKind::Function
        && function.language == "sql"
        && !function.returns_set
        && !function.security_definer
        && function.settings.is_empty()
        && function.results().next().is_none()
        && function.given().all(|argument| argument.mode != ArgumentMode::Variadic)
        && !function.types().any(is_polymorphic)
}
