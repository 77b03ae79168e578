//! Runs a correlated subquery as an asynchronous function of its outer columns. The function puts their values into the subquery's plan and
//! runs it once for each distinct set of values, or for each row if the subquery is volatile. Runs are batched where possible
//! (`many_runs`), and otherwise made one by one (`subquery_plans`). `per_row_subqueries` decides which subqueries become such calls. An IN
//! that does not depend on the rows runs once (`subquery_values`).

use std::collections::HashMap;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, ListArray, StructArray, make_comparator, new_empty_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{SortOptions, cast};
use arrow::datatypes::{DataType, Field, FieldRef};
use arrow::record_batch::RecordBatch;
use datafusion::common::cast::as_int32_array;
use datafusion::common::{Column, Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::execution::SessionState;
use datafusion::logical_expr::async_udf::{AsyncScalarUDF, AsyncScalarUDFImpl};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::logical_plan::Subquery;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDFImpl, Signature, Volatility, lit,
};
use datafusion::physical_plan::collect;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quire_error::{SqlError, sqlstate};
use quire_functions::functions::sql_error;
use quire_operators::tally::{HELD, Tallies, Tally};
use quire_operators::task_context::task_context;
use quire_operators::wide_rows;
use quire_types::{bytes_of_rows, concatenated, with_few_buffers};

use crate::correlation::{VARYING_CALL, outer_references, plan_varies};
use crate::subqueries::per_row_subqueries::{State, reads_catalog};
use crate::subqueries::subquery_plans::SubqueryPlans;
use crate::subqueries::subquery_values::SubqueryValues;
use crate::subqueries::{joined_subqueries, many_runs, open_values};
use crate::unneeded_sorts::unsorted;

/// The name of the function that runs a subquery for each outer row.
const CALL: &str = "quire_apply";

/// The size limit of a subquery call's result cache. A larger cache is cleared between batches.
const ANSWERS_BYTES_MAX: usize = 4 << 20;

/// The minimum total row count of a subquery's tables for its runs to use several partitions. A smaller run takes less time than dividing
/// it.
const SHARED_ROWS_MIN: u64 = 1 << 16;

/// The number of outer batches after which a correlated subquery assumes that many more will follow, when it chooses between batched and
/// separate runs.
const FIRST_BATCHES: usize = 3;

/// The value of a subquery call's first argument for a row that needs the result. It is an integer because the planner rewrites a boolean
/// CASE to AND and OR, which evaluate all conditions.
pub(super) const WANTED: i32 = 1;
pub(super) const UNWANTED: i32 = 0;

/// The kind of result that a subquery call computes from the subquery's rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
    /// The value of a scalar subquery's only row.
    Value,
    Exists {
        negated: bool,
    },
    /// The result of IN: whether the left operand is among the subquery's values.
    In {
        negated: bool,
    },
    /// All rows of a lateral subquery, as a list. With `keeps_all`, as for LEFT JOIN, the result for no rows is NULL.
    Rows {
        keeps_all: bool,
    },
}

/// Whether `name` is one of the internal functions that run a subquery for each row.
pub(super) fn runs_subquery(name: &str) -> bool {
    name == CALL || name == VARYING_CALL
}

pub(crate) fn call(kind: Kind, subquery: &Subquery, operand: Option<Expr>, state: &State) -> Result<Expr> {
    // Results are cached by the call's arguments, so the subquery must depend on nothing else.
    let (plan, open) = open_values::as_columns(&subquery.subquery)?;
    let plan = if matches!(kind, Kind::Exists { .. }) { Arc::new(unsorted(Arc::unwrap_or_clone(plan))?) } else { plan };
    let columns: Vec<Column> = outer_references(&plan)?.into_iter().map(|(_, column)| column).collect();
    let given = |column: &Column| {
        open.iter().find(|(own, _)| own == column).map_or_else(|| Expr::Column(column.clone()), |(_, value)| value.clone())
    };
    // The first argument says whether the row needs the result at all.
    let args: Vec<Expr> = [lit(WANTED)].into_iter().chain(operand).chain(columns.iter().map(given)).collect();
    let returned = |data_type| Field::new(CALL, data_type, true);
    let returns = match kind {
        // Keep the metadata that distinguishes SQL types with the same Arrow type.
        Kind::Value => subquery.subquery.schema().field(0).as_ref().clone().with_name(CALL).with_nullable(true),
        Kind::Exists { .. } | Kind::In { .. } => returned(DataType::Boolean),
        Kind::Rows { .. } => {
            // An outer column may be NULL after an outer join, whatever its field says.
            let fields = subquery.subquery.schema().fields().iter().map(|field| field.as_ref().clone().with_nullable(true));
            let row = DataType::Struct(fields.collect());
            returned(DataType::List(Arc::new(Field::new_list_field(row, true))))
        }
    };
    // Volatile, so that it stays where it is: joins and sorts cannot wait for it.
    let signature = Signature::any(args.len(), Volatility::Volatile);
    let name = if plan_varies(&plan)? { VARYING_CALL } else { CALL };
    let function = Apply { name, kind, plan, columns, returns: Arc::new(returns), state: state.clone(), signature, kept: Mutex::default() };
    let function = AsyncScalarUDF::new(Arc::new(function)).into_scalar_udf();
    Ok(Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(function), args)))
}

/// The cached results and plans of a subquery call. They persist across batches, since a join or an enclosing subquery may deliver only a
/// few rows at a time.
struct CallCache {
    session: SessionState,
    plans: SubqueryPlans,
    /// The cached results of a correlated subquery, keyed by the arguments of the call that runs it. Empty for a volatile subquery.
    answers: HashMap<Vec<ScalarValue>, ScalarValue>,
    /// The size of `answers`.
    memory: Tally,
    tallies: Tallies,
    batches: usize,
    /// Whether batching the subquery's runs has failed, so that they are made one by one.
    is_one_by_one: bool,
    /// The cached result of an IN subquery that is the same for all rows, with the outer values that it was computed for.
    values: Option<(Vec<ScalarValue>, SubqueryValues)>,
}

impl CallCache {
    fn remember(&mut self, given: Vec<ScalarValue>, answer: ScalarValue) {
        self.memory.add(answer.size() + ScalarValue::size_of_vec(&given), &self.tallies);
        self.answers.insert(given, answer);
    }

    /// Runs the subquery for one set of outer values and returns its rows.
    async fn run(&mut self, outer: &[ScalarValue]) -> Result<Vec<RecordBatch>> {
        let session = &self.session;
        self.plans.run(session, outer, &|operators| collect(operators, task_context(session)).boxed()).await
    }

    /// Evaluates IN, or NOT IN if `negated`, for each value of `sought` against the subquery's rows for the values `outer`.
    async fn among(&mut self, outer: Vec<ScalarValue>, sought: &ArrayRef, negated: bool) -> Result<ArrayRef> {
        let session = &self.session;
        let values = match self.values.take().filter(|(read, _)| *read == outer) {
            Some((_, values)) => values,
            None => self.plans.run(session, &outer, &|operators| SubqueryValues::of(operators, sought, session).boxed()).await?,
        };
        let found = values.have(sought, negated)?;
        self.values = Some((outer, values));
        Ok(Arc::new(found))
    }
}

impl fmt::Debug for CallCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Kept").field("answers", &self.answers.len()).finish_non_exhaustive()
    }
}

/// An asynchronous scalar function that runs a correlated subquery with its arguments as the outer values.
#[derive(Debug)]
struct Apply {
    name: &'static str,
    kind: Kind,
    plan: Arc<LogicalPlan>,
    columns: Vec<Column>,
    returns: FieldRef,
    state: State,
    signature: Signature,
    /// The idle result and plan caches of a per-row subquery call: one for each partition that has called it. A plan with subquery calls
    /// serves one statement only.
    kept: Mutex<Vec<CallCache>>,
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
        self.name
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
            let kept = self.kept.lock().pop();
            let mut kept = kept.map_or_else(|| self.new_cache(), Ok)?;
            let answers = self.of_rows(&args, &mut kept).await?;
            kept.batches += 1;
            if kept.memory.bytes() > ANSWERS_BYTES_MAX {
                (kept.answers, kept.memory) = Default::default();
            }
            self.kept.lock().push(kept);
            Ok(ColumnarValue::Array(answers))
        }
        .boxed()
    }

    fn new_cache(&self) -> Result<CallCache> {
        let gone = || DataFusionError::Internal("the session of this query is gone".into());
        let mut session = self.state.upgrade().ok_or_else(gone)?.read().clone();
        // Functions get the session's time zone and types only after this call.
        session.mark_start_execution();
        if many_runs::rows_of_tables(&self.plan)?.is_some_and(|rows| rows < SHARED_ROWS_MIN) {
            session.config_mut().options_mut().execution.target_partitions = 1;
        }
        if let Some(config) = wide_rows::config_for(&self.plan, &session)? {
            *session.config_mut() = config;
        }
        let plans = SubqueryPlans::new(&self.plan, &self.columns, matches!(self.kind, Kind::Exists { .. }), &self.state)?;
        let tallies = Tallies::new(HELD, &session.runtime_env().memory_pool);
        Ok(CallCache {
            session,
            plans,
            answers: HashMap::new(),
            memory: Tally::default(),
            tallies,
            batches: 0,
            is_one_by_one: false,
            values: None,
        })
    }

    async fn of_rows(&self, args: &ScalarFunctionArgs, kept: &mut CallCache) -> Result<ArrayRef> {
        let arrays = args.args.iter().map(|a| Ok(with_few_buffers(&a.to_array(args.number_rows)?)?)).collect::<Result<Vec<_>>>()?;
        let (wanted, arrays) = arrays.split_first().ok_or_else(|| DataFusionError::Internal("a subquery's call has arguments".into()))?;
        let wanted = as_int32_array(wanted)?;
        let is_same_each_time = kept.plans.is_same_each_time;
        if self.kind == Kind::Value
            && is_same_each_time
            && wanted.values().iter().all(|wanted| *wanted == WANTED)
            && reads_catalog(&self.plan)?
            && let Some(values) = joined_subqueries::values(&kept.session, &self.plan, &outer_references(&self.plan)?, arrays).await?
        {
            return Ok(cast(&values, self.returns.data_type())?);
        }
        let of_all_rows = |value: &ColumnarValue| if let ColumnarValue::Scalar(value) = value { Some(value.clone()) } else { None };
        if let Kind::In { negated } = self.kind
            && is_same_each_time
            && wanted.values().contains(&WANTED)
            && let Some(outer) = self.outer(&args.args).iter().map(of_all_rows).collect()
        {
            return kept.among(outer, &arrays[0], negated).await;
        }
        let given = |row: usize| arrays.iter().map(|array| ScalarValue::try_from_array(array, row)).collect::<Result<Vec<_>>>();
        let asked = (0..args.number_rows).map(|row| (wanted.value(row) == WANTED).then(|| given(row)).transpose());
        let asked = asked.collect::<Result<Vec<_>>>()?;
        if is_same_each_time {
            self.find_answers(&asked, kept).await?;
        }
        let mut answers = Vec::with_capacity(args.number_rows);
        let mut uncached = Tally::default();
        for given in &asked {
            answers.push(match given.as_ref().map(|given| (given, kept.answers.get(given))) {
                None => ScalarValue::try_from(self.returns.data_type())?,
                Some((_, Some(answer))) => answer.clone(),
                Some((given, None)) => {
                    let rows = kept.run(self.outer(given)).await?;
                    let answer = self.answer(given, &rows)?.compacted();
                    uncached.add(answer.size(), &kept.tallies);
                    answer
                }
            });
        }
        if answers.is_empty() {
            return Ok(new_empty_array(self.returns.data_type()));
        }
        Ok(with_few_buffers(&quire_scan::scalars_to_array(answers)?)?)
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
            columns.push(if parts.is_empty() { new_empty_array(field.data_type()) } else { concatenated(&parts)? });
        }
        let rows = columns.first().map_or(0, |c| c.len());
        let rows_of = StructArray::try_new(fields.clone(), columns, None)?;
        let list = ListArray::try_new(item.clone(), OffsetBuffer::from_lengths([rows]), Arc::new(rows_of), None)?;
        Ok(ScalarValue::List(Arc::new(list)))
    }

    /// Returns the outer values among the arguments of a per-row subquery call, skipping the left operand of IN if there is one.
    fn outer<'v, Value>(&self, given: &'v [Value]) -> &'v [Value] {
        &given[given.len() - self.columns.len()..]
    }

    /// Computes and caches a correlated subquery's results for the arguments that are not cached yet. The subquery must not be volatile.
    async fn find_answers(&self, asked: &[Option<Vec<ScalarValue>>], kept: &mut CallCache) -> Result<()> {
        // IN may look for several values among the rows of one run.
        let (mut runs, mut numbers): (Vec<Vec<&Vec<ScalarValue>>>, _) = (vec![], HashMap::new());
        for given in asked.iter().flatten().filter(|given| !kept.answers.contains_key(*given)) {
            let run = *numbers.entry(self.outer(given)).or_insert(runs.len());
            runs.extend((run == runs.len()).then(Vec::new));
            runs[run].push(given);
        }
        let mut at_once = None;
        let are_planned = kept.batches < FIRST_BATCHES || kept.plans.plans_each_run();
        if !kept.is_one_by_one && many_runs::is_batching_faster(&self.plan, runs.len(), are_planned)? {
            let outer = (0..self.columns.len())
                .map(|at| quire_scan::scalars_to_array(runs.iter().map(|run| self.outer(run[0])[at].clone()).collect()));
            let any_row = matches!(self.kind, Kind::Exists { .. });
            at_once = Box::pin(many_runs::rows(&kept.session, &self.plan, outer.collect::<Result<_>>()?, any_row)).await?;
            kept.is_one_by_one = at_once.is_none();
        }
        let _rows = kept.tallies.hold(at_once.iter().flatten().map(bytes_of_rows).sum());
        for (number, run) in runs.into_iter().enumerate() {
            let rows = match &at_once {
                Some(rows) => vec![rows[number].clone()],
                None => kept.run(self.outer(run[0])).await?,
            };
            for given in run {
                if !kept.answers.contains_key(given) {
                    // A slice would keep the strings of all runs alive, and be counted at that size.
                    kept.remember(given.clone(), self.answer(given, &rows)?.compacted());
                }
            }
        }
        Ok(())
    }

    /// Computes the value of a subquery expression from the rows that one execution of the subquery returned.
    fn answer(&self, given: &[ScalarValue], batches: &[RecordBatch]) -> Result<ScalarValue> {
        let rows: usize = batches.iter().map(|b| b.num_rows()).sum();
        match self.kind {
            Kind::Exists { negated } => Ok(ScalarValue::Boolean(Some((rows > 0) != negated))),
            Kind::In { negated } => {
                let operand = &given[0];
                let mut unknown = operand.is_null() && rows > 0;
                for array in batches.iter().map(|b| b.column(0)) {
                    let (sought, array) = (operand.to_array()?, cast(array, &operand.data_type())?);
                    unknown |= array.null_count() > 0;
                    let compare = make_comparator(&array, &sought, SortOptions::default())?;
                    if !operand.is_null() && (0..array.len()).any(|row| compare(row, 0).is_eq()) {
                        return Ok(ScalarValue::Boolean(Some(!negated)));
                    }
                }
                Ok(ScalarValue::Boolean((!unknown).then_some(negated)))
            }
            Kind::Rows { keeps_all } => self.rows(batches, keeps_all),
            Kind::Value if rows > 1 => Err(sql_error(SqlError::new(
                sqlstate::CARDINALITY_VIOLATION,
                "more than one row returned by a subquery used as an expression",
            ))),
            Kind::Value => match batches.iter().find(|b| b.num_rows() > 0) {
                Some(batch) => ScalarValue::try_from_array(&cast(batch.column(0), self.returns.data_type())?, 0),
                None => ScalarValue::try_from(self.returns.data_type()),
            },
        }
    }
}
