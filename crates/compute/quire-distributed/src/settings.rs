//! The session settings that are sent with a task.

use datafusion::common::{Result, internal_datafusion_err};
use datafusion::config::{ConfigOptions, ExtensionOptions};
use datafusion::execution::TaskContext;
use http::HeaderValue;
use quire_functions::functions::{SessionStyle, StartTimes};
use quire_operators::database_memory::DatabaseMemory;
use quire_optimizer::OptimizerOptions;
use quire_values::Style;
use serde::{Deserialize, Serialize};

use crate::calls::PARTITIONS_MAX;

/// The largest allowed `quire.batch_rows`.
const BATCH_ROWS_MAX: usize = 8192;

#[derive(Serialize, Deserialize)]
pub(crate) struct Settings {
    time_zone: Option<String>,
    style: Style,
    /// The transaction's start time, from which `'now'` and `'today'` are parsed.
    began: Option<i64>,
    batch_rows: usize,
    partitions: usize,
    rules_off: Vec<String>,
    /// The session's `temp_file_limit`, in bytes.
    temp_file_limit: Option<u64>,
    /// The id of the session's database and its `quire.memory_limit` in bytes, if it has one.
    memory_limit: Option<(u32, u64)>,
}

/// The limits under which the tasks of another node's query run.
pub(crate) struct TaskLimits {
    pub(crate) temp_file_bytes: Option<u64>,
    /// The id of the query's database, and the bytes that its queries may hold on this node.
    pub(crate) memory: Option<(u32, u64)>,
}

impl Settings {
    pub(crate) fn header(context: &TaskContext) -> Result<HeaderValue> {
        let options = context.session_config().options();
        let rules = options.extensions.get::<OptimizerOptions>().map(OptimizerOptions::entries).unwrap_or_default();
        let memory = context.session_config().get_extension::<DatabaseMemory>();
        let settings = Settings {
            time_zone: options.execution.time_zone.clone(),
            style: options.extensions.get::<SessionStyle>().map(|style| style.0).unwrap_or_default(),
            began: options.extensions.get::<StartTimes>().map(StartTimes::transaction),
            batch_rows: options.execution.batch_size.get(),
            partitions: options.execution.target_partitions,
            rules_off: rules.into_iter().filter(|rule| rule.value.as_deref() == Some("false")).map(|rule| rule.key).collect(),
            temp_file_limit: Some(context.runtime_env().disk_manager.max_temp_directory_size()).filter(|bytes| *bytes < u64::MAX),
            memory_limit: memory.and_then(|memory| Some((memory.database.0, memory.limit()? as u64))),
        };
        let text = serde_json::to_vec(&settings).expect("settings are plain data");
        HeaderValue::from_bytes(&text).map_err(|error| internal_datafusion_err!("settings cannot be sent: {error}"))
    }

    /// Applies the settings in a request header to a task's options. Returns the limits that its runtime must enforce.
    pub(crate) fn apply(header: Option<&HeaderValue>, options: &mut ConfigOptions) -> Result<TaskLimits> {
        let settings = serde_json::from_slice(header.map_or(&[][..], HeaderValue::as_bytes));
        let Settings { time_zone, style, began, batch_rows, partitions, rules_off, temp_file_limit, memory_limit } =
            settings.map_err(|error| internal_datafusion_err!("a task's settings are malformed: {error}"))?;
        if batch_rows > BATCH_ROWS_MAX || !(1..=PARTITIONS_MAX).contains(&partitions) {
            return Err(internal_datafusion_err!("a task's settings are out of range"));
        }
        let (moments, mut rules) = (StartTimes::default(), OptimizerOptions::default());
        began.into_iter().for_each(|began| moments.begin_transaction(began));
        rules_off.iter().try_for_each(|rule| ExtensionOptions::set(&mut rules, rule, "false"))?;
        options.execution.time_zone = time_zone;
        options.execution.batch_size = datafusion::config::ConfigNonZeroUsize::try_new(batch_rows)?;
        options.execution.target_partitions = partitions;
        options.extensions.insert(SessionStyle(style));
        options.extensions.insert(moments);
        options.extensions.insert(rules);
        Ok(TaskLimits { temp_file_bytes: temp_file_limit, memory: memory_limit })
    }
}
