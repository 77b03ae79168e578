//! Finds the candidates on a join's sorted side for a row of the other side, as far as the condition restricts their order.
//!
//! The search may find more rows than match, but never fewer: two opposite bounds count as inclusive, and all rows are candidates if a key
//! or a bound fails to evaluate. The condition may guard against such a failure, and otherwise fails by itself.
//!
//! Intervals overlap if each starts before the other ends, which bounds one key from above and another from below. The rows that start
//! early enough are a prefix of the first key's order. A tree of maxima over that order finds those among them that end late enough,
//! however long single intervals are.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, DynComparator, ListArray, UInt32Array, make_comparator};
use arrow::compute::{SortOptions, cast, sort_to_indices, take};
use arrow::datatypes::DataType;
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{JoinSide, Result, ScalarValue};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr, Column, Literal};
use datafusion::physical_expr::utils::{collect_columns, split_conjunction};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::projection::ProjectionExec;
use quire_values::Arrays;
use quire_values::keys::canonical_array;
use quire_walk::Walk;

use super::intervals;
use super::maxima::Maxima;
use super::skips::Skips;
use crate::guarded_operators::condition;

type Expression = Arc<dyn PhysicalExpr>;

const ASCENDING: SortOptions = SortOptions { descending: false, nulls_first: false };
/// The most pairs of keys that get a tree for one conjunction. Three inequalities in each direction make that many.
const TREES_MAX: usize = 9;
/// The number of candidates at which the search for a conjunct is first cut off, in case another conjunct has fewer. It is also the factor
/// by which that limit grows.
const CUTOFF: usize = 16;

/// The search that a join's condition allows: which side to sort by which keys, and what to look for.
pub(super) struct Search {
    /// The side of the join that is sorted and searched.
    pub(super) sorted: JoinSide,
    /// The expressions by which a join's searched side is sorted, each in a separate order.
    pub(super) keys: Vec<Expression>,
    /// The pairs of keys over which trees are built: see [`KeyCondition::Across`].
    pub(super) trees: Vec<[usize; 2]>,
    /// What to look for, or `None` if all rows are candidates.
    wanted: Option<KeyCondition<Expression>>,
    /// Whether the condition is exactly `key = ANY (array)`. It is then not evaluated, which would copy the array for each of its items.
    pub(super) is_among: bool,
}

/// What a row of a join's searching side requires of the sorted side's keys, which are identified by their numbers.
enum KeyCondition<T> {
    Between(usize, T, T),
    /// The first of two join keys is at most the first bound, and the second key is at least the second bound.
    Across {
        keys: [usize; 2],
        tree: usize,
        bounds: [T; 2],
    },
    /// `key op value` holds, where the operator is `=` or an inequality. With `or_null`, either of them may be null instead.
    Compared {
        key: usize,
        op: Operator,
        value: T,
        or_null: bool,
    },
    /// The join key equals one of an array's items.
    Among(usize, T),
    Any(Vec<KeyCondition<T>>),
    All(Vec<KeyCondition<T>>),
}

impl Search {
    /// Chooses the search for a condition. `tested` is the side of which the join only asks whether each row has a partner.
    pub(super) fn of(filter: &JoinFilter, sides: [&Arc<dyn ExecutionPlan>; 2], tested: Option<JoinSide>) -> Option<Search> {
        let condition = condition::within(filter.expression());
        if is_volatile(condition) {
            return None;
        }
        let searches = [JoinSide::Left, JoinSide::Right].into_iter().filter_map(|sorted| {
            let mut reader = Reader { filter, sides, sorted, keys: vec![], trees: vec![] };
            let wanted = reader.all(condition)?;
            let is_among = matches!(wanted, KeyCondition::Among(..)) && condition.is::<ScalarFunctionExpr>();
            Some(Search { sorted, keys: reader.keys, trees: reader.trees, wanted: Some(wanted), is_among })
        });
        // Two inequalities may leave most pairs, so they come last. Otherwise the tested side is sorted, since a sorted row with a partner
        // can be skipped.
        searches.min_by_key(|search| (search.wanted.as_ref().is_some_and(|wanted| wanted.needs_tree()), tested != Some(search.sorted)))
    }

    /// Chooses the search for a condition that may leave most pairs, in a join that only asks whether each row of `tested` has a partner.
    ///
    /// Unless the condition consists of inequalities, each left row meets the right rows in turn, as in the nested loop. So a pattern on
    /// the left is not compiled for each pair.
    pub(super) fn for_partner(filter: &JoinFilter, sides: [&Arc<dyn ExecutionPlan>; 2], tested: JoinSide) -> Option<Search> {
        let condition = condition::within(filter.expression());
        if is_volatile(condition) {
            return None;
        }
        let mut reader = Reader { filter, sides, sorted: tested, keys: vec![], trees: vec![] };
        let parts: Option<Vec<_>> = split_conjunction(condition).into_iter().map(|part| reader.inequality(part)).collect();
        Some(match parts {
            Some(parts) => {
                Search { sorted: tested, keys: reader.keys, trees: vec![], wanted: Some(KeyCondition::All(parts)), is_among: false }
            }
            None => Search { sorted: JoinSide::Right, keys: vec![], trees: vec![], wanted: None, is_among: false },
        })
    }

    /// Sorts the rows of a join's searched side by each key.
    pub(super) fn sort(&self, rows: &RecordBatch) -> Arc<SortedSide> {
        let by = |key: &Expression| {
            let values = comparable(&key.evaluate(rows)?.into_array(rows.num_rows())?)?;
            let rows = sort_to_indices(&values, Some(ASCENDING), None)?;
            Ok(Order {
                values: take(&values, &rows, None)?,
                filled: values.len() - values.null_count(),
                skips: Skips::new(rows.len()),
                rows,
            })
        };
        let orders = unless_failed(self.keys.iter().map(by).collect::<Result<Vec<Order>>>()).map(|keys| {
            let trees = self.trees.iter().map(|[first, second]| keys[*first].tree_of(&keys[*second])).collect();
            Orders { keys, trees }
        });
        Arc::new(SortedSide { rows: rows.num_rows(), skips: Skips::new(rows.num_rows()), orders })
    }

    /// Prepares rows of a join's unsorted side to search the sorted rows.
    pub(super) fn finder(&self, sorted: Arc<SortedSide>, rows: &RecordBatch) -> Finder {
        let wanted = sorted.orders.as_ref().and_then(|orders| unless_failed(self.wanted.as_ref()?.of_rows(rows, &orders.keys)));
        Finder { sorted, wanted, spans: vec![] }
    }
}

fn unless_failed<T>(computed: Result<T>) -> Option<T> {
    computed.inspect_err(|error| tracing::debug!(%error, "a join tries all pairs of some rows")).ok()
}

/// Returns the type in which values are sorted, if its order agrees with SQL's comparisons.
fn compared_as(ty: &DataType) -> Option<DataType> {
    use DataType as T;
    match ty {
        T::Int16 | T::Int32 | T::Int64 => Some(T::Int64),
        T::Utf8 | T::LargeUtf8 | T::Utf8View => Some(T::Utf8View),
        T::Float32 | T::Float64 | T::Decimal128(..) | T::Date32 | T::Time64(_) | T::Timestamp(..) => Some(ty.clone()),
        T::Binary | T::LargeBinary | T::BinaryView | T::FixedSizeBinary(_) => Some(ty.clone()),
        _ => None,
    }
}

fn comparable(values: &ArrayRef) -> Result<ArrayRef> {
    match compared_as(values.data_type()) {
        Some(ty) if ty.is_floating() => Ok(canonical_array(values)),
        Some(ty) => Ok(cast(values, &ty)?),
        None => Ok(values.clone()),
    }
}

/// Analyzes a join condition for comparisons that a search of sorted rows can use.
struct Reader<'a> {
    filter: &'a JoinFilter,
    sides: [&'a Arc<dyn ExecutionPlan>; 2],
    sorted: JoinSide,
    keys: Vec<Expression>,
    trees: Vec<[usize; 2]>,
}

impl Reader<'_> {
    /// Derives a search of a join's sorted side from a conjunction. Returns `None` if no conjunct restricts that side.
    fn all(&mut self, condition: &Expression) -> Option<KeyCondition<Expression>> {
        let conditions = conjuncts(condition);
        let mut all: Vec<_> = conditions.iter().filter_map(|condition| self.one(condition)).collect();
        let (mut lows, mut highs) = (vec![], vec![]);
        for condition in conditions {
            let implied = intervals::inequalities(condition, self.filter.schema()).map_or_else(|| vec![condition.clone()], Vec::from);
            for (key, op, bound) in implied.iter().filter_map(|condition| self.compared(condition)) {
                match op {
                    Operator::Gt | Operator::GtEq => lows.push((key, bound)),
                    Operator::Lt | Operator::LtEq => highs.push((key, bound)),
                    _ => {}
                }
            }
        }
        for (key, low) in &lows {
            if let Some((_, high)) = highs.iter().find(|(same, _)| same == key) {
                all.push(KeyCondition::Between(self.number(key), low.clone(), high.clone()));
            }
        }
        if all.is_empty() {
            let pairs = highs.iter().flat_map(|high| lows.iter().map(move |low| (high, low)));
            for ((first, high), (second, low)) in pairs.take(TREES_MAX) {
                let keys = [self.number(first), self.number(second)];
                all.push(KeyCondition::Across { keys, tree: self.trees.len(), bounds: [high.clone(), low.clone()] });
                self.trees.push(keys);
            }
        }
        if all.len() > 1 { Some(KeyCondition::All(all)) } else { all.pop() }
    }

    fn one(&mut self, condition: &Expression) -> Option<KeyCondition<Expression>> {
        if let Some(call) = condition.downcast_ref::<ScalarFunctionExpr>() {
            return self.among(call);
        }
        if let Some((others, last)) = in_turn(condition, true) {
            return others.into_iter().chain([last]).map(|part| self.all(part)).collect::<Option<_>>().map(KeyCondition::Any);
        }
        let binary = condition.downcast_ref::<BinaryExpr>()?;
        match binary.op() {
            Operator::Or => Some(KeyCondition::Any(vec![self.all(binary.left())?, self.all(binary.right())?])),
            // As NOT IN compares rows.
            Operator::IsDistinctFrom if is_truth(binary.right(), false) => {
                let compared: Vec<_> = split_conjunction(binary.left()).into_iter().filter_map(|part| self.compared(part)).collect();
                let equal = compared.into_iter().filter(|(_, op, _)| *op == Operator::Eq);
                let all: Vec<_> =
                    equal.map(|(key, op, value)| KeyCondition::Compared { key: self.number(&key), op, value, or_null: true }).collect();
                (!all.is_empty()).then_some(KeyCondition::All(all))
            }
            _ => match self.compared(condition)? {
                (key, Operator::Eq, value) => Some(KeyCondition::Between(self.number(&key), value.clone(), value)),
                (key, Operator::IsNotDistinctFrom, value) => {
                    Some(KeyCondition::Compared { key: self.number(&key), op: Operator::Eq, value, or_null: true })
                }
                _ => None,
            },
        }
    }

    /// Converts an inequality between a join's sides, or the `(… < …) IS NOT TRUE` that ALL becomes. Returns `None` for other conditions.
    fn inequality(&mut self, condition: &Expression) -> Option<KeyCondition<Expression>> {
        let binary = condition.downcast_ref::<BinaryExpr>()?;
        let or_null = *binary.op() == Operator::IsDistinctFrom;
        let (key, op, value) = self.compared(if or_null { binary.left() } else { condition })?;
        let op = match or_null {
            true if is_truth(binary.right(), true) => op.negate()?,
            true if !is_truth(binary.right(), false) => return None,
            _ => op,
        };
        let is_inequality = matches!(op, Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq);
        is_inequality.then(|| KeyCondition::Compared { key: self.number(&key), op, value, or_null })
    }

    /// Converts a call that stands for `key = ANY (array)` to a search condition on the keys of a join's sorted input. Returns `None` for
    /// any other call.
    fn among(&mut self, call: &ScalarFunctionExpr) -> Option<KeyCondition<Expression>> {
        let ("quire_any", [op, key, array]) = (call.name(), call.args()) else { return None };
        let (Some("="), DataType::List(item)) = (constant(op)?.try_as_str()?, self.type_of(array)?) else { return None };
        // Equal numerics may have different bytes.
        let ty = compared_as(item.data_type()).filter(|ty| *ty != DataType::LargeBinary)?;
        let (own, array) = (self.over(key, self.sorted)?, self.over(array, self.sorted.negate())?);
        (compared_as(&self.type_of(key)?)? == ty).then(|| KeyCondition::Among(self.number(&own), array))
    }

    /// Splits a comparison between a join's two sides into the sorted side's key, the operator, and the other side's value.
    fn compared(&self, condition: &Expression) -> Option<(Expression, Operator, Expression)> {
        let binary = condition.downcast_ref::<BinaryExpr>()?;
        if compared_as(&self.type_of(binary.left())?)? != compared_as(&self.type_of(binary.right())?)? {
            return None;
        }
        let turned = |key, op: Option<Operator>, value| Some((self.over(key, self.sorted)?, op?, self.over(value, self.sorted.negate())?));
        turned(binary.left(), Some(*binary.op()), binary.right()).or_else(|| turned(binary.right(), binary.op().swap(), binary.left()))
    }

    fn type_of(&self, expr: &Expression) -> Option<DataType> {
        expr.data_type(self.filter.schema()).ok()
    }

    /// Rewrites an expression to read the input of one join side. Returns `None` unless it reads that side and no other.
    fn over(&self, expr: &Expression, side: JoinSide) -> Option<Expression> {
        let (columns, places) = (collect_columns(expr), self.filter.column_indices());
        if columns.is_empty() || columns.iter().any(|column| places[column.index()].side != side) {
            return None;
        }
        let rows = self.sides[usize::from(side == JoinSide::Right)];
        let moved = expr.clone().transform_up(|expr| {
            Ok(match expr.downcast_ref::<Column>() {
                Some(column) => Transformed::yes(first_alike(rows, places[column.index()].index)),
                None => Transformed::no(expr),
            })
        });
        moved.ok().map(|moved| moved.data)
    }

    fn number(&mut self, key: &Expression) -> usize {
        self.keys.iter().position(|known| known == key).unwrap_or_else(|| {
            self.keys.push(key.clone());
            self.keys.len() - 1
        })
    }
}

/// Splits a condition into its conjuncts, including those of an AND that was lowered to CASE.
fn conjuncts<'a>(condition: &'a Expression) -> Vec<&'a Expression> {
    let of_part = |part: &'a Expression| {
        let Some((failures, last)) = in_turn(part, false) else { return vec![part] };
        let tests = failures.into_iter().filter_map(|failure| failure.downcast_ref::<BinaryExpr>());
        let not_true = tests.filter(|test| *test.op() == Operator::IsDistinctFrom && is_truth(test.right(), true));
        not_true.map(BinaryExpr::left).chain([last]).flat_map(conjuncts).collect()
    };
    split_conjunction(condition).into_iter().flat_map(of_part).collect()
}

/// Recognizes AND or OR in the CASE form used where an operand may fail. Returns the WHEN conditions that yield `truth`, and the ELSE
/// expression.
fn in_turn(condition: &Expression, truth: bool) -> Option<(Vec<&Expression>, &Expression)> {
    let case = condition.downcast_ref::<CaseExpr>().filter(|case| case.expr().is_none())?;
    let conditions = case.when_then_expr().iter().map(|(when, then)| is_truth(then, truth).then_some(when));
    Some((conditions.collect::<Option<_>>()?, case.else_expr()?))
}

fn is_truth(expr: &Expression, truth: bool) -> bool {
    constant(expr) == Some(&ScalarValue::Boolean(Some(truth)))
}

/// Returns the first column with the same values as column `at`. A side's projection has a column for each occurrence of an expression in
/// the join condition.
fn first_alike(rows: &Arc<dyn ExecutionPlan>, at: usize) -> Expression {
    let first = match (rows.downcast_ref::<ProjectionExec>(), rows.children().as_slice()) {
        (Some(list), _) => {
            list.expr().iter().position(|item| item.expr.eq(&list.expr()[at].expr) && !is_volatile(&item.expr)).unwrap_or(at)
        }
        (None, [input]) if input.schema() == rows.schema() => return first_alike(input, at),
        _ => at,
    };
    Arc::new(Column::new(rows.schema().field(first).name(), first))
}

fn constant(expr: &Expression) -> Option<&ScalarValue> {
    expr.downcast_ref::<Literal>().map(Literal::value)
}

/// The rows of a join's sorted side, in the order of each key.
pub(super) struct SortedSide {
    rows: usize,
    /// The skips over the rows as they came, for a search without keys.
    skips: Skips,
    orders: Option<Orders>,
}

/// The order of each key of a [`Search`], and the tree of each of its pairs of keys.
struct Orders {
    keys: Vec<Order>,
    trees: Vec<Maxima>,
}

/// One join key's values and row numbers in sorted order, nulls last.
struct Order {
    values: ArrayRef,
    rows: UInt32Array,
    /// The number of values that are not null.
    filled: usize,
    skips: Skips,
}

impl Order {
    /// Returns the rows with these ranks that still need a partner.
    fn open_rows(&self, ranks: Range<usize>, is_open: &impl Fn(u32) -> bool) -> impl Iterator<Item = u32> {
        let rows: &[u32] = self.rows.values();
        self.skips.open_among(ranks, move |rank| is_open(rows[rank])).map(move |rank| rows[rank])
    }

    /// Builds a tree that has, for each row in this order, its rank in the order `other`. These ranks count from 1, and a null has 0.
    fn tree_of(&self, other: &Order) -> Maxima {
        let mut ranks = vec![0; other.rows.len()];
        for (rank, row) in other.rows.values()[..other.filled].iter().enumerate() {
            ranks[*row as usize] = rank as u32 + 1;
        }
        Maxima::new(self.rows.values()[..self.filled].iter().map(|row| ranks[*row as usize]).collect())
    }
}

/// The values that a join searches for: one for each row, or the items of each row's array.
struct SearchValues {
    values: ArrayRef,
    arrays: Option<ListArray>,
    /// Compares the join key at a position in sorted order with one of the sought values.
    compare: DynComparator,
}

impl SearchValues {
    /// Returns the range of a join's sorted keys that lie between the lower bound `self` and the upper bound `high` of row `at`. The range
    /// is empty if either bound is null.
    fn up_to(&self, high: &SearchValues, at: usize, order: &Order) -> Range<usize> {
        if self.values.is_null(at) || high.values.is_null(at) {
            return 0..0;
        }
        let from = first_of(0..order.filled, |rank| (self.compare)(rank, at).is_ge());
        from..first_of(from..order.filled, |rank| (high.compare)(rank, at).is_gt())
    }

    /// Returns the range of a join's sorted keys for which `key op value` holds. The value, that of row `at`, is not null.
    fn ranks_where(&self, op: Operator, at: usize, order: &Order) -> Range<usize> {
        let equal = self.up_to(self, at, order);
        match op {
            Operator::Lt => 0..equal.start,
            Operator::LtEq => 0..equal.end,
            Operator::Gt => equal.end..order.filled,
            Operator::GtEq => equal.start..order.filled,
            _ => equal,
        }
    }
}

/// Returns the first rank for which `is_such` holds, by binary search, or the end of the range.
fn first_of(mut ranks: Range<usize>, is_such: impl Fn(usize) -> bool) -> usize {
    while !ranks.is_empty() {
        let middle = ranks.start + ranks.len() / 2;
        ranks = if is_such(middle) { ranks.start..middle } else { middle + 1..ranks.end };
    }
    ranks.start
}

impl KeyCondition<Expression> {
    /// Whether the search would have to try all pairs without a tree.
    fn needs_tree(&self) -> bool {
        match self {
            KeyCondition::Across { .. } => true,
            KeyCondition::Any(parts) => parts.iter().any(KeyCondition::needs_tree),
            KeyCondition::All(parts) => parts.iter().all(KeyCondition::needs_tree),
            KeyCondition::Between(..) | KeyCondition::Compared { .. } | KeyCondition::Among(..) => false,
        }
    }

    fn of_rows(&self, rows: &RecordBatch, orders: &[Order]) -> Result<KeyCondition<SearchValues>> {
        let sought = |key: usize, expr: &Expression| -> Result<SearchValues> {
            let values = expr.evaluate(rows)?.into_array(rows.num_rows())?;
            let arrays = values.as_list_opt::<i32>().map(|arrays| Arrays::of(arrays).lists);
            let values = comparable(arrays.as_ref().map_or(&values, ListArray::values))?;
            Ok(SearchValues { compare: make_comparator(&orders[key].values, &values, ASCENDING)?, values, arrays })
        };
        let each = |parts: &[KeyCondition<Expression>]| parts.iter().map(|part| part.of_rows(rows, orders)).collect::<Result<Vec<_>>>();
        Ok(match self {
            KeyCondition::Between(key, low, high) => KeyCondition::Between(*key, sought(*key, low)?, sought(*key, high)?),
            KeyCondition::Across { keys, tree, bounds: [high, low] } => {
                KeyCondition::Across { keys: *keys, tree: *tree, bounds: [sought(keys[0], high)?, sought(keys[1], low)?] }
            }
            KeyCondition::Compared { key, op, value, or_null } => {
                KeyCondition::Compared { key: *key, op: *op, value: sought(*key, value)?, or_null: *or_null }
            }
            KeyCondition::Among(key, array) => KeyCondition::Among(*key, sought(*key, array)?),
            KeyCondition::Any(parts) => KeyCondition::Any(each(parts)?),
            KeyCondition::All(parts) => KeyCondition::All(each(parts)?),
        })
    }
}

/// A join key's number, and a range of positions in that key's sorted order.
type Span = (usize, Range<usize>);

impl KeyCondition<SearchValues> {
    /// Appends to `spans` the ranges of a join's sorted side in which a row's candidate matches lie. The search may stop once the ranges
    /// have more than `most` rows.
    fn spans(&self, row: usize, orders: &Orders, most: usize, is_open: &impl Fn(u32) -> bool, spans: &mut Vec<Span>) {
        match self {
            KeyCondition::Between(key, low, high) => spans.push((*key, low.up_to(high, row, &orders.keys[*key]))),
            KeyCondition::Across { bounds, .. } if bounds.iter().any(|bound| bound.values.is_null(row)) => {}
            KeyCondition::Across { keys: [first, second], tree, bounds: [high, low] } => {
                let end = first_of(0..orders.keys[*first].filled, |rank| (high.compare)(rank, row).is_gt());
                let too_low = first_of(0..orders.keys[*second].filled, |rank| (low.compare)(rank, row).is_ge());
                let (own, mut found) = (spans.len(), 0);
                orders.trees[*tree].each_above(too_low as u32, end, &mut |rank| {
                    match spans[own..].last_mut() {
                        Some((_, ranks)) if ranks.end == rank => ranks.end += 1,
                        _ => spans.push((*first, rank..rank + 1)),
                    }
                    found += 1;
                    found <= most
                });
            }
            KeyCondition::Compared { key, op, value, or_null } => {
                let order = &orders.keys[*key];
                if value.values.is_valid(row) {
                    spans.push((*key, value.ranks_where(*op, row, order)));
                }
                if *or_null {
                    let first = if value.values.is_null(row) { 0 } else { order.filled };
                    spans.push((*key, first..order.rows.len()));
                }
            }
            KeyCondition::Among(key, items) => {
                let offsets = items.arrays.iter().filter(|arrays| arrays.is_valid(row)).map(ListArray::value_offsets);
                let places = offsets.flat_map(|offsets| offsets[row] as usize..offsets[row + 1] as usize);
                spans.extend(places.map(|at| (*key, items.up_to(items, at, &orders.keys[*key]))));
            }
            KeyCondition::Any(parts) => parts.iter().for_each(|part| part.spans(row, orders, most, is_open, spans)),
            // A tree cannot count its candidates without visiting them, so all conjuncts get a growing limit until one stays within it.
            KeyCondition::All(parts) => {
                let (first, mut limit) = (spans.len(), CUTOFF.min(most));
                while spans_of_fewest(parts, row, orders, limit, is_open, spans) > limit && limit < most {
                    spans.truncate(first);
                    limit = limit.saturating_mul(CUTOFF).min(most);
                }
            }
        }
    }
}

/// Appends the spans of the conjunct that finds the fewest rows, and returns their number. If it is above `most`, rows may be missing.
fn spans_of_fewest(
    parts: &[KeyCondition<SearchValues>],
    row: usize,
    orders: &Orders,
    most: usize,
    is_open: &impl Fn(u32) -> bool,
    spans: &mut Vec<Span>,
) -> usize {
    let (first, mut fewest) = (spans.len(), usize::MAX);
    for part in parts {
        let own = spans.len();
        part.spans(row, orders, most, is_open, spans);
        let found = match part {
            // Its spans are never cut off, so only open rows need to count: a frequent key whose rows have partners costs nothing.
            KeyCondition::Compared { .. } => {
                let open = spans[own..].iter().flat_map(|(key, ranks)| orders.keys[*key].open_rows(ranks.clone(), is_open));
                open.take(most.saturating_add(1)).count()
            }
            _ => rows_in(&spans[own..]),
        };
        spans.drain(if found < fewest { first..own } else { own..spans.len() });
        fewest = fewest.min(found);
    }
    fewest
}

fn rows_in(spans: &[Span]) -> usize {
    spans.iter().map(|(_, ranks)| ranks.len()).sum()
}

/// Searches a join's sorted rows for the rows of one batch of the other side.
pub(super) struct Finder {
    sorted: Arc<SortedSide>,
    wanted: Option<KeyCondition<SearchValues>>,
    spans: Vec<Span>,
}

impl Finder {
    /// Whether a join's key or search bound failed to evaluate, or there is none, so that all sorted rows are candidates for each row.
    pub(super) fn has_failed(&self) -> bool {
        self.wanted.is_none()
    }

    /// Fills `found` with the rows of a join's sorted side that `row` may match and for which `is_open` holds, without duplicates. Returns
    /// how many candidates there are, open or not. A row that was not open in one call must not be open in a later one.
    pub(super) fn find(&mut self, row: usize, is_open: impl Fn(u32) -> bool, found: &mut Vec<u32>) -> usize {
        found.clear();
        let (Some(wanted), Some(orders)) = (&self.wanted, &self.sorted.orders) else {
            found.extend(self.sorted.skips.open_among(0..self.sorted.rows, |row| is_open(row as u32)).map(|row| row as u32));
            return self.sorted.rows;
        };
        self.spans.clear();
        wanted.spans(row, orders, usize::MAX, &is_open, &mut self.spans);
        self.spans.retain(|(_, ranks)| !ranks.is_empty());
        // An array may have an item many times.
        self.spans.sort_unstable_by_key(|(key, ranks)| (*key, ranks.start, ranks.end));
        self.spans.dedup();
        for (key, ranks) in &self.spans {
            found.extend(orders.keys[*key].open_rows(ranks.clone(), &is_open));
        }
        if self.spans.len() > 1 {
            found.sort_unstable();
            found.dedup();
        }
        rows_in(&self.spans)
    }
}
