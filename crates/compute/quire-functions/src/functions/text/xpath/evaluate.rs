//! Evaluates the paths and operators of an XPath expression over a document.

use std::collections::HashSet;

use quire_error::SqlError;
use quire_kit::cancel::{checkpoint, with_checkpoints};

use super::comparison::compare;
use super::library;
use super::syntax::{Axis, Expr, Operator, Step, Test, failed};
use super::tree::{NodeKind, ROOT, Tree, XML_NAMESPACE};
use super::value::Value;
use crate::functions::base::result_limits::CallMemory;

/// The context of an expression.
#[derive(Clone, Copy)]
pub(super) struct Focus {
    pub(super) node: usize,
    /// The results of `position()` and `last()`, which PostgreSQL defines only within a predicate.
    pub(super) place: Option<(usize, usize)>,
}

pub(super) struct Evaluator<'a> {
    pub(super) tree: &'a Tree<'a>,
    /// The prefixes that the expression may use, with their URIs. The last pair for a prefix counts.
    pub(super) namespaces: &'a [(String, String)],
    pub(super) room: &'a CallMemory<'a>,
}

/// The nodes that a step selects from one node, which are found one at a time.
struct Selection<'s> {
    candidates: Box<dyn Iterator<Item = usize> + 's>,
    predicates: &'s [Expr<'s>],
    /// How many candidates have reached each predicate.
    positions: Vec<usize>,
    /// Whether a predicate such as `[1]` rejects all further candidates.
    is_done: bool,
}

impl<'s> Selection<'s> {
    fn new(candidates: Box<dyn Iterator<Item = usize> + 's>, predicates: &'s [Expr<'s>]) -> Selection<'s> {
        Selection { candidates, predicates, positions: vec![0; predicates.len()], is_done: false }
    }
}

impl Evaluator<'_> {
    pub(super) fn value(&self, expr: &Expr<'_>, focus: Focus) -> Result<Value, SqlError> {
        checkpoint();
        Ok(match expr {
            Expr::Number(number) => Value::Number(*number),
            Expr::Literal(text) => Value::Text((*text).to_string()),
            Expr::Variable(name) => return Err(failed(&format!("Undefined variable: {name}"))),
            Expr::Root => Value::Nodes(vec![ROOT]),
            Expr::Here => Value::Nodes(vec![focus.node]),
            Expr::Call(name @ ("boolean" | "not"), arguments) if arguments.len() == 1 => {
                Value::Bool(self.truth(&arguments[0], focus)? == (*name == "boolean"))
            }
            Expr::Call(name, arguments) => {
                let (mut values, mut bytes) = (vec![], 0);
                for argument in arguments {
                    let value = self.value(argument, focus)?;
                    bytes += match &value {
                        Value::Nodes(nodes) => size_of_val(nodes.as_slice()),
                        Value::Text(text) => text.len(),
                        Value::Bool(_) | Value::Number(_) => 0,
                    };
                    self.room.fits(bytes)?;
                    values.push(value);
                }
                library::Context { tree: self.tree, node: focus.node, place: focus.place, room: self.room }.call(name, &values)?
            }
            Expr::Chain(first, others) => {
                let is_logical = matches!(others[0].0, Operator::Or | Operator::And);
                let mut value = if is_logical { Value::Bool(self.truth(first, focus)?) } else { self.value(first, focus)? };
                for (operator, operand) in others {
                    value = self.apply(&value, *operator, operand, focus)?;
                }
                value
            }
            Expr::Union(paths) => {
                let mut all = vec![];
                for path in paths {
                    self.gather(&mut all, self.nodes(path, focus)?);
                }
                Value::Nodes(ordered(all))
            }
            Expr::Path(start, predicates, steps) => {
                let mut nodes = self.filtered(self.nodes(start, focus)?, predicates)?;
                for step in steps {
                    nodes = self.step(&nodes, step)?;
                }
                Value::Nodes(nodes)
            }
        })
    }

    /// Converts an expression's value to a boolean. A path is followed only to its first node.
    pub(super) fn truth(&self, expr: &Expr<'_>, focus: Focus) -> Result<bool, SqlError> {
        match expr {
            Expr::Path(start, predicates, steps) => self.leads_anywhere(self.filtered(self.nodes(start, focus)?, predicates)?, steps),
            Expr::Union(paths) if paths.iter().all(Expr::is_node_set) => {
                let mut is_found = false;
                // A later path may have an error.
                for path in paths {
                    is_found |= self.truth(path, focus)?;
                }
                Ok(is_found)
            }
            _ => Ok(self.value(expr, focus)?.truth()),
        }
    }

    /// Whether the steps lead from one of these nodes to any node. The search is depth first, and takes each step once from each node.
    fn leads_anywhere(&self, from: Vec<usize>, steps: &[Step<'_>]) -> Result<bool, SqlError> {
        let namespaces = steps.iter().map(|step| self.namespace(step)).collect::<Result<Vec<_>, _>>()?;
        let mut way = vec![Selection::new(Box::new(from.into_iter()), &[])];
        let mut tried: HashSet<(usize, usize)> = HashSet::new();
        while let Some(selection) = way.last_mut() {
            let Some(node) = self.next(selection)? else {
                way.pop();
                continue;
            };
            let taken = way.len() - 1;
            let Some(step) = steps.get(taken) else { return Ok(true) };
            // Only from the second step on can two ways meet.
            if taken == 0 || tried.insert((taken, node)) {
                self.room.fits(tried.capacity() * size_of::<(usize, usize)>())?;
                way.push(self.select(node, step, namespaces[taken])?);
            }
        }
        Ok(false)
    }

    fn nodes(&self, expr: &Expr<'_>, focus: Focus) -> Result<Vec<usize>, SqlError> {
        match self.value(expr, focus)? {
            Value::Nodes(nodes) => Ok(nodes),
            _ => Err(failed("Invalid type")),
        }
    }

    /// Adds nodes to a list, which never grows beyond a few times the size of the document.
    fn gather(&self, all: &mut Vec<usize>, more: Vec<usize>) {
        all.extend(more);
        if all.len() > 2 * self.tree.nodes.len() {
            *all = ordered(std::mem::take(all));
        }
    }

    fn step(&self, from: &[usize], step: &Step<'_>) -> Result<Vec<usize>, SqlError> {
        let namespace = self.namespace(step)?;
        let mut all = vec![];
        for at in from {
            self.gather(&mut all, self.rest(self.select(*at, step, namespace)?)?);
        }
        Ok(ordered(all))
    }

    /// Returns the namespace URI that a step's test asks for.
    fn namespace(&self, step: &Step<'_>) -> Result<&str, SqlError> {
        match step.test {
            Test::Name("xml", _) => Ok(XML_NAMESPACE),
            Test::Name(prefix, _) if !prefix.is_empty() => match self.namespaces.iter().rfind(|(known, _)| known == prefix) {
                Some((_, uri)) => Ok(uri.as_str()),
                None => Err(failed(&format!("Undefined namespace prefix: {prefix}"))),
            },
            _ => Ok(""),
        }
    }

    /// Begins a step from one node. Only a predicate that calls `last()` needs all of its candidates at once.
    fn select<'s>(&'s self, from: usize, step: &'s Step<'s>, namespace: &'s str) -> Result<Selection<'s>, SqlError> {
        checkpoint();
        let tree = self.tree;
        let candidates = with_checkpoints(along(tree, step.axis, from)).filter(move |at| passes(tree, *at, step, namespace));
        let (early, late) = step.predicates.split_at(step.predicates.iter().take_while(|predicate| !predicate.needs_size()).count());
        let selection = Selection::new(Box::new(candidates), early);
        if late.is_empty() {
            return Ok(selection);
        }
        Ok(Selection::new(Box::new(self.filtered(self.rest(selection)?, late)?.into_iter()), &[]))
    }

    /// Returns the next candidate that satisfies all predicates.
    fn next(&self, selection: &mut Selection<'_>) -> Result<Option<usize>, SqlError> {
        'candidates: while !selection.is_done
            && let Some(node) = selection.candidates.next()
        {
            for (predicate, position) in selection.predicates.iter().zip(&mut selection.positions) {
                *position += 1;
                selection.is_done |= matches!(predicate, Expr::Number(wanted) if *position as f64 >= *wanted);
                // These predicates do not ask for the size.
                if !self.holds(predicate, node, (*position, 0))? {
                    continue 'candidates;
                }
            }
            return Ok(Some(node));
        }
        Ok(None)
    }

    fn rest(&self, mut selection: Selection<'_>) -> Result<Vec<usize>, SqlError> {
        std::iter::from_fn(|| self.next(&mut selection).transpose()).collect()
    }

    /// Keeps the nodes that satisfy each predicate in turn. Positions count in the given order.
    fn filtered(&self, mut nodes: Vec<usize>, predicates: &[Expr<'_>]) -> Result<Vec<usize>, SqlError> {
        for predicate in predicates {
            let mut kept = vec![];
            for (node, position) in nodes.iter().copied().zip(1usize..) {
                kept.extend(self.holds(predicate, node, (position, nodes.len()))?.then_some(node));
            }
            nodes = kept;
        }
        Ok(nodes)
    }

    /// Whether a node satisfies a predicate. `place` is the node's position and the number of nodes.
    fn holds(&self, predicate: &Expr<'_>, node: usize, place: (usize, usize)) -> Result<bool, SqlError> {
        let focus = Focus { node, place: Some(place) };
        if predicate.is_node_set() {
            return self.truth(predicate, focus);
        }
        Ok(match self.value(predicate, focus)? {
            Value::Number(number) => number == place.0 as f64,
            other => other.truth(),
        })
    }

    fn apply(&self, left: &Value, operator: Operator, right: &Expr<'_>, focus: Focus) -> Result<Value, SqlError> {
        let compute: fn(f64, f64) -> f64 = match operator {
            Operator::Or => return Ok(Value::Bool(left.truth() || self.truth(right, focus)?)),
            Operator::And => return Ok(Value::Bool(left.truth() && self.truth(right, focus)?)),
            Operator::Add => |a, b| a + b,
            Operator::Subtract => |a, b| a - b,
            Operator::Multiply => |a, b| a * b,
            Operator::Divide => |a, b| a / b,
            Operator::Modulo => |a, b| a % b,
            _ => return Ok(Value::Bool(compare(self.tree, left, operator, &self.value(right, focus)?))),
        };
        Ok(Value::Number(compute(left.number(self.tree), self.value(right, focus)?.number(self.tree))))
    }
}

/// Whether a node passes a step's test. `namespace` is the URI of the test's prefix.
fn passes(tree: &Tree<'_>, at: usize, step: &Step<'_>, namespace: &str) -> bool {
    let node = &tree.nodes[at];
    let named = if step.axis == Axis::Attribute { NodeKind::Attribute } else { NodeKind::Element };
    match step.test {
        Test::Node => true,
        Test::Text => node.is_text(),
        Test::Comment => node.kind == NodeKind::Comment,
        Test::Instruction(target) => node.kind == NodeKind::Instruction && target.is_none_or(|target| target == node.local),
        Test::Name("", "*") => node.kind == named,
        Test::Name(_, local) => node.kind == named && (local == "*" || local == node.local) && tree.namespace(at) == namespace,
    }
}

fn ordered(mut nodes: Vec<usize>) -> Vec<usize> {
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}

/// Returns the nodes on an axis, the nearest first.
fn along<'t>(tree: &'t Tree<'t>, axis: Axis, at: usize) -> Box<dyn Iterator<Item = usize> + 't> {
    let nodes = tree.nodes.as_slice();
    let node = &nodes[at];
    let is_child = move |other: &usize| !nodes[*other].is_in_tag();
    match axis {
        Axis::Itself => Box::new(std::iter::once(at)),
        Axis::Parent => Box::new(tree.upwards(at).skip(1).take(1)),
        Axis::Ancestor => Box::new(tree.upwards(at).skip(1)),
        Axis::AncestorOrSelf => Box::new(tree.upwards(at)),
        Axis::Attribute => Box::new(tree.tag(at).filter(move |other| nodes[*other].kind == NodeKind::Attribute)),
        Axis::Child => Box::new(tree.children(at)),
        Axis::Descendant => Box::new((at + 1..node.end).filter(is_child)),
        Axis::DescendantOrSelf => Box::new(std::iter::once(at).chain((at + 1..node.end).filter(is_child))),
        // In PostgreSQL, what follows an attribute begins after its element.
        Axis::Following => Box::new((if node.is_in_tag() { nodes[node.parent].end } else { node.end }..nodes.len()).filter(is_child)),
        Axis::Preceding => Box::new((0..at).rev().filter(is_child).filter(move |other| nodes[*other].end <= at)),
        Axis::FollowingSibling | Axis::PrecedingSibling if node.is_in_tag() => Box::new(std::iter::empty()),
        Axis::FollowingSibling => {
            let next = move |before: &usize| Some(nodes[*before].end).filter(|next| *next < nodes[node.parent].end);
            Box::new(std::iter::successors(next(&at), next))
        }
        Axis::PrecedingSibling => {
            Box::new((node.parent + 1..at).rev().filter(is_child).filter(move |other| nodes[*other].parent == node.parent))
        }
    }
}
