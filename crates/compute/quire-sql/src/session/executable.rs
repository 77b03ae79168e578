//! A query or DML statement that is ready to run: bound with its parameters left open, authorized and prepared.

use std::sync::{Arc, LazyLock};

use foldhash::HashMap;
use parking_lot::Mutex;
use quire_binder::tree::walk::{Node, replacing};
use quire_binder::tree::{CastContext, Expr, ExprKind, Source, Statement};
use quire_binder::{Environment, Findings, Options, Type};
use quire_operators::phases::{self, Phase};
use quire_types::function_properties::Property;
use quire_types::{Catalog, LockMode, SqlType, TableDef, TableId};
use quire_values::TimeContext;
use sqlparser::ast;

use crate::SqlError;
use crate::base::constants;
use crate::base::parameter_values::names_objects;
use crate::base::result::{OutputColumn, output_columns};
use crate::base::row_value::RowValue;
use crate::dml::modifying_ctes::changes_rows;
use crate::dml::partition_routes::{Reached, Routes};
use crate::dml::prepared_change::PreparedChange;
use crate::dml::rows::named_rows::{NamedRows, RowNamer};
use crate::dml::write_context::WriteContext;
use crate::lower::environment::SessionEnvironment;
use crate::planner::binding::{BoundStatement, has_call};
use crate::planner::binding_context::BindingContext;
use crate::planner::locks::table_locks::{PartitionPath, used_tables};
use crate::planner::parameters::{Parameters, StatementOrigin};
use crate::planner::rights::Authorization;
use crate::planner::statement_context::StatementContext;
use crate::program::prepared_query::PreparedQuery;
use crate::transaction::state::Transaction;

/// The most forms for single partitions that the statements of a node keep together, since each is a compiled statement. Beyond that, a
/// statement that has `OWN_FORMS_MIN` of them drops one for each new one.
const FORMS_MAX: usize = 8192;
const OWN_FORMS_MIN: usize = 16;

/// Counts the kept forms: each holds a clone of this `Arc`.
static FORMS: LazyLock<Arc<()>> = LazyLock::new(Arc::default);

/// A bound, authorized and prepared statement, shared by all its executions under the same role, settings and catalog.
pub(crate) struct Executable {
    context: BindingContext,
    validity: Validity,
    pub(super) findings: Arc<Findings>,
    pub(super) authorization: Authorization,
    pub(super) table_locks: Vec<(TableId, LockMode)>,
    /// The partitions to which the statement has been narrowed.
    pub(super) paths: Vec<PartitionPath>,
    pub(super) body: Body,
    /// Whether the statement calls `pg_notify` or an advisory lock function. Those act while rows are produced, so all rows must be
    /// computed before the commit.
    pub(super) has_effects: bool,
    pub(super) exports_snapshot: bool,
    /// The positions and types of the parameters whose values a client may give as object names, such as `regclass`.
    pub(super) named_parameters: Vec<(usize, Type)>,
    /// Whether the statement's only table is in the first schema of the search path, so that no newer table can hide it.
    is_in_first_schema: bool,
}

pub(crate) enum Body {
    Query {
        query: Box<PreparedQuery>,
        columns: Arc<Vec<OutputColumn>>,
        namer: Option<Box<RowNamer>>,
    },
    Change(Box<PreparedChange>),
    /// The statement gives the key of a partitioned table. What runs is its [form for the partition](Executable::for_values).
    Routed(Box<RoutedStatement>),
}

pub(crate) struct RoutedStatement {
    statement: Statement,
    routes: Routes,
    forms: Mutex<HashMap<Reached, (Arc<Executable>, Arc<()>)>>,
}

/// How long a bound statement stays valid, provided that role, settings and catalog do not change.
#[derive(Clone, Copy)]
enum Validity {
    Always,
    /// The bound statement is valid only in the transaction that began at this time, because it has a literal such as `'today'`.
    Transaction(i64),
    /// The bound statement is valid for one execution only, because it contains the current position of a sequence, or columns
    /// that were inferred from files.
    OneRun,
}

impl Executable {
    /// Binds and prepares a statement in the current scope. If binding fails, `reached` holds what the binder had found up to the error.
    pub(super) fn bind(
        cx: &WriteContext,
        statement: &ast::Statement,
        parameters: &Parameters,
        reached: &mut Findings,
    ) -> Result<Executable, SqlError> {
        let _planning = phases::enter(Phase::Planning);
        let env = parameters.environment(&cx.cell);
        let mut binder = parameters.binder(&env, Options { expands: true, ..Options::default() });
        let statement = parameters.bind_statement(&mut binder, statement);
        *reached = binder.finish();
        Executable::new(cx, BoundStatement { statement: statement?, findings: std::mem::take(reached) }, parameters, &env)
    }

    /// Prepares a statement that was bound in `env`. Fails with 42501 if the session's role may not run the statement.
    pub(super) fn new(
        cx: &WriteContext,
        BoundStatement { mut statement, findings }: BoundStatement,
        parameters: &Parameters,
        env: &SessionEnvironment<'_>,
    ) -> Result<Executable, SqlError> {
        let _planning = phases::enter(Phase::Planning);
        let catalog = &env.catalog;
        let (context, authorization) = (cx.binding_context()?, cx.check_bound(&findings, catalog)?);
        let unchecked: &[Type] =
            if matches!(parameters.sender, StatementOrigin::Client | StatementOrigin::Prepared(_)) { &parameters.types } else { &[] };
        if !unchecked.iter().all(|ty| ty.is_builtin()) {
            check_domains(&mut statement, catalog);
        }
        let may_be_name = |(_, ty): &(usize, Type)| *ty == Type::REGCONFIG || ty.sql_type(catalog).is_some_and(names_objects);
        let validity = match env.has_timed_literal() && !matches!(parameters.sender, StatementOrigin::Prepared(_)) {
            _ if reads_sequence(&statement) || env.has_inferred_columns() => Validity::OneRun,
            true => Validity::Transaction(cx.cell.moments.transaction()),
            false => Validity::Always,
        };
        let has_effects = statement.columns().is_some() && has_call(&statement, &[Property::Notifies, Property::UsesAdvisoryLocks]);
        let exports_snapshot = has_call(&statement, &[Property::ExportsSnapshot]);
        let named_parameters: Vec<(usize, Type)> = unchecked.iter().map(|ty| ty.base(catalog)).enumerate().filter(may_be_name).collect();
        let (body, table_locks) = match Routes::of(&cx.cell, &statement) {
            Some(routes) if named_parameters.is_empty() => {
                (Body::Routed(Box::new(RoutedStatement { statement, routes, forms: Mutex::default() })), vec![])
            }
            _ => (Body::new(cx, statement, &[], catalog), used_tables(&findings.privileges, &[], catalog)),
        };
        let first_schema = env.search_path().iter().find_map(|name| catalog.schema_by_name(name));
        Ok(Executable {
            context,
            validity,
            authorization,
            table_locks,
            paths: vec![],
            findings: Arc::new(findings),
            has_effects,
            exports_snapshot,
            named_parameters,
            is_in_first_schema: body.table().zip(first_schema).is_some_and(|(table, schema)| table.schema == schema.id),
            body,
        })
    }

    /// Returns the form of the statement that runs with these parameter values, and prepares it if they lead to a new partition. The
    /// statement must [hold](Executable::holds), or have just been bound.
    #[inline]
    pub(super) fn for_values(self: Arc<Self>, cx: &WriteContext, values: &[RowValue]) -> Arc<Executable> {
        let Body::Routed(routed) = &self.body else { return self };
        self.form(cx, routed, routed.routes.reached(&cx.cell, values))
    }

    fn form(&self, cx: &WriteContext, routed: &RoutedStatement, reached: Reached) -> Arc<Executable> {
        if let Some((known, _)) = routed.forms.lock().get(&reached) {
            return known.clone();
        }
        let usable = routed.routes.usable(&routed.statement, &reached, &cx.cell.catalog());
        let form = if usable == reached { Arc::new(self.narrowed(cx, routed, &usable)) } else { self.form(cx, routed, usable) };
        let mut forms = routed.forms.lock();
        if forms.len() >= OWN_FORMS_MIN
            && Arc::strong_count(&*FORMS) > FORMS_MAX
            && let Some(any) = forms.keys().next().cloned()
        {
            forms.remove(&any);
        }
        forms.insert(reached, (form.clone(), Arc::clone(&*FORMS)));
        form
    }

    fn narrowed(&self, cx: &WriteContext, routed: &RoutedStatement, usable: &[TableId]) -> Executable {
        let _planning = phases::enter(Phase::Planning);
        let catalog = cx.cell.catalog();
        let mut statement = routed.statement.clone();
        let paths = routed.routes.narrow(&mut statement, usable, &catalog);
        Executable {
            findings: self.findings.clone(),
            authorization: self.authorization.clone(),
            table_locks: used_tables(&self.findings.privileges, &paths, &catalog),
            body: Body::new(cx, statement, &paths, &catalog),
            paths,
            named_parameters: vec![],
            // The log does not check the definition of the named table, so the statement always takes a snapshot.
            is_in_first_schema: false,
            ..*self
        }
    }

    /// Whether this prepared form of a statement is still valid in the current scope.
    #[inline]
    pub(super) fn holds(&self, cx: &StatementContext) -> bool {
        let is_in_time = match self.validity {
            Validity::Always => true,
            Validity::Transaction(began) => began == cx.cell.moments.transaction(),
            Validity::OneRun => false,
        };
        is_in_time && cx.binding_context().is_ok_and(|context| context == self.context)
    }

    /// Whether executing the statement is cheap and bounded work.
    pub(super) fn is_brief(&self) -> bool {
        match &self.body {
            Body::Query { query, .. } => query.is_brief(),
            Body::Change(change) => change.is_brief(),
            Body::Routed(_) => false,
        }
    }

    pub(super) fn change(&self) -> Option<&PreparedChange> {
        if let Body::Change(change) = &self.body { Some(change) } else { None }
    }

    /// Returns the rows that an execution with these parameter values addresses by key, if their table is visible to other sessions.
    pub(super) fn named_rows(&self, cx: &StatementContext, values: &[RowValue]) -> Option<NamedRows> {
        let mut rows = match &self.body {
            _ if !self.named_parameters.is_empty() => None,
            Body::Query { query, namer, .. } => namer.as_ref()?.rows(query, cx, values),
            Body::Change(change) => change.named_rows(cx, values),
            Body::Routed(_) => None,
        }?;
        if let Some(path) = self.paths.iter().find(|path| path.partition == rows.table) {
            // A role must not lock a row that a policy hides from it.
            if cx.cell.catalog().tables.get(&path.above[0]).is_none_or(|named| named.row_security.enabled) {
                return None;
            }
            rows.above.extend_from_slice_copy(&path.above);
        }
        cx.cell.with(|scope| scope.is_shared(rows.table)).then_some(rows)
    }

    /// Whether the statement always locks the rows that it addresses by key, and so can request the locks together with its snapshot.
    pub(super) fn locks_ahead(&self) -> bool {
        match &self.body {
            Body::Query { namer, .. } => namer.as_ref().is_some_and(|namer| namer.locks_ahead),
            Body::Change(_) => true,
            Body::Routed(_) => false,
        }
    }

    /// Whether the statement reads only `rows`, and the transaction holds their locks, so that no other session can have changed them. A
    /// query of a table that the transaction has not written always takes a snapshot, to check its privileges.
    pub(super) fn reads_only_held(&self, rows: &NamedRows, transaction: &Transaction) -> bool {
        self.is_in_first_schema
            && self
                .change()
                .map_or_else(|| self.is_brief() && transaction.own().get(&rows.table).is_some(), PreparedChange::reads_only_named_rows)
            && rows.are_held(transaction.locks())
    }

    /// Whether the statement is an INSERT of given values. If such an INSERT succeeds on an older read view, it would succeed on a new one
    /// too, or else the log rejects the commit.
    pub(super) fn inserts_values(&self) -> bool {
        self.is_in_first_schema && self.named_parameters.is_empty() && self.change().is_some_and(PreparedChange::inserts_values)
    }

    /// Returns the parameter values with object names, such as those given for `regclass`, resolved to the objects.
    pub(super) fn resolve_names(&self, cx: &StatementContext, values: &[RowValue]) -> Result<Vec<RowValue>, SqlError> {
        let (env, mut values) = (SessionEnvironment::new(&cx.cell), values.to_vec());
        for &(place, ty) in &self.named_parameters {
            if let Some(name) = values.get(place).and_then(RowValue::as_str) {
                let held = ty.sql_type(&env.catalog).unwrap_or(SqlType::Text);
                let object = constants::to_value(&env.read_literal(name, ty)?, held, &TimeContext::unknown())?;
                values[place] = RowValue::from_array(&object, 0, held);
            }
        }
        Ok(values)
    }
}

impl Body {
    fn new(cx: &WriteContext, statement: Statement, paths: &[PartitionPath], catalog: &Catalog) -> Body {
        match (changes_rows(&statement), statement) {
            (false, Statement::Query(query)) => {
                let (columns, query) = (output_columns(&query.columns, catalog), Box::new(PreparedQuery::new(cx, *query)));
                // A role that may not lock rows must not block roles that may.
                let may_lock =
                    || query.keyed_row().is_some_and(|row| cx.may_lock(paths.first().map_or(row.table.id, |path| path.above[0])));
                let namer = RowNamer::of(&query).filter(|namer| !namer.locks_ahead || may_lock()).map(Box::new);
                Body::Query { query, columns, namer }
            }
            (_, statement) => Body::Change(Box::new(PreparedChange::new(cx, statement))),
        }
    }

    fn table(&self) -> Option<&Arc<TableDef>> {
        match self {
            Body::Query { query, .. } => query.keyed_row().map(|row| &row.table),
            Body::Change(change) => change.table(),
            Body::Routed(_) => None,
        }
    }
}

/// Wraps each parameter of a domain type in a cast that checks the domain, because a client's value is parsed as the base type.
fn check_domains(statement: &mut Statement, catalog: &Catalog) {
    let has_domain = |ty: Type| ty.is_domain(catalog) || ty.element(catalog).is_some_and(|element| element.is_domain(catalog));
    statement.walk_mut(&mut replacing(|expr| match expr.kind {
        ExprKind::Parameter(_) if has_domain(expr.ty) => {
            let value = Expr { ty: Type::of(expr.ty.sql_type(catalog)?), ..expr.clone() };
            Some(Expr::new(ExprKind::Cast(Box::new(value), CastContext::Implicit), expr.ty).at(expr.at))
        }
        _ => None,
    }));
}

fn reads_sequence(statement: &Statement) -> bool {
    let mut found = false;
    statement.walk(&mut |node| {
        found |= matches!(node, Node::Relation(relation) if matches!(relation.source, Source::Sequence(_)));
        !found
    });
    found
}
