//! A correlated subquery as an asynchronous function of the columns around it: it puts their values into the subquery's plan and runs that, once
//! for each distinct set of them, or for each row where the subquery calls what differs from call to call. Many runs are made at once where that
//! can be done (`many_runs`); else after a few there is one plan for those that follow ([`SubqueryRuns`]). Which subqueries become such calls
//! is decided in `per_row_subqueries`. An IN that reads no row around it runs once (`subquery_values`).

use std::collections::HashMap;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, ListArray, StructArray, make_comparator, new_empty_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{SortOptions, cast, concat};
use arrow::datatypes::{DataType, Field, FieldRef};
use arrow::record_batch::RecordBatch;
use datafusion::common::cast::as_int32_array;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchemaRef, Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::execution::SessionState;
use datafusion::logical_expr::async_udf::{AsyncScalarUDF, AsyncScalarUDFImpl};
use datafusion::logical_expr::expr::{Placeholder, ScalarFunction};
use datafusion::logical_expr::logical_plan::Subquery;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, LogicalPlanBuilder, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDFImpl, Signature, Volatility, lit,
};
use datafusion::physical_plan::{ExecutionPlan, collect};
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quire_functions::functions::sql_error;
use quire_kit::cancel;
use quire_optimizer::open_constant;
use quire_types::SqlType;
use quire_walk::Walk;

use crate::SqlError;
use crate::execution::task_context::task_context;
use crate::planner::node_expressions::rewritten;
use crate::planner::per_row_subqueries::{State, analyzed, apply, holds, of_optimized, outer_references, physical_plan, reads_catalog};
use crate::planner::plan_cache::subquery_runs::{SubqueryRuns, is_small};
use crate::planner::subquery_values::{SubqueryValues, in_one_type};
use crate::planner::{joined_subqueries, many_runs, volatile_values};

/// The function that runs a subquery.
pub(super) const CALL: &str = "quire_apply";

/// For more distinct sets of outer values a subquery is planned once for all of them.
const PLANNED_RUNS: usize = 3;

/// For so many patterns of NULLs among the outer values there is such a plan.
const PATTERNS_MAX: usize = 64;

/// Answers are forgotten between two batches when they are more than this.
const ANSWERS_BYTES_MAX: usize = 4 << 20;

/// Plans that are kept for their values: some ten kilobytes each.
const OPTIMIZED_MAX: usize = 256;

/// Whether a row wants a call. Numbers, as the planner makes AND and OR of a CASE that gives booleans, and they look at all conditions.
pub(super) const WANTED: i32 = 1;
pub(super) const UNWANTED: i32 = 0;

/// What stands for a column of the query around a subquery, with its type by SQL: a json is a text otherwise.
fn typed(value: &Expr, field: &FieldRef) -> Expr {
    match value {
        Expr::Literal(value, _) => Expr::Literal(value.clone(), Some(FieldMetadata::from(field.as_ref()))),
        Expr::Placeholder(Placeholder { id, field: Some(own) }) => {
            let metadata = field.metadata().clone().into_iter().chain(own.metadata().clone()).collect();
            Expr::Placeholder(Placeholder::new_with_field(id.clone(), Some(Arc::new(own.as_ref().clone().with_metadata(metadata)))))
        }
        other => other.clone(),
    }
}

/// The subquery's plan with constants for the columns of the query around it.
fn substituted(plan: LogicalPlan, values: &HashMap<Column, Expr>) -> Result<LogicalPlan> {
    let within = |subquery: Subquery, inputs: &[DFSchemaRef]| -> Result<Subquery> {
        let mut values = values.clone();
        values.retain(|column, _| !holds(inputs, column));
        let plan = substituted(subquery.subquery.as_ref().clone(), &values)?;
        let known = |expr: &Expr| matches!(expr, Expr::OuterReferenceColumn(_, column) if values.contains_key(column));
        let outer_ref_columns = subquery.outer_ref_columns.iter().filter(|expr| !known(expr)).cloned().collect();
        Ok(Subquery { subquery: Arc::new(plan), outer_ref_columns, spans: subquery.spans })
    };
    let changed = plan.transform_up(|node| {
        if let LogicalPlan::Subquery(subquery) = &node
            && outer_references(&subquery.subquery)?.is_empty()
        {
            // It has nothing left to wait for.
            return Ok(Transformed::yes(subquery.subquery.as_ref().clone()));
        }
        rewritten(node, |expr, inputs| match expr {
            Expr::OuterReferenceColumn(ref field, ref column) => match values.get(column) {
                Some(value) => Ok(Transformed::yes(typed(value, field))),
                None => Ok(Transformed::no(expr)),
            },
            Expr::ScalarSubquery(subquery) => Ok(Transformed::yes(Expr::ScalarSubquery(within(subquery, inputs)?))),
            Expr::Exists(mut exists) => {
                exists.subquery = within(exists.subquery, inputs)?;
                Ok(Transformed::yes(Expr::Exists(exists)))
            }
            Expr::InSubquery(mut of) => {
                of.subquery = within(of.subquery, inputs)?;
                Ok(Transformed::yes(Expr::InSubquery(of)))
            }
            Expr::SetComparison(mut compared) => {
                compared.subquery = within(compared.subquery, inputs)?;
                Ok(Transformed::yes(Expr::SetComparison(compared)))
            }
            other => Ok(Transformed::no(other)),
        })
    })?;
    Ok(changed.data)
}

/// What is asked of the subquery's rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    /// The value of its only row.
    Value,
    Exists {
        negated: bool,
    },
    /// Whether the first argument is among them.
    In {
        negated: bool,
    },
    /// All of them, as a list; NULL for none when the row outside is to be kept.
    Rows {
        keeps_all: bool,
    },
}

pub(super) fn call(kind: Kind, subquery: &Subquery, operand: Option<Expr>, outer: Vec<(FieldRef, Column)>, state: &State) -> Expr {
    let columns: Vec<Column> = outer.into_iter().map(|(_, column)| column).collect();
    // First whether the row wants it at all.
    let args: Vec<Expr> = [lit(WANTED)].into_iter().chain(operand).chain(columns.iter().cloned().map(Expr::Column)).collect();
    let returned = |data_type| Field::new(CALL, data_type, true);
    let returns = match kind {
        // With what tells types apart that are one to Arrow.
        Kind::Value => subquery.subquery.schema().field(0).as_ref().clone().with_name(CALL).with_nullable(true),
        Kind::Exists { .. } | Kind::In { .. } => returned(DataType::Boolean),
        Kind::Rows { .. } => {
            // A column from around may be NULL behind an outer join, whatever it says.
            let fields = subquery.subquery.schema().fields().iter().map(|field| field.as_ref().clone().with_nullable(true));
            let row = DataType::Struct(fields.collect());
            returned(DataType::List(Arc::new(Field::new_list_field(row, true))))
        }
    };
    // Volatile, so that it stays where it is: joins and sorts cannot wait for it.
    let signature = Signature::any(args.len(), Volatility::Volatile);
    let function = Apply {
        kind,
        plan: subquery.subquery.clone(),
        columns,
        returns: Arc::new(returns),
        state: state.clone(),
        signature,
        kept: Mutex::default(),
    };
    let function = AsyncScalarUDF::new(Arc::new(function)).into_scalar_udf();
    Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(function), args))
}

fn without_nulls(values: &[ScalarValue]) -> Vec<ScalarValue> {
    values.iter().filter(|value| !value.is_null()).cloned().collect()
}

/// What was found and planned for the rows so far. A join may give them a few at a time.
#[derive(Default)]
struct Kept {
    /// By the call's arguments; none of a subquery that gives something else each time.
    answers: HashMap<Vec<ScalarValue>, ScalarValue>,
    bytes: usize,
    /// By which of the outer values are NULL: a plan is for any values but that.
    runs: HashMap<Vec<bool>, Runs>,
    /// By their values, of a subquery that runs again for the same ones.
    optimized: HashMap<Vec<ScalarValue>, LogicalPlan>,
    /// Whether runs could not be made at once.
    is_one_by_one: bool,
    /// Of an IN that reads no row around it.
    values: Option<SubqueryValues>,
}

/// Runs with NULLs in the same places.
#[derive(Default)]
struct Runs {
    asked: usize,
    /// The one plan for all of them, once that has been tried.
    planned: Option<Option<SubqueryRuns>>,
}

impl Kept {
    fn remember(&mut self, given: Vec<ScalarValue>, answer: ScalarValue) {
        self.bytes += answer.size() + ScalarValue::size_of_vec(&given);
        self.answers.insert(given, answer);
    }
}

impl fmt::Debug for Kept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Kept").field("answers", &self.answers.len()).finish_non_exhaustive()
    }
}

/// A subquery as a function of the columns around it.
#[derive(Debug)]
struct Apply {
    kind: Kind,
    plan: Arc<LogicalPlan>,
    columns: Vec<Column>,
    returns: FieldRef,
    state: State,
    signature: Signature,
    /// One for each partition that has called; a plan with calls is for one statement only.
    kept: Mutex<Vec<Kept>>,
}

impl PartialEq for Apply {
    fn eq(&self, other: &Self) -> bool {
        self.kind == other.kind && self.columns == other.columns && self.plan == other.plan
    }
}

impl Eq for Apply {}

impl Hash for Apply {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.kind.hash(state);
        self.columns.hash(state);
        self.plan.hash(state);
    }
}

impl ScalarUDFImpl for Apply {
    fn name(&self) -> &str {
        CALL
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.returns.data_type().clone())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(self.returns.clone())
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Err(DataFusionError::Internal("a subquery is run asynchronously".into()))
    }
}

impl Apply {
    fn answers(&self, args: ScalarFunctionArgs) -> BoxFuture<'_, Result<ColumnarValue>> {
        async move {
            let gone = || DataFusionError::Internal("the session of this query is gone".into());
            let mut session = self.state.upgrade().ok_or_else(gone)?.read().clone();
            // Only so do functions get the session's time zone and types.
            session.mark_start_execution();
            let arrays = args.args.iter().map(|a| a.to_array(args.number_rows)).collect::<Result<Vec<_>>>()?;
            let (wanted, arrays) =
                arrays.split_first().ok_or_else(|| DataFusionError::Internal("a subquery's call has arguments".into()))?;
            let wanted = as_int32_array(wanted)?;
            let is_same_each_time = !volatile_values::plan_varies(&self.plan)?;
            if self.kind == Kind::Value
                && is_same_each_time
                && wanted.values().iter().all(|wanted| *wanted == WANTED)
                && reads_catalog(&self.plan)?
                && let Some(values) = joined_subqueries::values(&session, &self.plan, &outer_references(&self.plan)?, arrays).await?
            {
                return Ok(ColumnarValue::Array(cast(&values, self.returns.data_type())?));
            }
            if is_small(&self.plan)? {
                session.config_mut().options_mut().execution.target_partitions = 1;
            }
            let mut kept = self.kept.lock().pop().unwrap_or_default();
            if let (Kind::In { negated }, [sought], true) = (self.kind, arrays, is_same_each_time && wanted.values().contains(&WANTED)) {
                let values = match kept.values.take() {
                    Some(values) => values,
                    None => SubqueryValues::of(self.operators(&session, &[], &mut kept, true).await?, sought, &session).await?,
                };
                let found = values.have(sought, negated, &session)?;
                self.kept.lock().push(Kept { values: Some(values), ..kept });
                return Ok(ColumnarValue::Array(Arc::new(found)));
            }
            let given = |row: usize| arrays.iter().map(|array| ScalarValue::try_from_array(array, row)).collect::<Result<Vec<_>>>();
            let asked = (0..args.number_rows).map(|row| (wanted.value(row) == WANTED).then(|| given(row)).transpose());
            let asked = asked.collect::<Result<Vec<_>>>()?;
            if is_same_each_time {
                self.find_answers(&session, &asked, &mut kept).await?;
            }
            let mut out = Vec::with_capacity(args.number_rows);
            for given in &asked {
                out.push(match given.as_ref().map(|given| (given, kept.answers.get(given))) {
                    None => ScalarValue::try_from(self.returns.data_type())?,
                    Some((_, Some(answer))) => answer.clone(),
                    Some((given, None)) => self.answer(&session, given, &self.run(&session, self.outer(given), &mut kept, false).await?)?,
                });
            }
            if kept.bytes > ANSWERS_BYTES_MAX {
                (kept.answers, kept.bytes) = Default::default();
            }
            self.kept.lock().push(kept);
            if out.is_empty() {
                return Ok(ColumnarValue::Array(new_empty_array(self.returns.data_type())));
            }
            Ok(ColumnarValue::Array(ScalarValue::iter_to_array(out)?))
        }
        .boxed()
    }
}

impl AsyncScalarUDFImpl for Apply {
    fn invoke_async_with_args<'s, 'f>(&'s self, args: ScalarFunctionArgs) -> BoxFuture<'f, Result<ColumnarValue>>
    where
        's: 'f,
    {
        self.answers(args)
    }
}

impl Apply {
    fn rows(&self, batches: &[RecordBatch], keeps_all: bool) -> Result<ScalarValue> {
        let DataType::List(item) = self.returns.data_type() else { return Err(DataFusionError::Internal("rows are a list".into())) };
        let DataType::Struct(fields) = item.data_type() else { return Err(DataFusionError::Internal("a row is a struct".into())) };
        if keeps_all && batches.iter().all(|b| b.num_rows() == 0) {
            return ScalarValue::try_from(self.returns.data_type());
        }
        let mut columns = vec![];
        for (i, field) in fields.iter().enumerate() {
            let parts = batches.iter().map(|b| cast(b.column(i), field.data_type())).collect::<std::result::Result<Vec<_>, _>>()?;
            let parts: Vec<&dyn Array> = parts.iter().map(AsRef::as_ref).collect();
            columns.push(if parts.is_empty() { new_empty_array(field.data_type()) } else { concat(&parts)? });
        }
        let rows = columns.first().map_or(0, |c| c.len());
        let rows_of = StructArray::try_new(fields.clone(), columns, None)?;
        let list = ListArray::try_new(item.clone(), OffsetBuffer::from_lengths([rows]), Arc::new(rows_of), None)?;
        Ok(ScalarValue::List(Arc::new(list)))
    }

    /// The values of the query around it; before them there may be what IN looks for.
    fn outer<'v>(&self, given: &'v [ScalarValue]) -> &'v [ScalarValue] {
        &given[given.len() - self.columns.len()..]
    }

    /// The subquery with constants in the places of the columns around it, its types resolved.
    fn with_constants(&self, session: &SessionState, constants: impl Iterator<Item = Expr>) -> Result<LogicalPlan> {
        let values = self.columns.iter().cloned().zip(constants).collect();
        let mut plan = apply(substituted(self.plan.as_ref().clone(), &values)?, &self.state, &Ok)?;
        if matches!(self.kind, Kind::Exists { .. }) {
            plan = LogicalPlanBuilder::from(plan).limit(0, Some(1))?.build()?;
        }
        analyzed(session, plan, &self.state)
    }

    /// A plan for whatever values there are where these are not NULL; `None` if there is none. What is wrong with the subquery, a run that is planned tells.
    async fn runs(&self, session: &SessionState, outer: &[ScalarValue]) -> Option<SubqueryRuns> {
        // What tells types apart that are one to Arrow, kept operators do not know of a constant.
        let is_plain = |(field, _): &(FieldRef, Column)| match SqlType::of_field(field) {
            Some(SqlType::Varchar(_)) => true,
            ty => ty == SqlType::of_arrow(field.data_type()),
        };
        if !outer_references(&self.plan).ok()?.iter().all(is_plain) {
            return None;
        }
        let mut numbers = 0..;
        let open = outer.iter().map(|value| match value.is_null() {
            true => Ok(Expr::Literal(value.clone(), None)),
            false => open_constant(format!("${}", numbers.next().unwrap_or_default()), value),
        });
        let open = open.collect::<Result<Vec<_>>>().ok()?;
        let plan = self.with_constants(session, open.into_iter()).ok()?;
        match Box::pin(SubqueryRuns::of(plan, &without_nulls(outer), session)).await {
            Ok(runs) => runs,
            Err(error) => {
                tracing::debug!(%error, "a subquery is planned for each run");
                None
            }
        }
    }

    /// How the subquery runs for these values.
    async fn operators(
        &self,
        session: &SessionState,
        outer: &[ScalarValue],
        kept: &mut Kept,
        is_same_each_time: bool,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let nulls: Vec<bool> = outer.iter().map(ScalarValue::is_null).collect();
        if kept.runs.len() < PATTERNS_MAX || kept.runs.contains_key(&nulls) {
            let Runs { asked, planned } = kept.runs.entry(nulls).or_default();
            *asked += 1;
            if *asked > PLANNED_RUNS && planned.is_none() {
                *planned = Some(self.runs(session, outer).await);
            }
            if let Some(Some(runs)) = planned {
                match runs.run(&without_nulls(outer)).await {
                    Ok(Some(operators)) => return Ok(operators),
                    Ok(None) => {}
                    Err(error) if cancel::check().is_err() => return Err(error),
                    Err(error) => tracing::warn!(%error, "a subquery's operators cannot run again: they are made anew"),
                }
            }
        }
        if let Some(optimized) = kept.optimized.get(outer) {
            return of_optimized(session, optimized).await;
        }
        let plan = self.with_constants(session, outer.iter().map(|value| Expr::Literal(value.clone(), None)))?;
        let (physical, optimized) = physical_plan(session, &plan, &self.state).await?;
        if !is_same_each_time && kept.optimized.len() < OPTIMIZED_MAX {
            kept.optimized.extend(optimized.map(|optimized| (outer.to_vec(), optimized)));
        }
        Ok(physical)
    }

    /// The rows for these values.
    async fn run(
        &self,
        session: &SessionState,
        outer: &[ScalarValue],
        kept: &mut Kept,
        is_same_each_time: bool,
    ) -> Result<Vec<RecordBatch>> {
        collect(self.operators(session, outer, kept, is_same_each_time).await?, task_context(session)).await
    }

    /// Finds the answers that are not known yet, of a subquery that gives the same for the same values.
    async fn find_answers(&self, session: &SessionState, asked: &[Option<Vec<ScalarValue>>], kept: &mut Kept) -> Result<()> {
        // IN may look for several values among the rows of one run.
        let (mut runs, mut numbers): (Vec<Vec<&Vec<ScalarValue>>>, _) = (vec![], HashMap::new());
        for given in asked.iter().flatten().filter(|given| !kept.answers.contains_key(*given)) {
            let run = *numbers.entry(self.outer(given)).or_insert(runs.len());
            runs.extend((run == runs.len()).then(Vec::new));
            runs[run].push(given);
        }
        let mut at_once = None;
        if !kept.is_one_by_one && many_runs::is_worth_it(&self.plan, runs.len())? {
            let outer = (0..self.columns.len()).map(|at| ScalarValue::iter_to_array(runs.iter().map(|run| self.outer(run[0])[at].clone())));
            let any_row = matches!(self.kind, Kind::Exists { .. });
            at_once = Box::pin(many_runs::rows(session, &self.plan, outer.collect::<Result<_>>()?, any_row)).await?;
            kept.is_one_by_one = at_once.is_none();
        }
        for (number, run) in runs.into_iter().enumerate() {
            let rows = match &at_once {
                Some(rows) => vec![rows[number].clone()],
                None => self.run(session, self.outer(run[0]), kept, true).await?,
            };
            for given in run {
                if !kept.answers.contains_key(given) {
                    // A part would hold the texts of all runs, and count as that much.
                    kept.remember(given.clone(), self.answer(session, given, &rows)?.compacted());
                }
            }
        }
        Ok(())
    }

    /// What is asked of the rows of a run.
    fn answer(&self, session: &SessionState, given: &[ScalarValue], batches: &[RecordBatch]) -> Result<ScalarValue> {
        let rows: usize = batches.iter().map(|b| b.num_rows()).sum();
        match self.kind {
            Kind::Exists { negated } => Ok(ScalarValue::Boolean(Some((rows > 0) != negated))),
            Kind::In { negated } => {
                let operand = &given[0];
                let mut unknown = operand.is_null() && rows > 0;
                for array in batches.iter().map(|b| b.column(0)) {
                    let [sought, array] = in_one_type([&operand.to_array()?, array], session)?;
                    unknown |= array.null_count() > 0;
                    let compare = make_comparator(&array, &sought, SortOptions::default())?;
                    if !operand.is_null() && (0..array.len()).any(|row| compare(row, 0).is_eq()) {
                        return Ok(ScalarValue::Boolean(Some(!negated)));
                    }
                }
                Ok(ScalarValue::Boolean((!unknown).then_some(negated)))
            }
            Kind::Rows { keeps_all } => self.rows(batches, keeps_all),
            Kind::Value if rows > 1 => {
                Err(sql_error(SqlError::new("21000", "more than one row returned by a subquery used as an expression")))
            }
            Kind::Value => match batches.iter().find(|b| b.num_rows() > 0) {
                Some(batch) => ScalarValue::try_from_array(&cast(batch.column(0), self.returns.data_type())?, 0),
                None => ScalarValue::try_from(self.returns.data_type()),
            },
        }
    }
}
