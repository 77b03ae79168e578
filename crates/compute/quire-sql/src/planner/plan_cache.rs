//! Cached query plans, shared by all sessions of a node.
//!
//! Applications send the same few queries, and planning a join of six tables may take longer than running it. An optimized plan is cached
//! when its query arrives for the second time. The key is the bound tree. Once the query arrives with other literals in its conditions, the
//! key omits them, provided that the plan is valid for any of their values ([`open`]); parameters count as literals. A plan is used while
//! its tables have the same definitions, for sessions with the same settings, and while the tables, and the share of rows that the query
//! selects, have about the same size: a change would not make it wrong, but perhaps slow. Each run fills in the tables at the statement's
//! snapshot. `plan_cache_mode = force_custom_plan` turns the cache off.

mod literals;
mod open;
mod operators;
pub(super) mod plan_tables;
mod statement_key;

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, OnceLock};

use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::DefaultTableSource;
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::execution::SessionState;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, TableScan, Volatility};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::SessionContext;
use foyer::{Cache, CacheBuilder, LruConfig};
use quire_binder::tree;
use quire_functions::functions::{CAST, ONLY_VALUE};
use quire_kit::cancel;
use quire_operators::errors::datafusion_error;
use quire_optimizer::{Estimator, contains_node};
use quire_passes::per_row_subqueries::{of_optimized, or_with_calls};
use quire_passes::table_of;
use quire_settings::settings::{EffectiveSettings, PlanSettings};
use quire_table::permits::Purpose;
use quire_table::provider::{Manifests, QuireTable};
use quire_types::{SqlType, TableDef, TableId, UserTypes};
use quire_walk::{PlanWalk, Walk};

use crate::SqlError;
use crate::base::constants;
use crate::base::result::OutputColumn;
use crate::lower::Lowering;
use crate::planner::plan_cache::open::OpenPlan;
use crate::planner::plan_cache::operators::Operators;
use crate::planner::plan_cache::plan_tables::with_tables;
use crate::planner::plan_cache::statement_key::{COLUMN_BYTES, PlanKey, cacheable_bytes, casts_object_names, is_in, shared_tables};
use crate::planner::query::{self, PlannedQuery, Query};
use crate::planner::statement_context::StatementContext;
use crate::transaction::scope::ScopeCell;

/// The capacity of a node's plan cache. An entry's size is estimated from its statement, plus a fixed amount for each operator and output
/// column.
const PLANS_BYTES: usize = 64 << 20;
const OPERATOR_BYTES: usize = 1 << 10;
/// The factor by which a table may grow or shrink, give or take `FEW_ROWS`, before its cached plans are replaced.
const GROWTH_MAX: u64 = 2;
const FEW_ROWS: u64 = 1000;

/// A node's plan cache.
pub(crate) struct PlanCache {
    /// The plan cache's entries, keyed by a hash of the statement without its literals, or with them if the statement has no generic plan.
    entries: Cache<u64, Entry>,
    hasher: RandomState,
}

#[derive(Clone)]
enum Entry {
    /// The statement has been seen, but has no cached plan yet.
    Seen,
    /// No generic plan is valid for all literals of the statement, so each set of literals has its own entry in the plan cache.
    PerLiterals,
    Cached(Arc<CachedPlan>),
}

struct CachedPlan {
    asked: PlanKey,
    /// The optimized logical plan, with the rows removed from its tables.
    plan: OpenPlan,
    /// The physical operators of a cached plan; `None` if each execution must plan its own.
    operators: Option<Operators>,
    /// The physical operators for distributed executions of a cached plan, set by the first such execution. They do not count toward the
    /// cache entry's size, since few plans have them.
    to_cut: OnceLock<Option<Operators>>,
    columns: Arc<Vec<OutputColumn>>,
    tables: Vec<Arc<TableDef>>,
    /// The user-defined types at planning time. The plan's enum order depends on them.
    types: Arc<UserTypes>,
    scans: Vec<ScanEstimate>,
}

/// The size of a table that a plan scans, and the estimated size of the scan's output.
struct ScanEstimate {
    table: TableId,
    rows: u64,
    /// The estimated number of rows that pass the scan's filters. All rows count if the plan does not depend on the estimate.
    chosen: u64,
}

/// The result of looking up a statement in the plan cache.
enum CacheLookup {
    /// The plan cache has no entry for the statement.
    Unseen,
    /// The statement has been seen before, but has no cached plan that is still valid.
    NoValidPlan,
    /// The plan cache knows the statement, but has no plan that suits its current literals.
    ForOtherLiterals,
    Plan(Box<Query>, CachedRun),
}

/// A planned query with its physical plan for this node.
pub(crate) struct Runnable {
    pub(crate) query: Query,
    pub(crate) physical: Arc<dyn ExecutionPlan>,
    pub(crate) origin: Origin,
}

/// The source of a query's physical plan, which lets distributed planning skip the steps already done.
pub(crate) enum Origin {
    /// The query was planned from scratch. Holds the optimized logical plan, if there is one.
    New(Option<Box<LogicalPlan>>),
    Cached(CachedRun),
}

impl From<PlannedQuery> for Runnable {
    fn from(PlannedQuery { query, physical, optimized }: PlannedQuery) -> Runnable {
        Runnable { query, physical, origin: Origin::New(optimized.map(Box::new)) }
    }
}

/// One execution of a cached plan, with its own constants and tables.
pub(crate) struct CachedRun {
    kept: Arc<CachedPlan>,
    /// The session's planner options. A copy of the planner's whole state would include all functions, and take as long as a small query.
    config: Arc<ConfigOptions>,
    /// The values of a cached generic plan's placeholders for one execution.
    values: Vec<Expr>,
    /// The tables that a cached plan scans, at the snapshot of one execution.
    tables: Vec<Arc<QuireTable>>,
}

impl CachedRun {
    async fn operators(&self, plan: &LogicalPlan, context: &SessionContext) -> Result<Arc<dyn ExecutionPlan>> {
        let Some(run) = self.copy_of(self.kept.operators.as_ref(), &self.config).await? else {
            return of_optimized(&context.state(), plan).await;
        };
        metrics::counter!("quire_sql_operators_reused_total").increment(1);
        Ok(run)
    }

    /// Returns the physical plan that is to be cut into the stages of a distributed query. `state` creates a planner state with the
    /// distributed configuration `config`.
    pub(super) async fn operators_to_cut(
        &self,
        plan: &LogicalPlan,
        config: &Arc<ConfigOptions>,
        state: &(dyn Fn() -> SessionState + Sync),
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if self.kept.to_cut.get().is_none() {
            let open = with_tables(&self.kept.plan.plan, &[], |then| self.tables.iter().find(|now| now.def.id == then.def.id).cloned())?;
            let operators = Box::pin(operators_to_cache(&open, &self.values, &state())).await?;
            self.kept.to_cut.get_or_init(|| operators);
        }
        match self.copy_of(self.kept.to_cut.get().and_then(Option::as_ref), config).await? {
            Some(run) => Ok(run),
            None => of_optimized(&state(), plan).await,
        }
    }

    /// Copies a cached plan's physical operators for one execution. Returns `None` if the operators have to be planned anew.
    async fn copy_of(&self, operators: Option<&Operators>, config: &Arc<ConfigOptions>) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let Some(operators) = operators else { return Ok(None) };
        match operators.run(&self.values, &self.tables, config).await {
            Err(error) if cancel::check().is_ok() => {
                tracing::warn!(%error, "kept operators cannot run: they are made anew");
                Ok(None)
            }
            run => run,
        }
    }
}

/// Builds the physical operators to cache with a plan, if they can be reused. Fails only if the statement is cancelled.
async fn operators_to_cache(open: &LogicalPlan, values: &[Expr], state: &SessionState) -> Result<Option<Operators>> {
    match Operators::of(open, values, state).await {
        Err(error) if cancel::check().is_ok() => {
            tracing::warn!(%error, "a plan is kept without its operators");
            Ok(None)
        }
        operators => operators,
    }
}

impl Entry {
    fn bytes(&self) -> usize {
        let Entry::Cached(kept) = self else { return COLUMN_BYTES };
        let (mut operators, mut columns) = kept.operators.as_ref().map_or((0, 0), Operators::size);
        let counted = kept.plan.plan.apply_throughout(|node| {
            operators += 1;
            columns += node.schema().fields().len();
            Ok(TreeNodeRecursion::Continue)
        });
        counted.map_or(PLANS_BYTES, |_| kept.asked.bytes + OPERATOR_BYTES * operators + COLUMN_BYTES * columns)
    }
}

impl CachedPlan {
    /// Checks that the cached plan is still valid for a statement, and fills in the statement's literals and current tables.
    async fn find(self: Arc<Self>, asked: &PlanKey, context: &SessionContext, cell: &ScopeCell) -> Result<CacheLookup> {
        let (own, is_open) = (&self.asked, !self.plan.constants.is_empty());
        let is_same = own.has_shape_of(asked) && (is_open || own.literals == asked.literals);
        let catalog = cell.get().catalog;

        let is_as_then = Arc::ptr_eq(&self.types, &catalog.types) && self.tables.iter().all(|table| is_in(table, &catalog));
        if !is_same || !is_as_then {
            return Ok(CacheLookup::NoValidPlan);
        }
        let config = context.state_ref().read().config_options().clone();
        let Some(values) = self.plan.values(&asked.literals, &config) else { return Ok(CacheLookup::ForOtherLiterals) };
        cell.list_foreign(&self.tables).await?;
        let mut read: HashMap<TableId, Arc<QuireTable>> = HashMap::new();
        for ScanEstimate { table, .. } in &self.scans {
            if !read.contains_key(table) {
                read.extend(cell.new_table(*table, Purpose::Select).await?.map(|now| (*table, Arc::new(now))));
            }
        }
        let mut tables = vec![];
        let plan = with_tables(&self.plan.plan, &values, |then| {
            let now = read.get(&then.def.id).filter(|now| now.fits_plan_of(then))?.clone();
            tables.push(now.clone());
            Some(now)
        })?;
        // Some literals choose many rows and others few, and joins are ordered by that.
        let compares_chosen = is_open && self.scans.len() > 1;
        let now = scans(&plan, compares_chosen)?;
        if now.len() != tables.len() {
            return Ok(CacheLookup::NoValidPlan);
        }
        let all = |is_alike: fn(&ScanEstimate, &ScanEstimate) -> bool| now.iter().zip(&self.scans).all(|(now, then)| is_alike(now, then));
        Ok(if !all(|now, then| is_about(now.rows, then.rows)) {
            CacheLookup::NoValidPlan
        } else if compares_chosen && !all(|now, then| is_about(now.chosen, then.chosen)) {
            CacheLookup::ForOtherLiterals
        } else {
            let query = Query { plan, is_optimized: true, columns: self.columns.clone() };
            CacheLookup::Plan(Box::new(query), CachedRun { kept: self, config, values, tables })
        })
    }
}

impl PlanCache {
    pub(crate) fn new() -> PlanCache {
        let entries = CacheBuilder::new(PLANS_BYTES).with_weighter(|_: &u64, entry: &Entry| entry.bytes());
        let entries = entries.with_eviction_config(LruConfig::default()).build();
        PlanCache { entries, hasher: RandomState::new() }
    }

    /// Evicts all cached plans.
    pub(crate) fn clear(&self) {
        self.entries.clear();
    }

    fn key(&self, mut statement: tree::Query, bytes: usize, planning: &Arc<PlanSettings>, mut lowering: Lowering<'_>) -> PlanKey {
        let literals = literals::take(&mut statement, &mut |expr| {
            // An expression that fails stays in the query, which reports the error.
            let value = lowering.evaluate(expr).ok()??.to_array().ok()?;
            Some(constants::of_value(&value, expr.ty.sql_type(&lowering.catalog)?, &lowering.catalog))
        });
        let classes: Vec<_> = literals.iter().map(|literal| &literal.class).collect();
        let shape_key = self.hasher.hash_one((&statement, classes, planning));
        let own_key = self.hasher.hash_one((shape_key, &literals));
        PlanKey { shape: statement, literals, bytes, planning: planning.clone(), shape_key, own_key }
    }

    async fn find(&self, key: u64, asked: &PlanKey, context: &SessionContext, cell: &ScopeCell) -> Result<CacheLookup, SqlError> {
        let Some(entry) = self.entries.get(&key).map(|entry| entry.value().clone()) else { return Ok(CacheLookup::Unseen) };
        match entry {
            Entry::Seen => Ok(CacheLookup::NoValidPlan),
            Entry::PerLiterals => Ok(CacheLookup::ForOtherLiterals),
            Entry::Cached(kept) => kept.find(asked, context, cell).await.map_err(datafusion_error),
        }
    }

    /// Looks for a generic plan of the statement, and then for a plan of its own literals. Also returns the key under which a new plan is
    /// to be cached: that of the shape only if the shape has come before with other literals, since a generic plan takes long to build.
    async fn look_up(&self, asked: &PlanKey, context: &SessionContext, cell: &ScopeCell) -> Result<(u64, CacheLookup), SqlError> {
        let of_shape = self.find(asked.shape_key, asked, context, cell).await?;
        if matches!(of_shape, CacheLookup::Unseen | CacheLookup::Plan(..)) {
            return Ok((asked.shape_key, of_shape));
        }
        let own = self.find(asked.own_key, asked, context, cell).await?;
        let has_new_literals = matches!(of_shape, CacheLookup::NoValidPlan) && matches!(own, CacheLookup::Unseen);
        Ok(if has_new_literals { (asked.shape_key, of_shape) } else { (asked.own_key, own) })
    }

    /// Optimizes a query whose `key` has been seen before, and caches its plan if possible. Returns the physical and the optimized plan.
    /// The physical plan is a copy of the cached operators, so that they are planned only once. `may_keep` tells whether planning has so
    /// far used nothing but the query, its tables and the settings.
    async fn keep(
        &self,
        key: u64,
        asked: PlanKey,
        (context, state, cell): (&SessionContext, &SessionState, &Arc<ScopeCell>),
        query: &Query,
        may_keep: &(dyn Fn() -> bool + Sync),
    ) -> Result<(Arc<dyn ExecutionPlan>, LogicalPlan)> {
        let optimized = state.optimizer().optimize(query.plan.clone(), state, |_, _| {})?;
        let tables = if may_keep() && is_plan_cacheable(&query.plan)? { shared_tables(&asked.shape, &cell.get()) } else { None };
        let Some(tables) = tables else { return Ok((of_optimized(state, &optimized).await?, optimized)) };
        let is_open = key == asked.shape_key;
        let plan =
            if is_open { opened(context, cell, &asked, &query.plan, &optimized).await } else { Some(OpenPlan::fixed(optimized.clone())) };
        let Some(mut plan) = plan else {
            self.entries.insert(key, Entry::PerLiterals);
            self.entries.insert(asked.own_key, Entry::Seen);
            return Ok((of_optimized(state, &optimized).await?, optimized));
        };
        let operators = match plan.values(&asked.literals, state.config_options()) {
            Some(values) => operators_to_cache(&plan.plan, &values, state).await?,
            None => None,
        };
        plan.plan = with_tables(&plan.plan, &[], |table| Some(Arc::new(table.without_rows())))?;
        let kept = Arc::new(CachedPlan {
            asked,
            plan,
            operators,
            to_cut: OnceLock::new(),
            columns: query.columns.clone(),
            tables,
            types: cell.catalog().types.clone(),
            scans: scans(&optimized, is_open)?,
        });
        let copy = match kept.clone().find(&kept.asked, context, cell).await? {
            CacheLookup::Plan(_, run) => run.copy_of(kept.operators.as_ref(), &run.config).await?,
            _ => None,
        };
        let physical = match copy {
            Some(copy) => copy,
            None => of_optimized(state, &optimized).await?,
        };
        if may_keep() {
            self.entries.insert(key, Entry::Cached(kept));
            metrics::counter!("quire_sql_plans_kept_total").increment(1);
            cell.own_session().inspect(|session| cell.open_sessions().planned_queries.note(session, is_open));
        }
        Ok((physical, optimized))
    }
}

impl StatementContext {
    /// Plans a query, using a cached plan if a valid one exists.
    pub(crate) async fn planned(&mut self, statement: tree::Query) -> Result<Runnable, SqlError> {
        // Use the settings that were applied to the planner: a function may be changing a setting just now.
        let settings = self.applied.clone().filter(|settings| settings.keeps_plans);
        let (plans, context, cell) = (self.engine.plans.clone(), self.context.clone(), self.cell.clone());
        query::spawn_planning(async move { Box::pin(plans.planned(settings, &context, &cell, statement)).await }).await
    }

    /// Caches a plan for a query that has not arrived yet, if the query can be cached.
    pub(crate) async fn plan_ahead(&mut self, statement: tree::Query, is_generic: bool) -> Result<(), SqlError> {
        let Some((settings, bytes)) = self.applied.clone().zip(cacheable_bytes(&statement)) else { return Ok(()) };
        let plans = self.engine.plans.clone();
        let asked = plans.key(statement.clone(), bytes, &settings.planning, Lowering::new(&self.context.state_ref().read(), &self.cell));
        // A known shape gets a generic plan if it arrives with unknown literals, and otherwise a plan for these literals.
        for key in std::iter::once(asked.shape_key).chain((!is_generic).then_some(asked.own_key)) {
            if !plans.entries.contains(&key) {
                plans.entries.insert(key, Entry::Seen);
            }
        }
        self.planned(statement).await.map(drop)
    }
}

impl PlanCache {
    async fn planned(
        &self,
        settings: Option<Arc<EffectiveSettings>>,
        context: &SessionContext,
        cell: &Arc<ScopeCell>,
        statement: tree::Query,
    ) -> Result<Runnable, SqlError> {
        let bytes = cacheable_bytes(&statement).filter(|_| !casts_object_names(&statement, &cell.catalog()));
        let Some((settings, bytes)) = settings.zip(bytes) else {
            return Ok(query::planned(context, cell, statement).await?.into());
        };
        let asked = self.key(statement, bytes, &settings.planning, Lowering::new(&context.state_ref().read(), cell));
        let (key, found) = self.look_up(&asked, context, cell).await?;
        if let CacheLookup::Plan(query, again) = found {
            metrics::counter!("quire_sql_plans_reused_total").increment(1);
            let physical = Box::pin(again.operators(&query.plan, context)).await.map_err(datafusion_error)?;
            return Ok(Runnable { query: *query, physical, origin: Origin::Cached(again) });
        }
        let statement = literals::put(&asked.shape, &asked.literals);
        if matches!(found, CacheLookup::Unseen) {
            let planned = query::planned(context, cell, statement).await?;
            // A query that has no optimized form cannot be cached, so each of its executions counts as the first.
            if planned.optimized.is_some() {
                self.entries.insert(key, Entry::Seen);
                self.entries.insert(asked.own_key, Entry::Seen);
            }
            return Ok(planned.into());
        }
        let (state, session, moments) = (context.state(), context.state_weak_ref(), cell.moments.asked());
        let query = query::lower(&state, &session, cell, statement, false).await?;
        let may_keep = || cell.moments.asked() == moments;
        let planned = Box::pin(self.keep(key, asked, (context, &state, cell), &query, &may_keep)).await;
        let (physical, optimized) = Box::pin(or_with_calls(planned, &state, &query.plan, &session)).await.map_err(datafusion_error)?;
        Ok(PlannedQuery { query, physical, optimized }.into())
    }
}

fn is_about(now: u64, then: u64) -> bool {
    let (less, more) = (now.min(then), now.max(then));
    more <= less.saturating_mul(GROWTH_MAX).saturating_add(FEW_ROWS)
}

/// Returns the sizes of the tables that a plan scans. Their filters are estimated only `with_filters`.
fn scans(plan: &LogicalPlan, with_filters: bool) -> Result<Vec<ScanEstimate>> {
    let estimator = Estimator::new(Arc::new(Manifests));
    let mut scans = vec![];
    plan.apply_throughout(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && let Some(table) = table_of(scan)
        {
            let chosen = if with_filters && !scan.filters.is_empty() { estimator.estimate(node).rows as u64 } else { table.row_count() };
            scans.push(ScanEstimate { table: table.def.id, rows: table.row_count(), chosen });
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(scans)
}

/// Whether a plan can be cached: it would be the same at another time and in another session, provided that its tables are unchanged and
/// planning did not read the clock. False if the plan scans anything but stored tables and its own recursion, or calls a function that
/// depends on more than its arguments and the settings, since the optimizer folds such calls where it can.
fn is_plan_cacheable(plan: &LogicalPlan) -> Result<bool> {
    let mut is_plan_cacheable = true;
    plan.apply_throughout(|node| {
        is_plan_cacheable &= match node {
            LogicalPlan::TableScan(scan) => {
                table_of(scan).is_some_and(|table| table.has_columns_only() && table.has_whole_view()) || is_of_recursion(scan)
            }
            LogicalPlan::Extension(_) => false,
            _ => true,
        };
        node.apply_own_expressions(|expr| {
            is_plan_cacheable &= !expr.exists(|expr| Ok(volatility(expr, node) != Volatility::Immutable))?;
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(if is_plan_cacheable { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    })?;
    Ok(is_plan_cacheable)
}

/// Whether a scan reads the working table of a recursive query.
fn is_of_recursion(scan: &TableScan) -> bool {
    scan.source.downcast_ref::<DefaultTableSource>().is_some_and(|source| source.table_provider.downcast_ref::<CteWorkTable>().is_some())
}

/// Returns the volatility of the top node of an expression in the plan node `place`, assuming fixed settings.
fn volatility(expr: &Expr, place: &LogicalPlan) -> Volatility {
    match expr {
        // A cast depends only on settings and on the time.
        Expr::ScalarFunction(call) if call.func.name() == CAST => Volatility::Immutable,
        // The check that a subquery has one row is declared volatile only so that the optimizer does not move it.
        Expr::ScalarFunction(call) if call.func.name() == ONLY_VALUE => Volatility::Immutable,
        // These functions are stable because they print their arguments, which leaves texts as they are.
        Expr::ScalarFunction(call) if matches!(call.func.name(), "concat" | "concat_ws") && are_texts(&call.args, place) => {
            Volatility::Immutable
        }
        Expr::ScalarFunction(call) => call.func.signature().volatility,
        Expr::AggregateFunction(call) => call.func.signature().volatility,
        Expr::WindowFunction(call) => call.fun.signature().volatility,
        Expr::HigherOrderFunction(_) | Expr::ScalarVariable(..) | Expr::Placeholder(_) => Volatility::Volatile,
        _ => Volatility::Immutable,
    }
}

/// Whether the expressions of the plan node `place` are known to be of type `text`, `varchar` or `char`.
fn are_texts(exprs: &[Expr], place: &LogicalPlan) -> bool {
    let schema = merge_schema(&place.inputs());
    let type_of = |expr: &Expr| SqlType::of_field(&expr.to_field(&schema).ok()?.1);
    exprs.iter().all(|expr| matches!(type_of(expr), Some(SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Bpchar)))
}

/// Builds a generic plan, which is valid for any values of the statement's literals, if that is possible.
async fn opened(
    context: &SessionContext,
    cell: &Arc<ScopeCell>,
    asked: &PlanKey,
    resolved: &LogicalPlan,
    optimized: &LogicalPlan,
) -> Option<OpenPlan> {
    // The stand-ins may happen to exclude the same partitions.
    let has_excluded =
        |node: &LogicalPlan| matches!(node, LogicalPlan::TableScan(scan) if table_of(scan).is_some_and(|table| table.has_excluded_others));
    if contains_node(resolved, |node| Ok(has_excluded(node))).ok()? {
        return None;
    }
    let (statement, others) = open::stand_in(asked)?;
    // A stand-in may cause an error where the literal did not. There is no generic plan then.
    let stand_in = query::plan(context, cell, statement).await.ok()?;
    open::opened(context, asked, (stand_in.plan, &others), resolved, optimized)
}

#[cfg(test)]
mod tests {
    use quire_binder::Type;
    use quire_binder::tree::{Body, Expr, Query};

    use super::{cacheable_bytes, is_about};

    #[test]
    fn tables_may_grow_before_their_joins_are_ordered_anew() {
        assert!(is_about(0, 0) && is_about(900, 0) && is_about(0, 900));
        assert!(is_about(2_000_000, 1_000_000) && is_about(1_000_000, 2_000_000));
        assert!(!is_about(2_002_000, 1_000_000) && !is_about(1001, 0) && !is_about(1_000_000, 2_002_000));
    }

    #[test]
    fn what_is_kept_is_of_bounded_size() {
        let bytes = |count: usize, length: usize| {
            let row = vec![Expr::text(&"x".repeat(length), Type::TEXT); count];
            cacheable_bytes(&Query::new(Body::Values(vec![row]), vec![]))
        };
        assert!(bytes(3, 1).is_some_and(|bytes| bytes < 10_000));
        assert!(bytes(1, 100_000).is_some_and(|bytes| bytes > 100_000));
        assert_eq!((bytes(1, 200_000), bytes(2000, 1)), (None, None));
    }
}
