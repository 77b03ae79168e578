//! XPath's comparisons. A node set satisfies a comparison if the text of one of its nodes does.

use std::hash::BuildHasher;

use super::syntax::Operator;
use super::tree::Tree;
use super::value::{Value, number_of};

pub(super) fn compare(tree: &Tree<'_>, left: &Value, operator: Operator, right: &Value) -> bool {
    let text = |at: &usize| Value::Text(tree.text(*at).into_owned());
    let is_equal = || match (left, right) {
        (Value::Bool(_), _) | (_, Value::Bool(_)) => left.truth() == right.truth(),
        (Value::Text(left), Value::Text(right)) => left == right,
        _ => left.number(tree) == right.number(tree),
    };
    match (left, right) {
        (Value::Nodes(left), Value::Nodes(right)) => compare_sets(tree, left, operator, right),
        (Value::Nodes(_), Value::Bool(_)) => compare(tree, &Value::Bool(left.truth()), operator, right),
        (Value::Bool(_), Value::Nodes(_)) => compare(tree, left, operator, &Value::Bool(right.truth())),
        (Value::Nodes(nodes), _) => nodes.iter().any(|at| compare(tree, &text(at), operator, right)),
        (_, Value::Nodes(nodes)) => nodes.iter().any(|at| compare(tree, left, operator, &text(at))),
        _ => match operator {
            Operator::Less => left.number(tree) < right.number(tree),
            Operator::AtMost => left.number(tree) <= right.number(tree),
            Operator::Greater => left.number(tree) > right.number(tree),
            Operator::AtLeast => left.number(tree) >= right.number(tree),
            _ => is_equal() == (operator == Operator::Equal),
        },
    }
}

/// Whether any pair of nodes satisfies a comparison. The pairs are not tried one by one.
fn compare_sets(tree: &Tree<'_>, left: &[usize], operator: Operator, right: &[usize]) -> bool {
    if left.is_empty() || right.is_empty() {
        return false;
    }
    // `min` and `max` pass over NaN, which satisfies no comparison.
    let extreme =
        |nodes: &[usize], pick: fn(f64, f64) -> f64| Value::Number(nodes.iter().map(|at| number_of(&tree.text(*at))).fold(f64::NAN, pick));
    match operator {
        Operator::Less | Operator::AtMost => compare(tree, &extreme(left, f64::min), operator, &extreme(right, f64::max)),
        Operator::Greater | Operator::AtLeast => compare(tree, &extreme(left, f64::max), operator, &extreme(right, f64::min)),
        Operator::Equal if left.len() <= right.len() => share_a_text(tree, left, right),
        Operator::Equal => share_a_text(tree, right, left),
        _ => {
            let first = tree.text(left[0]);
            left.iter().chain(right).any(|at| tree.text(*at) != first)
        }
    }
}

/// Whether two node sets have a text in common. Only hashes are kept, because the texts of nested elements repeat each other.
fn share_a_text(tree: &Tree<'_>, few: &[usize], many: &[usize]) -> bool {
    let hasher = foldhash::fast::RandomState::default();
    let mut hashed: Vec<(u64, usize)> = few.iter().map(|at| (hasher.hash_one(tree.text(*at)), *at)).collect();
    hashed.sort_unstable();
    many.iter().any(|at| {
        let text = tree.text(*at);
        let hash = hasher.hash_one(&text);
        let from = hashed.partition_point(|(other, _)| *other < hash);
        hashed[from..].iter().take_while(|(other, _)| *other == hash).any(|(_, other)| tree.text(*other) == text)
    })
}
