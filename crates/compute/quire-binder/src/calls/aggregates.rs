//! The clauses of a call: `*`, DISTINCT, ORDER BY, WITHIN GROUP, FILTER and OVER.

use quire_error::sqlstate;
use sqlparser::ast::{self, FunctionArg, FunctionArgExpr};

use super::{Arguments, QualifiedName, ResolvedCall, arguments};
use crate::builtins::FunctionKind;
use crate::names::position;
use crate::tree::{Aggregate, Call, Expr, ExprKind, Function, SortKey};
use crate::{Binder, Clause, Result, SqlError, Type};

/// The clauses of a function call other than its name and arguments, such as DISTINCT, FILTER and OVER.
#[derive(Default)]
struct Clauses<'s> {
    has_star: bool,
    distinct: bool,
    order: &'s [ast::OrderByExpr],
    within_group: &'s [ast::OrderByExpr],
    filter: Option<&'s ast::Expr>,
    over: Option<&'s ast::WindowType>,
    ignores_nulls: bool,
}

impl<'s> Clauses<'s> {
    fn of(call: &'s ast::Function) -> Clauses<'s> {
        let list = if let ast::FunctionArguments::List(list) = &call.args { Some(list) } else { None };
        let order = list.into_iter().flat_map(|list| &list.clauses).find_map(|clause| match clause {
            ast::FunctionArgumentClause::OrderBy(keys) => Some(&keys[..]),
            _ => None,
        });
        Clauses {
            has_star: matches!(arguments::written(call), [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)]),
            distinct: list.is_some_and(|list| list.duplicate_treatment == Some(ast::DuplicateTreatment::Distinct)),
            order: order.unwrap_or_default(),
            within_group: &call.within_group,
            filter: call.filter.as_deref(),
            over: call.over.as_ref(),
            ignores_nulls: call.null_treatment == Some(ast::NullTreatment::IgnoreNulls),
        }
    }

    /// Checks that a call has the clauses that its kind of function requires, and none that the kind does not allow.
    fn check(&self, name: &QualifiedName, kind: FunctionKind, has_arguments: bool) -> Result<()> {
        use FunctionKind::{Aggregate, Hypothetical, OrderedSet, Scalar, Window};
        let (is_within, is_over, is_sorted) = (!self.within_group.is_empty(), self.over.is_some(), !self.order.is_empty());
        let no_aggregate =
            |clause: &str| (sqlstate::WRONG_OBJECT_TYPE, format!("{clause} specified, but {name} is not an aggregate function"));
        let (code, message) = match kind {
            _ if is_within && is_sorted => (sqlstate::SYNTAX_ERROR, "cannot use multiple ORDER BY clauses with WITHIN GROUP".into()),
            _ if is_within && self.distinct => (sqlstate::SYNTAX_ERROR, "cannot use DISTINCT with WITHIN GROUP".into()),
            Scalar if self.has_star => no_aggregate(&format!("{name}(*)")),
            Scalar if self.distinct => no_aggregate("DISTINCT"),
            Scalar if is_within => no_aggregate("WITHIN GROUP"),
            Scalar if is_sorted => no_aggregate("ORDER BY"),
            Scalar if self.filter.is_some() => no_aggregate("FILTER"),
            Scalar if is_over => {
                (sqlstate::WRONG_OBJECT_TYPE, format!("OVER specified, but {name} is not a window function nor an aggregate function"))
            }
            OrderedSet | Hypothetical if !is_within => {
                (sqlstate::WRONG_OBJECT_TYPE, format!("WITHIN GROUP is required for ordered-set aggregate {name}"))
            }
            OrderedSet | Hypothetical if is_over => {
                (sqlstate::FEATURE_NOT_SUPPORTED, format!("OVER is not supported for ordered-set aggregate {name}"))
            }
            Aggregate if is_within => {
                (sqlstate::WRONG_OBJECT_TYPE, format!("{name} is not an ordered-set aggregate, so it cannot have WITHIN GROUP"))
            }
            Aggregate if !has_arguments && !self.has_star => {
                (sqlstate::WRONG_OBJECT_TYPE, format!("{name}(*) must be used to call a parameterless aggregate function"))
            }
            Window if !is_over => (sqlstate::WRONG_OBJECT_TYPE, format!("window function {name} requires an OVER clause")),
            Window if is_within => (sqlstate::WRONG_OBJECT_TYPE, format!("window function {name} cannot have WITHIN GROUP")),
            Window if self.distinct => (sqlstate::FEATURE_NOT_SUPPORTED, "DISTINCT is not implemented for window functions".into()),
            _ if is_over && is_sorted => {
                (sqlstate::FEATURE_NOT_SUPPORTED, "aggregate ORDER BY is not implemented for window functions".into())
            }
            Window if self.filter.is_some() => {
                (sqlstate::FEATURE_NOT_SUPPORTED, "FILTER is not implemented for non-aggregate window functions".into())
            }
            _ => return Ok(()),
        };
        Err(name.at.error(code, message))
    }
}

/// Whether a call refers to DataFusion's function and not PostgreSQL's. `percentile_cont(x, 0.5)` does, although PostgreSQL has a function
/// of that name.
fn is_datafusion_call(call: &Call) -> bool {
    let is_fraction = |last: &Expr| last.ty == Type::FLOAT8 && last.without_implicit_casts().as_constant().is_some();
    matches!(call.function, Function::Foreign(..)) || call.function.name() == "percentile_cont" && call.args.last().is_some_and(is_fraction)
}

impl Binder<'_> {
    /// Binds a function call in an expression, with its aggregate and window clauses.
    pub(crate) fn written_call(&mut self, call: &ast::Function) -> Result<Expr> {
        let (name, clauses) = (QualifiedName::of(&call.name)?, Clauses::of(call));
        if let Some(value) = self.keyword_function(&call.name, arguments::written(call))? {
            return clauses
                .check(&name, FunctionKind::Scalar, true)
                .map(|()| value)
                .map_err(|error| name.at.error(sqlstate::SYNTAX_ERROR, error.into_fields().message));
        }
        let mut args = self.call_arguments(if clauses.has_star { &[] } else { arguments::written(call) })?;
        for key in clauses.within_group {
            args.values.push(self.expr(&key.expr)?);
        }
        self.call_with_clauses(&name, args, &clauses)
    }

    /// Binds a call of the internal function that a construct in keyword syntax stands for, with the clauses of the written call.
    pub(crate) fn internal_call(&mut self, function: &str, args: Vec<Expr>, written: &ast::Function) -> Result<Expr> {
        let name = QualifiedName { schema: Some("pg_catalog".into()), name: function.into(), at: position(&written.name) };
        let mut value = self.call_with_clauses(&name, args.into(), &Clauses::of(written))?;
        if let ExprKind::Call(call) = &mut value.kind {
            call.form.has_keywords = true;
        }
        Ok(value)
    }

    /// Binds a function call that has no aggregate or window clauses.
    pub(crate) fn plain_call(&mut self, name: &QualifiedName, args: Arguments) -> Result<Expr> {
        self.call_with_clauses(name, args, &Clauses::default())
    }

    fn call_with_clauses(&mut self, name: &QualifiedName, args: Arguments, clauses: &Clauses<'_>) -> Result<Expr> {
        let filter = clauses.filter.map(|filter| self.condition(filter, Clause::Filter, "FILTER")).transpose()?;
        let (mut call, ty, mut kind) = match self.resolve_call(name, args)? {
            ResolvedCall::Call(call, ty, kind) => (call, ty, kind),
            ResolvedCall::Value(value) => return clauses.check(name, FunctionKind::Scalar, true).map(|()| value),
        };
        // The query engine's ordered-set aggregates also take the sort key as an ordinary argument.
        if kind == FunctionKind::OrderedSet && clauses.within_group.is_empty() && is_datafusion_call(&call) {
            (call.function, kind) = (Function::Foreign(name.name.clone(), call.function.volatility()), FunctionKind::Aggregate);
        }
        if kind == FunctionKind::Window && clauses.over.is_none() && self.use_engine_aggregate(&mut call) {
            kind = FunctionKind::Aggregate;
        }
        clauses.check(name, kind, !call.args.is_empty())?;
        self.check_compared_argument(&mut call, ty)?;
        let keys = match kind {
            FunctionKind::Scalar => return self.scalar_call(call, ty, name.at),
            _ if !call.form.named.is_empty() && clauses.over.is_none() => {
                return Err(name.at.error(sqlstate::FEATURE_NOT_SUPPORTED, "aggregates cannot use named arguments"));
            }
            FunctionKind::Aggregate | FunctionKind::Window => self.aggregate_order(&mut call, clauses)?,
            _ => self.within_group(name, &mut call, kind, clauses.within_group.len())?,
        };
        let what = if clauses.over.is_some() { "window" } else { "aggregate" };
        for value in call.args.iter().chain(&keys) {
            self.refuse_set_call(value, &|| format!("{what} function calls cannot contain set-returning function calls"))?;
        }
        let mut order = Vec::with_capacity(keys.len());
        for (key, written) in keys.into_iter().zip(clauses.order.iter().chain(clauses.within_group)) {
            self.require_order(&key)?;
            let descending = written.options.sort == Some(ast::OrderBySort::Desc);
            order.push(SortKey { key, descending, nulls_first: written.options.nulls_first.unwrap_or(descending) });
        }
        let aggregate = Aggregate { call, ty, distinct: clauses.distinct, order, filter, ignores_nulls: clauses.ignores_nulls };
        match clauses.over {
            Some(window) => self.add_window_call(aggregate, window, name.at),
            None => self.add_aggregate(aggregate, name.at),
        }
    }

    /// Checks that a polymorphic aggregate, whose result has the type `ty`, can compare the argument that it compares.
    fn check_compared_argument(&mut self, call: &mut Call, ty: Type) -> Result<()> {
        let Function::Builtin(signature) = call.function else { return Ok(()) };
        match (signature.name, &mut call.args[..]) {
            ("min" | "max", _) if ty.element(self.catalog) == Some(Type::JSON) => self.require_comparison("<", ty),
            ("approx_count_distinct", [value]) => {
                *value = self.resolve_unknown(value.take())?;
                self.require_equality(value)
            }
            ("arg_min" | "arg_max", [_, key]) => {
                *key = self.resolve_unknown(key.take())?;
                self.require_order(key)
            }
            _ => Ok(()),
        }
    }

    /// Binds the ORDER BY keys of an aggregate call, and checks that its arguments allow DISTINCT.
    fn aggregate_order(&mut self, call: &mut Call, clauses: &Clauses<'_>) -> Result<Vec<Expr>> {
        for argument in call.args.iter_mut().filter(|_| clauses.distinct) {
            *argument = self.resolve_unknown(argument.take())?;
            self.require_equality(argument)?;
        }
        let mut keys = vec![];
        for written in clauses.order {
            let key = self.expr(&written.expr)?;
            let key = self.resolve_unknown(key)?;
            keys.push(match call.args.iter().find(|argument| argument.without_implicit_casts().is_same(&key)) {
                Some(argument) => argument.clone(),
                None if !clauses.distinct => key,
                None => {
                    return Err(key.at.error(
                        sqlstate::INVALID_COLUMN_REFERENCE,
                        "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list",
                    ));
                }
            });
        }
        Ok(keys)
    }

    /// Splits the WITHIN GROUP sort keys off the arguments of an ordered-set aggregate, and returns them.
    fn within_group(&mut self, name: &QualifiedName, call: &mut Call, kind: FunctionKind, count: usize) -> Result<Vec<Expr>> {
        let (direct, is_hypothetical) = (call.args.len().saturating_sub(count), kind == FunctionKind::Hypothetical);
        if count != if is_hypothetical { direct } else { 1 } {
            return Err(self.wrong_direct_arguments(name, call, direct, is_hypothetical));
        }
        let mut keys = call.args.split_off(direct);
        for (key, value) in keys.iter_mut().zip(&mut call.args).filter(|_| is_hypothetical) {
            let ty = self.common_type(&[&*key, &*value], "WITHIN GROUP")?;
            *key = self.coerce_to_common(key.take(), ty, "WITHIN GROUP")?;
            *value = self.coerce_to_common(value.take(), ty, "WITHIN GROUP")?;
        }
        Ok(keys)
    }

    fn wrong_direct_arguments(&self, name: &QualifiedName, call: &Call, direct: usize, is_hypothetical: bool) -> SqlError {
        let hint = match is_hypothetical {
            true => format!(
                "To use the hypothetical-set aggregate {name}, the number of hypothetical direct arguments (here {direct}) must match \
                 the number of ordering columns (here {}).",
                call.args.len() - direct
            ),
            false => format!("There is an ordered-set aggregate {name}, but it requires 1 direct argument, not {direct}."),
        };
        self.no_function(name, &call.args.clone().into(), super::Mismatch::None).with_hint(hint)
    }
}
