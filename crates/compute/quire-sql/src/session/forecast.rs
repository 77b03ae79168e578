//! Prepares a statement speculatively, before the statement has its snapshot.
//!
//! The statement is prepared under the last known catalog. That decides which rows it locks together with its snapshot, and whether it is
//! *brief*: cheap enough to run on the threads that serve connections. If the snapshot has other definitions, the statement is prepared
//! again, and at worst has waited for nothing.

use std::ops::ControlFlow;
use std::sync::Arc;

use quire_binder::Findings;
use quire_binder::tree::FileFormat;
use quire_syntax::identifiers::split;
use quire_syntax::parse::ParsedStatement;
use quire_syntax::short_texts::is_short;
use quire_syntax::statements::routines::{BodySyntax, RoutineStatement};
use quire_syntax::statements::{Command, PgStatement};
use quire_syntax::walk::{visit_expressions, visit_relations};
use quire_types::Catalog;
use sqlparser::ast::{Expr, ObjectName, Statement};

use crate::base::row_printer::are_small;
use crate::base::row_value::RowValue;
use crate::ddl::locks::lock_waits::is_of_rows;
use crate::names::resolver::Resolver;
use crate::postgres::relations;
use crate::session::analysis::needs_binding;
use crate::session::connection::Session;
use crate::session::executable::{Body, Executable};
use crate::session::prepared::{Job, Request, ReusableStatement};
use crate::session::transactions::transaction_block::Block;

/// The maximum length of a statement that is bound speculatively, before it has its snapshot. Longer ones are not, because a statement that
/// fails at that stage is bound twice.
const TEXT_BYTES_MAX: usize = 16 << 10;

impl Session {
    /// Whether a request is cheap enough to run on the threads that serve connections.
    pub fn runs_briefly(&mut self, request: &mut Request) -> bool {
        let Request { statement, values, source, expected } = request;
        let Some(sql) = statement.parsed.command.sql() else { return self.creates_routine_briefly(&statement.parsed) };
        if statement.is_of_rows {
            if expected.is_none() {
                *expected = self.forecast_if(statement, &|session| is_short(source) && session.binds_briefly(sql));
            }
            if is_short(source) {
                *expected = expected.take().map(|expected| self.expected_form(expected, values));
            }
            let is_brief = |expected: &Executable| expected.is_brief() && (expected.change().is_none() || self.ends_briefly());
            return expected.as_deref().is_some_and(is_brief) && are_small(values);
        }
        is_short(source)
            && match sql {
                Statement::StartTransaction { .. } | Statement::Set(_) => true,
                Statement::Commit { .. } | Statement::Rollback { savepoint: None, .. } => self.ends_briefly(),
                Statement::Savepoint { .. } | Statement::ReleaseSavepoint { .. } => self.ends_briefly(),
                Statement::Prepare { statement, .. } => self.binds_briefly(statement) && !FileFormat::is_named_in(source),
                _ => false,
            }
    }

    /// Whether a statement creates a short routine after another one of its query string, and so needs neither a snapshot nor a commit. Such
    /// scripts have a thousand routines, and moving each statement to another thread would take a quarter of their time.
    fn creates_routine_briefly(&self, parsed: &ParsedStatement) -> bool {
        let Command::Pg(statement) = &parsed.command else { return false };
        let PgStatement::Routine(RoutineStatement::Create(create)) = statement.as_ref() else { return false };
        let (Some(view), Some(BodySyntax::Text(body))) = (&self.routine_snapshot, &create.body) else { return false };
        let has_checker = self.statement.callee.is_some() || create.language.as_deref() == Some("sql");
        let catalog = self.statement.cell.catalog();
        let fires = catalog.event_triggers_of(view.catalog.database).next().is_some();
        has_checker && !fires && is_short(body) && !FileFormat::is_named_in(body)
    }

    /// Whether [`Session::prepare`] is cheap enough for this statement to run on the threads that serve connections. Drivers prepare a
    /// statement for each execution.
    pub fn prepares_briefly(&self, parsed: &ParsedStatement) -> bool {
        let known = self.texts.prepared.get(&parsed.source).and_then(|known| known.analysed.as_ref());
        known.is_some_and(|known| self.statement.binding_context().is_ok_and(|context| context == known.context))
            || is_short(&parsed.source) && !FileFormat::is_named_in(&parsed.source) && self.is_analysed_briefly(parsed)
    }

    /// Whether a statement is cheap to bind, or is a utility statement of which a Parse message binds nothing.
    fn is_analysed_briefly(&self, parsed: &ParsedStatement) -> bool {
        match parsed.command.sql() {
            Some(sql) if is_of_rows(sql) => self.names_plain_objects(sql, &is_system_relation),
            Some(sql) if self.dormant_in(sql).is_some() => false,
            _ => !needs_binding(parsed),
        }
    }

    /// Whether the open transaction, if any, is so small that ending it or changing a row in it is cheap.
    pub fn ends_briefly(&self) -> bool {
        match &self.block {
            Block::Open(transaction) => transaction.is_small(),
            Block::None | Block::Failed => true,
        }
    }

    /// Whether a statement is a query or DML over tables that is cheap to bind. A read of a system catalog is left out, because it runs on
    /// a worker thread anyway.
    pub(super) fn binds_briefly(&self, statement: &Statement) -> bool {
        is_of_rows(statement) && self.names_plain_objects(statement, &|_| false)
    }

    /// Whether a statement has no view, policy or user-defined function to expand. `is_allowed` decides on the names that are not those of
    /// a user's relations.
    fn names_plain_objects(&self, statement: &Statement, is_allowed: &dyn Fn(&ObjectName) -> bool) -> bool {
        let (catalog, path) = (self.statement.cell.catalog(), self.statement.search_path());
        let resolver = Resolver { catalog: &catalog, search_path: &path };
        let goes_on = |is_plain| if is_plain { ControlFlow::Continue(()) } else { ControlFlow::Break(()) };
        let is_plain = |name: &ObjectName| {
            goes_on(match resolver.find_table(name) {
                Ok(Some(table)) => !table.row_security.enabled,
                Ok(None) => is_allowed(name) && matches!(resolver.find_view(name), Ok(None)),
                Err(_) => false,
            })
        };
        let is_builtin = |expr: &Expr| match expr {
            Expr::Function(call) => goes_on(resolver.functions(&call.name, |_| true).is_ok_and(|found| found.is_empty())),
            _ => ControlFlow::Continue(()),
        };
        visit_relations(statement, is_plain).is_continue()
            && (catalog.functions.0.is_empty() || visit_expressions(statement, is_builtin).is_continue())
    }

    /// Prepares a query or DML statement under the last known catalog, before its snapshot, unless the caller has done so. Returns
    /// `None` for an invalid statement, whose error is reported when it runs.
    pub(super) fn forecast(&mut self, job: Job<'_>, expected: Option<Arc<Executable>>) -> Option<Arc<Executable>> {
        let Job { statement, values, .. } = job;
        let expected = match expected {
            None if statement.is_of_rows => self.forecast_if(statement, &|_| statement.parsed.source.len() <= TEXT_BYTES_MAX),
            known => known,
        };
        expected.map(|expected| self.expected_form(expected, values))
    }

    /// Returns a statement's form for the partition that its values lead to, if it gives a partition key.
    fn expected_form(&mut self, expected: Arc<Executable>, values: &[RowValue]) -> Arc<Executable> {
        if !matches!(expected.body, Body::Routed(_)) {
            return expected;
        }
        self.apply_settings();
        if expected.holds(&self.statement) { expected.for_values(&self.statement, values) } else { expected }
    }

    fn forecast_if(&mut self, statement: &ReusableStatement, may_bind: &dyn Fn(&Session) -> bool) -> Option<Arc<Executable>> {
        self.enter_likely_scope()?;
        statement.executable(&self.statement).or_else(|| {
            let sql = statement.parsed.command.sql().filter(|_| !statement.is_template && may_bind(self))?;
            // Binding may wait for the lake, and its result would not serve the execution.
            if FileFormat::is_named_in(&statement.parsed.source) {
                return None;
            }
            self.enter_scope_to_prepare()?;
            Some(statement.keep(Executable::bind(&self.statement, sql, &statement.parameters, &mut Findings::default()).ok()?))
        })
    }

    /// Makes the session use the latest known catalog and table data for preparing a statement, because table sizes decide whether it runs
    /// row by row or through DataFusion. Returns `None` if they are not known.
    pub(super) fn enter_scope_to_prepare(&mut self) -> Option<()> {
        self.apply_settings();
        match &self.block {
            Block::Open(transaction) if transaction.queried => self.statement.cell.set(transaction.scope()),
            _ => self.likely_catalogs = None,
        }
        self.enter_likely_scope()
    }

    /// Makes the session use the catalog that the next statement will most likely see. Returns `None` if that catalog is not known.
    pub(super) fn enter_likely_scope(&mut self) -> Option<()> {
        let cell = &self.statement.cell;
        let is_current = |catalog: &Arc<Catalog>| cell.with(|scope| Arc::ptr_eq(&scope.catalog, catalog));
        match &self.block {
            Block::Failed => return None,
            Block::Open(transaction) if transaction.queried && is_current(transaction.catalog()) => {}
            Block::Open(transaction) if transaction.queried => cell.set(transaction.scope()),
            Block::Open(_) | Block::None => {
                let latest = self.statement.engine.client.latest_view()?;
                let is_entered =
                    self.likely_catalogs.as_ref().is_some_and(|(all, own)| Arc::ptr_eq(all, &latest.catalog) && is_current(own));
                if !is_entered || self.temp.schema.is_some() {
                    let view = self.statement.of_database(&latest).ok().filter(|_| self.statement.in_force().as_of.is_none())?;
                    self.likely_catalogs = Some((latest.catalog.clone(), view.catalog.clone()));
                    cell.set(self.new_transaction(view).scope());
                }
            }
        }
        Some(())
    }
}

/// Whether a name is that of a system relation. Those are bound like tables, also the ones that PostgreSQL defines as views.
fn is_system_relation(name: &ObjectName) -> bool {
    split(name).is_ok_and(|(schema, name)| relations::find(schema.as_deref().unwrap_or("pg_catalog"), &name).is_some())
}
