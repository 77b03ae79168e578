//! The accumulator for aggregates with ORDER BY: `array_agg`, `string_agg`, `json_agg`, percentiles of collated texts and
//! intervals, and `first_value`.
//!
//! DataFusion 55.2 stores each value and each key as a separate object, which takes twenty times as long as sorting them. Here a group is
//! one byte buffer, which is also its partial state: its rows' sortable keys and their values.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, LargeBinaryArray, LargeStringBuilder, ListArray, UInt32Array, new_empty_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{cast, take};
use arrow::datatypes::{DataType, Field, FieldRef};
use arrow::row::{RowConverter, SortField};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use quire_error::SqlError;
use quire_kit::cancel;

use crate::functions::base::native::sql_error;
use crate::functions::base::result_limits::requested;
use crate::functions::comparison::canonical::as_compared;

/// Whether an aggregate call has ORDER BY and no DISTINCT, and so uses our sorting accumulator. DataFusion's accumulator sorts DISTINCT
/// calls.
pub(crate) fn is_ordered(args: &AccumulatorArgs) -> bool {
    !args.is_distinct && !args.order_bys.is_empty()
}

/// Returns the fields of the partial state for a call with ORDER BY and no DISTINCT; `None` for any other call.
pub(crate) fn state_fields(args: &StateFieldsArgs) -> Option<Vec<FieldRef>> {
    (!args.is_distinct && !args.ordering_fields.is_empty()).then(|| state_of_rows(args.name))
}

pub(crate) fn state_of_rows(call: &str) -> Vec<FieldRef> {
    vec![Field::new(format!("{call}[rows]"), DataType::LargeBinary, true).into()]
}

/// Which rows of a group an ordered aggregate retains.
#[derive(Clone, Copy, Debug, PartialEq)]
enum RetainedRows {
    All,
    /// The aggregate retains one row for each distinct ORDER BY key.
    Once,
    First,
}

/// An accumulator that collects the rows of each group and sorts them by the call's ORDER BY.
#[derive(Debug)]
pub(crate) struct OrderedGroups {
    keys: RowConverter,
    values: RowConverter,
    value_type: DataType,
    /// The number of the aggregate's arguments. The sort keys follow them in the input columns.
    arguments: usize,
    ignores_nulls: bool,
    kept: RetainedRows,
    /// The delimiter with which `string_agg` joins the values; `None` if the result is a list.
    between: Option<String>,
    /// The encoded rows of each group. A row is its key and its value, each prefixed with its length.
    groups: Vec<Vec<u8>>,
    bytes: usize,
}

impl OrderedGroups {
    pub(crate) fn new(args: &AccumulatorArgs, between: Option<String>) -> Result<OrderedGroups> {
        OrderedGroups::of(args, between, RetainedRows::All)
    }

    /// Creates an accumulator that returns sorted lists with one value for each distinct key.
    pub(crate) fn once(args: &AccumulatorArgs) -> Result<OrderedGroups> {
        OrderedGroups::of(args, None, RetainedRows::Once)
    }

    /// Creates an accumulator that returns only the first value of each group in sort order.
    pub(crate) fn first(args: &AccumulatorArgs) -> Result<OrderedGroups> {
        OrderedGroups::of(args, None, RetainedRows::First)
    }

    fn of(args: &AccumulatorArgs, between: Option<String>, kept: RetainedRows) -> Result<OrderedGroups> {
        let keys = args.order_bys.iter().map(|key| {
            // The planner may reverse an aggregate to use the input's order.
            let options = if args.is_reversed { !key.options } else { key.options };
            let keys = sorted_by(&new_empty_array(&key.expr.data_type(args.schema)?), kept)?;
            Ok(SortField::new_with_options(keys.data_type().clone(), options))
        });
        let value_type = args.expr_fields[0].data_type().clone();
        Ok(OrderedGroups {
            keys: RowConverter::new(keys.collect::<Result<_>>()?)?,
            values: RowConverter::new(vec![SortField::new(value_type.clone())])?,
            value_type,
            arguments: args.exprs.len(),
            ignores_nulls: args.ignore_nulls,
            kept,
            between,
            groups: vec![],
            bytes: 0,
        })
    }

    /// Calls `take` with the index, encoded key and encoded value of each row that passes the filter.
    fn each_row(&self, given: &[ArrayRef], filter: Option<&BooleanArray>, mut take: impl FnMut(usize, [&[u8]; 2])) -> Result<()> {
        let keys = given[self.arguments..].iter().map(|keys| sorted_by(keys, self.kept)).collect::<Result<Vec<_>>>()?;
        let (keys, values) = (self.keys.convert_columns(&keys)?, self.values.convert_columns(&given[..1])?);
        let is_ignored = |row: usize| self.ignores_nulls && given[0].is_null(row);
        let passes = |row: &usize| filter.is_none_or(|filter| filter.is_valid(*row) && filter.value(*row)) && !is_ignored(*row);
        let key = |row: usize| if given.len() > self.arguments { keys.row(row).data() } else { &[] };
        (0..values.num_rows()).filter(passes).for_each(|row| take(row, [key(row), values.row(row).data()]));
        Ok(())
    }

    fn taken(&mut self, emit: EmitTo) -> Vec<Vec<u8>> {
        let groups = emit.take_needed(&mut self.groups);
        self.bytes -= groups.iter().map(Vec::capacity).sum::<usize>();
        groups
    }

    /// Returns each group's values as a sorted list, or NULL for a group without rows. The sort is stable.
    fn lists(&self, groups: &[Vec<u8>]) -> Result<ListArray> {
        let (mut sorted, mut values, mut lengths) = (vec![], vec![], Vec::with_capacity(groups.len()));
        for group in groups {
            cancel::check().map_err(|_| sql_error(SqlError::cancelled()))?;
            sorted.extend(rows_of(group));
            sorted.sort_by_key(|[key, _]| *key);
            if self.kept == RetainedRows::Once {
                sorted.dedup_by_key(|[key, _]| *key);
            }
            lengths.push(sorted.len());
            values.extend(sorted.drain(..).map(|[_, value]| value));
        }
        let parser = self.values.parser();
        let values = cast(&self.values.convert_rows(values.iter().map(|value| parser.parse(value)))?[0], &self.value_type)?;
        let are_there = lengths.iter().map(|length| *length > 0).collect();
        let item = Arc::new(Field::new_list_field(self.value_type.clone(), true));
        Ok(ListArray::try_new(item, OffsetBuffer::from_lengths(lengths), values, Some(are_there))?)
    }
}

/// Returns the sort keys, in canonical form if rows with equal keys are to be deduplicated.
fn sorted_by(keys: &ArrayRef, kept: RetainedRows) -> Result<ArrayRef> {
    if kept == RetainedRows::Once { as_compared(keys) } else { Ok(keys.clone()) }
}

fn write(group: &mut Vec<u8>, row: [&[u8]; 2], kept: RetainedRows) {
    if kept == RetainedRows::First {
        if rows_of(group).next().is_some_and(|[key, _]| key <= row[0]) {
            return;
        }
        group.clear();
    }
    for part in row {
        // A value has at most a gigabyte.
        group.extend_from_slice(&(part.len() as u32).to_le_bytes());
        group.extend_from_slice(part);
    }
}

fn rows_of(mut group: &[u8]) -> impl Iterator<Item = [&[u8]; 2]> {
    let mut part = move || {
        let (length, rest) = group.split_first_chunk()?;
        let (part, rest) = rest.split_at(u32::from_le_bytes(*length) as usize);
        group = rest;
        Some(part)
    };
    std::iter::from_fn(move || Some([part()?, part()?]))
}

/// Joins the non-null texts of each list with the delimiter `between`.
fn joined(lists: &ListArray, between: &str) -> Result<ArrayRef> {
    let texts = cast(lists.values(), &DataType::Utf8View)?;
    let texts = texts.as_string_view();
    let mut out = LargeStringBuilder::new();
    for ends in lists.value_offsets().windows(2) {
        let parts: Vec<&str> = (ends[0] as usize..ends[1] as usize).filter(|at| texts.is_valid(*at)).map(|at| texts.value(at)).collect();
        requested(Some(parts.iter().map(|part| part.len() + between.len()).sum::<usize>().saturating_sub(between.len())))
            .map_err(sql_error)?;
        out.append_option((!parts.is_empty()).then(|| parts.join(between)));
    }
    Ok(Arc::new(out.finish()))
}

impl GroupsAccumulator for OrderedGroups {
    fn update_batch(&mut self, given: &[ArrayRef], places: &[usize], filter: Option<&BooleanArray>, count: usize) -> Result<()> {
        let (mut groups, mut more) = (std::mem::take(&mut self.groups), 0);
        groups.resize(count, vec![]);
        let written = self.each_row(given, filter, |at, row| {
            let group = &mut groups[places[at]];
            let before = group.capacity();
            write(group, row, self.kept);
            more += group.capacity() - before;
        });
        (self.groups, self.bytes) = (groups, self.bytes + more);
        written
    }

    fn evaluate(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        let groups = self.taken(emit);
        let lists = self.lists(&groups)?;
        if self.kept == RetainedRows::First {
            let firsts: UInt32Array = (0..lists.len()).map(|row| lists.is_valid(row).then(|| lists.value_offsets()[row] as u32)).collect();
            return Ok(take(lists.values(), &firsts, None)?);
        }
        if let Some(between) = &self.between { joined(&lists, between) } else { Ok(Arc::new(lists)) }
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![Arc::new(LargeBinaryArray::from_iter_values(self.taken(emit)))])
    }

    fn merge_batch(&mut self, states: &[ArrayRef], places: &[usize], count: usize) -> Result<()> {
        self.groups.resize(count, vec![]);
        for (rows, place) in states[0].as_binary::<i64>().iter().zip(places) {
            let group = &mut self.groups[*place];
            self.bytes -= group.capacity();
            rows_of(rows.unwrap_or_default()).for_each(|row| write(group, row, self.kept));
            self.bytes += group.capacity();
        }
        Ok(())
    }

    fn convert_to_state(&self, given: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let mut groups = vec![vec![]; given[0].len()];
        self.each_row(given, filter, |at, row| write(&mut groups[at], row, self.kept))?;
        Ok(vec![Arc::new(LargeBinaryArray::from_iter_values(groups))])
    }

    fn size(&self) -> usize {
        self.bytes + self.groups.capacity() * size_of::<Vec<u8>>()
    }
}

/// The accumulator of an ordered aggregate without GROUP BY, where all rows form one group.
#[derive(Debug)]
pub(crate) struct OneGroup(OrderedGroups);

impl OneGroup {
    pub(crate) fn of(rows: OrderedGroups) -> OneGroup {
        OneGroup(OrderedGroups { groups: vec![vec![]], ..rows })
    }
}

impl Accumulator for OneGroup {
    fn update_batch(&mut self, given: &[ArrayRef]) -> Result<()> {
        self.0.update_batch(given, &vec![0; given[0].len()], None, 1)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        ScalarValue::try_from_array(&self.0.evaluate(EmitTo::All)?, 0)
    }

    fn size(&self) -> usize {
        self.0.size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![ScalarValue::LargeBinary(self.0.taken(EmitTo::All).pop())])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.0.merge_batch(states, &vec![0; states[0].len()], 1)
    }
}
