//! The nodes of a compiled expression, and their synchronous evaluation.

use std::borrow::Cow;
use std::ops::BitOr;

use futures::future::BoxFuture;
use quire_binder::Result;
use quire_error::sqlstate;
use quire_functions::scalar::{Comparison, ScalarForm};
use smallvec::SmallVec;

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::lower::user_functions::UserCall;
use crate::program::expr::Frame;
use crate::program::expr::kernel::Kernel;
use crate::program::expr::runtime::{advisory_lock, call_blocking, next_value, weights_value};
use crate::transaction::locks::advisory_calls::LockFunction;
use crate::transaction::scope::ScopeCell;

/// Flags for the properties of an expression node or any of its descendants.
#[derive(Clone, Copy)]
pub(crate) struct Traits(u8);

impl Traits {
    pub(crate) const NONE: Traits = Traits(0);
    /// The flag of an expression whose value may differ between two rows with the same parameters.
    pub(crate) const VARIES: Traits = Traits(1);
    pub(crate) const AWAITS: Traits = Traits(2);
    pub(crate) const KERNEL: Traits = Traits(4);
    pub(crate) const COSTLY: Traits = Traits(8);

    pub(crate) fn of<'n>(nodes: impl IntoIterator<Item = &'n Node>) -> Traits {
        nodes.into_iter().fold(Traits::NONE, |all, node| all | node.traits)
    }

    pub(crate) fn when(self, holds: bool) -> Traits {
        if holds { self } else { Traits::NONE }
    }

    #[inline]
    pub(crate) fn has(self, wanted: Traits) -> bool {
        self.0 & wanted.0 != 0
    }
}

impl BitOr for Traits {
    type Output = Traits;

    fn bitor(self, other: Traits) -> Traits {
        Traits(self.0 | other.0)
    }
}

pub(crate) struct Node {
    pub(super) kind: Kind,
    pub(crate) traits: Traits,
}

#[repr(u8)]
pub(super) enum Kind {
    Constant(RowValue),
    Slot(usize),
    Parameter(usize),
    Operand,
    Subquery(usize),
    /// AND or OR. The flag is the value of a term that decides the result: false for AND, true for OR.
    Connective(bool, Vec<Node>),
    Coalesce(Vec<Node>),
    Case(Box<Case>),
    Apply(Operation, Vec<Node>),
}

pub(super) struct Case {
    pub(super) operand: Option<Node>,
    /// The condition and result of each WHEN branch.
    pub(super) branches: Vec<[Node; 2]>,
    pub(super) otherwise: Node,
}

/// What an expression node does with the values of all its arguments.
pub(super) enum Operation {
    /// Compares two operands that have been converted to their comparison keys.
    Compare(Comparison),
    Form(ScalarForm, Box<Kernel>),
    Kernel(Box<Kernel>),
    /// A Rust closure that handles all argument values without an Arrow kernel.
    Direct(Box<dyn Fn(&[&RowValue], &ScopeCell) -> Result<RowValue> + Send + Sync>),
    Call(UserCall),
    NextValue {
        is_identity: bool,
    },
    TextWeights,
    AdvisoryLock(LockFunction),
}

#[inline]
pub(super) fn truth(truth: Option<bool>) -> RowValue {
    truth.map_or(RowValue::Null, RowValue::Bool)
}

impl Node {
    pub(super) fn constant(value: RowValue) -> Node {
        Node { kind: Kind::Constant(value), traits: Traits::NONE }
    }

    pub(super) fn as_constant(&self) -> Option<&RowValue> {
        if let Kind::Constant(value) = &self.kind { Some(value) } else { None }
    }

    pub(super) fn apply(operation: Operation, arguments: Vec<Node>, own: Traits) -> Node {
        Node { traits: own | Traits::of(&arguments), kind: Kind::Apply(operation, arguments) }
    }

    pub(super) fn direct(arguments: Vec<Node>, run: impl Fn(&[&RowValue], &ScopeCell) -> Result<RowValue> + Send + Sync + 'static) -> Node {
        Node::apply(Operation::Direct(Box::new(run)), arguments, Traits::NONE)
    }

    /// Builds an expression node whose value is the list of the values of `elements`.
    pub(super) fn list(elements: Vec<Node>) -> Node {
        match elements.iter().map(|element| element.as_constant().cloned()).collect() {
            Some(constants) => Node::constant(RowValue::list(constants)),
            None => Node::direct(elements, |values, _| Ok(RowValue::list(values.iter().copied().cloned().collect()))),
        }
    }

    #[inline(always)]
    pub(crate) fn value<'a>(&'a self, frame: &Frame<'a>) -> Result<Cow<'a, RowValue>> {
        match self.at_hand(frame) {
            Some(value) => Ok(Cow::Borrowed(value)),
            None => self.computed(frame).map(Cow::Owned),
        }
    }

    #[inline(always)]
    fn at_hand<'a>(&'a self, frame: &Frame<'a>) -> Option<&'a RowValue> {
        match &self.kind {
            Kind::Constant(value) => Some(value),
            Kind::Slot(slot) => Some(&frame.slots[*slot]),
            Kind::Parameter(place) => frame.parameters.get(*place),
            _ => None,
        }
    }

    pub(crate) fn computed(&self, frame: &Frame<'_>) -> Result<RowValue> {
        match &self.kind {
            Kind::Apply(operation, arguments) => match arguments.as_slice() {
                [only] => operation.apply(&[&*only.value(frame)?], frame.cell),
                [left, right] => operation.apply(&[&*left.value(frame)?, &*right.value(frame)?], frame.cell),
                [a, b, c] => operation.apply(&[&*a.value(frame)?, &*b.value(frame)?, &*c.value(frame)?], frame.cell),
                _ => operation.apply_to_many(arguments, frame),
            },
            Kind::Connective(decisive, terms) => connected(*decisive, terms, frame),
            Kind::Coalesce(values) => first_given(values, frame),
            Kind::Case(case) => case.chosen(frame),
            Kind::Operand => Ok(frame.operand.clone()),
            Kind::Constant(_) | Kind::Slot(_) | Kind::Parameter(_) | Kind::Subquery(_) => {
                self.at_hand(frame).cloned().ok_or_else(|| self.missing())
            }
        }
    }

    #[cold]
    fn missing(&self) -> SqlError {
        match self.kind {
            Kind::Parameter(place) => SqlError::new(sqlstate::UNDEFINED_PARAMETER, format!("there is no parameter ${}", place + 1)),
            _ => SqlError::internal("a subquery is evaluated without its program"),
        }
    }

    /// Evaluates an expression node for a chunk of rows.
    pub(super) fn values(&self, frames: &[Frame<'_>]) -> Result<Vec<RowValue>> {
        match (&self.kind, frames) {
            (_, [first, ..]) if !self.traits.has(Traits::VARIES) => Ok(vec![self.computed(first)?; frames.len()]),
            (Kind::Apply(operation, arguments), [first, _, ..]) if self.traits.has(Traits::KERNEL) => {
                let columns = arguments.iter().map(|argument| argument.values(frames)).collect::<Result<Vec<_>>>()?;
                if let Operation::Kernel(kernel) = operation {
                    return kernel.apply_to_columns(&columns, frames.len(), first.cell);
                }
                let row = |row: usize| columns.iter().map(|column| &column[row]).collect::<SmallVec<_, 4>>();
                (0..frames.len()).map(|at| operation.apply(&row(at), first.cell)).collect()
            }
            _ => frames.iter().map(|frame| self.computed(frame)).collect(),
        }
    }
}

fn connected(decisive: bool, terms: &[Node], frame: &Frame<'_>) -> Result<RowValue> {
    let mut result = Some(!decisive);
    for term in terms {
        match term.value(frame)?.as_bool() {
            Some(truth) if truth == decisive => return Ok(RowValue::Bool(decisive)),
            Some(_) => {}
            None => result = None,
        }
    }
    Ok(truth(result))
}

fn first_given(values: &[Node], frame: &Frame<'_>) -> Result<RowValue> {
    values.iter().map(|value| value.computed(frame)).find(|value| !matches!(value, Ok(RowValue::Null))).unwrap_or(Ok(RowValue::Null))
}

impl Case {
    fn chosen(&self, frame: &Frame<'_>) -> Result<RowValue> {
        let operand = self.operand.as_ref().map(|operand| operand.value(frame)).transpose()?;
        let within = Frame { operand: operand.as_deref().unwrap_or(frame.operand), ..*frame };
        for [condition, result] in &self.branches {
            if condition.value(&within)?.is_true() {
                return result.computed(&within);
            }
        }
        self.otherwise.computed(&within)
    }
}

impl Operation {
    #[inline]
    pub(super) fn apply(&self, values: &[&RowValue], cell: &ScopeCell) -> Result<RowValue> {
        match self {
            Operation::Compare(comparison) => Ok(truth(comparison.test(values[0], values[1]))),
            Operation::Form(form, kernel) => form.apply(values).map_or_else(|| kernel.apply(values, cell), Ok),
            Operation::Kernel(kernel) => kernel.apply(values, cell),
            Operation::Direct(run) => run(values, cell),
            Operation::Call(call) => call_blocking(call, values, cell),
            Operation::NextValue { is_identity } => blocking(next_value(values[0], *is_identity, cell)),
            Operation::TextWeights => blocking(weights_value(values[0], values[1], values[2], cell)),
            Operation::AdvisoryLock(function) => blocking(advisory_lock(*function, values[0], values.get(1).copied(), cell)),
        }
    }

    #[inline(never)]
    fn apply_to_many(&self, arguments: &[Node], frame: &Frame<'_>) -> Result<RowValue> {
        let mut values = SmallVec::<_, 8>::with_capacity(arguments.len());
        for argument in arguments {
            values.push(argument.value(frame)?);
        }
        self.apply(&values.iter().map(|value| &**value).collect::<SmallVec<&RowValue, 16>>(), frame.cell)
    }
}

#[inline(never)]
fn blocking(value: BoxFuture<'_, Result<RowValue>>) -> Result<RowValue> {
    quire_kit::task::wait(value)
}
