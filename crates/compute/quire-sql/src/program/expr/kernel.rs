//! Expression nodes that run Arrow kernels, either always or as the fallback of a scalar form.

use std::sync::Arc;

use arrow::array::ArrayRef;
use parking_lot::Mutex;
use quire_binder::tree::walk::NodeMut;
use quire_binder::tree::{Expr, ExprKind, Function, Volatility};
use quire_binder::{Result, Type};
use quire_functions::scalar::ScalarForm;
use quire_types::SqlType;
use quire_types::function_properties::Property;
use smallvec::SmallVec;

use crate::base::row_value::RowValue;
use crate::lower::kernels::{Builtin, RowForm};
use crate::lower::row_kernels::{RowKernel, input};
use crate::planner::parameters::is_anonymous;
use crate::program::expr::compiler::{Compiler, not_compiled};
use crate::program::expr::node::{Node, Operation, Traits};
use crate::transaction::scope::ScopeCell;

/// The maximum size of the arguments and result that an expression caches from its last call of an Arrow kernel. This memory is not
/// accounted for.
const REMEMBERED_BYTES_MAX: usize = 16 << 10;

/// How much of an expression tree one Arrow kernel computes.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Extent {
    /// An Arrow kernel computes only the expression's top node, with the constants and constructors that are its operands.
    Node,
    /// An Arrow kernel computes the expression's whole subtree, except for the leaves and the calls that have to be awaited.
    Subtree,
}

/// An expression that is evaluated by an Arrow kernel, over the columns that [`input`] names.
pub(super) struct Kernel {
    expr: Expr,
    inputs: Vec<(Type, SqlType)>,
    result: SqlType,
    compiled: Mutex<Option<Arc<RowKernel>>>,
    /// The function's last result, followed by the arguments that gave it, to skip a repeated call. Only present for an immutable function
    /// whose arguments are the same for every row.
    last: Option<Mutex<Vec<RowValue>>>,
}

impl Kernel {
    #[inline(never)]
    pub(super) fn apply(&self, values: &[&RowValue], cell: &ScopeCell) -> Result<RowValue> {
        if let Some(last) = &self.last
            && let [result, arguments @ ..] = last.lock().as_slice()
            && arguments.iter().zip(values).all(|(then, now)| then.is_identical(now))
        {
            return Ok(result.clone());
        }
        let result = RowValue::from_array(&self.run(self.arrays(values)?, 1, cell)?, 0, self.result);
        let all = || [&result].into_iter().chain(values.iter().copied());
        if let Some(last) = self.last.as_ref().filter(|_| all().map(RowValue::heap_bytes).sum::<usize>() <= REMEMBERED_BYTES_MAX) {
            *last.lock() = all().map(|value| value.clone().into_owned()).collect();
        }
        Ok(result)
    }

    pub(super) fn apply_to_columns(&self, columns: &[Vec<RowValue>], rows: usize, cell: &ScopeCell) -> Result<Vec<RowValue>> {
        let arrays = columns.iter().zip(&self.inputs).map(|(column, (_, held))| RowValue::array_of(column, *held));
        Ok(RowValue::all_of(&self.run(arrays.collect::<Result<_>>()?, rows, cell)?, self.result))
    }

    /// Runs a set-returning function through its Arrow kernel, and returns its rows.
    pub(super) fn members(&self, values: &[&RowValue], cell: &ScopeCell) -> Result<Vec<RowValue>> {
        Ok(RowValue::all_of(&self.run(self.arrays(values)?, 1, cell)?, self.result))
    }

    fn arrays(&self, values: &[&RowValue]) -> Result<Vec<ArrayRef>> {
        values.iter().zip(&self.inputs).map(|(value, (_, held))| value.to_array(*held)).collect()
    }

    fn run(&self, arrays: Vec<ArrayRef>, rows: usize, cell: &ScopeCell) -> Result<ArrayRef> {
        let known = self.compiled.lock().clone().filter(|kernel| kernel.is_for(&arrays));
        known.map_or_else(|| self.compile(&arrays, cell), Ok)?.run(arrays, rows)
    }

    fn compile(&self, samples: &[ArrayRef], cell: &ScopeCell) -> Result<Arc<RowKernel>> {
        let types: Vec<Type> = self.inputs.iter().map(|(ty, _)| *ty).collect();
        let kernel = Arc::new(RowKernel::compile(cell, &self.expr, &types, samples)?);
        Ok(self.compiled.lock().insert(kernel).clone())
    }
}

impl Compiler<'_> {
    pub(super) fn kernel(&mut self, expr: &Expr, extent: Extent) -> Result<Node> {
        let (shell, operands) = split(expr, extent);
        let arguments = self.nodes(&operands)?;
        // All inputs are computed before the kernel runs, also those that a condition in it would skip.
        let mut is_conditional =
            |part: &Expr| matches!(part.kind, ExprKind::Case(_) | ExprKind::Choice(..) | ExprKind::And(_) | ExprKind::Or(_));
        if Traits::of(&arguments).has(Traits::AWAITS) && shell.any(&mut is_conditional) {
            return Err(not_compiled("a conditional subquery or call"));
        }
        self.kernel_over(shell, &operands.iter().map(|operand| operand.ty).collect::<Vec<_>>(), arguments)
    }

    /// Builds a node that evaluates `expr` by an Arrow kernel, with `arguments` of the given `types` as its inputs.
    pub(super) fn kernel_over(&self, expr: Expr, types: &[Type], arguments: Vec<Node>) -> Result<Node> {
        if expr.any(&mut |part| matches!(part.kind, ExprKind::Grouping(_))) {
            return Err(not_compiled("GROUPING"));
        }
        // The check of a domain may call any function.
        let has_checks = expr.any(&mut |part| !part.ty.is_builtin() && part.as_column().is_none());
        let (volatility, is_costly) = (expr.volatility(&self.catalog), has_checks || expr.any(&mut |part| is_costly(part)));
        let repeats = volatility == Volatility::Immutable && !has_checks && !Traits::of(&arguments).has(Traits::VARIES);
        let kernel = Kernel { last: repeats.then(Mutex::default), ..self.lazy_kernel(expr, types)? };
        // Only its value tells the Arrow type of a record.
        if !types.iter().copied().any(is_anonymous) {
            kernel.compile(&[], self.cell)?;
        }
        let traits = Traits::KERNEL | Traits::COSTLY.when(is_costly) | Traits::VARIES.when(volatility == Volatility::Volatile);
        Ok(Node::apply(Operation::Kernel(Box::new(kernel)), arguments, traits))
    }

    /// Builds an expression node that applies `form`, an operation's implementation for single values, with an Arrow kernel for `expr` as
    /// its fallback. Constant arguments are folded at once, unless the operation is volatile.
    pub(super) fn form_over(&self, form: ScalarForm, expr: Expr, types: &[Type], arguments: Vec<Node>, own: Traits) -> Result<Node> {
        let constants = arguments.iter().map(Node::as_constant).collect::<Option<SmallVec<_, 4>>>();
        let folded = constants.filter(|_| !own.has(Traits::VARIES)).and_then(|constants| form.apply(&constants));
        match folded.filter(|value| value.heap_bytes() <= REMEMBERED_BYTES_MAX) {
            Some(value) => Ok(Node::constant(value)),
            None => Ok(Node::apply(Operation::Form(form, Box::new(self.lazy_kernel(expr, types)?)), arguments, own)),
        }
    }

    fn lazy_kernel(&self, expr: Expr, types: &[Type]) -> Result<Kernel> {
        let inputs = types.iter().map(|ty| Ok((*ty, self.held(*ty)?))).collect::<Result<_>>()?;
        Ok(Kernel { result: self.held(expr.ty)?, expr, inputs, compiled: Mutex::default(), last: None })
    }
}

/// Splits an expression into the part that an Arrow kernel computes and the subexpressions that are its inputs.
fn split(expr: &Expr, extent: Extent) -> (Expr, Vec<Expr>) {
    let (mut shell, mut operands, mut case_operands, mut is_top) = (expr.clone(), vec![], vec![], true);
    shell.walk_mut(&mut |node| {
        let NodeMut::Expr(part) = node else { return false };
        let stays = match &part.kind {
            _ if std::mem::take(&mut is_top) => true,
            _ if extent == Extent::Node => is_constructed(part),
            ExprKind::Column(id) => case_operands.contains(id),
            ExprKind::Parameter(_) | ExprKind::Subquery(..) => false,
            ExprKind::Call(_) if part.calls(Property::TakesAdvisoryLock) => false,
            ExprKind::Call(call) if matches!(Builtin::row_form(&call.function), Some(RowForm::TextWeights)) => false,
            ExprKind::Call(call) => !matches!(call.function, Function::User(_)) && !call.function.returns_set(),
            _ => true,
        };
        if !stays {
            let column = input(operands.len(), part.ty);
            operands.push(std::mem::replace(part, column));
        } else if let ExprKind::Case(case) = &part.kind {
            case_operands.extend(case.operand.as_ref().map(|(id, _)| *id));
        }
        stays
    });
    (shell, operands)
}

/// Whether an operand is a constant or a constructor, which the translation to DataFusion handles better as an expression than as a value.
fn is_constructed(mut expr: &Expr) -> bool {
    while let ExprKind::Cast(value, _) | ExprKind::Collate(value, _) = &expr.kind {
        expr = value;
    }
    matches!(expr.kind, ExprKind::Constant(_) | ExprKind::Array(_) | ExprKind::Row(_))
}

fn is_costly(expr: &Expr) -> bool {
    match &expr.kind {
        ExprKind::Call(_) => !expr.calls(Property::Cheap),
        // These match patterns, compare trigrams or shapes, or compute powers.
        ExprKind::Operator(operator, _) | ExprKind::Quantified(operator, ..) => {
            operator.name.contains(['~', '%', '^'])
                || operator.name.contains("<-")
                || operator.operands.iter().any(|ty| matches!(*ty, Type::JSONPATH | Type::TSQUERY | Type::POLYGON | Type::PATH))
        }
        // A subscript may lie far beyond the end of its array.
        ExprKind::WithPart(..) => true,
        _ => false,
    }
}
