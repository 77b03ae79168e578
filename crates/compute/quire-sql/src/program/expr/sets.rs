//! Functions in FROM, and other calls that return sets.

use std::sync::Arc;

use arrow::datatypes::FieldRef;
use quire_binder::tree::{Call, Constant, Expr, ExprKind};
use quire_binder::{Result, Type, builtins};
use quire_error::sqlstate;
use quire_types::{Catalog, SqlType};

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::lower::kernels::{Builtin, RowForm};
use crate::lower::user_functions::UserCall;
use crate::program::expr::compiler::{Compiler, not_compiled};
use crate::program::expr::kernel::{Extent, Kernel};
use crate::program::expr::node::{Kind, Node, Operation, Traits};
use crate::program::expr::runtime::values_in;
use crate::program::expr::{Frame, Resolver, Runtime};
use crate::transaction::scope::ScopeCell;

/// A compiled table function or set-returning call.
pub(crate) struct RowFunction {
    source: Source,
    arguments: Vec<Node>,
    /// The storage type of one result row.
    held: SqlType,
    /// The number of columns into which each result row of a table function is spread.
    fields: Option<usize>,
    catalog: Arc<Catalog>,
}

/// How a table function turns its argument values into rows.
enum Source {
    Single,
    Elements,
    Integers,
    Timestamps(Box<SeriesArithmetic>),
    /// Unpacks the set returned by a user-defined function, whose call is the only argument. The field describes the set.
    Members(FieldRef),
    Kernel(Box<Kernel>),
}

/// The compiled expressions for `generate_series` over timestamps: the next value, and whether the step is positive, negative or
/// infinite. Each takes a timestamp and the step as parameters.
struct SeriesArithmetic {
    next: Node,
    ascends: Node,
    descends: Node,
    infinite: [Node; 2],
}

impl RowFunction {
    pub(crate) fn compile(cell: &ScopeCell, expr: &Expr, fields: Option<usize>, resolver: &mut dyn Resolver) -> Result<RowFunction> {
        let mut compiler = Compiler::new(cell, resolver);
        let (source, arguments) = match &expr.kind {
            ExprKind::Call(call) => match (UserCall::of(call, expr.ty, &compiler.catalog), call.function.returns_set()) {
                (Some(user), true) => (Source::Members(user.gives.clone()), vec![compiler.user_call(user, &call.args)?]),
                (Some(user), false) if fields.is_some() => (Source::Single, vec![compiler.user_call(user, &call.args)?]),
                (None, true) => compiler.builtin_set(call, expr)?,
                (_, false) => (Source::Single, vec![compiler.node(expr)?]),
            },
            _ => (Source::Single, vec![compiler.node(expr)?]),
        };
        Ok(RowFunction { source, arguments, held: compiler.held(expr.ty)?, fields, catalog: compiler.catalog })
    }

    pub(crate) fn is_cheap(&self) -> bool {
        !matches!(self.source, Source::Kernel(_) | Source::Timestamps(_)) && !Traits::of(&self.arguments).has(Traits::COSTLY)
    }

    /// Evaluates a table function, and returns the values of all rows in row-major order. Returns `None` for a series of more than
    /// `rows_max` values.
    pub(crate) async fn rows(&self, runtime: &mut dyn Runtime, rows_max: usize) -> Result<Option<Vec<RowValue>>> {
        let values = values_in(&self.arguments, runtime, &RowValue::Null).await?;
        self.rows_of(values, rows_max, runtime.frame().cell)
    }

    fn rows_of(&self, mut values: Vec<RowValue>, rows_max: usize, cell: &ScopeCell) -> Result<Option<Vec<RowValue>>> {
        let rows = match &self.source {
            Source::Single => values,
            Source::Elements => Arc::unwrap_or_clone(values[0].elements(self.held)),
            Source::Integers => return series(&values, rows_max),
            Source::Timestamps(stepping) => return stepping.series(&values, rows_max, cell),
            Source::Members(set) if self.fields.is_none() && matches!(self.held, SqlType::Composite(_)) => {
                RowValue::from_array(&RowValue::array_for(&values, set, &self.catalog)?, 0, self.held).members(self.held)
            }
            Source::Members(_) => values.remove(0).members(self.held),
            Source::Kernel(kernel) => kernel.members(&values.iter().collect::<Vec<_>>(), cell)?,
        };
        let Some(width) = self.fields else { return Ok(Some(rows)) };
        let mut spread = Vec::with_capacity(rows.len() * width);
        for (before, row) in rows.into_iter().enumerate() {
            spread.extend(row.fields(self.held, &self.catalog)?);
            spread.resize((before + 1) * width, RowValue::Null);
        }
        Ok(Some(spread))
    }
}

impl Compiler<'_> {
    fn builtin_set(&mut self, call: &Call, expr: &Expr) -> Result<(Source, Vec<Node>)> {
        match (Builtin::row_form(&call.function), call.args.as_slice()) {
            (Some(RowForm::Series), bounds) if expr.ty.is_integer() => Ok((Source::Integers, self.nodes(bounds)?)),
            (Some(RowForm::Series), [_, _, _]) if matches!(expr.ty, Type::TIMESTAMP | Type::TIMESTAMPTZ) => {
                Ok((Source::Timestamps(Box::new(self.stepping(expr.ty)?)), self.nodes(&call.args)?))
            }
            // A plan makes these one batch at a time, however long they are.
            (Some(RowForm::Series | RowForm::PlannedSeries), _) => Err(not_compiled("a series")),
            (Some(RowForm::Unnest), [array])
                if array.ty.element(&self.catalog).is_some_and(|element| element == expr.ty || !element.is(Type::BPCHAR)) =>
            {
                Ok((Source::Elements, vec![self.node(array)?]))
            }
            _ => match self.kernel(expr, Extent::Node)?.kind {
                Kind::Apply(Operation::Kernel(kernel), arguments) => Ok((Source::Kernel(kernel), arguments)),
                _ => unreachable!("the node of a kernel applies it"),
            },
        }
    }

    fn stepping(&mut self, ty: Type) -> Result<SeriesArithmetic> {
        let mut with_step = |left: Expr, name: &str, result: Type| {
            let operator = builtins::operator(name, &[left.ty, Type::INTERVAL]).expect("intervals are added and compared");
            self.node(&Expr::new(ExprKind::Operator(operator, vec![left, Expr::new(ExprKind::Parameter(1), Type::INTERVAL)]), result))
        };
        let span = |text: &str| Expr::new(ExprKind::Constant(Constant::Text(text.into())), Type::INTERVAL);
        Ok(SeriesArithmetic {
            next: with_step(Expr::new(ExprKind::Parameter(0), ty), "+", ty)?,
            ascends: with_step(span("00:00:00"), "<", Type::BOOL)?,
            descends: with_step(span("00:00:00"), ">", Type::BOOL)?,
            infinite: [with_step(span("infinity"), "=", Type::BOOL)?, with_step(span("-infinity"), "=", Type::BOOL)?],
        })
    }
}

impl SeriesArithmetic {
    fn series(&self, bounds: &[RowValue], rows_max: usize, cell: &ScopeCell) -> Result<Option<Vec<RowValue>>> {
        if bounds.iter().any(RowValue::is_null) {
            return Ok(Some(vec![]));
        }
        let (mut operands, mut rows) = ([bounds[0].clone(), bounds[2].clone()], Vec::<RowValue>::new());
        let frame = Frame::new(cell, &[], &operands);
        for infinite in &self.infinite {
            if infinite.computed(&frame)?.is_true() {
                return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "step size cannot be infinite"));
            }
        }
        // The sign of the step, which is how a value beyond the end compares with the end.
        let beyond = self.ascends.computed(&frame)?.is_true().cmp(&self.descends.computed(&frame)?.is_true());
        if beyond.is_eq() {
            return Err(zero_step());
        }
        while operands[0].cmp(&bounds[1]) != beyond {
            if rows.len() >= rows_max {
                return Ok(None);
            }
            quire_kit::cancel::check().map_err(|_| SqlError::cancelled())?;
            let next = self.next.computed(&Frame::new(cell, &[], &operands))?;
            rows.push(std::mem::replace(&mut operands[0], next));
        }
        Ok(Some(rows))
    }
}

fn zero_step() -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "step size cannot equal zero")
}

fn series(bounds: &[RowValue], rows_max: usize) -> Result<Option<Vec<RowValue>>> {
    let number = |place: usize| bounds.get(place).map_or(Some(1), RowValue::as_int).map(i128::from);
    let (Some(first), Some(last), Some(step)) = (number(0), number(1), number(2)) else { return Ok(Some(vec![])) };
    if step == 0 {
        return Err(zero_step());
    }
    let count = usize::try_from(((last - first + step) / step).max(0)).ok().filter(|count| *count <= rows_max);
    Ok(count.map(|count| (0..count).map(|before| RowValue::Int((first + before as i128 * step) as i64)).collect()))
}
