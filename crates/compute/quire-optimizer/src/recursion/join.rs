//! A join of a recursive term's rows with a table that no step changes.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BooleanArray, UInt32Array, new_null_array};
use arrow::compute::{filter, filter_record_batch, take};
use arrow::datatypes::{Schema, SchemaRef, UInt32Type};
use arrow::record_batch::RecordBatch;
use arrow::row::Rows;
use datafusion::common::{JoinSide, JoinType, NullEquality, Result, internal_err};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::utils::{ColumnIndex, JoinFilter, build_join_schema};
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};

use super::lookup::Lookup;
use super::rows::{Node, passed, truths};
use super::steps::BATCH_ROWS;
use super::table::{Columns, NONE, Table, values};
use super::{reads_steps, with_rows};

pub(super) struct Join {
    pub(super) input: Box<Node>,
    /// The probe batches of a join that were read ahead to collect their join keys.
    ahead: VecDeque<RecordBatch>,
    /// The plan that produces the table that a recursive term joins with its work table.
    kept: Arc<dyn ExecutionPlan>,
    pub(super) table: Option<Table>,
    /// The state for fetching only the rows of a joined table that one iteration of a recursive query needs, until the whole table is read.
    lookup: Option<Lookup>,
    keys_of_input: Vec<Arc<dyn PhysicalExpr>>,
    keys: Columns,
    filter: Option<JoinFilter>,
    kind: Kind,
    /// The side of the join that the recursive input is on.
    side: JoinSide,
    columns: Vec<ColumnIndex>,
    schema: SchemaRef,
    open: Option<ProbeBatch>,
}

/// The type of a join in a recursive term, from the point of view of its recursive input.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// An inner join: each probe row is returned with each matching row of the joined table.
    Inner,
    /// An outer join: each probe row is returned with each matching row of the joined table, or with NULLs if none matches.
    Outer,
    /// A semi join: each probe row that has a match is returned once.
    Semi,
    /// An anti join: each probe row that has no match is returned.
    Anti,
}

impl Kind {
    fn of(join_type: JoinType, side: JoinSide) -> Option<Kind> {
        match (join_type, side) {
            (JoinType::Inner, _) => Some(Kind::Inner),
            (JoinType::Left, JoinSide::Left) | (JoinType::Right, JoinSide::Right) => Some(Kind::Outer),
            (JoinType::LeftSemi, JoinSide::Left) | (JoinType::RightSemi, JoinSide::Right) => Some(Kind::Semi),
            (JoinType::LeftAnti, JoinSide::Left) | (JoinType::RightAnti, JoinSide::Right) => Some(Kind::Anti),
            _ => None,
        }
    }
}

/// A batch that a join is probing against its hash table, with the progress so far.
struct ProbeBatch {
    batch: RecordBatch,
    keys: Option<Rows>,
    /// For each probe row of a join, the next row of the joined table to compare it with.
    next: Vec<u32>,
    row: usize,
    met: Vec<bool>,
}

impl Join {
    pub(super) fn of(plan: &Arc<dyn ExecutionPlan>, name: &str, rows: &Schema) -> Result<Option<Join>> {
        let (left, right, join_type, filter, projection) = if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
            (join.left(), join.right(), *join.join_type(), join.filter(), join.projection.clone())
        } else if let Some(join) = plan.downcast_ref::<NestedLoopJoinExec>() {
            (join.left(), join.right(), *join.join_type(), join.filter(), join.projection().clone())
        } else if let Some(join) = plan.downcast_ref::<CrossJoinExec>() {
            (join.left(), join.right(), JoinType::Inner, None, None)
        } else {
            return Ok(None);
        };
        let (side, input, mut kept) = match (reads_steps(left, name), reads_steps(right, name)) {
            (true, false) => (JoinSide::Left, left, right),
            (false, true) => (JoinSide::Right, right, left),
            _ => return Ok(None),
        };
        let hashed = plan.downcast_ref::<HashJoinExec>();
        let (Some(kind), false) = (Kind::of(join_type, side), hashed.is_some_and(|join| join.null_aware)) else { return Ok(None) };
        let input_schema = input.schema();
        let Some(input) = Node::of(input, name, rows)? else { return Ok(None) };
        while let Some(below) = passed(kept) {
            kept = below;
        }
        let on = hashed.into_iter().flat_map(|join| join.on()).cloned();
        let on: Vec<_> = on.map(|(left, right)| if side == JoinSide::Left { (left, right) } else { (right, left) }).collect();
        for (of_input, of_table) in &on {
            if of_input.data_type(&input_schema)? != of_table.data_type(&kept.schema())? {
                return Ok(None);
            }
        }
        let lookup = Lookup::of(kept, &on)?;
        let (keys_of_input, of_table) = on.into_iter().unzip();
        let (_, mut columns) = build_join_schema(&left.schema(), &right.schema(), &join_type);
        if let Some(projection) = projection {
            columns = projection.iter().map(|column| columns[*column].clone()).collect();
        }
        Ok(Some(Join {
            input: Box::new(input),
            ahead: VecDeque::new(),
            kept: kept.clone(),
            table: None,
            lookup,
            keys_of_input,
            keys: Columns { of_table, nulls: hashed.map_or(NullEquality::NullEqualsNothing, HashJoinExec::null_equality) },
            filter: filter.cloned(),
            kind,
            side,
            columns,
            schema: plan.schema(),
            open: None,
        }))
    }

    /// Drops the joined table's rows if they were fetched for only one iteration of the recursive query.
    pub(super) fn forget_rows(&mut self) {
        if self.lookup.is_some() {
            self.table = None;
        }
    }

    /// Reads the table that a recursive term joins, or only the rows that the current iteration needs. The tables of the joins below must
    /// already be read.
    pub(super) async fn read_table(&mut self, rows: &mut VecDeque<RecordBatch>, context: &Arc<TaskContext>) -> Result<()> {
        if let Some(mut lookup) = self.lookup.take() {
            while let Some(batch) = self.input.next(rows)? {
                self.ahead.push_back(batch);
            }
            if let Some(plan) = lookup.plan(self.ahead.make_contiguous(), context.session_config().options())? {
                self.table = Some(Table::read(plan.clone(), &self.keys, context).await?);
                lookup.count(&plan);
                self.lookup = Some(lookup);
                return Ok(());
            }
        }
        self.table = Some(Table::read(self.kept.clone(), &self.keys, context).await?);
        Ok(())
    }

    pub(super) fn next(&mut self, rows: &mut VecDeque<RecordBatch>) -> Result<Option<RecordBatch>> {
        let Some(table) = &self.table else { return internal_err!("a recursive query's table is read before its steps") };
        if self.open.is_none() {
            let ahead = self.ahead.pop_front();
            let Some(batch) = ahead.map_or_else(|| self.input.next(rows), |batch| Ok(Some(batch)))? else { return Ok(None) };
            let (keys, next) = match &table.keys {
                Some(keys) => {
                    let (sought, next) = keys.sought(&values(self.keys_of_input.iter(), &batch)?)?;
                    (Some(sought), next)
                }
                None => (None, vec![if table.rows.num_rows() == 0 { NONE } else { 0 }; batch.num_rows()]),
            };
            self.open = Some(ProbeBatch { met: vec![false; batch.num_rows()], batch, keys, next, row: 0 });
        }
        let Some(open) = &mut self.open else { return internal_err!("a batch was opened") };
        let (of_input, of_table) = open.pairs(table, self.filter.is_none() && matches!(self.kind, Kind::Semi | Kind::Anti));
        let (of_input, of_table) = self.filtered(of_input, of_table)?;
        let (Some(open), Some(table)) = (&mut self.open, &self.table) else { return internal_err!("a batch was opened") };
        if self.kind != Kind::Inner {
            of_input.values().iter().for_each(|row| open.met[*row as usize] = true);
        }
        let is_done = open.row == open.batch.num_rows();
        let pairs = match self.kind {
            Kind::Inner | Kind::Outer => {
                Some(selected(&self.schema, &self.columns, self.side, (&open.batch, &of_input), (&table.rows, &of_table))?)
            }
            Kind::Semi | Kind::Anti => None,
        };
        if !is_done {
            return Ok(Some(pairs.unwrap_or_else(|| RecordBatch::new_empty(self.schema.clone()))));
        }
        let Some(open) = self.open.take() else { return internal_err!("a batch was opened") };
        let Some(pairs) = pairs else {
            let wanted: BooleanArray = open.met.iter().map(|met| Some(*met == (self.kind == Kind::Semi))).collect();
            let kept = filter_record_batch(&open.batch, &wanted)?;
            let columns = self.columns.iter().map(|column| kept.column(column.index).clone()).collect();
            return with_rows(&self.schema, columns, kept.num_rows()).map(Some);
        };
        if self.kind == Kind::Inner || open.met.iter().all(|met| *met) {
            return Ok(Some(pairs));
        }
        let alone = UInt32Array::from_iter_values((0..).zip(&open.met).filter(|(_, met)| !**met).map(|(row, _)| row));
        let none = UInt32Array::new_null(alone.len());
        let alone = selected(&self.schema, &self.columns, self.side, (&open.batch, &alone), (&table.rows, &none))?;
        Ok(Some(arrow::compute::concat_batches(&self.schema, [&pairs, &alone])?))
    }

    /// Returns the row pairs that satisfy the join's filter.
    fn filtered(&self, of_input: UInt32Array, of_table: UInt32Array) -> Result<(UInt32Array, UInt32Array)> {
        let (Some(condition), Some(open), Some(table)) = (&self.filter, &self.open, &self.table) else { return Ok((of_input, of_table)) };
        if of_input.is_empty() {
            return Ok((of_input, of_table));
        }
        let (schema, columns) = (condition.schema(), condition.column_indices());
        let pairs = selected(schema, columns, self.side, (&open.batch, &of_input), (&table.rows, &of_table))?;
        let true_for = truths(condition.expression(), &pairs)?;
        let kept = |numbers: &UInt32Array| -> Result<UInt32Array> { Ok(filter(numbers, &true_for)?.as_primitive::<UInt32Type>().clone()) };
        Ok((kept(&of_input)?, kept(&of_table)?))
    }
}

impl ProbeBatch {
    /// Finds a join's next matching pairs of rows, as row numbers in the probe batch and in the joined table.
    fn pairs(&mut self, table: &Table, once: bool) -> (UInt32Array, UInt32Array) {
        let (mut of_input, mut of_table) = (vec![], vec![]);
        let mut looks = 0;
        while self.row < self.next.len() && looks < BATCH_ROWS {
            let at = self.next[self.row];
            if at == NONE {
                self.row += 1;
                continue;
            }
            looks += 1;
            let (meets, after) = match (&table.keys, &self.keys) {
                (Some(keys), Some(sought)) => (keys.is_of(at, sought.row(self.row)), keys.after(at)),
                _ => (true, if at as usize + 1 < table.rows.num_rows() { at + 1 } else { NONE }),
            };
            if meets {
                of_input.push(self.row as u32);
                of_table.push(at);
            }
            self.next[self.row] = if meets && once { NONE } else { after };
        }
        // Skip the rows that have no more candidates.
        while self.row < self.next.len() && self.next[self.row] == NONE {
            self.row += 1;
        }
        (of_input.into(), of_table.into())
    }
}

/// Builds a batch of join output by gathering the given row numbers from the input batch and the table.
fn selected(
    schema: &SchemaRef,
    columns: &[ColumnIndex],
    input: JoinSide,
    (rows, of_input): (&RecordBatch, &UInt32Array),
    (table, of_table): (&RecordBatch, &UInt32Array),
) -> Result<RecordBatch> {
    let column = |column: &ColumnIndex| -> Result<ArrayRef> {
        Ok(match column.side == input {
            true => take(rows.column(column.index), of_input, None)?,
            // Of a table without rows there is nothing to take.
            false if table.num_rows() == 0 => new_null_array(table.column(column.index).data_type(), of_table.len()),
            false => take(table.column(column.index), of_table, None)?,
        })
    };
    with_rows(schema, columns.iter().map(column).collect::<Result<_>>()?, of_input.len())
}
