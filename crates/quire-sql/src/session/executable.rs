//! A query or a change in the form in which it runs: bound with its parameters left in, authorized, and prepared.

use std::sync::Arc;

use quire_binder::tree::walk::{Node, replacing};
use quire_binder::tree::{CastContext, Expr, ExprKind, Source, Statement};
use quire_binder::{Environment, Findings, Options, Type};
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
use crate::dml::prepared_change::PreparedChange;
use crate::dml::rows::named_rows::{NamedRows, RowNamer};
use crate::dml::write_context::WriteContext;
use crate::lower::environment::SessionEnvironment;
use crate::planner::binding::{Bound, has_call};
use crate::planner::binding_context::BindingContext;
use crate::planner::locks::table_locks::used_tables;
use crate::planner::parameters::{Parameters, Sender};
use crate::planner::rights::Authorization;
use crate::planner::statement_context::StatementContext;
use crate::program::prepared_query::PreparedQuery;
use crate::transaction::state::Transaction;

/// All that the runs of a statement in one binding context have in common.
pub(crate) struct Executable {
    context: BindingContext,
    validity: Validity,
    pub(super) findings: Findings,
    pub(super) authorization: Authorization,
    pub(super) table_locks: Vec<(TableId, LockMode)>,
    pub(super) body: Body,
    /// `pg_notify` and the functions of advisory locks act while rows are made, so all rows must be there before the commit.
    pub(super) has_effects: bool,
    pub(super) exports_snapshot: bool,
    /// The parameters whose values a client may give as names of objects.
    pub(super) named_parameters: Vec<(usize, Type)>,
    /// The statement's one table is in the first schema of the search path, so no newer table can hide it.
    is_found_first: bool,
}

pub(crate) enum Body {
    Query { query: Box<PreparedQuery>, columns: Arc<Vec<OutputColumn>>, namer: Option<Box<RowNamer>> },
    Change(Box<PreparedChange>),
}

/// For how long a bound statement holds within its context.
enum Validity {
    Always,
    /// It has a literal such as `'today'`, which was read in the transaction that began then.
    Transaction(i64),
    /// It has the position of a sequence.
    OneRun,
}

impl Executable {
    /// Binds and prepares a statement in the current scope. After the binder's error, `reached` says how far the binder came.
    pub(super) fn bind(
        cx: &WriteContext,
        statement: &ast::Statement,
        parameters: &Parameters,
        reached: &mut Findings,
    ) -> Result<Executable, SqlError> {
        let env = parameters.environment(&cx.cell);
        let mut binder = parameters.binder(&env, Options { expands: true, ..Options::default() });
        let statement = parameters.bind_statement(&mut binder, statement);
        *reached = binder.finish();
        Executable::new(cx, Bound { statement: statement?, findings: std::mem::take(reached) }, parameters, &env)
    }

    /// Prepares a statement that has been bound in this environment. 42501 if the session's role may not run it.
    pub(super) fn new(
        cx: &WriteContext,
        Bound { mut statement, findings }: Bound,
        parameters: &Parameters,
        env: &SessionEnvironment<'_>,
    ) -> Result<Executable, SqlError> {
        let catalog = &env.catalog;
        let (context, authorization) = (cx.binding_context()?, cx.check_bound(&findings, catalog)?);
        let unchecked: &[Type] = if matches!(parameters.sender, Sender::Client | Sender::Prepared(_)) { &parameters.types } else { &[] };
        if !unchecked.iter().all(|ty| ty.is_builtin()) {
            check_domains(&mut statement, catalog);
        }
        let may_be_name = |(_, ty): &(usize, Type)| *ty == Type::REGCONFIG || ty.sql_type(catalog).is_some_and(names_objects);
        let validity = match env.has_timed_literal() && !matches!(parameters.sender, Sender::Prepared(_)) {
            _ if reads_sequence(&statement) => Validity::OneRun,
            true => Validity::Transaction(cx.cell.moments.transaction()),
            false => Validity::Always,
        };
        let has_effects = statement.columns().is_some() && has_call(&statement, &[Property::Notifies, Property::UsesAdvisoryLocks]);
        let exports_snapshot = has_call(&statement, &[Property::ExportsSnapshot]);
        let body = Body::new(cx, statement, catalog);
        let first_schema = env.search_path().iter().find_map(|name| catalog.schema_by_name(name));
        Ok(Executable {
            context,
            validity,
            authorization,
            table_locks: used_tables(&findings.privileges, catalog),
            findings,
            has_effects,
            exports_snapshot,
            named_parameters: unchecked.iter().map(|ty| ty.base(catalog)).enumerate().filter(may_be_name).collect(),
            is_found_first: body.table().zip(first_schema).is_some_and(|(table, schema)| table.schema == schema.id),
            body,
        })
    }

    /// Whether the statement means the same in the current scope.
    #[inline]
    pub(super) fn holds(&self, cx: &StatementContext) -> bool {
        let is_in_time = match self.validity {
            Validity::Always => true,
            Validity::Transaction(began) => began == cx.cell.moments.transaction(),
            Validity::OneRun => false,
        };
        is_in_time && cx.binding_context().is_ok_and(|context| context == self.context)
    }

    /// Whether a run is bounded and cheap work.
    pub(super) fn is_brief(&self) -> bool {
        match &self.body {
            Body::Query { query, .. } => query.is_brief(),
            Body::Change(change) => change.is_brief(),
        }
    }

    pub(super) fn change(&self) -> Option<&PreparedChange> {
        if let Body::Change(change) = &self.body { Some(change) } else { None }
    }

    /// The rows that a run names by their keys, in a table that other sessions know.
    pub(super) fn named_rows(&self, cx: &StatementContext, values: &[RowValue]) -> Option<NamedRows> {
        let rows = match &self.body {
            _ if !self.named_parameters.is_empty() => None,
            Body::Query { query, namer, .. } => namer.as_ref()?.rows(query, cx, values),
            Body::Change(change) => change.named_rows(cx, values),
        };
        rows.filter(|rows| cx.cell.with(|scope| scope.is_shared(rows.table)))
    }

    /// Whether a run locks those rows in any case, and so may lock them together with its snapshot.
    pub(super) fn locks_ahead(&self) -> bool {
        match &self.body {
            Body::Query { namer, .. } => namer.as_ref().is_some_and(|namer| namer.locks_ahead),
            Body::Change(_) => true,
        }
    }

    /// Whether a run reads only these rows, and nobody else can have changed them. A query of a table that the transaction has not
    /// written takes a snapshot in any case, for the sake of its rights.
    pub(super) fn reads_only_held(&self, rows: &NamedRows, transaction: &Transaction) -> bool {
        self.is_found_first
            && self
                .change()
                .map_or_else(|| self.is_brief() && transaction.own().get(&rows.table).is_some(), PreparedChange::reads_only_named_rows)
            && rows.are_held(transaction.locks())
    }

    /// Whether the statement inserts given values. If that succeeds on an older view it would on a new one, or else the log refuses it.
    pub(super) fn inserts_values(&self) -> bool {
        self.is_found_first && self.named_parameters.is_empty() && self.change().is_some_and(PreparedChange::inserts_values)
    }

    /// The values with the objects in the places of their names.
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
    fn new(cx: &WriteContext, statement: Statement, catalog: &Catalog) -> Body {
        match (changes_rows(&statement), statement) {
            (false, Statement::Query(query)) => {
                let (columns, query) = (output_columns(&query.columns, catalog), Box::new(PreparedQuery::new(cx, *query)));
                // Whoever may not lock rows must not hold up those who may.
                let may_lock = || query.keyed_row().is_some_and(|row| cx.may_lock(row.table.id));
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
        }
    }
}

/// A client's value is read as one of the base type. A cast then checks its domain.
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
