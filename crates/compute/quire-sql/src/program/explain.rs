//! Describes a row program in the nodes of PostgreSQL's EXPLAIN.

use foldhash::HashMap;
use quire_binder::Type;
use quire_binder::collations::KEY_FUNCTION;
use quire_binder::deparse::Printer;
use quire_binder::tree::walk::{Node, replacing};
use quire_binder::tree::{Column, Expr, ExprKind, HiddenColumn, Id, Query, SortKey};
use quire_error::quoted;
use quire_table::cursor::{CursorCounts, Direction};

use super::code::Program;
use super::compiler::{self, Probes};
use super::conditions::each_column;
use super::machine::{Inputs, Machine, RunStatistics};
use super::plan::{Operator, Plan, QueryPlan, Scan};
use super::planning;
use super::survey::Survey;
use crate::SqlError;
use crate::base::value_rows::ValueRows;
use crate::lower::environment::SessionEnvironment;
use crate::planner::plan_node::{PlanNode, VARYING_BYTES, order_words};
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// A query compiled for the row-by-row interpreter under EXPLAIN, with counters for the rows of its operators.
pub(crate) struct ExplainedProgram {
    /// The plan, for EXPLAIN, of a query that runs row by row without DataFusion. It is boxed because the row counters identify its
    /// operators by address.
    plan: Box<QueryPlan>,
    program: Program,
    probes: Probes,
    /// The columns of all relations in the query, by id.
    columns: HashMap<Id, Column>,
    result: Vec<Column>,
}

impl ExplainedProgram {
    /// Compiles a query for EXPLAIN. Returns `None` unless it would run row by row, without DataFusion, and use an index. Without an index
    /// DataFusion's plan is more informative, since it applies once the tables have grown.
    pub(crate) fn of(context: &StatementContext, query: &Query) -> Option<ExplainedProgram> {
        let survey = Survey::of(query).filter(|_| planning::is_enabled(context))?;
        let (plan, mut probes) = (Box::new(planning::plan(context, query.clone(), &survey).0?), Probes::default());
        let program = compiler::compile(&plan, &context.cell, Some(&mut probes))?;
        let mut columns = HashMap::default();
        query.walk(&mut |node| {
            if let Node::Relation(relation) = node {
                let hidden = HiddenColumn::ALL
                    .map(|own| named(own.id(relation.id), own.name().unwrap_or(&relation.name), own.ty(relation.row_type)));
                columns.extend(relation.columns.iter().cloned().chain(hidden).map(|column| (column.id, column)));
            }
            true
        });
        let has_index = program.scans.iter().any(|scan| scan.source.path.is_some()) || !program.searches.is_empty();
        has_index.then(|| ExplainedProgram { plan, program, probes, columns, result: query.columns.clone() })
    }

    /// Returns the EXPLAIN tree of a compiled query, without execution statistics.
    pub(crate) fn nodes(&self, context: &StatementContext) -> Result<PlanNode, SqlError> {
        self.shown(context, &RunStatistics::default())
    }

    /// Runs a small query in the interpreter that bypasses DataFusion, and returns its rows and its EXPLAIN ANALYZE tree. Returns `None` if
    /// the interpreter gives up and leaves the query to DataFusion.
    pub(crate) async fn run(
        &self,
        context: &mut StatementContext,
        transaction: &mut Transaction,
        inputs: Inputs<'_>,
    ) -> Result<Option<(ValueRows, PlanNode)>, SqlError> {
        let (rows, figures) = {
            let mut machine = Machine::new(&self.program, context, transaction, inputs);
            (machine.run().await?, machine.figures)
        };
        rows.map(|rows| Ok((rows, self.shown(context, &figures)?))).transpose()
    }

    fn shown(&self, context: &StatementContext, figures: &RunStatistics) -> Result<PlanNode, SqlError> {
        let (environment, columns) = (SessionEnvironment::new(&context.cell), self.columns.clone());
        let mut writer = Writer { of: self, figures, environment, columns, computed: HashMap::default(), subplans: 0 };
        let mut root = writer.node(&self.plan.root)?;
        for with in self.plan.with.iter().rev().filter(|with| self.probes.of(&with.plan).is_some()) {
            root.below.insert(0, PlanNode { label: Some(format!("CTE {}", quoted(&with.name))), ..writer.node(&with.plan)? });
        }
        writer.set_output(&mut root, self.result.iter());
        Ok(root)
    }
}

/// The maximum number of nodes that EXPLAIN adds to a computed column's expression by inlining the columns that it reads.
const SPELLED_NODES_MAX: usize = 1000;

fn named(id: Id, name: &str, ty: Type) -> Column {
    Column { id, name: name.into(), ty, origin: None, collation: None }
}

struct Writer<'a> {
    of: &'a ExplainedProgram,
    figures: &'a RunStatistics,
    environment: SessionEnvironment<'a>,
    columns: HashMap<Id, Column>,
    /// The expressions of the unnamed computed columns, by column id.
    computed: HashMap<Id, Expr>,
    subplans: usize,
}

impl Writer<'_> {
    #[recursive::recursive]
    fn node(&mut self, plan: &Plan) -> Result<PlanNode, SqlError> {
        let below = plan.inputs.iter().map(|input| self.node(input)).collect::<Result<Vec<_>, _>>()?;
        let subplans = self.subplans_of(&plan.operator)?;
        let mut node = self.own_node(plan, below)?;
        node.below.extend(subplans);
        let rows = plan.estimate.rows.round().max(1.0) as usize;
        (node.rows_passed, node.rows) = (node.rows_passed + node.rows.saturating_sub(rows), rows);
        if let Some([(loops, _), (rows, time), ..]) = self.of.probes.of(plan).and_then(|probe| self.figures.counters.get(probe.counter..)) {
            (node.actual_rows, node.loops, node.time) =
                (Some(((rows + loops / 2) / loops.max(&1)) as usize), Some(*loops), node.time + *time);
            let scanned = node.counted.first().map_or(0, |(_, scanned)| *scanned);
            let filtered =
                node.counted.iter_mut().find(|(name, _)| *name == "rows_filtered" && matches!(plan.operator, Operator::Filter(_)));
            filtered.into_iter().for_each(|(_, count)| *count = scanned.saturating_sub(*rows));
        }
        Ok(node)
    }

    /// Builds the EXPLAIN node for one operator. An operator that only computes or filters is merged into the node below it.
    fn own_node(&mut self, plan: &Plan, mut below: Vec<PlanNode>) -> Result<PlanNode, SqlError> {
        let titled = |title: String, node: PlanNode| PlanNode { title, ..node };
        Ok(match &plan.operator {
            Operator::Row | Operator::Keys { .. } | Operator::Iterations(_) => PlanNode::new("Result", below),
            Operator::Scan(scan) => self.scan(scan, plan)?,
            Operator::Candidates(search) => {
                let mut scans: Vec<PlanNode> =
                    search.tables.iter().map(|table| PlanNode::scan(&table.source.access.def.name, Some(&table.name))).collect();
                let mut node = if scans.len() == 1 { scans.remove(0) } else { PlanNode::new("Merge Append", scans) };
                self.define(std::slice::from_ref(&search.key));
                let counts = self.of.probes.of(plan).and_then(|probe| self.figures.searches.get(probe.search));
                node.counted = counts.map(|counts| counted(counts, true)).unwrap_or_default();
                node.with("Order By", Some(self.text(&search.key.1)?))
            }
            Operator::Nearest(nearest) => {
                let mut node = below.remove(0);
                self.set_output(&mut node, nearest.columns.iter().filter_map(|(_, id)| self.columns.get(id)));
                node
            }
            Operator::Shortlist { .. } => PlanNode::over("Nearest Rows", below.remove(0)),
            Operator::Functions(..) => PlanNode::new("Function Scan", below),
            Operator::Catalog(read) => PlanNode::scan(read.name[1], None),
            Operator::Ephemeral(..) => PlanNode::new("Named Tuplestore Scan", below),
            Operator::With { number, is_working_table, .. } => {
                let (kind, name) = (if *is_working_table { "WorkTable Scan" } else { "CTE Scan" }, &self.of.plan.with[*number].name);
                titled(format!("{kind} on {}", quoted(name)), PlanNode::new(kind, below).known_by("CTE Name", name))
            }
            Operator::Reset(_) | Operator::Credit(_) => below.remove(0),
            Operator::Compute(values) => {
                self.define(values);
                below.remove(0)
            }
            Operator::Filter(conditions) => {
                let has_filter = below[0].details.iter().any(|(name, _)| *name == "Filter");
                let name = if matches!(plan.inputs[0].operator, Operator::Row) { "One-Time Filter" } else { "Filter" };
                (if has_filter { PlanNode::over("Result", below.remove(0)) } else { below.remove(0) }).with(name, self.all_of(conditions)?)
            }
            Operator::Join { .. } => join(plan, below),
            Operator::Hash(pairs) => {
                let keys = pairs.iter().map(|[own, _]| self.text(own)).collect::<Result<_, _>>()?;
                blocking(if pairs.is_empty() { "Materialize" } else { "Hash" }, below).with_list("Hash Key", keys)
            }
            Operator::Append
                if plan.inputs.iter().flat_map(|input| &input.inputs).any(|outer| matches!(outer.operator, Operator::Iterations(_))) =>
            {
                PlanNode::new("Recursive Union", below)
            }
            Operator::Append | Operator::Route { .. } => PlanNode::new("Append", below),
            Operator::Group(grouping) => {
                [&grouping.keys, &grouping.determined].into_iter().for_each(|keys| self.define(keys));
                self.columns.extend(grouping.aggregates.iter().map(|(id, call)| (*id, named(*id, call.call.function.name(), call.ty))));
                let keys: Vec<String> = grouping.keys.iter().map(|(_, key)| self.text(key)).collect::<Result<_, _>>()?;
                let (title, strategy) = if keys.is_empty() { ("Aggregate", "Plain") } else { ("HashAggregate", "Hashed") };
                titled(title.into(), blocking("Aggregate", below).known_by("Strategy", strategy).with_list("Group Key", keys))
            }
            Operator::Window(window) => {
                self.columns.extend(window.calls.iter().map(|(id, call)| (*id, named(*id, call.call.function.name(), call.ty))));
                blocking("WindowAgg", below)
            }
            Operator::SetOp { is_except, .. } => {
                let command = if *is_except { "Except" } else { "Intersect" };
                titled(format!("HashSetOp {command}"), PlanNode::new("SetOp", below).known_by("Command", command))
            }
            Operator::Distinct(_) => PlanNode::over("Unique", below.remove(0)),
            Operator::Sort { keys, presorted } => {
                let node = if *presorted == 0 { blocking("Sort", below) } else { PlanNode::over("Incremental Sort", below.remove(0)) };
                node.with_list("Sort Key", self.sort_keys(keys)?).with_list("Presorted Key", self.sort_keys(&keys[..*presorted])?)
            }
            Operator::Limit(..) => PlanNode::over("Limit", below.remove(0)),
            Operator::Lock(..) => PlanNode::over("LockRows", below.remove(0)),
        })
    }

    fn scan(&self, scan: &Scan, plan: &Plan) -> Result<PlanNode, SqlError> {
        let (table, index) = (&scan.source.access.def.name, scan.source.path.as_ref().map(|path| &*path.name));
        let mut node = PlanNode::scan(table, index).with("Index Cond", self.all_of(&scan.conditions)?);
        if matches!(scan.source.direction, Direction::Backward) {
            node = node.with("Scan Direction", Some("Backward".into()));
        }
        self.set_output(&mut node, scan.columns.iter().filter_map(|(_, id)| self.columns.get(id)));
        if let Some(counts) = self.of.probes.of(plan).and_then(|probe| self.figures.scans.get(probe.scan)) {
            node.counted = counted(counts, index.is_some());
        }
        Ok(node)
    }

    fn set_output<'c>(&self, node: &mut PlanNode, columns: impl Iterator<Item = &'c Column> + Clone) {
        let width = |column: &Column| column.ty.sql_type(&self.environment.catalog).and_then(|ty| ty.arrow().primitive_width());
        node.width = columns.clone().map(|column| width(column).unwrap_or(VARYING_BYTES)).sum();
        node.output = columns.map(|column| column.name.clone()).collect();
    }

    /// Builds the EXPLAIN nodes of the subplans that an operator is the first to use.
    fn subplans_of(&mut self, operator: &Operator) -> Result<Vec<PlanNode>, SqlError> {
        let (mut ids, mut nodes) = (vec![], vec![]);
        operator.each_expr(&mut |expr| each_column(expr, &mut |id| ids.push(id)));
        for id in ids {
            let Some(subplan) = self.of.plan.subplans.get(&id).filter(|_| !self.columns.contains_key(&id)) else { continue };
            self.subplans += 1;
            let label = format!("{} {}", if subplan.is_constant { "InitPlan" } else { "SubPlan" }, self.subplans);
            self.columns.insert(id, named(id, &label, subplan.value.ty));
            nodes.push(PlanNode { label: Some(label), ..self.node(&subplan.plan)? });
        }
        Ok(nodes)
    }

    fn define(&mut self, values: &[(Id, Expr)]) {
        for (id, value) in values.iter().filter(|(id, _)| !self.of.columns.contains_key(id)) {
            let spelled = self.spelled_out(value);
            let is_short = spelled.size() <= value.size() + SPELLED_NODES_MAX;
            self.computed.insert(*id, if is_short { spelled } else { Expr::column(*id, value.ty) });
        }
    }

    fn spelled_out(&self, expr: &Expr) -> Expr {
        let mut expr = expr.clone();
        expr.walk_mut(&mut replacing(|part| self.computed.get(&part.as_column()?).cloned()));
        expr
    }

    fn text(&self, expr: &Expr) -> Result<String, SqlError> {
        let (mut expr, mut columns) = (self.spelled_out(expr), vec![]);
        // A collation's sort key only says how its text is compared.
        expr.walk_mut(&mut replacing(|part| match &part.kind {
            ExprKind::Call(call) if call.function.name() == KEY_FUNCTION => call.args.first().cloned(),
            _ => None,
        }));
        each_column(&expr, &mut |id| columns.push(self.columns.get(&id).cloned().unwrap_or_else(|| named(id, "value", expr.ty))));
        Printer::shown(&self.environment).columns(&columns).expression(&expr)
    }

    fn all_of(&self, conditions: &[Expr]) -> Result<Option<String>, SqlError> {
        (!conditions.is_empty()).then(|| self.text(&Expr::and(conditions.to_vec()))).transpose()
    }

    fn sort_keys(&self, keys: &[SortKey<Expr>]) -> Result<Vec<String>, SqlError> {
        keys.iter().map(|order| Ok(self.text(&order.key)? + order_words(order.descending, order.nulls_first))).collect()
    }
}

fn counted(counts: &CursorCounts, has_index: bool) -> Vec<(&'static str, u64)> {
    vec![
        ("rows_scanned", counts.rows),
        ("rows_filtered", 0),
        ("rows_by_index", if has_index { counts.rows } else { 0 }),
        ("searches", counts.seeks),
        ("pages_memory", counts.pages_memory),
        ("pages_disk", counts.pages_disk),
        ("pages_remote", counts.pages_remote),
        ("bytes_disk", counts.bytes_disk),
        ("bytes_remote", counts.bytes_remote),
    ]
}

fn blocking(kind: &str, mut below: Vec<PlanNode>) -> PlanNode {
    PlanNode { waits_for_all: true, ..PlanNode::over(kind, below.remove(0)) }
}

/// Builds the EXPLAIN node for a nested loop. Hides the extra joins by which the planner expresses outer joins and IN lists.
fn join(plan: &Plan, mut below: Vec<PlanNode>) -> PlanNode {
    let is_left = |plan: &Plan| matches!(plan.operator, Operator::Join { is_left: true });
    if matches!(plan.inputs[0].operator, Operator::Row | Operator::Keys { .. } | Operator::Iterations(_)) {
        return below.remove(1);
    }
    let inner = &plan.inputs[1];
    let (title, kind) = match is_left(inner) || matches!(inner.operator, Operator::Filter(_)) && is_left(&inner.inputs[0]) {
        true => ("Nested Loop Left Join", "Left"),
        false => ("Nested Loop", "Inner"),
    };
    let (output, width) = ([&below[0].output[..], &below[1].output[..]].concat(), below[0].width + below[1].width);
    PlanNode { title: title.into(), output, width, ..PlanNode::new("Nested Loop", below) }.known_by("Join Type", kind)
}
