//! The expressions of an aggregation, and of the projections below it, over columns that may be packed.
//!
//! Equal expressions are one node, which is evaluated once for a batch and only in the form that is asked for. Arithmetic stays in 64 bits
//! from the page to the sum ([`arithmetic`]), and a function of a column with a dictionary is evaluated once for each entry. A CASE
//! among columns and constants only copies values ([`choices`]). DataFusion evaluates all the rest, and every batch for which the first two
//! ways fail, so errors are DataFusion's.

mod arithmetic;
mod choices;

use std::cell::{OnceCell, RefCell};
use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::take;
use arrow::datatypes::{DataType, SchemaRef};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::Result;
use datafusion::common::cast::as_boolean_array;
use datafusion::common::tree_node::Transformed;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::projection::ProjectionExec;
use quire_segment::unpack;
use quire_simd::Numbers;
use quire_walk::Walk;

use arithmetic::Term;
pub use arithmetic::only_adds_constants;

/// The prefix of the names of user-defined functions in a plan.
const USER_FUNCTION: &str = "function:";

type Expr = Arc<dyn PhysicalExpr>;

/// The id of an input column or an expression in an aggregation's expression graph.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct NodeId(usize);

pub(crate) struct Expressions {
    /// The nodes of the expression graph, beginning with the input's columns.
    nodes: Vec<Node>,
    /// The schema of the columns that newly added expressions read. `columns` has their nodes.
    schema: SchemaRef,
    columns: Vec<NodeId>,
    known: HashMap<Expr, NodeId>,
    narrows: bool,
}

struct Node {
    data_type: DataType,
    call: Option<Call>,
    term: Option<Term>,
}

/// An expression that DataFusion evaluates on a batch of only the columns that it reads.
struct Call {
    expr: Expr,
    schema: SchemaRef,
    inputs: Vec<NodeId>,
    /// Whether the expression must be evaluated per row rather than per dictionary entry: it is volatile, or calls a user-defined function,
    /// which may not terminate or may have output.
    needs_rows: bool,
    /// The last dictionary seen, with the cached results for its entries unless one of them failed.
    of_entries: RefCell<Option<(ArrayRef, Option<ArrayRef>)>>,
}

impl Expressions {
    /// Creates an empty expression graph over `schema`. `narrows` enables the fast path that computes arithmetic in 64-bit integers.
    pub(crate) fn over(schema: SchemaRef, narrows: bool) -> Expressions {
        let nodes: Vec<Node> =
            schema.fields().iter().map(|field| Node { data_type: field.data_type().clone(), call: None, term: None }).collect();
        Expressions { columns: (0..nodes.len()).map(NodeId).collect(), nodes, schema, known: HashMap::new(), narrows }
    }

    /// Adds a projection to an aggregation's expression graph, so that expressions added later read its output columns.
    pub(crate) fn project(&mut self, projection: &ProjectionExec) -> Result<()> {
        self.columns = projection.expr().iter().map(|column| self.add(&column.expr)).collect::<Result<_>>()?;
        self.schema = projection.schema();
        self.known.clear();
        Ok(())
    }

    pub(crate) fn column(&self, index: usize) -> NodeId {
        self.columns[index]
    }

    /// Whether a column comes straight from the input and is not computed by a projection.
    pub(crate) fn is_input(&self, column: &Column) -> bool {
        self.nodes[self.column(column.index()).0].call.is_none()
    }

    pub(crate) fn data_type(&self, node: NodeId) -> &DataType {
        &self.nodes[node.0].data_type
    }

    pub(crate) fn add(&mut self, expr: &Expr) -> Result<NodeId> {
        self.add_nested(expr, arithmetic::DEPTH_MAX)
    }

    fn add_nested(&mut self, expr: &Expr, depth: usize) -> Result<NodeId> {
        if let Some(column) = expr.downcast_ref::<Column>() {
            return Ok(self.column(column.index()));
        }
        let is_volatile = is_volatile(expr);
        if let Some(known) = self.known.get(expr).filter(|_| !is_volatile) {
            return Ok(*known);
        }
        let mut read = vec![];
        let own = expr.clone().transform_up(|part| {
            let Some(column) = part.downcast_ref::<Column>() else { return Ok(Transformed::no(part)) };
            let index = read.iter().position(|index| *index == column.index()).unwrap_or(read.len());
            read.resize(read.len().max(index + 1), column.index());
            Ok(Transformed::yes(Arc::new(Column::new(column.name(), index)) as Expr))
        })?;
        let (schema, inputs) = (Arc::new(self.schema.project(&read)?), read.iter().map(|index| self.column(*index)).collect());
        let is_users = |call: &ScalarFunctionExpr| call.name().starts_with(USER_FUNCTION);
        let needs_rows = is_volatile || expr.exists(|part| Ok(part.downcast_ref().is_some_and(is_users)))?;
        let own = choices::with_plain_choices(own.data, &schema)?;
        let call = Call { expr: own, schema, inputs, needs_rows, of_entries: RefCell::default() };
        let data_type = expr.data_type(&self.schema)?;
        let term = if self.narrows && !is_volatile && depth > 0 { self.term(expr, &data_type, depth - 1)? } else { None };
        let node = NodeId(self.nodes.len());
        self.nodes.push(Node { data_type, call: Some(call), term });
        self.known.insert(expr.clone(), node);
        Ok(node)
    }

    /// Returns the values of all expressions in an aggregation's expression graph for one input batch. Each is computed on first use.
    pub(crate) fn of<'a>(&'a self, batch: &'a RecordBatch) -> Values<'a> {
        Values { nodes: &self.nodes, batch, forms: vec![Forms::default(); self.nodes.len()], zeros: OnceCell::new() }
    }
}

/// The values of an expression graph's nodes for one batch, each computed on first use.
pub(crate) struct Values<'a> {
    nodes: &'a [Node],
    batch: &'a RecordBatch,
    forms: Vec<Forms>,
    zeros: OnceCell<Numbers>,
}

#[derive(Clone, Default)]
struct Forms {
    packed: OnceCell<ArrayRef>,
    unpacked: OnceCell<ArrayRef>,
    calculated: OnceCell<Option<Numbers>>,
    narrowed: OnceCell<Option<Numbers>>,
}

fn once<T>(cell: &OnceCell<T>, make: impl FnOnce() -> Result<T>) -> Result<&T> {
    match cell.get() {
        Some(value) => Ok(value),
        None => make().map(|value| cell.get_or_init(|| value)),
    }
}

impl Values<'_> {
    pub(crate) fn rows(&self) -> usize {
        self.batch.num_rows()
    }

    /// Returns the values of an expression node for the current batch, possibly still bit-packed or dictionary-encoded.
    pub(crate) fn packed(&self, node: NodeId) -> Result<&ArrayRef> {
        let Node { call: Some(call), data_type, .. } = &self.nodes[node.0] else { return Ok(self.batch.column(node.0)) };
        once(&self.forms[node.0].packed, || {
            if let Some(numbers) = self.calculated(node)? {
                return Ok(numbers.column(data_type));
            }
            if let [only] = call.inputs[..]
                && let Some(values) = call.by_entries(self.packed(only)?)?
            {
                return Ok(values);
            }
            call.evaluate(self.arrays(&call.inputs)?, self.rows())
        })
    }

    /// Returns the values of an expression node for the current batch, unpacked to its declared type.
    pub(crate) fn array(&self, node: NodeId) -> Result<&ArrayRef> {
        once(&self.forms[node.0].unpacked, || Ok(unpack(self.packed(node)?, &self.nodes[node.0].data_type)?))
    }

    pub(crate) fn arrays(&self, nodes: &[NodeId]) -> Result<Vec<ArrayRef>> {
        nodes.iter().map(|node| self.array(*node).cloned()).collect()
    }

    /// Returns the values of an expression node as 64-bit integers, if they are numbers that fit.
    pub(crate) fn numbers(&self, node: NodeId) -> Result<Option<&Numbers>> {
        match self.calculated(node)? {
            None => once(&self.forms[node.0].narrowed, || Ok(Numbers::of(self.packed(node)?))).map(Option::as_ref),
            calculated => Ok(calculated),
        }
    }

    pub(crate) fn nulls(&self, node: NodeId) -> Result<Option<NullBuffer>> {
        Ok(match self.calculated(node)? {
            Some(numbers) => numbers.nulls().cloned(),
            None => self.packed(node)?.logical_nulls(),
        })
    }

    /// Returns the mask of the rows for which a Boolean node is true.
    pub(crate) fn mask(&self, node: NodeId) -> Result<BooleanBuffer> {
        let results = as_boolean_array(self.array(node)?)?;
        Ok(results.nulls().map_or_else(|| results.values().clone(), |nulls| results.values() & nulls.inner()))
    }

    pub(crate) fn constant(&self, value: i64) -> Numbers {
        self.zeros.get_or_init(|| Numbers::zeros(self.rows())).plus(value).expect("zero plus a number is that number")
    }
}

impl Call {
    fn evaluate(&self, columns: Vec<ArrayRef>, rows: usize) -> Result<ArrayRef> {
        let options = RecordBatchOptions::new().with_row_count(Some(rows)).with_match_field_names(false);
        self.expr.evaluate(&RecordBatch::try_new_with_options(self.schema.clone(), columns, &options)?)?.into_array(rows)
    }

    /// Evaluates the expression once per dictionary entry. Returns `None` without a dictionary, or if an entry fails, since no row may use
    /// that entry. Text results keep the column's codes.
    fn by_entries(&self, column: &ArrayRef) -> Result<Option<ArrayRef>> {
        let texts = column.as_any_dictionary_opt().filter(|_| !self.needs_rows && column.null_count() == 0);
        let Some(texts) = texts else { return Ok(None) };
        let (entries, mut last) = (texts.values(), self.of_entries.borrow_mut());
        last.take_if(|(known, _)| !Arc::ptr_eq(known, entries));
        let (_, results) = last.get_or_insert_with(|| (entries.clone(), self.evaluate(vec![entries.clone()], entries.len()).ok()));
        Ok(match results {
            Some(results) if *results.data_type() == DataType::Utf8View => Some(texts.with_values(results.clone())),
            Some(results) => Some(take(results, texts.keys(), None)?),
            None => None,
        })
    }
}
