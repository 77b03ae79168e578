//! Switches off what would run in a copy although no role has asked for it there: refreshes, jobs, and the code of dropped roles.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BooleanArray, RecordBatch};
use quire_binder::builtins::functions_named;
use quire_error::{Notice, sqlstate};
use quire_table::indexes::unique_key::arrow_error;
use quire_types::json::sql_json::JsonFunction;
use quire_types::{Catalog, ConstraintDef, ConstraintKind, FunctionDef, Generated, ReferentialAction, RightsTarget, TableDef, TableId};

use crate::SqlError;
use crate::base::builtin::{MODDATETIME, PG_CRON};
use crate::ddl::views::stopped_refresh;
use crate::names::user_calls;
use crate::planner::statement_context::StatementContext;

/// The marks by which stored SQL names a function, or a type that may have checks.
const CODE_MARKS: [&str; 3] = [user_calls::PREFIX, "domain:", "composite:"];

fn warn(cx: &StatementContext, message: String, hint: Option<String>) {
    cx.settings.lock().queue_notice(Notice { severity: "WARNING", code: sqlstate::WARNING, message, detail: None, hint });
}

/// Removes the option `refresh_every` from the materialized views of a copy.
pub(super) fn stop_refreshes(cx: &StatementContext, objects: &mut Catalog) {
    for query in objects.views.clone().values() {
        if let Some(view) = stopped_refresh(cx, query, objects) {
            objects.views.insert(query.id, Arc::new(view));
        }
    }
}

/// Makes the jobs inactive in the rows that are copied into the table `cron.job`.
pub(super) struct CopiedJobs {
    /// The index of the column `active`.
    column: usize,
    stopped: usize,
}

impl CopiedJobs {
    /// Returns `None` unless the table is the one from which a scheduler reads its jobs.
    pub(super) fn of(table: &TableDef, catalog: &Catalog) -> Option<CopiedJobs> {
        if table.name != "job" || !catalog.extensions.iter().any(|((_, name), def)| name == PG_CRON && def.schema == table.schema) {
            return None;
        }
        Some(CopiedJobs { column: table.column_index("active")?, stopped: 0 })
    }

    pub(super) fn stop(&mut self, rows: &mut RecordBatch) -> Result<(), SqlError> {
        let Some(active) = rows.column(self.column).as_boolean_opt() else { return Ok(()) };
        self.stopped += active.true_count();
        let mut columns: Vec<ArrayRef> = rows.columns().to_vec();
        columns[self.column] = Arc::new(BooleanArray::from(vec![false; rows.num_rows()]));
        *rows = RecordBatch::try_new(rows.schema(), columns).map_err(arrow_error)?;
        Ok(())
    }

    pub(super) fn warn(&self, cx: &StatementContext) {
        if self.stopped > 0 {
            let message = format!("the jobs of pg_cron are now inactive (active before: {})", self.stopped);
            warn(cx, message, Some("Start a job with cron.alter_job(jobid, active := true).".into()));
        }
    }
}

/// Whether a table of the earlier catalog `then` has been dropped together with its owner. Its copy belongs to a superuser.
pub(super) fn is_orphan(table: TableId, then: &Catalog, now: &Catalog) -> bool {
    !now.tables.contains_key(&table) && !now.access.roles.contains_key(&then.owner_of(RightsTarget::Relation(table)))
}

/// Returns the copy of a dropped role's function. The copy belongs to a superuser, so it must neither lend its owner's privileges nor take
/// the calls of a built-in function, which yields to the functions of trusted owners.
pub(super) fn disarmed_function(cx: &StatementContext, function: &FunctionDef, objects: &Catalog) -> FunctionDef {
    let mut copy = FunctionDef { security_definer: false, ..function.clone() };
    if function.security_definer {
        warn(cx, format!("function {} becomes SECURITY INVOKER, because its owner has been dropped", function.name), None);
    }
    if names_yielding_builtin(&function.name, objects) {
        copy.name = format!("{}_{}", function.name, function.id.0);
        warn(cx, format!("function {} is renamed to {}, because its owner has been dropped", function.name, copy.name), None);
    }
    copy
}

/// Whether a built-in function of this name yields to a user's function only if the caller trusts that function's owner.
fn names_yielding_builtin(name: &str, objects: &Catalog) -> bool {
    let is_created = |extension: &str| objects.extension(extension).is_some();
    functions_named(name).iter().any(|builtin| builtin.oid == 0 && !builtin.always_yields && builtin.extension.is_none_or(is_created))
        || JsonFunction::named(name).is_some()
        || name == MODDATETIME && is_created(MODDATETIME)
}

/// Removes from a dropped role's table what would run as the new owner: the actions of foreign keys, and the indexes, checks and generated
/// columns that call users' code.
pub(super) fn disarm_table(cx: &StatementContext, table: &mut TableDef) {
    let indexes_code = |index: &mut ConstraintDef| index.kind.index_form().is_some_and(|form| form.texts().any(calls_code));
    for index in table.constraints.extract_if(.., indexes_code) {
        warn(cx, format!("index \"{}\" is not restored, because the owner of its table has been dropped", index.name), None);
    }
    for constraint in &mut table.constraints {
        if !constraint.not_enforced && matches!(&constraint.kind, ConstraintKind::Check(sql) if calls_code(sql)) {
            constraint.not_enforced = true;
            constraint.not_valid = true;
            warn(cx, format!("check \"{}\" becomes NOT ENFORCED, because the owner of its table has been dropped", constraint.name), None);
        }
        disarm_foreign_key(cx, constraint);
    }
    for column in &mut table.columns {
        if column.generated.take_if(|generated| matches!(generated, Generated::Stored(sql) if calls_code(sql))).is_some() {
            column.is_virtual = false;
            warn(cx, format!("column \"{}\" is no longer generated, because the owner of its table has been dropped", column.name), None);
        }
    }
}

fn calls_code(sql: &str) -> bool {
    CODE_MARKS.iter().any(|mark| sql.contains(mark))
}

/// Turns the materialized views of dropped roles into tables, if a refresh would run users' code or other views as the new owner.
pub(super) fn disarm_views(cx: &StatementContext, objects: &mut Catalog, then: &Catalog, now: &Catalog) {
    for query in objects.views.clone().values() {
        let Some(table) = query.rows_in().and_then(|id| then.tables.get(&id)) else { continue };
        let reads_view = query.reads.iter().any(|read| then.views.contains_key(&read.id));
        if is_orphan(table.id, then, now) && (reads_view || calls_code(&query.sql)) {
            warn(cx, format!("materialized view \"{}\" becomes a table, because its owner has been dropped", table.name), None);
            objects.views.remove(&query.id);
        }
    }
}

/// Replaces the actions of a foreign key that change rows by NO ACTION.
pub(super) fn disarm_foreign_key(cx: &StatementContext, key: &mut ConstraintDef) {
    let ConstraintKind::ForeignKey { on_delete, on_update, .. } = &mut key.kind else { return };
    for action in [on_delete, on_update] {
        if !matches!(action, ReferentialAction::NoAction | ReferentialAction::Restrict) {
            *action = ReferentialAction::NoAction;
            warn(cx, format!("foreign key \"{}\" gets NO ACTION, because the owner of its table has been dropped", key.name), None);
        }
    }
    key.set_on_delete.clear();
}
