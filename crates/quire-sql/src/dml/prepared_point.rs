//! Prepared statements of the shapes of [`crate::dml::point_statements`], taken apart once: what is left to do for an execution is to put the
//! parameters in their places.
//!
//! A statement is ready for one definition of its table. When the name means another by the time it runs, it goes the way of all statements.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, Int64Array, TimestampMicrosecondArray, UInt32Array};
use arrow::compute::{cast, take};
use arrow::datatypes::{Field, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::physical_expr::PhysicalExpr;
use futures::stream;
use quire_binder::tree::walk::replacing;
use quire_binder::tree::{Action, Assignments, Change, Column, Expr, ExprKind, Function, Id, Source, Statement, Volatility};
use quire_binder::{Dependency, Type};
use quire_client::{IfLocked, View};
use quire_scan::row_id_field;
use quire_types::{Catalog, ColumnDef, ConstraintDef, ConstraintKind, Deferrable, Generated, Isolation, LockMode, SqlType, TableDef};

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::base::constants;
use crate::base::errors::datafusion_error;
use crate::base::result::{OutputColumn, ParamValue};
use crate::base::settings::Planning;
use crate::dml::direct_changes::{are_unconstrained, takes_any_row};
use crate::dml::named_rows::NamedRows;
use crate::dml::point_statements::{KeyCondition, below_assignment, position_of, select_by_key};
use crate::dml::response::Response;
use crate::dml::returning::Written;
use crate::dml::triggers::has_triggers;
use crate::dml::update_delete::Around;
use crate::planner::binding::Bound;
use crate::planner::statement_context::StatementContext;
use crate::table::lookup::Found;
use crate::table::unique_key::arrow_error;
use crate::transaction::row_locks::{FoundRows, row_key};
use crate::transaction::state::Transaction;
use crate::values::{TimeContext, coerce};

/// Rows of the transaction's own that are gone through to spare a snapshot.
const OWN_ROWS_MAX: usize = 1024;

/// A prepared statement, taken apart.
pub(crate) struct Ready {
    /// What of the settings it was prepared under: by which names are found, and what is computed of them.
    planning: Arc<Planning>,
    table: Arc<TableDef>,
    what: What,
    /// It writes one row, and only [unconstrained](are_unconstrained) columns of it.
    is_unconstrained: bool,
}

enum What {
    Select { rows: KeyCondition, columns: Vec<usize>, output: Arc<Vec<OutputColumn>> },
    Update { rows: KeyCondition, set: Vec<usize>, values: Values },
    Delete { rows: KeyCondition },
    Insert { targets: Vec<usize>, places: Vec<Place> },
}

/// Where a value comes from.
enum Place {
    /// A parameter, from 0.
    Parameter(usize),
    Constant(ArrayRef),
    /// When the transaction began.
    Began,
    /// Something to compute, as of when the statement runs.
    Call(Expr),
}

/// Expressions over a table's row, and the parameters behind it.
struct Values {
    schema: SchemaRef,
    /// The parameters that stand behind the row.
    parameters: Vec<usize>,
    exprs: Vec<Arc<dyn PhysicalExpr>>,
    /// Of rows that were found: row ids, the table's columns, the values.
    found: SchemaRef,
}

impl Ready {
    /// A statement that still has its parameters, if it is of these shapes.
    pub(crate) fn of(session: &StatementContext, bound: &Bound, output: Option<&Arc<Vec<OutputColumn>>>) -> Option<Ready> {
        // A function can be redefined while the table stays the same.
        if bound.findings.dependencies.iter().any(|dependency| matches!(dependency, Dependency::Function(_))) {
            return None;
        }
        let (table, what) = match &bound.statement {
            Statement::Query(query) => {
                let (table, rows, columns) = select_by_key(query).filter(|(table, ..)| table.lock.is_none())?;
                (table, What::Select { rows, columns, output: output?.clone() })
            }
            Statement::Change(change) => {
                let Source::Table(table) = &change.target.source else { return None };
                (table, Ready::of_change(session, change, &table.def).filter(|_| table.policy.is_none())?)
            }
        };
        Some(Ready::new(session, table.def.0.clone(), what))
    }

    fn new(session: &StatementContext, table: Arc<TableDef>, what: What) -> Ready {
        let mut ready = Ready { planning: session.in_force().planning.clone(), table, what, is_unconstrained: false };
        let table = &ready.table;
        ready.is_unconstrained = match &ready.what {
            What::Update { rows, set, .. } => row_key(table) == Some(rows.key.ordinal) && are_unconstrained(table, set),
            What::Insert { .. } => ready.inserts_values() && are_unconstrained(table, &(0..table.columns.len()).collect::<Vec<_>>()),
            What::Select { .. } | What::Delete { .. } => false,
        };
        ready
    }

    fn of_change(session: &StatementContext, change: &Change, table: &TableDef) -> Option<What> {
        let Change { with, views, from, checks, returning: None, .. } = change else { return None };
        let ([], [], [], []) = (&with[..], &views[..], &from[..], &checks[..]) else { return None };
        let rows = || KeyCondition::of(change.filter.as_ref()?, &change.target, table);
        Some(match &change.action {
            Action::Update(set) => {
                What::Update { rows: rows()?, set: set.columns.clone(), values: Values::assigned(session, change, set, table)? }
            }
            Action::Delete => What::Delete { rows: rows()? },
            Action::Insert(insert, None) if let ([row], [_, ..], None) = (&insert.rows[..], &insert.columns[..], &insert.query) => {
                let catalog = session.cell.catalog();
                let places = row.iter().zip(&insert.columns).map(|(value, &target)| Place::of(value, &table.columns[target], &catalog));
                What::Insert { targets: insert.columns.clone(), places: places.collect::<Option<_>>()? }
            }
            Action::Insert(..) | Action::Merge(_) => return None,
        })
    }
}

impl Ready {
    /// The row that it changes, if it names it by its key alone.
    pub(crate) fn named_rows(&self, parameters: &[ParamValue]) -> Option<NamedRows> {
        match &self.what {
            What::Update { rows, set, .. } => NamedRows::by_key(&self.table, &rows.rows(parameters)?, Some(set)),
            What::Delete { rows } => NamedRows::by_key(&self.table, &rows.rows(parameters)?, None),
            What::Select { .. } | What::Insert { .. } => None,
        }
    }

    /// Whether it selects by a unique key.
    pub(crate) fn reads_one_row(&self) -> bool {
        matches!(&self.what, What::Select { rows, .. } if rows.unique)
    }

    /// Whether it looks for a row by a unique key and the transaction has written that row.
    fn reads_own_row(&self, parameters: &[ParamValue], transaction: &Transaction) -> bool {
        let What::Select { rows, .. } = &self.what else { return false };
        let own = transaction.own_batches(self.table.id, self.table.version);
        let count: usize = own.iter().map(RecordBatch::num_rows).sum();
        if !rows.unique || count == 0 || count > OWN_ROWS_MAX {
            return false;
        }
        let Some(wanted) = rows.rows(parameters) else { return false };
        let has =
            |batch| rows.key.project(batch).and_then(|keys| rows.key.equal_rows(&keys, &wanted.wanted)).is_ok_and(|rows| !rows.is_empty());
        own.iter().any(has)
    }

    /// Whether it inserts values that are given, all of them: nothing is called that might look at the database, and nothing is
    /// checked after it.
    fn inserts_values(&self) -> bool {
        let What::Insert { targets, places } = &self.what else { return false };
        let given = |(position, column): (usize, &ColumnDef)| {
            targets.contains(&position) || column.default.is_none() && !matches!(column.generated, Some(Generated::Identity { .. }))
        };
        !places.iter().any(|place| matches!(place, Place::Call(_)))
            && self.table.columns.iter().enumerate().all(given)
            && self.table.constraints.iter().all(|constraint| constraint.deferrable == Deferrable::Not)
    }

    /// Whether its table is in the first schema of the search path that there is: nothing that was made since can come before it.
    fn is_found_first(&self, catalog: &Catalog) -> bool {
        self.planning.search_path.iter().find_map(|name| catalog.schema_by_name(name)).is_some_and(|schema| schema.id == self.table.schema)
    }

    /// Whether it is such an INSERT, into a table where no row has to do with others.
    fn reads_nothing(&self) -> bool {
        let alone = |constraint: &ConstraintDef| match &constraint.kind {
            ConstraintKind::Check(_) => true,
            ConstraintKind::Index { unique, .. } => !unique && !constraint.is_constraint(),
            ConstraintKind::PrimaryKey(_) | ConstraintKind::Unique(_) | ConstraintKind::ForeignKey { .. } => false,
        };
        self.inserts_values() && self.table.constraints.iter().all(alone)
    }
}

/// Snapshots that need not be asked for. That the statement is still the one that was taken apart is seen when it runs.
impl StatementContext {
    /// What a statement of a READ COMMITTED block can do with that has run others before. Its own row is the transaction's until it ends,
    /// whoever else has changed it. And what reads nothing needs only to know its table, which COMMIT certifies.
    pub(crate) fn view_at_hand(&self, ready: &Ready, parameters: &[ParamValue], transaction: &Transaction) -> Option<Arc<View>> {
        if ready.reads_own_row(parameters, transaction) && ready.is_found_first(transaction.catalog()) {
            return Some(transaction.view().clone());
        }
        ready.reads_nothing().then(|| self.latest_view_for(ready)).flatten()
    }

    /// What a statement outside a block can be tried on first: the last snapshot that anybody took here. An INSERT of values that succeeds on
    /// it would have on a later one, or else the log refuses it; what it says when it fails is not to be believed.
    pub(crate) fn early_view(&self, ready: &Ready) -> Option<Arc<View>> {
        let is_tried = ready.inserts_values() && self.in_force().isolation != Isolation::Serializable;
        is_tried.then(|| self.latest_view_for(ready)).flatten()
    }

    fn latest_view_for(&self, ready: &Ready) -> Option<Arc<View>> {
        self.latest_view().filter(|view| ready.is_found_first(&view.catalog) && !has_triggers(&ready.table, &view.catalog))
    }
}

impl Place {
    /// What an INSERT gives a column.
    fn of(value: &Expr, column: &ColumnDef, catalog: &Catalog) -> Option<Place> {
        /// Volatile functions whose effects no other part of the statement has to know.
        const SELF_CONTAINED: [&str; 5] = ["nextval", "gen_random_uuid", "uuid_generate_v4", "clock_timestamp", "random"];
        let needs_plan = |expr: &Expr| match &expr.kind {
            ExprKind::Call(call) if let Function::Builtin(known) = call.function => {
                known.returns_set || known.volatility == Volatility::Volatile && !SELF_CONTAINED.contains(&known.name)
            }
            ExprKind::Constant(_) | ExprKind::Cast(..) | ExprKind::Operator(..) => !expr.ty.is_builtin(),
            _ => true,
        };
        let value = below_assignment(value, column.ty);
        match &value.kind {
            _ if column.generated.is_some() => None,
            ExprKind::Parameter(place) => parameter_type(value.ty, catalog).map(|_| Place::Parameter(*place)),
            // The value may be the domain's default, which can change while the table stays the same.
            _ if column.domain.is_some() => None,
            ExprKind::Constant(constant) => constants::to_value(constant, column.ty, &TimeContext::unknown()).ok().map(Place::Constant),
            _ if is_now(value.without_implicit_casts()) => Some(Place::Began),
            _ => (!value.any(&mut |expr| needs_plan(expr))).then(|| Place::Call(value.clone())),
        }
    }
}

/// How a parameter's value is held; `None` for rows and for names of objects, which come in several forms.
fn parameter_type(ty: Type, catalog: &Catalog) -> Option<SqlType> {
    ty.sql_type(catalog).filter(|held| !matches!(held.element().unwrap_or(*held), SqlType::Composite(_) | SqlType::Reg(_)))
}

/// Whether an expression is `now()`, in any of its spellings.
pub(crate) fn is_now(expr: &Expr) -> bool {
    let ExprKind::Call(call) = &expr.kind else { return false };
    let is_named_so =
        matches!(call.function, Function::Builtin(known) if matches!(known.name, "now" | "current_timestamp" | "transaction_timestamp"));
    is_named_so && call.args.is_empty() && expr.ty == Type::TIMESTAMPTZ
}

/// Whether a stored default is `now()`.
pub(crate) fn says_now(text: &str) -> bool {
    ["now()", "current_timestamp", "transaction_timestamp()"].iter().any(|name| text.eq_ignore_ascii_case(name))
}

impl StatementContext {
    /// Runs a prepared statement that is ready; `None` when it has to go the way of all statements.
    pub(crate) async fn run_ready(
        &mut self,
        ready: &Ready,
        parameters: &[ParamValue],
        transaction: &mut Transaction,
    ) -> Result<Option<Response>, SqlError> {
        let Some(table) = self.still_meant(ready).filter(|table| table.stands_alone() && !self.cell.is_restricted(table)) else {
            return Ok(None);
        };
        let What::Select { rows, columns, output } = &ready.what else {
            if ready.is_unconstrained
                && takes_any_row(&table, transaction.catalog())
                && let Some(response) = Box::pin(self.change_directly(&table, &ready.what, parameters, transaction)).await?
            {
                return Ok(Some(response));
            }
            return Box::pin(self.change_ready(table, &ready.what, parameters, transaction)).await;
        };
        let Some(wanted) = rows.rows(parameters) else { return Ok(None) };
        let found = self.find_rows(&table, &wanted, columns).await?;
        Ok(Some(self.found_response(found, output.clone())))
    }

    /// Whether the statement changes its transaction only after its last wait for a lock, so that a restart has nothing to undo.
    pub(crate) fn waits_before_writing(&self, ready: &Ready) -> bool {
        let is_plain =
            |table: Arc<TableDef>| table.stands_alone() && !table.row_security.enabled && takes_any_row(&table, &self.cell.catalog());
        ready.reads_one_row() || ready.is_unconstrained && self.still_meant(ready).is_some_and(is_plain)
    }

    /// See [`direct_changes`](crate::dml::direct_changes). `None` leaves the statement to the table's writer.
    async fn change_directly(
        &self,
        table: &Arc<TableDef>,
        what: &What,
        parameters: &[ParamValue],
        transaction: &mut Transaction,
    ) -> Result<Option<Response>, SqlError> {
        let (tag, is_written) = match what {
            What::Update { rows, set, values } => {
                let Some(wanted) = rows.rows(parameters) else { return Ok(None) };
                self.check_direct("UPDATE", table, transaction)?;
                let all: Vec<usize> = (0..table.columns.len()).collect();
                let found = self.find_rows(table, &wanted, &all).await?;
                let [Found { ids, rows: old }] = found.as_slice() else {
                    return Ok(found.is_empty().then(|| Response::Complete("UPDATE 0".into())));
                };
                let [id] = **ids else { return Ok(None) };
                let new = values.of(old, parameters)?;
                transaction.check_visible(table.id, ids)?;
                if let Some(scope) = Some(self.cell.get()).filter(|scope| scope.is_shared(table.id)) {
                    let found = FoundRows { table, ids, keys: Some((&wanted.key, wanted.wanted)) };
                    scope.lock_rows(&found, LockMode::Update, IfLocked::Wait, &self.engine.source).await?;
                }
                let (mut columns, home) = (old.columns().to_vec(), self.statement_home());
                for ((&position, value), field) in set.iter().zip(new).zip(&values.found.fields()[1 + all.len()..]) {
                    columns[position] = coerce(value, field, &table.columns[position], &table.name, &home)?;
                }
                ("UPDATE 1", self.write_directly("UPDATE", table, (Some(id), columns), transaction)?)
            }
            What::Insert { targets, places } => {
                let Some(row) = self.ready_row(table, targets, places, parameters)? else { return Ok(None) };
                let (_, columns, _) = self.complete(table, targets, &row).await?.into_parts();
                self.check_direct("INSERT", table, transaction)?;
                ("INSERT 0 1", self.write_directly("INSERT", table, (None, columns), transaction)?)
            }
            What::Select { .. } | What::Delete { .. } => return Ok(None),
        };
        Ok(is_written.then(|| Response::Complete(tag.into())))
    }

    async fn change_ready(
        &mut self,
        table: Arc<TableDef>,
        what: &What,
        parameters: &[ParamValue],
        transaction: &mut Transaction,
    ) -> Result<Option<Response>, SqlError> {
        let written = match what {
            What::Select { .. } => return Ok(None),
            What::Update { rows, set, values } => {
                let Some(wanted) = rows.rows(parameters) else { return Ok(None) };
                let all: Vec<usize> = (0..table.columns.len()).collect();
                let mut batches = vec![];
                for found in self.find_rows(&table, &wanted, &all).await? {
                    batches.push(values.beside(found, parameters)?);
                }
                Box::pin(self.change_found(
                    &table,
                    Some(set),
                    Box::pin(stream::iter(batches.into_iter().map(Ok))),
                    Around::default(),
                    transaction,
                ))
                .await?
            }
            What::Delete { rows } => {
                let Some(wanted) = rows.rows(parameters) else { return Ok(None) };
                let all: Vec<usize> = (0..table.columns.len()).collect();
                let none = Values::over(table.arrow_schema_nullable(), table.columns.len(), vec![])?;
                let mut batches = vec![];
                for found in self.find_rows(&table, &wanted, &all).await? {
                    batches.push(none.beside(found, &[])?);
                }
                Box::pin(self.change_found(
                    &table,
                    None,
                    Box::pin(stream::iter(batches.into_iter().map(Ok))),
                    Around::default(),
                    transaction,
                ))
                .await?
            }
            What::Insert { targets, places } => {
                let Some(row) = self.ready_row(&table, targets, places, parameters)? else { return Ok(None) };
                let rows = self.complete_in(&table, targets, &row, transaction).await?;
                let written = Box::pin(self.insert_batches(&table, vec![rows], "INSERT", transaction)).await?;
                Written::rows("INSERT", written.iter().map(|rows| rows.num_rows() as u64).sum())
            }
        };
        Ok(Some(self.written(written)))
    }

    /// The table of a prepared statement, when its name would find it again, as it was.
    pub(crate) fn still_meant(&self, ready: &Ready) -> Option<Arc<TableDef>> {
        let (catalog, is_certified) = self.cell.with(|scope| (scope.catalog.clone(), scope.reads.is_some()));
        let table = catalog.tables.get(&ready.table.id).filter(|table| table.version == ready.table.version)?;
        // What a plan reads is certified.
        if is_certified || self.settings.lock().in_force().planning != ready.planning {
            return None;
        }
        let temporary = catalog.schemas.get(&TEMP_SCHEMA).into_iter();
        let schemas = temporary.chain(ready.planning.search_path.iter().filter_map(|name| catalog.schema_by_name(name)));
        let mut before = schemas.take_while(|schema| schema.id != table.schema);
        // Nothing of that name has come before it.
        (!before.any(|schema| catalog.has_relation(schema.id, &table.name))).then(|| table.clone())
    }

    /// The row that an INSERT gives.
    fn ready_row(
        &self,
        table: &TableDef,
        targets: &[usize],
        places: &[Place],
        parameters: &[ParamValue],
    ) -> Result<Option<RecordBatch>, SqlError> {
        let (mut fields, mut columns) = (vec![], vec![]);
        for (place, &target) in places.iter().zip(targets) {
            let column = &table.columns[target];
            let (field, array) = match place {
                Place::Parameter(n) => {
                    let Some(value) = parameters.get(*n) else { return Ok(None) };
                    // What is too long for its column, or too large, is told so when it is brought to it.
                    (Field::new(&column.name, value.data_type().clone(), true), value.clone())
                }
                Place::Constant(value) => (column.ty.field(&column.name, true), value.clone()),
                Place::Began => {
                    let began = TimestampMicrosecondArray::from(vec![self.cell.moments.transaction()]).with_timezone("UTC");
                    (SqlType::Timestamptz.field(&column.name, true), Arc::new(began) as ArrayRef)
                }
                Place::Call(expr) => {
                    let expr = self.compile(expr, &[])?;
                    let one = RecordBatch::try_from_iter([("", Arc::new(Int64Array::from(vec![0])) as ArrayRef)]).map_err(arrow_error)?;
                    let field = expr.return_field(&Schema::empty()).map_err(datafusion_error)?;
                    let array = expr.evaluate(&one).and_then(|v| v.into_array(1)).map_err(datafusion_error)?;
                    (field.as_ref().clone().with_name(&column.name).with_nullable(true), array)
                }
            };
            fields.push(field);
            columns.push(array);
        }
        RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).map(Some).map_err(arrow_error)
    }
}

impl Values {
    /// The values of SET, if they depend only on the row and the parameters.
    fn assigned(session: &StatementContext, change: &Change, set: &Assignments, table: &TableDef) -> Option<Values> {
        let (catalog, mut columns) = (session.cell.catalog(), change.target.columns.clone());
        let is_fixed = |expr: &Expr| match &expr.kind {
            ExprKind::Column(_) => position_of(expr, &change.target).is_some() && expr.ty.base(&catalog).is_builtin(),
            ExprKind::Constant(_) | ExprKind::Parameter(_) | ExprKind::Cast(..) | ExprKind::Operator(..) => expr.ty.is_builtin(),
            _ => false,
        };
        let (mut parameters, mut exprs) = (vec![], vec![]);
        for (value, column) in set.values.iter().zip(set.columns.iter().map(|target| &table.columns[*target])) {
            let mut value = below_assignment(value, column.ty).clone();
            let may_be_default =
                column.domain.is_some() && !value.any(&mut |expr| matches!(expr.kind, ExprKind::Column(_) | ExprKind::Parameter(_)));
            let may_change =
                may_be_default || value.any(&mut |expr| !is_fixed(expr)) || value.volatility(&catalog) != Volatility::Immutable;
            if may_change && !matches!(value.kind, ExprKind::Parameter(_)) {
                return None;
            }
            value.walk_mut(&mut replacing(|expr| {
                let ExprKind::Parameter(place) = expr.kind else { return None };
                parameters.push(place);
                let id = Id(change.next_id.0 + parameters.len() as u32);
                columns.push(Column { id, name: format!("${}", parameters.len()), ty: expr.ty, origin: None });
                Some(Expr::column(id, expr.ty))
            }));
            exprs.push(session.compile(&value, &columns).ok()?);
        }
        let mut fields = table.arrow_schema_nullable().fields().to_vec();
        for column in &columns[table.columns.len()..] {
            fields.push(Arc::new(parameter_type(column.ty, &catalog)?.field(&column.name, true)));
        }
        Some(Values { parameters, ..Values::over(Arc::new(Schema::new(fields)), table.columns.len(), exprs).ok()? })
    }

    /// The table's columns are the first so many fields of the schema.
    fn over(schema: SchemaRef, width: usize, exprs: Vec<Arc<dyn PhysicalExpr>>) -> Result<Values, SqlError> {
        let mut fields: Vec<Arc<Field>> = vec![Arc::new(row_id_field())];
        fields.extend(schema.fields()[..width].iter().cloned());
        for (i, expr) in exprs.iter().enumerate() {
            let field = expr.return_field(&schema).map_err(datafusion_error)?;
            fields.push(Arc::new(field.as_ref().clone().with_name(format!("quire:set:{i}")).with_nullable(true)));
        }
        Ok(Values { schema, parameters: vec![], exprs, found: Arc::new(Schema::new(fields)) })
    }

    /// As the query of an UPDATE would give it.
    fn beside(&self, found: Found, parameters: &[ParamValue]) -> Result<RecordBatch, SqlError> {
        let mut columns: Vec<ArrayRef> = vec![Arc::new(Int64Array::from_iter_values(found.ids.into_iter().map(|id| id as i64)))];
        columns.extend(found.rows.columns().iter().cloned());
        columns.extend(self.of(&found.rows, parameters)?);
        RecordBatch::try_new(self.found.clone(), columns).map_err(arrow_error)
    }

    /// The value of each expression for these rows.
    fn of(&self, rows: &RecordBatch, parameters: &[ParamValue]) -> Result<Vec<ArrayRef>, SqlError> {
        if self.exprs.is_empty() {
            return Ok(vec![]);
        }
        let given = self.given(rows, parameters)?;
        let value = |expr: &Arc<dyn PhysicalExpr>| expr.evaluate(&given)?.into_array(rows.num_rows());
        self.exprs.iter().map(value).collect::<Result<_, _>>().map_err(datafusion_error)
    }

    /// What the expressions are over: rows, and the parameters for each of them.
    fn given(&self, rows: &RecordBatch, parameters: &[ParamValue]) -> Result<RecordBatch, SqlError> {
        let mut columns: Vec<ArrayRef> = rows.columns().to_vec();
        for (value, field) in self.parameters.iter().map(|place| &parameters[*place]).zip(&self.schema.fields()[rows.num_columns()..]) {
            let value = match rows.num_rows() {
                1 => value.clone(),
                rows => take(value, &UInt32Array::from(vec![0; rows]), None).map_err(arrow_error)?,
            };
            columns.push(if value.data_type() == field.data_type() {
                value
            } else {
                cast(&value, field.data_type()).map_err(arrow_error)?
            });
        }
        RecordBatch::try_new(self.schema.clone(), columns).map_err(arrow_error)
    }
}
