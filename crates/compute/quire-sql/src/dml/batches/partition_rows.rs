//! Routes new rows to partitions, and checks rows against partition bounds.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray, UInt32Array};
use arrow::compute::{cast, take_record_batch};
use arrow::record_batch::RecordBatch;
use datafusion::physical_expr::PhysicalExpr;
use quire_binder::Clause;
use quire_error::{quoted, sqlstate};
use quire_operators::errors::datafusion_error;
use quire_table::partitions::{Partitions, part_type};
use quire_types::{Catalog, KeyPart, SqlType, TableDef, TableId};
use quire_values::TimeContext;

use crate::SqlError;
use crate::dml::generated_columns::{stored_columns, stored_expression};
use crate::dml::triggers::firing::has_triggers;
use crate::lower::definitions::compile_stored;
use crate::planner::statement_context::StatementContext;

/// Computes the partition key of rows, from columns and compiled expressions.
pub(crate) struct PartitionKeyEvaluator(Vec<(Source, SqlType)>);

enum Source {
    Column(usize),
    Expression(Arc<dyn PhysicalExpr>),
}

/// The constraint that rows belong to one particular partition of a partitioned table.
pub(crate) struct PartitionConstraint {
    partitions: Arc<Partitions>,
    key: PartitionKeyEvaluator,
    partition: TableId,
}

/// The input rows that were routed to one leaf partition.
pub(crate) struct RoutedRows {
    pub(crate) table: Arc<TableDef>,
    /// The routed rows, in the partition's column order.
    pub(crate) rows: RecordBatch,
    /// The positions of the routed rows in the input batch.
    pub(crate) places: UInt32Array,
}

impl PartitionKeyEvaluator {
    pub(crate) fn of(&self, rows: &RecordBatch) -> Result<Vec<ArrayRef>, SqlError> {
        let part = |(source, ty): &(Source, SqlType)| match source {
            Source::Column(position) => Ok(rows.column(*position).clone()),
            Source::Expression(expr) => {
                let value = expr.evaluate(rows).and_then(|value| value.into_array(rows.num_rows())).map_err(datafusion_error)?;
                cast(&value, &ty.arrow()).map_err(arrow_error)
            }
        };
        self.0.iter().map(part).collect()
    }
}

impl PartitionConstraint {
    /// Returns for each row whether it belongs to the partition.
    pub(crate) fn fits(&self, rows: &RecordBatch) -> Result<BooleanArray, SqlError> {
        let found = self.partitions.find(&self.key.of(rows)?)?;
        Ok(found.into_iter().map(|found| Some(found == Some(self.partition))).collect())
    }
}

/// Converts rows of table `from` to the column order of table `to`, matching columns by name.
pub(crate) fn as_rows_of(rows: &RecordBatch, from: &TableDef, to: &TableDef) -> Result<RecordBatch, SqlError> {
    let column = |name: &str| {
        let position = from.column_index(name);
        position.map(|position| rows.column(position).clone()).ok_or_else(|| missing(name, from))
    };
    let columns = to.columns.iter().map(|wanted| column(&wanted.name)).collect::<Result<Vec<_>, _>>()?;
    RecordBatch::try_new(to.arrow_schema_nullable(), columns).map_err(arrow_error)
}

fn missing(column: &str, table: &TableDef) -> SqlError {
    SqlError::internal(format!("column \"{column}\" is not in table \"{}\"", table.name))
}

fn arrow_error(error: arrow::error::ArrowError) -> SqlError {
    SqlError::internal(format!("cannot spread rows over partitions: {error}"))
}

/// Compiles the partition key of `table` for rows in the layout of `of`, which is the table itself or one of its partitions.
pub(crate) fn compile_partition_key(cx: &StatementContext, table: &TableDef, of: &TableDef) -> Result<PartitionKeyEvaluator, SqlError> {
    let Some(key) = &table.inheritance.key else { return Ok(PartitionKeyEvaluator(vec![])) };
    let source = |part: &KeyPart| match part {
        KeyPart::Column(id) => {
            let name = table.column(*id).map_or("", |column| column.name.as_str());
            of.column_index(name).map(Source::Column).ok_or_else(|| missing(name, of))
        }
        KeyPart::Expression { sql, .. } => {
            compile_stored(&cx.context.state_ref().read(), &cx.cell, of, sql, Clause::PartitionKey).map(Source::Expression)
        }
    };
    let parts = key.parts.iter().map(|part| Ok((source(&part.part)?, part_type(table, &part.part))));
    parts.collect::<Result<_, SqlError>>().map(PartitionKeyEvaluator)
}

/// Returns the partition constraints that a table's rows must satisfy, one for each partitioned ancestor.
pub(crate) fn partition_constraints(
    cx: &StatementContext,
    table: &TableDef,
    catalog: &Catalog,
) -> Result<Vec<PartitionConstraint>, SqlError> {
    let (mut places, mut child) = (vec![], None::<Arc<TableDef>>);
    loop {
        let at = child.as_deref().unwrap_or(table);
        let Some(parent) = catalog.parents(at).next().cloned().filter(|_| at.is_partition()) else { return Ok(places) };
        let partitions = cx.engine.source.partitions.of(&parent, catalog)?;
        places.push(PartitionConstraint { partitions, key: compile_partition_key(cx, &parent, table)?, partition: at.id });
        child = Some(parent);
    }
}

/// Whether a generated column of a partition may get other values than its parent computes: its expression differs, or may read `tableoid`.
fn generates_other_values(partition: &TableDef, parent: &TableDef) -> bool {
    partition.columns.iter().any(|column| {
        let above = || parent.column_index(&column.name).and_then(|at| stored_expression(&parent.columns[at]));
        stored_expression(column).is_some_and(|sql| above() != Some(sql) || sql.contains("tableoid"))
    })
}

/// Routes rows of a partitioned table to its leaf partitions. Fails with 23514 for a row that fits no partition.
pub(crate) fn route_to_partitions(
    cx: &StatementContext,
    table: &Arc<TableDef>,
    rows: &RecordBatch,
    catalog: &Catalog,
) -> Result<Vec<RoutedRows>, SqlError> {
    let partitions = cx.engine.source.partitions.of(table, catalog)?;
    let keys = compile_partition_key(cx, table, table)?.of(rows)?;
    let mut found: Vec<(TableId, Vec<u32>)> = vec![];
    let mut known: HashMap<TableId, usize> = HashMap::new();
    let mut place = 0;
    for (row, partition) in partitions.find(&keys)?.into_iter().enumerate() {
        let partition = partition.ok_or_else(|| no_partition(table, &keys, row, &cx.statement_time_context()))?;
        // Consecutive rows often have one partition.
        if found.get(place).is_none_or(|(last, _)| *last != partition) {
            place = *known.entry(partition).or_insert(found.len());
        }
        if place == found.len() {
            found.push((partition, vec![]));
        }
        found[place].1.push(row as u32);
    }
    let mut spread = vec![];
    for (id, places) in found {
        let gone = || SqlError::internal("a partition is gone");
        let partition = catalog.tables.get(&id).ok_or_else(gone)?;
        let places = UInt32Array::from(places);
        let own = take_record_batch(rows, &places).map_err(arrow_error)?;
        let mut own = as_rows_of(&own, table, partition)?;
        // With triggers, the partition's own change computes the columns after them.
        if generates_other_values(partition, table) && !has_triggers(partition, catalog) {
            own = stored_columns(cx, partition)?.fill(own)?;
        }
        if !partition.is_partitioned() {
            spread.push(RoutedRows { table: partition.clone(), rows: own, places });
            continue;
        }
        for below in route_to_partitions(cx, partition, &own, catalog)? {
            let places = below.places.values().iter().map(|place| places.value(*place as usize)).collect();
            spread.push(RoutedRows { places, ..below });
        }
    }
    Ok(spread)
}

/// Builds the error 23514 for a row whose key fits no partition.
fn no_partition(table: &TableDef, keys: &[ArrayRef], row: usize, time_context: &TimeContext<'_>) -> SqlError {
    let parts = table.inheritance.key.iter().flat_map(|key| &key.parts);
    let (mut names, mut shown) = (vec![], vec![]);
    for (part, values) in parts.zip(keys) {
        names.push(match &part.part {
            KeyPart::Column(id) => quoted(table.column(*id).map_or("", |column| &column.name)).to_string(),
            KeyPart::Expression { sql, .. } => sql.clone(),
        });
        shown.push(match values.is_null(row) {
            true => "null".to_string(),
            false => quire_values::shown_text(values, row, part_type(table, &part.part), time_context),
        });
    }
    let detail = format!("Partition key of the failing row contains ({}) = ({}).", names.join(", "), shown.join(", "));
    SqlError::new(sqlstate::CHECK_VIOLATION, format!("no partition of relation \"{}\" found for row", table.name))
        .with_detail(detail)
        .on_table(table)
}
