//! Evaluates the paths and operators of an XPath expression over a document.

use quire_error::SqlError;
use quire_kit::cancel::{checkpoint, with_checkpoints};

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

impl Evaluator<'_> {
    pub(super) fn value(&self, expr: &Expr<'_>, focus: Focus) -> Result<Value, SqlError> {
        checkpoint();
        Ok(match expr {
            Expr::Number(number) => Value::Number(*number),
            Expr::Literal(text) => Value::Text((*text).to_string()),
            Expr::Variable(name) => return Err(failed(&format!("Undefined variable: {name}"))),
            Expr::Root => Value::Nodes(vec![ROOT]),
            Expr::Here => Value::Nodes(vec![focus.node]),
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
                let mut value = self.value(first, focus)?;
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
        let namespace = match step.test {
            Test::Name("xml", _) => XML_NAMESPACE,
            Test::Name(prefix, _) if !prefix.is_empty() => match self.namespaces.iter().rfind(|(known, _)| known == prefix) {
                Some((_, uri)) => uri.as_str(),
                None => return Err(failed(&format!("Undefined namespace prefix: {prefix}"))),
            },
            _ => "",
        };
        let named = if step.axis == Axis::Attribute { NodeKind::Attribute } else { NodeKind::Element };
        let passes = |at: &usize| {
            let node = &self.tree.nodes[*at];
            match step.test {
                Test::Node => true,
                Test::Text => node.is_text(),
                Test::Comment => node.kind == NodeKind::Comment,
                Test::Instruction(target) => node.kind == NodeKind::Instruction && target.is_none_or(|target| target == node.local),
                Test::Name("", "*") => node.kind == named,
                Test::Name(_, local) => {
                    node.kind == named && (local == "*" || local == node.local) && self.tree.namespace(*at) == namespace
                }
            }
        };
        // A step such as `following::a[1]` need not look beyond that node.
        let wanted = if let Some(Expr::Number(position)) = step.predicates.first() { *position as usize } else { usize::MAX };
        let mut all = vec![];
        for at in from {
            checkpoint();
            let found = with_checkpoints(along(self.tree, step.axis, *at)).filter(passes).take(wanted).collect();
            self.gather(&mut all, self.filtered(found, &step.predicates)?);
        }
        Ok(ordered(all))
    }

    /// Keeps the nodes that satisfy each predicate in turn. Positions count in the given order.
    fn filtered(&self, mut nodes: Vec<usize>, predicates: &[Expr<'_>]) -> Result<Vec<usize>, SqlError> {
        for predicate in predicates {
            let mut kept = vec![];
            for (node, position) in nodes.iter().copied().zip(1usize..) {
                let is_kept = match self.value(predicate, Focus { node, place: Some((position, nodes.len())) })? {
                    Value::Number(number) => number == position as f64,
                    other => other.truth(),
                };
                kept.extend(is_kept.then_some(node));
            }
            nodes = kept;
        }
        Ok(nodes)
    }

    fn apply(&self, left: &Value, operator: Operator, right: &Expr<'_>, focus: Focus) -> Result<Value, SqlError> {
        let compute: fn(f64, f64) -> f64 = match operator {
            Operator::Or => return Ok(Value::Bool(left.truth() || self.value(right, focus)?.truth())),
            Operator::And => return Ok(Value::Bool(left.truth() && self.value(right, focus)?.truth())),
            Operator::Add => |a, b| a + b,
            Operator::Subtract => |a, b| a - b,
            Operator::Multiply => |a, b| a * b,
            Operator::Divide => |a, b| a / b,
            Operator::Modulo => |a, b| a % b,
            _ => return Ok(Value::Bool(self.compare(left, operator, &self.value(right, focus)?))),
        };
        Ok(Value::Number(compute(left.number(self.tree), self.value(right, focus)?.number(self.tree))))
    }

    /// Compares two values. A node set satisfies a comparison if the text of one of its nodes does.
    fn compare(&self, left: &Value, operator: Operator, right: &Value) -> bool {
        let tree = self.tree;
        let text = |at: &usize| Value::Text(tree.text(*at).into_owned());
        let is_equal = || match (left, right) {
            (Value::Bool(_), _) | (_, Value::Bool(_)) => left.truth() == right.truth(),
            (Value::Text(left), Value::Text(right)) => left == right,
            _ => left.number(tree) == right.number(tree),
        };
        match (left, right) {
            (Value::Nodes(_), Value::Bool(_)) => self.compare(&Value::Bool(left.truth()), operator, right),
            (Value::Bool(_), Value::Nodes(_)) => self.compare(left, operator, &Value::Bool(right.truth())),
            (Value::Nodes(nodes), _) => nodes.iter().any(|at| self.compare(&text(at), operator, right)),
            (_, Value::Nodes(nodes)) => nodes.iter().any(|at| self.compare(left, operator, &text(at))),
            _ => match operator {
                Operator::Less => left.number(tree) < right.number(tree),
                Operator::AtMost => left.number(tree) <= right.number(tree),
                Operator::Greater => left.number(tree) > right.number(tree),
                Operator::AtLeast => left.number(tree) >= right.number(tree),
                _ => is_equal() == (operator == Operator::Equal),
            },
        }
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
