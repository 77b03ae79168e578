//! PL/pgSQL expressions that read no table. They are compiled once, and evaluated without running a statement.

use std::sync::Arc;

use parking_lot::{MappedMutexGuard, MutexGuard};
use quire_binder::tree::{Expr, ExprKind, Function, Volatility};
use quire_binder::{Options, Type};
use quire_plpgsql::{Column, Columns, Outcome, Query, SyncEvaluation, Value};
use quire_types::function_properties::Property;
use quire_types::{Catalog, SqlType};

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::planner::binding::Bind;
use crate::planner::binding_context::BindingContext;
use crate::planner::parameters::Parameters;
use crate::planner::statement_context::StatementContext;
use crate::program::expr::{Frame, RowExpr};
use crate::session::procedural::host::SessionHost;
use crate::session::procedural::sql_text::Text;
use crate::session::procedural::variants::Variant;
use crate::session::transactions::transaction_block::Block;
use crate::transaction::scope::ScopeCell;

/// The cached result of compiling a PL/pgSQL expression, which may be that it needs a query, and the context in which that result is valid.
pub(super) struct Compilation {
    context: BindingContext,
    /// The start time of the transaction in which a literal such as `'today'` was evaluated.
    began: Option<i64>,
    compiled: Option<Arc<CompiledExpression>>,
}

pub(super) struct CompiledExpression {
    expr: RowExpr,
    /// The single result column of a compiled PL/pgSQL expression.
    columns: Columns,
    /// If a PL/pgSQL expression is `array || element`: the array's position among the parameters, and the element with its type.
    appended: Option<(usize, RowExpr, SqlType)>,
}

impl CompiledExpression {
    fn of(cell: &ScopeCell, expr: &Expr, catalog: &Catalog) -> Result<CompiledExpression, SqlError> {
        let held = |expr: &Expr| expr.ty.sql_type(catalog).unwrap_or(SqlType::Text);
        let operands: &[Expr] = match &expr.kind {
            ExprKind::Operator(operator, operands) if operator.function.name == "array_append" => operands,
            ExprKind::Call(call) if matches!(call.function, Function::Builtin(known) if known.name == "array_append") => &call.args,
            _ => &[],
        };
        let appended = match operands {
            [Expr { kind: ExprKind::Parameter(place), ty, .. }, element] if !ty.is(Type::BPCHAR_ARRAY) => {
                Some((*place, RowExpr::over(cell, element, &[])?, held(element)))
            }
            _ => None,
        };
        Ok(CompiledExpression {
            expr: RowExpr::over(cell, expr, &[])?,
            columns: Arc::new([Column { name: "?column?".into(), ty: held(expr), collation: None }]),
            appended,
        })
    }

    #[inline]
    pub(super) fn value(&self, cell: &ScopeCell, parameters: &[RowValue]) -> Result<Value, SqlError> {
        Ok(Value::of(self.columns[0].ty, self.expr.evaluate(&Frame::new(cell, &[], parameters))?))
    }
}

fn needs_statement(expr: &Expr) -> bool {
    let ExprKind::Call(call) = &expr.kind else { return false };
    let properties = call.function.properties();
    let may_need = match call.function.volatility() {
        Volatility::Immutable => false,
        Volatility::Stable => properties.has(Property::AsksServer),
        Volatility::Volatile => true,
    };
    may_need && !matches!(call.function, Function::User(_)) && !properties.has(Property::SelfContained)
}

impl Compilation {
    /// Compiles the `SELECT expression` that `bind` returns, or records that it needs a query.
    #[cold]
    fn of(statement: &StatementContext, context: BindingContext, parameters: &Parameters, bind: Bind<'_>) -> Result<Compilation, SqlError> {
        let (cell, env) = (&statement.cell, parameters.environment(&statement.cell));
        let mut binder = parameters.binder(&env, Options { expands: true, ..Options::default() });
        let mut bound = bind(&mut binder)?;
        parameters.spread_rows(&mut bound);
        let Some(expr) = bound.simple_expression().filter(|expr| !expr.any(&mut needs_statement)) else {
            return Ok(Compilation { context, began: None, compiled: None });
        };
        let findings = binder.finish();
        if !findings.dependencies.is_empty() || !findings.privileges.is_empty() {
            statement.allows_bound(&findings)?;
        }
        let began = env.has_timed_literal().then(|| cell.moments.transaction());
        Ok(Compilation { context, began, compiled: Some(Arc::new(CompiledExpression::of(cell, expr, &env.catalog)?)) })
    }
}

impl Variant {
    /// Returns the PL/pgSQL expression compiled for this binding context, from the cache if possible. Returns `None` if it needs a query.
    #[inline]
    pub(super) fn compiled(
        &self,
        statement: &StatementContext,
        context: BindingContext,
        bind: Bind<'_>,
    ) -> Result<Option<MappedMutexGuard<'_, Arc<CompiledExpression>>>, SqlError> {
        let mut known = self.compilation.lock();
        let holds =
            |known: &Compilation| known.context == context && known.began.is_none_or(|then| then == statement.cell.moments.transaction());
        if !known.as_ref().is_some_and(holds) {
            *known = Some(Compilation::of(statement, context, &self.parameters, bind)?);
        }
        Ok(MutexGuard::try_map(known, |known| known.as_mut()?.compiled.as_mut()).ok())
    }
}

impl SessionHost<'_> {
    #[inline]
    pub(super) fn context(&mut self) -> Result<BindingContext, SqlError> {
        if let Some(context) = self.context {
            return Ok(context);
        }
        self.session.enter_open_transaction();
        Ok(*self.context.insert(self.session.statement.binding_context()?))
    }

    /// Returns a compiled PL/pgSQL expression, or `None` if it must run as a query. That includes compile errors: the query may get a newer
    /// snapshot, and reports the error if it persists.
    #[inline]
    fn compiled<'v>(&mut self, text: &Text, variant: &'v Variant) -> Option<MappedMutexGuard<'v, Arc<CompiledExpression>>> {
        let (query, context) = (text.expression()?, self.context().ok()?);
        variant.compiled(&self.session.statement, context, &mut |binder| binder.statement(query)).ok()?
    }

    /// Evaluates a PL/pgSQL expression without a query, if it has no side effects. Implements [`quire_plpgsql::Host::compute`].
    #[inline]
    pub(super) fn computed(&mut self, text: &Text, query: &Query<'_>, list: Option<usize>) -> Result<SyncEvaluation, SqlError> {
        let variant = text.variants.load(query, &mut self.values)?;
        let Some(compiled) = self.compiled(text, &variant).filter(|compiled| compiled.expr.is_pure()) else {
            return Ok(SyncEvaluation::NeedsQuery);
        };
        let cell = &self.session.statement.cell;
        let computed = match &compiled.appended {
            Some((place, element, ty)) if list == Some(*place) => {
                SyncEvaluation::Appended(Value::of(*ty, element.evaluate(&Frame::new(cell, &[], &self.values))?))
            }
            _ => SyncEvaluation::Value(compiled.value(cell, &self.values)?),
        };
        // An array is changed in place only while nothing else refers to it.
        self.values.clear();
        Ok(computed)
    }

    /// Returns the compiled form of an expression that calls user-defined functions or `nextval`, if it can run on the transaction's
    /// current read view.
    pub(super) fn callable(&mut self, text: &Text, variant: &Variant) -> Option<Arc<CompiledExpression>> {
        // An expression that has needed a query once is not bound a second time for each new context.
        let may_compile = text.expression().is_some() && variant.compilation.lock().as_ref().is_none_or(|known| known.compiled.is_some());
        let has_view = matches!(&self.session.block, Block::Open(transaction) if transaction.is_within_statement);
        if may_compile && has_view && !self.session.needs_snapshot(true) {
            self.compiled(text, variant).map(|compiled| compiled.clone())
        } else {
            None
        }
    }

    /// Evaluates a compiled expression that calls user-defined functions or `nextval`, over the loaded parameters. An error fails the
    /// transaction, as a statement's error does.
    pub(super) async fn called(&mut self, compiled: &CompiledExpression) -> Result<Outcome, SqlError> {
        self.context = None;
        let Block::Open(mut transaction) = std::mem::replace(&mut self.session.block, Block::Failed) else {
            return Err(SqlError::aborted_block());
        };
        let statement = &mut self.session.statement;
        quire_kit::cancel::check().map_err(|_| SqlError::cancelled())?;
        if let Some(newest) = transaction.locks().newest(transaction.view().lsn).filter(|_| !transaction.is_repeatable()) {
            transaction.refresh(statement.of_database(&newest)?)?;
        }
        statement.cell.set(transaction.scope());
        let value = compiled.expr.evaluate_with(statement, &mut transaction, &[], &self.values).await?;
        self.session.block = Block::Open(transaction);
        self.values.clear();
        let row = Some(vec![Value::of(compiled.columns[0].ty, value)]);
        Ok(Outcome { columns: Some(compiled.columns.clone()), row, count: 1, is_select: true })
    }
}
