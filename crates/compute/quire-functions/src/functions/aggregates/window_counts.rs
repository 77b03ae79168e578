//! `lag`, `lead`, `nth_value` and `ntile` with a count that is NULL, out of range, or differs from row to row, or with a computed default.
//!
//! DataFusion's functions accept only a constant count, and treat NULL as 0. They buffer less of a partition, so they are used whenever the
//! count turns out to be a constant that they handle correctly.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Int64Array, UInt64Array};
use arrow::compute::{cast, interleave};
use arrow::datatypes::{DataType, FieldRef, Int64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{ExpressionArgs, PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{Expr, PartitionEvaluator, Signature, Volatility, WindowUDF, WindowUDFImpl};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Literal;
use quire_error::{SqlError, sqlstate};

use crate::functions::base::native::sql_error;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Kind {
    Lag,
    Lead,
    Nth,
    Tile,
}

impl Kind {
    /// Returns the index of the window function's count or offset argument.
    fn at(self) -> usize {
        usize::from(self != Kind::Tile)
    }

    /// Whether DataFusion's own window function is correct for this constant count or offset argument. Its `nth_value` counts a negative
    /// number from the frame's end.
    fn is_plain(self, count: &ScalarValue) -> bool {
        let count = count.data_type().is_integer().then(|| count.cast_to(&DataType::Int64));
        let Some(Ok(ScalarValue::Int64(Some(count)))) = count else { return false };
        match self {
            Kind::Lag | Kind::Lead => true,
            Kind::Nth => count != 0,
            Kind::Tile => count > 0,
        }
    }
}

/// Returns DataFusion's window function `plain` if it handles these arguments correctly, or else a wrapper that accepts any count or offset
/// argument and any default value.
pub fn with_any_count(plain: Arc<WindowUDF>, args: &[Expr]) -> Arc<WindowUDF> {
    let kind = match plain.name() {
        "lag" => Kind::Lag,
        "lead" => Kind::Lead,
        "nth_value" => Kind::Nth,
        "ntile" => Kind::Tile,
        _ => return plain,
    };
    match &args[kind.at()..] {
        [] => plain,
        [Expr::Literal(count, _)] | [Expr::Literal(count, _), Expr::Literal(..)] if kind.is_plain(count) => plain,
        _ => {
            Arc::new(WindowUDF::new_from_impl(AnyCountWindow { kind, plain, signature: Signature::any(args.len(), Volatility::Immutable) }))
        }
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct AnyCountWindow {
    kind: Kind,
    plain: Arc<WindowUDF>,
    signature: Signature,
}

impl AnyCountWindow {
    fn is_plain(&self, args: &[Arc<dyn PhysicalExpr>]) -> bool {
        args[self.kind.at()].downcast_ref::<Literal>().is_some_and(|count| self.kind.is_plain(count.value()))
            && args.get(2).is_none_or(|default| default.is::<Literal>())
    }
}

impl WindowUDFImpl for AnyCountWindow {
    fn name(&self) -> &str {
        self.plain.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn expressions(&self, args: ExpressionArgs) -> Vec<Arc<dyn PhysicalExpr>> {
        if self.is_plain(args.input_exprs()) { self.plain.expressions(args) } else { args.input_exprs().to_vec() }
    }

    fn partition_evaluator(&self, args: PartitionEvaluatorArgs) -> Result<Box<dyn PartitionEvaluator>> {
        if self.is_plain(args.input_exprs()) {
            return self.plain.partition_evaluator_factory(args);
        }
        if args.ignore_nulls() {
            return Err(sql_error(SqlError::unsupported("IGNORE NULLS with a count or a default that is no constant")));
        }
        Ok(Box::new(ByRow { kind: self.kind, row: 0 }))
    }

    fn field(&self, args: WindowUDFFieldArgs) -> Result<FieldRef> {
        Ok(Arc::new(self.plain.field(args)?.as_ref().clone().with_nullable(true)))
    }
}

/// Evaluates a window function whose count or offset argument may differ by row, over one whole partition.
#[derive(Debug)]
struct ByRow {
    kind: Kind,
    /// The index of the row whose window frame is evaluated next.
    row: usize,
}

impl PartitionEvaluator for ByRow {
    fn uses_window_frame(&self) -> bool {
        self.kind == Kind::Nth
    }

    fn evaluate(&mut self, args: &[ArrayRef], frame: &Range<usize>) -> Result<ScalarValue> {
        let count = counts(&args[1].slice(self.row, 1))?.iter().flatten().next();
        self.row += 1;
        match count
            .map(|count| positive(count, sqlstate::INVALID_ARGUMENT_FOR_NTH_VALUE_FUNCTION, "nth_value"))
            .transpose()?
            .and_then(|count| frame.clone().nth(count - 1))
        {
            Some(row) => ScalarValue::try_from_array(&args[0], row),
            None => ScalarValue::try_from(args[0].data_type()),
        }
    }

    fn evaluate_all(&mut self, args: &[ArrayRef], _rows: usize) -> Result<ArrayRef> {
        match self.kind {
            Kind::Tile => tiles(&counts(&args[0])?),
            kind => shifted(args, if kind == Kind::Lag { i64::checked_sub } else { i64::checked_add }),
        }
    }
}

fn counts(array: &ArrayRef) -> Result<Int64Array> {
    Ok(cast(array, &DataType::Int64)?.as_primitive::<Int64Type>().clone())
}

fn positive(count: i64, code: &'static str, function: &str) -> Result<usize> {
    let refused = || sql_error(SqlError::new(code, format!("argument of {function} must be greater than zero")));
    usize::try_from(count).ok().filter(|count| *count > 0).ok_or_else(refused)
}

/// Computes `lag` or `lead`: for each row, the value at that row's offset, or the default if the offset leaves the partition.
fn shifted(args: &[ArrayRef], away: fn(i64, i64) -> Option<i64>) -> Result<ArrayRef> {
    let (values, defaults) = (&args[0], args.get(2));
    let null = arrow::array::new_null_array(values.data_type(), 1);

    let pick = |(row, count): (usize, Option<i64>)| {
        let Some(count) = count else { return (1, 0) };
        match away(row as i64, count).and_then(|other| usize::try_from(other).ok()).filter(|other| *other < values.len()) {
            Some(other) => (0, other),
            None if defaults.is_some() => (2, row),
            None => (1, 0),
        }
    };
    let picks: Vec<(usize, usize)> = counts(&args[1])?.iter().enumerate().map(pick).collect();
    let sources: Vec<&dyn Array> = [values, &null].into_iter().chain(defaults).map(AsRef::as_ref).collect();
    Ok(interleave(&sources, &picks)?)
}

/// Computes `ntile`: the bucket number of each row. The first non-null count is the number of buckets, and the first buckets take the
/// leftover rows.
fn tiles(counts: &Int64Array) -> Result<ArrayRef> {
    let rows = counts.len();
    let Some(first) = counts.iter().position(|count| count.is_some()) else { return Ok(Arc::new(UInt64Array::new_null(rows))) };
    let groups = positive(counts.value(first), sqlstate::INVALID_ARGUMENT_FOR_NTILE_FUNCTION, "ntile")?;
    let (size, larger) = (rows / groups, rows % groups);
    let group = |row: usize| if row < larger * (size + 1) { row / (size + 1) } else { (row - larger) / size };
    Ok(Arc::new((0..rows).map(|row| row.checked_sub(first).map(|row| group(row) as u64 + 1)).collect::<UInt64Array>()))
}
