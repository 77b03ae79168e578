//! Running a query: plan, execute, convert to the types that go over the wire.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, StringViewBuilder, new_null_array};
use arrow::compute::{CastOptions, cast, cast_with_options};
use arrow::datatypes::{DataType, Field, Fields, Schema, TimestampMicrosecondType};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow::util::display::{ArrayFormatter, FormatOptions};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::DataFusionError;
use datafusion::execution::{FunctionRegistry, SessionState};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream};
use datafusion::prelude::SessionContext;
use datafusion::sql::sqlparser::ast::Statement;
use quire_functions::functions::{InTypes, exact_array, missing};
use quire_kit::threads::{self, Apart};
use quire_types::{Catalog, FIELD_SQL_TYPE, SqlType, row_types_named_in};
use quire_walk::{PlanWalk, Walk};

use crate::SqlError;
use crate::base::errors::datafusion_error;
use crate::base::result::{OutputColumn, WireType};
use crate::planner::column_origins;
use crate::planner::column_pruning::NamedColumns;
use crate::planner::corrections::corrected;
use crate::planner::functional_dependencies::TrueRelations;
use crate::planner::index_forms;
use crate::planner::per_row_subqueries::{State, reads_only_catalogs};
use crate::planner::wire_type::wire_type;
use crate::planner::{display_scale, locking_clauses, query_run, row_versions, system_columns, wide_lists};
use crate::postgres::builtin_types::row_type_name;
use crate::syntax::column_names::{name_columns, shown};
use crate::syntax::planner_form;
use crate::transaction::row_handles::HANDLE_COLUMN;
use crate::values::{self, Home, ValueError, in_zone};

/// A planned query.
pub(crate) struct Query {
    pub(crate) plan: LogicalPlan,
    /// Whether the optimizer's rules have been applied to it; its types are resolved in any case.
    pub(crate) is_optimized: bool,
    pub(crate) columns: Arc<Vec<OutputColumn>>,
}

impl Query {
    /// The columns but for the last few.
    pub(crate) fn columns_before(&self, last: usize) -> Arc<Vec<OutputColumn>> {
        match last {
            0 => self.columns.clone(),
            _ => Arc::new(self.columns[..self.columns.len() - last].to_vec()),
        }
    }
}

/// How many of a plan's last columns are the row handles of a cursor that locks rows.
pub(crate) fn handle_columns(plan: &LogicalPlan) -> usize {
    plan.schema().fields().iter().rev().take_while(|field| field.name().starts_with(HANDLE_COLUMN)).count()
}

/// The names of a query's columns; it calls its relations by what is wanted of them then.
fn named(statement: &mut Statement, state: &SessionState) -> Result<Vec<Option<String>>, SqlError> {
    let names = name_columns(statement);
    row_versions::rewrite(statement, || catalog_of(state));
    system_columns::rewrite(statement);
    locking_clauses::rewrite(statement, &|name| state.aggregate_functions().contains_key(name))?;
    Ok(names)
}

/// Plans a query as the client wrote it.
///
/// Planning is somebody else's work, which looks at nothing but its statement: it is made where a client that leaves need not wait for it.
pub(crate) fn plan(context: &SessionContext, mut statement: Statement) -> Apart<Result<Query, SqlError>> {
    let context = context.clone();
    threads::apart("plan", async move {
        let mut state = context.state();
        let names = named(&mut statement, &state)?;
        Box::pin(prepared(&mut state, &context.state_weak_ref(), planner_form::prepare_expressions(statement)?, &names)).await
    })
}

/// Likewise, of a query whose rows the client is to see.
pub(crate) fn plan_shown(context: &SessionContext, mut statement: Statement) -> Apart<Result<Query, SqlError>> {
    let context = context.clone();
    threads::apart("plan", async move {
        let mut state = context.state();
        let names = named(&mut statement, &state)?;
        Box::pin(prepared_shown(&mut state, &context.state_weak_ref(), planner_form::prepare_expressions(statement)?, &names)).await
    })
}

/// Plans what an INSERT writes: a list of VALUES has the types of the table's columns.
pub(crate) fn plan_source(context: &SessionContext, mut statement: Statement) -> Apart<Result<Query, SqlError>> {
    let context = context.clone();
    threads::apart("plan", async move {
        let mut state = context.state();
        let names = named(&mut statement, &state)?;
        Box::pin(prepared(&mut state, &context.state_weak_ref(), planner_form::prepare_source(statement)?, &names)).await
    })
}

async fn prepared(state: &mut SessionState, session: &State, statement: Statement, names: &[Option<String>]) -> Result<Query, SqlError> {
    let plan = logical_plan(state, session, statement).await?;
    let plan = crate::planner::per_row_subqueries::analyzed(state, plan, session).map_err(datafusion_error)?;
    with_columns(plan, &with_type_names(state, names))
}

/// Likewise, of what the client is to see.
async fn prepared_shown(
    state: &mut SessionState,
    session: &State,
    statement: Statement,
    names: &[Option<String>],
) -> Result<Query, SqlError> {
    let plan = logical_plan(state, session, statement).await?;
    let numbered = numbered_columns(&plan);
    let plan = crate::planner::per_row_subqueries::analyzed(state, plan, session).and_then(display_scale::apply);
    let mut query = with_columns(plan.map_err(datafusion_error)?, &with_type_names(state, names))?;
    for (at, column) in Arc::make_mut(&mut query.columns).iter_mut().enumerate() {
        if let Some(reg) = column_origins::named_objects(&query.plan, at) {
            column.ty = WireType::Scalar(SqlType::Reg(reg));
        }
        if let Some(name) = numbered.get(&column.name) {
            column.name.clone_from(name);
        }
    }
    Ok(query)
}

/// Of the names that the planner has made up for a plan's columns, which to show.
fn numbered_columns(plan: &LogicalPlan) -> HashMap<String, String> {
    let fields = plan.schema().fields().iter().enumerate().filter(|(_, field)| field.name().ends_with(|c: char| c.is_ascii_digit()));
    let names = fields.map(|(at, field)| (field.name(), column_origins::unnumbered_name(plan, at))).filter(|(own, first)| own != first);
    names.map(|(own, first)| (own.clone(), shown(first).to_string())).collect()
}

/// The definitions that a statement sees.
fn catalog_of(state: &SessionState) -> Arc<Catalog> {
    state.config_options().extensions.get::<InTypes>().map(InTypes::catalog).unwrap_or_default()
}

/// What is called as the user's type that it is cast to has that type's name.
fn with_type_names(state: &SessionState, names: &[Option<String>]) -> Vec<Option<String>> {
    let catalog = catalog_of(state);
    let named = |name: &String| {
        let name = catalog.types.named_in(name, |ty| ty.name.clone()).unwrap_or_else(|| name.clone());
        row_types_named_in(&name, |id| row_type_name(&catalog, id.0.into())).unwrap_or(name)
    };
    names.iter().map(|name| name.as_ref().map(named)).collect()
}

/// A plan whose types are resolved: only then do set operations, VALUES and CASE have those that they will run with.
fn with_columns(plan: LogicalPlan, names: &[Option<String>]) -> Result<Query, SqlError> {
    let names: Vec<Option<String>> = names.iter().cloned().chain(vec![Some(HANDLE_COLUMN.to_string()); handle_columns(&plan)]).collect();
    let mut columns = output_columns(plan.schema().as_arrow(), &names);
    if reads_only_catalogs(&plan).map_err(datafusion_error)? {
        // The catalogs have no array of bigints, and what is gathered of their oids says no more of them than that.
        let gathered = columns.iter_mut().filter(|column| column.ty == WireType::Array(SqlType::Int8));
        gathered.for_each(|column| column.ty = WireType::Oids);
    }
    for (at, column) in columns.iter_mut().enumerate() {
        (column.table_oid, column.column_number) = column_origins::table_column(&plan, at).unwrap_or_default();
        column.digits = column_origins::second_digits(&plan, at);
        if matches!(column.ty, WireType::Scalar(SqlType::Text) | WireType::Array(SqlType::Text))
            && let Some(ty) = column_origins::wire_type_of(&plan, at)
        {
            column.ty = ty;
        }
        if matches!(column.ty, WireType::Scalar(SqlType::Text | SqlType::Varchar(_)))
            && let Some(ty) = column_origins::text_of_union(&plan, at)
        {
            column.ty = WireType::Scalar(ty);
        }
    }
    Ok(Query { plan, is_optimized: false, columns: Arc::new(columns) })
}

/// Plans a statement with prepared expressions, and refuses what would bypass the session (DDL and DML that the planner would run itself).
async fn logical_plan(state: &mut SessionState, session: &State, statement: Statement) -> Result<LogicalPlan, SqlError> {
    let plan = Box::pin(as_written(state, statement)).await?;
    let plan = crate::planner::row_in_lists::over_tables(plan).map_err(datafusion_error)?;
    let plan = crate::planner::domain_checks::apply(plan, state).map_err(datafusion_error)?;
    let plan = crate::planner::distinct_values::by_order(plan).map_err(datafusion_error)?;
    let plan = crate::planner::enum_order::apply(plan, state).map_err(datafusion_error)?;
    let plan = crate::planner::unnested_arrays::apply(plan).map_err(datafusion_error)?;
    let plan = crate::planner::object_names::apply(plan).map_err(datafusion_error)?;
    let plan = crate::planner::recursive_types::apply(plan).map_err(datafusion_error)?;
    let plan = corrected(plan, session).map_err(datafusion_error)?;
    match &plan {
        LogicalPlan::Ddl(_) | LogicalPlan::Dml(_) | LogicalPlan::Copy(_) | LogicalPlan::Statement(_) => {
            Err(SqlError::unsupported("this statement"))
        }
        _ => Ok(plan),
    }
}

/// A plan that is no statement's, ready to start.
pub(crate) fn of_plan(context: &SessionContext, plan: LogicalPlan) -> Result<Query, SqlError> {
    let session = context.state_weak_ref();
    let plan = corrected(plan, &session).and_then(|plan| crate::planner::per_row_subqueries::analyzed(&context.state(), plan, &session));
    Ok(Query { plan: plan.map_err(datafusion_error)?, is_optimized: false, columns: Arc::default() })
}

/// What the planner makes of a statement with prepared expressions, with all its subqueries and parameters where they were written. `state` is
/// a copy of the session's, for this statement.
pub(crate) async fn as_written(state: &mut SessionState, statement: Statement) -> Result<LogicalPlan, SqlError> {
    let written = statement.clone();
    match Box::pin(with_named_columns(state, statement)).await.map_err(datafusion_error) {
        Err(error) if error.code == "42883" => Err(Box::pin(with_arguments(state, written, error)).await),
        plan => plan,
    }
}

/// The error of a function that is not there, with the types that it was called with: they are known once something of that name is planned.
async fn with_arguments(state: &mut SessionState, statement: Statement, mut error: SqlError) -> SqlError {
    let name = error.message.strip_prefix("function ").and_then(|rest| rest.strip_suffix(" does not exist"));
    let Some(name) = name.filter(|name| !name.contains('(')) else { return error };
    if state.register_udf(Arc::new(missing(name))).is_err() {
        return error;
    }
    // What stands in a condition is planned without being asked for its type.
    let planned = Box::pin(with_named_columns(state, statement)).await;
    let typed = planned.and_then(|plan| {
        plan.apply_throughout(|node| {
            let schema = merge_schema(&node.inputs());
            node.apply_own_expressions(|expr| {
                expr.apply(|expr| match expr {
                    Expr::ScalarFunction(call) if call.func.name() == name => expr.get_type(&schema).map(|_| TreeNodeRecursion::Continue),
                    _ => Ok(TreeNodeRecursion::Continue),
                })
            })
        })
    });
    if let Err(typed) = typed.map_err(datafusion_error)
        && typed.message.starts_with(&format!("function {name}("))
    {
        // To PostgreSQL these are no functions.
        if let (true, Some((_, types))) = (crate::planner::type_coercion::CHOOSING.contains(&name), typed.message.split_once('(')) {
            let types = types.trim_end_matches(") does not exist").replace(", ", " and ");
            return SqlError::new("42804", format!("{} types {types} cannot be matched", name.to_uppercase()));
        }
        error.message = typed.message;
    }
    error
}

/// What the planner makes of a statement whose scans have all columns, as those of views and policies do; see [`TrueRelations`].
pub(super) async fn with_true_relations(state: &mut SessionState, statement: Statement) -> Result<LogicalPlan, DataFusionError> {
    state.register_relation_planner(Arc::new(TrueRelations::default()))?;
    wide_lists::statement_to_plan(state, statement).await
}

/// What the planner makes of a statement; see [`NamedColumns`] and [`TrueRelations`].
async fn with_named_columns(state: &mut SessionState, statement: Statement) -> Result<LogicalPlan, DataFusionError> {
    let Some(named) = NamedColumns::of(&statement) else { return with_true_relations(state, statement).await };
    state.register_relation_planner(Arc::new(TrueRelations::default()))?;
    let named = Arc::new(named);
    state.register_relation_planner(named.clone())?;
    match wide_lists::statement_to_plan(state, statement.clone()).await {
        Err(_) => {
            named.turn_off();
            wide_lists::statement_to_plan(state, statement).await
        }
        plan => plan,
    }
}

/// Optimizes and starts a plan whose rows the session wants for itself.
pub(crate) async fn start(
    context: &SessionContext,
    query: &Query,
) -> Result<(Arc<dyn ExecutionPlan>, SendableRecordBatchStream), SqlError> {
    let (physical, stream) = start_result(context, query).await?;
    Ok((physical, apart(stream)))
}

/// Optimizes and starts a plan whose rows are a statement's result.
pub(crate) async fn start_result(
    context: &SessionContext,
    query: &Query,
) -> Result<(Arc<dyn ExecutionPlan>, SendableRecordBatchStream), SqlError> {
    let (physical, _) = physical(context, query).await?;
    let stream = run(context, query, physical.clone())?;
    Ok((physical, stream))
}

/// Optimizes a plan: see [`physical_plan`].
pub(super) fn physical(context: &SessionContext, query: &Query) -> Apart<Result<(Arc<dyn ExecutionPlan>, Option<LogicalPlan>), SqlError>> {
    let (state, session, plan) = (context.state(), context.state_weak_ref(), query.plan.clone());
    threads::apart("plan", async move { physical_plan(&state, &session, &plan).await })
}

/// The same rows, made where a session need not wait for the next ones to stop.
pub(crate) fn apart(stream: SendableRecordBatchStream) -> SendableRecordBatchStream {
    Box::pin(RecordBatchStreamAdapter::new(stream.schema(), threads::stream_apart("query", stream)))
}

/// A query with all that was made of it.
pub(crate) struct Planned {
    pub(crate) query: Query,
    pub(crate) physical: Arc<dyn ExecutionPlan>,
    /// The optimized plan, where `physical` was made of it.
    pub(crate) optimized: Option<LogicalPlan>,
}

/// Plans a query as the client wrote it, up to how it will run.
pub(crate) fn plan_and_optimize(context: &SessionContext, statement: Statement) -> Apart<Result<Planned, SqlError>> {
    let context = context.clone();
    threads::apart("plan", async move { planned(&context, statement).await })
}

/// The same for one who is where planning is done.
pub(crate) async fn planned(context: &SessionContext, mut statement: Statement) -> Result<Planned, SqlError> {
    // A copy of the state has all functions in it: one for all that is made of the statement.
    let (mut state, session) = (context.state(), context.state_weak_ref());
    let names = named(&mut statement, &state)?;
    let query = Box::pin(prepared_shown(&mut state, &session, planner_form::prepare_expressions(statement)?, &names)).await?;
    let (physical, optimized) = physical_plan(&state, &session, &query.plan).await?;
    Ok(Planned { query, physical, optimized })
}

/// Optimizes a plan: how it will run, and the optimized plan of which that was made, if it was.
async fn physical_plan(
    state: &SessionState,
    session: &State,
    plan: &LogicalPlan,
) -> Result<(Arc<dyn ExecutionPlan>, Option<LogicalPlan>), SqlError> {
    index_forms::make_searched(state, plan).map_err(datafusion_error)?;
    Box::pin(crate::planner::per_row_subqueries::physical_plan(state, plan, session)).await.map_err(datafusion_error)
}

/// Starts what was made of a plan.
pub(crate) fn run(
    context: &SessionContext,
    query: &Query,
    physical: Arc<dyn ExecutionPlan>,
) -> Result<SendableRecordBatchStream, SqlError> {
    query_run::run(context, (&query.plan, query.is_optimized), physical).map_err(datafusion_error)
}

/// What the client is told about a result's columns. `names` are by select item; see [`name_columns`].
pub(crate) fn output_columns(schema: &Schema, names: &[Option<String>]) -> Vec<OutputColumn> {
    // Items before a wildcard count from the left, items after it from the right.
    let wildcards = names.iter().filter(|n| n.is_none()).count();
    let first_wildcard = names.iter().position(Option::is_none).unwrap_or(names.len());
    let total = schema.fields().len();
    let name_of = |i: usize| -> Option<&String> {
        if wildcards == 0 {
            return (names.len() == total).then(|| names[i].as_ref())?;
        }
        if i < first_wildcard {
            return names[i].as_ref();
        }
        let from_right = total - i;
        if wildcards == 1 && from_right <= names.len().saturating_sub(first_wildcard + 1) {
            return names[names.len() - from_right].as_ref();
        }
        None
    };
    schema
        .fields()
        .iter()
        .enumerate()
        .map(|(i, field)| {
            let name = name_of(i).cloned().unwrap_or_else(|| shown(field.name()).to_string());
            OutputColumn { name, ty: wire_type(field), table_oid: 0, column_number: 0, digits: None }
        })
        .collect()
}

/// The Arrow type that the wire's type documents.
pub(crate) fn wire_arrow(ty: WireType) -> DataType {
    match ty {
        WireType::Scalar(ty) => ty.arrow(),
        WireType::Array(ty) | WireType::Vector(ty) => DataType::List(Arc::new(Field::new("item", ty.arrow(), true))),
        WireType::Oid => DataType::Int64,
        WireType::Oids => wire_arrow(WireType::Array(SqlType::Int8)),
        WireType::Names => wire_arrow(WireType::Array(SqlType::Text)),
        WireType::Name | WireType::QuotedChar | WireType::Unknown => DataType::Utf8View,
    }
}

/// Converts a batch of a plan's output to the documented Arrow types; a `timestamptz` carries the zone that it is to be shown in, which is `home`'s.
pub(crate) fn to_wire(batch: &RecordBatch, columns: &[OutputColumn], home: &Home<'_>) -> Result<RecordBatch, SqlError> {
    let arrays = batch.columns().iter().zip(columns).map(|(array, column)| {
        if let WireType::Scalar(SqlType::Composite(_)) | WireType::Array(SqlType::Composite(_)) = column.ty {
            return Ok(rows_on_wire(array, column.ty, home)?);
        }
        let is_named = matches!(column.ty, WireType::Scalar(SqlType::Reg(_))) && array.data_type().is_string();
        let array = to_wire_array(array, &if is_named { DataType::Utf8View } else { wire_arrow(column.ty) })?;
        let shown_in_zone = |moments: &ArrayRef| match moments.as_primitive_opt::<TimestampMicrosecondType>() {
            Some(moments) => Arc::new(moments.clone().with_timezone(home.zone())),
            None => in_zone(moments, home.zone()),
        };
        Ok(match column.ty {
            WireType::Scalar(ty) if has_zone(ty) => shown_in_zone(&array),
            WireType::Array(ty) if has_zone(ty) => {
                let (_, offsets, items, nulls) = array.as_list::<i32>().clone().into_parts();
                let items = shown_in_zone(&items);
                let field = Arc::new(Field::new("item", items.data_type().clone(), true));
                Arc::new(ListArray::try_new(field, offsets, items, nulls).map_err(cast_error)?)
            }
            _ => array,
        })
    });
    let arrays = arrays.collect::<Result<Vec<ArrayRef>, SqlError>>()?;
    let fields: Vec<Field> = columns.iter().zip(&arrays).map(|(c, a)| Field::new(&c.name, a.data_type().clone(), true)).collect();
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), arrays, &options).map_err(|e| SqlError::internal(e.to_string()))
}

/// Whether values are shown in the session's time zone.
fn has_zone(ty: SqlType) -> bool {
    ty == SqlType::Timestamptz || ty.range_over().is_some_and(|over| over.element() == SqlType::Timestamptz)
}

/// Rows, or arrays of them: of a plan they are structs, or texts as composite types keep them.
fn rows_on_wire(array: &ArrayRef, ty: WireType, home: &Home<'_>) -> Result<ArrayRef, ValueError> {
    if *array.data_type() == DataType::Null {
        let row = DataType::Struct(Fields::empty());
        let is_array = matches!(ty, WireType::Array(_));
        return Ok(new_null_array(&if is_array { DataType::List(Field::new("item", row, true).into()) } else { row }, array.len()));
    }
    let noted = [(FIELD_SQL_TYPE.to_string(), ty.stored().name())].into();
    values::shown(array, &Field::new("", array.data_type().clone(), true).with_metadata(noted), home)
}

fn to_wire_array(array: &ArrayRef, wanted: &DataType) -> Result<ArrayRef, SqlError> {
    if array.data_type() == wanted {
        return Ok(array.clone());
    }
    match array.data_type() {
        // Which of the two kinds of numerics a result is may depend on a parameter's digits.
        DataType::Decimal128(..) if *wanted == DataType::LargeBinary => {
            exact_array(array).ok_or_else(|| SqlError::internal("a numeric has more digits than numerics have"))
        }
        // Where it has no room for the digits it is no NULL.
        DataType::Decimal128(..) => {
            cast_with_options(array, wanted, &CastOptions { safe: false, ..CastOptions::default() }).map_err(cast_error)
        }
        DataType::Map(_, _) | DataType::Union(_, _) | DataType::RunEndEncoded(_, _) => as_text(array),
        DataType::Duration(_) => {
            cast(array, wanted).or_else(|_| as_text(array).map_err(|e| arrow::error::ArrowError::CastError(e.message))).map_err(cast_error)
        }
        _ => cast(array, wanted).map_err(cast_error),
    }
}

fn cast_error(error: arrow::error::ArrowError) -> SqlError {
    SqlError::new("22003", format!("a result cannot be shown: {error}"))
}

fn as_text(array: &ArrayRef) -> Result<ArrayRef, SqlError> {
    let formatter = ArrayFormatter::try_new(array, &FormatOptions::default()).map_err(cast_error)?;
    let mut out = StringViewBuilder::with_capacity(array.len());
    for i in 0..array.len() {
        if array.is_null(i) { out.append_null() } else { out.append_value(formatter.value(i).to_string()) }
    }
    Ok(Arc::new(out.finish()))
}
