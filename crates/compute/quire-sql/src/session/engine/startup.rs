//! Creates the engine, opens sessions, and configures DataFusion's planner.

use std::sync::Arc;

use datafusion::catalog::Session as PlannerSession;
use datafusion::common::DataFusionError;
use datafusion::execution::context::QueryPlanner;
use datafusion::execution::memory_pool::TrackConsumersPool;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::Optimizer;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_planner::{DefaultPhysicalPlanner, PhysicalPlanner};
use datafusion::prelude::{SessionConfig, SessionContext};
use futures::FutureExt;
use futures::future::BoxFuture;
use quire_cache::{CacheOptions, PageCache};
use quire_client::{Peers, StorageClient};
use quire_distributed::Node;
use quire_error::sqlstate;
use quire_functions::functions::Functions;
use quire_kit::{task, threads};
use quire_lake::Lake;
use quire_node::admission::Admission;
use quire_node::open_sessions::{OpenSession, OpenSessions};
use quire_operators::cancellable_rules::{physical_until_cancelled, propagate_cancellation, until_cancelled};
use quire_operators::database_memory::DatabaseMemories;
use quire_operators::errors::datafusion_error;
use quire_operators::guarded_operators::GuardOperators;
use quire_operators::held_rows::HeldRows;
use quire_operators::spill_limits::with_node_limit;
use quire_operators::wide_rows;
use quire_optimizer::OptimizerOptions;
use quire_passes::{groups_in_one_partition, pipeline};
use quire_settings::options::{EngineOptions, SessionOptions};
use quire_table::aggregations::Aggregations;
use quire_table::document_parts::DocumentParts;
use quire_table::indexes::index_order::IndexOrder;
use quire_table::join_keys::JoinKeys;
use quire_table::page_reader::PageColumns;
use quire_table::samples::ManifestsAndSamples;
use quire_table::scan_exec::{same_scan, scan_in_order};
use quire_types::{RequiredPrivilege, Rights, RightsTarget};

use crate::SqlError;
use crate::base::builtin::DATABASE;
use crate::planner::distributed::task_host::{Cutting, TaskHost, around_cut};
use crate::planner::engine::Engine;
use crate::planner::locks::lock_limits;
use crate::planner::plan_cache::PlanCache;
use crate::session::connection::Session;
use crate::session::engine::memory_pool::Budget;
use crate::session::functions::calls::FunctionSessions;
use crate::transaction::databases::DatabaseViews;
use crate::transaction::old_snapshots::keep_readable;
use crate::transaction::references::References;
use crate::transaction::sequences::Sequences;

/// Creates the SQL engine of a compute node: opens the caches and creates the storage client. Storage need not be reachable yet.
pub(crate) fn create_engine(options: EngineOptions) -> BoxFuture<'static, Result<Arc<Engine>, SqlError>> {
    async move {
        let client = StorageClient::trusting(options.storage.clone(), options.trust.clone());
        task::spawn("follow the storage group", client.follow_members());
        task::spawn("connect for pages", client.connect_for_pages());
        let cache = CacheOptions {
            dir: options.cache_dir.clone(),
            memory_bytes: options.cache_memory_bytes,
            disk_bytes: options.cache_disk_bytes,
            has_scans: true,
            name: "compute",
        };
        // The disk tier runs on the threads that open it, and a lookup by key waits for the disk tier.
        let pages = Arc::new(client.clone());
        let cache = threads::serve("open the page cache", PageCache::open(cache, pages)).await;
        let cache = cache.map_err(|e| SqlError::internal(format!("opening the page cache failed: {e}")))?;
        let cache = cache.map_err(|e| SqlError::new(sqlstate::IO_ERROR, format!("cannot open the page cache: {e}")))?;
        let budget =
            Budget::new(options.memory_limit_bytes as usize, options.cache_memory_bytes as usize, options.target_partitions, cache.clone());
        let consumers_shown = std::num::NonZeroUsize::new(5).expect("five is not zero");
        let pool = TrackConsumersPool::new(budget, consumers_shown);
        let runtime = RuntimeEnvBuilder::new()
            .with_memory_pool(Arc::new(pool))
            .with_max_spill_merge_fan_in(files_merged(&options))
            .with_max_temp_directory_size(u64::MAX)
            .build()
            .map_err(datafusion_error)?;
        let runtime = Arc::new(with_node_limit(&runtime, options.spill_limit_bytes));
        let held_rows = HeldRows::new(&runtime.memory_pool);
        let source = PageColumns::new(cache, client.clone(), held_rows.clone());
        let lake = Lake::new(source.clone());
        propagate_cancellation();
        let functions = Functions::default();
        let template = template(&options, &runtime, &functions);
        let sequences = Arc::new(Sequences::new(client.clone()));
        let target_partitions = options.target_partitions.max(1);
        let plans = Arc::new(PlanCache::new());
        let peers = Arc::new(Peers::new(client.clone(), options.trust.clone(), options.node.clone()));
        let memories = Arc::new(DatabaseMemories::new(runtime.memory_pool.clone()));
        let host = TaskHost::new(source.clone(), lake.clone(), &template);
        let tasks = Node::new(host, peers.clone(), runtime.clone(), &functions, memories.clone());
        let open_sessions = Arc::new(OpenSessions::among(Some(peers.clone())));
        open_sessions.statistics.include_tables(source.clone(), client.clone());
        task::spawn("keep old snapshots", keep_readable(client.clone(), Arc::downgrade(&open_sessions)));
        let holders = Arc::downgrade(&open_sessions);
        client.on_lost_locks(move |lost| {
            holders
                .upgrade()
                .and_then(|sessions| sessions.find(lost.pid))
                .into_iter()
                .for_each(|session| session.lose_locks(lost.are_advisory));
        });
        let engine = Arc::new(Engine {
            client,
            source,
            lake,
            sequences,
            hosts: Arc::default(),
            plans,
            references: References::default(),
            open_sessions,
            peers,
            tasks,
            admission: Arc::new(Admission::new(options.large_queries_max, runtime.memory_pool.clone())),
            memory_limit_bytes: options.memory_limit_bytes,
            sessions_max: options.sessions_max,
            databases: DatabaseViews::default(),
            listeners: Arc::default(),
            target_partitions,
            held_rows,
            runtime,
            memories,
            template,
            functions,
            nested_sessions: Box::new(FunctionSessions),
            closing: quire_kit::Shutdown::new(),
        });
        super::warm_up::warm_up(&engine)?;
        super::index_scopes::register_index_scopes(&engine);
        Ok(engine)
    }
    .boxed()
}

/// Opens a client's session. Fails with 3D000 for an unknown database, and with 28000 for a role that does not exist or may not log in.
pub fn open_session(engine: &Arc<Engine>, options: SessionOptions) -> BoxFuture<'_, Result<Session, SqlError>> {
    async move {
        check_login(engine, &options)?;
        Session::open(engine.clone(), options).await
    }
    .boxed()
}

fn check_login(engine: &Engine, options: &SessionOptions) -> Result<(), SqlError> {
    let refuse = |code, message| Err(SqlError::new(code, message));
    let Some(role) = options.login.as_ref().and_then(|login| login.role.as_ref()) else {
        return refuse(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, format!("role \"{}\" does not exist", options.user));
    };
    if !role.logs_in {
        return refuse(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, format!("role \"{}\" is not permitted to log in", role.name));
    }
    let database = engine.database(&options.database)?;
    // Neither the node's own work nor a spare session takes a place from a client.
    let counts = |session: &Arc<OpenSession>| !session.is_spare() && (options.is_background || !session.is_background);
    let counted = || engine.open_sessions.all().into_iter().filter(counts);
    let is_full = |limit| counted().filter(|session| session.role == Some(role.id)).count() >= limit as usize;
    if !role.superuser && role.connection_limit.is_some_and(is_full) {
        return refuse(sqlstate::TOO_MANY_CONNECTIONS, format!("too many connections for role \"{}\"", role.name));
    }
    let is_full = |limit| counted().filter(|session| session.database == database.name).count() >= limit as usize;
    if !role.superuser && database.connection_limit.is_some_and(is_full) {
        return refuse(sqlstate::TOO_MANY_CONNECTIONS, format!("too many connections for database \"{}\"", database.name));
    }
    let connects = RequiredPrivilege { role: role.id, on: RightsTarget::Database(database.id), any_of: Rights::CONNECT };
    let known = engine.client.known_view();
    if known.is_some_and(|view| view.catalog.access.roles.contains_key(&role.id) && !view.catalog.allows(&connects)) {
        return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied for database \"{}\"", database.name))
            .with_detail("User does not have CONNECT privilege."));
    }
    Ok(())
}

/// Returns how many spill files a sort merges at once. By default DataFusion merges as many as fit in memory, and leaves no room for the
/// other partitions or for the final merge. A file takes four batches, plus one in the merged output: 32 MiB for rows of 800 bytes.
fn files_merged(options: &EngineOptions) -> usize {
    (options.memory_limit_bytes as usize / options.target_partitions.max(1) / (32 << 20)).max(2)
}

fn config(options: &EngineOptions) -> SessionConfig {
    let mut config = SessionConfig::new()
        .with_default_catalog_and_schema(DATABASE, "public")
        .with_create_default_catalog_and_schema(false)
        .with_information_schema(false)
        .with_extension(Arc::<crate::planner::indexes::index_forms::IndexScopes>::default())
        .with_target_partitions(options.target_partitions.max(1));
    let inner = config.options_mut();

    // An exchange that spills (`RepartitionExec`, 55.2) reads its files in turn, and would wait forever at an open file while the batch is
    // in another. So each file is closed after one batch. Sorts and aggregations have their own files.
    inner.execution.max_spill_file_size_bytes = datafusion::config::ConfigNonZeroUsize::try_new(1).expect("1 is not 0");
    // Rows in memory (VALUES, RETURNING, function results) are ordered, so they stay in one partition.
    inner.optimizer.repartition_file_scans = false;
    // A filter pushed from a join to a scan is evaluated there, on every row.
    inner.execution.parquet.pushdown_filters = true;
    // The rule list already contains two passes: see `quire_optimizer::optimizer_rules`.
    inner.optimizer.max_passes = 1;
    // For the output of a UNION, logical and physical plans take their metadata from different inputs.
    inner.execution.skip_physical_aggregate_schema_check = true;
    // A join looks integers up in an array in place of a hash table if the array fits the cache of a core, or has a key in every 16th slot.
    inner.execution.perfect_hash_join_small_build_threshold = 1 << 18;
    inner.execution.perfect_hash_join_min_key_density = 1.0 / 16.0;
    // See `Planner`.
    inner.optimizer.join_reordering = false;
    // That rule confuses a computed column with an input column of the same name, and no table has fields to read early.
    inner.optimizer.enable_leaf_expression_pushdown = false;
    inner.extensions.insert(OptimizerOptions::default());
    config
}

/// The physical planner. It finalizes join keys and chooses each join's build side by Quire's estimates, then delegates to DataFusion.
#[derive(Debug)]
struct Planner;

fn physical_plan<'a>(
    plan: &'a LogicalPlan,
    session: &'a dyn PlannerSession,
) -> BoxFuture<'a, Result<Arc<dyn ExecutionPlan>, DataFusionError>> {
    async move {
        let narrowed = narrowed_for(plan, session)?;
        let session = narrowed.as_deref().map_or(session, |state| state as &dyn PlannerSession);
        let plan = pipeline::after_optimizer(lock_limits::apply(plan.clone())?, session.config_options())?;
        DefaultPhysicalPlanner::with_extension_planners(vec![
            Arc::new(quire_optimizer::OncePlanner),
            Arc::new(quire_optimizer::GuardPlanner),
            Arc::new(crate::planner::locks::lock_rows_exec::LockRowsPlanner),
        ])
        .create_physical_plan(&plan, session)
        .await
    }
    .boxed()
}

/// Returns a copy of the session with a lower batch size, if a plan's [wide rows](wide_rows) need one, or with one partition for its groups.
fn narrowed_for(plan: &LogicalPlan, session: &dyn PlannerSession) -> Result<Option<Box<SessionState>>, DataFusionError> {
    let mut config = wide_rows::config_for(plan, session)?;
    if session.config_options().extensions.get::<Cutting>().is_none() && groups_in_one_partition(plan, session.config())? {
        config = Some(config.unwrap_or_else(|| session.config().clone()).with_target_partitions(1));
    }
    let Some(config) = config else { return Ok(None) };
    let mut state = Box::new(session.as_any().downcast_ref::<SessionState>().expect("every query is planned in a SessionState").clone());
    *state.config_mut() = config;
    Ok(Some(state))
}

impl QueryPlanner for Planner {
    fn create_physical_plan<'s, 'a, 'b, 'f>(
        &'s self,
        plan: &'a LogicalPlan,
        session: &'b dyn PlannerSession,
    ) -> BoxFuture<'f, Result<Arc<dyn ExecutionPlan>, DataFusionError>>
    where
        's: 'f,
        'a: 'f,
        'b: 'f,
    {
        physical_plan(plan, session)
    }
}

/// Returns the physical optimizer rules: DataFusion's and Quire's.
fn physical_rules() -> Vec<Arc<dyn PhysicalOptimizerRule + Send + Sync>> {
    let mut rules = quire_optimizer::physical_rules(Arc::new(same_scan), Arc::new(scan_in_order));
    let place = rules.iter().position(|rule| rule.name() == "OrderedGrouping").expect("it is the first that replaces operators");
    rules.insert(place, Arc::new(DocumentParts));
    rules.insert(0, Arc::new(quire_operators::AsOfSearches));
    rules.push(Arc::new(Aggregations));
    rules.push(Arc::new(IndexOrder));
    rules.push(Arc::new(JoinKeys));
    rules.push(Arc::new(quire_optimizer::Recursion(quire_functions::functions::equal_by)));
    rules.push(Arc::new(GuardOperators));
    physical_until_cancelled(around_cut(rules))
}

/// Builds the DataFusion state that each session clones. The state has no analyzer rules, because lowering has already inserted every cast.
fn template(options: &EngineOptions, runtime: &Arc<RuntimeEnv>, functions: &Functions) -> SessionState {
    let state = SessionStateBuilder::new()
        .with_config(config(options))
        .with_runtime_env(runtime.clone())
        .with_default_features()
        .with_analyzer_rules(vec![])
        .with_expr_planners(vec![])
        .with_optimizer_rules(until_cancelled(quire_optimizer::optimizer_rules(Optimizer::new().rules, Arc::new(ManifestsAndSamples))))
        .with_physical_optimizer_rules(physical_rules())
        .with_query_planner(Arc::new(Planner));
    let context = SessionContext::new_with_state(state.build());
    functions.register(&context);
    context.state()
}
