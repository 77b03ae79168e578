//! Binds the current statement, checks its privileges and takes its table locks.

use quire_binder::tree::walk::Node;
use quire_binder::tree::{Body, Column, Expr, ExprKind, Query, Select, Statement};
use quire_binder::{Binder, Columns, Dependency, Findings, Options, Privilege};
use quire_types::function_properties::Property;
use quire_types::{Rights, RightsTarget};
use sqlparser::ast;

use crate::SqlError;
use crate::planner::parameters::{Parameters, StatementOrigin};
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// A statement that is ready to run: definitions are expanded, and constants have replaced the parameters.
pub(crate) struct BoundStatement {
    pub(crate) statement: Statement,
    pub(crate) findings: Findings,
}

impl BoundStatement {
    pub(crate) fn into_query(self) -> Result<Query, SqlError> {
        match self.statement {
            Statement::Query(query) => Ok(*query),
            Statement::Change(change) => Err(SqlError::syntax(format!("syntax error at or near \"{}\"", change.command()))),
        }
    }
}

/// Binds a syntax tree with the given binder.
pub(crate) type Bind<'a> = &'a mut dyn FnMut(&mut Binder<'_>) -> Result<Statement, SqlError>;

/// Builds the bound statement `SELECT targets`, which has no FROM clause.
pub(crate) fn select_values(binder: &mut Binder<'_>, targets: Vec<Expr>) -> Statement {
    let columns = targets
        .iter()
        .map(|value| Column { id: binder.new_id(), name: "?column?".into(), ty: value.ty, origin: None, collation: None })
        .collect();
    Statement::Query(Box::new(Query::new(Body::Select(Box::new(Select { targets, ..Select::default() })), columns)))
}

/// Whether `test` is true for any expression in the statement.
pub(crate) fn has_expression(statement: &Statement, test: &dyn Fn(&Expr) -> bool) -> bool {
    let mut found = false;
    statement.walk(&mut |node| {
        found = found || matches!(node, Node::Expr(expr) if test(expr));
        !found
    });
    found
}

/// Whether a statement calls a function that has one of these properties.
pub(crate) fn has_call(statement: &Statement, properties: &[Property]) -> bool {
    has_expression(statement, &|expr| matches!(&expr.kind, ExprKind::Call(call) if call.function.properties().has_any(properties)))
}

impl Parameters {
    /// Binds a statement with these parameters in scope.
    pub(crate) fn bind_statement(&self, binder: &mut Binder<'_>, statement: &ast::Statement) -> Result<Statement, SqlError> {
        match &self.sender {
            StatementOrigin::Function(function) => binder.body_statement(function, statement),
            _ => binder.statement(statement).map(|mut bound| {
                self.spread_rows(&mut bound);
                bound
            }),
        }
    }
}

impl StatementContext {
    /// Binds a query or a DML statement with the current statement's parameters.
    pub(crate) fn bind(&self, statement: &ast::Statement) -> Result<BoundStatement, SqlError> {
        self.bind_with(&self.parameters, &mut |binder| self.parameters.bind_statement(binder, statement))
    }

    /// Binds a query that is part of the current statement.
    pub(crate) fn bind_query(&self, query: &ast::Query) -> Result<BoundStatement, SqlError> {
        self.bind(&ast::Statement::Query(Box::new(query.clone())))
    }

    pub(crate) fn bind_with(&self, parameters: &Parameters, bind: Bind<'_>) -> Result<BoundStatement, SqlError> {
        let (statement, findings) = self.try_binding(parameters, bind);
        Ok(BoundStatement { statement: statement?, findings })
    }

    /// Runs the binder. Returns the binder's findings even after an error, to show which objects it had resolved by then.
    fn try_binding(&self, parameters: &Parameters, bind: Bind<'_>) -> (Result<Statement, SqlError>, Findings) {
        let env = parameters.environment(&self.cell);
        let mut binder = parameters.binder(&env, Options { expands: true, ..Options::default() });
        let statement = bind(&mut binder).and_then(|mut statement| parameters.substitute(&mut statement, &env).map(|()| statement));
        (statement, binder.finish())
    }

    /// Binds a statement under the newest privileges and policies, checks its privileges and takes its table locks. Also returns whether
    /// the statement locks rows.
    pub(crate) async fn bind_and_admit(
        &self,
        statement: &ast::Statement,
        transaction: &mut Transaction,
    ) -> Result<(BoundStatement, bool), SqlError> {
        self.fetch_rights(transaction).await?;
        let (statement, findings) = self.try_binding(&self.parameters, &mut |binder| self.parameters.bind_statement(binder, statement));
        if statement.is_err() {
            Box::pin(self.wait_for_definitions(&findings)).await?;
        }
        let bound = BoundStatement { statement: statement?, findings };
        let locks_rows = self.admit(&bound, transaction).await?;
        Ok((bound, locks_rows))
    }

    /// Locks the tables of a statement that failed to bind, since another transaction may be adding the missing column. PostgreSQL waits
    /// for the table before it resolves names; here, taking the lock restarts the statement.
    pub(crate) async fn wait_for_definitions(&self, findings: &Findings) -> Result<(), SqlError> {
        let to_read = |dependency: &Dependency| match dependency {
            Dependency::Relation(id) => {
                Some(Privilege { columns: Columns::Any, ..Privilege::whole(RightsTarget::Relation(*id), Rights::SELECT) })
            }
            _ => None,
        };
        let privileges: Vec<Privilege> = findings.dependencies.iter().filter_map(to_read).collect();
        if self.allows(&privileges).is_ok() { self.lock_used_tables(&privileges).await } else { Ok(()) }
    }

    /// Checks a statement's privileges, records them as its permits to access tables, and takes its table locks. Returns whether the
    /// statement locks rows.
    pub(crate) async fn admit(&self, bound: &BoundStatement, transaction: &mut Transaction) -> Result<bool, SqlError> {
        self.authorize_bound(&bound.findings, transaction)?;
        self.lock_for(&bound.findings, transaction).await
    }

    /// Checks the privileges and takes the table locks of a query nested in a statement whose own privileges were checked already. Returns
    /// whether the query locks rows.
    pub(crate) async fn admit_nested(&self, findings: &Findings, transaction: &mut Transaction) -> Result<bool, SqlError> {
        self.authorize_nested(findings, transaction)?;
        self.lock_for(findings, transaction).await
    }

    async fn lock_for(&self, findings: &Findings, transaction: &mut Transaction) -> Result<bool, SqlError> {
        let locks_rows = self.begin_locking(findings, &[], transaction).await?;
        self.lock_used_tables(&findings.privileges).await?;
        Ok(locks_rows)
    }
}
