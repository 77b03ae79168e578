//! Prepared statements of the shapes of [`crate::dml::point_statements`], taken apart once: what is left to do for an execution is to put the
//! parameters in their places.
//!
//! A statement is ready for one definition of its table. When the name means another by the time it runs, it goes the way of all statements.

use std::ops::ControlFlow;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, Int64Array, TimestampMicrosecondArray, new_null_array};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Delete, Expr, FromTable, Ident, Insert, ObjectName, SetExpr, Statement, TableFactor, TableWithJoins, UnaryOperator,
    Update, Value,
};
use futures::stream;
use quire_client::{IfLocked, View};
use quire_functions::functions::{canonical_array, cast_scalar, is_exact};
use quire_scan::row_id_field;
use quire_types::{Catalog, ColumnDef, ConstraintDef, ConstraintKind, Deferrable, Generated, Isolation, LockMode, SqlType, TableDef};
use quire_walk::visit_expressions;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::base::errors::datafusion_error;
use crate::base::result::{OutputColumn, ParamValue, WireType};
use crate::base::settings::Planning;
use crate::dml::direct_changes::{are_unconstrained, takes_any_row};
use crate::dml::drawn_numbers;
use crate::dml::named_rows::NamedRows;
use crate::dml::point_statements::{NamedKey, RowsByKey, compared, literal, plain_columns, plain_select, plain_values};
use crate::dml::response::Response;
use crate::dml::returning::Written;
use crate::dml::set_clause::assigned;
use crate::dml::triggers::has_triggers;
use crate::dml::update_delete::Around;
use crate::names::columns::named_columns;
use crate::names::resolver::Resolver;
use crate::planner::statement_context::StatementContext;
use crate::syntax::ast::is_default;
use crate::table::lookup::Found;
use crate::table::unique_key::{UniqueKey, arrow_error};
use crate::transaction::row_locks::{FoundRows, row_key};
use crate::transaction::state::Transaction;
use crate::values::{Home, coerce};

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
    Select { rows: Rows, columns: Vec<usize>, output: Arc<Vec<OutputColumn>> },
    Update { rows: Rows, set: Vec<usize>, values: Values },
    Delete { rows: Rows },
    Insert { targets: Vec<usize>, places: Vec<Place> },
}

/// Rows by a key.
struct Rows {
    key: Arc<UniqueKey>,
    unique: bool,
    key_schema: SchemaRef,
    places: Vec<Place>,
    rest: Option<(Vec<usize>, SchemaRef, Vec<Place>)>,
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
    exprs: Vec<Arc<dyn PhysicalExpr>>,
    /// Of rows that were found: row ids, the table's columns, the values.
    found: SchemaRef,
}

impl Ready {
    /// A statement with its names resolved, if it is of these shapes.
    pub(crate) fn of(
        session: &StatementContext,
        statement: &Statement,
        parameters: &[WireType],
        columns: Option<&Arc<Vec<OutputColumn>>>,
    ) -> Option<Ready> {
        match statement {
            Statement::Query(query) => {
                let parts = plain_select(query)?;
                let table = session.table_named(&parts.table)?;
                let alias = parts.alias.unwrap_or_else(|| Ident::with_quote('"', &table.name));
                let selected = plain_columns(&parts.items, &table, &alias)?;
                let rows = Rows::of(&parts.selection, &table, &alias, parameters)?;
                let what = What::Select { rows, columns: selected, output: columns?.clone() };
                Some(Ready::new(session, table, what))
            }
            Statement::Update(update) => Ready::of_update(session, update, parameters),
            Statement::Delete(delete) => {
                let Delete { from, using: None, selection: Some(selection), returning: None, .. } = delete else { return None };
                let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = from;
                let [from] = from.as_slice() else { return None };
                let (table, alias) = session.changed(from)?;
                let rows = Rows::of(selection, &table, &alias, parameters)?;
                Some(Ready::new(session, table, What::Delete { rows }))
            }
            Statement::Insert(insert) => Ready::of_insert(session, insert, parameters),
            _ => None,
        }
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

    fn of_update(session: &StatementContext, update: &Update, parameters: &[WireType]) -> Option<Ready> {
        let Update { table, assignments, from: None, selection: Some(selection), returning: None, .. } = update else { return None };
        let (table, alias) = session.changed(table)?;
        let rows = Rows::of(selection, &table, &alias, parameters)?;
        let (set, exprs) = assigned(&table, &alias, assignments.clone()).ok()?;
        let mut fields: Vec<Arc<Field>> = table.arrow_schema_nullable().fields().iter().cloned().collect();
        for (i, ty) in parameters.iter().enumerate() {
            let WireType::Scalar(ty) = ty else { return None };
            fields.push(Arc::new(ty.field(&parameter_name(i), true)));
        }
        let schema = Arc::new(Schema::new(fields));
        let df_schema = DFSchema::try_from(schema.as_ref().clone()).ok()?;
        let exprs = exprs.iter().map(|expr| session.physical(over_parameters(expr, &alias)?, &df_schema).ok());
        let values = Values::over(schema, table.columns.len(), exprs.collect::<Option<_>>()?).ok()?;
        Some(Ready::new(session, table, What::Update { rows, set, values }))
    }

    fn of_insert(session: &StatementContext, insert: &Insert, parameters: &[WireType]) -> Option<Ready> {
        let Insert { source: Some(source), on: None, returning: None, partitioned: None, table_alias: None, .. } = insert else {
            return None;
        };
        let SetExpr::Values(_) = source.body.as_ref() else { return None };
        let [row] = plain_values(source)?.rows.as_slice() else { return None };
        let table = session.inserted(insert).ok().filter(|relation| relation.view.is_none())?.table;
        let mut targets = named_columns(&table, &insert.columns).ok()?;
        if row.len() > targets.len() || row.len() < targets.len() && !insert.columns.is_empty() {
            return None;
        }
        targets.truncate(row.len());
        if targets.iter().any(|&target| table.columns[target].generated.is_some()) {
            return None;
        }
        let places = row.iter().zip(&targets).map(|(expr, &target)| match expr {
            _ if is_default(expr) || drawn_numbers::reads(expr) => None,
            Expr::Function(_) if is_now(expr) => Some(Place::Began),
            // With parameters in it, it is computed by a plan.
            Expr::Function(_) => (!has_parameter(expr)).then(|| Place::Call(expr.clone())),
            Expr::Value(value) if value.value == Value::Null => Some(Place::Constant(new_null_array(&table.columns[target].ty.arrow(), 1))),
            expr => Place::of(expr, table.columns[target].ty, parameters),
        });
        let places = places.collect::<Option<_>>()?;
        Some(Ready::new(session, table, What::Insert { targets, places }))
    }
}

impl Ready {
    /// The row that it changes, if it names it by its key alone.
    pub(crate) fn named_rows(&self, parameters: &[ParamValue]) -> Option<NamedRows> {
        match &self.what {
            What::Update { rows, set, .. } => NamedRows::by_key(&self.table, &rows.named(parameters)?, Some(set)),
            What::Delete { rows } => NamedRows::by_key(&self.table, &rows.named(parameters)?, None),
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
        let Some(wanted) = rows.named(parameters) else { return false };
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

impl Rows {
    fn of(selection: &Expr, table: &TableDef, alias: &Ident, parameters: &[WireType]) -> Option<Rows> {
        let named = NamedKey::of(selection, table, alias)?;
        let schema = table.arrow_schema();
        let places = |positions: &[usize], values: &[&Expr]| -> Option<Vec<Place>> {
            positions.iter().zip(values).map(|(position, value)| Place::compared(value, table.columns[*position].ty, parameters)).collect()
        };
        let key_schema = Arc::new(schema.project(&named.key.positions).ok()?);
        let key_places = places(&named.key.positions, &named.values)?;
        let (positions, others): (Vec<usize>, Vec<&Expr>) = named.rest.iter().copied().unzip();
        let rest = match positions.is_empty() {
            true => None,
            false => {
                let (schema, others) = (Arc::new(schema.project(&positions).ok()?), places(&positions, &others)?);
                Some((positions, schema, others))
            }
        };
        Some(Rows { key: Arc::new(named.key), unique: named.unique, key_schema, places: key_places, rest })
    }

    /// With the parameters in their places; `None` when one is NULL or not of its column's range.
    fn named(&self, parameters: &[ParamValue]) -> Option<RowsByKey> {
        let batch = |schema: &SchemaRef, places: &[Place]| -> Option<RecordBatch> {
            let columns = places.iter().zip(schema.fields()).map(|(place, field)| {
                let value = match place {
                    Place::Parameter(n) => fitted(parameters.get(*n)?, field)?,
                    Place::Constant(value) => value.clone(),
                    Place::Began | Place::Call(_) => return None,
                };
                value.is_valid(0).then_some(value)
            });
            RecordBatch::try_new(schema.clone(), columns.collect::<Option<_>>()?).ok()
        };
        let wanted = batch(&self.key_schema, &self.places)?;
        let rest = match &self.rest {
            Some((positions, schema, places)) => Some((positions.clone(), batch(schema, places)?)),
            None => None,
        };
        Some(RowsByKey { key: self.key.clone(), unique: self.unique, wanted, rest })
    }
}

impl Place {
    /// What a column is set to.
    fn of(expr: &Expr, ty: SqlType, parameters: &[WireType]) -> Option<Place> {
        if let Some(n) = parameter(expr) {
            let given @ (WireType::Scalar(_) | WireType::Array(_)) = parameters.get(n)? else { return None };
            return are_alike(given.stored(), ty).then_some(Place::Parameter(n));
        }
        literal(expr, ty).map(Place::Constant)
    }

    /// What a column is compared with.
    fn compared(expr: &Expr, ty: SqlType, parameters: &[WireType]) -> Option<Place> {
        if let Some(n) = parameter(expr) {
            let WireType::Scalar(given) = parameters.get(n)? else { return None };
            let as_number = is_numeric(ty) && (is_numeric(*given) || *given == SqlType::NUMERIC || is_integer(*given));
            return (as_number || are_alike(*given, ty)).then_some(Place::Parameter(n));
        }
        compared(expr, ty).map(Place::Constant)
    }
}

fn is_integer(ty: SqlType) -> bool {
    matches!(ty, SqlType::Int2 | SqlType::Int4 | SqlType::Int8)
}

fn is_numeric(ty: SqlType) -> bool {
    matches!(ty, SqlType::Numeric { .. })
}

/// Whether values of a parameter's type are values of a column's type, or none.
fn are_alike(given: SqlType, ty: SqlType) -> bool {
    if let (Some(given), Some(ty)) = (given.element(), ty.element()) {
        return are_alike(given, ty);
    }
    let is_text = |ty: SqlType| matches!(ty, SqlType::Text | SqlType::Varchar(_));
    given == ty || is_integer(given) && is_integer(ty) || is_text(given) && is_text(ty)
}

/// A parameter's value in a column's type; `None` when it does not fit.
fn fitted(value: &ParamValue, field: &Field) -> Option<ArrayRef> {
    if value.data_type() == field.data_type() {
        return Some(value.clone());
    }
    if is_exact(value.data_type()) {
        let cast = |value: &ScalarValue, ty| cast_scalar(value, ty, &Home::unknown()).ok();
        let fitted = cast(&ScalarValue::try_from_array(value, 0).ok()?, SqlType::of_field(field)?)?;
        let back = cast(&fitted, SqlType::NUMERIC)?.to_array().ok()?;
        return if canonical_array(&back).to_data() == canonical_array(value).to_data() { fitted.to_array().ok() } else { None };
    }
    let cast = |value: &ArrayRef, ty: &DataType| cast_with_options(value, ty, &CastOptions { safe: false, ..CastOptions::default() }).ok();
    let fitted = cast(value, field.data_type())?;
    // If the cast rounds the value, no row can match.
    let exact = !matches!(value.data_type(), DataType::Decimal128(..)) || cast(&fitted, value.data_type())?.to_data() == value.to_data();
    exact.then_some(fitted)
}

/// now() in its spellings: what an application's table most often has as a default.
fn is_now(expr: &Expr) -> bool {
    says_now(&expr.to_string())
}

pub(crate) fn says_now(text: &str) -> bool {
    ["now()", "current_timestamp", "transaction_timestamp()"].iter().any(|name| text.eq_ignore_ascii_case(name))
}

fn parameter(expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Value(value) => match &value.value {
            Value::Placeholder(name) => name.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1),
            _ => None,
        },
        Expr::Nested(inner) => parameter(inner),
        _ => None,
    }
}

fn has_parameter(expr: &Expr) -> bool {
    visit_expressions(expr, |expr| if parameter(expr).is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }).is_break()
}

/// What a parameter is called as a column.
fn parameter_name(n: usize) -> String {
    format!("quire:${}", n + 1)
}

/// An expression with columns for its parameters. Of arithmetic over columns, parameters and constants only: whose value depends on nothing
/// else, and is the same whenever it is planned.
fn over_parameters(expr: &Expr, alias: &Ident) -> Option<Expr> {
    if let Some(n) = parameter(expr) {
        return Some(Expr::Identifier(Ident::with_quote('"', parameter_name(n))));
    }
    let inner = |expr: &Expr| over_parameters(expr, alias).map(Box::new);
    match expr {
        Expr::Value(_) | Expr::Identifier(_) => Some(expr.clone()),
        Expr::CompoundIdentifier(parts) => match parts.as_slice() {
            [relation, name] if crate::syntax::identifiers::fold(relation) == crate::syntax::identifiers::fold(alias) => {
                Some(Expr::Identifier(name.clone()))
            }
            _ => None,
        },
        Expr::Nested(nested) => Some(Expr::Nested(inner(nested)?)),
        Expr::UnaryOp { op: op @ UnaryOperator::Minus, expr } => Some(Expr::UnaryOp { op: *op, expr: inner(expr)? }),
        Expr::BinaryOp {
            left,
            op: op @ (BinaryOperator::Plus | BinaryOperator::Minus | BinaryOperator::Multiply | BinaryOperator::Divide),
            right,
        } => Some(Expr::BinaryOp { left: inner(left)?, op: op.clone(), right: inner(right)? }),
        _ => None,
    }
}

impl StatementContext {
    /// The table of that name, at the current scope.
    pub(crate) fn table_named(&self, name: &ObjectName) -> Option<Arc<TableDef>> {
        let path = self.search_path();
        let catalog = self.cell.get().catalog;
        Resolver { catalog: &catalog, search_path: &path }.table(name).ok()
    }

    /// The table that a statement changes, and what the statement calls it.
    fn changed(&self, table: &TableWithJoins) -> Option<(Arc<TableDef>, Ident)> {
        let TableWithJoins { relation: TableFactor::Table { name, alias, .. }, joins } = table else { return None };
        if !joins.is_empty() || alias.as_ref().is_some_and(|alias| !alias.columns.is_empty()) {
            return None;
        }
        let def = self.table_named(name)?;
        let alias = alias.as_ref().map_or_else(|| Ident::with_quote('"', &def.name), |alias| alias.name.clone());
        Some((def, alias))
    }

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
        let Some(wanted) = rows.named(parameters) else { return Ok(None) };
        let found = self.find_rows(&table, &wanted, columns).await?;
        let schema = match found.first() {
            Some(found) => found.rows.schema(),
            None => Arc::new(table.arrow_schema().project(columns).map_err(arrow_error)?),
        };
        Ok(Some(self.found_response(found, schema, output.clone())))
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
                let Some(wanted) = rows.named(parameters) else { return Ok(None) };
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
                let Some(wanted) = rows.named(parameters) else { return Ok(None) };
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
                let Some(wanted) = rows.named(parameters) else { return Ok(None) };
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
        self.written(written).await.map(Some)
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
                    let expr = self.physical(expr.clone(), &DFSchema::empty())?;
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
    /// The table's columns are the first so many fields of the schema.
    fn over(schema: SchemaRef, width: usize, exprs: Vec<Arc<dyn PhysicalExpr>>) -> Result<Values, SqlError> {
        let mut fields: Vec<Arc<Field>> = vec![Arc::new(row_id_field())];
        fields.extend(schema.fields()[..width].iter().cloned());
        for (i, expr) in exprs.iter().enumerate() {
            let field = expr.return_field(&schema).map_err(datafusion_error)?;
            fields.push(Arc::new(field.as_ref().clone().with_name(format!("quire:set:{i}")).with_nullable(true)));
        }
        Ok(Values { schema, exprs, found: Arc::new(Schema::new(fields)) })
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
        for (value, field) in parameters.iter().zip(&self.schema.fields()[rows.num_columns()..]) {
            let value = match rows.num_rows() {
                1 => value.clone(),
                rows => arrow::compute::take(value, &arrow::array::UInt32Array::from(vec![0; rows]), None).map_err(arrow_error)?,
            };
            columns.push(fitted(&value, field).ok_or_else(|| SqlError::internal("a parameter is not of its type"))?);
        }
        RecordBatch::try_new(self.schema.clone(), columns).map_err(arrow_error)
    }
}
