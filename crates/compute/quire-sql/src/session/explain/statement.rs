//! EXPLAIN: the plan of a query, or of the query behind a statement that changes rows. With ANALYZE the statement runs, changes included.

use std::sync::Arc;

use futures::StreamExt;
use quire_binder::tree;
use quire_distributed::{local_plan, shown_plan};
use quire_error::sqlstate;
use quire_kit::clock;
use quire_operators::errors::datafusion_error;
use quire_syntax::errors::AtSpan;
use sqlparser::ast::{Statement, UtilityOption};

use crate::SqlError;
use crate::base::result::OutputColumn;
use crate::base::wire_type::WireType;
use crate::dml::modifying_ctes::{OutlinePart, changes_rows, heading, outline, run_change, run_table_change};
use crate::dml::partition_routes::Routes;
use crate::dml::response::Response;
use crate::planner::plan_cache::Runnable;
use crate::planner::query;
use crate::program::explain::ExplainedProgram;
use crate::program::prepared_query::Inputs;
use crate::session::connection::Session;
use crate::session::explain::expressions::with_local_timestamps;
use crate::session::explain::format::{ExplainOptions, Figure, Part};
use crate::session::explain::markup::Format;
use crate::session::show::{setting_text, text_column, text_rows};
use crate::transaction::state::Transaction;

const NO_PLAN: &str = "Rows from no table: no plan";

/// Returns the result columns of EXPLAIN with these options.
pub(crate) fn columns(options: Option<&[UtilityOption]>) -> Result<Vec<OutputColumn>, SqlError> {
    let ty = ExplainOptions::of(options.unwrap_or_default())?.format.column_type();
    Ok(vec![OutputColumn { ty: WireType::of(ty), ..text_column("QUERY PLAN") }])
}

impl ExplainOptions {
    /// Parses EXPLAIN's options. Fails with 42601 for an option that PostgreSQL does not have. SETTINGS and WAL have nothing to show.
    fn of(options: &[UtilityOption]) -> Result<ExplainOptions, SqlError> {
        let mut asked = ExplainOptions { costs: true, timing: true, ..ExplainOptions::default() };
        let (mut summary, mut of_a_run) = (None, None);
        for option in options {
            let name = option.name.value.to_lowercase();
            match name.as_str() {
                "analyze" => asked.analyze = switch(option, &name)?,
                "verbose" => asked.verbose = switch(option, &name)?,
                "costs" => asked.costs = switch(option, &name)?,
                "summary" => summary = Some(switch(option, &name)?),
                "format" => asked.format = Format::named(&value(option).unwrap_or_default())?,
                "buffers" => asked.buffers = switch(option, &name)?,
                "settings" => drop(switch(option, &name)?),
                "wal" | "timing" => {
                    let is_on = switch(option, &name)?;
                    asked.timing = if name == "timing" { is_on } else { asked.timing };
                    of_a_run = is_on.then(|| name.to_uppercase()).or(of_a_run);
                }
                "generic_plan" | "memory" | "serialize" => {
                    return Err(SqlError::unsupported(format!("EXPLAIN option {}", name.to_uppercase())).at_span(option.name.span));
                }
                _ => {
                    return Err(
                        SqlError::new(sqlstate::SYNTAX_ERROR, format!("unrecognized EXPLAIN option \"{name}\"")).at_span(option.name.span)
                    );
                }
            }
        }
        match of_a_run {
            Some(option) if !asked.analyze => {
                Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("EXPLAIN option {option} requires ANALYZE")))
            }
            _ => Ok(ExplainOptions { summary: summary.unwrap_or(asked.analyze), ..asked }),
        }
    }
}

fn value(option: &UtilityOption) -> Option<String> {
    option.arg.as_ref().map(setting_text)
}

fn switch(option: &UtilityOption, name: &str) -> Result<bool, SqlError> {
    match value(option).map(|value| value.to_lowercase()).as_deref() {
        None | Some("true" | "on" | "1") => Ok(true),
        Some("false" | "off" | "0") => Ok(false),
        Some(_) => Err(SqlError::new(sqlstate::SYNTAX_ERROR, format!("{name} requires a Boolean value"))),
    }
}

/// Runs `EXPLAIN [ANALYZE] [VERBOSE] statement`.
pub(crate) async fn explain(session: &mut Session, statement: Statement, transaction: &mut Transaction) -> Result<Response, SqlError> {
    let Statement::Explain { analyze, verbose, statement, options, format, .. } = statement else {
        return Err(SqlError::internal("not an EXPLAIN"));
    };
    if let Some(format) = format {
        return Err(SqlError::syntax(format!("syntax error at or near \"{format}\"")).with_hint("Write EXPLAIN (FORMAT …)."));
    }
    let columns = columns(options.as_deref())?;
    let mut asked = ExplainOptions::of(options.as_deref().unwrap_or_default())?;
    asked.summary |= analyze;
    asked.analyze |= analyze;
    asked.verbose |= verbose;
    asked.operators = session.statement.settings.lock().get("quire.explain_operators")? == "on";
    let (mut bound, _) = Box::pin(session.statement.bind_and_admit(&explainable(*statement, &asked)?, transaction)).await?;
    if let Some(routes) = Routes::of(&session.statement.cell, &bound.statement) {
        let catalog = session.statement.cell.catalog();
        let usable = routes.usable(&bound.statement, &routes.reached(&session.statement.cell, &[]), &catalog);
        routes.narrow(&mut bound.statement, &usable, &catalog);
    }
    asked.hides_rows = bound.findings.hides_rows;
    let parts = match asked.analyze && asked.hides_rows {
        true => Box::pin(session.analyze_without_details(bound.statement, &asked, transaction)).await?,
        false => Box::pin(session.explained(bound.statement, &asked, transaction)).await?,
    };
    let time_context = session.statement.statement_time_context();
    let lines: Vec<String> = asked.written(parts).iter().map(|line| with_local_timestamps(line, &time_context)).collect();
    text_rows(columns, vec![lines.iter().map(String::as_str).collect()], "EXPLAIN")
}

/// Returns the query or DML statement that EXPLAIN shows for a statement, such as the query of a DECLARE.
fn explainable(statement: Statement, asked: &ExplainOptions) -> Result<Statement, SqlError> {
    let query = match &statement {
        Statement::Query(_) | Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) | Statement::Merge(_) => {
            return Ok(statement);
        }
        Statement::Declare { stmts, .. } => stmts.first().and_then(|declared| declared.for_query.clone()),
        Statement::CreateTable(create) if !asked.analyze => create.query.clone(),
        _ => None,
    };
    let refusal = || SqlError::unsupported(format!("EXPLAIN {}", statement.to_string().split_whitespace().next().unwrap_or_default()));
    query.map(Statement::Query).ok_or_else(refusal)
}

impl Session {
    /// Runs EXPLAIN ANALYZE for a statement from which rows are hidden. Shows only the plan before execution, and the total rows and time.
    /// Counts of single nodes, the bounds that a join passes to a scan, and plan changes at run time would all reveal hidden rows.
    async fn analyze_without_details(
        &mut self,
        statement: tree::Statement,
        asked: &ExplainOptions,
        transaction: &mut Transaction,
    ) -> Result<Vec<Part>, SqlError> {
        let (began, unrun) = (clock::now(), ExplainOptions { analyze: false, summary: false, ..*asked });
        let mut parts = Box::pin(self.explained(statement.clone(), &unrun, transaction)).await?;
        let planning = began.elapsed();
        let ran = Box::pin(self.explained(statement, asked, transaction)).await?;
        let rows = ran.iter().rev().find_map(Part::rows).ok_or_else(|| SqlError::internal("an analysis has no count of rows"))?;
        let time = began.elapsed() - planning;
        parts.push(Part::Total { rows, time });
        if asked.summary {
            parts.extend([Part::Note("Planning Time", Figure::Time(planning)), Part::Note("Execution Time", Figure::Time(time))]);
        }
        Ok(parts)
    }

    async fn explained(
        &mut self,
        statement: tree::Statement,
        asked: &ExplainOptions,
        transaction: &mut Transaction,
    ) -> Result<Vec<Part>, SqlError> {
        match (changes_rows(&statement), statement) {
            (false, tree::Statement::Query(query)) => Box::pin(self.explained_query(*query, asked, transaction)).await,
            (_, statement) if !asked.analyze => Box::pin(self.explained_changes(statement, asked, transaction)).await,
            (_, tree::Statement::Change(change)) if !change.with.iter().any(|part| changes_rows(&part.statement)) => {
                Box::pin(self.analyzed_change(*change, asked, transaction)).await
            }
            (_, statement) => self.analyzed_within(statement, asked, transaction).await,
        }
    }

    /// Explains a query. If it compiles to run without DataFusion, shows that plan instead of DataFusion's. With ANALYZE the query also
    /// runs.
    async fn explained_query(
        &mut self,
        query: tree::Query,
        asked: &ExplainOptions,
        transaction: &mut Transaction,
    ) -> Result<Vec<Part>, SqlError> {
        let began = clock::now();
        if let Some(program) = ExplainedProgram::of(&self.statement, &query).filter(|_| !asked.operators) {
            let planning = began.elapsed();
            let node = match asked.analyze {
                true => program.run(&mut self.statement, transaction, Inputs::default()).await?.map(|(_, node)| node),
                false => Some(program.nodes(&self.statement)?),
            };
            if let Some(node) = node {
                let mut parts = vec![Part::Program(Box::new(node))];
                parts.extend(asked.summary.then_some(Part::Note("Planning Time", Figure::Time(planning))));
                parts.extend(
                    (asked.summary && asked.analyze).then(|| Part::Note("Execution Time", Figure::Time(began.elapsed() - planning))),
                );
                return Ok(parts);
            }
        }
        self.explained_operators(query, asked).await
    }

    /// Explains a query that DataFusion executes. With ANALYZE the query also runs.
    async fn explained_operators(&mut self, statement: tree::Query, asked: &ExplainOptions) -> Result<Vec<Part>, SqlError> {
        let began = clock::now();
        let Runnable { query: planned, physical, origin } = match asked.verbose && asked.operators {
            // VERBOSE also shows the logical plan before optimization.
            true => Box::pin(query::plan_and_optimize(&self.statement.context, &self.statement.cell, statement)).await?.into(),
            false => Box::pin(self.statement.planned(statement)).await?,
        };
        let (physical, not_distributed) = match Box::pin(self.statement.distributed(&planned, &physical, origin)).await? {
            Ok(distributed) => (distributed, None),
            Err(local) => (physical, local.reason(asked.verbose).map(Part::NotDistributed)),
        };
        let planning = began.elapsed();
        let mut parts = vec![];
        if asked.verbose && asked.operators {
            parts.push(Part::Logical(planned.plan.display_indent_schema().to_string()));
        }
        let planning = asked.summary.then_some(Part::Note("Planning Time", Figure::Time(planning)));
        if !asked.analyze {
            parts.push(Part::Plan { plan: shown_plan(&physical), ran: false });
            parts.extend(not_distributed);
            parts.extend(planning);
            return Ok(parts);
        }
        let began = clock::now();
        let mut rows = query::drive_on_workers(query::run(&self.statement.context, &planned, physical.clone())?);
        let mut count = 0;
        while let Some(batch) = rows.next().await {
            count += batch.map_err(datafusion_error)?.num_rows();
        }
        let execution = began.elapsed();
        let shown = shown_plan(&physical);
        let has_fallen_back = !Arc::ptr_eq(&shown, &physical) && Arc::ptr_eq(&shown, local_plan(&physical));
        parts.push(Part::Plan { plan: shown, ran: true });
        parts.extend(not_distributed.or(has_fallen_back.then(|| Part::NotDistributed("a node was lost, or ran out of memory".into()))));
        parts.push(Part::Note("Rows", Figure::Count(count as u64)));
        parts.extend(planning);
        parts.extend(asked.summary.then_some(Part::Note("Execution Time", Figure::Time(execution))));
        Ok(parts)
    }

    /// Explains the DML operations of a statement without running them, by showing the queries that find their rows.
    async fn explained_changes(
        &mut self,
        statement: tree::Statement,
        asked: &ExplainOptions,
        transaction: &mut Transaction,
    ) -> Result<Vec<Part>, SqlError> {
        let mut parts = vec![];
        for OutlinePart { change, query } in outline(&self.statement, statement)? {
            let below = match query {
                Some(query) => self.explained_query(query, asked, transaction).await?,
                None => vec![Part::Remark("Result")],
            };
            match change {
                Some((operation, table)) => parts.push(Part::Change { operation, table, rows: None, below }),
                None => parts.extend(below),
            }
        }
        Ok(parts)
    }

    /// Runs a DML statement for EXPLAIN ANALYZE, and returns its plan and row count.
    async fn analyzed_change(
        &mut self,
        change: tree::Change,
        asked: &ExplainOptions,
        transaction: &mut Transaction,
    ) -> Result<Vec<Part>, SqlError> {
        let began = clock::now();
        let (operation, table) = heading(&change);
        (self.statement.work.plan, self.statement.work.analyzed) = (None, Some(vec![]));
        let written = run_table_change(&mut self.statement, change, transaction).await;
        let below = vec![self.plan_that_ran()];
        let mut parts = vec![Part::Change { operation, table, rows: Some(written?.count), below }];
        parts.extend(asked.summary.then(|| Part::Note("Execution Time", Figure::Time(began.elapsed()))));
        Ok(parts)
    }

    fn plan_that_ran(&mut self) -> Part {
        let work = &mut self.statement.work;
        match (&work.plan, work.analyzed.take().and_then(|mut nodes| nodes.pop())) {
            (Some(plan), _) => Part::Plan { plan: shown_plan(plan), ran: true },
            (None, Some(node)) => Part::Program(Box::new(node)),
            (None, None) => Part::Remark(NO_PLAN),
        }
    }

    async fn analyzed_within(
        &mut self,
        statement: tree::Statement,
        asked: &ExplainOptions,
        transaction: &mut Transaction,
    ) -> Result<Vec<Part>, SqlError> {
        let began = clock::now();
        (self.statement.work.plan, self.statement.work.analyzed) = (None, Some(vec![]));
        let response =
            Box::pin(run_change(&mut self.statement, statement, transaction)).await.inspect_err(|_| self.statement.work.analyzed = None)?;
        let mut count = if let Response::Values(result) = &response { result.rows.len() } else { 0 };
        if let Response::Rows(mut rows) = response {
            while let Some(batch) = rows.stream.next().await {
                count += batch?.num_rows();
            }
        }
        let mut parts = vec![self.plan_that_ran(), Part::Note("Rows", Figure::Count(count as u64))];
        parts.extend(asked.summary.then(|| Part::Note("Execution Time", Figure::Time(began.elapsed()))));
        Ok(parts)
    }
}
